//! Calls over TCP: one connection for each address and lane, opened when it is first needed.
//!
//! Invariants: a call is in its lane's queue when [`Transport::call`] returns. Each lane is one task, which owns its connection.
//! A lane holds at most [`CALLS_MAX`] calls and [`BYTES_MAX`] bytes. An idle lane ends and closes its connection.
use super::lane::{Lanes, Queued, Share};
use super::login::Credentials;
use super::{CallError, ConnectGuard, Lane, NodeLogin, PendingCall, Pipeline, TokenSource, Transport};
use crate::{Address, TlsClient};
use kafka_wire::{Request, RequestHeader, Str};
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering::Relaxed};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The maximum number of outstanding calls in one lane, including those in flight.
pub const CALLS_MAX: usize = 8192;
/// The maximum total size of the requests in one lane. A single request may exceed it.
pub const BYTES_MAX: usize = 64 << 20;
/// The largest response. It holds a fetch of twice the largest usual `replica.fetch.response.max.bytes`, and a single batch of any size that
/// a topic may sensibly allow.
pub const RESPONSE_BYTES_MAX: usize = 256 << 20;
/// The upper limit on a call's timeout, so that no call waits forever.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(3600);
/// How long an idle connection is kept. It is shorter than `connections.max.idle.ms`, so that the peer does not close a
/// connection just as it is reused.
pub const IDLE_MAX: Duration = Duration::from_secs(60);

type Reply = oneshot::Receiver<Result<kafka_wire::Response, CallError>>;

/// The options of a node's TCP transport.
#[derive(Clone, Debug)]
pub struct TcpOptions {
    /// The client ID in the node's requests.
    pub client_id: String,
    /// How long an idle connection is kept.
    pub idle_max: Duration,
    /// Where the connections' tasks run.
    pub runtime: Handle,
    /// The TLS configuration; `None` for plaintext.
    pub tls: Option<Arc<TlsClient>>,
    /// The node's credentials, if its peers require authentication.
    pub login: Option<NodeLogin>,
    /// OAuth tokens, which are used instead of `login`.
    pub tokens: Option<Arc<dyn TokenSource>>,
    /// Keeps connections away from processes that they would disturb.
    pub guard: Option<Arc<dyn ConnectGuard>>,
}

impl TcpOptions {
    /// The default options of a node.
    pub fn new(node_id: i32, runtime: Handle) -> TcpOptions {
        TcpOptions {
            client_id: format!("broker-{node_id}"),
            idle_max: IDLE_MAX,
            runtime,
            tls: None,
            login: None,
            tokens: None,
            guard: None,
        }
    }
}

/// The TCP transport. Dropping it fails all calls.
#[derive(Debug)]
pub struct Tcp {
    lanes: Arc<Lanes>,
    client_id: Str,
    next_correlation_id: AtomicI32,
}

impl Tcp {
    /// A transport without connections.
    pub fn new(options: TcpOptions) -> Tcp {
        let TcpOptions { client_id, idle_max, runtime, tls, login, tokens, guard } = options;
        let login = tokens.map(Credentials::Token).or(login.map(Credentials::Password));
        Tcp {
            lanes: Lanes::new(runtime, idle_max, tls, login, guard),
            client_id: Str::from(client_id),
            next_correlation_id: AtomicI32::new(0),
        }
    }

    /// How many connections there are or are being opened.
    pub fn lanes(&self) -> usize {
        self.lanes.count()
    }

    fn queue(
        &self,
        client_id: Str,
        (to, lane): (&Address, Lane),
        pipeline: Option<&Pipeline>,
        version: i16,
        request: &Request,
        timeout: Duration,
    ) -> Result<Reply, CallError> {
        let api = request.api();
        let correlation_id = self.next_correlation_id.fetch_add(1, Relaxed);
        let header = RequestHeader { api, version, correlation_id, client_id: Some(client_id) };
        let chunks = request.to_frame(&header).map_err(|error| CallError::Lost {
            to: to.clone(),
            reason: format!("the request cannot be written: {error}"),
        })?;
        let (reply, receiver) = oneshot::channel();
        let deadline = Instant::now() + timeout.min(TIMEOUT_MAX);
        // A throttled request of a link is still executed, so it is not abandoned while responses arrive.
        let is_restarted = lane.is_for_fetches() || matches!(lane, Lane::Link(_));
        let restarted_timeout = is_restarted.then_some(timeout.min(TIMEOUT_MAX));
        self.lanes.push(to, lane, |load| {
            let share = Share::of(load, chunks.iter().map(bytes::Bytes::len).sum())?;
            Some(Queued {
                api,
                version,
                correlation_id,
                chunks,
                deadline,
                restarted_timeout,
                reply,
                pipeline: pipeline.cloned(),
                _share: share,
            })
        })?;
        Ok(receiver)
    }
}

impl Transport for Tcp {
    fn call(
        &self,
        to: &Address,
        lane: Lane,
        version: i16,
        request: Request,
        timeout: Duration,
    ) -> PendingCall {
        pending(to, self.queue(self.client_id.clone(), (to, lane), None, version, &request, timeout))
    }

    fn call_in(
        &self,
        pipeline: &Pipeline,
        client_id: Option<Str>,
        version: i16,
        request: Request,
        timeout: Duration,
    ) -> PendingCall {
        let (to, client_id) = (pipeline.address(), client_id.unwrap_or_else(|| self.client_id.clone()));
        let queued = self.queue(client_id, (to, pipeline.lane()), Some(pipeline), version, &request, timeout);
        pending(to, queued.inspect_err(|_| pipeline.fail()))
    }
}

fn pending(to: &Address, queued: Result<Reply, CallError>) -> PendingCall {
    let to = to.clone();
    Box::pin(async move {
        // A lane ends without a result only when it is dropped with the transport or the runtime.
        let ended = |_| Err(CallError::Lost { to, reason: "this node is stopping".to_owned() });
        queued?.await.unwrap_or_else(ended)
    })
}
