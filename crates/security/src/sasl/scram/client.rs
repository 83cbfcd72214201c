//! The client's side of SCRAM.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use subtle::ConstantTimeEq;

use super::messages::escaped;
use super::{ITERATIONS_MIN, ScramMechanism, xor};
use crate::sasl::{RANDOM_BYTES, SaslError, nonce, text};
use crate::secret::Secret;

/// The header of a client without channel binding and authorization id.
const GS2_HEADER: &str = "n,,";

/// The maximum iteration count accepted from a server: about a second of work.
const ACCEPTED_ITERATIONS_MAX: u32 = 1_000_000;

/// One exchange. It ends when a step fails or returns nothing.
#[derive(Debug)]
pub(in crate::sasl) struct ScramClient {
    mechanism: ScramMechanism,
    state: State,
}

#[derive(Debug)]
enum State {
    First {
        password: Secret,
        nonce: String,
        bare: String,
    },
    /// What the server's last message must prove.
    Final {
        signature: Vec<u8>,
    },
}

impl ScramClient {
    pub(in crate::sasl) fn new(
        mechanism: ScramMechanism,
        name: &str,
        password: &Secret,
        random: &[u8; RANDOM_BYTES],
    ) -> (ScramClient, Vec<u8>) {
        ScramClient::with_nonce(mechanism, name, password, &nonce(random))
    }

    pub(super) fn with_nonce(
        mechanism: ScramMechanism,
        name: &str,
        password: &Secret,
        nonce: &str,
    ) -> (ScramClient, Vec<u8>) {
        let bare = format!("n={},r={nonce}", escaped(name));
        let first = [GS2_HEADER, &bare].concat().into_bytes();
        let state = State::First { password: password.clone(), nonce: nonce.to_owned(), bare };
        (ScramClient { mechanism, state }, first)
    }

    pub(in crate::sasl) fn step(&mut self, server_message: &[u8]) -> Result<Option<Vec<u8>>, SaslError> {
        let server_message = text(server_message, self.mechanism.name())?;
        match &self.state {
            State::First { password, nonce, bare } => {
                let (message, signature) = self.prove(server_message, password, nonce, bare)?;
                self.state = State::Final { signature };
                Ok(Some(message))
            }
            State::Final { signature } => {
                let proof = server_message.split(',').next().and_then(|first| first.strip_prefix("v="));
                let proof = proof.and_then(|proof| STANDARD.decode(proof).ok()).unwrap_or_default();
                if proof.ct_eq(signature).into() { Ok(None) } else { Err(SaslError::ServerNotProven) }
            }
        }
    }

    /// Takes `r=nonce,s=salt,i=iterations`. Returns the proof, and the signature that the server must give.
    fn prove(
        &self,
        server_message: &str,
        password: &Secret,
        nonce: &str,
        bare: &str,
    ) -> Result<(Vec<u8>, Vec<u8>), SaslError> {
        let malformed = |reason| SaslError::Malformed { mechanism: self.mechanism.name(), reason };
        let mut attributes = server_message.split(',');
        let mut next = |name: &str| attributes.next().and_then(|attribute| attribute.strip_prefix(name));
        let both = next("r=").filter(|both| both.len() > nonce.len() && both.starts_with(nonce));
        let both = both.ok_or_else(|| malformed("its nonce does not begin with the client's"))?;
        let salt = next("s=").and_then(|salt| STANDARD.decode(salt).ok()).filter(|salt| !salt.is_empty());
        let salt = salt.ok_or_else(|| malformed("the salt is missing"))?;
        let accepted = ITERATIONS_MIN..=ACCEPTED_ITERATIONS_MAX;
        let iterations =
            next("i=").and_then(|number| number.parse().ok()).filter(|number| accepted.contains(number));
        let iterations =
            iterations.ok_or_else(|| malformed("the iterations are not between 4096 and 1000000"))?;

        let signed = format!("c={},r={both}", STANDARD.encode(GS2_HEADER));
        let transcript = format!("{bare},{server_message},{signed}");
        let salted = self.mechanism.salted_password(password.expose(), &salt, iterations);
        let client_key = self.mechanism.hmac(&salted, b"Client Key");
        let signature = self.mechanism.hmac(&self.mechanism.hash(&client_key), transcript.as_bytes());
        let message = format!("{signed},p={}", STANDARD.encode(xor(&client_key, &signature)));
        let server_key = self.mechanism.hmac(&salted, b"Server Key");
        Ok((message.into_bytes(), self.mechanism.hmac(&server_key, transcript.as_bytes())))
    }
}
