//! ListPartitionReassignments, key 46: the tables of its request and its response. The tags from 10000 on are Zoolog's own.

use crate::table::messages;
use crate::{Bytes, ErrorCode, Str};

/// The values of `balancer_query`. The response to such a request has `report_json` instead of `topics`.
pub mod balancer_query {
    /// The running and planned moves. Only the controller responds.
    pub const STATUS: i8 = 1;
    /// What a balancing run would do. Only the controller responds.
    pub const DRY_RUN: i8 = 2;
    /// Whether the node `node_id` can stop safely.
    pub const SAFE_TO_STOP: i8 = 3;
}

messages! {
    ListPartitionReassignmentsRequest [0] flexible [0+] {
        timeout_ms: i32 [0+] = 60000;
        topics: Option<Vec<ListPartitionReassignmentsTopics>> [0+] null[0+];
        balancer_query: i8 [0+] tag 10000 [0+];
        node_id: i32 [0+] tag 10001 [0+];
        include_link_status: bool [0+] tag 10020 [0+];
        include_losses: bool [0+] tag 10050 [0+];
    }

    ListPartitionReassignmentsTopics {
        name: Str [0+];
        partition_indexes: Vec<i32> [0+];
    }

    ListPartitionReassignmentsResponse [0] flexible [0+] {
        throttle_time_ms: i32 [0+];
        error_code: ErrorCode [0+];
        error_message: Option<Str> [0+] null[0+];
        topics: Vec<OngoingTopicReassignment> [0+];
        report_json: Bytes [0+] tag 10000 [0+];
    }

    OngoingTopicReassignment {
        name: Str [0+];
        partitions: Vec<OngoingPartitionReassignment> [0+];
    }

    OngoingPartitionReassignment {
        partition_index: i32 [0+];
        replicas: Vec<i32> [0+];
        adding_replicas: Vec<i32> [0+];
        removing_replicas: Vec<i32> [0+];
    }
}
