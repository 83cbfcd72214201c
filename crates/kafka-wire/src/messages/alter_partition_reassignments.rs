//! AlterPartitionReassignments, key 45: the tables of its request and its response. The tags from 10000 on are Zoolog's own.

use crate::table::messages;
use crate::{Bytes, ErrorCode, Str};

/// The values of `balancer_action`. A server that ignores the tag does not set `is_action_applied`.
pub mod balancer_action {
    /// Drains the node `node_id`.
    pub const DRAIN: i8 = 1;
    /// Puts it into maintenance.
    pub const MAINTAIN: i8 = 2;
    /// Ends its drain or maintenance.
    pub const RESUME: i8 = 3;
    /// Starts a single balancing run.
    pub const BALANCE: i8 = 4;
    /// Cancels that run.
    pub const CANCEL_BALANCE: i8 = 5;
}

/// The flags of `bucket_take_over`. The response to such a request has `report_json`.
pub mod bucket_take_over {
    /// Makes the cluster the owner of its bucket.
    pub const REQUESTED: i8 = 1;
    /// Changes nothing.
    pub const DRY_RUN: i8 = 2;
    /// Proceeds although objects are missing.
    pub const ALLOW_MISSING: i8 = 4;
    /// Alone: lists the keys of the backups instead.
    pub const LIST_KEYS: i8 = 8;
}

messages! {
    AlterPartitionReassignmentsRequest [0-1] flexible [0+] {
        timeout_ms: i32 [0+] = 60000;
        allow_replication_factor_change: bool [1+] = true;
        topics: Vec<ReassignableTopic> [0+];
        balancer_action: i8 [0+] tag 10000 [0+];
        node_id: i32 [0+] tag 10001 [0+];
        bucket_take_over: i8 [0+] tag 10010 [0+];
        link_request_json: Bytes [0+] tag 10020 [0+];
        loss_action_json: Bytes [0+] tag 10050 [0+];
    }

    ReassignableTopic {
        name: Str [0+];
        partitions: Vec<ReassignablePartition> [0+];
    }

    ReassignablePartition {
        partition_index: i32 [0+];
        replicas: Option<Vec<i32>> [0+] null[0+];
    }

    AlterPartitionReassignmentsResponse [0-1] flexible [0+] {
        throttle_time_ms: i32 [0+];
        allow_replication_factor_change: bool [1+] = true, ignorable;
        error_code: ErrorCode [0+];
        error_message: Option<Str> [0+] null[0+];
        responses: Vec<ReassignableTopicResponse> [0+];
        is_action_applied: bool [0+] tag 10000 [0+];
        report_json: Bytes [0+] tag 10010 [0+];
    }

    ReassignableTopicResponse {
        name: Str [0+];
        partitions: Vec<ReassignablePartitionResponse> [0+];
    }

    ReassignablePartitionResponse {
        partition_index: i32 [0+];
        error_code: ErrorCode [0+];
        error_message: Option<Str> [0+] null[0+];
    }
}
