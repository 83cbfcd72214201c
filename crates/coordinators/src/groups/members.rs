//! Dispatches requests of the classic protocol to a classic group or a consumer group.
use super::api::{HeartbeatRequest, JoinReply, JoinRequest, LeavingMember, SyncReply, SyncRequest};
use super::entry::Entry;
use super::heartbeats::record_consumers;
use super::kind::Kind;
use super::modern::Draft;
use super::records::GroupRecord;
use crate::effects::Effects;
use crate::machine::{Context, Machine};
use kafka_wire::ErrorCode;
use std::sync::Arc;
use tokio::sync::oneshot;

/// How the response to a JoinGroup or SyncGroup is delivered.
#[derive(Debug)]
pub(super) enum Reply<T> {
    /// A classic group sends it when its rebalance reaches that point.
    Parked(oneshot::Receiver<T>),
    /// This response is sent once the group's records are committed.
    Decided(T),
}

impl Entry {
    /// Ends a consumer or streams group without members, so that a classic member can join under its id.
    pub(super) fn delete_for_classic_join(&self, effects: &mut Effects<Entry>) {
        if matches!(self.kind, Kind::Consumer(_) | Kind::Streams(_)) && self.kind.is_vacant() {
            self.record_end(effects);
        }
    }

    /// JoinGroup; `fresh_id` is the id that a new member gets.
    pub(super) fn join(
        &mut self,
        request: JoinRequest,
        fresh_id: Arc<str>,
        context: &Context<'_>,
        effects: &mut Effects<Entry>,
    ) -> Result<Reply<JoinReply>, ErrorCode> {
        let is_fresh = self.is_vacant();
        if is_fresh && !request.member_id.is_empty() {
            return Err(ErrorCode::UNKNOWN_MEMBER_ID);
        }
        match &mut self.kind {
            Kind::Classic(classic) => {
                self.is_created = true;
                let reply = classic.join(request, fresh_id, context, effects);
                if is_fresh && effects.notes.is_empty() {
                    // The group is recorded from its first member on, so that it is listed after a restart.
                    let value = Some(classic.group.to_empty_value());
                    effects.notes.push(GroupRecord::Group { group_id: self.id.clone(), value });
                }
                Ok(Reply::Parked(reply))
            }
            Kind::Consumer(group) if group.is_empty() => Err(ErrorCode::UNKNOWN_MEMBER_ID),
            Kind::Consumer(group) => {
                let mut draft = Draft::of(&mut **group);
                let reply = draft.join(&request, fresh_id, context)?;
                record_consumers(&self.id, draft, context, effects);
                Ok(Reply::Decided(reply))
            }
            _ => Err(ErrorCode::INCONSISTENT_GROUP_PROTOCOL),
        }
    }

    /// SyncGroup.
    pub(super) fn sync(
        &mut self,
        request: SyncRequest,
        context: &Context<'_>,
        effects: &mut Effects<Entry>,
    ) -> Result<Reply<SyncReply>, ErrorCode> {
        self.check_exists(ErrorCode::UNKNOWN_MEMBER_ID)?;
        match &mut self.kind {
            Kind::Classic(classic) => Ok(Reply::Parked(classic.sync(request, context, effects))),
            Kind::Consumer(group) => group.sync(&request, context).map(Reply::Decided),
            _ => Err(ErrorCode::UNKNOWN_MEMBER_ID),
        }
    }

    pub(super) fn heartbeat(&mut self, request: &HeartbeatRequest, context: &Context<'_>) -> ErrorCode {
        match &mut self.kind {
            Kind::Classic(classic) => classic.group.heartbeat(context.now, request),
            Kind::Consumer(group) => {
                group.classic_heartbeat(request, context).err().unwrap_or(ErrorCode::NONE)
            }
            _ => ErrorCode::UNKNOWN_MEMBER_ID,
        }
    }

    /// LeaveGroup of one or more members.
    pub(super) fn leave(
        &mut self,
        leaving_members: Vec<LeavingMember>,
        context: &Context<'_>,
        effects: &mut Effects<Entry>,
    ) -> Result<Vec<(LeavingMember, ErrorCode)>, ErrorCode> {
        match &mut self.kind {
            Kind::Classic(classic) => Ok(classic.step(context, effects, |group, now, limits, moves| {
                group.leave(now, limits, leaving_members, moves)
            })),
            Kind::Consumer(group) => {
                let mut draft = Draft::of(&mut **group);
                let results = draft.handle_leave(leaving_members, context);
                record_consumers(&self.id, draft, context, effects);
                Ok(results)
            }
            _ => Err(ErrorCode::UNKNOWN_MEMBER_ID),
        }
    }
}
