//! Which leader process appended which offsets, and the file `.zoolog_writers`.
//!
//! After a restore, two leaders can use the same epoch for different records. Each broker process therefore has a random
//! writer ID, which followers store with the offsets that they copy. Compaction and tiering do not change it.
//!
//! Invariants: a span counts only for records of its epoch, so a missing span makes the writer unknown, never wrong. The file
//! can therefore be written without fsync. A span that a truncation removes is durably gone before the next append.
//! Tested in `crates/log/tests/suite/histories.rs`.
use crate::error::LogError;
use crate::partition_log::{Log, Writer};
use base::{Disk, OpenMode};
use std::path::Path;

pub(crate) const FILE: &str = ".zoolog_writers";
/// How many of the newest spans are kept.
const SPANS_MAX: usize = 256;
/// The size of a span in the file: start offset, epoch and writer ID. A CRC-32C of all spans follows them.
const SPAN_BYTES: usize = 20;

/// The records from an offset up to the next span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriterSpan {
    /// The first offset.
    pub start_offset: i64,
    /// The leader epoch of the records.
    pub epoch: i32,
    /// The ID of the process that appended them as leader.
    pub writer_id: i64,
}

/// The spans of one log, ordered by start offset.
#[derive(Debug, Default)]
pub(crate) struct WriterSpans {
    spans: Vec<WriterSpan>,
    /// The start offset of the last span in the file.
    last_saved: Option<i64>,
}

impl WriterSpans {
    /// Reads the file. One that is missing, torn or corrupt has no spans.
    pub(crate) fn load(disk: &dyn Disk, dir: &Path) -> WriterSpans {
        let content = disk.read_file(&dir.join(FILE), (SPANS_MAX * SPAN_BYTES + 4) as u64);
        let spans = content.ok().and_then(|content| decode(&content)).unwrap_or_default();
        WriterSpans { last_saved: spans.last().map(|span| span.start_offset), spans }
    }

    /// The span that contains `offset`, if it is for records of `epoch`.
    pub(crate) fn at(&self, offset: i64, epoch: i32) -> Option<WriterSpan> {
        self.containing(offset).filter(|span| span.epoch == epoch)
    }

    /// The last span that starts at or before `offset`. If a later span is missing, it has another epoch than the record.
    pub(crate) fn containing(&self, offset: i64) -> Option<WriterSpan> {
        self.spans.iter().rfind(|span| span.start_offset <= offset).copied()
    }

    pub(crate) fn all(&self) -> &[WriterSpan] {
        &self.spans
    }

    fn truncate(&mut self, end: i64) {
        self.spans.truncate(self.spans.partition_point(|span| span.start_offset < end));
    }

    fn push(&mut self, span: WriterSpan) {
        self.truncate(span.start_offset);
        if self.spans.last().is_none_or(|last| (last.epoch, last.writer_id) != (span.epoch, span.writer_id)) {
            self.spans.push(span);
            self.spans.drain(..self.spans.len().saturating_sub(SPANS_MAX));
        }
    }

    fn encode(&self) -> Vec<u8> {
        let mut content = Vec::with_capacity(self.spans.len() * SPAN_BYTES + 4);
        for span in &self.spans {
            content.extend(span.start_offset.to_be_bytes());
            content.extend(span.epoch.to_be_bytes());
            content.extend(span.writer_id.to_be_bytes());
        }
        content.extend(crc_fast::crc32_iscsi(&content).to_be_bytes());
        content
    }
}

fn decode(content: &[u8]) -> Option<Vec<WriterSpan>> {
    let (spans, crc) = content.split_last_chunk()?;
    if crc_fast::crc32_iscsi(spans) != u32::from_be_bytes(*crc) {
        return None;
    }
    let span = |bytes: &[u8]| {
        let (start_offset, rest) = bytes.split_first_chunk()?;
        let (epoch, writer_id) = rest.split_first_chunk()?;
        Some(WriterSpan {
            start_offset: i64::from_be_bytes(*start_offset),
            epoch: i32::from_be_bytes(*epoch),
            writer_id: i64::from_be_bytes(writer_id.try_into().ok()?),
        })
    };
    spans.chunks(SPAN_BYTES).map(span).collect()
}

impl Log {
    /// Records which leader process wrote the batches that are appended next. A span that starts earlier takes effect at the log
    /// end offset.
    /// The file is written with the next batch, so that an election does not wait for the disk.
    pub fn add_writers(&self, spans: impl IntoIterator<Item = WriterSpan>) {
        let mut writer = self.writer.lock();
        let mut writers = self.writers.write();
        for span in spans {
            writers.push(WriterSpan { start_offset: span.start_offset.max(self.log_end_offset()), ..span });
            writer.has_unsaved_files = true;
        }
    }

    /// The ID of the process that appended the record at `offset`, if it is known. The record may be deleted; its epoch then no
    /// longer shows whether its span is missing.
    pub fn writer_at(&self, offset: i64) -> Option<i64> {
        let span = self.writers.read().containing(offset)?;
        self.epoch_at(offset).is_none_or(|epoch| epoch == span.epoch).then_some(span.writer_id)
    }

    /// The leader epoch of the last record of a log that has deleted all its records, if it is known. It is too low if a span
    /// is missing.
    pub fn last_deleted_epoch(&self) -> Option<i32> {
        let end = self.log_end_offset();
        if self.log_start_offset() < end {
            return None;
        }
        self.writers.read().containing(end - 1).map(|span| span.epoch)
    }

    /// The spans that a replica needs for the records in `from..until`, if its last record is of `last_epoch`.
    #[inline]
    pub fn writers_for(&self, from: i64, until: i64, last_epoch: i32) -> Vec<WriterSpan> {
        let spans = &self.writers.read().spans;
        if spans.last().is_none_or(|last| last.start_offset < from && last.epoch == last_epoch) {
            return Vec::new();
        }
        let first = spans.partition_point(|span| span.start_offset <= from).saturating_sub(1);
        let is_new = |span: &&WriterSpan| span.start_offset >= from || span.epoch != last_epoch;
        spans[first..].iter().take_while(|span| span.start_offset < until).filter(is_new).copied().collect()
    }

    /// Writes the files that precede a new writer's first batch. The append lock is held.
    #[cold]
    pub(crate) fn save_unsaved_files(&self, writer: &mut Writer) -> Result<(), LogError> {
        writer.has_unsaved_files = false;
        self.create_extent_marker(writer)?;
        self.save_writers(false)
    }

    /// Forgets the spans from `end` on. The append lock is held.
    pub(crate) fn forget_writers_from(&self, end: i64) -> Result<(), LogError> {
        let mut writers = self.writers.write();
        writers.truncate(end);
        let is_outdated = writers.last_saved.is_some_and(|start| start >= end);
        drop(writers);
        if is_outdated { self.save_writers(true) } else { Ok(()) }
    }

    /// Without space the file stays empty or incomplete, which only makes the writers unknown.
    fn save_writers(&self, is_durable: bool) -> Result<(), LogError> {
        let mut writers = self.writers.write();
        if writers.spans.is_empty() && writers.last_saved.is_none() {
            return Ok(());
        }
        writers.last_saved = writers.spans.last().map(|span| span.start_offset);
        let (path, content) = (self.dir.join(FILE), writers.encode());
        drop(writers);
        let saved = self.world.disk.open(&path, OpenMode::Truncate).and_then(|file| {
            let written = file.write_all_at(&content, 0);
            if is_durable { file.sync_data().and(written) } else { written }
        });
        match saved.map_err(|error| LogError::io("writing", &path, error)) {
            Err(error) if !error.is_out_of_space() => Err(self.fail(error)),
            _ => Ok(()),
        }
    }
}
