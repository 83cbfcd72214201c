//! Disks that lose flushed data, and the operator's repairs.
//!
//! Invariants: only one node at a time lacks flushed entries of the znode log, until it has recovered them; `data_loss` has the
//! rule for partitions. A corrupt `meta.properties` is corrected. A node that refuses to start because of another corrupt file
//! gets an empty disk.
use super::super::damage::{self, ZNODES};
use super::super::disk::Medium;
use super::super::node::DATA;
use super::super::process::Process;
use super::Simulation;
use std::path::Path;

/// How many voters there must be, so that a majority can do without one.
const VOTERS_MIN: usize = 3;
/// How long the operator waits for a node to join.
const JOIN_TIMEOUT_MS: u64 = 5_000;
/// The file with the cluster ID, the node ID and the directory ID.
const IDENTITY: &str = "meta.properties";
/// How often the disks are looked at.
const CHECK_MS: u64 = 50;

/// A fault to inject into a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DiskFault {
    /// A flipped bit in the znode log or a snapshot.
    Rot,
    /// Flipped bits in other files.
    Flip,
    Empty,
    Stale,
}

/// The content of `meta.properties`.
fn identity_text(medium: &Medium) -> String {
    String::from_utf8_lossy(medium.flushed(&Path::new(DATA).join(IDENTITY))).into_owned()
}

/// The line of `meta.properties` that has the cluster ID.
pub(super) fn cluster_id_line(medium: &Medium) -> Option<String> {
    identity_text(medium).lines().find(|line| line.starts_with("cluster.id=")).map(str::to_owned)
}

impl Simulation {
    /// Injects the pending disk fault if the other nodes can tolerate it, and monitors the recovery from the previous one.
    pub(super) fn step_disk_faults(&mut self) {
        self.flip_selected_bit_after_removal();
        if !self.now_ms.is_multiple_of(CHECK_MS) {
            return;
        }
        if self.trouble
            && self.disk_fault.is_some_and(|(disk_fault, node)| self.try_inject_disk_fault(disk_fault, node))
        {
            self.disk_fault = None;
        }
        self.note_recoveries();
        for node in 0..self.machines.len() {
            // After the faults, a node must work with the corruption that remains in obsolete files.
            let is_corrupt = self.trouble
                && self.damaged_node == Some(node)
                && damage::is_corrupt(&self.machines[node].medium.lock());
            if self.has_corrupt_identity(node) {
                self.correct_identity(node);
            } else if self.machines[node].needs_disk {
                self.try_inject_disk_fault(DiskFault::Empty, node);
            } else if self.damaged_node == Some(node) && !is_corrupt && self.is_whole(node) {
                self.network.note(format_args!("node {node} has the whole znode log again"));
                self.damaged_node = None;
            }
        }
    }

    /// Whether a node cannot join because of a flipped bit in `meta.properties`, such as in its cluster ID.
    fn has_corrupt_identity(&self, node: usize) -> bool {
        let machine = &self.machines[node];
        let is_waiting = !self.trouble
            && self.now_ms > machine.starts_at_ms.saturating_add(JOIN_TIMEOUT_MS)
            && machine.process.as_ref().is_some_and(|process| !process.serves());
        if !is_waiting && !machine.needs_disk {
            return false;
        }
        let medium = machine.medium.lock();
        // A node that finds no directory ID writes a new file, which has no flipped bit but keeps the wrong cluster ID.
        let has_wrong_cluster_id = machine
            .intact_cluster_id
            .as_ref()
            .is_some_and(|intact| cluster_id_line(&medium).is_some_and(|line| line != *intact));
        has_wrong_cluster_id || medium.flipped_files().any(|path| path.ends_with(IDENTITY))
    }

    /// Stops the node and corrects its `meta.properties`.
    fn correct_identity(&mut self, node: usize) {
        self.network.note(format_args!("node {node} gets its identity corrected"));
        self.end(node, false);
        let (machine, path) = (&mut self.machines[node], Path::new(DATA).join(IDENTITY));
        machine.needs_disk = false;
        let mut medium = machine.medium.lock();
        medium.correct(&path);
        if let Some(intact) = machine.intact_cluster_id.take()
            && let Some(wrong) = cluster_id_line(&medium).filter(|line| *line != intact)
        {
            self.network.note(format_args!("node {node} has rewritten {IDENTITY} with {wrong:?}"));
            let corrected = identity_text(&medium).replace(&wrong, &intact);
            medium.overwrite(&path, corrected.into_bytes());
        }
    }

    /// Harms a disk if the others can do without it; whether they can.
    pub(super) fn try_inject_disk_fault(&mut self, disk_fault: DiskFault, node: usize) -> bool {
        match disk_fault {
            DiskFault::Rot if self.damaged_node.is_none() && self.may_lose_znodes(node) => self.corrupt(node),
            DiskFault::Empty if self.may_lose_disk(node) => self.empty(node),
            DiskFault::Stale if self.machines[node].backup.is_some() && self.may_lose_records(node) => {
                self.restore_backup(node)
            }
            DiskFault::Flip if self.may_lose_disk(node) => match self.rng.below(4) {
                0 => self.flip_bits(node),
                1 => {
                    self.end(node, false);
                    self.flip_bits(node);
                }
                _ => self.stop_before(disk_fault, node),
            },
            _ => return false,
        }
        true
    }

    /// Shuts a node down cleanly; [`Simulation::inject_fault_after_exit`] follows.
    fn stop_before(&mut self, disk_fault: DiskFault, node: usize) {
        let Some(process) = &self.machines[node].process else { return };
        process.stop();
        self.machines[node].disk_fault_on_exit = Some(disk_fault);
        self.damaged_node = Some(node);
    }

    pub(super) fn inject_fault_after_exit(&mut self, node: usize) {
        match self.machines[node].disk_fault_on_exit.take() {
            Some(DiskFault::Rot) => self.corrupt_znodes(node, true),
            Some(_) if self.may_lose_records(node) => self.flip_bits(node),
            _ => {}
        }
    }

    pub(super) fn may_lose_disk(&self, node: usize) -> bool {
        self.may_lose_znodes(node) && self.may_lose_records(node)
    }

    /// Whether the other nodes have the znode log, and can distinguish the node's next disk from this one.
    pub(super) fn may_lose_znodes(&self, node: usize) -> bool {
        let voters = self.ledger.voters();
        // A voter that an operator added would also have to be replaced by an operator.
        let is_known = voters
            .get(&(node as i32))
            .is_none_or(|directory| !directory.is_nil() && self.is_configured_voter(node));
        // The leader removes a voter that has a new directory ID, and cannot add it again while it fails to start.
        let is_failed_observer = self.machines[node].needs_disk && !voters.contains_key(&(node as i32));
        // A node that doesn't know a voter's directory ID would mistake a new disk for the old one.
        let mut others = self.machines.iter().enumerate().filter(|(other, _)| *other != node);
        (voters.len() >= VOTERS_MIN || is_failed_observer)
            && is_known
            && self.machines[node].has_served
            && self.damaged_node.is_none_or(|frail| frail == node)
            && self.operator.is_idle()
            && others.all(|(_, other)| other.committed_end >= self.ledger.voters_end())
    }

    /// Whether a node has everything that was ever committed, and is a voter if it is configured as one.
    fn is_whole(&self, node: usize) -> bool {
        let machine = &self.machines[node];
        let votes = self.ledger.voters().get(&(node as i32)).copied();
        let topic = machine.process.as_ref().filter(|process| process.serves()).and_then(Process::topic);
        topic.is_some_and(|topic| topic.high_watermark() == self.ledger.end())
            && (votes == machine.directory || (votes.is_none() && !self.is_configured_voter(node)))
            && machine.disk_fault_on_exit.is_none()
            // Most files are read only at a start.
            && !(machine.has_unread_flips && self.trouble)
            && !damage::is_noted(&machine.medium.lock())
    }

    /// Whether a node is configured as a voter.
    fn is_configured_voter(&self, node: usize) -> bool {
        node < self.plan.settings.voters
    }

    /// Kills the node and replaces its disk.
    pub(super) fn empty(&mut self, node: usize) {
        let voters: Vec<i32> = self.ledger.voters().into_keys().collect();
        self.network.note(format_args!("node {node} gets an empty disk; voters: {voters:?}"));
        self.end(node, false);
        self.degrade(node);
        self.damaged_node = Some(node);
        let machine = &mut self.machines[node];
        machine.medium.lock().replace();
        (machine.directory, machine.backup, machine.committed_end) = (None, None, 0);
        (machine.disk_failed, machine.needs_disk) = (false, false);
        (machine.has_served, machine.has_flipped_bits, machine.intact_cluster_id) = (false, false, None);
    }

    /// A bit of the znode log or of a snapshot flips.
    fn corrupt(&mut self, node: usize) {
        self.damaged_node = Some(node);
        match self.rng.below(4) {
            0 => {
                self.machines[node].disk_failed = true;
                let is_corrupted =
                    damage::corrupt_old_znodes(&mut self.machines[node].medium.lock(), &mut self.rng);
                self.network.note(format_args!("node {node} rots while it runs: {is_corrupted:?}"));
            }
            1 => {
                let power = self.rng.chance(500);
                self.end(node, power);
                self.corrupt_znodes(node, false);
            }
            2 => self.stop_before(DiskFault::Rot, node),
            _ => {
                self.end(node, false);
                let is_corrupted =
                    damage::corrupt_snapshot(&mut self.machines[node].medium.lock(), &mut self.rng);
                self.network.note(format_args!("node {node} rots: {is_corrupted:?}"));
            }
        }
    }

    /// The offset up to which all other nodes have flushed the same znode log as this one.
    pub(super) fn znodes_agreed_end(&self, node: usize) -> i64 {
        let others = self.machines.iter().enumerate().filter(|(other, _)| *other != node);
        let own = self.machines[node].medium.lock();
        others.map(|(_, other)| damage::agreed_end(&own, &other.medium.lock(), ZNODES)).min().unwrap_or(0)
    }

    /// Corrupts the znode log of a node that is down. The target is data that the node has recorded as flushed, or any data if
    /// all other nodes have identical bytes (batches of another leader at the same offsets can't restore it). Corruption in data
    /// that was flushed later looks like a torn write, and truncates everything after it. After a clean shutdown, only data that
    /// the next startup reads is corrupted, because the rest would remain undetected until a newer snapshot exists.
    fn corrupt_znodes(&mut self, node: usize, was_stopped: bool) {
        let agreed = self.znodes_agreed_end(node);
        let mut medium = self.machines[node].medium.lock();
        let noted = damage::noted(&medium);
        let has_all = agreed >= damage::flushed_end(&medium, ZNODES).max(self.ledger.end());
        let below = if has_all { agreed } else { noted.max(damage::snapshot_end(&medium)) };
        let from = if was_stopped { damage::snapshot_end(&medium) + 1 } else { 0 };
        let is_corrupted = damage::corrupt_znodes(&mut medium, &mut self.rng, from..=below);
        self.network.note(format_args!("node {node} rots: {is_corrupted:?}"));
    }
}
