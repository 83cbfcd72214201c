//! The shared state of a client connection, which receives watch events, responses and the end of its session.
//!
//! Invariants:
//!
//! - All output goes through one buffer under a briefly held mutex, in the order in which the tree produces it. Output after the
//!   close is dropped.
//! - A client that does not read costs at most [`OUTPUT_BYTES_MAX`] plus one reply, and that counts against the node's memory
//!   budget (`charge`).
//! - An idle connection is parked: only this struct, its session and its socket remain, and [`crate::idle`] polls the socket. Any
//!   input or output unparks it.
//! - Started requests wait in `request_queue` in the order in which they were sent (docs/compatibility/zookeeper.md, 3.6). A
//!   write's completion responds to the write and then serves the reads after it, so they see the tree after that write and
//!   before the connection's next one.
mod charge;
mod request_queue;
mod traffic;
mod work;

use crate::frontend::Frontend;
use crate::idle::IdleConnection;
use crate::reply;
use crate::request::{Read, RequestInfo};
use crate::stats::{ConnectionStats, ReplyInfo};
use base::lock::{Mutex, MutexGuard};
use bytes::BytesMut;
use ensemble::{Closed, Identities, Recipient, Session, Subscriber, WatchEvent};
use jute::ErrorCode;
use net::Writer;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::task::Poll;
use tree::{AuthId, SessionId};
use work::Work;

/// Above this much unwritten output, no further request of the connection is executed.
pub(crate) const OUTPUT_PAUSE_BYTES: usize = 256 << 10;
/// Above this much unwritten output, a watch event closes the connection, because the client is not reading. It can reconnect and
/// restore its watches without losing anything.
const OUTPUT_BYTES_MAX: usize = 16 << 20;
/// The corresponding limit for reads that cannot wait for the client, because a later write from it may be applied at any time.
const FORCED_OUTPUT_BYTES_MAX: usize = 64 << 20;
/// The maximum number of started, uncompleted requests per connection.
pub(crate) const IN_FLIGHT_MAX: usize = 1000;
/// The maximum size of a connection's identities in bytes. A follower sends them to the leader with each write.
const IDENTITIES_BYTES_MAX: usize = 16 << 10;
/// How long a connection must be idle after a request before it is parked, so that an active client keeps its task. After only
/// pings and watch events it is parked immediately.
const IDLE_AFTER_MS: u64 = 2000;

/// Whether and how a connection is closing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// It is served.
    Open,
    /// It closes once its buffer is written.
    AfterOutput,
    /// It closes immediately.
    Now,
}

/// A connection's session, for the four-letter commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SessionInfo {
    pub(crate) id: SessionId,
    pub(crate) timeout_ms: i32,
    pub(crate) watcher: ensemble::WatcherId,
}

/// A snapshot of a connection's state, for the four-letter commands.
pub(crate) struct Snapshot {
    pub(crate) stats: ConnectionStats,
    pub(crate) session: Option<SessionInfo>,
    /// The number of received requests without a response.
    pub(crate) outstanding: usize,
    /// Whether its socket is not being read because of a limit.
    pub(crate) throttled: bool,
    /// Bytes that are not yet written.
    pub(crate) unwritten: usize,
    /// Whether it sent a four-letter command.
    pub(crate) is_four_letter_command: bool,
}

struct Outbox {
    /// `None` while there is no pending work.
    work: Option<Box<Work>>,
    stage: Stage,
    ending: Ending,
    is_four_letter_command: bool,
    identities: Identities,
    stats: ConnectionStats,
    traffic: traffic::Traffic,
}

/// A connection's lifecycle stage. It is an enum so that thousands of parked connections do not reserve space for the state of an
/// active one.
enum Stage {
    /// It has no session yet.
    Opening,
    /// Its task holds the session.
    Served(SessionInfo),
    /// It is parked and has no task.
    Parked(IdleConnection),
}

impl Stage {
    fn session(&self) -> Option<SessionInfo> {
        match self {
            Stage::Opening => None,
            Stage::Served(session) => Some(*session),
            Stage::Parked(idle) => Some(idle.session_info()),
        }
    }
}

/// The shared half of a connection.
pub(crate) struct Connection {
    id: u64,
    frontend: Arc<Frontend>,
    /// The client's IP address. A `SocketAddr`, with its extra IPv6 fields, would be half as large again.
    ip: IpAddr,
    port: u16,
    established_wall_ms: i64,
    last_received_ms: AtomicU64,
    /// Whether it is on the busy list. Such connections do not park themselves; the front end parks them after an idle period.
    busy: AtomicBool,
    /// Whether it uses TLS.
    pub(crate) secure: AtomicBool,
    /// Whether the client has read the feature flags of ClickHouse Keeper.
    pub(crate) uses_keeper: AtomicBool,
    /// Whether the handshake has selected 64-bit xids.
    pub(crate) has_long_xids: AtomicBool,
    outbox: Mutex<Outbox>,
}

impl Connection {
    /// A new connection, identified only by its address.
    pub(crate) fn new(
        id: u64,
        frontend: Arc<Frontend>,
        remote: SocketAddr,
        identities: Identities,
    ) -> Connection {
        Connection {
            id,
            ip: remote.ip(),
            port: remote.port(),
            established_wall_ms: frontend.world.clock.wall_ms(),
            last_received_ms: AtomicU64::new(frontend.now_ms()),
            busy: AtomicBool::new(false),
            secure: AtomicBool::new(false),
            uses_keeper: AtomicBool::new(false),
            has_long_xids: AtomicBool::new(false),
            outbox: Mutex::new(Outbox {
                work: None,
                stage: Stage::Opening,
                ending: Ending::Open,
                is_four_letter_command: false,
                identities,
                stats: ConnectionStats::default(),
                traffic: traffic::Traffic::default(),
            }),
            frontend,
        }
    }

    /// Its ID in the front end's connection table.
    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    /// The front end that accepted it.
    pub(crate) fn frontend(&self) -> &Arc<Frontend> {
        &self.frontend
    }

    /// The client's address.
    pub(crate) fn remote(&self) -> SocketAddr {
        SocketAddr::new(self.ip, self.port)
    }

    /// When it was accepted.
    pub(crate) fn established_wall_ms(&self) -> i64 {
        self.established_wall_ms
    }

    /// When it will have been inactive for longer than its timeout.
    pub(crate) fn expires_ms(&self) -> u64 {
        let session = self.session();
        let time_limit = session
            .map_or(self.frontend.config.sessionless_timeout_ms, |session| session.timeout_ms.unsigned_abs());
        self.last_received_ms.load(Relaxed) + u64::from(time_limit)
    }

    /// Records that bytes arrived.
    pub(crate) fn record_received(&self, bytes: usize) {
        self.last_received_ms.store(self.frontend.now_ms(), Relaxed);
        self.frontend.stats.bytes_received.fetch_add(bytes as u64, Relaxed);
    }

    /// Records that a request other than a ping arrived, so that the connection keeps its task for a while.
    pub(crate) fn note_busy(self: &Arc<Self>) {
        if !self.busy.load(Relaxed) {
            self.busy.store(true, Relaxed);
            self.frontend.idle_poller.note_busy(self.clone());
        }
    }

    /// Whether it keeps its task even when there is nothing to do.
    pub(crate) fn is_busy(&self) -> bool {
        self.busy.load(Relaxed)
    }

    /// Whether it has been idle long enough to be parked.
    pub(crate) fn is_idle(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.last_received_ms.load(Relaxed)) > IDLE_AFTER_MS
    }

    /// Lets the connection's task park as soon as it can.
    pub(crate) fn request_parking(&self) {
        self.busy.store(false, Relaxed);
        self.wake();
    }

    /// Whether there is no pending work, other than possibly a wakeup.
    pub(crate) fn is_quiet(&self) -> bool {
        self.outbox.lock().is_quiet()
    }

    /// Parks the connection if it has no pending work: the front end polls the socket, and the task ends. Otherwise the arguments
    /// are returned.
    pub(crate) fn park(
        &self,
        session: Session,
        stream: TcpStream,
    ) -> io::Result<Option<(Session, TcpStream)>> {
        let mut outbox = self.outbox.lock();
        if !outbox.is_quiet() {
            return Ok(Some((session, stream)));
        }
        let Some(SessionInfo { timeout_ms, .. }) = outbox.stage.session() else {
            return Ok(Some((session, stream)));
        };
        // A concurrent wakeup waits for this lock, and then finds the connection parked.
        self.frontend.idle_poller.watch(&stream, self.id)?;
        outbox.work = None;
        outbox.stage = Stage::Parked(IdleConnection { session, timeout_ms, stream, called: false });
        Ok(None)
    }

    /// Unparks the connection. The caller that gets the session and socket must serve it. Returns `None` if it is not parked.
    pub(crate) fn unpark(&self) -> Option<(Session, TcpStream)> {
        let mut outbox = self.outbox.lock();
        let Stage::Parked(idle) = &outbox.stage else { return None };
        let served = Stage::Served(idle.session_info());
        match std::mem::replace(&mut outbox.stage, served) {
            Stage::Parked(IdleConnection { session, stream, .. }) => Some((session, stream)),
            Stage::Opening | Stage::Served(_) => None,
        }
    }

    /// Waits for output, a response or the close. If `unattended` is set, responses may be written without waking the
    /// connection's task.
    pub(crate) async fn woken(&self, unattended: bool) {
        poll_fn(|context| {
            let mut outbox = self.outbox.lock();
            let work = outbox.work();
            if std::mem::take(&mut work.woken) {
                return Poll::Ready(());
            }
            work.unattended = unattended;
            match &mut work.waker {
                Some(waker) => waker.clone_from(context.waker()),
                waker => *waker = Some(context.waker().clone()),
            }
            Poll::Pending
        })
        .await;
    }

    /// Wakes the connection's task, or unparks the connection.
    fn call(&self, mut outbox: MutexGuard<'_, Outbox>) {
        if let Stage::Parked(idle) = &mut outbox.stage {
            let is_first = !std::mem::replace(&mut idle.called, true);
            drop(outbox);
            if is_first {
                self.frontend.idle_poller.call(self.id);
            }
            return;
        }
        let work = outbox.work();
        work.woken = true;
        let waker = work.waker.take();
        drop(outbox);
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Records a new response. Returns true if the connection's task is asleep and no thread has yet taken responsibility for the
    /// output. The caller must then use one of the methods of [`Recipient`].
    fn note_response(&self) -> bool {
        self.outbox.lock().work().note_response()
    }

    /// Lets responses be written directly to this socket while the connection's task is asleep.
    pub(crate) fn lend_socket(&self, socket: Arc<Writer>) {
        self.outbox.lock().work().socket = Some(socket);
    }

    /// Reverts [`Connection::lend_socket`].
    pub(crate) fn return_socket(&self) {
        self.outbox.lock().work().socket = None;
    }

    /// Its state for the four-letter commands.
    pub(crate) fn snapshot(&self) -> Snapshot {
        let outbox = self.outbox.lock();
        Snapshot {
            stats: outbox.stats.clone(),
            session: outbox.stage.session(),
            outstanding: outbox.work.as_ref().map_or(0, |work| work.outstanding),
            throttled: outbox.work.as_ref().is_some_and(|work| work.throttled),
            unwritten: outbox.unwritten(),
            is_four_letter_command: outbox.is_four_letter_command,
        }
    }

    /// Resets its statistics (`crst`).
    pub(crate) fn reset_stats(&self) {
        self.outbox.lock().stats = ConnectionStats::default();
    }

    /// Records that it sent a four-letter command.
    pub(crate) fn mark_four_letter_command(&self) {
        self.outbox.lock().is_four_letter_command = true;
    }

    /// Its session, once it has one.
    pub(crate) fn session(&self) -> Option<SessionInfo> {
        self.outbox.lock().stage.session()
    }

    pub(crate) fn set_session(&self, session: SessionInfo) {
        self.outbox.lock().stage = Stage::Served(session);
    }

    /// Adds authenticated identities, skipping duplicates. Returns false if they would exceed the size limit.
    pub(crate) fn add_identities(&self, added: &[AuthId]) -> bool {
        let mut outbox = self.outbox.lock();
        let work = outbox.work();
        work.barrier = work.line.has_auth();
        let mut fresh = added.iter().filter(|id| !outbox.identities.contains(id)).peekable();
        if fresh.peek().is_none() {
            return true;
        }
        let all: Vec<AuthId> = outbox.identities.iter().chain(fresh).cloned().collect();
        let fit = all.iter().map(AuthId::size).sum::<usize>() <= IDENTITIES_BYTES_MAX;
        if fit {
            outbox.identities = Arc::new(all);
        } else {
            tracing::warn!(remote = %self.remote(), limit = IDENTITIES_BYTES_MAX, "the identities of a connection exceed their size limit");
        }
        fit
    }

    /// Closes the connection once its output is written.
    pub(crate) fn finish(&self) {
        self.end(Ending::AfterOutput);
    }

    /// Closes the connection immediately, without further output.
    pub(crate) fn drop_now(&self) {
        self.end(Ending::Now);
    }

    fn end(&self, how: Ending) {
        let mut outbox = self.outbox.lock();
        if outbox.ending == Ending::Open || how == Ending::Now {
            outbox.ending = how;
        }
        if how == Ending::Now
            && let Some(work) = &mut outbox.work
        {
            work.buffer = BytesMut::new();
        }
        self.call(outbox);
    }

    /// Whether and how it is closing.
    pub(crate) fn ending(&self) -> Ending {
        self.outbox.lock().ending
    }

    /// Swaps the output buffer for an empty one. The previously taken output must have been written.
    pub(crate) fn take_output(&self, empty: BytesMut) -> BytesMut {
        let mut outbox = self.outbox.lock();
        let Some(work) = &mut outbox.work else { return empty };
        work.unattended = false;
        work.taken = work.buffer.len();
        if work.charge.is_some() {
            Connection::count_taken_output(work);
        }
        if work.buffer.is_empty() { empty } else { std::mem::replace(&mut work.buffer, empty) }
    }

    /// Records how much of the taken output is still unwritten.
    pub(crate) fn note_unwritten(&self, bytes: usize) {
        let mut outbox = self.outbox.lock();
        let work = outbox.work();
        if let Some(charge) = work.charge.as_ref().filter(|_| bytes < work.taken) {
            charge.note_progress();
        }
        work.taken = bytes;
    }

    /// Whether so much output is unwritten that no further request should be executed.
    pub(crate) fn is_output_full(&self) -> bool {
        self.outbox.lock().unwritten() > OUTPUT_PAUSE_BYTES
    }

    /// The number of received requests without a response.
    pub(crate) fn outstanding(&self) -> usize {
        self.outbox.lock().work.as_ref().map_or(0, |work| work.outstanding)
    }

    /// Records for `cons` whether its socket is being read.
    pub(crate) fn set_throttled(&self, throttled: bool) {
        self.outbox.lock().work().throttled = throttled;
    }

    /// Counts a received frame that is not a request.
    pub(crate) fn received(&self) {
        self.frontend.stats.received.fetch_add(1, Relaxed);
        self.outbox.lock().stats.received += 1;
    }

    /// Counts received requests, which hold this many bytes until they complete.
    pub(crate) fn requests_arrived(&self, count: usize, bytes: usize) {
        self.frontend.stats.received.fetch_add(count as u64, Relaxed);
        self.frontend.requests_arrived(count, bytes);
        let mut outbox = self.outbox.lock();
        outbox.stats.received += count as u64;
        outbox.traffic.requests += count as u64;
        outbox.traffic.bytes_in += bytes as u64;
        outbox.work().outstanding += count;
    }

    /// Records that a request will get no response, because the connection is closing.
    pub(crate) fn abandoned(&self, info: &RequestInfo) {
        self.outbox.lock().work().outstanding -= 1;
        self.frontend.request_done(info.bytes);
    }

    /// Queues up to `wanted` writes. Returns how many the caller must submit, and the identities to use. Returns `None` if the
    /// first must wait or the connection is closing.
    pub(crate) fn enqueue_writes(&self, wanted: usize) -> Option<(usize, Identities)> {
        let mut outbox = self.outbox.lock();
        let is_open = outbox.ending == Ending::Open;
        let count = if is_open { outbox.work().enqueue_writes(wanted) } else { 0 };
        (count > 0).then(|| (count, outbox.identities.clone()))
    }

    /// Queues a closeSession, and returns whether it was queued.
    pub(crate) fn enqueue_close(&self) -> bool {
        let is_in_line = self.enqueue_writes(1).is_some();
        self.outbox.lock().work().closing_session |= is_in_line;
        is_in_line
    }

    /// Queues a write that must not overlap with other requests. Returns `None` unless all earlier requests have completed.
    pub(crate) fn enqueue_barrier(&self) -> Option<Identities> {
        if !self.is_queue_empty() {
            return None;
        }
        let (_, identities) = self.enqueue_writes(1)?;
        self.outbox.lock().work().alone = true;
        Some(identities)
    }

    /// Whether no request is pending, so that a read can be served immediately.
    pub(crate) fn is_queue_empty(&self) -> bool {
        let outbox = self.outbox.lock();
        outbox.work.as_ref().is_none_or(|work| work.line.is_empty() && !work.draining)
    }

    /// Whether the request queue has room.
    pub(crate) fn has_queue_room(&self) -> bool {
        self.outbox.lock().work().line.len() < IN_FLIGHT_MAX
    }

    /// Queues a read, to be served after all earlier requests.
    pub(crate) fn enqueue_read(&self, info: RequestInfo, read: Read) {
        let mut outbox = self.outbox.lock();
        let work = outbox.work();
        work.barrier |= matches!(read, Read::Auth { .. });
        work.line.push_read(info, read);
    }

    /// Whether a read is at the head of the queue and may be served now.
    pub(crate) fn has_read_first(&self) -> bool {
        let mut outbox = self.outbox.lock();
        outbox.work.as_deref().is_some_and(Work::has_read_to_begin) && outbox.may_drain()
    }

    /// Takes the read at the head of the queue, if there is one and it may be served now. A caller that gets one must call again
    /// until it gets `None`, because no other thread serves reads meanwhile.
    pub(crate) fn next_read(&self) -> Option<(RequestInfo, Read)> {
        let mut outbox = self.outbox.lock();
        outbox.work().draining = false;
        if outbox.unwritten() > OUTPUT_PAUSE_BYTES {
            self.limit_forced_output(&mut outbox);
        }
        if !outbox.may_drain() {
            return None;
        }
        let work = outbox.work();
        let first = work.line.pop_read();
        work.draining = first.is_some();
        first
    }

    /// Closes the connection if reads that cannot wait for the client would add to too much output. Only the connection's own buffer
    /// can be freed at once: the tasks of others may be waiting for the tree lock that the caller holds.
    #[cold]
    fn limit_forced_output(&self, outbox: &mut Outbox) {
        let memory = &self.frontend.world.memory;
        let share = if memory.used() > memory.limit() / 4 * 3 { 32 } else { 4 };
        let limit = FORCED_OUTPUT_BYTES_MAX.min(memory.limit() / share);
        if outbox.unwritten() > limit && outbox.ending == Ending::Open && outbox.work().line.has_writes() {
            tracing::warn!(
                remote = %self.remote(),
                limit,
                "a client is not reading its responses, which exceed its share of the memory budget; closing its connection"
            );
            outbox.cut();
        }
    }

    /// Records that the first queued write has completed. [`Connection::respond`] or [`Connection::abandoned`] has already
    /// accounted for it. `drain` serves any reads after it with [`Connection::next_read`]. The return value is that of
    /// [`Connection::note_response`].
    pub(crate) fn write_done(&self, drain: impl FnOnce()) -> bool {
        let mut outbox = self.outbox.lock();
        let work = outbox.work();
        work.write_done();
        // `next_read` handles a client that does not read its responses.
        if !work.line.begins_with_read() && work.unwritten() <= OUTPUT_PAUSE_BYTES {
            work.draining = false;
            return work.note_response();
        }
        drop(outbox);
        drain();
        self.note_response()
    }

    /// Drops the queued reads because the connection is closing. Writes still complete, and their responses are discarded.
    pub(crate) fn abandon_reads(&self) {
        let reads = self.outbox.lock().work().line.take_reads();
        for info in &reads {
            self.abandoned(info);
        }
    }

    /// Wakes the connection's task.
    pub(crate) fn wake(&self) {
        self.call(self.outbox.lock());
    }

    /// Appends a packet without a header, such as the response to a connect request or a four-letter command.
    pub(crate) fn put_raw(&self, body: impl FnOnce(&mut BytesMut)) {
        let mut outbox = self.outbox.lock();
        if outbox.ending != Ending::Open {
            return;
        }
        body(&mut outbox.work().buffer);
        let has_grown = self.count_output(outbox.work());
        outbox.stats.sent += 1;
        drop(outbox);
        if has_grown {
            self.frontend.world.memory.enforce();
        }
        self.frontend.stats.sent.fetch_add(1, Relaxed);
    }

    /// Appends the response to a request. The body is written only on success, or if the error has one.
    pub(crate) fn respond(&self, info: &RequestInfo, zxid: i64, err: i32, body: impl FnOnce(&mut BytesMut)) {
        let reply_info = ReplyInfo {
            operation: info.op,
            xid: info.xid,
            zxid,
            arrived_ms: info.arrived_ms,
            now_ms: self.frontend.now_ms(),
        };
        self.frontend.request_done(info.bytes);
        let mut outbox = self.outbox.lock();
        let is_open = outbox.ending == Ending::Open;
        let work = outbox.work();
        work.outstanding -= 1;
        if !is_open {
            return;
        }
        let before = work.buffer.len();
        reply::put_reply(&mut work.buffer, self.has_long_xids.load(Relaxed), info.xid, zxid, err, body);
        let size = (work.buffer.len() - before) as u64;
        let has_grown = self.count_output(work);
        outbox.stats.sent += 1;
        outbox.stats.record_reply(&reply_info);
        outbox.traffic.bytes_out += size;
        if err != 0 {
            outbox.traffic.failed(info.op, err);
        }
        drop(outbox);
        if has_grown {
            self.frontend.world.memory.enforce();
        }
        let stats = &self.frontend.stats;
        stats.sent.fetch_add(1, Relaxed);
        stats.response_bytes.fetch_add(size, Relaxed);
        stats.response_size.note(size);
        stats.record_reply(&reply_info);
        if err == ErrorCode::AuthFailed.code() {
            stats.auth_failed.fetch_add(1, Relaxed);
        }
    }
}

impl Outbox {
    fn work(&mut self) -> &mut Work {
        self.work.get_or_insert_default()
    }

    fn unwritten(&self) -> usize {
        self.work.as_ref().map_or(0, |work| work.unwritten())
    }

    /// Whether a read may be served. Reads wait for a slow client, unless a later write cannot be held back.
    fn may_drain(&mut self) -> bool {
        if self.ending != Ending::Open {
            return false;
        }
        let work = self.work();
        let full = work.unwritten() > OUTPUT_PAUSE_BYTES;
        let forced = full && work.line.has_writes();
        work.is_backpressured |= forced;
        !full || forced
    }

    /// Whether there is no pending work, so that the connection can be parked.
    fn is_quiet(&self) -> bool {
        self.ending == Ending::Open && self.work.as_ref().is_none_or(|work| work.is_done())
    }

    /// Closes the connection immediately and discards its output.
    fn cut(&mut self) {
        self.ending = Ending::Now;
        self.work().buffer = BytesMut::new();
    }
}

impl Recipient for Connection {
    fn wake(&self) {
        let waker = self.outbox.lock().work().waker.take();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    fn deliver(&self) {
        let mut outbox = self.outbox.lock();
        let is_served = outbox.ending == Ending::Open && self.is_busy();
        let work = outbox.work();
        if work.waker.is_none() || (is_served && work.write_unattended()) {
            return;
        }
        drop(outbox);
        self.wake();
    }
}

impl Subscriber for Connection {
    fn identities(&self) -> Identities {
        self.outbox.lock().identities.clone()
    }

    fn last_contact_ms(&self) -> u64 {
        self.last_received_ms.load(Relaxed)
    }

    fn is_served(&self) -> bool {
        self.ending() == Ending::Open
    }

    fn event(&self, event: &WatchEvent) {
        let mut outbox = self.outbox.lock();
        if outbox.ending != Ending::Open {
            return;
        }
        let work = outbox.work();
        let before = work.buffer.len();
        reply::put_event(&mut work.buffer, self.has_long_xids.load(Relaxed), event);
        let size = work.buffer.len() - before;
        let has_grown = self.count_output(work);
        outbox.stats.sent += 1;
        outbox.traffic.bytes_out += size as u64;
        if outbox.unwritten() > OUTPUT_BYTES_MAX {
            outbox.cut();
            tracing::warn!(remote = %self.remote(), limit = OUTPUT_BYTES_MAX, "a client is not reading its watch events; closing its connection");
        }
        self.frontend.stats.sent.fetch_add(1, Relaxed);
        self.frontend.stats.watch_bytes.fetch_add(size as u64, Relaxed);
        self.call(outbox);
        if has_grown {
            self.frontend.world.memory.enforce();
        }
    }

    fn closed(&self, reason: Closed) {
        let mut outbox = self.outbox.lock();
        // The client requested the close and must get the response, after which the connection closes.
        let is_requested = outbox.work.as_ref().is_some_and(|work| work.closing_session);
        if reason == Closed::SessionEnded && is_requested && outbox.ending == Ending::Open {
            return;
        }
        if outbox.ending == Ending::Open {
            outbox.ending = Ending::AfterOutput;
        }
        self.call(outbox);
        tracing::debug!(remote = %self.remote(), ?reason, "a session disconnected");
    }
}
