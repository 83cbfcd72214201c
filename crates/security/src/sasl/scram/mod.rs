//! SCRAM (RFC 5802, RFC 7677): client and server prove to each other that they know a password, and neither sends it.

mod client;
mod credential;
mod messages;
mod server;

use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256, Sha512};

pub(super) use client::ScramClient;
pub use credential::{BadCredential, ScramCredential};
pub(super) use messages::sasl_name;
pub(super) use server::ScramServer;
pub use server::{ScramAccount, ScramUser, TokenOwner};

/// The fewest iterations of a credential; clients reject fewer.
pub const ITERATIONS_MIN: u32 = 4096;
/// The most iterations that AlterUserScramCredentials takes.
pub const ITERATIONS_MAX: u32 = 16_384;

/// SCRAM with one of its hashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ScramMechanism {
    /// `SCRAM-SHA-256`.
    Sha256,
    /// `SCRAM-SHA-512`.
    Sha512,
}

impl ScramMechanism {
    /// Both.
    pub const ALL: [ScramMechanism; 2] = [ScramMechanism::Sha256, ScramMechanism::Sha512];

    /// The registered name, which is also the key of a credential in a user's configuration.
    pub fn name(self) -> &'static str {
        match self {
            ScramMechanism::Sha256 => "SCRAM-SHA-256",
            ScramMechanism::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// Its number in AlterUserScramCredentials and DescribeUserScramCredentials.
    pub fn code(self) -> i8 {
        match self {
            ScramMechanism::Sha256 => 1,
            ScramMechanism::Sha512 => 2,
        }
    }

    /// The mechanism with this number.
    pub fn from_code(code: i8) -> Option<ScramMechanism> {
        ScramMechanism::ALL.into_iter().find(|mechanism| mechanism.code() == code)
    }

    /// The length of its hashes and keys in bytes.
    fn key_bytes(self) -> usize {
        match self {
            ScramMechanism::Sha256 => 32,
            ScramMechanism::Sha512 => 64,
        }
    }

    fn hash(self, bytes: &[u8]) -> Vec<u8> {
        match self {
            ScramMechanism::Sha256 => Sha256::digest(bytes).to_vec(),
            ScramMechanism::Sha512 => Sha512::digest(bytes).to_vec(),
        }
    }

    fn hmac(self, key: &[u8], bytes: &[u8]) -> Vec<u8> {
        const ANY_KEY: &str = "HMAC takes a key of any length";
        match self {
            ScramMechanism::Sha256 => {
                let hmac = Hmac::<Sha256>::new_from_slice(key).expect(ANY_KEY);
                hmac.chain_update(bytes).finalize().into_bytes().to_vec()
            }
            ScramMechanism::Sha512 => {
                let hmac = Hmac::<Sha512>::new_from_slice(key).expect(ANY_KEY);
                hmac.chain_update(bytes).finalize().into_bytes().to_vec()
            }
        }
    }

    /// The salted password from which the keys are derived. It deliberately takes milliseconds.
    pub fn salted_password(self, password: &str, salt: &[u8], iterations: u32) -> Vec<u8> {
        let mut salted = vec![0; self.key_bytes()];
        let password = password.as_bytes();
        match self {
            ScramMechanism::Sha256 => pbkdf2::pbkdf2::<Hmac<Sha256>>(password, salt, iterations, &mut salted),
            ScramMechanism::Sha512 => pbkdf2::pbkdf2::<Hmac<Sha512>>(password, salt, iterations, &mut salted),
        }
        .expect("HMAC takes a key of any length");
        salted
    }
}

/// Bytewise XOR, with the length of the shorter input.
fn xor(one: &[u8], other: &[u8]) -> Vec<u8> {
    one.iter().zip(other).map(|(one, other)| one ^ other).collect()
}
