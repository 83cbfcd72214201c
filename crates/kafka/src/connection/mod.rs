//! A connection: reads a request, handles it, writes the response, and only then reads the next request. There are two
//! exceptions: requests of other nodes can be `pipelined`, and produce requests that arrive together are handled as a `run`.
//!
//! Small responses are buffered while more requests are readable, and are flushed together before the connection waits.
//!
//! Invariants: responses are sent in request order. No response stays buffered while the connection waits for input, memory or a
//! handler. A client has one request or one run in progress at a time (docs/compatibility/kafka.md, 2.4). Invalid or incomplete
//! input affects only its own connection. An idle connection is a task and a socket, without buffers.
mod authentication;
mod pipelined;
mod placement;
mod run;

pub(crate) use placement::{Runtimes, Side, run};

use crate::acceptor::{Acceptor, Stage};
use crate::api::{self, BadRequest, Inbound};
use crate::budget::{MemoryPool, RequestShare};
use crate::clients::Registration;
use crate::dynamic_tls::ListenerTls;
use crate::exchange::{self, Outcome, Peer};
use crate::limits::Entry;
use crate::login::{Admission, Login, LoginFault};
use crate::meters::{Meter, Phase};
use crate::outgoing::{Outgoing, SendError, file_ranges};
use crate::quorum;
use base::{OverBudget, read_buffers};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{Either, join};
use kafka_wire::{ApiKey, BadSize, EncodeError, Frames, Piece};
use net::Stream;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::watch;

/// How long a request may take to arrive after its first byte. Clients themselves give up after 30 (Java) or 60 seconds (librdkafka).
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(120);
/// While other requests wait for memory, a request that holds a share must arrive at a rate that completes it within this time,
/// which is the Java client's request timeout.
const ARRIVAL_MS_WAITED_FOR: u64 = 30_000;
/// The required rate is at most this many bytes within that time.
const ARRIVAL_BYTES_WAITED_FOR: u64 = 2 << 20;
/// The interval between rate checks. Many stalled requests may be queued, and each gets this much time. Retransmitting a lost
/// packet takes less.
const ARRIVAL_CHECK_INTERVAL: Duration = Duration::from_millis(400);
/// An authentication frame up to this size is allocated in full up front. It is small because the client is not authenticated
/// yet.
const LOGIN_UPFRONT_BYTES: usize = 4 << 10;
/// A request up to this size is allocated in full up front, so that its bytes are never moved. Producer batches are rarely
/// larger.
const UPFRONT_BYTES: usize = 2 << 20;

/// A response up to this size is buffered while more requests are pending.
const HELD_BYTES_EACH: usize = 4 << 10;
/// The maximum number of buffered pieces. A response has a few, so this is about the number of in-flight requests per client (5
/// by default). More would delay the first responses too much.
const HELD_PIECES_MAX: usize = 8;

/// Why the front end closes a connection.
#[derive(Debug, thiserror::Error)]
enum Fault {
    #[error("{}", crate::wrong_protocol::explain(.0))]
    Size(#[from] BadSize),
    #[error(transparent)]
    Request(#[from] BadRequest),
    #[error("the response cannot be written: {0}")]
    Encode(#[from] EncodeError),
    #[error("a request of {size} bytes took longer than {ARRIVAL_TIMEOUT:?} to arrive")]
    Unfinished { size: usize },
    #[error(
        "a request of {size} bytes arrived too slowly while other requests waited for memory (queued.max.request.bytes)"
    )]
    StallsOthers { size: usize },
    #[error(
        "a request of {size} bytes exceeds the {limit} bytes that the node's memory budget allows; raise the node's memory limit"
    )]
    TooLargeForBudget { size: usize, limit: usize },
    #[error(transparent)]
    OverBudget(#[from] OverBudget),
    #[error(transparent)]
    Unsent(#[from] SendError),
    #[error(transparent)]
    Login(Box<LoginFault>),
    #[error("idle for longer than connections.max.idle.ms")]
    Idle,
    #[error("{0}")]
    Io(#[from] io::Error),
}

impl From<LoginFault> for Fault {
    fn from(fault: LoginFault) -> Fault {
        // Boxed to keep the connection's future small.
        Fault::Login(Box::new(fault))
    }
}

struct Connection {
    acceptor: Arc<Acceptor>,
    stream: Stream,
    peer: Peer,
    /// `None` on a listener without SASL.
    login: Option<Box<Login>>,
    /// Set if the TLS handshake preceded the loading of the dynamic configuration.
    provisional_tls: Option<Arc<ListenerTls>>,
    frames: Frames,
    arriving: Arriving,
    held: Held,
    /// Whether it has received a request that is not for the ensemble.
    is_client: bool,
    /// Whether pipelined requests are in flight, in which case the connection is not idle.
    has_pipelined_requests: bool,
    /// Whether it has received an inter-node request on a client listener.
    is_rejected_peer: bool,
    /// Whether it has received a pipelined fetch.
    is_distant_follower: bool,
    stages: watch::Receiver<Stage>,
    /// The runtime that serves it; none if the node has only one.
    side: Option<Side>,
    /// The request that must be handled on the other runtime.
    moving: Option<Box<Arrived>>,
    /// Counts the connection against the limits until it is dropped.
    _entry: Entry,
    _registration: Registration,
}

/// The state of a partially received request.
#[derive(Default)]
struct Arriving {
    share: Option<RequestShare>,
    /// When its first byte was seen, or its share granted.
    begun_ms: Option<u64>,
}

/// Buffered responses, in order.
#[derive(Default)]
struct Held {
    pieces: Vec<Piece>,
}

impl Held {
    fn is_empty(&self) -> bool {
        self.pieces.is_empty()
    }

    /// Appends a response and returns whether the buffer must be flushed.
    fn push(&mut self, response: Vec<Piece>) -> bool {
        let is_small = response.iter().all(|piece| matches!(piece, Piece::Memory(_)))
            && response.iter().map(Piece::memory).sum::<usize>() <= HELD_BYTES_EACH;
        match self.pieces.is_empty() && !is_small {
            true => self.pieces = response,
            false => self.pieces.extend(response),
        }
        !is_small || self.pieces.len() >= HELD_PIECES_MAX
    }
}

/// Sends the responses that the socket did not accept immediately.
type Sending<'a> = Pin<Box<dyn Future<Output = Result<(), Fault>> + Send + 'a>>;

/// Handles client requests. A result of false closes the connection.
type Serving<'a> = Pin<Box<dyn Future<Output = Result<bool, Fault>> + Send + 'a>>;

/// A fully received request, with its share of the memory budget.
struct Arrived {
    inbound: Inbound,
    share: Option<RequestShare>,
}

impl Arrived {
    fn is_for_ensemble(&self) -> bool {
        quorum::handles(&self.inbound.request, self.inbound.header.version)
    }
}

impl Connection {
    /// Creates a connection; `None` if the client certificate maps to no principal.
    fn new(
        acceptor: Arc<Acceptor>,
        stream: Stream,
        remote: SocketAddr,
        listener: Arc<str>,
        side: Option<Side>,
        entry: Entry,
        provisional_tls: Option<Arc<ListenerTls>>,
    ) -> Option<Connection> {
        let logins = acceptor.logins.at(&listener);
        let requires_sasl = logins.is_some() && !acceptor.inter_node.sasl_is_optional(&listener);
        // SASL determines the principal, regardless of the certificate.
        let identity = if requires_sasl {
            Ok((acceptor.listeners.anonymous(), false))
        } else {
            acceptor.identify(&stream, &listener)
        };
        let (subject, can_be_node) = match identity {
            Ok(identity) => identity,
            Err(error) => {
                tracing::info!(%remote, %listener, %error, "closing a Kafka client connection");
                return None;
            }
        };
        let mut peer = Peer::proven(remote, listener, &acceptor.listeners, subject);
        peer.identities = ensemble::with_transport(peer.identities, stream.tls().is_some());
        peer.file_ranges = file_ranges(&stream);
        peer.can_be_node = can_be_node;
        let (traffic, registration) = acceptor.clients.register(remote.ip());
        peer.traffic = Some(traffic);
        let frames = match logins.as_ref().filter(|_| requires_sasl) {
            Some(logins) => Frames::new(logins.frame_bytes_max, LOGIN_UPFRONT_BYTES),
            None => Frames::new(request_bytes_max(&acceptor), UPFRONT_BYTES),
        };
        let stages = acceptor.stages();
        Some(Connection {
            frames: frames.with_buffers(read_buffers::take, read_buffers::freeze),
            arriving: Arriving::default(),
            peer,
            login: logins.map(|logins| Box::new(Login::new(logins))),
            provisional_tls,
            held: Held::default(),
            is_client: false,
            has_pipelined_requests: false,
            is_rejected_peer: false,
            is_distant_follower: false,
            acceptor,
            stream,
            stages,
            side,
            moving: None,
            _entry: entry,
            _registration: registration,
        })
    }

    async fn run(&mut self) {
        let mut cut = self.acceptor.stages();
        let served = tokio::select! {
            served = self.serve() => served,
            _ = cut.wait_for(|stage| *stage == Stage::Cut) => Ok(()),
        };
        if self.moving.is_some() {
            return;
        }
        // Send the buffered responses, as far as the socket accepts them.
        let _rest = write(&self.acceptor, &self.stream, &mut self.held);
        if self.stream.tls().is_some() && !matches!(served, Err(Fault::OverBudget(_))) {
            // Send the TLS close notification, but do not let an unresponsive client delay shutdown.
            tokio::select! {
                _finished = Box::pin(self.stream.finish()) => {}
                _ = cut.wait_for(|stage| *stage == Stage::Cut) => {}
            }
        }
        if let Err(fault) = served {
            self.report(&fault);
        }
    }

    async fn serve(&mut self) -> Result<(), Fault> {
        if self.login.is_some()
            && self.moving.is_none()
            && !self.acceptor.inter_node.sasl_is_optional(&self.peer.listener)
        {
            if !Box::pin(self.log_in(None)).await? {
                return Ok(());
            }
            self.frames.allow(request_bytes_max(&self.acceptor), UPFRONT_BYTES);
        }
        // The futures are boxed, so that an idle connection reserves no space for the largest request or the largest handler.
        let mut next = self.moving.take();
        loop {
            let responding = {
                let arrived = match next.take() {
                    Some(arrived) => *arrived,
                    None => match self.next_request().await? {
                        Some(arrived) => arrived,
                        None => return Ok(()),
                    },
                };
                if self.is_misplaced(&arrived) {
                    self.moving = Some(Box::new(arrived));
                    return Ok(());
                }
                match self.starts_pipeline(&arrived) {
                    true => Either::Left(Box::pin(self.serve_pipelined(arrived))),
                    false if self.may_begin_run(&arrived) => {
                        Either::Right(Box::pin(self.handle_run(arrived)) as Serving<'_>)
                    }
                    false => Either::Right(Box::pin(self.handle_client_request(arrived)) as Serving<'_>),
                }
            };
            match responding {
                Either::Left(pipelined) => next = pipelined.await?,
                Either::Right(responding) => {
                    if !responding.await? {
                        return Ok(());
                    }
                }
            }
        }
    }

    /// Handles a client request. Returns false if the connection must close.
    async fn handle_client_request(&mut self, arrived: Arrived) -> Result<bool, Fault> {
        match self.admit(arrived.inbound.header.api) {
            Admission::Served => {}
            Admission::Renewal => return self.log_in(Some(arrived.inbound)).await,
            Admission::Expired => return Err(LoginFault::Expired.into()),
        }
        let Arrived { inbound, share } = arrived;
        let meter = Meter::of(&inbound.request);
        let can_be_abandoned = api::can_be_abandoned(inbound.header.api);
        let acceptor = self.acceptor.clone();
        let frontend = match acceptor.frontend() {
            Some(frontend) => frontend,
            None if quorum::bootstrap::needs_no_broker(&acceptor, &inbound) => {
                let header = &inbound.header;
                let Some(pieces) =
                    Box::pin(quorum::bootstrap::respond_without_broker(&acceptor, &self.peer, &inbound))
                        .await
                        .map(|it| it.to_pieces(header.version, header.correlation_id))
                else {
                    return Ok(false);
                };
                self.held.push(pieces?);
                return self.flush().await.map(|()| true);
            }
            None => {
                self.flush().await?;
                match self.unless_closed(acceptor.served()).await {
                    Some(frontend) if self.admit(inbound.header.api) != Admission::Expired => frontend,
                    _ => return Ok(false),
                }
            }
        };
        self.is_client = true;
        let (outcome, pause) = {
            let mut responding = pin!(exchange::with_client(&frontend, &self.peer, inbound));
            match responding.as_mut().now_or_never() {
                Some(outcome) => outcome?,
                None => {
                    let sending = flush(&self.acceptor, &self.stream, &mut self.held);
                    // Poll both together: the handler has started and may hold resources that other clients wait for, while this
                    // client may not be reading.
                    let both = join(sending, responding);
                    let (sent, outcome) = if can_be_abandoned {
                        // Cancel the request if the client disconnects, or on shutdown, which must not wait for a group's other
                        // members.
                        let gone = watch_peer(&self.stream, &mut self.frames);
                        let leaving = self.stages.wait_for(|stage| *stage >= Stage::PeersOnly);
                        tokio::select! {
                            both = both => both,
                            () = gone => return Ok(false),
                            _ = leaving => return Ok(false),
                        }
                    } else {
                        both.await
                    };
                    sent?;
                    outcome?
                }
            }
        };
        drop(share);
        self.acceptor.counters.requests.fetch_add(1, Relaxed);
        match outcome {
            Outcome::Respond(pieces) => {
                if self.held.push(pieces) {
                    let begun_ms = acceptor.world.clock.monotonic_ms();
                    self.flush().await?;
                    acceptor.meters.spent(meter, Phase::Send, begun_ms, acceptor.world.clock.monotonic_ms());
                }
            }
            Outcome::NoResponse => {}
            Outcome::End => return Ok(false),
        }
        if !pause.is_zero() {
            self.flush().await?;
            return Ok(self.pause_reading(pause).await);
        }
        Ok(true)
    }

    /// Mutes the connection because the client exceeded a quota. Returns false if the connection must close.
    async fn pause_reading(&mut self, pause: Duration) -> bool {
        // If the client disconnected but left requests behind, such as produces with acks=0, the pause runs to its end.
        let gone = watch_while(&self.stream, &mut self.frames, Frames::is_empty);
        tokio::select! {
            () = tokio::time::sleep(pause) => true,
            () = gone => false,
            _ = self.stages.wait_for(|stage| *stage >= Stage::PeersOnly) => false,
        }
    }

    /// Awaits `future`; `None` if the connection is closed or must close first.
    async fn unless_closed<T>(&mut self, future: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            output = future => Some(output),
            () = watch_peer(&self.stream, &mut self.frames) => None,
            _ = self.stages.wait_for(|stage| *stage >= Stage::PeersOnly) => None,
        }
    }

    /// Reads a complete request; `None` if the connection was closed or must close. Cancellation safe.
    async fn next_request(&mut self) -> Result<Option<Arrived>, Fault> {
        loop {
            if !self.takes_share_at_once() {
                self.flush().await?;
                self.check_request_size()?;
                self.frames.release_room();
                // Boxed like the handlers, because most requests do not need to wait.
                let Some(share) = Box::pin(self.share()).await else { return Ok(None) };
                self.frames.restore_room();
                self.arriving = Arriving { share: Some(share), begun_ms: None };
            }
            if let Some(frame) = self.frames.next_frame()? {
                let share = std::mem::take(&mut self.arriving).share;
                self.count_request(&frame);
                match api::decode(frame)? {
                    Ok(inbound) => return Ok(Some(Arrived { inbound, share })),
                    Err(response) => {
                        self.held.push(in_memory(response));
                        Box::pin(self.flush()).await?;
                    }
                }
                continue;
            }
            if !self.has_share() {
                continue;
            }
            if !self.held.is_empty() {
                match self.read()? {
                    Some(0) => return Ok(None),
                    Some(_) => continue,
                    None => self.flush().await?,
                }
            }
            let time_limit = self.time_limit();
            if self.is_stalling_others() {
                return Err(Fault::StallsOthers { size: self.frames.partial_size().unwrap_or(0) });
            }
            let wait = if self.arriving.share.is_some() {
                time_limit.min(ARRIVAL_CHECK_INTERVAL)
            } else {
                time_limit
            };
            let stream = &self.stream;
            let leaving = self.stages.wait_for(|stage| *stage >= last_stage(self.is_client));
            let readable = tokio::select! {
                biased;
                _ = leaving => return Ok(None),
                readable = tokio::time::timeout(wait, stream.readable()) => readable,
            };
            match readable {
                Ok(ready) => ready?,
                Err(_) if wait < time_limit => continue,
                Err(_) if self.frames.is_empty() => return Err(Fault::Idle),
                Err(_) => {
                    return Err(Fault::Unfinished { size: self.frames.partial_size().unwrap_or(0) });
                }
            }
            if self.read()? == Some(0) {
                return Ok(None);
            }
        }
    }

    #[inline]
    fn count_request(&self, frame: &[u8]) {
        if let Some(traffic) = &self.peer.traffic {
            traffic.received(frame.len());
        }
    }

    /// Whether reading of the partial request may continue: it needs no share, has one, or its API key has not arrived yet.
    fn has_share(&self) -> bool {
        let size = self.frames.partial_size().unwrap_or(0);
        self.arriving.share.is_some()
            || !self.acceptor.budget.is_charged(size)
            || self.frames.partial_start().len() < size_of::<i16>()
    }

    /// Like `has_share`, but first acquires the share if that is possible without waiting.
    fn takes_share_at_once(&mut self) -> bool {
        if self.has_share() {
            return true;
        }
        let memory_pool = self.memory_pool();
        if memory_pool == MemoryPool::Clients
            && (self.acceptor.frontend().is_none() || self.check_request_size().is_err())
        {
            return false;
        }
        let size = self.frames.partial_size().unwrap_or(0);
        let Some(share) = self.acceptor.budget.request_at_once(memory_pool, size) else { return false };
        self.arriving = Arriving { share: Some(share), begun_ms: None };
        true
    }

    /// Fails if the partial request is a client's and too large for the memory budget.
    fn check_request_size(&self) -> Result<(), Fault> {
        let (size, limit) =
            (self.frames.partial_size().unwrap_or(0), self.acceptor.budget.request_bytes_max());
        if size > limit && self.memory_pool() == MemoryPool::Clients {
            return Err(Fault::TooLargeForBudget { size, limit });
        }
        Ok(())
    }

    /// Waits for the partial request's share; `None` if the connection must close first.
    async fn share(&mut self) -> Option<RequestShare> {
        let (acceptor, memory_pool) = (self.acceptor.clone(), self.memory_pool());
        let size = self.frames.partial_size().unwrap_or(0);
        let api = self.arriving_api();
        let grant = async {
            if memory_pool == MemoryPool::Clients {
                // Do not read a request that cannot be served yet.
                acceptor.served().await;
            }
            let begun_ms = acceptor.world.clock.monotonic_ms();
            let share = acceptor.budget.request(memory_pool, size).await;
            if let Some(api) = api.filter(|_| memory_pool == MemoryPool::Clients) {
                acceptor.meters.spent(
                    Meter::Api(api),
                    Phase::Queue,
                    begun_ms,
                    acceptor.world.clock.monotonic_ms(),
                );
            }
            share
        };
        let last = last_stage(self.is_client);
        tokio::select! {
            biased;
            _ = self.stages.wait_for(|stage| *stage >= last) => None,
            share = grant => Some(share),
        }
    }

    fn arriving_api(&self) -> Option<ApiKey> {
        ApiKey::from_key(i16::from_be_bytes(*self.frames.partial_start().first_chunk()?))
    }

    /// The memory pool for the partial request.
    fn memory_pool(&self) -> MemoryPool {
        match self.arriving_api() {
            Some(api) if quorum::is_between_nodes(api) && self.acceptor.accepts_as_node(&self.peer) => {
                MemoryPool::Nodes
            }
            _ => MemoryPool::Clients,
        }
    }

    /// The timeout for the next read.
    fn time_limit(&mut self) -> Duration {
        if self.frames.is_empty() {
            self.arriving.begun_ms = None;
            return if self.has_pipelined_requests { Duration::MAX } else { self.idle_time_limit() };
        }
        let now_ms = self.acceptor.world.clock.monotonic_ms();
        let since = *self.arriving.begun_ms.get_or_insert(now_ms);
        ARRIVAL_TIMEOUT.saturating_sub(Duration::from_millis(now_ms.saturating_sub(since)))
    }

    /// Whether other requests are waiting for memory while this one arrives too slowly.
    fn is_stalling_others(&self) -> bool {
        let Some(begun_ms) = self.arriving.begun_ms.filter(|_| self.arriving.share.is_some()) else {
            return false;
        };
        let elapsed_ms = self.acceptor.world.clock.monotonic_ms().saturating_sub(begun_ms);
        let arrived = self.frames.partial_start().len() as u64;
        let due = (self.frames.partial_size().unwrap_or(0) as u64).min(ARRIVAL_BYTES_WAITED_FOR);
        u128::from(elapsed_ms) >= ARRIVAL_CHECK_INTERVAL.as_millis()
            && arrived * ARRIVAL_MS_WAITED_FOR < elapsed_ms * due
            && self.acceptor.budget.is_short(self.memory_pool())
    }

    /// Reads the available bytes; `None` if there are none.
    fn read(&mut self) -> Result<Option<usize>, Fault> {
        match self.frames.fill(|room| self.stream.try_read_buf(room)) {
            Ok(count) => Ok(Some(count)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Writes the buffered responses.
    fn flush(&mut self) -> impl Future<Output = Result<(), Fault>> {
        flush(&self.acceptor, &self.stream, &mut self.held)
    }

    fn idle_time_limit(&self) -> Duration {
        idle_time_limit(&self.acceptor)
    }

    /// Reports why the connection is being closed. A client that simply disconnects is not an error.
    fn report(&self, fault: &Fault) {
        let remote = self.peer.remote;
        if let Fault::Login(reason) = fault
            && self.may_be_rejected_node(reason)
        {
            self.acceptor.rejections.handshake(remote, &self.peer.listener, reason);
        }
        match fault {
            Fault::Idle | Fault::Io(_) => {
                tracing::debug!(%remote, %fault, "Kafka client disconnected")
            }
            Fault::OverBudget(_) | Fault::TooLargeForBudget { .. } => {
                tracing::warn!(%remote, "closing a Kafka client connection: {fault}");
            }
            Fault::Encode(_) => {
                self.acceptor.counters.faults.fetch_add(1, Relaxed);
                tracing::error!(%remote, %fault, "closing a connection");
            }
            _ => {
                self.acceptor.counters.faults.fetch_add(1, Relaxed);
                tracing::info!(%remote, %fault, "closing a Kafka client connection");
            }
        }
    }
}

/// Writes the buffered responses in place. Returns a future for the remainder only if the socket does not accept everything, so
/// that connections reserve no space for this rare case.
fn write<'a>(
    acceptor: &'a Acceptor,
    stream: &'a Stream,
    held: &mut Held,
) -> Result<Option<Sending<'a>>, Fault> {
    if held.is_empty() {
        return Ok(None);
    }
    let mut outgoing = Outgoing::new(std::mem::take(held).pieces);
    let is_sent = send_at_once(&mut outgoing, stream)?;
    Ok((!is_sent).then(|| Box::pin(send_on(acceptor, stream, outgoing)) as Sending<'a>))
}

/// [`Connection::flush`] for callers that have borrowed other fields of the connection.
async fn flush(acceptor: &Acceptor, stream: &Stream, held: &mut Held) -> Result<(), Fault> {
    match write(acceptor, stream, held)? {
        None => Ok(()),
        Some(rest) => rest.await,
    }
}

/// Writes as much as the socket accepts, and returns whether that was everything.
fn send_at_once(outgoing: &mut Outgoing, stream: &Stream) -> Result<bool, SendError> {
    while !outgoing.is_done() {
        match outgoing.send_to(stream) {
            Ok(()) => {}
            Err(SendError::Io(error)) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
            Err(SendError::Io(error)) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(true)
}

/// Writes the remainder as the socket becomes writable.
async fn send_on(acceptor: &Acceptor, stream: &Stream, mut outgoing: Outgoing) -> Result<(), Fault> {
    let mut backlog = acceptor.budget.backlog(false);
    backlog.set(Outgoing::memory_of([&outgoing], stream));
    loop {
        let writable = tokio::time::timeout(idle_time_limit(acceptor), stream.writable());
        tokio::select! {
            biased;
            reason = backlog.closed() => return Err(reason.into()),
            writable = writable => writable.map_err(|_| Fault::Idle)??,
        }
        backlog.note_progress();
        if send_at_once(&mut outgoing, stream)? {
            return Ok(());
        }
    }
}

/// `socket.request.max.bytes`
fn request_bytes_max(acceptor: &Acceptor) -> usize {
    usize::try_from(acceptor.config().network.socket_request_max_bytes).unwrap_or(0)
}

/// `connections.max.idle.ms`. A non-positive value means no limit.
fn idle_time_limit(acceptor: &Acceptor) -> Duration {
    let ms = acceptor.config().network.connections_max_idle_ms;
    u64::try_from(ms).ok().filter(|ms| *ms > 0).map_or(Duration::MAX, Duration::from_millis)
}

/// A frame whose pieces are all in memory.
fn in_memory(chunks: Vec<Bytes>) -> Vec<Piece> {
    chunks.into_iter().map(Piece::Memory).collect()
}

/// The shutdown stage at which a connection closes. One that has sent nothing yet may belong to another node.
fn last_stage(is_client: bool) -> Stage {
    if is_client { Stage::PeersOnly } else { Stage::Closing }
}

/// Waits until the client disconnects, reading ahead until the buffer is full. After that, a disconnect cannot be detected.
async fn watch_peer(stream: &Stream, frames: &mut Frames) {
    watch_while(stream, frames, |frames| !frames.is_full()).await;
}

/// Waits until the client disconnects, reading ahead while `may_read` holds.
async fn watch_while(stream: &Stream, frames: &mut Frames, may_read: impl Fn(&Frames) -> bool) {
    while may_read(frames) {
        if stream.readable().await.is_err() {
            return;
        }
        match frames.fill(|room| stream.try_read_buf(room)) {
            Ok(0) => return,
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(_) => return,
        }
    }
    std::future::pending().await
}
