//! Watches the log directories: reports replicas on full disks to the controller, and failed directories to the operator.
//!
//! While all directories are healthy, no partition is visited.
use super::Partitions;
use super::log_dirs::LogDirectory;
use crate::replication::InSyncReplicas;
use controller::layout::OfflineReplicas;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The kind of problem for a directory that has failed while the broker was running.
const DIRECTORY_FAILED: &str = "log_directory_failed";

impl LogDirectory {
    fn is_full(&self) -> bool {
        self.dir.reserve().is_some_and(|reserve| reserve.is_full())
    }

    /// What speaks against placing a new replica here, the worst first: I/O errors, and a full disk.
    pub(super) fn placement_penalty(&self) -> (bool, bool) {
        (self.has_failed() || self.has_offline_log.load(Ordering::Relaxed), self.is_full())
    }
}

impl Partitions {
    /// Runs until the future is dropped.
    pub(crate) async fn watch_directories(self: Arc<Partitions>, keeper: Arc<dyn InSyncReplicas>) {
        let mut reported = OfflineReplicas::new();
        loop {
            let has_failure = self.peer_brokers.has_storage_failure.swap(false, Ordering::AcqRel);
            let has_drawbacks = self.dirs.all().iter().any(|dir| dir.placement_penalty() != (false, false));
            let mut full = OfflineReplicas::new();
            if has_failure || has_drawbacks || !reported.is_empty() {
                full = self.full_replicas();
            }
            if full != reported {
                keeper.report_full(full.clone());
                reported = full;
            }
            for dir in self.dirs.all() {
                self.check_directory(dir, has_failure || has_drawbacks);
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    fn full_replicas(&self) -> OfflineReplicas {
        let (now_ms, replicas) = (self.peer_brokers.now_ms(), self.replicas());
        let mut full = OfflineReplicas::new();
        for partition in replicas.iter().map(|it| &it.partition).filter(|it| it.is_full(now_ms)) {
            full.entry(partition.topic().to_string()).or_default().insert(partition.index());
        }
        full
    }

    fn check_directory(&self, dir: &Arc<LogDirectory>, visits_logs: bool) {
        let mut cause = None;
        if visits_logs {
            let replicas = self.replicas();
            let mut here = replicas.iter().filter(|replica| Arc::ptr_eq(&replica.dir, dir));
            cause = here.find_map(|replica| replica.partition.log().offline_reason().map(str::to_owned));
            dir.has_offline_log.store(cause.is_some(), Ordering::Relaxed);
        }
        if dir.refuses.load(Ordering::Relaxed) && !dir.is_full() {
            cause.get_or_insert_with(|| "files cannot be written".to_owned());
        }
        let path = dir.path();
        let path = path.to_string_lossy();
        let Some(cause) = cause else {
            self.world.problems.clear(DIRECTORY_FAILED, &path);
            return;
        };
        let message = format!(
            "the log directory {path} has failed ({cause}); its replicas go offline, and new ones use the other directories. Repair or \
             replace the disk, and restart the node"
        );
        if self.world.problems.raise(DIRECTORY_FAILED, &path, message.clone()) {
            tracing::error!("{message}");
        }
    }
}
