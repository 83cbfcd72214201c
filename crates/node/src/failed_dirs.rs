//! Lets a node start without the directories of `log.dirs` that have failed.
//!
//! Invariants: only a node that already has its znode log does without a directory, so a first start or a migration never misses data.
//! The directory of the znode log and at least one log directory remain; if they have failed, the start fails as usual.
use crate::data_dirs::ZNODES_DIR;
use crate::settings::Settings;
use base::World;
use base::disk::is_out_of_space;
use log::{Checkpoint, LogDir, LogDirError, LogError};
use std::path::{Path, PathBuf};

/// The kind of problem for a directory that has failed.
const DIRECTORY_FAILED: &str = "log_directory_failed";
/// The file that shows whether a directory accepts writes. It is removed at once.
const PROBE_FILE: &str = ".zoolog_probe";

/// Removes the directories that have failed from the settings, reports them, and returns their absolute paths.
pub(crate) fn exclude(world: &World, settings: &mut Settings) -> Vec<PathBuf> {
    if settings.log_dirs.len() < 2 || !world.disk.exists(&settings.ensemble.dir.join(ZNODES_DIR)) {
        return Vec::new();
    }
    let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let others = settings.log_dirs.iter().filter(|path| absolute(path) != absolute(&settings.ensemble.dir));
    let failed: Vec<(PathBuf, LogError)> =
        others.filter_map(|path| Some((absolute(path), io_error(world, path)?))).collect();
    if failed.len() == settings.log_dirs.len() {
        return Vec::new();
    }
    settings.log_dirs.retain(|path| failed.iter().all(|(other, _)| *other != absolute(path)));
    for (path, error) in &failed {
        let path = path.to_string_lossy();
        let message = format!(
            "the log directory {path} has failed ({error}); its replicas are offline, and new ones use the other directories. Repair or \
             replace the disk, or remove the directory from log.dirs, and restart the node"
        );
        tracing::error!("{message}");
        world.problems.raise(DIRECTORY_FAILED, &path, message);
    }
    failed.into_iter().map(|(path, _)| path).collect()
}

/// The I/O error that makes a directory unusable. A full disk is usable, and the start reports a lock or a wrong identity later.
fn io_error(world: &World, path: &Path) -> Option<LogError> {
    match probe(world, path) {
        Err(LogDirError::Log(LogError::Io { action, path, source })) if !is_out_of_space(&source) => {
            Some(LogError::Io { action, path, source })
        }
        _ => None,
    }
}

/// Does the I/O with which a start begins.
fn probe(world: &World, path: &Path) -> Result<(), LogDirError> {
    let dir = LogDir::open(world.clone(), path)?;
    let file = path.join(PROBE_FILE);
    let written = world.disk.write_file_atomic(&file, b"\n").and_then(|()| world.disk.remove_file(&file));
    written.map_err(|source| LogError::Io { action: "writing", path: file, source })?;
    dir.meta()?;
    dir.logs()?;
    for checkpoint in
        [Checkpoint::RecoveryPoint, Checkpoint::HighWatermark, Checkpoint::LogStart, Checkpoint::Cleaner]
    {
        dir.read_checkpoint(checkpoint)?;
    }
    Ok(())
}
