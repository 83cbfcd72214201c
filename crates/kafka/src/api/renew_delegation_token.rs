//! RenewDelegationToken: extends a token's expiry time, up to its maximum lifetime.
use super::Call;
use super::create_delegation_token::TIMEOUT_MS;
use crate::errors::code;
use crate::tokens::{may_change, settings_for, shown};
use controller::admin::TokenChange;
use kafka_wire::ErrorCode;
use kafka_wire::messages::{RenewDelegationTokenRequest, RenewDelegationTokenResponse};

pub(super) async fn handle(
    call: &Call<'_>,
    request: RenewDelegationTokenRequest,
) -> RenewDelegationTokenResponse {
    let (error_code, expiry_timestamp_ms) = match renew(call, &request).await {
        Ok(expires_ms) => (ErrorCode::NONE, expires_ms),
        Err(error_code) => (error_code, -1),
    };
    RenewDelegationTokenResponse { error_code, expiry_timestamp_ms, ..Default::default() }
}

async fn renew(call: &Call<'_>, request: &RenewDelegationTokenRequest) -> Result<i64, ErrorCode> {
    let settings = settings_for(call)?;
    let controller = &call.frontend.node.controller;
    let view = controller.view();
    let found = shown(&view.access, &settings.secret, &request.hmac);
    let token = found.ok_or(ErrorCode::DELEGATION_TOKEN_NOT_FOUND)?;
    let now_ms = call.frontend.node.world.clock.wall_ms();
    let period_ms = if request.renew_period_ms < 0 { settings.renewal_ms } else { request.renew_period_ms };
    let renewed = controller.change_token(&token.id, TIMEOUT_MS, |token| {
        if !may_change(&call.peer.subject, token) {
            return Err(ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH);
        }
        if token.has_expired(now_ms) {
            return Err(ErrorCode::DELEGATION_TOKEN_EXPIRED);
        }
        Ok(TokenChange::Until(token.max_ms.min(now_ms.saturating_add(period_ms))))
    });
    match renewed.await.map_err(|error| code(&error))? {
        Some(Ok(TokenChange::Until(expires_ms))) => Ok(expires_ms),
        Some(Ok(TokenChange::Removed)) | None => Err(ErrorCode::DELEGATION_TOKEN_NOT_FOUND),
        Some(Err(error)) => Err(error),
    }
}
