//! One connection: reads a request, has it answered, writes the response, and only then looks at the next request; of requests to the
//! ensemble it looks at the next one while others are under way, and produce requests that have arrived together are a `run`.
//!
//! Small responses are held while more requests are there to be read, and go out together before anything is waited for.
//!
//! Invariants: responses go out in the order of the requests; nothing is held while the connection waits, be it for bytes, for memory or for
//! an answer; of clients one request or one run is in processing at a time (reference 2.4); whatever a
//! client sends or leaves unsent ends this connection and harms no other; an idle connection is a task and a socket without buffers.
mod authentication;
mod placement;
mod run;

pub(crate) use placement::{Runtimes, Side, run};

use crate::acceptor::{Acceptor, Refusal, Stage};
use crate::api::{self, BadRequest, Inbound};
use crate::budget::{MemoryPool, RequestShare};
use crate::dynamic_tls::ListenerTls;
use crate::exchange::{self, Outcome, Peer};
use crate::limits::Entry;
use crate::login::{Admission, Login, LoginFault};
use crate::meters::{Meter, Phase};
use crate::outgoing::{Outgoing, SENDS_FILES, SendError, WRITE_SLICES};
use crate::quorum;
use bytes::Bytes;
use futures_util::future::{Either, join};
use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt, StreamExt};
use kafka_wire::{ApiKey, BadSize, EncodeError, Frames, Piece, RequestHeader};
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
/// While others wait for the memory that a request was granted, it must come as fast as would bring it within this time, after which Java's
/// clients give it up.
const ARRIVAL_MS_WAITED_FOR: u64 = 30_000;
/// No request need come faster than so many bytes within that time.
const ARRIVAL_BYTES_WAITED_FOR: u64 = 2 << 20;
/// How often that is looked at. Many may stand in line with requests that never come, and each gets so long; a lost packet takes less.
const ARRIVAL_CHECK_INTERVAL: Duration = Duration::from_millis(400);
/// Up to this size a frame of a login gets its whole memory at once: nobody knows yet who it is that asks for it.
const LOGIN_UPFRONT_BYTES: usize = 4 << 10;
/// Up to this size a request gets its whole memory at once, so that its bytes are never moved. Producers' batches are rarely larger.
const UPFRONT_BYTES: usize = 2 << 20;
/// How many requests to the ensemble one connection may have under way; a group of forwarded writes is no larger than that.
const UNDER_WAY_MAX: usize = 1024;

/// A response up to this size is held while there is more to do.
const HELD_BYTES_EACH: usize = 4 << 10;
/// How many pieces of responses are held at most, a few of each: about as many responses as clients have requests under way, which is 5 by
/// default. More would make those in front wait for long.
const HELD_PIECES_MAX: usize = 8;

/// Why the door closes a connection.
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
    InTheWay { size: usize },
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
        // Boxed, so that no connection keeps room for it.
        Fault::Login(Box::new(fault))
    }
}

struct Connection {
    acceptor: Arc<Acceptor>,
    stream: Stream,
    peer: Peer,
    /// None where nobody logs in.
    login: Option<Box<Login>>,
    /// Set if the TLS handshake preceded the loading of the dynamic configuration.
    provisional_tls: Option<Arc<ListenerTls>>,
    frames: Frames,
    arriving: Arriving,
    held: Held,
    /// Whether it has brought a request that is not for the ensemble.
    is_client: bool,
    /// Whether requests to the ensemble are under way; it is not idle then.
    is_waited_for: bool,
    /// Whether it has brought a request of nodes through a listener for clients.
    is_turned_away: bool,
    stages: watch::Receiver<Stage>,
    /// The runtime that serves it; none if the node has only one.
    side: Option<Side>,
    /// The request that has to be answered on the other runtime.
    moving: Option<Box<Arrived>>,
    /// Counts the connection against the limits until it is dropped.
    _entry: Entry,
}

/// What is known of a request that has not arrived in full.
#[derive(Default)]
struct Arriving {
    share: Option<RequestShare>,
    /// When its first byte was seen, or its share granted.
    begun_ms: Option<u64>,
}

/// Responses that are not on their way yet, in their order.
#[derive(Default)]
struct Held {
    pieces: Vec<Piece>,
}

impl Held {
    fn is_empty(&self) -> bool {
        self.pieces.is_empty()
    }

    /// Puts a response behind the others; whether they have to go now.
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

/// What is left to be done for responses that the socket did not take at once.
type Sending<'a> = Pin<Box<dyn Future<Output = Result<(), Fault>> + Send + 'a>>;

/// Requests of a client that are being answered; false ends the connection.
type Serving<'a> = Pin<Box<dyn Future<Output = Result<bool, Fault>> + Send + 'a>>;

/// A request that has arrived, with its share of the memory.
struct Arrived {
    inbound: Inbound,
    share: Option<RequestShare>,
}

impl Arrived {
    fn is_for_ensemble(&self) -> bool {
        quorum::answers(&self.inbound.request, self.inbound.header.version)
    }
}

/// What comes next while requests to the ensemble are under way.
enum Step {
    Answered(Option<Result<Vec<Bytes>, EncodeError>>),
    Arrived(Option<Box<Arrived>>),
}

impl Connection {
    /// A connection that has brought nothing yet; none if nobody knows whose certificate its client has shown.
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
        // SASL determines the principal, whatever the certificate says.
        let identity = if requires_sasl {
            Ok((acceptor.listeners.nobody(), false))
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
        peer.takes_files = SENDS_FILES && stream.plain().is_some();
        peer.can_be_node = can_be_node;
        let frames = match logins.as_ref().filter(|_| requires_sasl) {
            Some(logins) => Frames::new(logins.frame_bytes_max, LOGIN_UPFRONT_BYTES),
            None => Frames::new(request_bytes_max(&acceptor), UPFRONT_BYTES),
        };
        let stages = acceptor.stages();
        Some(Connection {
            frames,
            arriving: Arriving::default(),
            peer,
            login: logins.map(|logins| Box::new(Login::new(logins))),
            provisional_tls,
            held: Held::default(),
            is_client: false,
            is_waited_for: false,
            is_turned_away: false,
            acceptor,
            stream,
            stages,
            side,
            moving: None,
            _entry: entry,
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
        // What was answered before the end goes out, unless the client doesn't even take that.
        let _rest = write(&self.acceptor, &self.stream, &mut self.held);
        if self.stream.tls().is_some() {
            // Whoever has gone doesn't hear it, and a door that closes doesn't wait for who won't.
            tokio::select! {
                _said = Box::pin(self.stream.finish()) => {}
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
        // Everything is boxed, so that an idle connection keeps room neither for the largest request nor for the largest handler.
        let mut next = self.moving.take();
        loop {
            let answering = {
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
                match arrived.is_for_ensemble() {
                    true => Either::Left(Box::pin(self.converse_with_ensemble(arrived))),
                    false if self.may_begin_run(&arrived) => {
                        Either::Right(Box::pin(self.answer_run(arrived)) as Serving<'_>)
                    }
                    false => Either::Right(Box::pin(self.answer_client(arrived)) as Serving<'_>),
                }
            };
            match answering {
                Either::Left(conversing) => next = conversing.await?,
                Either::Right(answering) => {
                    if !answering.await? {
                        return Ok(());
                    }
                }
            }
        }
    }

    /// Answers a client's request; false if that ends the connection.
    async fn answer_client(&mut self, arrived: Arrived) -> Result<bool, Fault> {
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
            None if acceptor.has_no_broker.load(Relaxed) => {
                let header = &inbound.header;
                let Some(pieces) = quorum::bootstrap::respond_without_broker(&acceptor, &self.peer, &inbound)
                    .map(|it| it.to_pieces(header.version, header.correlation_id))
                else {
                    return Ok(false);
                };
                self.held.push(pieces?);
                return self.flush().await.map(|()| true);
            }
            None => {
                self.flush().await?;
                match self.unless_left(acceptor.served()).await {
                    Some(frontend) if self.admit(inbound.header.api) != Admission::Expired => frontend,
                    _ => return Ok(false),
                }
            }
        };
        self.is_client = true;
        let (outcome, pause) = {
            let mut answering = pin!(exchange::with_client(&frontend, &self.peer, inbound));
            match answering.as_mut().now_or_never() {
                Some(outcome) => outcome?,
                None => {
                    let sending = flush(&self.acceptor, &self.stream, &mut self.held);
                    // Both go on together: the request has begun and may hold what other clients wait for, while this one may not read.
                    let both = join(sending, answering);
                    let (sent, outcome) = if can_be_abandoned {
                        // Nobody is to wait for a client that has gone, nor at the door's end for a group's other members.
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
            Outcome::Silence => {}
            Outcome::End => return Ok(false),
        }
        if !pause.is_zero() {
            self.flush().await?;
            return Ok(self.rest(pause).await);
        }
        Ok(true)
    }

    /// Doesn't listen to the client for a while, because it exceeds a quota; false if the connection has to end.
    async fn rest(&mut self, pause: Duration) -> bool {
        // A client that has gone is waited for if it has left something to do, such as records that it wants no answer to.
        let gone = watch_while(&self.stream, &mut self.frames, Frames::is_empty);
        tokio::select! {
            () = tokio::time::sleep(pause) => true,
            () = gone => false,
            _ = self.stages.wait_for(|stage| *stage >= Stage::PeersOnly) => false,
        }
    }

    /// What the future gives; `None` if the client goes, or has to, before that.
    async fn unless_left<T>(&mut self, future: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            output = future => Some(output),
            () = watch_peer(&self.stream, &mut self.frames) => None,
            _ = self.stages.wait_for(|stage| *stage >= Stage::PeersOnly) => None,
        }
    }

    /// Answers requests to the ensemble for as long as one is under way, in their order; a client's request that comes in between is
    /// handed back.
    async fn converse_with_ensemble(&mut self, first: Arrived) -> Result<Option<Box<Arrived>>, Fault> {
        self.flush().await?;
        if self.admit_to_ensemble(first.inbound.header.api) == Admission::Expired {
            return Err(LoginFault::Expired.into());
        }
        let acceptor = self.acceptor.clone();
        let start = |connection: &mut Connection, Arrived { inbound, share }: Arrived| {
            let refusal = connection.turns_away(&inbound.header);
            Box::pin(exchange::with_ensemble(acceptor.clone(), inbound, refusal, share))
        };
        let mut under_way = FuturesOrdered::new();
        under_way.push_back(start(self, first));
        let mut next = None;
        loop {
            self.is_waited_for = !under_way.is_empty();
            let reads_on = next.is_none() && under_way.len() < UNDER_WAY_MAX;
            let step = tokio::select! {
                biased;
                answered = under_way.next() => Step::Answered(answered),
                arrived = self.next_request(), if reads_on => Step::Arrived(arrived?.map(Box::new)),
            };
            match step {
                Step::Answered(Some(response)) => {
                    let mut chunks = response?;
                    let mut count = 1;
                    // Those that are ready too go out with it.
                    while chunks.len() < WRITE_SLICES
                        && let Some(Some(response)) = under_way.next().now_or_never()
                    {
                        chunks.extend(response?);
                        count += 1;
                    }
                    self.held.push(in_memory(chunks));
                    self.flush().await?;
                    self.acceptor.counters.requests.fetch_add(count, Relaxed);
                }
                Step::Answered(None) => return Ok(next),
                Step::Arrived(Some(arrived))
                    if arrived.is_for_ensemble()
                        && !self.is_misplaced(&arrived)
                        && self.admit_to_ensemble(arrived.inbound.header.api) == Admission::Served =>
                {
                    under_way.push_back(start(self, *arrived));
                }
                Step::Arrived(Some(arrived)) => next = Some(arrived),
                // Nobody is there for the answers, or nobody is to wait for them.
                Step::Arrived(None) => return Ok(None),
            }
        }
    }

    /// Why the peer may not ask the ensemble this, if it may not.
    fn turns_away(&mut self, header: &RequestHeader) -> Option<Refusal> {
        let (api, refusal) = (header.api, self.acceptor.refusal_of(&self.peer, header));
        if refusal == Some(Refusal::WrongListener) && !std::mem::replace(&mut self.is_turned_away, true) {
            let Peer { remote, listener, subject, .. } = &self.peer;
            tracing::info!(%remote, user = %subject.principal(), %listener, %api, "rejected an inter-node request on a client listener");
        }
        refusal
    }

    /// Reads until a whole request is there; `None` if the client has gone or has to. Can be dropped halfway.
    async fn next_request(&mut self) -> Result<Option<Arrived>, Fault> {
        loop {
            if !self.takes_share_at_once() {
                self.flush().await?;
                // Boxed, as the answers: most requests need not wait.
                let Some(share) = Box::pin(self.share()).await else { return Ok(None) };
                self.arriving = Arriving { share: Some(share), begun_ms: None };
            }
            if let Some(frame) = self.frames.next_frame()? {
                let share = std::mem::take(&mut self.arriving).share;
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
            if self.is_in_the_way() {
                return Err(Fault::InTheWay { size: self.frames.partial_size().unwrap_or(0) });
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

    /// Whether the request that is arriving may be read on: it needs no share, has one, or nobody can tell whose it is.
    fn has_share(&self) -> bool {
        let size = self.frames.partial_size().unwrap_or(0);
        self.arriving.share.is_some()
            || !self.acceptor.budget.is_charged(size)
            || self.frames.partial_start().len() < size_of::<i16>()
    }

    /// The same once it has got its share, if nothing has to be waited for.
    fn takes_share_at_once(&mut self) -> bool {
        if self.has_share() {
            return true;
        }
        let purse = self.purse();
        if purse == MemoryPool::Clients && self.acceptor.frontend().is_none() {
            return false;
        }
        let size = self.frames.partial_size().unwrap_or(0);
        let Some(share) = self.acceptor.budget.request_at_once(purse, size) else { return false };
        self.arriving = Arriving { share: Some(share), begun_ms: None };
        true
    }

    /// Waits for the share of the request that is arriving; `None` if the connection has to end before that.
    async fn share(&mut self) -> Option<RequestShare> {
        let (acceptor, purse) = (self.acceptor.clone(), self.purse());
        let size = self.frames.partial_size().unwrap_or(0);
        let api = self.arriving_api();
        let grant = async {
            if purse == MemoryPool::Clients {
                // What nobody can answer yet is not read either.
                acceptor.served().await;
            }
            let begun_ms = acceptor.world.clock.monotonic_ms();
            let share = acceptor.budget.request(purse, size).await;
            if let Some(api) = api.filter(|_| purse == MemoryPool::Clients) {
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

    /// Whose memory the request that is arriving takes.
    fn purse(&self) -> MemoryPool {
        match self.arriving_api() {
            Some(api) if quorum::is_between_nodes(api) && self.acceptor.takes_for_node(&self.peer) => {
                MemoryPool::Nodes
            }
            _ => MemoryPool::Clients,
        }
    }

    /// How long the client may take to send something.
    fn time_limit(&mut self) -> Duration {
        if self.frames.is_empty() {
            self.arriving.begun_ms = None;
            return if self.is_waited_for { Duration::MAX } else { self.idle_time_limit() };
        }
        let now_ms = self.acceptor.world.clock.monotonic_ms();
        let since = *self.arriving.begun_ms.get_or_insert(now_ms);
        ARRIVAL_TIMEOUT.saturating_sub(Duration::from_millis(now_ms.saturating_sub(since)))
    }

    /// Whether others wait for the memory of a request that hardly arrives.
    fn is_in_the_way(&self) -> bool {
        let Some(begun_ms) = self.arriving.begun_ms.filter(|_| self.arriving.share.is_some()) else {
            return false;
        };
        let elapsed_ms = self.acceptor.world.clock.monotonic_ms().saturating_sub(begun_ms);
        let arrived = self.frames.partial_start().len() as u64;
        let due = (self.frames.partial_size().unwrap_or(0) as u64).min(ARRIVAL_BYTES_WAITED_FOR);
        u128::from(elapsed_ms) >= ARRIVAL_CHECK_INTERVAL.as_millis()
            && arrived * ARRIVAL_MS_WAITED_FOR < elapsed_ms * due
            && self.acceptor.budget.is_short(self.purse())
    }

    /// Takes what has arrived; none if nothing has.
    fn read(&mut self) -> Result<Option<usize>, Fault> {
        match self.frames.fill(|room| self.stream.try_read_buf(room)) {
            Ok(count) => Ok(Some(count)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Writes the responses that are held.
    fn flush(&mut self) -> impl Future<Output = Result<(), Fault>> {
        flush(&self.acceptor, &self.stream, &mut self.held)
    }

    fn idle_time_limit(&self) -> Duration {
        idle_time_limit(&self.acceptor)
    }

    /// Notes why the door closes the connection. Clients that just go are nobody's fault.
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

/// Writes what is held from where its pieces lie; the future does the rest, if the socket doesn't take everything at once. Only then there is
/// one, so that a connection does not keep room for what is rarely needed.
fn write<'a>(
    acceptor: &'a Acceptor,
    stream: &'a Stream,
    held: &mut Held,
) -> Result<Option<Sending<'a>>, Fault> {
    if held.is_empty() {
        return Ok(None);
    }
    let mut outgoing = Outgoing::new(&acceptor.budget, std::mem::take(held).pieces);
    let is_sent = send_at_once(&mut outgoing, stream)?;
    Ok((!is_sent).then(|| Box::pin(send_on(acceptor, stream, outgoing)) as Sending<'a>))
}

/// [`Connection::flush`] for who has lent other parts of the connection.
async fn flush(acceptor: &Acceptor, stream: &Stream, held: &mut Held) -> Result<(), Fault> {
    match write(acceptor, stream, held)? {
        None => Ok(()),
        Some(rest) => rest.await,
    }
}

/// Writes as far as the socket takes it; whether that was everything.
fn send_at_once(outgoing: &mut Outgoing<'_>, stream: &Stream) -> Result<bool, SendError> {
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

/// Writes the rest whenever the socket takes something.
async fn send_on(acceptor: &Acceptor, stream: &Stream, mut outgoing: Outgoing<'_>) -> Result<(), Fault> {
    loop {
        let writable = tokio::time::timeout(idle_time_limit(acceptor), stream.writable());
        writable.await.map_err(|_| Fault::Idle)??;
        if send_at_once(&mut outgoing, stream)? {
            return Ok(());
        }
    }
}

/// `socket.request.max.bytes`
fn request_bytes_max(acceptor: &Acceptor) -> usize {
    usize::try_from(acceptor.config().network.socket_request_max_bytes).unwrap_or(0)
}

/// `connections.max.idle.ms`; not positive means for ever.
fn idle_time_limit(acceptor: &Acceptor) -> Duration {
    let ms = acceptor.config().network.connections_max_idle_ms;
    u64::try_from(ms).ok().filter(|ms| *ms > 0).map_or(Duration::MAX, Duration::from_millis)
}

/// A frame that is all memory.
fn in_memory(chunks: Vec<Bytes>) -> Vec<Piece> {
    chunks.into_iter().map(Piece::Memory).collect()
}

/// The stage in which a connection ends. One that has brought nothing may be another node's.
fn last_stage(is_client: bool) -> Stage {
    if is_client { Stage::PeersOnly } else { Stage::Closing }
}

/// Waits until the client has gone, reading ahead as far as the buffer allows; beyond that nobody can tell.
async fn watch_peer(stream: &Stream, frames: &mut Frames) {
    watch_while(stream, frames, |frames| !frames.is_full()).await;
}

/// Waits until the client has gone, reading ahead for as long as `may_read`.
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
