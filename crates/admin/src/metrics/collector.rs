//! Collects metrics that need a file system or a lock that is held during disk I/O.
//!
//! Invariant: if the disk hangs, a scrape continues without these metrics, and a collector blocks one thread at most.
use base::Workers;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// Half of Prometheus' default scrape timeout.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Collects one part of the metrics.
#[derive(Clone, Default)]
pub(crate) struct Collector(Arc<Mutex<()>>);

impl Collector {
    /// Runs `collect` on a blocking thread; none if it takes too long.
    pub(crate) async fn run<T: Send + Unpin + 'static>(
        self,
        workers: Workers,
        collect: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let collected = async {
            let guard = self.0.lock_owned().await;
            let work = move || {
                let _guard = guard;
                collect()
            };
            workers.blocking(work).await
        };
        tokio::time::timeout(TIMEOUT, collected).await.ok()?.ok()
    }
}
