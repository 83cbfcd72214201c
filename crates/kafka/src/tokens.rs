//! Code shared by the four delegation token APIs: whether tokens are enabled, and which clients may request them.
use crate::api::Call;
use controller::access::AccessView;
use controller::config::{BrokerConfig, ConfigValue};
use controller::tokens::DelegationToken;
use kafka_wire::ErrorCode;
use security::{Principal, Subject, TokenSecret};
use std::sync::Arc;

/// The delegation token settings.
pub(crate) struct TokenSettings {
    pub(crate) secret: TokenSecret,
    /// How long a token is valid before it must be renewed.
    pub(crate) renewal_ms: i64,
    /// The maximum lifetime, including renewals.
    pub(crate) lifetime_ms: i64,
}

/// The secret that signs tokens; `None` if tokens are disabled.
pub(crate) fn token_secret(config: &BrokerConfig) -> Option<TokenSecret> {
    match config.value("delegation.token.secret.key")? {
        ConfigValue::Password(secret) => TokenSecret::new(secret.as_str().into()),
        _ => None,
    }
}

/// The token settings, if the client may make token requests.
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

/// Looks up the token with this signature.
pub(crate) fn shown<'a>(
    access: &'a AccessView,
    secret: &TokenSecret,
    signature: &[u8],
) -> Option<&'a Arc<DelegationToken>> {
    access.tokens().find(|token| secret.has_signed(&token.id, signature))
}

/// Whether `subject` may renew and expire a token.
pub(crate) fn may_change(subject: &Subject, token: &DelegationToken) -> bool {
    subject.is_super() || token.is_of(subject.principal())
}
