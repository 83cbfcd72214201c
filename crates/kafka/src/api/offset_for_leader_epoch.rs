//! OffsetForLeaderEpoch: the end offsets of leader epochs (KIP-320).
use super::{Call, topics};
use broker::EpochEndRequest;
use kafka_wire::ErrorCode;
use kafka_wire::messages::offset_for_leader_epoch::{EpochEndOffset, OffsetForLeaderTopicResult};
use kafka_wire::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use security::authorizer::AclOperation;

pub(super) async fn handle(
    call: &Call<'_>,
    mut request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let permissions = call.permissions();
    // Brokers also send this request, for any partition that they replicate.
    let closed = match permissions.are_limited()
        && !permissions.without_denial_log().on_cluster(AclOperation::ClusterAction)
    {
        true => permissions.take_refused(&mut request.topics, |permissions, topic| {
            permissions.on_topic(AclOperation::Describe, &topic.topic)
        }),
        false => Vec::new(),
    };
    let closed = closed.into_iter().map(|topic| OffsetForLeaderTopicResult {
        partitions: topic
            .partitions
            .iter()
            .map(|partition| EpochEndOffset {
                partition: partition.partition,
                error_code: ErrorCode::TOPIC_AUTHORIZATION_FAILED,
                ..Default::default()
            })
            .collect(),
        topic: topic.topic,
    });
    let view = call.view();
    let wanted: Vec<EpochEndRequest> = request
        .topics
        .iter()
        .flat_map(|topic| {
            let name = topics::name(&view, &topic.topic);
            topic.partitions.iter().map(move |partition| EpochEndRequest {
                topic: name.clone(),
                partition: partition.partition,
                current_leader_epoch: partition.current_leader_epoch,
                leader_epoch: partition.leader_epoch,
            })
        })
        .collect();
    let mut ends = call.frontend.node.broker.epoch_ends(&wanted).into_iter();
    let topics = request.topics.into_iter().map(|topic| {
        let of_topic = topic.partitions.iter().zip(&mut ends);
        OffsetForLeaderTopicResult {
            partitions: of_topic
                .map(|(partition, end)| EpochEndOffset {
                    error_code: end.error,
                    partition: partition.partition,
                    leader_epoch: end.leader_epoch,
                    end_offset: end.end_offset,
                })
                .collect(),
            topic: topic.topic,
        }
    });
    OffsetForLeaderEpochResponse { topics: topics.chain(closed).collect(), ..Default::default() }
}
