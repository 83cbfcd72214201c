//! Follower fetches. Their sessions stay registered with their partitions, so that the cost of a fetch depends on what changed
//! rather than on the number of partitions.
//!
//! Each partition in a session is clean or stale. A clean partition was read to its end, the follower has its latest offsets, and
//! it notifies the session's waiter of changes. A stale partition is read by the next fetch. A partition is stale if the follower
//! lists it again, if it changed, or if it was not read to its end.
//!
//! Invariants: a session's epoch identifies the only request that may come next. A plain request that arrives while its predecessor is
//! waiting completes the predecessor immediately. Responses are built in request order. A session belongs to one incarnation of
//! one broker. `pipeline` handles the requests that do not complete their predecessor.
//! Tested in `crates/broker/src/tests/fetching.rs`, `crates/broker/src/tests/replication.rs` and
//! `crates/broker/src/tests/pipelining.rs`.
mod pipeline;

use super::{FetchLimits, Outcome, read_one};
use crate::ErrorCode;
use crate::cold_reads::Prefetch;
use crate::partition::{Reader, Subscription};
use crate::replication::PeerBrokers;
use crate::requests::{
    FetchPartition, FetchReply, FetchRequest, FetchedPartition, FollowerReply, Replica, TopicKey,
};
use crate::source::Source;
use crate::waiters::{Waiter, Woken};
use base::Mutex;
use kafka_wire::messages::fetch::{FetchTiming, ReadPosition};
use pipeline::{Pipeline, Read, ReadAhead};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

/// The maximum number of follower sessions. Each fetcher of another broker has one.
const SESSIONS_MAX: usize = 1_000;
/// A session that was idle for this many milliseconds may be evicted for a new one.
const IDLE_MS: u64 = 120_000;
/// The maximum number of partitions in a session. A broker that follows more fetches without a session.
const SESSION_PARTITIONS_MAX: usize = 200_000;
/// How long a request that overtook its predecessor waits for it. A fetcher's two in-flight requests use separate connections.
const OVERTAKEN_WAIT: Duration = Duration::from_millis(100);
/// The reported offsets of a partition that is new to the session, or whose follower has not adopted the last ones.
const UNREPORTED: (i64, i64) = (-1, -1);

/// The sessions of all brokers that fetch from this one.
#[derive(Default)]
pub(crate) struct ReplicaSessions {
    inner: Mutex<BTreeMap<i32, Arc<Entry>>>,
    /// Each pipeline holds a reference.
    pipelines: Arc<()>,
}

struct Entry {
    replica: Replica,
    used_ms: AtomicU64,
    turn: Mutex<FetchRound>,
    /// Notifies a request that arrived early that the expected epoch has advanced.
    epoch_advanced: Notify,
    session: tokio::sync::Mutex<Session>,
}

/// The session's current request.
struct FetchRound {
    next_epoch: i32,
    /// Notifies the current request that the next one has arrived.
    superseded: Arc<Notify>,
    /// Set if the newest request was pipelined.
    pipeline: Option<Arc<Pipeline>>,
}

impl FetchRound {
    fn end_pipeline(&mut self) {
        if let Some(pipeline) = self.pipeline.take() {
            pipeline.end();
        }
    }
}

/// A session's state for one partition.
struct Slot {
    request: FetchPartition,
    source: Result<Source, ErrorCode>,
    /// Its position in the read order. A partition that returned records moves to the end.
    place: u64,
    /// Whether the follower has sent a new fetch position and no read has succeeded since.
    fresh: bool,
    /// The high watermark and log start offset last sent to the follower.
    reported: (i64, i64),
    prefetch: Prefetch,
    subscription: Option<Arc<Subscription>>,
}

impl Slot {
    /// Lets the partition know that the follower fetches it, after the request or the source has changed.
    #[inline]
    fn subscribe(&mut self, reader: &Reader, contact_ms: &Arc<AtomicU64>) {
        let (Ok(Source::Partition(partition)), Reader::Replica(replica)) = (&self.source, reader) else {
            self.subscription = None;
            return;
        };
        let epoch = self.request.current_leader_epoch;
        if !self.subscription.as_ref().is_some_and(|it| it.is_for(partition, epoch)) {
            self.subscription = Some(partition.subscribe(replica.id, epoch, contact_ms));
        }
    }
}

/// One fetcher's session.
struct Session {
    slots: Vec<Option<Slot>>,
    free: Vec<usize>,
    places: HashMap<(TopicKey, i32), usize>,
    next_place: u64,
    stale: BTreeSet<(u64, usize)>,
    /// The partitions to read again for the next request.
    again: Vec<usize>,
    waiter: Arc<Waiter>,
    limits: FetchLimits,
    /// When the last two responses were complete, the older one first. At most two requests are in flight, so the follower has received
    /// the older one when it sends the next request.
    responded_ms: Option<[u64; 2]>,
    /// The time after which the follower sent its newest request, or 0.
    contact_ms: Arc<AtomicU64>,
    read_ahead: ReadAhead,
}

/// A response that is being built.
#[derive(Default)]
struct ResponseBuilder {
    partitions: BTreeMap<usize, FetchedPartition>,
    size: usize,
    is_due: bool,
    /// For a pipelined request, the reads of `partitions`.
    reads: Option<BTreeMap<usize, Read>>,
    /// Whether a new high watermark waits for the next records, so that a write uses only one fetch of the window.
    defers_high_watermarks: bool,
}

impl ReplicaSessions {
    /// Handles a request that opens or continues a session. `fresh_id` generates a session ID.
    pub(crate) async fn fetch(
        &self,
        mut request: FetchRequest,
        replica: Replica,
        limits: FetchLimits,
        resolve: impl Fn(&FetchPartition) -> Result<Source, ErrorCode>,
        (peer_brokers, now_ms): (&PeerBrokers, u64),
        fresh_id: impl FnMut() -> i32,
    ) -> FetchReply {
        let arrived_us = peer_brokers.now_us();
        let timing = || FetchTiming::between(arrived_us, peer_brokers.now_us());
        let pipelined = request.pipelined.take();
        let refused = |error| FetchReply { error, session_id: 0, partitions: Vec::new(), for_follower: None };
        if pipelined.is_none() {
            self.wait_for_previous_request(request.session_id, request.session_epoch).await;
        } else if request.session_epoch == 0 || !request.forgotten.is_empty() {
            return refused(ErrorCode::INVALID_REQUEST);
        }
        let (id, entry, superseded) = match request.session_epoch {
            0 => self.open(request.session_id, replica, &limits, now_ms, fresh_id),
            epoch => match self.resume(request.session_id, epoch, replica, now_ms) {
                Ok((entry, superseded)) => (request.session_id, entry, superseded),
                Err(error) => {
                    // This response cannot be sent before those of the pipeline.
                    let entry = self.inner.lock().get(&request.session_id).cloned();
                    if let Some(pipeline) = entry.and_then(|entry| entry.turn.lock().pipeline.clone()) {
                        pipeline.end();
                    }
                    return refused(error);
                }
            },
        };
        // The lock is granted in the order of the first polls, unless the task has to yield.
        let locked = tokio::task::unconstrained(entry.session.lock());
        if let Some(parameters) = pipelined {
            let pipeline = entry
                .turn
                .lock()
                .pipeline
                .get_or_insert_with(|| Pipeline::new(self.pipelines.clone()))
                .clone();
            pipeline.push(request.partitions, parameters);
            let mut session = locked.await;
            session.limits = limits;
            let (partitions, read_positions) =
                Box::pin(session.respond_pipelined(&pipeline, &resolve, peer_brokers)).await;
            let reply =
                FollowerReply { timing: timing(), read_positions, ends_pipeline: pipeline.has_ended() };
            return FetchReply {
                error: ErrorCode::NONE,
                session_id: id,
                partitions,
                for_follower: Some(Box::new(reply)),
            };
        }
        entry.turn.lock().end_pipeline();
        let mut session = locked.await;
        session.limits = limits;
        session.rewind();
        for key in std::mem::take(&mut request.forgotten) {
            session.forget(&key);
        }
        for partition in std::mem::take(&mut request.partitions) {
            session.put(partition, &resolve);
        }
        session.resolve_failed_partitions(&resolve);
        if let Some([received_ms, _]) = session.responded_ms {
            session.contact_ms.store(received_ms, Ordering::Release);
            peer_brokers.note_contact(received_ms);
        }
        let partitions = session.respond(&superseded).await;
        let now_ms = peer_brokers.now_ms();
        session.responded_ms = Some([session.responded_ms.map_or(now_ms, |[_, last_ms]| last_ms), now_ms]);
        let is_kept = !session.places.is_empty() && session.places.len() <= SESSION_PARTITIONS_MAX;
        if !is_kept {
            self.inner.lock().remove(&id);
        }
        let session_id = if is_kept && self.inner.lock().contains_key(&id) { id } else { 0 };
        let for_follower = Some(Box::new(FollowerReply { timing: timing(), ..FollowerReply::default() }));
        FetchReply { error: ErrorCode::NONE, session_id, partitions, for_follower }
    }

    #[inline]
    pub(crate) fn has_pipelines(&self) -> bool {
        Arc::strong_count(&self.pipelines) > 1
    }

    /// Waits for the preceding request if it has not arrived yet. If it never does, this request's epoch is rejected.
    async fn wait_for_previous_request(&self, id: i32, epoch: i32) {
        let found = self.inner.lock().get(&id).cloned();
        let Some(entry) = found else { return };
        let is_early = || entry.turn.lock().next_epoch == epoch.saturating_sub(1);
        let passed = async {
            while is_early() {
                entry.epoch_advanced.notified().await;
            }
        };
        let _in_time = tokio::time::timeout(OVERTAKEN_WAIT, passed).await;
    }

    /// Opens a session, and closes the broker's previous one and those of its earlier incarnations.
    fn open(
        &self,
        old_id: i32,
        replica: Replica,
        limits: &FetchLimits,
        now_ms: u64,
        mut fresh_id: impl FnMut() -> i32,
    ) -> (i32, Arc<Entry>, Arc<Notify>) {
        let superseded: Arc<Notify> = Arc::default();
        let entry = Arc::new(Entry {
            replica,
            used_ms: AtomicU64::new(now_ms),
            turn: Mutex::new(FetchRound { next_epoch: 1, superseded: superseded.clone(), pipeline: None }),
            epoch_advanced: Notify::new(),
            session: tokio::sync::Mutex::new(Session::new(limits.clone())),
        });
        let mut inner = self.inner.lock();
        if let Some(old) = inner.remove(&old_id) {
            old.turn.lock().end_pipeline();
        }
        inner.retain(|_, entry| {
            let idle_ms = now_ms.saturating_sub(entry.used_ms.load(Ordering::Relaxed));
            idle_ms <= IDLE_MS && (entry.replica.id != replica.id || entry.replica.epoch == replica.epoch)
        });
        let id = loop {
            let id = fresh_id() & i32::MAX;
            if id != 0 && !inner.contains_key(&id) {
                break id;
            }
        };
        if inner.len() >= SESSIONS_MAX {
            let oldest = inner.iter().min_by_key(|(_, entry)| entry.used_ms.load(Ordering::Relaxed));
            if let Some(oldest) = oldest.map(|(id, _)| *id) {
                inner.remove(&oldest);
            }
        }
        inner.insert(id, entry.clone());
        (id, entry, superseded)
    }

    fn resume(
        &self,
        id: i32,
        epoch: i32,
        replica: Replica,
        now_ms: u64,
    ) -> Result<(Arc<Entry>, Arc<Notify>), ErrorCode> {
        let found = self.inner.lock().get(&id).cloned();
        let entry =
            found.filter(|entry| entry.replica == replica).ok_or(ErrorCode::FETCH_SESSION_ID_NOT_FOUND)?;
        let mut turn = entry.turn.lock();
        if turn.next_epoch != epoch {
            return Err(ErrorCode::INVALID_FETCH_SESSION_EPOCH);
        }
        turn.next_epoch = epoch.checked_add(1).unwrap_or(1);
        let superseded: Arc<Notify> = Arc::default();
        std::mem::replace(&mut turn.superseded, superseded.clone()).notify_one();
        drop(turn);
        entry.epoch_advanced.notify_one();
        entry.used_ms.store(now_ms, Ordering::Relaxed);
        Ok((entry, superseded))
    }
}

impl Session {
    fn new(limits: FetchLimits) -> Session {
        Session {
            slots: Vec::new(),
            free: Vec::new(),
            places: HashMap::new(),
            next_place: 0,
            stale: BTreeSet::new(),
            again: Vec::new(),
            waiter: Waiter::new(),
            limits,
            responded_ms: None,
            contact_ms: Arc::default(),
            read_ahead: ReadAhead::default(),
        }
    }

    /// Records the follower's fetch position for a partition.
    fn put(
        &mut self,
        request: FetchPartition,
        resolve: &impl Fn(&FetchPartition) -> Result<Source, ErrorCode>,
    ) {
        let key = (request.topic.clone(), request.partition);
        let source = resolve(&request);
        let known = self.places.get(&key).copied();
        if let Some(index) = known
            && let Some(slot) = self.slots.get_mut(index).and_then(Option::as_mut)
        {
            // The follower ignores responses of an earlier leader epoch.
            if request.current_leader_epoch != slot.request.current_leader_epoch {
                slot.reported = UNREPORTED;
            }
            slot.request = request;
            slot.source = source;
            slot.fresh = true;
            slot.subscribe(&self.limits.reader, &self.contact_ms);
            self.stale.insert((slot.place, index));
            return;
        }
        let place = self.allocate_position();
        let prefetch = Prefetch::default();
        let mut slot =
            Slot { request, source, place, fresh: true, reported: UNREPORTED, prefetch, subscription: None };
        slot.subscribe(&self.limits.reader, &self.contact_ms);
        let index = match self.free.pop() {
            Some(index) => index,
            None => {
                self.slots.push(None);
                self.slots.len() - 1
            }
        };
        self.slots[index] = Some(slot);
        self.places.insert(key, index);
        self.stale.insert((place, index));
    }

    /// Resolves the partitions whose last read failed again, because the follower need not list them again. It may have learned
    /// of a partition before this broker did, or the replica that was found may have been replaced.
    fn resolve_failed_partitions(&mut self, resolve: &impl Fn(&FetchPartition) -> Result<Source, ErrorCode>) {
        for index in &self.again {
            if let Some(Some(slot)) = self.slots.get_mut(*index)
                && slot.reported == UNREPORTED
            {
                slot.source = resolve(&slot.request);
                slot.subscribe(&self.limits.reader, &self.contact_ms);
            }
        }
    }

    fn allocate_position(&mut self) -> u64 {
        self.next_place += 1;
        self.next_place
    }

    fn forget(&mut self, key: &(TopicKey, i32)) {
        let Some(index) = self.places.remove(key) else { return };
        if let Some(slot) = self.slots.get_mut(index).and_then(Option::take) {
            self.stale.remove(&(slot.place, index));
            if let Ok(source) = &slot.source {
                source.waiters(&self.limits.reader).deregister(&self.waiter);
            }
            self.free.push(index);
        }
    }

    /// Reads the stale partitions, and waits until there is enough data, the wait times out, or the next request arrives.
    async fn respond(&mut self, superseded: &Notify) -> Vec<FetchedPartition> {
        let waiter = self.waiter.clone();
        let mut response = ResponseBuilder::default();
        let time_up = tokio::time::sleep(self.limits.max_wait);
        tokio::pin!(time_up);
        for index in std::mem::take(&mut self.again) {
            self.make_stale(index);
        }
        loop {
            self.record_wakeups(waiter.take_woken());
            self.read_stale(&mut response);
            let suffices = response.is_due || response.size >= self.limits.min_bytes;
            if suffices || self.limits.max_wait.is_zero() {
                break;
            }
            tokio::select! {
                woken = waiter.woken() => self.record_wakeups(woken),
                () = &mut time_up => break,
                () = superseded.notified() => break,
            }
        }
        // Hints wake no waiter, but the response should include them.
        self.record_wakeups(waiter.take_woken());
        self.read_stale(&mut response);
        response.partitions.into_values().collect()
    }

    fn record_wakeups(&mut self, woken: Vec<Woken>) {
        for Woken { index, .. } in woken {
            self.make_stale(index);
        }
    }

    fn make_stale(&mut self, index: usize) {
        if let Some(slot) = self.slots.get(index).and_then(Option::as_ref) {
            self.stale.insert((slot.place, index));
        }
    }

    fn read_stale(&mut self, response: &mut ResponseBuilder) {
        // The next pipelined response follows at once, so visiting all remaining partitions for each would be wasted.
        let full_size = if response.reads.is_some() { self.limits.max_bytes / 2 } else { usize::MAX };
        while response.size <= full_size
            && let Some((_, index)) = self.stale.pop_first()
        {
            let place = self.next_place + 1;
            let Some(slot) = self.slots.get_mut(index).and_then(Option::as_mut) else { continue };
            let mark = slot.source.as_ref().ok().map(|source| source.waiters(&self.limits.reader).mark());
            let left = self.limits.max_bytes.saturating_sub(response.size);
            let budget = (left, response.size == 0);
            let Outcome { result, complete, cut, next_offset, at_end, is_cold } =
                read_one(&slot.request, &slot.source, budget, &self.limits, slot.fresh, &mut slot.prefetch);
            match (&slot.source, mark) {
                (Ok(source), Some(mark)) if is_cold => {
                    let (waiter, offset) = (self.waiter.clone(), slot.request.fetch_offset);
                    let bytes = left.min(usize::try_from(slot.request.max_bytes).unwrap_or(0));
                    slot.prefetch.start(&self.limits.cold_reads, source.clone(), offset, bytes, move || {
                        waiter.retry(index, mark)
                    });
                }
                _ => slot.prefetch.clear(),
            }
            // A follower whose backoff ends before its next request does not resend its position, so a failed read must not
            // consume it.
            slot.fresh &= result.error != ErrorCode::NONE;
            // A follower with more to fetch should continue immediately.
            let complete = complete || cut;
            let now = (result.high_watermark, result.log_start_offset);
            let news = complete || !result.records.is_empty() || slot.reported != now;
            if at_end && let (Ok(source), Some(mark)) = (&slot.source, mark) {
                source.waiters(&self.limits.reader).register(&self.waiter, index, mark);
            } else {
                self.again.push(index);
            }
            if !news {
                continue;
            }
            // After an error or a divergence, the follower does not adopt the offsets, so they are sent again.
            let is_adopted = result.error == ErrorCode::NONE && result.diverging.is_none();
            let reported = if is_adopted { now } else { UNREPORTED };
            let is_deferred = response.defers_high_watermarks && slot.reported.1 == now.1;
            response.size += result.records.len();
            response.is_due |=
                complete || (slot.reported != now && !is_deferred) || response.size > full_size;
            if let Some(reads) = &mut response.reads {
                let position = ReadPosition {
                    offset: slot.request.fetch_offset,
                    last_epoch: slot.request.last_fetched_epoch,
                };
                reads.insert(index, Read { position, next_offset, is_cut: cut });
            }
            slot.reported = reported;
            if !result.records.is_empty() {
                slot.place = place;
                self.next_place = place;
            }
            if let Some(before) = response.partitions.insert(index, result) {
                response.size -= before.records.len();
            }
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        for slot in self.slots.iter().flatten() {
            if let Ok(source) = &slot.source {
                source.waiters(&self.limits.reader).deregister(&self.waiter);
            }
        }
    }
}
