//! PushTelemetry: a client sends its metrics (KIP-714).
use super::Call;
use super::get_telemetry_subscriptions::client;
use crate::telemetry::Push;
use kafka_wire::ErrorCode;
use kafka_wire::messages::{PushTelemetryRequest, PushTelemetryResponse};

pub(super) async fn handle(call: &Call<'_>, request: PushTelemetryRequest) -> PushTelemetryResponse {
    let push = Push {
        subscription_id: request.subscription_id,
        is_last: request.terminating,
        codec: request.compression_type,
        metrics: &request.metrics,
    };
    let pushed =
        call.frontend.node.telemetry.push(&call.view(), client(call, request.client_instance_id), push);
    PushTelemetryResponse { error_code: pushed.err().unwrap_or(ErrorCode::NONE), ..Default::default() }
}
