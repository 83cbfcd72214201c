//! Injects faults into nodes, disks, links and clients during the fault phase, and ends them.
use super::super::plan::Fault;
use super::Simulation;
use super::repair::DiskFault;

impl Simulation {
    /// Injects the next fault.
    pub(super) fn fault(&mut self) {
        if self.plan.faults.is_empty() {
            return;
        }
        let fault = *self.rng.pick(&self.plan.faults);
        let node = self.rng.index(self.machines.len());
        let span = self.rng.between(50, 1_500);
        let until = self.now_ms + span;
        self.network.note(format_args!("fault {fault:?} at node {node} for {span}"));
        if fault == Fault::SyncFails && !self.permit_page_loss(node) {
            return;
        }
        let machine = &mut self.machines[node];
        match fault {
            Fault::Kill => self.end(node, false),
            Fault::Power => self.end(node, true),
            Fault::DieWriting => {
                machine.dies_with_power = self.rng.chance(500);
                machine.medium.lock().pending_faults().dies_after = Some(self.rng.below(20));
            }
            Fault::Stop => {
                if let Some(process) = &machine.process {
                    process.stop();
                }
            }
            Fault::Pause => self.pause(node, until),
            Fault::CutOneWay => {
                let other = self.rng.index(self.machines.len());
                self.cut(until, node, other);
            }
            Fault::Isolate => self.isolate(node, until),
            Fault::QuorumCut => {
                let count = self.rng.index(self.machines.len()) + 1;
                (node..node + count).for_each(|it| self.cut_quorum(it % self.machines.len(), until + span));
            }
            Fault::Upgrade => self.upgrade(node),
            Fault::BitFlip => self.disk_fault = Some((DiskFault::Flip, self.damaged_node.unwrap_or(node))),
            Fault::StaleDisk => self.disk_fault = Some((DiskFault::Stale, node)),
            Fault::FullStop
            | Fault::PowerOutage
            | Fault::CutOff
            | Fault::Freeze
            | Fault::DiskFills
            | Fault::DiskStalls => {
                self.episode.get_or_insert((fault, node));
            }
            Fault::WriteFails => {
                machine.disk_failed = true;
                machine.medium.lock().pending_faults().write_fails = true;
            }
            Fault::SyncFails => {
                machine.disk_failed = true;
                machine.medium.lock().pending_faults().sync_fails = true;
            }
            Fault::DiskFull => {
                machine.disk_failed = true;
                machine.medium.lock().pending_faults().full = true;
                machine.disk_full_until_ms = Some(until);
            }
            Fault::BitRot => self.disk_fault = Some((DiskFault::Rot, node)),
            Fault::Voters => self.operator.choose_change(),
            Fault::EmptyDisk => self.disk_fault = Some((DiskFault::Empty, node)),
            Fault::WallJumps => {
                let by_ms = self.rng.between(0, 20_000) as i64 - 10_000;
                if let Some(process) = &machine.process {
                    process.jump_wall(by_ms);
                }
            }
            Fault::ClientMoves => {
                let (client, gracefully) = (self.rng.index(self.clients.len()), self.rng.chance(500));
                self.clients[client].switch_node(self.now_ms, gracefully);
            }
            Fault::ClientDies => {
                // At least one client must remain to make progress.
                let client = self.rng.index(self.clients.len());
                if self.clients.iter().filter(|client| !client.is_unresponsive()).count() > 1 {
                    self.clients[client].stop_sending();
                }
            }
        }
    }

    pub(super) fn pause(&mut self, node: usize, until: u64) {
        let machine = &mut self.machines[node];
        machine.paused_until_ms = machine.process.as_ref().map(|_| until);
    }

    pub(super) fn isolate(&mut self, node: usize, until: u64) {
        for other in 0..self.machines.len() {
            self.cut(until, node, other);
            self.cut(until, other, node);
        }
    }

    pub(super) fn cut_quorum(&mut self, node: usize, until: u64) {
        self.machines[node].quorum_cut_until_ms = Some(until);
        self.network.cut_quorum(node, true);
    }

    pub(super) fn cut(&mut self, until: u64, from: usize, to: usize) {
        if from != to {
            self.network.cut(from, to, true);
            self.cuts.push((until, from, to));
        }
    }

    /// Ends the faults whose duration has elapsed.
    pub(super) fn end_of_faults(&mut self) {
        let (now_ms, network) = (self.now_ms, &self.network);
        let ended: Vec<_> = self.cuts.extract_if(.., |(until, ..)| now_ms >= *until).collect();
        for (_, from, to) in ended {
            network.cut(from, to, self.cuts.iter().any(|cut| (cut.1, cut.2) == (from, to)));
        }
        for (node, machine) in self.machines.iter_mut().enumerate() {
            if machine.quorum_cut_until_ms.take_if(|until| now_ms >= *until).is_some() {
                network.cut_quorum(node, false);
            }
            if machine.disk_full_until_ms.is_some_and(|until| now_ms >= until) {
                machine.disk_full_until_ms = None;
                machine.medium.lock().pending_faults().full = false;
            }
        }
    }
}
