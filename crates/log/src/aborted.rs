//! The aborted transactions of a log: the `.txnindex` of the segment that holds their marker, in Kafka's format.
//!
//! A `read_committed` consumer receives aborted records like all others, along with the list that it uses to filter them out. So,
//! unlike the other indexes, this one must be complete. Invariants: an entry exists before its marker is readable, and is flushed
//! with it; entries are in marker order; a segment without an abort has no file.
//! Tested in `crates/log/tests/suite/transactions_model.rs`.
//!
//! The format has no checksum, and a missing file looks like a segment without aborts. So entries are used only if they match a checksum kept in
//! memory. Those of an earlier process get one when `rebuild` has derived them from the segment's batches.
mod rebuild;

use crate::error::LogError;
use crate::index::{Index, IndexEntry};
use crate::partition_log::Log;
use base::{Disk, Mutex};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// An aborted transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Aborted {
    /// The producer that owned the transaction.
    pub producer_id: i64,
    /// The offset of its first record.
    pub first_offset: i64,
    /// The offset of its marker.
    pub last_offset: i64,
    /// The last stable offset at the time of the abort: every transaction that began below it was complete.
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

/// The first offset of each producer's open transaction.
type OpenTransactions = BTreeMap<i64, i64>;

/// What is known about the content of an index.
#[derive(Clone)]
struct Verified {
    /// The checksum covers the entries whose marker is at or after this offset.
    from: i64,
    /// None if the index is known to be wrong.
    checksum: Option<u32>,
    /// The entries, while readers use them.
    cached: Option<Arc<Vec<Aborted>>>,
    /// The transactions that are open at the end of a closed segment, if a rebuild has found them.
    open_at_end: Option<OpenTransactions>,
}

impl Verified {
    fn new(from: i64, entries: &[Aborted]) -> Verified {
        Verified { from, checksum: Some(checksum(entries, from)), cached: None, open_at_end: None }
    }
}

/// The sum of the CRCs of the entries whose marker is at or after `from`.
fn checksum(entries: &[Aborted], from: i64) -> u32 {
    let mut bytes = Vec::new();
    entries.iter().filter(|entry| entry.last_offset >= from).fold(0, |sum, entry| {
        bytes.clear();
        entry.encode(&mut bytes);
        sum.wrapping_add(crc_fast::crc32_iscsi(&bytes))
    })
}

/// The `.txnindex` of one segment.
pub(crate) struct AbortedIndex {
    index: Index<Aborted>,
    exists: AtomicBool,
    /// Whether the file may have changes that are not fsynced.
    is_unsynced: AtomicBool,
    /// Held while the entries change or are loaded.
    verified: Mutex<Verified>,
}

impl AbortedIndex {
    pub(crate) fn new(disk: Arc<dyn Disk>, path: PathBuf, exists: bool) -> AbortedIndex {
        AbortedIndex {
            index: Index::new(disk, path),
            exists: exists.into(),
            is_unsynced: exists.into(),
            verified: Mutex::new(Verified::new(i64::MAX, &[])),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        self.index.path()
    }

    /// Whether there is a file.
    pub(crate) fn exists(&self) -> bool {
        self.exists.load(Ordering::Acquire)
    }

    /// Runs a closure on the index only if its file exists, because accessing it would create the file.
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
        let mut verified = self.verified.lock();
        self.exists.store(true, Ordering::Release);
        self.with("writing", |index| index.append(aborted))?;
        verified.checksum =
            verified.checksum.map(|sum| sum.wrapping_add(checksum(&[aborted], verified.from)));
        if let Some(cached) = &mut verified.cached {
            Arc::make_mut(cached).push(aborted);
        }
        self.is_unsynced.store(true, Ordering::Release);
        Ok(())
    }

    pub(crate) fn last(&self) -> Result<Option<Aborted>, LogError> {
        self.with("reading", Index::last)
    }

    /// Declares that the segment has no marker at or after `offset` yet, so that this process writes all those entries.
    pub(crate) fn trust_from(&self, offset: i64) {
        let mut verified = self.verified.lock();
        verified.from = verified.from.min(offset);
    }

    /// Takes over the checksum of the index whose file was renamed to this one's.
    pub(crate) fn copy_checksum_from(&self, other: &AbortedIndex) {
        let verified = other.verified.lock().clone();
        *self.verified.lock() = verified;
    }

    /// Frees the cached entries.
    pub(crate) fn drop_cache(&self) {
        self.verified.lock().cached = None;
    }

    fn read_all(&self) -> Result<Vec<Aborted>, LogError> {
        let mut entries = Vec::new();
        let push = |entry| {
            entries.push(entry);
            ControlFlow::Continue(())
        };
        self.with("reading", |index| index.visit_from(i64::MIN, push))?;
        Ok(entries)
    }

    /// All entries, if those whose marker is at or after `from` are known to be right.
    fn entries(&self, from: i64) -> Result<Option<Arc<Vec<Aborted>>>, LogError> {
        let mut verified = self.verified.lock();
        if from < verified.from {
            return Ok(None);
        }
        if verified.cached.is_none() {
            let entries = self.read_all()?;
            let is_intact = verified.checksum == Some(checksum(&entries, verified.from));
            verified.cached = is_intact.then(|| Arc::new(entries));
        }
        Ok(verified.cached.clone())
    }

    /// Whether every transaction that began below `offset` is known to have ended within this segment or before.
    fn ends_all_below(&self, offset: i64) -> bool {
        let verified = self.verified.lock();
        verified.open_at_end.as_ref().is_some_and(|open| open.values().all(|first| *first >= offset))
    }

    /// Whether the file contains only complete entries, and the marker of the last one is within `offsets`.
    pub(crate) fn is_sane(&self, offsets: std::ops::Range<i64>) -> Result<bool, LogError> {
        let is_torn = self.with("reading", |index| index.length_is_sane().map(|is_sane| !is_sane))?;
        let fits =
            |last: Aborted| offsets.contains(&last.last_offset) && last.first_offset < last.last_offset;
        Ok(!is_torn && self.last()?.is_none_or(fits))
    }

    /// Removes the entries whose marker is at or after `offset`.
    pub(crate) fn truncate_to(&self, offset: i64) -> Result<(), LogError> {
        let entries = self.entries(i64::MAX)?;
        let mut verified = self.verified.lock();
        let from = verified.from.min(offset);
        let checksum = entries.map(|all| checksum(&all, from).wrapping_sub(checksum(&all, offset)));
        *verified = Verified { from, checksum, cached: None, open_at_end: None };
        self.with("truncating", |index| index.truncate_while(|entry| entry.last_offset >= offset))?;
        self.is_unsynced.store(true, Ordering::Release);
        Ok(())
    }

    /// Puts these entries in the place of all, durably and at once. Nothing may append or flush meanwhile.
    pub(crate) fn replace(&self, disk: &dyn Disk, entries: &[Aborted]) -> Result<(), LogError> {
        let mut verified = self.verified.lock();
        if !entries.is_empty() || self.exists() {
            self.write()?;
            let mut content = Vec::with_capacity(entries.len() * Aborted::SIZE);
            entries.iter().for_each(|entry| entry.encode(&mut content));
            self.exists.store(true, Ordering::Release);
            let written = self.with("writing", |index| disk.write_file_atomic(index.path(), &content));
            self.release().and(written)?;
        }
        *verified = Verified::new(i64::MIN, entries);
        Ok(())
    }

    /// Writes the buffered entries to the file.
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
    /// The aborted transactions that may have records between `from` and `until`, in marker order. Call it after reading those
    /// records, for offsets below the last stable offset. It costs nothing for offsets after the last abort.
    ///
    /// # Errors
    /// `from` has been deleted in the meantime, possibly along with its transaction index.
    pub fn aborted_between(&self, from: i64, until: i64) -> Result<Vec<Aborted>, LogError> {
        // Without a transactional batch among the records, the list has no effect and is not worth a rebuild.
        let verifies = from < self.integrity.inherited_end.load(Ordering::Acquire)
            && self.integrity.has_transactions.load(Ordering::Acquire);
        let found = self.collect_aborted(from, until, verifies)?;
        match self.log_start_offset() {
            start if from < start => {
                Err(LogError::OffsetOutOfRange { offset: from, start, end: self.log_end_offset() })
            }
            _ => Ok(found),
        }
    }

    /// With `verifies`, entries that an earlier process wrote are first compared with the batches.
    pub(crate) fn collect_aborted(
        &self,
        from: i64,
        until: i64,
        verifies: bool,
    ) -> Result<Vec<Aborted>, LogError> {
        let mut found = Vec::new();
        if !verifies && from > self.last_aborted.load(Ordering::Acquire) {
            return Ok(found);
        }
        let segments = self.segments_from(from);
        for (index, segment) in segments.iter().enumerate() {
            let verified_from = if verifies { from.max(segment.base_offset) } else { i64::MAX };
            let entries = self.aborted_in(segment, verified_from)?;
            for aborted in &entries[entries.partition_point(|entry| entry.last_offset < from)..] {
                if aborted.first_offset < until {
                    found.push(*aborted);
                }
                if aborted.last_stable_offset >= until {
                    return Ok(found);
                }
            }
            let reaches_until = segments.get(index + 1).is_some_and(|next| next.base_offset >= until);
            if reaches_until && segment.aborted.ends_all_below(until) {
                break;
            }
        }
        Ok(found)
    }

    /// Finds the last abort, after the log was opened or truncated.
    pub(crate) fn find_last_aborted(&self) -> Result<(), LogError> {
        let segments = self.segments.read();
        let last =
            segments.values().rev().find_map(|segment| segment.aborted.last().transpose()).transpose()?;
        self.last_aborted.store(last.map_or(-1, |last| last.last_offset), Ordering::Release);
        Ok(())
    }
}
