//! Finds the evidence in the partitions that the tree was reverted to an older state: leader epochs and producer IDs that it does not know.
use super::Partitions;
use crate::partition::Partition;
use controller::timeline::EpochAhead;
use controller::view::PartitionView;
use log::EpochStart;

impl Partitions {
    /// Whether a replica has, or has had, records of a higher leader epoch than its partition's state. If so, it is queued.
    pub(super) fn note_epoch_ahead(&self, partition: &Partition, state: &PartitionView) -> bool {
        let Some(epoch) = self.epoch_ahead(partition, state) else { return false };
        let ahead = EpochAhead {
            topic: partition.topic().clone(),
            topic_id: partition.topic_id(),
            partition: partition.index(),
            epoch,
        };
        self.epochs_ahead.put(partition, ahead);
        true
    }

    fn epoch_ahead(&self, partition: &Partition, state: &PartitionView) -> Option<i32> {
        let is_ahead = |epoch: &i32| *epoch > state.leader_epoch;
        if state.partition_epoch < 0 {
            return None;
        }
        // The records of an empty log may be in the bucket. The writer spans have a CRC, so they need no confirmation.
        if let Some(epoch) = partition.log().last_deleted_epoch() {
            return Some(epoch).filter(is_ahead);
        }
        if !partition.log().latest_epoch().as_ref().is_some_and(is_ahead) {
            return None;
        }
        // The epoch checkpoint has no checksum, and can list an epoch without records.
        let epoch = last_batch_epoch(partition).filter(is_ahead).filter(|_| !partition.is_corrupt())?;
        // No CRC covers the epoch of a batch either, so a single batch needs other evidence if a flipped bit can explain its epoch,
        // or if its writer span has another one.
        let (log, without_highest_bit) =
            (partition.log(), epoch.checked_ilog2().map_or(epoch, |bit| epoch ^ (1 << bit)));
        let is_wrong = |batch: EpochStart| {
            batch.epoch == epoch && (!is_ahead(&without_highest_bit) || log.is_contradicted_by_span(batch))
        };
        if !self.peer_brokers.has_lost_znodes() && log.check_unconfirmed_epochs(is_wrong).is_err() {
            return None;
        }
        Some(epoch)
    }

    /// Waits for replicas whose records have a higher leader epoch than the tree. They do not lead until the epoch is raised.
    pub async fn epochs_ahead(&self) -> Vec<EpochAhead> {
        self.epochs_ahead.take_all().await
    }

    /// The highest producer ID of each replica, except in the copies of a cluster link, whose IDs are the source's.
    pub fn highest_producer_ids(&self) -> Vec<i64> {
        self.highest_producer_ids_of(|partition| partition.link_mode().is_writable())
    }

    /// The highest producer ID of each copy of a cluster link.
    pub fn highest_copied_producer_ids(&self) -> Vec<i64> {
        self.highest_producer_ids_of(|partition| !partition.link_mode().is_writable())
    }

    fn highest_producer_ids_of(&self, is_wanted: fn(&Partition) -> bool) -> Vec<i64> {
        let highest = |partition: &Partition| partition.log().producers().into_iter().map(|(id, _)| id).max();
        self.replicas()
            .iter()
            .filter(|it| is_wanted(&it.partition))
            .filter_map(|replica| highest(&replica.partition))
            .collect()
    }
}

fn last_batch_epoch(partition: &Partition) -> Option<i32> {
    partition.batch_epoch_at(partition.log().log_end_offset() - 1)
}
