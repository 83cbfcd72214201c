//! A consumer that reads every partition from its beginning, at the leader: all records, or the committed ones.
//!
//! Invariants: no offset is skipped, no leader reports the position as out of range, and consumed records never change. The
//! consumer sends the current leader epoch (KIP-320), because a deposed leader that is unaware of it may lack records that its
//! successor has served.
use super::agent::VersionedRequest;
use super::{PARTITIONS, TOPIC, Tally};
use bytes::Bytes;
use kafka_wire::messages::FetchRequest;
use kafka_wire::messages::fetch::{FetchPartition, FetchTopic, PartitionData};
use kafka_wire::{ErrorCode, Request, Response, Str};
use log::{Batch, CheckedBatches, MarkerOutcome, Scratch};
use std::collections::{BTreeMap, BTreeSet};

const FETCH_VERSION: i16 = 12;
/// The maximum wait time of a fetch.
const WAIT_MS: i32 = 50;
const MAX_BYTES: i32 = 1 << 16;
/// The session epoch of a fetch without a session.
const NO_SESSION: i32 = -1;

#[derive(Default)]
pub(super) struct Consumer {
    reads_committed: bool,
    positions: BTreeMap<i32, i64>,
    turn: i32,
    consumed: u64,
    /// The last high watermark of each partition, with the node and incarnation that reported it.
    shown: BTreeMap<i32, ((usize, u64), i64)>,
    last_fetch: usize,
}

impl Consumer {
    pub(super) fn new(reads_committed: bool) -> Consumer {
        Consumer { reads_committed, ..Consumer::default() }
    }

    pub(super) fn rewind(&mut self) {
        self.positions.clear();
    }

    pub(super) fn consumed(&self) -> u64 {
        self.consumed
    }

    pub(super) fn is_at(&self, ends: &BTreeMap<i32, i64>) -> bool {
        ends.iter().all(|(partition, end)| self.position(*partition) == *end)
    }

    fn position(&self, partition: i32) -> i64 {
        self.positions.get(&partition).copied().unwrap_or(0)
    }

    /// Called when the connection or the leader changes: a new or restarted leader may temporarily report a lower high watermark.
    pub(super) fn forget_shown(&mut self) {
        self.shown.clear();
    }

    /// The next request and its destination. `epochs` are the leader epochs.
    pub(super) fn next(
        &mut self,
        leaders: &BTreeMap<i32, usize>,
        epochs: &BTreeMap<i32, i32>,
    ) -> Option<(Option<usize>, VersionedRequest)> {
        self.turn = (self.turn + 1) % PARTITIONS;
        let leader = leaders.get(&self.turn).copied()?;
        self.last_fetch = leader;
        let partition = FetchPartition {
            partition: self.turn,
            current_leader_epoch: epochs.get(&self.turn).copied()?,
            fetch_offset: self.position(self.turn),
            partition_max_bytes: MAX_BYTES,
            ..Default::default()
        };
        let topic = FetchTopic { topic: Str::from(TOPIC), partitions: vec![partition], ..Default::default() };
        let request = FetchRequest {
            max_wait_ms: WAIT_MS,
            min_bytes: 1,
            max_bytes: MAX_BYTES,
            isolation_level: self.reads_committed.into(),
            session_epoch: NO_SESSION,
            topics: vec![topic],
            ..Default::default()
        };
        Some((Some(leader), (Request::Fetch(request), FETCH_VERSION)))
    }

    /// Handles a response. Returns false if the metadata must be refreshed.
    pub(super) fn receive(
        &mut self,
        response: Response,
        run: u64,
        tally: &mut Tally,
    ) -> Result<bool, String> {
        let Response::Fetch(fetched) = response else {
            return Err(format!("a consumer got {response:?}"));
        };
        let mut succeeded = fetched.error_code == ErrorCode::NONE;
        for partition in fetched.responses.into_iter().flat_map(|topic| topic.partitions) {
            succeeded &= partition.error_code == ErrorCode::NONE;
            let (index, log_start) = (partition.partition_index, tally.log_start(partition.partition_index));
            if partition.error_code == ErrorCode::OFFSET_OUT_OF_RANGE && self.position(index) < log_start {
                self.positions.insert(index, log_start);
                continue;
            }
            if partition.log_start_offset > log_start && tally.log_starts.contains_key(&index) {
                return Err(format!(
                    "partition {index} starts at {log_start}, but a fetch response says {}",
                    partition.log_start_offset
                ));
            }
            let is_corrupt = partition.error_code == ErrorCode::CORRUPT_MESSAGE && !tally.expects_corruption;
            if is_corrupt || partition.error_code == ErrorCode::OFFSET_OUT_OF_RANGE {
                return Err(format!(
                    "a consumer at {}/{} is refused with {:?}, high watermark {}",
                    partition.partition_index,
                    self.position(partition.partition_index),
                    partition.error_code,
                    partition.high_watermark
                ));
            }
            if partition.error_code == ErrorCode::NONE {
                self.consume(partition, run, tally)?;
            }
        }
        Ok(succeeded)
    }

    fn consume(&mut self, fetched: PartitionData, run: u64, tally: &mut Tally) -> Result<(), String> {
        let partition = fetched.partition_index;
        let by = (self.last_fetch, run);
        let before = self.shown.insert(partition, (by, fetched.high_watermark));
        if let Some((other, high_watermark)) = before
            && other == by
            && fetched.high_watermark < high_watermark
            && fetched.high_watermark < self.position(partition)
        {
            return Err(format!(
                "node {} showed a high watermark of {high_watermark} for {partition}, then one of {}",
                self.last_fetch, fetched.high_watermark
            ));
        }
        let until = if self.reads_committed { fetched.last_stable_offset } else { fetched.high_watermark };
        let mut position = self.position(partition);
        let bytes = fetched.records.map(|records| records.to_bytes()).unwrap_or_default();
        let mut listed = fetched.aborted_transactions.unwrap_or_default();
        // The producers whose batches are aborted, up to their next abort marker.
        let mut aborting = BTreeSet::new();
        for batch in CheckedBatches::new(bytes) {
            let batch = match batch {
                Ok(batch) => batch,
                // A real consumer reports the error, so the corruption is not silent.
                Err(_) if tally.expects_corruption => break,
                Err(error) => return Err(format!("the fetch at {partition}/{position} failed: {error}")),
            };
            let header = batch.header();
            // DeleteRecords can put the log start offset inside a batch.
            let holds_start = position <= tally.log_start(partition)
                && (header.base_offset..header.next_offset()).contains(&position);
            if header.base_offset != position && !holds_start {
                return Err(format!(
                    "a consumer at {partition}/{position} got a batch at {}",
                    header.base_offset
                ));
            }
            if header.last_offset() >= until {
                return Err(format!(
                    "{partition}/{} was shown, but its reader's part ends at {until}",
                    header.last_offset()
                ));
            }
            let begun = listed.extract_if(.., |aborted| aborted.first_offset <= header.last_offset());
            aborting.extend(begun.map(|aborted| aborted.producer_id));
            if MarkerOutcome::of(&batch).is_some_and(|verdict| !verdict.commits) {
                aborting.remove(&header.producer_id);
            }
            let is_aborted = aborting.contains(&header.producer_id);
            if header.is_control() || is_aborted {
                tally.skip(partition, position, header.is_control())?;
            }
            if !header.is_control() {
                self.take(partition, &batch, is_aborted, tally)?;
            }
            position = position.max(header.next_offset());
        }
        self.positions.insert(partition, position);
        Ok(())
    }

    /// Takes the records of a batch.
    fn take(
        &mut self,
        partition: i32,
        batch: &Batch,
        is_aborted: bool,
        tally: &mut Tally,
    ) -> Result<(), String> {
        let mut scratch = Scratch::new();
        for record in batch.records(&mut scratch).map_err(|error| format!("a consumed batch: {error}"))? {
            let record = record.map_err(|error| format!("a consumed record: {error}"))?;
            self.consumed += 1;
            let data = Bytes::copy_from_slice(record.value.unwrap_or_default());
            tally.show(partition, record.offset, data.clone())?;
            if self.reads_committed && !is_aborted {
                tally.transactions.show(data)?;
            }
        }
        Ok(())
    }
}
