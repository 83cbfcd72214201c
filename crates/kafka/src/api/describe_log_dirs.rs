//! DescribeLogDirs: this broker's log directories and the replicas in them (KIP-113).
use super::{Call, topics};
use crate::errors::Failure;
use base::Problem;
use base::reserve::{Priority, Reserve};
use broker::{LogDirDescription, RemoteLogStatus, ReplicaSize};
use kafka_wire::Str;
use kafka_wire::messages::describe_log_dirs::{
    DataDirectory, DescribableLogDirTopic, DescribeLogDirsPartition, DescribeLogDirsResult,
    DescribeLogDirsTopic, NodeProblem, RemoteLog,
};
use kafka_wire::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use std::collections::{HashMap, HashSet};

pub(super) async fn handle(call: &Call<'_>, request: DescribeLogDirsRequest) -> DescribeLogDirsResponse {
    let wanted = request.topics.map(by_topic);
    let own = call.frontend.node.controller.node_id();
    let lists_znodes = call.znodes_partition(&call.view()).is_some_and(|it| it.replicas.contains(&own));
    let is_wanted = |topic: &str, partition: i32| match &wanted {
        _ if !lists_znodes && topic == ensemble::ZNODES_TOPIC => false,
        None => true,
        Some(wanted) => wanted.get(topic).is_some_and(|partitions| partitions.contains(&partition)),
    };
    let dirs = call.frontend.node.broker.describe_log_dirs(&is_wanted);
    let reserves =
        call.frontend.node.world.disk.reserves().iter().filter(|_| request.include_data_directories);
    let mut remote_logs =
        if request.include_remote_logs { call.frontend.node.broker.remote_logs() } else { Vec::new() };
    remote_logs.retain(|it| it.metrics.is_stalled || is_wanted(&it.topic, it.log.partition.index));
    let problems =
        if request.include_problems { call.frontend.node.world.problems.list() } else { Vec::new() };
    let bucket =
        if request.include_bucket { call.frontend.node.broker.bucket_status() } else { Default::default() };
    DescribeLogDirsResponse {
        bucket_error: Str::from(bucket.error.unwrap_or_default()),
        bootstrap_error: Str::from(bucket.bootstrap_error.unwrap_or_default()),
        has_backups: bucket.has_backups,
        backup_age_ms: bucket.backup_age_ms.and_then(|ms| ms.try_into().ok()).unwrap_or(-1),
        problems: problems.iter().map(node_problem).collect(),
        remote_logs: remote_logs.iter().map(remote_log).collect(),
        results: dirs.into_iter().map(to_wire).collect(),
        data_directories: reserves.filter_map(|reserve| data_directory(reserve)).collect(),
        ..Default::default()
    }
}

fn node_problem(problem: &Problem) -> NodeProblem {
    NodeProblem {
        kind: Str::from(problem.kind),
        subject: Str::from(&*problem.subject),
        message: Str::from(&*problem.message),
    }
}

fn remote_log(status: &RemoteLogStatus) -> RemoteLog {
    RemoteLog {
        topic: Str::from(&*status.topic),
        partition_index: status.log.partition.index,
        size_bytes: status.log.bytes().try_into().unwrap_or(i64::MAX),
        upload_lag_bytes: status.metrics.lag_bytes.try_into().unwrap_or(i64::MAX),
        is_stalled: status.metrics.is_stalled,
    }
}

fn data_directory(reserve: &Reserve) -> Option<DataDirectory> {
    let status = reserve.status()?;
    Some(DataDirectory {
        path: Str::from(&*reserve.dir().to_string_lossy()),
        total_bytes: status.space.total.try_into().unwrap_or(i64::MAX),
        usable_bytes: status.space.usable.try_into().unwrap_or(i64::MAX),
        is_full: status.is_stopped(Priority::Low),
        reserved_bytes: status.reserve_bytes.try_into().unwrap_or(i64::MAX),
    })
}

/// Early versions have no top-level error code. Their clients interpret an empty result as an authorization failure.
pub(super) fn refused(_: &Call<'_>, _: DescribeLogDirsRequest, failure: Failure) -> DescribeLogDirsResponse {
    DescribeLogDirsResponse { error_code: failure.code, ..Default::default() }
}

fn by_topic(wanted: Vec<DescribableLogDirTopic>) -> HashMap<Str, HashSet<i32>> {
    let mut by_topic: HashMap<Str, HashSet<i32>> = HashMap::new();
    for topic in wanted {
        by_topic.entry(topic.topic).or_default().extend(topic.partitions);
    }
    by_topic
}

fn to_wire(dir: LogDirDescription) -> DescribeLogDirsResult {
    let replicas = dir.replicas.into_iter().map(|replica| (replica.topic.clone(), partition(&replica)));
    DescribeLogDirsResult {
        error_code: dir.error,
        log_dir: Str::from(dir.path),
        total_bytes: dir.total_bytes,
        usable_bytes: dir.usable_bytes,
        topics: topics::group(replicas, |name, partitions| DescribeLogDirsTopic {
            name: Str::from(&*name),
            partitions,
        }),
        ..Default::default()
    }
}

fn partition(replica: &ReplicaSize) -> DescribeLogDirsPartition {
    DescribeLogDirsPartition {
        partition_index: replica.partition,
        partition_size: replica.size,
        offset_lag: replica.lag,
        is_future_key: replica.is_future,
    }
}
