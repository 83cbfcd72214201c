//! DescribeDelegationToken: the tokens that the client owns, requested or may renew, and those that ACLs allow it to describe.
use super::Call;
use crate::tokens::{may_change, settings_for};
use controller::tokens::DelegationToken;
use kafka_wire::messages::describe_delegation_token::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use kafka_wire::messages::{DescribeDelegationTokenRequest, DescribeDelegationTokenResponse};
use kafka_wire::{Bytes, Str};
use security::authorizer::{AclOperation, ResourceType};
use security::{Principal, TokenSecret};

pub(super) async fn handle(
    call: &Call<'_>,
    request: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    let settings = match settings_for(call) {
        Ok(settings) => settings,
        Err(error_code) => return DescribeDelegationTokenResponse { error_code, ..Default::default() },
    };
    // Kafka's tool sends an empty list of owners to describe the caller's own tokens.
    let owners = request.owners.filter(|owners| !owners.is_empty());
    let is_requested = |token: &DelegationToken| {
        owners.as_ref().is_none_or(|owners| {
            owners.iter().any(|owner| {
                let is_it = |it: &Principal| {
                    it.principal_type() == &*owner.principal_type && it.name() == &*owner.principal_name
                };
                is_it(&token.owner) || is_it(&token.requester) || token.renewers.iter().any(is_it)
            })
        })
    };
    let view = call.frontend.node.controller.view();
    let tokens = view.access.tokens().filter(|token| is_requested(token));
    let (subject, permissions) = (&call.peer.subject, call.permissions().without_denial_log());
    let tokens = tokens.filter(|token| {
        may_change(subject, token)
            || token.requester == *subject.principal()
            || permissions.on_tokens(AclOperation::Describe, ResourceType::DelegationToken, &token.id)
            || permissions.on_tokens(
                AclOperation::DescribeTokens,
                ResourceType::User,
                &token.owner.to_string(),
            )
    });
    let tokens = tokens.map(|token| described(token, &settings.secret)).collect();
    DescribeDelegationTokenResponse { tokens, ..Default::default() }
}

fn described(token: &DelegationToken, secret: &TokenSecret) -> DescribedDelegationToken {
    let renewer = |renewer: &Principal| DescribedDelegationTokenRenewer {
        principal_type: Str::from(renewer.principal_type()),
        principal_name: Str::from(renewer.name()),
    };
    DescribedDelegationToken {
        principal_type: Str::from(token.owner.principal_type()),
        principal_name: Str::from(token.owner.name()),
        token_requester_principal_type: Str::from(token.requester.principal_type()),
        token_requester_principal_name: Str::from(token.requester.name()),
        issue_timestamp: token.issued_ms,
        expiry_timestamp: token.expires_ms,
        max_timestamp: token.max_ms,
        token_id: Str::from(token.id.as_str()),
        hmac: Bytes::from(secret.sign(&token.id)),
        renewers: token.renewers.iter().map(renewer).collect(),
    }
}
