//! A leader's proposals to change the ISR, and their outcomes.
//!
//! Invariants:
//! - A replica is proposed only when its log end offset has reached the high watermark and the start of this leader's epoch.
//! - No proposal keeps a member that returned as a new incarnation and has not caught up since, because rewriting the state would
//!   hide that it was gone.
//! - At most one proposal is pending, and none is based on a state that is known to be outdated.
use super::{FollowerState, Leadership, Pending};
use std::collections::BTreeMap;

impl Leadership {
    /// Proposes to add a caught-up replica to the ISR. Returns true if there is a proposal to send.
    pub(crate) fn propose_expansion(
        &mut self,
        id: i32,
        high_watermark: i64,
        may_join: impl Fn(i32, &FollowerState) -> bool,
        registered: impl Fn(i32) -> Option<i64>,
    ) -> bool {
        // A replica that is no longer assigned may still fetch. It would be proposed and left out repeatedly.
        let may_rejoin = self.role.replicas.contains(&id) && !self.role.isr.contains(&id);
        if !self.is_leader() || self.pending.is_some() || !may_rejoin || self.role.excluded.contains(&id) {
            return false;
        }
        let Some(follower) = self.followers.get(&id) else { return false };
        if !self.has_committed_records(follower, high_watermark) || !may_join(id, follower) {
            return false;
        }
        // Use the assignment order, so that the stored state lists the preferred leader first.
        let stays = |member: &i32| {
            self.role.isr.contains(member)
                && !self.has_stale_broker_epoch(*member, high_watermark, registered(*member))
        };
        let joins = |candidate: &&i32| **candidate == id || stays(candidate);
        // The leader itself may have been removed from the assignment.
        let own = (!self.role.replicas.contains(&self.node_id)).then_some(self.node_id);
        let isr = self.role.replicas.iter().filter(joins).copied().chain(own).collect();
        self.open(isr);
        true
    }

    /// Whether an ISR member has re-registered since the state was written, and has not shown under its new broker epoch that it
    /// still has all committed records.
    fn has_stale_broker_epoch(&self, id: i32, high_watermark: i64, registered: Option<i64>) -> bool {
        let Some(epoch) = registered.filter(|epoch| *epoch > self.role.state_zxid) else { return false };
        let proven = |follower: &FollowerState| {
            follower.broker_epoch == Some(epoch) && self.has_committed_records(follower, high_watermark)
        };
        id != self.node_id && !self.followers.get(&id).is_some_and(proven)
    }

    /// Proposes to remove replicas that have lagged for too long, returned with missing records, or are no longer assigned while
    /// others are. Returns true if there is a proposal to send.
    pub(crate) fn propose_shrinking(
        &mut self,
        (log_end, high_watermark): (i64, i64),
        now_ms: u64,
        lag_max_ms: u64,
        registered: impl Fn(i32) -> Option<i64>,
    ) -> bool {
        if !self.is_leader() || self.pending.is_some() {
            return false;
        }
        let is_assigned = |id: &i32| self.role.replicas.contains(id);
        let has_assigned = self.role.isr.iter().any(is_assigned);
        let keeps = |id: &&i32| {
            let caught_up = |follower: &FollowerState| follower.is_caught_up(log_end, now_ms, lag_max_ms);
            **id == self.node_id
                || ((is_assigned(id) || !has_assigned)
                    && self.followers.get(id).is_some_and(caught_up)
                    && !self.has_stale_broker_epoch(**id, high_watermark, registered(**id)))
        };
        let isr: Vec<i32> = self.role.isr.iter().filter(keeps).copied().collect();
        if isr.len() == self.role.isr.len() || !isr.contains(&self.node_id) {
            return false;
        }
        self.open(isr);
        true
    }

    /// Proposes to clear the unclean election flag, with the ISR unchanged. Returns true if there is a proposal to send.
    pub(crate) fn propose_recovery(&mut self) -> bool {
        if !self.is_leader() || !self.role.recovering || self.pending.is_some() {
            return false;
        }
        self.open(self.role.isr.clone());
        true
    }

    /// Proposes to empty the ELR, with the ISR as it is, if nothing else keeps the high watermark from advancing; true if that is to be carried out.
    pub(crate) fn propose_empty_elr(&mut self) -> bool {
        if !self.is_leader()
            || self.role.elr.is_empty()
            || self.is_under_min_insync()
            || self.pending.is_some()
        {
            return false;
        }
        self.open(self.role.isr.clone());
        true
    }

    /// Proposes to change the recorded deletion, with the ISR unchanged. Returns true if there is a proposal to send.
    pub(crate) fn propose_deletion(
        &mut self,
        high_watermark: i64,
        registered: impl Fn(i32) -> Option<i64>,
    ) -> bool {
        let is_due = self.deletion != self.role.deletion && self.is_leader() && self.pending.is_none();
        // The controller is about to remove such a member, and the new state leads here again.
        let is_stale = |id: &i32| self.has_stale_broker_epoch(*id, high_watermark, registered(*id));
        if !is_due || !self.role.isr.contains(&self.node_id) || self.role.isr.iter().any(is_stale) {
            return false;
        }
        self.open(self.role.isr.clone());
        true
    }

    /// Whether the proposed ISR is below `min.insync.replicas`.
    pub(crate) fn proposes_below_min_isr(&self) -> bool {
        self.pending.as_ref().is_some_and(|pending| pending.is_below_min_isr)
    }

    /// The other ISR members, to which a replica with a failed disk leaves the partition, whether or not it is the leader.
    pub(crate) fn successors(&self) -> Option<Vec<i32>> {
        let others: Vec<i32> = self.role.isr.iter().copied().filter(|id| *id != self.node_id).collect();
        let counts = self.is_leader() || self.role.isr.contains(&self.node_id);
        (counts && !others.is_empty()).then_some(others)
    }

    /// The ISR to write, if a proposal is pending.
    pub(crate) fn proposed(&self) -> Option<&[i32]> {
        let pending = self.pending.as_ref()?;
        Some(pending.forces_write.as_ref().unwrap_or(&pending.isr))
    }

    /// Whether the state must be written even if it already matches the proposal.
    pub(crate) fn forces_write(&self) -> bool {
        self.pending.as_ref().is_some_and(|pending| pending.forces_write.is_some())
    }

    /// The broker epochs on which the proposal was based. It does not cover a replica that has fetched with another epoch since.
    pub(crate) fn validated_epochs(&self) -> BTreeMap<i32, i64> {
        self.pending.as_ref().map(|pending| pending.broker_epochs.clone()).unwrap_or_default()
    }

    fn open(&mut self, isr: Vec<i32>) {
        debug_assert!(
            self.is_leader() && self.pending.is_none(),
            "a proposal of a follower, or a second one: {self:?}"
        );
        debug_assert!(
            isr.iter()
                .filter(|id| **id != self.node_id && !self.role.isr.contains(id))
                .all(|id| { self.followers.get(id).is_some_and(|it| it.log_end >= self.epoch_start) }),
            "{isr:?} adds a replica that has not reached this epoch: {self:?}"
        );
        let broker_epochs = self.named_epochs(&isr);
        let is_below_min_isr = isr.len() < self.effective_min_insync();
        self.pending =
            Some(Pending { isr, broker_epochs, is_below_min_isr, uncertain: false, forces_write: None });
    }

    fn named_epochs(&self, isr: &[i32]) -> BTreeMap<i32, i64> {
        let named = |id: &i32| self.followers.get(id)?.broker_epoch.filter(|epoch| *epoch >= 0);
        isr.iter().filter_map(|id| Some((*id, named(id)?))).collect()
    }

    /// Adopts an accepted proposal as the state, with a new partition epoch. Returns false if a newer state has superseded it.
    pub(crate) fn accept(&mut self, leader_epoch: i32, isr: &[i32], partition_epoch: i32) -> bool {
        let fits = self.role.leader_epoch == leader_epoch
            && self.role.partition_epoch <= partition_epoch
            && self.proposed() == Some(isr);
        if fits {
            // Until the new state arrives, any replica may be in the ELR.
            self.role.elr =
                if self.proposes_below_min_isr() { self.role.replicas.clone() } else { Vec::new() };
            self.pending = None;
            self.role.isr = isr.to_vec();
            self.role.partition_epoch = partition_epoch;
            self.role.recovering = false;
        }
        fits
    }

    /// Handles a rejected proposal. It is dropped if it cannot have taken effect. If an earlier attempt may have, or still may,
    /// it keeps counting until a newer state arrives. To force one, the replicas known to be in sync are written again, because
    /// the cause of the rejection (a member that is gone or is a new incarnation) may be permanent. Returns true the first time
    /// that happens.
    pub(crate) fn refuse(
        &mut self,
        leader_epoch: i32,
        isr: &[i32],
        high_watermark: i64,
        registered: impl Fn(i32) -> Option<i64>,
    ) -> bool {
        let fits = self.role.leader_epoch == leader_epoch && self.proposed() == Some(isr);
        if !fits || self.pending.as_ref().is_none_or(|pending| !pending.uncertain) {
            self.pending.take_if(|_| fits);
            self.forget_unassigned();
            return false;
        }
        base::mark!("broker.uncertain_isr_change_is_fenced");
        let stays = |id: &i32| !self.has_stale_broker_epoch(*id, high_watermark, registered(*id));
        let known: Vec<i32> = self.role.isr.iter().copied().filter(stays).collect();
        let broker_epochs = self.named_epochs(&known);
        let is_below_min_isr = known.len() < self.effective_min_insync();
        let Some(pending) = &mut self.pending else { return false };
        pending.is_below_min_isr = is_below_min_isr;
        pending.broker_epochs = broker_epochs;
        pending.forces_write.replace(known).is_none()
    }

    /// Records that the proposal's outcome is unknown and it must be retried. Returns false if a newer state has superseded it.
    pub(crate) fn mark_uncertain(&mut self, leader_epoch: i32, isr: &[i32]) -> bool {
        let fits = self.role.leader_epoch == leader_epoch && self.proposed() == Some(isr);
        if fits && let Some(pending) = &mut self.pending {
            pending.uncertain = true;
        }
        fits
    }
}
