//! Repairs and reports a tree that is older than this node's partitions, after a revert that began no timeline.
//!
//! Invariant: only evidence that this cluster wrote is reported. A client can bring a producer ID from another cluster, and a cluster link
//! copies the leader epochs of its source, so those are repaired without a report.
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
                let previous = retry(|| self.controller.raise_leader_epoch(&ahead)).await;
                let is_linked =
                    self.controller.view().link.as_ref().is_some_and(|link| link.links(&ahead.topic));
                if let Some(previous) = previous.filter(|_| !is_linked) {
                    base::mark!("node.leader_epoch_raised");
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
            base::mark!("node.producer_ids_raised");
            tracing::info!(
                id,
                "raised the producer IDs above an ID in a partition that the counter had not reached"
            );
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
