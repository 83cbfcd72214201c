//! One end of a TLS connection without its socket: what came from the other side goes in, what it is to get comes out.
//!
//! Invariants: nothing is held that was taken; what the other side makes us hold is bounded by [`UNREAD_BYTES_MAX`] and by what [`Session::seal`]
//! was given; after an error the session says nothing but why.
use bytes::{Buf, BufMut, BytesMut};
use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, EncryptError, UnbufferedStatus, WriteTraffic};
use rustls::{ClientConfig, ServerConfig};
use std::io::IoSlice;
use std::sync::Arc;

/// The longest record, of which each has some bytes around it.
const RECORD_BYTES: usize = 16 << 10;
/// More than the bytes around a record, in every version and cipher.
const RECORD_OVERHEAD: usize = 64;
/// What may lie here unread: the longest message of a handshake, and a read behind it.
const UNREAD_BYTES_MAX: usize = 160 << 10;

/// Why a session is over.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SessionError {
    #[error("{}", super::verify::describe(.0))]
    Tls(#[from] rustls::Error),
    #[error("the handshake has more than {UNREAD_BYTES_MAX} bytes")]
    TooLong,
    #[error("the connection exceeded the usage limit of its TLS key")]
    Exhausted,
}

/// Which end it is.
enum End {
    Server(UnbufferedServerConnection),
    Client(UnbufferedClientConnection),
}

/// What is to be done with the session once it is ready for it.
enum Task<'a> {
    /// Nothing: only what has arrived is of interest.
    Read,
    /// This goes to the other side.
    Seal(&'a [u8]),
    /// There will be nothing more.
    Close,
}

/// Where a session stands after a step.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    /// There may be more to do.
    More,
    /// The handshake needs something of the other side.
    Blocked,
    /// The handshake is done, and the task.
    Ready,
    /// The other side says that there will be nothing more.
    Ended,
    /// Neither side has anything more to say.
    Closed,
}

/// The session.
pub(crate) struct Session {
    end: End,
    /// What came from the socket and isn't opened.
    unread: BytesMut,
    /// What was opened and nobody had room for.
    opened: BytesMut,
    /// What the socket is to get.
    unsent: BytesMut,
    is_ready: bool,
    /// Whether the other side has said that there will be nothing more.
    is_closed: bool,
    /// Whether there may be something to open in what is unread.
    has_more: bool,
}

impl Session {
    /// The end that was connected to.
    pub(crate) fn server(config: Arc<ServerConfig>) -> Result<Session, rustls::Error> {
        UnbufferedServerConnection::new(config).map(|end| Session::new(End::Server(end)))
    }

    /// The end that connects.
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
            unsent: BytesMut::new(),
            is_ready: false,
            is_closed: false,
            has_more: false,
        }
    }

    /// Whether the handshake is done.
    pub(crate) fn is_ready(&self) -> bool {
        self.is_ready
    }

    /// Whether [`Session::open`] may have something to tell without another read of the socket.
    pub(crate) fn has_news(&self) -> bool {
        !self.opened.is_empty() || self.has_more || self.is_closed
    }

    /// The certificates that the other side has shown, its own first.
    pub(crate) fn certificates(&self) -> &[CertificateDer<'static>] {
        let shown = match &self.end {
            End::Server(end) => end.peer_certificates(),
            End::Client(end) => end.peer_certificates(),
        };
        shown.unwrap_or_default()
    }

    /// Where bytes of the socket go; [`Session::open`] is to be called after each read.
    pub(crate) fn unread(&mut self) -> &mut BytesMut {
        &mut self.unread
    }

    /// What the socket is to get.
    pub(crate) fn unsent(&mut self) -> &mut BytesMut {
        &mut self.unsent
    }

    /// Gives back memory that holds nothing.
    pub(crate) fn shrink(&mut self) {
        for buffer in [&mut self.unread, &mut self.opened, &mut self.unsent] {
            if buffer.is_empty() && buffer.capacity() > 0 {
                *buffer = BytesMut::new();
            }
        }
    }

    /// Goes on with the handshake as far as what has arrived allows.
    pub(crate) fn shake(&mut self) -> Result<(), SessionError> {
        self.run(&Task::Read, &mut BytesMut::new().limit(0)).map(drop)
    }

    /// Opens what has arrived into `room`; how many bytes that gave, and none if the other side has ended.
    pub(crate) fn open(&mut self, room: &mut impl BufMut) -> Result<Option<usize>, SessionError> {
        let before = room.remaining_mut();
        if !self.opened.is_empty() {
            let count = self.opened.len().min(before);
            room.put_slice(&self.opened.split_to(count));
            if count == before {
                return Ok(Some(count));
            }
        }
        let step = self.run(&Task::Read, room)?;
        let count = before - room.remaining_mut();
        Ok((count > 0 || step != Step::Closed).then_some(count))
    }

    /// Puts the beginning of `slices` on its way, at most about `max` bytes; how many those were.
    pub(crate) fn seal(&mut self, slices: &[IoSlice<'_>], max: usize) -> Result<usize, SessionError> {
        let mut count = 0;
        let mut joined = Vec::new();
        for slice in slices {
            if count >= max {
                break;
            }
            // Whole records are made where their bytes lie; small pieces share one.
            if joined.is_empty() && slice.len() >= RECORD_BYTES {
                let part = slice.get(..max - count).unwrap_or(slice);
                self.put(&Task::Seal(part))?;
                count += part.len();
                if part.len() < slice.len() {
                    break;
                }
                continue;
            }
            let room = (RECORD_BYTES - joined.len()).min(slice.len());
            joined.extend_from_slice(&slice[..room]);
            count += room;
            if joined.len() == RECORD_BYTES {
                self.put(&Task::Seal(&joined))?;
                joined.clear();
            }
            if room < slice.len() {
                break;
            }
        }
        if !joined.is_empty() {
            self.put(&Task::Seal(&joined))?;
        }
        Ok(count)
    }

    /// Tells the other side that there will be nothing more.
    pub(crate) fn close(&mut self) -> Result<(), SessionError> {
        if self.is_ready && !self.is_closed { self.put(&Task::Close) } else { Ok(()) }
    }

    /// Does something that needs a session that is ready, and keeps what arrived meanwhile.
    fn put(&mut self, task: &Task<'_>) -> Result<(), SessionError> {
        let mut opened = std::mem::take(&mut self.opened);
        let outcome = self.run(task, &mut opened);
        // What had no room is behind what had, and there is room for all.
        self.opened = opened;
        outcome.map(drop)
    }

    /// Takes steps until there is nothing more to do.
    fn run(&mut self, task: &Task<'_>, room: &mut impl BufMut) -> Result<Step, SessionError> {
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
                    // Nothing is opened before the handshake is done; what came together with its end is.
                    self.is_ready |= step == Step::Ready || !self.opened.is_empty();
                    self.has_more = step == Step::More;
                    if self.unread.len() > UNREAD_BYTES_MAX {
                        return Err(SessionError::TooLong);
                    }
                    return Ok(if self.is_closed { Step::Closed } else { step });
                }
                Err(error) => {
                    self.explain();
                    return Err(error);
                }
            }
        }
    }

    /// Puts on its way why the session is over.
    fn explain(&mut self) {
        let mut nobody = BytesMut::new();
        let mut work =
            Work { task: &Task::Read, room: &mut nobody, opened: &mut self.opened, unsent: &mut self.unsent };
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
    unsent: &'a mut BytesMut,
}

impl<R: BufMut> Work<'_, R> {
    /// Does what the session's state asks for; how much of the unread bytes is done with.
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
                    Err(EncodeError::InsufficientSize(size)) => Put::Needs(size.required_size),
                    // Nothing is encoded twice here.
                    Err(EncodeError::AlreadyEncoded) => Put::Done(0),
                    Ok(count) => Put::Done(count),
                })
                .map(|()| Step::More)
            }
            Ok(ConnectionState::TransmitTlsData(data)) => {
                // It lies in front of whatever is sealed next.
                data.done();
                Ok(Step::More)
            }
            Ok(ConnectionState::WriteTraffic(traffic)) => self.write(traffic).map(|()| Step::Ready),
            Ok(ConnectionState::PeerClosed) => Ok(Step::Ended),
            Ok(ConnectionState::Closed) => Ok(Step::Closed),
            // Data before the end of a handshake is switched off.
            Ok(_) => Ok(Step::Blocked),
            Err(error) => Err(error.into()),
        };
        (discard, step)
    }

    /// Hands on what was opened, and keeps what finds no room.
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
            match written {
                Ok(count) => Put::Done(count),
                Err(EncryptError::InsufficientSize(size)) => Put::Needs(size.required_size),
                Err(EncryptError::EncryptExhausted) => Put::Exhausted,
            }
        })
    }
}

/// What became of an attempt to write into some room.
enum Put {
    Done(usize),
    Needs(usize),
    Exhausted,
}

/// Lets `write` put bytes behind those of `buffer`, with more room if it says so.
fn put(
    buffer: &mut BytesMut,
    size: usize,
    mut write: impl FnMut(&mut [u8]) -> Put,
) -> Result<(), SessionError> {
    let start = buffer.len();
    let mut size = size;
    loop {
        buffer.resize(start + size, 0);
        match write(&mut buffer[start..]) {
            Put::Done(count) => {
                buffer.truncate(start + count);
                return Ok(());
            }
            Put::Needs(more) if more > size => size = more,
            Put::Needs(_) | Put::Exhausted => {
                buffer.truncate(start);
                return Err(SessionError::Exhausted);
            }
        }
    }
}
