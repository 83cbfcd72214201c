//! One file `log.<zxid>` (`FileTxnLog`): a header, then entries of an Adler-32, a length, a transaction and the letter `B`, then zeros.
//!
//! Invariant: only the last entry may be torn, and only if nothing but zeros follows it. Any other incomplete entry is
//! corruption: Apache's server would treat it as the end of the log and lose what follows.
//! Tested in `crates/takeover/tests/suite/zookeeper.rs`.
use super::input::{FormatError, Input, Parsed, VALUE_BYTES_MAX, damaged};
use super::txn::Txn;
use crate::files::{self, FileStream};
use adler2::{Adler32, adler32_slice};
use base::Disk;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;

const MAGIC: &[u8; 4] = b"ZKLG";
const HEADER_BYTES: u64 = 16;
/// The checksum and the length.
const FRAME_BYTES: u64 = 12;
const END_MARK: u8 = b'B';
static ZEROS: [u8; 4096] = [0; 4096];

/// A transaction log reader.
pub(super) struct TxnLog<R> {
    stream: R,
    position: u64,
    bytes: Vec<u8>,
}

impl TxnLog<BufReader<FileStream>> {
    /// Opens a log at the position of an entry.
    pub(super) fn resume(disk: &dyn Disk, path: &Path, position: u64) -> Parsed<Self> {
        Ok(TxnLog { stream: files::reader_at(disk, path, position)?, position, bytes: Vec::new() })
    }
}

impl<R: BufRead> TxnLog<R> {
    /// None if the server was killed before it had written the header.
    pub(super) fn open(stream: R) -> Parsed<Option<TxnLog<R>>> {
        let mut log = TxnLog { stream, position: HEADER_BYTES, bytes: Vec::new() };
        log.take(HEADER_BYTES)?;
        match Input(&log.bytes[..]).file_header(MAGIC) {
            Ok(()) => Ok(Some(log)),
            Err(FormatError::Cut) => Ok(None),
            Err(_) if is_zeros(&log.bytes) && log.only_zeros_follow()? => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The next transaction; none at the end, torn or not.
    pub(super) fn next(&mut self) -> Parsed<Option<Txn>> {
        let position = self.position;
        self.entry(false).map_err(|error| match error {
            FormatError::Damaged(what) => damaged(format!("at byte {position}: {what}")),
            other => other,
        })
    }

    /// Like [`TxnLog::next`] for a log that is being written: any entry that is not complete ends it, and the padding is not read.
    pub(super) fn next_complete(&mut self) -> Parsed<Option<Txn>> {
        match self.entry(true) {
            Err(FormatError::Damaged(_)) => Ok(None),
            other => other,
        }
    }

    /// The byte position of the next entry.
    pub(super) fn position(&self) -> u64 {
        self.position
    }

    fn entry(&mut self, is_growing: bool) -> Parsed<Option<Txn>> {
        if !self.take(FRAME_BYTES)? {
            return Ok(None);
        }
        let mut frame = Input(&self.bytes[..]);
        let (sum, length) = (frame.long()?, frame.int()?);
        let Some(length) = usize::try_from(length).ok().filter(|length| *length <= VALUE_BYTES_MAX) else {
            return Err(damaged(format!("an entry has the invalid length {length}")));
        };
        let is_all_there = self.take(length as u64 + 1)?;
        if is_all_there && length > 0 && self.bytes[length] == END_MARK {
            if i64::from(adler32_slice(&self.bytes[..length])) != sum {
                return Err(damaged("the checksum of a transaction is wrong"));
            }
            self.position += FRAME_BYTES + length as u64 + 1;
            return Txn::decode(&self.bytes[..length]).map(Some);
        }
        if is_growing {
            return Ok(None);
        }
        let ends_here = !is_all_there || (self.bytes[length] == 0 && self.only_zeros_follow()?);
        match ends_here && !begins_with_entry(&self.bytes, sum) {
            true => Ok(None),
            false => Err(damaged("an incomplete entry is followed by more data")),
        }
    }

    /// Reads `count` bytes; false if fewer are left.
    fn take(&mut self, count: u64) -> Parsed<bool> {
        self.bytes.clear();
        Ok(self.stream.by_ref().take(count).read_to_end(&mut self.bytes)? as u64 == count)
    }

    fn only_zeros_follow(&mut self) -> Parsed<bool> {
        loop {
            let piece = self.stream.fill_buf()?;
            let length = piece.len();
            if length == 0 || !is_zeros(piece) {
                return Ok(length == 0);
            }
            self.stream.consume(length);
        }
    }
}

fn is_zeros(bytes: &[u8]) -> bool {
    bytes.chunks(ZEROS.len()).all(|piece| *piece == ZEROS[..piece.len()])
}

/// Whether the bytes start with a whole transaction with this checksum. If so, the entry is not torn but has a corrupt length.
fn begins_with_entry(bytes: &[u8], sum: i64) -> bool {
    let mut running = Adler32::new();
    bytes.split_inclusive(|byte| *byte == END_MARK).any(|piece| {
        let Some(before) = piece.strip_suffix(&[END_MARK]) else { return false };
        running.write_slice(before);
        let fits = i64::from(running.checksum()) == sum;
        running.write_slice(&[END_MARK]);
        fits
    })
}
