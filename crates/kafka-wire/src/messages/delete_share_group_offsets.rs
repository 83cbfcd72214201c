//! DeleteShareGroupOffsets, key 92: the tables of its request and its response.

use crate::table::messages;
use crate::{ErrorCode, Str, Uuid};

messages! {
    DeleteShareGroupOffsetsRequest [0] flexible [0+] {
        group_id: Str [0+];
        topics: Vec<DeleteShareGroupOffsetsRequestTopic> [0+];
    }

    DeleteShareGroupOffsetsRequestTopic {
        topic_name: Str [0+];
    }

    DeleteShareGroupOffsetsResponse [0] flexible [0+] {
        throttle_time_ms: i32 [0+];
        error_code: ErrorCode [0+];
        error_message: Option<Str> [0+] null[0+];
        responses: Vec<DeleteShareGroupOffsetsResponseTopic> [0+];
    }

    DeleteShareGroupOffsetsResponseTopic {
        topic_name: Str [0+];
        topic_id: Uuid [0+];
        error_code: ErrorCode [0+];
        error_message: Option<Str> [0+] null[0+];
    }
}
