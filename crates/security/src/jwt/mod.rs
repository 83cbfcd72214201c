//! Validation of OAuth tokens (JSON Web Tokens, RFC 7519).
//!
//! `jsonwebtoken` is not used: it lacks ES512, which Kafka accepts, and reads the system clock, which this crate must not.
//!
//! Invariants: no claim is read before the signature is verified. If keys are configured, an unsigned token is never valid.
//! Errors contain no part of the token.

mod keys;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Deserialize;
use serde_json::{Map, Value};

pub use keys::{KeySet, KeySetError};

/// The signature that a token must have.
#[derive(Clone, Copy, Debug)]
pub enum Signer<'a> {
    /// A signature by one of these keys.
    Keys(&'a KeySet),
    /// None: clients create their own tokens, as with Kafka's `OAuthBearerUnsecuredValidatorCallbackHandler`.
    Unsigned,
}

/// The claims that a token must have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenRules {
    /// The claim that names the user.
    pub subject_claim: String,
    /// The claim that lists the scopes.
    pub scope_claim: String,
    /// The scopes of which it must have all.
    pub required_scopes: Vec<String>,
    /// The required issuer.
    pub issuer: Option<String>,
    /// The audiences of which it must name one. If there are none, a signed token must have no `aud`.
    pub audiences: Vec<String>,
    /// How far the clock of its issuer may be off.
    pub skew_ms: i64,
}

/// The identity in a valid token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bearer {
    /// The user.
    pub name: String,
    /// Until when, in milliseconds since 1970.
    pub expires_ms: i64,
}

/// Why a token is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadToken {
    /// It cannot be parsed.
    #[error("it is not a JSON Web Token")]
    Unreadable,
    /// The service may have a new key.
    #[error("its key ID is unknown")]
    UnknownKey,
    /// The signature is wrong: the token was modified or forged.
    #[error("its signature is invalid")]
    Signature,
    /// There are no keys to check it with.
    #[error("it is signed, but this listener accepts only unsecured tokens")]
    Signed,
    /// A required claim is missing.
    #[error("it has no valid {0}")]
    Lacks(&'static str),
    /// It has expired.
    #[error("it has expired")]
    Expired,
    /// It is not valid yet.
    #[error("it is not valid yet")]
    Early,
    /// `iss`
    #[error("its issuer is not the expected one")]
    Issuer,
    /// `aud`
    #[error("its audience (aud) does not match sasl.oauthbearer.expected.audience")]
    Audience,
    /// One of [`TokenRules::required_scopes`].
    #[error("it lacks a scope that is required")]
    Scope,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    /// Critical extensions, none of which are supported.
    crit: Option<Value>,
}

impl TokenRules {
    /// Validates a token at the given time and returns its identity.
    pub fn validate(&self, token: &str, signer: Signer<'_>, now_ms: i64) -> Result<Bearer, BadToken> {
        self.validate_with_claims(token, signer, now_ms).map(|(bearer, _)| bearer)
    }

    /// Like [`TokenRules::validate`], but also returns the claims for further checks.
    pub fn validate_with_claims(
        &self,
        token: &str,
        signer: Signer<'_>,
        now_ms: i64,
    ) -> Result<(Bearer, Map<String, Value>), BadToken> {
        let claims = claims(token, signer)?;
        let expires_ms = self.end(&claims, signer, now_ms)?;
        let text = |claim: &str| claims.get(claim).and_then(Value::as_str);
        if self.issuer.is_some() && text("iss") != self.issuer.as_deref() {
            return Err(BadToken::Issuer);
        }
        // Kafka's validator of unsecured tokens ignores the audience.
        if matches!(signer, Signer::Keys(_)) && !self.accepts_audience(claims.get("aud")) {
            return Err(BadToken::Audience);
        }
        let scopes: Vec<&str> =
            texts(claims.get(&self.scope_claim)).flat_map(str::split_whitespace).collect();
        if !self.required_scopes.iter().all(|scope| scopes.contains(&scope.as_str())) {
            return Err(BadToken::Scope);
        }
        let name = text(&self.subject_claim).map(str::trim).filter(|name| !name.is_empty());
        let name = name.ok_or(BadToken::Lacks("subject claim"))?.to_owned();
        Ok((Bearer { name, expires_ms }, claims))
    }

    /// A token that has an audience must name this server (RFC 7519, 4.1.3).
    fn accepts_audience(&self, claim: Option<&Value>) -> bool {
        match claim {
            None | Some(Value::Null) => self.audiences.is_empty(),
            Some(Value::Array(all)) if !all.iter().all(Value::is_string) => false,
            _ => texts(claim).any(|audience| self.audiences.iter().any(|expected| expected == audience)),
        }
    }

    /// The expiry time of a token that is currently valid.
    fn end(&self, claims: &Map<String, Value>, signer: Signer<'_>, now_ms: i64) -> Result<i64, BadToken> {
        // Seconds, perhaps with a fraction. What is too large for a number becomes the largest.
        let moment = |claim: &str| match claims.get(claim) {
            None => Ok(None),
            Some(value) => value.as_f64().map(|s| Some((s * 1000.0) as i64)).ok_or(BadToken::Unreadable),
        };
        let expires_ms = moment("exp")?.ok_or(BadToken::Lacks("expiration claim (exp)"))?;
        let issued_ms = moment("iat")?;
        if issued_ms.is_none() && matches!(signer, Signer::Keys(_)) {
            return Err(BadToken::Lacks("issued-at claim (iat)"));
        }
        // Kafka compares `iat` with the clock only in unsecured tokens.
        let issued_ms = issued_ms.filter(|_| matches!(signer, Signer::Unsigned));
        let latest_ms = now_ms.saturating_add(self.skew_ms);
        if issued_ms.into_iter().chain(moment("nbf")?).any(|from_ms| from_ms > latest_ms) {
            return Err(BadToken::Early);
        }
        // A token that is accepted only because of the allowed clock skew expires when the skew is used up.
        let ends = [expires_ms, expires_ms.saturating_add(self.skew_ms)];
        ends.into_iter().find(|end_ms| *end_ms > now_ms).ok_or(BadToken::Expired)
    }
}

/// Verifies the signature and returns the claims.
fn claims(token: &str, signer: Signer<'_>) -> Result<Map<String, Value>, BadToken> {
    let (signed, signature) = token.rsplit_once('.').ok_or(BadToken::Unreadable)?;
    let (header, claims) = signed.split_once('.').ok_or(BadToken::Unreadable)?;
    let header: Header = json(header)?;
    if header.crit.is_some() {
        return Err(BadToken::Unreadable);
    }
    match signer {
        Signer::Keys(keys) => {
            let signature = decode(signature).ok_or(BadToken::Unreadable)?;
            keys.check(header.kid.as_deref(), &header.alg, signed.as_bytes(), &signature)?;
        }
        Signer::Unsigned if header.alg == "none" && signature.is_empty() => {}
        Signer::Unsigned => return Err(BadToken::Signed),
    }
    json(claims)
}

fn json<T: serde::de::DeserializeOwned>(part: &str) -> Result<T, BadToken> {
    decode(part).and_then(|bytes| serde_json::from_slice(&bytes).ok()).ok_or(BadToken::Unreadable)
}

/// Decodes base64url. It should have no padding, but some issuers add it.
fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

/// The values of a claim that is a string or an array of strings.
pub fn texts(claim: Option<&Value>) -> impl Iterator<Item = &str> {
    let all = match claim {
        Some(Value::Array(all)) => all.as_slice(),
        one => one.map(std::slice::from_ref).unwrap_or_default(),
    };
    all.iter().filter_map(Value::as_str)
}
