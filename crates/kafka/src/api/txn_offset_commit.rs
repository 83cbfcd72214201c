//! TxnOffsetCommit: stores a group's offsets, which take effect if the producer's transaction commits.
use super::{Call, topics};
use crate::errors::for_version;
use coordinators::groups::api::{CommitRequest, OffsetToCommit};
use coordinators::transactions::api::{InTransaction, Producer};
use kafka_wire::ErrorCode;
use kafka_wire::messages::txn_offset_commit::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_wire::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use security::authorizer::AclOperation;
use std::sync::Arc;

/// The first version whose clients retry while the coordinator is loading (KAFKA-7296).
const LOAD_IN_PROGRESS_SINCE: i16 = 2;
/// The first version that implicitly adds the offsets partition to the transaction (KIP-890).
const TRANSACTIONS_V2_SINCE: i16 = 5;

pub(super) async fn handle(call: &Call<'_>, request: TxnOffsetCommitRequest) -> TxnOffsetCommitResponse {
    let (refused, offsets) = validate_offsets(call, &request);
    let staged = match offsets.is_empty() {
        true => Vec::new(),
        false => {
            call.destination().commit_in_transaction(&request, offsets, |it| stage(call, &request, it)).await
        }
    };
    let mut staged = staged.into_iter();
    let mut errors =
        refused.into_iter().map(|refused| match refused.or_else(|| staged.next()).unwrap_or_default() {
            ErrorCode::COORDINATOR_LOAD_IN_PROGRESS if call.version < LOAD_IN_PROGRESS_SINCE => {
                ErrorCode::COORDINATOR_NOT_AVAILABLE
            }
            error => for_version(error, call.api, call.version),
        });
    let topics = request.topics.into_iter().map(|topic| {
        let results = topic.partitions.iter().zip(&mut errors).map(|(partition, error_code)| {
            TxnOffsetCommitResponsePartition { partition_index: partition.partition_index, error_code }
        });
        TxnOffsetCommitResponseTopic { partitions: results.collect(), name: topic.name }
    });
    TxnOffsetCommitResponse { topics: topics.collect(), ..Default::default() }
}

/// Returns each partition's error (`None` if it is passed to the coordinator), and the offsets to pass on.
fn validate_offsets(
    call: &Call<'_>,
    request: &TxnOffsetCommitRequest,
) -> (Vec<Option<ErrorCode>>, Vec<OffsetToCommit>) {
    let (permissions, view) = (call.permissions(), call.view());
    let allowed = match permissions.on_transactional_id(AclOperation::Write, &request.transactional_id) {
        true if permissions.on_group(AclOperation::Read, &request.group_id) => Ok(()),
        true => Err(ErrorCode::GROUP_AUTHORIZATION_FAILED),
        false => Err(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED),
    };
    let (mut refused, mut offsets) = (Vec::new(), Vec::new());
    for topic in &request.topics {
        let name = allowed.and_then(|()| match permissions.on_topic(AclOperation::Read, &topic.name) {
            true => topics::resolve(&view, false, &topic.name, Default::default()),
            false => Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED),
        });
        for partition in &topic.partitions {
            refused.push(match &name {
                Err(error) => Some(*error),
                Ok(name) if view.partition(name, partition.partition_index).is_none() => {
                    Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
                }
                Ok(name) => {
                    offsets.push(OffsetToCommit {
                        topic: name.clone(),
                        topic_id: view.topic(name).map(|it| it.id).unwrap_or_default(),
                        partition: partition.partition_index,
                        offset: partition.committed_offset,
                        leader_epoch: partition.committed_leader_epoch,
                        metadata: partition.committed_metadata.as_deref().map(Arc::from),
                    });
                    None
                }
            });
        }
    }
    (refused, offsets)
}

async fn stage(
    call: &Call<'_>,
    request: &TxnOffsetCommitRequest,
    offsets: Vec<OffsetToCommit>,
) -> Vec<ErrorCode> {
    let within = InTransaction {
        id: Arc::from(&*request.transactional_id),
        is_v2: call.version >= TRANSACTIONS_V2_SINCE,
    };
    let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
    let commit = CommitRequest {
        group_id: Arc::from(&*request.group_id),
        generation: request.generation_id,
        member_id: Arc::from(&*request.member_id),
        instance_id: request.group_instance_id.as_deref().map(Arc::from),
        retention_ms: None,
        knows_group_id_not_found: true,
        offsets,
    };
    call.frontend.node.coordinators.transactions().commit_offsets(&within, producer, commit).await
}
