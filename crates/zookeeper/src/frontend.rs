//! The ZooKeeper front end: the listener, the connection registry, limits and statistics.
//!
//! Invariants: a connection is registered exactly while its socket is served. A connection over a limit is
//! closed unread. During shutdown no connection is accepted, and all connections are notified and awaited.
use crate::audit;
use crate::client_port::{ClientPort, Rebind};
use crate::commands::Commands;
use crate::config::ZooKeeperConfig;
use crate::connection::Connection;
use crate::four_letter::text::java_ip;
use crate::handshake;
use crate::idle::{self, IdlePoller};
use crate::ports::{Addresses, Listeners};
use crate::readonly::{self, ReadOnly};
use crate::serving::{self, Served};
use crate::startup_listener::StartupListener;
use crate::stats::ServerStats;
use crate::throttle::Throttle;
use base::{Account, Mutex, World};
use ensemble::{Ensemble, FollowerCounts, Identities, Mode};
use hashbrown::{DefaultHashBuilder, HashTable};
use net::{Stream, TlsMode};
use std::collections::HashMap;
use std::hash::BuildHasher;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::{Notify, Semaphore, mpsc};
use tokio::task::JoinHandle;
use traffic::{ClosedConnections, Totals};
use tree::AuthId;

/// The ZooKeeper version that this front end emulates, followed by Zoolog's. Tools parse the numbers up to the first `-`.
/// Metricbeat and the Go client fail without a date after it. The date is that of the release rather than the build, so that
/// builds are reproducible.
pub const VERSION: &str =
    concat!("3.9.5-zoolog-", env!("CARGO_PKG_VERSION"), ", built on 2026-12-20 00:00 UTC");

/// The backoff after `accept` fails, for example for lack of file descriptors.
pub(crate) const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How long a stopping front end waits for its connections to flush their output.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// Above this many bytes of outstanding requests in total, connections with an outstanding request are not read. The limit is
/// at most an eighth of the memory budget.
const REQUEST_BYTES_MAX: usize = 64 << 20;
/// The kernel may hold this fraction of the memory budget for each client that does not read.
const UNSENT_SHARE: usize = 256;

/// A server's role in the ensemble, in ZooKeeper's terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// It is the only server.
    Standalone,
    /// It is the leader, with these follower counts.
    Leader(FollowerCounts),
    /// It is a voter but not the leader.
    Follower,
    /// It replicates but does not vote.
    Observer,
    /// It has no quorum and serves only reads.
    ReadOnly,
}

impl Role {
    /// The name that `srvr` and `mntr` print.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Role::Standalone => "standalone",
            Role::Leader(_) => "leader",
            Role::Follower => "follower",
            Role::Observer => "observer",
            Role::ReadOnly => "read-only",
        }
    }
}

/// The state shared by all connections of a front end.
pub(crate) struct Frontend {
    pub(crate) config: ZooKeeperConfig,
    pub(crate) world: World,
    pub(crate) ensemble: Ensemble,
    pub(crate) history: history::History,
    pub(crate) stats: ServerStats,
    pub(crate) idle_poller: IdlePoller,
    addresses: Mutex<Addresses>,
    started_ms: u64,
    register: Mutex<Register>,
    /// Whether clients are admitted.
    serving: AtomicBool,
    pub(crate) read_only: ReadOnly,
    pub(crate) throttle: Throttle,
    stopping: AtomicBool,
    stop: Notify,
    /// Notified whenever a connection closes while the front end is stopping.
    left: Notify,
    outstanding: AtomicUsize,
    request_bytes_max: usize,
    /// The bytes that are available to requests above `jute.maxbuffer`.
    pub(crate) large_request_bytes: Arc<Semaphore>,
    /// The maximum number of outstanding requests.
    outstanding_max: AtomicUsize,
}

#[derive(Default)]
struct Register {
    next: u64,
    /// Keyed by the ID that each connection stores.
    connections: HashTable<Arc<Connection>>,
    hasher: DefaultHashBuilder,
    per_address: HashMap<IpAddr, AddressCount>,
    closed: ClosedConnections,
}

impl Register {
    fn get(&self, id: u64) -> Option<&Arc<Connection>> {
        self.connections.find(self.hasher.hash_one(id), |connection| connection.id() == id)
    }

    fn insert(&mut self, connection: Arc<Connection>) {
        let Register { connections, hasher, .. } = self;
        let hash = hasher.hash_one(connection.id());
        connections.insert_unique(hash, connection, |other| hasher.hash_one(other.id()));
    }

    fn remove(&mut self, id: u64) {
        let hash = self.hasher.hash_one(id);
        if let Ok(found) = self.connections.find_entry(hash, |connection| connection.id() == id) {
            found.remove();
        }
    }
}

/// The connections from one address.
struct AddressCount {
    count: u32,
    /// The identity implied by the address, shared by all these connections.
    identities: Identities,
}

/// A running front end. It serves four-letter commands, and admits clients after [`RunningFrontend::serve`]. Dropping it does not
/// stop it; [`RunningFrontend::stop`] does.
pub struct RunningFrontend {
    frontend: Arc<Frontend>,
    /// `None` if there are no ports.
    accepting: Option<JoinHandle<()>>,
    client_port: Option<ClientPort>,
    /// Background tasks, which end with the front end.
    tasks: Vec<JoinHandle<()>>,
}

/// Attaches a server to an open listener. Until it serves, clients are disconnected so that they try another server.
pub async fn open(
    startup_listener: StartupListener,
    config: ZooKeeperConfig,
    ensemble: Ensemble,
) -> io::Result<RunningFrontend> {
    let (idle_poller, poll) = IdlePoller::open()?;
    let addresses = startup_listener.addresses();
    let listener = startup_listener.leave().await?;
    let mut running = start(config, ensemble, addresses, idle_poller);
    let (client_port, rebinds) = ClientPort::channel();
    running.client_port = addresses.client.map(|_| client_port);
    running.accepting = Some(base::spawn(accept(running.frontend.clone(), listener, rebinds)));
    running.tasks.push(base::spawn(idle::watch(running.frontend.clone(), poll)));
    Ok(running)
}

/// A server that clients reach through [`RunningFrontend::in_process`] alone, for a simulator.
pub fn open_without_ports(config: ZooKeeperConfig, ensemble: Ensemble) -> RunningFrontend {
    start(config, ensemble, Addresses::default(), IdlePoller::default())
}

fn start(
    config: ZooKeeperConfig,
    ensemble: Ensemble,
    addresses: Addresses,
    idle_poller: IdlePoller,
) -> RunningFrontend {
    let world = ensemble.world().clone();
    let outstanding_max = AtomicUsize::new(config.global_outstanding_limit as usize);
    let frontend = Arc::new(Frontend {
        addresses: Mutex::new(addresses),
        history: history::History::new(ensemble.clone()),
        started_ms: world.clock.monotonic_ms(),
        throttle: Throttle::new(
            config.connection_throttle.clone(),
            ensemble.uses_local_sessions(),
            world.clock.monotonic_ms(),
        ),
        large_request_bytes: Arc::new(Semaphore::new(config.largest_request() as usize)),
        request_bytes_max: REQUEST_BYTES_MAX.min(world.memory.limit() / 8),
        config,
        world,
        ensemble,
        stats: ServerStats::default(),
        idle_poller,
        register: Mutex::default(),
        serving: AtomicBool::new(false),
        read_only: ReadOnly::default(),
        stopping: AtomicBool::new(false),
        stop: Notify::new(),
        left: Notify::new(),
        outstanding: AtomicUsize::new(0),
        outstanding_max,
    });
    if frontend.config.audits {
        audit::follow_sessions(&frontend.ensemble);
    }
    let mut tasks = vec![base::spawn(idle::sweep(frontend.clone()))];
    if frontend.config.read_only_mode {
        tasks.push(base::spawn(readonly::run_read_only_mode(frontend.clone())));
    }
    RunningFrontend { frontend, accepting: None, client_port: None, tasks }
}

/// Connects to the front end without a socket, using the same protocol and the same code.
#[derive(Clone)]
pub struct InProcess {
    frontend: Arc<Frontend>,
}

impl InProcess {
    /// Connects a client that appears to be at `remote`, and returns the client's end. That end is closed if the front end
    /// rejects the connection. Must be called inside the node's runtime.
    pub fn connect(&self, remote: SocketAddr) -> Stream {
        let [client, server] = Stream::pair();
        let frontend = self.frontend.clone();
        if let Some(connection) =
            Some(&frontend).filter(|frontend| !frontend.is_stopping()).and_then(|it| it.register(remote))
        {
            base::spawn(async move { frontend.after(&connection, serving::open(&connection, server).await) });
        }
        client
    }
}

impl RunningFrontend {
    /// Starts admitting clients. The node must be ready.
    pub fn serve(&self) {
        self.frontend.share_limit();
        if self.frontend.config.audits {
            audit::server("serverStart", audit::Result::Success);
        }
        self.frontend.serving.store(true, Relaxed);
    }

    /// A connector for this front end that needs no socket.
    pub fn in_process(&self) -> InProcess {
        InProcess { frontend: self.frontend.clone() }
    }

    /// The AdminServer commands of this front end.
    pub fn commands(&self) -> Commands {
        Commands::new(self.frontend.clone())
    }

    /// A function that adds this front end's clients to totals, for as long as the front end exists.
    pub fn client_totals(&self) -> Box<dyn Fn(&mut Totals) + Send + Sync> {
        let frontend = Arc::downgrade(&self.frontend);
        Box::new(move |totals| {
            let Some(frontend) = frontend.upgrade() else { return };
            let register = frontend.register.lock();
            let (mut open, closed) =
                (Vec::from_iter(register.connections.iter().cloned()), register.closed.clone());
            drop(register);
            open.sort_unstable_by_key(|connection| connection.id());
            totals.add(open.iter().filter_map(|connection| connection.usage()), closed);
        })
    }

    /// Where clients connect without TLS (`clientPort`).
    pub fn local_addr(&self) -> Option<SocketAddr> {
        self.frontend.addresses().client
    }

    /// The handle that moves `clientPort`, if the server has that port.
    pub fn client_port(&self) -> Option<ClientPort> {
        self.client_port.clone()
    }

    /// The TLS-only address (`secureClientPort`).
    pub fn secure_addr(&self) -> Option<SocketAddr> {
        self.frontend.addresses().secure
    }

    /// The number of connections.
    pub fn connection_count(&self) -> usize {
        self.frontend.connection_count()
    }

    /// Closes the ports, lets every connection flush its replies, and returns when all have closed or a timeout expires.
    pub async fn stop(self) {
        if self.frontend.config.audits {
            audit::server("serverStop", audit::Result::Invoked);
        }
        self.frontend.stopping.store(true, Relaxed);
        self.frontend.stop.notify_one();
        if let Some(accepting) = self.accepting {
            // The runtime has already reported a panic of the accept loop. The connections must be closed either way.
            let _ = accepting.await;
        }
        for connection in self.frontend.connections() {
            connection.finish();
        }
        let gone = async {
            while self.frontend.connection_count() > 0 {
                self.frontend.left.notified().await;
            }
        };
        if tokio::time::timeout(STOP_TIMEOUT, gone).await.is_err() {
            tracing::warn!(
                connections = self.frontend.connection_count(),
                "ZooKeeper connections are still open at shutdown"
            );
        }
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

async fn accept(frontend: Arc<Frontend>, mut listener: Listeners, mut rebinds: mpsc::Receiver<Rebind>) {
    loop {
        let accepted = tokio::select! {
            () = frontend.stop.notified() => return,
            accepted = listener.accept() => accepted,
            Some(Rebind { host, port, done }) = rebinds.recv() => {
                let result = listener.rebind(host.as_deref(), port).await;
                frontend.addresses.lock().client = listener.addresses().ok().and_then(|bound| bound.client);
                // The caller is gone if the node is stopping.
                let _ = done.send(result);
                continue;
            }
        };
        match accepted {
            Ok((stream, remote, tls_mode)) => frontend.clone().admit(stream, remote, tls_mode),
            Err(error) => {
                tracing::warn!(%error, "cannot accept a ZooKeeper connection; retrying");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

impl Frontend {
    /// Serves a new client, unless a limit is reached.
    fn admit(self: Arc<Self>, stream: TcpStream, remote: SocketAddr, tls_mode: &TlsMode) {
        let remote = SocketAddr::new(remote.ip().to_canonical(), remote.port());
        // Replies are written whole, so Nagle's algorithm has nothing to coalesce.
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%remote, %error, "cannot set TCP_NODELAY");
        }
        net::limit_unsent_bytes(&stream, self.world.memory.limit() / UNSENT_SHARE);
        let Some(connection) = self.register(remote) else {
            self.stats.connections_rejected.fetch_add(1, Relaxed);
            return;
        };
        let tls_mode = tls_mode.clone();
        base::spawn(async move {
            let stream = match tls_mode {
                TlsMode::Plain => Some(stream.into()),
                tls_mode => Box::pin(handshake::greet(&connection, stream, tls_mode)).await,
            };
            let served = match stream {
                Some(stream) => serving::open(&connection, stream).await,
                None => Served::Ended,
            };
            self.after(&connection, served);
        });
    }

    /// The connection with this ID, unless it has closed.
    pub(crate) fn connection(&self, id: u64) -> Option<Arc<Connection>> {
        self.register.lock().get(id).cloned()
    }

    /// Unparks a connection. Does nothing if it is not parked.
    pub(crate) fn resume(self: &Arc<Self>, id: u64) {
        let Some(connection) = self.connection(id) else { return };
        let Some((session, stream)) = connection.unpark() else { return };
        let frontend = self.clone();
        base::spawn(async move {
            let served = serving::resume(&connection, session, stream).await;
            frontend.after(&connection, served);
        });
    }

    fn after(&self, connection: &Connection, served: Served) {
        match served {
            Served::Parked => {}
            Served::Ended => self.unregister(connection),
        }
    }

    fn register(self: &Arc<Self>, remote: SocketAddr) -> Option<Arc<Connection>> {
        let mut register = self.register.lock();
        let total = register.connections.len();
        let from_here = register.per_address.get(&remote.ip()).map_or(0, |address_count| address_count.count);
        if self.config.max_cnxns > 0 && total >= self.config.max_cnxns as usize {
            tracing::warn!(%remote, limit = self.config.max_cnxns, "too many connections (maxCnxns)");
            return None;
        }
        if self.config.max_client_cnxns > 0 && from_here >= self.config.max_client_cnxns {
            let limit = self.config.max_client_cnxns;
            tracing::warn!(%remote, limit, "too many connections from this address (maxClientCnxns)");
            return None;
        }
        register.next += 1;
        let id = register.next;
        let address_count = register.per_address.entry(remote.ip()).or_insert_with(|| AddressCount {
            count: 0,
            identities: Arc::new(vec![AuthId::new("ip", &java_ip(remote.ip()))]),
        });
        address_count.count += 1;
        let connection =
            Arc::new(Connection::new(id, self.clone(), remote, address_count.identities.clone()));
        register.insert(connection.clone());
        Some(connection)
    }

    fn unregister(&self, connection: &Connection) {
        let usage = connection.usage();
        connection.release_output();
        let mut register = self.register.lock();
        register.remove(connection.id());
        if let Some((key, usage)) = usage {
            register.closed.add(key, usage);
        }
        let address = connection.remote().ip();
        if let Some(address_count) = register.per_address.get_mut(&address) {
            address_count.count -= 1;
            if address_count.count == 0 {
                register.per_address.remove(&address);
            }
        }
        drop(register);
        if self.is_stopping() {
            self.left.notify_one();
        }
    }

    /// Whether clients are served at the moment.
    pub(crate) fn is_serving(&self) -> bool {
        self.serving.load(Relaxed) && self.ensemble.is_serving()
    }

    /// How long this server has been without a quorum.
    pub(crate) fn cut_off_for_ms(&self) -> u64 {
        self.ensemble.cut_off_for_ms().unwrap_or_else(|| self.uptime_ms())
    }

    /// Whether the front end is stopping.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Relaxed)
    }

    /// Every connection, oldest first.
    pub(crate) fn connections(&self) -> Vec<Arc<Connection>> {
        let mut connections: Vec<_> = self.register.lock().connections.iter().cloned().collect();
        connections.sort_unstable_by_key(|connection| connection.id());
        connections
    }

    /// The number of connections.
    pub(crate) fn connection_count(&self) -> usize {
        self.register.lock().connections.len()
    }

    /// Where clients connect.
    pub(crate) fn addresses(&self) -> Addresses {
        *self.addresses.lock()
    }

    /// The front end's uptime.
    pub(crate) fn uptime_ms(&self) -> u64 {
        self.now_ms().saturating_sub(self.started_ms)
    }

    /// Monotonic milliseconds.
    pub(crate) fn now_ms(&self) -> u64 {
        self.world.clock.monotonic_ms()
    }

    /// Converts a monotonic time to wall-clock time, using the current offset between the clocks.
    pub(crate) fn to_wall_ms(&self, monotonic_ms: u64) -> i64 {
        self.world.clock.wall_ms() + monotonic_ms.cast_signed() - self.now_ms().cast_signed()
    }

    /// The server's role in the ensemble. A leader without actual or potential followers is standalone, unless standalone mode is
    /// disabled.
    pub(crate) async fn role(&self) -> Role {
        if self.read_only.is_on() {
            return Role::ReadOnly;
        }
        match self.ensemble.standing().0 {
            Mode::Standalone => Role::Standalone,
            Mode::Follower => Role::Follower,
            Mode::Observer => Role::Observer,
            Mode::Leader => match self.ensemble.follower_counts().await {
                Some(FollowerCounts { voters: 1, observers: 0, .. })
                    if self.ensemble.config().may_be_standalone() =>
                {
                    Role::Standalone
                }
                census => Role::Leader(census.unwrap_or_default()),
            },
        }
    }

    /// Whether the server has no vote at the moment.
    pub(crate) fn is_observer(&self) -> bool {
        self.ensemble.standing().0 == Mode::Observer
    }

    fn request_bytes(&self) -> &AtomicUsize {
        self.world.memory.requests(Account::Coordination)
    }

    /// Counts received requests and their total size.
    pub(crate) fn requests_arrived(&self, count: usize, bytes: usize) {
        self.outstanding.fetch_add(count, Relaxed);
        self.request_bytes().fetch_add(bytes, Relaxed);
    }

    /// Records that a request was completed or abandoned.
    pub(crate) fn request_done(&self, bytes: usize) {
        self.outstanding.fetch_sub(1, Relaxed);
        self.request_bytes().fetch_sub(bytes, Relaxed);
    }

    /// The number of received requests without a response.
    pub(crate) fn outstanding(&self) -> usize {
        self.outstanding.load(Relaxed)
    }

    /// Whether new writes must wait (`request_throttle_max_requests`).
    pub(crate) fn is_stalled(&self) -> bool {
        let most = self.config.request_throttle_max as usize;
        most > 0 && self.ensemble.outstanding() >= most
    }

    /// Whether a write that arrived at this time has waited too long to be started (`throttled_op_wait_time`).
    pub(crate) fn is_overdue(&self, arrived_ms: u64) -> bool {
        let most_ms = u64::from(self.config.throttled_op_wait_ms);
        most_ms > 0 && self.now_ms().saturating_sub(arrived_ms) > most_ms
    }

    /// Computes this node's share of `globalOutstandingLimit`, which is divided among the voters. An observer gets the whole
    /// limit (`getGlobalOutstandingLimit`).
    pub(crate) fn share_limit(&self) {
        let whole = self.config.global_outstanding_limit as usize;
        let share = match self.ensemble.standing() {
            (Mode::Leader | Mode::Follower, voters) if voters > 2 => whole / (voters - 1),
            _ => whole,
        };
        self.outstanding_max.store(share.max(1), Relaxed);
    }

    /// Whether a connection with outstanding requests should stop being read. `count` requests of `bytes` are not counted yet.
    pub(crate) fn is_over_request_limit(&self, count: usize, bytes: usize) -> bool {
        self.outstanding() + count > self.outstanding_max.load(Relaxed)
            || self.request_bytes().load(Relaxed) + bytes > self.request_bytes_max
    }
}
