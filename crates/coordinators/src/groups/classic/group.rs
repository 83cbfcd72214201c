//! The members and state of a classic group, and request validation. The transitions are in `join`, `rebalance` and
//! `timeouts`.
//!
//! The group is a pure state machine: it takes the time as an argument and returns responses and writes as
//! [`Effects`]. It follows Kafka's ClassicGroup and GroupMetadataManager.
//!
//! ```text
//!            join                all joined, or time is up            leader's assignment stored
//!   Empty ---------> PreparingRebalance ---------> CompletingRebalance ---------> Stable
//!     ^                |   ^      ^                        |                        |
//!     +----------------+   |      +------------------------+                        |
//!        no members        +--------------------------------------------------------+
//!                             a member joins, leaves, dies or changes its protocols
//! ```
//!
//! Invariants: `awaiting_joins` counts the members with a pending JoinGroup. At least one assignment strategy
//! is supported by all members. The leader, if any, is a member.
use super::member::{Member, Protocol, Ticket};
use crate::groups::api::{DescribedGroup, DescribedMember, JoinReply, JoinedMember, ListedGroup, SyncReply};
use crate::groups::records::{GroupValue, MemberValue};
use crate::machine::Now;
use bytes::Bytes;
use kafka_wire::ErrorCode;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// The protocol type of Kafka's own consumers, whose metadata the coordinator can read.
pub(crate) const CONSUMER_PROTOCOL_TYPE: &str = "consumer";

/// How long a new member may wait for its first rebalance to complete, in milliseconds.
pub(crate) const NEW_MEMBER_TIMEOUT_MS: u64 = 5 * 60 * 1000;

/// The minimum wait for any member to rejoin after the rebalance timeout, in milliseconds. A client may request a timeout of
/// zero.
pub(crate) const REJOIN_WAIT_MS_MIN: i32 = 1_000;

/// The maximum number of pending members per group: those that were given an id and have not yet joined with it.
pub(crate) const PENDING_MEMBERS_MAX: usize = 10_000;

/// The configured limits of groups.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// `group.max.size`.
    pub(crate) max_size: usize,
    /// `group.initial.rebalance.delay.ms`.
    pub(crate) initial_delay_ms: i32,
}

/// Where the group is in a rebalance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// No members; committed offsets may be left.
    Empty,
    /// Waiting for all members to join again.
    PreparingRebalance,
    /// Waiting for the leader's assignment.
    CompletingRebalance,
    /// Every member has its assignment.
    Stable,
    /// This node does not coordinate the group any more.
    Dead,
}

impl State {
    fn may_precede(self, next: State) -> bool {
        match next {
            State::PreparingRebalance => {
                matches!(self, State::Empty | State::CompletingRebalance | State::Stable)
            }
            State::Empty | State::CompletingRebalance => self == State::PreparingRebalance,
            State::Stable => self == State::CompletingRebalance,
            State::Dead => true,
        }
    }

    /// The name that clients see.
    pub(crate) fn name(self) -> &'static str {
        match self {
            State::Empty => "Empty",
            State::PreparingRebalance => "PreparingRebalance",
            State::CompletingRebalance => "CompletingRebalance",
            State::Stable => "Stable",
            State::Dead => "Dead",
        }
    }
}

/// What the caller must do after a step of the group, in this order: write, then reply.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    /// JoinGroup replies that are due.
    pub(crate) joins: Vec<(Ticket, JoinReply)>,
    /// SyncGroup replies that are due.
    pub(crate) syncs: Vec<(Ticket, SyncReply)>,
    /// Group records to be committed, with what follows then.
    pub(crate) writes: Vec<Write>,
}

/// A group record to be committed.
#[derive(Debug)]
pub(crate) struct Write {
    /// The record's value.
    pub(crate) value: GroupValue,
    /// What the group does once the record is committed, or has failed.
    pub(crate) then: AfterCommit,
}

/// What follows a group record's commit.
#[derive(Debug)]
pub(crate) enum AfterCommit {
    /// Nothing more: the state in memory is already that of the record.
    Nothing,
    /// The leader's assignment takes effect.
    Assign { generation: i32, assignments: HashMap<Arc<str>, Bytes> },
    /// A static member that rejoined under a new id keeps its membership (and on failure its old id).
    StaticRejoin(Box<StaticRejoin>),
}

/// A static member's rejoin, and the state needed to undo it.
#[derive(Debug)]
pub(crate) struct StaticRejoin {
    pub(crate) instance_id: Arc<str>,
    pub(crate) old_id: Arc<str>,
    pub(crate) new_id: Arc<str>,
    pub(crate) old_protocols: Vec<Protocol>,
    pub(crate) old_rebalance_timeout_ms: i32,
    pub(crate) old_session_timeout_ms: i32,
    /// The leader before the rejoin, which is reported to clients that don't support `skip_assignment`.
    pub(crate) old_leader: Option<Arc<str>>,
    pub(crate) supports_skip_assignment: bool,
    /// The generation that the member rejoined. In a later one, a rebalance has already given the client its new id.
    pub(crate) generation: i32,
}

/// The timer of the join phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct JoinTimer {
    pub(crate) at: u64,
    /// In the first rebalance of an empty group: how long this delay is and how much more may follow it.
    pub(crate) initial: Option<InitialDelay>,
}

/// One round of the initial rebalance delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct InitialDelay {
    pub(crate) delay_ms: i32,
    pub(crate) remaining_ms: i32,
}

/// A classic group.
#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) id: Arc<str>,
    pub(crate) state: State,
    pub(crate) previous: State,
    /// When the state was entered, in milliseconds since the epoch; offsets of an empty group expire from then on.
    pub(crate) state_since: Option<i64>,
    pub(crate) generation: i32,
    pub(crate) protocol_type: Option<Arc<str>>,
    pub(crate) protocol: Option<Arc<str>>,
    pub(crate) leader: Option<Arc<str>>,
    pub(crate) members: BTreeMap<Arc<str>, Member>,
    /// Instance id to member id.
    pub(crate) static_members: HashMap<Arc<str>, Arc<str>>,
    /// Ids that were issued but not yet used, with their expiry times.
    pub(crate) pending_joins: HashMap<Arc<str>, u64>,
    /// Members that have not sent SyncGroup in this generation.
    pub(crate) pending_syncs: BTreeSet<Arc<str>>,
    pub(crate) awaiting_joins: usize,
    /// How many members support each strategy.
    pub(crate) support: HashMap<Arc<str>, usize>,
    /// Topics that any member subscribes to; none if unknown.
    pub(crate) subscribed: Option<BTreeSet<Arc<str>>>,
    /// Whether a member joined during the current round of the initial delay.
    pub(crate) newcomer: bool,
    pub(crate) join_timer: Option<JoinTimer>,
    pub(crate) sync_deadline: Option<u64>,
}

impl Group {
    /// A new, empty group.
    pub(crate) fn new(id: Arc<str>, now: Now) -> Group {
        Group {
            id,
            state: State::Empty,
            previous: State::Dead,
            state_since: Some(now.wall),
            generation: 0,
            protocol_type: None,
            protocol: None,
            leader: None,
            members: BTreeMap::new(),
            static_members: HashMap::new(),
            pending_joins: HashMap::new(),
            pending_syncs: BTreeSet::new(),
            awaiting_joins: 0,
            support: HashMap::new(),
            subscribed: None,
            newcomer: false,
            join_timer: None,
            sync_deadline: None,
        }
    }

    /// The group that a stored record describes. Its members' session timeouts start when loading ends.
    pub(crate) fn from_value(id: Arc<str>, value: GroupValue, now: Now) -> Group {
        let mut group = Group::new(id, now);
        group.state = if value.members.is_empty() { State::Empty } else { State::Stable };
        group.generation = value.generation;
        group.protocol_type = Some(value.protocol_type).filter(|kind| !kind.is_empty());
        group.protocol = value.protocol;
        group.state_since = (value.state_since != -1).then_some(value.state_since);
        let protocol = group.protocol.clone().unwrap_or_default();
        for stored in value.members {
            let member = Member {
                id: stored.member_id,
                instance_id: stored.instance_id,
                client_id: stored.client_id,
                client_host: stored.client_host,
                rebalance_timeout_ms: match stored.rebalance_timeout_ms {
                    -1 => stored.session_timeout_ms,
                    timeout => timeout,
                },
                session_timeout_ms: stored.session_timeout_ms,
                protocols: vec![Protocol { name: protocol.clone(), metadata: stored.subscription }],
                assignment: stored.assignment,
                awaiting_join: None,
                awaiting_sync: None,
                is_new: false,
                expires_at: None,
            };
            group.insert(member);
        }
        group.leader = value.leader.filter(|leader| group.members.contains_key(leader)).or(group.leader);
        group.subscribed = group.read_subscriptions();
        group
    }

    /// The record of the group, with these assignments in place of those that the members hold.
    pub(crate) fn to_value(&self, assignments: Option<&HashMap<Arc<str>, Bytes>>) -> GroupValue {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        GroupValue {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            state_since: self.state_since.unwrap_or(-1),
            members: self
                .members
                .values()
                .map(|member| MemberValue {
                    member_id: member.id.clone(),
                    instance_id: member.instance_id.clone(),
                    client_id: member.client_id.clone(),
                    client_host: member.client_host.clone(),
                    rebalance_timeout_ms: member.rebalance_timeout_ms,
                    session_timeout_ms: member.session_timeout_ms,
                    subscription: member.metadata(protocol),
                    assignment: match assignments {
                        Some(assignments) => assignments.get(&member.id).cloned().unwrap_or_default(),
                        None => member.assignment.clone(),
                    },
                })
                .collect(),
        }
    }

    /// The record of a newly created group.
    pub(crate) fn to_empty_value(&self) -> GroupValue {
        GroupValue {
            protocol_type: Arc::from(""),
            generation: 0,
            protocol: None,
            leader: None,
            state_since: self.state_since.unwrap_or(-1),
            members: Vec::new(),
        }
    }

    /// When the group next needs a tick, in monotonic milliseconds.
    pub(crate) fn next_deadline(&self) -> Option<u64> {
        let members = self.members.values().filter_map(|member| member.expires_at);
        let pending = self.pending_joins.values().copied();
        let join = self.join_timer.map(|timer| timer.at);
        members.chain(pending).chain(join).chain(self.sync_deadline).min()
    }

    pub(crate) fn is_leader(&self, member_id: &str) -> bool {
        self.leader.as_deref() == Some(member_id)
    }

    pub(crate) fn uses_consumer_protocol(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER_PROTOCOL_TYPE)
    }

    /// Whether a member subscribes to the topic; where that cannot be known, consumers are assumed to.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        match &self.subscribed {
            Some(topics) => topics.contains(topic),
            None => self.uses_consumer_protocol(),
        }
    }

    /// The largest rebalance timeout of any member.
    pub(crate) fn rebalance_timeout_ms(&self) -> i32 {
        self.members.values().map(|member| member.rebalance_timeout_ms).max().unwrap_or(0)
    }

    pub(crate) fn all_joined(&self) -> bool {
        self.members.len() == self.awaiting_joins && self.pending_joins.is_empty()
    }

    pub(crate) fn can_rebalance(&self) -> bool {
        matches!(self.state, State::Stable | State::CompletingRebalance | State::Empty)
    }

    /// Whether one more join fits `group.max.size`.
    pub(crate) fn has_room_for(&self, member_id: &str, limits: &Limits) -> bool {
        match self.state {
            State::Empty | State::Dead => true,
            State::PreparingRebalance => {
                self.members.get(member_id).is_some_and(|member| member.awaiting_join.is_some())
                    || self.awaiting_joins < limits.max_size
            }
            State::CompletingRebalance | State::Stable => {
                self.members.contains_key(member_id) || self.members.len() < limits.max_size
            }
        }
    }

    /// Whether a member with these strategies can be in the group.
    pub(crate) fn supports(&self, protocol_type: &str, protocols: &[Protocol]) -> bool {
        if self.state == State::Empty {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols.iter().any(|protocol| self.all_members_support(&protocol.name))
    }

    pub(crate) fn all_members_support(&self, protocol: &str) -> bool {
        self.support.get(protocol).copied().unwrap_or(0) == self.members.len()
    }

    /// The strategy with the most votes; ties go to the leader's preference.
    pub(crate) fn select_protocol(&self) -> Option<Arc<str>> {
        let mut votes: HashMap<&Arc<str>, usize> = HashMap::new();
        for member in self.members.values() {
            if let Some(name) = member.vote(|name| self.all_members_support(name)) {
                *votes.entry(name).or_default() += 1;
            }
        }
        let most = votes.values().copied().max()?;
        let leader = self.leader.as_ref().and_then(|leader| self.members.get(leader));
        leader
            .into_iter()
            .chain(self.members.values())
            .flat_map(|member| &member.protocols)
            .map(|protocol| &protocol.name)
            .find(|name| votes.get(name) == Some(&most))
            .cloned()
    }

    /// Validates the sender of a request: `UNKNOWN_MEMBER_ID` for a non-member, `FENCED_INSTANCE_ID` for a replaced static
    /// member.
    pub(crate) fn validate_member(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
    ) -> Result<(), ErrorCode> {
        if let Some(instance_id) = instance_id {
            match self.static_members.get(instance_id) {
                None => return Err(ErrorCode::UNKNOWN_MEMBER_ID),
                Some(current) if &**current != member_id => return Err(ErrorCode::FENCED_INSTANCE_ID),
                Some(_) => {}
            }
        }
        if !self.members.contains_key(member_id) {
            return Err(ErrorCode::UNKNOWN_MEMBER_ID);
        }
        Ok(())
    }

    /// Validates an OffsetCommit.
    pub(crate) fn validate_commit(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
        generation: i32,
    ) -> Result<(), ErrorCode> {
        if self.state == State::Dead {
            return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        if generation < 0 && self.state == State::Empty {
            return Ok(());
        }
        if generation >= 0 || !member_id.is_empty() || instance_id.is_some() {
            self.validate_member(member_id, instance_id)?;
            if generation != self.generation {
                return Err(ErrorCode::ILLEGAL_GENERATION);
            }
        } else if self.state != State::Empty {
            // A client that assigns its partitions itself must not write into a group that has members.
            return Err(ErrorCode::UNKNOWN_MEMBER_ID);
        }
        if self.state == State::CompletingRebalance {
            return Err(ErrorCode::REBALANCE_IN_PROGRESS);
        }
        Ok(())
    }

    /// Validates an OffsetDelete. Subscribed topics are checked separately.
    pub(crate) fn validate_offset_delete(&self) -> Result<(), ErrorCode> {
        match self.state {
            State::Dead => Err(ErrorCode::GROUP_ID_NOT_FOUND),
            State::Empty => Ok(()),
            _ if self.uses_consumer_protocol() => Ok(()),
            _ => Err(ErrorCode::NON_EMPTY_GROUP),
        }
    }

    pub(crate) fn validate_delete(&self) -> Result<(), ErrorCode> {
        match self.state {
            State::Dead => Err(ErrorCode::GROUP_ID_NOT_FOUND),
            State::Empty => Ok(()),
            _ => Err(ErrorCode::NON_EMPTY_GROUP),
        }
    }

    /// Adds a member. The first one sets the group's protocol type; without a leader it becomes the leader.
    pub(crate) fn insert(&mut self, member: Member) {
        if let Some(instance_id) = &member.instance_id {
            self.static_members.insert(instance_id.clone(), member.id.clone());
        }
        if self.leader.is_none() {
            self.leader = Some(member.id.clone());
        }
        self.pending_joins.remove(&member.id);
        self.count_support(&member.protocols, true);
        self.awaiting_joins += usize::from(member.awaiting_join.is_some());
        self.members.insert(member.id.clone(), member);
    }

    /// Removes a member and completes its parked requests. Any other member may become the leader.
    pub(crate) fn remove(&mut self, member_id: &str, effects: &mut Effects) {
        if let Some(member) = self.members.remove(member_id) {
            self.count_support(&member.protocols, false);
            if let Some(ticket) = member.awaiting_join {
                self.awaiting_joins -= 1;
                let reply = JoinReply::refused(Arc::from(""), ErrorCode::UNKNOWN_MEMBER_ID);
                effects.joins.push((ticket, reply));
            }
            if let Some(ticket) = member.awaiting_sync {
                effects.syncs.push((ticket, SyncReply::refused(ErrorCode::UNKNOWN_MEMBER_ID)));
            }
            if let Some(instance_id) = &member.instance_id {
                self.static_members.remove(instance_id);
            }
        }
        if self.is_leader(member_id) {
            self.leader = self.members.keys().next().cloned();
        }
        self.pending_joins.remove(member_id);
        self.pending_syncs.remove(member_id);
    }

    pub(crate) fn count_support(&mut self, protocols: &[Protocol], more: bool) {
        for protocol in protocols {
            let count = self.support.entry(protocol.name.clone()).or_default();
            *count = if more { *count + 1 } else { count.saturating_sub(1) };
            if *count == 0 {
                self.support.remove(&protocol.name);
            }
        }
    }

    /// Parks a JoinGroup and completes any that the member parked earlier (the client has reconnected since).
    pub(crate) fn park_join(&mut self, member_id: &str, ticket: Option<Ticket>, effects: &mut Effects) {
        let Some(member) = self.members.get_mut(member_id) else { return };
        match std::mem::replace(&mut member.awaiting_join, ticket) {
            Some(old) => {
                let reply = JoinReply::refused(member.id.clone(), ErrorCode::REBALANCE_IN_PROGRESS);
                effects.joins.push((old, reply));
                self.awaiting_joins -= usize::from(ticket.is_none());
            }
            None => self.awaiting_joins += usize::from(ticket.is_some()),
        }
    }

    /// Completes a parked JoinGroup. Returns false if there is none.
    pub(crate) fn respond_to_join(
        &mut self,
        member_id: &str,
        reply: JoinReply,
        effects: &mut Effects,
    ) -> bool {
        let Some(member) = self.members.get_mut(member_id) else { return false };
        let Some(ticket) = member.awaiting_join.take() else { return false };
        self.awaiting_joins -= 1;
        effects.joins.push((ticket, reply));
        true
    }

    /// The members, as listed in the leader's JoinGroup response.
    pub(crate) fn joined_members(&self) -> Vec<JoinedMember> {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        self.members
            .values()
            .map(|member| JoinedMember {
                member_id: member.id.clone(),
                instance_id: member.instance_id.clone(),
                metadata: member.metadata(protocol),
            })
            .collect()
    }

    pub(crate) fn move_to(&mut self, state: State, now: Now) {
        debug_assert!(
            self.state.may_precede(state),
            "a group goes from {} to {}",
            self.state.name(),
            state.name()
        );
        debug_assert!(
            self.awaiting_joins == self.members.values().filter(|it| it.awaiting_join.is_some()).count(),
            "the count of pending JoinGroup requests is wrong"
        );
        debug_assert!(state != State::Empty || self.members.is_empty(), "an empty group has members");
        self.previous = self.state;
        self.state = state;
        self.state_since = Some(now.wall);
    }

    /// Topics that the members subscribe to, read from the metadata of consumers; none if it cannot be read.
    pub(crate) fn read_subscriptions(&self) -> Option<BTreeSet<Arc<str>>> {
        if !self.uses_consumer_protocol() {
            return None;
        }
        if self.members.is_empty() {
            return Some(BTreeSet::new());
        }
        let protocol = self.protocol.as_deref()?;
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            topics.extend(subscribed_topics(&member.metadata(protocol))?);
        }
        Some(topics)
    }

    /// The group as DescribeGroups shows it: metadata only when it is stable.
    pub(crate) fn describe(&self) -> DescribedGroup {
        let stable = self.state == State::Stable;
        let protocol = self.protocol.clone().filter(|_| stable).unwrap_or_default();
        DescribedGroup {
            group_id: self.id.clone(),
            error: ErrorCode::NONE,
            state: self.state.name(),
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            members: self
                .members
                .values()
                .map(|member| DescribedMember {
                    member_id: member.id.clone(),
                    instance_id: member.instance_id.clone(),
                    client_id: member.client_id.clone(),
                    client_host: member.client_host.clone(),
                    metadata: if stable { member.metadata(&protocol) } else { Bytes::new() },
                    assignment: member.assignment.clone(),
                })
                .collect(),
            protocol,
        }
    }

    /// The group as ListGroups shows it.
    pub(crate) fn list(&self) -> ListedGroup {
        ListedGroup {
            group_id: self.id.clone(),
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            state: self.state.name(),
            group_type: "classic",
        }
    }
}

/// The topics of a consumer's subscription (ConsumerProtocolSubscription, any version: the topics come first).
/// None if the bytes are something else.
fn subscribed_topics(metadata: &[u8]) -> Option<Vec<Arc<str>>> {
    let (version, rest) = metadata.split_first_chunk::<2>()?;
    if i16::from_be_bytes(*version) < 0 {
        return None;
    }
    let (count, mut rest) = rest.split_first_chunk::<4>()?;
    let count = i32::from_be_bytes(*count);
    let mut topics = Vec::new();
    for _ in 0..count {
        let (length, after) = rest.split_first_chunk::<2>()?;
        let length = usize::try_from(i16::from_be_bytes(*length)).ok()?;
        let topic = after.get(..length)?;
        topics.push(Arc::from(std::str::from_utf8(topic).ok()?));
        rest = after.get(length..)?;
    }
    Some(topics)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscriptions_are_read_without_trusting_their_counts() {
        let mut bytes = vec![0, 1, 0, 0, 0, 2, 0, 1, b'a', 0, 2, b'b', b'c'];
        let topics = subscribed_topics(&bytes).expect("well formed");
        assert_eq!(topics.iter().map(|topic| &**topic).collect::<Vec<_>>(), ["a", "bc"]);
        bytes[5] = 3;
        assert_eq!(subscribed_topics(&bytes), None);
        bytes[2] = 0x7f;
        assert_eq!(subscribed_topics(&bytes), None);
        assert_eq!(subscribed_topics(&[0]), None);
        assert_eq!(subscribed_topics(&[0, 0, 0, 0, 0, 1, 0xff, 0xff]), None);
    }
}
