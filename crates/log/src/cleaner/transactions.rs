//! Transaction state during compaction: which records were aborted, and which markers are still needed.
//!
//! Invariant: every cleaning starts at the first segment, so it sees a transaction's records before its marker.
//! Tested in `crates/log/tests/suite/transactions_model.rs`.
use crate::aborted::Aborted;
use crate::header::BatchHeader;
use std::collections::{HashMap, HashSet};
use std::ops::Range;

pub(super) struct Transactions {
    /// The offset ranges of each producer's aborted transactions, in order.
    aborted: HashMap<i64, Vec<Range<i64>>>,
    /// Producers with a batch since their last marker.
    with_batches: HashSet<i64>,
}

impl Transactions {
    pub(super) fn new(all: Vec<Aborted>) -> Transactions {
        let mut aborted: HashMap<i64, Vec<Range<i64>>> = HashMap::new();
        for one in all {
            aborted.entry(one.producer_id).or_default().push(one.first_offset..one.last_offset);
        }
        Transactions { aborted, with_batches: HashSet::new() }
    }

    /// Whether a batch of data belongs to an aborted transaction.
    pub(super) fn is_aborted(&self, header: &BatchHeader) -> bool {
        let offset = header.last_offset();
        let holds = |ranges: &Vec<Range<i64>>| {
            let next = ranges.get(ranges.partition_point(|range| range.end <= offset));
            next.is_some_and(|range| range.contains(&offset))
        };
        header.is_transactional() && self.aborted.get(&header.producer_id).is_some_and(holds)
    }

    /// Records a data batch, even one that is removed: a consumer may just have read it, and still needs its marker for a while.
    pub(super) fn note_batch(&mut self, header: &BatchHeader) {
        if header.is_transactional() {
            self.with_batches.insert(header.producer_id);
        }
    }

    /// Records a marker. Returns whether its transaction still had a batch.
    pub(super) fn note_marker(&mut self, header: &BatchHeader) -> bool {
        self.with_batches.remove(&header.producer_id)
    }
}
