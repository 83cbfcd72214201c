//! A non-blocking framed connection. Output is buffered and sent in large writes. Input is read in large reads and delivered
//! frame by frame, without copying.
use anyhow::{Context as _, Result, ensure};
use rustix::event::epoll;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

const INPUT_BYTES: usize = 256 << 10;
const LENGTH_BYTES: usize = 4;

/// Which connections of a set are ready.
pub(super) struct Readiness {
    epoll: rustix::fd::OwnedFd,
    events: Vec<epoll::Event>,
}

/// The maximum number of events per wait.
const EVENTS_MAX: usize = 256;

impl Readiness {
    pub(super) fn new() -> Result<Readiness> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC).context("epoll")?;
        Ok(Readiness { epoll, events: Vec::with_capacity(EVENTS_MAX) })
    }

    /// Registers a connection.
    pub(super) fn add(&self, number: usize, link: &Link) -> Result<()> {
        let data = epoll::EventData::new_u64(number as u64);
        Ok(epoll::add(&self.epoll, &link.stream, data, epoll::EventFlags::IN)?)
    }

    /// Sets whether a connection's writability is reported.
    fn writable(&self, number: usize, link: &Link, wanted: bool) -> Result<()> {
        let data = epoll::EventData::new_u64(number as u64);
        let flags =
            if wanted { epoll::EventFlags::IN | epoll::EventFlags::OUT } else { epoll::EventFlags::IN };
        Ok(epoll::modify(&self.epoll, &link.stream, data, flags)?)
    }

    /// Waits up to `timeout_us` for ready connections, and returns their numbers.
    pub(super) fn wait(&mut self, timeout_us: u64) -> Result<impl Iterator<Item = usize>> {
        let timeout = rustix::time::Timespec {
            tv_sec: (timeout_us / 1_000_000) as i64,
            tv_nsec: (timeout_us % 1_000_000 * 1_000) as i64,
        };
        self.events.clear();
        let room = rustix::buffer::spare_capacity(&mut self.events);
        match epoll::wait(&self.epoll, room, Some(&timeout)) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error).context("epoll"),
        }
        Ok(self.events.drain(..).map(|event| event.data.u64() as usize))
    }
}

/// One connection.
pub(super) struct Link {
    stream: TcpStream,
    input: Box<[u8]>,
    filled: usize,
    output: Vec<u8>,
    sent: usize,
    blocked: bool,
}

impl Link {
    /// A connection with a large input buffer, for pipelined responses.
    pub(super) fn new(stream: TcpStream) -> Result<Link> {
        stream.set_nonblocking(true)?;
        stream.set_nodelay(true)?;
        let input = vec![0; INPUT_BYTES].into_boxed_slice();
        Ok(Link { stream, input, filled: 0, output: Vec::new(), sent: 0, blocked: false })
    }

    /// Where frames to be sent are appended.
    pub(super) fn output(&mut self) -> &mut Vec<u8> {
        &mut self.output
    }

    /// Sends as much buffered output as the socket accepts.
    pub(super) fn flush(&mut self, number: usize, readiness: &Readiness) -> Result<()> {
        while self.sent < self.output.len() {
            match self.stream.write(&self.output[self.sent..]) {
                Ok(written) => self.sent += written,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error).context("sending"),
            }
        }
        let blocked = self.sent < self.output.len();
        if blocked != self.blocked {
            self.blocked = blocked;
            readiness.writable(number, self, blocked)?;
        }
        if !blocked {
            self.output.clear();
            self.sent = 0;
        }
        Ok(())
    }

    /// Reads once and delivers every complete frame, without its length prefix.
    pub(super) fn receive(&mut self, mut each: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
        match self.stream.read(&mut self.input[self.filled..]) {
            Ok(0) => anyhow::bail!("the server closed a connection"),
            Ok(read) => self.filled += read,
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
            Err(error) => return Err(error).context("receiving"),
        }
        let mut at = 0;
        while let Some(length) = self.input[at..self.filled].first_chunk::<LENGTH_BYTES>() {
            let length = usize::try_from(i32::from_be_bytes(*length)).context("a length")?;
            ensure!(LENGTH_BYTES + length <= self.input.len(), "a response of {length} bytes");
            let begin = at + LENGTH_BYTES;
            let Some(frame) = self.input[..self.filled].get(begin..begin + length) else { break };
            each(frame)?;
            at = begin + length;
        }
        self.input.copy_within(at..self.filled, 0);
        self.filled -= at;
        Ok(())
    }
}
