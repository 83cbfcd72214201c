//! One end of a TLS connection, without I/O: it consumes the bytes from the peer and produces the bytes to send.
//!
//! Invariants: consumed data is not retained. The memory that the peer can make it hold is bounded by [`UNREAD_BYTES_MAX`] and
//! [`WRITE_BYTES`]. After an error the session sends only an alert.
use super::unsent::{Unsent, WRITE_BYTES};
use bytes::{Buf, BufMut, BytesMut};
use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, EncryptError, UnbufferedStatus, WriteTraffic};
use rustls::{ClientConfig, ServerConfig};
use std::io::IoSlice;
use std::sync::Arc;

/// The maximum payload of a TLS record.
const RECORD_BYTES: usize = 16 << 10;
/// An upper bound on the overhead of a record, for every version and cipher.
const RECORD_OVERHEAD: usize = 64;
/// The read size: several records.
const READ_BYTES: usize = 64 << 10;
/// The limit on buffered input: the largest handshake message plus one read.
const UNREAD_BYTES_MAX: usize = 160 << 10;

/// Why a session failed.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum SessionError {
    #[error("{}", super::verify::describe(.0))]
    Tls(#[from] rustls::Error),
    #[error("the handshake has more than {UNREAD_BYTES_MAX} bytes")]
    TooLong,
    #[error("the connection exceeded the usage limit of its TLS key")]
    Exhausted,
}

/// The client or server side.
enum End {
    Server(UnbufferedServerConnection),
    Client(UnbufferedClientConnection),
}

/// The operation to perform once the session is ready for it.
enum Task<'a> {
    /// Only process the received data.
    Read,
    /// Encrypt this data for the peer.
    Seal(&'a [u8]),
    /// Send `close_notify`.
    Close,
}

/// The state of a session after a step.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    /// There may be more to do.
    More,
    /// The handshake needs data from the peer.
    Blocked,
    /// The handshake and the task are complete.
    Ready,
    /// The peer has sent `close_notify`.
    Ended,
    /// Both sides have closed.
    Closed,
}

pub(crate) struct Session {
    end: End,
    /// Received data that is not decrypted yet.
    unread: BytesMut,
    /// Decrypted data that did not fit into the caller's buffer.
    opened: BytesMut,
    /// Encrypted data to write to the socket.
    unsent: Unsent,
    is_ready: bool,
    /// Whether the peer has sent `close_notify`.
    is_closed: bool,
    /// Whether `unread` may contain a complete record.
    has_more: bool,
    /// Why the session has failed. rustls would process an invalid record again, and send a second alert.
    failure: Option<Box<SessionError>>,
}

impl Session {
    /// The server side of a session.
    pub(crate) fn server(config: Arc<ServerConfig>) -> Result<Session, rustls::Error> {
        UnbufferedServerConnection::new(config).map(|end| Session::new(End::Server(end)))
    }

    /// The client side of a session.
    pub(crate) fn client(
        config: Arc<ClientConfig>,
        name: ServerName<'static>,
    ) -> Result<Session, rustls::Error> {
        UnbufferedClientConnection::new(config, name).map(|end| Session::new(End::Client(end)))
    }

    fn new(end: End) -> Session {
        Session {
            end,
            unread: BytesMut::new(),
            opened: BytesMut::new(),
            unsent: Unsent::default(),
            is_ready: false,
            is_closed: false,
            has_more: false,
            failure: None,
        }
    }

    /// Whether the handshake is done.
    pub(crate) fn is_ready(&self) -> bool {
        self.is_ready
    }

    /// Whether [`Session::open`] may have a result without another read from the socket.
    pub(crate) fn has_buffered_input(&self) -> bool {
        !self.opened.is_empty() || self.has_more || self.is_closed
    }

    /// The peer's certificate chain, leaf first.
    pub(crate) fn certificates(&self) -> &[CertificateDer<'static>] {
        let shown = match &self.end {
            End::Server(end) => end.peer_certificates(),
            End::Client(end) => end.peer_certificates(),
        };
        shown.unwrap_or_default()
    }

    /// The buffer for data from the socket. Call [`Session::open`] after each read.
    pub(crate) fn unread(&mut self) -> impl BufMut {
        if self.unread.capacity() == 0 {
            // The incomplete record that most reads leave behind must not make the buffer grow.
            self.unread.reserve(READ_BYTES + RECORD_BYTES + RECORD_OVERHEAD);
        }
        self.unread.reserve(READ_BYTES);
        (&mut self.unread).limit(READ_BYTES)
    }

    /// The data to write to the socket.
    pub(super) fn unsent(&mut self) -> &mut Unsent {
        &mut self.unsent
    }

    /// Frees empty input buffers.
    pub(crate) fn shrink(&mut self) {
        for buffer in [&mut self.unread, &mut self.opened] {
            if buffer.is_empty() && buffer.capacity() > 0 {
                *buffer = BytesMut::new();
            }
        }
    }

    /// Advances the handshake as far as the received data allows.
    pub(crate) fn advance_handshake(&mut self) -> Result<(), SessionError> {
        self.run(&Task::Read, &mut BytesMut::new().limit(0)).map(drop)
    }

    /// Decrypts the received data into `room`. Returns the number of bytes, or `None` if the peer has closed.
    pub(crate) fn open(&mut self, room: &mut impl BufMut) -> Result<Option<usize>, SessionError> {
        let before = room.remaining_mut();
        if !self.opened.is_empty() {
            let count = self.opened.len().min(before);
            room.put_slice(&self.opened[..count]);
            self.opened.advance(count);
            if count == before {
                return Ok(Some(count));
            }
        }
        let step = self.run(&Task::Read, room)?;
        let count = before - room.remaining_mut();
        Ok((count > 0 || step != Step::Closed).then_some(count))
    }

    /// Encrypts up to [`WRITE_BYTES`] of `slices`, and returns that length. All records but the last are full.
    pub(crate) fn seal(&mut self, slices: &[IoSlice<'_>]) -> Result<usize, SessionError> {
        let count = slices.iter().map(|slice| slice.len()).sum::<usize>().min(WRITE_BYTES);
        // Only a record that spans slices is copied before it is encrypted.
        let (mut left, mut joined) = (count, Vec::new());
        for slice in slices {
            let mut rest = &slice[..slice.len().min(left)];
            left -= rest.len();
            if !joined.is_empty() {
                let (head, tail) = rest.split_at(rest.len().min(RECORD_BYTES - joined.len()));
                joined.extend_from_slice(head);
                rest = tail;
                if joined.len() == RECORD_BYTES || left == 0 {
                    self.put(&Task::Seal(&joined))?;
                    joined.clear();
                }
            }
            let (records, tail) =
                rest.split_at(rest.len() - if left == 0 { 0 } else { rest.len() % RECORD_BYTES });
            if !records.is_empty() {
                self.put(&Task::Seal(records))?;
            }
            if !tail.is_empty() {
                joined.reserve(RECORD_BYTES.min(tail.len() + left));
                joined.extend_from_slice(tail);
            }
        }
        Ok(count)
    }

    /// Queues a `close_notify` alert.
    pub(crate) fn close(&mut self) -> Result<(), SessionError> {
        if self.is_ready && !self.is_closed { self.put(&Task::Close) } else { Ok(()) }
    }

    /// Performs a task that needs a completed handshake, and buffers any data that is decrypted meanwhile.
    fn put(&mut self, task: &Task<'_>) -> Result<(), SessionError> {
        let mut opened = std::mem::take(&mut self.opened);
        let outcome = self.run(task, &mut opened);
        // `opened` served as the output buffer. It grows as needed, so nothing overflowed and the order is preserved.
        self.opened = opened;
        outcome.map(drop)
    }

    /// Runs steps until there is nothing more to do.
    fn run(&mut self, task: &Task<'_>, room: &mut impl BufMut) -> Result<Step, SessionError> {
        if let Some(failure) = self.failure.as_deref() {
            return Err(failure.clone());
        }
        loop {
            let mut work = Work { task, room, opened: &mut self.opened, unsent: &mut self.unsent };
            let (discard, step) = match &mut self.end {
                End::Server(end) => work.step(end.process_tls_records(&mut self.unread)),
                End::Client(end) => work.step(end.process_tls_records(&mut self.unread)),
            };
            self.unread.advance(discard);
            match step {
                Ok(Step::More) if self.opened.is_empty() || !matches!(task, Task::Read) => {}
                Ok(Step::Ended) => self.is_closed = true,
                Ok(step) => {
                    // Decrypted data implies that the handshake is complete: it can arrive along with the last handshake message.
                    self.is_ready |= step == Step::Ready || !self.opened.is_empty();
                    self.has_more = step == Step::More;
                    if self.unread.len() > UNREAD_BYTES_MAX {
                        return Err(SessionError::TooLong);
                    }
                    return Ok(if self.is_closed { Step::Closed } else { step });
                }
                Err(error) => {
                    self.explain();
                    self.failure = Some(Box::new(error.clone()));
                    return Err(error);
                }
            }
        }
    }

    /// Queues the alert that reports the failure to the peer.
    fn explain(&mut self) {
        let mut discarded = BytesMut::new();
        let mut work = Work {
            task: &Task::Read,
            room: &mut discarded,
            opened: &mut self.opened,
            unsent: &mut self.unsent,
        };
        let (discard, _) = match &mut self.end {
            End::Server(end) => work.step(end.process_tls_records(&mut self.unread)),
            End::Client(end) => work.step(end.process_tls_records(&mut self.unread)),
        };
        self.unread.advance(discard);
    }
}

/// What a step reads from and writes to.
struct Work<'a, R> {
    task: &'a Task<'a>,
    room: &'a mut R,
    opened: &'a mut BytesMut,
    unsent: &'a mut Unsent,
}

impl<R: BufMut> Work<'_, R> {
    /// Performs the action that the session's state requires. Returns the number of input bytes consumed.
    fn step<D>(&mut self, status: UnbufferedStatus<'_, '_, D>) -> (usize, Result<Step, SessionError>) {
        let UnbufferedStatus { mut discard, state } = status;
        let step = match state {
            Ok(ConnectionState::ReadTraffic(mut traffic)) => {
                while let Some(record) = traffic.next_record() {
                    match record {
                        Ok(record) => {
                            discard += record.discard;
                            self.take(record.payload);
                        }
                        Err(error) => return (discard, Err(error.into())),
                    }
                }
                Ok(Step::More)
            }
            Ok(ConnectionState::EncodeTlsData(mut data)) => {
                put(self.unsent, RECORD_BYTES + RECORD_OVERHEAD, |room| match data.encode(room) {
                    Err(EncodeError::InsufficientSize(size)) => Err(PutError::Needs(size.required_size)),
                    // Nothing is encoded twice here.
                    Err(EncodeError::AlreadyEncoded) => Ok(0),
                    Ok(count) => Ok(count),
                })
                .map(|()| Step::More)
            }
            Ok(ConnectionState::TransmitTlsData(data)) => {
                // The data is already in the send buffer, ahead of the next record.
                data.done();
                Ok(Step::More)
            }
            Ok(ConnectionState::WriteTraffic(traffic)) => self.write(traffic).map(|()| Step::Ready),
            Ok(ConnectionState::PeerClosed) => Ok(Step::Ended),
            Ok(ConnectionState::Closed) => Ok(Step::Closed),
            // Early data is disabled.
            Ok(_) => Ok(Step::Blocked),
            Err(error) => Err(error.into()),
        };
        (discard, step)
    }

    /// Passes decrypted data to the caller, and buffers what does not fit.
    fn take(&mut self, payload: &[u8]) {
        let fits = if self.opened.is_empty() { payload.len().min(self.room.remaining_mut()) } else { 0 };
        self.room.put_slice(&payload[..fits]);
        self.opened.extend_from_slice(&payload[fits..]);
    }

    fn write<D>(&mut self, mut traffic: WriteTraffic<'_, D>) -> Result<(), SessionError> {
        let (size, data) = match self.task {
            Task::Read => return Ok(()),
            Task::Seal(data) => (data.len() + (data.len() / RECORD_BYTES + 1) * RECORD_OVERHEAD, Some(*data)),
            Task::Close => (RECORD_OVERHEAD, None),
        };
        put(self.unsent, size, |room| {
            let written = match data {
                Some(data) => traffic.encrypt(data, room),
                None => traffic.queue_close_notify(room),
            };
            written.map_err(|error| match error {
                EncryptError::InsufficientSize(size) => PutError::Needs(size.required_size),
                EncryptError::EncryptExhausted => PutError::Exhausted,
            })
        })
    }
}

/// Why rustls wrote nothing into a buffer.
enum PutError {
    Needs(usize),
    Exhausted,
}

/// Lets `write` append to `unsent`, and retries with more space if it requires that.
fn put(
    unsent: &mut Unsent,
    mut size: usize,
    mut write: impl FnMut(&mut [u8]) -> Result<usize, PutError>,
) -> Result<(), SessionError> {
    loop {
        match unsent.append(size, &mut write) {
            Ok(()) => return Ok(()),
            Err(PutError::Needs(more)) if more > size => size = more,
            Err(PutError::Needs(_) | PutError::Exhausted) => return Err(SessionError::Exhausted),
        }
    }
}
