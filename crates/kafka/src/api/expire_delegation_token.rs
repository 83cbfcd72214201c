//! ExpireDelegationToken: expires a token earlier, or immediately.
use super::Call;
use super::create_delegation_token::TIMEOUT_MS;
use crate::errors::code;
use crate::tokens::{may_change, settings_for, shown};
use controller::admin::TokenChange;
use kafka_wire::ErrorCode;
use kafka_wire::messages::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse};

pub(super) async fn handle(
    call: &Call<'_>,
    request: ExpireDelegationTokenRequest,
) -> ExpireDelegationTokenResponse {
    let (error_code, expiry_timestamp_ms) = match expire(call, &request).await {
        Ok(expires_ms) => (ErrorCode::NONE, expires_ms),
        Err(error_code) => (error_code, -1),
    };
    ExpireDelegationTokenResponse { error_code, expiry_timestamp_ms, ..Default::default() }
}

async fn expire(call: &Call<'_>, request: &ExpireDelegationTokenRequest) -> Result<i64, ErrorCode> {
    let settings = settings_for(call)?;
    let controller = &call.frontend.node.controller;
    let view = controller.view();
    let found = shown(&view.access, &settings.secret, &request.hmac);
    let token = found.ok_or(ErrorCode::DELEGATION_TOKEN_NOT_FOUND)?;
    let now_ms = call.frontend.node.world.clock.wall_ms();
    let expired = controller.change_token(&token.id, TIMEOUT_MS, |token| {
        if !may_change(&call.peer.subject, token) {
            return Err(ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH);
        }
        if request.expiry_time_period_ms < 0 {
            return Ok(TokenChange::Removed);
        }
        if token.has_expired(now_ms) {
            return Err(ErrorCode::DELEGATION_TOKEN_EXPIRED);
        }
        let expires_ms = now_ms.saturating_add(request.expiry_time_period_ms);
        Ok(TokenChange::Until(token.max_ms.min(expires_ms)))
    });
    match expired.await.map_err(|error| code(&error))? {
        Some(Ok(TokenChange::Until(expires_ms))) => Ok(expires_ms),
        Some(Ok(TokenChange::Removed)) => Ok(now_ms),
        None => Err(ErrorCode::DELEGATION_TOKEN_NOT_FOUND),
        Some(Err(error)) => Err(error),
    }
}
