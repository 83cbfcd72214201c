//! The persistent state of a share partition: its start offset and the delivery state of later records.
//!
//! Invariant: merging is monotonic, commutative and idempotent, so a late or repeated write undoes nothing.
//! The start offset and delivery counts never decrease, and a finished record stays finished.
use super::spans::{Span, Spans};

/// The start of a group that has not read the partition yet.
pub(crate) const NO_START: i64 = -1;

/// What became of a record, with Kafka's numbers. That a member has it at the moment is never written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DeliveryState {
    /// It is to be delivered again.
    Available = 0,
    /// A member has accepted it.
    Acknowledged = 2,
    /// It was rejected or given up, or is no record for consumers.
    Archived = 4,
}

/// A record's fate, and how often it was delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Delivery {
    pub(crate) fate: DeliveryState,
    pub(crate) count: i16,
}

impl Delivery {
    /// Whether the record is never delivered again.
    pub(crate) fn is_done(self) -> bool {
        self.fate != DeliveryState::Available
    }

    /// What is later in a record's life is greater.
    fn rank(self) -> (bool, i16, DeliveryState) {
        (self.is_done(), self.count, self.fate)
    }
}

impl Span<Delivery> {
    /// A batch as requests and records have it; none if its offsets are no range.
    pub(crate) fn from_wire(first: i64, last: i64, state: i8, count: i16) -> Option<Span<Delivery>> {
        let fate = match state {
            2 => DeliveryState::Acknowledged,
            // 3 is a record on its way to the archive.
            3 | 4 => DeliveryState::Archived,
            _ => DeliveryState::Available,
        };
        let value = Delivery { fate, count };
        (0 <= first && first <= last && last < i64::MAX).then_some(Span { first, last, value })
    }
}

/// The progress, or a change of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    /// All records before it are done with.
    pub(crate) start: i64,
    /// Records that are not in here were never delivered, as far as anybody knows.
    pub(crate) deliveries: Spans<Delivery>,
}

impl Progress {
    /// That of a group that begins at `start`.
    pub(crate) fn at(start: i64) -> Progress {
        Progress { start, deliveries: Spans::default() }
    }

    /// That of a start with batches, which may overlap; none if the start is none, or one of the batches.
    pub(crate) fn of(
        start: i64,
        batches: impl IntoIterator<Item = Option<Span<Delivery>>>,
    ) -> Option<Progress> {
        let mut progress = Progress::at(start);
        for batch in batches {
            progress.note(batch?);
        }
        (NO_START..i64::MAX).contains(&start).then_some(progress)
    }

    /// Takes in a change.
    pub(crate) fn merge(&mut self, change: &Progress) {
        self.start = self.start.max(change.start);
        self.deliveries.cut_before(self.start);
        change.deliveries.iter().for_each(|span| self.note(*span));
    }

    /// Takes in what became of some records.
    pub(crate) fn note(&mut self, new: Span<Delivery>) {
        for known in self.deliveries.cover(new.first.max(self.start), new.last) {
            if known.value.is_none_or(|known| known.rank() < new.value.rank()) {
                self.deliveries.set(known.with(new.value));
            }
        }
    }

    /// How many records behind the start are done with; -1 without a start.
    pub(crate) fn done_count(&self) -> i32 {
        let done = self.deliveries.iter().filter(|span| span.value.is_done());
        let count = i32::try_from(done.map(Span::offsets).sum::<i64>()).unwrap_or(i32::MAX);
        if self.start == NO_START { -1 } else { count }
    }
}
