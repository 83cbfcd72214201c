//! ReadShareGroupState, key 84: the tables of its request and its response.
//!
//! Kafka lacks `offsets_epoch`, the leader epoch in which the offsets were valid.

use crate::table::messages;
use crate::{ErrorCode, Str, Uuid};

messages! {
    ReadShareGroupStateRequest [0] flexible [0+] {
        group_id: Str [0+];
        topics: Vec<ReadStateData> [0+];
    }

    ReadStateData {
        topic_id: Uuid [0+];
        partitions: Vec<PartitionData> [0+];
    }

    PartitionData {
        partition: i32 [0+];
        leader_epoch: i32 [0+];
    }

    ReadShareGroupStateResponse [0] flexible [0+] {
        results: Vec<ReadStateResult> [0+];
    }

    ReadStateResult {
        topic_id: Uuid [0+];
        partitions: Vec<PartitionResult> [0+];
    }

    PartitionResult {
        partition: i32 [0+];
        error_code: ErrorCode [0+];
        error_message: Option<Str> [0+] null[0+];
        state_epoch: i32 [0+];
        start_offset: i64 [0+];
        state_batches: Vec<StateBatch> [0+];
        offsets_epoch: i32 [0+] tag 10000 [0+] = -1;
    }

    StateBatch {
        first_offset: i64 [0+];
        last_offset: i64 [0+];
        delivery_state: i8 [0+];
        delivery_count: i16 [0+];
    }
}
