//! The records that were acknowledged to producers and returned to consumers.
//!
//! Invariant: the record that a consumer read at an offset never changes, regardless of leader changes.
use super::member::{Owners, Protocol};
use super::shares::Shares;
use super::transactions::Transactions;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// The recorded history of the topic.
#[derive(Default)]
pub(in crate::nodes) struct Tally {
    /// Acknowledged batches: partition, base offset and records. The offset is `None` for a duplicate whose offset is unknown.
    pub(super) acknowledged: Vec<(i32, Option<i64>, Vec<Bytes>)>,
    /// The acknowledgements of the share group.
    pub(super) shares: Shares,
    /// The consumed records, by partition and offset.
    pub(super) shown: BTreeMap<(i32, i64), Bytes>,
    pub(super) transactions: Transactions,
    pub(super) owners: [Owners; Protocol::ALL.len()],
    /// Whether bits have flipped, so that a fetch may fail with a checksum error.
    pub(in crate::nodes) expects_corruption: bool,
    /// For each tiered partition, the offset below which records may have been deleted.
    pub(in crate::nodes) log_starts: BTreeMap<i32, i64>,
    /// The next unique record number.
    unique: u64,
}

impl Tally {
    /// Whether the members of each group share all partitions.
    pub(in crate::nodes) fn is_settled(&self) -> bool {
        self.owners.iter().all(Owners::is_settled)
    }

    /// The offset after the last batch that was acknowledged in a partition.
    pub(in crate::nodes) fn acknowledged_end(&self, partition: i32) -> i64 {
        let mut batches = self.acknowledged.iter().rev().filter(|(other, ..)| *other == partition);
        batches.find_map(|(_, base, records)| Some((*base)? + records.len() as i64)).unwrap_or(0)
    }

    /// How many batches have been acknowledged.
    pub(in crate::nodes) fn acknowledged_count(&self) -> usize {
        self.acknowledged.len()
    }

    /// Whether every partition has had a batch acknowledged after the first `count`.
    pub(in crate::nodes) fn has_all_partitions_after(&self, count: usize) -> bool {
        let later = self.acknowledged.get(count..).unwrap_or_default();
        (0..super::PARTITIONS).all(|partition| later.iter().any(|(other, ..)| *other == partition))
    }

    pub(in crate::nodes) fn log_start(&self, partition: i32) -> i64 {
        self.log_starts.get(&partition).copied().unwrap_or(0)
    }

    /// Exempts the records below the log start offsets from the final checks, because a consumer may have missed them.
    pub(in crate::nodes) fn forget_deleted(&mut self) {
        let mut deleted = BTreeSet::new();
        for (&partition, &start) in &self.log_starts {
            deleted.extend(
                self.shown.extract_if((partition, 0)..(partition, start), |_, _| true).map(|(_, data)| data),
            );
            for (_, base, records) in self.acknowledged.iter_mut().filter(|(other, ..)| *other == partition) {
                let count = base.map_or(0, |base| (start - base).clamp(0, records.len() as i64));
                deleted.extend(records.drain(..count as usize));
                *base = base.map(|base| base + count);
            }
        }
        self.transactions.forget_deleted(deleted);
    }

    /// All replicas have lost their unflushed records, so earlier guarantees that rest on such records no longer apply.
    /// Uploaded records must survive.
    pub(in crate::nodes) fn forget_unflushed(&mut self, uploaded_end: impl Fn(i32) -> i64) {
        self.acknowledged
            .retain(|(partition, base, _)| base.is_some_and(|base| base < uploaded_end(*partition)));
        self.shown.retain(|(partition, offset), _| *offset < uploaded_end(*partition));
        self.transactions.forget_unflushed();
        self.shares.forget_confirmations();
        self.owners.iter_mut().for_each(Owners::forget_epochs);
    }

    /// A consumer skipped a marker or an aborted batch.
    pub(super) fn skip(&self, partition: i32, offset: i64, is_marker: bool) -> Result<(), String> {
        match self
            .shown
            .get(&(partition, offset))
            .filter(|data| is_marker || self.transactions.was_shown(data))
        {
            Some(data) => {
                Err(format!("{partition}/{offset} showed {data:?} before, and is a marker or aborted now"))
            }
            None => Ok(()),
        }
    }

    /// Data that no other record has.
    pub(super) fn data(&mut self) -> Bytes {
        self.unique += 1;
        Bytes::from(format!("record {}", self.unique))
    }

    /// Records that a consumer read a record.
    pub(super) fn show(&mut self, partition: i32, offset: i64, data: Bytes) -> Result<(), String> {
        let place = self.shown.entry((partition, offset)).or_insert_with(|| data.clone());
        match *place == data {
            true => Ok(()),
            false => Err(format!("{partition}/{offset} showed {place:?} before, and shows {data:?} now")),
        }
    }
}
