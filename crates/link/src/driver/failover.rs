//! Makes this cluster writable without the source.
//!
//! Invariants: no step depends on a response of the source, and none changes it. The report lists a partition as complete only if the source has confirmed its end
//! after the failover was requested.
//! Tested in `compat/links/test_control.py` and `compat/links/test_transitions.py`.
use super::run::Run;

use super::{Driver, DriverError, Result, SYNC_INTERVAL};
use crate::follower::TOPICS_PER_REQUEST;
use crate::local_groups::{self, GroupOffsets};
use crate::sync::{poll_missing_topics, selects_name};
use crate::transition::require;
use crate::{LinkRuntime, data, missing_topics, status};
use controller::ClusterView;
use controller::link::{
    FailoverReport, LinkState, LinkView, MissingTopics, NodeRequest, OffsetReason, PartitionStatus,
};
use controller::view::is_internal_topic;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The maximum size of the report in the link's znode.
const STORED_BYTES_MAX: usize = 256 << 10;
/// The most topics that one warning names, so that it fits into the stored report.
const OWN_TOPICS_MAX: usize = 200;
/// How long a step is retried before the client gets an error. The driver continues afterwards.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the report waits for followers to replicate the end of the copy.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a controller that has not listed the source's topics yet waits for them.
const LISTING_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_BACKOFF: Duration = Duration::from_millis(200);
const SHORTENED_WARNING: &str = "this report is shortened; see the controller's log";
const OLDER_RECORDS_WARNING: &str = "records from before the lag may be missing too, because the link has no evidence that all topics were completely copied until then";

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
        // These are read before the end offsets, because the groups and the copy continue.
        let local_offsets = local_groups::own_offsets(&self.context, &link).await;
        let missing = self.missing_data(&link).await;
        let resolved = self.resolve_on_nodes(&link, true, &missing).await?;
        Ok(with_local_offsets(merged(missing, resolved), local_offsets))
    }

    /// Lets every leader resolve its transactions and group offsets. A leader change can make them miss a partition.
    async fn resolve_on_nodes(
        &self,
        link: &LinkView,
        is_dry_run: bool,
        missing: &FailoverReport,
    ) -> Result<FailoverReport, String> {
        require_leaders(&self.context.controller.view(), link)?;
        let FailoverReport { lag_ms, incomplete_since_ms, .. } = *missing;
        let request = NodeRequest::FailOver { is_dry_run, lag_ms, incomplete_since_ms };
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

    /// The missing topics according to the source. `None` if it does not respond in time.
    async fn poll_missing_topics(&self, link: &LinkView) -> Option<MissingTopics> {
        let source = self.context.source(link).kafka().with_timeout(LISTING_TIMEOUT);
        timeout(LISTING_TIMEOUT, poll_missing_topics(&self.context, &source, link)).await.ok().flatten()
    }

    pub(super) async fn missing_data(&self, link: &LinkView) -> FailoverReport {
        // A new controller has only the stored list until its first round.
        let is_listed = self.driver_status.lock().missing_topics.is_some();
        let polled = if is_listed { None } else { Box::pin(self.poll_missing_topics(link)).await };
        let is_confirmed = |it: &PartitionStatus| it.lag_records == Some(0) && it.lag_ms < data::CONFIRMED_MS;
        let mut status = status::collect(&self.context, link).await;
        // The status shows no lag for a short time after the source's last response. After that time, only a later response counts.
        if status.partitions.iter().any(is_confirmed) {
            tokio::time::sleep(Duration::from_millis(data::CONFIRMED_MS.unsigned_abs())).await;
            status = status::collect(&self.context, link).await;
        }
        let is_followed = |it: &&PartitionStatus| !status.held_topics.contains_key(&it.topic);
        let followed: Vec<_> = status.partitions.iter().filter(is_followed).collect();
        let (now_ms, mut lag_ms) = (self.context.world.clock.wall_ms(), status.lag_ms);
        if !followed.is_empty() && followed.iter().all(|it| it.source_end_offset.is_some()) {
            // A new controller may not know the time of the last poll, which can be one round before the copy was last complete.
            lag_ms = lag_ms.saturating_add(SYNC_INTERVAL.as_millis() as i64);
        }
        if followed.is_empty() || !followed.iter().all(|it| it.is_lag_measured()) {
            base::mark!("link.failover_without_source_end");
            // Unless a leader has seen its copy complete, only the stored time shows since when records are missing.
            lag_ms = lag_ms.max(now_ms.saturating_sub(link.complete_ms.unwrap_or(link.started_ms)));
        }
        // A topic or partition that was created after the last poll is unknown.
        status.lag_ms = lag_ms.max(status.metadata_age_ms).max(data::CONFIRMED_MS);
        let view = self.context.controller.view();
        let current = view.link.as_deref().unwrap_or(link);
        let mut missing = missing_topics::remaining(&view, current, polled.unwrap_or_default());
        missing.append(&mut status.link.missing_topics);
        // A missing topic can have records of any age.
        let complete_ms =
            if missing.is_empty() { last_complete_ms(link, &status.partitions, now_ms) } else { 0 };
        let incomplete_since_ms = Some(complete_ms).filter(|ms| *ms < now_ms.saturating_sub(status.lag_ms));
        if incomplete_since_ms.is_some() {
            status.warnings.push(OLDER_RECORDS_WARNING.to_owned());
        }
        let end_offsets = end_offsets(&status.partitions);
        status.partitions.retain(|it| {
            !is_confirmed(it) || it.stopped.is_some() || it.earlier_source_start_offset.is_some()
        });
        status.partitions.iter_mut().for_each(|it| it.lag_records = it.lag_records.filter(|lag| *lag > 0));
        status.partitions.extend(missing_topics::partitions(&view, current, &missing));
        status.warnings.extend(missing.iter().map(|(name, topic)| missing_topics::describe(name, topic)));
        status.warnings.extend(older_settings_warning(current));
        status.warnings.extend(own_topics_warning(&view, current));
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
            incomplete_since_ms,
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
        let holds = run
            .link
            .topics
            .iter()
            .filter_map(|(name, it)| Some(held_warning(name, it.hold.as_ref()?.as_str())));
        planned.warnings.extend(holds);
        let local_offsets = local_groups::own_offsets(&self.context, &run.link).await;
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
        let report = FailoverReport { end_offsets: end_offsets(&partitions), ..report };
        run.set_report(with_local_offsets(report, local_offsets));
        Ok(())
    }

    pub(super) async fn resolve_failover(&self, run: &mut Run) -> Result<()> {
        self.context.controller.store_failover_epoch(run.link.failover_epoch()).await?;
        let resolved = self.resolve(&run.link, false).await?;
        let local_offsets = local_groups::own_offsets(&self.context, &run.link).await;
        // The cuts have lowered the offsets of the local groups by now, so their entries are those of the plan.
        let report = merged(std::mem::take(&mut run.report), with_local_offsets(resolved, local_offsets));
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

/// Adds the offsets of the local groups that are beyond the report's end offsets. They are lowered even if they are unknown now.
/// Removes the entries of the source's groups with the same IDs, because the local groups replace their offsets.
fn with_local_offsets(mut report: FailoverReport, offsets: Result<GroupOffsets, String>) -> FailoverReport {
    let mut local = FailoverReport::default();
    match offsets {
        Ok(mut offsets) => {
            report.lowered_offsets.retain(|it| !offsets.contains_key(&it.group));
            report
                .group_offsets
                .retain(|it| it.reason == OffsetReason::ShareGroup || !offsets.contains_key(&it.group));
            local.lowered_offsets = local_groups::lower_to_copy(&mut offsets, &report);
        }
        Err(reason) => local.warnings.push(format!(
            "cannot list the offsets of local groups that are lowered to the end of the copy: {reason}"
        )),
    }
    merged(report, local)
}

/// The time until which all selected topics are known to be complete, including held ones, or 0. The timestamps of records are no
/// evidence, because clients choose them.
fn last_complete_ms(link: &LinkView, partitions: &[PartitionStatus], now_ms: i64) -> i64 {
    // Without it, a selected topic may not even exist here.
    let Some(stored) = link.complete_copy else { return 0 };
    let of_partition = |it: &PartitionStatus| match link.topics.get(it.topic.as_str()) {
        _ if it.is_lag_measured() => now_ms.saturating_sub(it.lag_ms),
        Some(topic) if stored.covers(topic) => stored.time_ms,
        _ => 0,
    };
    partitions.iter().map(of_partition).min().unwrap_or(stored.time_ms)
}

/// A round polls the settings of only some topics if they do not fit into one request.
fn older_settings_warning(link: &LinkView) -> Option<String> {
    let followed = link.topics.values().filter(|it| it.hold.is_none()).count();
    (followed > TOPICS_PER_REQUEST).then(|| {
        format!(
            "changes of topic settings from before the lag may be missing, because each poll reads the settings of at most \
             {TOPICS_PER_REQUEST} of the {followed} topics; repeat recent changes after the failover"
        )
    })
}

/// A round holds such a topic once the source has one with its name, but the source may have created that since the last round.
fn own_topics_warning(view: &ClusterView, link: &LinkView) -> Option<String> {
    let mut own = view.topics.values().map(|it| &*it.name).filter(|name| {
        !is_internal_topic(name) && *name != registry::TOPIC && selects_name(link, name) && !link.links(name)
    });
    let mut names = own.by_ref().take(OWN_TOPICS_MAX).collect::<Vec<_>>().join(", ");
    if let more @ 1.. = own.count() {
        names = format!("{names} and {more} more");
    }
    (!names.is_empty()).then(|| {
        format!(
            "if the source has topics with these names, their records are missing, because this cluster's topics are not \
             copies: {names}"
        )
    })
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
    omit_compaction_of_complete_partitions(&mut report);
    report
}

/// Compaction makes a group skip a key only if the key's latest record is missing. The coordinators do not know which partitions
/// are incomplete, and a shortened report does not list all of them.
fn omit_compaction_of_complete_partitions(report: &mut FailoverReport) {
    if report.warnings.iter().any(|it| it == SHORTENED_WARNING) {
        return;
    }
    let incomplete: BTreeSet<(String, i32)> =
        report.incomplete_partitions.iter().map(|it| (it.topic.clone(), it.partition)).collect();
    report.group_offsets.retain(|it| {
        it.reason != OffsetReason::Compaction || incomplete.contains(&(it.topic.clone(), it.partition))
    });
}

/// Halves the lists until the report fits into the link's znode.
fn shortened(mut report: FailoverReport) -> FailoverReport {
    while controller::layout::encode(&report).len() > STORED_BYTES_MAX {
        // Most groups of a compacted topic have such entries, which must not displace the warnings and the actual losses.
        if report.group_offsets.iter().any(|it| it.reason == OffsetReason::Compaction) {
            report.group_offsets.retain(|it| it.reason != OffsetReason::Compaction);
            report.warnings.retain(|it| it != SHORTENED_WARNING);
            report.warnings.push(SHORTENED_WARNING.to_owned());
            continue;
        }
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
        report.warnings = vec![SHORTENED_WARNING.to_owned()];
        report.tree = None;
    }
    report
}

#[cfg(test)]
mod tests {
    use super::*;
    use controller::link::{CompleteCopy, GroupOffset, LinkedTopic, LoweredOffset, MovedOffset};
    use std::sync::Arc;

    #[test]
    fn settings_may_be_older_than_the_lag_if_one_poll_does_not_read_all_topics() {
        let mut link = LinkView::default();
        for index in 0..TOPICS_PER_REQUEST {
            link.topics.insert(format!("t{index}").into(), Arc::default());
        }
        let held = LinkedTopic { hold: Some(controller::link::Hold::Deleted), ..Default::default() };
        link.topics.insert("held".into(), Arc::new(held));
        assert_eq!(older_settings_warning(&link), None);
        link.topics.insert("another".into(), Arc::default());
        assert!(older_settings_warning(&link).is_some_and(|it| it.contains("200 of the 201 topics")));
    }

    #[test]
    fn compaction_is_reported_beside_other_reasons_and_only_for_incomplete_partitions() {
        let entry = |partition, reason| GroupOffset {
            group: "g".into(),
            topic: "t".into(),
            partition,
            from: Some(5),
            to: 0,
            reason,
            is_applied: false,
            missing_output: Vec::new(),
        };
        let (unknown, compaction) = (OffsetReason::UnknownOutput, OffsetReason::Compaction);
        let all = vec![entry(0, unknown), entry(1, unknown), entry(0, compaction), entry(1, compaction)];
        let later = FailoverReport { group_offsets: all.clone(), ..Default::default() };
        let mut report = FailoverReport {
            incomplete_partitions: vec![PartitionStatus { topic: "t".into(), ..Default::default() }],
            group_offsets: vec![entry(0, unknown)],
            ..Default::default()
        };
        assert_eq!(merged(report.clone(), later.clone()).group_offsets, all[..3]);
        report.warnings.push(SHORTENED_WARNING.to_owned());
        assert_eq!(merged(report, later).group_offsets, all);
    }

    #[test]
    fn a_report_lists_the_offsets_of_local_groups_instead_of_those_that_they_replace() {
        let lowered = |group: &str, from| LoweredOffset {
            group: group.into(),
            topic: "t".into(),
            partition: 0,
            from,
            to: 3,
        };
        let advice = |group: &str| GroupOffset {
            group: group.into(),
            topic: "t".into(),
            partition: 0,
            from: Some(3),
            to: 2,
            reason: OffsetReason::UnknownOutput,
            is_applied: false,
            missing_output: Vec::new(),
        };
        let own = |offset| MovedOffset {
            topic: "t".into(),
            topic_id: None,
            partition: 0,
            offset,
            leader_epoch: -1,
            metadata: String::new(),
        };
        let groups = ["ahead", "behind", "empty", "source"];
        let report = FailoverReport {
            end_offsets: [("t".into(), vec![Some(3)])].into(),
            lowered_offsets: groups.map(|group| lowered(group, 20)).into(),
            group_offsets: groups.map(advice).into(),
            ..Default::default()
        };
        let local =
            [("ahead".into(), vec![own(7)]), ("behind".into(), vec![own(1)]), ("empty".into(), vec![])];
        let report = with_local_offsets(report, Ok(local.into()));
        assert_eq!(report.lowered_offsets, [lowered("source", 20), lowered("ahead", 7)]);
        assert_eq!(report.group_offsets, [advice("source")]);
    }

    #[test]
    fn a_large_report_omits_the_compaction_entries_first() {
        let entry = |partition| GroupOffset {
            group: "g".into(),
            topic: "t".into(),
            partition,
            from: Some(5),
            to: 0,
            reason: if partition == 0 { OffsetReason::UnknownOutput } else { OffsetReason::Compaction },
            is_applied: false,
            missing_output: Vec::new(),
        };
        let stored = shortened(FailoverReport {
            incomplete_partitions: vec![PartitionStatus::default()],
            group_offsets: (0..5000).map(entry).collect(),
            warnings: vec![OLDER_RECORDS_WARNING.to_owned()],
            ..Default::default()
        });
        assert_eq!((stored.incomplete_partitions.len(), stored.group_offsets), (1, vec![entry(0)]));
        assert_eq!(stored.warnings, [OLDER_RECORDS_WARNING, SHORTENED_WARNING]);
    }

    #[test]
    fn records_of_any_age_may_be_missing_without_evidence_of_a_complete_copy() {
        let stored = Some(CompleteCopy { time_ms: 300, generation: 7 });
        for (complete_copy, linked_generation, source_end_offset, is_lag_estimated, expected) in [
            (stored, 8, Some(5), false, 900),
            (stored, 7, Some(5), true, 300),
            (stored, 7, None, false, 300),
            (stored, 8, Some(5), true, 0),
            (stored, 8, None, false, 0),
            (None, 7, Some(5), false, 0),
        ] {
            let mut link = LinkView::default();
            link.record.complete_copy = complete_copy;
            link.topics.insert("t".into(), Arc::new(LinkedTopic { linked_generation, ..Default::default() }));
            let partition = PartitionStatus {
                topic: "t".into(),
                source_end_offset,
                is_lag_estimated,
                lag_ms: 100,
                ..Default::default()
            };
            assert_eq!(last_complete_ms(&link, &[partition], 1_000), expected);
        }
    }
}
