//! Hanging transactions: open in a partition, while no coordinator is going to end them.
//!
//! A partition and `__transaction_state` reach the disk at different times. After a power loss the coordinator may have lost a transaction whose
//! batches the partition still has, or the partition may have lost a marker that the coordinator considers written. The last stable offset
//! would then never move again, so the partition's leader checks every transaction that holds it for a whole interval:
//!
//! 1. If the transaction's first record is in the bucket, the outcome is there too. Consumers may have read it, so it is final.
//! 2. Otherwise it queries the coordinators (`queries`). If one has the transaction, nothing is done. This is the normal case.
//! 3. Otherwise it reads `__transaction_state` itself, because an absence in a ListTransactions response proves nothing: the response silently
//!    omits ids that are moving or that the authorizer hides, whereas a fetch is either complete or fails. `evidence` decides from the records.
//!
//! Invariants: nothing is written without an outcome from the bucket, or a complete read that began after the transaction was seen open.
//! A marker is appended only if the producer's state in the partition is still the one that was seen then.
//! Only requests that every release with transactions supports are sent.
//! Tested in `crates/kafka/tests/it/power_loss.rs` and `crates/kafka/tests/it/tiering.rs`.
mod evidence;
mod failover;
mod manual;
mod previous_marker;
mod queries;

use super::api::{PartitionName, Producer};
use super::coordinator::Transactions;
use crate::groups::OFFSETS_TOPIC;
use base::{Counter, Mutex};
use broker::{Appended, Marker, Partition};
use evidence::{Evidence, OpenTransaction, Resolution};
use futures_util::future::join_all;
use kafka_wire::ErrorCode;
use log::ProducerEntry;
pub(super) use previous_marker::last_marker_before;
use previous_marker::{PreviousMarker, previous_marker};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// The shortest time between two checks when a producer waits for one.
const URGENT_INTERVAL: Duration = Duration::from_millis(250);
/// The interval between warnings that transactions cannot be checked.
const WARNING_INTERVAL_MS: u64 = 60_000;
/// For how many check intervals at most a transaction is skipped after only `__transaction_state` has shown it to be live. That log can
/// lose the transaction before its timeout, as when a fail-back replaces the log with the new source's.
const LIVE_INTERVALS: i32 = 6;
/// How much of a log is read at a time.
const READ_BYTES: usize = 1 << 20;

/// What the check shares with the rest of the broker.
#[derive(Default)]
pub(super) struct Hanging {
    urgent: Notify,
    aborted: Counter,
    committed: Counter,
}

impl Hanging {
    /// Whether a transaction of an earlier epoch of the producer is still open in the partition, although its coordinator has begun the next one.
    /// A batch or marker that was appended now would merge the two, so it has to wait for the check, which this brings forward.
    pub(super) fn has_predecessor(&self, partition: &Partition, producer: Producer) -> bool {
        let log = partition.log();
        let is_hanging = log.first_unstable_offset().is_some()
            && log.producer(producer.id).is_some_and(|entry| {
                entry.transaction_first_offset.is_some() && entry.epoch < producer.epoch
            });
        if is_hanging {
            self.urgent.notify_one();
        }
        is_hanging
    }

    /// Whether the producer's open transaction has lost its marker after an upload. Any batch or marker could then belong to a later
    /// transaction, whatever its epoch, so it has to wait for the check, which this brings forward.
    pub(super) fn awaits_uploaded_outcome(&self, partition: &Partition, producer_id: i64) -> bool {
        let waits = partition.may_have_uploaded_outcome(producer_id)
            && partition.view().broker_config.transactions.hanging_check_enable;
        if waits {
            self.urgent.notify_one();
        }
        waits
    }
}

/// What one check leaves for the next.
#[derive(Default)]
struct Memory {
    /// The first unstable offset and the high watermark of each led partition in which the former was lower.
    offsets: BTreeMap<PartitionName, (i64, i64)>,
    /// Transactions, by partition and first offset, that only the log showed to be live, and until when that is trusted.
    live_until_ms: BTreeMap<(PartitionName, i64), u64>,
    warned_ms: Option<u64>,
}

/// A transaction that has been open since before the last check.
struct Suspect {
    partition: Arc<Partition>,
    open: OpenTransaction,
    /// The producer's state when the transaction was seen.
    entry: ProducerEntry,
}

impl Suspect {
    fn key(&self) -> (PartitionName, i64) {
        (self.open.partition.clone(), self.open.first_offset)
    }

    fn is_unchanged(&self) -> bool {
        self.partition.log().producer(self.open.producer.id).as_ref() == Some(&self.entry)
    }

    /// The decision that the bucket records, if the transaction's first record is uploaded.
    async fn uploaded_resolution(&self) -> Result<Option<Resolution>, ErrorCode> {
        let commits = self.partition.uploaded_outcome(self.open.producer.id, self.open.first_offset).await?;
        // The bucket does not record the transaction version, and the next epoch would fence a producer of version 1.
        Ok(commits.map(|commits| Resolution::Decided { commits, raises_epoch: false }))
    }
}

impl Transactions {
    /// How many hanging transactions this broker has aborted, and how many it has committed, counted once per partition.
    pub fn hanging_ended(&self) -> (u64, u64) {
        (self.hanging.aborted.count(), self.hanging.committed.count())
    }

    /// Checks for hanging transactions at this interval, until the future is dropped.
    pub(super) async fn end_hanging(self: &Arc<Self>, interval_ms: i32) {
        let interval = Duration::from_millis(interval_ms.unsigned_abs().into());
        let mut memory = Memory::default();
        loop {
            let urgent = async {
                self.hanging.urgent.notified().await;
                tokio::time::sleep(URGENT_INTERVAL).await;
            };
            let _interval_over = tokio::time::timeout(interval, urgent).await;
            if !self.is_hanging_check_enabled() {
                memory.offsets.clear();
                continue;
            }
            let (transactions, before) = (self.clone(), std::mem::take(&mut memory.offsets));
            match self.world.workers.blocking(move || transactions.suspects(&before)).await {
                Ok((offsets, suspects)) => {
                    memory.offsets = offsets;
                    self.check(suspects, &mut memory).await;
                }
                Err(error) => tracing::error!(%error, "the check for hanging transactions failed"),
            }
        }
    }

    fn is_hanging_check_enabled(&self) -> bool {
        self.partitions.view().broker_config.transactions.hanging_check_enable
    }

    /// The new [`Memory::offsets`], and the transactions that were already open `before` in partitions whose first unstable offset has not moved.
    fn suspects(
        &self,
        before: &BTreeMap<PartitionName, (i64, i64)>,
    ) -> (BTreeMap<PartitionName, (i64, i64)>, Vec<Suspect>) {
        let offsets = Mutex::new(BTreeMap::new());
        self.partitions.each_partition(|partition| {
            let (unstable, high_watermark) =
                (partition.log().first_unstable_offset(), partition.high_watermark());
            if let Some(unstable) = unstable.filter(|it| *it < high_watermark)
                && partition.check_leader(-1).is_ok()
                && partition.link_mode().is_writable()
            {
                offsets
                    .lock()
                    .insert((partition.topic().clone(), partition.index()), (unstable, high_watermark));
            }
        });
        let (offsets, mut suspects) = (offsets.into_inner(), Vec::new());
        for (name, (unstable, _)) in &offsets {
            let Some((_, old_end)) = before.get(name).filter(|(old, _)| old == unstable) else { continue };
            let Some(partition) = self.partitions.get(&name.0, name.1) else { continue };
            for (id, entry) in partition.log().producers() {
                let Some(first_offset) = entry.transaction_first_offset.filter(|first| first < old_end)
                else {
                    continue;
                };
                let open = OpenTransaction {
                    partition: name.clone(),
                    producer: Producer { id, epoch: entry.epoch },
                    first_offset,
                    last_timestamp: entry.last_timestamp,
                };
                suspects.push(Suspect { partition: partition.clone(), open, entry });
            }
        }
        (offsets, suspects)
    }

    /// Ends the transactions whose outcome is in the bucket. Returns those that the coordinators decide.
    async fn end_uploaded(&self, suspects: Vec<Suspect>, memory: &mut Memory) -> Vec<Suspect> {
        let resolutions = join_all(suspects.iter().map(Suspect::uploaded_resolution)).await;
        let mut undecided = Vec::new();
        for (suspect, resolution) in suspects.into_iter().zip(resolutions) {
            let result = match resolution {
                Ok(None) => {
                    undecided.push(suspect);
                    continue;
                }
                Ok(Some(resolution)) => self.execute(&suspect, resolution, memory).await,
                Err(error) => Err(error),
            };
            // The cause is reported elsewhere, as a failing bucket or a small ISR. The next check retries.
            if let Err(error) = result {
                tracing::debug!(partition = %suspect.partition, %error, "cannot end a transaction with uploaded records");
            }
        }
        undecided
    }

    async fn check(&self, suspects: Vec<Suspect>, memory: &mut Memory) {
        let mut suspects = self.end_uploaded(suspects, memory).await;
        let now_ms = self.world.clock.monotonic_ms();
        memory.live_until_ms.retain(|_, until_ms| now_ms < *until_ms);
        suspects.retain(|suspect| !memory.live_until_ms.contains_key(&suspect.key()));
        if suspects.is_empty() {
            return;
        }
        let listed = self.list_everywhere(suspects.iter().map(|it| it.open.producer.id).collect()).await;
        let known = |suspect: &Suspect| listed.by_producer.get(&suspect.open.producer.id);
        suspects
            .retain(|it| !known(it).is_some_and(|(_, status)| it.open.is_live(status)) && it.is_unchanged());
        let (with_id, without_id): (Vec<_>, Vec<_>) =
            suspects.into_iter().partition(|it| known(it).is_some());
        let mut by_shard: BTreeMap<i32, Vec<Suspect>> = BTreeMap::new();
        for suspect in with_id {
            if let Some((id, _)) = known(&suspect) {
                by_shard.entry(self.shards.partition_of(id)).or_default().push(suspect);
            }
        }
        for (shard, suspects) in by_shard {
            let outcome = self.resolve(&suspects, Some(shard), memory).await;
            self.report(outcome, &suspects, memory);
        }
        if !without_id.is_empty() {
            // A coordinator that is loading or unreachable probably has them, and reading the whole topic is expensive.
            let outcome = match listed.failure {
                Some(error) => Err(error),
                None => self.resolve(&without_id, None, memory).await,
            };
            self.report(outcome, &without_id, memory);
        }
    }

    fn report(&self, outcome: Result<(), ErrorCode>, suspects: &[Suspect], memory: &mut Memory) {
        let (Err(error), Some(example)) = (outcome, suspects.first()) else { return };
        let now_ms = self.world.clock.monotonic_ms();
        if memory.warned_ms.is_none_or(|at| now_ms.saturating_sub(at) >= WARNING_INTERVAL_MS) {
            memory.warned_ms = Some(now_ms);
            tracing::warn!(
                partition = %example.partition, producer_id = example.open.producer.id, first_offset = example.open.first_offset, %error,
                "cannot check whether an open transaction hangs, so it stays open; the partitions of __transaction_state need leaders, and brokers need ClusterAction"
            );
        }
    }

    /// Reads one partition of `__transaction_state`, or all, and ends those of the transactions that hang.
    async fn resolve(
        &self,
        suspects: &[Suspect],
        shard: Option<i32>,
        memory: &mut Memory,
    ) -> Result<(), ErrorCode> {
        let mut outcome = Ok(());
        for (suspect, resolution) in suspects.iter().zip(self.read_resolutions(suspects, shard).await?) {
            outcome = outcome.and(self.execute(suspect, resolution, memory).await);
        }
        outcome
    }

    /// What one partition of `__transaction_state`, or all, record about each of the transactions.
    async fn read_resolutions(
        &self,
        suspects: &[Suspect],
        shard: Option<i32>,
    ) -> Result<Vec<Resolution>, ErrorCode> {
        let mut all_evidence = Vec::with_capacity(suspects.len());
        for suspect in suspects {
            let previous_marker = self.previous_marker(suspect).await?;
            all_evidence.push(Evidence::new(suspect.open.clone(), previous_marker));
        }
        let producers: BTreeSet<i64> = suspects.iter().map(|it| it.open.producer.id).collect();
        let mut ids = BTreeSet::new();
        self.read_records(shard, |record, position| {
            if record.status.as_ref().is_some_and(|status| producers.contains(&status.producer.id)) {
                ids.insert(record.id.clone());
            }
            if ids.contains(&record.id) {
                all_evidence.iter_mut().for_each(|evidence| evidence.note(record, position.leader_epoch));
            }
        })
        .await?;
        Ok(all_evidence.into_iter().map(Evidence::resolution).collect())
    }

    async fn execute(
        &self,
        suspect: &Suspect,
        resolution: Resolution,
        memory: &mut Memory,
    ) -> Result<(), ErrorCode> {
        let Suspect { partition, open, .. } = suspect;
        // Without a lease, the marker may be missing only because another broker leads by now.
        if !self.partitions.lease().holds() || !self.is_hanging_check_enabled() {
            return Ok(());
        }
        let (producer_id, producer_epoch, first_offset) =
            (open.producer.id, open.producer.epoch, open.first_offset);
        let (commits, raises_epoch, reason) = match resolution {
            Resolution::Live { timeout_ms } => {
                let interval_ms =
                    self.partitions.view().broker_config.transactions.abort_timed_out_interval_ms;
                let skip_ms = timeout_ms.min(interval_ms.saturating_mul(LIVE_INTERVALS));
                let until_ms = self.world.clock.monotonic_ms() + u64::from(skip_ms.unsigned_abs());
                memory.live_until_ms.insert(suspect.key(), until_ms);
                return Ok(());
            }
            Resolution::FenceFirst { id, timeout_ms } => {
                if suspect.is_unchanged() {
                    self.fence_producer(&id, open.producer, timeout_ms).await?;
                    tracing::warn!(
                        %partition, transactional_id = &*id, producer_id, producer_epoch,
                        "the coordinator has no record of an open transaction; its producer is fenced"
                    );
                    self.hanging.urgent.notify_one();
                }
                return Ok(());
            }
            Resolution::Decided { commits, raises_epoch } => {
                (commits, raises_epoch, "the partition lacks the marker of the coordinator's decision")
            }
            Resolution::Forgotten => (false, true, "no coordinator has a record of it"),
        };
        match (self.append_marker(suspect, commits, raises_epoch)?, commits) {
            (None, _) => {}
            (Some(_), true) => {
                self.hanging.committed.add(1);
                tracing::warn!(%partition, producer_id, producer_epoch, first_offset, reason, "a hanging transaction is committed");
            }
            (Some(_), false) => {
                self.hanging.aborted.add(1);
                tracing::warn!(%partition, producer_id, producer_epoch, first_offset, reason, "a hanging transaction is aborted");
            }
        }
        Ok(())
    }

    /// Ends the transaction. Returns `None` if the producer's state has changed since it was seen.
    fn append_marker(
        &self,
        suspect: &Suspect,
        commits: bool,
        raises_epoch: bool,
    ) -> Result<Option<Appended>, ErrorCode> {
        let Suspect { partition, open, entry } = suspect;
        let marker = Marker {
            producer_id: open.producer.id,
            producer_epoch: open.producer.epoch.saturating_add(raises_epoch.into()),
            // It must fence no real coordinator.
            coordinator_epoch: entry.coordinator_epoch.max(0),
            commits,
            is_v2: raises_epoch,
            decision_time_ms: None,
        };
        match &**partition.topic() {
            OFFSETS_TOPIC => self.markers.groups.append_marker_if(partition.index(), marker, entry),
            _ => partition.append_marker_if(marker, entry),
        }
    }

    /// The marker of the producer's previous transaction in the partition.
    async fn previous_marker(&self, suspect: &Suspect) -> Result<Option<PreviousMarker>, ErrorCode> {
        let (log, open, entry) =
            (suspect.partition.log().clone(), suspect.open.clone(), suspect.entry.clone());
        match self.world.workers.blocking(move || previous_marker(&log, &open, &entry)).await {
            Ok(Ok(found)) => Ok(found),
            _ => Err(ErrorCode::KAFKA_STORAGE_ERROR),
        }
    }
}
