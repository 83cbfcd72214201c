//! Which node may lose partition data, so that one complete replica of every partition remains.
//!
//! With `min.insync.replicas=2` two brokers have each committed record. So one replica of a partition may lose anything at any time, even as
//! the last ISR member and while the others are down. Its node is *degraded* until it is back in every ISR. Meanwhile another replica may lose
//! data only if the ISR or the ELR has a third one.
use super::super::bit_flips;
use super::super::damage::{self, ZNODES};
use super::super::node::DATA;
use super::Simulation;
use super::repair::cluster_id_line;
use std::path::Path;

/// How many bits flip together at most.
const FLIPS_MAX: u64 = 4;

impl Simulation {
    /// Whether every committed record survives, on a replica that can be elected, if this node loses its partitions.
    pub(super) fn may_lose_records(&self, node: usize) -> bool {
        let is_degraded = |id: &i32| self.machines[*id as usize].degraded_in_run.is_some();
        let own = node as i32;
        let mut hosted = self.ledger.partitions().filter(|it| it.replicas.contains(&own));
        let has_complete_replicas = hosted.all(|it| {
            let mut electable = it.state.isr.iter().chain(&it.state.evidence.elr);
            electable.any(|id| *id != own && !is_degraded(id))
                || it.replicas.iter().all(|id| *id == own || !is_degraded(id))
        });
        self.plan.agents.is_none() || (self.machines.len() > 1 && has_complete_replicas)
    }

    /// Notes that a node lacks records that it had.
    pub(super) fn degrade(&mut self, node: usize) {
        let machine = &mut self.machines[node];
        machine.degraded_in_run = self.plan.agents.map(|_| machine.runs);
    }

    /// Whether a node may lose its unflushed pages now; if so, it counts as having lost them.
    pub(super) fn permit_page_loss(&mut self, node: usize) -> bool {
        let degrades = !self.plan.settings.durable && self.may_lose_records(node);
        if degrades {
            self.degrade(node);
        }
        degrades || self.plan.settings.durable
    }

    /// A node that is down loses its unflushed pages, if it may.
    pub(super) fn lose_pages(&mut self, node: usize) {
        if self.permit_page_loss(node) {
            self.network.note(format_args!("node {node} loses its unflushed pages"));
            self.machines[node].medium.lock().lose_power(&mut self.rng);
        }
    }

    /// Copies a node's disk, for [`Simulation::restore_backup`].
    pub(super) fn take_backup(&mut self, node: usize) {
        let machine = &mut self.machines[node];
        let medium = machine.medium.lock();
        if machine.has_served && !machine.has_flipped_bits && self.damaged_node != Some(node) {
            machine.backup = Some(medium.clone());
        }
    }

    /// A node gets an older copy of its disk. A voter cannot detect that, so its znode log is included only if all others have every entry.
    pub(super) fn restore_backup(&mut self, node: usize) {
        let Some(mut backup) = self.machines[node].backup.clone() else { return };
        self.end(node, false);
        self.degrade(node);
        let flushed_end = damage::flushed_end(&self.machines[node].medium.lock(), ZNODES);
        let with_znodes =
            self.may_lose_znodes(node) && self.znodes_agreed_end(node) >= flushed_end.max(self.ledger.end());
        self.network.note(format_args!("node {node} gets a stale disk; with the znode log: {with_znodes}"));
        let mut medium = self.machines[node].medium.lock();
        match with_znodes {
            true => self.damaged_node = Some(node),
            false => backup.copy_directory(&medium, &Path::new(DATA).join(ZNODES)),
        }
        medium.restore_medium(backup);
    }

    /// Bits flip in any of a node's files.
    pub(super) fn flip_bits(&mut self, node: usize) {
        self.degrade(node);
        self.damaged_node = Some(node);
        let is_selected_bit_due = !self.machines[node].has_flipped_bits || self.has_left_voters(node);
        let machine = &mut self.machines[node];
        (machine.has_flipped_bits, machine.has_unread_flips) = (true, true);
        let cluster_id = cluster_id_line(&machine.medium.lock());
        let count = if self.selected_bits.is_some() { 1 } else { self.rng.between(1, FLIPS_MAX) };
        for _ in 0..count {
            let flip = match &mut self.selected_bits {
                Some(_) if !is_selected_bit_due => None,
                Some(selected) => selected.next().and_then(|bit| bit.flip(&mut machine.medium.lock())),
                None => bit_flips::flip_any(&mut machine.medium.lock(), &mut self.rng),
            };
            if let Some(flip) = flip {
                self.network.note(format_args!("node {node} has a flipped bit: {flip}"));
            }
        }
        if machine.intact_cluster_id.is_none() && cluster_id != cluster_id_line(&machine.medium.lock()) {
            machine.intact_cluster_id = cluster_id;
        }
        self.tally.expects_corruption = true;
        self.agents.iter_mut().for_each(super::Agent::rewind);
    }

    /// Crashes a node that a selected bit has cost its vote, and flips the next one. A random fault rarely hits that moment.
    pub(super) fn flip_selected_bit_after_removal(&mut self) {
        if self.selected_bits.as_ref().is_some_and(|bits| bits.len() > 0)
            && let Some(node) = self.damaged_node.filter(|node| self.has_left_voters(*node))
        {
            self.end(node, false);
            self.flip_bits(node);
        }
    }

    fn has_left_voters(&self, node: usize) -> bool {
        !self.ledger.voters().contains_key(&(node as i32))
    }

    /// Whether a node's present process is in the ISR of all its partitions, with no corrupt segment.
    pub(super) fn is_in_sync(&self, node: usize) -> bool {
        let machine = &self.machines[node];
        let path = format!("/brokers/ids/{node}");
        let Some(epoch) = self.ledger.created_at(&path).filter(|zxid| *zxid >= machine.started_at_zxid)
        else {
            return self.plan.agents.is_none();
        };
        let mut hosted = self.ledger.partitions().filter(|it| it.replicas.contains(&(node as i32)));
        machine.process.is_some()
            && hosted
                .all(|it| it.zxid > epoch && it.state.leader >= 0 && it.state.isr.contains(&(node as i32)))
            && bit_flips::corrupt_segment(&machine.medium.lock()).is_none()
    }

    /// Notes which degraded nodes have all their records again.
    pub(super) fn note_recoveries(&mut self) {
        for node in 0..self.machines.len() {
            let machine = &self.machines[node];
            let has_restarted = machine.degraded_in_run.is_some_and(|run| run < machine.runs);
            if has_restarted
                && !machine.disk_failed
                && machine.disk_fault_on_exit.is_none()
                && self.is_in_sync(node)
            {
                self.network.note(format_args!("node {node} has all its records again"));
                self.machines[node].degraded_in_run = None;
            }
        }
    }
}
