//! StreamsGroupDescribe, key 89: the tables of its request and its response.

use super::streams_group_heartbeat::{Endpoint, KeyValue, TaskIds, TaskOffset, TopicInfo};
use crate::table::messages;
use crate::{ErrorCode, Str};

messages! {
    StreamsGroupDescribeRequest [0] flexible [0+] {
        group_ids: Vec<Str> [0+];
        include_authorized_operations: bool [0+];
    }

    StreamsGroupDescribeResponse [0] flexible [0+] {
        throttle_time_ms: i32 [0+];
        groups: Vec<DescribedGroup> [0+];
    }

    Assignment {
        active_tasks: Vec<TaskIds> [0+];
        standby_tasks: Vec<TaskIds> [0+];
        warmup_tasks: Vec<TaskIds> [0+];
    }

    DescribedGroup {
        error_code: ErrorCode [0+];
        error_message: Option<Str> [0+] null[0+];
        group_id: Str [0+];
        group_state: Str [0+];
        group_epoch: i32 [0+];
        assignment_epoch: i32 [0+];
        topology: Option<Topology> [0+] null[0+];
        members: Vec<Member> [0+];
        authorized_operations: i32 [0+] = i32::MIN;
    }

    Topology {
        epoch: i32 [0+];
        subtopologies: Option<Vec<Subtopology>> [0+] null[0+];
    }

    Member {
        member_id: Str [0+];
        member_epoch: i32 [0+];
        instance_id: Option<Str> [0+] null[0+];
        rack_id: Option<Str> [0+] null[0+];
        client_id: Str [0+];
        client_host: Str [0+];
        topology_epoch: i32 [0+];
        process_id: Str [0+];
        user_endpoint: Option<Endpoint> [0+] null[0+];
        client_tags: Vec<KeyValue> [0+];
        task_offsets: Vec<TaskOffset> [0+];
        task_end_offsets: Vec<TaskOffset> [0+];
        assignment: Assignment [0+];
        target_assignment: Assignment [0+];
        is_classic: bool [0+];
    }

    Subtopology {
        subtopology_id: Str [0+];
        source_topics: Vec<Str> [0+];
        repartition_sink_topics: Vec<Str> [0+];
        state_changelog_topics: Vec<TopicInfo> [0+];
        repartition_source_topics: Vec<TopicInfo> [0+];
    }
}
