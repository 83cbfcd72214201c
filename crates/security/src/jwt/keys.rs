//! The public keys of an OAuth provider (a JSON Web Key Set, RFC 7517), and signature verification (RFC 7518, RFC 8037).
//!
//! Invariant: the key determines the allowed algorithms. A token cannot select one that does not fit its key, nor one that uses a
//! shared secret.

use aws_lc_rs::signature::{self as ways, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey};
use serde::Deserialize;

use super::BadToken;

/// How many keys a set may have. A token without `kid` is tried with each.
const KEYS_MAX: usize = 64;
/// The prefix of an uncompressed point (SEC 1).
const WHOLE_POINT: u8 = 4;

/// The keys of a service. The default has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeySet(Vec<Key>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Key {
    id: Option<String>,
    /// The only algorithm that the key may be used with, if specified.
    algorithm: Option<String>,
    numbers: Numbers,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Numbers {
    Rsa { modulus: Vec<u8>, exponent: Vec<u8> },
    Curve { name: String, point: Vec<u8> },
}

/// A key in its JSON form.
#[derive(Deserialize)]
struct Written {
    kty: String,
    kid: Option<String>,
    alg: Option<String>,
    #[serde(rename = "use")]
    purpose: Option<String>,
    key_ops: Option<Vec<String>>,
    crv: Option<String>,
    n: Option<String>,
    e: Option<String>,
    x: Option<String>,
    y: Option<String>,
}

/// Why a text is not a usable key set.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeySetError {
    /// It cannot be parsed.
    #[error("expected JSON of the form {{\"keys\":[...]}}")]
    Unreadable,
    /// It contains no usable key.
    #[error("it has no RSA, EC or OKP signing key")]
    NoKey,
    /// There are too many.
    #[error("it has {0} keys; the limit is {KEYS_MAX}")]
    TooMany(usize),
}

impl KeySet {
    /// Parses a key set. Keys that are not for signatures or have an unknown type are skipped, as the RFC requires.
    ///
    /// # Errors
    /// [`KeySetError`].
    pub fn parse(json: &[u8]) -> Result<KeySet, KeySetError> {
        #[derive(Deserialize)]
        struct Set {
            keys: Vec<serde_json::Value>,
        }
        let set: Set = serde_json::from_slice(json).map_err(|_| KeySetError::Unreadable)?;
        let written = set.keys.into_iter().filter_map(|key| serde_json::from_value(key).ok());
        let keys: Vec<Key> = written.filter_map(Key::of).collect();
        match keys.len() {
            0 => Err(KeySetError::NoKey),
            1..=KEYS_MAX => Ok(KeySet(keys)),
            count => Err(KeySetError::TooMany(count)),
        }
    }

    /// Verifies the signature with the key that has this id, or without an id with any key.
    pub(super) fn check(
        &self,
        id: Option<&str>,
        algorithm: &str,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), BadToken> {
        let mut named = self.0.iter().filter(|key| id.is_none() || key.id.as_deref() == id).peekable();
        named.peek().ok_or(BadToken::UnknownKey)?;
        match named.any(|key| key.has_signed(algorithm, message, signature)) {
            true => Ok(()),
            false => Err(BadToken::Signature),
        }
    }
}

impl Key {
    fn of(written: Written) -> Option<Key> {
        let verifies = written.key_ops.is_none_or(|operations| operations.iter().any(|it| it == "verify"));
        if !verifies || written.purpose.is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let numbers = match written.kty.as_str() {
            "RSA" => Numbers::Rsa { modulus: number(&written.n?)?, exponent: number(&written.e?)? },
            "EC" => {
                let name = written.crv?;
                let point =
                    [vec![WHOLE_POINT], coordinate(&written.x?, &name)?, coordinate(&written.y?, &name)?]
                        .concat();
                Numbers::Curve { name, point }
            }
            "OKP" => Numbers::Curve { name: written.crv?, point: decode(&written.x?)? },
            _ => return None,
        };
        Some(Key { id: written.kid, algorithm: written.alg, numbers })
    }

    fn has_signed(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        if self.algorithm.as_deref().is_some_and(|own| own != algorithm) {
            return false;
        }
        match &self.numbers {
            Numbers::Rsa { modulus, exponent } => by_rsa(algorithm).is_some_and(|way| {
                RsaPublicKeyComponents { n: modulus, e: exponent }.verify(way, message, signature).is_ok()
            }),
            Numbers::Curve { name, point } => by_curve(algorithm, name)
                .is_some_and(|way| UnparsedPublicKey::new(way, point).verify(message, signature).is_ok()),
        }
    }
}

/// Accepts both base64 alphabets, as Kafka does.
fn decode(text: &str) -> Option<Vec<u8>> {
    super::decode(&text.replace('+', "-").replace('/', "_"))
}

/// An unsigned integer without leading zeros, which some providers add and others omit.
fn number(text: &str) -> Option<Vec<u8>> {
    Some(decode(text)?.into_iter().skip_while(|byte| *byte == 0).collect())
}

/// A coordinate, padded to the size of its curve.
fn coordinate(text: &str, curve: &str) -> Option<Vec<u8>> {
    let size: usize = match curve {
        "P-256" => 32,
        "P-384" => 48,
        "P-521" => 66,
        _ => return None,
    };
    let number = number(text)?;
    Some([vec![0; size.checked_sub(number.len())?], number].concat())
}

fn by_rsa(algorithm: &str) -> Option<&'static RsaParameters> {
    match algorithm {
        "RS256" => Some(&ways::RSA_PKCS1_2048_8192_SHA256),
        "RS384" => Some(&ways::RSA_PKCS1_2048_8192_SHA384),
        "RS512" => Some(&ways::RSA_PKCS1_2048_8192_SHA512),
        "PS256" => Some(&ways::RSA_PSS_2048_8192_SHA256),
        "PS384" => Some(&ways::RSA_PSS_2048_8192_SHA384),
        "PS512" => Some(&ways::RSA_PSS_2048_8192_SHA512),
        _ => None,
    }
}

fn by_curve(algorithm: &str, curve: &str) -> Option<&'static dyn ways::VerificationAlgorithm> {
    match (algorithm, curve) {
        ("ES256", "P-256") => Some(&ways::ECDSA_P256_SHA256_FIXED),
        ("ES384", "P-384") => Some(&ways::ECDSA_P384_SHA384_FIXED),
        ("ES512", "P-521") => Some(&ways::ECDSA_P521_SHA512_FIXED),
        ("EdDSA" | "Ed25519", "Ed25519") => Some(&ways::ED25519),
        _ => None,
    }
}
