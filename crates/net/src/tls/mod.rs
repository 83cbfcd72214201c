//! TLS for the ZooKeeper and Kafka listeners, and between nodes.
//!
//! [`TlsServer`] and [`TlsClient`] establish connections according to [`TlsOptions`]. `store` reads keys and certificates,
//! `verify` validates the peer's certificates, and `renewal` reloads changed files.
mod check;
mod config;
mod expiry;
mod name;
mod options;
mod renewal;
mod session;
mod store;
mod stream;
mod trial;
mod unsent;
mod verify;

pub use expiry::{CertificateExpiries, certificate_expiries};
pub use options::{ClientAuth, Password, Store, StoreSource, TlsError, TlsOptions};
pub use stream::TlsStream;
pub use trial::trial_handshake;

use arc_swap::ArcSwap;
use renewal::Current;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ServerConfig};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;

/// The handshake timeout. A slower peer would only tie up a connection slot.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The server side of TLS.
#[derive(Debug)]
pub struct TlsServer {
    current: ArcSwap<Current<ServerConfig>>,
}

impl TlsServer {
    /// A server with a fixed configuration.
    pub fn new(config: Arc<ServerConfig>) -> TlsServer {
        TlsServer { current: Current::fixed(config).into() }
    }

    /// A server that is configured from `options` and reloads changed files.
    pub fn open(options: &TlsOptions) -> Result<TlsServer, TlsError> {
        Current::open(options, config::server).map(|current| TlsServer { current: current.into() })
    }

    /// Uses the configuration of `other` for new connections.
    pub fn replace_with(&self, other: &TlsServer) {
        self.current.store(other.current.load_full());
    }

    /// Checks for changed files immediately, instead of within a minute.
    pub async fn reload_if_changed(&self) {
        self.current.load_full().look().await;
    }

    /// Performs the server side of the handshake.
    ///
    /// # Errors
    /// The handshake times out, or the client doesn't use TLS, offers only disallowed parameters, lacks a required certificate,
    /// or disconnects.
    pub async fn accept(&self, socket: TcpStream) -> io::Result<TlsStream> {
        let config = self.current.load_full().get().await;
        tokio::time::timeout(HANDSHAKE_TIMEOUT, TlsStream::accept(socket, config)).await?
    }
}

/// The client side of TLS.
#[derive(Debug)]
pub struct TlsClient {
    current: ArcSwap<Current<ClientConfig>>,
}

impl TlsClient {
    /// A client with a fixed configuration.
    pub fn new(config: Arc<ClientConfig>) -> TlsClient {
        TlsClient { current: Current::fixed(config).into() }
    }

    /// A client that is configured from `options` and reloads changed files.
    pub fn open(options: &TlsOptions) -> Result<TlsClient, TlsError> {
        Current::open(options, config::client).map(|current| TlsClient { current: current.into() })
    }

    /// Uses the configuration of `other` for new connections.
    pub fn replace_with(&self, other: &TlsClient) {
        self.current.store(other.current.load_full());
    }

    /// Checks for changed files immediately, instead of within a minute.
    pub async fn reload_if_changed(&self) {
        self.current.load_full().look().await;
    }

    /// The configuration for the next connection, for a library that connects by itself.
    pub async fn config(&self) -> ClientConfig {
        ClientConfig::clone(&*self.current.load_full().get().await)
    }

    /// Performs the client side of the handshake on a connected socket.
    pub async fn connect(&self, socket: TcpStream, host: &str) -> io::Result<TlsStream> {
        let name = ServerName::try_from(host.to_owned()).map_err(|_| {
            io::Error::new(io::ErrorKind::InvalidInput, format!("invalid server name {host}"))
        })?;
        let config = self.current.load_full().get().await;
        tokio::time::timeout(HANDSHAKE_TIMEOUT, TlsStream::connect(socket, config, name)).await?
    }
}

/// The text of an error from such a library, in the words of this module if it is a TLS error.
pub fn describe_error(error: &(dyn std::error::Error + 'static)) -> String {
    match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        Some(inner) => describe_error(inner),
        None => error.downcast_ref().map_or_else(|| error.to_string(), verify::describe),
    }
}
