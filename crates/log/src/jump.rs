//! The control batch that lets a log without gaps continue at a much higher offset.
//!
//! The batch follows the gap and names both of its ends, so the CRC distinguishes the gap from lost records. It stands for all
//! skipped offsets: it is replicated, committed and truncated as one entry.
//!
//! Invariant: the gap is too wide for a segment, so the batch is always the first of its segment.
//! Tested in `crates/log/tests/suite/jumps.rs`.
use crate::batch::Batch;
use crate::builder::{BatchBuilder, BuildError};
use crate::records::{RecordHeader, Scratch};

/// Version 0 and the control record type 10000, which consumers skip like any unknown type.
const KEY: [u8; 4] = [0, 0, 0x27, 0x10];

impl Batch {
    /// The fewest offsets that a [jump](Batch::jump) skips.
    pub const JUMP_MIN: i64 = 1 << 31;

    /// The batch that moves the end of a log from `end` to an offset above `past`.
    pub fn jump(end: i64, past: i64, epoch: i32, time_ms: i64) -> Result<Batch, BuildError> {
        let base = past.max(end.saturating_add(Batch::JUMP_MIN));
        let mut builder = BatchBuilder::new(base).leader_epoch(epoch).control();
        let no_headers: [RecordHeader<'_>; 0] = [];
        builder.append(
            time_ms,
            Some(&KEY),
            Some(&[end, base].map(i64::to_be_bytes).concat()),
            &no_headers,
        )?;
        builder.build()
    }

    /// Where the previous batch ends in a log without gaps: the base offset, unless this is a [jump](Batch::jump).
    #[inline]
    pub fn start_offset(&self) -> i64 {
        let header = self.header();
        if header.is_control() { self.jumps_from().unwrap_or(header.base_offset) } else { header.base_offset }
    }

    #[cold]
    fn jumps_from(&self) -> Option<i64> {
        let mut scratch = Scratch::new();
        let record = self.records(&mut scratch).ok()?.next()?.ok().filter(|it| it.key == Some(&KEY))?;
        let (end, base) = record.value?.split_first_chunk()?;
        (base == self.header().base_offset.to_be_bytes()).then_some(i64::from_be_bytes(*end))
    }
}
