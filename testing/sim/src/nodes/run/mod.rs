//! One run of one seed: a fault phase, a fault-free phase in which everything must recover, and the final checks.
//!
//! Invariant: time advances in steps of [`STEP_MS`]. Within a step, packets are delivered, then nodes run one after another, then
//! clients act. No action is visible to another participant within the same step, so their order does not matter.
mod balancing;
mod committed;
mod data_loss;
mod episodes;
mod faults;
mod mistakes;
mod no_quorum;
mod progress;
mod repair;
mod rollback;
mod scaling;
mod tiered_scenarios;
mod tiering;

use super::bit_flips::SelectedBit;
use super::bucket::SimBucket;
use super::damage;
use super::disk::Medium;
use super::kafka::{self, Agent, FIRST_CLIENT, PROBER, Prober, TOPIC, Tally};
use super::mutant::Mutant;
use super::network::{Network, Packet};
use super::node::DATA;
use super::operator::{OPERATOR, Operator};
use super::plan::{Fault, Plan, TieringSettings};
use super::process::{Process, Start};
use super::random::SeededRandom;
use super::scenario::{Scenario, is_tiered_seed};
use super::trace::Trace;
use super::zk::{Client, Ledger, ServerMessage, SessionHistory, check};
use base::Mutex;
use controller::ClusterLevel;
use repair::DiskFault;
use scaling::Traffic;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tiering::Tiering;
use tree::Digest;
use uuid::Uuid;

pub use scaling::{StageCost, tour};

/// One step of the simulation, and the minimum network delay.
const STEP_MS: u64 = 2;
/// How long recovery may take once the faults have ended.
const TIMEOUT_MS: u64 = 20_000;
/// How often the trees of the nodes are compared.
const COMPARE_MS: u64 = 400;
/// How many acknowledged writes each client needs in the fault-free phase.
const PROGRESS: u64 = 5;

/// The options of a run.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The kind of run; by default derived from the injected bug or the seed.
    pub scenario: Option<Scenario>,
    /// The number of nodes; by default derived from the seed.
    pub nodes: Option<usize>,
    /// Whether nodes have a broker; by default derived from the seed.
    pub brokers: Option<bool>,
    /// Whether the topic is tiered; by default derived from the scenario or the seed.
    pub tiered: Option<bool>,
    /// If not empty, only these bits flip: the first at a fault, and the others when its node has left the voters.
    pub flips: Vec<SelectedBit>,
    /// The injected bug.
    pub mutant: Option<Mutant>,
    /// Whether every event is printed.
    pub loud: bool,
}

/// The result of a run that violated no invariant.
#[derive(Clone, Copy, Debug)]
pub struct Clean {
    /// The hash of everything that happened.
    pub trace: u64,
    /// The number of events.
    pub events: u64,
    /// How many writes were acknowledged.
    pub writes: u64,
}

/// A host with its process.
#[derive(Default)]
struct Machine {
    medium: Arc<Mutex<Medium>>,
    process: Option<Process>,
    runs: u64,
    /// What was known to be committed when the process started.
    started_at_zxid: i64,
    /// When the next process starts, if there is none.
    starts_at_ms: u64,
    /// Until when the process is paused.
    paused_until_ms: Option<u64>,
    /// The packets that are buffered in its sockets meanwhile.
    waiting: Vec<Packet>,
    /// Whether a disk fault was injected since the process started, so that it is allowed to exit.
    disk_failed: bool,
    /// Whether a crash during a disk operation is accompanied by a power loss.
    dies_with_power: bool,
    disk_full_until_ms: Option<u64>,
    quorum_cut_until_ms: Option<u64>,
    /// The directory ID, once a process has read it.
    directory: Option<Uuid>,
    /// What happens to the disk once the process has ended.
    disk_fault_on_exit: Option<DiskFault>,
    /// Whether `zoolog recover --restored` runs before the next start.
    begins_timeline: bool,
    /// Whether the node stays down, regardless of `starts_at_ms`.
    stays_down: bool,
    /// Whether a process has served clients from this disk.
    has_served: bool,
    /// The last high watermark of its znode log.
    committed_end: i64,
    /// The run during or after which it lost records that it does not have again yet.
    degraded_in_run: Option<u64>,
    /// An older copy of the disk.
    backup: Option<Medium>,
    /// Whether bits of this disk have flipped, and whether any have since the last start.
    has_flipped_bits: bool,
    has_unread_flips: bool,
    /// The `cluster.id` line of `meta.properties` before a flipped bit changed it, until the operator has corrected it.
    intact_cluster_id: Option<String>,
    /// Whether it refused to start on a corrupt file.
    needs_disk: bool,
    /// The level that the last process supports, and the level of the next one.
    level: ClusterLevel,
    next_level: ClusterLevel,
}

impl Machine {
    fn is_blocked(&self) -> bool {
        self.process.as_ref().is_some_and(Process::is_blocked)
    }
}

struct Simulation {
    plan: Plan,
    mutant: Option<Mutant>,
    rng: SeededRandom,
    network: Arc<Network>,
    now_ms: u64,
    machines: Vec<Machine>,
    clients: Vec<Client>,
    agents: Vec<Agent>,
    operator: Operator,
    tally: Tally,
    traffic: Traffic,
    ledger: Ledger,
    /// The largest zxid of a write that was acknowledged to any client.
    floor: i64,
    writes: u64,
    digests: BTreeMap<i64, (usize, Digest)>,
    leader_terms: Vec<(u64, Option<usize>)>,
    /// The newest epoch in which any node led.
    newest_epoch: i32,
    cuts: Vec<(u64, usize, usize)>,
    /// A disk fault to inject as soon as the other nodes can tolerate it.
    disk_fault: Option<(DiskFault, usize)>,
    /// What remains of [`Options::flips`]; `None` if the bits are random.
    selected_bits: Option<std::vec::IntoIter<SelectedBit>>,
    /// The node that has lost flushed data.
    damaged_node: Option<usize>,
    /// The fault of several steps that is due or under way, and its node.
    episode: Option<(Fault, usize)>,
    /// The node that has been cut off for longer than its session lasts.
    expired: Option<usize>,
    prober: Prober,
    tiering: Tiering,
    next_fault_ms: u64,
    trouble: bool,
}

/// Runs a seed.
///
/// # Errors
/// The invariant that was violated, and how.
pub fn run(seed: u64, options: &Options) -> Result<Clean, String> {
    let mut rng = SeededRandom::new(seed);
    let for_tiering = options.tiered.filter(|tiered| *tiered);
    let brokers = options.mutant.map(Mutant::needs_brokers).or(options.brokers).or(for_tiering);
    let without_brokers = (brokers == Some(false)).then_some(Scenario::Mixed);
    let scenario = options.scenario.or(options.mutant.map(Mutant::scenario)).or(without_brokers);
    if let Some(steps) = scenario.and_then(Scenario::steps) {
        return super::generator::run_scenario(steps, seed, options);
    }
    let mut plan = scenario.unwrap_or(Scenario::of_seed(seed)).plan(&mut rng.fork(), options.nodes, brokers);
    let is_tiered = options.tiered.unwrap_or(is_tiered_seed(seed) && options.mutant.is_none());
    if plan.agents.is_some()
        && plan.scenario.has_one_history()
        && plan.scenario != Scenario::ChangedLogs
        && (is_tiered || plan.scenario.needs_tiering())
    {
        plan.settings.tiering = Some(TieringSettings::of(&mut rng, plan.scenario));
    }
    let network = Network::new(rng.fork(), plan.faulty.clone(), options.mutant, Trace::new(options.loud));
    network.note(format_args!("{plan:?}"));
    if plan.scenario == Scenario::BucketHistory {
        return super::bucket_history::run(plan, options.mutant, rng, &network);
    }
    let mut simulation = Simulation::new(plan, options.mutant, rng, network.clone());
    simulation.selected_bits = (!options.flips.is_empty()).then(|| options.flips.clone().into_iter());
    match simulation.plan.scenario {
        Scenario::Balancing => simulation.run_balancing()?,
        Scenario::BucketOutage => simulation.run_bucket_outage()?,
        Scenario::ReplacedDisks => simulation.run_replaced_disks()?,
        Scenario::UncleanElection => simulation.run_unclean_election()?,
        Scenario::RemoteDeletion => simulation.run_remote_deletion()?,
        Scenario::NoQuorum => simulation.run_no_quorum()?,
        Scenario::Rollback => simulation.run_rollback()?,
        Scenario::Clone => simulation.run_clones()?,
        Scenario::SwappedDisks => simulation.run_swapped_disks()?,
        Scenario::ChangedLogs => simulation.run_changed_logs()?,
        Scenario::ClockJumps => simulation.run_clock_jumps()?,
        _ => simulation.fault_phase()?,
    }
    if simulation.plan.scenario.has_one_history() {
        simulation.require_progress()?;
        simulation.recovery_phase()?;
        simulation.check()?;
    }
    let (trace, events) = network.trace();
    Ok(Clean { trace, events, writes: simulation.writes })
}

impl Simulation {
    fn new(plan: Plan, mutant: Option<Mutant>, mut rng: SeededRandom, network: Arc<Network>) -> Simulation {
        let machine = |&level: &ClusterLevel| Machine { level, next_level: level, ..Machine::default() };
        let machines: Vec<Machine> = plan.levels.iter().map(machine).collect();
        machines.iter().zip(1..).for_each(|(machine, identity)| machine.medium.lock().identity = identity);
        let clients = (0..plan.clients)
            .map(|client| Client::new(client, network.clone(), rng.fork(), plan.nodes, plan.think_ms))
            .collect();
        let agents = Agent::all(&plan, &network, &mut rng);
        let operator = Operator::new(network.clone(), rng.fork(), plan.nodes);
        Simulation {
            operator,
            tiering: Tiering::new(&plan, SimBucket::new(rng.clone().fork().fork(), network.clone())),
            prober: Prober::new(network.clone(), rng.fork(), plan.nodes),
            episode: None,
            expired: None,
            next_fault_ms: 500 + rng.below(plan.fault_every_ms),
            plan,
            mutant,
            rng,
            network,
            now_ms: 0,
            machines,
            clients,
            agents,
            tally: Tally::default(),
            traffic: Traffic::default(),
            ledger: Ledger::default(),
            floor: 0,
            writes: 0,
            digests: BTreeMap::new(),
            leader_terms: Vec::new(),
            newest_epoch: 0,
            cuts: Vec::new(),
            disk_fault: None,
            selected_bits: None,
            damaged_node: None,
            trouble: true,
        }
    }

    /// Runs the fault phase.
    fn fault_phase(&mut self) -> Result<(), String> {
        if self.plan.scenario != Scenario::Mixed {
            self.until_clients_have_begun()?;
            (0..self.machines.len()).for_each(|node| self.take_backup(node));
            self.schedule_fault();
        }
        let end_ms = self.now_ms + self.plan.fault_phase_ms;
        while self.now_ms < end_ms {
            self.step()?;
            if let Some((fault, node)) = self.episode {
                self.run_episode(fault, node)?;
                self.episode = None;
                self.schedule_fault();
            }
        }
        Ok(())
    }

    /// Suspends the faults and waits until every Kafka client has made progress.
    fn until_clients_have_begun(&mut self) -> Result<(), String> {
        self.next_fault_ms = u64::MAX;
        self.until(0, "all clients have begun", |simulation| {
            simulation.agents.iter().all(|agent| agent.progress() > 0)
        })
    }

    fn schedule_fault(&mut self) {
        self.next_fault_ms = self.now_ms + self.rng.between(1, 2 * self.plan.fault_every_ms);
    }

    fn until_in_sync(&mut self, begun: u64) -> Result<(), String> {
        self.until(begun, "all replicas are intact and in sync", |simulation| {
            (0..simulation.machines.len()).all(|node| simulation.is_in_sync(node))
        })
    }

    /// Runs the fault-free phase: every node recovers, every client makes progress, all trees converge, and the sessions of
    /// unresponsive clients expire.
    fn recovery_phase(&mut self) -> Result<(), String> {
        self.trouble = false;
        self.network.note(format_args!("peace"));
        self.network.set_conditions(self.plan.fair.clone());
        self.network.heal();
        self.cuts.clear();
        for machine in &mut self.machines {
            machine.starts_at_ms = machine.starts_at_ms.min(self.now_ms);
            machine.paused_until_ms = machine.paused_until_ms.map(|_| self.now_ms);
            *machine.medium.lock().pending_faults() = super::disk::PendingFaults::default();
            machine.disk_full_until_ms = None;
            machine.quorum_cut_until_ms = Some(self.now_ms);
        }
        let begun = self.now_ms;
        for node in 0..self.machines.len() {
            // Producers have had to continue without this. As in Kafka, a replica that had an I/O error stays offline until a restart.
            let machine = &mut self.machines[node];
            machine.next_level = ClusterLevel::CURRENT;
            if machine.disk_failed || machine.level < machine.next_level {
                self.end(node, false);
            }
        }
        for client in &mut self.clients {
            client.done = 0;
        }
        self.until(begun, "damaged disks are replaced", |simulation| simulation.damaged_node.is_none())?;
        self.until_in_sync(begun)?;
        let begun = self.now_ms;
        let wanted = if self.plan.scenario == Scenario::Mixed { PROGRESS } else { 1 };
        let before: Vec<u64> = self.agents.iter().map(Agent::progress).collect();
        self.until(begun, "every client makes progress", |simulation| {
            let mut clients = simulation.clients.iter();
            clients.all(|client| client.is_unresponsive() || client.done >= wanted)
        })?;
        self.until(begun, "every client of Kafka makes progress", |simulation| {
            let mut agents = simulation.agents.iter().zip(&before);
            agents.all(|(agent, before)| agent.progress() >= before + wanted)
        })?;
        for client in &mut self.clients {
            client.works = false;
        }
        self.agents.iter_mut().for_each(Agent::become_idle);
        self.until(begun, "nothing is in flight", |simulation| {
            simulation.clients.iter().all(|client| client.is_unresponsive() || client.is_idle())
        })?;
        self.until(begun, "silent sessions end and their ephemerals with them", |simulation| {
            let Some(ensemble) = simulation.machines[0].process.as_ref().and_then(Process::ensemble) else {
                return false;
            };
            let silent = simulation.clients.iter().filter(|client| client.is_unresponsive());
            let mut silent = silent.filter_map(Client::session);
            silent.all(|id| ensemble.read(|view| view.tree().session(tree::SessionId(id)).is_none()))
        })?;
        let known = RefCell::new((0, None));
        self.until(
            begun,
            "all batches are acknowledged and read, no transaction hangs, and the replicas are equal",
            |simulation| {
                let version: u64 =
                    simulation.machines.iter().map(|machine| machine.medium.lock().version()).sum();
                if known.borrow().0 != version {
                    known.replace((version, simulation.ends_of_partitions()));
                }
                let Some(ends) = &known.borrow().1 else { return simulation.agents.is_empty() };
                simulation.agents.iter().all(|agent| agent.is_done(ends))
            },
        )?;
        self.until(begun, "the members of each group share its partitions", |simulation| {
            simulation.agents.is_empty() || !simulation.plan.has_groups || simulation.tally.is_settled()
        })?;
        if self.plan.settings.tiering.is_some() {
            self.finish_tiering()?;
        }
        self.until(self.now_ms, "all nodes have the same tree", Simulation::have_all_applied)
    }

    /// Where the partitions end, if all replicas of each have the same bytes. Tiered replicas may start at different offsets.
    fn ends_of_partitions(&self) -> Option<BTreeMap<i32, i64>> {
        let mut ends = BTreeMap::new();
        for partition in 0..kafka::PARTITIONS {
            let mut logs = self.machines.iter().map(|machine| log_of(&machine.medium.lock(), partition));
            let mut logs: Vec<Vec<u8>> = logs.by_ref().flatten().collect();
            logs.sort_by_key(Vec::len);
            let longest = logs.pop()?;
            let agrees = |log: &Vec<u8>| {
                *log == longest || (self.plan.settings.tiering.is_some() && longest.ends_with(log))
            };
            if logs.len() + 1 != self.machines.len().min(3) || !logs.iter().all(agrees) {
                return None;
            }
            let mut offsets = self.machines.iter().filter_map(|machine| machine.local_offsets(partition));
            let end = offsets.next()?.end;
            ends.insert(partition, offsets.all(|other| other.end == end).then_some(end)?);
        }
        Some(ends)
    }

    fn until(&mut self, begun: u64, what: &str, done: impl Fn(&Simulation) -> bool) -> Result<(), String> {
        while !done(self) {
            if self.now_ms > begun + TIMEOUT_MS {
                return Err(format!(
                    "{TIMEOUT_MS} ms after the last fault it is not so that {what}: {}",
                    self.state()
                ));
            }
            self.step()?;
        }
        self.network.note(format_args!("{what}"));
        Ok(())
    }

    /// A one-line summary of the current state.
    fn state(&self) -> String {
        let nodes: Vec<String> = (0..self.machines.len())
            .map(|node| match self.ensemble(node) {
                Some(ensemble) => {
                    let process = self.machines[node].process.as_ref().expect("it has an ensemble");
                    process.look(|| {
                        let (status, leader) = (ensemble.status(), ensemble.leader());
                        let serves = process.serves();
                        format!(
                            "node {node}: epoch {} zxid {} leader {leader:?} serves {serves}",
                            status.epoch, status.last_zxid
                        )
                    })
                }
                None => format!("node {node}: down"),
            })
            .collect();
        let clients: Vec<String> = self
            .clients
            .iter()
            .map(|client| {
                format!("open {} silent {} done {}", client.is_open(), client.is_unresponsive(), client.done)
            })
            .collect();
        let agents: Vec<u64> = self.agents.iter().map(Agent::progress).collect();
        let logs: Vec<Vec<Option<usize>>> = self
            .machines
            .iter()
            .map(|machine| {
                let medium = machine.medium.lock();
                (0..kafka::PARTITIONS)
                    .map(|partition| log_of(&medium, partition).map(|log| log.len()))
                    .collect()
            })
            .collect();
        let disks: Vec<String> =
            self.machines.iter().map(|machine| damage::shown(&machine.medium.lock())).collect();
        let is_waiting =
            |it: &&super::zk::PartitionEntry| it.state.leader < 0 || it.state.isr.len() < it.replicas.len();
        let waiting: Vec<_> = self.ledger.partitions().filter(is_waiting).collect();
        let flipped: Vec<Vec<_>> = self
            .machines
            .iter()
            .map(|machine| machine.medium.lock().flipped_files().map(Path::to_owned).collect())
            .collect();
        let kafka = format!(
            "kafka clients: {agents:?}, logs: {logs:?}, flipped bits: {flipped:?}, not in sync: {waiting:?}, disks: {}",
            disks.join("; ")
        );
        format!(
            "{}; clients: {}; ledger to {}; {kafka}",
            nodes.join(", "),
            clients.join(", "),
            self.ledger.end()
        )
    }

    fn ensemble(&self, node: usize) -> Option<ensemble::Ensemble> {
        self.machines[node].process.as_ref()?.ensemble()
    }

    /// Whether every node has applied everything that was ever committed.
    fn have_all_applied(&self) -> bool {
        (0..self.machines.len()).all(|node| {
            let process = self.machines[node].process.as_ref();
            process.and_then(Process::topic).is_some_and(|topic| topic.high_watermark() == self.ledger.end())
        })
    }

    fn step(&mut self) -> Result<(), String> {
        self.now_ms += STEP_MS;
        self.network.at(self.now_ms);
        let is_exclusive = self.episode.is_some() && self.plan.scenario != Scenario::Mixed;
        if self.trouble && !is_exclusive && self.now_ms >= self.next_fault_ms {
            self.fault();
            self.schedule_fault();
        }
        self.end_of_faults();
        self.step_disk_faults();
        for node in 0..self.machines.len() {
            self.resume(node)?;
        }
        while let Some(packet) = self.network.arrived() {
            self.traffic.count(&packet);
            self.deliver(packet)?;
        }
        for node in 0..self.machines.len() {
            self.run_node(node)?;
        }
        if self.plan.settings.tiering.is_some() {
            self.step_tiering()?;
        }
        for client in &mut self.clients {
            client.tick(self.now_ms, self.floor);
        }
        for agent in &mut self.agents {
            agent.tick(self.now_ms, &mut self.tally);
        }
        if self.trouble && !self.agents.is_empty() {
            self.prober.tick(self.now_ms, &self.tally, self.expired);
        }
        self.check_levels()?;
        self.note_leader();
        if !self.plan.scenario.has_one_history() {
            return Ok(());
        }
        self.operate();
        if self.now_ms.is_multiple_of(COMPARE_MS) {
            self.compare_trees()?;
            if self.trouble && self.rng.chance(300) {
                let node = self.rng.index(self.machines.len());
                self.take_backup(node);
            }
        }
        Ok(())
    }

    fn deliver(&mut self, packet: Packet) -> Result<(), String> {
        let node = match &packet {
            Packet::Call { line, .. } => line.to,
            Packet::Return { call, .. } => match self.network.caller(*call) {
                Some(run) => run.node,
                None => return Ok(()),
            },
            Packet::ToNode { node, .. } | Packet::KafkaRequest { node, .. } => *node,
            Packet::ToClient { .. } | Packet::KafkaResponse { .. } => usize::MAX,
        };
        if let Packet::KafkaResponse { client: OPERATOR, connection, frame, .. } = packet {
            return self.operator.receive(connection, frame, self.now_ms);
        }
        if let Packet::KafkaResponse { client: PROBER, connection, frame, .. } = packet {
            return self.prober.receive(connection, frame, &self.tally, self.expired);
        }
        if let Packet::KafkaResponse { client, connection, run, frame } = packet {
            let agent = &mut self.agents[client - FIRST_CLIENT];
            return agent.receive((connection, run), frame, self.now_ms, &mut self.tally);
        }
        if let Packet::ToClient { client, connection, message } = packet {
            self.network.note(format_args!("to client {client}.{connection}: {message:?}"));
            if let Some(zxid) = self.clients[client].receive(connection, message, self.now_ms)? {
                self.floor = self.floor.max(zxid);
                self.writes += 1;
            }
            return Ok(());
        }
        let machine = &mut self.machines[node];
        if machine.paused_until_ms.is_some() {
            machine.waiting.push(packet);
            return Ok(());
        }
        if let Packet::Call { line, call, .. } = &packet
            && !self.network.accept(line, *call)
        {
            return Ok(());
        }
        let process = machine.process.as_mut().filter(|_| self.network.reaches(node, &packet));
        match (process, packet) {
            (Some(process), packet) => process.deliver(packet),
            (None, Packet::ToNode { client, connection, .. }) => {
                let message = ServerMessage::Gone;
                self.network.carry(Packet::ToClient { client, connection, message });
            }
            (None, Packet::KafkaRequest { client, connection, .. }) => {
                self.network.carry(Packet::KafkaResponse { client, connection, run: 0, frame: None });
            }
            (None, _) => {}
        }
        Ok(())
    }

    /// Resumes a paused process when it is due. Its clock jumps ahead and its sockets are full.
    fn resume(&mut self, node: usize) -> Result<(), String> {
        let machine = &mut self.machines[node];
        if machine.paused_until_ms.is_none_or(|until| self.now_ms < until) {
            return Ok(());
        }
        machine.paused_until_ms = None;
        if let Some(process) = &mut machine.process {
            process.wake(self.now_ms);
        }
        // A node that was the leader when it was paused may respond once more before it learns that it was deposed.
        self.leader_terms.push((self.now_ms, None));
        for packet in std::mem::take(&mut machine.waiting) {
            self.deliver(packet)?;
        }
        Ok(())
    }

    fn run_node(&mut self, node: usize) -> Result<(), String> {
        let machine = &mut self.machines[node];
        if machine.process.is_none() {
            if self.now_ms >= machine.starts_at_ms && !machine.stays_down {
                self.start(node);
            } else {
                return Ok(());
            }
        }
        let machine = &mut self.machines[node];
        if machine.paused_until_ms.is_some() {
            return Ok(());
        }
        let Some(process) = &mut machine.process else { return Ok(()) };
        super::trace::set_running(self.now_ms, node);
        process.advance(self.now_ms);
        let serves = process.serves();
        machine.has_served |= serves;
        machine.begins_timeline &= !process.has_recovered();
        machine.directory = process.directory().or(machine.directory);
        if let Some(panic) = super::panics::taken() {
            return Err(format!("node {node} panicked: {panic}"));
        }
        if let Some(reason) = process.ended() {
            // A node restarts after it has lost committed entries, which is an error in all other scenarios.
            let restarts = process.ensemble().is_some_and(|it| it.must_restart());
            let reason = reason.filter(|_| !restarts || self.plan.scenario.has_one_history());
            self.follow(node)?;
            let machine = &mut self.machines[node];
            self.network.note(format_args!("node {node} ended: {reason:?}"));
            // Refusing to start is a correct reaction to a corrupt file, also to one that was rewritten with a corrupt cluster ID.
            let is_corrupt =
                machine.intact_cluster_id.is_some() || machine.medium.lock().flipped_files().next().is_some();
            machine.needs_disk = reason.is_some() && !serves && is_corrupt;
            if let Some(reason) = reason.filter(|_| !machine.disk_failed && !machine.needs_disk) {
                return Err(format!("node {node} gave up without a reason of ours: {reason}"));
            }
            let power = machine.dies_with_power;
            self.end(node, power);
            return Ok(());
        }
        self.follow(node)
    }

    /// Runs the operator. Disks and voters are never changed at the same time.
    fn operate(&mut self) {
        let may_change = self.trouble && self.damaged_node.is_none();
        let directories = |node: usize| self.machines[node].directory;
        self.operator.tick(self.now_ms, self.ledger.voter_sets(), may_change, directories);
    }

    fn note_leader(&mut self) {
        let leads = |node: usize| {
            let ensemble = self.ensemble(node)?;
            (ensemble.leader() == Some(node as i32)).then(|| (ensemble.status().epoch, node))
        };
        let leaders: Vec<(i32, usize)> = (0..self.machines.len()).filter_map(leads).collect();
        let epochs = leaders.iter().map(|(epoch, _)| *epoch);
        self.newest_epoch = epochs.fold(self.newest_epoch, i32::max);
        let is_paused = |node: usize| self.machines[node].paused_until_ms.is_some();
        let mut leaders = leaders.into_iter().filter(|(_, node)| !is_paused(*node));
        // An isolated leader that is unaware of a newer epoch doesn't count, even if that epoch's leader is gone too.
        let leader = leaders.next().filter(|(epoch, _)| *epoch == self.newest_epoch);
        let leader = leader.map(|(_, node)| node).filter(|_| leaders.next().is_none());
        if self.leader_terms.last().map(|(_, leader)| *leader) != Some(leader) {
            self.network.note(format_args!("leader {leader:?}"));
            self.leader_terms.push((self.now_ms, leader));
        }
    }

    fn compare_trees(&mut self) -> Result<(), String> {
        for node in 0..self.machines.len() {
            let Some(ensemble) = self.ensemble(node) else { continue };
            let (zxid, digest) = ensemble.read(|view| (view.last_zxid().0, view.tree().digest()));
            let (other, known) = *self.digests.entry(zxid).or_insert((node, digest));
            if known != digest {
                return Err(format!("nodes {other} and {node} have different trees at zxid {zxid}"));
            }
        }
        Ok(())
    }

    fn start(&mut self, node: usize) {
        let machine = &mut self.machines[node];
        machine.runs += 1;
        machine.started_at_zxid = self.ledger.end();
        machine.disk_failed = machine.medium.lock().pending_faults().is_planted();
        machine.disk_failed |= damage::is_corrupt(&machine.medium.lock());
        (machine.level, machine.has_unread_flips) = (machine.next_level, false);
        machine.dies_with_power = false;
        self.network.note(format_args!("node {node} starts, run {}", machine.runs));
        machine.process = Some(Process::start(Start {
            node,
            number: machine.runs,
            nodes: self.plan.nodes,
            settings: &self.plan.settings,
            network: &self.network,
            medium: &machine.medium,
            bucket: &self.tiering.bucket,
            has_broker: self.plan.agents.is_some(),
            level: machine.level,
            begins_timeline: machine.begins_timeline,
            mutant: self.mutant,
            rng: self.rng.fork(),
            now_ms: self.now_ms - STEP_MS,
        }));
        self.network.listens(node, Some(machine.runs));
    }

    /// Ends a process, which restarts after a delay.
    fn end(&mut self, node: usize, power: bool) {
        let machine = &mut self.machines[node];
        let Some(mut process) = machine.process.take() else { return };
        self.network.listens(node, None);
        let close_packets = process.close_packets();
        machine.medium.lock().process_ended();
        process.kill();
        machine.paused_until_ms = None;
        machine.waiting.clear();
        machine.disk_full_until_ms = None;
        let pause = if self.trouble { self.rng.between(10, 1_200) } else { 10 };
        machine.starts_at_ms = self.now_ms + pause;
        for close_packet in close_packets {
            self.network.carry(close_packet);
        }
        if self.rng.chance(200) {
            self.take_backup(node);
        }
        if power {
            self.lose_pages(node);
        }
        self.inject_fault_after_exit(node);
    }

    fn check(&mut self) -> Result<(), String> {
        self.compare_trees()?;
        let lives: Vec<&SessionHistory> = self.clients.iter().flat_map(|client| &client.lives).collect();
        check(&lives, &self.ledger, &self.leader_terms)?;
        self.operator.check(self.ledger.voter_sets())?;
        self.tally.forget_deleted();
        kafka::check(&self.tally, self.plan.has_groups)
    }
}

/// A node's log of one partition of the workload's topic; none if it has no such log.
fn log_of(medium: &Medium, partition: i32) -> Option<Vec<u8>> {
    let dir = Path::new(DATA).join(format!("{TOPIC}-{partition}"));
    let files = medium.list(&dir);
    let is_log = |path: &Path| path.extension().is_some_and(|extension| extension == "log");
    let segments: Vec<&[u8]> =
        files.iter().filter(|(path, _)| is_log(path)).map(|(_, content)| *content).collect();
    (!segments.is_empty()).then(|| segments.concat())
}

/// The segments among the files of a log, by base offset.
fn segments<'a>(files: &[(PathBuf, &'a [u8])]) -> BTreeMap<i64, &'a [u8]> {
    files
        .iter()
        .filter_map(|(path, content)| {
            let base = path.file_name()?.to_str()?.strip_suffix(".log")?.parse().ok()?;
            Some((base, *content))
        })
        .collect()
}
