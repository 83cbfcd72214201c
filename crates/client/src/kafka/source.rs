//! A node's connections to the source cluster of a cluster link: a bounded pool on top of [`net::Transport`].
//!
//! Invariants: a broker gets a request only after it has reported its API versions and the expected cluster ID. A connection has
//! one user at a time and returns to the pool only when no response is outstanding and its throttle time has passed, so one user
//! never delays another. Errors never contain text from the command config file.
//!
//! If a broker restarts after a power loss or during a network partition, each idle connection to it fails only when it is used.
//! A handshake or a request that [`is_repeatable`] is therefore retried once after an immediate failure. Other requests are never
//! retried here. To protect them, every connection to a broker repeats the handshake after a request to that broker has failed.
use super::{Call, Kafka, check};
use crate::oauth::ClientCredentials;
use crate::properties::value;
use crate::{Access, Error, access};
use base::properties::{FILE_BYTES_MAX, Properties};
use base::{Disk, Mutex, World};
use futures_util::future::BoxFuture;
use kafka_wire::messages::{ApiVersionsRequest, ApiVersionsResponse, MetadataRequest};
use kafka_wire::{ApiKey, Request, Response, Str};
use net::{Address, CallError, Lane, Peers, PendingCall, Pipeline, Tcp, TcpOptions, TokenSource};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// The maximum number of connections to one source that are in use at the same time.
const CONNECTIONS_MAX: usize = 2048;
/// When this many broker addresses are known, the unused ones are forgotten.
const BROKERS_MAX: usize = 1024;
/// The timeout for connecting, authenticating and identifying a broker.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a broker's API versions and cluster ID are cached, unless a request to it fails.
const HANDSHAKE_MAX_AGE: Duration = Duration::from_secs(30);
/// A connection to a former process of a broker fails within one round trip. A later failure has another cause, such as a timeout.
const RESET_DELAY_MAX: Duration = Duration::from_secs(1);
/// The first ApiVersions version that reports features.
const FEATURES_SINCE: i16 = 3;
/// The keys of a command config that errors may name.
const CLIENT_KEYS: [&str; 10] = [
    "java.security.auth.login.config",
    "sasl.jaas.config",
    "sasl.mechanism",
    "security.protocol",
    "ssl.certificate.location",
    "ssl.cipher.suites",
    "ssl.enabled.protocols",
    "ssl.key.location",
    "ssl.keystore.location",
    "ssl.truststore.location",
];
const FOR_DETAILS: &str = "for details, pass it to `zoolog topic list --command-config` on the node";

/// Where a source cluster is, and how to authenticate to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceSpec {
    /// The bootstrap servers.
    pub servers: Vec<Address>,
    /// A file on this node with the client properties for TLS and SASL.
    pub command_config: Option<PathBuf>,
    /// The cluster ID that every broker must report; `None` accepts any.
    pub cluster_id: Option<String>,
}

/// Opens source clusters for a node. It holds no connection by itself.
#[derive(Clone)]
pub struct SourceConnector {
    network: Network,
    pools: Arc<Mutex<Vec<Weak<Pool>>>>,
}

#[derive(Clone)]
enum Network {
    /// Each pool has its own transport.
    Sockets { disk: Arc<dyn Disk>, options: TcpOptions },
    /// All pools use this transport, so each takes the next range of lanes.
    Provided { transport: Peers, next_lane: Arc<AtomicU32> },
}

impl Network {
    /// The first lane of a new pool. Two pools never share a connection, on which a lost request would block those of both.
    fn reserve_lanes(&self) -> u32 {
        match self {
            Network::Sockets { .. } => 0,
            Network::Provided { next_lane, .. } => {
                next_lane.fetch_add(CONNECTIONS_MAX as u32, Ordering::Relaxed)
            }
        }
    }
}

impl SourceConnector {
    /// Connects over TCP. The connections run on `runtime`.
    pub fn sockets(world: &World, node_id: i32, runtime: Handle) -> SourceConnector {
        let options =
            TcpOptions { client_id: format!("zoolog-link-{node_id}"), ..TcpOptions::new(node_id, runtime) };
        SourceConnector {
            network: Network::Sockets { disk: world.disk.clone(), options },
            pools: Arc::default(),
        }
    }

    /// Connects over a simulated network. Command config files are ignored.
    pub fn with_transport(transport: Peers) -> SourceConnector {
        SourceConnector {
            network: Network::Provided { transport, next_lane: Arc::default() },
            pools: Arc::default(),
        }
    }

    /// A connector with its own pools, whose users cannot exhaust the connections of this one.
    pub fn with_own_pools(&self) -> SourceConnector {
        SourceConnector { network: self.network.clone(), pools: Arc::default() }
    }

    /// A handle to a source, without any I/O. Handles with equal specs share a pool, which closes with the last of them.
    pub fn open(&self, spec: SourceSpec) -> SourceCluster {
        let mut pools = self.pools.lock();
        pools.retain(|pool| pool.strong_count() > 0);
        if let Some(pool) = pools.iter().filter_map(Weak::upgrade).find(|pool| pool.spec == spec) {
            return SourceCluster { pool };
        }
        let pool = Arc::new(Pool {
            spec,
            network: self.network.clone(),
            first_lane: self.network.reserve_lanes(),
            configured: Arc::default(),
            brokers: Mutex::default(),
            permits: Arc::new(Semaphore::new(CONNECTIONS_MAX)),
        });
        pools.push(Arc::downgrade(&pool));
        SourceCluster { pool }
    }
}

/// A handle to the connection pool of one source cluster.
#[derive(Clone)]
pub struct SourceCluster {
    pool: Arc<Pool>,
}

impl fmt::Debug for SourceCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.pool.spec.fmt(f)
    }
}

struct Pool {
    spec: SourceSpec,
    network: Network,
    first_lane: u32,
    configured: Arc<tokio::sync::Mutex<Option<Configured>>>,
    brokers: Mutex<BTreeMap<Address, Arc<SourceBroker>>>,
    permits: Arc<Semaphore>,
}

/// A transport, and the content of the command config file from which it was built.
struct Configured {
    content: Vec<u8>,
    transport: Peers,
}

#[derive(Default)]
struct SourceBroker {
    handshake: Mutex<Option<Arc<Handshake>>>,
    lanes_in_use: Mutex<BTreeSet<u32>>,
    /// For each lane that has been used, whether a request to the broker has failed since the lane's last handshake.
    needs_handshake: Mutex<BTreeMap<u32, bool>>,
}

struct Handshake {
    transport: Peers,
    versions: ApiVersionsResponse,
    completed_at: Instant,
}

impl SourceCluster {
    /// What this handle was opened with.
    pub fn spec(&self) -> &SourceSpec {
        &self.pool.spec
    }

    /// A client that uses this pool. It may be called concurrently.
    pub fn kafka(&self) -> Kafka {
        Kafka { source: Some(self.clone()), ..Kafka::new(self.pool.spec.servers.clone(), Access::default()) }
    }

    /// Takes a connection to a broker from the pool.
    pub async fn connect(&self, to: &Address) -> Result<SourceConnection, Error> {
        let mut may_retry = true;
        loop {
            let lease = Arc::new(self.lease(to)?);
            let needs_handshake = *lease.broker.needs_handshake.lock().entry(lease.lane).or_default();
            let cached = lease.broker.handshake.lock().clone().filter(|_| !needs_handshake);
            if let Some(handshake) = cached.filter(|it| it.completed_at.elapsed() < HANDSHAKE_MAX_AGE) {
                return Ok(SourceConnection { lease, handshake });
            }
            let started_at = Instant::now();
            let outcome = self.handshake(&lease).await;
            match outcome {
                Ok(handshake) => {
                    let handshake = Arc::new(handshake);
                    *lease.broker.handshake.lock() = Some(handshake.clone());
                    lease.broker.needs_handshake.lock().insert(lease.lane, false);
                    return Ok(SourceConnection { lease, handshake });
                }
                Err(error) if may_retry && is_immediate_loss(&error, started_at) => may_retry = false,
                // None of the caller's requests was sent.
                Err(Error::Lost { to, reason }) => return Err(Error::Unreachable { to, reason }),
                Err(error) => return Err(error),
            }
        }
    }

    /// Sends a request with the highest common version up to `version_max`.
    pub(super) async fn call<C: Call>(
        &self,
        to: &Address,
        request: &C,
        version_max: i16,
        timeout: Duration,
    ) -> Result<C::Reply, Error> {
        let mut may_retry = is_repeatable(C::API);
        loop {
            let connection = self.connect(to).await?;
            let version = connection.version(C::API, version_max)?;
            let sent_at = Instant::now();
            match connection.send(version, request.clone().into(), timeout).await {
                Err(error) if may_retry && is_immediate_loss(&error, sent_at) => may_retry = false,
                outcome => return reply::<C>(to, outcome?),
            }
        }
    }

    fn lease(&self, to: &Address) -> Result<Lease, Error> {
        let permit = self.pool.permits.clone().try_acquire_owned().map_err(|_| Error::Unreachable {
            to: to.clone(),
            reason: format!("all {CONNECTIONS_MAX} connections to the source are in use"),
        })?;
        let mut brokers = self.pool.brokers.lock();
        if brokers.len() >= BROKERS_MAX {
            brokers.retain(|_, broker| Arc::strong_count(broker) > 1);
        }
        let broker = brokers.entry(to.clone()).or_default().clone();
        let lane = {
            // Preferring low numbers lets the other connections become idle and close.
            let mut in_use = broker.lanes_in_use.lock();
            let lane = in_use.iter().zip(0..).take_while(|(used, lane)| *used == lane).count() as u32;
            in_use.insert(lane);
            lane
        };
        let pipeline = Pipeline::new(to.clone(), Lane::Link(self.pool.first_lane + lane));
        Ok(Lease { pipeline, broker, lane, _permit: permit })
    }

    fn handshake<'a>(&'a self, lease: &'a Arc<Lease>) -> BoxFuture<'a, Result<Handshake, Error>> {
        Box::pin(async move {
            let (to, transport) = (lease.pipeline.address(), self.transport().await?);
            let send = |version, request| lease.send(&transport, None, version, request, HANDSHAKE_TIMEOUT);
            let request = ApiVersionsRequest {
                client_software_name: Str::from_static("zoolog"),
                client_software_version: Str::from_static(env!("CARGO_PKG_VERSION")),
            };
            let mut versions = reply::<ApiVersionsRequest>(to, send(0, request.clone().into()).await?)?;
            check(versions.error_code, None, to)?;
            let with_features = (common_version(to, &versions, ApiKey::ApiVersions, FEATURES_SINCE)
                == Ok(FEATURES_SINCE))
            .then(|| send(FEATURES_SINCE, request.into()));
            if let Some(expected) = &self.pool.spec.cluster_id {
                let version = common_version(to, &versions, ApiKey::Metadata, MetadataRequest::VERSION_MAX)?;
                let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
                let id = reply::<MetadataRequest>(to, send(version, request.into()).await?)?.cluster_id;
                let id = id.as_deref().unwrap_or_default();
                if id != expected {
                    let reason =
                        format!("the broker belongs to cluster {id}, but the link's source is {expected}");
                    return Err(Error::incompatible(to, reason));
                }
            }
            if let Some(response) = with_features {
                versions = reply::<ApiVersionsRequest>(to, response.await?)?;
                check(versions.error_code, None, to)?;
            }
            Ok(Handshake { transport, versions, completed_at: Instant::now() })
        })
    }

    /// The transport for the current content of the command config file, so that credentials can be rotated.
    async fn transport(&self) -> Result<Peers, Error> {
        let (disk, options) = match self.pool.network.clone() {
            Network::Provided { transport, .. } => return Ok(transport),
            Network::Sockets { disk, options } => (disk, options),
        };
        let path = self.pool.spec.command_config.clone();
        let loading = async {
            // The thread owns the lock, so a file that hangs occupies only one thread.
            let mut configured = self.pool.configured.clone().lock_owned().await;
            let runtime = options.runtime.clone();
            runtime.spawn_blocking(move || configure(&mut configured, &*disk, path.as_deref(), options)).await
        };
        match tokio::time::timeout(HANDSHAKE_TIMEOUT, loading).await {
            Ok(Ok(outcome)) => outcome,
            _ => Err(Error::Settings("reading the link's command config timed out".to_owned())),
        }
    }
}

fn configure(
    configured: &mut Option<Configured>,
    disk: &dyn Disk,
    path: Option<&Path>,
    options: TcpOptions,
) -> Result<Peers, Error> {
    let failure = |reason: String| {
        Error::Settings(format!("the command config {} {reason}", path.unwrap_or(Path::new("")).display()))
    };
    let content = path.map(|path| disk.read_file(path, FILE_BYTES_MAX)).transpose();
    let content =
        content.map_err(|error| failure(format!("cannot be read: {error}; every node needs this file")))?;
    let content = content.unwrap_or_default();
    if let Some(current) = configured.as_ref().filter(|it| it.content == content) {
        return Ok(current.transport.clone());
    }
    let properties =
        Properties::parse(&content).map_err(|_| failure(format!("is invalid; {FOR_DETAILS}")))?;
    let invalid = |error| failure(without_values(&error, &properties));
    let (tls, has_login) = access::kafka_protocol(&properties).map_err(invalid)?;
    let (mut login, mut tokens) = (None, None);
    if has_login && ClientCredentials::are_selected(&properties) {
        let credentials = ClientCredentials::new(&properties);
        let credentials = credentials.map_err(|reason| failure(format!("is invalid: {reason}")))?;
        tokens = Some(Arc::new(credentials) as Arc<dyn TokenSource>);
    } else if has_login {
        login = Some(access::password_login(&properties).map_err(invalid)?);
    }
    let transport: Peers = Arc::new(Tcp::new(TcpOptions { tls, login, tokens, ..options }));
    *configured = Some(Configured { content, transport: transport.clone() });
    Ok(transport)
}

/// Describes an error in a command config by its key alone, because the error can quote the file.
fn without_values(error: &Error, properties: &Properties) -> String {
    let text = error.to_string();
    let Some((_, key)) = CLIENT_KEYS.iter().filter_map(|key| Some((text.find(key)?, *key))).min() else {
        return format!("is invalid; {FOR_DETAILS}");
    };
    if key == "sasl.mechanism" {
        return format!(
            "is invalid: check {key}; a link supports PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER"
        );
    }
    let is_file = key.ends_with(".location") || key.ends_with(".login.config");
    if is_file && value(properties, key).is_some_and(|path| Path::new(path).is_relative()) {
        return format!(
            "is invalid: {key} is a relative path, which the node resolves in its own working directory; use an absolute path"
        );
    }
    format!("is invalid: check {key}; {FOR_DETAILS}")
}

/// Whether a request has failed as it does on an idle connection to a broker that has restarted.
fn is_immediate_loss(error: &Error, sent_at: Instant) -> bool {
    matches!(error, Error::Lost { .. }) && sent_at.elapsed() < RESET_DELAY_MAX
}

/// Whether a request may be executed twice. DescribeCluster also carries the requests for the znodes, which are idempotent.
fn is_repeatable(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::ApiVersions
            | ApiKey::ConsumerGroupDescribe
            | ApiKey::DescribeAcls
            | ApiKey::DescribeClientQuotas
            | ApiKey::DescribeCluster
            | ApiKey::DescribeConfigs
            | ApiKey::DescribeDelegationToken
            | ApiKey::DescribeGroups
            | ApiKey::DescribeLogDirs
            | ApiKey::DescribeProducers
            | ApiKey::DescribeQuorum
            | ApiKey::DescribeShareGroupOffsets
            | ApiKey::DescribeTransactions
            | ApiKey::DescribeUserScramCredentials
            | ApiKey::Fetch
            | ApiKey::FindCoordinator
            | ApiKey::ListConfigResources
            | ApiKey::ListGroups
            | ApiKey::ListOffsets
            | ApiKey::ListPartitionReassignments
            | ApiKey::ListTransactions
            | ApiKey::Metadata
            | ApiKey::OffsetFetch
            | ApiKey::OffsetForLeaderEpoch
            | ApiKey::ShareGroupDescribe
            | ApiKey::StreamsGroupDescribe
    )
}

fn common_version(to: &Address, theirs: &ApiVersionsResponse, api: ApiKey, max: i16) -> Result<i16, Error> {
    let common = theirs.api_keys.iter().find(|it| it.api_key == api.key()).and_then(|theirs| {
        let version = theirs.max_version.min(max).min(api.versions().max);
        (version >= theirs.min_version && api.versions().contains(version)).then_some(version)
    });
    common
        .ok_or_else(|| Error::incompatible(to, format!("the server supports no compatible version of {api}")))
}

fn reply<C: Call>(to: &Address, response: Response) -> Result<C::Reply, Error> {
    C::from_response(response)
        .ok_or_else(|| Error::incompatible(to, format!("invalid response to {}", C::API)))
}

/// The exclusive use of one connection. Requests are sent in the order of the calls and may be pipelined. After a request has
/// failed, all later ones fail too, so that the broker never executes a request whose predecessor was lost.
pub struct SourceConnection {
    lease: Arc<Lease>,
    handshake: Arc<Handshake>,
}

impl SourceConnection {
    /// The broker's API versions and features.
    pub fn versions(&self) -> &ApiVersionsResponse {
        &self.handshake.versions
    }

    /// The highest version of an API, up to `max`, that both sides support.
    pub fn version(&self, api: ApiKey, max: i16) -> Result<i16, Error> {
        common_version(self.lease.pipeline.address(), self.versions(), api, max)
    }

    /// Queues a request immediately. Dropping the future discards the response, but does not cancel the request.
    pub fn send(&self, version: i16, request: Request, timeout: Duration) -> PendingResponse {
        self.lease.send(&self.handshake.transport, None, version, request, timeout)
    }

    /// Like [`SourceConnection::send`], with the ID of the client whose request this is.
    pub fn forward(
        &self,
        client_id: Str,
        version: i16,
        request: Request,
        timeout: Duration,
    ) -> PendingResponse {
        self.lease.send(&self.handshake.transport, Some(client_id), version, request, timeout)
    }
}

type PendingResponse = BoxFuture<'static, Result<Response, Error>>;

struct Lease {
    pipeline: Pipeline,
    broker: Arc<SourceBroker>,
    lane: u32,
    _permit: OwnedSemaphorePermit,
}

impl Lease {
    fn send(
        self: &Arc<Self>,
        transport: &Peers,
        client_id: Option<Str>,
        version: i16,
        request: Request,
        timeout: Duration,
    ) -> PendingResponse {
        let call = transport.call_in(&self.pipeline, client_id, version, request, timeout);
        let in_flight = InFlight { call: Some(call), lease: self.clone(), _transport: transport.clone() };
        Box::pin(in_flight.response())
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.broker.lanes_in_use.lock().remove(&self.lane);
    }
}

/// A request that keeps its connection out of the pool until the response arrives, even if the caller stops waiting.
struct InFlight {
    call: Option<PendingCall>,
    lease: Arc<Lease>,
    /// Keeps the connection open if the credentials are replaced meanwhile.
    _transport: Peers,
}

impl InFlight {
    async fn response(mut self) -> Result<Response, Error> {
        let mut outcome = self.call.as_mut().expect("the call is only removed below and on drop").await;
        self.call = None;
        let throttle = outcome.as_mut().map_or(Duration::ZERO, Response::throttle_time);
        if !throttle.is_zero() {
            let lease = self.lease.clone();
            tokio::spawn(async move {
                tokio::time::sleep(throttle).await;
                drop(lease);
            });
        }
        outcome.map_err(|error| {
            // The broker may return with other versions, or another cluster may take its address.
            *self.lease.broker.handshake.lock() = None;
            self.lease.broker.needs_handshake.lock().values_mut().for_each(|it| *it = true);
            match error {
                CallError::Refused(to) => Error::Unreachable { to, reason: "connection refused".to_owned() },
                CallError::Busy(to) => {
                    Error::Unreachable { to, reason: "too many pending requests".to_owned() }
                }
                CallError::Closed(to) => Error::Lost { to, reason: "closed by the server".to_owned() },
                CallError::Lost { to, reason } => Error::Lost { to, reason },
            }
        })
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        if let (Some(call), Ok(runtime)) = (self.call.take(), Handle::try_current()) {
            let lease = self.lease.clone();
            runtime.spawn(async move {
                if let Ok(mut discarded) = call.await {
                    tokio::time::sleep(discarded.throttle_time()).await;
                }
                drop(lease);
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_wire::messages::api_versions::ApiVersion;
    use kafka_wire::messages::{LeaveGroupRequest, LeaveGroupResponse, MetadataResponse};

    /// A broker that resets a connection from before its restart at the next request.
    #[derive(Default)]
    struct MockBroker {
        /// For each open connection, whether it dates from before the restart.
        is_stale: Mutex<BTreeMap<u32, bool>>,
        closes_all: bool,
        requests: Mutex<Vec<ApiKey>>,
    }

    impl net::Transport for MockBroker {
        fn call(&self, to: &Address, lane: Lane, _: i16, request: Request, _: Duration) -> PendingCall {
            let Lane::Link(lane) = lane else { panic!("expected a lane of a link") };
            self.requests.lock().push(request.api());
            let is_stale = self.is_stale.lock().insert(lane, false) == Some(true);
            let offer = |api: ApiKey| ApiVersion { api_key: api.key(), min_version: 0, max_version: 4 };
            let outcome = match request.api() {
                _ if is_stale || self.closes_all => Err(CallError::Closed(to.clone())),
                ApiKey::Metadata => Ok(Response::Metadata(MetadataResponse::default())),
                ApiKey::LeaveGroup => Ok(Response::LeaveGroup(LeaveGroupResponse::default())),
                _ => Ok(Response::ApiVersions(ApiVersionsResponse {
                    api_keys: vec![offer(ApiKey::Metadata), offer(ApiKey::LeaveGroup)],
                    ..Default::default()
                })),
            };
            Box::pin(std::future::ready(outcome))
        }
    }

    fn address() -> Address {
        Address { host: "source".to_owned(), port: 9092 }
    }

    fn open(broker: &Arc<MockBroker>) -> SourceCluster {
        let spec = SourceSpec { servers: vec![address()], command_config: None, cluster_id: None };
        SourceConnector::with_transport(broker.clone()).open(spec)
    }

    /// A pool with two idle connections from before the broker's restart.
    async fn after_restart() -> (Arc<MockBroker>, SourceCluster) {
        let broker = Arc::new(MockBroker::default());
        let pool = open(&broker);
        let first = pool.connect(&address()).await.unwrap();
        pool.kafka().call(&address(), &MetadataRequest::default()).await.unwrap();
        drop(first);
        broker.is_stale.lock().values_mut().for_each(|it| *it = true);
        broker.requests.lock().clear();
        (broker, pool)
    }

    #[tokio::test]
    async fn after_a_restart_a_read_is_retried_and_the_other_connections_repeat_the_handshake() {
        use ApiKey::{ApiVersions, LeaveGroup, Metadata};
        let (broker, pool) = after_restart().await;
        pool.kafka().call(&address(), &MetadataRequest::default()).await.unwrap();
        assert_eq!(std::mem::take(&mut *broker.requests.lock()), [Metadata, ApiVersions, Metadata]);
        let _first = pool.connect(&address()).await.unwrap();
        for _ in 0..2 {
            pool.kafka().call(&address(), &LeaveGroupRequest::default()).await.unwrap();
        }
        assert_eq!(*broker.requests.lock(), [ApiVersions, ApiVersions, LeaveGroup, LeaveGroup]);
    }

    #[tokio::test]
    async fn a_request_that_changes_the_source_is_not_retried() {
        let (broker, pool) = after_restart().await;
        let outcome = pool.kafka().call(&address(), &LeaveGroupRequest::default()).await;
        assert!(matches!(outcome, Err(Error::Lost { .. })));
        assert_eq!(*broker.requests.lock(), [ApiKey::LeaveGroup]);
    }

    #[tokio::test]
    async fn two_pools_of_one_transport_share_no_connection() {
        let broker = Arc::new(MockBroker::default());
        let connector = SourceConnector::with_transport(broker.clone());
        let spec = SourceSpec { servers: vec![address()], command_config: None, cluster_id: None };
        let _first = connector.open(spec.clone()).connect(&address()).await.unwrap();
        let _second = connector.with_own_pools().open(spec).connect(&address()).await.unwrap();
        assert_eq!(broker.is_stale.lock().len(), 2);
    }

    #[tokio::test]
    async fn a_handshake_is_retried_only_once() {
        let broker = Arc::new(MockBroker { closes_all: true, ..MockBroker::default() });
        let outcome = open(&broker).kafka().call(&address(), &MetadataRequest::default()).await;
        assert!(matches!(outcome, Err(Error::Unreachable { .. })));
        assert_eq!(*broker.requests.lock(), [ApiKey::ApiVersions; 2]);
    }
}
