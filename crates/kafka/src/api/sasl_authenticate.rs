//! SaslAuthenticate of somebody who has logged in, or where nobody does: it is never its turn. Logins themselves are in `login.rs`.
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
