//! SaslAuthenticate on an authenticated connection or a listener without SASL, where it is always illegal. `login.rs` handles
//! authentication.
use super::Call;
use kafka_wire::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use kafka_wire::{ErrorCode, Str};

pub(super) async fn handle(_call: &Call<'_>, _request: SaslAuthenticateRequest) -> SaslAuthenticateResponse {
    SaslAuthenticateResponse {
        error_code: ErrorCode::ILLEGAL_SASL_STATE,
        error_message: Some(Str::from_static("no SASL authentication is in progress on this connection")),
        ..Default::default()
    }
}
