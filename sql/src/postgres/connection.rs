//! The socket of a client, as messages.
//!
//! Invariants: the buffered input is bounded. Every method is cancel safe, so a cancelled statement leaves whole messages.
use super::messages::Failure;
use bytes::{Buf as _, BytesMut};
use futures::FutureExt as _;
use net::Stream;
use pgwire::messages::{DecodeContext, PgWireFrontendMessage};
use std::io;
use std::time::Duration;
use tokio::time::timeout;

/// The size of a message from a client: a statement, or all of its parameters.
const MESSAGE_BYTES_MAX: usize = 256 << 10;
/// The size of a read, and how much output is collected before it is sent.
const BUFFER_BYTES: usize = 32 << 10;
/// How long a client may leave output unread.
const WRITE_TIMEOUT: Duration = Duration::from_secs(300);

pub(super) struct Connection {
    pub(super) stream: Stream,
    pub(super) context: DecodeContext,
    pub(super) inbox: BytesMut,
    pub(super) outbox: BytesMut,
}

impl Connection {
    pub(super) fn new(stream: Stream) -> Connection {
        Connection {
            stream,
            context: DecodeContext::default(),
            inbox: BytesMut::new(),
            outbox: BytesMut::new(),
        }
    }

    /// The next message. The output is sent before it waits, so a pipeline of requests gets one write.
    pub(super) async fn receive(&mut self) -> Result<PgWireFrontendMessage, Failure> {
        loop {
            self.flush_if_full().await?;
            match PgWireFrontendMessage::decode(&mut self.inbox, &self.context) {
                Ok(Some(message)) => return Ok(message),
                Ok(None) if self.inbox.len() <= MESSAGE_BYTES_MAX => {}
                Ok(None) => {
                    return Err(Failure::fatal(
                        "54000",
                        &format!("a message exceeds {MESSAGE_BYTES_MAX} bytes"),
                    ));
                }
                Err(error) => return Err(Failure::fatal("08P01", &format!("invalid message: {error}"))),
            }
            self.flush().await?;
            self.read().await?;
        }
    }

    async fn read(&mut self) -> Result<(), Failure> {
        // Decoded messages share the buffer, so it is replaced only when it is nearly used up.
        if self.inbox.capacity() - self.inbox.len() < BUFFER_BYTES / 8 {
            self.inbox.reserve(BUFFER_BYTES);
        }
        match self.stream.read_buf(&mut self.inbox).await? {
            0 => Err(Failure::disconnected()),
            _ => Ok(()),
        }
    }

    /// Waits for a future, unless the client disconnects first.
    pub(super) async fn wait<T>(&mut self, future: impl Future<Output = T>) -> Result<T, Failure> {
        let mut future = std::pin::pin!(future);
        if let Some(done) = future.as_mut().now_or_never() {
            return Ok(done);
        }
        self.flush().await?;
        loop {
            let has_room = self.inbox.len() <= MESSAGE_BYTES_MAX;
            tokio::select! {
                done = &mut future => return Ok(done),
                read = self.read(), if has_room => read?,
            }
        }
    }

    pub(super) async fn flush_if_full(&mut self) -> io::Result<()> {
        if self.outbox.len() < BUFFER_BYTES { Ok(()) } else { self.flush().await }
    }

    pub(super) async fn flush(&mut self) -> io::Result<()> {
        loop {
            let sent = match (self.outbox.is_empty(), self.stream.tls()) {
                (false, _) => self.stream.try_write(&self.outbox).map(|count| self.outbox.advance(count)),
                (true, tls) => match tls.map_or(Ok(()), net::TlsStream::try_flush) {
                    Ok(()) => break,
                    unsent => unsent,
                },
            };
            match sent {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    timeout(WRITE_TIMEOUT, self.stream.writable()).await??
                }
                sent => sent?,
            }
        }
        Ok(())
    }

    /// Sends the last message, if the client is still there.
    pub(super) async fn close(mut self, failure: Failure) {
        if !failure.response.is_empty() {
            self.outbox.extend_from_slice(&failure.response);
            let _gone = timeout(Duration::from_secs(5), self.flush()).await;
        }
    }
}
