//! Members of the classic protocol in a consumer group, while an application changes from one to the other. Their generation is their member
//! epoch, none of them leads, and each JoinGroup takes one step towards the target.
use super::TopicId;
use super::convert::{assignment_bytes, classic_profile, named_partitions, read_subscription};
use super::group::{ConsumerGroup, classic};
use super::record::Profile;
use crate::groups::api::{HeartbeatRequest, JoinReply, JoinRequest, LeavingMember, SyncReply, SyncRequest};
use crate::groups::classic::{CONSUMER_PROTOCOL_TYPE, Protocol};
use crate::groups::modern::{CurrentAssignment, Draft, Progress, Wait};
use crate::machine::Context;
use kafka_wire::ErrorCode;
use kafka_wire::Str;
use std::sync::Arc;

/// A classic member whose identity and generation have been validated.
struct Sender {
    id: Str,
    profile: Arc<Profile>,
    holding: Arc<CurrentAssignment<TopicId>>,
}

impl Draft<'_, ConsumerGroup> {
    /// JoinGroup; `fresh_id` is the id that a new member gets.
    pub(crate) fn join(
        &mut self,
        request: &JoinRequest,
        fresh_id: Arc<str>,
        context: &Context<'_>,
    ) -> Result<JoinReply, ErrorCode> {
        let policy = &context.view.broker_config.groups.consumer_migration_policy;
        let first = request.protocols.first().filter(|_| self.supports(request));
        let first = first.filter(|_| !policy.eq_ignore_ascii_case("disabled"));
        let (first, subscription) = first
            .and_then(|first| Some((first, read_subscription(&first.metadata)?)))
            .ok_or(ErrorCode::INCONSISTENT_GROUP_PROTOCOL)?;
        let is_new = request.member_id.is_empty();
        let member_id = if is_new { fresh_id } else { request.member_id.clone() };
        let id = Str::from(&*member_id);
        let instance = request.instance_id.as_deref();
        match instance.and_then(|instance| self.static_member(instance)).cloned() {
            Some(old) if is_new => self.succeed(&old, &id),
            _ if instance.is_some() && !is_new => drop(self.identify(&id, instance)?),
            _ => self.check_room(&id, context).map_err(|refusal| refusal.code)?,
        }
        if is_new && instance.is_none() && request.requires_known_member_id {
            return Ok(JoinReply::refused(member_id, ErrorCode::MEMBER_ID_REQUIRED));
        }

        let owned = subscription.owned_partitions.iter().map(|topic| (&topic.topic, &topic.partitions));
        let owned = named_partitions(owned, context.view);
        let rebalance_timeout_ms = request.rebalance_timeout_ms.unwrap_or(request.session_timeout_ms);
        let profile = Profile {
            instance_id: instance.map(Str::from),
            client_id: Str::from(&*request.client_id),
            client_host: Str::from(&*request.client_host),
            rebalance_timeout_ms,
            ..classic_profile(&subscription, request.session_timeout_ms, &request.protocols)
        };
        let has_changed = self.describe_member(&id, profile);
        self.advance((&request.group_id, &id), has_changed, Some(&owned), context);
        self.timers.set(&id, Wait::Heartbeat, Some(context.now.plus(request.session_timeout_ms)));
        self.timers.set(&id, Wait::Rebalance, None);
        self.timers.set(&id, Wait::Sync, Some(context.now.plus(rebalance_timeout_ms)));
        Ok(JoinReply {
            generation: self.assignments.holding(&id).epoch,
            protocol_type: Some(Arc::from(CONSUMER_PROTOCOL_TYPE)),
            protocol_name: Some(self.strategy_for(&first.name, &request.protocols)),
            ..JoinReply::refused(member_id, ErrorCode::NONE)
        })
    }

    /// LeaveGroup, by which an administrator also removes members of the consumer protocol.
    pub(crate) fn handle_leave(
        &mut self,
        leaving_members: Vec<LeavingMember>,
        context: &Context<'_>,
    ) -> Vec<(LeavingMember, ErrorCode)> {
        let before = self.members.len();
        let mut results = Vec::with_capacity(leaving_members.len());
        for leaver in leaving_members {
            let found = match leaver.instance_id.as_deref() {
                Some(instance) if leaver.member_id.is_empty() => {
                    self.static_member(instance).cloned().ok_or(ErrorCode::UNKNOWN_MEMBER_ID)
                }
                instance => self.identify(&leaver.member_id, instance).map(|(id, _)| id),
            };
            results.push((leaver, found.map(|id| self.remove(&id)).err().unwrap_or(ErrorCode::NONE)));
        }
        if self.members.len() < before {
            self.raise_epoch(context);
        }
        results
    }
}

impl ConsumerGroup {
    /// Whether a member that joins has a strategy in common with the other classic ones, so that they could be a classic group again.
    fn supports(&self, request: &JoinRequest) -> bool {
        &*request.protocol_type == CONSUMER_PROTOCOL_TYPE
            && request.protocols.iter().any(|it| self.is_common(&it.name))
    }

    pub(super) fn is_common(&self, strategy: &str) -> bool {
        self.index.strategies.of(strategy) == self.index.classic_members
    }

    /// The strategy returned to a member: its first, unless this join converts the group to a classic one.
    fn strategy_for(&self, first: &Arc<str>, protocols: &[Protocol]) -> Arc<str> {
        let common = self.common_strategy().filter(|_| self.index.classic_members == self.members.len());
        let own =
            protocols.iter().map(|it| &it.name).find(|name| common.is_some_and(|common| common == &***name));
        own.unwrap_or(first).clone()
    }

    fn sender(&self, id: &str, instance: Option<&str>, generation: i32) -> Result<Sender, ErrorCode> {
        let (id, profile) = self.identify(id, instance)?;
        classic(&profile).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        let holding = self.assignments.holding(&id);
        if holding.epoch == generation {
            Ok(Sender { id, profile, holding })
        } else {
            Err(ErrorCode::ILLEGAL_GENERATION)
        }
    }

    /// Makes a member rejoin, and waits for it at most its rebalance timeout.
    fn request_rejoin(&mut self, sender: &Sender, context: &Context<'_>) -> ErrorCode {
        self.timers.ensure(
            &sender.id,
            Wait::Rebalance,
            context.now.plus(sender.profile.rebalance_timeout_ms),
        );
        ErrorCode::REBALANCE_IN_PROGRESS
    }

    pub(crate) fn sync(
        &mut self,
        request: &SyncRequest,
        context: &Context<'_>,
    ) -> Result<SyncReply, ErrorCode> {
        let sender = self.sender(&request.member_id, request.instance_id.as_deref(), request.generation)?;
        let Sender { id, profile, holding } = &sender;
        let mut protocols = classic(profile).into_iter().flat_map(|classic| &classic.supported_protocols);
        let protocol = protocols
            .find(|protocol| request.protocol_name.as_deref().is_none_or(|name| protocol.name == name))
            .filter(|_| request.protocol_type.as_deref().is_none_or(|kind| kind == CONSUMER_PROTOCOL_TYPE))
            .ok_or(ErrorCode::INCONSISTENT_GROUP_PROTOCOL)?;
        // A member that must revoke partitions has to do that first.
        if self.assignments.epoch() > holding.epoch && holding.progress != Progress::Unrevoked {
            return Err(self.request_rejoin(&sender, context));
        }
        self.timers.set(id, Wait::Sync, None);
        self.timers.set(
            id,
            Wait::Heartbeat,
            Some(ConsumerGroup::session_end(&request.group_id, profile, context)),
        );
        Ok(SyncReply {
            error: ErrorCode::NONE,
            protocol_type: request.protocol_type.clone(),
            protocol_name: request.protocol_name.clone(),
            assignment: assignment_bytes(holding.assigned.keys(), &protocol.metadata, context.view),
        })
    }

    pub(crate) fn classic_heartbeat(
        &mut self,
        request: &HeartbeatRequest,
        context: &Context<'_>,
    ) -> Result<(), ErrorCode> {
        let sender = self.sender(&request.member_id, request.instance_id.as_deref(), request.generation)?;
        let Sender { id, profile, holding } = &sender;
        self.timers.set(
            id,
            Wait::Heartbeat,
            Some(ConsumerGroup::session_end(&request.group_id, profile, context)),
        );
        let has_a_step_to_take = match holding.progress {
            Progress::Stable => false,
            Progress::Unrevoked => true,
            Progress::Unreleased => {
                self.assignments.target(id).iter().all(|partition| self.is_free(partition, id))
            }
        };
        // Without members of the consumer protocol, only a join triggers the computation of the next target.
        let is_behind =
            holding.epoch < self.assignments.epoch() || self.awaits_target(&request.group_id, context);
        if has_a_step_to_take || is_behind { Err(self.request_rejoin(&sender, context)) } else { Ok(()) }
    }
}
