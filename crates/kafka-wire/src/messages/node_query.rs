//! Queries about a node's own state, sent by another node in an Envelope (key 58): Zoolog's own schemas in Kafka's encoding.
//!
//! The version distinguishes a query from forwarded writes. A node that does not know it responds with INVALID_REQUEST.

use crate::Uuid;
use crate::table::messages;

/// The only version of both messages.
pub const VERSION: i16 = 10020;

messages! {
    NodeQuery [10020] flexible [0+] {
        node_ids: Vec<i32> [0+];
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
    }
}
