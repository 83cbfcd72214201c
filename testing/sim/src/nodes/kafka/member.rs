//! A member of a KIP-848 consumer group, or of a streams group whose tasks are the topic's partitions. It accepts its assignment,
//! commits offsets for it, and occasionally leaves or crashes.
//!
//! Invariants: a partition has one owner per epoch. A member can't commit for a partition that was since reassigned. In the end,
//! all partitions are assigned to live members.
use super::agent::VersionedRequest;
use super::{PARTITIONS, TOPIC};
use crate::nodes::random::SeededRandom;
use kafka_wire::messages::consumer_group_heartbeat::TopicPartitions;
use kafka_wire::messages::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_wire::messages::streams_group_heartbeat::{Subtopology, TaskIds, Topology};
use kafka_wire::messages::{
    ConsumerGroupHeartbeatRequest, FindCoordinatorRequest, OffsetCommitRequest, StreamsGroupHeartbeatRequest,
};
use kafka_wire::{ErrorCode, Response, Str, Uuid};
use std::collections::{BTreeMap, BTreeSet};

const SUBTOPOLOGY: &str = "0";
const REBALANCE_TIMEOUT_MS: i32 = 2_000;
/// The epochs with which a member joins and leaves.
const JOINS: i32 = 0;
const LEAVES: i32 = -1;
/// Errors after which the member rediscovers the coordinator and keeps its state.
const RETRIED: [ErrorCode; 6] = [
    ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode::COORDINATOR_NOT_AVAILABLE,
    ErrorCode::NOT_COORDINATOR,
    ErrorCode::REQUEST_TIMED_OUT,
    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode::STALE_MEMBER_EPOCH,
];
/// Errors after which it gives up its partitions and joins again.
const FENCING: [ErrorCode; 3] =
    [ErrorCode::UNKNOWN_MEMBER_ID, ErrorCode::FENCED_MEMBER_EPOCH, ErrorCode::GROUP_ID_NOT_FOUND];

/// The protocols; each has a group of its own.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::nodes) enum Protocol {
    Consumer,
    Streams,
}

impl Protocol {
    pub(in crate::nodes) const ALL: [Protocol; 2] = [Protocol::Consumer, Protocol::Streams];

    fn group(self) -> Str {
        Str::from_static(if self == Protocol::Consumer { "members" } else { "streams" })
    }
}

/// The assignments in one group.
#[derive(Default)]
pub(super) struct Owners {
    /// By partition and epoch.
    reported: BTreeMap<(i32, i32), Str>,
    /// The partitions that each client currently believes it owns.
    owned: BTreeMap<usize, BTreeSet<i32>>,
    /// Whether a commit was acknowledged. The group's offsets then keep it from being deleted.
    has_offsets: bool,
}

impl Owners {
    /// Whether every member has its share, and every partition one owner.
    pub(super) fn is_settled(&self) -> bool {
        let mut all: Vec<i32> = self.owned.values().flatten().copied().collect();
        all.sort_unstable();
        all.into_iter().eq(0..PARTITIONS) && self.owned.values().all(|owned| !owned.is_empty())
    }

    /// The coordinator has lost records or deleted the group, and may use epochs again.
    pub(super) fn forget_epochs(&mut self) {
        self.reported.clear();
    }

    /// Whether a join in `epoch` can have created the group again. Offset expiration deletes an empty group without offsets,
    /// as in Apache Kafka, and the epochs of the next group of that name start again.
    fn may_be_recreated(&self, epoch: i32) -> bool {
        !self.has_offsets && self.reported.keys().any(|(_, reported)| *reported >= epoch)
    }

    /// Whether the partition was assigned to another member in a later epoch.
    fn is_overtaken(&self, partition: i32, epoch: i32, member: &Str) -> bool {
        self.reported.range((partition, epoch + 1)..(partition + 1, 0)).any(|(_, other)| other != member)
    }
}

pub(super) struct Member {
    name: usize,
    protocol: Protocol,
    /// Whether offset expiration runs often enough to delete the group during the run.
    expires_often: bool,
    lives: u32,
    epoch: i32,
    topic_id: Uuid,
    coordinator: Option<usize>,
    /// The partition of the in-flight commit, if that commit must be rejected.
    overtaken: Option<i32>,
    next_ms: u64,
    is_idle: bool,
    acknowledged: u64,
}

impl Member {
    pub(super) fn new(name: usize, protocol: Protocol, expires_often: bool) -> Member {
        Member {
            name,
            protocol,
            expires_often,
            lives: 0,
            epoch: JOINS,
            topic_id: Uuid::nil(),
            coordinator: None,
            overtaken: None,
            next_ms: 0,
            is_idle: false,
            acknowledged: 0,
        }
    }

    /// It stays in the group from now on.
    pub(super) fn become_idle(&mut self) {
        self.is_idle = true;
    }

    pub(super) fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// Called on disconnect, because the coordinator may have changed.
    pub(super) fn forget_coordinator(&mut self) {
        self.coordinator = None;
    }

    fn id(&self) -> Str {
        Str::from(format!("member{}.{}", self.name, self.lives))
    }

    /// Discards all state, to rejoin as a new member.
    fn start_over(&mut self, owners: &mut Owners) {
        self.lives += 1;
        self.epoch = JOINS;
        owners.owned.insert(self.name, BTreeSet::new());
    }

    pub(super) fn next(
        &mut self,
        rng: &mut SeededRandom,
        now_ms: u64,
        groups: &mut [Owners],
    ) -> Option<(Option<usize>, VersionedRequest)> {
        let owners = &mut groups[self.protocol as usize];
        let Some(coordinator) = self.coordinator else {
            return Some((
                None,
                (FindCoordinatorRequest { key: self.protocol.group(), ..Default::default() }.into(), 2),
            ));
        };
        if now_ms < self.next_ms {
            return None;
        }
        self.next_ms = now_ms + rng.below(120);
        let owned: Vec<i32> = owners.owned.entry(self.name).or_default().iter().copied().collect();
        let request = match rng.below(if self.is_idle { 1 } else { 200 }) {
            // It crashes or leaves.
            1 | 2 if self.epoch != JOINS => {
                let leave_request = rng.chance(700).then(|| self.heartbeat(LEAVES, Vec::new()));
                self.start_over(owners);
                leave_request?
            }
            // It pauses for longer than its session timeout, and then continues unaware.
            3 => {
                self.next_ms += 2_000;
                return None;
            }
            100.. if !owned.is_empty() => {
                let partition = *rng.pick(&owned);
                self.overtaken = owners.is_overtaken(partition, self.epoch, &self.id()).then_some(partition);
                self.commit(partition)
            }
            _ => self.heartbeat(self.epoch, owned),
        };
        Some((Some(coordinator), request))
    }

    fn heartbeat(&self, member_epoch: i32, partitions: Vec<i32>) -> VersionedRequest {
        match self.protocol {
            Protocol::Consumer => self.consumer_heartbeat(member_epoch, partitions),
            Protocol::Streams => self.streams_heartbeat(member_epoch, partitions),
        }
    }

    fn streams_heartbeat(&self, member_epoch: i32, partitions: Vec<i32>) -> VersionedRequest {
        let subtopology_id = Str::from_static(SUBTOPOLOGY);
        let only = Subtopology {
            subtopology_id: subtopology_id.clone(),
            source_topics: vec![Str::from(TOPIC)],
            ..Default::default()
        };
        let owned = (!partitions.is_empty()).then_some(TaskIds { subtopology_id, partitions });
        let request = StreamsGroupHeartbeatRequest {
            group_id: self.protocol.group(),
            member_id: self.id(),
            member_epoch,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            topology: (member_epoch == JOINS).then(|| Topology { epoch: 0, subtopologies: vec![only] }),
            active_tasks: Some(owned.into_iter().collect()),
            standby_tasks: Some(Vec::new()),
            warmup_tasks: Some(Vec::new()),
            process_id: Some(self.id()),
            ..Default::default()
        };
        (request.into(), 0)
    }

    fn consumer_heartbeat(&self, member_epoch: i32, partitions: Vec<i32>) -> VersionedRequest {
        let owned =
            (!partitions.is_empty()).then_some(TopicPartitions { topic_id: self.topic_id, partitions });
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.protocol.group(),
            member_id: self.id(),
            member_epoch,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            subscribed_topic_names: Some(vec![Str::from(TOPIC)]),
            topic_partitions: Some(owned.into_iter().collect()),
            ..Default::default()
        };
        (request.into(), 1)
    }

    fn commit(&self, partition_index: i32) -> VersionedRequest {
        let partitions = vec![OffsetCommitRequestPartition { partition_index, ..Default::default() }];
        let request = OffsetCommitRequest {
            group_id: self.protocol.group(),
            member_id: self.id(),
            generation_id_or_member_epoch: self.epoch,
            topics: vec![OffsetCommitRequestTopic {
                name: Str::from(TOPIC),
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        (request.into(), 9)
    }

    /// Handles a response. Returns false if the member must back off.
    pub(super) fn receive(&mut self, response: Response, groups: &mut [Owners]) -> Result<bool, String> {
        let owners = &mut groups[self.protocol as usize];
        let error = match response {
            Response::FindCoordinator(found) => {
                self.coordinator = usize::try_from(found.node_id).ok();
                found.error_code
            }
            Response::ConsumerGroupHeartbeat(beat) if beat.error_code.is_error() => beat.error_code,
            Response::ConsumerGroupHeartbeat(beat) => {
                let topics = beat.assignment.map(|assignment| assignment.topic_partitions);
                self.topic_id = topics.iter().flatten().next().map_or(self.topic_id, |topic| topic.topic_id);
                let assigned =
                    topics.map(|topics| topics.into_iter().flat_map(|topic| topic.partitions).collect());
                return self.take(beat.member_epoch, assigned, owners).map(|()| true);
            }
            Response::StreamsGroupHeartbeat(beat) if beat.error_code.is_error() => beat.error_code,
            Response::StreamsGroupHeartbeat(beat) => {
                let assigned =
                    beat.active_tasks.map(|tasks| tasks.into_iter().flat_map(|ids| ids.partitions).collect());
                return self.take(beat.member_epoch, assigned, owners).map(|()| true);
            }
            Response::OffsetCommit(committed) => {
                let reply = committed.topics.iter().flat_map(|topic| &topic.partitions).next();
                let error =
                    reply.ok_or_else(|| format!("{} got an answer about nothing", self.id()))?.error_code;
                if let Some(partition) = self.overtaken.filter(|_| error == ErrorCode::NONE) {
                    return Err(format!(
                        "{} could commit for {partition}, which another member has got",
                        self.id()
                    ));
                }
                owners.has_offsets |= error == ErrorCode::NONE;
                self.acknowledged += u64::from(error == ErrorCode::NONE);
                error
            }
            response => return Err(format!("{} got {response:?}", self.id())),
        };
        if FENCING.contains(&error) {
            self.start_over(owners);
        } else if !RETRIED.contains(&error) {
            return if error.is_error() {
                Err(format!("{} is refused with {error:?}", self.id()))
            } else {
                Ok(true)
            };
        }
        self.coordinator = None;
        Ok(false)
    }

    /// Adopts the new epoch, and the assignment if it has changed.
    fn take(
        &mut self,
        epoch: i32,
        assigned: Option<BTreeSet<i32>>,
        owners: &mut Owners,
    ) -> Result<(), String> {
        if epoch == LEAVES {
            return Ok(());
        }
        if self.expires_often && self.epoch == JOINS && owners.may_be_recreated(epoch) {
            owners.forget_epochs();
        }
        self.epoch = epoch;
        let owned = owners.owned.entry(self.name).or_default();
        if let Some(assigned) = assigned {
            *owned = assigned;
        }
        for partition in owned.iter() {
            let owner = owners.reported.entry((*partition, self.epoch)).or_insert_with(|| self.id());
            if *owner != self.id() {
                return Err(format!(
                    "{owner} and {} both own {partition} in epoch {}",
                    self.id(),
                    self.epoch
                ));
            }
        }
        Ok(())
    }
}
