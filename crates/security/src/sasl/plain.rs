//! SASL PLAIN (RFC 4616): `[authzid] NUL user NUL password`, in one message.

use super::{SaslError, text};
use crate::id::Id;
use crate::secret::{Passwords, Secret};
use crate::subject::Proof;

pub(super) const NAME: &str = "PLAIN";

/// Verifies a message and returns the sender's identity.
pub(super) fn check(message: &[u8], passwords: &Passwords) -> Result<Proof, SaslError> {
    let malformed = |reason| SaslError::Malformed { mechanism: NAME, reason };
    let mut parts = text(message, NAME)?.split('\0');
    let (Some(authorization_id), Some(name), Some(password), None) =
        (parts.next(), parts.next(), parts.next(), parts.next())
    else {
        return Err(malformed("expected three fields"));
    };
    if name.is_empty() || password.is_empty() {
        return Err(malformed("the user name or the password is empty"));
    }
    if !passwords.fit(name, password) {
        return Err(SaslError::InvalidCredentials(NAME));
    }
    if !authorization_id.is_empty() && authorization_id != name {
        return Err(SaslError::OtherAuthorizationId);
    }
    Ok(Proof::Password { name: name.to_owned(), digest: Id::digest(name, password) })
}

/// A client's message.
pub(super) fn message(name: &str, password: &Secret) -> Vec<u8> {
    format!("\0{name}\0{}", password.expose()).into_bytes()
}
