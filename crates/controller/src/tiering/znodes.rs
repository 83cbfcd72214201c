//! The paths and payloads below `/brokers/remote`.
//!
//! They are keyed by topic ID and are outside the topic's own znodes, so they outlive it until its objects are deleted.
use super::TieringError;
use crate::layout;
use crate::reconcile::create;
use ensemble::{Coordinator, Write};
use log::id::format_id;
use remote::{Mark, PartitionId, RemoteSegment, SegmentId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use uuid::Uuid;

/// The root, which holds the [`OwnerZnode`].
pub const ROOT: &str = "/brokers/remote";

/// The path of a [`TopicZnode`].
pub fn topic_path(topic_id: Uuid) -> String {
    format!("{ROOT}/{}", format_id(topic_id))
}

/// The path of a [`PartitionZnode`].
pub fn partition_path(partition: PartitionId) -> String {
    format!("{}/{}", topic_path(partition.topic_id), partition.index)
}

/// The path of a [`SegmentZnode`].
pub fn segment_path(partition: PartitionId, segment: SegmentId) -> String {
    format!("{}/{segment}", partition_path(partition))
}

/// The cluster's copy of the IDs in [`remote::Owner`], and of the newest mark.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnerZnode {
    /// Set before the first attempt to claim a prefix.
    pub owner_id: Option<String>,
    /// Set once a prefix is claimed. From then on no other is.
    pub prefix_id: Option<String>,
    /// The newest mark that is known to be in the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mark: Option<Mark>,
    /// The zxid at which that mark's token was chosen. A tree that has the mark has all earlier transactions.
    #[serde(default)]
    pub mark_zxid: i64,
    /// The next mark, which may or may not be in the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending_mark: Option<Mark>,
    /// The ID of the timeline in which the current history is written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeline: Option<i64>,
    /// Where each broker last ran as part of the owner.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub locations: BTreeMap<i32, Location>,
    /// How often the writer of the newest mark replaces the heartbeat.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub heartbeat_interval_ms: Option<u64>,
    /// When the owner began to run at another location, until that is confirmed. Meanwhile it deletes no object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moved_ms: Option<i64>,
}

impl OwnerZnode {
    /// The history that this cluster writes.
    pub fn history(&self) -> u16 {
        self.mark.as_ref().map_or(0, |mark| mark.history)
    }
}

/// Two properties of a broker that a copy of its files does not usually have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Location {
    /// Its advertised addresses.
    pub addresses: String,
    /// The [`base::Disk::file_id`] of its znode log's directory. It is missing while only another broker has recorded this location.
    pub directory: Option<String>,
    /// The `directory.id` of its znode log, which a copy keeps and an empty disk does not. It only decides how long a broker waits, so
    /// a version that does not know it may drop it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub directory_id: Option<String>,
}

/// A topic that has used tiered storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicZnode {
    pub name: String,
    /// Whether the controller has deleted it. Nothing else allows its objects to be deleted.
    pub deleted: bool,
}

/// A partition that has used tiered storage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionZnode {
    /// How often tiering was disabled. Segments of earlier generations are to be deleted.
    pub generation: u32,
    /// None until this generation has uploaded or deleted records.
    pub offsets: Option<RemoteOffsets>,
    /// The leader's request to a follower, if records are in neither the bucket nor the leader's log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backfill: Option<Backfill>,
}

impl PartitionZnode {
    /// The state after tiering is disabled; none if all generations are used.
    pub fn discarded(self) -> Option<PartitionZnode> {
        (self.generation < SegmentId::GENERATION_MAX).then(|| PartitionZnode {
            generation: self.generation + 1,
            offsets: None,
            backfill: None,
        })
    }
}

/// The whole payload of a partition's znode. A write of only the [`PartitionZnode`] removes the other fields.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct PartitionPayload {
    #[serde(flatten)]
    pub(super) state: PartitionZnode,
    /// The leader epochs of the segments whose znodes were removed, oldest first, while their offsets are in a gap.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) gap_epochs: Vec<EpochRange>,
    /// The history of the last segment before its znode was removed, or before a gap after it was filled without the leader's log.
    /// It stays until the uploaded end offset changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) replaced_history: Option<u16>,
}

/// Committed offsets of one leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct EpochRange {
    pub(super) epoch: i32,
    pub(super) start: i64,
    pub(super) end: i64,
}

/// A request to upload the records of a partition's first gap.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backfill {
    /// The follower.
    pub node: i32,
    /// Where the gap ends.
    pub end: i64,
    /// Set by the follower if it cannot provide the records below this offset.
    pub declined_below: Option<i64>,
    /// Whether the follower is also to upload transactions that are open in its log, because no replica has their markers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub includes_open: bool,
}

/// The offsets of a tiered partition: `first <= start <= end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteOffsets {
    /// The log start offset before the first upload or deletion, or the base of the last commit that skipped offsets. Nothing is
    /// known about objects below it.
    pub first: i64,
    /// The log start offset of both tiers. Segments that end at or below it are to be deleted.
    pub start: i64,
    /// Where the next upload begins.
    pub end: i64,
}

/// A committed segment. It is removed after its objects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentZnode {
    /// The partition's generation at the commit.
    pub generation: u32,
    pub segment: RemoteSegment,
}

/// A payload and its znode's version.
pub(super) async fn read<T: DeserializeOwned>(
    coordinator: &dyn Coordinator,
    path: &str,
) -> Result<Option<(T, i32)>, TieringError> {
    let Some((data, stat)) = coordinator.get(path).await? else { return Ok(None) };
    Ok(Some((layout::decode("tiered storage metadata", path, &data.unwrap_or_default())?, stat.version)))
}

/// Sets a znode that has `version`, or creates it.
pub(super) fn write(path: String, payload: &impl Serialize, version: Option<i32>) -> Write {
    let data = Some(layout::encode(payload));
    match version {
        Some(version) => Write::Set { path, data, version },
        None => create(path, data),
    }
}
