//! Takes a replica offline while a disk call on one of its files hangs, so that the broker's other partitions continue.
//!
//! The node's watchdog finds the calls. The replica ends, which makes every later operation on it fail at once, and is reported like any
//! other offline replica. When the call has returned, a new replica continues with the same log.
//!
//! Invariants: taking a replica offline needs none of its locks. Its directory is not used by another log until it is back or deleted.
//! Tested in `crates/kafka/tests/it/stalling_disk.rs`.
use super::{Change, Hosted, MissingLogReason, Partitions, Replica, Replicas};
use crate::partition::Partition;
use base::Mutex;
use log::TopicPartition;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use tokio::sync::watch;

/// The kind of problem for a replica whose I/O hangs.
const IO_HANGS: &str = "io_hangs";

/// A disk call that has not returned for too long.
#[derive(Clone, Debug)]
pub struct HangingCall {
    /// The partition whose directory holds the file.
    pub partition: TopicPartition,
    /// The file.
    pub path: Arc<Path>,
    /// Whether it is an fsync, which can take long on a healthy disk.
    pub is_fsync: bool,
}

/// The connection between the node's watchdog and the broker.
#[derive(Default)]
pub struct HangingCalls {
    pub(crate) calls: watch::Sender<Vec<HangingCall>>,
    unhandled_reports: AtomicU32,
}

impl HangingCalls {
    /// Reports all calls that hang now. Returns how many reports in a row, including this one, the broker has not dealt with.
    pub fn report(&self, calls: Vec<HangingCall>) -> u32 {
        let count = self.unhandled_reports.fetch_add(1, Ordering::AcqRel).saturating_add(1);
        self.calls.send_replace(calls);
        count
    }

    /// No reported call holds up the broker.
    pub(crate) fn note_handled(&self) {
        self.unhandled_reports.store(0, Ordering::Release);
    }
}

/// The replicas that are offline because their I/O hangs.
pub(super) type HangingReplicas = Mutex<BTreeMap<TopicPartition, Arc<Replica>>>;

impl Partitions {
    /// The open replica that a call is for.
    pub(crate) fn affected_by(&self, call: &HangingCall) -> Option<Arc<Partition>> {
        let partition = self.get(&call.partition.topic, call.partition.partition)?;
        (call.path.parent() == Some(partition.log().dir())).then_some(partition)
    }

    /// Whether a replica with a hanging call serves its clients better by going offline. Blocks for a moment.
    pub(crate) fn should_suspend(&self, partition: &Partition, call: &HangingCall) -> bool {
        let view = self.peer_brokers.view();
        let has_other_member =
            view.partition(partition.topic(), partition.index()).is_some_and(|it| it.isr.len() > 1);
        (has_other_member && !call.is_fsync) || partition.is_blocked()
    }

    /// Takes a replica offline that has [ended](Partition::end). False if it was removed meanwhile.
    pub(crate) fn suspend(&self, partition: &Arc<Partition>, call: &HangingCall) -> bool {
        let closed = self.changing.lock();
        let (topic, index) = (partition.topic(), partition.index());
        let Some(Hosted::Online(replica)) = self.hosted(topic, index) else { return false };
        if *closed || !Arc::ptr_eq(&replica.partition, partition) {
            return false;
        }
        self.hanging.lock().insert(call.partition.clone(), replica);
        self.host(topic, index, partition.topic_id(), Hosted::Offline(MissingLogReason::Hanging));
        let message = format!(
            "I/O on {} hangs; the replica of {partition} is offline until the call returns. Check the disk",
            call.path.display()
        );
        tracing::error!("{message}");
        self.world.problems.raise(IO_HANGS, &call.partition.to_string(), message);
        true
    }

    /// Continues with the log of a suspended replica, or deletes it if the broker no longer has that partition. Blocks on the disk.
    pub(crate) fn resume(&self, name: &TopicPartition) -> Vec<Change> {
        let (closed, mut changes) = (self.changing.lock(), Vec::new());
        let found = self.hanging.lock().get(name).cloned();
        let Some(replica) = found.filter(|_| !*closed) else { return changes };
        let (old, view) = (&replica.partition, self.peer_brokers.view());
        let (topic, index, id) = (old.topic(), old.index(), old.topic_id());
        let is_kept =
            self.topics.read().get(topic).is_some_and(|it| it.id == id && it.partitions.contains_key(&index));
        if is_kept {
            let (peer_brokers, flusher) = (self.peer_brokers.clone(), replica.dir.flusher.clone());
            let new = Partition::new(topic.clone(), index, id, old.log().clone(), peer_brokers, flusher);
            if !old.is_damaged() {
                new.mark_undamaged();
            }
            let new = Replica { partition: new, dir: replica.dir.clone() };
            self.host(topic, index, id, Hosted::Online(Arc::new(new)));
        } else {
            self.delete(&replica);
            // A topic of the same name may be waiting for the directory.
            self.topics.write().get_mut(topic).and_then(|it| it.partitions.remove(&index));
            self.peer_brokers.propose((topic.clone(), index));
        }
        self.hanging.lock().remove(name);
        self.checkpoint_all();
        if let Some(topic) = view.topic(topic) {
            self.open_all(&view, &[topic], false);
            self.apply_roles(topic, &view, &mut changes);
        }
        self.world.problems.clear(IO_HANGS, &name.to_string());
        tracing::info!(partition = %name, "the hanging I/O has returned");
        changes
    }

    /// The open replicas and the suspended ones, whose entries in the checkpoints must be kept.
    pub(super) fn replicas_with_hanging(&self) -> Replicas {
        let open = self.replicas();
        let hanging = self.hanging.lock();
        match hanging.is_empty() {
            true => open,
            false => open.iter().chain(hanging.values()).cloned().collect(),
        }
    }
}
