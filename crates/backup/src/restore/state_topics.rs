//! The current records of a partition of `__consumer_offsets`, `__share_group_state` or `_schemas`.
//!
//! Invariants: offsets of aborted and open transactions are dropped. No group's position stays beyond the restored end of
//! its partition, where it would skip new records. With a time limit, later schemas are kept as deleted versions, so that
//! their IDs are not assigned again and the restored records that use them stay readable. Tested in `compat/tiered`.
use super::chains::{BackupEnd, Replay, replay};
use crate::error::Result;
use bytes::Bytes;
use controller::view::{OFFSETS_TOPIC, SHARE_STATE_TOPIC};
use kafka_wire::messages::OffsetCommitValue;
use kafka_wire::messages::share_group_state::{
    ShareSnapshotKey, ShareSnapshotValue, ShareUpdateKey, ShareUpdateValue, StateBatch,
};
use kafka_wire::{Message, OffsetsTopicKey, decode_prefixed, encode_prefixed};
use log::{Batch, LogEntry, RecordHeader, Scratch, TopicPartition};
use remote::Store;
use remote::backup::{BackupObject, Chain};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::ControlFlow;
use uuid::Uuid;

/// The versions at the start of keys.
const SHARE_SNAPSHOT: [u8; 2] = [0, 0];
const SHARE_UPDATE: [u8; 2] = [0, 1];

#[derive(Clone)]
pub(super) struct Record {
    offset: i64,
    pub(super) timestamp: i64,
    pub(super) key: Bytes,
    pub(super) value: Option<Bytes>,
    /// Keys and values. A header identifies the topic of a committed offset.
    headers: Vec<(Bytes, Option<Bytes>)>,
}

impl Record {
    pub(super) fn headers(&self) -> Vec<RecordHeader<'_>> {
        self.headers
            .iter()
            .map(|(key, value)| RecordHeader { key: &key[..], value: value.as_deref() })
            .collect()
    }
}

/// Where the restored partitions end.
#[derive(Default)]
pub(super) struct Ends {
    pub(super) topics: BTreeMap<Uuid, String>,
    pub(super) offsets: BTreeMap<TopicPartition, i64>,
}

/// The lowered positions by group and partition, as lines of the report.
pub(super) type Lowered = BTreeMap<(String, TopicPartition), String>;

#[derive(Clone, Default)]
pub(super) struct StateLog {
    topic: String,
    until_ms: Option<i64>,
    /// Whether the current object was written after that time, so that it may have later records.
    checks_time: bool,
    /// Whether the replay has reached a later record.
    pub(super) is_cut: bool,
    /// The offset after the last batch, from which a later full backup continues the replay.
    next_offset: i64,
    /// The keys of `_schemas` that are restored.
    schema_keys: BTreeSet<Bytes>,
    /// How many schema versions are kept as deleted ones.
    pub(super) later_schemas: usize,
    /// By the entity that they describe.
    records: BTreeMap<Bytes, Vec<Record>>,
    /// By producer ID.
    uncommitted: BTreeMap<i64, Vec<Record>>,
}

impl Replay for StateLog {
    fn begin(&mut self, object: &BackupObject) {
        self.checks_time = self.until_ms.is_some_and(|until_ms| object.time_ms > until_ms);
    }

    fn apply(&mut self, batch: &Batch) -> io::Result<ControlFlow<()>> {
        let header = batch.header();
        if header.next_offset() <= self.next_offset {
            return Ok(ControlFlow::Continue(()));
        }
        self.is_cut |=
            self.checks_time && self.until_ms.is_some_and(|until_ms| header.max_timestamp > until_ms);
        if self.is_cut && !self.is_of_schemas() {
            return Ok(ControlFlow::Break(()));
        }
        self.next_offset = header.next_offset();
        let walked = batch.walk(header.base_offset, &mut Scratch::new(), |entry| match entry {
            LogEntry::Marker { producer_id, commits, .. } => {
                let records = self.uncommitted.remove(&producer_id).filter(|_| commits);
                records.into_iter().flatten().for_each(|record| self.add(record));
            }
            LogEntry::Record { record, producer_id } => {
                let Some(key) = record.key.map(Bytes::copy_from_slice) else { return };
                let value = record.value.map(Bytes::copy_from_slice);
                let headers = record
                    .headers()
                    .map(|it| (Bytes::copy_from_slice(it.key), it.value.map(Bytes::copy_from_slice)))
                    .collect();
                let record =
                    Record { offset: record.offset, timestamp: record.timestamp, key, value, headers };
                match producer_id {
                    Some(producer_id) => self.uncommitted.entry(producer_id).or_default().push(record),
                    None => self.add(record),
                }
            }
        });
        walked.map_err(io::Error::other)?;
        Ok(ControlFlow::Continue(()))
    }
}

impl StateLog {
    pub(super) fn new(topic: &str) -> StateLog {
        StateLog { topic: topic.to_owned(), ..StateLog::default() }
    }

    /// Replays the backups of one history, up to a time if one is given. None if no backup is readable.
    pub(super) async fn read(
        store: &Store,
        topic: &str,
        chains: &[Chain],
        until_ms: Option<i64>,
        damage: &mut Vec<String>,
    ) -> Result<Option<(StateLog, BackupEnd)>> {
        // A later full backup may be compacted, so it only supplies what follows the end of an earlier chain.
        let is_earlier =
            |chain: &Chain| chain.objects.first().is_some_and(|first| Some(first.time_ms) <= until_ms);
        let count =
            until_ms.map_or(chains.len(), |_| chains.iter().rposition(is_earlier).map_or(0, |it| it + 1));
        let empty = StateLog { until_ms, ..StateLog::new(topic) };
        let mut found = replay(store, &chains[..count], || empty.clone(), damage).await?;
        for chain in chains[count..].chunks(1) {
            let state = found.as_ref().map_or(&empty, |(state, _)| state);
            if state.is_cut && !state.is_of_schemas() {
                break;
            }
            let continued = replay(store, chain, || state.clone(), damage).await?;
            found = continued.or(found);
        }
        Ok(found)
    }

    fn is_of_schemas(&self) -> bool {
        !matches!(&*self.topic, OFFSETS_TOPIC | SHARE_STATE_TOPIC)
    }

    fn add(&mut self, mut record: Record) {
        if self.is_of_schemas() && self.until_ms.is_some() {
            if self.is_cut {
                let is_new = !self.schema_keys.contains(&record.key);
                let Some(value) = as_deleted_version(&record).filter(|_| is_new) else { return };
                (record.value, self.later_schemas) = (Some(value), self.later_schemas + 1);
            }
            self.schema_keys.insert(record.key.clone());
        }
        let key = &record.key;
        let (entity, replaces) = match &*self.topic {
            OFFSETS_TOPIC => (key.clone(), true),
            SHARE_STATE_TOPIC => {
                (key.slice(key.len().min(SHARE_SNAPSHOT.len())..), key.starts_with(&SHARE_SNAPSHOT))
            }
            _ => (Bytes::new(), false),
        };
        let records = self.records.entry(entity).or_default();
        if !replaces {
            records.push(record);
        } else if records.last().is_none_or(|last| last.offset < record.offset) {
            *records = vec![record];
        }
    }

    /// The records in their original order, with positions lowered to `ends`.
    pub(super) fn into_records(self, ends: &Ends, lowered: &mut Lowered) -> Vec<Record> {
        let mut records: Vec<Record> = self.records.into_values().flatten().collect();
        records.sort_unstable_by_key(|record| record.offset);
        for record in &mut records {
            // A record that cannot be decoded is kept, and its coordinator reports it.
            let _decoded = match (&*self.topic, record.key.first_chunk().copied()) {
                (OFFSETS_TOPIC, _) => lower_commit(record, ends, lowered),
                (SHARE_STATE_TOPIC, Some(SHARE_SNAPSHOT | SHARE_UPDATE)) => {
                    lower_share(record, ends, lowered)
                }
                _ => None,
            };
        }
        records
    }
}

/// The value of a record that registers a schema version, with that version soft-deleted.
fn as_deleted_version(record: &Record) -> Option<Bytes> {
    let key: Value = serde_json::from_slice(&record.key).ok()?;
    let mut value: serde_json::Map<String, Value> = serde_json::from_slice(record.value.as_ref()?).ok()?;
    value.insert("deleted".to_owned(), true.into());
    (key["keytype"] == "SCHEMA").then(|| Value::Object(value).to_string().into())
}

fn edit<M: Message>(record: &mut Record, change: impl FnOnce(&mut M)) -> Option<()> {
    let (version, mut value) = decode_prefixed::<M>(record.value.clone()?).ok()?;
    change(&mut value);
    record.value = Some(encode_prefixed(&value, version).ok()?);
    Some(())
}

fn lower(group: &str, partition: TopicPartition, offset: &mut i64, end: i64, lowered: &mut Lowered) {
    if *offset > end {
        let line = format!(
            "group {}: its offset in {partition} is lowered from {offset} to {end}",
            group.escape_debug()
        );
        lowered.insert((group.to_owned(), partition), line);
        *offset = end;
    }
}

fn lower_commit(record: &mut Record, ends: &Ends, lowered: &mut Lowered) -> Option<()> {
    let Ok(Some(OffsetsTopicKey::Offset(key))) = OffsetsTopicKey::decode(record.key.clone()) else {
        return None;
    };
    let partition = TopicPartition::new(&*key.topic, key.partition);
    let end = ends.offsets.get(&partition).copied().unwrap_or(0);
    edit(record, |value: &mut OffsetCommitValue| {
        if value.offset >= end {
            // The restored log may lack this epoch, which the consumer would take for a truncation.
            value.leader_epoch = -1;
        }
        lower(&key.group, partition, &mut value.offset, end, lowered);
    })
}

fn lower_share(record: &mut Record, ends: &Ends, lowered: &mut Lowered) -> Option<()> {
    let (key, is_snapshot) = (record.key.clone(), record.key.starts_with(&SHARE_SNAPSHOT));
    let key = match is_snapshot {
        true => {
            decode_prefixed::<ShareSnapshotKey>(key).map(|(_, it)| (it.group_id, it.topic_id, it.partition))
        }
        false => {
            decode_prefixed::<ShareUpdateKey>(key).map(|(_, it)| (it.group_id, it.topic_id, it.partition))
        }
    };
    let (group, topic_id, index) = key.ok()?;
    let partition = TopicPartition::new(ends.topics.get(&topic_id)?, index);
    let end = ends.offsets.get(&partition).copied().unwrap_or(0);
    let change = |start: &mut i64, batches: &mut Vec<StateBatch>| {
        lower(&group, partition, start, end, lowered);
        batches.retain(|batch| batch.first_offset < end);
        batches.iter_mut().for_each(|batch| batch.last_offset = batch.last_offset.min(end - 1));
    };
    match is_snapshot {
        true => {
            edit(record, |it: &mut ShareSnapshotValue| change(&mut it.start_offset, &mut it.state_batches))
        }
        false => {
            edit(record, |it: &mut ShareUpdateValue| change(&mut it.start_offset, &mut it.state_batches))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_snapshot_replaces_earlier_records_and_no_position_stays_beyond_the_end() {
        let topic_id = Uuid::from_u128(1);
        let batch = |first_offset, last_offset| StateBatch {
            first_offset,
            last_offset,
            delivery_state: 2,
            delivery_count: 1,
        };
        let update = |start_offset| {
            let key = ShareUpdateKey { group_id: "g".into(), topic_id, partition: 0 };
            (
                encode_prefixed(&key, 1),
                encode_prefixed(&ShareUpdateValue { start_offset, ..Default::default() }, 0),
            )
        };
        let key = ShareSnapshotKey { group_id: "g".into(), topic_id, partition: 0 };
        let value = ShareSnapshotValue {
            start_offset: 5,
            state_batches: vec![batch(8, 12), batch(14, 15)],
            ..Default::default()
        };
        let mut log = StateLog::new(SHARE_STATE_TOPIC);
        for (offset, (key, value)) in
            (0..).zip([update(3), (encode_prefixed(&key, 0), encode_prefixed(&value, 0)), update(20)])
        {
            log.add(Record {
                offset,
                timestamp: 0,
                key: key.unwrap(),
                value: value.ok(),
                headers: Vec::new(),
            });
        }
        let ends = Ends {
            topics: [(topic_id, "t".to_owned())].into(),
            offsets: [(TopicPartition::new("t", 0), 10)].into(),
        };
        let mut lowered = Lowered::new();
        let values: Vec<Bytes> =
            log.into_records(&ends, &mut lowered).into_iter().filter_map(|it| it.value).collect();
        let trimmed = ShareSnapshotValue { state_batches: vec![batch(8, 9)], ..value };
        assert_eq!(values, [encode_prefixed(&trimmed, 0).unwrap(), update(10).1.unwrap()]);
        assert!(lowered.values().eq(["group g: its offset in t-0 is lowered from 20 to 10"]));
    }
}
