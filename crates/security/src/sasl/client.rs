//! The client side of SASL, for connections between nodes.

use super::scram::ScramClient;
use super::{Mechanism, RANDOM_BYTES, SaslError, plain};
use crate::secret::Secret;

/// One authentication exchange with another node.
#[derive(Debug)]
pub struct SaslClient(State);

#[derive(Debug)]
enum State {
    Plain,
    Scram(ScramClient),
    Over,
}

impl SaslClient {
    /// Starts an exchange. Returns the state machine and the first message.
    pub fn new(
        mechanism: Mechanism,
        name: &str,
        password: &Secret,
        random: &[u8; RANDOM_BYTES],
    ) -> (SaslClient, Vec<u8>) {
        match mechanism {
            Mechanism::Plain => (SaslClient(State::Plain), plain::message(name, password)),
            Mechanism::Scram(mechanism) => {
                let (client, first) = ScramClient::new(mechanism, name, password, random);
                (SaslClient(State::Scram(client)), first)
            }
        }
    }

    /// Processes the server's response. Returns the next message, or `None` if authentication has succeeded.
    ///
    /// # Errors
    /// [`SaslError::ServerNotProven`] if the server doesn't know the password, [`SaslError::Malformed`], [`SaslError::Over`].
    pub fn step(&mut self, server_message: &[u8]) -> Result<Option<Vec<u8>>, SaslError> {
        match std::mem::replace(&mut self.0, State::Over) {
            State::Plain if server_message.is_empty() => Ok(None),
            State::Plain => {
                Err(SaslError::Malformed { mechanism: plain::NAME, reason: "expected an empty response" })
            }
            State::Scram(mut client) => {
                let next = client.step(server_message)?;
                if next.is_some() {
                    self.0 = State::Scram(client);
                }
                Ok(next)
            }
            State::Over => Err(SaslError::Over),
        }
    }
}
