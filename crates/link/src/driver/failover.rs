//! Makes this cluster writable without the source.
//!
//! Invariants: no step depends on a response of the source, and none changes it. The report lists a partition as complete only if the source has confirmed its end
//! after the failover was requested.
//! Tested in `compat/links/test_control.py` and `compat/links/test_transitions.py`.
use super::run::Run;
use super::{Driver, DriverError, Result, SYNC_INTERVAL};
use crate::transition::require;
use crate::{LinkRuntime, data, status};
use controller::ClusterView;
use controller::link::{FailoverReport, LinkState, LinkView, NodeRequest, PartitionStatus};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// The maximum size of the report in the link's znode.
const STORED_BYTES_MAX: usize = 256 << 10;
/// How long a step is retried before the client gets an error. The driver continues afterwards.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the report waits for followers to replicate the end of the copy.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_BACKOFF: Duration = Duration::from_millis(200);
/// During the first copy, the stored time of the last complete copy stays within this time of the link's start.
const FIRST_PROGRESS_MS: i64 = 30_000;
const FIRST_COPY_WARNING: &str = "the first copy of some partitions may be incomplete, so they can lack records that are older than the lag";

/// A number that changes with every partition leader election.
pub(crate) fn leader_epoch_sum(view: &ClusterView) -> i64 {
    view.topics.values().flat_map(|topic| &topic.partitions).map(|it| i64::from(it.leader_epoch)).sum()
}

fn require_leaders(view: &ClusterView, link: &LinkView) -> Result<(), String> {
    for topic in view.topics.values().filter(|topic| link.links(&topic.name)) {
        if let Some((index, partition)) = topic.partitions.iter().enumerate().find(|(_, it)| it.leader < 0) {
            let (name, replicas) = (&topic.name, &partition.replicas);
            return Err(format!(
                "{name}-{index} has no leader. Start one of the nodes {replicas:?}, run `zoolog partition elect --unclean`, or \
                 delete the topic during the failover with `zoolog link release {name}`"
            ));
        }
    }
    Ok(())
}

impl LinkRuntime {
    /// What a failover would do now.
    pub(crate) async fn preview_failover(&self) -> Result<FailoverReport> {
        let link = self.context.controller.view().link.clone().ok_or(DriverError::NoLink)?;
        if !link.state.copies() {
            require(&link, "failover", &[LinkState::Following, LinkState::Forwarding])?;
        }
        let missing = self.missing_data(&link).await;
        let resolved = self.resolve_on_nodes(&link, true, &missing).await?;
        Ok(merged(missing, resolved))
    }

    /// Lets every leader resolve its transactions and group offsets. A leader change can make them miss a partition.
    async fn resolve_on_nodes(
        &self,
        link: &LinkView,
        is_dry_run: bool,
        missing: &FailoverReport,
    ) -> Result<FailoverReport, String> {
        require_leaders(&self.context.controller.view(), link)?;
        let incomplete_since_ms = missing.first_copy_until_ms.into_iter().chain(missing.held_since_ms).min();
        let request = NodeRequest::FailOver { is_dry_run, lag_ms: missing.lag_ms, incomplete_since_ms };
        let responses = self.context.call_nodes::<(i64, FailoverReport)>(link, request).await?;
        let (view, mut report) = (self.context.controller.view(), FailoverReport::default());
        for topic in view.topics.values().filter(|topic| !is_dry_run && link.links(&topic.name)) {
            let mut partitions = topic.partitions.iter();
            let missed = partitions.position(|it| {
                !responses.contains_key(&it.leader) || it.leader_epoch < link.leader_epoch_floor
            });
            if let Some(index) = missed {
                return Err(format!("{}-{index} is changing its leader", topic.name));
            }
        }
        for (epochs, response) in responses.into_values() {
            if !is_dry_run && epochs != leader_epoch_sum(&view) {
                return Err("partition leaders are changing".to_owned());
            }
            data::merge_reports(&mut report, response);
        }
        Ok(report)
    }

    pub(super) async fn missing_data(&self, link: &LinkView) -> FailoverReport {
        let is_confirmed = |it: &PartitionStatus| it.lag_records == Some(0) && it.lag_ms < data::CONFIRMED_MS;
        let mut status = status::collect(&self.context, link).await;
        // The status shows no lag for a short time after the source's last response. After that time, only a later response counts.
        if status.partitions.iter().any(is_confirmed) {
            tokio::time::sleep(Duration::from_millis(data::CONFIRMED_MS.unsigned_abs())).await;
            status = status::collect(&self.context, link).await;
        }
        let is_followed = |it: &&PartitionStatus| !status.held_topics.contains_key(&it.topic);
        let ends: Vec<_> =
            status.partitions.iter().filter(is_followed).map(|it| it.source_end_offset).collect();
        let mut first_copy_until_ms =
            status.partitions.iter().filter(is_followed).filter_map(|it| it.first_copy_until_ms).min();
        let now_ms = self.context.world.clock.wall_ms();
        let held_partitions = status.partitions.iter().filter(|it| !is_followed(it));
        let held_since_ms = held_partitions.map(|it| last_complete_ms(it, now_ms)).min();
        if ends.is_empty() || ends.contains(&None) {
            base::mark!("link.failover_without_source_end");
            // Without a leader that has reached the source, only the stored time shows since when records are missing.
            let complete_ms = link.complete_ms.unwrap_or(link.started_ms);
            status.lag_ms = status.lag_ms.max(now_ms.saturating_sub(complete_ms));
            if complete_ms.saturating_sub(link.started_ms) < FIRST_PROGRESS_MS {
                first_copy_until_ms = Some(0);
            }
        } else {
            // A topic that was created up to one round before the copy was last complete is still unknown.
            status.lag_ms = status.lag_ms.saturating_add(SYNC_INTERVAL.as_millis() as i64);
        }
        status.lag_ms = status.lag_ms.max(data::CONFIRMED_MS);
        if first_copy_until_ms.is_some() {
            status.warnings.push(FIRST_COPY_WARNING.to_owned());
        }
        let end_offsets = end_offsets(&status.partitions);
        status.partitions.retain(|it| !is_confirmed(it) || it.stopped.is_some());
        status.partitions.iter_mut().for_each(|it| it.lag_records = it.lag_records.filter(|lag| *lag > 0));
        status.warnings.retain(|it| !it.starts_with(data::UNCHECKED_WARNING));
        status.warnings.extend(data::failover_warnings(&self.context.controller, link).await);
        let held = status.held_topics.iter().map(|(topic, reason)| held_warning(topic, reason));
        let tree = status
            .tree
            .iter()
            .filter_map(|it| it.stopped.as_ref())
            .map(|it| format!("the znodes were not being copied: {it}"));
        let partial = status
            .tree
            .iter()
            .filter(|it| !it.is_complete)
            .map(|_| "the first copy of the znodes is incomplete".to_owned());
        FailoverReport {
            warnings: held.chain(tree).chain(partial).chain(status.warnings).collect(),
            end_offsets,
            incomplete_partitions: status.partitions,
            lag_ms: status.lag_ms,
            first_copy_until_ms,
            held_since_ms,
            tree: status.tree,
            ..FailoverReport::default()
        }
    }
}

impl Run {
    pub(super) fn set_report(&mut self, report: FailoverReport) {
        (self.observed.report, self.report) = (shortened(report.clone()), report);
    }
}

impl Driver {
    /// Nothing is copied any more and no marker is written yet, so the logs end where the copy does.
    pub(super) async fn plan_failover(&mut self, run: &mut Run) -> Result<()> {
        run.link = self.check_topics_finally(&run.link).await?;
        let mut planned = self.resolve(&run.link, true).await?;
        let holds =
            run.link.topics.iter().filter_map(|(name, it)| Some(held_warning(name, it.hold.as_ref()?)));
        planned.warnings.extend(holds);
        let deadline = Instant::now() + REPLICATION_TIMEOUT;
        let partitions = loop {
            let partitions = status::collect(&self.context, &run.link).await.partitions;
            let is_replicated =
                |it: &PartitionStatus| it.end_offset >= 0 && it.high_watermark == it.end_offset;
            if partitions.iter().all(is_replicated) || Instant::now() >= deadline {
                break partitions;
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        };
        let report = merged(std::mem::take(&mut run.report), planned);
        run.set_report(FailoverReport { end_offsets: end_offsets(&partitions), ..report });
        Ok(())
    }

    pub(super) async fn resolve_failover(&self, run: &mut Run) -> Result<()> {
        let resolved = self.resolve(&run.link, false).await?;
        let report = merged(std::mem::take(&mut run.report), resolved);
        let json = controller::layout::encode(&report);
        tracing::warn!(report = %String::from_utf8_lossy(&json), "this cluster has failed over");
        run.set_report(report);
        self.runtime.driver_status.lock().errors.clear();
        Ok(())
    }

    /// Gives up a topic that keeps the failover from completing.
    pub(super) async fn delete_unavailable_topic(&self, link: &LinkView, name: &str) -> Result<()> {
        let (controller, view) = (&self.context.controller, self.context.controller.view());
        let topic =
            view.topic(name).filter(|it| link.links(name) && it.partitions.iter().any(|it| it.leader < 0));
        let topic = topic
            .ok_or("during a failover, only a linked topic with an offline partition can be released")?;
        let mut report = link.failover.clone().unwrap_or_default();
        report.warnings.push(format!("an operator released the offline topic {name} for deletion"));
        let link = self.change(link, |it| it.failover = Some(report)).await?;
        controller.delete_topic(name, Some(topic.id), STEP_TIMEOUT.as_millis() as u64).await?;
        Ok(controller.update_linked_topics(&link, &[(name.into(), None)]).await?)
    }

    async fn resolve(&self, link: &LinkView, is_dry_run: bool) -> Result<FailoverReport> {
        let missing = link.failover.clone().unwrap_or_default();
        let deadline = Instant::now() + STEP_TIMEOUT;
        loop {
            match self.runtime.resolve_on_nodes(link, is_dry_run, &missing).await {
                Ok(report) => return Ok(report),
                Err(error) if Instant::now() < deadline => {
                    self.runtime.driver_status.lock().errors = vec![error]
                }
                Err(error) => {
                    return Err(format!("the failover is incomplete and is being retried: {error}").into());
                }
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }
}

/// When a held partition was last complete, or 0 if that is unknown. The time of the hold can be much later, as after a pause.
fn last_complete_ms(held: &PartitionStatus, now_ms: i64) -> i64 {
    // A leader that has never copied the partition only knows the link's progress, which excludes held topics.
    let since_ms = held.source_end_offset.map_or(0, |_| now_ms.saturating_sub(held.lag_ms));
    since_ms.min(held.first_copy_until_ms.unwrap_or(i64::MAX))
}

fn held_warning(topic: &str, reason: &str) -> String {
    format!("the topic {topic} was held: {reason}")
}

/// The high watermarks by topic. A later leader can lack the records above them.
fn end_offsets(partitions: &[PartitionStatus]) -> BTreeMap<String, Vec<Option<i64>>> {
    let mut ends: BTreeMap<String, Vec<_>> = BTreeMap::new();
    for it in partitions {
        ends.entry(it.topic.clone()).or_default().push(Some(it.high_watermark).filter(|end| *end >= 0));
    }
    ends
}

/// Adds what a later step has found. Earlier entries stay, because they describe the copy before any change.
fn merged(mut report: FailoverReport, later: FailoverReport) -> FailoverReport {
    fn add_new<T, K: Ord>(items: &mut Vec<T>, later: Vec<T>, key: impl Fn(&T) -> K) {
        let known: BTreeSet<K> = items.iter().map(&key).collect();
        items.extend(later.into_iter().filter(|item| !known.contains(&key(item))));
    }
    add_new(&mut report.transactions, later.transactions, |it| it.producer_id);
    add_new(&mut report.lowered_offsets, later.lowered_offsets, |it| {
        (it.group.clone(), it.topic.clone(), it.partition)
    });
    add_new(&mut report.group_offsets, later.group_offsets, |it| it.key());
    add_new(&mut report.warnings, later.warnings, String::clone);
    report.fenced_producers = report.fenced_producers.max(later.fenced_producers);
    report
}

/// Halves the lists until the report fits into the link's znode.
fn shortened(mut report: FailoverReport) -> FailoverReport {
    while controller::layout::encode(&report).len() > STORED_BYTES_MAX {
        // The end offsets cannot be found later, so they are shortened last.
        if report.incomplete_partitions.is_empty()
            && report.transactions.is_empty()
            && report.lowered_offsets.is_empty()
            && report.group_offsets.is_empty()
            && report.warnings.len() == 1
        {
            let kept = report.end_offsets.len() / 2;
            report.end_offsets = report.end_offsets.into_iter().take(kept).collect();
        }
        report.incomplete_partitions.truncate(report.incomplete_partitions.len() / 2);
        report.transactions.truncate(report.transactions.len() / 2);
        report.lowered_offsets.truncate(report.lowered_offsets.len() / 2);
        report.group_offsets.truncate(report.group_offsets.len() / 2);
        report.warnings = vec!["this report is shortened; see the controller's log".to_owned()];
        report.tree = None;
    }
    report
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_held_partition_can_lack_records_of_any_age_unless_its_leader_has_copied_it() {
        for (source_end_offset, first_copy_until_ms, expected) in
            [(Some(5), None, 900), (Some(5), Some(300), 300), (None, None, 0)]
        {
            let held =
                PartitionStatus { source_end_offset, first_copy_until_ms, lag_ms: 100, ..Default::default() };
            assert_eq!(last_complete_ms(&held, 1_000), expected);
        }
    }
}
