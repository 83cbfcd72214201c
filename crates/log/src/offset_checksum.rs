//! A checksum of the base offsets in a replica's segment that has gaps.
//!
//! A batch's CRC does not cover its base offset, and the neighbouring batches do not contradict a wrong value that falls into a gap.
//! The checksum is the name of an empty file, so it is never torn, and recovery does not rebuild it from a corrupt segment.
//!
//! Invariants: a mismatch is corruption only if a second checksum shows that the segment still has the same batches, because
//! Apache Kafka changes segments without updating the file. The file is durably removed before other batches take the place of
//! those that it covers. Tested in `crates/log/tests/suite/offset_checksums.rs`.
use crate::error::LogError;
use crate::partition_log::{Log, Writer};
use crate::scan::{HeaderScan, Step};
use crate::segment::Segment;
use base::OpenMode;
use std::sync::atomic::Ordering;

const PREFIX: &str = ".zoolog_offset_checksum_";

/// Describes the batches in the first `size` bytes of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OffsetChecksum {
    base_offset: i64,
    size: u64,
    /// The offset after the last of these batches.
    end_offset: i64,
    /// The checksum of their CRCs and leader epochs.
    batches: u32,
    /// The checksum of their base offsets.
    offsets: u32,
}

/// Adds a value to a running checksum.
fn add(checksum: u32, value: [u8; 8]) -> u32 {
    let mut bytes = [0; 12];
    bytes[..4].copy_from_slice(&checksum.to_be_bytes());
    bytes[4..].copy_from_slice(&value);
    crc_fast::crc32_iscsi(&bytes)
}

impl OffsetChecksum {
    fn empty(base_offset: i64) -> OffsetChecksum {
        OffsetChecksum { base_offset, size: 0, end_offset: base_offset, batches: 0, offsets: 0 }
    }

    pub(crate) fn parse(file_name: &str) -> Option<OffsetChecksum> {
        let mut fields = file_name.strip_prefix(PREFIX)?.split('_');
        let checksum = OffsetChecksum {
            base_offset: fields.next()?.parse().ok()?,
            size: fields.next()?.parse().ok()?,
            end_offset: fields.next()?.parse().ok()?,
            batches: fields.next()?.parse().ok()?,
            offsets: fields.next()?.parse().ok()?,
        };
        (checksum.file_name() == file_name).then_some(checksum)
    }

    fn file_name(self) -> String {
        let OffsetChecksum { base_offset, size, end_offset, batches, offsets } = self;
        format!("{PREFIX}{base_offset}_{size}_{end_offset}_{batches}_{offsets}")
    }

    /// Adds the batches up to the position `size`. `None` if their headers do not end there.
    fn extend(mut self, segment: &Segment, size: u64) -> Result<Option<OffsetChecksum>, LogError> {
        let mut scan = HeaderScan::new(segment.file(), self.size, size);
        loop {
            match scan.step().map_err(|error| segment.read_error(self.size, error))? {
                Step::Found(found) => {
                    let header = &found.header;
                    let identity = (i64::from(header.partition_leader_epoch) << 32) | i64::from(header.crc);
                    self.batches = add(self.batches, identity.to_be_bytes());
                    self.offsets = add(self.offsets, header.base_offset.to_be_bytes());
                    self.size = found.end();
                    self.end_offset = header.next_offset();
                }
                Step::End => return Ok(Some(self)),
                Step::Broken(_) => return Ok(None),
            }
        }
    }
}

impl Segment {
    /// The checksum of all batches. It continues the current one, so earlier corruption remains detectable. `None` if there is no
    /// new batch, or if a header is unreadable, which reads and the scrub report.
    pub(crate) fn extended_offset_checksum(&self) -> Option<OffsetChecksum> {
        let current = self.offset_checksum.lock().unwrap_or(OffsetChecksum::empty(self.base_offset));
        current.extend(self, self.size()).ok().flatten().filter(|extended| *extended != current)
    }

    /// Compares the base offsets with their checksum, if the segment has one.
    pub(crate) fn verify_offset_checksum(&self) -> Result<(), LogError> {
        let Some(stored) = *self.offset_checksum.lock() else { return Ok(()) };
        let found = OffsetChecksum::empty(self.base_offset).extend(self, stored.size)?;
        if found.is_some_and(|found| found.batches == stored.batches && found.offsets != stored.offsets) {
            let reason = format!("the base offset of a batch does not match {}", stored.file_name());
            return Err(LogError::corrupt(self.path(), 0, reason));
        }
        Ok(())
    }
}

impl Log {
    /// Assigns the checksums in the directory to their segments, and durably removes the outdated ones. The log is being opened.
    pub(crate) fn load_offset_checksums(&self, mut checksums: Vec<OffsetChecksum>) -> Result<(), LogError> {
        checksums.sort_unstable();
        let mut outdated = Vec::new();
        for checksum in checksums {
            let segment = self.segments.read().get(&checksum.base_offset).cloned();
            match segment.filter(|segment| checksum.size <= segment.size()) {
                Some(segment) => outdated.extend(segment.offset_checksum.lock().replace(checksum)),
                None => outdated.push(checksum),
            }
        }
        outdated.iter().try_for_each(|checksum| self.remove_file(&self.dir.join(checksum.file_name())))?;
        if outdated.is_empty() { Ok(()) } else { self.sync_dir() }
    }

    /// Extends the checksums of the segments from `offset` on to their last batches. Only replicas have checksums.
    #[cold]
    pub(crate) fn extend_offset_checksums(&self, writer: &Writer, offset: i64) -> Result<(), LogError> {
        if writer.extent.is_none() {
            return Ok(());
        }
        for segment in self.segments_from(offset) {
            if let Some(checksum) = segment.extended_offset_checksum() {
                self.save_offset_checksum(&segment, checksum)?;
            }
        }
        Ok(())
    }

    /// Replaces the checksum of a segment, unless the disk is full. The next flush makes it durable. The append lock is held.
    pub(crate) fn save_offset_checksum(
        &self,
        segment: &Segment,
        checksum: OffsetChecksum,
    ) -> Result<(), LogError> {
        let path = self.dir.join(checksum.file_name());
        let created = self.world.disk.open(&path, OpenMode::ReadWrite);
        match created.map_err(|error| LogError::io("creating", &path, error)) {
            Ok(_) => {}
            Err(error) if error.is_out_of_space() => return Ok(()),
            Err(error) => return Err(error),
        }
        self.remove_offset_checksum(segment)?;
        *segment.offset_checksum.lock() = Some(checksum);
        self.dir_changed.store(true, Ordering::Release);
        Ok(())
    }

    /// The caller holds the append lock, and fsyncs the directory.
    pub(crate) fn remove_offset_checksum(&self, segment: &Segment) -> Result<(), LogError> {
        let removed = segment.offset_checksum.lock().take();
        removed.map_or(Ok(()), |checksum| self.remove_file(&self.dir.join(checksum.file_name())))
    }

    /// Replaces the checksum of the active segment if a truncation has removed batches that it covers.
    pub(crate) fn truncate_offset_checksum(&self, writer: &Writer, active: &Segment) -> Result<(), LogError> {
        if active.offset_checksum.lock().is_none_or(|checksum| checksum.size <= active.size()) {
            return Ok(());
        }
        self.remove_offset_checksum(active)?;
        self.extend_offset_checksums(writer, active.base_offset)?;
        self.sync_dir()
    }

    /// Verifies a checksum whose last batch the scrub has passed between `start` and `reached`. The checksum does not show which
    /// batch is corrupt, so an error sets `reached` to the start of the segment.
    pub(crate) fn scrub_offset_checksum(&self, start: i64, reached: &mut i64) -> Result<(), LogError> {
        let Some(segment) = self.segment_at(start) else { return Ok(()) };
        let Some(checksum) = *segment.offset_checksum.lock() else { return Ok(()) };
        let end = checksum.end_offset.min(self.end_offset_of(&segment));
        if end <= start || end > *reached {
            return Ok(());
        }
        let first = segment.base_offset.max(self.log_start_offset());
        segment.verify_offset_checksum().inspect_err(|_| *reached = first)
    }
}
