//! UnregisterBroker: removes a broker that will not return (KIP-500).
use super::Call;
use crate::errors::Failure;
use crate::quorum;
use kafka_wire::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};

/// How long to wait for the change to become visible.
const TIMEOUT_MS: u64 = 10_000;

/// Removes the voter first, so that the request can be retried while the broker is still registered.
async fn unregister(call: &Call<'_>, id: i32) -> Result<(), Failure> {
    let controller = &call.frontend.node.controller;
    controller.check_gone(id)?;
    quorum::dismiss(&call.frontend.ensemble, call.frontend.peers.as_ref(), id).await?;
    Ok(controller.unregister_broker(id, TIMEOUT_MS).await?)
}

pub(super) async fn handle(call: &Call<'_>, request: UnregisterBrokerRequest) -> UnregisterBrokerResponse {
    match unregister(call, request.broker_id).await {
        Ok(()) => UnregisterBrokerResponse::default(),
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
