//! The replication states of partitions, and their totals.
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
    /// `min.insync.replicas`; 0 if it is unknown or does not apply.
    pub min_isr: usize,
}

impl Replication<'_> {
    /// Whether the partition is in this state.
    pub fn is(self, state: PartitionState) -> bool {
        match state {
            PartitionState::Offline => self.leader < 0,
            PartitionState::UnderMinIsr => {
                self.leader >= 0 && self.isr.len() < self.min_isr.min(self.replicas.len())
            }
            PartitionState::UnderReplicated => self.isr.len() < self.replicas.len(),
        }
    }

    /// Whether a node has a replica that is outside the ISR or has no leader.
    pub fn is_out_of_sync(self, node: i32) -> bool {
        self.replicas.contains(&node) && (self.leader < 0 || !self.isr.contains(&node))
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
}

impl Partitions {
    /// Counts a partition.
    pub fn add(&mut self, topic: &str, index: i32, partition: Replication<'_>) {
        let name = |state| partition.is(state).then(|| format!("{topic}-{index}"));
        self.offline.extend(name(PartitionState::Offline));
        self.under_replicated.extend(name(PartitionState::UnderReplicated));
        self.under_min_isr += usize::from(partition.is(PartitionState::UnderMinIsr));
        for node in partition.replicas.iter().filter(|node| partition.is_out_of_sync(**node)) {
            *self.out_of_sync.entry(*node).or_default() += 1;
        }
    }
}
