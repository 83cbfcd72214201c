//! Frees disk space: retention without its usual delays while a disk is full, and the expiry of files that were set aside.
use super::Partitions;
use log::{Notice, SetAsideFile};
use std::sync::Arc;
use std::time::Duration;

/// How often retention runs while a disk is full.
const FULL_DISK_INTERVAL: Duration = Duration::from_secs(1);

impl Partitions {
    /// Runs until the future is dropped.
    pub(super) async fn free_space_while_full(self: Arc<Partitions>) {
        loop {
            tokio::time::sleep(FULL_DISK_INTERVAL).await;
            if !self.world.disk.reserves().iter().any(|reserve| reserve.is_full()) {
                continue;
            }
            let partitions = self.clone();
            let free = move || {
                partitions.empty_journals();
                partitions.enforce_retention();
                partitions.housekeeping();
            };
            if let Err(error) = self.world.workers.blocking(free).await {
                tracing::error!(%error, "retention on a full disk failed");
            }
        }
    }

    /// Applies `log.set.aside.retention.ms` and `log.set.aside.retention.bytes` to each log directory.
    pub(super) fn expire_set_aside_files(&self) {
        let (view, replicas) = (self.view(), self.replicas());
        let settings = &view.broker_config.log;
        let oldest_ms = match settings.set_aside_retention_ms {
            ..0 => i64::MIN,
            age => self.world.clock.expiry_ms().saturating_sub(age),
        };
        let bytes_max = u64::try_from(settings.set_aside_retention_bytes).unwrap_or(u64::MAX);
        for dir in self.dirs.all() {
            // Until a replica is back in the ISR, these files may hold records that no other replica can read.
            let here = replicas
                .iter()
                .filter(|replica| Arc::ptr_eq(&replica.dir, dir) && !replica.partition.is_damaged());
            let files = here.flat_map(|replica| {
                let log = replica.partition.log();
                let files = log.set_aside_files().unwrap_or_default();
                // The files stay until the operator has acknowledged the loss.
                let is_reported = || self.world.disk.exists(&Notice::RecordsSetAside.path(log.dir()));
                if files.is_empty() || is_reported() { Vec::new() } else { files }
            });
            for SetAsideFile { path, .. } in expired(files.collect(), oldest_ms, bytes_max) {
                match self.world.disk.remove_file(&path) {
                    Ok(()) => tracing::info!(file = %path.display(), "deleted an expired .set-aside file"),
                    Err(error) => {
                        tracing::warn!(file = %path.display(), %error, "cannot delete an expired .set-aside file")
                    }
                }
            }
        }
    }
}

/// The files to delete, oldest first. Those of the newest truncation expire only by age.
fn expired(mut files: Vec<SetAsideFile>, oldest_ms: i64, bytes_max: u64) -> Vec<SetAsideFile> {
    files.sort_unstable();
    let newest_ms = files.last().map_or(0, |file| file.time_ms);
    let mut bytes: u64 = files.iter().map(|file| file.bytes).sum();
    files.retain(|file| {
        let is_expired = file.time_ms < oldest_ms || (bytes > bytes_max && file.time_ms < newest_ms);
        bytes -= file.bytes;
        is_expired
    });
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn set_aside_files_expire_oldest_first_and_the_newest_only_by_age() {
        let times = |oldest_ms, bytes_max| -> Vec<i64> {
            let files = [3, 1, 3, 2].map(|time_ms| SetAsideFile { time_ms, path: "file".into(), bytes: 10 });
            expired(files.into(), oldest_ms, bytes_max).iter().map(|file| file.time_ms).collect()
        };
        assert!(times(1, 40).is_empty());
        assert_eq!(times(1, 30), [1]);
        assert_eq!(times(1, 0), [1, 2]);
        assert_eq!(times(4, 40), [1, 2, 3, 3]);
    }
}
