//! Reuses the memory of large reads, from files and from sockets.
//!
//! The system allocator returns such memory to the kernel as soon as it is freed. The page faults of the next read then
//! cost more than encrypting it.
//!
//! Invariants: unused buffers take at most 64 MiB in the whole process, and less under a low memory limit.
//! A buffer is at most a quarter larger than its read, and shows only the bytes of that read.
use crate::{MemoryBudget, Mutex, Workers};
use bytes::Bytes;
use std::collections::VecDeque;
use std::ops::RangeInclusive;

/// The sizes that are reused. The allocator keeps smaller ones itself, and larger ones are rare.
const REUSED_BYTES: RangeInclusive<usize> = 32 << 10..=8 << 20;
/// Enough for a fetch response of the default maximum size, or for the parts of an upload.
const UNUSED_BYTES_MAX: usize = 64 << 20;
/// How much must be freed at once to justify [`Workers::trim_memory`].
const TRIMMED_BYTES_MIN: usize = 4 << 20;

static POOL: Pool = Pool::new();

/// Lets `fill` append up to `length` bytes to an empty buffer, and returns them.
pub fn read<E>(length: usize, fill: impl FnOnce(&mut Vec<u8>) -> Result<(), E>) -> Result<Bytes, E> {
    POOL.read(length, fill)
}

/// An empty buffer for a read of `length` bytes that takes several calls. Pass it to [`freeze`] when it is filled.
pub fn take(length: usize) -> Vec<u8> {
    POOL.take(length)
}

/// The content of a buffer from [`take`]. The buffer is reused after the last slice of the result is dropped.
pub fn freeze(buffer: Vec<u8>) -> Bytes {
    POOL.freeze(buffer)
}

/// Frees the buffers that were not used since the previous call. Call it periodically.
pub async fn free_idle(workers: Workers) {
    let (idle, were_all_idle) = POOL.remove_idle();
    if idle.is_empty() {
        return;
    }
    let free = move || {
        let bytes: usize = idle.into_iter().map(|buffer| buffer.capacity()).sum();
        if were_all_idle && bytes >= TRIMMED_BYTES_MIN {
            workers.trim_memory();
        }
    };
    // This fails only while the runtime shuts down.
    let _freed = workers.blocking(free).await;
}

/// The capacity of the buffer for a read, unless that size is not reused. There are four capacities for each power of two.
fn reused_capacity(length: usize) -> Option<usize> {
    REUSED_BYTES.contains(&length).then(|| length.next_multiple_of(length.next_power_of_two() / 8))
}

fn unused_bytes_max() -> usize {
    UNUSED_BYTES_MAX.min(MemoryBudget::bytes_of_process() / 4)
}

struct Pool(Mutex<Unused>);

struct Unused {
    /// In the order in which they were returned.
    buffers: VecDeque<Vec<u8>>,
    /// The sum of their capacities.
    bytes: usize,
    /// How many of the first buffers were not used since the last [`Pool::remove_idle`].
    idle: usize,
}

impl Unused {
    fn remove(&mut self, index: usize) -> Option<Vec<u8>> {
        let buffer = self.buffers.remove(index)?;
        self.bytes -= buffer.capacity();
        self.idle -= usize::from(index < self.idle);
        Some(buffer)
    }
}

impl Pool {
    const fn new() -> Pool {
        Pool(Mutex::new(Unused { buffers: VecDeque::new(), bytes: 0, idle: 0 }))
    }

    fn read<E>(
        &'static self,
        length: usize,
        fill: impl FnOnce(&mut Vec<u8>) -> Result<(), E>,
    ) -> Result<Bytes, E> {
        let mut buffer = self.take(length);
        let outcome = fill(&mut buffer);
        let bytes = self.freeze(buffer);
        outcome.map(|()| bytes)
    }

    fn freeze(&'static self, buffer: Vec<u8>) -> Bytes {
        // A buffer that has grown may have a capacity that no read would take.
        if reused_capacity(buffer.capacity()) == Some(buffer.capacity()) {
            Bytes::from_owner(Borrowed { buffer, pool: self })
        } else {
            buffer.into()
        }
    }

    fn take(&self, length: usize) -> Vec<u8> {
        let Some(capacity) = reused_capacity(length) else { return Vec::with_capacity(length) };
        let mut unused = self.0.lock();
        // The most recent one is the most likely to be in the CPU's cache.
        let index = unused.buffers.iter().rposition(|buffer| buffer.capacity() == capacity);
        let buffer = index.and_then(|index| unused.remove(index));
        drop(unused);
        buffer.unwrap_or_else(|| Vec::with_capacity(capacity))
    }

    fn give_back(&self, mut buffer: Vec<u8>) {
        buffer.clear();
        // Freeing can be a system call, so it happens after the lock is released.
        let mut evicted = Vec::new();
        let mut unused = self.0.lock();
        unused.bytes += buffer.capacity();
        unused.buffers.push_back(buffer);
        while unused.bytes > unused_bytes_max() {
            evicted.push(unused.remove(0));
        }
        drop(unused);
    }

    /// The buffers that were not used since the previous call, and whether the pool is now empty.
    fn remove_idle(&self) -> (Vec<Vec<u8>>, bool) {
        let mut unused = self.0.lock();
        let idle = (0..unused.idle).filter_map(|_| unused.remove(0)).collect();
        unused.idle = unused.buffers.len();
        (idle, unused.buffers.is_empty())
    }
}

/// A buffer that returns to its pool when the last slice of it is dropped.
struct Borrowed {
    buffer: Vec<u8>,
    pool: &'static Pool,
}

impl AsRef<[u8]> for Borrowed {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}

impl Drop for Borrowed {
    fn drop(&mut self) {
        self.pool.give_back(std::mem::take(&mut self.buffer));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// A read of `length` bytes that finds only `content`.
    fn read(pool: &'static Pool, length: usize, content: &[u8]) -> Bytes {
        let fill = |buffer: &mut Vec<u8>| {
            assert!(buffer.is_empty() && (length..=length + length / 4).contains(&buffer.capacity()));
            buffer.extend_from_slice(content);
            Ok::<_, ()>(())
        };
        pool.read(length, fill).unwrap()
    }

    #[test]
    fn a_buffer_is_reused_only_after_its_last_slice_is_dropped() {
        static POOL: Pool = Pool::new();
        let first = read(&POOL, MIB - 100, b"the first read");
        let (address, slice) = (first.as_ptr(), first.slice(4..9));
        drop(first);
        let second = read(&POOL, MIB, b"the second read");
        assert_eq!((&slice[..], &second[..]), (&b"first"[..], &b"the second read"[..]));
        drop(slice);
        assert_eq!(POOL.0.lock().bytes, MIB);
        let third = read(&POOL, MIB - 5_000, b"3");
        assert_eq!((third.as_ptr(), &third[..], POOL.0.lock().bytes), (address, &b"3"[..], 0));
    }

    #[test]
    fn only_buffers_that_a_read_could_take_are_kept() {
        static POOL: Pool = Pool::new();
        for buffer in [POOL.take(0), POOL.take(100), POOL.take(9 * MIB), Vec::with_capacity(MIB + 1)] {
            drop(POOL.freeze(buffer));
        }
        assert_eq!(POOL.0.lock().bytes, 0);
        drop(POOL.freeze(POOL.take(MIB + 1)));
        assert_eq!(POOL.0.lock().bytes, MIB + MIB / 4);
    }

    #[test]
    fn unused_buffers_are_limited_whatever_the_sizes() {
        static POOL: Pool = Pool::new();
        let lengths = (0..300).map(|step| step * step * 101).chain([MIB + 1, 32 << 10, 8 * MIB]);
        drop(lengths.map(|length| read(&POOL, length, b"")).collect::<Vec<_>>());
        let unused = POOL.0.lock();
        assert!((unused_bytes_max() - 8 * MIB..=unused_bytes_max()).contains(&unused.bytes));
        assert_eq!(unused.bytes, unused.buffers.iter().map(Vec::capacity).sum::<usize>());
    }

    #[test]
    fn a_buffer_is_freed_after_a_whole_period_without_use() {
        static POOL: Pool = Pool::new();
        drop([read(&POOL, MIB, b""), read(&POOL, 2 * MIB, b"")]);
        assert!(!POOL.remove_idle().1);
        assert_eq!(POOL.0.lock().bytes, 3 * MIB);
        assert_eq!(POOL.read(MIB, |_| Err("a failed read")), Err("a failed read"));
        assert!(!POOL.remove_idle().1);
        assert_eq!(POOL.0.lock().bytes, MIB);
        assert!(POOL.remove_idle().1);
        assert_eq!(POOL.0.lock().bytes, 0);
    }
}
