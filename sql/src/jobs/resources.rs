//! The Kafka resources of a job: its consumer group, its state topic and its output topics.
use super::job::Plan;
use crate::flow::OnError;
use crate::table::Keeps;
use crate::topic;
use anyhow::{Result, ensure};
use client::Error;
use client::kafka::{Kafka, NewTopic, Resource, Source};
use kafka_wire::ErrorCode;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How long the workers may take to leave a group. A dead worker leaves when its session expires.
const LEAVING: Duration = Duration::from_secs(25);
/// The state is restored from its start, so its segments are small enough to be compacted soon.
const STATE_SEGMENT_BYTES: u32 = 32 << 20;
/// The `max.message.bytes` of the state topic, and of the topics for bad and late records, unless an input allows more.
const INTERNAL_RECORD_BYTES: usize = 16 << 20;
const MAX_BYTES: &str = "max.message.bytes";
const POLICY: &str = "cleanup.policy";
/// The settings that an output topic takes from the input, if they are set on that topic.
const INHERITED: [&str; 7] = [
    "retention.ms",
    "retention.bytes",
    "delete.retention.ms",
    "compression.type",
    "min.insync.replicas",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
];

pub(super) fn group(job: &str) -> String {
    format!("_sql-{job}")
}

pub(super) fn state_topic(job: &str) -> String {
    format!("_sql-{job}-state")
}

/// The topic for invalid records, if there is one.
pub(super) fn errors_topic(plan: &Plan) -> Option<String> {
    (plan.options.flow.on_error == OnError::Topic).then(|| format!("{}-errors", plan.name))
}

/// The topic for late records, if the job keeps them.
pub(super) fn late_topic(plan: &Plan) -> Option<String> {
    plan.options.keeps_late.then(|| format!("{}-late", plan.name))
}

/// Whether a job with this name has committed offsets.
pub(super) async fn has_offsets(kafka: &Kafka, job: &str) -> Result<bool> {
    match kafka.committed(&group(job)).await {
        Err(error) if error.is_missing() => Ok(false),
        offsets => Ok(!offsets?.is_empty()),
    }
}

/// Refuses to mix the output of a new job with existing records.
pub(crate) async fn check_output(kafka: &Kafka, plan: &Plan) -> Result<()> {
    let name = &plan.output.topic;
    let size = match topic::extent(kafka, name).await {
        Err(error) if error.downcast_ref().is_some_and(Error::is_missing) => 0,
        extent => topic::size(&extent?),
    };
    ensure!(
        size == 0 || plan.options.appends,
        "the topic {name} already has records; delete it (zoolog topic delete, or DROP ... DELETE TOPIC), choose another topic, \
         or add WITH (append = true)"
    );
    Ok(())
}

/// The `max.message.bytes` of a topic, if this client may read it.
pub(super) async fn record_limit(kafka: &Kafka, topic: &str) -> Option<usize> {
    kafka
        .settings(Resource::Topic(topic))
        .await
        .ok()?
        .into_iter()
        .find(|it| it.key == MAX_BYTES)?
        .value?
        .parse()
        .ok()
}

/// The settings of one of the job's topics.
async fn settings(kafka: &Kafka, plan: &Plan, name: &str) -> Vec<(String, String)> {
    let (mut settings, mut limit, input) = (BTreeMap::new(), None, &plan.inputs[0]);
    for input in &plan.inputs {
        limit = limit.max(record_limit(kafka, input).await);
    }
    if name == plan.output.topic {
        let of_input = kafka.settings(Resource::Topic(input)).await.unwrap_or_else(|error| {
            rows::warnings::warn("settings", input, || {
                format!("{name} has default settings, because those of {input} cannot be read: {error}")
            });
            Vec::new()
        });
        let value =
            |key: &str| of_input.iter().find(|it| it.key == key && it.source == Source::Topic)?.value.clone();
        settings.extend(INHERITED.into_iter().filter_map(|key| Some((key, value(key)?))));
        limit = limit.filter(|_| value(MAX_BYTES).is_some() || plan.inputs.len() > 1);
        if plan.options.replicas.is_some() {
            settings.remove("min.insync.replicas");
        }
        settings.extend(match value(POLICY) {
            _ if plan.output.keeps == Keeps::Table => Some((POLICY, "compact".to_owned())),
            Some(policy) if plan.preserves_keys && input != crate::catalog::ZNODES => Some((POLICY, policy)),
            // The output inherits timestamps of any age, which retention would delete at once.
            Some(policy) if !policy.contains("delete") => Some(("retention.ms", "-1".to_owned())),
            _ => None,
        });
    } else {
        limit = limit.max(Some(INTERNAL_RECORD_BYTES));
    }
    if name == state_topic(&plan.name) {
        settings.extend([(POLICY, "compact".to_owned()), ("segment.bytes", STATE_SEGMENT_BYTES.to_string())]);
    }
    settings.extend(limit.map(|bytes| (MAX_BYTES, bytes.to_string())));
    settings.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}

/// Creates the missing topics, with the partition count and replication factor of the input.
pub(crate) async fn ensure(kafka: &Kafka, plan: &Plan) -> Result<()> {
    let cluster = kafka.cluster_with(&[&plan.inputs[0]]).await?;
    let input = &cluster.topic(&plan.inputs[0])?.partitions;
    let partitions = plan.options.partitions.or(i32::try_from(input.len()).ok());
    let replicas =
        plan.options.replicas.or(input.first().and_then(|first| i16::try_from(first.replicas.len()).ok()));
    let internal =
        [Some(state_topic(&plan.name)), errors_topic(plan), late_topic(plan)].into_iter().flatten();
    for (name, partitions) in
        [(plan.output.topic.clone(), partitions)].into_iter().chain(internal.map(|name| (name, Some(1))))
    {
        // A user may be allowed to write to a topic but not to create it.
        let made = match kafka.cluster_with(&[&name]).await {
            Err(error) if error.is_missing() => {
                let settings = settings(kafka, plan, &name).await;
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
    let (deadline, if_exists) =
        (Instant::now() + LEAVING, |error: Error| if error.is_missing() { Ok(()) } else { Err(error) });
    loop {
        match kafka.delete_group(&group(job)).await {
            Err(Error::Kafka { code: ErrorCode::NON_EMPTY_GROUP, .. }) if Instant::now() < deadline => {}
            deleted => break deleted.or_else(if_exists)?,
        }
        tokio::time::sleep(super::PAUSE_MIN).await;
    }
    Ok(kafka.delete_topic(&state_topic(job)).await.or_else(if_exists)?)
}
