//! ConsumerGroupHeartbeat, key 68: the tables of its request and its response.

use crate::table::messages;
use crate::{ErrorCode, Str, Uuid};

messages! {
    ConsumerGroupHeartbeatRequest [0-1] flexible [0+] {
        group_id: Str [0+];
        member_id: Str [0+];
        member_epoch: i32 [0+];
        instance_id: Option<Str> [0+] null[0+];
        rack_id: Option<Str> [0+] null[0+];
        rebalance_timeout_ms: i32 [0+] = -1;
        subscribed_topic_names: Option<Vec<Str>> [0+] null[0+];
        subscribed_topic_regex: Option<Str> [1+] null[1+];
        server_assignor: Option<Str> [0+] null[0+];
        topic_partitions: Option<Vec<TopicPartitions>> [0+] null[0+];
    }

    TopicPartitions {
        topic_id: Uuid [0+];
        partitions: Vec<i32> [0+];
    }

    ConsumerGroupHeartbeatResponse [0-1] flexible [0+] {
        throttle_time_ms: i32 [0+];
        error_code: ErrorCode [0+];
        error_message: Option<Str> [0+] null[0+];
        member_id: Option<Str> [0+] null[0+];
        member_epoch: i32 [0+];
        heartbeat_interval_ms: i32 [0+];
        assignment: Option<Assignment> [0+] null[0+];
    }

    Assignment {
        topic_partitions: Vec<TopicPartitions> [0+];
    }
}
