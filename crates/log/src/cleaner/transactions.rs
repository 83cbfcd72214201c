//! What a compaction knows of transactions: which records were aborted, and which markers still end something.
//!
//! Invariant: every cleaning goes through the log from its first segment on, so that it has seen a transaction's records before its marker.
use crate::aborted::Aborted;
use crate::header::BatchHeader;
use std::collections::{HashMap, HashSet};
use std::ops::Range;

pub(super) struct Transactions {
    /// The offsets of each producer's aborted transactions, in their order.
    aborted: HashMap<i64, Vec<Range<i64>>>,
    /// Producers of whom a batch was seen since their last marker.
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

    /// Notes a batch of data, whether it stays or not: a reader may just have got it, and needs its marker for a while.
    pub(super) fn note_batch(&mut self, header: &BatchHeader) {
        if header.is_transactional() {
            self.with_batches.insert(header.producer_id);
        }
    }

    /// Notes a marker; whether its transaction still had a batch.
    pub(super) fn note_marker(&mut self, header: &BatchHeader) -> bool {
        self.with_batches.remove(&header.producer_id)
    }
}
