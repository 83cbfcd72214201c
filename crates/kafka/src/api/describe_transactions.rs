//! DescribeTransactions: the state of transactional IDs, with the partitions that the client may describe.
use super::{Call, keep_first};
use kafka_wire::messages::describe_transactions::{TopicData, TransactionState};
use kafka_wire::messages::{DescribeTransactionsRequest, DescribeTransactionsResponse};
use kafka_wire::{ErrorCode, Str};
use security::authorizer::AclOperation;
use std::sync::Arc;

pub(super) async fn handle(
    call: &Call<'_>,
    mut request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    keep_first(&mut request.transactional_ids, Str::clone);
    let mut transaction_states = Vec::with_capacity(request.transactional_ids.len());
    for transactional_id in request.transactional_ids {
        let described = describe(call, &transactional_id).await;
        let state =
            described.unwrap_or_else(|error_code| TransactionState { error_code, ..Default::default() });
        transaction_states.push(TransactionState { transactional_id, ..state });
    }
    DescribeTransactionsResponse { transaction_states, ..Default::default() }
}

async fn describe(call: &Call<'_>, id: &str) -> Result<TransactionState, ErrorCode> {
    let permissions = call.permissions();
    if !permissions.on_transactional_id(AclOperation::Describe, id) {
        return Err(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
    }
    let id = Str::from(id);
    let request = DescribeTransactionsRequest { transactional_ids: vec![id.clone()] };
    let local = async {
        Ok(DescribeTransactionsResponse {
            transaction_states: vec![state(call, &id).await?],
            ..Default::default()
        })
    };
    let mut response = call.destination().call_transaction(&id, &request, local).await?;
    let mut state = response.transaction_states.pop().ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?;
    state.topics.retain(|it| permissions.without_denial_log().on_topic(AclOperation::Describe, &it.topic));
    Ok(state)
}

async fn state(call: &Call<'_>, id: &str) -> Result<TransactionState, ErrorCode> {
    let status = call.frontend.node.coordinators.transactions().describe(&Arc::from(id)).await?;
    let topics = status
        .topics
        .into_iter()
        .map(|(topic, all)| TopicData { topic: Str::from(&*topic), partitions: all.into_iter().collect() });
    Ok(TransactionState {
        transaction_state: Str::from_static(status.state.name()),
        transaction_timeout_ms: status.timeout_ms,
        transaction_start_time_ms: status.started_at,
        producer_id: status.producer.id,
        producer_epoch: status.producer.epoch,
        topics: topics.collect(),
        ..Default::default()
    })
}
