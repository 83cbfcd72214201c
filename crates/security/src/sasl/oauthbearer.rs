//! SASL OAUTHBEARER (RFC 7628): the messages that carry a token. The caller validates the token.

use std::collections::BTreeMap;

use serde::Serialize;

use super::{Login, SaslError, Step};
use crate::jwt::{BadToken, Bearer};
use crate::secret::Secret;
use crate::subject::Proof;

/// The mechanism's name.
pub const NAME: &str = "OAUTHBEARER";
/// `sasl.server.max.receive.size`: tokens may be long.
const MESSAGE_BYTES_MAX: usize = 512 << 10;
/// Separates the parts of a message. It is also the client's entire reply to an error.
const SEPARATOR: char = '\x01';

/// One authentication exchange with a client.
#[derive(Debug, Default)]
pub struct OAuthBearerServer {
    /// The error for the next message, unless that is the first.
    end: Option<SaslError>,
}

impl OAuthBearerServer {
    /// Processes the client's next message. `validate` validates the token and returns its identity.
    ///
    /// # Errors
    /// [`SaslError::Token`] after the error was sent to the client, [`SaslError::Malformed`], [`SaslError::OtherAuthorizationId`], [`SaslError::Over`].
    pub fn step(
        &mut self,
        message: &[u8],
        validate: impl FnOnce(&str) -> Result<Bearer, BadToken>,
    ) -> Result<Step, SaslError> {
        if let Some(end) = self.end.replace(SaslError::Over) {
            return Err(end);
        }
        let BearerToken { token, authorization_id, .. } = BearerToken::parse(message)?;
        match validate(token.expose()) {
            Ok(Bearer { name, expires_ms }) if authorization_id.is_empty() || authorization_id == name => {
                let proof = Proof::Sasl { name };
                Ok(Step::Done(Login { response: Vec::new(), proof, expires_ms: Some(expires_ms) }))
            }
            Ok(_) => Err(SaslError::OtherAuthorizationId),
            Err(bad) => {
                self.end = Some(SaslError::Token(bad));
                let status = if bad == BadToken::Scope { "insufficient_scope" } else { "invalid_token" };
                Ok(Step::Continue(refusal(status, None)))
            }
        }
    }
}

/// A client's first message: `n,[a=authzid],`, then `auth=Bearer TOKEN` and extensions, each followed by `\x01`.
#[derive(Clone, Debug)]
pub struct BearerToken {
    /// The token. Its holder can act as its user.
    pub token: Secret,
    /// The requested authorization ID, which must be the token's user. Empty if unspecified.
    pub authorization_id: String,
    /// The client's extensions. They are not authenticated.
    pub extensions: BTreeMap<String, String>,
}

impl BearerToken {
    /// Reads the message.
    ///
    /// # Errors
    /// [`SaslError::Malformed`].
    pub fn parse(message: &[u8]) -> Result<BearerToken, SaslError> {
        if message.len() > MESSAGE_BYTES_MAX {
            return Err(malformed("it is too long"));
        }
        let message = std::str::from_utf8(message).map_err(|_| malformed("it is not valid UTF-8"))?;
        let (header, body) = message.split_once(SEPARATOR).ok_or_else(|| malformed("it has no header"))?;
        let id = header.strip_prefix("n,").and_then(|rest| rest.strip_suffix(','));
        let authorization_id = match id.ok_or_else(|| malformed("its header is wrong"))? {
            "" => String::new(),
            id => {
                let id = id.strip_prefix("a=").and_then(super::scram::sasl_name);
                id.ok_or_else(|| malformed("the authorization id is empty or badly escaped"))?
            }
        };
        let body = body.strip_suffix("\x01\x01").ok_or_else(|| malformed("its terminator is missing"))?;
        let mut token = None;
        let mut extensions = BTreeMap::new();
        for pair in body.split(SEPARATOR) {
            let (key, value) = pair.split_once('=').ok_or_else(|| malformed("a directive has no ="))?;
            if key.is_empty() || !key.bytes().all(|byte| byte.is_ascii_alphabetic()) || value.is_empty() {
                return Err(malformed("an attribute has no name or no value"));
            }
            let is_new = if key == "auth" {
                token.replace(value).is_none()
            } else {
                extensions.insert(key.to_owned(), value.to_owned()).is_none()
            };
            if !is_new {
                return Err(malformed("a directive is duplicated"));
            }
        }
        let (scheme, token) =
            token.and_then(|auth| auth.split_once(' ')).ok_or_else(|| malformed("it has no token"))?;
        let token = token.trim_start_matches(' ');
        let is_in_token = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~+/=".contains(&byte);
        if !scheme.eq_ignore_ascii_case("bearer") || token.is_empty() || !token.bytes().all(is_in_token) {
            return Err(malformed("its token is not a bearer token"));
        }
        Ok(BearerToken { token: token.into(), authorization_id, extensions })
    }
}

/// The response to an invalid token, such as `{"status":"invalid_token"}`. The client replies with `\x01`, and the exchange
/// fails.
pub fn refusal(status: &str, scope: Option<&str>) -> Vec<u8> {
    #[derive(Serialize)]
    struct Refusal<'a> {
        status: &'a str,
        #[serde(skip_serializing_if = "Option::is_none")]
        scope: Option<&'a str>,
    }
    serde_json::to_vec(&Refusal { status, scope }).expect("texts can be written as JSON")
}

fn malformed(reason: &'static str) -> SaslError {
    SaslError::Malformed { mechanism: NAME, reason }
}
