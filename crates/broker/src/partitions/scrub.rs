//! The background scrub: reads and verifies all logs at a limited rate, so that corruption is repaired while other replicas are still intact.
//!
//! The scrub holds no partition and no thread while it pauses. A log records only its first corruption, so the scrub stops there.
//! It verifies the rest once that corruption is gone, because the bucket or a deletion may have removed only one segment.
use super::Partitions;
use super::maintenance::millis;
use crate::partition::Partition;
use log::{LogError, Scrubbed};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The most that one step reads.
const STEP_BYTES: u64 = 4 << 20;
/// The least that a step counts as, because many small logs cost seeks.
const STEP_BYTES_MIN: u64 = 64 << 10;
/// The first pass starts this long after the broker, unless `log.scrub.interval.ms` is shorter.
const FIRST_PASS_MS: i64 = 5 * 60_000;
/// The pause after verifying records that a follower has fetched twice. Throttled followers do that all the time.
const SUSPECT_PAUSE: Duration = Duration::from_secs(1);
/// How often the scrub checks whether the corruption at which it has stopped is gone.
const RESUME_INTERVAL: Duration = Duration::from_secs(1);

/// A log that is to be verified from an offset on.
struct Unverified {
    partition: Weak<Partition>,
    offset: i64,
}

impl Partitions {
    /// Runs pass after pass until the future is dropped.
    pub(super) async fn scrub(&self) {
        self.sleep_interval(|config| millis(config.log.scrub_interval_ms.min(FIRST_PASS_MS))).await;
        loop {
            let mut all: Vec<_> =
                self.replicas().iter().map(|replica| Arc::downgrade(&replica.partition)).collect();
            // A broker that restarts more often than a pass takes must not always verify the same logs.
            let first = self.world.random.u64() % all.len().max(1) as u64;
            all.rotate_left(first as usize);
            let mut corrupt = Vec::new();
            for partition in all {
                corrupt.extend(self.scrub_log(Unverified { partition, offset: 0 }).await);
            }
            tokio::select! {
                biased;
                () = self.sleep_interval(|config| millis(config.log.scrub_interval_ms)) => {}
                () = self.resume_after_repairs(corrupt) => {}
            }
        }
    }

    /// Verifies the rest of each log when it is no longer corrupt, until the future is dropped.
    async fn resume_after_repairs(&self, mut corrupt: Vec<Unverified>) {
        while !corrupt.is_empty() {
            tokio::time::sleep(RESUME_INTERVAL).await;
            for rest in std::mem::take(&mut corrupt) {
                let is_corrupt = rest.partition.upgrade().is_some_and(|partition| partition.is_corrupt());
                corrupt.extend(if is_corrupt { Some(rest) } else { self.scrub_log(rest).await });
            }
        }
        std::future::pending().await
    }

    /// Verifies the records that a log has now. Returns the rest if it stops at corruption.
    async fn scrub_log(&self, Unverified { partition, offset }: Unverified) -> Option<Unverified> {
        let range = |partition: Arc<Partition>| {
            (partition.log().log_start_offset().max(offset), partition.log().log_end_offset())
        };
        let (mut offset, end) = partition.upgrade().map(range)?;
        while offset < end {
            let rate = self.view().broker_config.log.scrub_bytes_per_second;
            let rate = u64::try_from(rate).ok().filter(|rate| *rate > 0)?;
            let Some(step) = self.scrub_step(partition.upgrade()?, offset, rate.min(STEP_BYTES)).await else {
                return partition.upgrade()?.is_corrupt().then_some(Unverified { partition, offset });
            };
            offset = Some(step.next_offset).filter(|next| *next > offset)?;
            tokio::time::sleep(Duration::from_millis(step.bytes.max(STEP_BYTES_MIN) * 1000 / rate)).await;
        }
        None
    }

    /// Verifies records that followers may have rejected, until the future is dropped. Reads do not verify the newest records.
    pub(super) async fn scrub_suspects(&self) {
        loop {
            for (topic, index, offset) in self.peer_brokers.suspect_offsets.take_all().await {
                let Some(partition) = self.get(&topic, index) else { continue };
                let bytes = self.view().broker_config.replication.fetch_max_bytes.unsigned_abs();
                self.scrub_step(partition, offset, bytes.into()).await;
                tokio::time::sleep(SUSPECT_PAUSE).await;
            }
        }
    }

    async fn scrub_step(&self, partition: Arc<Partition>, offset: i64, bytes: u64) -> Option<Scrubbed> {
        let step = move || {
            partition.log().scrub(offset, bytes).inspect_err(|error| {
                if matches!(error, LogError::Io { .. }) {
                    tracing::warn!(%partition, %error, "the scrub cannot read a log");
                }
                partition.note_failure(error);
            })
        };
        self.world.workers.blocking(step).await.ok()?.ok()
    }
}
