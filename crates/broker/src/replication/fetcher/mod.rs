//! A replica fetcher: long-polls one leader for all partitions that are assigned to the fetcher.
//!
//! Usually one request is in flight. If partitions are added or become fetchable again while it waits, a second request is sent
//! on the fetcher's other lane, and the leader completes the first immediately. Responses are processed in request order. Memory
//! is bounded by `replica.fetch.response.max.bytes` per in-flight request. A distant leader gets many requests at once: see `pipeline`.
//!
//! An unreachable leader and a partition with an error are retried after a backoff that doubles up to `replica.fetch.backoff.ms`.
//! A new role for the partition ends the backoff. If the leader is not at its first address, the next one is tried. Throttled
//! partitions also pause. Until a failed leader responds again, only a few partitions are requested from it.
//!
//! Throttled replicas have a second fetch loop with its own session and connections, so that their large responses do not delay
//! the in-sync replicas. Invariant: a partition is in one loop. Within a leader epoch it changes loops only between two requests,
//! so the leader receives its fetch offsets in order.
mod flushes;
mod pipeline;

use super::fetch_timeout::FetchTimeout;
use super::history_fields::{decode_histories, encode_samples};
use super::peer_brokers::PeerBrokers;
use super::peer_endpoint::{FetchOptions, PeerEndpoint};
use super::response::take_data;
use super::session::{FollowerSession, Key, Replaced, SessionPartition};
use crate::ErrorCode;
use crate::partition::{Partition, blocking};
use crate::throttle::ThrottleKind;
use base::Mutex;
use controller::view::ClusterView;
use kafka_wire::messages::FetchRequest;
use kafka_wire::messages::FetchResponse;
use kafka_wire::messages::fetch::{FetchTopic, PartitionData, PartitionSamples};
use kafka_wire::{Records, Response};
use net::{CallError, PendingCall};
use pipeline::Pipelining;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

/// The initial backoff after a failure.
const PAUSE_MIN_MS: u64 = 20;
/// The same if the leader has not applied its new epoch yet. That takes about a millisecond for a few partitions, and producers wait meanwhile.
const NEW_LEADER_PAUSE_MS: u64 = 1;
/// After this many consecutive responses in which a node leads none of the requested partitions, it is assumed not to be the
/// leader. A leader that has not yet learned of its election responds like that briefly.
const REFUSALS_MAX: u32 = 5;
/// The number of partitions requested from an unresponsive leader. Listing tens of thousands repeatedly would delay this node in
/// following their new leaders.
const PROBED_MAX: usize = 100;
/// The longest pause of a throttled partition, so that a change of the limit takes effect soon.
const THROTTLED_PAUSE_MS: u64 = 100;
/// Into how many fetches one second of the balancer's throttle is divided, and their smallest size.
const MOVE_FETCHES_PER_SECOND: i64 = 256;
const MOVE_FETCH_BYTES_MIN: i32 = 16 << 10;
/// From this size on, a throttled response is appended outside the threads that serve requests.
const BLOCKING_BYTES_MIN: usize = 64 << 10;
/// How much a partition fetches while the disk is full: enough for transaction markers and the log start offset.
const FULL_DISK_BYTES: i32 = 4096;

/// A running fetcher. Dropping it stops its fetch loops.
pub(crate) struct Fetcher {
    loops: Arc<Loops>,
    tasks: [JoinHandle<()>; 2],
}

/// The partitions of the two fetch loops.
#[derive(Default)]
struct Loops {
    unthrottled: Shared,
    throttled: Shared,
    /// Held while a partition enters or leaves a loop; taken before their locks.
    membership: Mutex<()>,
}

impl Loops {
    fn get(&self, is_throttled: bool) -> &Shared {
        if is_throttled { &self.throttled } else { &self.unthrottled }
    }

    /// Moves a partition from the other loop into this one, unless it was removed meanwhile.
    fn transfer(&self, key: Key, is_throttled: bool) {
        let _membership = self.membership.lock();
        if let Some(followed) = self.get(!is_throttled).remove(key) {
            self.get(is_throttled).put(key, followed.partition, followed.leader_epoch);
        }
    }
}

/// The partitions of one fetch loop.
#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    /// Signals that a request should be sent without waiting for the pending response.
    urgent: Notify,
}

#[derive(Default)]
struct State {
    followed: BTreeMap<Key, Followed>,
    /// Partitions whose fetch parameters may have changed.
    touched: BTreeSet<Key>,
    /// Paused partitions, by the time at which they resume.
    pausing: BTreeSet<(u64, Key)>,
    /// Whether partitions were added since the last request.
    is_urgent: bool,
}

/// A partition of this fetcher.
struct Followed {
    partition: Arc<Partition>,
    leader_epoch: i32,
    /// The number of consecutive failures.
    failures: u32,
    /// When it may be fetched again after a failure.
    resume_ms: Option<u64>,
    /// The high watermark in the last throttled response.
    leader_high_watermark: i64,
    /// Whether its pause has paid for all bytes copied before it. It then fetches once regardless of the limit, so that partitions alternate.
    has_waited: bool,
    /// Throttled bytes that were copied since the last flush began.
    unflushed_bytes: usize,
    /// Whether the leader has compared the log with its own. Until then every request carries samples.
    is_compared: bool,
}

impl Followed {
    /// Ends the comparison if the leader has accepted a request with samples, or one of an empty log.
    #[cold]
    fn note_comparison(&mut self, requested: SessionPartition, data: &PartitionData) {
        let is_accepted = data.error_code == ErrorCode::NONE && data.diverging_epoch.end_offset < 0;
        if is_accepted && (requested.is_sampled || requested.last_epoch < 0) {
            self.is_compared = true;
            self.partition.note_compared();
        }
    }
}

impl State {
    /// Schedules a partition's next fetch. After a failure it pauses, for `first_pause_ms` the first time.
    fn note(
        &mut self,
        key: Key,
        requested: SessionPartition,
        first_pause_ms: Option<u64>,
        peer_brokers: &PeerBrokers,
    ) {
        self.touched.insert(key);
        let Some(followed) =
            self.followed.get_mut(&key).filter(|it| it.leader_epoch == requested.leader_epoch)
        else {
            return;
        };
        if followed.resume_ms.is_some() {
            return;
        }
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

/// The fetch size of a replica that the balancer adds. Small fetches spread its load evenly.
fn move_fetch_bytes(view: &ClusterView) -> i32 {
    let bytes = view.broker_config.balancer.throttle_bytes_per_second / MOVE_FETCHES_PER_SECOND;
    i32::try_from(bytes).unwrap_or(i32::MAX).max(MOVE_FETCH_BYTES_MIN)
}

impl Fetcher {
    /// Starts a fetcher without partitions. `connect` creates the endpoint of the throttled or the unthrottled loop.
    pub(super) fn start(
        leader: i32,
        peer_brokers: &Arc<PeerBrokers>,
        connect: &dyn Fn(bool) -> PeerEndpoint,
    ) -> Fetcher {
        let loops = Arc::new(Loops::default());
        let tasks = [false, true].map(|is_throttled| {
            let fetch_loop = FetchLoop {
                leader,
                endpoint: connect(is_throttled),
                peer_brokers: peer_brokers.clone(),
                loops: loops.clone(),
                is_throttled,
                session: FollowerSession::default(),
                in_flight: VecDeque::new(),
                failures: 0,
                refusals: 0,
                time_limit: FetchTimeout::default(),
                unflushed: Vec::new(),
                pipelining: Pipelining::default(),
            };
            base::spawn(fetch_loop.run())
        });
        Fetcher { loops, tasks }
    }

    /// Starts fetching a partition in a leader epoch.
    pub(crate) fn put(&self, key: Key, partition: Arc<Partition>, leader_epoch: i32) {
        let is_throttled = partition.copy_throttle().is_some();
        let (target, other) = (self.loops.get(is_throttled), self.loops.get(!is_throttled));
        let _membership = self.loops.membership.lock();
        let other_epoch = other.state.lock().followed.get(&key).map(|followed| followed.leader_epoch);
        debug_assert!(
            other_epoch.is_none() || !target.state.lock().followed.contains_key(&key),
            "{partition} is in both fetch loops"
        );
        if other_epoch == Some(leader_epoch) {
            return other.put(key, partition, leader_epoch);
        }
        other.remove(key);
        target.put(key, partition, leader_epoch);
    }

    /// Ends the fetcher and returns its partitions with their leader epochs. A loop that is blocked skips the rest of its response.
    pub(crate) fn into_partitions(self) -> Vec<(Key, Arc<Partition>, i32)> {
        let _membership = self.loops.membership.lock();
        let all = [false, true].map(|it| std::mem::take(&mut self.loops.get(it).state.lock().followed));
        all.into_iter().flatten().map(|(key, it)| (key, it.partition, it.leader_epoch)).collect()
    }

    /// Requests a partition again at once.
    pub(crate) fn touch(&self, key: Key) {
        for shared in [false, true].map(|it| self.loops.get(it)) {
            let mut state = shared.state.lock();
            if state.followed.contains_key(&key) {
                state.touched.insert(key);
                state.is_urgent = true;
                shared.urgent.notify_one();
            }
        }
    }

    /// Stops following a partition.
    pub(crate) fn remove(&self, key: Key) {
        let _membership = self.loops.membership.lock();
        self.loops.unthrottled.remove(key);
        self.loops.throttled.remove(key);
    }
}

impl Shared {
    fn put(&self, key: Key, partition: Arc<Partition>, leader_epoch: i32) {
        let mut state = self.state.lock();
        let before = state.followed.get(&key);
        // A replica that moved to another log directory is a different object in the same epoch.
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
                unflushed_bytes: 0,
                is_compared: false,
            },
        );
        state.touched.insert(key);
        state.is_urgent = true;
        drop(state);
        self.urgent.notify_one();
    }

    fn remove(&self, key: Key) -> Option<Followed> {
        let mut state = self.state.lock();
        let followed = state.followed.remove(&key)?;
        if let Some(at) = followed.resume_ms {
            state.pausing.remove(&(at, key));
        }
        state.touched.insert(key);
        Some(followed)
    }
}

impl Drop for Fetcher {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

struct InFlightRequest {
    calling: PendingCall,
    replaced: Replaced,
    is_pipelined: bool,
    sent_us: u64,
    /// How long the leader may wait for records before it responds.
    wait_ms: u64,
}

/// The state owned by the fetcher's task.
struct FetchLoop {
    leader: i32,
    endpoint: PeerEndpoint,
    peer_brokers: Arc<PeerBrokers>,
    loops: Arc<Loops>,
    is_throttled: bool,
    session: FollowerSession,
    in_flight: VecDeque<InFlightRequest>,
    /// The number of consecutive failures of whole requests.
    failures: u32,
    /// The number of consecutive responses in which the node led none of the requested partitions.
    refusals: u32,
    time_limit: FetchTimeout,
    /// The partitions with appended records that cannot be acknowledged before a flush.
    unflushed: Vec<Arc<Partition>>,
    pipelining: Pipelining,
}

/// Why a fetch loop restarts its session.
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
    fn is_closed_or_refused(&self) -> bool {
        matches!(self, Interruption::Call(CallError::Closed(_) | CallError::Refused(_)))
    }

    /// Whether the leader may be at another address.
    fn may_be_wrong_address(&self) -> bool {
        !matches!(self, Interruption::Call(CallError::Closed(_) | CallError::Busy(_)))
    }
}

impl FetchLoop {
    async fn run(mut self) {
        loop {
            if self.in_flight.is_empty() || (self.may_interrupt() && self.is_urgent()) {
                self.send_fetch();
            }
            while self.is_pipelined_fetch_due() {
                self.send_fetch();
            }
            if let Some(reply) = self.next_response().await {
                match self.handle_responses(reply) {
                    Ok(()) => self.wait_for_flushes().await,
                    Err(failure) => self.recover(&failure).await,
                }
            }
        }
    }

    fn shared(&self) -> &Shared {
        self.loops.get(self.is_throttled)
    }

    /// Whether a plain request may be sent now, although others are in flight.
    fn may_interrupt(&self) -> bool {
        self.is_pipelining() || (self.in_flight.len() == 1 && self.session.is_established())
    }

    fn is_urgent(&self) -> bool {
        let state = self.shared().state.lock();
        let now = self.peer_brokers.now_ms();
        state.is_urgent || state.pausing.first().is_some_and(|(at, _)| *at <= now)
    }

    /// Waits for the oldest response. Returns `None` if another request should be sent first.
    async fn next_response(&mut self) -> Option<Result<Response, CallError>> {
        let listens = self.in_flight.is_empty() || self.may_interrupt();
        let resume = self.shared().state.lock().pausing.first().map(|(at, _)| *at);
        let resume =
            resume.map(|at| Duration::from_millis(at.saturating_sub(self.peer_brokers.now_ms()).max(1)));
        let response = async {
            match self.in_flight.front_mut() {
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
            response = response => Some(response),
            () = self.loops.get(self.is_throttled).urgent.notified(), if listens => None,
            () = paused, if listens => None,
        }
    }

    /// Sends the next request, if there is anything to fetch and the leader has an address.
    fn send_fetch(&mut self) {
        let view = self.peer_brokers.view();
        let wanted = self.wanted(&view);
        let has_samples = wanted.values().flatten().any(|requested| requested.is_sampled);
        let (delta, replaced) = self.session.next(wanted);
        if self.session.is_empty() {
            // Otherwise the partitions only pause, and still follow this leader.
            if self.session.is_established() && self.shared().state.lock().followed.is_empty() {
                self.endpoint.close_session(delta.session_id, &view);
            }
            if std::mem::take(&mut self.pipelining.sequence) > 0 {
                self.in_flight.clear();
            }
            self.session.restart();
            return;
        }
        let settings = &view.broker_config.replication;
        let mut request = FetchRequest {
            max_wait_ms: settings.fetch_wait_max_ms,
            min_bytes: settings.fetch_min_bytes,
            max_bytes: settings.fetch_response_max_bytes,
            session_id: delta.session_id,
            session_epoch: delta.session_epoch,
            log_samples: if has_samples { self.samples(&delta.topics) } else { Vec::new() },
            topics: delta.topics,
            forgotten_topics_data: delta.forgotten,
            ..FetchRequest::default()
        };
        let wait_ms = u64::from(settings.fetch_wait_max_ms.max(0).unsigned_abs());
        let timeout = Duration::from_millis(self.time_limit.limit_ms(wait_ms, socket_timeout_ms(&view)));
        // The leader reads ahead on the connection of a pipeline.
        let interrupts = !self.in_flight.is_empty() && !self.is_pipelining();
        self.pipeline(&mut request, &replaced, &view);
        let (has_session, is_pipelined, sent_us) =
            (self.session.is_established(), self.is_pipelining(), self.peer_brokers.now_us());
        let calling = self.endpoint.fetch(request, FetchOptions { timeout, interrupts, has_session }, &view);
        self.in_flight.push_back(InFlightRequest { calling, replaced, is_pipelined, sent_us, wait_ms });
    }

    /// Samples of the partitions in a request that the leader has not compared yet.
    #[cold]
    fn samples(&self, topics: &[FetchTopic]) -> Vec<PartitionSamples> {
        let named =
            topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (topic.topic_id, it.partition)));
        let sample = |key: Key| {
            let requested = self.session.requested(&key, None).filter(|requested| requested.is_sampled)?;
            let partition = self.shared().state.lock().followed.get(&key)?.partition.clone();
            let samples = partition.samples(requested.offset);
            (!samples.is_empty()).then(|| encode_samples(key, samples))
        };
        blocking(|| named.filter_map(sample).collect())
    }

    /// Adapts the fetch timeout and the window after a request has ended.
    fn note_time(&mut self, ended: &InFlightRequest, reply: &Result<Response, CallError>) {
        match reply {
            Ok(Response::Fetch(response)) => {
                let (now_us, timing, pipelining) =
                    (self.peer_brokers.now_us(), &response.timing, &mut self.pipelining);
                let waited_since_us =
                    std::mem::replace(&mut pipelining.received_us, now_us).max(ended.sent_us);
                self.time_limit.on_response(now_us.saturating_sub(waited_since_us) / 1_000, ended.wait_ms);
                if response.error_code == ErrorCode::NONE {
                    let window = pipelining.round_trip.window();
                    pipelining.round_trip.record(
                        ended.sent_us,
                        now_us,
                        timing.held_us,
                        record_bytes(response),
                    );
                    pipelining.leader_time_ms = timing.time_ms;
                    // A smaller window has no room for the acknowledgement of this response.
                    pipelining.must_end |= pipelining.round_trip.window() < window;
                }
                // A pipelined request may have been sent many waits ago.
                let held_us = if ended.is_pipelined { timing.held_us.max(0).unsigned_abs() } else { 0 };
                self.peer_brokers.note_contact((ended.sent_us + held_us).min(now_us) / 1_000);
            }
            Err(CallError::Lost { .. }) => {
                self.time_limit.missed(socket_timeout_ms(&self.peer_brokers.view()))
            }
            _ => {}
        }
    }

    /// The fetch parameters of the partitions that may have changed.
    fn wanted(&self, view: &ClusterView) -> BTreeMap<Key, Option<SessionPartition>> {
        let max_bytes = view.broker_config.replication.fetch_max_bytes;
        let now = self.peer_brokers.now_ms();
        let mut state = self.shared().state.lock();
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
            state.pause_until_flushed(key, now);
            // A replica whose disk has failed or whose role has changed is not fetched.
            let follows = |followed: &&Followed| {
                followed.resume_ms.is_none()
                    && followed.partition.upstream().map(|upstream| upstream.leader_epoch)
                        == Some(followed.leader_epoch)
            };
            let followed = state.followed.get(&key).filter(follows);
            let requested = followed.map(|followed| {
                let position = followed.partition.position();
                SessionPartition {
                    leader_epoch: followed.leader_epoch,
                    offset: position.log_end,
                    last_epoch: position.last_epoch,
                    log_start: position.log_start,
                    is_sampled: !followed.is_compared && position.last_epoch >= 0,
                    max_bytes: if followed.partition.lacks_space_to_copy() {
                        FULL_DISK_BYTES
                    } else if throttle == Some(ThrottleKind::Balancer) {
                        max_bytes.min(move_fetch_bytes(view))
                    } else {
                        max_bytes
                    },
                }
            });
            room -= usize::from(requested.is_some());
            wanted.insert(key, requested);
        }
        wanted
    }

    /// Handles the response to the oldest in-flight request.
    fn handle_response(&mut self, reply: Result<Response, CallError>) -> Result<(), Interruption> {
        let Some(ended) = self.in_flight.pop_front() else { return Ok(()) };
        self.note_time(&ended, &reply);
        let Response::Fetch(response) = reply? else { return Err(Interruption::NoFetch) };
        if response.error_code != ErrorCode::NONE {
            return Err(Interruption::Refused(response.error_code));
        }
        if self.failures > 0 {
            self.failures = 0;
            self.peer_brokers.mark_reachable(self.leader);
        }
        let mut unflushed = std::mem::take(&mut self.unflushed);
        let mut take = || self.take_partitions(&response, ended.is_pipelined, &mut unflushed);
        let is_taken = if self.is_throttled && record_bytes(&response) >= BLOCKING_BYTES_MIN {
            blocking(take)
        } else {
            take()
        };
        self.unflushed = unflushed;
        self.pipelining.must_end |= self.is_pipelining() && (!is_taken || response.ends_pipeline);
        if self.is_of_another_node(&response) {
            self.endpoint.try_next_address();
            self.start_over();
            return Ok(());
        }
        if response.session_id == 0 {
            // The leader keeps no session, so every request must list all partitions.
            self.touch_all();
        }
        self.session.on_response(response.session_id);
        Ok(())
    }

    /// Whether a response is not from the leader. Another node may have taken its address, or its host name may resolve to this
    /// node.
    fn is_of_another_node(&mut self, response: &FetchResponse) -> bool {
        let is_foreign = |data: &PartitionData| {
            matches!(
                data.error_code,
                ErrorCode::NOT_LEADER_OR_FOLLOWER
                    | ErrorCode::UNKNOWN_TOPIC_ID
                    | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            )
        };
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions).peekable();
        let leads_nothing = partitions.peek().is_some() && partitions.all(is_foreign);
        self.refusals = if leads_nothing { self.refusals + 1 } else { 0 };
        if self.refusals < REFUSALS_MAX || !self.endpoint.has_other_address() {
            return false;
        }
        self.refusals = 0;
        true
    }

    /// Returns false if a partition has failed or was skipped.
    fn take_partitions(
        &self,
        response: &FetchResponse,
        is_pipelined: bool,
        unflushed: &mut Vec<Arc<Partition>>,
    ) -> bool {
        let count: usize = response.responses.iter().map(|topic| topic.partitions.len()).sum();
        let (mut taken, mut read_positions) = (0, response.read_positions.iter());
        let is_small = count <= PROBED_MAX;
        let mut note = |key, partition: &Partition, requested, error_code, outcome: Result<(), String>| {
            if let Err(reason) = &outcome {
                tracing::debug!(%partition, leader = self.leader, reason, "replication of a partition is backing off");
            }
            taken += usize::from(outcome.is_ok());
            let is_early = is_small && error_code == ErrorCode::UNKNOWN_LEADER_EPOCH;
            let first_pause_ms = if is_early { NEW_LEADER_PAUSE_MS } else { PAUSE_MIN_MS };
            self.shared().state.lock().note(
                key,
                requested,
                outcome.is_err().then_some(first_pause_ms),
                &self.peer_brokers,
            );
        };
        let mut transfers = Vec::new();
        let histories = decode_histories(&response.histories);
        for topic in &response.responses {
            for data in &topic.partitions {
                let key = (topic.topic_id, data.partition_index);
                let read_at = read_positions.next();
                let later = self.in_flight.back().map(|later| &later.replaced);
                let Some(requested) = self.session.requested(&key, later) else { continue };
                let followed = {
                    let mut state = self.shared().state.lock();
                    let followed = state.followed.get_mut(&key);
                    // Ignore data that was requested in another epoch or before a pause, unless the leader would not repeat it.
                    let followed = followed.filter(|followed| {
                        followed.leader_epoch == requested.leader_epoch
                            && (followed.resume_ms.is_none() || has_only_offsets(data))
                    });
                    followed.and_then(|followed| {
                        let requested = if is_pipelined {
                            followed.equivalent_fetch(requested, data, read_at)?
                        } else {
                            requested
                        };
                        if !followed.is_compared {
                            followed.note_comparison(requested, data);
                        }
                        Some((followed.partition.clone(), requested))
                    })
                };
                let Some((partition, requested)) = followed else { continue };
                let bytes = data.records.as_ref().map_or(0, Records::len);
                let throttle = partition.copy_throttle();
                if throttle.is_some() != self.is_throttled
                    && data.error_code == ErrorCode::NONE
                    && later.is_none()
                {
                    transfers.push(key);
                }
                if let Some(kind) = throttle {
                    if let Some(followed) = self.shared().state.lock().followed.get_mut(&key)
                        && data.high_watermark >= 0
                    {
                        followed.leader_high_watermark = data.high_watermark;
                        followed.has_waited &= bytes == 0;
                        followed.write_behind(bytes);
                    }
                    self.peer_brokers.note_copied(kind, bytes);
                }
                let outcome = take_data(&partition, requested, data, histories.get(&key));
                note(key, &partition, requested, data.error_code, outcome);
                if bytes > 0 && partition.flush_if_due() < partition.log().log_end_offset() {
                    unflushed.push(partition);
                }
            }
        }
        transfers.into_iter().for_each(|key| self.loops.transfer(key, !self.is_throttled));
        taken == count
    }

    fn touch_all(&self) {
        let mut state = self.shared().state.lock();
        let all: Vec<Key> = state.followed.keys().copied().collect();
        state.touched.extend(all);
    }

    /// Resets the session, so that the next request lists all partitions.
    fn start_over(&mut self) {
        self.pipelining.sequence = 0;
        self.in_flight.clear();
        self.unflushed.clear();
        match self.failures {
            0 => self.touch_all(),
            // The other partitions were marked at the first failure, and still are.
            _ => self.shared().state.lock().touched.extend(self.session.keys()),
        }
        self.session.restart();
    }

    /// Restarts the session after a failure and a backoff.
    async fn recover(&mut self, reason: &Interruption) {
        self.start_over();
        if self.failures == 0 {
            // The leader may come back from a backup.
            self.shared()
                .state
                .lock()
                .followed
                .values_mut()
                .for_each(|followed| followed.is_compared = false);
        }
        if reason.may_be_wrong_address() {
            self.endpoint.try_next_address();
        }
        let backoff = self.peer_brokers.view().broker_config.replication.fetch_backoff_ms;
        let pause = pause_ms(PAUSE_MIN_MS, self.failures, backoff);
        match self.failures {
            0 => tracing::info!(leader = self.leader, %reason, "replication is interrupted"),
            _ => tracing::debug!(leader = self.leader, %reason, "replication is still interrupted"),
        }
        if self.failures == 0 && reason.is_closed_or_refused() {
            self.peer_brokers.note_gone(self.leader);
        }
        self.failures = self.failures.saturating_add(1);
        tokio::time::sleep(Duration::from_millis(PAUSE_MIN_MS)).await;
        // A partition that is added meanwhile may mean that the leader is back.
        let rest = Duration::from_millis(pause.saturating_sub(PAUSE_MIN_MS));
        let _early = tokio::time::timeout(rest, self.shared().urgent.notified()).await;
    }
}

/// Whether the leader only reports a new high watermark or log start offset, which it does once in a session.
fn has_only_offsets(data: &PartitionData) -> bool {
    data.error_code == ErrorCode::NONE
        && data.diverging_epoch.end_offset < 0
        && data.records.as_ref().is_none_or(Records::is_empty)
}

fn record_bytes(response: &FetchResponse) -> usize {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.filter_map(|data| data.records.as_ref()).map(Records::len).sum()
}

/// `replica.socket.timeout.ms`.
fn socket_timeout_ms(view: &ClusterView) -> u64 {
    u64::from(view.broker_config.replication.socket_timeout_ms.max(0).unsigned_abs())
}

/// The backoff after a number of consecutive failures.
fn pause_ms(first_ms: u64, failures: u32, backoff_ms: i32) -> u64 {
    let most = u64::from(backoff_ms.max(1).unsigned_abs());
    (first_ms << failures.min(16)).min(most)
}
