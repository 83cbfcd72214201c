//! Iterates over the batches of a segment file, reading either only headers or whole batches.
//!
//! No allocation exceeds the remaining size of the file, regardless of the length fields.
use crate::batch::Batch;
use crate::header::{BatchHeader, HEADER_SIZE};
use base::File;
use bytes::{Buf as _, Bytes};
use std::io;
use std::ops::RangeInclusive;

/// The read size in bytes when scanning the headers of small batches.
const HEADER_WINDOW: usize = 8 * 1024;
/// After a batch of at least this many bytes, only the next header is read: reading unused bodies costs more than another read
/// call.
const LARGE_BATCH: usize = 2 * 1024;
/// The read size in bytes when scanning whole batches.
const BATCH_WINDOW: usize = 256 * 1024;

/// A batch header with its position in the file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Located {
    pub(crate) position: u64,
    pub(crate) header: BatchHeader,
}

impl Located {
    /// Where the next batch starts.
    pub(crate) fn end(&self) -> u64 {
        self.position + self.header.size() as u64
    }
}

/// What a step of a scan found.
#[derive(Debug)]
pub(crate) enum Step<T> {
    /// A complete batch or header.
    Found(T),
    /// The end of the range, at a batch boundary.
    End,
    /// Bytes that are not a complete batch.
    Broken(String),
}

/// The file became shorter during the scan: a truncation.
fn shortened<T>() -> Step<T> {
    Step::Broken("the file was shortened while it was read".to_owned())
}

/// Reads headers only, skipping bodies.
pub(crate) struct HeaderScan<'a> {
    file: &'a dyn File,
    position: u64,
    end: u64,
    window: Vec<u8>,
    window_start: u64,
    /// The size of the next read.
    ahead: usize,
}

impl<'a> HeaderScan<'a> {
    /// Scans from `position` up to `end`.
    pub(crate) fn new(file: &'a dyn File, position: u64, end: u64) -> HeaderScan<'a> {
        HeaderScan { file, position, end, window: Vec::new(), window_start: position, ahead: HEADER_SIZE }
    }

    /// Where the next step begins.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// The next header.
    pub(crate) fn step(&mut self) -> io::Result<Step<Located>> {
        let left = self.end.saturating_sub(self.position);
        if left == 0 {
            return Ok(Step::End);
        }
        if left < HEADER_SIZE as u64 {
            return Ok(Step::Broken(format!("{left} bytes are left, less than a header")));
        }
        let at = self.position.wrapping_sub(self.window_start) as usize;
        if self.window.len() < HEADER_SIZE || at > self.window.len() - HEADER_SIZE {
            self.window.resize(left.min(self.ahead as u64) as usize, 0);
            match self.file.read_exact_at(&mut self.window, self.position) {
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(shortened()),
                result => result?,
            }
            self.window_start = self.position;
        }
        let at = (self.position - self.window_start) as usize;
        let header = match BatchHeader::parse(&self.window[at..]) {
            Ok(header) => header,
            Err(fault) => return Ok(Step::Broken(fault.to_string())),
        };
        let found = Located { position: self.position, header };
        if found.end() > self.end {
            return Ok(Step::Broken(format!("a batch of {} bytes is truncated after {left}", header.size())));
        }
        self.position = found.end();
        self.ahead = if found.header.size() < LARGE_BATCH { HEADER_WINDOW } else { HEADER_SIZE };
        Ok(Step::Found(found))
    }

    /// Whether the next step finds a batch whose first offset is within `offsets`.
    pub(crate) fn begins_within(&mut self, offsets: RangeInclusive<i64>) -> io::Result<bool> {
        let position = self.position;
        let found = self.step()?;
        // The header stays in the window.
        self.position = position;
        Ok(matches!(found, Step::Found(found) if offsets.contains(&found.header.base_offset)))
    }
}

/// Reads whole batches.
pub(crate) struct BatchScan<'a> {
    file: &'a dyn File,
    position: u64,
    end: u64,
    buffer: Bytes,
    /// The last read, of which `buffer` is the rest.
    window: Bytes,
}

impl<'a> BatchScan<'a> {
    /// Scans from `position` up to `end`.
    pub(crate) fn new(file: &'a dyn File, position: u64, end: u64) -> BatchScan<'a> {
        BatchScan { file, position, end, buffer: Bytes::new(), window: Bytes::new() }
    }

    /// Where the next step begins.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// Supplies bytes from the current position on, so that they are not read again.
    pub(crate) fn set_buffer(&mut self, bytes: Bytes) {
        self.buffer = bytes;
    }

    /// The bytes from the current position on that were read already.
    pub(crate) fn buffered(&self) -> &[u8] {
        &self.buffer
    }

    /// Makes at least `count` bytes available, which the file should still have. False if the file was shortened meanwhile.
    fn fill(&mut self, count: usize) -> io::Result<bool> {
        if self.buffer.len() >= count {
            return Ok(true);
        }
        let left = self.end - self.position;
        // Unless a batch still refers to the previous window, its memory is reused without zeroing.
        self.buffer = Bytes::new();
        let mut fresh = std::mem::take(&mut self.window).try_into_mut().unwrap_or_default();
        fresh.resize(left.min(count.max(BATCH_WINDOW) as u64) as usize, 0);
        match self.file.read_exact_at(&mut fresh, self.position) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(false),
            result => result?,
        }
        self.window = fresh.freeze();
        self.buffer = self.window.clone();
        Ok(true)
    }

    /// The next batch with its position. Its CRC was not checked.
    pub(crate) fn step(&mut self) -> io::Result<Step<(u64, Batch)>> {
        let left = self.end.saturating_sub(self.position);
        if left == 0 {
            return Ok(Step::End);
        }
        if left < HEADER_SIZE as u64 {
            return Ok(Step::Broken(format!("{left} bytes are left, less than a header")));
        }
        if !self.fill(HEADER_SIZE)? {
            return Ok(shortened());
        }
        let size = match BatchHeader::parse(&self.buffer) {
            Ok(header) => header.size(),
            Err(fault) => return Ok(Step::Broken(fault.to_string())),
        };
        if size as u64 > left {
            return Ok(Step::Broken(format!("a batch of {size} bytes is truncated after {left}")));
        }
        if !self.fill(size)? {
            return Ok(shortened());
        }
        let batch = match Batch::parse_one(&self.buffer) {
            Ok(batch) => batch,
            Err(fault) => return Ok(Step::Broken(fault.to_string())),
        };
        let position = self.position;
        self.position += size as u64;
        self.buffer.advance(size);
        Ok(Step::Found((position, batch)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builder::BatchBuilder;
    use std::io::IoSlice;
    use std::sync::atomic::{AtomicUsize, Ordering};

    /// An in-memory file that counts reads.
    struct Counted {
        bytes: Vec<u8>,
        reads: AtomicUsize,
        read_bytes: AtomicUsize,
    }

    impl File for Counted {
        fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
            self.reads.fetch_add(1, Ordering::Relaxed);
            self.read_bytes.fetch_add(buffer.len(), Ordering::Relaxed);
            let rest = self.bytes.get(offset as usize..).unwrap_or_default();
            let count = rest.len().min(buffer.len());
            buffer[..count].copy_from_slice(&rest[..count]);
            Ok(count)
        }

        fn write_all_at(&self, _: &[u8], _: u64) -> io::Result<()> {
            Err(io::ErrorKind::Unsupported.into())
        }

        fn write_all_vectored_at(&self, _: &[IoSlice<'_>], _: u64) -> io::Result<()> {
            Err(io::ErrorKind::Unsupported.into())
        }

        fn sync_data(&self) -> io::Result<()> {
            Ok(())
        }

        fn set_len(&self, _: u64) -> io::Result<()> {
            Err(io::ErrorKind::Unsupported.into())
        }

        fn length(&self) -> io::Result<u64> {
            Ok(self.bytes.len() as u64)
        }
    }

    /// A file with one batch per value size; batch `n` is at offset `n`.
    fn file_of(sizes: &[usize]) -> Counted {
        let mut bytes = Vec::new();
        for (offset, size) in (0..).zip(sizes) {
            let mut builder = BatchBuilder::new(offset);
            builder.append(1, None, Some(&vec![7; *size]), &[]).expect("it fits");
            bytes.extend_from_slice(&builder.build().expect("a batch").to_bytes());
        }
        Counted { bytes, reads: AtomicUsize::new(0), read_bytes: AtomicUsize::new(0) }
    }

    /// The offsets of all headers that a scan finds.
    fn scanned(file: &Counted) -> Vec<i64> {
        let mut scan = HeaderScan::new(file, 0, file.bytes.len() as u64);
        let mut offsets = Vec::new();
        while let Step::Found(found) = scan.step().expect("read") {
            offsets.push(found.header.base_offset);
        }
        offsets
    }

    #[test]
    fn headers_are_found_without_reading_large_bodies_or_reading_for_each_small_batch() {
        let large = file_of(&[100_000; 20]);
        assert_eq!(scanned(&large), (0..20).collect::<Vec<_>>());
        assert_eq!(large.read_bytes.into_inner(), 20 * HEADER_SIZE);

        let small = file_of(&[50; 500]);
        assert_eq!(scanned(&small), (0..500).collect::<Vec<_>>());
        assert!(small.reads.into_inner() < 12, "about 60 KiB in pieces of 8");

        let mixed = file_of(&[10, 100_000, 20, 3000, 1, 1, 9000, 5]);
        assert_eq!(scanned(&mixed), (0..8).collect::<Vec<_>>());
    }
}
