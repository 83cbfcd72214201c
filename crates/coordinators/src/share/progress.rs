//! The persistent state of a share partition: its start offset and the delivery state of later records.
//!
//! Invariant: merging is monotonic, commutative and idempotent, so a late or repeated write undoes nothing.
//! The start offset and delivery counts never decrease, and a finished record stays finished.
use super::spans::{Span, Spans};

/// The start of a group that has not read the partition yet.
pub(crate) const NO_START: i64 = -1;

/// The delivery state of a record, with Kafka's codes. The acquired state is never persisted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DeliveryState {
    /// It is to be delivered again.
    Available = 0,
    /// A member has accepted it.
    Acknowledged = 2,
    /// It was rejected, reached the delivery limit, or is not visible to consumers.
    Archived = 4,
}

/// A record's delivery state and delivery count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Delivery {
    pub(crate) delivery_state: DeliveryState,
    pub(crate) count: i16,
}

impl Delivery {
    /// Whether the record is never delivered again.
    pub(crate) fn is_done(self) -> bool {
        self.delivery_state != DeliveryState::Available
    }

    /// Orders deliveries so that later stages are greater.
    fn rank(self) -> (bool, i16, DeliveryState) {
        (self.is_done(), self.count, self.delivery_state)
    }
}

impl Span<Delivery> {
    /// Converts a batch from a request or record; none if its offsets are not a valid range.
    pub(crate) fn from_wire(first: i64, last: i64, state: i8, count: i16) -> Option<Span<Delivery>> {
        let delivery_state = match state {
            2 => DeliveryState::Acknowledged,
            // 3 is Kafka's transient archiving state.
            3 | 4 => DeliveryState::Archived,
            _ => DeliveryState::Available,
        };
        let value = Delivery { delivery_state, count };
        (0 <= first && first <= last && last < i64::MAX).then_some(Span { first, last, value })
    }
}

/// The progress, or a change of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    /// All records before it are finished.
    pub(crate) start: i64,
    /// Records that are absent have no known delivery.
    pub(crate) deliveries: Spans<Delivery>,
}

impl Progress {
    /// The progress of a group that starts at `start`.
    pub(crate) fn at(start: i64) -> Progress {
        Progress { start, deliveries: Spans::default() }
    }

    /// Builds the progress from a start offset and batches, which may overlap; none if the start or a batch is invalid.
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

    /// Merges a change.
    pub(crate) fn merge(&mut self, change: &Progress) {
        self.start = self.start.max(change.start);
        self.deliveries.cut_before(self.start);
        change.deliveries.iter().for_each(|span| self.note(*span));
        debug_assert!(
            self.deliveries.iter().next().is_none_or(|first| first.first >= self.start),
            "a record before the start offset has a delivery state"
        );
    }

    /// Merges the delivery state of a range.
    pub(crate) fn note(&mut self, new: Span<Delivery>) {
        for known in self.deliveries.cover(new.first.max(self.start), new.last) {
            if known.value.is_none_or(|known| known.rank() < new.value.rank()) {
                self.deliveries.set(known.with(new.value));
            }
        }
    }

    /// Whether the group has passed or received a record from `offset` on.
    pub(crate) fn is_beyond(&self, offset: i64) -> bool {
        self.start > offset || self.deliveries.iter().next_back().is_some_and(|span| span.last >= offset)
    }

    /// The number of finished records after the start offset; -1 without a start offset.
    pub(crate) fn done_count(&self) -> i32 {
        let done = self.deliveries.iter().filter(|span| span.value.is_done());
        let count = i32::try_from(done.map(Span::offsets).sum::<i64>()).unwrap_or(i32::MAX);
        if self.start == NO_START { -1 } else { count }
    }
}
