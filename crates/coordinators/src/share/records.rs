//! Records of `__share_group_state`, in Kafka's own schemas: snapshots of a share partition's progress, and updates on top of the last one.
use super::PartitionId;
use super::progress::Progress;
use super::spans::Span;
use crate::machine::{Encoded, Record};
use bytes::Bytes;
use kafka_wire::messages::share_group_state::{
    ShareSnapshotKey, ShareSnapshotValue, ShareUpdateKey, ShareUpdateValue, StateBatch,
};
use kafka_wire::{EncodeError, Message, Str, decode_prefixed, encode_prefixed};
use std::sync::Arc;

/// The key versions, which identify the record type.
const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;

/// A group with a partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ShareKey {
    pub(crate) group: Arc<str>,
    pub(crate) partition: PartitionId,
}

impl ShareKey {
    /// The key in FindCoordinator's format. Its hash selects the partition of the state topic.
    pub(crate) fn text(&self) -> Arc<str> {
        let (topic, index) = self.partition;
        format!("{}:{}:{index}", self.group, log::id::format_id(topic)).into()
    }
}

/// The complete persistent state of a share partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Snapshot {
    /// Counts the snapshots.
    pub(crate) snapshot_epoch: i32,
    /// Changes when an administrator sets the start.
    pub(crate) state_epoch: i32,
    /// The newest leader of the partition that has read it.
    pub(crate) leader_epoch: i32,
    /// The leader epoch in which the offsets of `progress` were valid, or [`NO_EPOCH`](super::state::NO_EPOCH). It can be above
    /// `leader_epoch`, which stays the same while one node leads.
    pub(crate) offsets_epoch: i32,
    pub(crate) progress: Progress,
}

/// The content of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StateChange {
    /// With the time at which it is written, in milliseconds since the epoch.
    Snapshot(Snapshot, i64),
    Update {
        snapshot_epoch: i32,
        leader_epoch: i32,
        offsets_epoch: i32,
        change: Progress,
        done_count: i32,
    },
    Removal,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StateRecord {
    pub(crate) key: ShareKey,
    pub(crate) change: StateChange,
}

impl Record for StateRecord {
    fn entity(&self) -> Arc<str> {
        self.key.text()
    }

    fn encode(&self) -> Result<Encoded, EncodeError> {
        let (group_id, (topic_id, partition)) = (Str::from(&*self.key.group), self.key.partition);
        let key = match self.change {
            StateChange::Update { .. } => {
                encode_prefixed(&ShareUpdateKey { group_id, topic_id, partition }, UPDATE)
            }
            _ => encode_prefixed(&ShareSnapshotKey { group_id, topic_id, partition }, SNAPSHOT),
        };
        let value = match &self.change {
            StateChange::Snapshot(snapshot, wall_ms) => {
                let value = ShareSnapshotValue {
                    snapshot_epoch: snapshot.snapshot_epoch,
                    state_epoch: snapshot.state_epoch,
                    leader_epoch: snapshot.leader_epoch,
                    start_offset: snapshot.progress.start,
                    delivery_complete_count: snapshot.progress.done_count(),
                    create_timestamp: *wall_ms,
                    write_timestamp: *wall_ms,
                    state_batches: batches(&snapshot.progress),
                    offsets_epoch: snapshot.offsets_epoch,
                };
                Some(encode_prefixed(&value, 0)?)
            }
            StateChange::Update { snapshot_epoch, leader_epoch, offsets_epoch, change, done_count } => {
                let value = ShareUpdateValue {
                    snapshot_epoch: *snapshot_epoch,
                    leader_epoch: *leader_epoch,
                    start_offset: change.start,
                    delivery_complete_count: *done_count,
                    state_batches: batches(change),
                    offsets_epoch: *offsets_epoch,
                };
                Some(encode_prefixed(&value, 0)?)
            }
            StateChange::Removal => None,
        };
        Ok(Encoded { key: key?, value })
    }

    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<StateRecord>, String> {
        let version = key.first_chunk::<2>().map(|version| i16::from_be_bytes(*version));
        let (group, partition, change) = match (version, value) {
            (Some(SNAPSHOT), _) => {
                let key: ShareSnapshotKey = read(key)?;
                let change = value.map_or(Ok(StateChange::Removal), snapshot)?;
                (key.group_id, (key.topic_id, key.partition), change)
            }
            (Some(UPDATE), Some(value)) => {
                let key: ShareUpdateKey = read(key)?;
                (key.group_id, (key.topic_id, key.partition), update(value)?)
            }
            _ => return Ok(None),
        };
        Ok(Some(StateRecord { key: ShareKey { group: Arc::from(&*group), partition }, change }))
    }
}

fn read<M: Message>(bytes: &[u8]) -> Result<M, String> {
    let read = decode_prefixed(Bytes::copy_from_slice(bytes));
    read.map(|(_, message)| message).map_err(|error| error.to_string())
}

fn snapshot(value: &[u8]) -> Result<StateChange, String> {
    let value: ShareSnapshotValue = read(value)?;
    let ShareSnapshotValue { snapshot_epoch, state_epoch, leader_epoch, offsets_epoch, .. } = value;
    let progress = progress(value.start_offset, &value.state_batches)?;
    let snapshot = Snapshot { snapshot_epoch, state_epoch, leader_epoch, offsets_epoch, progress };
    Ok(StateChange::Snapshot(snapshot, value.write_timestamp))
}

fn update(value: &[u8]) -> Result<StateChange, String> {
    let value: ShareUpdateValue = read(value)?;
    Ok(StateChange::Update {
        snapshot_epoch: value.snapshot_epoch,
        leader_epoch: value.leader_epoch,
        offsets_epoch: value.offsets_epoch,
        change: progress(value.start_offset, &value.state_batches)?,
        done_count: value.delivery_complete_count,
    })
}

fn progress(start: i64, batches: &[StateBatch]) -> Result<Progress, String> {
    let span = |batch: &StateBatch| {
        Span::from_wire(batch.first_offset, batch.last_offset, batch.delivery_state, batch.delivery_count)
    };
    Progress::of(start, batches.iter().map(span)).ok_or_else(|| "invalid offset ranges".to_owned())
}

fn batches(progress: &Progress) -> Vec<StateBatch> {
    let batches = progress.deliveries.iter().map(|span| StateBatch {
        first_offset: span.first,
        last_offset: span.last,
        delivery_state: span.value.delivery_state as i8,
        delivery_count: span.value.count,
    });
    batches.collect()
}
