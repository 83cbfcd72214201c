//! Corruption that is found while a log is open: how it is confirmed and recorded, and the scrub that looks for it.
//!
//! Invariants: corruption is recorded only if it shows under the append lock, so a concurrent append or truncation is never mistaken for it.
//! A corrupt log stays online; only reads of the corrupt batch fail. Tested in `crates/log/tests/suite/corruption.rs`.
use crate::epochs::EpochStart;
use crate::error::LogError;
use crate::header::{BatchHeader, NO_LEADER_EPOCH};
use crate::partition_log::Log;
use crate::segment::Segment;
use crate::verify::VerifiedScan;
use base::{Counter, Mutex, OpenMode};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

const NO_CORRUPTION: i64 = i64::MIN;
/// The kind of the problem that a corrupt replica raises.
const PROBLEM: &str = "replica_corrupt";
/// An empty marker file: batches were appended with offset gaps, as happens on a follower of a compacted log.
pub(crate) const GAPS_FILE: &str = ".zoolog_offset_gaps";

/// What a log knows about the state of its files.
pub(crate) struct Integrity {
    /// The lowest offset that could not be read. It counts only from the log start offset on.
    corrupt_offset: AtomicI64,
    /// Whether the problem is raised.
    is_reported: AtomicBool,
    /// Whether the batches may have a leader epoch that the partition has not reached, so that a repair may remove another history.
    pub(crate) has_future_epoch: AtomicBool,
    /// Records below this offset were written by an earlier process.
    pub(crate) inherited_end: AtomicI64,
    /// The leader epochs that recovery took from a single batch. Those from `inherited_end` on have been truncated.
    pub(crate) unconfirmed_epochs: Vec<EpochStart>,
    /// Whether a transactional batch has been read from the files.
    pub(crate) has_transactions: AtomicBool,
    /// False if the directory is known to hold no files that were set aside.
    pub(crate) has_set_aside: AtomicBool,
    /// Whether [`GAPS_FILE`] exists.
    pub(crate) has_gaps_file: AtomicBool,
    /// The offset below which the extent allows gaps, or 0 if it allows none.
    pub(crate) gaps_end: AtomicI64,
    /// Held while a transaction index is rebuilt; taken before the append lock.
    pub(crate) rebuilding: Mutex<()>,
    pub(crate) corruptions: Counter,
    pub(crate) committed_truncations: Counter,
    scrubbed_bytes: Counter,
}

impl Integrity {
    pub(crate) fn new(
        log_end: i64,
        has_set_aside: bool,
        has_gaps_file: bool,
        unconfirmed_epochs: Vec<EpochStart>,
    ) -> Integrity {
        Integrity {
            corrupt_offset: NO_CORRUPTION.into(),
            is_reported: false.into(),
            has_future_epoch: false.into(),
            inherited_end: log_end.into(),
            unconfirmed_epochs,
            has_transactions: false.into(),
            has_set_aside: has_set_aside.into(),
            has_gaps_file: has_gaps_file.into(),
            gaps_end: 0.into(),
            rebuilding: Mutex::default(),
            corruptions: Counter::default(),
            committed_truncations: Counter::default(),
            scrubbed_bytes: Counter::default(),
        }
    }

    pub(crate) fn note_read(&self, header: &BatchHeader) {
        if header.is_transactional() {
            self.has_transactions.store(true, Ordering::Release);
        }
    }
}

/// The integrity of a log since it was opened, for monitoring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IntegrityMetrics {
    /// Whether it is known to hold a corrupt batch now.
    pub is_corrupt: bool,
    /// How often a corrupt batch or a wrong transaction index was found.
    pub corruptions: u64,
    /// How often records below the high watermark were removed.
    pub committed_truncations: u64,
    /// Bytes that the scrub has verified.
    pub scrubbed_bytes: u64,
}

/// The result of one step of the scrub.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scrubbed {
    /// Where the next step starts.
    pub next_offset: i64,
    /// How many bytes were verified.
    pub bytes: u64,
}

impl Log {
    /// The lowest offset that is known to be unreadable.
    #[inline]
    pub fn corrupt_offset(&self) -> Option<i64> {
        let offset = self.integrity.corrupt_offset.load(Ordering::Acquire);
        (offset >= self.log_start_offset()).then_some(offset)
    }

    /// The values for monitoring.
    pub fn integrity_metrics(&self) -> IntegrityMetrics {
        IntegrityMetrics {
            is_corrupt: self.corrupt_offset().is_some(),
            corruptions: self.integrity.corruptions.count(),
            committed_truncations: self.integrity.committed_truncations.count(),
            scrubbed_bytes: self.integrity.scrubbed_bytes.count(),
        }
    }

    /// Runs `read`, which keeps its argument at the offset that it has reached. If it finds corruption, it is repeated under the append lock, and
    /// what it finds then is recorded.
    pub(crate) fn confirming<T>(
        &self,
        read: impl Fn(&mut i64) -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        let mut offset = 0;
        match read(&mut offset) {
            Err(LogError::Corrupt { .. }) if self.corrupt_offset() != Some(offset) => {
                let _writer = self.writer.lock();
                self.check_open()?;
                read(&mut offset).inspect_err(|error| self.record_corruption(offset, error))
            }
            result => result,
        }
    }

    /// Records `error` if it is about corruption. The append lock is held.
    pub(crate) fn record_corruption(&self, offset: i64, error: &LogError) {
        let offset = offset.min(self.log_end_offset() - 1).max(self.log_start_offset());
        if matches!(error, LogError::Corrupt { .. })
            && self.corrupt_offset().is_none_or(|known| offset < known)
        {
            base::mark!("log.corruption_is_recorded");
            self.integrity.corrupt_offset.store(offset, Ordering::Release);
            self.integrity.corruptions.add(1);
            tracing::error!(
                partition = %self.partition, offset, %error,
                "a replica is corrupt; it is fetched again if another in-sync replica exists. Check the disk"
            );
            self.report_corruption();
        }
    }

    /// Everything from `offset` on has been removed. The append lock is held.
    pub(crate) fn note_truncation(&self, offset: i64) {
        self.integrity.inherited_end.fetch_min(offset, Ordering::AcqRel);
        if self.integrity.corrupt_offset.load(Ordering::Acquire) >= offset {
            self.integrity.corrupt_offset.store(NO_CORRUPTION, Ordering::Release);
            self.clear_corruption_report();
        }
    }

    /// Raises or clears the problem of a corrupt replica. The append lock is held.
    pub(crate) fn report_corruption(&self) {
        let is_replica = self.contiguous_from.load(Ordering::Acquire) != i64::MAX;
        let Some(offset) = self.corrupt_offset().filter(|_| is_replica) else {
            return self.clear_corruption_report();
        };
        let message = format!(
            "the replica of {} in {} has missing or corrupt records at offset {offset}; it is fetched again if another \
             in-sync replica exists, otherwise restore the segment",
            self.partition,
            self.dir.display()
        );
        self.world.problems.raise(PROBLEM, &self.dir.to_string_lossy(), message);
        self.integrity.is_reported.store(true, Ordering::Release);
    }

    pub(crate) fn clear_corruption_report(&self) {
        if self.integrity.is_reported.swap(false, Ordering::AcqRel) {
            self.world.problems.clear(PROBLEM, &self.dir.to_string_lossy());
        }
    }

    /// Records corruption if the log has a leader epoch that its partition has not reached. No CRC covers the epoch of a batch.
    pub fn check_leader_epochs(&self, current_epoch: i32) {
        let _writer = self.writer.lock();
        if let Some(entry) = self.leader_epochs().iter().find(|entry| entry.epoch > current_epoch) {
            let reason =
                format!("it has leader epoch {}, but the partition is in epoch {current_epoch}", entry.epoch);
            // If the batches contradict the entry, only the checkpoint is corrupt, and a repair fetches the same records again.
            let ends =
                [self.first_header_from(entry.start_offset), self.last_header_before(self.log_end_offset())];
            if !ends.iter().all(|it| it.is_some_and(|header| header.partition_leader_epoch <= current_epoch))
            {
                self.integrity.has_future_epoch.store(true, Ordering::Release);
            }
            self.record_corruption(entry.start_offset, &LogError::corrupt(&self.dir, 0, reason));
        }
    }

    /// Creates [`GAPS_FILE`], without which recovery takes a gap before the last batch for corruption.
    #[cold]
    pub(crate) fn allow_gaps(&self) -> Result<(), LogError> {
        let path = self.dir.join(GAPS_FILE);
        if !self.world.disk.exists(&path) {
            let created = self.world.disk.open(&path, OpenMode::ReadWrite);
            created.map_err(|error| self.fail_unless_out_of_space(LogError::io("creating", &path, error)))?;
            self.dir_changed.store(true, Ordering::Release);
        }
        self.integrity.has_gaps_file.store(true, Ordering::Release);
        Ok(())
    }

    /// The base offset of the segment after this one, or the log end offset.
    pub(crate) fn end_offset_of(&self, segment: &Segment) -> i64 {
        let segments = self.segments.read();
        let next = segments.range(segment.base_offset.saturating_add(1)..).next();
        next.map_or_else(|| self.log_end_offset(), |(base, _)| *base)
    }

    /// A scan to the end of a segment that starts before the batch with `offset`, so that this batch is compared with its predecessor.
    /// Deleted records are skipped where possible, so deleting a corrupt batch makes the rest readable.
    pub(crate) fn scan_from<'a>(
        &self,
        segment: &'a Segment,
        offset: i64,
    ) -> Result<VerifiedScan<'a>, LogError> {
        let mut position = segment.headers_from(offset - 1)?.position();
        let start = self.log_start_offset();
        if start > segment.base_offset
            && let Ok(Some(first)) = segment.locate(start)
            && first.header.base_offset == start
        {
            position = position.max(first.position);
        }
        Ok(VerifiedScan::new(segment, position..segment.size(), self.end_offset_of(segment)))
    }

    /// Verifies the batches at these offsets, and keeps `reached` at the first offset that is not verified. Producer state is
    /// replayed from headers alone, and a corrupt header would change it or end the replay without an error.
    pub(crate) fn verify_batches(&self, offsets: Range<i64>, reached: &mut i64) -> Result<(), LogError> {
        *reached = offsets.start.max(self.log_start_offset());
        for segment in self.segments_from(*reached) {
            *reached = segment.base_offset.max(*reached);
            if *reached >= offsets.end {
                break;
            }
            let mut scan = self.scan_from(&segment, *reached)?;
            while *reached < offsets.end
                && let Some((_, batch)) = scan.step()?
            {
                *reached = batch.header().next_offset().max(*reached);
            }
        }
        Ok(())
    }

    /// Verifies about `max_bytes` from `offset` on, and at the end of a segment its offset checksum and transaction index.
    ///
    /// # Errors
    /// Corruption, which is also recorded, or an I/O error.
    pub fn scrub(&self, offset: i64, max_bytes: u64) -> Result<Scrubbed, LogError> {
        self.check_open()?;
        let scrubbed = self.confirming(|reached| {
            let start = offset.max(self.log_start_offset());
            *reached = start;
            let bytes = self.scrub_batches(reached, max_bytes)?;
            self.scrub_offset_checksum(start, reached)?;
            Ok(Scrubbed { next_offset: *reached, bytes })
        })?;
        self.integrity.scrubbed_bytes.add(scrubbed.bytes);
        if self.integrity.has_transactions.load(Ordering::Acquire)
            && let Some(segment) = self.segment_at(offset)
            && self.end_offset_of(&segment) <= scrubbed.next_offset
        {
            self.aborted_in(&segment, segment.base_offset)?;
        }
        Ok(scrubbed)
    }

    fn scrub_batches(&self, offset: &mut i64, max_bytes: u64) -> Result<u64, LogError> {
        let Some(segment) = self.segment_at(*offset) else { return Ok(0) };
        let (end_offset, mut bytes) = (self.end_offset_of(&segment), 0);
        let mut scan = self.scan_from(&segment, *offset)?;
        while let Some((position, batch)) = scan.step()? {
            let header = batch.header();
            let epoch = header.partition_leader_epoch;
            // Recovery lists no such epoch, so the checkpoint may have no entry to compare it with.
            if epoch < NO_LEADER_EPOCH {
                let reason = format!("a batch has the invalid leader epoch {epoch}");
                return Err(LogError::corrupt(segment.path(), position, reason));
            }
            if let Some(expected) = self.epoch_at(header.base_offset)
                && epoch != expected
                && epoch != NO_LEADER_EPOCH
                && !self.is_superseded_epoch(header, expected, scan.following_header()?)
            {
                let reason =
                    format!("a batch has leader epoch {epoch}, but leader-epoch-checkpoint says {expected}");
                return Err(LogError::corrupt(segment.path(), position, reason));
            }
            self.integrity.note_read(header);
            if header.next_offset() > *offset {
                *offset = header.next_offset();
                bytes += batch.size() as u64;
                if bytes >= max_bytes {
                    return Ok(bytes);
                }
            }
        }
        if *offset < end_offset && self.is_current(&segment) {
            self.check_gap(*offset..end_offset)?;
        }
        *offset = end_offset.max(*offset);
        Ok(bytes)
    }
}
