//! Decides whether a node can stop without making a partition or the quorum unavailable.
//!
//! Invariants: the check is pure. Missing information makes a stop unsafe. The reasons name no topic, so they
//! can be shown without authentication.
//! Tested in `crates/controller/src/placement/tests.rs`.
use crate::election::ElectionContext;
use crate::placement::NodeState;
use crate::view::ClusterView;
use serde::Serialize;
use std::collections::BTreeSet;

/// The most partitions that a result lists.
const LISTED_MAX: usize = 100;

/// The state of the quorum according to its leader.
#[derive(Clone, Debug, Default)]
pub struct QuorumHealth {
    pub voters: BTreeSet<i32>,
    pub observers: BTreeSet<i32>,
    /// The voters and observers that have caught up recently. A leader does not know an observer that has never fetched from it.
    pub caught_up: BTreeSet<i32>,
}

#[derive(Clone, Debug, Serialize)]
struct PartitionAtRisk {
    topic: String,
    partition: i32,
    isr: Vec<i32>,
    min_isr: usize,
}

/// The result of the check. The field names are the JSON that clients receive.
#[derive(Clone, Debug, Serialize)]
pub struct StopCheck {
    node: i32,
    /// Whether the node can stop now.
    pub safe: bool,
    /// Why it cannot.
    pub reasons: Vec<String>,
    /// Whether it cannot stop, and no replica or voter that catches up would change the reasons.
    pub permanent: bool,
    partitions: Vec<PartitionAtRisk>,
}

impl StopCheck {
    /// The result when the state of the cluster is unknown.
    pub fn unknown(node: i32, reason: &str) -> StopCheck {
        StopCheck {
            node,
            safe: false,
            reasons: vec![reason.to_owned()],
            permanent: false,
            partitions: Vec::new(),
        }
    }

    /// Checks a node. `view` is `None` for a node without a broker.
    pub fn new(node: i32, view: Option<&ClusterView>, quorum: &QuorumHealth) -> StopCheck {
        let mut check =
            StopCheck { node, safe: false, reasons: Vec::new(), permanent: true, partitions: Vec::new() };
        let voters = quorum.voters.len();
        let remaining = quorum.voters.intersection(&quorum.caught_up).filter(|id| **id != node).count();
        if quorum.voters.contains(&node) && remaining <= voters / 2 {
            check.reasons.push(format!(
                "the quorum would lose its majority: {remaining} of {voters} voters would remain"
            ));
            // An observer may be about to become a voter.
            check.permanent = remaining + 1 == voters && quorum.observers.is_empty();
        }
        if let Some(view) = view.filter(|view| view.brokers.contains_key(&node)) {
            check.add_partitions(view, &quorum.caught_up);
        }
        check.safe = check.reasons.is_empty();
        check.permanent &= !check.safe;
        check
    }

    fn add_partitions(&mut self, view: &ClusterView, caught_up: &BTreeSet<i32>) {
        let (node, context) = (self.node, ElectionContext { view, leaving: &BTreeSet::new() });
        let (mut offline, mut below_min_isr) = (0, 0);
        for topic in view.reassignable_topics() {
            let min_isr = topic.config.min_insync_replicas.unsigned_abs() as usize;
            for (index, partition) in (0..).zip(&topic.partitions) {
                let is_needed_for_election = partition.leader < 0 && partition.evidence.elr.contains(&node);
                if !partition.isr.contains(&node) && !is_needed_for_election {
                    continue;
                }
                // A crashed broker stays in the ISR until its session expires. The quorum notices it sooner.
                let members = context.members(partition);
                let remaining = members.iter().filter(|id| **id != node && caught_up.contains(id)).count();
                match remaining {
                    0 => offline += 1,
                    _ if remaining < min_isr => below_min_isr += 1,
                    _ => continue,
                }
                self.permanent &= remaining + 1 == partition.replicas.len()
                    && !partition.is_reassigning()
                    && view.node_state(node) != NodeState::Draining;
                if self.partitions.len() < LISTED_MAX {
                    let (topic, isr) = (topic.name.to_string(), partition.isr.clone());
                    self.partitions.push(PartitionAtRisk { topic, partition: index, isr, min_isr });
                }
            }
        }
        if offline > 0 {
            self.reasons.push(format!("{offline} partition(s) would lose their only in-sync replica"));
        }
        if below_min_isr > 0 {
            self.reasons.push(format!("{below_min_isr} partition(s) would be below min.insync.replicas"));
        }
    }
}
