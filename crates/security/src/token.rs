//! Delegation tokens. The holder authenticates as the token's owner by SCRAM, with the token ID and its HMAC under the cluster's
//! secret.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha512;
use subtle::ConstantTimeEq;

use crate::sasl::ScramMechanism;
use crate::sasl::scram::{ITERATIONS_MIN, ScramCredential};
use crate::secret::Secret;

/// What tokens are signed with (`delegation.token.secret.key`), the same on every node.
#[derive(Clone, Debug)]
pub struct TokenSecret(Secret);

impl TokenSecret {
    /// A secret; it must not be empty.
    pub fn new(secret: Secret) -> Option<TokenSecret> {
        (!secret.expose().is_empty()).then_some(TokenSecret(secret))
    }

    /// The HMAC of a token ID, which is given to the token's owner.
    pub fn sign(&self, id: &str) -> Vec<u8> {
        let hmac = Hmac::<Sha512>::new_from_slice(self.0.expose().as_bytes());
        let hmac = hmac.expect("HMAC takes a key of any length").chain_update(id);
        hmac.finalize().into_bytes().to_vec()
    }

    /// Whether `signature` is the HMAC of the ID.
    pub fn has_signed(&self, id: &str, signature: &[u8]) -> bool {
        self.sign(id).ct_eq(signature).into()
    }

    /// The SCRAM credential of a token. `salt_secret` is the one used for unknown users, so that clients cannot discover which
    /// tokens exist. It takes milliseconds to compute.
    pub fn credential(&self, mechanism: ScramMechanism, id: &str, salt_secret: &[u8]) -> ScramCredential {
        let salt = ScramCredential::mock_salt(mechanism, id, salt_secret);
        ScramCredential::from_password(mechanism, &STANDARD.encode(self.sign(id)), &salt, ITERATIONS_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signature_is_kafkas() {
        let secret = TokenSecret::new("secret".into()).expect("it is not empty");
        // HMAC-SHA-512 of the id "token-1" with the key "secret", by Python's hmac.
        let signature =
            "bYOmZTpQOVSngHgEmxnEyPr4uaAuGJfcNFNIS2fkeeEq4yPpKNolAD3Gnn2WXDg9iS/XoVaJ7TyVZIhoaT/aRA==";
        assert_eq!(STANDARD.encode(secret.sign("token-1")), signature);
        assert!(secret.has_signed("token-1", &secret.sign("token-1")));
        assert!(!secret.has_signed("token-2", &secret.sign("token-1")) && !secret.has_signed("token-1", b""));
        assert!(TokenSecret::new("".into()).is_none());
        assert!(!format!("{secret:?}").contains("secret"));
    }
}
