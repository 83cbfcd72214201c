//! Iterates over the batches of a read or a fetch response, whose last batch may be cut off.
//!
//! Invariant: a cut-off tail ends the iteration, and corruption is an error. A corrupt length that points beyond the
//! buffer looks like a cut-off tail, so a reader that requested at least one whole batch must fail if it gets none.
use crate::batch::{Batch, ParseFault};
use crate::header::{HeaderFault, MAGIC, MAGIC_AT};
use bytes::{Buf, Bytes};
use thiserror::Error;

/// Why a batch cannot be used.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum CorruptBatch {
    /// The format version or the length is invalid.
    #[error(transparent)]
    Header(HeaderFault),
    /// The CRC of the batch with this base offset does not match its content.
    #[error("the batch at offset {0} is corrupt")]
    Crc(i64),
}

/// The whole batches of a buffer. The iteration ends after the first error.
#[derive(Clone, Debug)]
pub struct CheckedBatches {
    rest: Bytes,
    checks_crc: bool,
}

impl CheckedBatches {
    /// Checks the header and the CRC of each batch.
    pub fn new(bytes: Bytes) -> CheckedBatches {
        CheckedBatches { rest: bytes, checks_crc: true }
    }

    /// Checks only the headers. For bytes whose checksums were already verified, or are verified by the append.
    pub fn without_crc(bytes: Bytes) -> CheckedBatches {
        CheckedBatches { rest: bytes, checks_crc: false }
    }

    /// The number of bytes after the last returned batch. At the end of the iteration, the size of the cut-off tail.
    pub fn remaining_bytes(&self) -> usize {
        self.rest.len()
    }

    #[cold]
    fn stop(&mut self, fault: ParseFault) -> Option<Result<Batch, CorruptBatch>> {
        let fault = match fault {
            ParseFault::Incomplete { .. } => return None,
            // A whole message of an older format can be shorter than a batch header.
            ParseFault::Header(HeaderFault::Truncated(_)) => {
                HeaderFault::Magic(self.rest.get(MAGIC_AT).copied().filter(|magic| *magic != MAGIC)?)
            }
            ParseFault::Header(fault) => fault,
        };
        self.rest = Bytes::new();
        Some(Err(CorruptBatch::Header(fault)))
    }
}

impl Iterator for CheckedBatches {
    type Item = Result<Batch, CorruptBatch>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let mut batch = match Batch::parse_one(&self.rest) {
            Ok(batch) => batch,
            Err(fault) => return self.stop(fault),
        };
        if self.checks_crc && !batch.check_crc() {
            self.rest = Bytes::new();
            return Some(Err(CorruptBatch::Crc(batch.header().base_offset)));
        }
        self.rest.advance(batch.size());
        Some(Ok(batch))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builder::BatchBuilder;
    use crate::header::LENGTH_AT;

    /// Three batches of equal size at offsets 0 to 2, and that size.
    fn three_batches() -> (Vec<u8>, usize) {
        let mut bytes = Vec::new();
        for offset in 0..3 {
            let mut builder = BatchBuilder::new(offset);
            builder.append(1, None, Some(b"value"), &[]).unwrap();
            bytes.extend_from_slice(&builder.build().unwrap().to_bytes());
        }
        let size = bytes.len() / 3;
        (bytes, size)
    }

    fn offsets(batches: impl Iterator<Item = Result<Batch, CorruptBatch>>) -> Vec<Result<i64, CorruptBatch>> {
        batches.map(|batch| batch.map(|it| it.header().base_offset)).collect()
    }

    #[test]
    fn a_cut_at_any_byte_ends_the_iteration_without_an_error() {
        let (bytes, size) = three_batches();
        for length in 0..=bytes.len() {
            let mut batches = CheckedBatches::new(Bytes::copy_from_slice(&bytes[..length]));
            let expected: Vec<Result<i64, CorruptBatch>> = (0..).take(length / size).map(Ok).collect();
            assert_eq!(offsets(&mut batches), expected);
            assert_eq!(batches.remaining_bytes(), length % size);
        }
    }

    #[test]
    fn a_corrupt_batch_is_an_error() {
        let (bytes, size) = three_batches();
        let with_byte = |position: usize, value: u8, length: usize| {
            let mut bytes = bytes[..length].to_vec();
            bytes[size + position] = value;
            Bytes::from(bytes)
        };
        let wrong_magic = [Ok(0), Err(CorruptBatch::Header(HeaderFault::Magic(1)))];
        for length in [size + MAGIC_AT + 1, 3 * size] {
            assert_eq!(offsets(CheckedBatches::without_crc(with_byte(MAGIC_AT, 1, length))), wrong_magic);
        }
        let wrong_length = offsets(CheckedBatches::without_crc(with_byte(LENGTH_AT + 3, 1, 3 * size)));
        assert_eq!(wrong_length, [Ok(0), Err(CorruptBatch::Header(HeaderFault::Length(1)))]);
        let wrong_value = with_byte(size - 2, b'!', 3 * size);
        assert_eq!(offsets(CheckedBatches::new(wrong_value.clone())), [Ok(0), Err(CorruptBatch::Crc(1))]);
        assert_eq!(offsets(CheckedBatches::without_crc(wrong_value)), [Ok(0), Ok(1), Ok(2)]);
    }
}
