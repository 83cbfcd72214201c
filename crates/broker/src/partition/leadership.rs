//! A leader's state for its partition's replicas, from which it derives the high watermark and the ISR.
//!
//! This module is pure: the time, the log end offset and broker liveness are arguments. The rules are those of Kafka's
//! `Partition` and `Replica` (KIP-497, KIP-841, KIP-966). `proposals` changes the ISR.
//!
//! Invariant: the high watermark waits for every replica that is or may be in the ISR: the committed ISR, a proposed ISR whose outcome is
//! pending, and any replica that is caught up and about to be proposed.
mod proposals;
#[cfg(test)]
mod tests;

use super::LinkMode;
use controller::evidence::RecordedDeletion;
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
    /// The eligible leader replicas, which count as having every committed record (KIP-966).
    pub(crate) elr: Vec<i32>,
    /// The replicas that must not join the ISR even if they have caught up: offline ones, and those on full disks.
    pub(crate) excluded: Vec<i32>,
    /// The deletion that the state records.
    pub(crate) deletion: Option<RecordedDeletion>,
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
        elr: Vec::new(),
        excluded: Vec::new(),
        deletion: None,
    };
}

/// The topic settings that apply to a replica, other than those of its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReplicaSettings {
    /// `min.insync.replicas`, capped at the number of replicas before any reassignment in progress.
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
    /// The broker epoch of its last fetch: `None` before its first fetch in this leader epoch, and -1 if the request had none.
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
    /// The deletion that this leader wants the state to record. Every proposal includes it.
    pub(crate) deletion: Option<RecordedDeletion>,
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
            deletion: None,
            pending: None,
        }
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.role.leader == self.node_id
    }

    /// Whether this replica still follows a leader although it is neither assigned nor in the ISR.
    pub(crate) fn is_removed(&self) -> bool {
        let Role { leader, replicas, isr, .. } = &self.role;
        *leader >= 0 && !self.is_leader() && !replicas.contains(&self.node_id) && !isr.contains(&self.node_id)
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
        debug_assert!(
            (role.leader_epoch, role.partition_epoch) >= (old.leader_epoch, old.partition_epoch),
            "{role:?} is older than {old:?}"
        );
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
        self.forget_unassigned();
        turn
    }

    /// A replica that is or may be in the stored ISR can be elected even if it is not assigned, so the leader must wait for it.
    fn forget_unassigned(&mut self) {
        let Leadership { role, pending, followers, .. } = self;
        let is_proposed = |id: &i32| pending.as_ref().is_some_and(|pending| pending.isr.contains(id));
        followers.retain(|id, _| role.replicas.contains(id) || role.isr.contains(id) || is_proposed(id));
    }

    /// In a new epoch, a follower in the ISR counts as caught up now. Any other counts as never caught up, so that it does not
    /// hold back the high watermark before it has fetched. Its position is discarded too: it may have been removed from the
    /// assignment, deleted its log and been assigned again, in views that this node has skipped.
    fn restart_followers(&mut self, isr: &[i32], log_end: i64, now_ms: u64, forget: bool) {
        for (id, follower) in &mut self.followers {
            let caught_up_ms = isr.contains(id).then_some(now_ms);
            *follower = match forget || !isr.contains(id) {
                true => FollowerState { caught_up_ms, ..FollowerState::UNKNOWN },
                false => FollowerState {
                    leader_end_at_fetch: log_end,
                    fetched_ms: caught_up_ms,
                    caught_up_ms,
                    // If it leaves the ISR, it cannot rejoin without a fetch in this epoch.
                    broker_epoch: None,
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
        if !self.is_leader() || self.is_under_min_insync() || !self.role.elr.is_empty() || self.awaits_restart
        {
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
        debug_assert!(
            self.role.isr.iter().chain(self.pending.iter().flat_map(|it| &it.isr)).all(|id| {
                *id == self.node_id || self.followers.get(id).is_some_and(|it| it.log_end >= committed)
            }),
            "the high watermark {committed} passes an ISR member: {self:?}"
        );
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

    fn has_committed_records(&self, follower: &FollowerState, high_watermark: i64) -> bool {
        follower.log_end >= high_watermark && follower.log_end >= self.epoch_start
    }
}
