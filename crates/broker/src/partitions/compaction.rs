//! Schedules log compaction and records the cleaner offset of each log.
//!
//! Invariants: the dirtiest eligible log is compacted first. An uncleanable log is skipped until the next
//! start and blocks no other. The cleaner offset is written before the next compaction starts, so a crash
//! repeats at most one. A checkpointed high watermark covers the records that a compaction uses. Tombstones and markers
//! expire only while all replicas are in the ISR and the log is not being moved to another directory.
//! Tested in `crates/broker/src/tests/compaction.rs`, `crates/broker/src/tests/partitions.rs` and
//! `crates/broker/src/tests/histories.rs`.
use super::log_dirs::LogDirectory;
use super::maintenance::millis;
use super::{Partitions, Replica};
use crate::LinkMode;
use base::Mutex;
use log::{Checkpoint, Cleanable, Log, LogError, TopicPartition};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

/// The minimum size of a cleaning's deduplication buffer.
const DEDUPE_BYTES_MIN: i64 = 1 << 20;

/// The cleaner's state between rounds.
#[derive(Default)]
pub(super) struct CleanerState {
    /// Logs whose cleaning failed.
    uncleanable: Mutex<HashSet<(TopicPartition, uuid::Uuid)>>,
    /// Logs whose last cleaning made no progress (a deletion intervened, or the dirty section had no key), with the offset that
    /// it could have reached. They are retried once there is more to clean.
    unmoved: Mutex<HashMap<(TopicPartition, uuid::Uuid), i64>>,
    /// Logs that are being cleaned.
    busy: Mutex<HashSet<TopicPartition>>,
}

impl Partitions {
    /// Cleans logs that are due, on `log.cleaner.threads` workers, until the future is dropped.
    pub(super) async fn clean_when_due(self: Arc<Partitions>) {
        loop {
            let settings = self.view().broker_config.log.clone();
            if settings.cleaner_enable {
                let threads = settings.cleaner_threads.max(1).unsigned_abs();
                let bytes = (settings.cleaner_dedupe_buffer_bytes / i64::from(threads)).max(DEDUPE_BYTES_MIN);
                let workers: Vec<_> = (0..threads)
                    .map(|_| {
                        let partitions = self.clone();
                        self.world.workers.blocking(move || partitions.clean_all_due(bytes.unsigned_abs()))
                    })
                    .collect();
                for worker in workers {
                    if let Err(error) = worker.await {
                        tracing::error!(%error, "a log cleaner failed");
                    }
                }
            }
            self.sleep_interval(|config| millis(config.log.cleaner_backoff_ms)).await;
        }
    }

    /// Cleans logs until none is due. Each round scans all logs once, and cleans the dirtiest first. A log directory
    /// whose high watermarks cannot be checkpointed is skipped until the next call.
    pub(crate) fn clean_all_due(&self, dedupe_bytes: u64) {
        let mut failed_dirs = Vec::new();
        loop {
            let with_range = |replica: Arc<Replica>| Some((self.due(&replica)?, replica));
            let mut due: Vec<_> = self.replicas().iter().cloned().filter_map(with_range).collect();
            due.retain(|(_, replica)| !is_in_any(replica, &failed_dirs));
            if due.is_empty() {
                return;
            }
            due.sort_by(|(one, _), (other, _)| other.ratio().total_cmp(&one.ratio()));
            // A follower fetches a compacted log again only if it truncates below its high watermark. After a crash, that must
            // still cover the records and markers that compaction has used. The checkpoint lists all partitions, so it is
            // written again only for a log whose range has changed since.
            failed_dirs.extend(self.try_checkpoint_high_watermarks());
            for (planned, replica) in due {
                // Another cleaner thread may have cleaned it meanwhile.
                let Some(dirty) = self.due(&replica) else { continue };
                if dirty.first_uncleanable != planned.first_uncleanable {
                    failed_dirs.extend(self.try_checkpoint_high_watermarks());
                }
                if is_in_any(&replica, &failed_dirs) {
                    continue;
                }
                let name = replica.partition.log().partition();
                if self.cleaner.busy.lock().insert(name.clone()) {
                    self.clean(&replica, &dirty, dedupe_bytes);
                    self.cleaner.busy.lock().remove(name);
                }
            }
        }
    }

    /// A log's dirty section, if the log is due for cleaning.
    fn due(&self, replica: &Replica) -> Option<Cleanable> {
        let log = replica.partition.log();
        let config = log.config();
        if !config.cleanup.compact || replica.partition.is_corrupt() || log.offline_reason().is_some() {
            return None;
        }
        let key = (log.partition().clone(), replica.partition.topic_id());
        if self.cleaner.uncleanable.lock().contains(&key) || self.cleaner.busy.lock().contains(&key.0) {
            return None;
        }
        let cleaned_to = replica.dir.cleaned_to(log.partition());
        let mut dirty = log.cleanable(cleaned_to).inspect_err(|error| self.give_up(replica, error)).ok()?;
        if cleaned_to.is_some_and(|cleaned_to| dirty.first_dirty < cleaned_to)
            && let Err(error) = replica.dir.note_cleaned(log, dirty.first_dirty)
        {
            // The log was truncated below the checkpoint, which must be persisted for the next start.
            tracing::warn!(%error, "cannot write the cleaner checkpoint");
        }
        // A replica that misses a tombstone keeps the deleted value, and one that misses a marker gives the transaction another
        // outcome. Followers retain both too, because they can become the leader. The ISR is read after the range was computed,
        // so its members have that range. Without the lease, it may be out of date.
        dirty.ignores_delete_horizons =
            !(self.lease().holds() && replica.partition.has_all_replicas_in_isr());
        // The same applies to the copy in another log directory.
        dirty.ignores_delete_horizons |= self.moves.contains(log.partition());
        let limit = replica.partition.compaction_limit();
        // A busy mirror can always have a closed segment beyond its limit.
        if limit > dirty.first_dirty && replica.partition.link_mode() == LinkMode::Mirror {
            dirty.first_uncleanable = dirty.first_uncleanable.min(limit);
        }
        let is_unmoved = self.cleaner.unmoved.lock().get(&key) == Some(&dirty.first_uncleanable);
        (!is_unmoved
            && dirty.is_due(&config)
            && !replica.partition.keeps_history(self.world.clock.wall_ms())
            && dirty.first_uncleanable <= limit)
            .then_some(dirty)
    }

    fn clean(&self, replica: &Replica, dirty: &Cleanable, dedupe_bytes: u64) {
        let partition = &replica.partition;
        match partition.log().clean(dirty, dedupe_bytes) {
            Ok(cleaned) => {
                tracing::debug!(
                    %partition,
                    removed = cleaned.records_removed,
                    bytes_before = cleaned.bytes_before,
                    bytes_after = cleaned.bytes_after,
                    "compacted"
                );
                let key = (partition.log().partition().clone(), partition.topic_id());
                if cleaned.first_dirty <= dirty.first_dirty {
                    self.cleaner.unmoved.lock().insert(key, dirty.first_uncleanable);
                } else {
                    self.cleaner.unmoved.lock().remove(&key);
                }
                if let Err(error) = replica.dir.note_cleaned(partition.log(), cleaned.first_dirty) {
                    tracing::warn!(%error, "cannot write the cleaner checkpoint");
                }
            }
            Err(error) if error.is_space_error() && partition.log().offline_reason().is_none() => {
                // Disk space may become available. The log is retried once there is more to compact.
                tracing::warn!(%partition, %error, "not enough disk space to compact a log; free some space or enlarge the volume");
                let key = (partition.log().partition().clone(), partition.topic_id());
                self.cleaner.unmoved.lock().insert(key, dirty.first_uncleanable);
            }
            // Compaction resumes when the replica has been repaired.
            Err(error) if partition.is_corrupt() => partition.note_failure(&error),
            Err(error) => self.give_up(replica, &error),
        }
    }

    fn give_up(&self, replica: &Replica, error: &LogError) {
        if matches!(error, LogError::Closed { .. }) {
            return;
        }
        tracing::warn!(partition = %replica.partition, %error, "compaction failed; the log is uncleanable until restart");
        replica.partition.note_failure(error);
        let key = (replica.partition.log().partition().clone(), replica.partition.topic_id());
        self.cleaner.uncleanable.lock().insert(key);
    }
}

fn is_in_any(replica: &Replica, dirs: &[Arc<LogDirectory>]) -> bool {
    dirs.iter().any(|dir| Arc::ptr_eq(dir, &replica.dir))
}

impl LogDirectory {
    /// Where the last cleaning of a log ended.
    fn cleaned_to(&self, partition: &TopicPartition) -> Option<i64> {
        self.cleaned.lock().get(partition).copied()
    }

    fn note_cleaned(&self, log: &Log, first_dirty: i64) -> Result<(), LogError> {
        let mut cleaned = self.cleaned.lock();
        // A log that was deleted meanwhile has already been removed, and a later one with the same name must not inherit this
        // offset.
        if !log.is_closed() {
            cleaned.insert(log.partition().clone(), first_dirty);
        }
        drop(cleaned);
        self.checkpoint_cleaned()
    }

    /// Writes the cleaner checkpoint.
    pub(super) fn checkpoint_cleaned(&self) -> Result<(), LogError> {
        self.checkpoint(Checkpoint::Cleaner, || self.cleaned.lock().clone())
    }

    /// Removes the checkpoint of a log that is deleted or set aside, so that a later log with the same name is cleaned from its
    /// start. Otherwise a tombstone below the old offset would be removed while the value that it deletes remains.
    pub(super) fn forget_cleaned(&self, partition: &TopicPartition) {
        self.cleaned.lock().remove(partition);
    }
}
