//! Producer transactions on a partition leader: the verification guard for their first batch, and the markers that end them.
//!
//! The log does the validation. See `log::guard` for why a first batch needs a guard.
use super::{Appended, Guard, Marker, Partition, error_code};
use crate::ErrorCode;
use crate::requests::Acks;
use log::{BatchBuilder, Candidate, ProducerEntry};

impl Partition {
    /// The verification that a transactional batch needs. It needs none if its producer's transaction is open here in that epoch,
    /// as it is for a retried batch. Otherwise this returns a guard, which the append must present after the coordinator has
    /// verified the transaction. `first_sequence` is irrelevant for a batch that this node generated.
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

    /// Appends a batch that this node generated to a producer's transaction. Returns the offset of its last record.
    ///
    /// # Errors
    /// `INVALID_PRODUCER_EPOCH` for an old epoch, `INVALID_TXN_STATE` for a first batch without its guard, and those of
    /// [`Partition::append_own`].
    pub fn append_own_transactional(
        &self,
        batch: BatchBuilder,
        producer_id: i64,
        producer_epoch: i16,
        guard: Option<Guard>,
    ) -> Result<i64, ErrorCode> {
        // The sequence is not checked. Kafka writes 0, and its cleaner rejects a negative one.
        self.append_built(batch.producer(producer_id, producer_epoch, 0).transactional(), guard)
    }

    /// Appends the marker that ends a producer's transaction. It takes effect once it is committed: see
    /// [`Partition::wait_for_commit`].
    ///
    /// # Errors
    /// `INVALID_PRODUCER_EPOCH` for an old producer epoch, `TRANSACTION_COORDINATOR_FENCED` for an old coordinator epoch, and
    /// those of a producer with acks=all.
    pub fn append_marker(&self, marker: Marker) -> Result<Appended, ErrorCode> {
        let appended = self.append(Acks::All, |epoch| self.log.append_marker(marker, epoch));
        appended.map(|(appended, _)| appended).map_err(|(code, _)| code)
    }

    /// Appends a marker only if the producer's state is still `expected`. Returns `None` if it has changed.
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
        // Run the rest of an append, which notifies followers and records a failure.
        let appended = self.append(Acks::Leader, |_| written);
        appended.map(|(appended, _)| Some(appended)).map_err(|(code, _)| code)
    }
}
