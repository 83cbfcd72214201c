//! The requests of `zoolog loss`. Listing is an extension of ListPartitionReassignments, so it requires Describe on the cluster.
//! Acknowledging and restoring extend AlterPartitionReassignments, and require Alter.
//!
//! Invariants: the list comes from the disks, because the list of problems is bounded. A request can delete only a notice that this
//! list contains, and only if it has had no event since the client saw it.
use super::Call;
use super::create_topics::time_limit_ms;
use crate::errors::Failure;
use base::World;
use broker::Partitions;
use bytes::Bytes;
use controller::admin::RestoredTopic;
use controller::{ClusterView, layout};
use health::{Loss, LossAction, LossReport, StrayPartition, TopicRestore};
use kafka_wire::ErrorCode;
use kafka_wire::messages::AlterPartitionReassignmentsRequest;
use log::Notice;
use log::id::{format_id, parse_id};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Returns this broker's report as JSON.
pub(super) async fn list(call: &Call<'_>) -> Result<Bytes, Failure> {
    report_after_acknowledging(call, Vec::new()).await
}

/// Performs the action, and returns this broker's report as JSON.
pub(super) async fn resolve(
    call: &Call<'_>,
    request: &AlterPartitionReassignmentsRequest,
) -> Result<Bytes, Failure> {
    let is_combined = request.balancer_action != 0 || request.bucket_take_over != 0;
    if is_combined || !request.link_request_json.is_empty() || !request.topics.is_empty() {
        return Err(invalid("A request about losses cannot be combined with another request.".to_owned()));
    }
    let action: LossAction = layout::decode("loss action", "", &request.loss_action_json)
        .map_err(|error| invalid(format!("The request about losses is invalid: {}", error.reason)))?;
    let principal = call.peer.subject.principal();
    match action {
        LossAction::Acknowledge { losses } => {
            tracing::info!(%principal, count = losses.len(), "the acknowledgement of losses was requested");
            report_after_acknowledging(call, losses).await
        }
        LossAction::Restore(TopicRestore { topic, topic_id, replicas, configs, allow_missing }) => {
            tracing::info!(%principal, topic, "the restore of stray partitions was requested");
            let parse = |text: String| {
                let id = parse_id(&text).filter(|id| !id.is_nil());
                id.ok_or_else(|| invalid("The topic ID is invalid.".to_owned()))
            };
            let id = topic_id.map(parse).transpose()?;
            let topic = RestoredTopic { name: topic, id, replicas, configs, allows_missing: allow_missing };
            restore(call, &topic, time_limit_ms(request.timeout_ms)).await?;
            list(call).await
        }
    }
}

/// Also waits until this broker has opened its logs, so that the client's next request finds the topic.
async fn restore(call: &Call<'_>, topic: &RestoredTopic, timeout_ms: u64) -> Result<(), Failure> {
    let node = &call.frontend.node;
    node.controller.restore_topic(topic, timeout_ms).await?;
    let newest_state = |view: &ClusterView| {
        view.topic(&topic.name).and_then(|it| it.partitions.iter().map(|state| state.state_zxid).max())
    };
    let (elected, mut applied) = (newest_state(&node.controller.view()), node.broker.applied());
    let is_applied = applied.wait_for(|view| newest_state(view) >= elected);
    match tokio::time::timeout(Duration::from_millis(timeout_ms), is_applied).await.is_ok() {
        true => Ok(()),
        false => Err(ErrorCode::REQUEST_TIMED_OUT.into()),
    }
}

fn invalid(reason: String) -> Failure {
    Failure::new(ErrorCode::INVALID_REQUEST, reason)
}

async fn report_after_acknowledging(call: &Call<'_>, losses: Vec<Loss>) -> Result<Bytes, Failure> {
    let (node, losses) = (&call.frontend.node, losses.into_iter().collect());
    let (world, partitions) = (node.world.clone(), node.broker.partitions().clone());
    let znodes_dir = call.frontend.ensemble.config().dir.join(format!("{}-0", ensemble::ZNODES_TOPIC));
    match node.world.workers.blocking(move || scan(&world, &partitions, znodes_dir, &losses)).await {
        Ok(Ok(report)) => Ok(layout::encode(&report)),
        Ok(Err(error)) | Err(error) => Err(Failure::new(ErrorCode::KAFKA_STORAGE_ERROR, error.to_string())),
    }
}

/// Deletes the acknowledged notices, and describes the others.
fn scan(
    world: &World,
    partitions: &Partitions,
    znodes_dir: PathBuf,
    acknowledged: &BTreeSet<Loss>,
) -> io::Result<LossReport> {
    let dirs: BTreeSet<PathBuf> =
        partitions.partition_directories().into_iter().chain([znodes_dir]).collect();
    let mut report = LossReport::default();
    for (dir, notice) in dirs.iter().flat_map(|dir| Notice::ALL.map(|notice| (dir, notice))) {
        let Some(events) = notice.events(world, dir) else { continue };
        let (kind, partition) = (notice.kind().to_owned(), partition_name(dir));
        let loss = Loss { kind, partition, directory: absolute(dir), events };
        if !acknowledged.contains(&loss) {
            report.losses.push(loss);
            continue;
        }
        notice.acknowledge(world, dir).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot delete {}: {error}", notice.path(dir).display()))
        })?;
        tracing::info!(kind = loss.kind, directory = loss.directory, "a loss was acknowledged");
    }
    // A directory whose topic ID is corrupt matches no topic.
    let restorable =
        partitions.unknown_partitions().into_iter().filter(|it| it.topic_id.is_none_or(|id| !id.is_nil()));
    report.stray_partitions.extend(restorable.map(|found| StrayPartition {
        topic_id: found.topic_id.map(format_id),
        partition: found.partition.partition,
        topic: found.partition.topic,
        directory: absolute(&found.dir),
    }));
    Ok(report)
}

fn absolute(dir: &Path) -> String {
    std::path::absolute(dir).as_deref().unwrap_or(dir).display().to_string()
}

/// A directory's name without a suffix such as `.HEX-stray`.
fn partition_name(dir: &Path) -> String {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    let has_suffix = !name.ends_with(|last: char| last.is_ascii_digit());
    name.rsplit_once('.').filter(|_| has_suffix).map_or(&*name, |(partition, _)| partition).to_owned()
}
