//! Serves the client port during startup: responds to health checks and closes client connections, so that
//! they try another server.
//!
//! Orchestrators send `ruok` from the first seconds on and kill a process that does not respond, even while
//! it loads its log.
//!
//! Invariant: at most [`STARTUP_CONNECTIONS_MAX`] connections are served at a time, each briefly. Further
//! ones are closed unread.
use crate::config::ZooKeeperConfig;
use crate::four_letter::{self, FourLetterCommand, Whitelist};
use crate::frontend::ACCEPT_PAUSE;
use crate::ports::{Addresses, BoundPort, Listeners};
use base::{Disk, World};
use bytes::BytesMut;
use jute::{ConnectRequest, Wire};
use net::TlsMode;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinSet;

/// The maximum number of concurrent connections.
const STARTUP_CONNECTIONS_MAX: usize = 64;
/// The time limit for one connection.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The read limit, which is enough for a command and its line ending.
const FIRST_BYTES_MAX: usize = 64;
/// The size of a frame's length, and that of a connect request up to the end of a password.
const LENGTH_BYTES: usize = 4;
const CONNECT_BYTES: usize = 44;

/// An open port without a server. Dropping it closes the port.
pub struct StartupListener {
    addresses: Addresses,
    leave: Arc<Notify>,
    /// The accept task, which is aborted when this is dropped.
    receiving: JoinSet<Listeners>,
    words: Arc<CommandContext>,
}

/// Opens a port before the server has started. [`crate::open`] takes it over.
pub fn listen(port: BoundPort, config: &ZooKeeperConfig, world: &World) -> io::Result<StartupListener> {
    let listener = port.listen(config)?;
    let addresses = listener.addresses()?;
    let leave = Arc::new(Notify::new());
    let words = Arc::new(CommandContext {
        allowed: config.four_letter_commands.clone(),
        disk: world.disk.clone(),
        migration: OnceLock::new(),
        zxid_seen: AtomicI64::new(0),
    });
    let mut receiving = JoinSet::new();
    receiving.spawn(receive(listener, words.clone(), leave.clone()));
    Ok(StartupListener { addresses, leave, receiving, words })
}

impl StartupListener {
    /// Where clients connect without TLS.
    pub fn local_addr(&self) -> Option<SocketAddr> {
        self.addresses.client
    }

    /// Adds guidance to `srvr`, so that a starting node is not mistaken for an Apache server without a quorum.
    pub fn report_migration(&self, status: &ensemble::MigrationStatus) {
        self.words.migration.get_or_init(|| status.lines());
    }

    /// The highest zxid in the requests of clients that have tried to resume a session of Apache ZooKeeper. They are read only after
    /// [`StartupListener::report_migration`].
    pub fn highest_zxid_seen(&self) -> i64 {
        self.words.zxid_seen.load(Relaxed)
    }

    pub(crate) fn addresses(&self) -> Addresses {
        self.addresses
    }

    /// Closes the ports, and returns once they can be bound again.
    pub async fn close(mut self) {
        self.receiving.shutdown().await;
    }

    /// Hands the listeners over to the server. Connections in progress still get their responses.
    pub(crate) async fn leave(mut self) -> io::Result<Listeners> {
        self.leave.notify_one();
        let left = self.receiving.join_next().await;
        left.ok_or(io::ErrorKind::NotConnected)?.map_err(io::Error::other)
    }
}

/// What is needed to serve four-letter commands during startup.
struct CommandContext {
    allowed: Whitelist,
    disk: Arc<dyn Disk>,
    /// The lines that `srvr` ends with during a migration.
    migration: OnceLock<String>,
    /// See [`StartupListener::highest_zxid_seen`].
    zxid_seen: AtomicI64,
}

async fn receive(listener: Listeners, words: Arc<CommandContext>, leave: Arc<Notify>) -> Listeners {
    let room = Arc::new(Semaphore::new(STARTUP_CONNECTIONS_MAX));
    loop {
        let accepted = tokio::select! {
            () = leave.notified() => return listener,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, _, tls_mode)) => {
                let Ok(place) = room.clone().try_acquire_owned() else { continue };
                let (words, tls_mode) = (words.clone(), tls_mode.clone());
                base::spawn(async move {
                    // A client that is too slow or has disconnected is dropped too.
                    let _responded = tokio::time::timeout(TIMEOUT, respond(stream, &tls_mode, &words)).await;
                    drop(place);
                });
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a ZooKeeper connection; retrying");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// The last zxid in a connect request that has the password of its session.
fn zxid_seen_in(frame: &[u8]) -> Option<i64> {
    let mut body = bytes::Bytes::copy_from_slice(frame.get(LENGTH_BYTES..LENGTH_BYTES + CONNECT_BYTES)?);
    let request = ConnectRequest::decode(&mut body).ok()?;
    let is_authentic =
        request.password.as_deref() == Some(&ensemble::apache_password(request.session_id)[..]);
    (request.session_id != 0 && is_authentic).then_some(request.last_zxid_seen)
}

async fn respond(socket: TcpStream, tls_mode: &TlsMode, words: &CommandContext) -> io::Result<()> {
    let stream = tls_mode.greet(socket).await?;
    let mut first = BytesMut::with_capacity(FIRST_BYTES_MAX);
    while first.len() < FourLetterCommand::BYTES {
        if stream.read_buf(&mut first).await? == 0 {
            return Ok(());
        }
    }
    // Anything else is a ZooKeeper client, which will try another server.
    let Some(word) = first.first_chunk().and_then(|bytes| FourLetterCommand::of_bytes(*bytes)) else {
        while words.migration.get().is_some() && first.len() < LENGTH_BYTES + CONNECT_BYTES {
            if stream.read_buf(&mut first).await? == 0 {
                return Ok(());
            }
        }
        words.zxid_seen.fetch_max(zxid_seen_in(&first).unwrap_or(0), Relaxed);
        return Ok(());
    };
    let mut text = four_letter::respond_without_server(&words.allowed, &*words.disk, word);
    if let (FourLetterCommand::Srvr, Some(lines)) = (word, words.migration.get()) {
        text.push_str(lines);
    }
    stream.write_all(text.as_bytes()).await?;
    stream.finish().await?;
    // Closing with unread input would reset the connection and lose the response.
    while stream.read_buf(&mut first).await? > 0 {
        first.clear();
    }
    Ok(())
}
