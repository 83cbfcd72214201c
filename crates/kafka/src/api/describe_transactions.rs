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
    if let Some(relay) = call.relay {
        let request = DescribeTransactionsRequest { transactional_ids: vec![id.into()] };
        let mut response =
            relay.call_transaction(id.into(), call.version, request).await.map_err(|it| it.code)?;
        let mut state = response.transaction_states.pop().ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?;
        state
            .topics
            .retain(|it| permissions.without_denial_log().on_topic(AclOperation::Describe, &it.topic));
        return Ok(state);
    }
    let status = call.frontend.node.coordinators.transactions().describe(&Arc::from(id)).await?;
    let shown = status
        .topics
        .into_iter()
        .filter(|(topic, _)| permissions.without_denial_log().on_topic(AclOperation::Describe, topic));
    let topics = shown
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
