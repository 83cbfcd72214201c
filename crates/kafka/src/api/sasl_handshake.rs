//! SaslHandshake on an authenticated connection or a listener without SASL, where it is always illegal. `login.rs` handles
//! authentication.
use super::Call;
use kafka_wire::ErrorCode;
use kafka_wire::messages::{SaslHandshakeRequest, SaslHandshakeResponse};

pub(super) async fn handle(_call: &Call<'_>, _request: SaslHandshakeRequest) -> SaslHandshakeResponse {
    SaslHandshakeResponse { error_code: ErrorCode::ILLEGAL_SASL_STATE, ..Default::default() }
}
