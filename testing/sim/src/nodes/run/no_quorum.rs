//! The scenario `no-quorum`: brokers lose the quorum while they still reach each other.
//!
//! All replicas are on the first three of five voters, so that an ISR of two can be cut off from a quorum that keeps working.
use super::super::kafka::{Agent, TOPIC};
use super::super::node::SESSION_TIMEOUT_MS;
use super::episodes::FAILOVER_MS;
use super::{PROGRESS, Simulation};

/// The nodes that have replicas.
const BROKERS: usize = 3;

impl Simulation {
    pub(super) fn run_no_quorum(&mut self) -> Result<(), String> {
        // The first election needs all voters, so the last two stop after it, before the clients create any topic.
        let agents = std::mem::take(&mut self.agents);
        self.next_fault_ms = u64::MAX;
        self.until(0, "all nodes serve", |it| it.machines.iter().all(|machine| machine.has_served))?;
        for node in BROKERS..self.machines.len() {
            self.machines[node].stays_down = true;
            self.end(node, false);
        }
        self.wait(FAILOVER_MS, |_| false)?;
        self.agents = agents;
        self.until_clients_have_begun()?;
        self.machines.iter_mut().for_each(|machine| machine.stays_down = false);
        let mut stages = [Simulation::lose_quorum, Simulation::cut_off_leader, Simulation::cut_off_isr];
        stages.rotate_left(self.rng.index(3));
        for stage in stages {
            self.until_in_sync(self.now_ms)?;
            self.until(self.now_ms, "no partition has an ELR", |it| {
                it.ledger.partitions().all(|partition| partition.state.evidence.elr.is_empty())
            })?;
            // The leaders must have applied those states.
            self.pass_time(&[400])?;
            stage(self)?;
            self.expired = None;
            self.end_lasting_faults();
        }
        self.fault_phase()
    }

    /// No broker reaches the quorum, and all clients continue. A leader that then loses its followers stops.
    fn lose_quorum(&mut self) -> Result<(), String> {
        (0..self.machines.len()).for_each(|node| self.cut_quorum(node, u64::MAX));
        self.wait(SESSION_TIMEOUT_MS, |_| false)?;
        self.until_progress("producers, consumers and offset commits work without a quorum", |agent| {
            agent.is_producer() || agent.is_consumer() || agent.is_committer()
        })?;
        let node = self.any_partition_leader().ok_or("no partition has a leader")?;
        self.isolate(node, u64::MAX);
        self.wait(SESSION_TIMEOUT_MS, |_| false)?;
        self.expired = Some(node);
        self.pass_time(&[600])
    }

    /// A leader loses the quorum, but not its followers. It is replaced, and then stops serving.
    fn cut_off_leader(&mut self) -> Result<(), String> {
        let node = self.any_partition_leader().ok_or("no partition has a leader")?;
        self.cut_quorum(node, u64::MAX);
        self.require_failover(node, FAILOVER_MS)?;
        let has_stopped = self.wait(SESSION_TIMEOUT_MS / 2, |it| {
            let Some(process) = &it.machines[node].process else { return false };
            process
                .look(|| process.broker().is_some_and(|it| !it.partitions().lease().serves_any_partition()))
        })?;
        if !has_stopped {
            return Err(format!("node {node} was replaced as leader, but still serves a partition"));
        }
        self.require_progress()
    }

    /// A whole ISR is cut off from a working quorum, which expires its sessions. Whatever it acknowledges meanwhile must survive.
    fn cut_off_isr(&mut self) -> Result<(), String> {
        let outsider = self.rng.index(BROKERS);
        self.isolate(outsider, u64::MAX);
        self.require_failover(outsider, FAILOVER_MS)?;
        self.require_progress()?;
        self.end_lasting_faults();
        let is_member = |node: &usize| *node < BROKERS && *node != outsider;
        let (isr, others): (Vec<usize>, Vec<usize>) = (0..self.machines.len()).partition(is_member);
        for (&member, &other) in isr.iter().flat_map(|member| others.iter().map(move |other| (member, other)))
        {
            self.cut(u64::MAX, member, other);
            self.cut(u64::MAX, other, member);
        }
        self.until(self.now_ms, "the quorum has given up on the ISR", |it| {
            it.ledger.partitions().all(|partition| partition.topic != TOPIC || partition.state.leader < 0)
        })?;
        self.until_progress("the cut-off ISR acknowledges records", Agent::is_producer)?;
        if self.rng.chance(500) {
            let node = *self.rng.pick(&isr);
            self.end(node, false);
        }
        Ok(())
    }

    fn until_progress(&mut self, goal: &str, must_work: fn(&Agent) -> bool) -> Result<(), String> {
        let before: Vec<u64> = self.agents.iter().map(Agent::progress).collect();
        self.until(self.now_ms, goal, |it| {
            let mut agents = it.agents.iter().zip(&before).filter(|(agent, _)| must_work(agent));
            agents.all(|(agent, before)| agent.progress() >= before + PROGRESS)
        })
    }
}
