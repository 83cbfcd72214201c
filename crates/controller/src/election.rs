//! Computes the leader and the ISR of a partition from a cluster view.
//!
//! Invariants: pure. The ISR is never emptied, because only its members can lead without data loss. A restarted broker is a new
//! incarnation, and may have lost acknowledged records with its disk. While the ISR has members that never restarted, it
//! therefore leaves the ISR, and neither leads nor counts until it has caught up. If no such member is left, the partition has no
//! leader until its replicas have reported their logs: see `recovery`.
use crate::evidence::{Evidence, IsrTransition};
use crate::layout::PartitionState;
use crate::recovery::{Choice, Obstacle, Recovery};
use crate::view::{BrokerView, ClusterView, PartitionView, TopicView};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The inputs of an election.
#[derive(Clone, Copy)]
pub(crate) struct ElectionContext<'a> {
    pub(crate) view: &'a ClusterView,
    /// Live brokers that are shutting down. They lead only partitions that no other broker can.
    pub(crate) leaving: &'a BTreeSet<i32>,
}

/// A state to be written, with the version of the present one (-1: none).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NextState {
    pub(crate) topic: Arc<str>,
    pub(crate) partition: i32,
    pub(crate) version: i32,
    pub(crate) state: PartitionState,
}

/// Whether the partition already has this state.
fn matches_state(state: &PartitionState, partition: &PartitionView) -> bool {
    state.leader == partition.leader
        && state.leader_epoch == partition.leader_epoch
        && state.isr == partition.isr
}

/// Whether `next` keeps the invariants that the current state has. A client can write any state into the znode.
fn may_follow(partition: &PartitionView, next: &PartitionState) -> bool {
    let leads_from_isr = |leader: i32, isr: &[i32]| leader < 0 || isr.contains(&leader);
    let least_epoch = partition.leader_epoch.saturating_add((next.leader != partition.leader).into());
    (partition.leader_epoch < 0 || next.leader_epoch >= least_epoch)
        && (partition.isr.is_empty() || !next.isr.is_empty())
        && (!leads_from_isr(partition.leader, &partition.isr) || leads_from_isr(next.leader, &next.isr))
}

/// Whether only one broker has a log of the partition, so that there is nothing to compare.
fn has_one_log(partition: &PartitionView) -> bool {
    matches!(partition.isr[..], [only] if partition.replicas.iter().all(|id| *id == only))
}

/// The record that goes with the next ISR. Replicas that are no longer assigned delete their logs.
fn evidence_after(partition: &PartitionView, isr: &[i32], stays_eligible: impl Fn(i32) -> bool) -> Evidence {
    let transition = IsrTransition { from: &partition.isr, zxid: partition.state_zxid, to: isr };
    let mut evidence = partition.evidence.after(transition, stays_eligible);
    evidence.retain(|id| partition.replicas.contains(&id));
    evidence
}

/// Why a requested election has nothing to write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoElection {
    /// The partition already has the requested leader.
    NotNeeded,
    /// No replica can be elected.
    NoCandidate,
}

/// The result of planning a broker's controlled shutdown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Departure {
    /// The states that move its leaderships and remove it from ISRs.
    pub(crate) states: Vec<NextState>,
    /// Replicated partitions that no other broker can lead.
    pub(crate) remaining: Vec<(Arc<str>, i32)>,
}

impl ElectionContext<'_> {
    /// Whether the broker is alive and can serve its replica.
    fn is_live(&self, id: i32, partition: &PartitionView) -> bool {
        self.view.brokers.contains_key(&id) && !partition.offline.contains(&id)
    }

    /// Whether the broker is alive in the incarnation that the state was written for, and can serve its replica.
    fn is_steady(&self, id: i32, partition: &PartitionView) -> bool {
        let is_same = |broker: &Arc<BrokerView>| broker.epoch < partition.state_zxid;
        // A state that waits for reports was written for no incarnation.
        !partition.evidence.awaits_reports()
            && self.view.brokers.get(&id).is_some_and(is_same)
            && !partition.offline.contains(&id)
    }

    fn state(&self, leader: i32, leader_epoch: i32, isr: Vec<i32>, recovering: bool) -> PartitionState {
        PartitionState {
            controller_epoch: self.view.controller_epoch,
            leader,
            version: 1,
            leader_epoch,
            isr,
            leader_recovery_state: i8::from(recovering),
            evidence: Evidence::default(),
        }
    }

    /// The state with a leader that has every committed record.
    ///
    /// Replicas that leave the ISR enter the ELR if the ISR becomes too small, and also if there is doubt about the members that stay: after
    /// all nodes have crashed, the registration of a dead broker outlives it for a moment. The leader empties the ELR before it commits more.
    fn successor(
        &self,
        topic: &TopicView,
        partition: &PartitionView,
        (leader, leader_epoch): (i32, i32),
        isr: Vec<i32>,
    ) -> PartitionState {
        debug_assert!(
            leader_epoch >= partition.leader_epoch,
            "the leader epoch decreases after {partition:?}"
        );
        debug_assert!(
            !isr.is_empty() || partition.isr.is_empty(),
            "the ISR becomes empty after {partition:?}"
        );
        debug_assert!(
            leader < 0 || isr.contains(&leader) || !partition.isr.contains(&partition.leader),
            "leader {leader} is not in the ISR {isr:?}"
        );
        let min_isr = usize::try_from(topic.config.min_insync_replicas).unwrap_or(0);
        let has_restarted = |id: &i32| self.is_live(*id, partition) && !self.is_steady(*id, partition);
        let keeps_elr = isr.len() < min_isr.max(2)
            || !partition.evidence.elr.is_empty()
            || partition.isr.iter().any(has_restarted);
        let evidence = match &*topic.name == ensemble::ZNODES_TOPIC {
            // The quorum tracks the replicas of the znode log.
            true => Evidence::default(),
            false => evidence_after(partition, &isr, |id| keeps_elr && !partition.offline.contains(&id)),
        };
        debug_assert!(
            evidence.elr.iter().all(|id| !isr.contains(id)),
            "a replica is in both the ISR and the ELR"
        );
        PartitionState { evidence, ..self.state(leader, leader_epoch, isr, partition.recovering) }
    }

    /// The state with a leader that may lack committed records. Its followers truncate to its log, so none of them stays eligible.
    fn unproven(
        &self,
        partition: &PartitionView,
        leader: i32,
        isr: Vec<i32>,
        recovering: bool,
    ) -> PartitionState {
        let evidence = evidence_after(partition, &isr, |_| false);
        PartitionState {
            evidence,
            ..self.state(leader, partition.leader_epoch.saturating_add(1), isr, recovering)
        }
    }

    /// Like `next_state`, but also raises the leader epoch to `floor`, as a cluster link requires.
    pub(crate) fn next_state_from_epoch(
        &self,
        topic: &TopicView,
        partition: &PartitionView,
        floor: i32,
    ) -> Option<PartitionState> {
        let next = self.next_state(topic, partition);
        debug_assert!(
            &*topic.name == ensemble::ZNODES_TOPIC
                || next.as_ref().is_none_or(|next| may_follow(partition, next)),
            "{next:?} cannot follow {partition:?}"
        );
        let mut next = match next {
            Some(state) if state.leader >= 0 => {
                Some(PartitionState { leader_epoch: state.leader_epoch.max(floor), ..state })
            }
            None if partition.leader >= 0 && partition.leader_epoch < floor => {
                Some(self.successor(topic, partition, (partition.leader, floor), partition.isr.clone()))
            }
            other => other,
        };
        if let Some(state) = next.as_mut().filter(|_| partition.leader_epoch < floor) {
            state.evidence.cuts.precede_copy();
        }
        next
    }

    /// The state without a leader. The last ISR stays on record, and replicas report their logs if there are several.
    pub(crate) fn leaderless(&self, partition: &PartitionView) -> PartitionState {
        base::mark!("controller.partition_loses_last_isr_member");
        let evidence = match has_one_log(partition) {
            true => partition.evidence.without_replicas(),
            false => partition.evidence.awaiting_reports(&partition.isr, partition.state_zxid),
        };
        let epoch = partition.leader_epoch.saturating_add(1);
        PartitionState { evidence, ..self.state(-1, epoch, partition.isr.clone(), partition.recovering) }
    }

    /// The state with the leader that the reports have led to.
    fn recovered(&self, topic: &TopicView, partition: &PartitionView, choice: Choice) -> PartitionState {
        base::mark!("controller.election_by_evidence");
        let Choice { leader, isr } = choice;
        debug_assert!(isr.contains(&leader), "leader {leader} is not in the ISR {isr:?}");
        // The other candidates stay on record: the leader may lose its disk before they have rejoined the ISR.
        self.successor(topic, partition, (leader, partition.leader_epoch.saturating_add(1)), isr)
    }

    /// Adds a cut to a partition's next state if that elects a log which may lack committed records. A leader that has not reported
    /// its log records the cut itself.
    pub(crate) fn with_cut(
        &self,
        topic: &TopicView,
        index: i32,
        mut state: PartitionState,
    ) -> PartitionState {
        let is_fsynced = state.leader_recovery_state == 0 && !topic.defers_fsync();
        if let Some(partition) = topic.partition(index).filter(|it| it.evidence.awaits_reports())
            && self.view.election_records_cut(&topic.name)
            && let Some(log) = Recovery::new(self.view, partition).unproven_log(state.leader, is_fsynced)
        {
            self.view.record_cut((topic, index), &mut state.evidence, state.leader_epoch, log);
        }
        state
    }

    /// The state after an unclean election: the longest reported log leads, or else any live replica. The new leader may lack
    /// acknowledged records, and is marked as recovering until it reports recovery (KIP-704).
    fn unclean_state(&self, partition: &PartitionView) -> Option<PartitionState> {
        let reported = Recovery::new(self.view, partition).longest_reported();
        let leader = reported.or_else(|| self.any_replica(partition))?;
        base::mark!("controller.unclean_election");
        Some(self.unproven(partition, leader, vec![leader], true))
    }

    /// What speaks against a replica as leader, the worst first: its disk is full, or its broker is draining or in maintenance.
    fn drawbacks(&self, id: i32, partition: &PartitionView) -> (bool, bool) {
        (partition.full.contains(&id), self.view.avoids_leadership(id))
    }

    /// Whether one of `members` has fewer drawbacks than the leader and can replace it.
    fn should_transfer(&self, partition: &PartitionView, members: &[i32]) -> bool {
        let present = self.drawbacks(partition.leader, partition);
        let is_better = |id: &i32| !self.leaving.contains(id) && self.drawbacks(*id, partition) < present;
        members.iter().any(|id| is_better(id) && partition.replicas.contains(id))
    }

    /// The first of `ids`, preferring brokers that are not stopping, and then those with fewer drawbacks.
    fn pick(&self, partition: &PartitionView, ids: &[i32]) -> Option<i32> {
        ids.iter().copied().min_by_key(|id| (self.leaving.contains(id), self.drawbacks(*id, partition)))
    }

    /// The ISR members that can stay in the ISR, in ISR order.
    pub(crate) fn members(&self, partition: &PartitionView) -> Vec<i32> {
        let live: Vec<i32> =
            partition.isr.iter().filter(|id| self.is_live(**id, partition)).copied().collect();
        let steady: Vec<i32> = live.iter().filter(|id| self.is_steady(**id, partition)).copied().collect();
        let members = if has_one_log(partition) { live } else { steady };
        let assigned: Vec<i32> =
            members.iter().filter(|id| partition.replicas.contains(id)).copied().collect();
        if assigned.is_empty() { members } else { assigned }
    }

    /// The state that a partition should have instead of its present one.
    pub(crate) fn next_state(&self, topic: &TopicView, partition: &PartitionView) -> Option<PartitionState> {
        if partition.partition_epoch < 0 && partition.leader_epoch >= 0 {
            // The state was deleted or is unparsable, so use the last known ISR. Brokers accept it only with a higher epoch.
            base::mark!("controller.partition_state_is_rebuilt");
            let state = match &*topic.name == ensemble::ZNODES_TOPIC {
                true => self.next_state_of_znodes(&PartitionView { leader: -1, ..partition.clone() })?,
                false => {
                    self.state_among_members(topic, partition).unwrap_or_else(|| self.leaderless(partition))
                }
            };
            let leader_epoch = partition.leader_epoch.saturating_add(1);
            return Some(PartitionState { leader_epoch, ..state });
        }
        if partition.partition_epoch < 0 {
            let isr: Vec<i32> =
                partition.replicas.iter().filter(|id| self.is_live(**id, partition)).copied().collect();
            let leader = self.pick(partition, &isr)?;
            return Some(self.state(leader, 0, isr, false));
        }
        if &*topic.name == ensemble::ZNODES_TOPIC {
            return self.next_state_of_znodes(partition);
        }
        if let Some(state) = self.state_among_members(topic, partition) {
            return (!matches_state(&state, partition)).then_some(state);
        }
        if !partition.evidence.awaits_reports() {
            return (partition.leader != -1 || !has_one_log(partition)).then(|| self.leaderless(partition));
        }
        match Recovery::new(self.view, partition).choose() {
            Ok(choice) => Some(self.recovered(topic, partition, choice)),
            Err(Obstacle::Brokers(_) | Obstacle::Logs(_)) if topic.config.unclean_leader_election_enable => {
                self.unclean_state(partition)
            }
            Err(_) => None,
        }
    }

    /// The state in which a member leads: the present leader if it can, else another one in a new epoch.
    pub(crate) fn state_among_members(
        &self,
        topic: &TopicView,
        partition: &PartitionView,
    ) -> Option<PartitionState> {
        let mut members = self.members(partition);
        let excluded = partition.excluded_from(&members, topic.config.min_insync_replicas);
        members.retain(|id| !excluded.contains(id));
        let leads_on = self.is_steady(partition.leader, partition);
        if leads_on && members.is_empty() {
            members.push(partition.leader);
        }
        if leads_on && members.contains(&partition.leader) && !self.should_transfer(partition, &members) {
            // An unassigned replica deletes its log when it leaves the ISR. A new epoch fences its earlier fetches.
            let is_removed = |id: &i32| !partition.replicas.contains(id) && !members.contains(id);
            let epoch = partition.leader_epoch.saturating_add(partition.isr.iter().any(is_removed).into());
            return Some(self.successor(topic, partition, (partition.leader, epoch), members));
        }
        let leader = self.candidate(partition, &members)?;
        let epoch = partition.leader_epoch.saturating_add(1);
        Some(self.successor(topic, partition, (leader, epoch), members))
    }

    /// Selects the leader among the members, in assignment order.
    fn candidate(&self, partition: &PartitionView, members: &[i32]) -> Option<i32> {
        let ordered: Vec<i32> =
            partition.replicas.iter().filter(|id| members.contains(id)).copied().collect();
        self.pick(partition, &ordered).or_else(|| self.pick(partition, members))
    }

    /// A live replica, of the last ISR if possible.
    fn any_replica(&self, partition: &PartitionView) -> Option<i32> {
        let mut live: Vec<i32> =
            partition.replicas.iter().filter(|id| self.is_live(**id, partition)).copied().collect();
        live.sort_by_key(|id| !partition.isr.contains(id));
        self.pick(partition, &live)
    }

    /// The znode log is replicated by consensus, so that every live broker has it.
    fn next_state_of_znodes(&self, partition: &PartitionView) -> Option<PartitionState> {
        let here = |id: &&i32| self.is_live(**id, partition) && !self.leaving.contains(id);
        let live: Vec<i32> = partition.replicas.iter().filter(here).copied().collect();
        if self.is_steady(partition.leader, partition)
            && live.contains(&partition.leader)
            && !self.should_transfer(partition, &live)
        {
            let differs = live != partition.isr;
            return differs.then(|| self.state(partition.leader, partition.leader_epoch, live, false));
        }
        let leader = *live
            .iter()
            .min_by_key(|id| (self.view.avoids_leadership(**id), !self.is_steady(**id, partition)))?;
        Some(self.state(leader, partition.leader_epoch.saturating_add(1), live, false))
    }

    /// The election of the preferred leader.
    pub(crate) fn preferred(
        &self,
        topic: &TopicView,
        partition: &PartitionView,
    ) -> Result<PartitionState, NoElection> {
        let preferred = *partition.replicas.first().ok_or(NoElection::NoCandidate)?;
        if partition.leader == preferred {
            return Err(NoElection::NotNeeded);
        }
        let members = self.members(partition);
        // A missing state must be rewritten first.
        let may_lead = partition.partition_epoch >= 0
            && members.contains(&preferred)
            && self.is_steady(preferred, partition)
            && !self.leaving.contains(&preferred)
            && self.drawbacks(preferred, partition) == (false, false);
        if !may_lead {
            return Err(NoElection::NoCandidate);
        }
        Ok(self.successor(topic, partition, (preferred, partition.leader_epoch.saturating_add(1)), members))
    }

    /// The election of a leader for a partition without one, of an out-of-sync replica if there is no other.
    pub(crate) fn unclean(
        &self,
        topic: &TopicView,
        partition: &PartitionView,
    ) -> Result<PartitionState, NoElection> {
        if partition.leader != -1 {
            return Err(NoElection::NotNeeded);
        }
        let clean = self.next_state(topic, partition).filter(|state| state.leader != -1);
        clean.or_else(|| self.unclean_state(partition)).ok_or(NoElection::NoCandidate)
    }

    /// The preferred elections that are due because a broker leads too few of the partitions that prefer it
    /// (`leader.imbalance.per.broker.percentage`).
    pub(crate) fn imbalanced(&self, percentage: i32) -> Vec<NextState> {
        let mut preferring: BTreeMap<i32, (usize, Vec<NextState>)> = BTreeMap::new();
        let mut away: BTreeMap<i32, usize> = BTreeMap::new();
        for topic in self.view.topics.values().filter(|topic| !self.view.deleting.contains(&topic.name)) {
            for (index, partition) in (0..).zip(&topic.partitions) {
                let Some(preferred) = partition.replicas.first().copied() else { continue };
                let (count, states) = preferring.entry(preferred).or_default();
                *count += 1;
                if partition.leader != preferred {
                    *away.entry(preferred).or_default() += 1;
                }
                if let (false, Ok(state)) = (partition.is_reassigning(), self.preferred(topic, partition)) {
                    states.push(NextState {
                        topic: topic.name.clone(),
                        partition: index,
                        version: partition.partition_epoch,
                        state,
                    });
                }
            }
        }
        let is_due = |id: &i32, count: usize| {
            let away = away.get(id).copied().unwrap_or(0);
            away as u64 * 100 > count as u64 * u64::from(percentage.max(0).unsigned_abs())
        };
        preferring
            .into_iter()
            .filter(|(id, (count, _))| is_due(id, *count))
            .flat_map(|(_, (_, states))| states)
            .collect()
    }

    /// What has to be written before `broker` stops.
    pub(crate) fn departure(&self, broker: i32) -> Departure {
        let mut departure = Departure::default();
        for topic in self.view.topics.values().filter(|topic| !self.view.deleting.contains(&topic.name)) {
            for (index, partition) in (0..).zip(&topic.partitions) {
                if partition.partition_epoch < 0 {
                    continue;
                }
                let others: Vec<i32> =
                    self.members(partition).into_iter().filter(|id| *id != broker).collect();
                let steady: Vec<i32> = others
                    .iter()
                    .filter(|id| self.is_steady(**id, partition) && !self.leaving.contains(id))
                    .copied()
                    .collect();
                let state = if partition.leader == broker {
                    match self.candidate(partition, &steady) {
                        Some(leader) => {
                            let epoch = partition.leader_epoch.saturating_add(1);
                            self.successor(topic, partition, (leader, epoch), others)
                        }
                        None => {
                            if partition.replicas.len() > 1 && &*topic.name != ensemble::ZNODES_TOPIC {
                                departure.remaining.push((topic.name.clone(), index));
                            }
                            continue;
                        }
                    }
                } else if partition.leader >= 0 && !others.contains(&partition.leader) {
                    // The leader is gone or has restarted, and must be replaced first. A new state would confirm its new incarnation.
                    continue;
                } else if partition.isr.contains(&broker) && !others.is_empty() {
                    self.successor(topic, partition, (partition.leader, partition.leader_epoch), others)
                } else {
                    continue;
                };
                departure.states.push(NextState {
                    topic: topic.name.clone(),
                    partition: index,
                    version: partition.partition_epoch,
                    state,
                });
            }
        }
        departure
    }
}
