//! The names of uploaded segments: `topics/TOPIC_ID/PARTITION/BASE.END-EPOCH-NONCE.log` and `.meta`.
//!
//! Kafka's DumpLogSegments takes the base offset from the text before the first dot.
//!
//! Invariants: no name is used twice. The `.meta` object is written last, so it proves that the `.log` was complete.
use crate::bucket::{ObjectInfo, RemoteError};
use crate::store::Store;
use log::id::format_id;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// A partition of one incarnation of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionId {
    pub topic_id: Uuid,
    pub index: i32,
}

/// The directory of all objects of a topic.
pub fn topic_prefix(topic_id: Uuid) -> String {
    format!("topics/{}", format_id(topic_id))
}

impl PartitionId {
    /// The directory of the partition's objects.
    pub fn prefix(self) -> String {
        format!("{}/{}", topic_prefix(self.topic_id), self.index)
    }

    /// The key of a segment's batches.
    pub fn log_key(self, segment: SegmentId) -> String {
        format!("{}/{segment}.log", self.prefix())
    }

    /// The key of a segment's metadata.
    pub fn metadata_key(self, segment: SegmentId) -> String {
        format!("{}/{segment}.meta", self.prefix())
    }

    /// The uploads of which a listing has both objects, ordered by ID.
    pub fn complete_uploads(self, objects: &[ObjectInfo]) -> Vec<SegmentId> {
        let mut seen = BTreeSet::new();
        let ids = objects.iter().filter_map(|object| self.segment_of(&object.key));
        let complete: BTreeSet<SegmentId> = ids.filter(|id| !seen.insert(*id)).collect();
        complete.into_iter().collect()
    }

    /// The segment that an object belongs to; none for any other object.
    pub fn segment_of(self, key: &str) -> Option<SegmentId> {
        let name = key.strip_prefix(&self.prefix())?.strip_prefix('/')?;
        let stem = name.strip_suffix(".log").or(name.strip_suffix(".meta"))?;
        SegmentId::parse(stem).filter(|id| id.to_string() == stem)
    }
}

/// One upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SegmentId {
    /// The first offset. After DeleteRecords, the first batch may begin below it.
    pub base_offset: i64,
    /// The offset after the segment.
    pub end_offset: i64,
    /// The leader epoch of the upload. A segment that fills a gap has at most that of any later segment. It does not decrease
    /// from one segment to the next within a history, but it can between histories.
    pub leader_epoch: i32,
    /// From the high bits down: 16 for the bucket's history, 16 for the partition's generation, and 32 random ones.
    pub nonce: u64,
}

impl std::fmt::Display for SegmentId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:020}.{}-{}-{:016x}", self.base_offset, self.end_offset, self.leader_epoch, self.nonce)
    }
}

impl SegmentId {
    /// The highest generation that a name can hold.
    pub const GENERATION_MAX: u32 = 0xffff;

    /// The nonce of a new upload.
    pub fn nonce_for(history: u16, generation: u32, random: u64) -> u64 {
        (u64::from(history) << 48)
            | (u64::from(generation & SegmentId::GENERATION_MAX) << 32)
            | (random >> 32)
    }

    /// The [`crate::Mark::history`] in which the upload began.
    pub fn history(self) -> u16 {
        (self.nonce >> 48) as u16
    }

    /// How often tiering had been disabled for the partition when the upload began.
    pub fn generation(self) -> u32 {
        (self.nonce >> 32) as u32 & SegmentId::GENERATION_MAX
    }

    /// Parses what `Display` writes.
    pub fn parse(name: &str) -> Option<SegmentId> {
        let mut fields = name.splitn(4, ['.', '-']);
        let id = SegmentId {
            base_offset: fields.next()?.parse().ok()?,
            end_offset: fields.next()?.parse().ok()?,
            leader_epoch: fields.next()?.parse().ok()?,
            nonce: u64::from_str_radix(fields.next()?, 16).ok()?,
        };
        (id.base_offset < id.end_offset).then_some(id)
    }
}

/// What brokers know of an uploaded segment without reading the bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteSegment {
    /// Its name and offsets.
    pub id: SegmentId,
    /// The size of the `.log` object. It is 0 if the segment stands for records that are lost.
    pub bytes: u64,
    /// The largest timestamp of a record, or -1.
    pub max_timestamp: i64,
    /// The time from which `retention.ms` counts.
    pub retention_timestamp: i64,
    /// The leader epochs of its records, each with its first offset in the segment.
    pub epochs: Vec<(i32, i64)>,
    /// How many of its offsets have no record, because the topic was compacted earlier.
    #[serde(default)]
    pub compacted: u64,
}

impl Store {
    /// Whether the bucket returns both objects of a segment, and the `.log` has the committed size. Reads a byte of each.
    pub async fn has_segment(
        &self,
        partition: PartitionId,
        segment: &RemoteSegment,
    ) -> Result<bool, RemoteError> {
        let last = segment.bytes.saturating_sub(1);
        for (key, range, expected) in [
            (partition.log_key(segment.id), last..segment.bytes.saturating_add(1), segment.bytes - last),
            (partition.metadata_key(segment.id), 0..1, 1),
        ] {
            match self.get(&key, range).await {
                Ok(data) if data.len() as u64 == expected => {}
                Ok(_) | Err(RemoteError::NotFound(_)) => return Ok(false),
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }
}

/// The newest contiguous run of `uploads` that end after `offset`, oldest first. It may begin after `offset`. The
/// uploads must be of one history.
///
/// Each upload begins at the committed end. So of two uploads of the same offsets, only that of the later leader can
/// have been committed.
pub fn newest_run(uploads: impl IntoIterator<Item = SegmentId>, offset: i64) -> Vec<SegmentId> {
    let by_end: BTreeMap<_, _> =
        uploads.into_iter().map(|id| ((id.end_offset, id.leader_epoch), id)).collect();
    let last = by_end.values().max_by_key(|id| (id.leader_epoch, id.end_offset)).copied();
    let previous = |id: &SegmentId| {
        by_end.range((id.base_offset, 0)..=(id.base_offset, id.leader_epoch)).next_back().map(|(_, id)| *id)
    };
    let mut run: Vec<SegmentId> =
        std::iter::successors(last, previous).take_while(|id| id.end_offset > offset).collect();
    run.reverse();
    run
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_run_skips_incomplete_uploads_and_those_of_deposed_leaders() {
        let partition = PartitionId { topic_id: Uuid::from_u128(7), index: 1 };
        let id = |base_offset, end_offset, leader_epoch| SegmentId {
            base_offset,
            end_offset,
            leader_epoch,
            nonce: 9,
        };
        let committed = [id(0, 10, 0), id(10, 20, 2), id(20, 25, 2)];
        let complete = committed.into_iter().chain([id(10, 20, 0), id(10, 90, 1)]);
        let keys = complete.flat_map(|id| [partition.log_key(id), partition.metadata_key(id)]);
        let keys =
            keys.chain([partition.log_key(id(25, 30, 2)), format!("{}/notes.log", partition.prefix())]);
        let objects: Vec<_> = keys.map(|key| ObjectInfo { key, bytes: 1, modified_ms: 0 }).collect();
        let run = |offset| newest_run(partition.complete_uploads(&objects), offset);
        assert_eq!(run(0), committed);
        assert_eq!(run(10), committed[1..]);
        assert_eq!(run(25), []);
    }

    #[test]
    fn a_name_has_its_history_and_generation_and_older_names_are_of_the_first_history() {
        let old = SegmentId::parse("00000000000000000000.10-0-00000003ffffffff").unwrap();
        assert_eq!((old.history(), old.generation()), (0, 3));
        let new = SegmentId { nonce: SegmentId::nonce_for(2, 3, u64::MAX), ..old };
        assert_eq!(new.to_string(), "00000000000000000000.10-0-00020003ffffffff");
        assert_eq!((new.history(), new.generation()), (2, 3));
    }
}
