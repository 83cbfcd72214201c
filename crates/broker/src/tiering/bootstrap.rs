//! Restarts a replica's log at the end of an uploaded segment, with the producer state from the bucket.
//!
//! A follower does this after OFFSET_MOVED_TO_TIERED_STORAGE. A leader does it if it lacks uploaded records, as after an
//! unclean election: what is uploaded is never taken back.
use super::Tier;
use super::loading::RETRY_BACKOFF;
use crate::partition::{Partition, Restart};
use controller::tiering::TieringError;
use log::ProducerSnapshot;
use remote::SegmentId;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Tier {
    /// Makes one attempt in the background, unless one is running. The fetcher's next error causes the next.
    pub(crate) fn bootstrap_follower(self: &Arc<Tier>, restart: Restart) {
        let (tier, Some(partition)) = (self.clone(), self.partition.upgrade()) else { return };
        if !self.is_bootstrapping.swap(true, Ordering::AcqRel) {
            base::spawn(async move {
                tier.bootstrap(&partition, restart).await;
                tier.is_bootstrapping.store(false, Ordering::Release);
            });
        }
    }

    /// Retries in the background until it succeeds or the leader epoch ends.
    pub(crate) fn bootstrap_leader(self: &Arc<Tier>, restart: Restart) {
        let (tier, Some(partition)) = (self.clone(), self.partition.upgrade()) else { return };
        base::spawn(async move {
            while partition.awaits_restart(restart.leader_epoch) {
                // A take-over can give up or replace the last segment between two attempts.
                let restart = restart.after_uploads(&tier.log.load());
                tier.bootstrap(&partition, restart).await;
            }
        });
    }

    async fn bootstrap(&self, partition: &Arc<Partition>, restart: Restart) {
        let result = self.try_bootstrap(partition.clone(), restart).await;
        if self.service.record(&self.bootstraps, "load the producer state of", partition, result).is_none() {
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }

    /// Whether this follower keeps its log, so that it can upload its records of these segments if the operator gives them up.
    fn awaits_take_over(&self, partition: &Partition, missing: &[SegmentId]) -> bool {
        let remote = self.log.load_full();
        !self.service.is_read_only()
            && !partition.is_leader()
            && missing.iter().any(|id| partition.may_upload_any(&remote, id.base_offset..id.end_offset))
    }

    async fn try_bootstrap(
        &self,
        partition: Arc<Partition>,
        mut restart: Restart,
    ) -> Result<(), TieringError> {
        let _permit = self.service.bootstraps.acquire().await;
        let local = partition.log().log_start_offset()..partition.log().log_end_offset();
        if let Some(segment) = self.service.first_unconfirmed(&self.log.load_full(), local).await? {
            let missing = self.service.repair_missing(&partition, self).await?;
            if !missing.contains(&segment) || self.awaits_take_over(&partition, &missing) {
                return Err(TieringError::Outdated);
            }
            base::mark!("broker.restart_keeps_records_of_missing_objects");
            restart.keeps_records = true;
        }
        let producers = match restart.segment {
            Some(segment) => self.service.store.metadata(partition.id(), segment).await?.producers,
            None => ProducerSnapshot::default(),
        };
        let restarted =
            self.service.world.workers.blocking(move || partition.restart(restart, &producers)).await??;
        restarted.then_some(()).ok_or(TieringError::Outdated)
    }
}
