//! Binds a node's ports and accepts connections on them.
//!
//! Invariants: ports are bound before anything is served, so that errors surface at startup. A connection that exceeds a limit is
//! not read.
use crate::acceptor::{Acceptor, Stage};
use crate::connection::{self, Side};
use crate::dynamic_tls::ListenerTls;
use crate::limits::{ConnectionRate, Entry, Full, delay};
use crate::tls;
use controller::config::BrokerConfig;
use net::{Sockets, Stream, TlsError, TlsMode, TlsServer};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::Handle;

/// How long accepting pauses after `accept` fails, for example for lack of file descriptors, or while the connection limit is
/// reached.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The timeout for setting up a connection, including the TLS handshake.
const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);

/// A port could not be opened.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen for Kafka clients on {listener}: {error}{}", advice(.error))]
pub struct BindError {
    /// The configured listener.
    pub listener: String,
    /// The cause.
    #[source]
    pub error: io::Error,
}

/// A hint for errors that do not include their own.
fn advice(error: &io::Error) -> &'static str {
    match error.get_ref().is_some_and(|error| error.is::<TlsError>()) {
        true => "",
        false => "; choose another address in listeners",
    }
}

/// A listener whose port is bound but not served yet.
#[derive(Debug)]
pub struct BoundListener {
    name: Arc<str>,
    sockets: Sockets<TcpListener>,
    tls_mode: TlsMode,
}

impl BoundListener {
    pub fn name(&self) -> &str {
        &self.name
    }

    /// None for a listener without TLS.
    pub(crate) fn tls(&self) -> Option<&Arc<TlsServer>> {
        match &self.tls_mode {
            TlsMode::Plain => None,
            TlsMode::Tls(server) | TlsMode::Either(server) => Some(server),
        }
    }

    /// The bound address, with the assigned port if port 0 was configured.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.sockets.first().local_addr()
    }

    /// Makes the listener accept both TLS and plaintext connections, regardless of its protocol.
    pub fn unify(&mut self, config: &BrokerConfig) -> Result<(), TlsError> {
        self.tls_mode = TlsMode::Either(tls::server(config, &self.name)?);
        Ok(())
    }
}

/// Opens further ports for the listeners of a running front end.
#[derive(Clone)]
pub struct ExtraPorts {
    acceptor: Arc<Acceptor>,
    tls_modes: Vec<(Arc<str>, TlsMode)>,
}

impl ExtraPorts {
    pub(crate) fn new(acceptor: Arc<Acceptor>, listeners: &[BoundListener]) -> ExtraPorts {
        ExtraPorts {
            acceptor,
            tls_modes: listeners.iter().map(|it| (it.name.clone(), it.tls_mode.clone())).collect(),
        }
    }

    /// Binds `port` for the listener that is configured with `configured_port`, with the same host and security.
    /// The returned future accepts connections until the front end closes.
    pub async fn open(
        &self,
        configured_port: u16,
        port: u16,
    ) -> io::Result<impl Future<Output = ()> + use<>> {
        let config = &*self.acceptor.file_config;
        let listener =
            config.listeners.iter().find(|it| it.port == configured_port).ok_or(io::ErrorKind::NotFound)?;
        let known = self.tls_modes.iter().find(|(name, _)| **name == *listener.name);
        let (name, tls_mode) = known.cloned().ok_or(io::ErrorKind::NotFound)?;
        let open = |address| listen(address, config);
        let sockets = Sockets::open(listener.host.as_deref(), port, open, TcpListener::local_addr).await?;
        Ok(self.acceptor.clone().accept_until_closed(BoundListener { name, sockets, tls_mode }))
    }
}

/// Binds the ports of all `listeners`, in order, without serving them yet.
pub async fn bind(config: &BrokerConfig) -> Result<Vec<BoundListener>, BindError> {
    let mut bound = Vec::with_capacity(config.listeners.len());
    for listener in &config.listeners {
        let refuse = |error: io::Error| BindError { listener: listener.to_string(), error };
        let tls_mode =
            tls::tls_mode(config, &listener.name).map_err(|error| refuse(io::Error::other(error)))?;
        let host = listener.host.as_deref();
        let open = |address| listen(address, config);
        let sockets = Sockets::open(host, listener.port, open, TcpListener::local_addr).await;
        let sockets = sockets.map_err(refuse)?;
        bound.push(BoundListener { name: Arc::from(listener.name.as_str()), sockets, tls_mode });
    }
    Ok(bound)
}

fn listen(address: SocketAddr, config: &BrokerConfig) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    socket.set_keepalive(true)?;
    // Accepted sockets inherit the sizes. -1 keeps the kernel's default.
    if let Ok(bytes) = u32::try_from(config.network.socket_receive_buffer_bytes) {
        socket.set_recv_buffer_size(bytes)?;
    }
    if let Ok(bytes) = u32::try_from(config.network.socket_send_buffer_bytes) {
        socket.set_send_buffer_size(bytes)?;
    }
    socket.bind(address)?;
    socket.listen(config.network.socket_listen_backlog_size.max(1).unsigned_abs())
}

impl Acceptor {
    /// Completes the TLS handshake. Also returns the listener's TLS state if the dynamic configuration may yet replace the one that was used.
    async fn greet(
        &self,
        tls_mode: TlsMode,
        socket: TcpStream,
        listener: &str,
    ) -> io::Result<(Stream, Option<Arc<ListenerTls>>)> {
        let tls = self.tls.at(listener);
        let handshake = async {
            // Clients do not retry after an outdated certificate, so they wait. The quorum cannot.
            if let Some(tls) = tls.filter(|tls| tls.is_provisional() && !self.carries_quorum(listener)) {
                let mut stages = self.stages();
                tokio::select! {
                    () = tls.loaded() => {}
                    _ = stages.wait_for(|stage| *stage >= Stage::PeersOnly) => return Err(io::ErrorKind::ConnectionAborted.into()),
                }
            }
            let provisional = tls.filter(|tls| tls.is_provisional()).cloned();
            Ok((tls_mode.greet(socket).await?, provisional))
        };
        tokio::time::timeout(TLS_HANDSHAKE_TIMEOUT, handshake).await?
    }

    /// Accepts connections until the front end closes.
    pub(crate) async fn accept_until_closed(self: Arc<Self>, listener: BoundListener) {
        let mut stages = self.stages();
        tokio::select! {
            // `self` owns the sender, so this completes only on shutdown.
            _ = stages.wait_for(|stage| *stage >= Stage::Closing) => {}
            () = self.clone().accept(listener) => {}
        }
    }

    async fn accept(self: Arc<Self>, listener: BoundListener) {
        let mut pace = ConnectionRate::default();
        loop {
            let (stream, remote) = match listener.sockets.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(listener = &*listener.name, %error, "cannot accept a Kafka connection; retrying");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let remote = SocketAddr::new(remote.ip().to_canonical(), remote.port());
            if !self.limits().is_for_nodes(&listener.name)
                && let Some(pause) = self.quotas.connected(remote.ip())
            {
                self.reject_non_peer(stream, remote, pause);
                continue;
            }
            let Some(entry) = self.admit(remote, &listener.name).await else { continue };
            let now = self.world.clock.monotonic_ms();
            let wait = delay(&self.limits(), &listener.name, (&self.pace, &mut pace), now);
            if !wait.is_zero() {
                tokio::time::sleep(wait).await;
            }
            self.begin(stream, remote, &listener, entry);
        }
    }

    /// Closes a connection after a delay, so that a client over the rate limit does not reconnect immediately.
    fn reject_non_peer(self: &Arc<Self>, socket: TcpStream, remote: SocketAddr, pause: Duration) {
        self.counters.refused.fetch_add(1, Relaxed);
        tracing::debug!(%remote, "too many new connections from this address (connection_creation_rate)");
        // If too many are already waiting, close it immediately.
        let Ok(place) = self.rejection_permits.clone().try_acquire_owned() else { return };
        let mut stages = self.stages();
        base::spawn(async move {
            // Close it after either the delay or the start of shutdown.
            let _ended = tokio::time::timeout(pause, stages.wait_for(|stage| *stage >= Stage::Closing)).await;
            drop((socket, place));
        });
    }

    /// Registers a new connection once the limits allow it; `None` if its address has too many.
    async fn admit(&self, remote: SocketAddr, listener: &Arc<str>) -> Option<Entry> {
        loop {
            let limits = self.limits();
            match self.register.enter(remote.ip(), listener, &limits) {
                Ok(entry) => return Some(entry),
                Err(Full::Address) => {
                    self.counters.refused.fetch_add(1, Relaxed);
                    tracing::info!(%remote, "too many connections from this address (max.connections.per.ip)");
                    return None;
                }
                Err(Full::Listener) => {
                    // Wait only briefly, because the limit may be raised in the meantime.
                    let _room =
                        tokio::time::timeout(ACCEPT_PAUSE, self.register.room(listener, &limits)).await;
                }
            }
        }
    }

    fn begin(
        self: &Arc<Self>,
        socket: TcpStream,
        remote: SocketAddr,
        listener: &BoundListener,
        entry: Entry,
    ) {
        self.counters.accepted.fetch_add(1, Relaxed);
        // Responses are written whole, so Nagle's algorithm would have nothing to coalesce.
        if let Err(error) = socket.set_nodelay(true) {
            tracing::debug!(%remote, %error, "cannot set TCP_NODELAY");
        }
        let (acceptor, listener, tls_mode) = (self.clone(), listener.name.clone(), listener.tls_mode.clone());
        let side = self.first_side(&listener);
        let (socket, runtime) = match self.runtimes.as_ref().filter(|_| side == Some(Side::Broker)) {
            Some(runtimes) => match net::move_socket(socket, &runtimes.broker) {
                Ok(socket) => (socket, runtimes.broker.clone()),
                Err(error) => return tracing::warn!(%remote, %error, "a new connection cannot be registered"),
            },
            None => (socket, Handle::current()),
        };
        runtime.spawn(base::boxed(async move {
            let (stream, provisional_tls) = match tls_mode {
                TlsMode::Plain => (Stream::from(socket), None),
                tls_mode => match Box::pin(acceptor.greet(tls_mode, socket, &listener)).await {
                    Ok(greeted) => greeted,
                    Err(error) => {
                        if error.kind() == io::ErrorKind::InvalidData
                            && acceptor.inter_node.listener(&listener).is_some()
                        {
                            acceptor.rejections.handshake(remote, &listener, &error);
                        }
                        tracing::info!(%remote, %listener, %error, "a TLS handshake failed");
                        return;
                    }
                },
            };
            connection::run(acceptor, stream, remote, listener, side, entry, provisional_tls).await;
        }));
    }
}
