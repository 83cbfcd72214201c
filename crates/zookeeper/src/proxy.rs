//! Relays the client ports to Apache ZooKeeper servers, during a migration to new hosts.
//!
//! Bytes are copied unchanged, so the old servers terminate TLS, authenticate clients and own their sessions. Four-letter
//! commands on the plaintext port are served locally. That port also passes on the announcements of `zoolog fence`, for hosts
//! whose server admits no client without credentials.
//!
//! Invariant: once [`Proxy::connections`] returns 0 on a closed relay, no byte reaches a client until it is opened again.
use crate::config::ZooKeeperConfig;
use crate::four_letter::{self, FourLetterCommand, Whitelist};
use crate::frontend::ACCEPT_PAUSE;
use crate::ports::{BoundPort, Listeners};
use base::{Disk, Mutex, World};
use net::{Address, TlsMode};
use std::collections::{HashMap, VecDeque};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, copy, sink};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The limit on connections if `maxCnxns` is 0. Each has two sockets and 16 KiB of buffers.
const CONNECTIONS_MAX_DEFAULT: usize = 30_000;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a half-closed connection is kept.
const LINGER: Duration = Duration::from_secs(2);
/// Precedes one line, which is stored unless it is empty. The response has the stored lines. They are signed, and `zoolog migration
/// promote` verifies them (`client::zookeeper::fencing`).
const ANNOUNCE_COMMAND: [u8; FourLetterCommand::BYTES] = *b"zlfa";
const ANNOUNCEMENTS_MAX: usize = 64;
const ANNOUNCEMENT_BYTES_MAX: u64 = 1 << 10;

/// The client ports of the old servers.
#[derive(Clone, Debug, Default)]
pub struct RelayTargets {
    /// The targets of connections to `clientPort`.
    pub plaintext: Vec<Address>,
    /// The targets of connections to `secureClientPort`.
    pub secure: Vec<Address>,
}

/// A running relay, which is closed at first. Dropping it closes its ports.
pub struct Proxy {
    shared: Arc<Shared>,
    accepting: JoinSet<()>,
}

struct Shared {
    targets: RelayTargets,
    next_target: AtomicUsize,
    /// Each relayed connection holds one receiver.
    is_open: watch::Sender<bool>,
    srvr_response: Mutex<String>,
    announcements: Mutex<VecDeque<String>>,
    allowed: Whitelist,
    disk: Arc<dyn Disk>,
    first_bytes_timeout: Duration,
    connections_max: usize,
    connections_per_address_max: usize,
    connections_by_address: Mutex<HashMap<IpAddr, usize>>,
}

impl Proxy {
    /// Starts to listen.
    pub fn start(
        port: BoundPort,
        config: &ZooKeeperConfig,
        world: &World,
        targets: RelayTargets,
    ) -> io::Result<Proxy> {
        let limit = |configured: u32| match configured {
            0 => CONNECTIONS_MAX_DEFAULT,
            limit => limit as usize,
        };
        let shared = Arc::new(Shared {
            targets,
            next_target: AtomicUsize::new(0),
            is_open: watch::Sender::new(false),
            srvr_response: Mutex::default(),
            announcements: Mutex::default(),
            allowed: config.four_letter_commands.clone(),
            disk: world.disk.clone(),
            first_bytes_timeout: Duration::from_millis(config.sessionless_timeout_ms.into()),
            connections_max: limit(config.max_cnxns),
            connections_per_address_max: limit(config.max_client_cnxns),
            connections_by_address: Mutex::default(),
        });
        let mut accepting = JoinSet::new();
        accepting.spawn(accept(port.listen(config)?, shared.clone()));
        Ok(Proxy { shared, accepting })
    }

    /// Admits clients, or disconnects and rejects them.
    pub fn set_open(&self, is_open: bool) {
        self.shared.is_open.send_if_modified(|current| std::mem::replace(current, is_open) != is_open);
    }

    /// The number of relayed connections.
    pub fn connections(&self) -> usize {
        self.shared.is_open.receiver_count()
    }

    /// Sets the response to `srvr`.
    pub fn set_srvr_response(&self, response: String) {
        *self.shared.srvr_response.lock() = response;
    }

    /// Closes the ports, and returns once they can be bound again.
    pub async fn close(mut self) {
        self.accepting.shutdown().await;
    }
}

async fn accept(listeners: Listeners, shared: Arc<Shared>) {
    let mut connections = JoinSet::new();
    loop {
        let accepted = listeners.accept().await;
        while connections.try_join_next().is_some() {}
        match accepted {
            Ok((client, remote, mode)) => {
                let (shared, address) = (shared.clone(), remote.ip().to_canonical());
                if connections.len() >= shared.connections_max || !shared.admit(address) {
                    tracing::warn!(%address, "too many connections; see maxClientCnxns and maxCnxns");
                    continue;
                }
                let is_secure = matches!(mode, TlsMode::Tls(_));
                connections.spawn(async move {
                    if let Err(error) = shared.serve(client, is_secure).await {
                        tracing::debug!(%remote, %error, "a relayed connection ended");
                    }
                    shared.release(address);
                });
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a ZooKeeper connection; retrying");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

impl Shared {
    fn admit(&self, address: IpAddr) -> bool {
        let mut counts = self.connections_by_address.lock();
        let count = counts.entry(address).or_default();
        let has_room = *count < self.connections_per_address_max;
        *count += usize::from(has_room);
        has_room
    }

    fn release(&self, address: IpAddr) {
        let mut counts = self.connections_by_address.lock();
        if let Some(count) = counts.remove(&address).filter(|count| *count > 1) {
            counts.insert(address, count - 1);
        }
    }

    async fn serve(&self, mut client: TcpStream, is_secure: bool) -> io::Result<()> {
        let mut first = [0; FourLetterCommand::BYTES];
        timeout(self.first_bytes_timeout, client.read_exact(&mut first)).await??;
        if first == ANNOUNCE_COMMAND && !is_secure {
            let announcements = timeout(LINGER, self.exchange_announcements(&mut client)).await??;
            return timeout(LINGER, respond(client, announcements)).await?;
        }
        if let Some(word) = FourLetterCommand::of_bytes(first).filter(|_| !is_secure) {
            let response = match word {
                FourLetterCommand::Srvr => self.srvr_response.lock().clone(),
                _ => four_letter::respond_without_server(&self.allowed, &*self.disk, word),
            };
            return timeout(LINGER, respond(client, response)).await?;
        }
        let targets = if is_secure { &self.targets.secure } else { &self.targets.plaintext };
        let mut is_open = self.is_open.subscribe();
        tokio::select! {
            biased;
            _ = is_open.wait_for(|is_open| !is_open) => Ok(()),
            ended = async { forward(client, self.connect(targets).await?, first).await } => ended,
        }
    }

    async fn exchange_announcements(&self, client: &mut TcpStream) -> io::Result<String> {
        let mut line = String::new();
        BufReader::new(client.take(ANNOUNCEMENT_BYTES_MAX)).read_line(&mut line).await?;
        let mut announcements = self.announcements.lock();
        if line.len() > 1 && line.ends_with('\n') {
            if announcements.len() == ANNOUNCEMENTS_MAX {
                announcements.pop_front();
            }
            announcements.push_back(line);
        }
        Ok(announcements.iter().map(String::as_str).collect())
    }

    /// Connects to the next server that accepts, in round-robin order.
    async fn connect(&self, targets: &[Address]) -> io::Result<TcpStream> {
        let first = self.next_target.fetch_add(1, Ordering::Relaxed) % targets.len().max(1);
        for target in targets[first..].iter().chain(&targets[..first]) {
            let connecting = TcpStream::connect((&*target.host, target.port));
            if let Ok(Ok(server)) = timeout(CONNECT_TIMEOUT, connecting).await {
                return Ok(server);
            }
        }
        Err(io::Error::other("no Apache ZooKeeper server accepts connections"))
    }
}

async fn respond(mut client: TcpStream, response: String) -> io::Result<()> {
    client.write_all(response.as_bytes()).await?;
    client.shutdown().await?;
    // Closing with unread input would reset the connection and could discard the response.
    copy(&mut client, &mut sink()).await.map(drop)
}

async fn forward(
    mut client: TcpStream,
    mut server: TcpStream,
    first: [u8; FourLetterCommand::BYTES],
) -> io::Result<()> {
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    server.write_all(&first).await?;
    let ((mut from_client, mut to_client), (mut from_server, mut to_server)) =
        (client.split(), server.split());
    let requests = async {
        copy(&mut from_client, &mut to_server).await?;
        to_server.shutdown().await?;
        tokio::time::sleep(LINGER).await;
        Ok(())
    };
    tokio::select! {
        ended = copy(&mut from_server, &mut to_client) => ended.map(drop),
        ended = requests => ended,
    }
}
