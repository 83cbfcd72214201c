//! The encrypted data of a connection that its socket has not accepted yet.
//!
//! rustls encrypts only into initialized memory. Each thread therefore keeps one buffer, so that a write neither allocates nor
//! clears one.
//!
//! Invariants: a connection has a buffer only while it has unsent data. What an earlier connection left in a buffer is never sent.
use std::cell::Cell;

/// The maximum plaintext of one write, and so of the unsent data apart from handshake messages.
pub(super) const WRITE_BYTES: usize = 128 << 10;
/// One write, with the headers and tags of its records.
const BUFFER_BYTES: usize = WRITE_BYTES + (2 << 10);

thread_local! {
    static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

#[derive(Default)]
pub(super) struct Unsent {
    buffer: Vec<u8>,
    start: usize,
    end: usize,
}

impl Unsent {
    /// The data to write to the socket.
    pub(super) fn data(&self) -> &[u8] {
        &self.buffer[self.start..self.end]
    }

    /// Removes the first `count` bytes, which the socket has accepted.
    pub(super) fn advance(&mut self, count: usize) {
        self.start += count;
        self.release_if_empty();
    }

    /// Lets `write` append up to `size` bytes. It returns their number.
    pub(super) fn append<E>(
        &mut self,
        size: usize,
        write: impl FnOnce(&mut [u8]) -> Result<usize, E>,
    ) -> Result<(), E> {
        if self.buffer.is_empty() {
            self.buffer = SPARE.take();
        }
        let length = BUFFER_BYTES.max(self.end + size);
        if self.buffer.len() < length {
            self.buffer.resize(length, 0);
        }
        let outcome = write(&mut self.buffer[self.end..self.end + size]).map(|count| self.end += count);
        self.release_if_empty();
        outcome
    }

    fn release_if_empty(&mut self) {
        if self.start == self.end {
            let Unsent { buffer, .. } = std::mem::take(self);
            if buffer.len() == BUFFER_BYTES {
                SPARE.set(buffer);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn append(unsent: &mut Unsent, bytes: &[u8]) {
        let copy = |room: &mut [u8]| {
            room[..bytes.len()].copy_from_slice(bytes);
            Ok::<_, ()>(bytes.len())
        };
        unsent.append(bytes.len() + 64, copy).expect("the copy cannot fail");
    }

    #[test]
    fn connections_of_one_thread_share_a_buffer_but_no_data() {
        let (mut slow, mut other) = (Unsent::default(), Unsent::default());
        append(&mut slow, b"for a slow peer");
        let address = slow.data().as_ptr();
        slow.advance(4);
        append(&mut other, b"other");
        other.advance(5);
        append(&mut slow, b"!");
        assert_eq!(slow.data(), b"a slow peer!");
        slow.advance(12);
        assert_eq!((slow.buffer.capacity(), other.buffer.capacity()), (0, 0));
        append(&mut other, b"next");
        assert_eq!((other.data(), other.data().as_ptr()), (&b"next"[..], address));
    }

    #[test]
    fn a_failed_write_and_an_oversized_one_leave_no_buffer_behind() {
        let mut unsent = Unsent::default();
        assert_eq!(unsent.append(10, |_| Err("failed")), Err("failed"));
        assert_eq!(unsent.buffer.capacity(), 0);
        append(&mut unsent, &vec![7; 2 * BUFFER_BYTES]);
        assert!(unsent.data() == vec![7; 2 * BUFFER_BYTES]);
        unsent.advance(2 * BUFFER_BYTES);
        assert_eq!((unsent.buffer.capacity(), SPARE.take().capacity()), (0, 0));
    }
}
