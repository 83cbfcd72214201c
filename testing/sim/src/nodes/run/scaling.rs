//! Runs a sequence of maintenance operations and measures each, to compare clusters of different sizes.
//!
//! Invariants: the number of partitions per node is constant. The usual clients run meanwhile, and the usual
//! invariants are checked.
use super::super::network::{Network, Packet};
use super::super::plan::Plan;
use super::super::process::Process;
use super::super::random::SeededRandom;
use super::super::trace::Trace;
use super::{Simulation, TIMEOUT_MS};
use controller::Controller;
use controller::admin::{NewTopic, WantedReassignment};
use controller::view::PartitionView;
use std::collections::BTreeMap;

const WIDE: &str = "wide";
/// How many of its partitions each node leads.
const PARTITIONS_OF_A_NODE: usize = 20;
const COPIES: usize = 3;

/// The traffic between nodes.
#[derive(Default)]
pub(super) struct Traffic {
    /// By the node that was called.
    calls: BTreeMap<usize, u64>,
    bytes: usize,
}

impl Traffic {
    pub(super) fn count(&mut self, packet: &Packet) {
        if let Packet::Call { line, .. } = packet {
            *self.calls.entry(line.to).or_default() += 1;
        }
        if let Packet::Call { frame, .. } | Packet::Return { result: Ok(frame), .. } = packet {
            self.bytes += frame.len();
        }
    }
}

/// The cost of one stage, including the concurrent client workload.
#[derive(Clone, Copy, Debug)]
pub struct StageCost {
    /// What was done.
    pub name: &'static str,
    /// Simulated time, which only messages and timers consume.
    pub ms: u64,
    /// Calls between nodes.
    pub calls: u64,
    /// The calls to the node that received the most.
    pub calls_of_busiest: u64,
    /// The size of all requests and responses.
    pub bytes: usize,
}

type Act = fn(&mut Simulation) -> Result<(), String>;

const STAGES: [(&str, Act); 6] = [
    ("a topic is created", Simulation::create_wide),
    ("a quiet second", Simulation::idle_one_second),
    ("the quorum's leader is lost", Simulation::lose_leader),
    ("it comes back", Simulation::restart_stopped),
    ("a rolling restart", Simulation::roll),
    ("each partition moves one replica", Simulation::rebalance),
];

/// Runs a cluster of three or more nodes through all stages.
///
/// # Errors
/// A stage timed out, or an invariant was violated.
pub fn tour(seed: u64, nodes: usize, loud: bool) -> Result<Vec<StageCost>, String> {
    if nodes < COPIES {
        return Err(format!("a tour takes {COPIES} nodes or more"));
    }
    let (mut rng, plan) = (SeededRandom::new(seed), Plan::fault_free(nodes));
    let network = Network::new(rng.fork(), plan.fair.clone(), None, Trace::new(loud));
    let mut simulation = Simulation::new(plan, None, rng, network);
    simulation.trouble = false;
    simulation.until(0, "all nodes know each other", |simulation| {
        simulation.controllers().filter(|controller| controller.view().brokers.len() == nodes).count()
            == nodes
    })?;
    let legs =
        STAGES.into_iter().map(|(name, act)| simulation.run_stage(name, act)).collect::<Result<_, _>>()?;
    simulation.recovery_phase()?;
    simulation.check()?;
    Ok(legs)
}

impl Simulation {
    fn run_stage(&mut self, name: &'static str, act: Act) -> Result<StageCost, String> {
        let begun = self.now_ms;
        self.traffic = Traffic::default();
        act(self)?;
        let Traffic { calls, bytes } = &self.traffic;
        let calls_of_busiest = calls.values().copied().max().unwrap_or_default();
        Ok(StageCost {
            name,
            ms: self.now_ms - begun,
            calls: calls.values().sum(),
            calls_of_busiest,
            bytes: *bytes,
        })
    }

    fn controllers(&self) -> impl Iterator<Item = Controller> {
        self.machines.iter().filter_map(|machine| machine.process.as_ref()?.controller())
    }

    /// Steps until `holds` is true for each partition of the wide topic, in the view of every serving node.
    fn until_all(&mut self, what: &str, holds: impl Fn(usize, &PartitionView) -> bool) -> Result<(), String> {
        let is_seen = |controller: Controller| {
            let view = controller.view();
            view.topic(WIDE)
                .is_some_and(|topic| topic.partitions.iter().enumerate().all(|(index, it)| holds(index, it)))
        };
        self.until(self.now_ms, what, |simulation| simulation.controllers().all(&is_seen))
    }

    /// Starts an operation on the first node. Its result appears in the views.
    fn send_request<F: Future<Output: Send> + Send + 'static>(
        &self,
        work: impl FnOnce(Controller) -> F,
    ) -> Result<(), String> {
        let process = self.machines[0].process.as_ref().ok_or("the first node is down")?;
        let controller = process.controller().ok_or("the first node doesn't serve")?;
        process.look(|| drop(tokio::spawn(work(controller))));
        Ok(())
    }

    fn create_wide(&mut self) -> Result<(), String> {
        let nodes = self.machines.len();
        let assignments =
            (0..nodes * PARTITIONS_OF_A_NODE).map(|index| (index as i32, replicas(index, nodes, 0)));
        let (name, assignments) = (WIDE.to_owned(), assignments.collect());
        let topic =
            NewTopic { name, partitions: -1, replication_factor: -1, assignments, configs: Vec::new() };
        self.send_request(
            |controller| async move { controller.create_topic(&topic, false, TIMEOUT_MS).await },
        )?;
        self.until_all("the wide topic is there", |_, partition| is_whole(partition))
    }

    fn idle_one_second(&mut self) -> Result<(), String> {
        let end = self.now_ms + 1_000;
        self.until(self.now_ms, "a second is over", |simulation| simulation.now_ms >= end)
    }

    fn lose_leader(&mut self) -> Result<(), String> {
        let node =
            self.leader_terms.last().and_then(|(_, leader)| *leader).ok_or("nobody leads the quorum")?;
        self.end(node, false);
        self.machines[node].starts_at_ms = u64::MAX;
        self.until_all("others lead", |_, partition| {
            partition.leader >= 0 && !partition.isr.contains(&(node as i32))
        })
    }

    fn restart_stopped(&mut self) -> Result<(), String> {
        for machine in &mut self.machines {
            machine.starts_at_ms = machine.starts_at_ms.min(self.now_ms);
        }
        self.until(self.now_ms, "all nodes serve", |simulation| {
            simulation.controllers().count() == simulation.machines.len()
        })?;
        self.until_all("all replicas are in sync", |_, partition| is_whole(partition))
    }

    fn roll(&mut self) -> Result<(), String> {
        for node in 0..self.machines.len() {
            let runs = self.machines[node].runs;
            self.machines[node].process.iter().for_each(Process::stop);
            self.until(self.now_ms, "the node has started anew", |simulation| {
                simulation.machines[node].runs > runs
            })?;
            self.restart_stopped()?;
        }
        Ok(())
    }

    fn rebalance(&mut self) -> Result<(), String> {
        let nodes = self.machines.len();
        let moved = |index| WantedReassignment {
            topic: WIDE.into(),
            partition: index as i32,
            replicas: Some(replicas(index, nodes, 1)),
        };
        let wanted: Vec<_> = (0..nodes * PARTITIONS_OF_A_NODE).map(moved).collect();
        self.send_request(|controller| async move {
            controller.alter_partition_reassignments(wanted, false, TIMEOUT_MS).await
        })?;
        self.until_all("all have moved", |index, partition| {
            partition.replicas == replicas(index, nodes, 1) && is_whole(partition)
        })
    }
}

fn is_whole(partition: &PartitionView) -> bool {
    partition.leader >= 0 && partition.isr.len() == COPIES
}

/// Three nodes of a partition's node sequence, starting at index `first`. Strides differ between partitions, so that each node
/// shares replicas with many others.
fn replicas(index: usize, nodes: usize, first: usize) -> Vec<i32> {
    let stride = 1 + index / nodes % ((nodes - 1) / COPIES).max(1);
    (first..first + COPIES).map(|place| ((index + place * stride) % nodes) as i32).collect()
}
