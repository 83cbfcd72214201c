//! A test cluster in one process: an in-memory transport that can be partitioned, directories that can be wiped, and nodes that
//! can be killed.
//!
//! It does not use the nodes of `testkit`, whose sockets cannot be partitioned and whose brokers would write znodes.
use ensemble::{
    ClusterConfig, ConfiguredVoter, Ensemble, EnsembleConfig, ForcedQuorum, Mode, RunningEnsemble, Timeline,
    TimelineCause,
};
use futures_util::stream::{FuturesOrdered, StreamExt as _};
use kafka_wire::{Request, RequestHeader, Response};
use net::{Address, CallError, Lane, PendingCall, Transport};
use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

type Call = (Request, i16, oneshot::Sender<Response>);

/// The running nodes, the partitioned nodes, and the queue of every lane.
#[derive(Default)]
struct Wires {
    up: HashMap<u16, Ensemble>,
    cut: HashSet<u16>,
    /// The (source, destination) pairs whose connections are refused, as by a firewall.
    refused: HashSet<(u16, u16)>,
    lanes: HashMap<(u16, u16, Lane), mpsc::UnboundedSender<Call>>,
    /// Whether a bit flips in the next piece of a snapshot.
    corrupts_snapshot: bool,
    /// How many pieces of snapshots have arrived.
    snapshot_pieces: usize,
    /// How many granted votes and pre-votes have arrived.
    granted_votes: usize,
    /// Whether UpdateRaftVoter requests are lost.
    drops_voter_updates: bool,
}

impl Wires {
    /// Counts the granted vote or the piece of a snapshot in a response, and corrupts the piece if that is due.
    fn deliver(&mut self, response: &mut Response) {
        if let Response::Vote(vote) = &*response {
            let partitions = vote.topics.iter().flat_map(|topic| &topic.partitions);
            self.granted_votes += partitions.filter(|partition| partition.vote_granted).count();
        }
        let Response::FetchSnapshot(response) = response else { return };
        for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            let mut piece = partition.unaligned_records.to_bytes().to_vec();
            let Some(last) = piece.last_mut() else { continue };
            *last ^= u8::from(std::mem::take(&mut self.corrupts_snapshot));
            partition.unaligned_records = bytes::Bytes::from(piece).into();
            self.snapshot_pieces += 1;
        }
    }
}

/// One node's end of the network.
struct Wire {
    from: u16,
    wires: Arc<Mutex<Wires>>,
}

impl Transport for Wire {
    fn call(
        &self,
        to: &Address,
        lane: Lane,
        version: i16,
        request: Request,
        timeout: Duration,
    ) -> PendingCall {
        let lost = CallError::Lost { to: to.clone(), reason: "cut".to_owned() };
        let mut wires = self.wires.lock().unwrap();
        let is_dropped = wires.drops_voter_updates && matches!(request, Request::UpdateRaftVoter(_));
        if is_dropped || wires.cut.contains(&to.port) || wires.cut.contains(&self.from) {
            return Box::pin(async move {
                tokio::time::sleep(timeout).await;
                Err(lost)
            });
        }
        if !wires.up.contains_key(&to.port) || wires.refused.contains(&(self.from, to.port)) {
            let refused = CallError::Refused(to.clone());
            return Box::pin(async move { Err(refused) });
        }
        let (send, receiver) = oneshot::channel();
        let key = (self.from, to.port, lane);
        let target = wires.up[&to.port].clone();
        let queue = wires.lanes.entry(key).or_insert_with(|| serve(target));
        let _ = queue.send((over_the_wire(&request, version), version, send));
        let (wires, to, from) = (self.wires.clone(), to.port, self.from);
        Box::pin(async move {
            let reply = tokio::time::timeout(timeout, receiver).await;
            let cut = {
                let wires = wires.lock().unwrap();
                wires.cut.contains(&to) || wires.cut.contains(&from)
            };
            match reply {
                Ok(Ok(mut response)) if !cut => {
                    wires.lock().unwrap().deliver(&mut response);
                    Ok(response)
                }
                _ => Err(lost),
            }
        })
    }
}

/// Encodes and decodes a request, so that every test covers the wire format.
fn over_the_wire(request: &Request, version: i16) -> Request {
    let header = RequestHeader { api: request.api(), version, correlation_id: 1, client_id: None };
    let frame: Vec<u8> = request.to_frame(&header).unwrap().concat();
    let (header, mut decoder) = kafka_wire::read_request(frame[4..].to_vec().into()).unwrap();
    Request::decode(header.api, header.version, &mut decoder).unwrap()
}

fn back_over_the_wire(response: &Response, version: i16) -> Response {
    let frame: Vec<u8> = response.to_frame(version, 1).unwrap().concat();
    kafka_wire::decode_response(response.api(), version, frame[4..].to_vec().into()).unwrap().1
}

fn serve(target: Ensemble) -> mpsc::UnboundedSender<Call> {
    let (queue, mut calls) = mpsc::unbounded_channel::<Call>();
    tokio::spawn(async move {
        // Like the front end, this starts requests in order, runs them concurrently, and responds in order.
        let mut in_flight = FuturesOrdered::new();
        let target = &target;
        let start = |(request, version, reply): Call| async move {
            (reply, back_over_the_wire(&target.serve_peer(request, version).await, version))
        };
        loop {
            tokio::select! {
                biased;
                Some((reply, response)) = in_flight.next() => drop(oneshot::Sender::send(reply, response)),
                Some(call) = calls.recv() => in_flight.push_back(start(call)),
                else => return,
            }
        }
    });
    queue
}

struct Member {
    dir: tempfile::TempDir,
    config: EnsembleConfig,
    running: Option<RunningEnsemble>,
}

/// The nodes. Node i has ID i + 1 and initially listens on port i + 1.
pub(crate) struct Cluster {
    wires: Arc<Mutex<Wires>>,
    members: Vec<Member>,
}

impl Cluster {
    /// Starts this many nodes and waits until all serve.
    pub(crate) async fn start(count: u16) -> Cluster {
        Cluster::start_with(count, |_| {}).await
    }

    /// Like `start`, with modified settings.
    pub(crate) async fn start_with(count: u16, settings: impl Fn(&mut EnsembleConfig)) -> Cluster {
        let mut cluster = Cluster::new(count, settings);
        cluster.restart_all().await;
        cluster
    }

    /// This many nodes, none of which has started.
    pub(crate) fn new(count: u16, settings: impl Fn(&mut EnsembleConfig)) -> Cluster {
        let address = |port| Address { host: "node".to_owned(), port };
        let voters: Vec<ConfiguredVoter> =
            (1..=count).map(|id| ConfiguredVoter { id: i32::from(id), address: address(id) }).collect();
        let mut cluster = Cluster { wires: Arc::default(), members: Vec::new() };
        for id in 1..=count {
            let dir = tempfile::tempdir().unwrap();
            let directory_id = uuid::Uuid::from_u128(100 + u128::from(id));
            let mut config = EnsembleConfig::new(dir.path().to_owned(), i32::from(id), directory_id);
            config.cluster = ClusterConfig {
                voters: voters.clone(),
                advertised: Some(address(id)),
                auto_join: true,
                ..ClusterConfig::alone()
            };
            settings(&mut config);
            cluster.members.push(Member { dir, config, running: None });
        }
        cluster
    }

    fn port(&self, index: usize) -> u16 {
        self.members[index].config.cluster.advertised.as_ref().expect("every node has one").port
    }

    /// Starts a node without waiting for it.
    pub(crate) fn launch(&mut self, index: usize) {
        let port = self.port(index);
        let wire = Arc::new(Wire { from: port, wires: self.wires.clone() });
        let member = &mut self.members[index];
        let running =
            RunningEnsemble::start(base::World::system(), member.config.clone(), Some(wire)).unwrap();
        self.wires.lock().unwrap().up.insert(port, running.ensemble().clone());
        member.running = Some(running);
    }

    async fn wait(&self, index: usize) {
        let serving = self.node(index).serving();
        tokio::time::timeout(Duration::from_secs(30), serving).await.expect("it serves in time").unwrap();
    }

    /// Restarts a node and waits until it serves.
    pub(crate) async fn restart(&mut self, index: usize) {
        self.launch(index);
        self.wait(index).await;
    }

    /// Restarts all nodes, which must be down, and waits until they serve.
    pub(crate) async fn restart_all(&mut self) {
        for index in 0..self.members.len() {
            self.launch(index);
        }
        for index in 0..self.members.len() {
            self.wait(index).await;
        }
    }

    /// Starts these nodes and waits until all running nodes serve. As in the binary, a node whose log has lost is restarted.
    pub(crate) async fn converge(&mut self, indexes: &[usize]) {
        indexes.iter().for_each(|index| self.launch(*index));
        let serves = |node: &Ensemble| {
            let mut context = std::task::Context::from_waker(std::task::Waker::noop());
            std::pin::pin!(node.serving()).poll(&mut context) == std::task::Poll::Ready(Ok(()))
        };
        loop {
            eventually(|| self.nodes().all(serves) || self.nodes().any(Ensemble::must_restart)).await;
            let must_restart =
                |it: &Member| it.running.as_ref().is_some_and(|it| it.ensemble().must_restart());
            let Some(index) = self.members.iter().position(must_restart) else { return };
            self.kill(index).await;
            self.launch(index);
        }
    }

    /// The configuration of a node's next start.
    pub(crate) fn config(&mut self, index: usize) -> &mut EnsembleConfig {
        &mut self.members[index].config
    }

    pub(crate) fn log_dir(&self, index: usize) -> PathBuf {
        self.members[index].config.dir.join("__znodes-0")
    }

    /// A copy of the log of a node that is down.
    pub(crate) fn backup(&self, index: usize) -> tempfile::TempDir {
        let backup = tempfile::tempdir().unwrap();
        copy_files(&self.log_dir(index), backup.path());
        backup
    }

    /// Replaces the log of a node that is down.
    pub(crate) fn restore(&self, index: usize, backup: &tempfile::TempDir) {
        std::fs::remove_dir_all(self.log_dir(index)).unwrap();
        copy_files(backup.path(), &self.log_dir(index));
    }

    /// `zoolog recover` on a node that is down.
    pub(crate) fn recover(&self, index: usize) -> Timeline {
        let data = ForcedQuorum::open(base::World::system(), self.members[index].config.clone()).unwrap();
        data.force_quorum(TimelineCause::Recover, 0).unwrap()
    }

    /// The committed offset that a node would know after a crash.
    pub(crate) fn recorded_committed_end(&self, index: usize) -> i64 {
        let text = std::fs::read_to_string(self.log_dir(index).join(".zoolog_committed")).unwrap_or_default();
        text.split(' ').next().and_then(|offset| offset.parse().ok()).unwrap_or(0)
    }

    /// The entry of a node's log directory with this suffix.
    pub(crate) fn entry_ending_with(&self, index: usize, suffix: &str) -> PathBuf {
        let mut paths = std::fs::read_dir(self.log_dir(index)).unwrap().map(|entry| entry.unwrap().path());
        paths.find(|path| path.to_string_lossy().ends_with(suffix)).expect("the entry exists")
    }

    /// The tree of the log that a node has kept in the directory with this suffix.
    pub(crate) fn kept_tree(&self, index: usize, suffix: &str) -> tree::Tree {
        let dir = tempfile::tempdir().unwrap();
        copy_files(&self.entry_ending_with(index, suffix), &dir.path().join("__znodes-0"));
        let config = EnsembleConfig { dir: dir.path().to_owned(), ..self.members[index].config.clone() };
        ensemble::stored_tree(base::World::system(), &config).unwrap()
    }

    /// Restarts all nodes, which must be down, at new addresses that appear only in their configurations.
    pub(crate) async fn restart_elsewhere(&mut self) {
        for member in &mut self.members {
            let cluster = &mut member.config.cluster;
            cluster.voters.iter_mut().for_each(|voter| voter.address.port += 100);
            cluster.advertised.as_mut().expect("every node has one").port += 100;
        }
        self.restart_all().await;
    }

    /// Refuses connections from one node to another, but not in the opposite direction.
    pub(crate) fn refuse(&self, from: usize, to: usize) {
        self.wires.lock().unwrap().refused.insert((self.port(from), self.port(to)));
    }

    fn take_down(&mut self, index: usize) -> RunningEnsemble {
        let port = self.port(index);
        let mut wires = self.wires.lock().unwrap();
        wires.up.remove(&port);
        wires.lanes.retain(|(from, to, _), _| *from != port && *to != port);
        self.members[index].running.take().unwrap()
    }

    /// Stops a node as a crash would.
    pub(crate) async fn kill(&mut self, index: usize) {
        self.take_down(index).abandon().await;
    }

    /// Stops a node gracefully, so that the others are notified first.
    pub(crate) async fn stop_node(&mut self, index: usize) {
        let running = self.members[index].running.take().unwrap();
        running.stop().await.unwrap();
        let port = self.port(index);
        let mut wires = self.wires.lock().unwrap();
        wires.up.remove(&port);
        wires.lanes.retain(|(from, to, _), _| *from != port && *to != port);
    }

    /// Wipes the directory of a stopped node. It restarts with a new directory ID.
    pub(crate) fn wipe(&mut self, index: usize) {
        let member = &mut self.members[index];
        member.dir = tempfile::tempdir().unwrap();
        member.config.dir = member.dir.path().to_owned();
        member.config.directory_id = uuid::Uuid::from_u128(900 + index as u128);
    }

    /// Kills a node after it has recorded its flushed offset, and flips a bit in the middle of its log.
    pub(crate) async fn flip_a_bit_of_the_log(&mut self, index: usize) {
        let dir = self.members[index].config.dir.join("__znodes-0");
        let noted = dir.join(".zoolog_flushed");
        eventually(|| std::fs::read_to_string(&noted).is_ok_and(|text| text.parse::<i64>().unwrap() > 100))
            .await;
        self.kill(index).await;
        let segment = dir.join("00000000000000000000.log");
        let mut content = std::fs::read(&segment).unwrap();
        // The batches are followed by preallocated zeros.
        let middle = content.iter().rposition(|byte| *byte != 0).unwrap() / 2;
        content[middle] ^= 1;
        std::fs::write(&segment, content).unwrap();
    }

    /// Whether a node's log contains a string, committed or not.
    pub(crate) fn has_in_its_log(&self, index: usize, text: &str) -> bool {
        let segment = self.members[index].config.dir.join("__znodes-0/00000000000000000000.log");
        let content = std::fs::read(segment).unwrap();
        content.windows(text.len()).any(|window| window == text.as_bytes())
    }

    /// Whether a node has recorded that it lost flushed entries.
    pub(crate) fn is_marked_as_damaged(&self, index: usize) -> bool {
        self.members[index].config.dir.join("__znodes-0").join(".zoolog_damaged").exists()
    }

    /// Whether a node has kept a copy of what it truncated from its log.
    pub(crate) fn has_set_aside(&self, index: usize) -> bool {
        self.members[index].config.dir.join("__znodes-0/00000000000000000000.log.damaged").exists()
    }

    /// Where the newest snapshot of a node ends; 0 without one.
    pub(crate) fn newest_snapshot(&self, index: usize) -> i64 {
        let dir = std::fs::read_dir(self.members[index].config.dir.join("__znodes-0")).unwrap();
        let names = dir.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let ends = names.filter(|name| name.ends_with(".checkpoint")).map(|name| name[..20].parse().unwrap());
        ends.max().unwrap_or(0)
    }

    /// Flips a bit in the next piece of a snapshot that any node fetches.
    pub(crate) fn corrupt_next_snapshot(&self) {
        self.wires.lock().unwrap().corrupts_snapshot = true;
    }

    /// How many pieces of snapshots all nodes have fetched.
    pub(crate) fn snapshot_pieces(&self) -> usize {
        self.wires.lock().unwrap().snapshot_pieces
    }

    /// How many votes and pre-votes all nodes have received.
    pub(crate) fn granted_votes(&self) -> usize {
        self.wires.lock().unwrap().granted_votes
    }

    /// Drops the requests with which followers have their directory IDs recorded.
    pub(crate) fn drop_voter_updates(&self) {
        self.wires.lock().unwrap().drops_voter_updates = true;
    }

    /// Drops all messages to and from a node.
    pub(crate) fn cut_off(&self, index: usize) {
        self.wires.lock().unwrap().cut.insert(self.port(index));
    }

    /// Ends [`Cluster::cut_off`].
    pub(crate) fn heal(&self, index: usize) {
        self.wires.lock().unwrap().cut.remove(&self.port(index));
    }

    pub(crate) fn node(&self, index: usize) -> &Ensemble {
        self.members[index].running.as_ref().expect("the node is up").ensemble()
    }

    /// The nodes that are up.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Ensemble> {
        self.members.iter().filter_map(|member| member.running.as_ref()).map(RunningEnsemble::ensemble)
    }

    fn index_of(&self, mode: Mode) -> Option<usize> {
        self.members.iter().position(|member| {
            member.running.as_ref().is_some_and(|running| running.ensemble().status().mode == mode)
        })
    }

    pub(crate) fn leader(&self) -> usize {
        self.index_of(Mode::Leader).expect("there is a leader")
    }

    pub(crate) fn leader_node(&self) -> Ensemble {
        self.node(self.leader()).clone()
    }

    pub(crate) fn follower_index(&self) -> usize {
        self.index_of(Mode::Follower).expect("there is a follower")
    }

    pub(crate) fn follower(&self) -> Ensemble {
        self.node(self.follower_index()).clone()
    }

    pub(crate) async fn stop(mut self) {
        for member in &mut self.members {
            if let Some(running) = member.running.take() {
                running.stop().await.unwrap();
            }
        }
    }
}

fn copy_files(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap).filter(|entry| entry.path().is_file()) {
        std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

/// Waits until a condition holds, and panics after a long timeout.
#[track_caller]
pub(crate) fn eventually(holds: impl Fn() -> bool) -> impl Future<Output = ()> {
    let caller = std::panic::Location::caller();
    async move {
        for _ in 0..3_000 {
            if holds() {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("the condition at {caller} never came true");
    }
}
