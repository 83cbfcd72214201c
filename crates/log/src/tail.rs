//! The tail cache: the locations of a log's latest batches, and copies of the small ones. A reader at the tail needs no index
//! lookup, and a small response needs no disk read.
//!
//! Invariants: the entries are a gapless suffix of the log, and are contiguous within a segment. A large batch is not stored,
//! because it is sent from the page cache. A small one is copied, so that a few bytes don't keep a whole network frame alive. A
//! cache that overflows without being read stays empty until the next read, because most followers have no readers.
use crate::batch::Batch;
use crate::piece::{COPIED_MAX, Piece};
use crate::segment::Segment;
use bytes::Bytes;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The allocation overhead of a copy, in bytes.
const COPY_OVERHEAD: u64 = 48;

/// Memory that the tail caches of all logs may take together.
#[derive(Debug)]
pub struct TailBudget {
    limit: u64,
    per_log: u64,
    used: AtomicU64,
}

impl TailBudget {
    /// At most `limit` bytes for all logs that share the budget, and `per_log` for each.
    pub fn new(limit: u64, per_log: u64) -> Arc<TailBudget> {
        Arc::new(TailBudget { limit, per_log, used: AtomicU64::new(0) })
    }

    /// Bytes in use.
    pub fn used(&self) -> u64 {
        self.used.load(Ordering::Relaxed)
    }
}

/// Where a batch ends.
#[derive(Clone, Copy)]
struct End {
    last_offset: i64,
    position: u64,
}

/// A [`Piece`].
struct Entry {
    /// Held so that the batches remain at their positions even if the segment is compacted in the meantime.
    segment: Arc<Segment>,
    position: u64,
    /// The ends of all batches but the last.
    earlier: Box<[End]>,
    last: End,
    copy: Option<Bytes>,
    cached_at_ms: u64,
}

impl Entry {
    fn cost(&self) -> u64 {
        let copy = self.copy.as_ref().map_or(0, |copy| copy.len() as u64 + COPY_OVERHEAD);
        (size_of::<Entry>() + size_of_val(&*self.earlier)) as u64 + copy
    }

    /// Where the batch that holds an offset begins, and its end.
    fn batch_of(&self, offset: i64) -> (u64, End) {
        let place = self.earlier.partition_point(|end| end.last_offset < offset);
        let position = self.earlier[..place].last().map_or(self.position, |before| before.position);
        (position, self.earlier.get(place).copied().unwrap_or(self.last))
    }

    /// The bytes between two positions, if they are cached.
    fn copy_between(&self, from: u64, to: u64) -> Option<Bytes> {
        let within =
            |position: u64| (position.clamp(self.position, self.last.position) - self.position) as usize;
        Some(self.copy.as_ref()?.slice(within(from)..within(to)))
    }
}

/// Contiguous batches in a segment.
pub(crate) struct Run {
    pub(crate) segment: Arc<Segment>,
    pub(crate) position: u64,
    pub(crate) size: usize,
    /// The offset after the last batch.
    pub(crate) next_offset: i64,
    /// The bytes, if all are cached and they do not exceed the requested copy limit.
    pub(crate) chunks: Option<Vec<Bytes>>,
}

/// The cache of one log.
pub(crate) struct TailCache {
    budget: Arc<TailBudget>,
    entries: VecDeque<Entry>,
    /// The first offset from which the cache is complete.
    start: i64,
    used: u64,
    /// The bytes cached since the last read.
    unread: u64,
}

impl TailCache {
    pub(crate) fn new(budget: Arc<TailBudget>, log_end: i64) -> TailCache {
        TailCache { budget, entries: VecDeque::new(), start: log_end, used: 0, unread: 0 }
    }

    /// Caches a piece that was just appended at `position` of `segment`.
    pub(crate) fn push(&mut self, piece: &Piece<'_>, segment: &Arc<Segment>, position: u64, now_ms: u64) {
        let Some((batch, earlier)) = piece.batches.split_last() else { return };
        if self.unread > self.budget.per_log {
            return self.reset(batch.header().next_offset());
        }
        let mut end = position;
        let mut end_of = |batch: &Batch| {
            end += batch.size() as u64;
            End { last_offset: batch.header().last_offset(), position: end }
        };
        let (earlier, last) = (earlier.iter().map(&mut end_of).collect(), end_of(batch));
        let copy = piece.joined.clone().or_else(|| (batch.size() <= COPIED_MAX).then(|| batch.to_bytes()));
        self.keep(Entry { segment: segment.clone(), position, earlier, last, copy, cached_at_ms: now_ms });
    }

    fn keep(&mut self, entry: Entry) {
        let cost = entry.cost();
        self.unread += cost;
        while !self.fits(cost) {
            if !self.pop() {
                self.start = entry.last.last_offset + 1;
                return;
            }
        }
        debug_assert!(
            self.entries.back().is_none_or(|back| {
                let is_contiguous =
                    !Arc::ptr_eq(&back.segment, &entry.segment) || back.last.position == entry.position;
                is_contiguous && back.last.last_offset < entry.last.last_offset
            }),
            "the tail cache has a gap or is out of order"
        );
        self.used += cost;
        self.budget.used.fetch_add(cost, Ordering::Relaxed);
        self.entries.push_back(entry);
    }

    fn fits(&self, cost: u64) -> bool {
        self.used + cost <= self.budget.per_log && self.budget.used() + cost <= self.budget.limit
    }

    /// Drops the oldest entry; false if there is none.
    fn pop(&mut self) -> bool {
        let Some(entry) = self.entries.pop_front() else { return false };
        let cost = entry.cost();
        self.used -= cost;
        self.budget.used.fetch_sub(cost, Ordering::Relaxed);
        self.start = entry.last.last_offset + 1;
        true
    }

    /// Drops batches that were cached before `before_ms`, so that an idle log releases its share of the budget.
    pub(crate) fn expire(&mut self, before_ms: u64) {
        while self.entries.front().is_some_and(|entry| entry.cached_at_ms < before_ms) {
            self.pop();
        }
        if self.entries.is_empty() {
            self.entries = VecDeque::new();
        }
    }

    /// Drops the batches of all segments up to the one that starts at `base_offset`.
    pub(crate) fn forget_through(&mut self, base_offset: i64) {
        while self.entries.front().is_some_and(|entry| entry.segment.base_offset <= base_offset) {
            self.pop();
        }
    }

    /// Empties the cache. The log ends at `log_end`.
    pub(crate) fn reset(&mut self, log_end: i64) {
        while self.pop() {}
        self.start = log_end;
    }

    /// Complete batches of one segment below `until`, starting with the one that contains `offset`. `None` if the cache starts
    /// later or there are none. The run is empty if the first batch exceeds `max_bytes` and `at_least_one` is not set.
    pub(crate) fn read(
        &mut self,
        offset: i64,
        until: i64,
        (max_bytes, at_least_one): (usize, bool),
        copies_max: usize,
    ) -> Option<Run> {
        self.unread = 0;
        if offset < self.start {
            return None;
        }
        let from = self.entries.partition_point(|entry| entry.last.last_offset < offset);
        let first = self.entries.get(from)?;
        let (position, first_end) =
            Some(first.batch_of(offset)).filter(|(_, end)| end.last_offset < until)?;
        let limit = position.saturating_add(max_bytes as u64);
        let fits = |end: &End| end.last_offset < until && end.position <= limit;
        let (last, end) = match fits(&first_end) {
            true => self.last_fitting(from, fits)?,
            false if at_least_one => (from, first_end),
            false => (from, End { last_offset: offset - 1, position }),
        };
        let size = (end.position - position) as usize;
        let chunks = || {
            let mut chunks = Vec::with_capacity(last + 1 - from);
            for entry in self.entries.range(from..=last) {
                chunks.push(entry.copy_between(position, end.position)?);
            }
            Some(chunks)
        };
        Some(Run {
            segment: first.segment.clone(),
            position,
            size,
            next_offset: end.last_offset + 1,
            chunks: if size <= copies_max { chunks() } else { None },
        })
    }

    /// The last batch that fits, with the index of its entry, within the segment of entry `from`. At least one batch of that
    /// entry must fit.
    fn last_fitting(&self, from: usize, fits: impl Fn(&End) -> bool) -> Option<(usize, End)> {
        let segment = &self.entries.get(from)?.segment;
        let begins_to_fit = |entry: &Entry| {
            let same = Arc::ptr_eq(&entry.segment, segment);
            entry.segment.base_offset < segment.base_offset
                || (same && fits(entry.earlier.first().unwrap_or(&entry.last)))
        };
        let place = self.entries.partition_point(begins_to_fit).checked_sub(1)?;
        let Entry { earlier, last, .. } = self.entries.get(place)?;
        let end = if fits(last) { last } else { earlier[..earlier.partition_point(&fits)].last()? };
        Some((place, *end))
    }
}

impl Drop for TailCache {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.used, Ordering::Relaxed);
    }
}
