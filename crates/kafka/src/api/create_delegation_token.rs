//! CreateDelegationToken: issues a token to an authenticated user, with which others can act on that user's behalf (KIP-48,
//! KIP-373).
use super::Call;
use crate::errors::code;
use crate::tokens::{TokenSettings, settings_for};
use controller::tokens::DelegationToken;
use kafka_wire::messages::{CreateDelegationTokenRequest, CreateDelegationTokenResponse};
use kafka_wire::{Bytes, ErrorCode, Str};
use security::Principal;
use security::authorizer::{AclOperation, ResourceType};

/// How long to wait for a token to become visible on this node.
pub(super) const TIMEOUT_MS: u64 = 30_000;

pub(super) async fn handle(
    call: &Call<'_>,
    request: CreateDelegationTokenRequest,
) -> CreateDelegationTokenResponse {
    match create(call, &request).await {
        Ok(response) => response,
        Err(error_code) => failed(call, error_code),
    }
}

async fn create(
    call: &Call<'_>,
    request: &CreateDelegationTokenRequest,
) -> Result<CreateDelegationTokenResponse, ErrorCode> {
    let TokenSettings { secret, renewal_ms, lifetime_ms } = settings_for(call)?;
    let requester = call.peer.subject.principal().clone();
    let named = [&request.owner_principal_type, &request.owner_principal_name]
        .map(|text| text.as_deref().unwrap_or_default());
    let owner = match named {
        ["", _] | [_, ""] => requester.clone(),
        [principal_type, name] => user(principal_type, name)?,
    };
    if owner != requester
        && !call.permissions().on_tokens(AclOperation::CreateTokens, ResourceType::User, &owner.to_string())
    {
        return Err(ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED);
    }
    let renewers =
        request.renewers.iter().map(|renewer| user(&renewer.principal_type, &renewer.principal_name));
    let renewers = renewers.collect::<Result<Vec<_>, _>>()?;
    let now_ms = call.frontend.node.world.clock.wall_ms();
    let lifetime_ms =
        if request.max_lifetime_ms <= 0 { lifetime_ms } else { lifetime_ms.min(request.max_lifetime_ms) };
    let max_ms = now_ms.saturating_add(lifetime_ms);
    let expires_ms = max_ms.min(now_ms.saturating_add(renewal_ms));
    let id = call.frontend.node.controller.new_token_id();
    let hmac = Bytes::from(secret.sign(&id));
    let token = DelegationToken::new(id, [owner, requester], renewers, [now_ms, expires_ms, max_ms]);
    let created = call.frontend.node.controller.create_token(&token, TIMEOUT_MS).await;
    created.map_err(|error| code(&error))?;
    Ok(CreateDelegationTokenResponse {
        principal_type: Str::from(token.owner.principal_type()),
        principal_name: Str::from(token.owner.name()),
        token_requester_principal_type: Str::from(token.requester.principal_type()),
        token_requester_principal_name: Str::from(token.requester.name()),
        issue_timestamp_ms: token.issued_ms,
        expiry_timestamp_ms: token.expires_ms,
        max_timestamp_ms: token.max_ms,
        token_id: Str::from(token.id),
        hmac,
        ..Default::default()
    })
}

/// Only users have tokens.
fn user(principal_type: &str, name: &str) -> Result<Principal, ErrorCode> {
    let user = Principal::user(name);
    if user.principal_type() == principal_type { Ok(user) } else { Err(ErrorCode::INVALID_PRINCIPAL_TYPE) }
}

fn failed(call: &Call<'_>, error_code: ErrorCode) -> CreateDelegationTokenResponse {
    let principal = call.peer.subject.principal();
    CreateDelegationTokenResponse {
        error_code,
        principal_type: Str::from(principal.principal_type()),
        principal_name: Str::from(principal.name()),
        token_requester_principal_type: Str::from(principal.principal_type()),
        token_requester_principal_name: Str::from(principal.name()),
        issue_timestamp_ms: -1,
        expiry_timestamp_ms: -1,
        max_timestamp_ms: -1,
        ..Default::default()
    }
}
