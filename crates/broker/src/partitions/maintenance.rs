//! Background work on logs: retention, compaction, flushes, checkpoints and releasing memory.
//!
//! Each loop reads its interval from the applied view, so a changed setting takes effect in the next round. A
//! log whose disk fails reports that once and is skipped afterwards.
use super::follow::run_in_parallel;
use super::log_dirs::LogDirectory;
use super::{Partitions, Replica};
use crate::partition::Partition;
use base::Mutex;
use controller::config::BrokerConfig;
use log::{Checkpoint, LogDir, LogError};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// How long batches stay in the tail caches of idle logs, in milliseconds.
const CACHE_AGE_MS: u64 = 60_000;
/// How often caches and deleted files are cleaned up.
const HOUSEKEEPING_INTERVAL: Duration = Duration::from_secs(10);
/// How many logs are closed concurrently. Closing mostly waits for the disk, which coalesces many flushes.
const CLOSING_THREADS: usize = 32;
/// The minimum and maximum interval between `flush.ms` checks.
const FLUSH_CHECK_MS_MIN: i64 = 10;
const FLUSH_CHECK_MS_MAX: i64 = 1_000;

/// The input of the last write of each kind of checkpoint: the replicas and their offsets. Unlike building the checkpoint,
/// comparing these copies no names, which an idle node would otherwise do every few seconds.
pub(super) type Checkpointed = Mutex<BTreeMap<&'static str, (Weak<[Arc<Replica>]>, Vec<Option<i64>>)>>;

impl Partitions {
    /// Runs all loops until the future is dropped.
    pub(crate) async fn run_maintenance(self: Arc<Partitions>) {
        tokio::join!(
            self.clone().repeat(
                |config| millis(config.log.initial_task_delay_ms),
                |config| millis(config.log.retention_check_interval_ms),
                Partitions::enforce_retention,
            ),
            self.clone().repeat(
                |_| HOUSEKEEPING_INTERVAL,
                |_| HOUSEKEEPING_INTERVAL,
                Partitions::housekeeping
            ),
            self.clone().repeat(producers_interval, producers_interval, Partitions::forget_idle_producers),
            self.clone().repeat(recovery_interval, recovery_interval, Partitions::checkpoint_recovery_points),
            self.clone().repeat(recovery_interval, recovery_interval, Partitions::empty_journals),
            self.clone().repeat(log_start_interval, log_start_interval, Partitions::checkpoint_log_starts),
            self.clone().repeat(
                high_watermark_interval,
                high_watermark_interval,
                Partitions::checkpoint_high_watermarks,
            ),
            self.clone().flush_when_due(),
            self.clone().flush_after_isr_changes(),
            self.clone().clean_when_due(),
            self.clone().free_space_while_full(),
            self.clone().checkpoint_after_truncations(),
            self.scrub(),
            self.scrub_suspects(),
        );
    }

    /// Calls `work` periodically on a blocking thread.
    async fn repeat(
        self: Arc<Partitions>,
        first: fn(&BrokerConfig) -> Duration,
        interval: fn(&BrokerConfig) -> Duration,
        work: fn(&Partitions),
    ) {
        self.sleep_interval(first).await;
        loop {
            let partitions = self.clone();
            if let Err(error) = self.world.workers.blocking(move || work(&partitions)).await {
                tracing::error!(%error, "background log maintenance failed");
            }
            self.sleep_interval(interval).await;
        }
    }

    /// Sleeps for a configured interval, and follows changes to the setting while it sleeps.
    pub(super) async fn sleep_interval(&self, interval: fn(&BrokerConfig) -> Duration) {
        let begun = tokio::time::Instant::now();
        let mut views = self.applied();
        loop {
            let left = interval(&views.borrow_and_update().broker_config).saturating_sub(begun.elapsed());
            tokio::select! {
                () = tokio::time::sleep(left) => return,
                // The sender lives in `self`, so this can't fail.
                _changed = views.changed() => {}
            }
        }
    }

    /// Enforces `flush.ms`, checking as often as the smallest value requires.
    async fn flush_when_due(self: Arc<Partitions>) {
        loop {
            let shortest = self.view().topics.values().map(|topic| topic.config.flush_ms).min();
            let scheduled = self.view().broker_config.log.flush_scheduler_interval_ms;
            let due = shortest.unwrap_or(i64::MAX).min(scheduled);
            tokio::time::sleep(millis(due.clamp(FLUSH_CHECK_MS_MIN, FLUSH_CHECK_MS_MAX))).await;
            if shortest.is_none_or(|ms| ms == i64::MAX) {
                continue;
            }
            let partitions = self.clone();
            let work = move || partitions.each(|replica| replica.partition.log().flush_if_due());
            if let Err(error) = self.world.workers.blocking(work).await {
                tracing::error!(%error, "periodic flush failed (flush.ms)");
            }
        }
    }

    /// With the old recovery point, a start after a power loss would trust segments that were fetched again and not flushed.
    /// With the old log start offset, it would delete the records that were fetched below it.
    async fn checkpoint_after_truncations(self: Arc<Partitions>) {
        loop {
            self.peer_brokers.checkpoints_outdated.notified().await;
            let partitions = self.clone();
            let write = move || {
                partitions.checkpoint_flushed_states();
                partitions.checkpoint_recovery_points();
                partitions.checkpoint_log_starts();
            };
            if let Err(error) = self.world.workers.blocking(write).await {
                tracing::error!(%error, "writing checkpoints after a truncation failed");
            }
        }
    }

    /// Runs `work` on every online log. A failure affects only that log.
    fn each(&self, work: impl Fn(&Replica) -> Result<(), LogError>) {
        for replica in self.replicas().iter() {
            if replica.partition.log().offline_reason().is_some() || !replica.partition.until_unblocked() {
                continue;
            }
            match work(replica) {
                Ok(()) | Err(LogError::Closed { .. }) => {}
                Err(error) => {
                    tracing::warn!(partition = %replica.partition, %error, "log maintenance failed");
                    replica.partition.note_failure(&error);
                }
            }
        }
    }

    /// Enforces time and size retention.
    pub(crate) fn enforce_retention(&self) {
        self.expire_set_aside_files();
        self.each(|replica| {
            let removed = replica.partition.enforce_retention()?;
            if removed > 0 {
                tracing::debug!(partition = %replica.partition, segments = removed, "old segments removed");
                // Wake the consumers that wait below the new start offset, and the followers, which adopt it.
                replica.partition.wake_waiters();
            }
            Ok(())
        });
    }

    pub(super) fn housekeeping(&self) {
        self.each(|replica| {
            replica.partition.log().expire_memory(CACHE_AGE_MS);
            replica.partition.log().remove_deleted_files()
        });
    }

    /// Runs at most once per `producer.id.expiration.check.interval.ms`. A client that writes records with old timestamps, such
    /// as a mirror, retries a batch after its request timeout, and the duplicate is detected only if the producer is still known.
    fn forget_idle_producers(&self) {
        self.each(|replica| {
            replica.partition.log().expire_producers();
            Ok(())
        });
    }

    pub(crate) fn empty_journals(&self) {
        self.dirs.all().iter().for_each(|dir| _ = dir.flusher.empty_journal());
    }

    pub(crate) fn checkpoint_recovery_points(&self) {
        self.checkpoint(Checkpoint::RecoveryPoint, |replica| Some(replica.partition.log().flushed_offset()));
    }

    pub(crate) fn checkpoint_log_starts(&self) {
        self.try_checkpoint_log_starts();
    }

    /// Only start offsets that differ from the first segment's base offset need a checkpoint. Returns the log directories in which the
    /// write failed.
    fn try_checkpoint_log_starts(&self) -> Vec<Arc<LogDirectory>> {
        self.checkpoint(Checkpoint::LogStart, |replica| {
            let log = replica.partition.log();
            let start = log.log_start_offset();
            (log.segment_offsets().first().is_some_and(|first| start > *first)).then_some(start)
        })
    }

    /// Waits until a replica has a log start offset that is not stored yet.
    pub(crate) async fn log_start_changed(&self) {
        self.peer_brokers.log_start_changed.notified().await;
    }

    /// Stores the log start offsets that have changed, and returns their partitions.
    pub(crate) fn store_log_starts(&self) -> Vec<Arc<Partition>> {
        let replicas = self.replicas();
        let changed: Vec<_> =
            replicas.iter().filter_map(|it| Some((it, it.partition.unstored_start()?))).collect();
        for (replica, _) in &changed {
            let partition = &replica.partition;
            // The checkpoint omits a log that starts with its first segment.
            if partition.until_unblocked()
                && let Err(error) = partition.log().flush_removals()
            {
                partition.note_failure(&error);
            }
        }
        if !changed.is_empty() {
            self.try_checkpoint_log_starts();
        }
        for (replica, start) in &changed {
            replica.partition.note_stored_start(*start);
        }
        changed.into_iter().map(|(replica, _)| replica.partition.clone()).collect()
    }

    pub(crate) fn checkpoint_high_watermarks(&self) {
        self.try_checkpoint_high_watermarks();
    }

    /// Returns the log directories in which the write failed.
    pub(super) fn try_checkpoint_high_watermarks(&self) -> Vec<Arc<LogDirectory>> {
        let failed =
            self.checkpoint(Checkpoint::HighWatermark, |replica| Some(replica.partition.high_watermark()));
        self.record_tree_position(-1);
        failed
    }

    /// Writes all checkpoints for the current partitions.
    pub(super) fn checkpoint_all(&self) {
        self.checkpointed.lock().clear();
        // First, because a lowered recovery point would hide that a log has lost what it had flushed.
        self.checkpoint_flushed_states();
        self.checkpoint_recovery_points();
        self.checkpoint_log_starts();
        self.checkpoint_high_watermarks();
        for dir in self.dirs.all() {
            if let Err(error) = dir.checkpoint_cleaned() {
                tracing::warn!(%error, "cannot write the cleaner checkpoint");
            }
        }
    }

    /// Returns the log directories in which the write failed.
    pub(super) fn checkpoint(
        &self,
        kind: Checkpoint,
        offset: impl Fn(&Replica) -> Option<i64>,
    ) -> Vec<Arc<LogDirectory>> {
        // Held throughout, so that a later caller writes newer offsets.
        let mut checkpointed = self.checkpointed.lock();
        let replicas = self.replicas_with_hanging();
        let now =
            (Arc::downgrade(&replicas), replicas.iter().map(|replica| offset(replica)).collect::<Vec<_>>());
        let before = checkpointed.remove(kind.file_name());
        let is_same = before.is_some_and(|before| before.0.ptr_eq(&now.0) && before.1 == now.1);
        let failed = if is_same { Vec::new() } else { self.write_checkpoint(kind, &replicas, &now.1) };
        if failed.is_empty() {
            checkpointed.insert(kind.file_name(), now);
        }
        failed
    }

    fn write_checkpoint(
        &self,
        kind: Checkpoint,
        replicas: &[Arc<Replica>],
        offsets: &[Option<i64>],
    ) -> Vec<Arc<LogDirectory>> {
        let mut failed = Vec::new();
        for dir in self.dirs.all() {
            let here = replicas.iter().zip(offsets).filter(|(replica, _)| Arc::ptr_eq(&replica.dir, dir));
            let named = |(replica, offset): (&Arc<Replica>, &Option<i64>)| {
                offset.map(|offset| (replica.partition.log().partition().clone(), offset))
            };
            if let Err(error) = dir.checkpoint(kind, || here.filter_map(named).collect()) {
                tracing::warn!(%error, "a checkpoint cannot be written");
                failed.push(dir.clone());
            }
        }
        failed
    }

    /// Closes all logs and writes the checkpoints. Returns the log directories without failures, which may be marked clean.
    pub(crate) fn close(&self) -> Vec<Arc<LogDir>> {
        let mut closed = self.changing.lock();
        *closed = true;
        let replicas = self.replicas();
        let failed = Mutex::new(self.hanging.lock().values().map(|it| it.dir.clone()).collect::<Vec<_>>());
        let workers = match self.world.workers {
            base::Workers::Tasks => 1,
            base::Workers::Threads => CLOSING_THREADS,
        };
        run_in_parallel(workers, replicas.to_vec(), |replica| {
            replica.partition.end();
            if let Err(error) = replica.partition.log().close() {
                tracing::warn!(partition = %replica.partition, %error, "a log cannot be closed");
                failed.lock().push(replica.dir.clone());
            }
        });
        self.checkpoint_all();
        let mut failed = failed.into_inner();
        // An fsync of a hanging replica would not return.
        let has_journal = |dir: &&Arc<LogDirectory>| {
            !self.hanging.lock().values().any(|it| Arc::ptr_eq(&it.dir, dir)) && !dir.flusher.empty_journal()
        };
        failed.extend(self.dirs.all().iter().filter(has_journal).cloned());
        let whole =
            self.dirs.all().iter().filter(|dir| {
                dir.unopened.lock().is_empty() && !failed.iter().any(|bad| Arc::ptr_eq(bad, dir))
            });
        whole.map(|dir| dir.dir.clone()).collect()
    }
}

fn producers_interval(config: &BrokerConfig) -> Duration {
    millis(i64::from(config.transactions.producer_id_expiration_check_interval_ms))
}

fn recovery_interval(config: &BrokerConfig) -> Duration {
    millis(i64::from(config.log.flush_offset_checkpoint_interval_ms))
}

fn log_start_interval(config: &BrokerConfig) -> Duration {
    millis(i64::from(config.log.flush_start_offset_checkpoint_interval_ms))
}

fn high_watermark_interval(config: &BrokerConfig) -> Duration {
    millis(config.replication.high_watermark_checkpoint_interval_ms)
}

/// Converts a setting in milliseconds, with a minimum of one so that a loop never spins.
pub(crate) fn millis(ms: i64) -> Duration {
    Duration::from_millis(ms.max(1).unsigned_abs())
}
