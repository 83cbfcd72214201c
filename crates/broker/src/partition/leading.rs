//! The leader side of a partition: follower positions, the high watermark, ISR proposals and record deletion.
use super::{Leadership, LinkMode, Partition, error_code};
use crate::ErrorCode;
use crate::partition::FollowerFetch;
use controller::{IsrChange, IsrError};

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

impl Partition {
    /// Advances the high watermark as far as the ISR and this replica's flushes allow, and wakes the affected waiters.
    pub(super) fn advance(&self) {
        let peer_brokers = &self.peer_brokers;
        // Held until the high watermark is set, so that no role change or truncation can intervene.
        let leadership = self.leadership.read();
        let stored = self.flush_if_due();
        let end = self.log.log_end_offset();
        // After a failed fsync, the log ends with a batch that its producer was told has failed.
        if self.log.offline_reason().is_some() {
            return;
        }
        let may_join = |id, follower: &_| peer_brokers.may_join(id, follower);
        let now = peer_brokers.now_ms();
        let Some(committed) = leadership.committed(end, now, peer_brokers.lag_max_ms(), may_join) else {
            return;
        };
        let committed = committed.min(stored);
        debug_assert!(leadership.is_leader() && committed <= end, "{self} commits {committed} of {end}");
        let before = self.log.high_watermark();
        if committed <= before && self.unseen_bytes.load(Ordering::Acquire) == 0 {
            return;
        }
        let stable = self.log.last_stable_offset();
        let now = self.log.advance_high_watermark(committed);
        drop(leadership);
        if stable < before && self.log.last_stable_offset() > stable {
            // A small marker can make much more data visible to read_committed consumers: everything that its transaction held
            // back.
            self.waiters.changed();
        }
        if now < end {
            if now > before {
                // The newly committed size is unknown, so wake all delayed fetches.
                self.waiters.changed();
            }
        } else {
            // This may include bytes that another append's advance has already made visible.
            match self.unseen_bytes.swap(0, Ordering::AcqRel) {
                0 if now > before => self.waiters.changed(),
                0 => {}
                bytes => self.waiters.grown(bytes),
            }
        }
        if now > before {
            match peer_brokers.selects_by_rack() {
                // Consumers read from followers, so followers should learn of the new high watermark immediately (KIP-392).
                true => self.followers.changed(),
                false => self.followers.hinted(),
            }
        }
    }

    /// Before an append, marks the followers at the log end as caught up as of their brokers' last fetches.
    pub(super) fn note_idle_followers(&self) {
        let peer_brokers = &self.peer_brokers;
        let end = self.log.log_end_offset();
        let is_due = self.leadership.read().has_idle(end, peer_brokers.now_ms(), peer_brokers.lag_max_ms());
        if is_due {
            self.leadership.write().note_idle(end, |id| peer_brokers.fetched_ms(id));
        }
    }

    /// Rechecks whether a follower may join the ISR. A follower with nothing to fetch does not trigger this itself.
    /// A replica that has failed or was removed repeats its own proposal instead.
    pub(crate) fn reconsider(&self) {
        if self.log.offline_reason().is_some() || self.leadership.read().is_removed() {
            return self.propose();
        }
        let may_join = |id, follower: &_| self.peer_brokers.may_join(id, follower);
        let mut leadership = self.leadership.write();
        if !leadership.is_leader() || leadership.followers.len() < leadership.role.isr.len() {
            return;
        }
        // The last offset of a follower that stopped fetching can still equal a high watermark that stands still.
        let (now_ms, lag_max_ms) = (self.peer_brokers.now_ms(), self.peer_brokers.lag_max_ms());
        let log_end = self.log.log_end_offset();
        let caught_up =
            leadership.followers.iter().filter(|(_, it)| it.is_caught_up(log_end, now_ms, lag_max_ms));
        let ids: Vec<i32> = caught_up.map(|(id, _)| *id).collect();
        let high_watermark = self.log.high_watermark();
        let registered = |id| self.peer_brokers.epoch_of(id);
        let expands =
            ids.into_iter().any(|id| leadership.propose_expansion(id, high_watermark, may_join, registered));
        drop(leadership);
        if expands {
            self.propose();
        }
    }

    /// Records a follower's position, which may add it to the ISR or complete delayed operations.
    ///
    /// # Errors
    /// OFFSET_NOT_AVAILABLE for a follower that refetches committed records while it can still be elected: see `repair`.
    pub(super) fn note_fetch(
        &self,
        id: i32,
        leader_epoch: i32,
        fetch: FollowerFetch,
    ) -> Result<(), ErrorCode> {
        let mut leadership = self.leadership.write();
        // The epoch may have changed since the read.
        self.check_role(&leadership, leader_epoch, true)?;
        if leadership.terms.link == LinkMode::Mirror && fetch.offset > self.log.log_end_offset() {
            // The leader has truncated its log since the read.
            return Err(ErrorCode::OFFSET_NOT_AVAILABLE);
        }
        let before = leadership.followers.get(&id).copied();
        if !leadership.is_leader() || !leadership.note_fetch(id, fetch, self.peer_brokers.now_ms()) {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        let may_join = |id, follower: &_| self.peer_brokers.may_join(id, follower);
        let registered = |id| self.peer_brokers.epoch_of(id);
        let expands = leadership.propose_expansion(id, self.log.high_watermark(), may_join, registered);
        let lost = leadership.role.isr.contains(&id) && fetch.offset < self.log.high_watermark();
        let must_wait = leadership.counts_on_withdrawn_records(id, self.log.high_watermark());
        drop(leadership);
        if expands {
            self.propose();
        }
        if lost {
            base::mark!("broker.isr_member_lacks_committed_records");
            // A member that returned with missing records must not remain electable.
            self.check_lag();
        }
        if before.is_none_or(|before| before.log_end != fetch.offset) {
            self.advance();
        } else if before.is_some_and(|before| fetch.offset < before.leader_end_at_fetch) {
            // The follower may have rejected what it was sent.
            self.peer_brokers.suspect_offsets.put(self, (self.topic.clone(), self.index, fetch.offset));
        }
        if before.is_none_or(|before| before.log_start < fetch.log_start) {
            // A DeleteRecords request may be waiting for all replicas.
            self.waiters.changed();
        }
        if must_wait { Err(ErrorCode::OFFSET_NOT_AVAILABLE) } else { Ok(()) }
    }

    /// Records that `offset`, which a follower has just acknowledged, includes the whole log as of `at_ms`.
    pub(crate) fn note_caught_up(&self, id: i32, offset: i64, at_ms: u64) {
        if let Some(follower) =
            self.leadership.write().followers.get_mut(&id).filter(|it| it.log_end == offset)
        {
            follower.caught_up_ms = follower.caught_up_ms.max(Some(at_ms));
        }
    }

    /// Proposes to remove lagging replicas, and resends a proposal that is still pending.
    pub(crate) fn check_lag(&self) {
        if self.log.offline_reason().is_some() {
            // The followers only appear to lag, because they cannot fetch from this log.
            return self.propose();
        }
        let mut leadership = self.leadership.write();
        let open = leadership.proposed().is_some();
        let end = self.log.log_end_offset();
        let registered = |id| self.peer_brokers.epoch_of(id);
        let shrinks = leadership.propose_shrinking(
            (end, self.log.high_watermark()),
            self.peer_brokers.now_ms(),
            self.peer_brokers.lag_max_ms(),
            registered,
        );
        if shrinks {
            let (from, to) = (&leadership.role.isr, leadership.proposed());
            tracing::info!(partition = %self, ?from, ?to, end, "removing lagging replicas from the ISR");
        }
        let is_slow = self.leaves_isr_for_slow_flush(&leadership);
        drop(leadership);
        if is_slow {
            tracing::warn!(partition = %self, "giving up the leadership, because an fsync takes longer than replica.lag.time.max.ms; check the disk");
        }
        if shrinks || open || is_slow || self.is_corrupt() {
            self.propose();
        }
        // A caught-up replica that was waited for may have fallen behind.
        self.advance();
        self.reconsider();
        self.propose_empty_elr();
        self.propose_deletion();
    }

    /// Proposes to empty the ELR if that is all that keeps records from being committed; true if it did.
    pub(crate) fn propose_empty_elr(&self) -> bool {
        let proposes = self.leadership.write().propose_empty_elr();
        if proposes {
            self.propose();
        }
        proposes
    }

    pub(super) fn propose(&self) {
        self.peer_brokers.propose((self.topic.clone(), self.index));
    }

    /// The ISR change to send, if any. A leader with a failed disk removes itself, so that another one is elected. A removed
    /// replica proposes the unchanged ISR, which raises the leader epoch and so allows it to delete its log.
    pub(crate) fn proposal(&self) -> Option<IsrChange> {
        let leadership = self.leadership.read();
        let has_failed = self.log.offline_reason().is_some()
            || self.leaves_isr_for_repair(&leadership)
            || self.leaves_isr_for_slow_flush(&leadership);
        let is_removed = leadership.is_removed();
        let (isr, broker_epochs) = match has_failed {
            _ if is_removed => (leadership.role.isr.clone(), BTreeMap::new()),
            // No broker epochs were checked, so only replicas that stayed in the ISR throughout count.
            true => (leadership.successors()?, BTreeMap::new()),
            false => (leadership.proposed()?.to_vec(), leadership.validated_epochs()),
        };
        Some(IsrChange {
            topic: self.topic.clone(),
            topic_id: self.topic_id,
            partition: self.index,
            leader_epoch: leadership.role.leader_epoch,
            partition_epoch: leadership.role.partition_epoch,
            isr,
            broker_epochs,
            settles: !has_failed && leadership.forces_write(),
            recovered: !has_failed && !is_removed,
            is_below_min_isr: leadership.proposes_below_min_isr(),
            deletion: leadership.deletion,
        })
    }

    /// Handles the outcome of a proposal.
    pub(crate) fn note_outcome(&self, change: &IsrChange, outcome: Result<i32, IsrError>) {
        let mut leadership = self.leadership.write();
        match outcome {
            Ok(partition_epoch) => {
                let (before, is_same_isr) = (leadership.role.isr.len(), leadership.role.isr == change.isr);
                let accepted = leadership.accept(change.leader_epoch, &change.isr, partition_epoch);
                if accepted {
                    leadership.role.deletion = change.deletion;
                    self.follow_deletion(&mut leadership);
                }
                drop(leadership);
                if accepted {
                    if !is_same_isr {
                        self.traffic().isr_changed(before, change.isr.len());
                        tracing::info!(partition = %self, isr = ?change.isr, partition_epoch, "ISR changed");
                    }
                    self.advance();
                    self.wake_waiters();
                    self.reconsider();
                    self.propose_deletion();
                }
            }
            Err(error @ (IsrError::Fenced | IsrError::Conflict)) => {
                let registered = |id| self.peer_brokers.epoch_of(id);
                let high_watermark = self.log.high_watermark();
                let settles = leadership.refuse(change.leader_epoch, &change.isr, high_watermark, registered);
                drop(leadership);
                tracing::debug!(partition = %self, isr = ?change.isr, %error, "ISR change rejected");
                if settles {
                    self.propose();
                }
                // The high watermark may advance now that it does not wait for the proposed replica.
                self.advance();
            }
            Err(IsrError::Unavailable) => {
                base::mark!("broker.isr_change_has_unknown_outcome");
                let again =
                    leadership.mark_uncertain(change.leader_epoch, &change.isr) || leadership.is_removed();
                drop(leadership);
                if again || self.is_corrupt() || self.log.offline_reason().is_some() {
                    self.propose();
                }
            }
        }
    }

    /// The in-sync replica in the consumer's rack that it should read from, unless that is this one (KIP-392).
    pub(super) fn nearer_replica(&self, leadership: &Leadership, rack: &str, offset: i64) -> Option<i32> {
        let peer_brokers = &self.peer_brokers;
        // Without a quorum only leaders serve consumers.
        if rack.is_empty()
            || !peer_brokers.selects_by_rack()
            || !peer_brokers.lease.holds()
            || peer_brokers.rack_is(peer_brokers.node_id(), rack)
        {
            return None;
        }
        let followers = leadership.followers.iter();
        let holders = followers.filter(|(id, follower)| {
            leadership.role.isr.contains(id)
                && follower.log_end >= offset
                && follower.log_start <= offset
                && peer_brokers.rack_is(**id, rack)
        });
        let best =
            holders.max_by_key(|(id, follower)| (follower.log_end, follower.caught_up_ms, Reverse(**id)));
        best.map(|(id, _)| *id)
    }

    /// Deletes the records below an offset, or all committed records for -1, and returns that offset. A tiered partition only
    /// validates it, because its log start offset changes through the tree.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` for a topic that is only compacted or is a mirror, and `OFFSET_OUT_OF_RANGE` for an uncommitted offset.
    pub fn delete_records(&self, offset: i64) -> Result<i64, ErrorCode> {
        let offset = self.check_deletion(offset)?;
        if !self.is_tiered() {
            let deleted = self.log.delete_records_before(offset);
            deleted.inspect_err(|error| self.note_failure(error)).map_err(|error| error_code(&error))?;
            self.wake_waiters();
        }
        Ok(offset)
    }

    /// Validates a deletion, and returns its offset. -1 means the high watermark.
    pub(crate) fn check_deletion(&self, offset: i64) -> Result<i64, ErrorCode> {
        self.check_leader(-1)?;
        let cleanup = self.log.config().cleanup;
        if (cleanup.compact && !cleanup.delete) || !self.link_mode().is_writable() {
            return Err(ErrorCode::POLICY_VIOLATION);
        }
        let high_watermark = self.log.high_watermark();
        let offset = if offset == -1 { high_watermark } else { offset };
        if offset < 0 || offset > high_watermark {
            return Err(ErrorCode::OFFSET_OUT_OF_RANGE);
        }
        if offset > self.retention_limit() {
            // A cluster link has yet to write these records back, and the request has waited for its timeout.
            return Err(ErrorCode::REQUEST_TIMED_OUT);
        }

        Ok(offset)
    }

    /// The smallest stored log start offset of all live replicas (Kafka's low watermark).
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER` if this node is not the leader.
    pub(crate) fn low_watermark(&self) -> Result<i64, ErrorCode> {
        let leadership = self.leadership.read();
        self.check_role(&leadership, -1, true)?;
        let followers = leadership.followers.iter();
        let starts =
            followers.filter(|(id, _)| self.peer_brokers.is_alive(**id)).map(|(_, state)| state.log_start);
        Ok(starts.fold(self.confirmed_start(self.log_start_offset()), i64::min))
    }
}
