//! What producers were promised and consumers were shown.
//!
//! Invariant: what a consumer was shown at an offset stays there, whoever leads.
use super::member::{Owners, Protocol};
use super::shares::Shares;
use super::transactions::Transactions;
use bytes::Bytes;
use std::collections::BTreeMap;

/// The books of the topic.
#[derive(Default)]
pub(in crate::nodes) struct Tally {
    /// Acknowledged batches by partition and base offset: their records. An offset of none is a duplicate whose place is not known.
    pub(super) acknowledged: Vec<(i32, Option<i64>, Vec<Bytes>)>,
    /// What the members of the share group have said.
    pub(super) shares: Shares,
    /// What was shown, by partition and offset.
    pub(super) shown: BTreeMap<(i32, i64), Bytes>,
    pub(super) transactions: Transactions,
    pub(super) owners: [Owners; Protocol::ALL.len()],
    /// Whether bits have flipped, so that a fetch may fail with a checksum error.
    pub(in crate::nodes) expects_corruption: bool,
    /// The next number of a record.
    unique: u64,
}

impl Tally {
    /// Whether the members of each group share all partitions.
    pub(in crate::nodes) fn is_settled(&self) -> bool {
        self.owners.iter().all(Owners::is_settled)
    }

    /// The offset after the last batch that was acknowledged in a partition.
    pub(super) fn acknowledged_end(&self, partition: i32) -> i64 {
        let mut batches = self.acknowledged.iter().rev().filter(|(other, ..)| *other == partition);
        batches.find_map(|(_, base, records)| Some((*base)? + records.len() as i64)).unwrap_or(0)
    }

    /// All replicas have lost their unflushed records, so earlier guarantees that rest on such records no longer apply.
    pub(in crate::nodes) fn forget_unflushed(&mut self, is_topic_flushed: bool) {
        if !is_topic_flushed {
            self.acknowledged.clear();
            self.shown.clear();
        }
        self.transactions.forget_unflushed(is_topic_flushed);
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

    /// A consumer was shown a record.
    pub(super) fn show(&mut self, partition: i32, offset: i64, data: Bytes) -> Result<(), String> {
        let place = self.shown.entry((partition, offset)).or_insert_with(|| data.clone());
        match *place == data {
            true => Ok(()),
            false => Err(format!("{partition}/{offset} showed {place:?} before, and shows {data:?} now")),
        }
    }
}
