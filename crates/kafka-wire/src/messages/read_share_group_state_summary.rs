//! ReadShareGroupStateSummary, key 87: the tables of its request and its response.

use crate::table::messages;
use crate::{ErrorCode, Str, Uuid};

messages! {
    ReadShareGroupStateSummaryRequest [0-1] flexible [0+] {
        group_id: Str [0+];
        topics: Vec<ReadStateSummaryData> [0+];
    }

    ReadStateSummaryData {
        topic_id: Uuid [0+];
        partitions: Vec<PartitionData> [0+];
    }

    PartitionData {
        partition: i32 [0+];
        leader_epoch: i32 [0+];
    }

    ReadShareGroupStateSummaryResponse [0-1] flexible [0+] {
        results: Vec<ReadStateSummaryResult> [0+];
    }

    ReadStateSummaryResult {
        topic_id: Uuid [0+];
        partitions: Vec<PartitionResult> [0+];
    }

    PartitionResult {
        partition: i32 [0+];
        error_code: ErrorCode [0+];
        error_message: Option<Str> [0+] null[0+];
        state_epoch: i32 [0+];
        leader_epoch: i32 [0+];
        start_offset: i64 [0+];
        delivery_complete_count: i32 [1+] = -1, ignorable;
    }
}
