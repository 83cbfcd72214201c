//! One lane to one address: its call queue, and the task that connects and reconnects.
//!
//! Invariants: calls are sent in queue order. A request that was sent over a failed connection is never resent, because it may
//! have been executed. A refused connection immediately fails every waiting call.
use super::connection::{self, End};
use super::login::{Credentials, log_in};
use super::rejection::Rejections;
use super::tcp::{BYTES_MAX, CALLS_MAX};
use super::{CallError, ConnectGuard, Lane, Pipeline, dial};
use crate::{Address, Stream, TlsClient};
use base::{Backoff, Mutex};
use bytes::Bytes;
use kafka_wire::{ApiKey, Response};
use std::collections::{HashMap, VecDeque};
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

/// The initial backoff after a connection could not be opened, or failed before its first response.
const PAUSE_MIN: Duration = Duration::from_millis(10);
/// The backoff doubles up to this.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// A queued call.
#[derive(Debug)]
pub(crate) struct Queued {
    pub(crate) api: ApiKey,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
    /// The request's frame; empty once it is sent.
    pub(crate) chunks: Vec<Bytes>,
    pub(crate) deadline: Instant,
    /// The timeout that starts again with each earlier response: see [`Lane::is_for_fetches`].
    pub(crate) restarted_timeout: Option<Duration>,
    pub(crate) reply: oneshot::Sender<Result<Response, CallError>>,
    pub(crate) pipeline: Option<Pipeline>,
    pub(crate) _share: Share,
}

impl Queued {
    fn fail(self, error: CallError) {
        if let Some(pipeline) = &self.pipeline {
            pipeline.fail();
        }
        // The caller may have stopped waiting.
        let _unread = self.reply.send(Err(error));
    }
}

/// The total number and size of a lane's calls.
#[derive(Debug, Default)]
pub(crate) struct Load {
    calls: AtomicUsize,
    bytes: AtomicUsize,
}

/// One call's part of the load, released on drop.
#[derive(Debug)]
pub(crate) struct Share {
    load: Arc<Load>,
    bytes: usize,
}

impl Share {
    /// Reserves a share for a request of `bytes`; `None` if the lane is full. Called by one thread at a time.
    pub(crate) fn of(load: &Arc<Load>, bytes: usize) -> Option<Share> {
        let taken = load.bytes.load(Relaxed);
        if load.calls.load(Relaxed) >= CALLS_MAX || (taken > 0 && taken.saturating_add(bytes) > BYTES_MAX) {
            return None;
        }
        load.calls.fetch_add(1, Relaxed);
        load.bytes.fetch_add(bytes, Relaxed);
        Some(Share { load: load.clone(), bytes })
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.load.calls.fetch_sub(1, Relaxed);
        self.load.bytes.fetch_sub(self.bytes, Relaxed);
    }
}

/// All lanes of a transport.
#[derive(Debug)]
pub(crate) struct Lanes {
    by_key: Mutex<HashMap<(Address, Lane), LaneSender>>,
    runtime: Handle,
    idle_max: Duration,
    /// The TLS configuration of the connections.
    tls: Option<Arc<TlsClient>>,
    login: Option<Credentials>,
    guard: Option<Arc<dyn ConnectGuard>>,
}

/// The sending side of a lane's queue.
#[derive(Debug)]
struct LaneSender {
    queue: mpsc::UnboundedSender<Queued>,
    load: Arc<Load>,
}

impl Lanes {
    pub(crate) fn new(
        runtime: Handle,
        idle_max: Duration,
        tls: Option<Arc<TlsClient>>,
        login: Option<Credentials>,
        guard: Option<Arc<dyn ConnectGuard>>,
    ) -> Arc<Lanes> {
        Arc::new(Lanes { by_key: Mutex::default(), runtime, idle_max, tls, login, guard })
    }

    pub(crate) fn count(&self) -> usize {
        self.by_key.lock().len()
    }

    /// Queues the call that `make` builds from the lane's load, unless `make` finds the lane full.
    pub(crate) fn push(
        self: &Arc<Self>,
        to: &Address,
        lane: Lane,
        make: impl FnOnce(&Arc<Load>) -> Option<Queued>,
    ) -> Result<(), CallError> {
        let mut lanes = self.by_key.lock();
        let acceptor = lanes.entry((to.clone(), lane)).or_insert_with(|| self.open(to.clone(), lane));
        let call = make(&acceptor.load).ok_or_else(|| CallError::Busy(to.clone()))?;
        // The send fails only if the lane ended with the runtime. The call is then dropped without a response.
        let _unqueued = acceptor.queue.send(call);
        Ok(())
    }

    /// Starts a lane's task.
    fn open(self: &Arc<Self>, to: Address, lane: Lane) -> LaneSender {
        let (sender, queue) = mpsc::unbounded_channel();
        let (lanes, tls, login) = (Arc::downgrade(self), self.tls.clone(), self.login.clone());
        let (calls, rejections) = (Calls::default(), Rejections::new(to.clone(), lane));
        let task =
            LaneTask { to, lane, lanes, tls, login, guard: self.guard.clone(), rejections, calls, queue };
        self.runtime.spawn(base::boxed(task.run(self.idle_max)));
        LaneSender { queue: sender, load: Arc::default() }
    }
}

/// The calls of a lane that its task has taken from the queue.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    /// Not sent.
    pub(crate) waiting: VecDeque<Queued>,
    /// Sent, and awaiting a response.
    pub(crate) sent: VecDeque<Queued>,
    /// No deadline is earlier than this.
    earliest: Option<Instant>,
    /// When the last response arrived that restarted timeouts.
    pub(crate) restarted: Option<Instant>,
}

impl Calls {
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.sent.is_empty()
    }

    pub(crate) fn push(&mut self, call: Queued) {
        if let Some(error) = call.pipeline.as_ref().and_then(Pipeline::error) {
            return call.fail(error);
        }
        self.earliest = Some(self.earliest.map_or(call.deadline, |earliest| earliest.min(call.deadline)));
        self.waiting.push_back(call);
    }

    /// When to check next for overdue calls; `None` while there are no calls.
    pub(crate) fn next_check(&self) -> Option<Instant> {
        if self.is_empty() { None } else { self.earliest }
    }

    /// Whether a call is overdue.
    pub(crate) fn is_overdue(&mut self, now: Instant) -> bool {
        if self.earliest.is_none_or(|earliest| earliest > now) {
            return false;
        }
        let deadline = |call: &Queued| match self.restarted.zip(call.restarted_timeout) {
            Some((restarted, timeout)) => call.deadline.max(restarted + timeout),
            None => call.deadline,
        };
        self.earliest = self.waiting.iter().chain(&self.sent).map(deadline).min();
        self.earliest.is_some_and(|earliest| earliest <= now)
    }

    fn fail(&mut self, error: &CallError) {
        self.earliest = None;
        for call in self.sent.drain(..).chain(self.waiting.drain(..)) {
            call.fail(error.clone());
        }
    }
}

struct LaneTask {
    to: Address,
    lane: Lane,
    lanes: Weak<Lanes>,
    tls: Option<Arc<TlsClient>>,
    login: Option<Credentials>,
    guard: Option<Arc<dyn ConnectGuard>>,
    rejections: Rejections,
    calls: Calls,
    queue: mpsc::UnboundedReceiver<Queued>,
}

/// Why a wait was interrupted.
enum Interrupted {
    /// A call is overdue.
    Overdue,
    /// The transport was dropped.
    Dropped,
}

impl LaneTask {
    async fn run(mut self, idle_max: Duration) {
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        while self.has_calls(idle_max).await {
            let pause = backoff.last_pause().unwrap_or_default();
            let attempt = async {
                tokio::time::sleep(pause).await;
                if let Some(guard) = &self.guard
                    && !guard.permits(&self.to).await
                {
                    return Err(io::ErrorKind::ConnectionRefused.into());
                }
                let socket = dial::connect(&self.to).await?;
                if matches!(self.lane, Lane::Link(_)) && base::Descriptors::of_process().is_reserved(&socket)
                {
                    return Err(io::Error::other("too many open files; raise the node's limit"));
                }
                let stream = match &self.tls {
                    Some(tls) => Stream::from(tls.connect(socket, &self.to.host).await?),
                    None => Stream::from(socket),
                };
                let renew_at = match &self.login {
                    Some(login) => log_in(&stream, login).await?,
                    None => None,
                };
                Ok((stream, renew_at))
            };
            let (stream, renew_at) = match waiting_for(&mut self.calls, &mut self.queue, attempt).await {
                Ok(Ok(connected)) => connected,
                Ok(Err(error)) => {
                    backoff.next_pause();
                    self.not_connected(&error);
                    continue;
                }
                Err(Interrupted::Overdue) => {
                    self.lost("the connection attempt timed out");
                    continue;
                }
                Err(Interrupted::Dropped) => return,
            };
            let (end, responses) = connection::run_connection(
                &stream,
                &mut self.calls,
                &mut self.queue,
                idle_max,
                renew_at,
                &mut self.rejections,
            )
            .await;
            match &end {
                End::Closed if responses == 0 => {
                    self.rejections.on_no_response(&"it closes every connection")
                }
                End::Broken(reason) if responses == 0 => self.rejections.on_no_response(reason),
                _ => {}
            }
            if responses > 0 {
                backoff.reset();
            } else {
                backoff.next_pause();
            }
            match end {
                End::Idle if self.retire() => return,
                End::Idle | End::Expiring => backoff.reset(),
                End::Dropped => return,
                End::Overdue => self.lost("the request timed out"),
                End::Closed if self.calls.is_empty() => {}
                End::Closed => self.fail(&CallError::Closed(self.to.clone())),
                End::Broken(reason) => self.lost(&reason),
            }
        }
    }

    /// Waits until there are calls. Returns false if the lane should end.
    async fn has_calls(&mut self, idle_max: Duration) -> bool {
        while self.calls.is_empty() {
            match tokio::time::timeout(idle_max, self.queue.recv()).await {
                Ok(Some(call)) => self.calls.push(call),
                Ok(None) => return false,
                Err(_) if self.retire() => return false,
                Err(_) => {}
            }
        }
        true
    }

    /// Removes the lane from the transport, unless a call has arrived in the meantime.
    fn retire(&mut self) -> bool {
        let Some(lanes) = self.lanes.upgrade() else { return true };
        let mut by_key = lanes.by_key.lock();
        // Calls are queued under this lock.
        let is_unused = self.queue.is_empty();
        if is_unused {
            by_key.remove(&(self.to.clone(), self.lane));
        }
        is_unused
    }

    fn not_connected(&mut self, error: &io::Error) {
        match error.kind() {
            io::ErrorKind::PermissionDenied | io::ErrorKind::InvalidData => {
                self.rejections.handshake_failed(error)
            }
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::Other => {
                self.rejections.on_no_response(error)
            }
            _ => self.rejections.unreachable(),
        }
        if error.kind() != io::ErrorKind::ConnectionRefused {
            return self.lost(&format!("no connection: {error}"));
        }
        while let Ok(call) = self.queue.try_recv() {
            self.calls.push(call);
        }
        self.calls.fail(&CallError::Refused(self.to.clone()));
    }

    fn lost(&mut self, reason: &str) {
        self.fail(&CallError::Lost { to: self.to.clone(), reason: reason.to_owned() });
    }

    /// Fails the calls that the task has dequeued.
    fn fail(&mut self, error: &CallError) {
        tracing::debug!(to = %self.to, lane = ?self.lane, %error, "closing a peer connection");
        self.calls.fail(error);
    }
}

/// Keeps dequeuing calls while it awaits a future, until a call is overdue.
async fn waiting_for<T>(
    calls: &mut Calls,
    queue: &mut mpsc::UnboundedReceiver<Queued>,
    work: impl Future<Output = T>,
) -> Result<T, Interrupted> {
    tokio::pin!(work);
    loop {
        let now = Instant::now();
        if calls.is_overdue(now) {
            return Err(Interrupted::Overdue);
        }
        let next_check = calls.next_check().unwrap_or(now + PAUSE_MAX);
        tokio::select! {
            output = &mut work => return Ok(output),
            call = queue.recv() => match call {
                Some(call) => calls.push(call),
                None => return Err(Interrupted::Dropped),
            },
            () = tokio::time::sleep_until(next_check) => {}
        }
    }
}
