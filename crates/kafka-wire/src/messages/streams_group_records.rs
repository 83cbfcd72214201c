//! What streams groups (KIP-1071) keep in `__consumer_offsets`, all in the version-prefixed form.
//!
//! Keys are those of consumer groups. Their types: 17 the group's epoch, 19 a member, 20 the epoch of the target (its value is as that of type 6),
//! 21 a member's target assignment, 22 its current assignment, 23 the topology.

use super::streams_group_heartbeat::{Endpoint, KeyValue, Subtopology, TaskIds};
use crate::Str;
use crate::table::messages;

messages! {
    StreamsGroupMetadataValue [0] flexible [0+] {
        epoch: i32 [0+];
        metadata_hash: i64 [0+];
        validated_topology_epoch: i32 [0+] tag 0 [0+] = -1;
        last_assignment_configs: Option<Vec<KeyValue>> [0+] null[0+] tag 1 [0+];
    }

    StreamsGroupMemberMetadataValue [0] flexible [0+] {
        instance_id: Option<Str> [0+] null[0+];
        rack_id: Option<Str> [0+] null[0+];
        client_id: Str [0+];
        client_host: Str [0+];
        rebalance_timeout_ms: i32 [0+] = -1;
        topology_epoch: i32 [0+];
        process_id: Str [0+];
        user_endpoint: Option<Endpoint> [0+] null[0+];
        client_tags: Vec<KeyValue> [0+];
    }

    StreamsGroupTargetAssignmentMemberValue [0] flexible [0+] {
        active_tasks: Vec<TaskIds> [0+];
        standby_tasks: Vec<TaskIds> [0+];
        warmup_tasks: Vec<TaskIds> [0+];
    }

    StreamsGroupCurrentMemberAssignmentValue [0] flexible [0+] {
        member_epoch: i32 [0+];
        previous_member_epoch: i32 [0+];
        state: i8 [0+];
        active_tasks: Vec<HeldTasks> [0+];
        standby_tasks: Vec<HeldTasks> [0+];
        warmup_tasks: Vec<HeldTasks> [0+];
        active_tasks_pending_revocation: Vec<HeldTasks> [0+];
        standby_tasks_pending_revocation: Vec<HeldTasks> [0+];
        warmup_tasks_pending_revocation: Vec<HeldTasks> [0+];
    }

    HeldTasks {
        subtopology_id: Str [0+];
        partitions: Vec<i32> [0+];
        assignment_epochs: Option<Vec<i32>> [0+] null[0+] tag 0 [0+];
    }

    StreamsGroupTopologyValue [0] flexible [0+] {
        epoch: i32 [0+];
        subtopologies: Vec<Subtopology> [0+];
    }
}
