//! ShareAcknowledge: a share group member acknowledges records, and may close its session (KIP-932).
use super::Call;
use super::share::{self, Leaders, share_request};
use crate::errors::Failure;
use kafka_wire::messages::share_acknowledge::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeTopicResponse,
};
use kafka_wire::messages::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};

pub(super) async fn handle(call: &Call<'_>, request: ShareAcknowledgeRequest) -> ShareAcknowledgeResponse {
    acknowledge(call, request).await.unwrap_or_else(|failure| ShareAcknowledgeResponse {
        error_code: failure.code,
        error_message: failure.message,
        ..Default::default()
    })
}

async fn acknowledge(
    call: &Call<'_>,
    request: ShareAcknowledgeRequest,
) -> Result<ShareAcknowledgeResponse, Failure> {
    let request = share_request!(call, request);
    let group = request.group.clone();
    let reply = call
        .frontend
        .node
        .coordinators
        .shares()
        .acknowledge(request, |topic| share::may_read(call, topic))
        .await?;
    let view = call.view();
    let mut leaders = Leaders::new(call, &view);
    let partitions = reply.into_iter().map(|(id, shared)| {
        let (leader_id, leader_epoch) = leaders.of(id, &shared);
        let partition = PartitionData {
            partition_index: id.1,
            error_code: shared.acknowledge_error,
            error_message: share::message(shared.acknowledge_error),
            current_leader: LeaderIdAndEpoch { leader_id, leader_epoch },
        };
        (id.0, partition)
    });
    let topic = |(topic_id, partitions)| ShareAcknowledgeTopicResponse { topic_id, partitions };
    let responses = share::by_topic(partitions).map(topic).collect();
    let endpoints = leaders.addresses(&call.peer.listener);
    Ok(ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: view.group_config(&group).share_record_lock_duration_ms,
        responses,
        node_endpoints: endpoints
            .map(|node| NodeEndpoint { node_id: node.id, host: node.host, port: node.port, rack: node.rack })
            .collect(),
        ..Default::default()
    })
}
