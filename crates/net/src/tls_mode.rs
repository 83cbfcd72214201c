//! Whether a port requires TLS, uses plaintext, or accepts both.
//!
//! Invariant: a TLS-only port never serves a plaintext connection.
use crate::{Stream, TlsServer};
use std::io;
use std::sync::Arc;
use tokio::net::TcpStream;

/// The first byte of every TLS connection: a handshake. No request of HTTP begins with it, and a frame that did would be longer than 350 MiB.
const TLS_HANDSHAKE: u8 = 22;

/// Whether a listener uses TLS.
#[derive(Clone, Debug)]
pub enum TlsMode {
    /// Plaintext only.
    Plain,
    /// TLS only.
    Tls(Arc<TlsServer>),
    /// The client chooses, which ZooKeeper calls port unification.
    Either(Arc<TlsServer>),
}

impl TlsMode {
    /// Sets up an accepted connection. If the client may choose, this waits for its first byte, without a timeout.
    pub async fn greet(&self, socket: TcpStream) -> io::Result<Stream> {
        let mut first = [0];
        match self {
            TlsMode::Plain => Ok(socket.into()),
            TlsMode::Either(_) if socket.peek(&mut first).await? == 0 || first != [TLS_HANDSHAKE] => {
                Ok(socket.into())
            }
            TlsMode::Tls(tls) | TlsMode::Either(tls) => tls.accept(socket).await.map(Stream::from),
        }
    }
}
