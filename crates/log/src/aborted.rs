//! The aborted transactions of a log: the `.txnindex` of the segment that holds their marker, in Kafka's format.
//!
//! A reader of committed data gets aborted records like all others, and with them the list by which it leaves them out. So, unlike the
//! other indexes, this one must be complete. Invariants: an entry is there before its marker can be read, and is flushed with it; entries
//! are in the order of their markers; a segment without an abort has no file.
use crate::error::LogError;
use crate::index::{Index, IndexEntry};
use crate::partition_log::Log;
use base::Disk;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// An aborted transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Aborted {
    /// Whose it was.
    pub producer_id: i64,
    /// The offset of its first record.
    pub first_offset: i64,
    /// The offset of its marker.
    pub last_offset: i64,
    /// Every transaction that began below this offset had its marker by then.
    pub last_stable_offset: i64,
}

impl IndexEntry for Aborted {
    const SIZE: usize = 34;

    fn key(&self) -> i64 {
        self.last_offset
    }

    fn encode(&self, output: &mut Vec<u8>) {
        // The version.
        output.extend_from_slice(&[0, 0]);
        for field in [self.producer_id, self.first_offset, self.last_offset, self.last_stable_offset] {
            output.extend_from_slice(&field.to_be_bytes());
        }
    }

    fn decode(bytes: &[u8]) -> Aborted {
        let field = |number: usize| {
            let rest = bytes.get(2 + number * 8..).unwrap_or_default();
            rest.first_chunk().map_or(0, |chunk| i64::from_be_bytes(*chunk))
        };
        Aborted {
            producer_id: field(0),
            first_offset: field(1),
            last_offset: field(2),
            last_stable_offset: field(3),
        }
    }
}

/// The `.txnindex` of one segment.
pub(crate) struct AbortedIndex {
    index: Index<Aborted>,
    exists: AtomicBool,
    /// Whether the file may lack something that the medium should have.
    is_unsynced: AtomicBool,
}

impl AbortedIndex {
    pub(crate) fn new(disk: Arc<dyn Disk>, path: PathBuf) -> AbortedIndex {
        let exists = disk.exists(&path);
        AbortedIndex { index: Index::new(disk, path), exists: exists.into(), is_unsynced: exists.into() }
    }

    pub(crate) fn path(&self) -> &Path {
        self.index.path()
    }

    /// Whether there is a file.
    pub(crate) fn exists(&self) -> bool {
        self.exists.load(Ordering::Acquire)
    }

    /// Does something with the index unless there is none, as that would make one.
    fn with<T: Default>(
        &self,
        action: &'static str,
        work: impl FnOnce(&Index<Aborted>) -> std::io::Result<T>,
    ) -> Result<T, LogError> {
        match self.exists() {
            true => work(&self.index).map_err(|error| LogError::io(action, self.path(), error)),
            false => Ok(T::default()),
        }
    }

    pub(crate) fn append(&self, aborted: Aborted) -> Result<(), LogError> {
        self.exists.store(true, Ordering::Release);
        self.with("writing", |index| index.append(aborted))?;
        self.is_unsynced.store(true, Ordering::Release);
        Ok(())
    }

    pub(crate) fn last(&self) -> Result<Option<Aborted>, LogError> {
        self.with("reading", Index::last)
    }

    /// Visits the entries whose marker is at or behind `offset`.
    pub(crate) fn visit_from(
        &self,
        offset: i64,
        visit: impl FnMut(Aborted) -> ControlFlow<()>,
    ) -> Result<(), LogError> {
        self.with("reading", |index| index.visit_from(offset, visit))
    }

    /// Whether it holds whole entries, the last of which is that of a marker within these offsets.
    pub(crate) fn is_sane(&self, offsets: std::ops::Range<i64>) -> Result<bool, LogError> {
        let is_torn = self.with("reading", |index| index.length_is_sane().map(|is_sane| !is_sane))?;
        let fits =
            |last: Aborted| offsets.contains(&last.last_offset) && last.first_offset < last.last_offset;
        Ok(!is_torn && self.last()?.is_none_or(fits))
    }

    /// Removes the entries whose marker is at or behind `offset`.
    pub(crate) fn truncate_to(&self, offset: i64) -> Result<(), LogError> {
        self.with("truncating", |index| index.truncate_while(|entry| entry.last_offset >= offset))?;
        self.is_unsynced.store(true, Ordering::Release);
        Ok(())
    }

    /// Puts these entries in the place of all, durably and at once. Only while the log is being opened.
    pub(crate) fn replace(&self, disk: &dyn Disk, entries: &[Aborted]) -> Result<(), LogError> {
        if entries.is_empty() && !self.exists() {
            return Ok(());
        }
        self.release()?;
        let mut content = Vec::with_capacity(entries.len() * Aborted::SIZE);
        entries.iter().for_each(|entry| entry.encode(&mut content));
        self.exists.store(true, Ordering::Release);
        self.with("writing", |index| disk.write_file_atomic(index.path(), &content))
    }

    /// Writes what waits in memory.
    pub(crate) fn write(&self) -> Result<(), LogError> {
        self.with("writing", Index::write)
    }

    pub(crate) fn sync(&self) -> Result<(), LogError> {
        match self.is_unsynced.swap(false, Ordering::AcqRel) {
            true => self.with("flushing", Index::sync),
            false => Ok(()),
        }
    }

    pub(crate) fn hold(&self) -> Result<(), LogError> {
        self.with("opening", Index::hold)
    }

    pub(crate) fn release(&self) -> Result<(), LogError> {
        self.with("writing", Index::release)
    }
}

impl Log {
    /// The aborted transactions that may have records from `from` up to `until`, in the order of their markers. To be asked after these
    /// were read, for offsets below the last stable one. Costs nothing behind the last abort.
    ///
    /// # Errors
    /// `from` has been deleted meanwhile, and perhaps what tells of its transactions.
    pub fn aborted_between(&self, from: i64, until: i64) -> Result<Vec<Aborted>, LogError> {
        let found = self.collect_aborted(from, until)?;
        match self.log_start_offset() {
            start if from < start => {
                Err(LogError::OffsetOutOfRange { offset: from, start, end: self.log_end_offset() })
            }
            _ => Ok(found),
        }
    }

    pub(crate) fn collect_aborted(&self, from: i64, until: i64) -> Result<Vec<Aborted>, LogError> {
        let mut found = Vec::new();
        if from > self.last_aborted.load(Ordering::Acquire) {
            return Ok(found);
        }
        let mut is_complete = false;
        for segment in self.segments_from(from) {
            segment.aborted.visit_from(from, |aborted| {
                if aborted.first_offset < until {
                    found.push(aborted);
                }
                is_complete = aborted.last_stable_offset >= until;
                if is_complete { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
            if is_complete {
                break;
            }
        }
        Ok(found)
    }

    /// Looks up where the last abort is, after the log was opened or cut.
    pub(crate) fn find_last_aborted(&self) -> Result<(), LogError> {
        let segments = self.segments.read();
        let last =
            segments.values().rev().find_map(|segment| segment.aborted.last().transpose()).transpose()?;
        self.last_aborted.store(last.map_or(-1, |last| last.last_offset), Ordering::Release);
        Ok(())
    }
}
