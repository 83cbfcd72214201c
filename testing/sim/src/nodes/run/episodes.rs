//! Faults that take several steps, with the invariants that hold while they last.
//!
//! Invariant: one episode runs at a time. In a mixed run the short faults continue during it, except while `progress` checks its availability.
use super::super::disk::Latency;
use super::super::kafka::{Agent, TOPIC};
use super::super::node::{RESERVE_BYTES, SESSION_TIMEOUT_MS};
use super::super::plan::Fault;
use super::super::process::Process;
use super::super::scenario::Scenario;
use super::repair::DiskFault;
use super::{PROGRESS, Simulation};
use controller::ClusterLevel;

/// How long a clean shutdown may take before the process is killed.
const SHUTDOWN_TIMEOUT_MS: u64 = 8_000;
/// How soon the partitions of an unresponsive leader must accept writes again.
pub(super) const FAILOVER_MS: u64 = SESSION_TIMEOUT_MS + 2_000;
/// How soon a replica on a full disk must have left its ISR.
const FULL_DISK_FAILOVER_MS: u64 = 2_500;
/// How long a call on a hanging file takes: the watchdog needs up to two more of its rounds.
const HANG_MS: u64 = FAILOVER_MS + 1_000;

impl Simulation {
    /// Runs the episode of a fault to its end.
    pub(super) fn run_episode(&mut self, fault: Fault, node: usize) -> Result<(), String> {
        match fault {
            Fault::FullStop => self.full_stop(),
            Fault::PowerOutage => self.power_outage(),
            Fault::CutOff | Fault::Freeze => self.isolate_leader(node, fault == Fault::Freeze),
            Fault::DiskFills => self.fill_disks(node),
            Fault::DiskStalls => self.stall_disks(node),
            _ => unreachable!("{fault:?} takes one step"),
        }
    }

    /// Steps for at most this long, until `is_done`; whether it is.
    pub(super) fn wait(&mut self, ms: u64, is_done: impl Fn(&Simulation) -> bool) -> Result<bool, String> {
        let end_ms = self.now_ms + ms;
        while self.now_ms < end_ms && !is_done(self) {
            self.step()?;
        }
        Ok(is_done(self))
    }

    /// Steps for a random time up to one of these limits.
    pub(super) fn pass_time(&mut self, limits_ms: &[u64]) -> Result<(), String> {
        let limit_ms = *self.rng.pick(limits_ms);
        let ms = self.rng.between(limit_ms / 2, limit_ms);
        self.wait(ms, |_| false).map(drop)
    }

    pub(super) fn shuffled_nodes(&mut self) -> Vec<usize> {
        let mut nodes: Vec<usize> = (0..self.machines.len()).collect();
        nodes.sort_by_cached_key(|_| self.rng.next());
        nodes
    }

    /// All nodes stop, together or one by one, cleanly or not. A minority loses data while all are down.
    fn full_stop(&mut self) -> Result<(), String> {
        let mut order = self.shuffled_nodes();
        let (is_at_once, clean_per_mille) = (self.rng.chance(400), *self.rng.pick(&[0, 0, 500, 1_000]));
        for &node in &order {
            self.machines[node].stays_down = true;
            match self.rng.chance(clean_per_mille) {
                true => self.machines[node].process.iter().for_each(Process::stop),
                false => self.end(node, false),
            }
            if !is_at_once {
                self.pass_time(&[30, 300, 800])?;
            }
        }
        self.wait(SHUTDOWN_TIMEOUT_MS, |it| it.machines.iter().all(|machine| machine.process.is_none()))?;
        order.iter().for_each(|node| self.end(*node, false));
        // The last nodes to stop have the newest records.
        if self.rng.chance(300) {
            order = self.shuffled_nodes();
        }
        for &node in order.iter().rev().take((order.len() - 1) / 2) {
            let disk_fault = *self.rng.pick(&[None, None, Some(DiskFault::Empty), Some(DiskFault::Stale)]);
            if !disk_fault.is_some_and(|disk_fault| self.try_inject_disk_fault(disk_fault, node)) {
                self.lose_pages(node);
            }
        }
        self.start_in_any_order()
    }

    fn start_in_any_order(&mut self) -> Result<(), String> {
        let mut order = self.shuffled_nodes();
        if self.rng.chance(500) {
            order.sort_by_key(|node| self.machines[*node].degraded_in_run.is_none());
        }
        for node in order {
            self.machines[node].stays_down = false;
            self.machines[node].starts_at_ms = self.now_ms;
            self.pass_time(&[10, 400, 2_000])?;
        }
        self.require_progress()
    }

    /// All nodes lose their unflushed pages. By default, that loses nothing that a client has seen. If the topic has opted out,
    /// it loses acknowledged records, and leaves the logs inconsistent with each other.
    fn power_outage(&mut self) -> Result<(), String> {
        for node in 0..self.machines.len() {
            self.end(node, false);
            self.machines[node].stays_down = true;
            self.machines[node].medium.lock().lose_power(&mut self.rng);
        }
        if !self.plan.settings.durable {
            self.forget_lost_records()?;
        }
        self.start_in_any_order()
    }

    /// Notifies the clients and their checks that acknowledged records may be lost.
    pub(super) fn forget_lost_records(&mut self) -> Result<(), String> {
        // Responses that are on their way still arrive.
        self.pass_time(&[100])?;
        self.tally.forget_unflushed(|partition| self.tiering.history.end(partition));
        self.agents.iter_mut().for_each(Agent::forget_unflushed);
        self.prober.disconnect();
        Ok(())
    }

    /// Whether the episode is the only fault, and others can take over from a node. If so, waits until all replicas are in sync.
    fn prepare_failover(&mut self) -> Result<bool, String> {
        let is_required = self.plan.scenario != Scenario::Mixed && self.machines.len() >= 3;
        if is_required {
            self.until_in_sync(self.now_ms)?;
        }
        Ok(is_required)
    }

    pub(super) fn any_partition_leader(&mut self) -> Option<usize> {
        let of_topic = self.ledger.partitions().filter(|it| it.topic == TOPIC);
        let leaders: Vec<usize> = of_topic.filter_map(|it| it.state.leader.try_into().ok()).collect();
        leaders.get(self.rng.index(leaders.len())).copied()
    }

    /// Requires that within this time all partitions accept writes without the node.
    pub(super) fn require_failover(&mut self, node: usize, within_ms: u64) -> Result<(), String> {
        self.require_failover_of(node, within_ms, &|_| true)
    }

    /// The same, but only the partitions of the selected topics must have removed the node from their ISR.
    fn require_failover_of(
        &mut self,
        node: usize,
        within_ms: u64,
        selects: &dyn Fn(&str) -> bool,
    ) -> Result<(), String> {
        let has_failed_over = self.wait(within_ms, |simulation| {
            simulation.ledger.partitions().all(|partition| {
                let state = &partition.state;
                let is_writable = state.leader >= 0 && state.isr.len() >= 2 && state.evidence.elr.is_empty();
                is_writable && !(selects(&partition.topic) && state.isr.contains(&(node as i32)))
            })
        })?;
        match has_failed_over {
            true => Ok(()),
            false => {
                Err(format!("partitions still wait for node {node} after {within_ms} ms: {}", self.state()))
            }
        }
    }

    /// A partition leader is frozen, or cut off from its peers but not from clients, until its session has expired.
    fn isolate_leader(&mut self, fallback: usize, freezes: bool) -> Result<(), String> {
        let is_required = self.prepare_failover()?;
        let node = self.any_partition_leader().unwrap_or(fallback);
        self.network.note(format_args!("node {node} stops responding to its peers"));
        match freezes {
            true => self.pause(node, u64::MAX),
            false => self.isolate(node, u64::MAX),
        }
        // Responses of its peers may still be on their way.
        let expiry_ms = SESSION_TIMEOUT_MS + self.plan.faulty.late_ms;
        self.wait(expiry_ms, |_| false)?;
        self.expired =
            Some(node).filter(|_| !freezes && self.ledger.partitions().any(|it| it.replicas.len() > 1));
        if is_required {
            self.require_failover(node, FAILOVER_MS - expiry_ms)?;
        }
        self.pass_time(&[1_200])?;
        self.require_progress()?;
        self.expired = None;
        self.end_lasting_faults();
        Ok(())
    }

    /// Ends the cuts and pauses that have no end of their own.
    pub(super) fn end_lasting_faults(&mut self) {
        let cuts = self.cuts.iter_mut().map(|(until_ms, ..)| until_ms);
        let of_nodes =
            self.machines.iter_mut().flat_map(|it| [&mut it.paused_until_ms, &mut it.quorum_cut_until_ms]);
        let ends = cuts.chain(of_nodes.flatten());
        ends.filter(|until_ms| **until_ms == u64::MAX).for_each(|until_ms| *until_ms = self.now_ms);
    }

    /// Another program fills one disk or all, completely or into the reserve. No node may exit, and none is restarted afterwards.
    fn fill_disks(&mut self, node: usize) -> Result<(), String> {
        let is_required = self.prepare_failover()?;
        let (fills_all, usable) = (self.rng.chance(600), *self.rng.pick(&[0, 0, RESERVE_BYTES / 2]));
        self.network.note(format_args!("{usable} bytes are left; on all nodes: {fills_all}"));
        for (other, machine) in self.machines.iter().enumerate() {
            // A node needs space for its very first start.
            if machine.has_served && (fills_all || other == node) {
                machine.medium.lock().set_usable(Some(usable));
            }
        }
        if is_required && !fills_all {
            // The topics of the coordinators keep writing while the reserve has space.
            let is_full = |topic: &str| usable == 0 || !controller::view::is_coordinator_topic(topic);
            self.require_failover_of(node, FULL_DISK_FAILOVER_MS, &is_full)?;
        }
        self.pass_time(&[300, 2_000])?;
        match self.rng.below(3) {
            0 => self.end(node, false),
            1 => self.machines[node].process.iter().for_each(Process::stop),
            _ => {}
        }
        self.pass_time(&[600])?;
        if self.plan.scenario != Scenario::Mixed {
            self.agents.iter_mut().for_each(Agent::rewind);
            let (writes, before) = (self.writes, self.agents.iter().map(Agent::progress).collect::<Vec<_>>());
            self.until(
                self.now_ms,
                "starts, znode writes, reads and offset commits work on a full disk",
                |it| {
                    let must_work =
                        |agent: &Agent| agent.is_consumer() || (agent.is_committer() && usable > 0);
                    let mut agents = it.agents.iter().zip(&before).filter(|(agent, _)| must_work(agent));
                    it.machines.iter().all(|machine| machine.process.as_ref().is_some_and(Process::serves))
                        && it.writes >= writes + PROGRESS
                        && agents.all(|(agent, before)| agent.progress() > *before)
                },
            )?;
        }
        self.require_progress()?;
        self.machines.iter().for_each(|machine| machine.medium.lock().set_usable(None));
        Ok(())
    }

    /// The partition files of all nodes are slow, and then those of one leader hang. Coordination must not notice.
    fn stall_disks(&mut self, fallback: usize) -> Result<(), String> {
        let (begun_ms, epoch) = (self.now_ms, self.newest_epoch);
        for machine in &self.machines {
            machine.medium.lock().pending_faults().latency = Some(Latency::Slow(self.rng.between(10, 120)));
        }
        self.pass_time(&[1_000])?;
        self.machines.iter().for_each(|machine| machine.medium.lock().pending_faults().latency = None);
        self.until_unblocked()?;
        let is_required = self.prepare_failover()?;
        let node = self.any_partition_leader().unwrap_or(fallback);
        self.machines[node].medium.lock().pending_faults().latency = Some(Latency::HangsOnce(HANG_MS));
        self.until(self.now_ms, "a partition file hangs", |it| it.machines[node].is_blocked())?;
        if is_required {
            self.require_failover(node, HANG_MS)?;
        }
        self.until_unblocked()?;
        self.pass_time(&[200])?;
        if self.newest_epoch != epoch {
            return Err(format!("slow partition files caused a quorum election after epoch {epoch}"));
        }
        let mut sessions = self.clients.iter().flat_map(|client| &client.lives);
        match sessions.find(|session| session.was_interrupted_since(begun_ms, &self.ledger)) {
            Some(session) => {
                Err(format!("slow partition files disconnected or expired session {:#x}", session.id))
            }
            None => Ok(()),
        }
    }

    fn until_unblocked(&mut self) -> Result<(), String> {
        self.until(self.now_ms, "all disk calls have returned", |it| {
            !it.machines.iter().any(|machine| machine.is_blocked())
        })
    }

    /// Restarts a node of an older version with the latest one.
    pub(super) fn upgrade(&mut self, first: usize) {
        let mut nodes = (first..self.machines.len()).chain(0..first);
        let old = nodes.find(|node| self.machines[*node].next_level < ClusterLevel::CURRENT);
        // A node that has never registered is not a member, and does not hold the level down.
        let Some(node) = old.filter(|_| self.machines.iter().all(|machine| machine.has_served)) else {
            return;
        };
        self.machines[node].next_level = ClusterLevel::CURRENT;
        self.machines[node].process.iter().for_each(Process::stop);
    }

    /// Checks that the cluster level does not rise while a node runs the previous release.
    pub(super) fn check_levels(&self) -> Result<(), String> {
        let old = self.machines.iter().position(|machine| machine.level < ClusterLevel::CURRENT);
        match old.filter(|_| self.controller_view().is_some_and(|view| view.level >= ClusterLevel::CURRENT)) {
            Some(node) => {
                Err(format!("the cluster level has risen although node {node} does not support it"))
            }
            None => Ok(()),
        }
    }
}
