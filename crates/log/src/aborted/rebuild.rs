//! Derives a segment's transaction index from its batches while the log is open, and replaces the file if that differs.
//!
//! Invariant: appends continue during the scan. Only what they add meanwhile is read under the append lock.
//! Tested in `crates/log/tests/suite/corruption.rs`.
use super::{Aborted, OpenTransactions, Verified};
use crate::error::LogError;
use crate::marker::MarkerOutcome;
use crate::partition_log::Log;
use crate::replay::read_snapshot;
use crate::segment::Segment;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The state of a scan through a segment.
struct Derived {
    open: OpenTransactions,
    aborted: Vec<Aborted>,
    next_offset: i64,
}

impl Log {
    /// The entries of a segment's transaction index. Those whose marker is at or after `from` are right, even if the file is not.
    pub(crate) fn aborted_in(&self, segment: &Segment, from: i64) -> Result<Arc<Vec<Aborted>>, LogError> {
        if let Some(entries) = segment.aborted.entries(from)? {
            return Ok(entries);
        }
        let _rebuilding = self.integrity.rebuilding.lock();
        if let Some(entries) = segment.aborted.entries(from)? {
            return Ok(entries);
        }
        let (mut open, between) = self.open_transactions_before(segment);
        for earlier in between.iter().rev() {
            open = self.rebuild_index(earlier, &open)?.open;
        }
        Ok(Arc::new(self.rebuild_index(segment, &open)?.aborted))
    }

    /// The open transactions at the nearest segment boundary where they are known, and the segments from there to this one, newest first.
    fn open_transactions_before(&self, segment: &Segment) -> (OpenTransactions, Vec<Arc<Segment>>) {
        let (mut base, mut between) = (segment.base_offset, Vec::new());
        loop {
            if let Ok(producers) = read_snapshot(&*self.world.disk, &self.dir, base) {
                let open =
                    producers.iter().filter_map(|(id, entry)| Some((*id, entry.transaction_first_offset?)));
                return (open.collect(), between);
            }
            let previous = self.segments.read().range(..base).next_back().map(|(_, found)| found.clone());
            let Some(previous) = previous else { return (OpenTransactions::new(), between) };
            if let Some(open) = &previous.aborted.verified.lock().open_at_end {
                return (open.clone(), between);
            }
            base = previous.base_offset;
            between.push(previous);
        }
    }

    fn rebuild_index(&self, segment: &Segment, open: &OpenTransactions) -> Result<Derived, LogError> {
        let offsets = segment.base_offset..self.end_offset_of(segment);
        if let Some(offset) = self.corrupt_offset().filter(|offset| offsets.contains(offset)) {
            // Each retry of a consumer would read the segment again, and fail again.
            return Err(LogError::corrupt(segment.path(), 0, format!("offset {offset} cannot be read")));
        }
        let start = || Derived { open: open.clone(), aborted: Vec::new(), next_offset: segment.base_offset };
        let truncations = self.writer.lock().truncations;
        let mut derived = start();
        let unlocked = match self.derive(segment, &mut derived) {
            // Only corruption needs a second look under the lock.
            Err(error @ LogError::Io { .. }) => return Err(error),
            unlocked => unlocked,
        };
        let writer = self.writer.lock();
        self.check_open()?;
        if !self.is_current(segment) {
            return unlocked.map(|()| derived);
        }
        if writer.truncations != truncations {
            derived = start();
        }
        self.derive(segment, &mut derived)
            .inspect_err(|error| self.record_corruption(derived.next_offset, error))?;
        let index = &segment.aborted;
        let stored = index.read_all()?;
        if stored != derived.aborted {
            // Compaction and deletion remove batches that the entries were made from, so a difference proves nothing then. A
            // transaction can have begun in the deleted part of an earlier segment.
            let deleted = 0..self.log_start_offset();
            let is_explained = self.may_be_compacted()
                || deleted.contains(&segment.base_offset)
                || stored.iter().any(|it| deleted.contains(&it.first_offset.min(it.last_stable_offset)));
            if !is_explained {
                self.integrity.corruptions.add(1);
                tracing::error!(file = %index.path().display(), "a transaction index is missing or corrupt; rebuilding it from the log");
            }
            let _flushing = self.flushing.lock();
            index.replace(&*self.world.disk, &derived.aborted)?;
        }
        let is_closed = self.active().base_offset != segment.base_offset;
        let open_at_end = is_closed.then(|| derived.open.clone());
        if let Some(last) = derived.aborted.last() {
            self.last_aborted.fetch_max(last.last_offset, Ordering::AcqRel);
        }
        *index.verified.lock() = Verified { open_at_end, ..Verified::new(i64::MIN, &derived.aborted) };
        Ok(derived)
    }

    /// Continues a scan to the end of the segment.
    fn derive(&self, segment: &Segment, derived: &mut Derived) -> Result<(), LogError> {
        let mut scan = self.scan_from(segment, derived.next_offset)?;
        while let Some((_, batch)) = scan.step()? {
            let header = batch.header();
            if header.base_offset < derived.next_offset {
                continue;
            }
            derived.next_offset = header.next_offset();
            let (producer_id, offset) = (header.producer_id, header.base_offset);
            if !header.is_transactional() {
                continue;
            }
            if !header.is_control() {
                derived.open.entry(producer_id).or_insert(offset);
            } else if let Some(first_offset) = derived.open.remove(&producer_id)
                && MarkerOutcome::of(&batch).is_some_and(|verdict| !verdict.commits)
            {
                let last_stable_offset = derived.open.values().copied().min().unwrap_or(offset + 1);
                derived.aborted.push(Aborted {
                    producer_id,
                    first_offset,
                    last_offset: offset,
                    last_stable_offset,
                });
            }
        }
        Ok(())
    }
}
