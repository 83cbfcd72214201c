//! Computes the steps of partition reassignments (KIP-455) from a cluster view.
//!
//! During a reassignment, the assignment contains both the old and the new replicas, marked by `removing` and `adding`. As in
//! KRaft, the old replicas are removed once every new one is in the ISR, and the leadership moves if one of them had it. Only a
//! reassignment that lowers the replication factor also waits for the replicas that stay (KAFKA-19975). A running replica
//! of a tiered partition is not removed while the bucket has a gap, because it may have the last copy of those records.
//!
//! Invariant: pure; and a partition that is being moved never has fewer in-sync replicas on record than can take over from it.
//! Tested in `crates/controller/src/reconcile/tests.rs`.
use crate::admin::AdminError;
use crate::election::ElectionContext;
use crate::layout::{PartitionState, TopicAssignment, WantedReplicas};
use crate::view::{ClusterView, PartitionView, TopicView};
use remote::PartitionId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The most replicas that one partition can be given.
const REPLICAS_MAX: usize = 1_000;

/// An assignment of one partition, as `/brokers/topics/T` has it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Assignment {
    pub(crate) replicas: Vec<i32>,
    pub(crate) adding: Vec<i32>,
    pub(crate) removing: Vec<i32>,
}

impl Assignment {
    /// The assignment that leads from this one to `target`. Replicas that an earlier reassignment was adding stay until this one is complete,
    /// because one of them may be the leader or the only ISR member by now.
    pub(crate) fn towards(&self, target: &[i32]) -> Assignment {
        let origin = self.origin();
        let removing: Vec<i32> = self.replicas.iter().filter(|id| !target.contains(id)).copied().collect();
        Assignment {
            replicas: target.iter().chain(&removing).copied().collect(),
            adding: target.iter().filter(|id| !origin.contains(id)).copied().collect(),
            removing,
        }
    }

    /// Whether the partition has this assignment, or the one that it leads to.
    pub(crate) fn is_shown_by(&self, partition: &PartitionView) -> bool {
        let is_now = partition.replicas == self.replicas
            && partition.adding == self.adding
            && partition.removing == self.removing;
        let stays = self.replicas.iter().filter(|id| !self.removing.contains(id));
        is_now || (!partition.is_reassigning() && stays.eq(&partition.replicas))
    }

    /// The replicas before the reassignment that is under way.
    pub(crate) fn origin(&self) -> Vec<i32> {
        self.replicas.iter().filter(|id| !self.adding.contains(id)).copied().collect()
    }

    /// A partition's assignment in a topic's.
    pub(crate) fn of(topic: &TopicAssignment, partition: i32) -> Assignment {
        let of = |map: &BTreeMap<i32, Vec<i32>>| map.get(&partition).cloned().unwrap_or_default();
        Assignment {
            replicas: of(&topic.partitions),
            adding: of(&topic.adding_replicas),
            removing: of(&topic.removing_replicas),
        }
    }

    /// Makes this the partition's assignment in a topic's.
    pub(crate) fn put_into(self, topic: &mut TopicAssignment, partition: i32) {
        let put = |map: &mut BTreeMap<i32, Vec<i32>>, ids: Vec<i32>| {
            if ids.is_empty() {
                map.remove(&partition);
            } else {
                map.insert(partition, ids);
            }
        };
        // An operator who lowers the replication factor, or cancels its increase, has chosen it.
        let present = Assignment::of(topic, partition);
        if self.replicas.len() + present.removing.len() < present.replicas.len() + self.removing.len() {
            topic.target_replication_factor = Some(1);
        }
        // Any change ends the move that the balancer started.
        topic.balancer_moves.remove(&partition);
        put(&mut topic.partitions, self.replicas);
        put(&mut topic.adding_replicas, self.adding);
        put(&mut topic.removing_replicas, self.removing);
    }
}

/// A partition whose reassignment is complete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Completion {
    pub(crate) partition: i32,
    /// The assignment that this was computed from. A different one means that the reassignment has been changed since.
    pub(crate) from: Assignment,
    /// The replicas that stay.
    pub(crate) replicas: Vec<i32>,
    /// The version of the partition's state.
    pub(crate) version: i32,
    /// The state to write.
    pub(crate) state: PartitionState,
}

/// What the request under `/admin/reassign_partitions` needs next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RequestStep {
    /// These reassignments have to be started: targets by topic and partition.
    Start(BTreeMap<Arc<str>, BTreeMap<i32, Vec<i32>>>),
    /// Some are under way.
    Wait,
    /// Nothing is left of it.
    Finish,
}

/// Validates a target: at least one broker, no duplicates, and each known or already a replica (`origin`). A known broker that is
/// down replicates the partition when it returns.
pub(crate) fn check_target(view: &ClusterView, origin: &[i32], target: &[i32]) -> Result<(), AdminError> {
    let refuse = |why: String| Err(AdminError::InvalidReplicaAssignment(why));
    if target.is_empty() {
        return refuse("The assignment has an empty list of replicas.".to_owned());
    }
    if target.len() > REPLICAS_MAX {
        return refuse(format!("The assignment has more than {REPLICAS_MAX} replicas."));
    }
    if let Some(negative) = target.iter().find(|id| **id < 0) {
        return refuse(format!("The assignment has the invalid broker id {negative}."));
    }
    if BTreeSet::from_iter(target).len() != target.len() {
        return refuse(format!("The assignment {target:?} includes a broker more than once."));
    }
    match target.iter().find(|id| !view.knows_broker(**id) && !origin.contains(id)) {
        Some(absent) => refuse(format!(
            "The assignment {target:?} includes broker {absent}, but no such broker is registered."
        )),
        None => Ok(()),
    }
}

/// The completion of a partition's reassignment, if it can be completed.
pub(crate) fn completion(
    electorate: &ElectionContext<'_>,
    topic: &TopicView,
    index: i32,
    partition: &PartitionView,
) -> Option<Completion> {
    if !partition.is_reassigning() || partition.partition_epoch < 0 {
        return None;
    }
    let target = partition.target_replicas();
    // A recorded ISR member may have died since, or restarted with an empty disk.
    let members = electorate.members(partition);
    let required =
        if partition.removing.len() > partition.adding.len() { &target } else { &partition.adding };
    if !required.iter().all(|id| members.contains(id)) {
        return None;
    }
    if may_remove_last_copy(electorate.view, PartitionId { topic_id: topic.id, index }, partition) {
        base::mark!("controller.reassignment_waits_for_gap");
        return None;
    }
    let only_target = PartitionView {
        replicas: target.clone(),
        isr: partition.isr.iter().filter(|id| target.contains(id)).copied().collect(),
        ..partition.clone()
    };
    let mut state = electorate.state_among_members(topic, &only_target)?;
    if !partition.removing.is_empty() {
        // A removed replica deletes its log. The new epoch fences its earlier fetches, in case it is assigned again.
        state.leader_epoch = partition.leader_epoch.saturating_add(1);
    }
    Some(Completion {
        partition: index,
        from: Assignment {
            replicas: partition.replicas.clone(),
            adding: partition.adding.clone(),
            removing: partition.removing.clone(),
        },
        replicas: target,
        version: partition.partition_epoch,
        state,
    })
}

/// Whether the leader may still need a replica that is being removed to close a gap in the bucket. New replicas start after the
/// uploaded records, so they lack those of the gap. The leader does not wait for such a replica if it is down.
fn may_remove_last_copy(view: &ClusterView, id: PartitionId, partition: &PartitionView) -> bool {
    partition.removing.iter().any(|node| view.brokers.contains_key(node))
        && view.remote.logs.get(&id).is_some_and(|log| log.gaps().next().is_some())
}

/// Computes the next step of a request in `/admin/reassign_partitions`. Invalid entries are skipped.
pub(crate) fn request_step(view: &ClusterView, request: &[WantedReplicas]) -> RequestStep {
    let mut starts: BTreeMap<Arc<str>, BTreeMap<i32, Vec<i32>>> = BTreeMap::new();
    let mut under_way = false;
    // The last entry for a partition wins, as in Kafka. Otherwise its entries would undo each other forever.
    let named = request.iter().map(|wanted| ((&wanted.topic, wanted.partition), wanted));
    for wanted in BTreeMap::from_iter(named).into_values() {
        let Some(topic) = view.topic(&wanted.topic).filter(|topic| !view.deleting.contains(&topic.name))
        else {
            continue;
        };
        let Some(partition) = topic.partition(wanted.partition) else { continue };
        if partition.target_replicas() == wanted.replicas {
            under_way |= partition.is_reassigning();
        } else if &*topic.name != ensemble::ZNODES_TOPIC
            && check_target(view, &partition.replicas, &wanted.replicas).is_ok()
        {
            starts.entry(topic.name.clone()).or_default().insert(wanted.partition, wanted.replicas.clone());
        }
    }
    match (starts.is_empty(), under_way) {
        (false, _) => RequestStep::Start(starts),
        (true, true) => RequestStep::Wait,
        (true, false) => RequestStep::Finish,
    }
}
