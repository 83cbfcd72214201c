//! The steps of a start that validate authentication settings, for callers that start no node.
use crate::node::StartError;
use crate::settings::Settings;
use base::{Disk, SystemRandom};

/// Returns the errors with which SASL listeners and inter-node accounts would stop a start. Warnings are logged as at a start.
pub fn check_authentication(disk: &dyn Disk, settings: &Settings) -> Vec<StartError> {
    let (config, file) = (&settings.broker, settings.jaas.as_ref());
    let listeners =
        kafka::Logins::new(&kafka::LoginSources { config, file, disk, kerberos: settings.kerberos }).err();
    let account = settings.inter_node(&SystemRandom).err();
    listeners.into_iter().chain(account).map(StartError::from).collect()
}
