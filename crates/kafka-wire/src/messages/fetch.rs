//! Fetch, key 1: the tables of its request and its response. The tags from 10000 on are Zoolog's own.

use crate::table::messages;
use crate::{Bytes, ErrorCode, Records, Str, Uuid};

messages! {
    FetchRequest [4-18] flexible [12+] {
        cluster_id: Option<Str> [12+] null[12+] tag 0 [12+], ignorable;
        replica_id: i32 [0-14] = -1;
        replica_state: ReplicaState [15+] tag 1 [15+];
        max_wait_ms: i32 [0+];
        min_bytes: i32 [0+];
        max_bytes: i32 [3+] = i32::MAX, ignorable;
        isolation_level: i8 [4+], ignorable;
        session_id: i32 [7+], ignorable;
        session_epoch: i32 [7+] = -1, ignorable;
        topics: Vec<FetchTopic> [0+];
        forgotten_topics_data: Vec<ForgottenTopic> [7+];
        rack_id: Str [11+], ignorable;
        znode_epochs: Vec<ZnodeEpoch> [18+] tag 10010 [18+], ignorable;
        last_znode_batch_crc: i64 [18+] tag 10011 [18+] = -1, ignorable;
        log_samples: Vec<PartitionSamples> [17+] tag 10020 [17+], ignorable;
        pipelined: PipelinedFetch [17+] tag 10070 [17+], ignorable;
        supported_level: i16 [18+] tag 10090 [18+], ignorable;
    }

    PipelinedFetch {
        sequence: i64 [17+];
        interval_ms: i32 [17+];
        received_time_ms: i64 [17+];
    }

    ZnodeEpoch {
        epoch: i32 [18+];
        start_offset: i64 [18+];
        id: i32 [18+];
    }

    PartitionSamples {
        topic_id: Uuid [17+];
        partition: i32 [17+];
        samples: Vec<LogSample> [17+];
    }

    LogSample {
        offset: i64 [17+];
        leader_epoch: i32 [17+];
        writer_id: i64 [17+];
        batch_header: Bytes [17+];
    }

    ForgottenTopic {
        topic: Str [7-12], ignorable;
        topic_id: Uuid [13+], ignorable;
        partitions: Vec<i32> [7+];
    }

    FetchTopic {
        topic: Str [0-12], ignorable;
        topic_id: Uuid [13+], ignorable;
        partitions: Vec<FetchPartition> [0+];
    }

    FetchPartition {
        partition: i32 [0+];
        current_leader_epoch: i32 [9+] = -1, ignorable;
        fetch_offset: i64 [0+];
        last_fetched_epoch: i32 [12+] = -1;
        log_start_offset: i64 [5+] = -1, ignorable;
        partition_max_bytes: i32 [0+];
        replica_directory_id: Uuid [17+] tag 0 [17+], ignorable;
        high_watermark: i64 [18+] tag 1 [18+] = i64::MAX, ignorable;
    }

    ReplicaState {
        replica_id: i32 [15+] = -1;
        replica_epoch: i64 [15+] = -1;
    }

    FetchResponse [4-18] flexible [12+] {
        throttle_time_ms: i32 [1+], ignorable;
        error_code: ErrorCode [7+], ignorable;
        session_id: i32 [7+];
        responses: Vec<FetchableTopicResponse> [0+];
        node_endpoints: Vec<NodeEndpoint> [16+] tag 0 [16+];
        has_znode_fork: bool [18+] tag 10010 [18+], ignorable;
        histories: Vec<PartitionHistory> [17+] tag 10020 [17+], ignorable;
        timing: FetchTiming [17+] tag 10070 [17+], ignorable;
        read_positions: Vec<ReadPosition> [17+] tag 10071 [17+], ignorable;
        ends_pipeline: bool [17+] tag 10072 [17+], ignorable;
        supported_level: i16 [18+] tag 10090 [18+], ignorable;
    }

    FetchTiming {
        time_ms: i64 [17+];
        held_us: i64 [17+] = -1;
    }

    ReadPosition {
        offset: i64 [17+];
        last_epoch: i32 [17+];
    }

    PartitionHistory {
        topic_id: Uuid [17+];
        partition: i32 [17+];
        conflict_offset: i64 [17+] = -1;
        writers: Vec<WriterSpan> [17+];
        is_leader_reverted: bool [17+] tag 0 [17+], ignorable;
        expired_end: i64 [17+] tag 1 [17+], ignorable;
    }

    WriterSpan {
        start_offset: i64 [17+];
        leader_epoch: i32 [17+];
        writer_id: i64 [17+];
    }

    NodeEndpoint {
        node_id: i32 [16+];
        host: Str [16+];
        port: i32 [16+];
        rack: Option<Str> [16+] null[16+];
    }

    FetchableTopicResponse {
        topic: Str [0-12], ignorable;
        topic_id: Uuid [13+], ignorable;
        partitions: Vec<PartitionData> [0+];
    }

    PartitionData {
        partition_index: i32 [0+];
        error_code: ErrorCode [0+];
        high_watermark: i64 [0+];
        last_stable_offset: i64 [4+] = -1, ignorable;
        log_start_offset: i64 [5+] = -1, ignorable;
        diverging_epoch: EpochEndOffset [12+] tag 0 [12+];
        current_leader: LeaderIdAndEpoch [12+] tag 1 [12+];
        snapshot_id: SnapshotId [12+] tag 2 [12+];
        aborted_transactions: Option<Vec<AbortedTransaction>> [4+] null[4+], ignorable;
        preferred_read_replica: i32 [11+] = -1;
        records: Option<Records> [0+] null[0+];
    }

    AbortedTransaction {
        producer_id: i64 [4+];
        first_offset: i64 [4+];
    }

    SnapshotId {
        end_offset: i64 [0+] = -1;
        epoch: i32 [0+] = -1;
    }

    LeaderIdAndEpoch {
        leader_id: i32 [12+] = -1;
        leader_epoch: i32 [12+] = -1;
    }

    EpochEndOffset {
        epoch: i32 [12+] = -1;
        end_offset: i64 [12+] = -1;
    }
}

impl FetchTiming {
    /// The timing of a follower's fetch that arrived and completed at these times of the leader's monotonic clock.
    pub fn between(arrived_us: u64, completed_us: u64) -> FetchTiming {
        let held_us = completed_us.saturating_sub(arrived_us).cast_signed();
        FetchTiming { time_ms: (completed_us / 1_000).cast_signed(), held_us }
    }
}
