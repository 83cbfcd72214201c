//! The latest record of each key of a topic: what a table holds.
//!
//! Invariant: within a partition the last record of a key wins, as in compaction. Between partitions, [`Versions`] decides. A
//! tombstone removes the key, and a record without a key is not part of the table.
use crate::decoder::{Halt, each_record};
use log::builder::BuildError;
use log::{Batch, BatchBuilder, RecordView};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

/// The last record of one key in each partition, as its timestamp, its partition and a value. A key is in several partitions after
/// partitions were added. The record with the highest timestamp is current, or with equal timestamps the one in the highest partition.
/// So the result does not depend on the order in which partitions are read.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Versions<T>(Vec<(i64, i32, T)>);

impl<T> Versions<T> {
    /// Adds the next record of a partition, and returns the value that it replaces there.
    pub(crate) fn put(&mut self, key: &[u8], partition: i32, timestamp: i64, value: T) -> Option<T> {
        let former = self.0.iter().position(|it| it.1 == partition).map(|index| self.0.remove(index).2);
        if let Some((_, other, _)) = self.0.last() {
            crate::warnings::warn("moved", "", || {
                format!(
                    "a table has keys in several partitions, such as {:.100} in {} and {}; the latest timestamp decides",
                    String::from_utf8_lossy(key),
                    partition.min(*other),
                    partition.max(*other)
                )
            });
        }
        self.0.reserve_exact(1);
        self.0.insert(
            self.0.partition_point(|it| (it.0, it.1) < (timestamp, partition)),
            (timestamp, partition, value),
        );
        former
    }

    /// The partition and value of the current record.
    pub(crate) fn current(&self) -> Option<(i32, &T)> {
        self.iter().next_back()
    }

    /// The partitions and values, the current one last.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (i32, &T)> {
        self.0.iter().map(|(_, partition, value)| (*partition, value))
    }

    pub(crate) fn get_mut(&mut self, partition: i32) -> Option<&mut T> {
        self.0.iter_mut().find(|it| it.1 == partition).map(|it| &mut it.2)
    }
}

/// The latest records. Each is a batch of its own, so that it does not keep the memory of others alive.
#[derive(Debug)]
pub struct Latest {
    records: HashMap<Box<[u8]>, Versions<Option<Batch>>>,
    /// Whether a tombstone may have to hide a record in another partition.
    keeps_tombstones: bool,
}

impl Latest {
    /// An empty table of a topic with this many partitions.
    pub fn new(partition_count: usize) -> Latest {
        Latest { records: HashMap::new(), keeps_tombstones: partition_count > 1 }
    }

    /// Adds the next records of a partition.
    pub fn add(&mut self, partition: i32, batches: &[Batch], offsets: &Range<i64>) -> Result<(), Halt> {
        each_record(batches, offsets, |record| {
            match (record.key, record.value) {
                (None, _) => warn_of_missing_key(),
                (Some(key), None) if !self.keeps_tombstones => drop(self.records.remove(key)),
                (Some(key), value) => {
                    let batch = value
                        .map(|_| alone(record))
                        .transpose()
                        .map_err(|it| Halt::Damaged(it.to_string()))?;
                    self.records.entry(key.into()).or_default().put(key, partition, record.timestamp, batch);
                }
            }
            Ok(())
        })
    }

    fn current(&self) -> impl Iterator<Item = (&[u8], i32, &Batch)> {
        self.records.iter().filter_map(|(key, versions)| {
            let (partition, batch) = versions.current()?;
            Some((&**key, partition, batch.as_ref()?))
        })
    }

    /// The records of each partition, in the order of their offsets.
    pub fn partitions(&self) -> BTreeMap<i32, Vec<Batch>> {
        let mut partitions = BTreeMap::<i32, Vec<Batch>>::new();
        self.current()
            .for_each(|(_, partition, batch)| partitions.entry(partition).or_default().push(batch.clone()));
        partitions.values_mut().for_each(|all| all.sort_unstable_by_key(|batch| batch.header().base_offset));
        partitions
    }

    /// Visits each key with its value.
    ///
    /// # Errors
    /// The first error of `visit`.
    pub fn each(&self, mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), String>) -> Result<(), Halt> {
        self.current().try_for_each(|(key, _, batch)| {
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
