//! An in-memory log, with batches, a flushed offset and snapshots.
//!
//! Invariants: `flushed` is on a batch boundary within the log. Batches are written, sent and lost atomically. Entries below
//! `start` are kept for checking invariants, and the core never sees them.

use std::sync::Arc;

use quorum::{LogOffset, LogView, VoterSet};

/// What an entry holds.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Payload {
    /// The first entry of an epoch, by its leader.
    LeaderChange(i32),
    /// A voter set.
    Voters(Arc<VoterSet>),
    /// A client's entry, with a unique number.
    Data(u64),
}

/// One entry. Its offset is its index.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Entry {
    /// The epoch of its batch.
    pub epoch: i32,
    /// What it holds.
    pub payload: Payload,
    /// Whether it is the last one of its batch.
    pub ends_batch: bool,
}

/// The log of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct VirtualLog {
    /// All entries, from offset 0.
    pub entries: Vec<Entry>,
    /// The log start offset. A snapshot covers everything below it.
    pub start: i64,
    /// Everything below survives a crash.
    pub flushed: i64,
    /// The newest snapshot.
    pub snapshot: Option<LogOffset>,
    /// The previous snapshot, which is also kept.
    pub older: Option<LogOffset>,
}

impl VirtualLog {
    /// The log of a node that has just replaced everything with a snapshot.
    pub fn from_snapshot(entries: Vec<Entry>, snapshot: LogOffset) -> Self {
        Self {
            entries,
            start: snapshot.offset,
            flushed: snapshot.offset,
            snapshot: Some(snapshot),
            older: None,
        }
    }

    /// One past the last entry.
    pub fn end_offset(&self) -> i64 {
        self.entries.len() as i64
    }

    /// The epoch of the entry before `offset`; 0 if there is none.
    pub fn epoch_before(&self, offset: i64) -> i32 {
        self.before(offset).map_or(0, |entry| entry.epoch)
    }

    fn before(&self, offset: i64) -> Option<&Entry> {
        usize::try_from(offset - 1).ok().and_then(|at| self.entries.get(at))
    }

    /// Appends entries that are written, sent and lost together.
    pub fn append_batch(&mut self, epoch: i32, payloads: Vec<Payload>) {
        let last = payloads.len();
        for (at, payload) in payloads.into_iter().enumerate() {
            self.entries.push(Entry { epoch, payload, ends_batch: at + 1 == last });
        }
    }

    /// Appends one entry; returns its offset.
    pub fn append(&mut self, epoch: i32, payload: Payload) -> i64 {
        self.append_batch(epoch, vec![payload]);
        self.end_offset() - 1
    }

    pub(crate) fn is_edge(&self, offset: i64) -> bool {
        offset == 0 || self.before(offset).is_some_and(|entry| entry.ends_batch)
    }

    /// Truncates the log to `offset`.
    pub fn truncate_to(&mut self, offset: i64) {
        self.entries.truncate(usize::try_from(offset).unwrap_or(0));
        self.flushed = self.flushed.min(offset);
    }

    /// Flushes everything.
    pub fn flush(&mut self) {
        self.flushed = self.end_offset();
    }

    /// The end offsets of the unflushed batches, preceded by the flushed offset itself.
    pub(crate) fn unflushed_edges(&self) -> impl Iterator<Item = i64> {
        (self.flushed..=self.end_offset()).filter(|offset| self.is_edge(*offset))
    }

    /// Loses the entries from the batch containing `offset` onwards. A log that would end below its newest snapshot starts after
    /// that snapshot instead.
    pub fn lose_from(&mut self, offset: i64) {
        let edge = (0..=offset).rev().find(|offset| self.is_edge(*offset)).unwrap_or(0);
        let snapshot = self.snapshot.map_or(0, |snapshot| snapshot.offset);
        self.truncate_to(edge.max(snapshot));
        if edge < snapshot {
            self.start = snapshot;
            self.older = None;
        }
    }

    /// Takes a snapshot of everything below `offset`, keeps the one before it, and drops the entries that the older one covers.
    pub fn compact(&mut self, offset: i64) {
        assert!(offset <= self.flushed && offset >= self.start, "a snapshot ends within the flushed log");
        self.older = self.snapshot;
        self.snapshot = Some(LogOffset::new(offset, self.epoch_before(offset)));
        self.start = self.older.map_or(offset, |older| older.offset);
    }

    /// The voter sets at or above `from`, with their offsets.
    pub fn voters(&self, from: i64) -> Vec<(i64, VoterSet)> {
        let sets = (0..).zip(&self.entries).filter_map(|(offset, entry)| match &entry.payload {
            Payload::Voters(set) if offset >= from => Some((offset, VoterSet::clone(set))),
            _ => None,
        });
        sets.collect()
    }

    /// The entries of the complete batches from `from` up to at most `to`.
    pub(crate) fn read(&self, from: i64, to: i64) -> &[Entry] {
        let place = |offset: i64| usize::try_from(offset).unwrap_or(0).min(self.entries.len());
        &self.entries[place(from)..place(to).max(place(from))]
    }
}

impl LogView for VirtualLog {
    fn start(&self) -> LogOffset {
        LogOffset::new(self.start, self.epoch_before(self.start))
    }

    fn end(&self) -> LogOffset {
        let end = self.end_offset();
        LogOffset::new(end, self.epoch_before(end))
    }

    fn flushed(&self) -> i64 {
        self.flushed
    }

    /// An entry counts as one byte.
    fn read_end(&self, offset: i64, max_bytes: u32) -> Option<i64> {
        let end = self.end_offset();
        (end.min(offset + i64::from(max_bytes.max(1)))..=end).find(|offset| self.is_edge(*offset))
    }

    fn snapshot(&self) -> Option<LogOffset> {
        self.snapshot
    }

    fn replica_snapshot(&self) -> Option<LogOffset> {
        self.older.or(self.snapshot)
    }

    fn snapshot_size(&self, snapshot: LogOffset) -> Option<u64> {
        [self.snapshot, self.older].contains(&Some(snapshot)).then_some(snapshot.offset.unsigned_abs())
    }

    fn end_offset_for_epoch(&self, epoch: i32) -> LogOffset {
        let kept = self.read(self.start, self.end_offset());
        let later = kept.iter().rev().take_while(|entry| entry.epoch > epoch).count();
        let end = self.end_offset() - later as i64;
        LogOffset::new(end, self.epoch_before(end))
    }
}

/// The core's view of a log. It is accurate, except that planted bugs may falsify the flushed offset.
pub(crate) struct View<'a> {
    pub(crate) log: &'a VirtualLog,
    pub(crate) flushed: i64,
}

impl LogView for View<'_> {
    fn start(&self) -> LogOffset {
        self.log.start()
    }

    fn end(&self) -> LogOffset {
        self.log.end()
    }

    fn flushed(&self) -> i64 {
        self.flushed
    }

    fn read_end(&self, offset: i64, max_bytes: u32) -> Option<i64> {
        self.log.read_end(offset, max_bytes)
    }

    fn snapshot(&self) -> Option<LogOffset> {
        self.log.snapshot()
    }

    fn replica_snapshot(&self) -> Option<LogOffset> {
        self.log.replica_snapshot()
    }

    fn snapshot_size(&self, snapshot: LogOffset) -> Option<u64> {
        self.log.snapshot_size(snapshot)
    }

    fn end_offset_for_epoch(&self, epoch: i32) -> LogOffset {
        self.log.end_offset_for_epoch(epoch)
    }
}
