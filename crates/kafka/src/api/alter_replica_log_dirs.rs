//! AlterReplicaLogDirs: moves replicas of this broker to other directories of `log.dirs` (KIP-113). Responds before the move is
//! complete; DescribeLogDirs shows its progress.
use super::{Call, topics};
use crate::errors::Failure;
use kafka_wire::messages::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_wire::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};
use kafka_wire::{ErrorCode, Str};
use std::sync::Arc;

pub(super) async fn handle(
    call: &Call<'_>,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    respond(request, |topic, partition, dir| {
        // Tools retry REPLICA_NOT_AVAILABLE, but only the configuration can move the znode log.
        if &**topic == ensemble::ZNODES_TOPIC {
            return ErrorCode::INVALID_REPLICA_ASSIGNMENT;
        }
        call.frontend.node.broker.move_replica(topic, partition, dir).err().unwrap_or(ErrorCode::NONE)
    })
}

pub(super) fn refused(
    _: &Call<'_>,
    request: AlterReplicaLogDirsRequest,
    failure: Failure,
) -> AlterReplicaLogDirsResponse {
    respond(request, |_, _, _| failure.code)
}

/// Builds the response from the outcome for each topic, partition and directory.
fn respond(
    request: AlterReplicaLogDirsRequest,
    outcome: impl Fn(&Arc<str>, i32, &Str) -> ErrorCode,
) -> AlterReplicaLogDirsResponse {
    let mut results = Vec::new();
    for dir in request.dirs {
        for topic in dir.topics {
            let name: Arc<str> = Arc::from(&*topic.name);
            for partition_index in topic.partitions {
                let error_code = outcome(&name, partition_index, &dir.path);
                results
                    .push((name.clone(), AlterReplicaLogDirPartitionResult { partition_index, error_code }));
            }
        }
    }
    // A topic may be listed under several directories.
    results.sort_by(|(left, _), (right, _)| left.cmp(right));
    let results = topics::group(results, |name, partitions| AlterReplicaLogDirTopicResult {
        topic_name: Str::from(&*name),
        partitions,
    });
    AlterReplicaLogDirsResponse { results, ..Default::default() }
}
