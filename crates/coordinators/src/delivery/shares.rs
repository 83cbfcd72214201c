//! Handles ShareFetch, ShareAcknowledge and the share state requests of other nodes.
//!
//! Invariants: a group has one share partition for each partition that this node leads. An acknowledgement is
//! confirmed once it is persisted. A member's records are released when its session or connection closes.
//! Tested in `crates/kafka/tests/it/share.rs`.
use super::fetch::{self, ShareFetch};
use super::loaded::{LoadedPartition, Settled};
use super::partition::{AcknowledgeType, AcquiredRecords};
use super::sessions::{CLOSING, OPENING, SessionKey, Sessions};
use crate::share::PartitionId;
use crate::share::calls::{Outcomes, StateOperations, StateRequest};
use crate::share::persister::Persister;
use crate::share::records::ShareKey;
use crate::share::spans::Span;
use base::Mutex;
use broker::Partition;
use broker::Source;
use broker::TopicKey;
use controller::config::GroupConfig;
use kafka_wire::ErrorCode;
use kafka_wire::Records;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use uuid::Uuid;

/// A member's acknowledgement of the offsets from `first` to `last`, with Kafka's type codes: one for the whole range, or one per
/// offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    /// The first offset.
    pub first: i64,
    /// The last offset.
    pub last: i64,
    /// 0 no record, 1 accept, 2 release, 3 reject, 4 renew.
    pub types: Vec<i8>,
}

/// What ShareFetch and ShareAcknowledge have in common.
#[derive(Clone, Debug)]
pub struct ShareRequest {
    pub group: Arc<str>,
    pub member: Arc<str>,
    /// 0 opens the session, -1 closes it, others count its requests.
    pub epoch: i32,
    /// Whether locks may be renewed.
    pub is_renewal: bool,
    /// The partitions in the request, with their acknowledgements in offset order.
    pub partitions: BTreeMap<PartitionId, Vec<Acknowledgement>>,
}

/// The response for one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SharedRecords {
    /// Why nothing could be fetched.
    pub error: ErrorCode,
    /// Why the acknowledgements failed.
    pub acknowledge_error: ErrorCode,
    /// The batches that hold the acquired records; they may hold others, too.
    pub records: Records,
    /// What is locked for the member now.
    pub acquired: Vec<AcquiredRecords>,
}

/// The response to a request.
type Reply = BTreeMap<PartitionId, SharedRecords>;

/// A client's connection. The sessions that were opened over it end when this is dropped.
pub struct ShareConnection {
    shares: Weak<Shares>,
    number: u64,
}

impl Drop for ShareConnection {
    fn drop(&mut self) {
        let Some(shares) = self.shares.upgrade() else { return };
        let ended = shares.sessions.lock().disconnect(self.number);
        ended.iter().for_each(|key| shares.release(key));
    }
}

/// The share partitions and sessions of this node.
pub struct Shares {
    pub(crate) store: Arc<Persister>,
    /// None once the node has stopped.
    partitions: Mutex<Option<BTreeMap<ShareKey, Arc<LoadedPartition>>>>,
    pub(super) sessions: Mutex<Sessions>,
    connections: AtomicU64,
}

impl Shares {
    pub(crate) fn new(store: Arc<Persister>) -> Arc<Shares> {
        let (partitions, sessions) = (Mutex::new(Some(BTreeMap::new())), Mutex::default());
        Arc::new(Shares { store, partitions, sessions, connections: AtomicU64::new(0) })
    }

    /// Closes all share partitions. Waiters fail with `NOT_LEADER_OR_FOLLOWER`.
    pub(crate) fn close(&self) {
        let lives = self.partitions.lock().take().unwrap_or_default();
        lives.values().for_each(|live| live.end(ErrorCode::NOT_LEADER_OR_FOLLOWER));
        self.store.shards.close();
    }

    /// Returns the handle that a connection must hold for its lifetime if it fetches for share groups.
    pub fn connect(self: &Arc<Self>) -> ShareConnection {
        ShareConnection {
            shares: Arc::downgrade(self),
            number: self.connections.fetch_add(1, Ordering::Relaxed),
        }
    }

    /// The broker that keeps the state of `GROUP:TOPIC_ID:PARTITION` (FindCoordinator); the first call creates `__share_group_state`.
    ///
    /// # Errors
    /// `INVALID_REQUEST` for a key of another form, `COORDINATOR_NOT_AVAILABLE` while there is none.
    pub async fn find(&self, key: &str) -> Result<i32, ErrorCode> {
        let parsed = || {
            let mut parts = key.rsplitn(3, ':');
            let (index, topic) = (parts.next()?.parse().ok()?, log::id::parse_id(parts.next()?)?);
            Some(ShareKey { group: parts.next()?.into(), partition: (topic, index) })
        };
        self.store.shards.find(&parsed().ok_or(ErrorCode::INVALID_REQUEST)?.text()).await
    }

    /// Handles a request for share state that this node coordinates.
    pub async fn serve<R: StateRequest>(&self, request: R) -> R::Response {
        let StateOperations { group, orders } = request.orders();
        let (mut outcomes, mut sound) = (Vec::new(), Vec::new());
        for (partition, order) in orders {
            match order {
                Some(order) => sound.push((partition, order)),
                None => outcomes.push((partition, Err(ErrorCode::INVALID_REQUEST))),
            }
        }
        let served = self.store.serve(&group, &sound).await;
        outcomes.extend(sound.iter().map(|(partition, _)| *partition).zip(served));
        R::response(Outcomes(outcomes))
    }

    /// ShareAcknowledge. `may_read` checks whether the client is authorized to read a topic.
    ///
    /// # Errors
    /// `SHARE_SESSION_NOT_FOUND` and `INVALID_SHARE_SESSION_EPOCH` of the session.
    pub async fn acknowledge(
        &self,
        request: ShareRequest,
        may_read: impl Fn(Uuid) -> bool,
    ) -> Result<Reply, ErrorCode> {
        let key = (request.group.clone(), request.member.clone());
        if request.epoch == OPENING {
            return Err(ErrorCode::INVALID_SHARE_SESSION_EPOCH);
        }
        self.sessions.lock().advance(&key, request.epoch)?;
        let begun = self.begin_acknowledging(&request, &may_read);
        let named = request.partitions.keys().map(|partition| (*partition, SharedRecords::default()));
        Ok(settle(begun, named.collect()).await)
    }

    /// ShareFetch: applies the acknowledgements and acquires records of the session's partitions, waiting if necessary.
    ///
    /// # Errors
    /// `INVALID_REQUEST` for acknowledgements that open a session; `SHARE_SESSION_NOT_FOUND`,
    /// `INVALID_SHARE_SESSION_EPOCH` and `SHARE_SESSION_LIMIT_REACHED` of the session.
    pub async fn fetch(
        self: &Arc<Self>,
        connection: &ShareConnection,
        request: ShareRequest,
        wanted: ShareFetch,
        may_read: impl Fn(Uuid) -> bool,
    ) -> Result<Reply, ErrorCode> {
        let key = (request.group.clone(), request.member.clone());
        let partitions = match self.enter(&key, connection, &request, &wanted) {
            Err(error @ ErrorCode::SHARE_SESSION_LIMIT_REACHED) => {
                // Delay the error, because the client retries as soon as it gets the response.
                tokio::time::sleep(wanted.max_wait).await;
                return Err(error);
            }
            entered => entered?,
        };
        let begun = self.begin_acknowledging(&request, &may_read);
        let mut reply = fetch::fetch(self, &key, partitions, request.epoch, &wanted, &may_read).await;
        if request.epoch == OPENING {
            request.partitions.keys().for_each(|partition| _ = reply.entry(*partition).or_default());
        }
        Ok(settle(begun, reply).await)
    }

    /// Applies a fetch to its session. Returns the partitions to read, each with whether it is new to the session.
    fn enter(
        &self,
        key: &SessionKey,
        connection: &ShareConnection,
        request: &ShareRequest,
        wanted: &ShareFetch,
    ) -> Result<Vec<(PartitionId, bool)>, ErrorCode> {
        let view = self.store.partitions.view();
        let mut sessions = self.sessions.lock();
        match request.epoch {
            OPENING if request.partitions.values().any(|acknowledgements| !acknowledgements.is_empty()) => {
                Err(ErrorCode::INVALID_REQUEST)
            }
            OPENING => sessions.open(key, connection.number, &view),
            epoch => sessions.advance(key, epoch),
        }?;
        sessions.change(key, request.partitions.keys().copied(), &wanted.forgotten, &view)
    }

    /// Applies the acknowledgements of a request. If the request closes its session, releases the member's remaining records.
    fn begin_acknowledging(
        &self,
        request: &ShareRequest,
        may_read: &impl Fn(Uuid) -> bool,
    ) -> Vec<Acknowledging> {
        let view = self.store.partitions.view();
        let begin = |partition: PartitionId, acknowledgements: &[Acknowledgement]| {
            let verdicts = verdicts(acknowledgements, request.is_renewal, view.group_config(&request.group))?;
            let led = self.led(partition, may_read)?;
            let key = ShareKey { group: request.group.clone(), partition };
            let live = self.partitions.lock().as_ref().and_then(|lives| lives.get(&key).cloned());
            // Locks do not survive a leader change.
            let live = live.filter(|live| live.serves(&led)).ok_or(ErrorCode::INVALID_RECORD_STATE)?;
            live.acknowledge(&request.member, &verdicts)
        };
        let acknowledging =
            request.partitions.iter().filter(|(_, acknowledgements)| !acknowledgements.is_empty());
        let begun = acknowledging
            .map(|(partition, acknowledgements)| (*partition, begin(*partition, acknowledgements)))
            .collect();
        if request.epoch == CLOSING {
            self.release(&(request.group.clone(), request.member.clone()));
        }
        begun
    }

    /// A partition that this node leads.
    fn led(
        &self,
        (topic, index): PartitionId,
        may_read: &impl Fn(Uuid) -> bool,
    ) -> Result<Arc<Partition>, ErrorCode> {
        if !may_read(topic) {
            return Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED);
        }
        match self.store.partitions.source_for_client(&TopicKey::Id(topic), index)? {
            Source::Partition(partition) => partition.check_leader(-1).map(|_| partition),
            // The znode ACLs give each reader different records, so the topic cannot be shared.
            Source::Znodes(_) => Err(ErrorCode::INVALID_TOPIC_EXCEPTION),
        }
    }

    /// Returns a group's share partition, creating it if needed. An existing one reloads its state if it `is_new` to the session.
    pub(super) fn live(
        self: &Arc<Self>,
        key: ShareKey,
        is_new: bool,
        may_read: &impl Fn(Uuid) -> bool,
    ) -> Result<Arc<LoadedPartition>, ErrorCode> {
        let partition = self.led(key.partition, may_read)?;
        let mut lives = self.partitions.lock();
        let lives = lives.as_mut().ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
        if let Some(live) = lives.get(&key).filter(|live| live.serves(&partition)) {
            if is_new {
                live.request_reload();
            }
            return Ok(live.clone());
        }
        let live = LoadedPartition::new(key.clone(), partition, self.store.clone());
        if let Some(former) = lives.insert(key, live.clone()) {
            former.end(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        let (shares, running) = (self.clone(), live.clone());
        base::spawn(async move {
            running.run().await;
            if let Some(lives) = &mut *shares.partitions.lock()
                && lives.get(&running.key).is_some_and(|live| Arc::ptr_eq(live, &running))
            {
                lives.remove(&running.key);
            }
        });
        Ok(live)
    }

    /// Releases all records that a member has acquired.
    fn release(&self, (group, member): &SessionKey) {
        let key = |partition| ShareKey { group: group.clone(), partition };
        let of_group = key((Uuid::nil(), i32::MIN))..=key((Uuid::max(), i32::MAX));
        let lives = self.partitions.lock();
        let all = lives.iter().flat_map(|lives| lives.range(of_group.clone()));
        let all: Vec<Arc<LoadedPartition>> = all.map(|(_, live)| live.clone()).collect();
        drop(lives);
        all.iter().for_each(|live| live.release(member));
    }
}

/// The pending acknowledgements of one partition.
type Acknowledging = (PartitionId, Result<Option<Settled>, ErrorCode>);

/// Waits for the acknowledgements and adds their results to the reply.
async fn settle(begun: Vec<Acknowledging>, mut reply: Reply) -> Reply {
    for (partition, begun) in begun {
        let outcome = match begun {
            Ok(Some(settled)) => settled.await.unwrap_or(Err(ErrorCode::NOT_LEADER_OR_FOLLOWER)),
            other => other.map(drop),
        };
        reply.entry(partition).or_default().acknowledge_error = outcome.err().unwrap_or(ErrorCode::NONE);
    }
    reply
}

/// Converts acknowledgements into ranges of the same type.
///
/// # Errors
/// INVALID_REQUEST unless they ascend and have one type, or one for each offset; INVALID_RECORD_STATE for an offset that ends one range and
/// begins the next, or a renewal that the group doesn't allow.
fn verdicts(
    acknowledgements: &[Acknowledgement],
    is_renewal: bool,
    config: &GroupConfig,
) -> Result<Vec<Span<AcknowledgeType>>, ErrorCode> {
    let mut verdicts: Vec<Span<AcknowledgeType>> = Vec::new();
    for Acknowledgement { first, last, types } in acknowledgements {
        let free_from = verdicts.last().map_or(0, |before| before.last);
        let is_range = free_from <= *first && first <= last && *last < i64::MAX;
        if !is_range || (types.len() != 1 && types.len() as i64 != last - first + 1) {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        // Kafka's request validation lets two ranges share one offset, and then finds that record already acknowledged.
        if !verdicts.is_empty() && *first == free_from {
            return Err(ErrorCode::INVALID_RECORD_STATE);
        }
        let mut next = *first;
        for same in types.chunk_by(i8::eq) {
            let value = match same[0] {
                0 => AcknowledgeType::Gap,
                1 => AcknowledgeType::Accept,
                2 => AcknowledgeType::Release,
                3 => AcknowledgeType::Reject,
                4 if is_renewal && config.share_renew_acknowledge_enable => AcknowledgeType::Renew,
                4 if is_renewal => return Err(ErrorCode::INVALID_RECORD_STATE),
                _ => return Err(ErrorCode::INVALID_REQUEST),
            };
            let last = if types.len() == 1 { *last } else { next + same.len() as i64 - 1 };
            verdicts.push(Span { first: next, last, value });
            next = last + 1;
        }
    }
    Ok(verdicts)
}
