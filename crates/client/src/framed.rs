//! One connection that carries frames, as both protocols have them: four bytes of length, then the rest.
//!
//! Invariant: sending and receiving are cancellation safe. The next call resumes any partial transfer.
use crate::{Access, Error};
use bytes::{Buf as _, Bytes, BytesMut};
use futures_util::future::select_ok;
use kafka_wire::Frames;
use net::{Address, RESPONSE_BYTES_MAX, Stream};
use std::io;
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// How long a host may take to accept a connection, so that there is time left for the next one.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A frame of up to this size gets its memory at once.
const UPFRONT_BYTES: usize = 1 << 20;

/// A connection.
#[derive(Debug)]
pub(crate) struct Framed {
    pub(crate) to: Address,
    stream: Stream,
    frames: Frames,
    unsent: BytesMut,
}

impl Framed {
    pub(crate) async fn open<L>(to: &Address, access: &Access<L>) -> Result<Framed, Error> {
        let stream = connect(to, access).await?;
        let frames = Frames::new(RESPONSE_BYTES_MAX, UPFRONT_BYTES);
        Ok(Framed { to: to.clone(), stream, frames, unsent: BytesMut::new() })
    }

    /// The send buffer, which is written while waiting for a response.
    pub(crate) fn outbox(&mut self) -> &mut BytesMut {
        &mut self.unsent
    }

    /// The next frame. `time_limit` is how long the server may be unresponsive.
    pub(crate) async fn receive(&mut self, time_limit: Duration) -> Result<Bytes, Error> {
        loop {
            let frame = self.frames.next_frame().map_err(|_| {
                Error::incompatible(
                    &self.to,
                    "the response is not in the expected protocol; check the port and whether it uses TLS",
                )
            })?;
            if let Some(frame) = frame {
                return Ok(frame);
            }
            self.ready(time_limit).await?;
            match self.frames.fill(|room| self.stream.try_read_buf(room)) {
                Ok(0) => return Err(self.lost("closed by the server")),
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(self.lost(error)),
                _ => {}
            }
        }
    }

    /// Everything that the server sends until it closes the connection, up to about `bytes_max`.
    pub(crate) async fn receive_all(
        mut self,
        bytes_max: usize,
        time_limit: Duration,
    ) -> Result<Vec<u8>, Error> {
        let mut output = Vec::new();
        while output.len() < bytes_max {
            self.ready(time_limit).await?;
            match self.stream.try_read_buf(&mut output) {
                Ok(0) => break,
                Err(error) if error.kind() == io::ErrorKind::ConnectionReset && !output.is_empty() => break,
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(self.lost(error)),
                _ => {}
            }
        }
        Ok(output)
    }

    /// Sends as much as possible, until the socket may be readable.
    async fn ready(&mut self, time_limit: Duration) -> Result<(), Error> {
        loop {
            let is_sending = !self.unsent.is_empty();
            let interest =
                if is_sending { Interest::READABLE | Interest::WRITABLE } else { Interest::READABLE };
            let ready = timeout(time_limit, self.stream.ready(interest)).await;
            let ready = ready.map_err(|_| self.lost(format!("no response within {time_limit:?}")))?;
            let ready = ready.map_err(|error| self.lost(error))?;
            if is_sending {
                match self.stream.try_write(&self.unsent) {
                    Ok(count) => self.unsent.advance(count),
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                    Err(error) => return Err(self.lost(error)),
                }
            }
            if ready.is_readable() {
                return Ok(());
            }
        }
    }

    pub(crate) fn lost(&self, reason: impl ToString) -> Error {
        Error::Lost { to: self.to.clone(), reason: reason.to_string() }
    }
}

/// Opens a TCP connection and completes the TLS handshake.
pub(crate) async fn connect<L>(to: &Address, access: &Access<L>) -> Result<Stream, Error> {
    let dialled = timeout(access.timeout.min(CONNECT_TIMEOUT), dial(to)).await;
    let socket = dialled.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).map_err(|error| {
        let reason = match error.kind() {
            io::ErrorKind::ConnectionRefused => "connection refused".to_owned(),
            _ => error.to_string(),
        };
        Error::Unreachable { to: to.clone(), reason }
    })?;
    let stream = match &access.tls {
        None => Stream::from(socket),
        Some(tls) => Stream::from(tls.connect(socket, &to.host).await.map_err(|error| {
            let reason = format!("the TLS handshake failed: {error}");
            match error.kind() {
                io::ErrorKind::InvalidData => Error::incompatible(to, reason),
                _ => Error::Unreachable { to: to.clone(), reason },
            }
        })?),
    };
    Ok(stream)
}

/// Connects to all addresses of the host concurrently, so that an unresponsive one does not delay a working one.
async fn dial(to: &Address) -> io::Result<TcpStream> {
    let addresses = tokio::net::lookup_host((to.host.as_str(), to.port)).await?;
    let attempts: Vec<_> = addresses.map(|address| Box::pin(TcpStream::connect(address))).collect();
    if attempts.is_empty() {
        return Err(io::Error::new(io::ErrorKind::NotFound, "the host name does not resolve"));
    }
    let (socket, _) = select_ok(attempts).await?;
    socket.set_nodelay(true)?;
    Ok(socket)
}
