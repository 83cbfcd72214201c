//! Keys and values of share groups in the topic `__consumer_offsets`, in the version-prefixed form. A key's version is the record type.

use crate::table::messages;
use crate::{Str, Uuid};

messages! {
    ShareGroupMemberMetadataKey [10] flexible [none] {
        group_id: Str [10];
        member_id: Str [10];
    }

    ShareGroupMemberMetadataValue [0] flexible [0+] {
        rack_id: Option<Str> [0+] null[0+];
        client_id: Str [0+];
        client_host: Str [0+];
        subscribed_topic_names: Vec<Str> [0+];
    }

    ShareGroupMetadataKey [11] flexible [none] {
        group_id: Str [11];
    }

    ShareGroupMetadataValue [0] flexible [0+] {
        epoch: i32 [0+];
        metadata_hash: i64 [0+];
    }

    ShareGroupTargetAssignmentMetadataKey [12] flexible [none] {
        group_id: Str [12];
    }

    ShareGroupTargetAssignmentMetadataValue [0] flexible [0+] {
        assignment_epoch: i32 [0+];
        assignment_timestamp: i64 [0+] tag 0 [0+], ignorable;
    }

    ShareGroupTargetAssignmentMemberKey [13] flexible [none] {
        group_id: Str [13];
        member_id: Str [13];
    }

    ShareGroupTargetAssignmentMemberValue [0] flexible [0+] {
        topic_partitions: Vec<TopicPartition> [0+];
    }

    TopicPartition {
        topic_id: Uuid [0+];
        partitions: Vec<i32> [0+];
    }

    ShareGroupCurrentMemberAssignmentKey [14] flexible [none] {
        group_id: Str [14];
        member_id: Str [14];
    }

    ShareGroupCurrentMemberAssignmentValue [0] flexible [0+] {
        member_epoch: i32 [0+];
        previous_member_epoch: i32 [0+];
        state: i8 [0+];
        assigned_partitions: Vec<TopicPartitions> [0+];
    }

    TopicPartitions {
        topic_id: Uuid [0+];
        partitions: Vec<i32> [0+];
    }

    ShareGroupStatePartitionMetadataKey [15] flexible [none] {
        group_id: Str [15];
    }

    ShareGroupStatePartitionMetadataValue [0] flexible [0+] {
        initializing_topics: Vec<TopicPartitionsInfo> [0+];
        initialized_topics: Vec<TopicPartitionsInfo> [0+];
        deleting_topics: Vec<TopicInfo> [0+];
    }

    TopicPartitionsInfo {
        topic_id: Uuid [0+];
        topic_name: Str [0+];
        partitions: Vec<i32> [0+];
    }

    TopicInfo {
        topic_id: Uuid [0+];
        topic_name: Str [0+];
    }
}
