//! AddPartitionsToTxn: adds partitions to a transaction. Clients send versions up to 3, and partition leaders send 4 and later.
use super::Call;
use crate::errors::for_version;
use controller::view::is_internal_topic;
use coordinators::transactions::api::{Joining, PartitionName, Producer};
use ensemble::ZNODES_TOPIC;
use kafka_wire::ErrorCode;
use kafka_wire::messages::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopic,
    AddPartitionsToTxnTopicResult,
};
use kafka_wire::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use security::authorizer::AclOperation;
use std::sync::Arc;

/// The first version that only brokers use.
const OF_BROKERS_SINCE: i16 = 4;

pub(super) async fn handle(
    call: &Call<'_>,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    if call.version < OF_BROKERS_SINCE {
        let errors = announce(call, &request).await;
        let results = to_wire(call, request.v3_and_below_topics, errors);
        return AddPartitionsToTxnResponse { results_by_topic_v3_and_below: results, ..Default::default() };
    }
    if !call.permissions().on_cluster(AclOperation::ClusterAction) {
        return AddPartitionsToTxnResponse {
            error_code: ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
            ..Default::default()
        };
    }
    let transactions = call.frontend.node.coordinators.transactions();
    let mut results = Vec::with_capacity(request.transactions.len());
    for one in request.transactions {
        let producer = Producer { id: one.producer_id, epoch: one.producer_epoch };
        let joining = if one.verify_only { Joining::Verify } else { Joining::Add };
        let errors = transactions
            .join(&Arc::from(&*one.transactional_id), producer, &names(&one.topics), joining)
            .await;
        let topic_results = to_wire(call, one.topics, errors);
        results.push(AddPartitionsToTxnResult { transactional_id: one.transactional_id, topic_results });
    }
    AddPartitionsToTxnResponse { results_by_transaction: results, ..Default::default() }
}

/// Handles a client's request and returns one result per partition, in order. If one partition is rejected, none is added.
async fn announce(call: &Call<'_>, request: &AddPartitionsToTxnRequest) -> Vec<ErrorCode> {
    let (permissions, topics) = (call.permissions(), &request.v3_and_below_topics);
    let names = names(topics);
    if !permissions.on_transactional_id(AclOperation::Write, &request.v3_and_below_transactional_id) {
        return vec![ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED; names.len()];
    }
    let validated = topics.iter().flat_map(|topic| {
        let is_open = !is_internal_topic(&topic.name) || &*topic.name == ZNODES_TOPIC;
        let error = match is_open && permissions.on_topic(AclOperation::Write, &topic.name) {
            true => ErrorCode::OPERATION_NOT_ATTEMPTED,
            false => ErrorCode::TOPIC_AUTHORIZATION_FAILED,
        };
        topic.partitions.iter().map(move |_| error)
    });
    let validated: Vec<ErrorCode> = validated.collect();
    if validated.contains(&ErrorCode::TOPIC_AUTHORIZATION_FAILED) {
        return validated;
    }
    let id = Arc::from(&*request.v3_and_below_transactional_id);
    let producer =
        Producer { id: request.v3_and_below_producer_id, epoch: request.v3_and_below_producer_epoch };
    let local = call.frontend.node.coordinators.transactions().join(&id, producer, &names, Joining::Announce);
    call.destination().add_partitions(request, &names, local).await
}

fn names(topics: &[AddPartitionsToTxnTopic]) -> Vec<PartitionName> {
    let names = topics.iter().flat_map(|topic| {
        let name: Arc<str> = Arc::from(&*topic.name);
        topic.partitions.iter().map(move |index| (name.clone(), *index))
    });
    names.collect()
}

fn to_wire(
    call: &Call<'_>,
    topics: Vec<AddPartitionsToTxnTopic>,
    errors: Vec<ErrorCode>,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let mut errors = errors.into_iter();
    let results = topics.into_iter().map(|topic| {
        let results = topic.partitions.into_iter().zip(&mut errors).map(|(partition_index, error)| {
            let partition_error_code = for_version(error, call.api, call.version);
            AddPartitionsToTxnPartitionResult { partition_index, partition_error_code }
        });
        AddPartitionsToTxnTopicResult { name: topic.name, results_by_partition: results.collect() }
    });
    results.collect()
}
