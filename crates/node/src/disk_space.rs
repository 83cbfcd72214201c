//! Gives each data directory a reserve of free space, measures it periodically, and logs when writes stop and resume.
//!
//! Invariant: only the znode log and the vote may use the second half of a ballast file.
use crate::settings::Settings;
use base::reserve::{BallastShare, Priority, Reserve, ReserveSizes, ReservedDisk};
use base::{Workers, World};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// How often free space is measured. Stopped writes resume only after a measurement.
const INTERVAL: Duration = Duration::from_secs(1);

/// One reserve for each data directory.
pub(crate) fn reserves(world: &World, settings: &Settings) -> Vec<Arc<Reserve>> {
    let mut dirs = settings.log_dirs.clone();
    if !dirs.contains(&settings.ensemble.dir) {
        dirs.push(settings.ensemble.dir.clone());
    }
    let log = &settings.broker.log;
    let sizes = ReserveSizes {
        reserve_bytes: log.dir_reserved_bytes.try_into().ok(),
        ballast_bytes: log.dir_ballast_bytes.try_into().ok(),
    };
    Reserve::for_directories(&world.disk, &dirs, sizes)
}

/// Spells the directory of the znode log like the entry of `log.dirs` that it is, if any, so that both share one reserve.
pub(crate) fn unify_paths(settings: &mut Settings) {
    let Ok(znodes) = std::path::absolute(&settings.ensemble.dir) else { return };
    let mut dirs = settings.log_dirs.iter();
    if let Some(dir) = dirs.find(|dir| std::path::absolute(dir).is_ok_and(|dir| dir == znodes)) {
        settings.ensemble.dir.clone_from(dir);
    }
}

/// Makes all writes through `world` respect the reserves.
pub(crate) fn install(world: &mut World, reserves: Vec<Arc<Reserve>>) {
    world.disk = Arc::new(ReservedDisk::new(world.disk.clone(), reserves, ballast_share));
}

fn ballast_share(path: &Path) -> BallastShare {
    let is_of_znodes = path.parent().is_some_and(|dir| dir.ends_with(crate::data_dirs::ZNODES_DIR));
    let is_unfinished_snapshot = path.extension().is_some_and(|extension| extension == "part");
    if is_of_znodes && !is_unfinished_snapshot { BallastShare::All } else { BallastShare::Half }
}

/// Creates the ballast files, and keeps measuring until the result is dropped. The directories must be locked.
pub(crate) fn monitor(world: &World) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for reserve in world.disk.reserves() {
        if let Err(error) = reserve.refresh() {
            tracing::warn!(directory = %reserve.dir().display(), %error, "cannot allocate the ballast file; retrying in the background");
        }
        tasks.spawn(base::boxed(monitor_directory(world.workers, reserve.clone())));
    }
    tasks
}

async fn monitor_directory(workers: Workers, reserve: Arc<Reserve>) {
    let (mut was_full, mut was_exhausted) = (false, false);
    loop {
        tokio::time::sleep(INTERVAL).await;
        let measured = reserve.clone();
        let refresh = move || {
            if let Err(error) = measured.refresh() {
                tracing::debug!(%error, "cannot restore the ballast file");
            }
            measured.status()
        };
        let Ok(Some(status)) = workers.blocking(refresh).await else { continue };
        let (directory, free_bytes) = (reserve.dir().display(), status.space.usable);
        let (is_full, is_exhausted) = (status.is_stopped(Priority::Low), status.is_stopped(Priority::High));
        if is_full && !was_full {
            tracing::error!(
                %directory, free_bytes, resumes_at_bytes = status.resumes_at(Priority::Low),
                "the disk is full: produce requests are rejected; delete topics or records, lower retention, or enlarge the disk"
            );
        } else if was_full && !is_full {
            tracing::info!(%directory, free_bytes, "the disk has free space again: writes resume");
        }
        if is_exhausted && !was_exhausted {
            tracing::error!(
                %directory, free_bytes, ballast_bytes = status.ballast_bytes,
                "the disk's reserve is used up: offset commits are rejected too, and only znodes are written; free space now"
            );
        }
        (was_full, was_exhausted) = (is_full, is_exhausted);
    }
}
