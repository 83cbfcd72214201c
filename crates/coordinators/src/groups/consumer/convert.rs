//! Online conversion of a group between the classic and the consumer protocol, and the encoding of classic
//! subscriptions and assignments.
//!
//! Invariant: a conversion is one batch with the tombstones of the old type and the records of the new one.
//! Members keep their IDs and partitions. Tested in `crates/coordinators/src/groups/tests/conversion.rs`.
use super::TopicId;
use super::group::{ConsumerGroup, assignable, classic};
use super::record::{ConsumerRecord, Epoch, Profile, sort};
use crate::groups::classic::{CONSUMER_PROTOCOL_TYPE, Group, Member, Protocol};
use crate::groups::modern::{Change, CurrentAssignment, Draft, Refusal, Target, TargetEpoch, Unit, by_key};
use crate::groups::records::{GroupValue, MemberValue};
use crate::machine::Context;
use bytes::Bytes;
use controller::ClusterView;
use kafka_wire::ErrorCode;
use kafka_wire::messages::consumer_group_records::{ClassicMemberMetadata, ClassicProtocol, Tagged};
use kafka_wire::messages::consumer_protocol::ConsumerProtocolAssignmentTopicPartition as Assigned;
use kafka_wire::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use kafka_wire::{Decoder, Field, Message, Str, encode_prefixed};
use std::sync::Arc;

/// The strategies that ship with Kafka's clients. Their assignment user data only repeats the assignment.
const STOCK_STRATEGIES: [&str; 4] = ["range", "roundrobin", "sticky", "cooperative-sticky"];

/// Whether `group.consumer.migration.policy` allows `upgrade` or `downgrade`.
fn is_allowed(direction: &str, view: &ClusterView) -> bool {
    let policy = &view.broker_config.groups.consumer_migration_policy;
    policy.eq_ignore_ascii_case(direction) || policy.eq_ignore_ascii_case("bidirectional")
}

impl Draft<'_, ConsumerGroup> {
    /// Initializes a new consumer group from a non-empty classic group.
    pub(crate) fn upgrade(&mut self, group: &Group, view: &ClusterView) -> Result<(), Refusal> {
        let refusal = |why: &str| {
            let message =
                format!("Cannot upgrade classic group {} to consumer group because {why}.", group.id);
            Refusal::new(ErrorCode::GROUP_ID_NOT_FOUND, message)
        };
        if !is_allowed("upgrade", view) {
            return Err(refusal("group.consumer.migration.policy forbids it"));
        }
        if !group.uses_consumer_protocol() {
            return Err(refusal("its members do not use the consumer protocol"));
        }
        if group.members.len() > view.broker_config.groups.consumer_max_size.unsigned_abs() as usize {
            return Err(refusal("it has more members than group.consumer.max.size allows"));
        }
        let epoch = group.generation;
        for member in group.members.values() {
            let (profile, target) = inherit(member, group.protocol.as_deref(), view).map_err(refusal)?;
            let assigned = target.iter().map(|partition| (*partition, epoch)).collect();
            let holding =
                CurrentAssignment { epoch, previous_epoch: epoch, assigned, ..CurrentAssignment::default() };
            let id = Str::from(&*member.id);
            self.write(ConsumerRecord::Member(id.clone(), Some(Arc::new(profile))));
            self.write(Change::Target(id.clone(), Some(Arc::new(target))));
            self.write(Change::Holding(id, Some(Arc::new(holding))));
        }
        self.write(ConsumerRecord::Epoch(Some(Epoch { epoch, metadata_hash: self.topics_hash(view) })));
        self.write(Change::TargetEpoch(Some(TargetEpoch {
            assignment_epoch: epoch,
            assignment_timestamp: 0,
        })));
        Ok(())
    }

    /// If all members use the classic protocol, deletes the group and returns the record of the equivalent classic group.
    pub(crate) fn downgrade(&mut self, context: &Context<'_>) -> Option<GroupValue> {
        let size_max = context.view.broker_config.groups.max_size.unsigned_abs() as usize;
        let fits = self.index.classic_members == self.members.len() && self.members.len() <= size_max;
        if !fits || !is_allowed("downgrade", context.view) {
            return None;
        }
        let strategy = self.common_strategy()?;
        let member = |(id, profile): (&Str, &Arc<Profile>)| {
            self.to_classic_member(id, profile, strategy, context.view)
        };
        let mut members: Vec<MemberValue> = self.members.iter().map(member).collect::<Option<_>>()?;
        let leader = members.first().map(|member| member.member_id.clone());
        if !self.is_settled() {
            members.push(reason_to_rebalance());
        }
        let value = GroupValue {
            protocol_type: Arc::from(CONSUMER_PROTOCOL_TYPE),
            generation: self.assignments.epoch(),
            protocol: Some(Arc::from(strategy.as_str())),
            leader,
            state_since: context.now.wall,
            members,
        };
        self.write_all(self.tombstones());
        Some(value)
    }
}

/// A classic group's record cannot express a pending rebalance. A placeholder member whose session expires at once triggers one,
/// also on the next coordinator.
fn reason_to_rebalance() -> MemberValue {
    MemberValue {
        member_id: Arc::from("(the consumer protocol)"),
        instance_id: None,
        client_id: Arc::default(),
        client_host: Arc::default(),
        rebalance_timeout_ms: 1,
        session_timeout_ms: 1,
        subscription: encode_prefixed(&ConsumerProtocolSubscription::default(), 0).unwrap_or_default(),
        assignment: Bytes::new(),
    }
}

impl ConsumerGroup {
    /// The first of the first member's strategies that all classic members support.
    pub(super) fn common_strategy(&self) -> Option<&Str> {
        let own = &classic(self.members.values().next()?)?.supported_protocols;
        own.iter().map(|protocol| &protocol.name).find(|name| self.is_common(name))
    }

    /// Converts a classic member to the form in which a classic group stores it.
    fn to_classic_member(
        &self,
        id: &Str,
        profile: &Profile,
        strategy: &Str,
        view: &ClusterView,
    ) -> Option<MemberValue> {
        let classic = classic(profile)?;
        let protocol = classic.supported_protocols.iter().find(|protocol| protocol.name == *strategy)?;
        Some(MemberValue {
            member_id: Arc::from(id.as_str()),
            instance_id: profile.instance_id.as_deref().map(Arc::from),
            client_id: Arc::from(profile.client_id.as_str()),
            client_host: Arc::from(profile.client_host.as_str()),
            rebalance_timeout_ms: profile.rebalance_timeout_ms,
            session_timeout_ms: classic.session_timeout_ms,
            subscription: protocol.metadata.clone(),
            assignment: assignment_bytes(
                self.assignments.holding(id).assigned.keys(),
                &protocol.metadata,
                view,
            ),
        })
    }
}

/// Converts a member of a classic group, with its partitions, to a consumer group member, or returns why that is impossible.
fn inherit(
    member: &Member,
    strategy: Option<&str>,
    view: &ClusterView,
) -> Result<(Profile, Target<TopicId>), &'static str> {
    const MALFORMED: &str = "the embedded consumer protocol is malformed";
    // Before the first rebalance has ended, no strategy is chosen.
    let chosen = member.protocols.iter().find(|protocol| Some(&*protocol.name) == strategy);
    let protocol = chosen.or(member.protocols.first()).ok_or(MALFORMED)?;
    let subscription = read_subscription(&protocol.metadata).ok_or(MALFORMED)?;
    let partitions = if member.assignment.is_empty() {
        // During a rebalance, a cooperative member keeps the partitions that it owns.
        named_partitions(subscription.owned_partitions.iter().map(|it| (&it.topic, &it.partitions)), view)
    } else {
        let assignment: ConsumerProtocolAssignment = read(&member.assignment).ok_or(MALFORMED)?;
        if assignment.user_data.is_some_and(|data| !data.is_empty())
            && !STOCK_STRATEGIES.contains(&&*protocol.name)
        {
            return Err("an unsupported custom assignor is in use; switch to a built-in assignor first");
        }
        named_partitions(assignment.assigned_partitions.iter().map(|it| (&it.topic, &it.partitions)), view)
    };
    let profile = Profile {
        instance_id: member.instance_id.as_deref().map(Str::from),
        client_id: Str::from(&*member.client_id),
        client_host: Str::from(&*member.client_host),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        ..classic_profile(&subscription, member.session_timeout_ms, &member.protocols)
    };
    Ok((profile, partitions))
}

/// Builds a classic member's profile from its strategies. Their metadata has already been copied out of the request.
pub(super) fn classic_profile(
    subscription: &ConsumerProtocolSubscription,
    session_timeout_ms: i32,
    protocols: &[Protocol],
) -> Profile {
    let stored =
        |it: &Protocol| ClassicProtocol { name: Str::from(&*it.name), metadata: it.metadata.clone() };
    let classic = ClassicMemberMetadata {
        session_timeout_ms,
        supported_protocols: protocols.iter().map(stored).collect(),
    };
    let mut subscribed_topic_names = subscription.topics.clone();
    sort(&mut subscribed_topic_names);
    Profile {
        rack_id: subscription.rack_id.clone().filter(|rack| !rack.is_empty()),
        subscribed_topic_names,
        subscribed_topic_regex: Some(Str::default()),
        classic_member_metadata: Tagged(Some(classic)),
        ..Profile::default()
    }
}

pub(super) fn read_subscription(metadata: &Bytes) -> Option<ConsumerProtocolSubscription> {
    read(metadata)
}

/// Reads a message of classic consumers. Later versions only add to the end.
fn read<M: Message>(bytes: &Bytes) -> Option<M> {
    let mut decoder = Decoder::new(bytes.clone());
    let version = i16::read(&mut decoder, false).ok()?;
    M::decode(&mut decoder, version.min(M::VERSIONS.max)).ok()
}

/// The listed partitions that exist, given topic names.
pub(super) fn named_partitions<'a>(
    topics: impl Iterator<Item = (&'a Str, &'a Vec<i32>)>,
    view: &ClusterView,
) -> Target<TopicId> {
    let known = topics.filter_map(|(name, indexes)| Some((assignable(view, name)?, indexes)));
    let of = |(topic, indexes): (&controller::view::TopicView, &Vec<i32>)| {
        indexes
            .iter()
            .filter(|index| topic.partition(**index).is_some())
            .map(|index| (topic.id, *index))
            .collect::<Vec<_>>()
    };
    known.flat_map(of).collect()
}

/// Sorted partitions as SyncGroup carries them, in the version of the member's subscription.
pub(super) fn assignment_bytes<'a>(
    partitions: impl Iterator<Item = &'a Unit<TopicId>>,
    subscription: &[u8],
    view: &ClusterView,
) -> Bytes {
    let named =
        |(id, partitions)| Some(Assigned { topic: Str::from(&**view.topic_names.get(&id)?), partitions });
    let assignment = ConsumerProtocolAssignment {
        assigned_partitions: by_key(partitions).filter_map(named).collect(),
        user_data: None,
    };
    let version = subscription.first_chunk().map_or(0, |version| i16::from_be_bytes(*version));
    encode_prefixed(&assignment, version.clamp(0, ConsumerProtocolAssignment::VERSIONS.max))
        .expect("the version exists, and names of topics are short")
}
