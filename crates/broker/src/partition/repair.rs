//! Repairs a replica whose log is corrupt: it leaves the ISR, and with it the leadership, and fetches the corrupt part again.
//!
//! Invariants: the last member of the ISR stays and serves what it can read. A replica is truncated only after a leader has
//! accepted its fetch at the refetch offset. A leader rejects that fetch while the replica is in the ISR or proposed for it, so a
//! truncated replica cannot be elected. Tested in `crates/broker/src/tests/corruption.rs`.
use super::{Leadership, Partition, error_code};
use crate::ErrorCode;
use log::LogError;

impl Partition {
    /// Whether the log is known to hold a corrupt batch.
    pub(crate) fn is_corrupt(&self) -> bool {
        self.log.corrupt_offset().is_some()
    }

    /// Whether this replica should leave the ISR because it is corrupt and another member is running.
    pub(super) fn leaves_isr_for_repair(&self, leadership: &Leadership) -> bool {
        self.is_corrupt() && leadership.role.leader >= 0 && self.has_live_successor(leadership)
    }

    /// Whether this replica is in the ISR with another one that is running.
    pub(super) fn has_live_successor(&self, leadership: &Leadership) -> bool {
        leadership.successors().is_some_and(|others| others.iter().any(|id| self.peer_brokers.is_alive(*id)))
    }

    /// Handles a failed read. Clients retry KAFKA_STORAGE_ERROR, so they get CORRUPT_MESSAGE only if there is no other replica.
    pub(super) fn read_failed(&self, error: &LogError) -> ErrorCode {
        self.note_failure(error);
        match error {
            LogError::Corrupt { .. } if self.leadership.read().role.replicas.len() > 1 => {
                ErrorCode::KAFKA_STORAGE_ERROR
            }
            _ => error_code(error),
        }
    }

    /// Handles the leader's response to a corrupt replica's fetch at `offset`. Returns false if the replica must wait and retry.
    pub(crate) fn repair(&self, leader_epoch: i32, offset: i64, leader_start: i64) -> Result<bool, LogError> {
        if self.leadership.read().role.isr.contains(&self.peer_brokers.node_id()) {
            self.propose();
            return Ok(false);
        }
        let repaired = self.as_follower(leader_epoch, || {
            if self.log.refetch_offset() != Some(offset) {
                return Ok(true);
            }
            if offset < leader_start && leader_start <= self.log.log_end_offset() {
                base::mark!("broker.corrupt_records_were_deleted");
                // The leader has deleted these records, and perhaps the corrupt ones with them.
                self.log.advance_high_watermark(leader_start);
                return self.log.delete_records_before(leader_start).map(|_| true);
            }
            base::mark!("broker.corrupt_replica_is_fetched_again");
            self.mark_damaged();
            self.cut(|| self.log.set_corrupt_segments_aside(offset)).map(|()| true)
        });
        repaired.unwrap_or(Ok(false))
    }
}
