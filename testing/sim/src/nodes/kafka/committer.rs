//! A client that commits increasing offsets for each partition, and occasionally fetches them from the coordinator.
//!
//! Invariants: a commit is retried until it is acknowledged, before the next one is sent. An acknowledged offset is never lost,
//! even if the coordinator changes.
use super::agent::VersionedRequest;
use super::{PARTITIONS, TOPIC};
use crate::nodes::random::SeededRandom;
use kafka_wire::messages::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_wire::messages::offset_fetch::OffsetFetchRequestTopic;
use kafka_wire::messages::{FindCoordinatorRequest, OffsetCommitRequest, OffsetFetchRequest};
use kafka_wire::{ErrorCode, Request, Response, Str};
use std::collections::{BTreeMap, BTreeSet};

const COMMIT_VERSION: i16 = 7;
const FETCH_VERSION: i16 = 5;
const FIND_VERSION: i16 = 2;
/// Errors after which the client rediscovers the coordinator and retries.
const RETRIED: [ErrorCode; 6] = [
    ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode::COORDINATOR_NOT_AVAILABLE,
    ErrorCode::NOT_COORDINATOR,
    ErrorCode::REQUEST_TIMED_OUT,
    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode::KAFKA_STORAGE_ERROR,
];

/// The last request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PendingRequest {
    Coordinator,
    Commit(i32, i64),
    Fetch(i32),
}

/// The group's only member.
pub(super) struct Committer {
    group: String,
    coordinator: Option<usize>,
    last_request: PendingRequest,
    /// A commit that is not acknowledged yet.
    pending: Option<(i32, i64)>,
    /// The last acknowledged offset of each partition.
    committed: BTreeMap<i32, i64>,
    next_ms: u64,
    is_idle: bool,
    acknowledged: u64,
    /// The partitions whose offset was fetched again since the client stopped committing.
    looked_at: BTreeSet<i32>,
}

impl Committer {
    pub(super) fn new(id: usize) -> Committer {
        Committer {
            group: format!("group{id}"),
            coordinator: None,
            last_request: PendingRequest::Coordinator,
            pending: None,
            committed: BTreeMap::new(),
            next_ms: 0,
            is_idle: false,
            acknowledged: 0,
            looked_at: BTreeSet::new(),
        }
    }

    /// Continues in a group without offsets.
    pub(super) fn change_group(&mut self) {
        self.group.push('+');
        self.committed.clear();
    }

    pub(super) fn become_idle(&mut self) {
        self.is_idle = true;
    }

    /// Whether nothing is pending and every offset was fetched again.
    pub(super) fn is_done(&self) -> bool {
        self.pending.is_none() && self.looked_at.len() == PARTITIONS as usize
    }

    pub(super) fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// Called on disconnect, because the coordinator may have changed.
    pub(super) fn forget_coordinator(&mut self) {
        self.coordinator = None;
    }

    pub(super) fn next(
        &mut self,
        rng: &mut SeededRandom,
        now_ms: u64,
    ) -> Option<(Option<usize>, VersionedRequest)> {
        let Some(coordinator) = self.coordinator else {
            self.last_request = PendingRequest::Coordinator;
            let request =
                FindCoordinatorRequest { key: Str::from(self.group.as_str()), ..Default::default() };
            return Some((None, (Request::FindCoordinator(request), FIND_VERSION)));
        };
        let partition = rng.index(PARTITIONS as usize) as i32;
        if self.pending.is_none() && (self.is_idle || rng.chance(200)) {
            let unseen = (0..PARTITIONS).find(|one| !self.looked_at.contains(one));
            let partition = if self.is_idle { unseen? } else { partition };
            self.last_request = PendingRequest::Fetch(partition);
            return Some((Some(coordinator), self.fetch(partition)));
        }
        if self.pending.is_none() {
            if now_ms < self.next_ms {
                return None;
            }
            self.next_ms = now_ms + rng.below(80);
            let before = self.committed.get(&partition).copied().unwrap_or(0);
            self.pending = Some((partition, before + 1));
        }
        let (partition, offset) = self.pending?;
        self.last_request = PendingRequest::Commit(partition, offset);
        Some((Some(coordinator), self.commit(partition, offset)))
    }

    fn commit(&self, partition: i32, offset: i64) -> VersionedRequest {
        let partition = OffsetCommitRequestPartition {
            partition_index: partition,
            committed_offset: offset,
            ..Default::default()
        };
        let topic = OffsetCommitRequestTopic {
            name: Str::from(TOPIC),
            partitions: vec![partition],
            ..Default::default()
        };
        let request = OffsetCommitRequest {
            group_id: Str::from(self.group.as_str()),
            topics: vec![topic],
            ..Default::default()
        };
        (Request::OffsetCommit(request), COMMIT_VERSION)
    }

    fn fetch(&self, partition: i32) -> VersionedRequest {
        let topic = OffsetFetchRequestTopic { name: Str::from(TOPIC), partition_indexes: vec![partition] };
        let request = OffsetFetchRequest {
            group_id: Str::from(self.group.as_str()),
            topics: Some(vec![topic]),
            ..Default::default()
        };
        (Request::OffsetFetch(request), FETCH_VERSION)
    }

    /// Handles a response. Returns false if the request must be retried after a backoff.
    pub(super) fn receive(&mut self, response: Response) -> Result<bool, String> {
        let error = match (&response, self.last_request) {
            (Response::FindCoordinator(found), PendingRequest::Coordinator) => {
                self.coordinator = match found.error_code {
                    ErrorCode::NONE => usize::try_from(found.node_id).ok(),
                    _ => None,
                };
                found.error_code
            }
            (Response::OffsetCommit(committed), PendingRequest::Commit(partition, offset)) => {
                let reply = committed.topics.iter().flat_map(|topic| &topic.partitions).next();
                let reply = reply.ok_or_else(|| format!("{} got an answer about nothing", self.group))?;
                if reply.error_code == ErrorCode::NONE {
                    self.pending = None;
                    self.committed.insert(partition, offset);
                    self.acknowledged += 1;
                }
                reply.error_code
            }
            (Response::OffsetFetch(fetched), PendingRequest::Fetch(partition)) => {
                let reply = fetched.topics.iter().flat_map(|topic| &topic.partitions).next();
                let error = reply.map_or(fetched.error_code, |reply| reply.error_code);
                let error = if fetched.error_code == ErrorCode::NONE { error } else { fetched.error_code };
                if error == ErrorCode::NONE {
                    self.compare(partition, reply.map_or(-1, |reply| reply.committed_offset))?;
                }
                error
            }
            (response, last_request) => {
                return Err(format!("{} asked {last_request:?} and got {response:?}", self.group));
            }
        };
        if error == ErrorCode::NONE {
            return Ok(true);
        }
        self.coordinator = None;
        match RETRIED.contains(&error) {
            true => Ok(false),
            false => {
                Err(format!("{} asked {:?} and is refused with {error:?}", self.group, self.last_request))
            }
        }
    }

    /// The offsets must match, because this is the only committer and no commit is pending during the fetch.
    fn compare(&mut self, partition: i32, offset: i64) -> Result<(), String> {
        let known = self.committed.get(&partition).copied().unwrap_or(-1);
        if offset != known {
            return Err(format!("{} committed {known} for {partition}, but is told {offset}", self.group));
        }
        if self.is_idle {
            self.looked_at.insert(partition);
        }
        Ok(())
    }
}
