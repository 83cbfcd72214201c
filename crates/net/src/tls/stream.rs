//! A socket with a TLS session, used like a plain one: wait for readiness, then read or write without blocking.
//!
//! Invariants: data that a write accepted is sent as soon as the socket is writable, regardless of which readiness a task waits
//! for ([`TlsStream::ready`]). An idle connection holds no buffers. A handshake takes no longer than its caller allows, and no
//! more memory than a session's input limit.
use super::session::{Session, SessionError};
use crate::stream::read_plain;
use base::Mutex;
use bytes::BufMut;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ServerConfig};
use std::io::{self, IoSlice};
use std::sync::Arc;
use tokio::io::{Interest, Ready};
use tokio::net::TcpStream;
use tokio::sync::Notify;

/// A TLS connection.
pub struct TlsStream {
    socket: TcpStream,
    session: Mutex<Session>,
    /// Notified when a write leaves unsent data, which the task that waits on the socket must send.
    left: Notify,
}

impl TlsStream {
    /// The maximum number of bytes that one write accepts.
    pub const WRITE_BYTES: usize = super::unsent::WRITE_BYTES;

    /// Performs the server side of the handshake, without a timeout.
    pub async fn accept(socket: TcpStream, config: Arc<ServerConfig>) -> io::Result<TlsStream> {
        TlsStream::handshake(socket, Session::server(config)).await
    }

    /// Performs the client side of the handshake with the server `name`, without a timeout.
    pub async fn connect(
        socket: TcpStream,
        config: Arc<ClientConfig>,
        name: ServerName<'static>,
    ) -> io::Result<TlsStream> {
        TlsStream::handshake(socket, Session::client(config, name)).await
    }

    async fn handshake(socket: TcpStream, session: Result<Session, rustls::Error>) -> io::Result<TlsStream> {
        let session = Mutex::new(session.map_err(io::Error::other)?);
        let stream = TlsStream { socket, session, left: Notify::new() };
        loop {
            let outcome = stream.session.lock().advance_handshake();
            // This also sends the alert after a failure.
            while !stream.send()? {
                stream.socket.writable().await?;
            }
            outcome.map_err(invalid)?;
            if stream.session.lock().is_ready() {
                return Ok(stream);
            }
            stream.socket.readable().await?;
            match stream.receive(&mut stream.session.lock()) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                _ => {}
            }
        }
    }

    /// The peer's certificate chain, leaf first; empty if it presented none.
    pub fn certificates(&self) -> Vec<CertificateDer<'static>> {
        self.session.lock().certificates().to_vec()
    }

    /// The subject of the peer's certificate in Java's RFC 2253 format: `CN=ann,OU=payments,O=Shop,C=DE`. `None` if it presented
    /// none.
    pub fn subject(&self) -> Option<String> {
        super::name::subject(self.session.lock().certificates().first()?)
    }

    /// The same session, driven by another runtime from now on.
    pub(crate) fn move_to(self, runtime: &tokio::runtime::Handle) -> io::Result<TlsStream> {
        Ok(TlsStream { socket: crate::move_socket(self.socket, runtime)?, ..self })
    }

    /// The underlying socket.
    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Waits until the connection may be readable or writable. Cancel safe.
    pub async fn ready(&self, interest: Interest) -> io::Result<Ready> {
        loop {
            let (has_buffered_input, is_sending) = {
                let mut session = self.session.lock();
                let state = (session.has_buffered_input(), !session.unsent().data().is_empty());
                session.shrink();
                state
            };
            if interest.is_readable() && has_buffered_input {
                return Ok(Ready::READABLE);
            }
            let awaited = if is_sending { interest | Interest::WRITABLE } else { interest };
            let ready = tokio::select! {
                ready = self.socket.ready(awaited) => ready?,
                () = self.left.notified(), if !is_sending => continue,
            };
            let is_sent = if ready.is_writable() { self.send()? } else { false };
            if (interest.is_readable() && ready.is_readable()) || (interest.is_writable() && is_sent) {
                return Ok(ready);
            }
        }
    }

    /// Reads the available data without blocking. Returns 0 at end of stream.
    ///
    /// # Errors
    /// `WouldBlock` if no data is available; otherwise the connection has failed.
    pub fn try_read_buf(&self, room: &mut impl BufMut) -> io::Result<usize> {
        let mut session = self.session.lock();
        loop {
            match session.open(room) {
                Ok(None) => return Ok(0),
                Ok(Some(0)) => {}
                Ok(Some(count)) => return Ok(count),
                Err(error) => {
                    // Send the alert, if possible.
                    let _explained = self.send_of(&mut session);
                    return Err(invalid(error));
                }
            }
            // Java clients close without `close_notify`. That is safe, because frames are length-prefixed.
            if self.receive(&mut session)? == 0 {
                return Ok(0);
            }
        }
    }

    /// Writes a prefix of the slices without blocking, and returns its length.
    ///
    /// # Errors
    /// `WouldBlock` if earlier data is still unsent; otherwise the connection has failed.
    pub fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let mut session = self.session.lock();
        if !self.send_of(&mut session)? {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let count = session.seal(slices).map_err(invalid)?;
        if !self.send_of(&mut session)? {
            self.left.notify_one();
        }
        Ok(count)
    }

    /// Sends the data of earlier writes without blocking. The next write then accepts [`TlsStream::WRITE_BYTES`].
    ///
    /// # Errors
    /// `WouldBlock` if some of it is still unsent; otherwise the connection has failed.
    pub fn try_flush(&self) -> io::Result<()> {
        if self.send()? { Ok(()) } else { Err(io::ErrorKind::WouldBlock.into()) }
    }

    /// Sends the remaining data and `close_notify`.
    pub async fn finish(&self) -> io::Result<()> {
        self.session.lock().close().map_err(invalid)?;
        while !self.send()? {
            self.socket.writable().await?;
        }
        Ok(())
    }

    fn receive(&self, session: &mut Session) -> io::Result<usize> {
        read_plain(&self.socket, &mut session.unread())
    }

    /// Sends as much as the socket accepts. Returns whether everything was sent.
    fn send(&self) -> io::Result<bool> {
        self.send_of(&mut self.session.lock())
    }

    fn send_of(&self, session: &mut Session) -> io::Result<bool> {
        let unsent = session.unsent();
        while !unsent.data().is_empty() {
            match self.socket.try_write(unsent.data()) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => unsent.advance(count),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }
}

impl std::fmt::Debug for TlsStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TlsStream").field("socket", &self.socket).finish_non_exhaustive()
    }
}

fn invalid(error: SessionError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
