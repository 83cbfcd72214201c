//! OAUTHBEARER authentication on one listener: the required claims and the signing keys.
//!
//! Invariant: unsigned tokens are accepted only if no keys are configured, and this logs a warning.
mod keys;

use crate::logins::{LoginsError, Method, Sources, of_mechanism};
use base::World;
use controller::config::{BrokerConfig, ConfigValue};
use keys::Keys;
use security::jaas::LoginModule;
use security::jwt::{BadToken, Bearer, Signer, TokenRules};

/// The handlers that check signatures: since Kafka 3.4, and before.
const SIGNED_HANDLERS: [&str; 2] = [
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
];
const UNSECURED_HANDLER: &str = "org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler";
/// The accepted values of `sasl.server.callback.handler.class`.
pub(crate) const HANDLERS: [&str; 3] = [SIGNED_HANDLERS[0], SIGNED_HANDLERS[1], UNSECURED_HANDLER];
/// The accepted values of `sasl.oauthbearer.jwt.validator.class`.
const VALIDATORS: [&str; 2] = [
    "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
    "org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator",
];
const PREFIX: &str = "sasl.oauthbearer.";

/// A listener's token validator.
#[derive(Debug)]
pub(crate) struct OAuth {
    rules: TokenRules,
    /// None where tokens are unsecured.
    keys: Option<Keys>,
}

/// A listener's `sasl.oauthbearer.*` settings.
struct ListenerOptions<'a> {
    config: &'a BrokerConfig,
    listener: &'a str,
}

impl ListenerOptions<'_> {
    fn value(&self, key: &str) -> Option<ConfigValue> {
        of_mechanism(self.config, self.listener, Method::OAuthBearer, &format!("{PREFIX}{key}"))
    }

    fn text(&self, key: &str) -> Option<String> {
        self.value(key).map(|value| value.to_string()).filter(|text| !text.is_empty())
    }

    /// Negative values are treated as 0.
    fn number(&self, key: &str) -> u64 {
        self.text(key).and_then(|text| text.parse().ok()).unwrap_or(0)
    }
}

impl OAuth {
    /// Reads the settings of a listener with this login module and callback handler class.
    pub(crate) fn new(
        sources: &Sources<'_>,
        listener: &str,
        module: Option<&LoginModule>,
        handler: Option<&str>,
    ) -> Result<OAuth, LoginsError> {
        let options = ListenerOptions { config: sources.config, listener };
        let refuse = |reason: String| LoginsError::of(listener, Method::OAuthBearer, reason);
        if let Some(class) =
            options.text("jwt.validator.class").filter(|it| !VALIDATORS.contains(&it.as_str()))
        {
            return Err(refuse(format!(
                "Java classes can't be loaded; remove {class} from {PREFIX}jwt.validator.class"
            )));
        }
        match (options.text("jwks.endpoint.url"), handler, module) {
            (Some(_), Some(UNSECURED_HANDLER), _) => Err(refuse(format!(
                "{PREFIX}jwks.endpoint.url is set, but the callback handler accepts unsigned tokens; remove one of the two"
            ))),
            (Some(url), ..) => {
                let keys = Keys::new(&url, &options, module, sources.disk).map_err(refuse)?;
                let rules = signed_rules(&options);
                if rules.audiences.is_empty() {
                    tracing::warn!(
                        listener,
                        "{PREFIX}expected.audience is not set, so only tokens without an aud claim are accepted"
                    );
                }
                if rules.issuer.is_none() {
                    tracing::warn!(
                        listener,
                        "{PREFIX}expected.issuer is not set, so tokens of any issuer that uses these keys are accepted"
                    );
                }
                Ok(OAuth { rules, keys: Some(keys) })
            }
            (None, Some(UNSECURED_HANDLER), _) | (None, None, Some(_)) => {
                tracing::warn!(
                    listener,
                    "OAUTHBEARER accepts unsecured tokens, so any client can impersonate any user; outside tests, set {PREFIX}jwks.endpoint.url"
                );
                Ok(OAuth { rules: unsecured_rules(module).map_err(refuse)?, keys: None })
            }
            (None, ..) => {
                Err(refuse(format!("set {PREFIX}jwks.endpoint.url to the identity provider's JWKS URL")))
            }
        }
    }

    /// Validates a token at `now_ms` and returns its bearer.
    pub(crate) fn validate(&self, token: &str, now_ms: i64) -> Result<Bearer, BadToken> {
        match &self.keys {
            Some(keys) => keys.with(|known| self.rules.validate(token, Signer::Keys(known), now_ms)),
            None => self.rules.validate(token, Signer::Unsigned, now_ms),
        }
    }

    /// Waits until the first load of the keys has succeeded or failed.
    pub(crate) async fn ready(&self) {
        if let Some(keys) = &self.keys {
            keys.ready().await;
        }
    }

    /// Keeps the keys up to date.
    pub(crate) async fn follow(&self, world: &World) {
        if let Some(keys) = &self.keys {
            keys.follow(world).await;
        }
    }
}

fn signed_rules(options: &ListenerOptions<'_>) -> TokenRules {
    TokenRules {
        subject_claim: options.text("sub.claim.name").unwrap_or_default(),
        scope_claim: String::new(),
        required_scopes: Vec::new(),
        issuer: options.text("expected.issuer"),
        audiences: match options.value("expected.audience") {
            Some(ConfigValue::List(audiences)) => audiences,
            _ => Vec::new(),
        },
        skew_ms: options.number("clock.skew.seconds").cast_signed().saturating_mul(1000),
    }
}

/// The rules from the login module's `unsecuredValidator*` options.
fn unsecured_rules(module: Option<&LoginModule>) -> Result<TokenRules, String> {
    let option = |name: &str, default: &str| {
        let given = module.and_then(|module| module.option(&format!("unsecuredValidator{name}")));
        given.map(|text| text.expose().trim()).filter(|text| !text.is_empty()).unwrap_or(default).to_owned()
    };
    let skew_ms = option("AllowableClockSkewMs", "0").parse::<u32>();
    Ok(TokenRules {
        subject_claim: option("PrincipalClaimName", "sub"),
        scope_claim: option("ScopeClaimName", "scope"),
        required_scopes: option("RequiredScope", "").split_whitespace().map(str::to_owned).collect(),
        issuer: None,
        audiences: Vec::new(),
        skew_ms: skew_ms
            .map_err(|_| "unsecuredValidatorAllowableClockSkewMs must be a non-negative number")?
            .into(),
    })
}
