//! The replication states of partitions, and their totals.
//!
//! Invariant: a replica that a reassignment is still filling is not a fault, and counts for no state.
use serde::Deserialize;
use std::collections::BTreeMap;

/// An unhealthy state. A partition can be in several.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PartitionState {
    /// It has no leader.
    Offline,
    /// It rejects writes with `acks=all`.
    UnderMinIsr,
    /// A replica is outside the ISR.
    UnderReplicated,
}

/// The leader and the replicas of a partition.
#[derive(Clone, Copy, Debug)]
pub struct Replication<'a> {
    /// The leader, or -1.
    pub leader: i32,
    /// The assigned replicas.
    pub replicas: &'a [i32],
    pub isr: &'a [i32],
    /// The replicas that a reassignment adds; empty if that is unknown.
    pub adding: &'a [i32],
    /// `min.insync.replicas`; 0 if it is unknown or does not apply.
    pub min_isr: usize,
}

impl Replication<'_> {
    /// Whether the partition is in this state.
    pub fn is(self, state: PartitionState) -> bool {
        match state {
            PartitionState::Offline => self.leader < 0,
            PartitionState::UnderMinIsr => {
                self.leader >= 0 && self.isr.len() < self.min_isr.min(self.expected().count())
            }
            PartitionState::UnderReplicated => self.isr.len() < self.expected().count(),
        }
    }

    /// Whether a node has a replica that is outside the ISR or has no leader.
    pub fn is_out_of_sync(self, node: i32) -> bool {
        self.expected().any(|id| id == node) && (self.leader < 0 || !self.isr.contains(&node))
    }

    /// Whether a reassignment is still filling the replica of a node.
    pub fn is_filling(self, node: i32) -> bool {
        self.adding.contains(&node) && !self.isr.contains(&node)
    }

    /// The replicas that should be in the ISR.
    fn expected(self) -> impl Iterator<Item = i32> {
        self.replicas.iter().copied().filter(move |id| !self.is_filling(*id))
    }
}

/// The unhealthy partitions of a cluster.
#[derive(Clone, Debug, Default)]
pub struct Partitions {
    /// The names of those without a leader.
    pub offline: Vec<String>,
    /// The names of those with a replica outside the ISR.
    pub under_replicated: Vec<String>,
    /// How many reject writes with `acks=all`.
    pub under_min_isr: usize,
    /// The number of out-of-sync replicas of each node that has any.
    pub out_of_sync: BTreeMap<i32, usize>,
    /// The number of replicas that reassignments are filling.
    pub filling: usize,
}

impl Partitions {
    /// Counts a partition.
    pub fn add(&mut self, topic: &str, index: i32, partition: Replication<'_>) {
        let name = |state| partition.is(state).then(|| format!("{topic}-{index}"));
        self.offline.extend(name(PartitionState::Offline));
        self.under_replicated.extend(name(PartitionState::UnderReplicated));
        self.under_min_isr += usize::from(partition.is(PartitionState::UnderMinIsr));
        self.filling += partition.replicas.iter().filter(|node| partition.is_filling(**node)).count();
        for node in partition.replicas.iter().filter(|node| partition.is_out_of_sync(**node)) {
            *self.out_of_sync.entry(*node).or_default() += 1;
        }
    }
}
