//! ShareFetch: a member of a share group acknowledges records and acquires others (KIP-932, KIP-1206, KIP-1222).
use super::Call;
use super::share::{self, Leaders, share_request};
use crate::errors::Failure;
use coordinators::delivery::{ShareFetch, SharedRecords};
use coordinators::share::PartitionId;
use kafka_wire::ErrorCode;
use kafka_wire::messages::share_fetch::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use kafka_wire::messages::{ShareFetchRequest, ShareFetchResponse};
use std::time::Duration;

/// The acquire mode that enforces MaxRecords. The other mode acquires whole batches.
const RECORD_LIMIT: i8 = 1;

pub(super) async fn handle(call: &Call<'_>, request: ShareFetchRequest) -> ShareFetchResponse {
    fetch(call, request).await.unwrap_or_else(|failure| ShareFetchResponse {
        error_code: failure.code,
        error_message: failure.message,
        ..Default::default()
    })
}

async fn fetch(call: &Call<'_>, request: ShareFetchRequest) -> Result<ShareFetchResponse, Failure> {
    let wanted = wanted(call, &request);
    let request = share_request!(call, request);
    let (shares, group) = (call.frontend.node.coordinators.shares(), request.group.clone());
    let connection = call.peer.share_connection.get_or_init(|| Box::new(shares.connect()));
    let reply = shares.fetch(connection, request, wanted?, |topic| share::may_read(call, topic)).await?;
    // The member already holds the locks on these records, so it receives them and is throttled afterwards.
    let bytes = || reply.values().map(|partition| partition.records.len()).sum();
    let throttle_time_ms = call.frontend.quotas.acquired(call.client(), bytes);
    let view = call.view();
    let mut leaders = Leaders::new(call, &view);
    let partitions = reply.into_iter().map(|(id, shared)| (id.0, to_wire(id, shared, &mut leaders)));
    let topic = |(topic_id, partitions)| ShareFetchableTopicResponse { topic_id, partitions };
    let responses = share::by_topic(partitions).map(topic).collect();
    let endpoints = leaders.addresses(&call.peer.listener);
    Ok(ShareFetchResponse {
        throttle_time_ms,
        acquisition_lock_timeout_ms: view.group_config(&group).share_record_lock_duration_ms,
        responses,
        node_endpoints: endpoints
            .map(|node| NodeEndpoint { node_id: node.id, host: node.host, port: node.port, rack: node.rack })
            .collect(),
        ..Default::default()
    })
}

fn wanted(call: &Call<'_>, request: &ShareFetchRequest) -> Result<ShareFetch, Failure> {
    let ShareFetchRequest { max_wait_ms, min_bytes, max_bytes, max_records, .. } = *request;
    if request.is_renew_ack && [max_wait_ms, min_bytes, max_bytes, max_records] != [0; 4] {
        let reason = "A request that renews locks fetches nothing: MaxWaitMs, MinBytes, MaxBytes and MaxRecords must be 0.";
        return Err(Failure::new(ErrorCode::INVALID_REQUEST, reason));
    }
    if !(0..=RECORD_LIMIT).contains(&request.share_acquire_mode) {
        let reason = format!("Unknown ShareAcquireMode {}.", request.share_acquire_mode);
        return Err(Failure::new(ErrorCode::INVALID_REQUEST, reason));
    }
    let count = |number: i32| number.max(0).unsigned_abs();
    let allowed = call
        .view()
        .broker_config
        .network
        .fetch_max_bytes
        .min(call.frontend.quotas.fetch_bytes(call.client()));
    let forgotten = request.forgotten_topics_data.iter();
    Ok(ShareFetch {
        max_wait: Duration::from_millis(count(max_wait_ms).into()),
        min_bytes: count(min_bytes) as usize,
        max_bytes: (count(max_bytes.min(allowed)) as usize).min(call.frontend.budget.fetch_bytes()),
        max_records,
        batch_size: request.batch_size,
        is_exact: request.share_acquire_mode == RECORD_LIMIT,
        forgotten: forgotten
            .flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index)))
            .collect(),
    })
}

fn to_wire(id: PartitionId, shared: SharedRecords, leaders: &mut Leaders<'_>) -> PartitionData {
    let (leader_id, leader_epoch) = leaders.of(id, &shared);
    let acquired = shared.acquired.iter().map(|acquired| AcquiredRecords {
        first_offset: acquired.first,
        last_offset: acquired.last,
        delivery_count: acquired.delivery_count,
    });
    PartitionData {
        partition_index: id.1,
        error_code: shared.error,
        error_message: share::message(shared.error),
        acknowledge_error_code: shared.acknowledge_error,
        acknowledge_error_message: share::message(shared.acknowledge_error),
        current_leader: LeaderIdAndEpoch { leader_id, leader_epoch },
        acquired_records: acquired.collect(),
        records: shared.records,
    }
}
