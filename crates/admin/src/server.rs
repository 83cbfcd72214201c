//! The port: who is let in, and for how long.
use crate::backup::{Certified, Turns};
use crate::console::Console;
use crate::visitor::Way;
use crate::{pages, wire};
use base::{Mutex, World};
use broker::Broker;
use controller::Controller;
use ensemble::Ensemble;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use net::{Greeting, Peers, Sockets, TlsOptions, TlsServer, TlsStream};
use std::collections::HashMap;
use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, JoinSet};

/// How many connections there may be; who comes beyond that waits.
const CONNECTIONS_MAX: usize = 128;
/// How many of them one address may have, so that it can't keep health checks out; a further one is closed.
const CONNECTIONS_PER_ADDRESS_MAX: usize = 32;
/// How long the head of a request may be.
const HEAD_BYTES_MAX: usize = 16 << 10;
/// How long accepting rests after the kernel refused to give a connection.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Connections that the kernel holds until they are accepted.
const BACKLOG: u32 = 64;

/// Where it listens and what it answers.
#[derive(Clone, Debug)]
pub struct AdminConfig {
    /// `admin.serverAddress`; none is every address of the machine.
    pub host: Option<String>,
    /// `admin.serverPort`
    pub port: u16,
    /// `admin.commandURL`: the path below which the AdminServer's commands are.
    pub commands_path: String,
    /// Whether nobody asked for the port: if it is taken, the node does without it.
    pub is_default: bool,
    /// `admin.idleTimeout`: how long a request may take to arrive, a piece of an answer to be taken, and a connection may rest.
    pub patience: Duration,
    /// How TLS is spoken, if it is.
    pub https: Option<Https>,
    /// `admin.console.enabled`
    pub has_console: bool,
    /// `admin.console.hosts`
    pub console_hosts: Vec<String>,
    /// `admin.snapshot.enabled`
    pub has_snapshot: bool,
    /// `admin.restore.enabled`
    pub has_restore: bool,
    /// `admin.rateLimiterIntervalInMS`
    pub backup_interval_ms: u64,
    /// Whether this is the port of `metricsProvider.httpPort`, which was opened for Prometheus and tells it everything.
    pub is_for_metrics: bool,
}

/// TLS at the port.
#[derive(Clone, Debug)]
pub struct Https {
    /// The keys of `ssl.quorum.*`, and `admin.needClientAuth`.
    pub options: TlsOptions,
    /// `admin.forceHttps`: whether nobody is answered without it.
    pub is_forced: bool,
}

impl Default for AdminConfig {
    fn default() -> AdminConfig {
        AdminConfig {
            host: None,
            port: 8080,
            commands_path: "/commands".to_owned(),
            is_default: true,
            patience: Duration::from_secs(30),
            https: None,
            has_console: true,
            console_hosts: Vec::new(),
            has_snapshot: true,
            has_restore: true,
            backup_interval_ms: 300_000,
            is_for_metrics: false,
        }
    }
}

/// What is shown.
#[derive(Clone)]
pub struct Sources {
    /// Clock and files.
    pub world: World,
    /// The coordination side.
    pub ensemble: Ensemble,
    /// The door for ZooKeeper clients, if there is one.
    pub zookeeper: Option<zookeeper::Commands>,
    /// The door of the Kafka protocol.
    pub kafka: kafka::DoorNumbers,
    /// Where guests come through that door; none if there is to be no broker.
    pub reception: Option<kafka::Reception>,
    /// How other brokers are asked, if there are any.
    pub peers: Option<Peers>,
    /// The names by which clients know this node.
    pub hosts: Vec<String>,
}

/// Everything that the pages are made of.
pub(crate) struct Shown {
    pub(crate) sources: Sources,
    pub(crate) config: AdminConfig,
    /// The half of the node that is Kafka's, once it serves.
    pub(crate) kafka: Mutex<Option<(Controller, Arc<Broker>)>>,
    pub(crate) console: Console,
    /// Passwords are looked at one after the other, which keeps guessing from taking more than one processor.
    pub(crate) passwords: Semaphore,
    /// Pages that grow with the cluster are made a few at a time.
    pub(crate) workers: Semaphore,
    pub(crate) turns: Turns,
    pub(crate) begun_ms: u64,
}

/// A port that is taken and not answered yet.
#[derive(Debug)]
pub struct Port {
    config: AdminConfig,
    listener: Sockets<TcpListener>,
    greeting: Greeting,
}

/// The open port. Dropping it doesn't close it; [`RunningAdmin::stop`] does.
pub struct RunningAdmin {
    address: SocketAddr,
    shown: Arc<Shown>,
    accepting: JoinHandle<()>,
}

/// Takes the port.
///
/// # Errors
/// It can't be had, or the keys for TLS can't be used.
pub async fn bind(config: &AdminConfig) -> io::Result<Port> {
    let open = |address: SocketAddr| {
        let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        socket.listen(BACKLOG)
    };
    let greeting = match &config.https {
        None => Greeting::Plain,
        Some(https) => {
            let tls = Arc::new(TlsServer::open(&https.options).map_err(io::Error::other)?);
            if https.is_forced { Greeting::Tls(tls) } else { Greeting::Either(tls) }
        }
    };
    let listener = Sockets::open(config.host.as_deref(), config.port, open, TcpListener::local_addr).await?;
    Ok(Port { config: config.clone(), listener, greeting })
}

/// Answers at a port.
///
/// # Errors
/// If the system does not know its own socket.
pub fn open(Port { mut config, listener, greeting }: Port, sources: Sources) -> io::Result<RunningAdmin> {
    let address = listener.first().local_addr()?;
    config.commands_path = format!("/{}", config.commands_path.trim_matches('/'));
    let shown = Arc::new(Shown {
        begun_ms: sources.world.clock.monotonic_ms(),
        sources,
        config,
        kafka: Mutex::default(),
        console: Console::default(),
        turns: Turns::default(),
        passwords: Semaphore::new(1),
        workers: Semaphore::new(pages::WORKERS),
    });
    let accepting = tokio::spawn(accept(listener, greeting, shown.clone()));
    Ok(RunningAdmin { address, shown, accepting })
}

impl RunningAdmin {
    /// Where it listens.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Shows partitions, too, from now on.
    pub fn show_broker(&self, controller: Controller, broker: Arc<Broker>) {
        *self.shown.kafka.lock() = Some((controller, broker));
    }

    /// Closes the port with its connections and lets go of what was shown.
    pub fn stop(&self) {
        self.accepting.abort();
        *self.shown.kafka.lock() = None;
    }
}

async fn accept(listener: Sockets<TcpListener>, greeting: Greeting, shown: Arc<Shown>) {
    let mut serving = JoinSet::new();
    let mut addresses: HashMap<tokio::task::Id, IpAddr> = HashMap::new();
    loop {
        let accepted = tokio::select! {
            biased;
            Some(ended) = serving.join_next_with_id() => {
                addresses.remove(&ended.map_or_else(|error| error.id(), |(id, ())| id));
                continue;
            }
            accepted = listener.accept(), if serving.len() < CONNECTIONS_MAX => accepted,
        };
        let (socket, remote) = match accepted {
            Ok((socket, remote)) => (socket, SocketAddr::new(remote.ip().to_canonical(), remote.port())),
            Err(error) => {
                tracing::warn!(%error, "cannot accept an HTTP connection; retrying");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        if addresses.values().filter(|address| **address == remote.ip()).count()
            >= CONNECTIONS_PER_ADDRESS_MAX
        {
            tracing::debug!(%remote, limit = CONNECTIONS_PER_ADDRESS_MAX, "too many HTTP connections from this address");
            continue;
        }
        let (greeting, shown) = (greeting.clone(), shown.clone());
        let task = serving.spawn(async move {
            if let Err(error) = serve(socket, remote, greeting, shown).await {
                tracing::debug!(%remote, %error, "HTTP connection closed");
            }
        });
        addresses.insert(task.id(), remote.ip());
    }
}

async fn serve(
    socket: TcpStream,
    remote: SocketAddr,
    greeting: Greeting,
    shown: Arc<Shown>,
) -> io::Result<()> {
    let patience = shown.config.patience;
    socket.set_nodelay(true)?;
    let local = socket.local_addr()?.ip().to_canonical();
    let stream = tokio::time::timeout(patience, greeting.greet(socket)).await??;
    let way = Way { remote, local };
    let certified = stream.tls().and_then(TlsStream::subject).map(Certified);
    let service = service_fn(|mut request: Request<Incoming>| {
        if let Some(certified) = &certified {
            request.extensions_mut().insert(certified.clone());
        }
        let shown = shown.clone();
        async move { Ok::<_, Infallible>(pages::answer(&shown, way, request).await) }
    });
    let (theirs, ours) = tokio::io::duplex(wire::PIECE_BYTES);
    let http = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(patience)
        .max_buf_size(HEAD_BYTES_MAX)
        .half_close(true)
        .serve_connection(TokioIo::new(theirs), service);
    // The end of HTTP's half is what ends the other, so that it must be dropped as soon as it is done.
    let answering = async move {
        if let Err(error) = http.await {
            tracing::debug!(%remote, %error, "HTTP request failed");
        }
        Ok(())
    };
    tokio::try_join!(wire::carry(stream, ours, patience), answering).map(|_| ())
}
