//! The steps of a start that validate authentication settings and data directories, for callers that start no node.
use crate::data_dirs::{DirectoryError, ZNODES_DIR};
use crate::settings::Settings;
use crate::start_error::StartError;
use base::{Disk, SystemRandom};
use std::path::{Path, PathBuf};

/// Returns the errors with which SASL listeners, inter-node accounts and the bucket's credentials would stop a start. Warnings are logged as at a start.
pub fn check_authentication(disk: &dyn Disk, settings: &Settings) -> Vec<StartError> {
    let (config, file) = (&settings.broker, settings.jaas.as_ref());
    let listeners =
        kafka::Logins::new(&kafka::LoginSources { config, file, disk, kerberos: settings.kerberos }).err();
    let account = settings.inter_node(&SystemRandom).err();
    listeners.into_iter().chain(account).map(StartError::from).chain(settings.store().err()).collect()
}

/// Validates the content of the data directories, without locking or changing them.
pub fn check_directories(disk: &dyn Disk, settings: &Settings) -> Result<(), StartError> {
    let (directories, znodes) = (crate::directories_of(settings), &settings.ensemble.dir);
    if directories.is_takeover_due(disk)? {
        return Ok(());
    }
    directories.require_one_history(disk)?;
    for path in settings.log_dirs.iter().filter(|_| !disk.exists(&znodes.join(ZNODES_DIR))) {
        let foreign = takeover::foreign_dirs(disk, path);
        for entry in disk.read_dir(path).unwrap_or_default().iter().filter(|it| !foreign.contains(&it.path)) {
            if let Ok(Some((partition, _))) = log::partition_of(disk, &entry.path)
                && partition.topic != ensemble::ZNODES_TOPIC
                && disk.read_dir(&entry.path).is_ok_and(|files| !files.is_empty())
            {
                let (path, example, znodes) = (path.clone(), partition.to_string(), znodes.clone());
                return Err(DirectoryError::ForeignPartitions { path, example, znodes }.into());
            }
        }
    }
    let all: Vec<&Path> = settings.log_dirs.iter().chain([znodes]).map(PathBuf::as_path).collect();
    Ok(log::Identity::check(disk, &all).map_err(DirectoryError::from)?)
}
