//! Producers' transactions in a partition that this node leads: the guard for their first batch, and the markers that end them.
//!
//! The log judges; see `log::guard` for why a first batch needs a guard.
use super::{Appended, Guard, Marker, Partition, error_code};
use crate::ErrorCode;
use crate::requests::Acks;
use log::{BatchBuilder, Candidate, ProducerEntry};

impl Partition {
    /// What a transactional batch needs: nothing if its producer's transaction is open here at that epoch, which it is for a batch that
    /// is sent again. Else a guard, which the append must bring after the coordinator was asked. For a batch of this node's own,
    /// `first_sequence` doesn't matter.
    ///
    /// # Errors
    /// `INVALID_PRODUCER_EPOCH` for an old epoch, `NOT_LEADER_OR_FOLLOWER` and `KAFKA_STORAGE_ERROR`.
    pub fn verification(
        &self,
        producer_id: i64,
        producer_epoch: i16,
        first_sequence: i32,
        is_v2: bool,
    ) -> Result<Option<Guard>, ErrorCode> {
        self.check_leader(-1)?;
        let candidate = Candidate { producer_id, producer_epoch, first_sequence, is_v2 };
        self.log.guard(candidate).map_err(|error| error_code(&error))
    }

    /// Appends a batch of this node's own to a producer's transaction; the offset of its last record.
    ///
    /// # Errors
    /// `INVALID_PRODUCER_EPOCH` for an old epoch, `INVALID_TXN_STATE` for a first batch without its guard,
    /// and those of [`Partition::append_own`].
    pub fn append_own_transactional(
        &self,
        batch: BatchBuilder,
        producer_id: i64,
        producer_epoch: i16,
        guard: Option<Guard>,
    ) -> Result<i64, ErrorCode> {
        // Nobody checks the sequence. Kafka writes 0, and its cleaner refuses a negative one.
        self.append_built(batch.producer(producer_id, producer_epoch, 0).transactional(), guard)
    }

    /// Ends a producer's transaction here. It counts once it is committed: see [`Partition::wait_for_commit`].
    ///
    /// # Errors
    /// `INVALID_PRODUCER_EPOCH` for an old epoch of the producer, `TRANSACTION_COORDINATOR_FENCED` for one of
    /// the coordinator, and as for a producer with acks=all.
    pub fn append_marker(&self, marker: Marker) -> Result<Appended, ErrorCode> {
        let appended = self.append(Acks::All, |epoch| self.log.append_marker(marker, epoch));
        appended.map(|(appended, _)| appended).map_err(|(code, _)| code)
    }

    /// The same, but only if the producer's state here is still `expected`; none if it has changed.
    ///
    /// # Errors
    /// Those of [`Partition::append_marker`].
    pub fn append_marker_if(
        &self,
        marker: Marker,
        expected: &ProducerEntry,
    ) -> Result<Option<Appended>, ErrorCode> {
        // Every other append holds the read lock, so none comes between the comparison and the marker.
        let leadership = self.leadership.write();
        let epoch = self.check_append(&leadership, Acks::All)?;
        if self.log.producer(marker.producer_id).as_ref() != Some(expected) {
            return Ok(None);
        }
        let written = self.log.append_marker(marker, epoch);
        drop(leadership);
        // What remains of an append: followers are told, and a failure is noted.
        let appended = self.append(Acks::Leader, |_| written);
        appended.map(|(appended, _)| Some(appended)).map_err(|(code, _)| code)
    }
}
