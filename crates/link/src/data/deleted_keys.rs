//! Finds the keys whose tombstones a compacted copy has missed.
//!
//! A copy that passes a compaction gap after being behind for longer than `delete.retention.ms` keeps serving and copying. When it has
//! caught up, its latest values are compared with the source's. The keys that the source has deleted are stored in the tree, and each
//! replica removes them (see `key_removals`).
//!
//! The source can turn compaction on and off again unnoticed, so a gap in any topic that is not tiered causes this check. It can also
//! be a lost segment. Keys are therefore removed only with evidence of compaction, and are otherwise kept and reported.
//!
//! A failover before the check keeps the deleted keys, which the former source has compacted. A fail-back therefore checks every
//! compacted log that it keeps. Records cannot be inserted into a log, so a copy that lacks a value is reported until the source
//! replaces or deletes that value, or a release copies the partition again.
//!
//! A node compares one partition at a time, which bounds the memory. A check holds no lock while it waits for its partition to catch up.
//!
//! Invariants: the tree lists a partition before its copy passes an unchecked gap, and until no ISR member has a deleted key. No removal is
//! pending when diverging records are set aside, because the source may then have its keys again.
//! Tested in `compat/links/test_deleted_keys.py`, `crates/kafka/tests/it/link_deleted_keys.rs` and
//! `testing/sim/regressions/fail-back-lacks-keys-that-a-failover-kept.steps`.
use super::DataLink;
use super::comparison::is_failback_release;
use super::replica::{AbsentKeys, Assigned, Key, Problem, Progress, Replica};
use super::throttle::THROTTLE_BURST_MS;
use super::waiting_keys::{SharedKeys, WaitingKeys};
use crate::check::optional;
use crate::follower::{CompactionSettings, REQUEST_TIMEOUT, compaction_settings, may_miss_tombstones};
use crate::verify::{LocalLog, MissingKeys, Pace, RecordCheck};
use broker::Partition;
use client::kafka::{Isolation, Kafka, OffsetSpec};
use controller::Controller;
use controller::admin::AdminError;
use controller::link::{KeyRemoval, LinkView};
use controller::view::OFFSETS_TOPIC;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The name of the list in the tree.
const UNCHECKED: &str = "unchecked-gaps";
pub(crate) const UNCHECKED_WARNING: &str = "after a fail-back or a lag above delete.retention.ms, these copies may have keys that the \
     source has deleted, or lack keys of the source; their lag is unknown until the link has compared them and removed deleted keys";
const UNEXPLAINED_WARNING: &str = "these copies have keys that the source has either deleted while it compacted the topic, or lost; \
     `zoolog link release TOPIC` sets a copy aside and copies it again, and a failover keeps the keys";
/// How often a copy with such keys is compared again. Retention or new records of the keys can end the difference.
const UNEXPLAINED_RETRY_MS: i64 = 3_600_000;
const ABSENT_WARNING: &str = "these copies lack keys that the source has, as after a failover that has kept deleted keys; delete or \
     rewrite the keys at the source, or run `zoolog link release TOPIC`, which sets a copy aside and copies it again";
/// The first pause before such a copy is compared again. It is short, because compaction during a check can cause a false result.
const ABSENT_RETRY_MIN_MS: i64 = 5_000;
const INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a failed check of a partition, which has read the source's log.
const RETRY_BACKOFF_MS: i64 = 10_000;
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Longer than [`POLL_INTERVAL`], because all partitions of a node can wait for their high watermarks at once.
const COMMIT_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The most keys that waiting checks keep during the comparison of another partition, at about 50 bytes each.
const WAITING_KEYS_MAX: usize = 50_000;
/// How long a comparison waits for other checks to store their keys, if they have more than that.
const WAITING_KEYS_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of the requests that read the two logs.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// The locks that the checks of a node share. Each is granted in the order of the requests for it.
#[derive(Default)]
struct CheckLocks {
    /// Held during a request for an offset of the source, so that the checks do not open one connection each.
    offset_request: tokio::sync::Mutex<()>,
    /// Held during a comparison.
    comparison: tokio::sync::Mutex<WaitingKeys>,
}

/// The result of a partition's last check, if that has failed.
struct FailedCheck {
    reason: String,
    retry_ms: i64,
}

/// The partition and the time of its last unchecked gap, if the copy has been complete since then.
fn due_check(replica: &Arc<Replica>) -> Option<(Assigned, i64)> {
    let progress = replica.progress.lock();
    let gap_ms = progress.unchecked_gap_ms.filter(|at_ms| progress.complete_ms >= Some(*at_ms))?;
    Some((
        Assigned { replica: replica.clone(), conditions: progress.compared?, may_be_compacted: true },
        gap_ms,
    ))
}

fn list_entry(partition: &Partition) -> String {
    format!("{}-{}", log::id::format_id(partition.topic_id()), partition.index())
}

fn transient(error: impl ToString) -> Problem {
    Problem::Transient(error.to_string())
}

/// The warning that applies to a partition.
fn warning_of(progress: &Progress) -> Option<&'static str> {
    progress.unchecked_gap_ms.map(|_| match progress.unexplained_keys_ms {
        Some(_) => UNEXPLAINED_WARNING,
        None if progress.absent_keys.is_some() => ABSENT_WARNING,
        None => UNCHECKED_WARNING,
    })
}

/// The finding after another check has had that result. The pause doubles, because each check reads the source's log.
fn absent_keys(earlier: Option<AbsentKeys>, now_ms: i64) -> AbsentKeys {
    let since_ms = earlier.map_or(now_ms, |it| it.since_ms);
    let pause_ms = (now_ms - since_ms).clamp(ABSENT_RETRY_MIN_MS, UNEXPLAINED_RETRY_MS);
    AbsentKeys { since_ms, retry_ms: now_ms + pause_ms }
}

/// The warnings of a node that leads partitions with unchecked gaps.
pub(super) fn warnings(link: &LinkView, replicas: &[Arc<Replica>]) -> Vec<String> {
    let warning = |text: &'static str| {
        let affected = replicas.iter().filter(|it| warning_of(&it.progress.lock()) == Some(text));
        let names = takeover::examples(affected.map(|it| &it.partition));
        (link.state.is_mirror() && !names.is_empty()).then(|| format!("{text}: {names}"))
    };
    [UNCHECKED_WARNING, UNEXPLAINED_WARNING, ABSENT_WARNING].into_iter().filter_map(warning).collect()
}

/// The partitions with an unchecked gap, by topic. It reads the tree, because a leader that has not reached the source does not know
/// of them.
pub(crate) async fn unchecked_partitions(
    controller: &Controller,
    link: &LinkView,
) -> Result<BTreeMap<String, BTreeSet<i32>>, AdminError> {
    let listed = controller.record_copied(link, UNCHECKED, &BTreeSet::new()).await?;
    let (view, mut topics) = (controller.view(), BTreeMap::<String, BTreeSet<i32>>::new());
    for (id, index) in listed.iter().filter_map(|entry| entry.rsplit_once('-')) {
        let topic = log::id::parse_id(id).and_then(|id| view.topic_by_id(id));
        if let Some((topic, index)) = topic.zip(index.parse().ok()) {
            topics.entry(topic.name.to_string()).or_default().insert(index);
        }
    }
    Ok(topics)
}

/// Names every partition with an unchecked gap, in one warning per topic.
pub(crate) async fn failover_warnings(controller: &Controller, link: &LinkView) -> Vec<String> {
    let topics = match unchecked_partitions(controller, link).await {
        Ok(topics) => topics,
        Err(error) => {
            return vec![format!("it is unknown whether compacted topics keep deleted keys: {error}")];
        }
    };
    let warning = |(topic, indexes): (String, BTreeSet<i32>)| {
        let names: Vec<String> = indexes.iter().map(|index| format!("{topic}-{index}")).collect();
        format!(
            "after a fail-back or a lag above delete.retention.ms, these copies may lack keys of the source, and may keep keys that the \
             source has deleted: {}",
            names.join(", ")
        )
    };
    topics.into_iter().map(warning).collect()
}

/// A check shares the link's throttle.
impl Pace for DataLink {
    fn record(&self, _: i64, bytes: usize) {
        self.throttle.record(bytes);
    }

    fn wait_ms(&self) -> u64 {
        match self.link() {
            Some(link) if link.is_paused => THROTTLE_BURST_MS,
            Some(link) => self.throttle_wait_ms(&link),
            None => 0,
        }
    }
}

impl DataLink {
    /// Whether the gap that the copy is about to pass may have had a tombstone.
    pub(super) async fn needs_key_check(&self, assigned: &Assigned) -> Result<bool, Problem> {
        let (partition, current_ms) = (&assigned.partition, assigned.progress.lock().current_ms);
        if !may_miss_tombstones(current_ms, self.now_ms(), partition.log().config().delete_retention_ms) {
            return Ok(false);
        }
        if self.view().may_be_compacted(partition.topic()) {
            return Ok(true);
        }
        // The source's current policy does not show whether it has compacted the topic.
        Ok(self.source_compaction(partition).await?.is_some())
    }

    /// `None` if the source tiers the topic or refuses the request.
    async fn source_compaction(&self, partition: &Partition) -> Result<Option<CompactionSettings>, Problem> {
        let source = self.source.kafka().with_timeout(REQUEST_TIMEOUT);
        let settings = optional(compaction_settings(&source, partition.topic()).await);
        Ok(settings.map_err(transient)?.flatten())
    }

    /// Whether a policy shows that the topic is or was compacted.
    async fn is_known_compacted(&self, partition: &Partition) -> Result<bool, Problem> {
        if self.view().may_be_compacted(partition.topic()) {
            return Ok(true);
        }
        // The records can arrive before the policy that has compacted them.
        Ok(self.source_compaction(partition).await?.is_some_and(|it| it.is_enabled))
    }

    /// Whether the last check has found a difference that the link cannot repair, and it is too early for another one.
    fn has_recent_difference(&self, assigned: &Assigned) -> bool {
        let (now_ms, may_be_compacted) =
            (self.now_ms(), self.view().may_be_compacted(assigned.partition.topic()));
        let progress = assigned.progress.lock();
        progress.absent_keys.is_some_and(|it| now_ms < it.retry_ms)
            || (!may_be_compacted
                && progress.unexplained_keys_ms.is_some_and(|at_ms| now_ms - at_ms < UNEXPLAINED_RETRY_MS))
    }

    /// Lists a log that a release in a fail-back keeps from `start` on, if compaction may have removed records that the source has.
    /// Leader epochs and last batches do not show that. It must complete before the release ends.
    pub(super) async fn note_kept_log(
        &self,
        assigned: &Assigned,
        link: &LinkView,
        start: i64,
    ) -> Result<(), Problem> {
        if is_failback_release(assigned, link) && self.invalidates_compaction(assigned, start).await? {
            self.note_unchecked_gap(assigned, link, self.now_ms()).await?;
        }
        Ok(())
    }

    /// Must complete before the batches after the gap are appended.
    pub(super) async fn note_unchecked_gap(
        &self,
        assigned: &Assigned,
        link: &LinkView,
        at_ms: i64,
    ) -> Result<(), Problem> {
        base::mark!("link.unchecked_gap");
        let _changing = self.unchecked_list.lock().await;
        if assigned.progress.lock().unchecked_gap_ms.is_none() {
            let entry = BTreeSet::from([list_entry(&assigned.partition)]);
            self.controller.record_copied(link, UNCHECKED, &entry).await.map_err(transient)?;
        }
        assigned.progress.lock().unchecked_gap_ms = Some(at_ms);
        Ok(())
    }

    /// Takes over the checks that earlier leaders have not completed.
    pub(super) async fn load_unchecked_gaps(&self, link: &LinkView, all: &[Assigned]) -> Result<(), Problem> {
        let _changing = self.unchecked_list.lock().await;
        let listed =
            self.controller.record_copied(link, UNCHECKED, &BTreeSet::new()).await.map_err(transient)?;
        for assigned in all.iter().filter(|it| listed.contains(&list_entry(&it.partition))) {
            assigned.progress.lock().unchecked_gap_ms.get_or_insert(self.now_ms());
        }
        Ok(())
    }

    /// Runs the due checks concurrently, at most one for each partition.
    pub(super) async fn run_key_checks(&self) {
        let locks = &CheckLocks::default();
        let mut checks = FuturesUnordered::new();
        let (mut running, mut failures) = (BTreeSet::<Key>::new(), BTreeMap::<Key, FailedCheck>::new());
        loop {
            let now_ms = self.now_ms();
            for (assigned, gap_ms) in self.led_replicas().1.iter().filter_map(due_check) {
                let key = assigned.key();
                if failures.get(&key).is_none_or(|it| it.retry_ms <= now_ms) && running.insert(key) {
                    checks.push(async move {
                        let result = Box::pin(self.check_keys(&assigned, gap_ms, locks)).await;
                        (assigned, result)
                    });
                }
            }
            failures.retain(|key, it| now_ms < it.retry_ms || running.contains(key));
            self.set_error("removing deleted keys", failures.values().next().map(|it| it.reason.clone()));
            let mut interval = pin!(tokio::time::sleep(INTERVAL));
            loop {
                let (assigned, result) = tokio::select! {
                    biased;
                    () = &mut interval => break,
                    Some(ended) = checks.next() => ended,
                };
                running.remove(&assigned.key());
                failures.remove(&assigned.key());
                if let Err(Problem::Transient(reason) | Problem::Stopped(reason)) = result {
                    let reason = format!("{}: {reason}", assigned.partition);
                    let retry_ms = self.now_ms() + RETRY_BACKOFF_MS;
                    failures.insert(assigned.key(), FailedCheck { reason, retry_ms });
                }
            }
        }
    }

    /// Must complete before diverging records are set aside.
    pub(super) async fn cancel_key_removals(
        &self,
        assigned: &Assigned,
        link: &LinkView,
    ) -> Result<(), Problem> {
        for removal in self.key_removals(assigned).await? {
            self.controller.delete_key_removal(link, &removal).await.map_err(transient)?;
        }
        Ok(())
    }

    async fn key_removals(&self, assigned: &Assigned) -> Result<Vec<KeyRemoval>, Problem> {
        let _changing = self.unchecked_list.lock().await;
        let mut removals = self.controller.synced_key_removals().await.map_err(transient)?;
        removals.retain(|it| (it.topic_id, it.partition) == assigned.key());
        Ok(removals)
    }

    /// Whether every ISR member has completed the partition's removals. Another replica does so when it returns.
    async fn has_removed_keys(&self, assigned: &Assigned) -> Result<bool, Problem> {
        let (removals, view) = (self.key_removals(assigned).await?, self.view());
        let Some(state) = view.partition(assigned.partition.topic(), assigned.partition.index()) else {
            return Ok(false);
        };
        Ok(removals.iter().all(|removal| state.isr.iter().all(|node| removal.completed_by.contains(node))))
    }

    fn may_check(&self, assigned: &Assigned) -> bool {
        // A failover needs the offsets of a held topic, which the source has deleted.
        let keeps_offsets = &**assigned.partition.topic() == OFFSETS_TOPIC
            && self.link().is_some_and(|link| link.topics.values().any(|it| it.hold.is_some()));
        // A released log can be truncated during the check.
        !keeps_offsets && !assigned.conditions.is_released && self.is_copied(assigned)
    }

    async fn wait_for_commit(&self, assigned: &Assigned, end: i64) -> Result<(), Problem> {
        while assigned.partition.high_watermark() < end {
            if !self.is_copied(assigned) {
                return Err(transient("the copy was interrupted"));
            }
            tokio::time::sleep(COMMIT_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Waits until the ISR has the source's latest value of every key, as of now or later. Returns false if the copy is interrupted.
    async fn wait_for_latest_values(&self, assigned: &Assigned) -> bool {
        let (since_ms, mut end) = (self.now_ms(), None);
        while self.is_copied(assigned) {
            if end.is_none() && assigned.progress.lock().caught_up_ms >= Some(since_ms) {
                end = Some(assigned.position().end_offset);
            }
            if end.is_some_and(|end| assigned.partition.high_watermark() >= end) {
                return true;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        false
    }

    /// Whether a transaction stays open in the copy although it has ended at the source. Otherwise the copy's last stable offset is
    /// beyond all gaps when this returns.
    async fn lacks_marker(
        &self,
        assigned: &Assigned,
        source: &Kafka,
        locks: &CheckLocks,
    ) -> Result<bool, Problem> {
        let (partition, log) = (&assigned.partition, assigned.partition.log());
        if log.last_stable_offset() >= partition.high_watermark() {
            return Ok(false);
        }
        let offset = |spec: OffsetSpec, isolation: Isolation| async move {
            let (index, _requesting) = (partition.index(), locks.offset_request.lock().await);
            let offsets = source.offsets(partition.topic(), &[index], spec, isolation).await;
            offsets.map(|it| it.get(&index).copied().unwrap_or(0)).map_err(transient)
        };
        let stable = offset(OffsetSpec::End, Isolation::Committed).await?;
        let high_watermark = offset(OffsetSpec::End, Isolation::Uncommitted).await?;
        self.wait_for_commit(assigned, high_watermark).await?;
        // The copy keeps records that the source has deleted for the delete delay, and with them their transactions.
        let start = offset(OffsetSpec::Start, Isolation::Uncommitted).await?;
        Ok((start..stable).contains(&log.last_stable_offset()))
    }

    async fn check_keys(&self, assigned: &Assigned, gap_ms: i64, locks: &CheckLocks) -> Result<(), Problem> {
        let partition = &assigned.partition;
        if self.has_recent_difference(assigned) || !self.may_check(assigned) {
            return Ok(());
        }
        let source = self.source.kafka().with_timeout(READ_TIMEOUT);
        self.wait_for_commit(assigned, assigned.position().end_offset).await?;
        let lacks_marker = self.lacks_marker(assigned, &source, locks).await?;
        assigned.progress.lock().lacks_marker = lacks_marker;
        if lacks_marker {
            base::mark!("link.marker_missed");
            return Err(transient(format!(
                "the source no longer has the marker of a transaction that is open in the copy, so read_committed consumers stop \
                 at offset {}; `zoolog link release {}` copies the partition again",
                partition.log().last_stable_offset(),
                partition.topic()
            )));
        }
        let stable = partition.log().last_stable_offset();
        let mut waiting_keys = locks.comparison.lock().await;
        // A release may have truncated the log during other comparisons. A reopened transaction would hide the gaps after it.
        if !self.may_check(assigned)
            || partition.log().last_stable_offset() < stable
            || !self.has_removed_keys(assigned).await?
        {
            return Ok(());
        }
        waiting_keys.reduce_to(WAITING_KEYS_MAX, WAITING_KEYS_TIMEOUT).await;
        let is_known_compacted = Box::pin(self.is_known_compacted(partition)).await?;
        let local = self.local.clone().with_timeout(READ_TIMEOUT);
        let check = RecordCheck {
            local: LocalLog::Cluster(&local),
            source: &source,
            workers: self.broker.world().workers,
            // The source may have turned compaction off since the copy passed the gap.
            target: &assigned.target(),
            was_written_back: self.link().is_some_and(|link| link.may_mirror_written_back_records()),
            pace: self,
        };
        let offsets = partition.log_start_offset()..partition.high_watermark();
        let found = Box::pin(check.missing_keys(offsets, is_known_compacted)).await;
        let MissingKeys { deleted: keys, has_unexplained, has_source_only } =
            found.map_err(transient)?.ok_or_else(|| {
                transient("the two logs have different records; run `zoolog link verify --full`")
            })?;
        if keys.is_empty() && (has_unexplained || has_source_only) {
            // The result is outdated if a release has replaced the log meanwhile.
            if self.may_check(assigned) {
                let (now_ms, mut progress) = (self.now_ms(), assigned.progress.lock());
                progress.unexplained_keys_ms = has_unexplained.then_some(now_ms);
                progress.absent_keys = has_source_only.then_some(absent_keys(progress.absent_keys, now_ms));
                if has_source_only {
                    base::mark!("link.copy_lacks_keys");
                }
            }
            return Ok(());
        }
        assigned.progress.lock().unexplained_keys_ms = None;
        assigned.progress.lock().absent_keys = None;
        if !keys.is_empty() {
            let keys = waiting_keys.add(keys);
            drop(waiting_keys);
            // There may be more keys than these, so the partition is checked again.
            return self.store_removals(assigned, &keys).await;
        }
        let _changing = self.unchecked_list.lock().await;
        if let Some(link) = self.link()
            && self.is_copied(assigned)
            && assigned.progress.lock().unchecked_gap_ms == Some(gap_ms)
        {
            // Removing an entry fails if it does not exist, as after an attempt with an unknown outcome.
            let mut listed =
                self.controller.record_copied(&link, UNCHECKED, &BTreeSet::new()).await.map_err(transient)?;
            listed.retain(|entry| *entry == list_entry(partition));
            self.controller.forget_copied(&link, UNCHECKED, &listed).await.map_err(transient)?;
            assigned.progress.lock().unchecked_gap_ms = None;
        }
        Ok(())
    }

    /// Stores the keys in the tree when the copy has caught up, unless copying is interrupted first.
    async fn store_removals(&self, assigned: &Assigned, keys: &SharedKeys) -> Result<(), Problem> {
        // A key that the source writes and compacts faster than the check reads also appears to be deleted. Removing its earlier
        // records is safe only when the copy has the later value.
        if !self.wait_for_latest_values(assigned).await {
            return Ok(());
        }
        let _changing = self.unchecked_list.lock().await;
        let keys = keys.lock().await;
        let Some(link) = self.link().filter(|_| self.may_check(assigned)) else { return Ok(()) };
        let random = self.broker.world().random.u64();
        let added = self.controller.add_key_removals(&link, assigned.key(), &keys, random).await;
        match added.map_err(transient)? {
            0 => Err(transient("too many deleted keys wait for replicas that are not in sync")),
            _ => Ok(()),
        }
    }

    /// Whether the partition still follows the source under the conditions in which its check began.
    fn is_copied(&self, assigned: &Assigned) -> bool {
        assigned.is_compared()
            && assigned.partition.check_leader(assigned.conditions.leader_epoch).is_ok()
            && self.link().is_some_and(|link| link.copies(assigned.partition.topic()))
    }
}
