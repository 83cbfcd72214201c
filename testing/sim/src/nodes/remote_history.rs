//! Follows the znodes of tiered storage, and checks each change against the bucket.
//!
//! Invariants that it checks: committed segments are contiguous and never change, their objects exist for as long as
//! they are readable, and a partition's offsets never decrease.
use super::bucket::SimBucket;
use super::kafka::TOPIC;
use super::zk::Ledger;
use bytes::Bytes;
use controller::layout;
use controller::tiering::znodes::{self, Location, OwnerZnode, PartitionZnode, TopicZnode};
use log::Batch;
use log::id::parse_id;
use remote::{PartitionId, SegmentId};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// The remote part of a partition.
#[derive(Default)]
pub(super) struct RemotePartition {
    pub(super) state: PartitionZnode,
    /// The highest log start offset and uploaded end so far.
    pub(super) start: i64,
    pub(super) end: i64,
    /// The uploaded end when tiering was last disabled. Any replica may lack the records below it.
    pub(super) discarded_end: i64,
    /// Every batch that was ever committed to the bucket, by base offset.
    pub(super) batches: BTreeMap<i64, Bytes>,
}

#[derive(Default)]
pub(super) struct RemoteHistory {
    followed: i64,
    workload_topic: Uuid,
    partitions: BTreeMap<PartitionId, RemotePartition>,
    /// The objects of the readable segments.
    readable: BTreeMap<String, (PartitionId, SegmentId)>,
    /// The topics that were marked as deleted.
    deleted: BTreeSet<Uuid>,
    pub(super) uploads: u64,
    /// Whether the tree has an unconfirmed move of the bucket's owner.
    pub(super) has_moved: bool,
    /// The locations that the tree had before that move, until the simulation has compared them with the disks.
    pub(super) locations_before_move: Option<BTreeMap<i32, Location>>,
}

impl RemoteHistory {
    /// A partition of the workload's topic, once it has a znode.
    pub(super) fn partition(&self, index: i32) -> Option<&RemotePartition> {
        self.partitions.get(&PartitionId { topic_id: self.workload_topic, index })
    }

    /// The offset below which all records of such a partition were uploaded or deleted.
    pub(super) fn end(&self, index: i32) -> i64 {
        self.partition(index).map_or(0, |partition| partition.end)
    }

    /// The objects that should be deleted.
    pub(super) fn garbage(&self, bucket: &SimBucket) -> Vec<String> {
        let keys = bucket.segment_keys().into_iter().map(|(key, _)| key);
        keys.filter(|key| !self.readable.contains_key(key)).collect()
    }

    /// Checks what has happened in the tree and the bucket since the last call.
    pub(super) fn follow(&mut self, ledger: &Ledger, bucket: &SimBucket, now_ms: u64) -> Result<(), String> {
        let changes = ledger.kafka_changes(std::mem::replace(&mut self.followed, ledger.end()));
        for (zxid, path) in changes.map(|(zxid, path, _)| (zxid, path)).collect::<BTreeSet<_>>() {
            self.apply(ledger, bucket, (zxid, path))
                .map_err(|error| format!("{path} at zxid {zxid}: {error}"))?;
        }
        match bucket.advance(now_ms).iter().find(|key| self.readable.contains_key(*key)) {
            Some(key) => Err(format!("the object {key} of a readable segment was deleted or replaced")),
            None => Ok(()),
        }
    }

    fn apply(
        &mut self,
        ledger: &Ledger,
        bucket: &SimBucket,
        (zxid, path): (i64, &str),
    ) -> Result<(), Box<dyn std::error::Error>> {
        if path == znodes::ROOT {
            let owner_at = |zxid: i64| -> Result<Option<OwnerZnode>, _> {
                let data = ledger.data_at(path, zxid).filter(|data| !data.is_empty());
                data.map(|data| layout::decode("owner", path, data)).transpose()
            };
            let before = owner_at(zxid - 1)?.unwrap_or_default();
            self.has_moved = owner_at(zxid)?.is_some_and(|after| after.moved_ms.is_some());
            if self.has_moved && before.moved_ms.is_none() {
                self.locations_before_move = Some(before.locations);
            }
            return Ok(());
        }
        let mut names = path.strip_prefix(znodes::ROOT).unwrap_or_default().split('/').skip(1);
        let Some(topic_id) = names.next().and_then(parse_id) else { return Ok(()) };
        let (before, after) = (ledger.data_at(path, zxid - 1), ledger.data_at(path, zxid));
        if before == after || (after.is_none() && self.deleted.contains(&topic_id)) {
            return Ok(());
        }
        let Some(index) = names.next() else {
            let topic: TopicZnode = layout::decode("topic", path, after.ok_or("the topic still exists")?)?;
            if topic.name == TOPIC {
                self.workload_topic = topic_id;
            } else if topic.deleted {
                self.deleted.insert(topic_id);
                self.readable.retain(|_, (partition, _)| partition.topic_id != topic_id);
            }
            return Ok(());
        };
        let id = PartitionId { topic_id, index: index.parse()? };
        let Some(segment) = names.next().and_then(SegmentId::parse) else {
            return Ok(self.set_state(
                id,
                layout::decode("partition", path, after.ok_or("the topic still exists")?)?,
            )?);
        };
        match (before, after) {
            (None, _) => {
                let previous = ledger.data_at(&znodes::partition_path(id), zxid - 1);
                let previous = previous.map(|data| layout::decode("partition", path, data)).transpose()?;
                Ok(self.commit(bucket, id, segment, previous.unwrap_or_default())?)
            }
            (_, None) if !self.readable.contains_key(&id.log_key(segment)) => Ok(()),
            _ => Err("the znode of a readable segment has changed".into()),
        }
    }

    fn set_state(&mut self, id: PartitionId, state: PartitionZnode) -> Result<(), String> {
        let partition = self.partitions.entry(id).or_default();
        let before = std::mem::replace(&mut partition.state, state);
        let [old, new] = [before, state].map(|it| it.offsets.map_or((0, 0), |it| (it.start, it.end)));
        if state.generation > before.generation {
            partition.discarded_end = partition.end;
        } else if new.0 < old.0 || new.1 < old.1 || state.generation < before.generation {
            return Err(format!("{before:?} has become {state:?}"));
        }
        (partition.start, partition.end) = (partition.start.max(new.0), partition.end.max(new.1));
        self.readable.retain(|_, (other, segment)| {
            *other != id || (state.generation == before.generation && segment.end_offset > new.0)
        });
        Ok(())
    }

    fn commit(
        &mut self,
        bucket: &SimBucket,
        id: PartitionId,
        segment: SegmentId,
        previous: PartitionZnode,
    ) -> Result<(), String> {
        let partition = self.partitions.entry(id).or_default();
        if let Some(end) =
            previous.offsets.filter(|it| it.start < it.end && it.end != segment.base_offset).map(|it| it.end)
        {
            return Err(format!("the previous segment ends at {end}"));
        }
        let keys = [id.metadata_key(segment), id.log_key(segment)];
        let content = bucket
            .object(&keys[0])
            .and(bucket.object(&keys[1]))
            .ok_or("an object of the segment is missing")?;
        let mut offset = segment.base_offset;
        for batch in Batch::iter(content) {
            let batch = batch.map_err(|fault| fault.to_string())?;
            let (header, bytes) = (batch.header(), batch.to_bytes());
            let is_next = header.base_offset == offset
                || (offset == segment.base_offset && header.base_offset < offset);
            if !is_next
                || !batch.crc_is_valid()
                || *partition.batches.entry(header.base_offset).or_insert(bytes.clone()) != bytes
            {
                return Err(format!("the object has a wrong batch at offset {offset}"));
            }
            offset = header.next_offset();
        }
        if offset != segment.end_offset {
            return Err(format!("the object ends at offset {offset}"));
        }
        self.readable.extend(keys.map(|key| (key, (id, segment))));
        self.uploads += 1;
        Ok(())
    }
}
