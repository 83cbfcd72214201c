//! Writes `partition.metadata` for new partitions in the background. A log that receives a batch earlier
//! writes the file itself.
//!
//! Invariant: each file needs fsyncs, so a node writes only a few per second, however many partitions are
//! created.
use crate::partition::Partition;
use base::Workers;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Semaphore;

/// Behind each mark.
const PAUSE: Duration = Duration::from_secs(1);
/// How many lots have a mark under way, or pause behind one.
const CONCURRENT_GROUPS_MAX: usize = 8;

/// The turns of all lots.
pub(super) struct Marks(Arc<Semaphore>);

impl Marks {
    pub(super) fn new() -> Marks {
        Marks(Arc::new(Semaphore::new(CONCURRENT_GROUPS_MAX)))
    }

    /// Marks a lot of partitions one after another, without blocking the runtime.
    pub(super) fn make_later(&self, workers: Workers, lot: impl Iterator<Item = Arc<Partition>>) {
        // A partition that is deleted meanwhile isn't kept for its mark.
        let lot = lot.map(|partition| Arc::downgrade(&partition)).collect();
        // Without a runtime nothing goes on in the background.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            drop(runtime.spawn(mark_all(workers, self.0.clone(), lot)));
        }
    }
}

async fn mark_all(workers: Workers, turns: Arc<Semaphore>, lot: Vec<Weak<Partition>>) {
    for partition in lot {
        let _turn = turns.acquire().await;
        let Some(partition) = partition.upgrade().filter(|partition| !partition.log().is_marked()) else {
            continue;
        };
        let mark = move || {
            // A disk that fails takes the log offline.
            if let Err(error) = partition.log().mark_folder() {
                tracing::debug!(%partition, %error, "cannot write the topic ID to a partition directory");
            }
        };
        drop(workers.blocking(mark).await);
        tokio::time::sleep(PAUSE).await;
    }
}
