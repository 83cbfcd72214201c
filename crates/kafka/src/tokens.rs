//! What the four APIs of delegation tokens share: whether there are tokens, and who may ask for them.
use crate::api::Call;
use controller::access::AccessView;
use controller::config::{BrokerConfig, ConfigValue};
use controller::tokens::DelegationToken;
use kafka_wire::ErrorCode;
use security::{Principal, Subject, TokenSecret};
use std::sync::Arc;

/// The settings of tokens.
pub(crate) struct TokenSettings {
    pub(crate) secret: TokenSecret,
    /// How long a token is good before it has to be renewed.
    pub(crate) renewal_ms: i64,
    /// How long it can be renewed.
    pub(crate) lifetime_ms: i64,
}

/// What tokens are signed with; none if there are no tokens.
pub(crate) fn token_secret(config: &BrokerConfig) -> Option<TokenSecret> {
    match config.value("delegation.token.secret.key")? {
        ConfigValue::Password(secret) => TokenSecret::new(secret.as_str().into()),
        _ => None,
    }
}

/// The settings of tokens for somebody who asks for one.
///
/// # Errors
/// There are none, or he has proven too little: nothing, or only that he has a token.
pub(crate) fn settings_for(call: &Call<'_>) -> Result<TokenSettings, ErrorCode> {
    let subject = &call.peer.subject;
    if *subject.principal() == Principal::anonymous() || subject.is_token_authenticated() {
        return Err(ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED);
    }
    let config = call.frontend.view().broker_config.clone();
    let secret = token_secret(&config).ok_or(ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED)?;
    let ms = |key| match config.value(key) {
        Some(ConfigValue::Long(ms)) => ms,
        _ => 0,
    };
    let (renewal_ms, lifetime_ms) =
        (ms("delegation.token.expiry.time.ms"), ms("delegation.token.max.lifetime.ms"));
    Ok(TokenSettings { secret, renewal_ms, lifetime_ms })
}

/// The token that somebody shows.
pub(crate) fn shown<'a>(
    access: &'a AccessView,
    secret: &TokenSecret,
    signature: &[u8],
) -> Option<&'a Arc<DelegationToken>> {
    access.tokens().find(|token| secret.has_signed(&token.id, signature))
}

/// Whether somebody may renew and expire a token.
pub(crate) fn may_change(subject: &Subject, token: &DelegationToken) -> bool {
    subject.is_super() || token.is_of(subject.principal())
}
