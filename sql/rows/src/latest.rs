//! The latest record of each key of a topic: what a table holds.
//!
//! Invariant: it holds what compaction would leave. So a key counts in each partition by itself, a tombstone removes it, and a record
//! without a key is none of the table's.
use crate::decoder::{Halt, each_record};
use log::builder::BuildError;
use log::{Batch, BatchBuilder, RecordView};
use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

/// The latest records. Each is a batch of its own, so that it holds on to no other's memory.
#[derive(Debug, Default)]
pub struct Latest(BTreeMap<i32, HashMap<Box<[u8]>, Batch>>);

impl Latest {
    /// Takes the next records of a partition.
    ///
    /// # Errors
    /// A batch is damaged.
    pub fn add(&mut self, partition: i32, batches: &[Batch], offsets: &Range<i64>) -> Result<(), Halt> {
        let records = self.0.entry(partition).or_default();
        each_record(batches, offsets, |record| {
            match (record.key, record.value) {
                (None, _) => {
                    warn_of_missing_key();
                    None
                }
                (Some(key), None) => records.remove(key),
                (Some(key), Some(_)) => {
                    records.insert(key.into(), alone(record).map_err(|it| Halt::Damaged(it.to_string()))?)
                }
            };
            Ok(())
        })
    }

    /// The records of each partition, in the order of their offsets.
    pub fn partitions(&self) -> impl Iterator<Item = (i32, Vec<Batch>)> {
        self.0.iter().map(|(partition, records)| {
            let mut batches: Vec<Batch> = records.values().cloned().collect();
            batches.sort_unstable_by_key(|batch| batch.header().base_offset);
            (*partition, batches)
        })
    }

    /// Visits each key with its value.
    ///
    /// # Errors
    /// The first that `visit` has.
    pub fn each(&self, mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), String>) -> Result<(), Halt> {
        self.0.values().flatten().try_for_each(|(key, batch)| {
            each_record(std::slice::from_ref(batch), &(0..i64::MAX), |record| {
                visit(key, record.value.unwrap_or_default()).map_err(Halt::Damaged)
            })
        })
    }
}

pub(crate) fn warn_of_missing_key() {
    crate::warnings::warn("key", "", || {
        "a table ignores records without a key; use CREATE STREAM to read them".to_owned()
    });
}

fn alone(record: &RecordView<'_>) -> Result<Batch, BuildError> {
    let mut builder = BatchBuilder::new(record.offset);
    builder.append_view(record)?;
    builder.build()
}
