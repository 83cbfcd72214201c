//! One conversation with one leader: a long poll over all partitions that this fetcher follows, one after another.
//!
//! Usually one request is under way. When partitions are added or may be asked for again while it waits, a second one is sent in
//! the fetcher's other lane; the leader then answers the first at once. Answers are taken in the order of the requests. Memory is
//! bounded by `replica.fetch.response.max.bytes` per request under way. A leader that can't be reached, and a partition that it
//! refuses, are asked again after a pause that doubles up to `replica.fetch.backoff.ms`; a new role of the partition ends the pause. A leader
//! that isn't at the first place where it may be is looked for at the next one.
//! Throttled partitions pause, too. Until a leader that failed has answered again, it is asked for a few partitions only.
use super::ThrottleKind;
use super::fetch_timeout::FetchTimeout;
use super::peer_brokers::PeerBrokers;
use super::session::{FollowerSession, Key, Replaced, SessionPartition};
use crate::ErrorCode;
use crate::fsync_threads;
use crate::partition::{FetchedData, Partition};
use base::Mutex;
use controller::view::ClusterView;
use kafka_wire::messages::FetchRequest;
use kafka_wire::messages::FetchResponse;
use kafka_wire::messages::fetch::{PartitionData, ReplicaState};
use kafka_wire::{Records, Request, Response, Str};
use log::Batch;
use log::batch::ParseFault;
use log::header::HeaderFault;
use net::{Address, CallError, Lane, Peers, PendingCall};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

/// The version of Fetch that brokers speak with each other.
const FETCH_VERSION: i16 = 17;
/// The first pause after a failure.
const PAUSE_MIN_MS: u64 = 20;
/// The same if the leader has not applied its new epoch yet. That takes about a millisecond for a few partitions, and producers wait meanwhile.
const NEW_LEADER_PAUSE_MS: u64 = 1;
/// How often in a row a node may lead nothing that it is asked for until it is taken for another one than the leader. A leader that has yet to
/// hear of its election says the same for a moment.
const REFUSALS_MAX: u32 = 5;
/// For how many partitions a leader is asked that didn't answer: to name tens of thousands again and again would keep this node from following
/// their new leaders.
const PROBED_MAX: usize = 100;
/// The longest pause of a throttled partition, so that a change of the limit takes effect soon.
const THROTTLED_PAUSE_MS: u64 = 100;
/// Into how many fetches one second of the balancer's throttle is divided, and their smallest size.
const MOVE_FETCHES_PER_SECOND: i64 = 256;
const MOVE_FETCH_BYTES_MIN: i32 = 16 << 10;
/// How much a partition fetches while the disk is full: enough for transaction markers and the log start offset.
const FULL_DISK_BYTES: i32 = 4096;

/// A running fetcher; dropping it ends the conversation.
pub(crate) struct Fetcher {
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

/// What the fetcher's task and those who give it partitions share.
struct Shared {
    state: Mutex<State>,
    /// Something should be said to the leader without waiting for its answer.
    urgent: Notify,
}

#[derive(Default)]
struct State {
    followed: BTreeMap<Key, Followed>,
    /// Partitions that may have to be asked for differently than before.
    touched: BTreeSet<Key>,
    /// Partitions that pause, by the time at which that ends.
    pausing: BTreeSet<(u64, Key)>,
    /// Whether partitions were added since the last request.
    is_urgent: bool,
}

/// A partition of this fetcher.
struct Followed {
    partition: Arc<Partition>,
    leader_epoch: i32,
    /// Failures in a row.
    failures: u32,
    /// When it may be asked for again, if it failed.
    resume_ms: Option<u64>,
    /// The high watermark in the last throttled response.
    leader_high_watermark: i64,
    /// Whether its pause has paid for all bytes copied before it. It then fetches once regardless of the limit, so that partitions alternate.
    has_waited: bool,
}

impl State {
    /// Schedules a partition's next fetch. After a failure it pauses, for `first_pause_ms` the first time.
    fn note(
        &mut self,
        key: Key,
        asked: SessionPartition,
        first_pause_ms: Option<u64>,
        peer_brokers: &PeerBrokers,
    ) {
        self.touched.insert(key);
        let Some(followed) = self.followed.get_mut(&key).filter(|it| it.leader_epoch == asked.leader_epoch)
        else {
            return;
        };
        let Some(first_ms) = first_pause_ms else {
            followed.failures = 0;
            return;
        };
        let backoff = peer_brokers.view().broker_config.replication.fetch_backoff_ms;
        let at = peer_brokers.now_ms() + pause_ms(first_ms, followed.failures, backoff);
        followed.failures = followed.failures.saturating_add(1);
        followed.resume_ms = Some(at);
        self.pausing.insert((at, key));
    }

    /// Pauses a throttled partition while the limit is used up. Returns the limit that applies to it.
    fn hold_back(&mut self, key: Key, now: u64, peer_brokers: &PeerBrokers) -> Option<ThrottleKind> {
        let followed = self.followed.get_mut(&key).filter(|followed| followed.resume_ms.is_none())?;
        let kind = followed.partition.copy_throttle()?;
        // The high watermark waits for a replica that has caught up, so pausing it would delay producers.
        if kind == ThrottleKind::Balancer
            && followed.partition.position().log_end >= followed.leader_high_watermark
        {
            return None;
        }
        let wait_ms = peer_brokers.copy_wait_ms(kind);
        if wait_ms > 0 && !followed.has_waited {
            followed.has_waited = wait_ms <= THROTTLED_PAUSE_MS;
            let at = now + wait_ms.min(THROTTLED_PAUSE_MS);
            followed.resume_ms = Some(at);
            self.pausing.insert((at, key));
        }
        Some(kind)
    }
}

/// The fetch size of a replica that the balancer adds. It shares responses with in-sync replicas, which large reads would delay.
fn move_fetch_bytes(view: &ClusterView) -> i32 {
    let bytes = view.broker_config.balancer.throttle_bytes_per_second / MOVE_FETCHES_PER_SECOND;
    i32::try_from(bytes).unwrap_or(i32::MAX).max(MOVE_FETCH_BYTES_MIN)
}

impl Fetcher {
    /// Starts a conversation with a leader; there is nothing to say yet.
    pub(crate) fn start(leader: i32, number: u16, peer_brokers: Arc<PeerBrokers>, peers: Peers) -> Fetcher {
        let shared = Arc::new(Shared { state: Mutex::new(State::default()), urgent: Notify::new() });
        let conversation = FetchLoop {
            leader,
            number,
            peer_brokers,
            peers,
            shared: shared.clone(),
            session: FollowerSession::default(),
            under_way: VecDeque::new(),
            in_second_lane: false,
            failures: 0,
            place: 0,
            refusals: 0,
            time_limit: FetchTimeout::default(),
        };
        Fetcher { shared, task: tokio::spawn(conversation.run()) }
    }

    /// Follows a partition from now on, in an epoch of the leader.
    pub(crate) fn put(&self, key: Key, partition: Arc<Partition>, leader_epoch: i32) {
        let mut state = self.shared.state.lock();
        let before = state.followed.get(&key);
        // A replica that has moved to another folder is another one, in the same epoch.
        let is_same = |before: &Followed| {
            before.leader_epoch == leader_epoch
                && before.resume_ms.is_none()
                && Arc::ptr_eq(&before.partition, &partition)
                && !partition.is_corrupt()
        };
        if before.is_some_and(is_same) {
            return;
        }
        if let Some(at) = before.and_then(|before| before.resume_ms) {
            state.pausing.remove(&(at, key));
        }
        state.followed.insert(
            key,
            Followed {
                partition,
                leader_epoch,
                failures: 0,
                resume_ms: None,
                leader_high_watermark: i64::MAX,
                has_waited: false,
            },
        );
        state.touched.insert(key);
        state.is_urgent = true;
        drop(state);
        self.shared.urgent.notify_one();
    }

    /// Follows a partition no more.
    pub(crate) fn remove(&self, key: Key) {
        let mut state = self.shared.state.lock();
        if let Some(Followed { resume_ms: Some(at), .. }) = state.followed.remove(&key) {
            state.pausing.remove(&(at, key));
        }
        state.touched.insert(key);
    }
}

impl Drop for Fetcher {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A request under way.
struct UnderWay {
    calling: PendingCall,
    replaced: Replaced,
    sent_ms: u64,
    /// How long the leader may wait for records before it answers.
    wait_ms: u64,
}

/// What the fetcher's task owns.
struct FetchLoop {
    leader: i32,
    number: u16,
    peer_brokers: Arc<PeerBrokers>,
    peers: Peers,
    shared: Arc<Shared>,
    session: FollowerSession,
    under_way: VecDeque<UnderWay>,
    /// Whether the last request went through the second lane.
    in_second_lane: bool,
    /// Failures of the whole conversation in a row.
    failures: u32,
    /// How many places were called in vain: the next one is the leader's in this turn.
    place: usize,
    /// Answers in a row of a node that leads nothing that it was asked for.
    refusals: u32,
    time_limit: FetchTimeout,
}

/// Why a conversation begins anew.
#[derive(Debug, thiserror::Error)]
enum Interruption {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("unexpected response to a Fetch request")]
    NoFetch,
    #[error("the leader returned {0}")]
    Refused(ErrorCode),
}

impl Interruption {
    fn is_of_a_process_that_ends(&self) -> bool {
        matches!(self, Interruption::Call(CallError::Closed(_) | CallError::Refused(_)))
    }

    /// Whether the leader may be at another place.
    fn is_of_a_place(&self) -> bool {
        !matches!(self, Interruption::Call(CallError::Closed(_) | CallError::Busy(_)))
    }
}

impl FetchLoop {
    async fn run(mut self) {
        loop {
            let may_interrupt = self.under_way.len() == 1 && self.session.is_established();
            if self.under_way.is_empty() || (may_interrupt && self.is_urgent()) {
                self.say();
            }
            if let Some(answer) = self.next_answer().await {
                self.note_time(answer.as_ref().err());
                if let Err(failure) = self.take_answer(answer) {
                    self.recover(&failure).await;
                }
            }
        }
    }

    fn is_urgent(&self) -> bool {
        let state = self.shared.state.lock();
        let now = self.peer_brokers.now_ms();
        state.is_urgent || state.pausing.first().is_some_and(|(at, _)| *at <= now)
    }

    /// Waits for the first answer; `None` if there is a reason to speak before that.
    async fn next_answer(&mut self) -> Option<Result<Response, CallError>> {
        let listens =
            self.under_way.is_empty() || (self.under_way.len() == 1 && self.session.is_established());
        let resume = self.shared.state.lock().pausing.first().map(|(at, _)| *at);
        let resume =
            resume.map(|at| Duration::from_millis(at.saturating_sub(self.peer_brokers.now_ms()).max(1)));
        let answer = async {
            match self.under_way.front_mut() {
                Some(first) => (&mut first.calling).await,
                None => std::future::pending().await,
            }
        };
        let paused = async {
            match resume {
                Some(wait) => tokio::time::sleep(wait).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            answer = answer => Some(answer),
            () = self.shared.urgent.notified(), if listens => None,
            () = paused, if listens => None,
        }
    }

    /// Sends the next request, if there is anything to fetch and somebody to ask.
    fn say(&mut self) {
        let view = self.peer_brokers.view();
        let wanted = self.wanted(&view);
        let (delta, replaced) = self.session.next(wanted);
        if self.session.is_empty() {
            // The leader's side of the session is dropped when there is something to say again.
            self.session.restart();
            return;
        }
        let settings = &view.broker_config.replication;
        let own_epoch = view.brokers.get(&self.peer_brokers.node_id()).map_or(-1, |broker| broker.epoch);
        let request = FetchRequest {
            cluster_id: Some(Str::from(&*view.cluster_id)),
            replica_state: ReplicaState { replica_id: self.peer_brokers.node_id(), replica_epoch: own_epoch },
            max_wait_ms: settings.fetch_wait_max_ms,
            min_bytes: settings.fetch_min_bytes,
            max_bytes: settings.fetch_response_max_bytes,
            session_id: delta.session_id,
            session_epoch: delta.session_epoch,
            topics: delta.topics,
            forgotten_topics_data: delta.forgotten,
            ..FetchRequest::default()
        };
        let wait_ms = u64::from(settings.fetch_wait_max_ms.max(0).unsigned_abs());
        let timeout = Duration::from_millis(self.time_limit.limit_ms(wait_ms, socket_timeout_ms(&view)));
        let places = self.peer_brokers.places_of(self.leader);
        let calling = match places.get(self.place % places.len().max(1)) {
            Some(address) => {
                self.in_second_lane = !self.under_way.is_empty() && !self.in_second_lane;
                let lane = Lane::ReplicaFetch(2 * self.number + u16::from(self.in_second_lane));
                self.peers.call(address, lane, FETCH_VERSION, Request::Fetch(request), timeout)
            }
            None => {
                let nowhere = Address { host: format!("broker {}", self.leader), port: 0 };
                Box::pin(std::future::ready(Err(CallError::Refused(nowhere))))
            }
        };
        let sent_ms = self.peer_brokers.now_ms();
        self.under_way.push_back(UnderWay { calling, replaced, sent_ms, wait_ms });
    }

    /// The oldest request has ended: learns from it how long the next ones may take.
    fn note_time(&mut self, error: Option<&CallError>) {
        let Some(ended) = self.under_way.pop_front() else { return };
        match error {
            None => {
                let took_ms = self.peer_brokers.now_ms().saturating_sub(ended.sent_ms);
                self.time_limit.answered(took_ms, ended.wait_ms);
            }
            Some(CallError::Lost { .. }) => {
                self.time_limit.missed(socket_timeout_ms(&self.peer_brokers.view()));
            }
            Some(_) => {}
        }
    }

    /// How the partitions that may have changed are to be asked for.
    fn wanted(&self, view: &ClusterView) -> BTreeMap<Key, Option<SessionPartition>> {
        let max_bytes = view.broker_config.replication.fetch_max_bytes;
        let now = self.peer_brokers.now_ms();
        let mut state = self.shared.state.lock();
        state.is_urgent = false;
        while let Some((at, key)) = state.pausing.first().copied().filter(|(at, _)| *at <= now) {
            state.pausing.remove(&(at, key));
            state.touched.insert(key);
            if let Some(followed) = state.followed.get_mut(&key) {
                followed.resume_ms = None;
            }
        }
        let mut room = if self.failures > 0 { PROBED_MAX } else { usize::MAX };
        let mut wanted = BTreeMap::new();
        while room > 0
            && let Some(key) = state.touched.pop_first()
        {
            let throttle = state.hold_back(key, now, &self.peer_brokers);
            // A replica whose disk failed, or whose role has changed since, asks for nothing.
            let follows = |followed: &&Followed| {
                followed.resume_ms.is_none()
                    && followed.partition.upstream().map(|upstream| upstream.leader_epoch)
                        == Some(followed.leader_epoch)
            };
            let followed = state.followed.get(&key).filter(follows);
            let asked = followed.map(|followed| {
                let position = followed.partition.position();
                SessionPartition {
                    leader_epoch: followed.leader_epoch,
                    offset: position.log_end,
                    last_epoch: position.last_epoch,
                    log_start: position.log_start,
                    max_bytes: if followed.partition.lacks_space_to_copy() {
                        FULL_DISK_BYTES
                    } else if throttle == Some(ThrottleKind::Balancer) {
                        max_bytes.min(move_fetch_bytes(view))
                    } else {
                        max_bytes
                    },
                }
            });
            room -= usize::from(asked.is_some());
            wanted.insert(key, asked);
        }
        wanted
    }

    /// Takes the answer to the oldest request under way.
    fn take_answer(&mut self, answer: Result<Response, CallError>) -> Result<(), Interruption> {
        let Response::Fetch(response) = answer? else { return Err(Interruption::NoFetch) };
        if response.error_code != ErrorCode::NONE {
            return Err(Interruption::Refused(response.error_code));
        }
        if self.failures > 0 {
            self.failures = 0;
            self.peer_brokers.note_back(self.leader);
        }
        self.take_partitions(&response);
        if self.is_of_another_node(&response) {
            self.place += 1;
            self.begin_anew();
            return Ok(());
        }
        if response.session_id == 0 {
            // Nothing is kept for us, so everything has to be said each time.
            self.touch_all();
        }
        self.session.answered(response.session_id);
        Ok(())
    }

    /// Whether an answer is none of the leader's: another node may be where it was, or its name may mean this very node here.
    fn is_of_another_node(&mut self, response: &FetchResponse) -> bool {
        let is_foreign = |data: &PartitionData| {
            matches!(
                data.error_code,
                ErrorCode::NOT_LEADER_OR_FOLLOWER
                    | ErrorCode::UNKNOWN_TOPIC_ID
                    | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            )
        };
        let mut answered = response.responses.iter().flat_map(|topic| &topic.partitions).peekable();
        let leads_nothing = answered.peek().is_some() && answered.all(is_foreign);
        self.refusals = if leads_nothing { self.refusals + 1 } else { 0 };
        if self.refusals < REFUSALS_MAX || self.peer_brokers.places_of(self.leader).len() < 2 {
            return false;
        }
        self.refusals = 0;
        true
    }

    fn take_partitions(&self, response: &FetchResponse) {
        let is_small =
            response.responses.iter().map(|topic| topic.partitions.len()).sum::<usize>() <= PROBED_MAX;
        let (shared, peer_brokers, leader) = (&*self.shared, &*self.peer_brokers, self.leader);
        let take =
            |(key, partition, asked, data): (Key, Arc<Partition>, SessionPartition, &PartitionData)| {
                let outcome = take_data(&partition, asked, data).inspect_err(|reason| {
                    tracing::debug!(%partition, leader, reason, "replication of a partition is backing off");
                });
                let is_early = is_small && data.error_code == ErrorCode::UNKNOWN_LEADER_EPOCH;
                let first_pause_ms = if is_early { NEW_LEADER_PAUSE_MS } else { PAUSE_MIN_MS };
                shared.state.lock().note(
                    key,
                    asked,
                    outcome.is_err().then_some(first_pause_ms),
                    peer_brokers,
                );
            };
        let mut flushing = Vec::new();
        for topic in &response.responses {
            for data in &topic.partitions {
                let key = (topic.topic_id, data.partition_index);
                let later = self.under_way.front().map(|later| &later.replaced);
                let Some(asked) = self.session.asked(&key, later) else { continue };
                let followed = {
                    let state = self.shared.state.lock();
                    let followed = state.followed.get(&key);
                    // What was asked for in another epoch, or before a pause, counts no more.
                    let followed = followed.filter(|followed| {
                        followed.leader_epoch == asked.leader_epoch && followed.resume_ms.is_none()
                    });
                    followed.map(|followed| followed.partition.clone())
                };
                let Some(partition) = followed else { continue };
                let bytes = data.records.as_ref().map_or(0, Records::len);
                if let Some(kind) = partition.copy_throttle() {
                    if let Some(followed) = self.shared.state.lock().followed.get_mut(&key)
                        && data.high_watermark >= 0
                    {
                        followed.leader_high_watermark = data.high_watermark;
                        followed.has_waited &= bytes == 0;
                    }
                    self.peer_brokers.note_copied(kind, bytes);
                }
                if bytes > 0 && partition.log().flushes_next_append() {
                    flushing.push((key, partition, asked, data));
                } else {
                    take((key, partition, asked, data));
                }
            }
        }
        if !flushing.is_empty() {
            fsync_threads::for_each(flushing, take);
        }
    }

    fn touch_all(&self) {
        let mut state = self.shared.state.lock();
        let all: Vec<Key> = state.followed.keys().copied().collect();
        state.touched.extend(all);
    }

    /// Forgets what was said, so that everything is said once more.
    fn begin_anew(&mut self) {
        self.under_way.clear();
        match self.failures {
            0 => self.touch_all(),
            // The others were touched with the first failure, and still are.
            _ => self.shared.state.lock().touched.extend(self.session.keys()),
        }
        self.session.restart();
    }

    /// The conversation broke: it begins anew after a pause.
    async fn recover(&mut self, reason: &Interruption) {
        self.begin_anew();
        if reason.is_of_a_place() {
            self.place += 1;
        }
        let backoff = self.peer_brokers.view().broker_config.replication.fetch_backoff_ms;
        let pause = pause_ms(PAUSE_MIN_MS, self.failures, backoff);
        match self.failures {
            0 => tracing::info!(leader = self.leader, %reason, "replication is interrupted"),
            _ => tracing::debug!(leader = self.leader, %reason, "replication is still interrupted"),
        }
        if self.failures == 0 && reason.is_of_a_process_that_ends() {
            self.peer_brokers.note_gone(self.leader);
        }
        self.failures = self.failures.saturating_add(1);
        tokio::time::sleep(Duration::from_millis(PAUSE_MIN_MS)).await;
        // A partition that is given to this fetcher meanwhile may mean that the leader is back.
        let rest = Duration::from_millis(pause.saturating_sub(PAUSE_MIN_MS));
        let _early = tokio::time::timeout(rest, self.shared.urgent.notified()).await;
    }
}

/// `replica.socket.timeout.ms`.
fn socket_timeout_ms(view: &ClusterView) -> u64 {
    u64::from(view.broker_config.replication.socket_timeout_ms.max(0).unsigned_abs())
}

/// The pause after a number of failures in a row.
fn pause_ms(first_ms: u64, failures: u32, backoff_ms: i32) -> u64 {
    let most = u64::from(backoff_ms.max(1).unsigned_abs());
    (first_ms << failures.min(16)).min(most)
}

/// Takes what came for one partition; why not, if it has to be asked for again after a pause.
fn take_data(partition: &Partition, asked: SessionPartition, data: &PartitionData) -> Result<(), String> {
    let epoch = asked.leader_epoch;
    let (diverging_epoch, diverging_end) = (data.diverging_epoch.epoch, data.diverging_epoch.end_offset);
    let done = match data.error_code {
        ErrorCode::NONE | ErrorCode::OFFSET_OUT_OF_RANGE if partition.is_corrupt() => {
            match partition.repair(epoch, asked.offset, data.log_start_offset) {
                Ok(false) => return Err("the corrupt replica has not left the ISR yet".to_owned()),
                repaired => repaired.map(|_| ()),
            }
        }
        ErrorCode::NONE if diverging_end >= 0 => {
            let diverged = partition.diverge(epoch, asked.offset, diverging_epoch, diverging_end);
            diverged.transpose().map(|_| ())
        }
        ErrorCode::NONE => {
            let bytes = data.records.as_ref().map(|records| records.to_bytes()).unwrap_or_default();
            let copied = FetchedData {
                leader_epoch: epoch,
                offset: asked.offset,
                batches: whole_batches(bytes, epoch).inspect_err(|reason| {
                    tracing::warn!(%partition, offset = asked.offset, reason, "the leader sent an invalid batch");
                })?,
                high_watermark: data.high_watermark,
                log_start: data.log_start_offset,
            };
            partition.copy(copied).map(|_| ())
        }
        ErrorCode::OFFSET_OUT_OF_RANGE if data.log_start_offset >= 0 && diverging_end >= 0 => {
            let restarted =
                partition.restart_within(epoch, asked.offset, data.log_start_offset, diverging_end);
            match restarted.transpose() {
                // Nothing moved, so the same question would bring the same answer.
                Ok(Some(end)) if end == asked.offset => {
                    return Err(format!("offset {end} is out of the leader's range"));
                }
                Ok(_) => Ok(()),
                Err(error) => Err(error),
            }
        }
        ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE => {
            partition.skip_uploaded(epoch, asked.offset, data.log_start_offset);
            return Err(data.error_code.to_string());
        }
        error => return Err(error.to_string()),
    };
    done.map_err(|error| {
        // A full disk is logged once for the whole directory.
        if !error.is_out_of_space() {
            tracing::warn!(%partition, offset = asked.offset, %error, "cannot append the records fetched from the leader");
        }
        error.to_string()
    })
}

/// The whole batches of an answer, whose last one may be cut off.
fn whole_batches(bytes: bytes::Bytes, leader_epoch: i32) -> Result<Vec<Batch>, String> {
    let mut batches = Vec::new();
    for batch in Batch::iter(bytes) {
        match batch {
            Ok(batch) if batch.header().partition_leader_epoch > leader_epoch => {
                // No CRC covers the epoch. The batches before it are appended, so that the next fetch shows the leader where it is.
                if batches.is_empty() {
                    return Err(format!(
                        "a batch has leader epoch {}, but the partition is in epoch {leader_epoch}; if the znodes were restored \
                         from an older state, raise leader_epoch in the partition's state znode above that of the batch",
                        batch.header().partition_leader_epoch
                    ));
                }
                break;
            }
            Ok(batch) => batches.push(batch),
            Err(ParseFault::Header(HeaderFault::Truncated(_)) | ParseFault::Incomplete { .. })
                if !batches.is_empty() =>
            {
                break;
            }
            Err(fault) => return Err(fault.to_string()),
        }
    }
    Ok(batches)
}
