//! The reports about a cluster link. Their JSON is the output of `zoolog link ... -o json`.
use super::{LinkRecord, MissingTopics};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The status of the whole link.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkStatus {
    /// The state and the settings.
    #[serde(flatten)]
    pub link: LinkRecord,
    /// The sum of the partitions' lags; `None` if one is unknown, or if this cluster may lack a partition that the link has seen at the source.
    pub lag_records: Option<i64>,
    /// The highest lag of a partition or of the source's metadata.
    pub lag_ms: i64,
    /// The copy has the topics, records, znodes and polled offsets that the source had this long ago; `None` if that is unknown.
    /// Unlike `lag_ms`, it has no threshold and includes no estimate.
    /// During a write-back that is not paused, it says the same of the source's topics and records. Otherwise it equals `lag_ms`
    /// while the link does not copy. It also counts a poll in which single groups or topic configurations have failed.
    #[serde(default)]
    pub exact_lag_ms: Option<i64>,
    /// The copy has the configuration of every topic and the polled offsets of every group that the source had this long ago; `None`
    /// if that is unknown. During a write-back, also a paused one, it says the same of the source's topics and their configuration.
    /// Otherwise it is 0 while the link does not copy.
    #[serde(default)]
    pub exact_metadata_lag_ms: Option<i64>,
    /// Topics and partitions that the source has created in this time may be unknown. Unlike `lag_ms`, it has no threshold.
    #[serde(skip)]
    pub metadata_age_ms: i64,
    /// The reason for each topic that waits for an operator.
    pub held_topics: BTreeMap<String, String>,
    /// All linked partitions, by topic and number.
    pub partitions: Vec<PartitionStatus>,
    /// The copy of the znodes.
    pub tree: Option<TreeStatus>,
    /// The clients that use the source directly.
    pub direct_clients: Vec<DirectClient>,
    /// Direct writes that are older than this can be missing from that list, because a partition has a new leader.
    pub watched_ms: Option<u64>,
    /// The highest [`NodeStatus::scan_age_ms`].
    #[serde(default)]
    pub scan_age_ms: u64,
    /// Current failures, such as an unreachable source.
    pub errors: Vec<String>,
    /// What is not copied, and why.
    pub warnings: Vec<String>,
    /// The commands that lead out of the current problems and the current state.
    #[serde(default)]
    pub next_steps: Vec<String>,
}

/// One node's part of the status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeStatus {
    /// The linked partitions that the node leads.
    pub partitions: Vec<PartitionStatus>,
    /// The copy of the znodes, if this node makes it.
    pub tree: Option<TreeStatus>,
    /// The time since the last complete poll of the source's metadata began, if this node polls it.
    /// After a promotion, the rounds of the write-back count as polls.
    pub metadata_age_ms: Option<i64>,
    /// Whether it has completed such a poll since it became the controller. Until then, `metadata_age_ms` is an estimate.
    pub has_polled_metadata: bool,
    /// [`LinkStatus::exact_metadata_lag_ms`], if this node is the controller and knows it.
    pub exact_metadata_lag_ms: Option<i64>,
    /// The topics that were missing or held when this node last read the source's metadata as the controller.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missing_topics: Option<MissingTopics>,
    /// The direct clients of the source that this node has detected.
    pub direct_clients: Vec<DirectClient>,
    /// The shortest time for which it has looked for direct writes in a partition that had earlier records.
    pub watched_ms: Option<u64>,
    /// The time since its last complete scan for direct writes began.
    pub scan_age_ms: u64,
    /// The Java hash codes of the member IDs for which this node has recently forwarded a request.
    pub forwarded_members: Vec<i32>,
    /// Current failures.
    pub errors: Vec<String>,
    /// What is not copied, and why.
    pub warnings: Vec<String>,
    /// The records that this process has copied.
    pub copied_records: u64,
    /// Their size.
    pub copied_bytes: u64,
}

/// A linked partition, as its leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PartitionStatus {
    pub topic: String,
    pub partition: i32,
    /// The local log start offset; `None` if the leader has not reported it.
    pub start_offset: Option<i64>,
    /// The local log end offset.
    pub end_offset: i64,
    /// The local high watermark.
    pub high_watermark: i64,
    /// The source's log start offset, if the source has earlier records than the copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub earlier_source_start_offset: Option<i64>,
    /// The source's last known high watermark.
    pub source_end_offset: Option<i64>,
    /// How many offsets the copy lacks; after a promotion, how many the source lacks. `None` if that is unknown.
    pub lag_records: Option<i64>,
    /// The time since nothing was known to be missing. It grows while the source is unreachable.
    pub lag_ms: i64,
    /// `lag_ms` without the threshold below which that is 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exact_lag_ms: Option<i64>,
    /// Whether the leader has never seen the copy complete, so that it can lack records from before `lag_ms`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_lag_estimated: bool,
    /// Whether the local log has an open transaction, even if all its records have been deleted.
    pub has_open_transaction: bool,
    /// Why the partition is not copied.
    pub stopped: Option<String>,
    /// Set if it has stopped because the copy may differ from the source. The remedy is a release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub doubt: Option<Doubt>,
    /// Whether another client has written to the source since the promotion.
    pub has_stray_write: bool,
    /// Why records can no longer be written back.
    pub write_back_lost: Option<String>,
    /// Which diverging records were set aside, and where.
    pub set_aside: Option<String>,
    /// Whether the topic is released, and the ISR no longer has records that the source lacks.
    pub is_release_done: bool,
}

impl PartitionStatus {
    /// Whether its leader has seen the copy complete `lag_ms` ago.
    pub fn is_lag_measured(&self) -> bool {
        self.source_end_offset.is_some() && !self.is_lag_estimated
    }
}

/// Why a partition's copy cannot continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Doubt {
    /// The source has truncated or replaced records that the copy has.
    Diverged,
    /// The source has deleted the next records.
    Overtaken,
    /// The source may have compacted tombstones or transaction markers that the copy needs.
    MissedDeletions,
}

/// The copy of the source's znodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TreeStatus {
    /// The offset in the source's `__znodes` below which everything is applied.
    pub source_offset: i64,
    /// How many offsets the copy lacks, if that is known.
    pub lag_records: Option<i64>,
    /// The time since nothing was known to be missing.
    pub lag_ms: i64,
    /// The time since this node sent the last request after which nothing was missing. `lag_ms` counts from its response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exact_lag_ms: Option<i64>,
    /// Why the znodes are not copied.
    pub stopped: Option<String>,
    /// False until a full copy has finished. The znodes are then not a state that the source ever had.
    pub is_complete: bool,
    /// Where the znodes were saved that the source's have replaced.
    pub set_aside: Option<String>,
}

/// A client that uses the source without going through this cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct DirectClient {
    /// The topic that it writes.
    pub topic: Option<String>,
    /// The group of which it is a member.
    pub group: Option<String>,
    pub producer_id: Option<i64>,
    /// Its client ID or transactional ID.
    pub client_id: Option<String>,
    pub host: Option<String>,
    /// The time from its last write to the start of the last complete scan; 0 for a current group member.
    pub idle_ms: u64,
}

/// What a failover did, or would do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailoverReport {
    /// The partitions that were behind the source, stopped, or whose lag is unknown.
    pub incomplete_partitions: Vec<PartitionStatus>,
    /// For each topic, the offset at which the copy of each partition ends; `None` if that is unknown. Later offsets are used again.
    pub end_offsets: BTreeMap<String, Vec<Option<i64>>>,
    /// Records that the source accepted during this time before the failover may be missing.
    pub lag_ms: i64,
    /// Set if older records may be missing too, as in a first copy or a held topic: those since this time. 0 means any age.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub incomplete_since_ms: Option<i64>,
    /// The transactions that were open in the copy.
    pub transactions: Vec<ResolvedTransaction>,
    /// The group offsets that exceeded the copy.
    pub lowered_offsets: Vec<LoweredOffset>,
    /// The other group offsets with which a group would skip records or lose output.
    pub group_offsets: Vec<super::GroupOffset>,
    /// The number of transactional IDs whose producers are fenced.
    pub fenced_producers: u64,
    /// The copy of the znodes.
    pub tree: Option<TreeStatus>,
    /// Anything else that the operator must know.
    pub warnings: Vec<String>,
}

/// A transaction that a failover ends.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ResolvedTransaction {
    /// Its transactional ID, if that is known.
    pub transactional_id: Option<String>,
    pub producer_id: i64,
    /// Whether it is committed instead of aborted.
    pub is_committed: bool,
    /// Whether consumers may see only a part of it.
    pub may_be_torn: bool,
    /// The partitions in which it was open, as `TOPIC-NUMBER`.
    pub partitions: Vec<String>,
}

/// A committed offset that a failover lowers to the end of the copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoweredOffset {
    pub group: String,
    pub topic: String,
    pub partition: i32,
    /// The offset that the group had committed.
    pub from: i64,
    /// The new offset.
    pub to: i64,
}

/// A result of `zoolog link check`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// Its consequence.
    pub severity: Severity,
    /// What was found, and what to do.
    pub message: String,
    /// The records that a fail-back would set aside.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub set_aside: Vec<OffsetRange>,
}

impl Finding {
    pub fn new(severity: Severity, message: impl Into<String>) -> Finding {
        Finding { severity, message: message.into(), set_aside: Vec::new() }
    }
}

/// Consecutive offsets of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetRange {
    pub topic: String,
    pub partition: i32,
    pub start_offset: i64,
    /// The offset after the last one.
    pub end_offset: i64,
}

/// The consequence of a [`Finding`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// The link cannot start.
    Error,
    /// A later step is limited or needs preparation.
    Warning,
    /// No action is needed.
    Info,
}
