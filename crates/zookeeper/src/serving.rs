//! The task of one connection: reads frames, starts requests in order, and writes the outbox.
//!
//! Invariants: a connection's requests take effect in the order in which they were sent (docs/compatibility/zookeeper.md, 3.6). A
//! read with no pending request before it is served immediately, and everything else is queued. A connection is not read while it
//! has too much pending work. While the memory budget is exhausted, large requests and reads with large responses wait.
//! An idle connection holds no buffer, and after a while it is parked: its task ends until there is
//! input or output.
use crate::authentication::Authentication;
use crate::connection::{Connection, Ending};
use crate::frames::{BadLength, Frames};
use crate::handshake;
use crate::keeper::{self, large::LargeRequest};
use crate::reads::{self, Reader};
use crate::reconfig;
use crate::reply::Shape;
use crate::request::{self, Action, Call, Refused, Write};
use crate::writes;
use base::{Account, Charge, MemoryBudget, Threshold};
use bytes::{Buf, BytesMut};
use ensemble::Session;
use jute::{ErrorCode, OpCode};
use net::{Reader as SocketReader, Stream, Writer};
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::TcpStream;

/// The maximum number of parsed requests that have not started. Parsing them together lets reads share one acquisition of the
/// tree lock.
const CALLS_MAX: usize = 64;
/// The corresponding limit in bytes, which at most one request may exceed.
const CALL_BYTES_MAX: usize = 1 << 20;
/// The size of the first read after unparking. The rest is read by the normal path.
const PIECE_BYTES: usize = 1024;
/// The maximum size of an output buffer that is reused.
const OUTPUT_KEPT_BYTES: usize = 8 * 1024;
/// How long a closing connection may take to accept its last output.
const LAST_OUTPUT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long further input is discarded after the last output, so that a TCP reset does not destroy that output.
const LINGER: Duration = Duration::from_millis(500);
/// The corresponding limit in bytes.
const LINGER_BYTES_MAX: usize = 64 << 10;

/// Why a connection's task ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Served {
    /// It is parked. The front end resumes it when there is input or output.
    Parked,
    /// It is closed.
    Ended,
}

/// Serves a connection from its first byte.
pub(crate) async fn open(connection: &Arc<Connection>, stream: Stream) -> Served {
    let Some(gate) = handshake::identify(connection, &stream) else {
        connection.drop_now();
        return Served::Ended;
    };
    let mut frames = Frames::new(0);
    // Box the handshake, so that it does not enlarge the future of an established connection.
    let session = Box::pin(handshake::open(connection, &stream, &mut frames)).await;
    let Some(session) = session else {
        Box::pin(deliver(connection, stream, BytesMut::new())).await;
        connection.drop_now();
        return Served::Ended;
    };
    serve(connection, session, stream, frames, gate).await
}

/// Serves a connection that was parked.
pub(crate) async fn resume(
    connection: &Arc<Connection>,
    session: Session,
    stream: std::net::TcpStream,
) -> Served {
    let mut frames = Frames::new(0);
    // Read before registering the socket with the runtime, so that a ping is served without waiting for the next poll.
    let read =
        connection.frontend().idle_poller.forget(&stream).and_then(|()| read_waiting(&stream, &mut frames));
    let stream = match read.and_then(|count| Ok((count, Stream::from(TcpStream::from_std(stream)?)))) {
        Ok((count, stream)) => {
            if count > 0 {
                connection.record_received(count);
            }
            stream
        }
        Err(error) => {
            tracing::debug!(remote = %connection.remote(), %error, "an idle connection closed");
            if error.kind() == io::ErrorKind::UnexpectedEof {
                connection.frontend().stats.connections_dropped.fetch_add(1, Relaxed);
            }
            drop(session);
            connection.drop_now();
            return Served::Ended;
        }
    };
    // Only authenticated connections are parked.
    serve(connection, session, stream, frames, Authentication::open()).await
}

/// Reads up to one buffer from a non-blocking socket. Returns 0 if nothing has arrived.
fn read_waiting(mut stream: &std::net::TcpStream, frames: &mut Frames) -> io::Result<usize> {
    let mut piece = [0; PIECE_BYTES];
    match io::Read::read(&mut stream, &mut piece) {
        Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
        Ok(count) => {
            frames.room().extend_from_slice(&piece[..count]);
            Ok(count)
        }
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(0),
        Err(error) => Err(error),
    }
}

/// Closes a connection whose socket cannot be polled.
fn lost(connection: &Connection, error: &io::Error) -> Served {
    tracing::warn!(remote = %connection.remote(), %error, "cannot poll a ZooKeeper client's socket; closing its connection");
    connection.drop_now();
    Served::Ended
}

async fn serve(
    connection: &Arc<Connection>,
    mut session: Session,
    mut stream: Stream,
    mut frames: Frames,
    mut gate: Authentication,
) -> Served {
    loop {
        let mut serving = Serving::new(connection.clone(), session, stream, frames, gate);
        let outcome = serving.serve().await;
        if let Ok(Pause::Park) = outcome {
            match serving.park() {
                Ok(None) => return Served::Parked,
                Ok(Some(busy)) => (session, stream, frames, gate) = busy,
                Err(error) => return lost(connection, &error),
            }
            continue;
        }
        if let Err(error) = &outcome {
            tracing::debug!(remote = %connection.remote(), %error, "a connection closed");
        }
        let left = serving.leave();
        if let Ok((stream, unwritten)) = left
            && outcome.is_ok()
        {
            Box::pin(deliver(connection, stream, unwritten)).await;
        }
        connection.drop_now();
        return Served::Ended;
    }
}

/// Writes the last output, then waits a moment for the client to close first.
async fn deliver(connection: &Connection, stream: Stream, mut unwritten: BytesMut) {
    if connection.ending() == Ending::Now {
        return;
    }
    let last_words = async {
        loop {
            write(|bytes| stream.try_write(bytes), &mut unwritten)?;
            if unwritten.is_empty() {
                unwritten = connection.take_output(BytesMut::new());
                if unwritten.is_empty() {
                    return Ok::<(), io::Error>(());
                }
            } else {
                connection.note_unwritten(unwritten.len());
                tokio::select! {
                    biased;
                    ready = stream.writable() => ready?,
                    () = connection.woken(false) => {}
                }
                if connection.ending() == Ending::Now {
                    return Err(io::ErrorKind::ConnectionAborted.into());
                }
            }
        }
    };
    if !matches!(tokio::time::timeout(LAST_OUTPUT_TIMEOUT, last_words).await, Ok(Ok(()))) {
        return;
    }
    let shut = stream.finish().await;
    // A stopping node does not wait for its clients, which lose their connection anyway.
    if shut.is_err() || connection.frontend().is_stopping() {
        return;
    }
    let linger = async {
        let mut thrown_away = 0;
        let mut scratch = [0; 1024];
        while thrown_away < LINGER_BYTES_MAX && stream.readable().await.is_ok() {
            match stream.try_read_buf(&mut &mut scratch[..]) {
                Ok(0) => return,
                Ok(count) => thrown_away += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(_) => return,
            }
        }
    };
    // Whether the client closes in time or not, the socket is closed next.
    let _ = tokio::time::timeout(LINGER, linger).await;
}

/// Reunites the halves of a socket. No other thread may still use either.
fn rejoin(connection: &Connection, reader: SocketReader, writer: Arc<Writer>) -> io::Result<Stream> {
    connection.return_socket();
    let writer = Arc::into_inner(writer).ok_or(io::ErrorKind::ResourceBusy)?;
    reader.reunite(writer)
}

/// Writes as much as the socket accepts.
fn write(mut try_write: impl FnMut(&[u8]) -> io::Result<usize>, unwritten: &mut BytesMut) -> io::Result<()> {
    while !unwritten.is_empty() {
        match try_write(unwritten) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            // Keep the allocation for reuse.
            Ok(count) if count == unwritten.len() => unwritten.clear(),
            Ok(count) => unwritten.advance(count),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// A connection with a session.
struct Serving {
    connection: Arc<Connection>,
    session: Session,
    reader: SocketReader,
    /// Shared with the `Connection`, for direct writes.
    writer: Arc<Writer>,
    frames: Frames,
    gate: Authentication,
    /// Parsed requests that have not started.
    calls: VecDeque<Call>,
    call_bytes: usize,
    /// Whether the client has sent its final request. Later input is ignored.
    sent_last_request: bool,
    /// Whether this is a read-only connection to a server without a quorum.
    reads_only: bool,
    /// Whether a write is waiting because too many are in flight across all connections.
    stalled: bool,
    unwritten: BytesMut,
    throttled: bool,
    large: Option<Box<LargeRequest>>,
    /// Whether the next step waits for the memory budget.
    lacks_memory: bool,
    /// The memory of a frame that is larger than a read buffer, until it is parsed.
    input: Option<Box<Charge>>,
    /// When the paths of a request are sampled again.
    next_sample_ms: u64,
}

/// Whether there is more to do immediately.
#[derive(PartialEq, Eq)]
enum Progress {
    Some,
    None,
}

/// Why the task stops serving a connection.
#[derive(PartialEq, Eq)]
enum Pause {
    /// It closes once its last output is delivered.
    End,
    /// It is idle.
    Park,
}

impl Serving {
    fn new(
        connection: Arc<Connection>,
        session: Session,
        stream: Stream,
        frames: Frames,
        gate: Authentication,
    ) -> Serving {
        let (reader, writer) = stream.into_split();
        let writer = Arc::new(writer);
        connection.lend_socket(writer.clone());
        let reads_only = connection.frontend().read_only.is_on();
        Serving {
            connection,
            session,
            reader,
            writer,
            frames,
            gate,
            calls: VecDeque::new(),
            call_bytes: 0,
            sent_last_request: false,
            reads_only,
            stalled: false,
            unwritten: BytesMut::new(),
            throttled: false,
            large: None,
            lacks_memory: false,
            input: None,
            next_sample_ms: 0,
        }
    }

    /// Serves the connection until it must close, can be parked, or fails.
    async fn serve(&mut self) -> io::Result<Pause> {
        loop {
            self.flush()?;
            if self.connection.ending() != Ending::Open {
                return Ok(Pause::End);
            }
            let progress = self.parse()?;
            if self.start() == Progress::Some || progress == Progress::Some {
                // Yield to other tasks between two rounds of a busy connection.
                tokio::task::consume_budget().await;
                continue;
            }
            if self.can_park()
                && !self.connection.is_busy()
                && self.has_no_buffered_data()
                && self.connection.is_quiet()
            {
                return Ok(Pause::Park);
            }
            match self.large {
                _ if std::mem::take(&mut self.lacks_memory) => Box::pin(self.wait_for_memory()).await,
                None => self.wait().await?,
                Some(_) => Box::pin(self.wait_with_large_request()).await?,
            }
        }
    }

    /// Waits until the memory budget is checked again. Pings cannot be served meanwhile, so the client counts as alive.
    async fn wait_for_memory(&mut self) {
        self.connection.record_received(0);
        let _in_time = tokio::time::timeout(MemoryBudget::RETRY_INTERVAL, self.connection.woken(false)).await;
    }

    fn is_memory_exhausted(&self) -> bool {
        self.connection.frontend().world.memory.is_exhausted(Account::Coordination, Threshold::High)
    }

    /// Reserves the memory for a frame before the rest of it is read. Returns false if it must wait.
    #[cold]
    fn reserve_input(&mut self, bytes: usize) -> bool {
        if self.is_memory_exhausted() {
            return false;
        }
        // A larger frame is rejected, or admitted as a large request, as soon as it is parsed.
        let bytes = bytes.min(self.connection.frontend().config.jute_max_buffer as usize);
        self.input.insert(Box::new(self.connection.new_charge())).set(bytes);
        true
    }

    /// Like [`Serving::wait`], but also lets the large request advance.
    async fn wait_with_large_request(&mut self) -> io::Result<()> {
        let (reads, connection) = (self.has_room(), self.connection.clone());
        let Some(large) = &mut self.large else { return Ok(()) };
        let is_readable = tokio::select! {
            biased;
            waited = large.wait(&connection) => waited.map(|()| false)?,
            ready = self.reader.ready(Interest::READABLE), if reads => ready?.is_readable(),
            ready = self.reader.ready(Interest::WRITABLE), if !self.unwritten.is_empty() => ready.map(|_| false)?,
            () = connection.woken(false) => false,
        };
        if is_readable { self.fill() } else { Ok(()) }
    }

    /// Whether the connection can be parked. A TLS connection cannot, because its TLS state must stay with the task.
    fn can_park(&self) -> bool {
        matches!(self.reader, SocketReader::Plain(_))
    }

    /// Whether the task holds no input or output of the client.
    fn has_no_buffered_data(&self) -> bool {
        self.frames.buffered().is_empty()
            && self.calls.is_empty()
            && self.unwritten.is_empty()
            && !self.sent_last_request
            && self.large.is_none()
            && self.gate.is_settled()
    }

    /// Parks the connection, unless new work has arrived, in which case its parts are returned.
    fn park(self) -> io::Result<Option<(Session, Stream, Frames, Authentication)>> {
        let Serving { connection, session, reader, writer, frames, gate, .. } = self;
        let socket = match rejoin(&connection, reader, writer)? {
            Stream::Plain(socket) => socket.into_std()?,
            stream => return Ok(Some((session, stream, frames, gate))),
        };
        match connection.park(session, socket)? {
            None => Ok(None),
            Some((session, socket)) => Ok(Some((session, TcpStream::from_std(socket)?.into(), frames, gate))),
        }
    }

    /// Detaches from the session and returns the socket with the unwritten output.
    fn leave(self) -> io::Result<(Stream, BytesMut)> {
        for call in &self.calls {
            self.connection.abandoned(&call.info);
        }
        self.connection.abandon_reads();
        Ok((rejoin(&self.connection, self.reader, self.writer)?, self.unwritten))
    }

    /// Writes as much pending output as the socket accepts.
    fn flush(&mut self) -> io::Result<()> {
        loop {
            if self.unwritten.is_empty() {
                if self.unwritten.capacity() > OUTPUT_KEPT_BYTES {
                    self.unwritten = BytesMut::new();
                }
                let written = std::mem::take(&mut self.unwritten);
                self.unwritten = self.connection.take_output(written);
                if self.unwritten.is_empty() {
                    return Ok(());
                }
            }
            write(|bytes| self.writer.try_write(bytes), &mut self.unwritten)?;
            if !self.unwritten.is_empty() {
                self.connection.note_unwritten(self.unwritten.len());
                return Ok(());
            }
        }
    }

    /// Whether another request may be accepted.
    fn has_room(&self) -> bool {
        self.has_room_for_calls()
            && !(self.connection.frontend().is_over_request_limit(0, 0) && self.connection.outstanding() > 0)
            && !self.connection.is_output_full()
    }

    fn has_room_for_calls(&self) -> bool {
        !self.sent_last_request
            && self.calls.len() < CALLS_MAX
            && self.call_bytes < CALL_BYTES_MAX
            && self.large.as_deref().is_none_or(LargeRequest::is_receiving)
    }

    /// Parses the received frames, and counts them in one update.
    fn parse(&mut self) -> io::Result<Progress> {
        self.large.take_if(|large| {
            matches!(**large, LargeRequest::Running { .. }) && self.connection.outstanding() == 0
        });
        if self.frames.buffered().is_empty() || !self.has_room() {
            return Ok(Progress::None);
        }
        let (calls, bytes) = (self.calls.len(), self.call_bytes);
        let parsed = self.parse_calls();
        let count = self.calls.len() - calls;
        if count == 0 {
            return parsed.map(|()| Progress::None);
        }
        if self.input.take().is_some() {
            self.frames.shrink();
        }
        // Count them even if a frame was rejected, because closing the connection subtracts them.
        self.connection.requests_arrived(count, self.call_bytes - bytes);
        parsed.map(|()| Progress::Some)
    }

    /// Parses one frame, and more as long as there is room.
    fn parse_calls(&mut self) -> io::Result<()> {
        let (frontend, calls, bytes) = (self.connection.frontend(), self.calls.len(), self.call_bytes);
        let now_ms = frontend.now_ms();
        // A longer frame first needs to be admitted.
        let config = &frontend.config;
        self.frames.set_max(if self.large.is_some() {
            config.largest_request()
        } else {
            config.jute_max_buffer
        });
        loop {
            let frame = match self.frames.next_frame() {
                Ok(Some(frame)) => frame,
                Ok(None) => break,
                Err(bad) => {
                    let limit = keeper::frame_limit(&self.connection);
                    let bytes = u32::try_from(bad.length).ok().filter(|bytes| *bytes <= limit);
                    let Some(bytes) = bytes else {
                        let bad = BadLength { max: limit, ..bad };
                        tracing::warn!(remote = %self.connection.remote(), "closing a ZooKeeper client connection: {bad}");
                        return Err(invalid(bad));
                    };
                    self.large = Some(Box::new(LargeRequest::new(&self.connection, bytes)));
                    break;
                }
            };
            if let Some(large) = self.large.take() {
                self.large = Some(Box::new(large.decoded()));
            }
            let call = request::parse(frame, &mut self.gate, &self.connection, now_ms).map_err(invalid)?;
            self.call_bytes += call.info.bytes;
            let call = if self.reads_only { call.without_writes() } else { call };
            self.sent_last_request = call.ends_connection();
            if call.info.op != Some(OpCode::Ping) {
                self.connection.note_busy();
            }
            self.calls.push_back(call);
            if !self.has_room_for_calls()
                || frontend.is_over_request_limit(self.calls.len() - calls, self.call_bytes - bytes)
            {
                break;
            }
        }
        if now_ms >= self.next_sample_ms {
            self.sample_paths(calls, now_ms);
        }
        Ok(())
    }

    /// Samples the paths of the calls from `first` on, until the sample needs a pause.
    #[cold]
    fn sample_paths(&mut self, first: usize, now_ms: u64) {
        for call in self.calls.range(first..).filter(|call| call.info.op != Some(OpCode::Ping)) {
            self.next_sample_ms = self.connection.sample_paths(&call.action, now_ms);
            if now_ms < self.next_sample_ms {
                break;
            }
        }
    }

    /// Starts the requests that may run now.
    fn start(&mut self) -> Progress {
        let mut progress = Progress::None;
        if self.connection.has_read_first() {
            self.connection.frontend().ensemble.read(|view| reads::drain(&self.connection, view));
            progress = Progress::Some;
        }
        while let Some(next) = self.calls.front() {
            let started = match next.action {
                Action::Read(_) => self.start_read(),
                Action::Write(_) => self.start_write(),
            };
            if !started {
                break;
            }
            progress = Progress::Some;
        }
        progress
    }

    fn pop_call(&mut self) -> Option<Call> {
        let call = self.calls.pop_front()?;
        self.call_bytes -= call.info.bytes;
        Some(call)
    }

    /// Serves the reads at the head of the queue from one view of the tree, or queues one. Returns false if they must wait.
    fn start_read(&mut self) -> bool {
        if !self.connection.is_queue_empty() {
            if !self.connection.has_queue_room() {
                return false;
            }
            if let Some(Call { info, action: Action::Read(read) }) = self.pop_call() {
                self.connection.enqueue_read(info, read);
            }
            return true;
        }
        if self.connection.is_output_full() {
            return false;
        }
        let (connection, is_exhausted) = (self.connection.clone(), self.is_memory_exhausted());
        self.lacks_memory = false;
        connection.frontend().ensemble.read(|view| {
            let Some(mut reader) = Reader::new(&connection, view) else { return };
            while let Some(Call { action: Action::Read(read), .. }) = self.calls.front() {
                if is_exhausted && reads::may_be_large(read, view.tree()) {
                    self.lacks_memory = true;
                    return;
                }
                let Some(Call { info, action: Action::Read(read) }) = self.pop_call() else { return };
                reader.respond(&info, read);
                if connection.is_output_full() {
                    return;
                }
            }
        });
        !self.lacks_memory
    }

    /// Submits the write at the head of the queue. Returns false if it must wait.
    fn start_write(&mut self) -> bool {
        let Some(Call { info, action: Action::Write(next) }) = self.calls.front() else { return false };
        let ends_session = matches!(next, Write::Close);
        let frontend = self.connection.frontend();
        if !ends_session && frontend.is_stalled() {
            self.stalled = true;
            return false;
        }
        if !ends_session && frontend.is_overdue(info.arrived_ms) {
            frontend.stats.throttled.fetch_add(1, Relaxed);
            if let Some(call) = self.calls.front_mut() {
                call.action = Action::Read(Refused::with(ErrorCode::ThrottledOp));
            }
            return self.start_read();
        }
        let plainly =
            |shape| writes::completion(self.connection.clone(), *info, shape, Vec::new(), ends_session);
        match next {
            Write::Change(..) => return self.start_changes(),
            Write::Reconfig(wanted) if reconfig::start(&self.connection, *info, wanted) => {}
            Write::History(request) if crate::history_request::start(&self.connection, *info, request) => {}
            Write::Sync(path) if self.connection.enqueue_writes(1).is_some() => {
                self.session.sync(plainly(Shape::Echo(path.clone())))
            }
            Write::Close if self.connection.enqueue_close() => self.session.close(plainly(Shape::Header)),
            Write::Reconfig(_) | Write::History(_) | Write::Sync(_) | Write::Close => return false,
        }
        self.pop_call().is_some()
    }

    /// Submits the changes at the head of the queue together. Returns false if they must wait.
    fn start_changes(&mut self) -> bool {
        let is_change = |call: &&Call| matches!(call.action, Action::Write(Write::Change(..)));
        // With a throttle, the limit is checked before each write.
        let most = if self.connection.frontend().config.request_throttle_max > 0 { 1 } else { CALLS_MAX };
        let wanted = self.calls.iter().take_while(is_change).take(most).count();
        let Some((count, identities)) = self.connection.enqueue_writes(wanted) else { return false };
        let mut changes = Vec::with_capacity(count);
        for Call { info, action } in self.calls.drain(..count) {
            self.call_bytes -= info.bytes;
            if let Action::Write(Write::Change(request, shape)) = action {
                let done = writes::completion_of(&self.connection, &identities, info, &request, shape);
                changes.push((request, done));
            }
        }
        self.session.submit_all(&identities, changes);
        true
    }

    /// Waits until there is work.
    async fn wait(&mut self) -> io::Result<()> {
        if std::mem::take(&mut self.stalled) {
            let pause =
                Duration::from_millis(self.connection.frontend().config.request_throttle_stall_ms.into());
            // Responses that arrive meanwhile are written immediately.
            let _in_time = tokio::time::timeout(pause, self.connection.woken(false)).await;
            return Ok(());
        }
        let reads = self.has_room();
        if let Some(input) = &self.input {
            input.set_paused(!reads);
        } else if reads
            && let Some(bytes) = self.frames.partial_large_frame()
            && !self.reserve_input(bytes)
        {
            self.lacks_memory = true;
            return Ok(());
        }
        if self.throttled == reads {
            self.throttled = !reads;
            self.connection.set_throttled(self.throttled);
        }
        let interest = match (reads, self.unwritten.is_empty()) {
            (true, true) => Interest::READABLE,
            (true, false) => Interest::READABLE | Interest::WRITABLE,
            (false, false) => Interest::WRITABLE,
            (false, true) => {
                self.connection.woken(false).await;
                return Ok(());
            }
        };
        tokio::select! {
            // A fixed order keeps simulations deterministic. A wakeup is not lost: the next round handles it.
            biased;
            ready = self.reader.ready(interest) => {
                if !reads {
                    // Its pings cannot be read meanwhile, so a client that consumes its responses counts as alive.
                    self.connection.record_received(0);
                }
                if reads && ready?.is_readable() { self.fill() } else { Ok(()) }
            }
            () = self.connection.woken(reads && self.unwritten.is_empty() && self.calls.is_empty()) => Ok(()),
        }
    }

    /// Reads the available bytes from the socket.
    fn fill(&mut self) -> io::Result<()> {
        match self.reader.try_read_buf(self.frames.room()) {
            Ok(0) => {
                self.connection.frontend().stats.connections_dropped.fetch_add(1, Relaxed);
                Err(io::ErrorKind::UnexpectedEof.into())
            }
            Ok(count) => {
                self.connection.record_received(count);
                if let Some(input) = &self.input {
                    input.note_progress();
                }
                Ok(())
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
            Err(error) => Err(error),
        }
    }
}

fn invalid(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
