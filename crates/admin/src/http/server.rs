//! Accepts connections within the limits and passes their requests to a handler.
use super::charge::Responses;
use super::connections::{Connections, Limits};
use super::response::Response;
use super::transport;
use base::MemoryBudget;
use futures_util::future::BoxFuture;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use net::{Sockets, TlsMode, TlsOptions, TlsServer, TlsStream};
use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket, TcpStream};

/// How long the head of a request may be.
const HEAD_BYTES_MAX: usize = 16 << 10;
/// The backoff after `accept` fails.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The TLS settings of the port.
#[derive(Clone, Debug)]
pub struct Https {
    /// The keys of `ssl.quorum.*`, and `admin.needClientAuth`.
    pub options: TlsOptions,
    /// `admin.forceHttps`: whether plaintext requests are rejected.
    pub is_forced: bool,
}

/// The connection on which a request arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnectionInfo {
    pub(crate) remote: SocketAddr,
    pub(crate) local: IpAddr,
    pub(crate) is_encrypted: bool,
}

/// A request extension: the subject of the verified client certificate.
#[derive(Clone)]
pub(crate) struct ClientCertificate(pub(crate) String);

/// Produces the response to a request.
type Handler = Arc<dyn Fn(ConnectionInfo, Request<Incoming>) -> BoxFuture<'static, Response> + Send + Sync>;

/// A bound port.
#[derive(Debug)]
pub(crate) struct Listener {
    sockets: Sockets<TcpListener>,
    tls_mode: TlsMode,
    limits: Limits,
}

impl Listener {
    /// Binds `port` on `host`, or on all addresses without one.
    pub(crate) async fn bind(
        host: Option<&str>,
        port: u16,
        https: Option<&Https>,
        limits: Limits,
    ) -> io::Result<Listener> {
        let open = |address: SocketAddr| {
            let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
            socket.set_reuseaddr(true)?;
            socket.bind(address)?;
            socket.listen(limits.total as u32 / 2)
        };
        let tls_mode = match https {
            None => TlsMode::Plain,
            Some(https) => {
                let tls = Arc::new(TlsServer::open(&https.options).map_err(io::Error::other)?);
                if https.is_forced { TlsMode::Tls(tls) } else { TlsMode::Either(tls) }
            }
        };
        Ok(Listener {
            sockets: Sockets::open(host, port, open, TcpListener::local_addr).await?,
            tls_mode,
            limits,
        })
    }

    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        self.sockets.first().local_addr()
    }

    /// Serves until the future is dropped, which closes all connections.
    pub(crate) async fn serve(self, idle_timeout: Duration, memory: MemoryBudget, handler: Handler) {
        let mut connections = Connections::new(self.limits);
        loop {
            let (socket, remote) = match self.sockets.accept().await {
                Ok((socket, remote)) => (socket, SocketAddr::new(remote.ip().to_canonical(), remote.port())),
                Err(error) => {
                    tracing::warn!(%error, "cannot accept an HTTP connection; retrying");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            if !connections.make_room(remote.ip()).await {
                tracing::debug!(%remote, limit = self.limits.per_address, "too many HTTP connections from this address");
                continue;
            }
            let (tls_mode, handler, memory) = (self.tls_mode.clone(), handler.clone(), memory.clone());
            connections.spawn(remote.ip(), async move {
                let (responses, mut closed) = Responses::new(memory);
                tokio::select! {
                    biased;
                    Some(reason) = closed.recv() => tracing::warn!(%remote, "closing an HTTP connection: {reason}"),
                    served = serve_connection(socket, remote, tls_mode, idle_timeout, &responses, handler) => {
                        if let Err(error) = served {
                            tracing::debug!(%remote, %error, "HTTP connection closed");
                        }
                    }
                }
            });
        }
    }
}

async fn serve_connection(
    socket: TcpStream,
    remote: SocketAddr,
    tls_mode: TlsMode,
    idle_timeout: Duration,
    responses: &Responses,
    handler: Handler,
) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let local = socket.local_addr()?.ip().to_canonical();
    let stream = tokio::time::timeout(idle_timeout, tls_mode.greet(socket)).await??;
    let connection = ConnectionInfo { remote, local, is_encrypted: stream.tls().is_some() };
    let certified = stream.tls().and_then(TlsStream::subject).map(ClientCertificate);
    let service = service_fn(|mut request: Request<Incoming>| {
        if let Some(certified) = &certified {
            request.extensions_mut().insert(certified.clone());
        }
        let response = handler(connection, request);
        async move { Ok::<_, Infallible>(responses.count(response.await).await) }
    });
    let (theirs, ours) = tokio::io::duplex(transport::PIECE_BYTES);
    let http = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(idle_timeout)
        .max_buf_size(HEAD_BYTES_MAX)
        .half_close(true)
        .serve_connection(TokioIo::new(theirs), service);
    // The transport task ends only when the HTTP side is dropped, so drop that as soon as it is done.
    let serving = async move {
        if let Err(error) = http.await {
            tracing::debug!(%remote, %error, "HTTP request failed");
        }
        Ok(())
    };
    tokio::try_join!(transport::carry(stream, ours, idle_timeout, || responses.note_progress()), serving)
        .map(|_| ())
}
