//! Writes `partition.metadata` for new partitions in the background. A log that receives a batch earlier
//! writes the file itself.
//!
//! Invariant: each file needs fsyncs, so a node writes only a few per second, however many partitions are
//! created.
//! Tested in `crates/broker/src/tests/partitions.rs`.
use crate::partition::Partition;
use base::Workers;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Semaphore;

/// The pause after each topic ID file.
const PAUSE: Duration = Duration::from_secs(1);
/// The maximum number of groups that are writing a file or pausing after one.
const CONCURRENT_GROUPS_MAX: usize = 8;

/// Limits the number of concurrent groups.
pub(super) struct Marks(Arc<Semaphore>);

impl Marks {
    pub(super) fn new() -> Marks {
        Marks(Arc::new(Semaphore::new(CONCURRENT_GROUPS_MAX)))
    }

    /// Writes the topic ID files of a group of partitions sequentially, without blocking the runtime.
    pub(super) fn write_in_background(&self, workers: Workers, batch: impl Iterator<Item = Arc<Partition>>) {
        // Weak references, so that a deleted partition is not kept alive for its file.
        let batch = batch.map(|partition| Arc::downgrade(&partition)).collect();
        // Without a runtime there is no background work.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            drop(runtime.spawn(base::boxed(mark_all(workers, self.0.clone(), batch))));
        }
    }
}

async fn mark_all(workers: Workers, turns: Arc<Semaphore>, batch: Vec<Weak<Partition>>) {
    for partition in batch {
        let _turn = turns.acquire().await;
        let Some(partition) = partition.upgrade().filter(|partition| !partition.log().is_marked()) else {
            continue;
        };
        let mark = move || {
            // A disk failure takes the log offline.
            if let Err(error) = partition.log().write_partition_metadata() {
                tracing::debug!(%partition, %error, "cannot write the topic ID to a partition directory");
            }
        };
        drop(workers.blocking(mark).await);
        tokio::time::sleep(PAUSE).await;
    }
}
