//! A socket with a TLS session, which is used like a plain one: wait until it is ready, then read or write what goes at once.
//!
//! Invariants: what a write took is on its way as soon as the socket takes it, whoever waits for whatever ([`TlsStream::ready`]); a connection
//! that waits holds no buffers; a handshake takes no longer than its caller allows and no more memory than a session holds unread.
use super::session::{Session, SessionError};
use base::Mutex;
use bytes::{Buf as _, BufMut};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ServerConfig};
use std::io::{self, IoSlice};
use std::sync::Arc;
use tokio::io::{Interest, Ready};
use tokio::net::TcpStream;
use tokio::sync::Notify;

/// How much is asked of the socket at once: several records.
const READ_BYTES: usize = 64 << 10;
/// How much a write takes at most, and what may lie here unsent beside the answers of a handshake.
const WRITE_BYTES: usize = 128 << 10;

/// The socket.
pub struct TlsStream {
    socket: TcpStream,
    session: Mutex<Session>,
    /// Notified when a write has left something unsent, which whoever waits for the socket has to send.
    left: Notify,
}

impl TlsStream {
    /// Answers the handshake of who has connected. Can take for ever.
    ///
    /// # Errors
    /// The other side doesn't speak TLS, wants what isn't allowed, proves nothing where it has to, or has gone.
    pub async fn accept(socket: TcpStream, config: Arc<ServerConfig>) -> io::Result<TlsStream> {
        TlsStream::shake_hands(socket, Session::server(config)).await
    }

    /// Begins the handshake with the server of this name. Can take for ever.
    ///
    /// # Errors
    /// The server isn't who it is to be, wants what isn't allowed, or has gone.
    pub async fn connect(
        socket: TcpStream,
        config: Arc<ClientConfig>,
        name: ServerName<'static>,
    ) -> io::Result<TlsStream> {
        TlsStream::shake_hands(socket, Session::client(config, name)).await
    }

    async fn shake_hands(
        socket: TcpStream,
        session: Result<Session, rustls::Error>,
    ) -> io::Result<TlsStream> {
        let session = Mutex::new(session.map_err(io::Error::other)?);
        let stream = TlsStream { socket, session, left: Notify::new() };
        loop {
            let outcome = stream.session.lock().shake();
            // What it says to a failure, too.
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

    /// The certificates that the other side has shown, its own first; none if it has none.
    pub fn certificates(&self) -> Vec<CertificateDer<'static>> {
        self.session.lock().certificates().to_vec()
    }

    /// The subject of the other side's certificate, as Java writes it by RFC 2253: `CN=ann,OU=payments,O=Shop,C=DE`. None if it has shown none.
    pub fn subject(&self) -> Option<String> {
        super::name::subject(self.session.lock().certificates().first()?)
    }

    /// The same session, driven by another runtime from now on.
    pub(crate) fn move_to(self, runtime: &tokio::runtime::Handle) -> io::Result<TlsStream> {
        Ok(TlsStream { socket: crate::move_socket(self.socket, runtime)?, ..self })
    }

    /// The socket below.
    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Waits until there may be something to read, or a write may take something. Can be dropped halfway.
    ///
    /// # Errors
    /// The connection has failed.
    pub async fn ready(&self, interest: Interest) -> io::Result<Ready> {
        loop {
            let (has_news, is_sending) = {
                let mut session = self.session.lock();
                let state = (session.has_news(), !session.unsent().is_empty());
                session.shrink();
                state
            };
            if interest.is_readable() && has_news {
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

    /// Takes what has arrived; 0 is the end.
    ///
    /// # Errors
    /// `WouldBlock` if nothing has; else the connection has failed.
    pub fn try_read_buf(&self, room: &mut impl BufMut) -> io::Result<usize> {
        let mut session = self.session.lock();
        loop {
            match session.open(room) {
                Ok(None) => return Ok(0),
                Ok(Some(0)) => {}
                Ok(Some(count)) => return Ok(count),
                Err(error) => {
                    // The other side learns why, if it can.
                    let _explained = self.send_of(&mut session);
                    return Err(invalid(error));
                }
            }
            // Java's clients end without a word, and lose nothing by it: frames tell their lengths.
            if self.receive(&mut session)? == 0 {
                return Ok(0);
            }
        }
    }

    /// Puts the beginning of these bytes on its way; how many.
    ///
    /// # Errors
    /// `WouldBlock` if earlier ones have not gone; else the connection has failed.
    pub fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let mut session = self.session.lock();
        if !self.send_of(&mut session)? {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let count = session.seal(slices, WRITE_BYTES).map_err(invalid)?;
        if !self.send_of(&mut session)? {
            self.left.notify_one();
        }
        Ok(count)
    }

    /// Sends what is left and says that there will be nothing more.
    ///
    /// # Errors
    /// The connection has failed.
    pub async fn finish(&self) -> io::Result<()> {
        self.session.lock().close().map_err(invalid)?;
        while !self.send()? {
            self.socket.writable().await?;
        }
        Ok(())
    }

    fn receive(&self, session: &mut Session) -> io::Result<usize> {
        let unread = session.unread();
        unread.reserve(READ_BYTES);
        self.socket.try_read_buf(unread)
    }

    /// Sends what the socket takes at once; whether that was all.
    fn send(&self) -> io::Result<bool> {
        self.send_of(&mut self.session.lock())
    }

    fn send_of(&self, session: &mut Session) -> io::Result<bool> {
        let unsent = session.unsent();
        while !unsent.is_empty() {
            match self.socket.try_write(unsent) {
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
