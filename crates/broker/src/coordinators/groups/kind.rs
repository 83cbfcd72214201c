//! The kinds of groups, and what all of them answer in their own way.
use super::api::{CommitRequest, DescribedGroup, ListedGroup};
use super::classic::{Classic, Group, State, Then};
use super::entry::Entry;
use super::offsets::ExpiryBasis;
use crate::ErrorCode;
use crate::coordinators::effects::Effects;
use crate::coordinators::machine::{Context, Event, Now};
use std::sync::Arc;

/// The members of a group, by the protocol that they speak. A group that only has offsets is a classic one that nobody has joined.
#[derive(Debug)]
pub(crate) enum Kind {
    Classic(Classic),
}

impl Kind {
    /// That of a group that nobody has joined.
    pub(super) fn new(group_id: Arc<str>, now: Now) -> Kind {
        Kind::Classic(Classic::new(Group::new(group_id, now)))
    }

    pub(super) fn handle(&mut self, event: Event<Then>, context: &Context<'_>, effects: &mut Effects<Entry>) {
        match self {
            Kind::Classic(classic) => classic.handle(event, context, effects),
        }
    }

    /// When a session or a rebalance next runs out.
    pub(super) fn deadline(&self) -> Option<u64> {
        match self {
            Kind::Classic(classic) => classic.group.next_deadline(),
        }
    }

    /// Whether the sender may commit offsets. A member that does is alive.
    pub(super) fn admit_commit(&mut self, request: &CommitRequest, now: Now) -> Result<(), ErrorCode> {
        match self {
            Kind::Classic(Classic { group, .. }) => {
                group.validate_commit(
                    &request.member_id,
                    request.instance_id.as_deref(),
                    request.generation,
                )?;
                if matches!(group.state, State::Stable | State::PreparingRebalance) {
                    group.renew(now, &request.member_id);
                }
                Ok(())
            }
        }
    }

    /// Whether OffsetDelete may pass; topics that are subscribed to are judged one by one.
    pub(super) fn validate_offset_delete(&self) -> Result<(), ErrorCode> {
        match self {
            Kind::Classic(classic) => classic.group.validate_offset_delete(),
        }
    }

    /// Whether DeleteGroups may pass.
    pub(super) fn validate_delete(&self) -> Result<(), ErrorCode> {
        match self {
            Kind::Classic(classic) => classic.group.validate_delete(),
        }
    }

    /// Whether a member reads the topic, or may.
    pub(super) fn is_subscribed_to(&self, topic: &str) -> bool {
        match self {
            Kind::Classic(classic) => classic.group.is_subscribed_to(topic),
        }
    }

    /// Whether it has no members and expects none.
    pub(super) fn is_deserted(&self) -> bool {
        match self {
            Kind::Classic(Classic { group, .. }) => {
                group.state == State::Empty && group.pending_joins.is_empty()
            }
        }
    }

    /// From when on the retention of its offsets counts; none while its state forbids expiry.
    pub(super) fn expiry_basis(&self) -> Option<ExpiryBasis> {
        match self {
            Kind::Classic(Classic { group, .. }) => match group.state {
                // Nobody ever joined: the offsets are those of a client that assigns its partitions itself.
                _ if group.protocol_type.is_none() => Some(ExpiryBasis::Commit),
                State::Empty => Some(ExpiryBasis::EmptySince(group.state_since)),
                State::Stable if group.uses_consumer_protocol() && group.subscribed.is_some() => {
                    Some(ExpiryBasis::Commit)
                }
                _ => None,
            },
        }
    }

    /// The group as DescribeGroups shows it.
    pub(super) fn describe(&self) -> Result<DescribedGroup, ErrorCode> {
        match self {
            Kind::Classic(classic) => Ok(classic.group.describe()),
        }
    }

    /// The group as ListGroups shows it.
    pub(super) fn list(&self) -> ListedGroup {
        match self {
            Kind::Classic(classic) => classic.group.list(),
        }
    }
}
