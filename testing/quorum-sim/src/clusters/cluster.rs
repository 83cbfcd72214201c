//! A simulated cluster with virtual time: nodes that crash, and a network that drops, duplicates, delays and partitions.
//!
//! Invariants: one seed determines everything. A violated invariant panics with a description.

use quorum::message::{Request, Response};
use quorum::{Config, Event, LogOffset, LogView, Quorum};
use uuid::Uuid;

use super::clock::Clock;
use super::loss::Loss;
use super::node_io::{Item, NodeIo};
use super::traffic::{FaultRates, Requester, Traffic};
use crate::coverage::{Coverage, CoveragePoint};
use crate::log::{Entry, Payload, VirtualLog};
use crate::mutant::Mutant;
use crate::node::{Disk, Node};
use crate::shell::{Shell, Stop};

/// A host: a node and the state of its process.
pub(super) struct Machine {
    pub(super) config: Config,
    /// While the process is down, the core keeps its last state and is not used.
    pub(super) node: Node,
    pub(super) is_up: bool,
    /// Counts starts, to recognize events from an earlier incarnation.
    pub(super) generation: u64,
    is_flushing: bool,
    paused_until: u64,
    clock: Clock,
    /// The committed offset that the last process recorded.
    noted: i64,
    /// Whether the core reported that its shutdown is complete.
    pub(super) has_left: bool,
}

pub struct Cluster {
    pub(super) machines: Vec<Machine>,
    pub(super) traffic: Traffic,
}

impl Cluster {
    /// An empty cluster without faults.
    pub fn new(seed: u64) -> Self {
        Self { machines: Vec::new(), traffic: Traffic::new(seed) }
    }

    /// An empty cluster with a planted bug, which optionally prints every event to standard error.
    pub fn with_mutant(seed: u64, mutant: Option<Mutant>, is_verbose: bool) -> Self {
        let mut cluster = Self::new(seed);
        cluster.traffic.mutant = mutant;
        cluster.traffic.is_verbose = is_verbose;
        cluster
    }

    /// Adds a node with an empty disk, and starts it.
    pub fn add(&mut self, config: Config) {
        let (id, clock) = (config.local.id, Clock::new());
        let disk = Disk::default();
        let now = clock.shows(self.traffic.now);
        let (quorum, _) =
            Quorum::start(config.clone(), disk.start(), &disk.log, now).expect("the configuration is valid");
        let node = Node::new(config.local, disk, quorum);
        self.machines.push(Machine {
            config,
            node,
            is_up: false,
            generation: 0,
            is_flushing: false,
            paused_until: 0,
            clock,
            noted: 0,
            has_left: false,
        });
        self.start(id);
    }

    // ---- queries -----------------------------------------------------------------------------------------------------

    fn place(&self, id: i32) -> usize {
        let found = self.machines.iter().position(|machine| machine.node.id() == id);
        found.expect("the node was added")
    }

    pub(super) fn machine(&self, id: i32) -> &Machine {
        &self.machines[self.place(id)]
    }

    pub(super) fn machine_mut(&mut self, id: i32) -> &mut Machine {
        let place = self.place(id);
        &mut self.machines[place]
    }

    /// The node IDs, in the order in which the nodes were added.
    pub fn ids(&self) -> Vec<i32> {
        self.machines.iter().map(|machine| machine.node.id()).collect()
    }

    /// A node, running or not.
    pub fn node(&self, id: i32) -> &Node {
        &self.machine(id).node
    }

    /// The log of a node.
    pub fn log(&self, id: i32) -> &VirtualLog {
        &self.node(id).disk.log
    }

    /// The log of a node, to take a snapshot of it.
    pub fn log_mut(&mut self, id: i32) -> &mut VirtualLog {
        &mut self.machine_mut(id).node.disk.log
    }

    /// The core of a node that runs.
    pub fn quorum(&self, id: i32) -> &Quorum {
        self.running(id).expect("the node runs")
    }

    /// The core of a node, if it runs.
    pub fn running(&self, id: i32) -> Option<&Quorum> {
        let machine = self.machine(id);
        machine.is_up.then_some(&machine.node.quorum)
    }

    /// The cores of all nodes that run.
    pub fn quorums(&self) -> impl Iterator<Item = &Quorum> {
        self.machines.iter().filter(|machine| machine.is_up).map(|machine| &machine.node.quorum)
    }

    /// The nodes that consider themselves leaders.
    pub fn leaders(&self) -> Vec<i32> {
        let leaders = self.machines.iter().filter(|machine| machine.node.leads.is_some());
        leaders.map(|machine| machine.node.id()).collect()
    }

    /// The leader of the highest epoch.
    pub fn leader(&self) -> Option<i32> {
        self.leaders().into_iter().max_by_key(|id| self.node(*id).leads)
    }

    /// The committed entries, each with the epoch of the leader that committed it.
    pub fn committed(&self) -> &[(Entry, i32)] {
        self.traffic.history.committed()
    }

    /// The time in milliseconds.
    pub fn now(&self) -> u64 {
        self.traffic.now
    }

    /// The reading of a node's clock.
    pub fn clock(&self, id: i32) -> quorum::Millis {
        self.machine(id).clock.shows(self.traffic.now)
    }

    /// The responses to operator requests, in order.
    pub fn responses(&self) -> &[Response] {
        &self.traffic.operator_responses
    }

    /// The notable events since the last call, with their times. Recording starts with the first call.
    pub(super) fn take_journal(&mut self) -> Vec<(u64, String)> {
        self.traffic.journal.replace(Vec::new()).unwrap_or_default()
    }

    /// How often a coverage point was hit.
    pub fn saw(&self, point: CoveragePoint) -> u64 {
        self.traffic.seen.count(point)
    }

    pub(super) fn into_seen(self) -> Coverage {
        self.traffic.seen
    }

    /// Whether a node has completed its requested shutdown.
    pub fn has_left(&self, id: i32) -> bool {
        self.machine(id).has_left
    }

    /// A human-readable description of all nodes.
    pub fn describe(&self) -> String {
        let lines = self.machines.iter().map(|machine| {
            let (id, log, quorum) = (machine.node.id(), &machine.node.disk.log, &machine.node.quorum);
            if !machine.is_up {
                return format!("{id}: down, end {:?}", log.end());
            }
            format!(
                "{id}: {:?} epoch {} leader {:?} end {:?} flushed {} hw {} voters {:?}",
                quorum.role(),
                quorum.epoch(),
                quorum.leader(),
                log.end(),
                log.flushed,
                quorum.high_watermark(),
                quorum.voters().iter().map(|voter| voter.replica.to_string()).collect::<Vec<_>>()
            )
        });
        lines.collect::<Vec<_>>().join("\n")
    }

    // ---- processes ---------------------------------------------------------------------------------------------------

    /// Starts the process of a node, unless it runs.
    pub fn start(&mut self, id: i32) {
        let (true_time, mutant) = (self.traffic.now, self.traffic.mutant);
        let machine = self.machine_mut(id);
        if machine.is_up {
            return;
        }
        let now = machine.clock.shows(true_time);
        machine.generation += 1;
        machine.has_left = false;
        machine.is_up = true;
        let disk = std::mem::take(&mut machine.node.disk);
        let found = mutant.map_or(disk.start(), |mutant| mutant.start(disk.start()));
        let (quorum, actions) =
            Quorum::start(machine.config.clone(), found, &disk.log, now).expect("the configuration is valid");
        machine.node = Node::new(machine.config.local, disk, quorum);
        let end = self.log(id).end();
        self.traffic.trace(|| format!("{id} starts at {end:?}"));
        self.act(id, Vec::new(), |shell| shell.execute_actions(actions));
    }

    /// Restarts a node after a crash. On every other restart it restores its committed offset immediately. Otherwise it waits to
    /// learn it from a leader.
    fn restart(&mut self, id: i32) {
        self.start(id);
        let Machine { is_up, generation, noted, .. } = *self.machine(id);
        if is_up && generation.is_multiple_of(2) {
            self.step(id, Event::Recalled { committed: noted });
        }
    }

    /// Kills the process. Some or all unflushed batches are lost.
    pub fn crash(&mut self, id: i32) {
        let batches = self.log(id).unflushed_edges().count();
        let kept = if batches > 1 { self.traffic.random.below(batches as u64) as usize } else { 0 };
        let committed = self.committed().len() as i64;
        let machine = self.machine_mut(id);
        if machine.is_up {
            // A process that died in the middle of a step may have recorded less than its core knew.
            machine.noted = machine.node.quorum.high_watermark().min(committed);
        }
        machine.is_up = false;
        machine.is_flushing = false;
        machine.node.leads = None;
        machine.node.download.clear();
        let log = &mut machine.node.disk.log;
        let end = log.unflushed_edges().nth(kept).unwrap_or(log.flushed);
        log.truncate_to(end);
        log.flush();
        self.traffic.trace(|| format!("{id} crashes, keeps {end}"));
        self.traffic.break_connections(id);
    }

    fn crash_with_loss(&mut self, id: i32, is_damaged: bool) {
        self.traffic.needs_lost_disk = is_damaged && !self.can_elect_without(id);
        self.crash(id);
        let Machine { config, generation, .. } = self.machine(id);
        self.traffic.loss = Some(Loss::new(config, is_damaged, *generation, self.traffic.now));
    }

    /// Starts a node after a while.
    pub fn restart_later(&mut self, id: i32, delay: u64) {
        self.traffic.push(delay, Item::Restart { node: id });
    }

    /// Wipes the disk. The node restarts empty, with another directory ID.
    pub fn wipe(&mut self, id: i32, directory: Uuid) {
        self.crash_with_loss(id, false);
        let machine = self.machine_mut(id);
        let lost = machine.config.local;
        machine.node.disk = Disk::default();
        machine.noted = 0;
        machine.config.local.directory = directory;
        self.traffic.wiped.insert(lost);
        self.traffic.unreplaced = Some((lost, self.committed().len()));
        self.traffic.seen.note(CoveragePoint::DiskLost);
        self.traffic.trace(|| format!("{id} loses its disk"));
    }

    /// Replaces a node's disk with a copy of another node's, under its own directory ID.
    pub fn transplant(&mut self, from: i32, to: i32, directory: Uuid) {
        self.wipe(to, directory);
        let copied = self.node(from).disk.clone();
        self.machine_mut(to).node.disk =
            Disk { transplanted: true, claims_vote: false, caught_up_at: None, ..copied };
    }

    /// Makes the last flushed entries unreadable.
    pub fn damage(&mut self, id: i32, entries: i64) {
        self.crash_with_loss(id, true);
        let machine = self.machine_mut(id);
        let log = &mut machine.node.disk.log;
        let mut end = (log.end_offset() - entries).max(log.start);
        // Truncating back to a single-voter set would stop the node, which is tested separately.
        let sets = log.voters(0);
        let left = sets.iter().rfind(|(offset, _)| *offset < end).map(|(_, set)| set);
        if left.unwrap_or(&machine.config.voters).len() < 2 {
            end = sets.iter().map(|(offset, _)| offset + 1).max().unwrap_or(end).max(end);
        }
        log.lose_from(end);
        machine.node.disk.damaged = true;
        let end = machine.node.disk.log.end_offset();
        self.traffic.forget_requests(id);
        self.traffic.trace(|| format!("{id} lost flushed entries down to {end}"));
    }

    /// Pauses a process for a while. Messages that arrive meanwhile wait in its sockets.
    pub fn pause(&mut self, id: i32, until: u64) {
        self.machine_mut(id).paused_until = until;
    }

    /// Sets how many milliseconds a node's clock advances per second.
    pub fn set_clock_rate(&mut self, id: i32, rate: u64) {
        let now = self.traffic.now;
        self.machine_mut(id).clock.set_rate(rate, now);
    }

    /// The configuration for a node's next start.
    pub fn config_mut(&mut self, id: i32) -> &mut Config {
        &mut self.machine_mut(id).config
    }

    // ---- time and network --------------------------------------------------------------------------------------------

    /// Changes the fault rates.
    pub fn set_fault_rates(&mut self, fault_rates: FaultRates) {
        self.traffic.fault_rates = fault_rates;
    }

    /// Drops all messages from one node to another.
    pub fn cut(&mut self, from: i32, to: i32) {
        self.traffic.cut.insert((from, to));
    }

    /// Drops all messages between a node and all others.
    pub fn isolate(&mut self, id: i32) {
        for other in self.ids().into_iter().filter(|other| *other != id) {
            self.cut(id, other);
            self.cut(other, id);
        }
    }

    /// Heals all network partitions.
    pub fn join(&mut self) {
        self.traffic.cut.clear();
    }

    /// Runs all events that are due until `end`.
    pub fn run_until(&mut self, end: u64) {
        while let Some(item) = self.traffic.due(end) {
            self.deliver(item);
        }
        self.traffic.now = self.traffic.now.max(end);
    }

    /// Runs for a duration.
    pub fn run_for(&mut self, ms: u64) {
        self.run_until(self.traffic.now + ms);
    }

    /// Runs until a condition holds, and fails after `limit` ms.
    pub fn run_until_holds(&mut self, limit: u64, what: &str, holds: impl Fn(&Cluster) -> bool) {
        let end = self.traffic.now + limit;
        while !holds(self) {
            assert!(self.traffic.now < end, "not reached within {limit} ms: {what}; {}", self.describe());
            self.run_for(1);
        }
    }

    /// Runs until all nodes follow one leader whose log is committed everywhere, and returns that leader.
    pub fn settle(&mut self) -> i32 {
        self.run_until_holds(20_000, "a leader whom everyone follows", Cluster::is_settled);
        self.leader().expect("it settled")
    }

    fn is_settled(&self) -> bool {
        let Some(leader) = self.leader() else { return false };
        let epoch = self.quorums().map(Quorum::epoch).max();
        let committed = self.committed().len() as i64;
        let follows = |quorum: &Quorum| {
            quorum.leader() == Some(leader)
                && Some(quorum.epoch()) == epoch
                && quorum.high_watermark() == committed
        };
        committed > 0 && self.log(leader).end_offset() == committed && self.quorums().all(follows)
    }

    fn deliver(&mut self, item: Item) {
        let id = item.target();
        let paused_until =
            self.machines.iter().find(|machine| machine.node.id() == id).map_or(0, |it| it.paused_until);
        if paused_until > self.traffic.now {
            let delay = paused_until - self.traffic.now + self.traffic.random.below(3);
            return self.traffic.push(delay, item);
        }
        match item {
            Item::Request { from, generation, to, peer, number, request } => {
                let requester = Requester::Node { id: from, generation, peer, number };
                if matches!(request, Request::Fetch(_)) && self.leaders().contains(&to) {
                    let (is_damaged, now) = (self.node(from).disk.damaged, self.traffic.now);
                    let loss = self.traffic.loss.take();
                    self.traffic.loss =
                        loss.and_then(|loss| loss.after_fetch(from, generation, is_damaged, now));
                }
                // A voter that was added by ID may not have started yet.
                match self.ids().contains(&to) && self.machine(to).is_up {
                    true => self.take_request(requester, to, request),
                    false => self.traffic.refuse(requester, to),
                }
            }
            Item::Response { peer, to, generation, number, response, entries } => {
                if self.is_current(to, generation) {
                    self.take(to, Event::Response { from: peer, correlation: number, response }, entries);
                }
            }
            Item::Failed { from, generation, peer, number, failure } => {
                if self.is_current(from, generation) {
                    self.step(from, Event::RequestFailed { to: peer, correlation: number, failure });
                }
            }
            Item::Timer { node, generation } => {
                if self.is_current(node, generation) {
                    self.step(node, Event::Tick);
                }
            }
            Item::Flushed { node, generation, end } => self.flushed(node, generation, end),
            Item::Installed { node, generation, snapshot, entries } => {
                self.installed(node, generation, snapshot, entries);
            }
            Item::Restart { node } => self.restart(node),
        }
    }

    fn is_current(&self, id: i32, generation: u64) -> bool {
        let machine = self.machine(id);
        machine.is_up && machine.generation == generation
    }

    fn take_request(&mut self, requester: Requester, to: i32, request: Request) {
        let number = self.traffic.expect_response(requester, to, &request);
        self.step(to, Event::Request { correlation: number, request });
    }

    /// Sends a request from outside of the quorum; it arrives at once.
    pub fn send_request(&mut self, to: i32, request: Request) {
        self.take_request(Requester::Operator, to, request);
    }

    // ---- the shell ---------------------------------------------------------------------------------------------------

    /// Passes an event to a node's core.
    pub fn step(&mut self, id: i32, event: Event) {
        self.take(id, event, Vec::new());
    }

    fn take(&mut self, id: i32, event: Event, entries: Vec<Entry>) {
        if self.machine(id).is_up {
            self.traffic.trace(|| format!("{id} {event:?}"));
            self.act(id, entries, |shell| shell.take(event));
        }
    }

    /// Runs a node's actions. The process may die meanwhile.
    fn act(
        &mut self,
        id: i32,
        entries: Vec<Entry>,
        act: impl FnOnce(&mut Shell<'_, NodeIo<'_>>) -> Result<(), Stop>,
    ) {
        let place = self.place(id);
        let (before, rest) = self.machines.split_at_mut(place);
        let Some((machine, after)) = rest.split_first_mut() else { return };
        let now = machine.clock.shows(self.traffic.now);
        let Machine { node, clock, generation, has_left, .. } = machine;
        let others = before.iter().chain(&*after).map(|machine| &machine.node).collect();
        let traffic = &mut self.traffic;
        let mut around = NodeIo { traffic, others, generation: *generation, clock: *clock, has_left };
        let outcome = act(&mut Shell { around: &mut around, node, now, entries });
        match outcome {
            Ok(()) => self.flush_soon(id),
            Err(Stop::Broken(violation)) => {
                panic!("{}: {}; {}", violation.invariant.name(), violation.how, self.describe());
            }
            Err(Stop::Died | Stop::Pointless) => self.die(id),
        }
    }

    fn die(&mut self, id: i32) {
        self.crash(id);
        let delay = 1 + self.traffic.random.below(3_000);
        self.restart_later(id, delay);
    }

    /// Submits client entries to a node, which accepts them if it is the leader.
    pub fn write(&mut self, id: i32, count: u64) {
        let Some(epoch) = self.node(id).leads.filter(|_| self.machine(id).is_up) else { return };
        let first = self.traffic.next_entry;
        self.traffic.next_entry += count;
        self.act(id, Vec::new(), |shell| {
            for number in first..first + count {
                shell.append(epoch, vec![Payload::Data(number)])?;
            }
            shell.take(Event::Appended { voters: Vec::new() })
        });
    }

    fn flush_soon(&mut self, id: i32) {
        let machine = self.machine_mut(id);
        let (log, generation) = (&machine.node.disk.log, machine.generation);
        let end = log.end();
        if machine.is_up && !machine.is_flushing && log.flushed < end.offset {
            machine.is_flushing = true;
            let delay = self.traffic.flush_duration_ms();
            self.traffic.push(delay, Item::Flushed { node: id, generation, end });
        }
    }

    fn flushed(&mut self, id: i32, generation: u64, end: LogOffset) {
        if !self.is_current(id, generation) {
            return;
        }
        if self.traffic.chance(self.traffic.fault_rates.flush_fails) {
            self.traffic.seen.note(CoveragePoint::FailedFlush);
            return self.die(id);
        }
        let machine = self.machine_mut(id);
        machine.is_flushing = false;
        let log = &mut machine.node.disk.log;
        // Entries that were truncated since are not flushed.
        let kept = log.end_offset_for_epoch(end.epoch).offset.min(end.offset);
        log.flushed = log.flushed.max(kept);
        self.step(id, Event::Flushed);
    }

    fn installed(&mut self, id: i32, generation: u64, snapshot: LogOffset, entries: Vec<Entry>) {
        if !self.is_current(id, generation) {
            return;
        }
        let log = VirtualLog::from_snapshot(entries, snapshot);
        assert_eq!(log.end(), snapshot, "{id} installs what it was promised");
        let voters = log.voters(0).pop();
        self.machine_mut(id).node.disk.log = log;
        self.traffic.seen.note(CoveragePoint::SnapshotInstalled);
        self.traffic.report(|| format!("{id} starts over from the snapshot up to {}", snapshot.offset));
        self.step(id, Event::SnapshotInstalled { voters });
    }
}
