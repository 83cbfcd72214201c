//! Repairs and reports a tree that is older than this node's partitions, after a revert that began no timeline.
use crate::data_dirs::ZNODES_DIR;
use base::World;
use broker::Broker;
use controller::Controller;
use controller::admin::AdminError;
use log::Notice;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The pause before a failed write is repeated.
const RETRY: Duration = Duration::from_millis(100);

/// What the repairs need.
#[derive(Clone)]
pub(crate) struct RevertedTree {
    world: World,
    /// The directory of the znode log.
    dir: PathBuf,
    controller: Controller,
}

impl RevertedTree {
    pub(crate) fn new(world: &World, data_dir: &Path, controller: &Controller) -> RevertedTree {
        RevertedTree { world: world.clone(), dir: data_dir.join(ZNODES_DIR), controller: controller.clone() }
    }

    /// Raises the leader epochs that are below those of records, until the future is dropped.
    pub(crate) async fn raise_leader_epochs(self, broker: Arc<Broker>) {
        loop {
            let (mut count, mut example) = (0, None);
            for ahead in broker.partitions().epochs_ahead().await {
                if let Some(previous) = retry(|| self.controller.raise_leader_epoch(&ahead)).await {
                    count += 1;
                    example.get_or_insert((ahead, previous));
                }
            }
            if let Some((ahead, previous)) = example {
                let (topic, partition, epoch) = (ahead.topic, ahead.partition, ahead.epoch);
                self.report(&format!(
                    "{topic}-{partition} has records of leader epoch {epoch}, but the znodes knew only epoch {previous}. The leader \
                     epochs of {count} partitions were raised"
                ));
            }
        }
    }

    /// Raises the producer ID counter if it is below the IDs in the partitions. Call it before the broker allocates IDs.
    pub(crate) async fn raise_producer_ids(&self, broker: &Broker) {
        let ids = broker.partitions().highest_producer_ids();
        if ids.is_empty() {
            return;
        }
        if let Some(id) = retry(|| self.controller.raise_producer_ids(&ids)).await {
            self.report(&format!("a partition has records of producer {id}, which the znodes did not know. The producer IDs were raised"));
        }
    }

    fn report(&self, evidence: &str) {
        let text = format!(
            "the znodes were reverted to a state that is older than the partitions, and later znode changes are lost: {evidence}"
        );
        tracing::error!("{text}");
        Notice::RecordsLost.report(&self.world, &self.dir, &text);
    }
}

async fn retry<T, F: Future<Output = Result<T, AdminError>>>(attempt: impl Fn() -> F) -> T {
    loop {
        match attempt().await {
            Ok(done) => return done,
            Err(error) => tracing::debug!(%error, "cannot advance the reverted metadata; retrying"),
        }
        tokio::time::sleep(RETRY).await;
    }
}
