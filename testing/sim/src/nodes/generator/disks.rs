//! The faults of disks.
//!
//! Invariant: one node of a cluster at a time loses data, and only if the others have it.
use super::execute::{Outcome, done, skipped};
use super::model::WriteId;
use super::simulation::{Ended, Simulation};
use super::steps::{DiskFault, TopicName};
use crate::nodes::bit_flips;
use crate::nodes::damage;
use crate::nodes::disk::Latency;
use crate::nodes::node::DATA;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

const SLOW_MS: u64 = 30;
/// Longer than the time after which a replica with a hanging file goes offline.
pub(super) const HANG_MS: u64 = 4_000;
/// How long a node with a new disk gets to join.
const JOIN_MS: u64 = 5_000;
const FLIPS_MAX: u64 = 3;

impl Simulation {
    fn may_lose_data(&self, node: usize) -> bool {
        self.setup.nodes >= 3
            && self.clusters[node / self.setup.nodes].degraded_node.is_none_or(|it| it == node)
    }

    /// A disk may lose what no replica or bucket has a copy of.
    pub(super) fn give_up_single_copies(&mut self) {
        let model = &mut *self.model.borrow_mut();
        model.destroyed.append(&mut model.endangered);
        model.forget_losses();
        self.stray_topics.clear();
    }

    /// A record whose object is lost has no copy left if only this disk has it. A replica on a new disk does not fetch uploaded records.
    fn give_up_last_copies_on(&mut self, node: usize) {
        let mut ids: BTreeSet<WriteId> = self.model.borrow().object_lost_ms.keys().copied().collect();
        if ids.is_empty() {
            return;
        }
        let stored = |node: usize| -> BTreeSet<WriteId> {
            let logs = self.stored_batches(node, TopicName::Tiered, false).into_values();
            logs.flat_map(BTreeMap::into_values).filter_map(|it| it.id()).collect()
        };
        let cluster = node / self.setup.nodes;
        let mut elsewhere: BTreeSet<WriteId> = self.records_in_bucket(cluster).into_iter().collect();
        elsewhere.extend(self.hosts.nodes_of(cluster).filter(|it| *it != node).flat_map(stored));
        let here = stored(node);
        ids.retain(|id| here.contains(id) && !elsewhere.contains(id));
        self.model.borrow_mut().destroyed.append(&mut ids);
    }

    pub(super) fn break_disk(&mut self, node: usize, fault: DiskFault) -> Outcome {
        let cluster = node / self.setup.nodes;
        if matches!(fault, DiskFault::Fsync | DiskFault::Power) && !self.setup.fsync {
            if !self.may_lose_data(node) {
                return skipped();
            }
            self.clusters[cluster].degraded_node = Some(node);
            self.give_up_single_copies();
        }
        self.disturb(cluster);
        if fault == DiskFault::Power {
            self.hosts.kill(node);
        }
        let mut medium = self.hosts.all[node].medium.lock();
        match fault {
            DiskFault::Write => medium.pending_faults().write_fails = true,
            DiskFault::Fsync => medium.pending_faults().sync_fails = true,
            DiskFault::Power => medium.lose_power(&mut self.hosts.rng),
            DiskFault::Slow => medium.pending_faults().latency = Some(Latency::Slow(SLOW_MS)),
            DiskFault::Hanging => medium.pending_faults().latency = Some(Latency::HangsOnce(HANG_MS)),
        }
        self.failing_disks.extend(medium.pending_faults().is_planted().then_some(node));
        done(cluster)
    }

    /// A replica stays offline after an I/O error, until the operator restarts its node.
    pub(super) fn restart_after_disk_errors(&mut self, cluster: usize) {
        for node in self.hosts.nodes_of(cluster) {
            if self.failing_disks.remove(&node) {
                self.hosts.kill(node);
            }
        }
    }

    /// Waits until the other replicas have everything, and stops the faults for as long as `damage` and the recovery take.
    pub(super) fn damage_disk(
        &mut self,
        node: usize,
        damage: impl FnOnce(&mut Simulation) -> Result<(), Ended>,
    ) -> Outcome {
        let cluster = node / self.setup.nodes;
        self.settle(cluster)?;
        self.disturb(cluster);
        self.give_up_single_copies();
        self.give_up_last_copies_on(node);
        damage(self)?;
        self.start_nodes(&[node])?;
        self.wait(JOIN_MS)?;
        self.settle(cluster)?;
        done(cluster)
    }

    pub(super) fn replace_disk(&mut self, node: usize, corrupt_snapshots: bool) -> Outcome {
        if self.setup.nodes < 3 {
            return skipped();
        }
        // A backup or a link that reads such a snapshot reports a failure, which the judge does not expect.
        let is_corrupt = corrupt_snapshots && !self.setup.bucket && !self.setup.two_clusters;
        let nodes = 0..if is_corrupt { self.setup.nodes } else { 0 };
        let outcome = self.damage_disk(node, |simulation| {
            simulation.stop_nodes(&[node], false)?;
            simulation.hosts.all[node].medium.lock().replace();
            for other in nodes.clone() {
                damage::corrupt_all_snapshots(&mut simulation.hosts.all[other].medium.lock());
            }
            Ok(())
        });
        // A node cannot restart without an intact snapshot.
        for other in nodes {
            damage::correct_snapshots(&mut self.hosts.all[other].medium.lock());
        }
        outcome
    }

    /// Flips bits in any files but the batches of the znode log, and restarts the node, because most files are read only at a start.
    /// The operator corrects `meta.properties`, and gives a node that exits an empty disk.
    pub(super) fn flip_bits(&mut self, node: usize, is_running: bool) -> Outcome {
        if !self.may_lose_data(node) {
            return skipped();
        }
        let outcome = self.damage_disk(node, |simulation| {
            simulation.stop_nodes(if is_running { &[] } else { std::slice::from_ref(&node) }, true)?;
            simulation.corrupt_node = Some(node);
            if node / simulation.setup.nodes == simulation.active {
                simulation.model.borrow_mut().allow_unrecorded_deletions();
            }
            let hosts = &mut simulation.hosts;
            for _ in 0..hosts.rng.between(1, FLIPS_MAX) {
                let flip = bit_flips::flip_any(&mut hosts.all[node].medium.lock(), &mut hosts.rng);
                hosts.network.note(format_args!("node {node} has a flipped bit: {flip:?}"));
            }
            simulation.wait(if is_running { 1_000 } else { 0 })?;
            simulation.stop_nodes(&[node], false)?;
            simulation.hosts.all[node].medium.lock().correct(&Path::new(DATA).join("meta.properties"));
            Ok(())
        });
        self.corrupt_node = None;
        outcome
    }
}
