//! Groups of the classic protocol, in which a member computes the assignment. `group` has the state,
//! `join`, `rebalance` and `timeouts` the transitions, and [`Classic`] runs them on a shard.
//!
//! Invariant: every pending response has exactly one sender in `parked`. Dropping it makes the client look up
//! the coordinator again.
mod group;
mod join;
mod member;
mod rebalance;
#[cfg(test)]
mod tests;
mod timeouts;

use super::api::{JoinReply, JoinRequest, SyncReply, SyncRequest};
use super::entry::Entry;
use super::records::GroupRecord;
use crate::effects::Effects;
use crate::machine::{Context, Event, Now};
use group::Limits;
use member::Ticket;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::oneshot;

pub(super) use group::{AfterCommit, CONSUMER_PROTOCOL_TYPE, Group, State};
pub(super) use member::Member;
pub use member::Protocol;

/// A classic group with the requests that wait for its rebalance.
#[derive(Debug)]
pub(crate) struct Classic {
    pub(super) group: Group,
    parked: HashMap<Ticket, Parked>,
    tickets: u64,
}

#[derive(Debug)]
enum Parked {
    Join(oneshot::Sender<JoinReply>),
    Sync(oneshot::Sender<SyncReply>),
}

impl Classic {
    pub(super) fn new(group: Group) -> Classic {
        Classic { group, parked: HashMap::new(), tickets: 0 }
    }

    /// JoinGroup; `fresh_id` is the id that a new member gets.
    pub(super) fn join(
        &mut self,
        request: JoinRequest,
        fresh_id: Arc<str>,
        context: &Context<'_>,
        effects: &mut Effects<Entry>,
    ) -> oneshot::Receiver<JoinReply> {
        let (sender, reply) = oneshot::channel();
        let ticket = self.park(Parked::Join(sender));
        self.step(context, effects, |group, now, limits, moves| {
            group.join(now, limits, request, fresh_id, ticket, moves);
        });
        reply
    }

    /// SyncGroup.
    pub(super) fn sync(
        &mut self,
        request: SyncRequest,
        context: &Context<'_>,
        effects: &mut Effects<Entry>,
    ) -> oneshot::Receiver<SyncReply> {
        let (sender, reply) = oneshot::channel();
        let ticket = self.park(Parked::Sync(sender));
        self.step(context, effects, |group, _, _, moves| group.sync(request, ticket, moves));
        reply
    }

    pub(super) fn handle(
        &mut self,
        event: Event<AfterCommit>,
        context: &Context<'_>,
        effects: &mut Effects<Entry>,
    ) {
        self.step(context, effects, |group, now, limits, moves| match event {
            Event::Loaded => group.loaded(now, limits, moves),
            Event::Due => group.tick(now, limits, moves),
            Event::Written(then, outcome) => group.written(now, limits, then, outcome, moves),
            Event::Unloaded => group.unload(now, moves),
        });
    }

    /// Runs one transition, sends the replies that are due and passes on the records to write.
    pub(super) fn step<T>(
        &mut self,
        context: &Context<'_>,
        effects: &mut Effects<Entry>,
        make: impl FnOnce(&mut Group, Now, &Limits, &mut group::Effects) -> T,
    ) -> T {
        let settings = &context.view.broker_config.groups;
        let limits = Limits {
            max_size: usize::try_from(settings.max_size).unwrap_or(usize::MAX),
            initial_delay_ms: settings.initial_rebalance_delay_ms,
        };
        let mut moves = group::Effects::default();
        let made = make(&mut self.group, context.now, &limits, &mut moves);
        debug_assert!(
            self.group.leader.as_ref().is_none_or(|leader| self.group.members.contains_key(leader)),
            "the leader of a group is not a member"
        );
        // Replies to disconnected clients are dropped.
        for (ticket, reply) in moves.joins {
            debug_assert!(
                matches!(self.parked.get(&ticket), Some(Parked::Join(_))),
                "a JoinGroup gets two responses"
            );
            if let Some(Parked::Join(sender)) = self.parked.remove(&ticket) {
                let _gone = sender.send(reply);
            }
        }
        for (ticket, reply) in moves.syncs {
            debug_assert!(
                matches!(self.parked.get(&ticket), Some(Parked::Sync(_))),
                "a SyncGroup gets two responses"
            );
            if let Some(Parked::Sync(sender)) = self.parked.remove(&ticket) {
                let _gone = sender.send(reply);
            }
        }
        for write in moves.writes {
            effects
                .notes
                .push(GroupRecord::Group { group_id: self.group.id.clone(), value: Some(write.value) });
            if !matches!(write.then, AfterCommit::Nothing) {
                effects.on_commit.push(write.then);
            }
        }
        made
    }

    fn park(&mut self, parked: Parked) -> Ticket {
        self.tickets += 1;
        self.parked.insert(Ticket(self.tickets), parked);
        Ticket(self.tickets)
    }
}
