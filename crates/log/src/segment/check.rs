//! Validates a segment file batch by batch, and finds the next readable batch after a corrupt region.
//!
//! Invariant: validation modifies no file. The indexes are rebuilt in memory; [`Segment::keep_check`] writes them.
//! Tested in `crates/log/tests/suite/damage.rs`.
use super::{MaxTimestamp, Segment, Times, ZEROS};
use crate::batch::Batch;
use crate::error::LogError;
use crate::header::{BatchHeader, HEADER_SIZE};
use crate::index::OffsetEntry;
use crate::scan::{BatchScan, Step};
use std::sync::atomic::Ordering;

/// How many bytes are searched at once for the next valid batch.
const SEARCH_BYTES: usize = 256 << 10;
/// The position of the magic byte in a batch.
const MAGIC_AT: usize = 16;
const MAGIC: u8 = 2;

/// The requirements on a segment's batches, in addition to their checksums.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchRequirements {
    /// Bytes between two entries of the index.
    pub(crate) index_interval: u64,
    /// Whether offsets must be contiguous, because the log was never compacted.
    pub(crate) gapless: bool,
    /// The base offset of the next segment, if there is one.
    pub(crate) next_base: Option<i64>,
    /// Offsets at which the log is known to have ended.
    pub(crate) recorded_ends: [i64; 2],
    /// Whether the last batch of the log can follow a gap. A leader appends without gaps.
    pub(crate) allows_gaps: bool,
    /// The offset of a batch whose leader epoch is known to be wrong.
    pub(crate) wrong_epoch_at: Option<i64>,
}

/// How far a check got.
#[derive(Clone, Debug)]
pub(crate) struct Checked {
    /// The position after the last valid batch.
    pub(crate) position: u64,
    /// The offset expected there.
    pub(crate) next_offset: i64,
    /// Why the check stopped before the end of the file.
    pub(crate) broken: Option<String>,
}

impl Segment {
    /// Resets the segment's state, so that its batches begin at `position` with `offset`.
    pub(crate) fn begin_check(&self, position: u64, offset: i64) -> Result<(), LogError> {
        self.offset_index.restart();
        self.time_index.restart();
        self.bytes_since_index.store(0, Ordering::Relaxed);
        *self.times.lock() = Times { max: None, first: None };
        if position == 0 {
            return Ok(());
        }
        // Lookups of this or a later offset start here, after the unreadable part.
        let entry = OffsetEntry { relative_offset: self.relative(offset), position: position as u32 };
        self.offset_index.append(entry).map_err(|error| Segment::index_io(error, self.offset_index.path()))
    }

    /// Checks the batches from `position`, where `offset` is expected, up to the first invalid one. Calls `visit` for each valid
    /// batch.
    pub(crate) fn check(
        &self,
        position: u64,
        offset: i64,
        demands: BatchRequirements,
        mut visit: impl FnMut(&Batch),
    ) -> Result<Checked, LogError> {
        let length = self.length()?;
        let mut scan = BatchScan::new(self.file(), position, length);
        let mut checked = Checked { position, next_offset: offset, broken: None };
        loop {
            let reason = match scan.step().map_err(|error| self.io("reading", error))? {
                Step::End => break,
                Step::Broken(reason) => reason,
                Step::Found((position, batch)) => {
                    match self.validate(&batch, position, checked.next_offset, demands)? {
                        None => {
                            self.note_batch(batch.header(), position, demands.index_interval)?;
                            visit(&batch);
                            checked.position = position + batch.size() as u64;
                            checked.next_offset = batch.header().next_offset();
                            continue;
                        }
                        Some(reason) => reason,
                    }
                }
            };
            checked.broken = Some(reason);
            break;
        }
        Ok(checked)
    }

    /// Sets the end of the segment to `position`, ignoring the rest of the file.
    pub(crate) fn end_check(&self, position: u64) {
        self.size.store(position, Ordering::Release);
        self.times.lock().max.get_or_insert(MaxTimestamp { timestamp: -1, offset: self.base_offset });
    }

    /// Writes the indexes that a check has built.
    pub(crate) fn keep_check(&self) -> Result<(), LogError> {
        self.write_sparse_indexes()
    }

    /// The file's length.
    pub(crate) fn length(&self) -> Result<u64, LogError> {
        self.file.length().map_err(|error| self.io("reading", error))
    }

    /// Whether the file contains only zeros from `position` on, because its space was preallocated or zero-filled.
    pub(crate) fn is_zero_from(&self, mut position: u64) -> Result<bool, LogError> {
        let length = self.length()?;
        while position < length {
            let most = (length - position).min(ZEROS.len() as u64) as usize;
            let piece = self.read(position, most)?;
            if piece.is_empty() || piece.iter().any(|byte| *byte != 0) {
                return Ok(false);
            }
            position += piece.len() as u64;
        }
        Ok(true)
    }

    /// Why a batch can't be part of this segment.
    fn validate(
        &self,
        batch: &Batch,
        position: u64,
        due: i64,
        demands: BatchRequirements,
    ) -> Result<Option<String>, LogError> {
        let header = batch.header();
        let offset = header.base_offset;
        if offset < due || header.last_offset_delta < 0 || !self.covers(header.last_offset()) {
            return Ok(Some(format!("found offset {offset}, expected at least {due}")));
        }
        if !batch.crc_is_valid() {
            return Ok(Some(format!("the CRC of the batch at offset {offset} is wrong")));
        }
        if demands.wrong_epoch_at == Some(offset) {
            return Ok(Some(format!(
                "the leader epoch of the batch at offset {offset} contradicts leader-epoch-checkpoint"
            )));
        }
        if offset == due {
            return Ok(None);
        }
        if demands.gapless {
            return Ok(Some(format!("found offset {offset}, expected {due}")));
        }
        // The CRC doesn't cover the offset. If compaction had created this gap, the next batch would have a higher offset still.
        let behind = self.read(position + batch.size() as u64, HEADER_SIZE)?;
        let next = BatchHeader::parse(&behind).ok().map(|header| header.base_offset).or(demands.next_base);
        let is_recorded =
            |base: i64| demands.recorded_ends.contains(&(base + i64::from(header.last_offset_delta) + 1));
        if next.is_none() && !is_recorded(offset) && (!demands.allows_gaps || is_recorded(due)) {
            return Ok(Some(format!("the last batch has offset {offset}; expected {due}")));
        }
        let is_false = next.is_some_and(|next| (due..header.next_offset()).contains(&next));
        Ok(is_false.then(|| format!("offset {offset} before {}", next.unwrap_or_default())))
    }

    /// The first valid batch after the unreadable one at `position`, with its position. Its offset is at least `due`.
    pub(crate) fn next_intact_batch(
        &self,
        position: u64,
        due: i64,
    ) -> Result<Option<(u64, Batch)>, LogError> {
        let length = self.length()?;
        // Usually only the body is corrupt, and the header still gives the position of the next batch.
        let header = BatchHeader::parse(&self.read(position, HEADER_SIZE)?);
        if let Ok(header) = header
            && let Some(batch) = self.intact_batch_at(position + header.size() as u64, due, length)?
        {
            return Ok(Some((position + header.size() as u64, batch)));
        }
        let mut start = position + 1;
        while start + HEADER_SIZE as u64 <= length {
            let piece = self.read(start, SEARCH_BYTES)?;
            if piece.len() < HEADER_SIZE {
                break;
            }
            for at in 0..=piece.len() - HEADER_SIZE {
                if piece[at + MAGIC_AT] != MAGIC {
                    continue;
                }
                let offset = piece[at..].first_chunk().map_or(-1, |bytes| i64::from_be_bytes(*bytes));
                if offset < due || !self.covers(offset) {
                    continue;
                }
                if let Some(batch) = self.intact_batch_at(start + at as u64, due, length)? {
                    return Ok(Some((start + at as u64, batch)));
                }
            }
            start += (piece.len() - HEADER_SIZE + 1) as u64;
        }
        Ok(None)
    }

    /// The batch at `position`, if it is complete and valid.
    pub(crate) fn intact_batch_at(
        &self,
        position: u64,
        due: i64,
        length: u64,
    ) -> Result<Option<Batch>, LogError> {
        let mut scan = BatchScan::new(self.file(), position, length);
        match scan.step().map_err(|error| self.io("reading", error))? {
            Step::Found((_, batch)) => {
                let header = batch.header();
                let fits = header.base_offset >= due && header.last_offset_delta >= 0;
                Ok((fits && self.covers(header.last_offset()) && batch.crc_is_valid()).then_some(batch))
            }
            _ => Ok(None),
        }
    }
}
