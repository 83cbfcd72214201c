//! The machines of one or two clusters on one network, the runtime of their clients, and the random faults.
//!
//! Invariant: no random fault loses data that a cluster has acknowledged.
use super::bucket::SimBucket;
use super::disk::Medium;
use super::executor::Executor;
use super::network::{Network, Packet};
use super::plan::{Fault, Plan};
use super::process::{Process, Start};
use super::random::SeededRandom;
use super::{panics, trace};
use base::Mutex;
use controller::ClusterLevel;
use std::ops::Range;
use std::sync::Arc;

const STEP_MS: u64 = 2;
/// The length of a step while no packet is in transit. A packet that a node sends during a step leaves at its end.
const IDLE_STEP_MS: u64 = 40;

#[derive(Default)]
pub(super) struct Host {
    pub(super) medium: Arc<Mutex<Medium>>,
    pub(super) process: Option<Process>,
    runs: u64,
    pub(super) starts_at_ms: u64,
    /// Whether it stays down, regardless of `starts_at_ms`.
    pub(super) stays_down: bool,
    /// The level that its next process supports.
    pub(super) level: ClusterLevel,
    /// Whether `zoolog recover --restored` runs before the next start.
    pub(super) begins_timeline: bool,
    pub(super) paused_until_ms: Option<u64>,
    /// The packets in its sockets while it is paused.
    waiting: Vec<Packet>,
}

/// A node has failed without being killed.
pub(super) struct Exit {
    pub(super) node: usize,
    pub(super) reason: String,
    /// Whether the binary would start it again, because it has found that its znode log diverges.
    pub(super) restarts: bool,
}

pub(super) struct Hosts {
    pub(super) plan: Plan,
    pub(super) rng: SeededRandom,
    pub(super) network: Arc<Network>,
    pub(super) now_ms: u64,
    pub(super) all: Vec<Host>,
    /// On the network, the clients are one more node.
    pub(super) clients: Executor,
    /// No fault begins after this time.
    pub(super) faults_until_ms: u64,
    /// The bucket of each cluster.
    pub(super) buckets: [SimBucket; 2],
    pub(super) exits: Vec<Exit>,
    /// The end, the sender and the receiver of each network partition.
    pub(super) cuts: Vec<(u64, usize, usize)>,
}

impl Hosts {
    pub(super) fn new(plan: Plan, mut rng: SeededRandom, network: Arc<Network>) -> Hosts {
        let clusters = 1 + usize::from(plan.settings.has_two_clusters);
        let all: Vec<Host> = (0..clusters * plan.nodes).map(|_| Host::default()).collect();
        all.iter().zip(1..).for_each(|(host, identity)| host.medium.lock().identity = identity);
        network.listens(all.len(), Some(0));
        let mut of_buckets = rng.fork();
        let buckets = [(); 2].map(|()| SimBucket::new(of_buckets.fork(), network.clone()));
        Hosts {
            plan,
            rng,
            network,
            now_ms: 0,
            all,
            clients: Executor::new(),
            faults_until_ms: 0,
            buckets,
            exits: Vec::new(),
            cuts: Vec::new(),
        }
    }

    pub(super) fn nodes_of(&self, cluster: usize) -> Range<usize> {
        cluster * self.plan.nodes..(cluster + 1) * self.plan.nodes
    }

    /// One step until the next packet arrives.
    pub(super) fn step_to_next_packet(&mut self) -> Result<(), String> {
        let idle_ms =
            self.network.next_arrival_ms().map_or(u64::MAX, |at_ms| at_ms.saturating_sub(self.now_ms));
        self.advance(idle_ms.clamp(STEP_MS, IDLE_STEP_MS))
    }

    /// One step of any length. It is an error if a task panics.
    pub(super) fn advance(&mut self, step_ms: u64) -> Result<(), String> {
        self.now_ms += step_ms;
        let (now_ms, has_faults) = (self.now_ms, self.now_ms < self.faults_until_ms);
        self.network.at(now_ms);
        self.network.set_conditions(if has_faults { &self.plan.faulty } else { &self.plan.fair }.clone());
        if has_faults && self.rng.below(self.plan.fault_every_ms) < step_ms {
            self.fault();
        }
        if self.cuts.extract_if(.., |cut| cut.0 <= now_ms).count() > 0 {
            self.network.heal();
            self.cuts.iter().for_each(|cut| self.network.cut(cut.1, cut.2, true));
        }
        for node in 0..self.all.len() {
            let host = &mut self.all[node];
            if host.paused_until_ms.take_if(|until| *until <= now_ms).is_some() {
                host.process.iter_mut().for_each(|process| process.wake(now_ms));
                std::mem::take(&mut host.waiting).into_iter().for_each(|packet| self.deliver(packet));
            }
        }
        while let Some(packet) = self.network.arrived() {
            self.deliver(packet);
        }
        self.buckets.iter().for_each(|bucket| drop(bucket.advance(now_ms)));
        (0..self.all.len()).for_each(|node| self.run_node(node));
        self.clients.run_until(now_ms, false);
        panics::taken().map_or(Ok(()), |panic| Err(format!("a task panicked: {panic}")))
    }

    fn deliver(&mut self, packet: Packet) {
        let node = match &packet {
            Packet::Call { line, .. } => Some(line.to),
            Packet::Return { call, .. } => self.network.caller(*call).map(|run| run.node),
            _ => None,
        };
        match (node.and_then(|node| self.all.get_mut(node)), packet) {
            (Some(host), packet) if host.paused_until_ms.is_some() => host.waiting.push(packet),
            (_, Packet::Return { call, result }) => self.network.finish(call, result),
            (_, Packet::Call { line, call, .. }) if !self.network.accept(&line, call) => {}
            (Some(Host { process: Some(process), .. }), packet) => process.deliver(packet),
            _ => {}
        }
    }

    fn run_node(&mut self, node: usize) {
        let host = &mut self.all[node];
        if host.process.is_none() && !host.stays_down && self.now_ms >= host.starts_at_ms {
            host.runs += 1;
            self.network.listens(node, Some(host.runs));
            host.process = Some(Process::start(Start {
                node,
                number: host.runs,
                nodes: self.plan.nodes,
                settings: &self.plan.settings,
                network: &self.network,
                medium: &host.medium,
                bucket: &self.buckets[node / self.plan.nodes],
                has_broker: true,
                level: host.level,
                begins_timeline: host.begins_timeline,
                mutant: self.network.mutant(),
                rng: self.rng.fork(),
                now_ms: self.now_ms,
            }));
        }
        let Some(process) = host.process.as_mut().filter(|_| host.paused_until_ms.is_none()) else {
            return;
        };
        trace::set_running(self.now_ms, node);
        process.advance(self.now_ms);
        host.begins_timeline = host.begins_timeline && !process.has_recovered();
        if let Some(failure) = process.ended() {
            let restarts = process.ensemble().is_some_and(|it| it.must_restart());
            self.exits.extend(failure.map(|reason| Exit { node, reason, restarts }));
            self.kill(node);
        }
    }

    /// Ends a process, which starts again soon. With the default flush settings, the machine may also lose its power.
    pub(super) fn kill(&mut self, node: usize) {
        let host = &mut self.all[node];
        let Some(process) = host.process.take() else { return };
        self.network.note(format_args!("node {node} ends"));
        host.medium.lock().process_ended();
        self.network.listens(node, None);
        self.network.reset_connections_to(node);
        drop(process);
        if self.plan.settings.durable && self.rng.chance(500) {
            host.medium.lock().lose_power(&mut self.rng);
        }
        host.waiting.clear();
        (host.paused_until_ms, host.starts_at_ms) = (None, self.now_ms + self.rng.between(20, 1_000));
    }

    fn fault(&mut self) {
        let (fault, count) = (*self.rng.pick(&self.plan.faults), self.all.len());
        let (node, other) = (self.rng.index(count), self.rng.index(count));
        let until_ms = self.now_ms + self.rng.between(50, 2_000);
        self.network.note(format_args!("fault {fault:?} at node {node} until {until_ms}"));
        let host = &mut self.all[node];
        match fault {
            Fault::DieWriting => host.medium.lock().pending_faults().dies_after = Some(self.rng.below(20)),
            Fault::Stop => host.process.iter().for_each(Process::stop),
            Fault::Pause => host.paused_until_ms = host.process.as_ref().map(|_| until_ms),
            Fault::CutOneWay => self.cut(node, other, until_ms),
            Fault::Isolate => self.separate(node, 0..count, until_ms),
            Fault::CutOff => self.separate(node, self.nodes_of(other / self.plan.nodes), until_ms),
            _ => self.kill(node),
        }
    }

    pub(super) fn separate(&mut self, node: usize, others: Range<usize>, until_ms: u64) {
        for other in others {
            self.cut(node, other, until_ms);
            self.cut(other, node, until_ms);
        }
    }

    fn cut(&mut self, from: usize, to: usize, until_ms: u64) {
        if from != to {
            self.network.cut(from, to, true);
            self.cuts.push((until_ms, from, to));
        }
    }
}
