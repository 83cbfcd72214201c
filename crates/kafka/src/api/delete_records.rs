//! DeleteRecords: advances the log start offset of partitions (KIP-107).
use super::{Call, topics};
use broker::DeleteRecords;
use kafka_wire::messages::delete_records::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use kafka_wire::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use kafka_wire::{ErrorCode, Uuid};
use security::authorizer::AclOperation;

pub(super) async fn handle(call: &Call<'_>, mut request: DeleteRecordsRequest) -> DeleteRecordsResponse {
    let closed = call
        .take_refused_topics(AclOperation::Delete, &mut request.topics, |topic| (&topic.name, Uuid::nil()))
        .into_iter()
        .map(|topic| DeleteRecordsTopicResult {
            partitions: topic
                .partitions
                .iter()
                .map(|partition| DeleteRecordsPartitionResult {
                    partition_index: partition.partition_index,
                    low_watermark: -1,
                    error_code: ErrorCode::TOPIC_AUTHORIZATION_FAILED,
                })
                .collect(),
            name: topic.name,
        });
    let view = call.view();
    let wanted = request.topics.iter().flat_map(|topic| {
        let name = topics::name(&view, &topic.name);
        topic.partitions.iter().map(move |partition| DeleteRecords {
            topic: name.clone(),
            partition: partition.partition_index,
            offset: partition.offset,
        })
    });
    let wanted = wanted.collect();
    let mut deleted = call.destination().delete_records(wanted, request.timeout_ms).await.into_iter();
    let topics = request.topics.into_iter().map(|topic| {
        let of_topic = topic.partitions.iter().zip(&mut deleted);
        DeleteRecordsTopicResult {
            partitions: of_topic
                .map(|(partition, deleted)| DeleteRecordsPartitionResult {
                    partition_index: partition.partition_index,
                    low_watermark: deleted.low_watermark,
                    error_code: deleted.error,
                })
                .collect(),
            name: topic.name,
        }
    });
    DeleteRecordsResponse { topics: topics.chain(closed).collect(), ..Default::default() }
}
