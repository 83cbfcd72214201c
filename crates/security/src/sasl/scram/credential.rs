//! The stored form of a password: a salt, and two keys that are not sufficient to authenticate.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::{ITERATIONS_MIN, ScramMechanism};

/// A user's credential for one mechanism, as Kafka keeps it in the configuration of the user.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramCredential {
    pub(super) salt: Vec<u8>,
    /// Proves the client.
    pub(super) stored_key: Vec<u8>,
    /// Proves the server.
    pub(super) server_key: Vec<u8>,
    pub(super) iterations: u32,
}

/// An invalid credential. The error does not include its text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a {mechanism} credential must have the form salt=...,stored_key=...,server_key=...,iterations=...: {reason}"
)]
pub struct BadCredential {
    /// Which mechanism it is for.
    pub mechanism: &'static str,
    /// What is wrong with it.
    pub reason: &'static str,
}

impl ScramCredential {
    pub fn from_password(
        mechanism: ScramMechanism,
        password: &str,
        salt: &[u8],
        iterations: u32,
    ) -> ScramCredential {
        let salted = mechanism.salted_password(password, salt, iterations);
        ScramCredential::from_salted_password(mechanism, &salted, salt, iterations)
    }

    /// The credential of a salted password, which is what AlterUserScramCredentials brings.
    pub fn from_salted_password(
        mechanism: ScramMechanism,
        salted: &[u8],
        salt: &[u8],
        iterations: u32,
    ) -> ScramCredential {
        ScramCredential {
            salt: salt.to_vec(),
            stored_key: mechanism.hash(&mechanism.hmac(salted, b"Client Key")),
            server_key: mechanism.hmac(salted, b"Server Key"),
            iterations,
        }
    }

    /// Reads `salt=B64,stored_key=B64,server_key=B64,iterations=4096`.
    pub fn parse(mechanism: ScramMechanism, text: &str) -> Result<ScramCredential, BadCredential> {
        let bad = |reason| BadCredential { mechanism: mechanism.name(), reason };
        let (mut salt, mut stored_key, mut server_key, mut iterations) = (None, None, None, None);
        for part in text.split(',') {
            let (key, value) = part.split_once('=').ok_or_else(|| bad("a field has no ="))?;
            let place = match key {
                "salt" => &mut salt,
                "stored_key" => &mut stored_key,
                "server_key" => &mut server_key,
                "iterations" => &mut iterations,
                _ => return Err(bad("it has an unknown field")),
            };
            if place.replace(value).is_some() {
                return Err(bad("a field is duplicated"));
            }
        }
        let bytes = |value: Option<&str>, reason| {
            value.and_then(|value| STANDARD.decode(value).ok()).ok_or_else(|| bad(reason))
        };
        let credential = ScramCredential {
            salt: bytes(salt, "the salt is missing or not base64")?,
            stored_key: bytes(stored_key, "the stored key is missing or not base64")?,
            server_key: bytes(server_key, "the server key is missing or not base64")?,
            iterations: iterations
                .and_then(|value| value.parse().ok())
                .ok_or_else(|| bad("the iteration count is missing or not a number"))?,
        };
        let key_bytes = mechanism.key_bytes();
        if credential.stored_key.len() != key_bytes || credential.server_key.len() != key_bytes {
            return Err(bad("a key's length does not match the hash"));
        }
        if credential.salt.is_empty() || credential.iterations < ITERATIONS_MIN {
            return Err(bad("a non-empty salt and at least 4096 iterations are required"));
        }
        Ok(credential)
    }

    /// The text that [`parse`](ScramCredential::parse) reads. It is only for the user's znode and must never be displayed.
    pub fn to_text(&self) -> String {
        format!(
            "salt={},stored_key={},server_key={},iterations={}",
            STANDARD.encode(&self.salt),
            STANDARD.encode(&self.stored_key),
            STANDARD.encode(&self.server_key),
            self.iterations
        )
    }

    /// A text that changes with the credential. Without `secret`, it does not help to guess the password.
    pub fn fingerprint(&self, mechanism: ScramMechanism, secret: &[u8]) -> String {
        STANDARD.encode(&mechanism.hmac(secret, &self.stored_key)[..12])
    }

    /// How often the password was hashed, which DescribeUserScramCredentials shows.
    pub fn iterations(&self) -> u32 {
        self.iterations
    }

    /// The fake salt sent to a client that names a user without a credential.
    pub fn mock_salt(mechanism: ScramMechanism, user: &str, secret: &[u8]) -> Vec<u8> {
        let drawn = mechanism.hmac(secret, [mechanism.name(), "\0", user].concat().as_bytes());
        let mut number = [0; SALT_NUMBER_BYTES];
        number.copy_from_slice(&drawn[..SALT_NUMBER_BYTES]);
        // Kafka's tools generate 130 random bits and write them in base 36.
        number[0] &= 0b11;
        base36(number)
    }

    /// The fake credential for a user that has none. It is deterministic and its salt looks like those of Kafka's tools, so that
    /// clients cannot discover which users exist. No password matches it.
    pub(super) fn mock_credential(mechanism: ScramMechanism, user: &str, secret: &[u8]) -> ScramCredential {
        ScramCredential {
            salt: ScramCredential::mock_salt(mechanism, user, secret),
            stored_key: vec![0; mechanism.key_bytes()],
            server_key: vec![0; mechanism.key_bytes()],
            iterations: ITERATIONS_MIN,
        }
    }
}

/// Enough for 130 bits.
const SALT_NUMBER_BYTES: usize = 17;

/// The digits of a number, which is divided in place.
fn base36(mut number: [u8; SALT_NUMBER_BYTES]) -> Vec<u8> {
    let mut digits = Vec::new();
    while number.iter().any(|byte| *byte != 0) {
        let mut rest = 0_usize;
        for byte in &mut number {
            let all = (rest << 8) | usize::from(*byte);
            *byte = (all / 36) as u8;
            rest = all % 36;
        }
        digits.push(b"0123456789abcdefghijklmnopqrstuvwxyz"[rest]);
    }
    digits.reverse();
    digits
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ScramCredential({} iterations, [hidden])", self.iterations)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fake_salts_are_stable_and_look_like_those_of_kafkas_tools() {
        for mechanism in ScramMechanism::ALL {
            let salt =
                |user: &str, secret: &[u8]| ScramCredential::mock_credential(mechanism, user, secret).salt;
            for user in (0..200).map(|number| format!("user-{number}")) {
                let mock_credential = salt(&user, b"secret");
                let is_base36 =
                    mock_credential.iter().all(|digit| digit.is_ascii_digit() || digit.is_ascii_lowercase());
                assert!(is_base36 && (22..=26).contains(&mock_credential.len()), "{mock_credential:?}");
                assert_eq!(salt(&user, b"secret"), mock_credential);
                assert_ne!(salt(&user, b"other"), mock_credential);
                assert_ne!(salt("ann", b"secret"), mock_credential);
            }
        }
        let mut number = [0; SALT_NUMBER_BYTES];
        number[SALT_NUMBER_BYTES - 2..].copy_from_slice(&(36_u16 * 36 + 35).to_be_bytes());
        assert_eq!(base36(number), b"10z");
    }
}
