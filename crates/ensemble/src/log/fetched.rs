//! A cache of fetched `__znodes` batches that are not yet applied, so that a follower need not read back what it has just
//! written.
//!
//! Invariants: every cached batch is identical to the one in the log and has a verified CRC; offsets increase; at most
//! [`KEPT_BYTES_MAX`] bytes are cached. Missing batches are read from the log, so omitting a batch is always safe.
use log::Batch;
use std::collections::VecDeque;

/// The capacity, enough for several fetches. A node that is further behind reads its log.
const KEPT_BYTES_MAX: usize = 8 << 20;

/// Batches that were appended and wait to be applied.
#[derive(Default)]
pub(crate) struct Fetched {
    /// In offset order. Batches that did not fit are missing.
    batches: VecDeque<Batch>,
    bytes: usize,
}

impl Fetched {
    /// Caches batches that were appended to the log, if they fit.
    pub(crate) fn keep(&mut self, batches: Vec<Batch>) {
        for batch in batches {
            if self.bytes + batch.size() > KEPT_BYTES_MAX {
                return;
            }
            debug_assert!(
                self.batches
                    .back()
                    .is_none_or(|last| last.header().next_offset() <= batch.header().base_offset),
                "a truncated batch is still cached"
            );
            self.bytes += batch.size();
            self.batches.push_back(batch);
        }
    }

    /// Takes at most `max` contiguous batches that start at `from` and end at or below `to`. Drops batches below `from`.
    pub(crate) fn take(&mut self, from: i64, to: i64, max: usize) -> Vec<Batch> {
        let mut next = from;
        let mut taken = Vec::new();
        while taken.len() < max
            && let Some(batch) = self.batches.front()
        {
            let (base, end) = (batch.start_offset(), batch.header().next_offset());
            if base > next || end > to {
                break;
            }
            self.bytes -= batch.size();
            let batch = self.batches.pop_front();
            if base == next {
                next = end;
                taken.extend(batch);
            }
        }
        taken
    }

    /// The base offset of the first cached batch. Earlier batches are only in the log.
    pub(crate) fn begins_at(&self) -> Option<i64> {
        self.batches.front().map(Batch::start_offset)
    }

    /// Clears the cache after the log was truncated or replaced.
    pub(crate) fn forget(&mut self) {
        *self = Fetched::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use log::{BatchBuilder, RecordHeader};

    fn batch(base: i64, size: usize) -> Batch {
        let mut builder = BatchBuilder::new(base);
        let no_headers: [RecordHeader<'_>; 0] = [];
        builder.append(1, None, Some(&vec![7; size]), &no_headers).expect("it has room");
        builder.build().expect("it has a record")
    }

    fn bases(batches: &[Batch]) -> Vec<i64> {
        batches.iter().map(|batch| batch.header().base_offset).collect()
    }

    #[test]
    fn cached_batches_are_taken_once_in_order_up_to_the_limit() {
        let mut fetched = Fetched::default();
        fetched.keep((3..9).map(|base| batch(base, 10)).collect());
        assert!(fetched.take(2, 9, 100).is_empty(), "offset 2 is only in the log");
        assert_eq!(fetched.begins_at(), Some(3));
        assert_eq!(
            bases(&fetched.take(4, 7, 100)),
            [4, 5, 6],
            "3 was applied from the log, 7 is not committed"
        );
        assert_eq!(bases(&fetched.take(7, 9, 1)), [7]);
        assert_eq!(bases(&fetched.take(8, 9, 1)), [8]);
        assert_eq!(fetched.bytes, 0);
    }

    #[test]
    fn take_stops_at_a_gap() {
        let mut fetched = Fetched::default();
        fetched.keep(vec![batch(0, 10), batch(1, 10), batch(5, 10)]);
        assert_eq!(bases(&fetched.take(0, 9, 100)), [0, 1]);
        assert!(fetched.take(2, 9, 100).is_empty());
        assert_eq!(fetched.begins_at(), Some(5));
        assert_eq!(bases(&fetched.take(5, 9, 100)), [5]);
    }

    #[test]
    fn batches_that_do_not_fit_are_not_cached() {
        let mut fetched = Fetched::default();
        let count = 20;
        fetched.keep((0..count).map(|base| batch(base, 1 << 20)).collect());
        assert!(fetched.bytes <= KEPT_BYTES_MAX, "{} bytes are kept", fetched.bytes);
        let taken = fetched.take(0, count, 100).len() as i64;
        assert!(taken > 0 && taken < count, "{taken} of {count} were kept");
        assert_eq!(fetched.bytes, 0);
        fetched.keep(vec![batch(count, 10)]);
        fetched.forget();
        assert!(fetched.take(count, count + 1, 100).is_empty());
        assert_eq!(fetched.bytes, 0);
    }
}
