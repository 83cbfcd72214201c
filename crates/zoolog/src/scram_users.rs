//! Stores the SCRAM credentials of the users that a container's variables or start script define.
use base::Random;
use config::Account;
use node::{Node, StartError};
use security::sasl::scram::{ITERATIONS_MIN, ScramCredential};
use security::sasl::{RANDOM_BYTES, ScramMechanism};
use std::io;

const TIMEOUT_MS: u64 = 30_000;

/// Creates the users or replaces their passwords, so that a changed variable takes effect.
pub(crate) async fn store(
    node: &Node,
    users: &[(ScramMechanism, Account)],
    random: &dyn Random,
) -> Result<(), StartError> {
    let Some(controller) = node.controller() else { return Ok(()) };
    for (mechanism, Account { name, password }) in users {
        let mut seed = [0; RANDOM_BYTES];
        random.fill(&mut seed);
        let salt = ScramCredential::mock_salt(*mechanism, name, &seed);
        let credential = ScramCredential::from_password(*mechanism, password.expose(), &salt, ITERATIONS_MIN);
        let change = [(*mechanism, Some(credential))];
        controller.alter_credentials(name, &change, None, TIMEOUT_MS).await.map_err(|error| {
            StartError::Io(io::Error::other(format!("cannot store the SCRAM credentials of {name}: {error}")))
        })?;
    }
    Ok(())
}
