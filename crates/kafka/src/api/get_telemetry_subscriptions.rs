//! GetTelemetrySubscriptions: returns the metrics that a client should push (KIP-714).
use super::Call;
use crate::telemetry::{CODECS, TelemetryClient};
use kafka_wire::messages::{GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse};
use kafka_wire::{Str, Uuid};

pub(super) async fn handle(
    call: &Call<'_>,
    request: GetTelemetrySubscriptionsRequest,
) -> GetTelemetrySubscriptionsResponse {
    let view = call.view();
    match call.frontend.node.telemetry.subscribe(&view, client(call, request.client_instance_id)) {
        Ok(wanted) => GetTelemetrySubscriptionsResponse {
            client_instance_id: wanted.instance_id,
            subscription_id: wanted.subscription_id,
            accepted_compression_types: CODECS.to_vec(),
            push_interval_ms: wanted.interval_ms,
            telemetry_max_bytes: view.broker_config.network.telemetry_max_bytes,
            // Cumulative values, so that a lost push does not make a counter too low.
            delta_temporality: false,
            requested_metrics: wanted.prefixes.into_iter().map(Str::from).collect(),
            ..Default::default()
        },
        Err(error_code) => GetTelemetrySubscriptionsResponse { error_code, ..Default::default() },
    }
}

/// The client that sent the request.
pub(super) fn client<'a>(call: &'a Call<'_>, instance_id: Uuid) -> TelemetryClient<'a> {
    TelemetryClient {
        instance_id,
        client_id: call.client_id(),
        software: call.peer.software.name_and_version(),
        remote: call.peer.remote,
        principal: call.peer.subject.principal().name(),
    }
}
