//! OffsetFetch, key 9: the tables of its request and its response. The tags from 10000 on are Zoolog's own.

use crate::table::messages;
use crate::{ErrorCode, Str, Uuid};

messages! {
    OffsetFetchRequest [1-10] flexible [6+] {
        group_id: Str [0-7];
        topics: Option<Vec<OffsetFetchRequestTopic>> [0-7] null[2-7];
        groups: Vec<OffsetFetchRequestGroup> [8+];
        require_stable: bool [7+];
        include_times: bool [6-7] tag 10000 [6-7], ignorable;
    }

    OffsetFetchRequestGroup {
        group_id: Str [8+];
        member_id: Option<Str> [9+] null[9+], ignorable;
        member_epoch: i32 [9+] = -1, ignorable;
        topics: Option<Vec<OffsetFetchRequestTopics>> [8+] null[8+];
    }

    OffsetFetchRequestTopics {
        name: Str [8-9], ignorable;
        topic_id: Uuid [10+], ignorable;
        partition_indexes: Vec<i32> [8+];
    }

    OffsetFetchRequestTopic {
        name: Str [0-7];
        partition_indexes: Vec<i32> [0-7];
    }

    OffsetFetchResponse [1-10] flexible [6+] {
        throttle_time_ms: i32 [3+], ignorable;
        topics: Vec<OffsetFetchResponseTopic> [0-7];
        error_code: ErrorCode [2-7], ignorable;
        groups: Vec<OffsetFetchResponseGroup> [8+];
    }

    OffsetFetchResponseGroup {
        group_id: Str [8+];
        topics: Vec<OffsetFetchResponseTopics> [8+];
        error_code: ErrorCode [8+];
    }

    OffsetFetchResponseTopics {
        name: Str [8-9], ignorable;
        topic_id: Uuid [10+], ignorable;
        partitions: Vec<OffsetFetchResponsePartitions> [8+];
    }

    OffsetFetchResponsePartitions {
        partition_index: i32 [8+];
        committed_offset: i64 [8+];
        committed_leader_epoch: i32 [8+] = -1, ignorable;
        metadata: Option<Str> [8+] null[8+];
        error_code: ErrorCode [8+];
    }

    OffsetFetchResponseTopic {
        name: Str [0-7];
        partitions: Vec<OffsetFetchResponsePartition> [0-7];
    }

    OffsetFetchResponsePartition {
        partition_index: i32 [0-7];
        committed_offset: i64 [0-7];
        committed_leader_epoch: i32 [5-7] = -1, ignorable;
        metadata: Option<Str> [0-7] null[0-7];
        error_code: ErrorCode [0-7];
        unchanged_since_ms: i64 [6-7] tag 10000 [6-7] = -1, ignorable;
    }
}
