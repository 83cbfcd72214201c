//! Followers that lack a tombstone or marker which has expired at the leader, as after a restore of one disk.
//!
//! The leader adds its [expired end](log::Log::expired_end) to records below that offset. A follower that is empty adopts it. One
//! that has records from elsewhere fetches the whole log again, because it could keep a deleted key or an open transaction.
//!
//! Invariants: a follower's expired end is beyond its log end only if all its records come from leaders whose expired end was at
//! least as high. Only a mirror's leader has one beyond its log end.
//! Tested in `crates/broker/src/tests/compaction.rs`.
use super::{Partition, PartitionRead, blocking};
use crate::requests::FetchPartition;
use log::LogError;
use std::sync::atomic::Ordering;

impl Partition {
    /// Adds the expired end to the records in `read`. It is read after them, because it rises before compaction removes anything.
    #[inline]
    pub(super) fn add_expired_end(&self, request: &FetchPartition, read: &mut PartitionRead) {
        let expired_end = self.log.expired_end();
        // A corrupt leader cannot replace the follower's records, and needs them for its own repair.
        if request.fetch_offset < expired_end && !self.is_corrupt() && !self.is_tiered() {
            read.history.get_or_insert_default().expired_end = expired_end;
        }
    }

    /// Limits the expired end of an unfinished copy that becomes the leader.
    pub(super) fn limit_expired_end(&self) -> Result<(), LogError> {
        self.log.set_expired_end(self.log.expired_end().min(self.log.log_end_offset()))
    }

    /// Whether records that were fetched at `offset` may be appended. `leader_end` is the leader's expired end, or 0.
    /// If they may not, the log is emptied once this replica has left the ISR.
    #[inline]
    pub(crate) fn accepts_expired_end(
        &self,
        leader_epoch: i32,
        offset: i64,
        leader_end: i64,
    ) -> Result<bool, LogError> {
        if leader_end.max(self.log.expired_end()) <= offset {
            return Ok(true);
        }
        blocking(|| self.compare_expired_ends(leader_epoch, offset, leader_end.max(offset)))
    }

    #[cold]
    fn compare_expired_ends(
        &self,
        leader_epoch: i32,
        offset: i64,
        leader_end: i64,
    ) -> Result<bool, LogError> {
        let (leader, is_in_isr) = {
            let role = &self.leadership.read().role;
            (role.leader, role.isr.contains(&self.peer_brokers.node_id()))
        };
        let compared = self.as_follower(leader_epoch, || {
            if self.log.log_end_offset() != offset {
                return Ok(false);
            }
            // Each log removes a marker when it has no record of that transaction left, so equal ends do not show equal markers.
            let may_lack_marker = self.integrity.copied_leader.load(Ordering::Acquire) != leader
                && self.log.first_unstable_offset().is_some();
            let has_missed = offset < leader_end && (self.log.expired_end() < leader_end || may_lack_marker);
            if !has_missed || self.log.log_start_offset() == offset {
                self.log.set_expired_end(leader_end)?;
                self.integrity.copied_leader.store(leader, Ordering::Release);
                return Ok(true);
            }
            if !is_in_isr {
                base::mark!("broker.follower_has_missed_expired_records");
                tracing::warn!(
                    partition = %self, end = offset, leader_expired_end = leader_end,
                    "the leader has removed tombstones or transaction markers that this replica lacks; fetching the whole log again"
                );
                self.mark_damaged();
                self.cut(|| self.log.truncate_for_expired_records())?;
            }
            Ok(false)
        });
        compared.unwrap_or(Ok(false))
    }
}
