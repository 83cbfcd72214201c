//! Replaces the producer snapshot at a replica's local log start from the bucket, if it was corrupt.
//!
//! That snapshot is the replica's only record of producers whose batches are all remote.
//!
//! Invariant: until it is replaced, the replica does not begin to lead, upload, or remove local segments.
//! Tested in `crates/kafka/tests/it/tiering.rs`.
use super::loading::RETRY_BACKOFF;
use super::{Tier, Tiering};
use crate::partition::Partition;
use controller::tiering::{RemoteLog, TieringError};
use log::ProducerSnapshot;
use remote::RemoteError;
use std::sync::Arc;

impl Tier {
    /// Lets a new leader serve once its producers are complete. It retries until then, or until the leader epoch ends.
    pub(crate) fn restore_leader_producers(self: &Arc<Tier>, leader_epoch: i32) {
        let (tier, Some(partition)) = (self.clone(), self.partition.upgrade()) else { return };
        base::spawn(async move {
            while partition.awaits_restart(leader_epoch) {
                let result = tier.service.restore_producers(&partition, &tier).await;
                match tier.service.record(&tier.bootstraps, "load the producer state of", &partition, result)
                {
                    Some(()) => partition.resume_leading(leader_epoch),
                    None => tokio::time::sleep(RETRY_BACKOFF).await,
                }
            }
        });
    }
}

impl Tiering {
    /// Does nothing if the replica has the snapshot.
    pub(super) async fn restore_producers(
        &self,
        partition: &Partition,
        tier: &Tier,
    ) -> Result<(), TieringError> {
        let Some(offset) = crate::partition::blocking(|| partition.missing_producers()) else {
            return Ok(());
        };
        let _permit = self.bootstraps.acquire().await;
        let remote = tier.log.load_full();
        let producers = match self.uploaded_producers(&remote, offset).await {
            Ok(producers) => producers,
            // Otherwise one lost object would keep the partition offline. A corrupt response is retried.
            Err(error @ RemoteError::NotFound(_)) => {
                tracing::error!(%partition, %error, "cannot restore the producers whose records are all remote; their retries may be written twice");
                ProducerSnapshot::default()
            }
            Err(error) => return Err(error.into()),
        };
        self.with_log(partition, move |log| log.restore_first_snapshot(offset, &producers)).await?;
        tracing::warn!(%partition, offset, "replaced a missing or corrupt producer snapshot from the bucket");
        Ok(())
    }

    /// The producers at an offset, which need not be the end of an uploaded segment.
    async fn uploaded_producers(
        &self,
        remote: &RemoteLog,
        offset: i64,
    ) -> Result<ProducerSnapshot, RemoteError> {
        let (id, later) = (remote.partition, remote.segments_after(offset - 1));
        let Some(segment) = later.first().map(|it| it.id) else { return Ok(ProducerSnapshot::default()) };
        let metadata = self.store.metadata(id, segment).await?;
        if segment.end_offset == offset {
            return Ok(metadata.producers);
        }
        let mut producers = match remote.segments[..remote.segments.len() - later.len()].last() {
            Some(previous) => self.store.metadata(id, previous.id).await?.producers,
            None => ProducerSnapshot::default(),
        };
        for chunk in metadata.index.chunks {
            producers = producers
                .after(self.store.chunk(id, segment, chunk).await?, &(segment.base_offset..offset))
                .map_err(|error| RemoteError::corrupt(&id.log_key(segment), error))?;
            if chunk.end_offset >= offset {
                break;
            }
        }
        Ok(producers)
    }
}
