//! The placement planner: decides which brokers hold the replicas of new and existing partitions.
//!
//! | File | Responsibility |
//! |---|---|
//! | `state` | the desired node states and the replica counts, as part of the view |
//! | `usage` | measured disk use and partition sizes |
//! | `new_partitions` | the assignment of new partitions |
//! | `growth` | additional replicas for internal topics, once the cluster has enough brokers |
//! | `model` | the assignment after all running and planned moves |
//! | `repair` | moves for lost and draining nodes, racks and full disks |
//! | `spread` | moves that equalize replica counts, and changes of preferred leaders |
//! | `schedule` | which moves start now, and which running ones are cancelled |
//!
//! Invariants: planning is pure. A move replaces exactly one replica, so no replication factor changes.
//! Planning terminates because each step lowers this tuple lexicographically: replicas on lost or draining nodes,
//! replicas that share a rack, bytes above the disk threshold, the sum of squared replica counts per topic and
//! node, the same per node, and both sums for preferred leaders. Tested in `crates/controller/src/placement/tests/properties.rs`.
mod growth;
mod model;
mod new_partitions;
mod repair;
mod schedule;
mod spread;
mod state;
#[cfg(test)]
pub(crate) mod tests;
mod usage;

pub(crate) use growth::{is_recently_reassigned, raised, raised_to, replication_key};
pub(crate) use new_partitions::{NewPartitions, assign};
pub(crate) use schedule::{cancellations, startable};
pub use state::{NodeLoad, NodeState, PlacementView};
pub use usage::{BrokerUsage, DiskUsage, Usage};

use crate::view::ClusterView;
use model::Model;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A topic name and a partition index.
pub type PartitionId = (Arc<str>, i32);

/// What a plan should achieve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// Only empty the draining nodes.
    Drain,
    /// Also replace lost replicas, repair rack violations, relieve full disks and equalize counts.
    Balance,
    /// Replace the replicas of a broker that is being unregistered, regardless of pins and sizes.
    Unregister(i32),
}

/// Why a partition is temporarily left where it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cooldown {
    /// It was reassigned manually or to relieve a disk. It moves only off a lost, draining or full node.
    Moved,
    /// An operator cancelled its move.
    Cancelled,
}

/// Everything that a plan depends on.
#[derive(Clone, Debug)]
pub struct PlanInput {
    /// Assignments, node states and settings.
    pub view: Arc<ClusterView>,
    /// Disk use and partition sizes.
    pub usage: Usage,
    /// What to achieve.
    pub goal: Goal,
    /// The brokers that have been down for `balancer.node.timeout.ms`.
    pub lost: BTreeSet<i32>,
    /// The partitions that were recently reassigned.
    pub cooldowns: BTreeMap<PartitionId, Cooldown>,
}

/// Why a replica moves, in order of priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MoveReason {
    /// Its node has been down for too long.
    LostNode,
    /// Its node is draining.
    Drain,
    /// It shares a rack with another replica, and another rack has none.
    Rack,
    /// Its node's disk use is above the threshold.
    Disk,
    /// Its node has more replicas than another. Unknown reasons are read as this one.
    #[serde(other)]
    Count,
}

/// The replacement of one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    pub partition: PartitionId,
    /// The broker that loses the replica.
    pub from: i32,
    /// The broker that gains it.
    pub to: i32,
    /// The partition's size.
    pub bytes: u64,
    /// Why it moves.
    pub reason: MoveReason,
}

impl Move {
    /// The replicas after the move.
    pub(crate) fn applied_to(&self, replicas: &[i32]) -> Vec<i32> {
        let position = replicas.iter().position(|id| *id == self.from);
        replicas.iter().enumerate().map(|(at, id)| if Some(at) == position { self.to } else { *id }).collect()
    }
}

/// Why a replica that should move does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StuckReason {
    // `zoolog node drain --wait` recognizes this reason and `Pinned` by the beginning of their texts.
    #[error("every available node already has a replica; add a node or lower the replication factor")]
    NoTarget,
    #[error("no available node has enough disk space; free space or add a node")]
    NoSpace,
    #[error("the nodes that would keep the replicas in separate racks are unavailable or full")]
    NoRack,
    #[error("the topic is tiered, and the new replica's node cannot use the bucket")]
    NoBucket,
    #[error("the partition has no leader to copy from; start a node of its last ISR")]
    NoLeader,
    #[error("the leader has not reported the partition's size")]
    UnknownSize,
    #[error("the topic is pinned; set balancer.pinned=false or reassign it manually")]
    Pinned,
    #[error("a manual reassignment is in progress")]
    ManualReassignment,
    #[error("an operator cancelled the move; repeat the drain or balance command to retry")]
    Cancelled,
    #[error(
        "the new replica is not catching up; check its node, or raise the throttle above the produce rate"
    )]
    NotCatchingUp,
}

impl StuckReason {
    /// The label in metrics.
    pub(crate) fn label(self) -> &'static str {
        match self {
            StuckReason::NoTarget => "no-target",
            StuckReason::NoSpace => "no-space",
            StuckReason::NoRack => "no-rack",
            StuckReason::NoBucket => "no-bucket",
            StuckReason::NoLeader => "no-leader",
            StuckReason::UnknownSize => "unknown-size",
            StuckReason::Pinned => "pinned",
            StuckReason::ManualReassignment => "manual-reassignment",
            StuckReason::Cancelled => "cancelled",
            StuckReason::NotCatchingUp => "not-catching-up",
        }
    }
}

/// A replica that should move and cannot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stuck {
    pub partition: PartitionId,
    /// The broker that holds the replica.
    pub node: i32,
    /// Why it stays.
    pub reason: StuckReason,
}

/// Why some or all planning is suspended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Pause {
    #[error("no moves start while a third of the nodes or more are unreachable: {0:?}")]
    Outage(Vec<i32>),
    #[error("replica counts are not balanced while node {0} is unreachable or in maintenance")]
    NodeUnavailable(i32),
    #[error("replica counts are not balanced until all partition leaders have reported their sizes")]
    UnknownSizes,
}

/// All steps from the current assignment to the goal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The moves that have not started, in order. Each assumes the ones before it.
    pub moves: Vec<Move>,
    /// New preferred leaders. They are planned only when no move is left.
    pub leaders: Vec<(PartitionId, i32)>,
    /// The replicas that cannot move.
    pub stuck: Vec<Stuck>,
    /// Why the plan is incomplete, if it is.
    pub pause: Option<Pause>,
}

/// How suitable a broker is for a replica, new or moved. The lowest rank wins; fields compare in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    shares_rack: bool,
    is_disk_full: bool,
    topic_replicas: u32,
    total_replicas: u32,
}

/// A number for the rack of each of `ids`. A broker without a known rack counts as a rack of its own.
fn rack_numbers(view: &ClusterView, ids: &[i32]) -> Vec<usize> {
    let mut numbers = BTreeMap::new();
    let number = |(index, id)| match view.brokers.get(id).and_then(|broker| broker.rack.as_deref()) {
        Some(rack) => *numbers.entry(rack).or_insert(index),
        None => index,
    };
    ids.iter().enumerate().map(number).collect()
}

/// Plans all moves that the goal requires, assuming that the running reassignments complete.
pub fn plan(input: &PlanInput) -> Plan {
    let mut model = Model::new(input);
    if let Some(outage) = model.outage() {
        return Plan { pause: Some(outage), ..Plan::default() };
    }
    model.evacuate();
    if input.goal != Goal::Balance {
        return model.plan;
    }
    model.plan.pause = model.reason_to_wait();
    let stuck = model.plan.stuck.len();
    loop {
        let planned = model.plan.moves.len();
        model.plan.stuck.truncate(stuck);
        model.repair_racks();
        model.relieve_disks();
        if model.plan.pause.is_none() {
            model.spread_replicas();
        }
        if model.plan.moves.len() == planned {
            break;
        }
    }
    if model.plan.pause.is_none() && model.plan.moves.is_empty() && !model.has_running_moves {
        model.spread_leaders();
    }
    debug_assert!(model.plan.moves.iter().all(|it| it.from != it.to), "a move replaces no replica");
    model.plan
}
