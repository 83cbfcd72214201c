//! An in-process connection for simulators: two ends, each of which reads what the other writes.
//!
//! Invariants: each direction buffers at most [`PIPE_BYTES_MAX`]. Data written before an end was dropped can still be read.
//! Nothing here depends on time or randomness.
use base::Mutex;
use bytes::{Buf, BufMut, BytesMut};
use std::io::{self, IoSlice};
use std::sync::Arc;
use tokio::io::{Interest, Ready};
use tokio::sync::Notify;

/// The buffer size of each direction, like a socket buffer.
const PIPE_BYTES_MAX: usize = 256 << 10;

/// One end. Dropping it closes the connection.
#[derive(Debug)]
pub struct MemoryStream {
    shared: Arc<Shared>,
    /// The direction that this end writes to.
    side: usize,
}

#[derive(Debug, Default)]
struct Shared {
    pipes: Mutex<[Pipe; 2]>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct Pipe {
    bytes: BytesMut,
    /// Whether nothing more can be written.
    is_closed: bool,
}

impl MemoryStream {
    /// Both ends of a new connection.
    pub(crate) fn pair() -> [MemoryStream; 2] {
        let shared = Arc::new(Shared::default());
        [0, 1].map(|side| MemoryStream { shared: shared.clone(), side })
    }

    pub(crate) async fn ready(&self, interest: Interest) -> io::Result<Ready> {
        loop {
            // Register before checking, so that no change is missed.
            let changed = self.shared.changed.notified();
            let ready = self.possible(interest);
            if !ready.is_empty() {
                return Ok(ready);
            }
            changed.await;
        }
    }

    fn possible(&self, interest: Interest) -> Ready {
        let ways = self.shared.pipes.lock();
        let (out, back) = (&ways[self.side], &ways[1 - self.side]);
        let mut ready = Ready::EMPTY;
        if interest.is_readable() && (back.is_closed || !back.bytes.is_empty()) {
            ready |= Ready::READABLE;
        }
        if interest.is_writable() && (out.is_closed || out.bytes.len() < PIPE_BYTES_MAX) {
            ready |= Ready::WRITABLE;
        }
        ready
    }

    #[cold]
    pub(crate) fn try_read_buf(&self, room: &mut impl BufMut) -> io::Result<usize> {
        let mut ways = self.shared.pipes.lock();
        let way = &mut ways[1 - self.side];
        if way.bytes.is_empty() && !way.is_closed {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let count = way.bytes.len().min(room.chunk_mut().len());
        room.put_slice(&way.bytes[..count]);
        way.bytes.advance(count);
        drop(ways);
        self.shared.changed.notify_waiters();
        Ok(count)
    }

    #[cold]
    pub(crate) fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let mut ways = self.shared.pipes.lock();
        let way = &mut ways[self.side];
        let before = way.bytes.len();
        if way.is_closed {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        if before == PIPE_BYTES_MAX {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        for slice in slices {
            let count = slice.len().min(PIPE_BYTES_MAX - way.bytes.len());
            way.bytes.extend_from_slice(&slice[..count]);
        }
        let written = way.bytes.len() - before;
        drop(ways);
        self.shared.changed.notify_waiters();
        Ok(written)
    }

    /// Shuts down the write direction.
    pub(crate) fn finish(&self) {
        self.shared.pipes.lock()[self.side].is_closed = true;
        self.shared.changed.notify_waiters();
    }
}

impl Drop for MemoryStream {
    fn drop(&mut self) {
        self.shared.pipes.lock()[1 - self.side].is_closed = true;
        self.finish();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Stream;

    #[tokio::test]
    async fn more_than_the_buffer_size_arrives_completely_before_eof() {
        let [writer, reader] = Stream::pair();
        let sent: Vec<u8> = (0..3 * PIPE_BYTES_MAX).map(|at| (at % 251) as u8).collect();
        assert_eq!(writer.try_write(&sent).expect("room"), PIPE_BYTES_MAX);
        assert_eq!(writer.try_write(&sent).expect_err("it is full").kind(), io::ErrorKind::WouldBlock);
        let writing = async {
            writer.write_all(&sent[PIPE_BYTES_MAX..]).await.expect("it is read");
            drop(writer);
        };
        let mut got = Vec::new();
        let reading = async { while reader.read_buf(&mut got).await.expect("bytes or the end") > 0 {} };
        tokio::join!(writing, reading);
        assert!(got == sent);
        assert_eq!(
            reader.try_write(b"x").expect_err("the other end is closed").kind(),
            io::ErrorKind::BrokenPipe
        );
    }
}
