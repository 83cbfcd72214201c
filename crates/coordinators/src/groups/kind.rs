//! The group types and their common operations.
use super::api::{CommitRequest, DescribedGroup, ListedGroup};
use super::classic::{AfterCommit, CONSUMER_PROTOCOL_TYPE, Classic, Group, State};
use super::consumer::{ConsumerGroup, ConsumerRecord};
use super::entry::Entry;
use super::heartbeats::record_consumers;
use super::modern::{Draft, Recorded, SourceIds};
use super::offsets::ExpiryBasis;
use super::records::GroupRecord;
use super::share::ShareGroup;
use super::streams::{StreamsGroup, StreamsRecord};
use crate::effects::Effects;
use crate::machine::{Context, Event, Now};
use controller::ClusterView;
use kafka_wire::ErrorCode;
use std::sync::Arc;

/// The members of a group, by group protocol. A group that only has offsets is an empty classic group.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "every entry begins as a classic group")]
pub(crate) enum Kind {
    Classic(Classic),
    Share(Box<ShareGroup>),
    Consumer(Box<ConsumerGroup>),
    Streams(Box<StreamsGroup>),
}

impl Kind {
    /// The kind of a group that has never had members.
    pub(super) fn new(group_id: Arc<str>, now: Now) -> Kind {
        Kind::Classic(Classic::new(Group::new(group_id, now)))
    }

    pub(super) fn handle(
        &mut self,
        id: &Arc<str>,
        event: Event<AfterCommit>,
        context: &Context<'_>,
        effects: &mut Effects<Entry>,
    ) {
        match (self, event) {
            (Kind::Share(group), event) => group.handle(&event, context, effects),
            (Kind::Classic(classic), event) => classic.handle(event, context, effects),
            (Kind::Consumer(group), event @ (Event::Loaded | Event::Due)) => {
                let mut draft = Draft::of(&mut **group);
                if matches!(event, Event::Loaded) {
                    draft.remove_lost_members(context);
                }
                draft.tick(id, context);
                record_consumers(id, draft, context, effects);
            }
            (Kind::Streams(group), event @ (Event::Loaded | Event::Due)) => {
                let mut draft = Draft::of(&mut **group);
                if matches!(event, Event::Loaded) {
                    draft.loaded();
                    draft.remove_lost_members();
                }
                draft.tick(id, context);
                effects.records.extend(
                    draft.finish().into_iter().map(|record| GroupRecord::Streams(id.clone(), record)),
                );
            }
            (Kind::Consumer(_) | Kind::Streams(_), Event::Written(..) | Event::Unloaded) => {}
        }
    }

    /// Applies a consumer group record. A value makes this a consumer group; a tombstone may be all that compaction has left of
    /// an earlier group.
    pub(super) fn apply_consumer(&mut self, record: ConsumerRecord) {
        if !matches!(self, Kind::Consumer(_)) && !record.is_tombstone() {
            *self = Kind::Consumer(Box::default());
        }
        if let Kind::Consumer(group) = self {
            group.apply(record);
        }
    }

    /// The same for a streams group.
    pub(super) fn apply_streams(&mut self, record: StreamsRecord) {
        if !matches!(self, Kind::Streams(_)) && !record.is_tombstone() {
            *self = Kind::Streams(Box::default());
        }
        if let Kind::Streams(group) = self {
            group.apply(record);
        }
    }

    /// The tombstones of the members' records.
    pub(super) fn tombstones(&self, id: &Arc<str>) -> Vec<GroupRecord> {
        match self {
            Kind::Share(group) => group.tombstones(),
            Kind::Classic(_) => vec![GroupRecord::Group { group_id: id.clone(), value: None }],
            Kind::Consumer(group) => {
                group.tombstones().into_iter().map(|it| GroupRecord::Consumer(id.clone(), it)).collect()
            }
            Kind::Streams(group) => {
                group.tombstones().into_iter().map(|it| GroupRecord::Streams(id.clone(), it)).collect()
            }
        }
    }

    /// The records that let the members of a group that a cluster link has copied continue with this cluster's topic IDs.
    pub(super) fn translate_topic_ids(
        &self,
        id: &Arc<str>,
        ids: &SourceIds,
        view: &ClusterView,
    ) -> Vec<GroupRecord> {
        match self {
            // A classic group uses topic names, and a link forwards no members of share groups.
            Kind::Classic(_) | Kind::Share(_) => Vec::new(),
            Kind::Consumer(group) => {
                let records = group.translate_topic_ids(ids, view).into_iter();
                records.map(|it| GroupRecord::Consumer(id.clone(), it)).collect()
            }
            Kind::Streams(group) => {
                let records = group.translate_topic_ids(ids, view).into_iter();
                records.map(|it| GroupRecord::Streams(id.clone(), it)).collect()
            }
        }
    }

    /// The next session or rebalance deadline.
    pub(super) fn deadline(&self) -> Option<u64> {
        match self {
            Kind::Share(group) => group.deadline(),
            Kind::Classic(classic) => classic.group.next_deadline(),
            Kind::Consumer(group) => group.deadline(),
            Kind::Streams(group) => group.deadline(),
        }
    }

    /// Validates the sender of an offset commit. A commit also renews the member's session.
    pub(super) fn admit_commit(
        &mut self,
        request: &CommitRequest,
        context: &Context<'_>,
    ) -> Result<(), ErrorCode> {
        let member = (&*request.member_id, request.generation);
        let partitions = request.offsets.iter().map(|one| (&*one.topic, one.partition));
        match self {
            Kind::Share(_) => Err(ErrorCode::GROUP_ID_NOT_FOUND),
            Kind::Consumer(group) => group.check_commit(member, partitions, context.view),
            Kind::Streams(group) => group.check_commit(member, partitions),
            Kind::Classic(Classic { group, .. }) => {
                group.validate_commit(
                    &request.member_id,
                    request.instance_id.as_deref(),
                    request.generation,
                )?;
                if matches!(group.state, State::Stable | State::PreparingRebalance) {
                    group.renew(context.now, &request.member_id);
                }
                Ok(())
            }
        }
    }

    /// Whether this is a member that has an epoch of its own, and no generation.
    pub(super) fn has_modern_member(&self, id: &str) -> bool {
        match self {
            Kind::Consumer(group) => group.has_modern_member(id),
            Kind::Streams(group) => group.has_member(id),
            _ => false,
        }
    }

    /// Validates the member id and epoch of an OffsetFetch.
    pub(super) fn admit_fetch(&self, member_id: &str, epoch: i32) -> Result<(), ErrorCode> {
        match self {
            Kind::Share(_) => Err(ErrorCode::GROUP_ID_NOT_FOUND),
            Kind::Consumer(group) => group.check_fetch(member_id, epoch),
            Kind::Streams(group) => group.check_fetch(member_id, epoch),
            _ => Ok(()),
        }
    }

    /// Validates an OffsetDelete. Subscribed topics are checked separately.
    pub(super) fn validate_offset_delete(&self) -> Result<(), ErrorCode> {
        match self {
            Kind::Share(_) => Err(ErrorCode::GROUP_ID_NOT_FOUND),
            Kind::Classic(classic) => classic.group.validate_offset_delete(),
            Kind::Consumer(_) | Kind::Streams(_) => Ok(()),
        }
    }

    /// Validates a DeleteGroups.
    pub(super) fn validate_delete(&self) -> Result<(), ErrorCode> {
        match self {
            Kind::Share(group) => group.validate_delete(),
            Kind::Classic(classic) => classic.group.validate_delete(),
            Kind::Consumer(_) | Kind::Streams(_) => {
                self.is_vacant().then_some(()).ok_or(ErrorCode::NON_EMPTY_GROUP)
            }
        }
    }

    /// Whether a member reads the topic, or may.
    pub(super) fn is_subscribed_to(&self, topic: &str) -> bool {
        match self {
            Kind::Share(_) => false,
            Kind::Classic(classic) => classic.group.is_subscribed_to(topic),
            Kind::Consumer(group) => group.is_subscribed_to(topic),
            Kind::Streams(group) => group.is_subscribed_to(topic),
        }
    }

    /// Whether it has no members and expects none.
    pub(super) fn is_vacant(&self) -> bool {
        match self {
            // A share group never expires and is never replaced, because its state records which records are still unprocessed.
            Kind::Share(_) => false,
            Kind::Classic(Classic { group, .. }) => {
                group.state == State::Empty && group.pending_joins.is_empty()
            }
            Kind::Consumer(group) => group.is_empty(),
            Kind::Streams(group) => group.is_empty(),
        }
    }

    /// When the retention period of its offsets starts; none while its state forbids expiry.
    pub(super) fn expiry_basis(&self) -> Option<ExpiryBasis> {
        match self {
            Kind::Share(_) => None,
            Kind::Classic(Classic { group, .. }) => match group.state {
                // The group never had members: the offsets belong to a client that assigns its partitions itself.
                _ if group.protocol_type.is_none() => Some(ExpiryBasis::Commit),
                State::Empty => Some(ExpiryBasis::EmptySince(group.state_since)),
                State::Stable if group.uses_consumer_protocol() && group.subscribed.is_some() => {
                    Some(ExpiryBasis::Commit)
                }
                _ => None,
            },
            Kind::Consumer(_) | Kind::Streams(_) => Some(ExpiryBasis::Commit),
        }
    }

    /// The group as DescribeGroups shows it.
    pub(super) fn describe(&self) -> Result<DescribedGroup, ErrorCode> {
        match self {
            Kind::Share(_) => Err(ErrorCode::GROUP_ID_NOT_FOUND),
            Kind::Classic(classic) => Ok(classic.group.describe()),
            Kind::Consumer(_) | Kind::Streams(_) => Err(ErrorCode::GROUP_ID_NOT_FOUND),
        }
    }

    /// The group as ListGroups shows it.
    pub(super) fn list(&self, id: &Arc<str>) -> ListedGroup {
        let listed = |protocol_type: &str, group_type, state| ListedGroup {
            group_id: id.clone(),
            protocol_type: Arc::from(protocol_type),
            state,
            group_type,
        };
        match self {
            Kind::Share(group) => group.list(),
            Kind::Classic(classic) => classic.group.list(),
            Kind::Consumer(group) => listed(CONSUMER_PROTOCOL_TYPE, "consumer", group.state()),
            Kind::Streams(group) => listed("streams", "streams", group.state()),
        }
    }
}
