//! ListTransactions: the transactional IDs that this node coordinates, that match the filters, and that the client may describe.
use super::Call;
use coordinators::transactions::api::{Status, TransactionState as State};
use kafka_wire::messages::list_transactions::TransactionState;
use kafka_wire::messages::{ListTransactionsRequest, ListTransactionsResponse};
use kafka_wire::{ErrorCode, Str};
use security::authorizer::AclOperation;
use std::collections::HashSet;

pub(super) async fn handle(call: &Call<'_>, request: ListTransactionsRequest) -> ListTransactionsResponse {
    let is_unknown = |name: &&Str| State::ALL.iter().all(|state| state.name() != name.as_str());
    let unknown_state_filters = request.state_filters.iter().filter(is_unknown).cloned().collect();
    match call.destination().list_transactions(&request, || list(call, &request)).await {
        Ok(mut transaction_states) => {
            let permissions = call.permissions().without_denial_log();
            transaction_states
                .retain(|it| permissions.on_transactional_id(AclOperation::Describe, &it.transactional_id));
            ListTransactionsResponse { unknown_state_filters, transaction_states, ..Default::default() }
        }
        Err(error_code) => ListTransactionsResponse { error_code, ..Default::default() },
    }
}

fn list(call: &Call<'_>, request: &ListTransactionsRequest) -> Result<Vec<TransactionState>, ErrorCode> {
    let pattern = request.transactional_id_pattern.as_deref().filter(|pattern| !pattern.is_empty());
    let pattern = pattern.map(coordinators::Pattern::new).transpose()?;
    let states: HashSet<&str> = request.state_filters.iter().map(Str::as_str).collect();
    let producers: HashSet<i64> = request.producer_id_filters.iter().copied().collect();
    let now = call.frontend.node.world.clock.wall_ms();
    let passes = |status: &Status| {
        (states.is_empty() || states.contains(status.state.name()))
            && (producers.is_empty() || producers.contains(&status.producer.id))
            && (request.duration_filter < 0
                || now.saturating_sub(status.started_at) > request.duration_filter)
    };
    let listed = call.frontend.node.coordinators.transactions().list(passes)?.into_iter();
    let listed = listed.filter(|(id, _)| pattern.as_ref().is_none_or(|pattern| pattern.matches(id)));
    let states = listed.map(|(id, status)| TransactionState {
        transactional_id: Str::from(&*id),
        producer_id: status.producer.id,
        transaction_state: Str::from_static(status.state.name()),
    });
    Ok(states.collect())
}
