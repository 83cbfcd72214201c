//! The server side of SASL on a Kafka listener.

use super::scram::{ScramAccount, ScramServer, ScramUser};
use super::{Login, Mechanism, RANDOM_BYTES, SaslError, ScramMechanism, Step, plain};
use crate::secret::Passwords;

/// The current credentials that clients are authenticated against.
#[derive(Clone, Copy)]
pub struct Accounts<'a> {
    /// For PLAIN: `user_NAME="password"` of the listener's JAAS configuration.
    pub passwords: &'a Passwords,
    /// For SCRAM: finds a user's credential, or that of a delegation token that has not expired.
    pub scram: &'a dyn Fn(ScramMechanism, &ScramUser) -> Option<ScramAccount>,
    /// For SCRAM: the secret from which the fake salts of unknown users are derived. It must be the same on all nodes and after a
    /// restart.
    pub salt_secret: &'a [u8],
}

/// One authentication exchange with a client.
#[derive(Debug)]
pub struct SaslServer(State);

#[derive(Debug)]
enum State {
    Plain,
    Scram(Box<ScramServer>),
    Over,
}

impl SaslServer {
    /// Starts an exchange.
    pub fn new(mechanism: Mechanism, random: &[u8; RANDOM_BYTES]) -> SaslServer {
        SaslServer(match mechanism {
            Mechanism::Plain => State::Plain,
            Mechanism::Scram(mechanism) => State::Scram(Box::new(ScramServer::new(mechanism, random))),
        })
    }

    /// Takes the client's next message.
    ///
    /// # Errors
    /// Any of [`SaslError`] but [`SaslError::ServerNotProven`]. The exchange is over then, and the connection should be, too.
    pub fn step(&mut self, message: &[u8], accounts: &Accounts<'_>) -> Result<Step, SaslError> {
        // The state becomes `Over` unless this step explicitly continues the exchange.
        match std::mem::replace(&mut self.0, State::Over) {
            State::Plain => {
                let proof = plain::check(message, accounts.passwords)?;
                Ok(Step::Done(Login { response: Vec::new(), proof, expires_ms: None }))
            }
            State::Scram(mut server) => {
                let step = server.step(message, accounts)?;
                if let Step::Continue(_) = step {
                    self.0 = State::Scram(server);
                }
                Ok(step)
            }
            State::Over => Err(SaslError::Over),
        }
    }
}
