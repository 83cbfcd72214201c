//! The Kafka resources of a job: its consumer group, its state topic and its output topics.
use super::job::Plan;
use crate::flow::OnError;
use crate::table::Keeps;
use anyhow::Result;
use client::Error;
use client::kafka::{Kafka, NewTopic};
use kafka_wire::ErrorCode;
use std::time::Duration;
use tokio::time::Instant;

/// How long the workers may take to leave a group. One that is dead leaves when its session ends.
const LEAVING: Duration = Duration::from_secs(25);
/// The state is restored from its start, so its segments are small enough to be compacted soon.
const STATE_SEGMENT_BYTES: u32 = 32 << 20;

pub(super) fn group(job: &str) -> String {
    format!("_sql-{job}")
}

pub(super) fn state_topic(job: &str) -> String {
    format!("_sql-{job}-state")
}

/// Where the bad records go, if they go anywhere.
pub(super) fn errors_topic(plan: &Plan) -> Option<String> {
    (plan.settings.on_error == OnError::Topic).then(|| format!("{}-errors", plan.name))
}

/// Creates the topics that are missing, with as many partitions and copies as the input has.
pub(crate) async fn ensure(kafka: &Kafka, plan: &Plan) -> Result<()> {
    let cluster = kafka.cluster_with(&[&plan.input]).await?;
    let input = &cluster.topic(&plan.input)?.partitions;
    let partitions = plan.settings.partitions.or(i32::try_from(input.len()).ok());
    let replicas =
        plan.settings.replicas.or(input.first().and_then(|first| i16::try_from(first.replicas.len()).ok()));
    let compact = ("cleanup.policy".to_owned(), "compact".to_owned());
    let of_state = vec![compact.clone(), ("segment.bytes".to_owned(), STATE_SEGMENT_BYTES.to_string())];
    let of_output = Vec::from_iter((plan.output.keeps == Keeps::Table).then_some(compact));
    let wanted =
        [(plan.output.topic.clone(), partitions, of_output), (state_topic(&plan.name), Some(1), of_state)];
    for (name, partitions, settings) in
        wanted.into_iter().chain(errors_topic(plan).map(|name| (name, Some(1), Vec::new())))
    {
        // Who may write to a topic need not be allowed to create it.
        let made = match kafka.cluster_with(&[&name]).await {
            Err(error) if error.is_missing() => {
                kafka.create_topic(&NewTopic { name, partitions, replicas, settings }).await
            }
            found => found.map(drop),
        };
        made.or_else(|error| if error.is_present() { Ok(()) } else { Err(error) })?;
    }
    Ok(())
}

/// Deletes the offsets and the state of a job that has no znode, once its workers have left.
pub(crate) async fn remove(kafka: &Kafka, job: &str) -> Result<()> {
    let (deadline, if_there) =
        (Instant::now() + LEAVING, |error: Error| if error.is_missing() { Ok(()) } else { Err(error) });
    loop {
        match kafka.delete_group(&group(job)).await {
            Err(Error::Kafka { code: ErrorCode::NON_EMPTY_GROUP, .. }) if Instant::now() < deadline => {}
            deleted => break deleted.or_else(if_there)?,
        }
        tokio::time::sleep(super::PAUSE_MIN).await;
    }
    Ok(kafka.delete_topic(&state_topic(job)).await.or_else(if_there)?)
}
