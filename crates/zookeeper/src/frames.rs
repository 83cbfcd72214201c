//! Splits a connection's byte stream into frames: a four-byte big-endian length, then that many bytes.
//!
//! Invariants: a length is validated before anything is allocated for it. Memory grows with the bytes received, not with the
//! declared length. A buffer is reused until it is half full, because allocating one per request would cost more than the
//! request's own bytes. A client that sends a lot gets larger buffers. A parked connection has no [`Frames`].
use bytes::{Buf, Bytes, BytesMut};

/// The minimum and maximum size of a read buffer, unless a large frame is being received.
const PIECE_BYTES: (usize, usize) = (8 * 1024, 64 * 1024);
/// The size of the first buffer. Most connections wake for one small request, and tens of thousands may do so at once.
const FIRST_PIECE_BYTES: usize = 512;
/// A buffer that lasted at most the first number of reads is followed by a larger one. One that lasted the second number is
/// followed by a smaller one.
const PIECE_READS: (u32, u32) = (2, 8);
/// The maximum space reserved for a frame whose length is known but whose bytes have not arrived.
const READ_AHEAD_BYTES: usize = 256 * 1024;
/// The length prefix.
const LENGTH_BYTES: usize = 4;

/// An invalid length prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid frame length {length}; the allowed range is 0 to {max} (jute.maxbuffer)")]
pub(crate) struct BadLength {
    /// The length as sent.
    pub(crate) length: i32,
    /// The configured limit.
    pub(crate) max: u32,
}

/// The inbound half of a connection.
#[derive(Debug)]
pub(crate) struct Frames {
    buffer: BytesMut,
    max: u32,
    /// The allocated size of the current buffer, and the number of reads into it.
    piece_bytes: usize,
    reads: u32,
}

impl Frames {
    /// An empty buffer for frames of up to `max` bytes.
    pub(crate) fn new(max: u32) -> Frames {
        Frames { buffer: BytesMut::new(), max, piece_bytes: FIRST_PIECE_BYTES, reads: 0 }
    }

    /// Changes the maximum frame size.
    pub(crate) fn set_max(&mut self, max: u32) {
        self.max = max;
    }

    /// The buffer for the next socket read. It always has spare capacity.
    pub(crate) fn room(&mut self) -> &mut BytesMut {
        let missing = match self.announced() {
            Some(length) => {
                let whole = LENGTH_BYTES.saturating_add(usize::try_from(length).unwrap_or(0));
                whole.saturating_sub(self.buffer.len()).min(READ_AHEAD_BYTES)
            }
            None => 0,
        };
        if self.buffer.capacity() - self.buffer.len() < missing.max(self.piece_bytes / 2) {
            self.piece_bytes = match self.reads {
                0 => self.piece_bytes,
                reads if reads <= PIECE_READS.0 => (self.piece_bytes * 2).clamp(PIECE_BYTES.0, PIECE_BYTES.1),
                reads if reads >= PIECE_READS.1 => (self.piece_bytes / 2).max(PIECE_BYTES.0),
                _ => self.piece_bytes.max(PIECE_BYTES.0),
            };
            self.reads = 0;
            self.buffer.reserve(missing.max(self.piece_bytes));
        }
        self.reads += 1;
        &mut self.buffer
    }

    /// The first four bytes, if they have arrived. On a new connection they may be a four-letter command
    /// (docs/compatibility/zookeeper.md, 3.23).
    pub(crate) fn first_four(&self) -> Option<[u8; LENGTH_BYTES]> {
        self.buffer.first_chunk::<LENGTH_BYTES>().copied()
    }

    /// The next complete frame, without its length prefix; `None` if it has not fully arrived.
    pub(crate) fn next_frame(&mut self) -> Result<Option<Bytes>, BadLength> {
        let Some(length) = self.announced() else { return Ok(None) };
        let size = u32::try_from(length).ok().filter(|size| *size <= self.max);
        let size = size.ok_or(BadLength { length, max: self.max })? as usize;
        if self.buffer.len() - LENGTH_BYTES < size {
            return Ok(None);
        }
        let mut frame = self.buffer.split_to(LENGTH_BYTES + size).freeze();
        frame.advance(LENGTH_BYTES);
        Ok(Some(frame))
    }

    /// Removes the first `count` bytes regardless of framing, if they have arrived.
    pub(crate) fn take(&mut self, count: usize) -> Option<Bytes> {
        (self.buffer.len() >= count).then(|| self.buffer.split_to(count).freeze())
    }

    /// Bytes that arrived and are not yet part of a returned frame.
    pub(crate) fn buffered(&self) -> &[u8] {
        &self.buffer
    }

    /// The size of the next frame, if it is larger than a read buffer and has not fully arrived.
    pub(crate) fn partial_large_frame(&self) -> Option<usize> {
        let size = usize::try_from(self.announced()?).ok()?;
        (size > PIECE_BYTES.1 && self.buffer.len() < LENGTH_BYTES + size).then_some(size)
    }

    /// Moves the buffered bytes out of the allocation of a large frame, which they would keep alive.
    pub(crate) fn shrink(&mut self) {
        self.buffer = BytesMut::from(&self.buffer[..]);
    }

    fn announced(&self) -> Option<i32> {
        self.first_four().map(i32::from_be_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frames(bytes: &[u8]) -> Frames {
        let mut frames = Frames::new(1000);
        frames.room().extend_from_slice(bytes);
        frames
    }

    #[test]
    fn frames_are_returned_as_they_arrive() {
        let mut frames = frames(&[0, 0, 0, 2, 7]);
        assert_eq!(frames.next_frame(), Ok(None));
        frames.room().extend_from_slice(&[8, 0, 0, 0, 0, 0, 0]);
        assert_eq!(frames.next_frame(), Ok(Some(Bytes::from_static(&[7, 8]))));
        assert_eq!(frames.next_frame(), Ok(Some(Bytes::new())));
        assert_eq!(frames.next_frame(), Ok(None));
        assert_eq!(frames.buffered(), &[0, 0]);
    }

    #[test]
    fn negative_and_huge_lengths_are_rejected_before_the_payload_arrives() {
        for length in [-1, i32::MIN, 1001, i32::MAX] {
            let mut frames = frames(&length.to_be_bytes());
            assert_eq!(frames.next_frame(), Err(BadLength { length, max: 1000 }));
        }
        assert_eq!(frames(&1000i32.to_be_bytes()).next_frame(), Ok(None));
    }

    #[test]
    fn memory_grows_with_received_bytes_not_with_the_declared_length() {
        let mut frames = Frames::new(i32::MAX as u32);
        frames.room().extend_from_slice(&i32::MAX.to_be_bytes());
        assert_eq!(frames.next_frame(), Ok(None));
        assert!(frames.room().capacity() <= 2 * READ_AHEAD_BYTES);
    }

    #[test]
    fn small_requests_share_a_buffer() {
        let mut frames = frames(&[0, 0, 0, 1, 9]);
        let first = frames.next_frame().unwrap().unwrap();
        frames.room().extend_from_slice(&[0, 0, 0, 1, 8]);
        let second = frames.next_frame().unwrap().unwrap();
        assert_eq!(second.as_ptr() as usize - first.as_ptr() as usize, 5, "behind its length");
    }

    #[test]
    fn the_buffer_always_has_spare_capacity() {
        let mut frames = Frames::new(1000);
        let mut held = Vec::new();
        for _ in 0..10_000 {
            let room = frames.room();
            assert!(room.capacity() - room.len() >= FIRST_PIECE_BYTES / 2);
            room.extend_from_slice(&[0, 0, 0, 1, 9]);
            held.push(frames.next_frame());
        }
    }

    #[test]
    fn the_buffer_size_adapts_to_the_read_size() {
        let mut frames = Frames::new(1_000_000);
        let mut held = Vec::new();
        let mut arrive = |frames: &mut Frames, bytes: u32, times: usize| {
            for _ in 0..times {
                frames.room().extend_from_slice(&bytes.to_be_bytes());
                frames.room().extend_from_slice(&vec![7; bytes as usize]);
                held.push(frames.next_frame());
            }
            frames.piece_bytes
        };
        assert_eq!(arrive(&mut frames, 30_000, 20), PIECE_BYTES.1);
        assert_eq!(arrive(&mut frames, 20, 50_000), PIECE_BYTES.0);
    }

    #[test]
    fn one_small_request_takes_little_memory() {
        let mut frames = frames(&[0, 0, 0, 1, 9]);
        assert!(frames.room().capacity() < 1024);
    }
}
