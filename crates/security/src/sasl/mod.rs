//! SASL authentication. Each mechanism is a state machine that takes the peer's message and returns the response.
//!
//! Invariants: a message larger than [`MESSAGE_BYTES_MAX`] is rejected before it is parsed. A failure ends the exchange, and
//! reveals neither whether the user exists nor anything that the client sent. Secrets are compared in constant time.
//!
//! [`SaslServer`] implements the password mechanisms of Kafka listeners, and [`DigestMd5Server`] that of ZooKeeper.
//! [`SaslClient`] is the client side, for connections between nodes. [`oauthbearer`] handles OAuth tokens and [`gssapi`] Kerberos
//! tickets; their messages may be longer.

mod client;
mod digest_md5;
pub mod gssapi;
pub mod oauthbearer;
mod plain;
pub mod scram;
mod server;

use std::fmt;
use std::str::FromStr;

use crate::jwt::BadToken;
use crate::subject::Proof;
pub use client::SaslClient;
pub use digest_md5::{DigestMd5Server, DigestSecret, QuorumDigestResponse};
pub use scram::ScramMechanism;
pub use server::{Accounts, SaslServer};

/// The longest message of an exchange. Names and passwords are far shorter.
pub const MESSAGE_BYTES_MAX: usize = 16 << 10;

/// The random bytes that an exchange needs.
pub const RANDOM_BYTES: usize = 24;

/// A password mechanism of a Kafka listener (`sasl.enabled.mechanisms`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Mechanism {
    /// Sends the password in clear text, so it should be used with TLS.
    Plain,
    /// A proof of the password, by one of two hashes.
    Scram(ScramMechanism),
}

impl Mechanism {
    /// Every one.
    pub const ALL: [Mechanism; 3] = [
        Mechanism::Plain,
        Mechanism::Scram(ScramMechanism::Sha256),
        Mechanism::Scram(ScramMechanism::Sha512),
    ];

    /// Its registered name.
    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Plain => plain::NAME,
            Mechanism::Scram(mechanism) => mechanism.name(),
        }
    }
}

impl fmt::Display for Mechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// There is no such mechanism here.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the SASL mechanism {0:?} is not supported; use PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512")]
pub struct UnknownMechanism(String);

impl FromStr for Mechanism {
    type Err = UnknownMechanism;

    fn from_str(name: &str) -> Result<Mechanism, UnknownMechanism> {
        let known = Mechanism::ALL.into_iter().find(|mechanism| mechanism.name() == name);
        known.ok_or_else(|| UnknownMechanism(name.to_owned()))
    }
}

/// The next step of an exchange after a client's message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Send this, and pass the client's reply to the exchange.
    Continue(Vec<u8>),
    /// The client is authenticated.
    Done(Login),
}

/// A successful authentication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// The final message to the client; it may be empty.
    pub response: Vec<u8>,
    /// The authenticated identity.
    pub proof: Proof,
    /// When the credential ends, in milliseconds since 1970, if it does.
    pub expires_ms: Option<i64>,
}

/// An authentication failure. The message contains no secret and may be sent to the peer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SaslError {
    /// A message that is invalid for the mechanism.
    #[error("Authentication failed: the {mechanism} message is malformed, {reason}")]
    Malformed {
        /// The mechanism's name.
        mechanism: &'static str,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// A wrong password or an unknown user.
    #[error("Authentication failed: invalid credentials with SASL mechanism {0}")]
    InvalidCredentials(&'static str),
    /// An invalid OAuth token.
    #[error("Authentication failed: the token is not accepted, {0}")]
    Token(BadToken),
    /// An invalid Kerberos ticket, or a principal that no rule maps to a name.
    #[error("Authentication failed with SASL mechanism GSSAPI: {0}")]
    Kerberos(String),
    /// The authorization ID differs from the authenticated identity.
    #[error("Authentication failed: the authorization id is not the user name")]
    OtherAuthorizationId,
    /// A message after the end of the exchange.
    #[error("Authentication failed: the SASL exchange is already complete")]
    Over,
    /// On the client: the server failed to prove that it knows the password.
    #[error("Authentication failed: invalid server signature")]
    ServerNotProven,
}

/// Decodes a message as text, if it is within the size limit.
fn text<'a>(message: &'a [u8], mechanism: &'static str) -> Result<&'a str, SaslError> {
    let malformed = |reason| SaslError::Malformed { mechanism, reason };
    if message.len() > MESSAGE_BYTES_MAX {
        return Err(malformed("it is too long"));
    }
    std::str::from_utf8(message).map_err(|_| malformed("it is not valid UTF-8"))
}

/// A nonce of characters that every mechanism allows.
fn nonce(random: &[u8; RANDOM_BYTES]) -> String {
    use base64::Engine;
    base64::engine::general_purpose::STANDARD_NO_PAD.encode(random)
}
