//! Queries about a node's own state, sent by another node in an Envelope (key 58): Zoolog's own schemas in Kafka's encoding.
//!
//! The version distinguishes a query from forwarded writes. A node that does not know it responds with INVALID_REQUEST.

use crate::table::messages;
use crate::{Str, Uuid};

/// The only version of both messages.
pub const VERSION: i16 = 10020;

messages! {
    NodeQuery [10020] flexible [0+] {
        node_ids: Vec<i32> [0+];
        include_timeline: bool [0+] tag 20 [0+];
        sender_address: Str [0+] tag 21 [0+];
    }

    NodeReport [10020] flexible [0+] {
        node_id: i32 [0+];
        system_time_ms: i64 [0+];
        cluster_time_ms: i64 [0+] = -1;
        directory_id: Uuid [0+];
        has_data: bool [0+];
        has_leader: bool [0+];
        voter_ids: Vec<i32> [0+];
        broker_ids: Vec<i32> [0+];
        is_migrating: bool [0+] tag 0 [0+];
        is_serving: bool [0+] tag 1 [0+];
        timelines: Vec<TimelineReport> [0+] tag 20 [0+];
        converted_apache_zxid: i64 [0+] tag 21 [0+];
        served_apache_zxid: i64 [0+] tag 22 [0+];
    }

    TimelineReport {
        cluster_id: Str [0+];
        zxid: i64 [0+];
        epoch: i32 [0+];
        voter_ids: Vec<i32> [0+];
        has_served: bool [0+];
        recovered_epoch: i32 [0+];
        recovered_end: i64 [0+];
    }
}
