//! A leader's state for its partition's replicas, from which it derives the high watermark and the ISR.
//!
//! This module is pure: the time, the log end offset and broker liveness are arguments. The rules are those of Kafka's
//! `Partition` and `Replica` (KIP-497, KIP-841, KIP-966). Invariants:
//! - The high watermark waits for every replica that is or may be in the ISR: the committed ISR, a proposed ISR whose outcome is
//!   pending, and any replica that is caught up and about to be proposed.
//! - A replica is proposed only when its log end offset has reached the high watermark and the start of this leader's epoch.
//! - No proposal keeps a member that returned as a new incarnation and has not caught up since, because rewriting the state would
//!   hide that it was gone.
//! - At most one proposal is pending, and none is based on a state that is known to be outdated.
use super::LinkMode;
use std::collections::BTreeMap;

/// The fraction of `replica.lag.time.max.ms` by which an idle follower's state may be out of date.
const IDLE_SHARE: u64 = 8;

/// A partition's leader and replicas, as decided by the controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Role {
    /// The leader; -1 for none.
    pub(crate) leader: i32,
    pub(crate) leader_epoch: i32,
    /// All replicas, the preferred leader first.
    pub(crate) replicas: Vec<i32>,
    pub(crate) isr: Vec<i32>,
    /// The partition epoch of this state.
    pub(crate) partition_epoch: i32,
    /// The transaction that wrote this state.
    pub(crate) state_zxid: i64,
    /// Whether the leader was elected uncleanly and has not yet reported that it has recovered (KIP-704).
    pub(crate) recovering: bool,
    /// Whether the state has eligible leader replicas, which count as having every committed record (KIP-966).
    pub(crate) has_elr: bool,
    /// The replicas that must not join the ISR even if they have caught up: offline ones, and those on full disks.
    pub(crate) excluded: Vec<i32>,
}

impl Role {
    /// The role of a partition whose state is unknown.
    pub(crate) const UNKNOWN: Role = Role {
        leader: -1,
        leader_epoch: -1,
        replicas: Vec::new(),
        isr: Vec::new(),
        partition_epoch: -1,
        state_zxid: -1,
        recovering: false,
        has_elr: false,
        excluded: Vec::new(),
    };
}

/// The topic settings that apply to a replica, other than those of its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReplicaSettings {
    /// `min.insync.replicas`.
    pub(crate) min_insync: usize,
    /// Whether it is throttled as a leader (`leader.replication.throttled.replicas`).
    pub(crate) sends_throttled: bool,
    /// Whether it is throttled as a follower (`follower.replication.throttled.replicas`).
    pub(crate) copies_throttled: bool,
    /// The replica that the balancer is adding.
    pub(crate) move_target: Option<i32>,
    /// `unclean.leader.election.enable`.
    pub(crate) allows_unclean: bool,
    pub(crate) link: LinkMode,
}

impl Default for ReplicaSettings {
    fn default() -> ReplicaSettings {
        ReplicaSettings {
            min_insync: 1,
            sends_throttled: false,
            copies_throttled: false,
            move_target: None,
            allows_unclean: false,
            link: LinkMode::None,
        }
    }
}

/// A leader's state for one follower, derived entirely from the follower's fetches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FollowerState {
    /// Its log start offset; -1 if unknown.
    pub(crate) log_start: i64,
    /// Its log end offset, which is its fetch offset; -1 if unknown.
    pub(crate) log_end: i64,
    /// The highest offset that it has fetched at.
    highest_log_end: i64,
    /// The leader's log end offset at the last fetch.
    pub(crate) leader_end_at_fetch: i64,
    fetched_ms: Option<u64>,
    /// The last time at which it was fully caught up.
    pub(crate) caught_up_ms: Option<u64>,
    /// The broker epoch of its last fetch: `None` before the first fetch, and -1 if the request had none.
    pub(crate) broker_epoch: Option<i64>,
}

impl FollowerState {
    const UNKNOWN: FollowerState = FollowerState {
        log_start: -1,
        log_end: -1,
        highest_log_end: -1,
        leader_end_at_fetch: -1,
        fetched_ms: None,
        caught_up_ms: None,
        broker_epoch: None,
    };

    /// Forgets what it had beyond `log_end`, to which the leader has truncated its own log.
    pub(super) fn forget_beyond(&mut self, log_end: i64, now_ms: u64) {
        self.highest_log_end = -1;
        self.leader_end_at_fetch = self.leader_end_at_fetch.min(log_end);
        if self.log_end > log_end {
            (self.log_end, self.caught_up_ms) = (-1, Some(now_ms));
        }
    }

    /// Whether it is caught up, or was within `lag_max_ms`.
    pub(super) fn is_caught_up(&self, log_end: i64, now_ms: u64, lag_max_ms: u64) -> bool {
        let recently = |at: u64| now_ms.saturating_sub(at) <= lag_max_ms;
        self.log_end == log_end || self.caught_up_ms.is_some_and(recently)
    }
}

/// The parts of a follower's fetch that the leader tracks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FollowerFetch {
    pub(crate) offset: i64,
    pub(crate) log_start: i64,
    pub(crate) broker_epoch: i64,
    /// The leader's log end offset before the read.
    pub(crate) leader_end: i64,
}

/// An ISR change whose outcome is pending.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Pending {
    isr: Vec<i32>,
    /// The broker epochs that its members had fetched with when it was proposed, where known (KIP-903).
    broker_epochs: BTreeMap<i32, i64>,
    /// Whether the ISR that is written is below `min.insync.replicas`, so that the state may have an ELR.
    is_below_min_isr: bool,
    /// Whether an attempt may have taken effect without the leader learning of it.
    uncertain: bool,
    /// The ISR to write instead, to fence the uncertain attempt. The proposal has since been rejected and would always be.
    forces_write: Option<Vec<i32>>,
}

/// What changed when a new role was applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RoleChange {
    /// This node became the leader.
    pub(crate) became_leader: bool,
    /// This node stopped being the leader.
    pub(crate) resigned: bool,
    /// The leader epoch changed.
    pub(crate) new_epoch: bool,
    /// Anything changed.
    pub(crate) changed: bool,
}

/// The role of a local replica, and the additional state of a leader.
#[derive(Debug)]
pub(crate) struct Leadership {
    node_id: i32,
    pub(crate) role: Role,
    /// The epoch since which this node has led without interruption.
    pub(crate) since_epoch: i32,
    /// The start offset of this leader's epoch.
    pub(crate) epoch_start: i64,
    /// Whether this leader lacks records or producers that are in the bucket, and must not serve yet.
    pub(crate) awaits_restart: bool,
    pub(crate) terms: ReplicaSettings,
    pub(crate) followers: BTreeMap<i32, FollowerState>,
    pending: Option<Pending>,
}

impl Leadership {
    pub(crate) fn new(node_id: i32) -> Leadership {
        Leadership {
            node_id,
            role: Role::UNKNOWN,
            since_epoch: -1,
            epoch_start: 0,
            awaits_restart: false,
            terms: ReplicaSettings::default(),
            followers: BTreeMap::new(),
            pending: None,
        }
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.role.leader == self.node_id
    }

    /// Applies the controller's decision. An outdated state is ignored, but the assignment has no epoch and is always applied.
    pub(crate) fn take_over(&mut self, mut role: Role, log_end: i64, now_ms: u64) -> RoleChange {
        let old = &self.role;
        let stale = role.leader_epoch < old.leader_epoch
            || (role.leader_epoch == old.leader_epoch && role.partition_epoch < old.partition_epoch);
        if stale {
            role = Role { replicas: role.replicas, excluded: role.excluded, ..old.clone() };
        }
        if role == *old {
            return RoleChange::default();
        }
        let led = self.is_leader();
        let leads = role.leader == self.node_id;
        let turn = RoleChange {
            became_leader: leads && !led,
            resigned: led && !leads,
            new_epoch: role.leader_epoch != old.leader_epoch,
            changed: true,
        };
        if role.isr != old.isr || role.partition_epoch != old.partition_epoch || turn.new_epoch {
            self.pending = None;
        }
        if turn.became_leader {
            self.since_epoch = role.leader_epoch;
        }
        if !leads {
            self.followers.clear();
        } else {
            // A replica in the stored ISR can be elected even if it is not assigned, so the leader must wait for it.
            self.followers.retain(|id, _| role.replicas.contains(id) || role.isr.contains(id));
            for id in role.replicas.iter().chain(&role.isr).filter(|id| **id != self.node_id) {
                self.followers.entry(*id).or_insert(FollowerState::UNKNOWN);
            }
        }
        if leads && turn.new_epoch {
            self.epoch_start = log_end;
            // Another node may have led in an epoch that this node missed, and followers may have truncated their logs.
            let has_missed_one = role.leader_epoch > self.role.leader_epoch.saturating_add(1);
            self.restart_followers(&role.isr, log_end, now_ms, turn.became_leader || has_missed_one);
        }
        self.role = role;
        turn
    }

    /// In a new epoch, a follower in the ISR counts as caught up now. Any other counts as never caught up, so that it does not
    /// hold back the high watermark before it has fetched.
    fn restart_followers(&mut self, isr: &[i32], log_end: i64, now_ms: u64, forget: bool) {
        for (id, follower) in &mut self.followers {
            let caught_up_ms = isr.contains(id).then_some(now_ms);
            *follower = match forget {
                true => FollowerState { caught_up_ms, ..FollowerState::UNKNOWN },
                false => FollowerState {
                    leader_end_at_fetch: log_end,
                    fetched_ms: caught_up_ms,
                    caught_up_ms,
                    ..*follower
                },
            };
        }
    }

    /// `min.insync.replicas`, capped at the number of replicas.
    fn effective_min_insync(&self) -> usize {
        self.terms.min_insync.min(self.role.replicas.len())
    }

    /// Whether the ISR is smaller than acks=all requires.
    pub(crate) fn is_under_min_insync(&self) -> bool {
        self.role.isr.len() < self.effective_min_insync()
    }

    /// The same check for records that are already appended, for which a proposed replica counts.
    pub(crate) fn is_under_min_insync_after_append(&self) -> bool {
        let proposed = self.pending.as_ref().map_or(0, |pending| pending.isr.len());
        self.role.isr.len().max(proposed) < self.effective_min_insync()
    }

    /// Whether a replica is or may be in the ISR.
    pub(super) fn may_be_in_sync(&self, id: i32) -> bool {
        self.role.isr.contains(&id) || self.pending.as_ref().is_some_and(|pending| pending.isr.contains(&id))
    }

    /// Whether a follower is in the ISR, or proposed for it, on the strength of records that it no longer claims to have.
    pub(crate) fn counts_on_withdrawn_records(&self, id: i32, high_watermark: i64) -> bool {
        let has_withdrawn = |follower: &FollowerState| {
            follower.log_end < follower.highest_log_end
                && !self.has_committed_records(follower, high_watermark)
        };
        self.followers.get(&id).is_some_and(has_withdrawn) && self.may_be_in_sync(id)
    }

    /// The offset up to which records are committed. Returns `None` while the ISR is too small or the ELR has members (KIP-966).
    /// `may_join` reports whether a replica outside the ISR is eligible: alive, and fetching with its registered broker epoch.
    pub(crate) fn committed(
        &self,
        log_end: i64,
        now_ms: u64,
        lag_max_ms: u64,
        may_join: impl Fn(i32, &FollowerState) -> bool,
    ) -> Option<i64> {
        if !self.is_leader() || self.is_under_min_insync() || self.role.has_elr || self.awaits_restart {
            return None;
        }
        let mut committed = log_end;
        for (id, follower) in &self.followers {
            // Wait for a replica that has caught up, or it could never reach an advancing high watermark.
            let counts = follower.log_end < committed
                && (self.may_be_in_sync(*id)
                    || (follower.is_caught_up(log_end, now_ms, lag_max_ms)
                        && !self.role.excluded.contains(id)
                        && may_join(*id, follower)));
            if counts {
                committed = follower.log_end;
            }
        }
        Some(committed)
    }

    /// Records a follower's fetch. Returns false if the follower is not a replica.
    pub(crate) fn note_fetch(&mut self, id: i32, fetch: FollowerFetch, now_ms: u64) -> bool {
        let Some(follower) = self.followers.get_mut(&id) else { return false };
        if fetch.offset >= fetch.leader_end {
            follower.caught_up_ms = follower.caught_up_ms.max(Some(now_ms));
        } else if fetch.offset >= follower.leader_end_at_fetch {
            follower.caught_up_ms = follower.caught_up_ms.max(follower.fetched_ms);
        }
        follower.log_start = fetch.log_start;
        follower.log_end = fetch.offset;
        follower.highest_log_end = follower.highest_log_end.max(fetch.offset);
        follower.leader_end_at_fetch = follower.leader_end_at_fetch.max(fetch.leader_end);
        follower.fetched_ms = Some(now_ms);
        follower.broker_epoch = Some(fetch.broker_epoch);
        true
    }

    /// Forgets how far a follower has come, so that it is removed from the ISR. Returns whether it is in the ISR or may be.
    pub(crate) fn forget_follower(&mut self, id: i32) -> bool {
        self.followers.entry(id).and_modify(|follower| *follower = FollowerState::UNKNOWN);
        self.may_be_in_sync(id)
    }

    /// Whether a caught-up follower was last seen so long ago that [`Leadership::note_idle`] should run before the next append.
    pub(crate) fn has_idle(&self, log_end: i64, now_ms: u64, lag_max_ms: u64) -> bool {
        let recently = |at: u64| now_ms.saturating_sub(at) <= lag_max_ms / IDLE_SHARE;
        let is_idle = |follower: &FollowerState| {
            follower.log_end == log_end && !follower.caught_up_ms.is_some_and(recently)
        };
        self.is_leader() && self.followers.values().any(is_idle)
    }

    /// Treats followers at the log end as caught up as of their broker's last fetch, even if that fetch did not list this
    /// partition.
    pub(crate) fn note_idle(&mut self, log_end: i64, fetched_ms: impl Fn(i32) -> Option<u64>) {
        for (id, follower) in &mut self.followers {
            if follower.log_end == log_end {
                let fetched = fetched_ms(*id);
                follower.caught_up_ms = follower.caught_up_ms.max(fetched);
                follower.fetched_ms = follower.fetched_ms.max(fetched);
                follower.leader_end_at_fetch = follower.leader_end_at_fetch.max(log_end);
            }
        }
    }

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

    fn has_committed_records(&self, follower: &FollowerState, high_watermark: i64) -> bool {
        follower.log_end >= high_watermark && follower.log_end >= self.epoch_start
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
        if !self.is_leader() || !self.role.has_elr || self.is_under_min_insync() || self.pending.is_some() {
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
            self.role.has_elr = self.proposes_below_min_isr();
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
            return false;
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    const LAG: u64 = 1_000;

    fn role(leader_epoch: i32, partition_epoch: i32, isr: &[i32]) -> Role {
        Role {
            leader: 1,
            leader_epoch,
            replicas: vec![1, 2, 3],
            isr: isr.to_vec(),
            partition_epoch,
            state_zxid: 50,
            recovering: false,
            has_elr: false,
            excluded: Vec::new(),
        }
    }

    /// All brokers registered before the state was written.
    fn before(_: i32) -> Option<i64> {
        Some(9)
    }

    fn leading(isr: &[i32], log_end: i64) -> Leadership {
        let mut leadership = Leadership::new(1);
        let turn = leadership.take_over(role(5, 7, isr), log_end, 0);
        assert!(turn.became_leader && turn.new_epoch);
        leadership
    }

    fn fetch(leadership: &mut Leadership, id: i32, offset: i64, leader_end: i64, now: u64) {
        let fetch = FollowerFetch { offset, log_start: 0, broker_epoch: 9, leader_end };
        assert!(leadership.note_fetch(id, fetch, now));
    }

    fn alive(_: i32, follower: &FollowerState) -> bool {
        follower.broker_epoch == Some(9)
    }

    #[test]
    fn nothing_is_committed_until_the_leader_has_emptied_the_elr() {
        let mut leadership = Leadership::new(1);
        leadership.terms.min_insync = 2;
        leadership.take_over(Role { has_elr: true, ..role(5, 7, &[1]) }, 10, 0);
        assert!(!leadership.propose_empty_elr(), "below min.insync.replicas the ELR stays");
        leadership.terms.min_insync = 1;
        assert_eq!(leadership.committed(10, 1, LAG, alive), None, "the ELR would miss these records");
        assert!(leadership.propose_empty_elr() && !leadership.proposes_below_min_isr());
        assert_eq!(leadership.committed(10, 1, LAG, alive), None);
        assert!(leadership.accept(5, &[1], 8));
        assert_eq!(leadership.committed(10, 1, LAG, alive), Some(10));
    }

    #[test]
    fn positions_from_before_a_missed_epoch_do_not_count() {
        let mut leadership = leading(&[1, 2], 10);
        fetch(&mut leadership, 2, 10, 10, 5);
        let turn = leadership.take_over(role(7, 9, &[1, 2]), 10, 6);
        assert!(turn.new_epoch && !turn.became_leader);
        assert_eq!(leadership.committed(10, 7, LAG, alive), Some(-1), "2 must report its position again");
    }

    #[test]
    fn an_unassigned_replica_is_not_proposed_again() {
        let mut leadership = leading(&[1, 2, 3], 10);
        fetch(&mut leadership, 2, 10, 10, 5);
        fetch(&mut leadership, 3, 10, 10, 5);
        let moved = Role { replicas: vec![1, 3], ..role(5, 7, &[1, 2, 3]) };
        leadership.take_over(moved, 10, 5);
        assert!(leadership.propose_shrinking((10, 10), 6, LAG, before));
        assert!(leadership.accept(5, &[1, 3], 8));
        assert!(!leadership.propose_expansion(2, 10, alive, before));
    }

    #[test]
    fn the_high_watermark_is_the_smallest_end_of_the_isr() {
        let mut leadership = leading(&[1, 2], 10);
        assert_eq!(leadership.committed(12, 0, LAG, alive), Some(-1), "nothing is known of the follower");
        fetch(&mut leadership, 2, 11, 12, 5);
        assert_eq!(leadership.committed(12, 5, LAG, alive), Some(11));
        fetch(&mut leadership, 3, 4, 12, 5);
        assert_eq!(leadership.committed(12, 5, LAG, alive), Some(11), "3 is far behind and not in sync");
    }

    #[test]
    fn kip_903_a_proposal_carries_the_broker_epochs_that_it_was_based_on() {
        let mut leadership = leading(&[1, 2], 10);
        fetch(&mut leadership, 2, 10, 10, 5);
        fetch(&mut leadership, 3, 10, 10, 5);
        assert!(leadership.propose_expansion(3, 10, alive, before));
        // 2 comes back without its log while the proposal waits to be sent.
        let restarted = FollowerFetch { offset: 0, log_start: 0, broker_epoch: 60, leader_end: 10 };
        assert!(leadership.note_fetch(2, restarted, 6));
        assert_eq!(leadership.validated_epochs(), BTreeMap::from([(2, 9), (3, 9)]));
    }

    #[test]
    fn a_replica_that_has_caught_up_is_waited_for_before_it_is_in_the_isr() {
        let mut leadership = leading(&[1], 10);
        fetch(&mut leadership, 2, 10, 10, 5);
        assert_eq!(leadership.committed(20, 6, LAG, alive), Some(10));
        assert_eq!(leadership.committed(20, 6, LAG, |_, _| false), Some(20), "unless it may not join");
        assert_eq!(leadership.committed(20, 5 + LAG + 1, LAG, alive), Some(20), "or it was long ago");
    }

    #[test]
    fn expansion_needs_the_high_watermark_and_the_epochs_start() {
        let mut leadership = leading(&[1], 10);
        fetch(&mut leadership, 2, 9, 10, 5);
        assert!(!leadership.propose_expansion(2, 8, alive, before), "below the start of the epoch");
        fetch(&mut leadership, 2, 10, 14, 5);
        assert!(!leadership.propose_expansion(2, 11, alive, before), "below the high watermark");
        assert!(!leadership.propose_expansion(2, 10, |_, _| false, before), "not alive");
        assert!(leadership.propose_expansion(2, 10, alive, before));
        assert_eq!(leadership.proposed(), Some(&[1, 2][..]));
        assert!(!leadership.propose_expansion(3, 0, alive, before), "one at a time");
        assert_eq!(leadership.committed(14, 2 * LAG + 5, LAG, alive), Some(10), "the proposed one counts");
        assert!(leadership.accept(5, &[1, 2], 8));
        assert_eq!((leadership.role.isr.as_slice(), leadership.role.partition_epoch), (&[1, 2][..], 8));
    }

    #[test]
    fn a_follower_that_goes_back_counts_until_its_proposal_is_refused() {
        let mut leadership = leading(&[1], 10);
        fetch(&mut leadership, 2, 10, 10, 5);
        assert!(leadership.propose_expansion(2, 10, alive, before));
        assert!(!leadership.counts_on_withdrawn_records(2, 10));
        fetch(&mut leadership, 2, 0, 10, 6);
        assert!(leadership.counts_on_withdrawn_records(2, 10));
        leadership.refuse(5, &[1, 2], 10, before);
        assert!(!leadership.counts_on_withdrawn_records(2, 10));
    }

    #[test]
    fn shrinking_counts_only_once_it_is_confirmed() {
        let mut leadership = leading(&[1, 2, 3], 10);
        fetch(&mut leadership, 2, 12, 12, 900);
        fetch(&mut leadership, 3, 10, 10, 900);
        assert!(!leadership.propose_shrinking((12, 0), 1_500, LAG, before));
        assert!(leadership.propose_shrinking((12, 0), 1_901, LAG, before));
        assert_eq!(leadership.proposed(), Some(&[1, 2][..]), "2 has everything, however long ago it fetched");
        assert_eq!(leadership.committed(12, 1_901, LAG, alive), Some(10));
        assert!(!leadership.refuse(5, &[1, 2], 0, before));
        assert_eq!(leadership.proposed(), None);
        assert!(leadership.propose_shrinking((12, 0), 1_901, LAG, before));
        assert!(leadership.mark_uncertain(5, &[1, 2]));
        assert!(leadership.refuse(5, &[1, 2], 0, before));
        assert!(leadership.proposed().is_some(), "an earlier attempt may have taken effect");
        leadership.take_over(role(5, 8, &[1, 2]), 12, 1_902);
        assert_eq!(leadership.proposed(), None);
        assert_eq!(leadership.committed(12, 1_902, LAG, alive), Some(12));
    }

    #[test]
    fn a_permanently_rejected_proposal_is_settled_when_an_earlier_attempt_is_uncertain() {
        let mut leadership = leading(&[1, 2], 10);
        fetch(&mut leadership, 2, 10, 10, 5);
        fetch(&mut leadership, 3, 10, 10, 5);
        assert!(leadership.propose_expansion(3, 10, alive, before));
        assert!(leadership.mark_uncertain(5, &[1, 2, 3]));
        // 2 re-registers and has not fetched since, so the attempt refers to a dead incarnation.
        let restarted = |id| if id == 2 { Some(60) } else { before(id) };
        assert!(leadership.refuse(5, &[1, 2, 3], 10, restarted));
        assert!(leadership.forces_write());
        assert_eq!(leadership.proposed(), Some(&[1][..]), "2 is not known to be in sync");
        assert_eq!(leadership.committed(12, 6, LAG, alive), Some(10), "all of them may be in sync");
        // The settling write is rejected too, because 2 has fetched meanwhile. It is computed again.
        leadership.note_fetch(
            2,
            FollowerFetch { offset: 10, log_start: 0, broker_epoch: 60, leader_end: 10 },
            6,
        );
        assert!(!leadership.refuse(5, &[1], 10, restarted), "this comes again by itself");
        assert_eq!(leadership.proposed(), Some(&[1, 2][..]));
        assert_eq!(leadership.validated_epochs(), BTreeMap::from([(2, 60)]));
        assert!(leadership.accept(5, &[1, 2], 8));
        assert!(!leadership.forces_write() && leadership.proposed().is_none());
        assert!(leadership.propose_expansion(3, 10, alive, restarted), "and 3 may be proposed again");
    }

    #[test]
    fn a_restarted_member_counts_only_after_it_has_reported_its_position() {
        let back = |id| if id == 2 { Some(60) } else { Some(9) };
        let any = |_: i32, _: &FollowerState| true;
        let mut leadership = leading(&[1, 2], 10);
        fetch(&mut leadership, 2, 10, 10, 5);
        fetch(&mut leadership, 3, 10, 10, 5);
        assert!(leadership.propose_expansion(3, 10, any, back));
        assert_eq!(leadership.proposed(), Some(&[1, 3][..]));
        leadership.refuse(5, &[1, 3], 10, back);
        let short = FollowerFetch { offset: 8, log_start: 0, broker_epoch: 60, leader_end: 10 };
        leadership.note_fetch(2, short, 6);
        assert!(leadership.propose_shrinking((10, 10), 7, LAG, back), "it lost what it had");
        leadership.refuse(5, &[1], 10, back);
        leadership.note_fetch(2, FollowerFetch { offset: 10, ..short }, 8);
        assert!(!leadership.propose_shrinking((10, 10), 8, LAG, back));
        assert!(leadership.propose_expansion(3, 10, any, back));
        assert_eq!(leadership.proposed(), Some(&[1, 2, 3][..]));
    }

    #[test]
    fn an_idle_follower_is_caught_up_as_long_as_its_broker_fetches() {
        let mut leadership = leading(&[1, 2], 10);
        fetch(&mut leadership, 2, 10, 10, 5);
        assert!(!leadership.has_idle(10, 100, LAG));
        assert!(leadership.has_idle(10, 50_000, LAG));
        leadership.note_idle(10, |_| Some(49_900));
        assert!(
            !leadership.propose_shrinking((11, 0), 50_000, LAG, before),
            "it had everything a moment ago"
        );
        assert!(leadership.propose_shrinking((11, 0), 51_000, LAG, before));
    }

    #[test]
    fn states_that_are_known_to_be_old_are_ignored() {
        let mut leadership = leading(&[1, 2], 0);
        fetch(&mut leadership, 3, 0, 0, 1);
        assert!(leadership.propose_expansion(3, 0, alive, before));
        assert!(leadership.accept(5, &[1, 2, 3], 8));
        assert_eq!(leadership.take_over(role(5, 7, &[1, 2]), 0, 1), RoleChange::default());
        assert_eq!(leadership.role.isr, [1, 2, 3]);
        let mut moved = role(5, 7, &[1, 2]);
        moved.replicas = vec![1, 3];
        assert!(leadership.take_over(moved, 0, 1).changed, "the assignment has no epoch");
        assert_eq!((leadership.role.isr.len(), leadership.followers.len()), (3, 2));
        assert_eq!(leadership.committed(0, 2, LAG, alive), Some(-1), "2 can still be elected");
        assert!(leadership.propose_shrinking((0, 0), 2, LAG, before));
        assert_eq!(leadership.proposed(), Some(&[1, 3][..]));
    }

    #[test]
    fn a_new_epoch_of_the_same_leader_keeps_positions_and_resets_the_lag_timer() {
        let mut leadership = leading(&[1, 2], 10);
        fetch(&mut leadership, 2, 10, 10, 5);
        fetch(&mut leadership, 3, 10, 10, 5);
        let turn = leadership.take_over(role(6, 8, &[1, 2]), 11, 5_000);
        assert!(turn.new_epoch && !turn.became_leader && !turn.resigned);
        assert_eq!((leadership.since_epoch, leadership.epoch_start), (5, 11));
        assert_eq!(leadership.committed(11, 5_001, LAG, alive), Some(10));
        assert_eq!(leadership.followers[&3].caught_up_ms, None);
        let gone = leadership.take_over(Role { leader: 2, ..role(7, 9, &[2]) }, 11, 5_002);
        assert!(gone.resigned);
        assert!(leadership.followers.is_empty());
    }
}
