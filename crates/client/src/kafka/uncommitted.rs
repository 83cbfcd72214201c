//! Determines which batches of a `read_uncommitted` fetch a `read_committed` consumer would not receive.
//!
//! Invariant: a transactional batch counts as committed only on the evidence of its marker or of a `read_committed` fetch.
use super::reader::{is_abort, keep_committed};
use super::{BrokerClient, Isolation};
use crate::Error;
use kafka_wire::Bytes;
use kafka_wire::messages::fetch::PartitionData;
use log::{Batch, CheckedBatches};
use std::collections::{BTreeMap, BTreeSet};

/// The state of a transactional batch that is not known to be committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Uncommitted {
    Aborted,
    /// Its transaction, or an earlier one in the partition, has not ended.
    Open,
    /// The leader did not return the batch again, for example because of a quota.
    Unknown,
}

impl BrokerClient<'_> {
    /// The states of the uncommitted batches in `fetched`, by base offset. It fetches again only if a batch is transactional.
    pub async fn uncommitted(
        &self,
        topic: &str,
        partition: i32,
        fetched: Bytes,
    ) -> Result<BTreeMap<i64, Uncommitted>, Error> {
        let max_bytes = i32::try_from(fetched.len()).unwrap_or(i32::MAX);
        let batches = batches_of(fetched);
        let Some(first) = batches.iter().find(|batch| has_transactional_records(batch)) else {
            return Ok(BTreeMap::new());
        };
        let offset = first.header().base_offset;
        let stable = self.fetch_partition(topic, partition, offset, max_bytes, Isolation::Committed).await?;
        Ok(classify(&batches, stable))
    }
}

/// Only headers and markers are used here. The caller validates the batches whose records it reads.
fn batches_of(bytes: Bytes) -> Vec<Batch> {
    CheckedBatches::without_crc(bytes).map_while(Result::ok).collect()
}

fn has_transactional_records(batch: &Batch) -> bool {
    batch.header().is_transactional() && !batch.header().is_control()
}

fn classify(batches: &[Batch], stable: PartitionData) -> BTreeMap<i64, Uncommitted> {
    let mut committed = batches_of(stable.records.unwrap_or_default().to_bytes());
    let decided_until = committed.last().map_or(0, |batch| batch.header().next_offset());
    keep_committed(&mut committed, stable.aborted_transactions.unwrap_or_default());
    let committed: BTreeSet<i64> = committed.iter().map(|batch| batch.header().base_offset).collect();
    // For each producer, whether its next marker aborts.
    let (mut aborts, mut states) = (BTreeMap::new(), BTreeMap::new());
    for batch in batches.iter().rev().filter(|batch| batch.header().is_transactional()) {
        let (producer, offset) = (batch.header().producer_id, batch.header().base_offset);
        if !has_transactional_records(batch) {
            aborts.insert(producer, is_abort(batch));
            continue;
        }
        let state = match aborts.get(&producer).copied() {
            _ if offset < decided_until => (!committed.contains(&offset)).then_some(Uncommitted::Aborted),
            Some(is_aborted) => is_aborted.then_some(Uncommitted::Aborted),
            None if (0..=offset).contains(&stable.last_stable_offset) => Some(Uncommitted::Open),
            None => Some(Uncommitted::Unknown),
        };
        states.extend(state.map(|state| (offset, state)));
    }
    states
}

#[cfg(test)]
mod tests {
    use super::*;
    use log::BatchBuilder;

    #[test]
    fn a_batch_without_a_marker_is_never_taken_for_committed() {
        let batch = |producer, offset, marker: Option<u8>| {
            let builder = BatchBuilder::new(offset).producer(producer, 0, 0).transactional();
            let mut builder = if marker.is_some() { builder.control() } else { builder };
            builder.append(0, Some(&[0, 0, 0, marker.unwrap_or(9)]), Some(b"v"), &[]).expect("a record");
            builder.build().expect("a batch")
        };
        let (abort, commit) = (Some(0), Some(1));
        let batches = [
            batch(1, 0, None),
            batch(2, 1, None),
            batch(3, 2, None),
            batch(3, 3, abort),
            batch(3, 4, None),
            batch(3, 5, commit),
        ];
        let states = classify(&batches, PartitionData { last_stable_offset: 1, ..Default::default() });
        let expected = [(0, Uncommitted::Unknown), (1, Uncommitted::Open), (2, Uncommitted::Aborted)];
        assert_eq!(states, BTreeMap::from(expected));
    }
}
