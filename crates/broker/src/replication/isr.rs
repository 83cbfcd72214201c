//! Changes of in-sync replicas on their way from the leaders of this node to whoever keeps them.
//!
//! Proposals that come together travel together. Each partition hears the outcome of its own; what nobody knows the outcome of is
//! tried again. Invariant: one request at a time, so that a partition's attempts never overtake each other.
use crate::partitions::Partitions;
use controller::layout::OfflineReplicas;
use controller::{IsrChange, IsrError, ReplicaLog};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// The outcomes, in the order of the changes: the new partition epoch, or why not.
pub type AlteredIsr<'a> = Pin<Box<dyn Future<Output = Vec<Result<i32, IsrError>>> + Send + 'a>>;

/// The log reports that must be sent again.
pub type UnreportedLogs<'a> = Pin<Box<dyn Future<Output = Vec<ReplicaLog>> + Send + 'a>>;

/// Who keeps the in-sync replicas: the controller's znodes.
pub trait InSyncReplicas: Send + Sync + 'static {
    /// Changes the in-sync replicas of partitions that this broker leads, or takes it out of them, by compare-and-set on the partition epoch.
    fn alter(&self, changes: Vec<IsrChange>) -> AlteredIsr<'_>;

    /// Takes note of all replicas that this broker can't serve, in place of those that it named before.
    fn report_offline(&self, replicas: OfflineReplicas);

    /// Reports all replicas of this broker that have no space for new records.
    fn report_full(&self, replicas: OfflineReplicas);

    /// Reports logs to partitions that wait for them to elect a leader.
    fn report_logs(&self, logs: Vec<ReplicaLog>) -> UnreportedLogs<'_>;
}

/// The most changes of one request.
const CHANGES_MAX: usize = 1_000;
/// How long to wait before changes of unknown outcome are tried again, at first and at most.
const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(1);
/// The least time between two looks for replicas that lag.
const LAG_CHECK_MS_MIN: u64 = 10;

/// Carries proposals until the future is dropped.
pub(crate) async fn carry_proposals(partitions: Arc<Partitions>, keeper: Arc<dyn InSyncReplicas>) {
    let peer_brokers = partitions.peer_brokers().clone();
    let mut pause = RETRY_MIN;
    let mut offline = OfflineReplicas::new();
    loop {
        let names = peer_brokers.proposing().await;
        if !offline.is_empty() || !names.iter().all(|(topic, index)| partitions.serves(topic, *index)) {
            let now = partitions.offline();
            if now != offline {
                keeper.report_offline(now.clone());
                offline = now;
            }
        }
        let mut proposals: Vec<_> = names
            .into_iter()
            .filter_map(|(topic, index)| {
                match partitions.get(&topic, index).filter(|it| it.until_unblocked()) {
                    Some(partition) => partition.proposal().map(|change| (Some(partition), change)),
                    None => partitions.resignation(&topic, index).map(|change| (None, change)),
                }
            })
            .collect();
        let mut uncertain = false;
        while !proposals.is_empty() {
            let later = proposals.split_off(proposals.len().min(CHANGES_MAX));
            let changes = proposals.iter().map(|(_, change)| change.clone()).collect();
            let mut outcomes = keeper.alter(changes).await.into_iter();
            for (partition, change) in proposals {
                let outcome = outcomes.next().unwrap_or(Err(IsrError::Unavailable));
                uncertain |= outcome == Err(IsrError::Unavailable);
                // What could not be opened is asked about again with the next look for replicas that lag.
                if let Some(partition) = partition {
                    partition.note_outcome(&change, outcome);
                    // Nothing is committed until the ELR is empty, and a conflict with a registration brings no new state that would ask again.
                    uncertain |= outcome == Err(IsrError::Conflict) && partition.propose_empty_elr();
                }
            }
            proposals = later;
        }
        if uncertain {
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(RETRY_MAX);
        } else {
            pause = RETRY_MIN;
        }
    }
}

/// Looks for replicas that lag, twice per `replica.lag.time.max.ms`, until the future is dropped.
pub(crate) async fn watch_lag(partitions: Arc<Partitions>) {
    loop {
        let interval = (partitions.peer_brokers().lag_max_ms() / 2).max(LAG_CHECK_MS_MIN);
        tokio::time::sleep(Duration::from_millis(interval)).await;
        partitions.each_partition(|partition| partition.check_lag());
        partitions.leave_unopened();
    }
}
