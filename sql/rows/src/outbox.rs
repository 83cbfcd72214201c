//! Records that wait to be written to one topic, in batches by partition.
//!
//! Invariant: the records of a partition keep their order.
use crate::decoder::{Halt, each_record};
use log::{Batch, BatchBuilder, RecordHeader};
use std::collections::{BTreeMap, VecDeque};

/// The maximum size of a batch with several records: well below a topic's default limit.
const BATCH_BYTES_MAX: usize = 512 << 10;
/// An upper bound for the header of a batch plus the framing of one record.
const FRAMING_BYTES: usize = 96;

/// The records for one topic.
#[derive(Debug)]
pub struct Outbox {
    count: u32,
    partition_of: fn(&[u8], u32) -> u32,
    batches: BTreeMap<i32, VecDeque<BatchBuilder>>,
    bytes: usize,
    /// The topic's `max.message.bytes`.
    limit: usize,
}

impl Outbox {
    /// For a topic of `count` partitions, of which `partition_of` chooses one for a key. `limit` is its `max.message.bytes`.
    pub fn new(count: u32, partition_of: fn(&[u8], u32) -> u32, limit: usize) -> Outbox {
        Outbox { count: count.max(1), partition_of, batches: BTreeMap::new(), bytes: 0, limit }
    }

    /// The approximate number of buffered bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a record. Those without a key stay in order with the others from their partition `origin`.
    pub fn put(
        &mut self,
        origin: i32,
        time: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[RecordHeader<'_>],
    ) -> Result<(), String> {
        let partition =
            key.map_or(origin.unsigned_abs() % self.count, |key| (self.partition_of)(key, self.count));
        let size = |blob: Option<&[u8]>| blob.map_or(0, <[u8]>::len);
        let bytes = size(key)
            + size(value)
            + headers.iter().map(|it| it.key.len() + size(it.value) + 6).sum::<usize>()
            + FRAMING_BYTES;
        if bytes > self.limit {
            return Err(format!(
                "a record of {bytes} bytes exceeds max.message.bytes ({}) of the topic that it is written to",
                self.limit
            ));
        }
        let batches = self.batches.entry(partition as i32).or_default();
        if batches.back().is_none_or(|last| last.size() + bytes > BATCH_BYTES_MAX.min(self.limit)) {
            batches.push_back(BatchBuilder::new(0));
        }
        let batch = batches.back_mut().expect("there is one now");
        let before = batch.size();
        batch.append(time, key, value, headers).map_err(|error| error.to_string())?;
        self.bytes += batch.size() - before;
        Ok(())
    }

    /// Adds copies of the records at some offsets of a partition, each with its text in the header `error`.
    pub fn put_rejected(
        &mut self,
        origin: i32,
        time: i64,
        batches: &[Batch],
        reasons: &BTreeMap<i64, String>,
    ) -> Result<(), Halt> {
        each_record(batches, &(0..i64::MAX), |record| {
            let Some(reason) = reasons.get(&record.offset) else { return Ok(()) };
            let error = RecordHeader { key: b"error", value: Some(reason.as_bytes()) };
            let headers: Vec<_> = record.headers().chain([error]).collect();
            self.put(origin, time, record.key, record.value, &headers).map_err(Halt::Damaged)
        })
    }

    /// Takes all buffered batches.
    pub fn take(&mut self) -> BTreeMap<i32, VecDeque<BatchBuilder>> {
        self.bytes = 0;
        std::mem::take(&mut self.batches)
    }
}
