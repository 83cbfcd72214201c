//! The client ports, `clientPort` and `secureClientPort`, and their TLS modes.
//!
//! Invariant: a TLS-only port never serves a plaintext client.
use crate::config::ZooKeeperConfig;
use ensemble::{ClientPolicy, PortPolicy};
use net::{Sockets, TlsMode, TlsServer};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpSocket, TcpStream};

/// The default length of the kernel's accept queue.
const LISTEN_BACKLOG: u32 = 1024;

/// A port could not be opened.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot listen for ZooKeeper clients on {address}: {error}; choose another {setting} or {setting}Address"
)]
pub struct BindError {
    /// The configured address.
    pub address: String,
    /// The setting that configured it.
    pub setting: &'static str,
    /// The cause.
    #[source]
    pub error: io::Error,
}

/// Ports that are bound but not yet listening.
#[derive(Debug)]
pub struct BoundPort {
    client: Option<Sockets<TcpSocket>>,
    secure: Option<Sockets<TcpSocket>>,
}

impl ZooKeeperConfig {
    /// What these settings require of clients. `bound` shows what the host names resolved to.
    pub fn client_policy(&self, bound: Option<&BoundPort>) -> ClientPolicy {
        let is_loopback = |host: &Option<String>, sockets: Option<&Sockets<TcpSocket>>| match sockets
            .and_then(|sockets| sockets.first().local_addr().ok())
        {
            Some(address) => address.ip().to_canonical().is_loopback(),
            None => host.as_deref().is_some_and(net::is_loopback),
        };
        let plaintext = self.has_client_port.then(|| PortPolicy {
            requires_loopback: !self.has_default_address
                && is_loopback(&self.client_port_address, bound.and_then(|it| it.client.as_ref())),
            ..PortPolicy::default()
        });
        let secure = self.secure_port.as_ref().map(|port| PortPolicy {
            requires_loopback: is_loopback(&port.address, bound.and_then(|it| it.secure.as_ref())),
            requires_tls: true,
            requires_certificate: self
                .tls
                .as_ref()
                .is_some_and(|tls| tls.client_auth == net::ClientAuth::Required),
        });
        ClientPolicy {
            required_schemes: self.required_schemes.clone(),
            ports: plaintext.into_iter().chain(secure).collect(),
        }
    }
}

/// Binds the configured ports.
pub async fn bind(config: &ZooKeeperConfig) -> Result<BoundPort, BindError> {
    let host = config.client_port_address.as_deref();
    let client = match config.has_client_port {
        true => Some(bind_one("clientPort", host, config.client_port).await?),
        false => None,
    };
    let secure = match &config.secure_port {
        Some(secure) => Some(bind_one("secureClientPort", secure.address.as_deref(), secure.port).await?),
        None => None,
    };
    Ok(BoundPort { client, secure })
}

async fn bind_one(
    setting: &'static str,
    host: Option<&str>,
    port: u16,
) -> Result<Sockets<TcpSocket>, BindError> {
    Sockets::open(host, port, open_socket, TcpSocket::local_addr).await.map_err(|error| BindError {
        address: host.map_or_else(|| format!("port {port}"), |host| format!("{host}:{port}")),
        setting,
        error,
    })
}

fn open_socket(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

/// The listening ports.
#[derive(Debug)]
pub(crate) struct Listeners {
    client: Option<(Sockets<TcpListener>, TlsMode)>,
    secure: Option<(Sockets<TcpListener>, TlsMode)>,
    /// What `clientPort` is opened with again when it moves.
    client_tls_mode: TlsMode,
    backlog: u32,
}

/// Where clients connect.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Addresses {
    /// `clientPort`.
    pub(crate) client: Option<SocketAddr>,
    /// `secureClientPort`.
    pub(crate) secure: Option<SocketAddr>,
}

impl BoundPort {
    /// Starts listening on the ports.
    pub(crate) fn listen(self, config: &ZooKeeperConfig) -> io::Result<Listeners> {
        let backlog = config.client_port_listen_backlog.unwrap_or(LISTEN_BACKLOG);
        let tls =
            config.tls.as_ref().map(TlsServer::open).transpose().map_err(io::Error::other)?.map(Arc::new);
        let listen = |sockets: Sockets<TcpSocket>| sockets.try_map(|socket| socket.listen(backlog));
        let tls_mode = match &tls {
            Some(tls) if config.unifies_ports => TlsMode::Either(tls.clone()),
            _ => TlsMode::Plain,
        };
        let client = self.client.map(listen).transpose()?.map(|sockets| (sockets, tls_mode.clone()));
        let secure = match (self.secure, tls) {
            (None, _) => None,
            (Some(sockets), Some(tls)) => Some((listen(sockets)?, TlsMode::Tls(tls))),
            (Some(_), None) => return Err(io::Error::other("secureClientPort needs ssl.keyStore.location")),
        };
        Ok(Listeners { client, secure, client_tls_mode: tls_mode, backlog })
    }
}

impl Listeners {
    /// Closes `clientPort` and opens it at another address. It closes first, because the two addresses may overlap.
    pub(crate) async fn rebind(&mut self, host: Option<&str>, port: u16) -> io::Result<()> {
        self.client = None;
        let sockets = Sockets::open(host, port, open_socket, TcpSocket::local_addr).await?;
        let sockets = sockets.try_map(|socket| socket.listen(self.backlog))?;
        self.client = Some((sockets, self.client_tls_mode.clone()));
        Ok(())
    }

    pub(crate) fn addresses(&self) -> io::Result<Addresses> {
        let address = |port: &Option<(Sockets<TcpListener>, TlsMode)>| {
            port.as_ref().map(|(sockets, _)| sockets.first().local_addr()).transpose()
        };
        Ok(Addresses { client: address(&self.client)?, secure: address(&self.secure)? })
    }

    /// Accepts the next connection on any port, and returns it with the port's TLS mode. Cancel safe.
    pub(crate) async fn accept(&self) -> io::Result<(TcpStream, SocketAddr, &TlsMode)> {
        match (&self.client, &self.secure) {
            (Some(port), None) | (None, Some(port)) => accept(port).await,
            (Some(client), Some(secure)) => tokio::select! {
                accepted = accept(client) => accepted,
                accepted = accept(secure) => accepted,
            },
            (None, None) => std::future::pending().await,
        }
    }
}

async fn accept(
    (sockets, tls_mode): &(Sockets<TcpListener>, TlsMode),
) -> io::Result<(TcpStream, SocketAddr, &TlsMode)> {
    let (socket, remote) = sockets.accept().await?;
    Ok((socket, remote, tls_mode))
}
