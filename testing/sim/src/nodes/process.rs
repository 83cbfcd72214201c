//! One node: a host with a disk and a process. The process is a separate runtime under the simulator's clock.
//!
//! Invariants: every task that the node spawns runs in that runtime and ends with it, so dropping the runtime is kill -9. A
//! process runs only inside [`Process::advance`]. The destructors of a dead process reach neither the disk nor the network.
use super::bucket::SimBucket;
use super::clock::SimClock;
use super::disk::{Medium, SimDisk};
use super::executor::Executor;
use super::mutant::{Mutant, Tamper};
use super::network::{Line, Network, Packet, Run, SimPeers};
use super::node::{self, Parts, Report};
use super::plan::Settings;
use super::random::{SeededRandom, SimRandom};
use super::zk::{Connection, Sent, ServerMessage};
use base::{Mutex, Workers, World};
use bytes::Bytes;
use controller::ClusterLevel;
use ensemble::{Ensemble, ZnodeTopic};
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesOrdered, StreamExt as _};
use net::{Lane, Peers};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tokio::sync::{Notify, mpsc};
use uuid::Uuid;

/// The initial wall-clock time, in milliseconds since the Unix epoch.
pub(super) const WALL_MS: i64 = 1_700_000_000_000;

/// Kafka's listener.
const LISTENER: &str = "PLAINTEXT";

/// A running process.
pub(super) struct Process {
    /// That of coordination, then the broker's if it has its own. Empty once the process is killed.
    executors: Vec<Executor>,
    run: u64,
    clock: Arc<SimClock>,
    disk: SimDisk,
    alive: Arc<AtomicBool>,
    network: Arc<Network>,
    report: Arc<Mutex<Report>>,
    /// Notified to stop the node.
    stop: Arc<Notify>,
    lines: BTreeMap<Line, mpsc::UnboundedSender<(u64, bool, Bytes)>>,
    connections: BTreeMap<(usize, u64), Connection>,
    tamper: Arc<Tamper>,
    kafka_connections: BTreeMap<(usize, u64), mpsc::UnboundedSender<Bytes>>,
    /// The simulator's time at the start.
    pub(super) started_ms: u64,
    drift_per_mille: i64,
    /// How far the ledger has read this process's log.
    pub(super) followed: Option<i64>,
}

/// What a process is started with.
pub(super) struct Start<'a> {
    pub(super) node: usize,
    pub(super) number: u64,
    pub(super) nodes: usize,
    pub(super) settings: &'a Settings,
    pub(super) network: &'a Arc<Network>,
    pub(super) medium: &'a Arc<Mutex<Medium>>,
    pub(super) bucket: &'a SimBucket,
    pub(super) has_broker: bool,
    pub(super) level: ClusterLevel,
    pub(super) begins_timeline: bool,
    pub(super) mutant: Option<Mutant>,
    pub(super) rng: SeededRandom,
    pub(super) now_ms: u64,
}

impl Process {
    /// Starts the node's code; it runs with the next [`Process::advance`].
    pub(super) fn start(start: Start<'_>) -> Process {
        let is_separate =
            start.settings.separates_broker && start.mutant != Some(Mutant::BrokerOnCoordinationThread);
        let executors: Vec<Executor> = (0..=usize::from(is_separate)).map(|_| Executor::new()).collect();
        let entered = executors[0].handle().enter();
        let skew = start.settings.wall_skew_ms[start.node];
        let clock = Arc::new(SimClock::start(WALL_MS + start.now_ms as i64 + skew, is_separate));
        let disk = SimDisk::mount(start.medium);
        let run = Run { node: start.node, number: start.number };
        let world = World {
            clock: clock.clone(),
            disk: Arc::new(disk.clone()),
            random: Arc::new(SimRandom::new(start.rng.clone())),
            workers: Workers::Tasks,
            problems: base::Problems::default(),
            memory: base::MemoryBudget::default(),
        };
        let nodes = start.nodes * (1 + usize::from(start.settings.has_two_clusters));
        let transport = SimPeers { network: start.network.clone(), run, nodes };
        let peers: Option<Peers> = (nodes > 1).then(|| Arc::new(transport) as Peers);
        let parts = Parts {
            world,
            node: start.node,
            nodes: start.nodes,
            settings: start.settings.clone(),
            peers,
            bucket: start.bucket.clone(),
            has_broker: start.has_broker,
            level: start.level,
            begins_timeline: start.begins_timeline,
            broker_runtime: executors.get(1).map(|executor| executor.handle().clone()),
            mutant: start.mutant,
        };
        let report = Arc::new(Mutex::new(Report::default()));
        let stop = Arc::new(Notify::new());
        drop(tokio::spawn(node::live(parts, report.clone(), stop.clone())));
        drop(entered);
        Process {
            executors,
            run: start.number,
            clock,
            disk,
            alive: Arc::new(AtomicBool::new(true)),
            network: start.network.clone(),
            report,
            stop,
            lines: BTreeMap::new(),
            connections: BTreeMap::new(),
            tamper: Arc::new(Tamper::new(start.mutant)),
            kafka_connections: BTreeMap::new(),
            started_ms: start.now_ms,
            drift_per_mille: start.settings.drift_per_mille[start.node],
            followed: None,
        }
    }

    /// Runs the node until its clock reaches the simulator's time, adjusted for drift.
    pub(super) fn advance(&mut self, now_ms: u64) {
        let own_ms = self.own_ms(now_ms);
        self.clock.set_shared(own_ms);
        for executor in &mut self.executors {
            executor.run_until(own_ms, self.disk.is_slow());
        }
    }

    /// Advances the node's clock in one jump after a pause, so that all its timers are due.
    pub(super) fn wake(&mut self, now_ms: u64) {
        let own_ms = self.own_ms(now_ms).saturating_sub(1);
        self.executors.iter().for_each(|executor| executor.skip_to(own_ms));
    }

    fn own_ms(&self, now_ms: u64) -> u64 {
        let elapsed = (now_ms - self.started_ms) as i64;
        (elapsed + elapsed * self.drift_per_mille / 1000) as u64
    }

    /// Whether one of its threads is in a disk call.
    pub(super) fn is_blocked(&self) -> bool {
        self.executors.iter().any(Executor::is_blocked)
    }

    /// Ends the process as kill -9 does.
    pub(super) fn kill(&mut self) {
        self.alive.store(false, Relaxed);
        self.lines.clear();
        self.connections.clear();
        self.kafka_connections.clear();
        let mut executors = std::mem::take(&mut self.executors);
        // A blocked thread holds locks that destructors need.
        executors.iter_mut().for_each(Executor::unblock);
        // Destructors may start tasks; they end with the runtime.
        let entered = executors.first().map(|executor| executor.handle().enter());
        let report = std::mem::take(&mut *self.report.lock());
        drop(report);
        drop(entered);
        drop(executors);
    }

    /// Requests a shutdown, as SIGTERM does.
    pub(super) fn stop(&self) {
        self.stop.notify_one();
    }

    /// Whether the process has ended, and why. The reason is `None` after a requested shutdown or a crash injected by the disk.
    pub(super) fn ended(&self) -> Option<Option<String>> {
        if self.disk.has_died() {
            return Some(None);
        }
        let report = self.report.lock();
        if report.stopped {
            return Some(None);
        }
        let failed = report.ensemble.as_ref().and_then(|ensemble| ensemble.failure().borrow().clone());
        report.failure.clone().or(failed).map(Some)
    }

    /// The ensemble, once it is there.
    pub(super) fn ensemble(&self) -> Option<Ensemble> {
        self.report.lock().ensemble.clone()
    }

    /// The controller's handle, once clients are served.
    pub(super) fn controller(&self) -> Option<controller::Controller> {
        self.report.lock().controller.clone()
    }

    /// The broker, once clients are served.
    pub(super) fn broker(&self) -> Option<Arc<broker::Broker>> {
        self.report.lock().broker.clone()
    }

    /// The directory ID that it found on its disk.
    pub(super) fn directory(&self) -> Option<Uuid> {
        self.ensemble().map(|ensemble| ensemble.config().directory_id)
    }

    /// Whether clients are served.
    pub(super) fn serves(&self) -> bool {
        self.report.lock().serving
    }

    /// Whether it has begun a timeline.
    pub(super) fn has_recovered(&self) -> bool {
        self.report.lock().has_recovered
    }

    /// The Kafka front end, once it is there.
    pub(super) fn kafka(&self) -> Option<kafka::InProcess> {
        self.report.lock().frontend.clone()
    }

    /// Runs a task in the process, until that ends.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.look(|| drop(tokio::spawn(task)));
    }

    /// Moves the wall clock.
    pub(super) fn jump_wall(&self, by_ms: i64) {
        self.clock.set_wall(by_ms);
    }

    /// Delivers a packet to the node.
    pub(super) fn deliver(&mut self, packet: Packet) {
        let is_for_broker = match &packet {
            Packet::Call { line, .. } => {
                !matches!(line.lane, Lane::Quorum | Lane::ZnodeFetch | Lane::Forward | Lane::Probe)
            }
            packet => matches!(packet, Packet::KafkaRequest { .. }),
        };
        let executor = if is_for_broker { self.executors.last() } else { self.executors.first() };
        let Some(executor) = executor else { return };
        let entered = executor.handle().enter();
        match packet {
            Packet::Call { line, call, frame, again } => {
                let line_of = self.lines.entry(line).or_insert_with(|| {
                    let (send, receive) = mpsc::unbounded_channel();
                    let served =
                        serve_peer_connection(line, receive, self.report.clone(), self.network.clone());
                    drop(tokio::spawn(served));
                    send
                });
                // The task ends with the process, or after it has closed the connection.
                let _served = line_of.send((call, again, frame));
            }
            Packet::Return { call, result } => self.network.finish(call, result),
            Packet::ToNode { client, connection, sent, .. } => {
                let frontend = self.report.lock().zookeeper.clone();
                let Some((ensemble, frontend)) = self.ensemble().zip(frontend) else {
                    drop(entered);
                    return self.disconnect(client, connection);
                };
                let key = (client, connection);
                let (network, alive, tamper) =
                    (self.network.clone(), self.alive.clone(), self.tamper.clone());
                let is_close = matches!(sent, Sent::Close);
                let found = self.connections.entry(key).or_insert_with(|| {
                    let stream = frontend.connect(SocketAddr::from(([10, 0, 2, client as u8], 1)));
                    Connection::new(network, alive, tamper, (client, connection), stream)
                });
                found.take(sent, &ensemble);
                if is_close {
                    self.connections.remove(&key);
                }
            }
            Packet::KafkaRequest { client, connection, frame, .. } => {
                let (report, run) = (self.report.clone(), self.run);
                let (network, alive) = (self.network.clone(), self.alive.clone());
                let sender = self.kafka_connections.entry((client, connection)).or_insert_with(|| {
                    let (send, receive) = mpsc::unbounded_channel();
                    drop(tokio::spawn(serve_kafka(
                        (client, connection),
                        run,
                        receive,
                        report,
                        network,
                        alive,
                    )));
                    send
                });
                // A connection that has ended notifies its client itself.
                let _ended = sender.send(frame);
            }
            Packet::ToClient { .. } | Packet::KafkaResponse { .. } => {}
        }
        drop(entered);
    }

    fn disconnect(&self, client: usize, connection: u64) {
        let message = ServerMessage::Gone;
        self.network.carry(Packet::ToClient { client, connection, message });
    }

    /// The disconnects that clients receive when the process ends.
    pub(super) fn close_packets(&self) -> Vec<Packet> {
        let zookeeper = self.connections.keys();
        let zookeeper = zookeeper.map(|&(client, connection)| Packet::ToClient {
            client,
            connection,
            message: ServerMessage::Gone,
        });
        let kafka = self.kafka_connections.keys();
        let kafka = kafka.map(|&(client, connection)| Packet::KafkaResponse {
            client,
            connection,
            run: self.run,
            frame: None,
        });
        zookeeper.chain(kafka).collect()
    }

    /// Inspects the node from inside its runtime, where its clock is valid.
    pub(super) fn look<R>(&self, look: impl FnOnce() -> R) -> R {
        let _entered = self.executors.first().map(|executor| executor.handle().enter());
        look()
    }

    /// The znode log as a topic.
    pub(super) fn topic(&self) -> Option<ZnodeTopic> {
        self.ensemble().map(|ensemble| ZnodeTopic::new(&ensemble))
    }
}

impl Drop for Process {
    /// The end of the simulation ends its processes, too.
    fn drop(&mut self) {
        self.kill();
    }
}

/// Serves one connection of another node: one request after another.
async fn serve_peer_connection(
    line: Line,
    mut requests: mpsc::UnboundedReceiver<(u64, bool, Bytes)>,
    report: Arc<Mutex<Report>>,
    network: Arc<Network>,
) {
    let remote = SocketAddr::from(([10, 0, 0, line.from.node as u8], 1));
    let (mut frontend, mut in_flight) =
        (None, FuturesOrdered::<BoxFuture<'_, (u64, bool, Option<Vec<u8>>)>>::new());
    loop {
        tokio::select! {
            biased;
            Some((call, again, frame)) = in_flight.next() => {
                if frame.is_none() && matches!(line.lane, Lane::Link(_)) {
                    return network.close(&line);
                }
                if let Some(frame) = frame.filter(|frame| frame.len() > 4 && !again) {
                    network.respond(&line, call, Bytes::from(frame).slice(4..));
                }
            }
            // The front end reads on while a follower's fetch waits.
            Some((call, again, frame)) = requests.recv(), if in_flight.is_empty() || line.lane.is_for_fetches() => {
                if frontend.is_none() {
                    frontend = report.lock().frontend.as_ref().map(|it| Arc::new(it.connect(remote, LISTENER)));
                }
                match frontend.clone() {
                    Some(frontend) => in_flight.push_back(Box::pin(async move {
                        (call, again, frontend.call(frame).await.map(|chunks| chunks.concat()))
                    })),
                    None => network.refuse(&line, call),
                }
            }
            else => return,
        }
    }
}

/// Serves one connection of a Kafka client.
async fn serve_kafka(
    (client, connection): (usize, u64),
    run: u64,
    mut requests: mpsc::UnboundedReceiver<Bytes>,
    report: Arc<Mutex<Report>>,
    network: Arc<Network>,
    alive: Arc<AtomicBool>,
) {
    let remote = SocketAddr::from(([10, 0, 1, client as u8], 1));
    let frontend = report.lock().frontend.as_ref().map(|frontend| frontend.connect(remote, LISTENER));
    while let Some(frame) = requests.recv().await {
        let response = match &frontend {
            Some(frontend) => frontend.call(frame).await.map(|chunks| chunks.concat()),
            None => None,
        };
        let frame = response.map(Bytes::from).filter(|frame| frame.len() > 4).map(|frame| frame.slice(4..));
        let ends = frame.is_none();
        if alive.load(Relaxed) {
            network.carry(Packet::KafkaResponse { client, connection, run, frame });
        }
        if ends {
            return;
        }
    }
}
