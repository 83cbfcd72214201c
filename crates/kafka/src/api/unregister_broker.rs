//! UnregisterBroker: removes a broker that will not return (KIP-500).
use super::Call;
use crate::errors::Failure;
use crate::quorum;
use kafka_wire::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use kafka_wire::{ErrorCode, Str};
use std::collections::BTreeSet;

/// How long to wait for the change to become visible.
const TIMEOUT_MS: u64 = 10_000;

/// Removes the voter first, so that the request can be retried while the broker is still registered. Returns the partitions whose
/// possible loss of records the request does not accept.
async fn unregister(call: &Call<'_>, request: &UnregisterBrokerRequest) -> Result<Vec<String>, Failure> {
    let (controller, id) = (&call.frontend.node.controller, request.broker_id);
    controller.check_gone(id)?;
    quorum::dismiss(&call.frontend.ensemble, call.frontend.peers.as_ref(), id).await?;
    let accepted = BTreeSet::from_iter(request.accepted_losses.iter().map(Str::as_str));
    let accepts_loss = |name: &str| !request.check_losses || accepted.contains(name);
    Ok(controller.unregister_broker(id, TIMEOUT_MS, accepts_loss).await?)
}

pub(super) async fn handle(call: &Call<'_>, request: UnregisterBrokerRequest) -> UnregisterBrokerResponse {
    match unregister(call, &request).await {
        Ok(rejected) if rejected.is_empty() => UnregisterBrokerResponse::default(),
        Ok(rejected) => {
            let failure =
                Failure::new(ErrorCode::POLICY_VIOLATION, "Partitions without a leader can lose records.");
            let unaccepted_losses = rejected.into_iter().map(Str::from).collect();
            UnregisterBrokerResponse { unaccepted_losses, ..refused(call, request, failure) }
        }
        Err(failure) => refused(call, request, failure),
    }
}

pub(super) fn refused(
    _: &Call<'_>,
    _: UnregisterBrokerRequest,
    failure: Failure,
) -> UnregisterBrokerResponse {
    UnregisterBrokerResponse {
        error_code: failure.code,
        error_message: failure.message,
        ..Default::default()
    }
}
