//! Sends the ISR changes of this node's leaders to the ISR store.
//!
//! Concurrent proposals are batched. Each partition receives its own outcome, and a change with an unknown outcome is retried.
//! Invariant: one request is in flight at a time, so that a partition's attempts are never reordered.
//! Tested in `crates/broker/src/tests/replication.rs`.
use crate::partitions::Partitions;
use base::Backoff;
use controller::layout::OfflineReplicas;
use controller::{IsrChange, IsrError, ReplicaLog};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// The outcomes, in the order of the changes: the new partition epoch or an error.
pub type AlteredIsr<'a> = Pin<Box<dyn Future<Output = Vec<Result<i32, IsrError>>> + Send + 'a>>;

/// The log reports that must be sent again.
pub type UnreportedLogs<'a> = Pin<Box<dyn Future<Output = Vec<ReplicaLog>> + Send + 'a>>;

/// The store for ISRs, which is the controller's znodes.
pub trait InSyncReplicas: Send + Sync + 'static {
    /// Changes the ISR of partitions that this broker leads, or removes it from an ISR, by compare-and-set on the partition
    /// epoch. The unchanged ISR from a broker outside it raises the leader epoch.
    fn alter(&self, changes: Vec<IsrChange>) -> AlteredIsr<'_>;

    /// Records all offline replicas of this broker, replacing the previous report.
    fn report_offline(&self, replicas: OfflineReplicas);

    /// Reports all replicas of this broker that have no space for new records.
    fn report_full(&self, replicas: OfflineReplicas);

    /// Reports logs to partitions that wait for them to elect a leader.
    fn report_logs(&self, logs: Vec<ReplicaLog>) -> UnreportedLogs<'_>;
}

/// The maximum number of changes per request.
const CHANGES_MAX: usize = 1_000;
/// The initial and maximum backoff before changes with an unknown outcome are retried.
const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(1);
/// The minimum interval between checks for lagging replicas.
const LAG_CHECK_MS_MIN: u64 = 10;

/// Sends proposals until the future is dropped.
pub(crate) async fn send_proposals(partitions: Arc<Partitions>, keeper: Arc<dyn InSyncReplicas>) {
    let peer_brokers = partitions.peer_brokers().clone();
    let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX);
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
                // A change for a partition that could not be opened is retried at the next lag check.
                if let Some(partition) = partition {
                    partition.note_outcome(&change, outcome);
                    // Nothing is committed until the ELR is empty, and a conflict with a registration produces no new state that
                    // would trigger a retry.
                    uncertain |= outcome == Err(IsrError::Conflict) && partition.propose_empty_elr();
                }
            }
            proposals = later;
        }
        if uncertain {
            backoff.wait().await;
        } else {
            backoff.reset();
        }
    }
}

/// Checks for lagging replicas twice per `replica.lag.time.max.ms`, until the future is dropped.
pub(crate) async fn watch_lag(partitions: Arc<Partitions>) {
    loop {
        let interval = (partitions.peer_brokers().lag_max_ms() / 2).max(LAG_CHECK_MS_MIN);
        tokio::time::sleep(Duration::from_millis(interval)).await;
        partitions.each_partition(|partition| partition.check_lag());
        partitions.leave_unopened();
    }
}
