//! Logins by SASL, as exchanges of bytes. Each is a machine that takes the other side's message and says what to answer.
//!
//! Invariants: a message of more than [`MESSAGE_BYTES_MAX`] is refused before it is looked at; a failure ends the exchange and tells neither
//! whether the user exists nor anything that the client sent; secrets are compared in constant time.
//!
//! [`SaslServer`] serves the mechanisms with passwords of Kafka listeners, [`DigestMd5Server`] ZooKeeper's. [`SaslClient`] is the other side, for nodes
//! that call each other. [`oauthbearer`] is for tokens of OAuth, [`gssapi`] for tickets of Kerberos; their messages may be longer.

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
pub use digest_md5::DigestMd5Server;
pub use scram::ScramMechanism;
pub use server::{Accounts, SaslServer};

/// The longest message of an exchange. Names and passwords are far shorter.
pub const MESSAGE_BYTES_MAX: usize = 16 << 10;

/// The random bytes that an exchange needs.
pub const RANDOM_BYTES: usize = 24;

/// A mechanism with passwords of a Kafka listener (`sasl.enabled.mechanisms`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Mechanism {
    /// The password itself; it wants TLS.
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

/// How an exchange goes on after a client's message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Send this, and give the exchange what comes back.
    Continue(Vec<u8>),
    /// The client has proven who it is.
    Done(Login),
}

/// A login that has succeeded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// What the client is still to be sent; it may be empty.
    pub answer: Vec<u8>,
    /// Who it is.
    pub proof: Proof,
    /// When the credential ends, in milliseconds since 1970, if it does.
    pub expires_ms: Option<i64>,
}

/// A login that has failed. The text may be sent to the other side: it holds no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SaslError {
    /// A message that is none of the mechanism's.
    #[error("Authentication failed: the {mechanism} message is malformed, {reason}")]
    Malformed {
        /// Whose message it should be.
        mechanism: &'static str,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// A wrong password, or a user that there isn't.
    #[error("Authentication failed: invalid credentials with SASL mechanism {0}")]
    InvalidCredentials(&'static str),
    /// A token of OAuth that isn't good.
    #[error("Authentication failed: the token is not accepted, {0}")]
    Token(BadToken),
    /// A ticket of Kerberos that isn't good, or whose principal gets no name.
    #[error("Authentication failed with SASL mechanism GSSAPI: {0}")]
    Kerberos(String),
    /// A client wants to act as somebody else than who it proves to be.
    #[error("Authentication failed: the authorization id is not the user name")]
    OtherAuthorizationId,
    /// A message behind the end of the exchange.
    #[error("Authentication failed: the SASL exchange is already complete")]
    Over,
    /// To a client: the server doesn't know the password that it should check.
    #[error("Authentication failed: invalid server signature")]
    ServerNotProven,
}

/// The bytes of a message as text, if there aren't too many.
fn text<'a>(message: &'a [u8], mechanism: &'static str) -> Result<&'a str, SaslError> {
    let malformed = |reason| SaslError::Malformed { mechanism, reason };
    if message.len() > MESSAGE_BYTES_MAX {
        return Err(malformed("it is too long"));
    }
    std::str::from_utf8(message).map_err(|_| malformed("it is not valid UTF-8"))
}

/// A nonce: characters that every mechanism lets through.
fn nonce(random: &[u8; RANDOM_BYTES]) -> String {
    use base64::Engine;
    base64::engine::general_purpose::STANDARD_NO_PAD.encode(random)
}
