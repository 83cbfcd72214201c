//! TLS of both doors and between nodes.
//!
//! [`TlsServer`] and [`TlsClient`] are what connections are made with, by [`TlsOptions`]: `store` reads keys and certificates, `verify` judges those of
//! the other side, and `renewal` notices when files have changed.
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

/// How long a handshake may take. Whoever needs longer is not worth the place.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// What clients are greeted with.
#[derive(Debug)]
pub struct TlsServer {
    current: ArcSwap<Current<ServerConfig>>,
}

impl TlsServer {
    /// Greets clients as this says.
    pub fn new(config: Arc<ServerConfig>) -> TlsServer {
        TlsServer { current: Current::fixed(config).into() }
    }

    /// Greets clients as the options say. Files that change are read anew.
    ///
    /// # Errors
    /// A store can't be used, or nothing that is allowed is safe.
    pub fn open(options: &TlsOptions) -> Result<TlsServer, TlsError> {
        Current::open(options, config::server).map(|current| TlsServer { current: current.into() })
    }

    /// Uses the configuration of `other` for new connections.
    pub fn replace_with(&self, other: &TlsServer) {
        self.current.store(other.current.load_full());
    }

    /// Looks at the files now, and not within a minute.
    pub async fn look_at_files(&self) {
        self.current.load_full().look().await;
    }

    /// Answers the handshake of a client that has connected.
    ///
    /// # Errors
    /// It took too long, or the client doesn't speak TLS, wants what isn't allowed, proves nothing where it has to, or has gone.
    pub async fn accept(&self, socket: TcpStream) -> io::Result<TlsStream> {
        let config = self.current.load_full().get().await;
        tokio::time::timeout(HANDSHAKE_TIMEOUT, TlsStream::accept(socket, config)).await?
    }
}

/// What servers are greeted with.
#[derive(Debug)]
pub struct TlsClient {
    current: ArcSwap<Current<ClientConfig>>,
}

impl TlsClient {
    /// Greets servers as this says.
    pub fn new(config: Arc<ClientConfig>) -> TlsClient {
        TlsClient { current: Current::fixed(config).into() }
    }

    /// Greets servers as the options say. Files that change are read anew.
    ///
    /// # Errors
    /// A store can't be used, or nothing that is allowed is safe.
    pub fn open(options: &TlsOptions) -> Result<TlsClient, TlsError> {
        Current::open(options, config::client).map(|current| TlsClient { current: current.into() })
    }

    /// Uses the configuration of `other` for new connections.
    pub fn replace_with(&self, other: &TlsClient) {
        self.current.store(other.current.load_full());
    }

    /// Looks at the files now, and not within a minute.
    pub async fn look_at_files(&self) {
        self.current.load_full().look().await;
    }

    /// Begins the handshake with a host that it has connected to.
    ///
    /// # Errors
    /// It took too long, or the server isn't who it is to be, wants what isn't allowed, or has gone.
    pub async fn connect(&self, socket: TcpStream, host: &str) -> io::Result<TlsStream> {
        let name = ServerName::try_from(host.to_owned()).map_err(|_| {
            io::Error::new(io::ErrorKind::InvalidInput, format!("invalid server name {host}"))
        })?;
        let config = self.current.load_full().get().await;
        tokio::time::timeout(HANDSHAKE_TIMEOUT, TlsStream::connect(socket, config, name)).await?
    }
}
