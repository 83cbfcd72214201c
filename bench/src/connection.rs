//! Frames of both protocols: four bytes of length, then the rest.
//!
//! The benchmark does not use the `client` crate, because its clients share the cores with the servers and must not be the
//! bottleneck. They send pre-encoded requests from one thread, and parse responses in place.
use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::ops::Range;
use std::time::Duration;

/// The minimum read size.
const READ_BYTES: usize = 256 << 10;
const PREFIX_BYTES: usize = 4;
/// More than the largest fetch response, which by default is 50 MiB plus one batch.
const RESPONSE_BYTES_MAX: usize = 128 << 20;

/// A non-blocking connection for load generation.
pub(crate) struct Connection {
    stream: TcpStream,
    inbox: Vec<u8>,
    /// The range of the inbox that was received and not consumed yet.
    filled: Range<usize>,
    /// Whether the last write found the socket full.
    pub(crate) full: bool,
}

impl Connection {
    pub(crate) fn new(stream: TcpStream) -> Result<Connection> {
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        Ok(Connection { stream, inbox: vec![0; READ_BYTES], filled: 0..0, full: false })
    }

    /// Writes as much of `bytes` as the socket accepts, and returns that length.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        let mut written = 0;
        while written < bytes.len() {
            match self.stream.write(&bytes[written..]) {
                Ok(count) => written += count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error.into()),
            }
        }
        self.full = written < bytes.len();
        Ok(written)
    }

    /// Performs one read.
    pub(crate) fn fill(&mut self) -> Result<()> {
        self.make_room()?;
        match self.stream.read(&mut self.inbox[self.filled.end..]) {
            Ok(0) => bail!("the server closed a connection"),
            Ok(count) => self.filled.end += count,
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Makes room in the inbox for the rest of a partial response, or for part of the next one.
    fn make_room(&mut self) -> Result<()> {
        if self.filled.is_empty() {
            self.filled = 0..0;
        }
        let whole = self.announced()?.unwrap_or(PREFIX_BYTES).max(READ_BYTES);
        if self.inbox.len() - self.filled.start < whole {
            self.inbox.copy_within(self.filled.clone(), 0);
            self.filled = 0..self.filled.len();
            if self.inbox.len() < whole {
                self.inbox.resize(whole + READ_BYTES, 0);
            }
        }
        Ok(())
    }

    /// The size of the next response including its length prefix, once the prefix has arrived.
    fn announced(&self) -> Result<Option<usize>> {
        let Some(prefix) = self.inbox[self.filled.clone()].first_chunk::<PREFIX_BYTES>() else {
            return Ok(None);
        };
        Ok(Some(PREFIX_BYTES + frame_size(*prefix)?))
    }

    /// The range of the next complete response, without its length prefix.
    pub(crate) fn next_response(&mut self) -> Result<Option<Range<usize>>> {
        let Some(whole) = self.announced()?.filter(|whole| *whole <= self.filled.len()) else {
            return Ok(None);
        };
        let response = self.filled.start + PREFIX_BYTES..self.filled.start + whole;
        self.filled.start = response.end;
        Ok(Some(response))
    }

    /// The bytes of a response, which are valid until the next [`Connection::fill`].
    pub(crate) fn response(&self, at: Range<usize>) -> &[u8] {
        &self.inbox[at]
    }
}

/// Waits at most `timeout` until a connection can be read, or written after it was full. Returns the events of each.
pub(crate) fn wait<'a>(
    connections: impl Iterator<Item = &'a Connection>,
    timeout: Duration,
) -> Result<Vec<PollFlags>> {
    let interest = |it: &'a Connection| {
        PollFd::new(&it.stream, if it.full { PollFlags::IN | PollFlags::OUT } else { PollFlags::IN })
    };
    let mut waiting: Vec<PollFd<'_>> = connections.map(interest).collect();
    match poll(&mut waiting, Some(&Timespec::try_from(timeout)?)) {
        Ok(_) | Err(Errno::INTR) => Ok(waiting.iter().map(PollFd::revents).collect()),
        Err(error) => Err(error.into()),
    }
}

/// Whether a read would return data, an error or end of stream.
pub(crate) fn is_readable(events: PollFlags) -> bool {
    events.intersects(PollFlags::IN | PollFlags::ERR | PollFlags::HUP)
}

/// Reads a frame from a blocking connection, and returns it without its length prefix.
pub(crate) fn read_frame(stream: &mut impl Read) -> Result<Bytes> {
    let mut prefix = [0; PREFIX_BYTES];
    stream.read_exact(&mut prefix)?;
    let mut frame = vec![0; frame_size(prefix)?];
    stream.read_exact(&mut frame)?;
    Ok(frame.into())
}

fn frame_size(prefix: [u8; PREFIX_BYTES]) -> Result<usize> {
    let size = usize::try_from(i32::from_be_bytes(prefix)).context("invalid response size")?;
    ensure!(size <= RESPONSE_BYTES_MAX, "a response of {size} bytes");
    Ok(size)
}
