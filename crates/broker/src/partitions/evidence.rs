//! This broker's part in elections by evidence (KIP-966): it reports its logs to partitions that wait for them, and as leader it runs fsync
//! after a replica has left the ISR, so that an election after a crash need not wait for that replica.
//!
//! Invariants: a log is measured after its replica has applied the state without a leader. The zxid of an fsync is written to disk only after
//! the recovery point that it rests on. Tested in `crates/broker/src/tests/evidence.rs`.
use super::Partitions;
use crate::partition::Partition;
use crate::replication::InSyncReplicas;
use crate::znodes::ZNODES_TOPIC;
use base::Mutex;
use controller::ReplicaLog;
use controller::view::{ClusterView, PartitionView};
use log::Checkpoint;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;

/// The pause before reports that were not written are sent again.
const REPORT_RETRY: Duration = Duration::from_millis(20);
/// The least time between two rounds of fsync, each of which also rewrites two checkpoint files.
const FLUSH_INTERVAL: Duration = Duration::from_millis(250);

/// Work for a background task, at most one item for each partition.
pub(crate) struct Queue<T> {
    items: Mutex<BTreeMap<(Arc<str>, i32), T>>,
    added: Notify,
}

impl<T> Default for Queue<T> {
    fn default() -> Queue<T> {
        Queue { items: Mutex::default(), added: Notify::new() }
    }
}

impl<T> Queue<T> {
    pub(crate) fn put(&self, partition: &Partition, item: T) {
        self.items.lock().insert((partition.topic().clone(), partition.index()), item);
        self.added.notify_one();
    }

    pub(super) async fn take_all(&self) -> Vec<T> {
        loop {
            let items = std::mem::take(&mut *self.items.lock());
            if !items.is_empty() {
                return items.into_values().collect();
            }
            self.added.notified().await;
        }
    }
}

/// A log to flush, with the zxid of the state that its leader has applied.
pub(super) type DueFlush = (Weak<Partition>, i64);

impl Partitions {
    /// Does what a newly applied partition state requires of this replica.
    pub(super) fn note_state(&self, partition: &Arc<Partition>, state: &PartitionView, view: &ClusterView) {
        let node_id = self.peer_brokers.node_id();
        let Some(epoch) = view.brokers.get(&node_id).map(|own| own.epoch) else { return };
        let evidence = &state.evidence;
        if evidence.awaits_reports() {
            if evidence.report(node_id, epoch).is_none() {
                let log = ReplicaLog {
                    topic: partition.topic().clone(),
                    topic_id: partition.topic_id(),
                    partition: partition.index(),
                    leader_epoch: state.leader_epoch,
                    log: partition.extent(),
                    deletion: partition.start_as_deletion(),
                    is_damaged: partition.is_damaged(),
                    is_corrupt: partition.is_corrupt(),
                    flushed_zxid: partition.flushed_zxid(),
                };
                self.due_reports.put(partition, log);
            }
        } else if state.isr.contains(&node_id) && epoch < state.state_zxid {
            partition.mark_undamaged();
            partition.clear_served_without_lease();
            // An election waits for members of the ELR in any case.
            let has_former_member = evidence.former_isr.keys().any(|id| !evidence.elr.contains(id));
            // An fsync under an earlier registration may belong to a history that a restore of the znodes has undone.
            let is_flushed = |zxid: i64| epoch < zxid && evidence.is_covered_by_fsync(zxid, state.state_zxid);
            if state.leader == node_id && has_former_member && !is_flushed(partition.flushed_zxid()) {
                self.due_flushes.put(partition, (Arc::downgrade(partition), state.state_zxid));
            }
        }
    }

    /// Sends log reports until the future is dropped.
    pub(crate) async fn report_logs(self: Arc<Partitions>, keeper: Arc<dyn InSyncReplicas>) {
        loop {
            let unreported = keeper.report_logs(self.due_reports.take_all().await).await;
            if unreported.is_empty() {
                continue;
            }
            for log in unreported {
                // A newer report of the same partition may be waiting already.
                self.due_reports.items.lock().entry((log.topic.clone(), log.partition)).or_insert(log);
            }
            tokio::time::sleep(REPORT_RETRY).await;
        }
    }

    /// Flushes the logs that replicas have left, until the future is dropped.
    pub(super) async fn flush_after_isr_changes(self: Arc<Partitions>) {
        loop {
            let (due, partitions) = (self.due_flushes.take_all().await, self.clone());
            if let Err(error) = self.world.workers.blocking(move || partitions.flush_logs(due)).await {
                tracing::error!(%error, "logs could not be flushed after an ISR change");
            }
            tokio::time::sleep(FLUSH_INTERVAL).await;
        }
    }

    fn flush_logs(&self, due: Vec<DueFlush>) {
        let mut flushed = Vec::new();
        for (partition, zxid) in due {
            let Some(partition) = partition.upgrade() else { continue };
            match partition.log().flush() {
                Ok(_) => flushed.push((partition, zxid)),
                Err(error) => partition.note_failure(&error),
            }
        }
        self.checkpoint_recovery_points();
        for (partition, zxid) in flushed.into_iter().filter(|(partition, _)| !partition.is_damaged()) {
            partition.set_flushed_zxid(zxid);
        }
        self.checkpoint_flushed_states();
    }

    pub(super) fn checkpoint_flushed_states(&self) {
        self.checkpoint(Checkpoint::FlushedState, |replica| {
            Some(replica.partition.flushed_zxid()).filter(|zxid| *zxid >= 0)
        });
    }

    /// Whether a clean shutdown may count as proof that the replicas here are complete. It may not while a partition still has this broker in
    /// its ISR or ELR for records that the broker may have lost: the next process would not know of the loss. That includes a replica without
    /// an open log, because the next process opens any directory that it finds, such as the empty one that a failed creation leaves.
    pub(crate) fn can_prove_completeness(&self) -> bool {
        // A shutdown can prevent the publication of the last view that was applied to the partitions.
        let (view, node_id) = (self.peer_brokers.view(), self.peer_brokers.node_id());
        let Some(epoch) = view.brokers.get(&node_id).map(|own| own.epoch) else { return false };
        let is_intact = |name: &str, index: i32| self.get(name, index).is_some_and(|it| !it.is_damaged());
        let is_uncertain = |name: &str, index: i32, state: &PartitionView| {
            let is_member = state.isr.contains(&node_id);
            let is_outdated = is_member && state.state_zxid < epoch && !state.evidence.awaits_reports();
            is_outdated || ((is_member || state.evidence.elr.contains(&node_id)) && !is_intact(name, index))
        };
        let has_uncertain = view.topics.values().filter(|topic| &*topic.name != ZNODES_TOPIC).any(|topic| {
            (0..).zip(&topic.partitions).any(|(index, state)| is_uncertain(&topic.name, index, state))
        });
        // The ISR and the ELR of a partition are unknown while a manually edited assignment omits it.
        let has_omitted =
            self.topics.read().iter().any(|(name, topic)| {
                topic.partitions.keys().any(|index| view.partition(name, *index).is_none())
            });
        !has_uncertain && !has_omitted
    }
}
