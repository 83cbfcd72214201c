//! A partition under this node's lead: followers' positions, the high watermark, proposals of in-sync replicas, deletion of records.
use super::{Leadership, Partition, error_code};
use crate::ErrorCode;
use crate::partition::FollowerFetch;
use controller::{IsrChange, IsrError};
use log::LogError;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

impl Partition {
    /// Raises the high watermark as far as the in-sync replicas allow, and wakes whom that concerns.
    pub(super) fn advance(&self) {
        let peer_brokers = &self.peer_brokers;
        // Held until the high watermark is set, so that no change of role and no truncation comes between.
        let leadership = self.leadership.read();
        let end = self.log.log_end_offset();
        let may_join = |id, follower: &_| peer_brokers.may_join(id, follower);
        let now = peer_brokers.now_ms();
        let Some(committed) = leadership.committed(end, now, peer_brokers.lag_max_ms(), may_join) else {
            return;
        };
        let before = self.log.high_watermark();
        if committed <= before && self.unseen_bytes.load(Ordering::Acquire) == 0 {
            return;
        }
        let stable = self.log.last_stable_offset();
        let now = self.log.advance_high_watermark(committed);
        drop(leadership);
        if stable < before && self.log.last_stable_offset() > stable {
            // A marker of a few bytes shows readers of committed data all that waited behind its transaction.
            self.waiters.changed();
        }
        if now < end {
            if now > before {
                // How many of the bytes have become visible nobody counts, so whoever waits looks for itself.
                self.waiters.changed();
            }
        } else {
            // Bytes that another append's advance has made visible may be counted only now.
            match self.unseen_bytes.swap(0, Ordering::AcqRel) {
                0 if now > before => self.waiters.changed(),
                0 => {}
                bytes => self.waiters.grown(bytes),
            }
        }
        if now > before {
            match peer_brokers.selects_by_rack() {
                // Consumers read from followers, which should hear at once of what has become visible (KIP-392).
                true => self.followers.changed(),
                false => self.followers.hinted(),
            }
        }
    }

    /// Before an append: followers that have everything up to now are noted as caught up until their brokers' last fetches.
    pub(super) fn note_idle_followers(&self) {
        let peer_brokers = &self.peer_brokers;
        let end = self.log.log_end_offset();
        let is_due = self.leadership.read().has_idle(end, peer_brokers.now_ms(), peer_brokers.lag_max_ms());
        if is_due {
            self.leadership.write().note_idle(end, |id| peer_brokers.fetched_ms(id));
        }
    }

    /// Looks again whether a follower may become in sync: one that has nothing to fetch does not come by itself.
    pub(crate) fn reconsider(&self) {
        if self.log.offline_reason().is_some() {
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

    /// Takes note of how far a follower has come: it may join the in-sync replicas, or complete what waits for it.
    ///
    /// # Errors
    /// OFFSET_NOT_AVAILABLE for a follower that asks for committed records again while it can still be elected: see `repair`.
    pub(super) fn note_fetch(&self, id: i32, fetch: FollowerFetch) -> Result<(), ErrorCode> {
        let mut leadership = self.leadership.write();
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
            // A member that came back with less than it had must not be elected for the sake of what it had.
            self.check_lag();
        }
        if before.is_none_or(|before| before.log_end != fetch.offset) {
            self.advance();
        } else if before.is_some_and(|before| fetch.offset < before.leader_end_at_fetch) {
            // The follower may have rejected what it was sent.
            self.peer_brokers.suspect_offsets.put(self, (self.topic.clone(), self.index, fetch.offset));
        }
        if before.is_none_or(|before| before.log_start < fetch.log_start) {
            // Somebody may wait until all replicas have deleted records.
            self.waiters.changed();
        }
        if must_wait { Err(ErrorCode::OFFSET_NOT_AVAILABLE) } else { Ok(()) }
    }

    /// Proposes to leave out replicas that lag, and asks again about a proposal that is still open.
    pub(crate) fn check_lag(&self) {
        if self.log.offline_reason().is_some() {
            // The others only seem to lag: nobody can fetch from here.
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
        drop(leadership);
        if shrinks || open || self.is_corrupt() {
            self.propose();
        }
        // A caught-up replica that was waited for may have fallen behind.
        self.advance();
        self.reconsider();
        self.propose_empty_elr();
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

    /// The change of in-sync replicas that is to be carried out, if there is one. A leader whose disk has failed leaves itself out, so that
    /// another one is elected.
    pub(crate) fn proposal(&self) -> Option<IsrChange> {
        let leadership = self.leadership.read();
        let has_failed = self.log.offline_reason().is_some() || self.leaves_isr_for_repair(&leadership);
        let (isr, broker_epochs) = match has_failed {
            // Nobody was judged, so that only those count who were in sync all along.
            true => (leadership.successors()?, BTreeMap::new()),
            false => (leadership.proposed()?.to_vec(), leadership.judged_epochs()),
        };
        Some(IsrChange {
            topic: self.topic.clone(),
            partition: self.index,
            leader_epoch: leadership.role.leader_epoch,
            partition_epoch: leadership.role.partition_epoch,
            isr,
            broker_epochs,
            settles: !has_failed && leadership.settles(),
            recovered: !has_failed,
            is_below_min_isr: leadership.proposes_below_min_isr(),
        })
    }

    /// Takes the outcome of a proposal.
    pub(crate) fn note_outcome(&self, change: &IsrChange, outcome: Result<i32, IsrError>) {
        let mut leadership = self.leadership.write();
        match outcome {
            Ok(partition_epoch) => {
                let before = leadership.role.isr.len();
                let accepted = leadership.accept(change.leader_epoch, &change.isr, partition_epoch);
                drop(leadership);
                if accepted {
                    self.traffic().isr_changed(before, change.isr.len());
                    tracing::info!(partition = %self, isr = ?change.isr, partition_epoch, "ISR changed");
                    self.advance();
                    self.waiters.changed();
                    self.reconsider();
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
                // Without the proposed replica, which counted, more may be committed.
                self.advance();
            }
            Err(IsrError::Unavailable) => {
                let again = leadership.doubt(change.leader_epoch, &change.isr);
                drop(leadership);
                if again || self.is_corrupt() || self.log.offline_reason().is_some() {
                    self.propose();
                }
            }
        }
    }

    /// The in-sync replica of the consumer's rack that it should read from, unless that is this one (KIP-392).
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

    /// Removes the records below an offset, -1 for all that is committed; that offset. A tiered partition only validates it,
    /// because its log start offset changes through the tree.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` for a topic that is only compacted, `OFFSET_OUT_OF_RANGE` for an offset that is not
    /// committed.
    pub fn delete_records(&self, offset: i64) -> Result<i64, ErrorCode> {
        self.check_leader(-1)?;
        let cleanup = self.log.config().cleanup;
        if cleanup.compact && !cleanup.delete {
            return Err(ErrorCode::POLICY_VIOLATION);
        }
        let high_watermark = self.log.high_watermark();
        let offset = if offset == -1 { high_watermark } else { offset };
        if offset < 0 || offset > high_watermark {
            return Err(ErrorCode::OFFSET_OUT_OF_RANGE);
        }
        if self.is_tiered() {
            return Ok(offset);
        }
        let deleted = self.log.delete_records_before(offset);
        let note = |error: &LogError| self.note_failure(error);
        deleted.inspect_err(note).map_err(|error| error_code(&error))?;
        self.tell_everybody();
        Ok(offset)
    }

    /// Where the logs of all live replicas have their start, the smallest of them (Kafka's low watermark).
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER` if this node does not lead.
    pub(crate) fn low_watermark(&self) -> Result<i64, ErrorCode> {
        let leadership = self.leadership.read();
        self.check_role(&leadership, -1, true)?;
        let followers = leadership.followers.iter();
        let starts =
            followers.filter(|(id, _)| self.peer_brokers.is_alive(**id)).map(|(_, state)| state.log_start);
        Ok(starts.fold(self.log_start_offset(), i64::min))
    }
}
