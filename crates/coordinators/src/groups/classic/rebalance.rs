//! The transitions of a classic group: the phases of a rebalance, sync, heartbeat and leave. See also `join` and `timeouts`.
//!
//! Each takes the time and the request and fills [`Effects`]; none blocks or fails. A group record takes
//! effect in [`Group::written`], once it is committed.
use super::group::{
    AfterCommit, Effects, Group, InitialDelay, JoinTimer, Limits, REJOIN_WAIT_MS_MIN, State, Write,
};
use super::member::{Member, Ticket};
use crate::groups::api::{HeartbeatRequest, JoinReply, LeavingMember, SyncReply, SyncRequest};
use crate::machine::Now;
use bytes::Bytes;
use kafka_wire::ErrorCode;
use std::collections::HashMap;
use std::sync::Arc;

impl Group {
    pub(super) fn rebalance_or_complete(&mut self, now: Now, limits: &Limits, effects: &mut Effects) {
        if self.can_rebalance() {
            self.prepare(now, limits, effects);
        } else {
            self.complete_if_all_joined(now, effects);
        }
    }

    /// Starts a rebalance: all members must rejoin within the largest rebalance timeout.
    pub(crate) fn prepare(&mut self, now: Now, limits: &Limits, effects: &mut Effects) {
        if self.state == State::CompletingRebalance {
            self.reset_assignments(now, ErrorCode::REBALANCE_IN_PROGRESS, effects);
        }
        self.pending_syncs.clear();
        self.sync_deadline = None;
        let initial = self.state == State::Empty;
        self.move_to(State::PreparingRebalance, now);
        if initial {
            // The first member of an empty group waits briefly, so that consumers that start together need only one rebalance.
            let delay_ms = limits.initial_delay_ms;
            let remaining_ms = self.rebalance_timeout_ms().saturating_sub(delay_ms).max(0);
            self.join_timer = Some(JoinTimer {
                at: now.plus(delay_ms),
                initial: Some(InitialDelay { delay_ms, remaining_ms }),
            });
        } else if self.all_joined() {
            self.complete_join(now, effects);
        } else {
            self.join_timer = Some(JoinTimer { at: now.plus(self.rebalance_timeout_ms()), initial: None });
        }
    }

    pub(super) fn complete_if_all_joined(&mut self, now: Now, effects: &mut Effects) {
        let initial = self.previous == State::Empty;
        if self.state == State::PreparingRebalance && !initial && self.all_joined() {
            self.complete_join(now, effects);
        }
    }

    /// Ends the join phase. Dynamic members that did not rejoin are removed, and the rest form the next generation.
    pub(super) fn complete_join(&mut self, now: Now, effects: &mut Effects) {
        self.join_timer = None;
        let absent: Vec<Arc<str>> = self
            .members
            .values()
            .filter(|member| member.awaiting_join.is_none() && member.instance_id.is_none())
            .map(|member| member.id.clone())
            .collect();
        for id in absent {
            self.remove(&id, effects);
        }
        if !self.elect_joined_leader() && !self.members.is_empty() {
            // Only static members are left and none has rejoined: wait for one.
            let wait_ms = self.rebalance_timeout_ms().max(REJOIN_WAIT_MS_MIN);
            self.join_timer = Some(JoinTimer { at: now.plus(wait_ms), initial: None });
            return;
        }
        self.generation = self.generation.checked_add(1).unwrap_or(0);
        self.pending_syncs.clear();
        self.sync_deadline = None;
        if self.members.is_empty() {
            self.protocol = None;
            self.subscribed = self.read_subscriptions();
            self.move_to(State::Empty, now);
            effects.writes.push(Write { value: self.to_value(None), then: AfterCommit::Nothing });
            return;
        }
        self.protocol = self.select_protocol();
        self.subscribed = self.read_subscriptions();
        self.move_to(State::CompletingRebalance, now);
        let ids: Vec<Arc<str>> = self.members.keys().cloned().collect();
        for id in ids {
            let reply = self.current_join_reply(&id);
            self.respond_to_join(&id, reply, effects);
            self.renew(now, &id);
            if let Some(member) = self.members.get_mut(&id) {
                member.is_new = false;
            }
            self.pending_syncs.insert(id);
        }
        self.sync_deadline = Some(now.plus(self.rebalance_timeout_ms()));
    }

    /// The reply for a member of the current generation; the leader gets the members.
    pub(super) fn current_join_reply(&self, member_id: &Arc<str>) -> JoinReply {
        JoinReply {
            error: ErrorCode::NONE,
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol.clone(),
            leader: self.leader.clone().unwrap_or_default(),
            skip_assignment: false,
            member_id: member_id.clone(),
            members: if self.is_leader(member_id) { self.joined_members() } else { Vec::new() },
        }
    }

    /// Ensures that the leader is a member that has rejoined. Returns false if none has.
    fn elect_joined_leader(&mut self) -> bool {
        let joined = |member: &Member| member.awaiting_join.is_some();
        let Some(leader) = &self.leader else { return false };
        if self.members.get(leader).is_some_and(joined) {
            return true;
        }
        match self.members.values().find(|member| joined(member)) {
            Some(member) => {
                self.leader = Some(member.id.clone());
                true
            }
            None => false,
        }
    }

    /// SyncGroup. The leader's assignment is written first; the others wait for it.
    pub(crate) fn sync(&mut self, request: SyncRequest, ticket: Ticket, effects: &mut Effects) {
        if let Err(error) = self.validate_sync(&request) {
            effects.syncs.push((ticket, SyncReply::refused(error)));
            return;
        }
        let id = request.member_id;
        match self.state {
            State::Empty | State::Dead => {
                effects.syncs.push((ticket, SyncReply::refused(ErrorCode::UNKNOWN_MEMBER_ID)));
            }
            State::PreparingRebalance => {
                effects.syncs.push((ticket, SyncReply::refused(ErrorCode::REBALANCE_IN_PROGRESS)));
            }
            State::CompletingRebalance => {
                self.pending_syncs.remove(&id);
                let leads = self.is_leader(&id);
                if let Some(member) = self.members.get_mut(&id)
                    && let Some(old) = member.awaiting_sync.replace(ticket)
                {
                    effects.syncs.push((old, SyncReply::refused(ErrorCode::REBALANCE_IN_PROGRESS)));
                }
                if leads {
                    let assignments: HashMap<Arc<str>, Bytes> = request
                        .assignments
                        .into_iter()
                        .filter(|(member, _)| self.members.contains_key(member))
                        .collect();
                    effects.writes.push(Write {
                        value: self.to_value(Some(&assignments)),
                        then: AfterCommit::Assign { generation: self.generation, assignments },
                    });
                }
            }
            State::Stable => {
                self.pending_syncs.remove(&id);
                let reply = self.assigned(&id);
                effects.syncs.push((ticket, reply));
            }
        }
        if self.pending_syncs.is_empty() {
            self.sync_deadline = None;
        }
    }

    fn validate_sync(&self, request: &SyncRequest) -> Result<(), ErrorCode> {
        if self.state == State::Dead {
            return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        self.validate_member(&request.member_id, request.instance_id.as_deref())?;
        if request.generation != self.generation {
            return Err(ErrorCode::ILLEGAL_GENERATION);
        }
        let differs = |claimed: &Option<Arc<str>>, own: &Option<Arc<str>>| {
            claimed.is_some() && own.is_some() && claimed != own
        };
        if differs(&request.protocol_type, &self.protocol_type)
            || differs(&request.protocol_name, &self.protocol)
        {
            return Err(ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
        }
        Ok(())
    }

    fn assigned(&self, id: &Arc<str>) -> SyncReply {
        SyncReply {
            error: ErrorCode::NONE,
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol.clone(),
            assignment: self.members.get(id).map(|member| member.assignment.clone()).unwrap_or_default(),
        }
    }

    /// Drops the assignments and fails the parked SyncGroups.
    fn reset_assignments(&mut self, now: Now, error: ErrorCode, effects: &mut Effects) {
        let ids: Vec<Arc<str>> = self.members.keys().cloned().collect();
        for id in ids {
            let Some(member) = self.members.get_mut(&id) else { continue };
            member.assignment = Bytes::new();
            if let Some(ticket) = member.awaiting_sync.take() {
                effects.syncs.push((ticket, SyncReply::refused(error)));
                self.renew(now, &id);
            }
        }
    }

    /// Handles the commit or failure of a group record.
    pub(crate) fn written(
        &mut self,
        now: Now,
        limits: &Limits,
        then: AfterCommit,
        outcome: Result<(), ErrorCode>,
        effects: &mut Effects,
    ) {
        match then {
            AfterCommit::Nothing => {}
            AfterCommit::Assign { generation, assignments } => {
                if self.state != State::CompletingRebalance || generation != self.generation {
                    return;
                }
                match outcome {
                    Ok(()) => self.assign(now, assignments, effects),
                    Err(error) => {
                        self.reset_assignments(now, error, effects);
                        self.rebalance_or_complete(now, limits, effects);
                    }
                }
            }
            AfterCommit::StaticRejoin(rejoin) => self.static_rejoined(now, *rejoin, outcome, effects),
        }
    }

    fn assign(&mut self, now: Now, mut assignments: HashMap<Arc<str>, Bytes>, effects: &mut Effects) {
        let ids: Vec<Arc<str>> = self.members.keys().cloned().collect();
        for id in ids {
            let Some(member) = self.members.get_mut(&id) else { continue };
            member.assignment = assignments.remove(&id).unwrap_or_default();
            if let Some(ticket) = member.awaiting_sync.take() {
                let reply = self.assigned(&id);
                effects.syncs.push((ticket, reply));
                self.renew(now, &id);
            }
        }
        self.move_to(State::Stable, now);
    }

    /// Heartbeat. `REBALANCE_IN_PROGRESS` tells the member to rejoin.
    pub(crate) fn heartbeat(&mut self, now: Now, request: &HeartbeatRequest) -> ErrorCode {
        if self.state == State::Dead {
            return ErrorCode::COORDINATOR_NOT_AVAILABLE;
        }
        if let Err(error) = self.validate_member(&request.member_id, request.instance_id.as_deref()) {
            return error;
        }
        if request.generation != self.generation {
            return ErrorCode::ILLEGAL_GENERATION;
        }
        self.renew(now, &request.member_id);
        match self.state {
            State::Empty | State::Dead => ErrorCode::UNKNOWN_MEMBER_ID,
            State::PreparingRebalance => ErrorCode::REBALANCE_IN_PROGRESS,
            State::CompletingRebalance | State::Stable => ErrorCode::NONE,
        }
    }

    /// Restarts a member's session timeout.
    pub(crate) fn renew(&mut self, now: Now, member_id: &str) {
        if let Some(member) = self.members.get_mut(member_id) {
            member.expires_at = Some(now.plus(member.session_timeout_ms));
        }
    }

    /// Restarts the session timeouts of all members.
    pub(crate) fn renew_all(&mut self, now: Now) {
        self.members
            .values_mut()
            .for_each(|member| member.expires_at = Some(now.plus(member.session_timeout_ms)));
    }

    /// LeaveGroup of one or more members.
    pub(crate) fn leave(
        &mut self,
        now: Now,
        limits: &Limits,
        leaving_members: Vec<LeavingMember>,
        effects: &mut Effects,
    ) -> Vec<(LeavingMember, ErrorCode)> {
        let mut results = Vec::with_capacity(leaving_members.len());
        for leaver in leaving_members {
            let error = self.remove_leaver(&leaver, effects);
            results.push((leaver, error));
        }
        if results.iter().any(|(_, error)| *error == ErrorCode::NONE) {
            match self.state {
                State::Stable | State::CompletingRebalance => {
                    self.rebalance_or_complete(now, limits, effects)
                }
                State::PreparingRebalance => self.complete_if_all_joined(now, effects),
                State::Empty | State::Dead => {}
            }
        }
        results
    }

    fn remove_leaver(&mut self, leaver: &LeavingMember, effects: &mut Effects) -> ErrorCode {
        let id = if leaver.member_id.is_empty() {
            match leaver.instance_id.as_ref().and_then(|instance| self.static_members.get(instance)) {
                Some(id) => id.clone(),
                None => return ErrorCode::UNKNOWN_MEMBER_ID,
            }
        } else if self.pending_joins.contains_key(&leaver.member_id) {
            leaver.member_id.clone()
        } else {
            match self.validate_member(&leaver.member_id, leaver.instance_id.as_deref()) {
                Ok(()) => leaver.member_id.clone(),
                Err(error) => return error,
            }
        };
        self.remove(&id, effects);
        ErrorCode::NONE
    }

    /// The group has been loaded from its records: session timeouts start, and a group that has outgrown
    /// `group.max.size` rebalances.
    pub(crate) fn loaded(&mut self, now: Now, limits: &Limits, effects: &mut Effects) {
        self.renew_all(now);
        if self.members.len() > limits.max_size {
            self.prepare(now, limits, effects);
        }
    }

    /// Makes all members with parked requests rejoin, because the group is about to be converted to another type.
    pub(crate) fn require_rejoin(&mut self, now: Now, effects: &mut Effects) {
        let ids: Vec<Arc<str>> = self.members.keys().cloned().collect();
        for id in ids {
            self.park_join(&id, None, effects);
            let parked = self.members.get_mut(&id).and_then(|member| member.awaiting_sync.take());
            effects
                .syncs
                .extend(parked.map(|ticket| (ticket, SyncReply::refused(ErrorCode::REBALANCE_IN_PROGRESS))));
        }
        self.renew_all(now);
    }

    /// Redirects all parked requests, because another node has become the group's coordinator.
    pub(crate) fn unload(&mut self, now: Now, effects: &mut Effects) {
        self.move_to(State::Dead, now);
        self.join_timer = None;
        self.sync_deadline = None;
        for member in self.members.values_mut() {
            if let Some(ticket) = member.awaiting_join.take() {
                let reply = JoinReply::refused(member.id.clone(), ErrorCode::NOT_COORDINATOR);
                effects.joins.push((ticket, reply));
            }
            if let Some(ticket) = member.awaiting_sync.take() {
                effects.syncs.push((ticket, SyncReply::refused(ErrorCode::NOT_COORDINATOR)));
            }
        }
        self.awaiting_joins = 0;
    }
}
