//! This broker's part in elections by evidence (KIP-966): it reports its logs to partitions that wait for them, and as leader it runs fsync
//! after a replica has left the ISR, so that an election after a crash need not wait for that replica. A leader that was elected without
//! a report, as the only replica or uncleanly, records its own cut, and so does the leader of a cluster link's copy.
//!
//! Invariants: a log is measured after its replica has applied the state without a leader. The zxid of an fsync is written to disk only after
//! the recovery point that it rests on. Tested in `crates/broker/src/tests/evidence.rs`.
use super::Partitions;
use crate::LinkMode;
use crate::partition::Partition;
use crate::replication::InSyncReplicas;
use crate::znodes::ZNODES_TOPIC;
use base::Mutex;
use controller::ReplicaLog;
use controller::view::{ClusterView, PartitionView};
use log::Checkpoint;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;

/// The pause before reports that were not written are sent again.
const REPORT_RETRY: Duration = Duration::from_millis(20);
/// How long a request for offsets waits for this broker's cuts, in units of [`REPORT_RETRY`].
const CUT_WAITS_MAX: u32 = 100;
/// The least time between two rounds of fsync, each of which also rewrites two checkpoint files.
const FLUSH_INTERVAL: Duration = Duration::from_millis(250);

/// Work for a background task, at most one item for each partition.
pub(crate) struct Queue<T> {
    items: Mutex<BTreeMap<(Arc<str>, i32), T>>,
    added: Notify,
    /// Whether the task is working on items that it has taken.
    is_busy: AtomicBool,
}

impl<T> Default for Queue<T> {
    fn default() -> Queue<T> {
        Queue { items: Mutex::default(), added: Notify::new(), is_busy: AtomicBool::new(false) }
    }
}

impl<T> Queue<T> {
    pub(crate) fn put(&self, partition: &Partition, item: T) {
        self.items.lock().insert((partition.topic().clone(), partition.index()), item);
        self.added.notify_one();
    }

    fn is_idle(&self) -> bool {
        let items = self.items.lock();
        items.is_empty() && !self.is_busy.load(Ordering::Acquire)
    }

    pub(super) async fn take_all(&self) -> Vec<T> {
        loop {
            let items = {
                let mut items = self.items.lock();
                self.is_busy.store(!items.is_empty(), Ordering::Release);
                std::mem::take(&mut *items)
            };
            if !items.is_empty() {
                return items.into_values().collect();
            }
            self.added.notified().await;
        }
    }
}

/// A log to flush, with the zxid of the state that its leader has applied.
pub(super) type DueFlush = (Weak<Partition>, i64);

fn replica_log(partition: &Partition, state: &PartitionView) -> ReplicaLog {
    ReplicaLog {
        topic: partition.topic().clone(),
        topic_id: partition.topic_id(),
        partition: partition.index(),
        leader_epoch: state.leader_epoch,
        log: partition.extent(),
        is_damaged: partition.is_damaged(),
        is_corrupt: partition.is_corrupt(),
        flushed_zxid: partition.flushed_zxid(),
        is_cut: false,
    }
}

impl Partitions {
    /// Handles a state in which this replica leads, before it is applied, so that the log has no record of that epoch yet.
    pub(super) fn note_cut(&self, partition: &Partition, state: &PartitionView, view: &ClusterView) {
        let has_crashed = partition.set_crashed(false);
        let defers_fsync = || view.topic(partition.topic()).is_some_and(|topic| topic.defers_fsync());
        let is_recorded = state.evidence.cuts.has_epoch(state.leader_epoch);
        // The log of a new partition counts as damaged too.
        let may_lack_records = state.leader_epoch > 0
            && state.isr.len() == 1
            && (partition.is_damaged() || (has_crashed && defers_fsync()));
        let is_due = (state.recovering || may_lack_records) && view.election_records_cut(partition.topic());
        let delays_appends = || !view.has_one_broker() && LinkMode::of(view, partition.topic()).is_writable();
        let is_new =
            (is_recorded || is_due) && partition.begin_after_cut(state.leader_epoch, delays_appends());
        if is_new && !is_recorded {
            base::mark!("broker.leader_records_cut");
            self.due_cuts.put(partition, ReplicaLog { is_cut: true, ..replica_log(partition, state) });
        }
    }

    /// Records the end of a linked partition's log as a cut, in the background. The log must not grow until the view has it.
    pub fn request_cut(&self, partition: &Partition, leader_epoch: i32) {
        let view = self.view();
        let state = view.partition(partition.topic(), partition.index());
        if let Some(state) = state.filter(|it| it.leader_epoch == leader_epoch) {
            self.due_cuts.put(partition, ReplicaLog { is_cut: true, ..replica_log(partition, state) });
        }
    }

    /// Waits, for a limited time, until the cuts of this broker's leaders are in its view.
    pub async fn await_cuts(&self) {
        for _ in 0..CUT_WAITS_MAX {
            if self.due_cuts.is_idle() {
                break;
            }
            tokio::time::sleep(REPORT_RETRY).await;
        }
    }

    /// Does what a newly applied partition state requires of this replica.
    pub(super) fn note_state(&self, partition: &Arc<Partition>, state: &PartitionView, view: &ClusterView) {
        let node_id = self.peer_brokers.node_id();
        let Some(epoch) = view.brokers.get(&node_id).map(|own| own.epoch) else { return };
        let evidence = &state.evidence;
        if evidence.awaits_reports() {
            if evidence.report(node_id, epoch).is_none() {
                self.due_reports.put(partition, replica_log(partition, state));
            }
        } else if state.isr.contains(&node_id) && epoch < state.state_zxid {
            partition.set_crashed(false);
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

    /// Sends log reports and cuts until the future is dropped.
    pub(crate) async fn report_logs(self: Arc<Partitions>, keeper: Arc<dyn InSyncReplicas>) {
        tokio::join!(self.send_logs(&self.due_reports, &*keeper), self.send_logs(&self.due_cuts, &*keeper));
    }

    async fn send_logs(&self, queue: &Queue<ReplicaLog>, keeper: &dyn InSyncReplicas) {
        loop {
            let logs = queue.take_all().await;
            let cuts = Vec::from_iter(
                logs.iter()
                    .filter(|it| it.is_cut)
                    .map(|it| (it.topic.clone(), it.partition, it.leader_epoch)),
            );
            let unreported = keeper.report_logs(logs).await;
            // Coordinators read the cuts from the view.
            let is_shown = |view: &ClusterView| {
                cuts.iter().all(|(topic, index, epoch)| {
                    view.partition(topic, *index).is_none_or(|it| it.evidence.cuts.limit(epoch - 1).is_some())
                })
            };
            for _ in 0..CUT_WAITS_MAX {
                if !unreported.is_empty() || is_shown(&self.view()) {
                    break;
                }
                tokio::time::sleep(REPORT_RETRY).await;
            }
            if unreported.is_empty() {
                continue;
            }
            for log in unreported {
                // A newer report of the same partition may be waiting already.
                queue.items.lock().entry((log.topic.clone(), log.partition)).or_insert(log);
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
