//! The requests and replies between the Kafka front end and the broker, independent of API versions.
//!
//! Partition replies are in the order of the request.
use crate::ErrorCode;
use bytes::Bytes;
use ensemble::Identities;
use kafka_wire::Records;
use kafka_wire::messages::fetch::{FetchTiming, PipelinedFetch, ReadPosition};
use std::sync::Arc;
use uuid::Uuid;

/// How a request identifies a topic: by name or, in newer versions, by ID.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TopicKey {
    /// By name; an unknown one is UNKNOWN_TOPIC_OR_PARTITION.
    Name(Arc<str>),
    /// By ID; an unknown one is UNKNOWN_TOPIC_ID.
    Id(Uuid),
}

impl TopicKey {
    /// The error for a topic that does not exist.
    pub fn unknown(&self) -> ErrorCode {
        match self {
            TopicKey::Name(_) => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            TopicKey::Id(_) => ErrorCode::UNKNOWN_TOPIC_ID,
        }
    }
}

/// When a produce request is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// 0: not at all; the caller drops the reply (and closes the connection on an error).
    None,
    /// 1: when the leader has written it.
    Leader,
    /// -1: when all in-sync replicas have it.
    All,
}

/// Which records a consumer sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// Everything below the high watermark.
    ReadUncommitted,
    /// Everything below the last stable offset, with the list of aborted producer transactions.
    ReadCommitted,
}

#[derive(Clone, Debug)]
pub struct ProduceRequest {
    /// When to respond.
    pub acks: Acks,
    /// The timeout for [`Acks::All`], in milliseconds.
    pub timeout_ms: i32,
    /// Whether the request version supports zstd (7 and later). Otherwise zstd is rejected with UNSUPPORTED_COMPRESSION_TYPE.
    pub allows_zstd: bool,
    /// The client's authenticated identities, for the ACL checks on records for `__znodes`.
    pub identities: Identities,
    /// The batches.
    pub partitions: Vec<ProducePartition>,
}

/// One partition of a produce request.
#[derive(Clone, Debug)]
pub struct ProducePartition {
    pub topic: TopicKey,
    pub partition: i32,
    /// Exactly one record batch, as received.
    pub records: Bytes,
}

/// One partition of the reply to produce.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducedPartition {
    pub error: ErrorCode,
    /// The offset of the first record; -1 in an error.
    pub base_offset: i64,
    /// The broker's time for topics with LogAppendTime, else -1.
    pub log_append_time_ms: i64,
    /// The log's start offset; -1 in an error.
    pub log_start_offset: i64,
    /// The rejected records: their index in the batch, and the reason.
    pub record_errors: Vec<(i32, String)>,
    /// A human-readable reason for the rejection.
    pub message: Option<String>,
    /// With NOT_LEADER_OR_FOLLOWER, the current leader (node ID, leader epoch), if known.
    pub current_leader: Option<(i32, i32)>,
}

impl ProducedPartition {
    /// An error reply.
    pub fn refused(error: ErrorCode, message: Option<String>) -> ProducedPartition {
        ProducedPartition {
            error,
            base_offset: -1,
            log_append_time_ms: -1,
            log_start_offset: -1,
            record_errors: Vec::new(),
            message,
            current_leader: None,
        }
    }
}

/// Which records a reader accepts as file ranges instead of bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileRanges {
    Never,
    /// Those in the tail cache. The reader copies them from the file in small pieces.
    Recent,
    /// All. The reader sends them with `sendfile`.
    All,
}

/// Fetch, with the session fields of KIP-227.
#[derive(Clone, Debug)]
pub struct FetchRequest {
    /// The maximum wait for `min_bytes`, in milliseconds.
    pub max_wait_ms: i32,
    /// The minimum number of bytes for a response before that.
    pub min_bytes: i32,
    /// The maximum size of the records in the response. The first non-empty partition may exceed it.
    pub max_bytes: i32,
    /// Which records the consumer sees.
    pub isolation: Isolation,
    /// Whether the request version supports zstd (10 and later).
    pub allows_zstd: bool,
    /// Whether the request version allows fetching from a follower (11 and later, KIP-392).
    pub allows_follower: bool,
    /// Which records may be returned as file ranges.
    pub file_ranges: FileRanges,
    /// The client's authenticated identities, which determine what it sees of `__znodes`.
    pub identities: Identities,
    /// The consumer's rack; empty if it sent none.
    pub rack_id: Arc<str>,
    /// The follower that sent this fetch; `None` for a consumer. The front end must authorize it.
    pub replica: Option<Replica>,
    /// Set if the response to a follower continues the previous one instead of starting at the fetch offsets.
    pub pipelined: Option<PipelinedFetch>,
    /// The fetch session; 0 for none.
    pub session_id: i32,
    /// The session epoch: -1 for no session or to close it, and 0 to open one.
    pub session_epoch: i32,
    /// Whether topics are identified by ID (13 and later).
    pub by_id: bool,
    /// What to fetch, in the client's order; within a session, only what changed.
    pub partitions: Vec<FetchPartition>,
    /// The partitions to remove from the session.
    pub forgotten: Vec<(TopicKey, i32)>,
}

/// A broker that fetches as a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replica {
    /// Its broker ID.
    pub id: i32,
    /// Its broker epoch; -1 if the request has none.
    pub epoch: i64,
}

/// One partition of a fetch request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchPartition {
    pub topic: TopicKey,
    pub partition: i32,
    /// The client's current leader epoch; -1 for none.
    pub current_leader_epoch: i32,
    /// The offset to fetch from.
    pub fetch_offset: i64,
    /// The epoch of the last record that the client has; -1 for none.
    pub last_fetched_epoch: i32,
    /// The follower's log start offset; -1 for consumers.
    pub log_start_offset: i64,
    /// The maximum number of bytes for this partition.
    pub max_bytes: i32,
    /// Samples of a follower's log, until this leader has compared them with its own.
    pub samples: Option<Arc<[log::Sample]>>,
}

/// What a leader reports to a follower about the origin of its records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// An offset at which the follower has other records in the same leader epoch.
    pub conflict_offset: Option<i64>,
    /// The writers of the records in the response that are new to the follower.
    pub writers: Vec<log::WriterSpan>,
    /// With a diverging epoch: the leader's node went back to an older state, so it may lack acknowledged records.
    pub is_leader_reverted: bool,
    /// With records: the leader's [expired end](log::Log::expired_end) if that is beyond the fetch offset, otherwise 0.
    pub expired_end: i64,
}

#[derive(Clone, Debug, PartialEq)]
pub struct FetchReply {
    /// The session-level error code.
    pub error: ErrorCode,
    /// The session ID for the client's next request; 0 for none.
    pub session_id: i32,
    /// The partitions. Within a session, only those that changed.
    pub partitions: Vec<FetchedPartition>,
    /// The additional fields for a follower with a session.
    pub for_follower: Option<Box<FollowerReply>>,
}

/// What a follower needs to pipeline its fetches.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FollowerReply {
    /// When the fetch completed, and how long it waited.
    pub timing: FetchTiming,
    /// For a pipelined fetch, where each partition of the reply was read.
    pub read_positions: Vec<ReadPosition>,
    /// Whether the follower must send a plain fetch next.
    pub ends_pipeline: bool,
}

/// One partition of the reply to fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedPartition {
    /// The topic, identified as in the request.
    pub topic: TopicKey,
    pub partition: i32,
    pub error: ErrorCode,
    /// The high watermark; -1 in an error.
    pub high_watermark: i64,
    /// The last stable offset; -1 in an error.
    pub last_stable_offset: i64,
    /// The log's start offset; -1 in an error.
    pub log_start_offset: i64,
    /// Where the client's log diverges from the leader's: epoch and end offset. For a replica that is out of range, it has the
    /// leader's latest epoch and log end offset, in addition to the start offset and high watermark.
    pub diverging: Option<(i32, i64)>,
    /// The aborted producer transactions among the records (producer id, first offset): a list for read_committed, none
    /// for read_uncommitted.
    pub aborted: Option<Vec<(i64, i64)>>,
    /// With NOT_LEADER_OR_FOLLOWER or FENCED_LEADER_EPOCH, the current leader (node ID, leader epoch), if known.
    pub current_leader: Option<(i32, i32)>,
    /// The replica that the consumer should fetch from instead (KIP-392); -1 for none.
    pub preferred_read_replica: i32,
    /// For a follower, the origin of the records, if there is anything to report.
    pub history: Option<Box<History>>,
    /// The batches.
    pub records: Records,
}

impl FetchedPartition {
    /// An error reply.
    pub fn refused(topic: TopicKey, partition: i32, error: ErrorCode) -> FetchedPartition {
        FetchedPartition {
            topic,
            partition,
            error,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            diverging: None,
            aborted: None,
            current_leader: None,
            preferred_read_replica: -1,
            history: None,
            records: Records::EMPTY,
        }
    }
}

/// One partition of ListOffsets.
#[derive(Clone, Debug)]
pub struct ListOffset {
    /// The topic's name.
    pub topic: Arc<str>,
    pub partition: i32,
    /// The client's current leader epoch; -1 for none.
    pub current_leader_epoch: i32,
    /// A time in milliseconds, or -1 latest, -2 earliest, -3 largest timestamp, -4 earliest local, -5 latest tiered.
    pub timestamp: i64,
}

/// One partition of the reply to ListOffsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedOffset {
    pub error: ErrorCode,
    /// The timestamp of the record found; -1 for none.
    pub timestamp: i64,
    /// The offset; -1 if no record is that new.
    pub offset: i64,
    /// The leader epoch of the record; -1 for none.
    pub leader_epoch: i32,
}

/// One partition of OffsetForLeaderEpoch.
#[derive(Clone, Debug)]
pub struct EpochEndRequest {
    /// The topic's name.
    pub topic: Arc<str>,
    pub partition: i32,
    /// The client's current leader epoch; -1 for none.
    pub current_leader_epoch: i32,
    /// The epoch whose end offset is requested.
    pub leader_epoch: i32,
}

/// One partition of the reply to OffsetForLeaderEpoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    pub error: ErrorCode,
    /// The largest epoch not above the requested one; -1 if there is none.
    pub leader_epoch: i32,
    /// The end of that epoch; -1 if there is none.
    pub end_offset: i64,
}

/// One partition of DeleteRecords.
#[derive(Clone, Debug)]
pub struct DeleteRecords {
    /// The topic's name.
    pub topic: Arc<str>,
    pub partition: i32,
    /// The new start of the log; -1 for the high watermark.
    pub offset: i64,
}

/// One partition of the reply to DeleteRecords.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeletedRecords {
    pub error: ErrorCode,
    /// The log's start after the deletion; -1 in an error.
    pub low_watermark: i64,
}

/// One directory of `log.dirs`, as DescribeLogDirs reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDirDescription {
    /// KAFKA_STORAGE_ERROR if the directory has failed.
    pub error: ErrorCode,
    /// The directory's absolute path.
    pub path: String,
    /// The size of its file system in bytes; -1 if unknown.
    pub total_bytes: i64,
    /// The usable space in bytes; -1 if unknown.
    pub usable_bytes: i64,
    /// The replicas in it, with their sizes and their lag behind the high watermark.
    pub replicas: Vec<ReplicaSize>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaSize {
    /// The topic's name.
    pub topic: Arc<str>,
    pub partition: i32,
    /// The total size of its segments in bytes.
    pub size: i64,
    /// Whether it is a future replica that is moving into this directory.
    pub is_future: bool,
    /// Its lag in records.
    pub lag: i64,
}
