//! DeleteShareGroupState, key 86: the tables of its request and its response.

use crate::table::messages;
use crate::{ErrorCode, Str, Uuid};

messages! {
    DeleteShareGroupStateRequest [0] flexible [0+] {
        group_id: Str [0+];
        topics: Vec<DeleteStateData> [0+];
    }

    DeleteStateData {
        topic_id: Uuid [0+];
        partitions: Vec<PartitionData> [0+];
    }

    PartitionData {
        partition: i32 [0+];
    }

    DeleteShareGroupStateResponse [0] flexible [0+] {
        results: Vec<DeleteStateResult> [0+];
    }

    DeleteStateResult {
        topic_id: Uuid [0+];
        partitions: Vec<PartitionResult> [0+];
    }

    PartitionResult {
        partition: i32 [0+];
        error_code: ErrorCode [0+];
        error_message: Option<Str> [0+] null[0+];
    }
}
