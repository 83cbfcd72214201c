//! A non-blocking connection for load generation. Frames are sent from their own buffers, and responses are parsed in place.
use crate::server::Cluster;
use anyhow::{Context, Result, bail, ensure};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::ops::Range;
use std::os::fd::{AsFd, BorrowedFd};

/// The minimum read size.
const READ_BYTES: usize = 256 << 10;
const PREFIX_BYTES: usize = 4;
/// More than the largest fetch response, which by default is 50 MiB plus one batch.
const RESPONSE_BYTES_MAX: usize = 128 << 20;

/// One connection.
pub(super) struct Link {
    stream: TcpStream,
    inbox: Vec<u8>,
    /// The range of the inbox that was received and not consumed yet.
    filled: Range<usize>,
    /// Whether the last write found the socket full.
    pub(super) full: bool,
}

impl Link {
    /// Connects to a node.
    pub(super) fn open(cluster: &Cluster, node: usize) -> Result<Link> {
        let stream = TcpStream::connect(cluster.kafka()[node])?;
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        Ok(Link { stream, inbox: vec![0; READ_BYTES], filled: 0..0, full: false })
    }

    /// Writes as much of `bytes` as the socket accepts, and returns that length.
    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<usize> {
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
    pub(super) fn fill(&mut self) -> Result<()> {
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
        let size = usize::try_from(i32::from_be_bytes(*prefix)).context("invalid response size")?;
        ensure!(size <= RESPONSE_BYTES_MAX, "a response of {size} bytes");
        Ok(Some(PREFIX_BYTES + size))
    }

    /// The range of the next complete response, without its length prefix.
    pub(super) fn next_response(&mut self) -> Result<Option<Range<usize>>> {
        let Some(whole) = self.announced()?.filter(|whole| *whole <= self.filled.len()) else {
            return Ok(None);
        };
        let response = self.filled.start + PREFIX_BYTES..self.filled.start + whole;
        self.filled.start = response.end;
        Ok(Some(response))
    }

    /// The bytes of a response, which are valid until the next [`Link::fill`].
    pub(super) fn response(&self, at: Range<usize>) -> &[u8] {
        &self.inbox[at]
    }
}

impl AsFd for Link {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }
}
