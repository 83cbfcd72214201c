//! JoinGroup of a classic group: new, returning and static members.
use super::group::{
    AfterCommit, Effects, Group, Limits, NEW_MEMBER_TIMEOUT_MS, PENDING_MEMBERS_MAX, State, StaticRejoin,
    Write,
};
use super::member::{Member, Protocol, Ticket};
use crate::groups::api::{JoinReply, JoinRequest, SyncReply};
use crate::machine::Now;
use bytes::Bytes;
use kafka_wire::ErrorCode;
use std::sync::Arc;

impl Group {
    /// JoinGroup. `fresh_id` is the id that a new member gets.
    pub(crate) fn join(
        &mut self,
        now: Now,
        limits: &Limits,
        request: JoinRequest,
        fresh_id: Arc<str>,
        ticket: Ticket,
        effects: &mut Effects,
    ) {
        let empty: Arc<str> = Arc::from("");
        if let Some(reason) = &request.reason {
            tracing::debug!(group = &*self.id, member = &*request.member_id, reason, "a member is joining");
        }
        if !self.has_room_for(&request.member_id, limits) {
            self.remove(&request.member_id, effects);
            effects.joins.push((ticket, JoinReply::refused(empty, ErrorCode::GROUP_MAX_SIZE_REACHED)));
        } else if request.member_id.is_empty() {
            self.join_new(now, limits, request, fresh_id, ticket, effects);
        } else {
            self.join_known(now, limits, request, ticket, effects);
        }
    }

    /// A join without a member id.
    fn join_new(
        &mut self,
        now: Now,
        limits: &Limits,
        request: JoinRequest,
        fresh_id: Arc<str>,
        ticket: Ticket,
        effects: &mut Effects,
    ) {
        let mut refuse = |id: Arc<str>, error| effects.joins.push((ticket, JoinReply::refused(id, error)));
        if self.state == State::Dead {
            return refuse(Arc::from(""), ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        if !self.supports(&request.protocol_type, &request.protocols) {
            return refuse(Arc::from(""), ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
        }
        match request.instance_id.as_ref().map(|instance| (instance, self.static_members.get(instance))) {
            Some((_, Some(old_id))) => {
                let old_id = old_id.clone();
                self.replace_static(now, limits, request, old_id, fresh_id, ticket, effects);
            }
            None if request.requires_known_member_id => {
                if self.pending_joins.len() >= PENDING_MEMBERS_MAX {
                    return refuse(Arc::from(""), ErrorCode::GROUP_MAX_SIZE_REACHED);
                }
                self.pending_joins.insert(fresh_id.clone(), now.plus(request.session_timeout_ms));
                refuse(fresh_id, ErrorCode::MEMBER_ID_REQUIRED);
            }
            _ => self.add_and_rebalance(now, limits, request, fresh_id, ticket, effects),
        }
    }

    /// A join with a member id.
    fn join_known(
        &mut self,
        now: Now,
        limits: &Limits,
        request: JoinRequest,
        ticket: Ticket,
        effects: &mut Effects,
    ) {
        let id = request.member_id.clone();
        let error = if self.state == State::Dead {
            Some(ErrorCode::COORDINATOR_NOT_AVAILABLE)
        } else if !self.supports(&request.protocol_type, &request.protocols) {
            Some(ErrorCode::INCONSISTENT_GROUP_PROTOCOL)
        } else if self.pending_joins.contains_key(&id) {
            if request.instance_id.is_none() {
                return self.add_and_rebalance(now, limits, request, id, ticket, effects);
            }
            // Ids are given out in advance to dynamic members only.
            Some(ErrorCode::UNKNOWN_MEMBER_ID)
        } else {
            self.validate_member(&id, request.instance_id.as_deref()).err()
        };
        if let Some(error) = error {
            effects.joins.push((ticket, JoinReply::refused(id, error)));
            return;
        }
        let unchanged = self.members.get(&id).is_some_and(|member| member.protocols == request.protocols);
        match self.state {
            State::CompletingRebalance if unchanged => {
                let reply = self.current_join_reply(&id);
                effects.joins.push((ticket, reply));
            }
            State::Stable if unchanged && !self.is_leader(&id) => {
                let reply = self.current_join_reply(&id);
                effects.joins.push((ticket, reply));
            }
            State::PreparingRebalance | State::CompletingRebalance | State::Stable => {
                self.update_member(&id, &request, Some(ticket), effects);
                self.rebalance_or_complete(now, limits, effects);
            }
            State::Empty | State::Dead => {
                effects.joins.push((ticket, JoinReply::refused(id, ErrorCode::UNKNOWN_MEMBER_ID)));
            }
        }
    }

    fn add_and_rebalance(
        &mut self,
        now: Now,
        limits: &Limits,
        request: JoinRequest,
        id: Arc<str>,
        ticket: Ticket,
        effects: &mut Effects,
    ) {
        if self.state == State::PreparingRebalance && self.previous == State::Empty {
            self.newcomer = true;
        }
        if self.members.is_empty() {
            self.protocol_type = Some(request.protocol_type.clone());
        }
        self.insert(Member {
            id,
            rebalance_timeout_ms: rebalance_timeout_ms(&request),
            instance_id: request.instance_id,
            client_id: request.client_id,
            client_host: request.client_host,
            session_timeout_ms: request.session_timeout_ms,
            protocols: request.protocols,
            assignment: Bytes::new(),
            awaiting_join: Some(ticket),
            awaiting_sync: None,
            is_new: true,
            expires_at: Some(now.monotonic + NEW_MEMBER_TIMEOUT_MS),
        });
        self.rebalance_or_complete(now, limits, effects);
    }

    fn update_member(
        &mut self,
        id: &Arc<str>,
        request: &JoinRequest,
        ticket: Option<Ticket>,
        effects: &mut Effects,
    ) {
        self.set_member(
            id,
            request.protocols.clone(),
            rebalance_timeout_ms(request),
            request.session_timeout_ms,
            effects,
        );
        self.park_join(id, ticket, effects);
    }

    /// Updates a member's protocols and timeouts without responding to its JoinGroup.
    fn set_member(
        &mut self,
        id: &Arc<str>,
        protocols: Vec<Protocol>,
        rebalance_timeout_ms: i32,
        session_timeout_ms: i32,
        effects: &mut Effects,
    ) {
        let Some(member) = self.members.get_mut(id) else { return };
        member.rebalance_timeout_ms = rebalance_timeout_ms;
        member.session_timeout_ms = session_timeout_ms;
        if let Some(ticket) = member.awaiting_sync.take() {
            // A member that joins again has given up on its SyncGroup.
            effects.syncs.push((ticket, SyncReply::refused(ErrorCode::REBALANCE_IN_PROGRESS)));
        }
        let old = std::mem::replace(&mut member.protocols, protocols.clone());
        self.count_support(&old, false);
        self.count_support(&protocols, true);
    }

    /// Replaces a static member with its new incarnation. Requests parked under the old id fail with `FENCED_INSTANCE_ID`.
    fn exchange_static(
        &mut self,
        instance_id: &Arc<str>,
        old_id: &Arc<str>,
        new_id: &Arc<str>,
        effects: &mut Effects,
    ) {
        let Some(mut member) = self.members.remove(old_id) else { return };
        if let Some(ticket) = member.awaiting_join.take() {
            self.awaiting_joins -= 1;
            effects.joins.push((ticket, JoinReply::refused(old_id.clone(), ErrorCode::FENCED_INSTANCE_ID)));
        }
        if let Some(ticket) = member.awaiting_sync.take() {
            effects.syncs.push((ticket, SyncReply::refused(ErrorCode::FENCED_INSTANCE_ID)));
        }
        member.id = new_id.clone();
        member.is_new = false;
        if self.is_leader(old_id) {
            self.leader = Some(new_id.clone());
        }
        if self.pending_syncs.remove(old_id) {
            self.pending_syncs.insert(new_id.clone());
        }
        self.static_members.insert(instance_id.clone(), new_id.clone());
        self.members.insert(new_id.clone(), member);
    }

    /// Handles a static member that rejoins without its member id. No rebalance is needed if the selected strategy stays the
    /// same.
    #[expect(clippy::too_many_arguments, reason = "a move's context and the two identities")]
    fn replace_static(
        &mut self,
        now: Now,
        limits: &Limits,
        request: JoinRequest,
        old_id: Arc<str>,
        new_id: Arc<str>,
        ticket: Ticket,
        effects: &mut Effects,
    ) {
        let Some(instance_id) = request.instance_id.clone() else { return };
        let old_leader = self.leader.clone();
        self.exchange_static(&instance_id, &old_id, &new_id, effects);
        self.renew(now, &new_id);
        let Some(member) = self.members.get(&new_id) else { return };
        let rejoin = StaticRejoin {
            instance_id,
            old_id,
            new_id: new_id.clone(),
            old_protocols: member.protocols.clone(),
            old_rebalance_timeout_ms: member.rebalance_timeout_ms,
            old_session_timeout_ms: member.session_timeout_ms,
            old_leader,
            supports_skip_assignment: request.supports_skip_assignment,
            generation: self.generation,
        };
        self.update_member(&new_id, &request, Some(ticket), effects);
        match self.state {
            State::Stable if self.protocol == self.select_protocol() => effects.writes.push(Write {
                value: self.to_value(None),
                then: AfterCommit::StaticRejoin(Box::new(rejoin)),
            }),
            State::Stable => self.rebalance_or_complete(now, limits, effects),
            State::CompletingRebalance => self.prepare(now, limits, effects),
            State::PreparingRebalance | State::Empty | State::Dead => {
                self.complete_if_all_joined(now, effects)
            }
        }
    }

    pub(super) fn static_rejoined(
        &mut self,
        now: Now,
        rejoin: StaticRejoin,
        outcome: Result<(), ErrorCode>,
        effects: &mut Effects,
    ) {
        let StaticRejoin { instance_id, old_id, new_id, old_protocols, .. } = rejoin;
        // Once a rebalance has given the client its new id, restoring the old id would fence it, which is fatal.
        if !self.members.contains_key(&new_id) || rejoin.generation != self.generation {
            return;
        }
        let current = matches!(self.state, State::Stable | State::CompletingRebalance);
        let leads = self.is_leader(&new_id);
        let mut reply = JoinReply {
            leader: rejoin.old_leader.unwrap_or_default(),
            members: Vec::new(),
            ..self.current_join_reply(&new_id)
        };
        match outcome {
            Ok(()) => {
                if rejoin.supports_skip_assignment {
                    // The leader keeps the assignment that is in force, but learns the members in order to watch them.
                    reply.leader = self.leader.clone().unwrap_or_default();
                    reply.skip_assignment = leads;
                    reply.members = if leads && current { self.joined_members() } else { Vec::new() };
                }
                self.respond_to_join(&new_id, reply, effects);
            }
            Err(error) => {
                let reply = JoinReply { error, member_id: Arc::from(""), ..reply };
                self.respond_to_join(&new_id, reply, effects);
                self.set_member(
                    &new_id,
                    old_protocols,
                    rejoin.old_rebalance_timeout_ms,
                    rejoin.old_session_timeout_ms,
                    effects,
                );
                self.exchange_static(&instance_id, &new_id, &old_id, effects);
                self.renew(now, &old_id);
            }
        }
    }
}

/// The rebalance timeout of a request. v0 has none and uses the session timeout.
fn rebalance_timeout_ms(request: &JoinRequest) -> i32 {
    request.rebalance_timeout_ms.unwrap_or(request.session_timeout_ms).max(0)
}
