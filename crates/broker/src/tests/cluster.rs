//! A test cluster of several brokers in one process. Hand-made views replace the controller, the network is function calls that
//! can be partitioned, and ISRs are stored by compare-and-set as in the znodes.
//!
//! It does not use the nodes of `testkit`: tests here need views that a real controller would not publish, and a paused clock.
use super::{
    DiskFaults, TestClock, WALL_START_MS, empty_view, fetch_partition, fetch_request, led_by_first,
    open_once_free, put_topic,
};
use crate::requests::{Acks, FetchPartition, FetchRequest, ProducedPartition, Replica, TopicKey};
use crate::{AlteredIsr, Broker, BrokerOptions, InSyncReplicas};
use base::{Mutex, Workers};
use bytes::Bytes;
use controller::layout::OfflineReplicas;
use controller::view::{BrokerView, ClusterView, Endpoint, PartitionView, TopicView};
use controller::{IsrChange, IsrError};
use kafka_wire::messages::FetchResponse;
use kafka_wire::messages::fetch::{EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, PartitionData};
use kafka_wire::{ErrorCode, Request, Response};
use log::{LogDir, ReadLimits, TailBudget};
use net::{Address, CallError, Lane, PendingCall, Transport};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;
use tempfile::TempDir;
use tokio::sync::watch;

/// Settings that keep tests short: a replica counts as lagging after 300 ms.
const SETTINGS: [(&str, &str); 3] = [
    ("replica.lag.time.max.ms", "300"),
    ("replica.fetch.wait.max.ms", "100"),
    ("replica.socket.timeout.ms", "1000"),
];
/// The reconnect interval, as in `peers`.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout for a wait, in steps of one millisecond.
const STEPS_MAX: usize = 20_000;

/// What the brokers of a test share.
pub struct Shared {
    /// The authoritative state, which the znodes would hold.
    truth: Mutex<ClusterView>,
    /// Counts the writes to it.
    zxid: AtomicI64,
    /// Each node's view of it. A blind node receives no updates.
    views: Mutex<BTreeMap<i32, watch::Sender<Arc<ClusterView>>>>,
    blind: Mutex<BTreeSet<i32>>,
    brokers: Mutex<BTreeMap<i32, Arc<Broker>>>,
    /// Pairs of nodes that cannot reach each other.
    cut: Mutex<BTreeSet<(i32, i32)>>,
    /// The number of completed follower fetches, by follower.
    pub fetches: Mutex<BTreeMap<i32, u64>>,
    /// The number of partitions in each fetch that reached no broker.
    pub unchanged_partitions: Mutex<Vec<usize>>,
    /// Whether ISR changes succeed, or are lost before or after they take effect.
    pub keeper: Mutex<IsrOutcome>,
    /// The requested ISR changes, in order.
    pub altered: Mutex<Vec<IsrChange>>,
    /// The last log report of each node.
    pub reported: Mutex<BTreeMap<i32, controller::ReplicaLog>>,
    /// For each node, a path substring for which its disk fails.
    pub broken: Mutex<BTreeMap<i32, Arc<Mutex<Option<String>>>>>,
    /// How many bytes of records each connection transfers per millisecond, if that is limited.
    pub bytes_per_ms: Mutex<Option<usize>>,
    /// The delay of each request and each response.
    pub one_way_delay: Mutex<Duration>,
    /// Whether the next response with records arrives without them.
    pub loses_next_records: AtomicBool,
    /// The followers whose next request to close a fetch session fails with a connection reset, before the leader receives it.
    pub resets_next_close: Mutex<BTreeSet<i32>>,
    order: Mutex<Lanes>,
}

/// Serializes the requests of each (caller, callee, lane).
type Lanes = BTreeMap<(i32, i32, Lane), Arc<tokio::sync::Mutex<()>>>;

/// The outcome of ISR changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IsrOutcome {
    Kept,
    LostBefore,
    LostAfter,
}

/// A cluster under test.
pub struct TestCluster {
    pub shared: Arc<Shared>,
    dirs: BTreeMap<i32, TempDir>,
    /// Whether nodes have a second directory in `log.dirs`, inside the first.
    has_second_dir: bool,
    clock: Arc<TestClock>,
    problems: BTreeMap<i32, base::Problems>,
    /// The addresses of other nodes in the configuration of nodes that start.
    pub places: BTreeMap<i32, Address>,
}

impl TestCluster {
    /// Nodes 1 to `count`, each in a rack of its own (`r1`, `r2`, ...).
    pub async fn start(count: i32, settings: &[(&str, &str)]) -> TestCluster {
        TestCluster::start_with(count, settings, false).await
    }

    /// Like `start`, with two directories in each node's `log.dirs`.
    pub async fn start_with_two_dirs(count: i32) -> TestCluster {
        TestCluster::start_with(count, &[], true).await
    }

    async fn start_with(count: i32, settings: &[(&str, &str)], has_second_dir: bool) -> TestCluster {
        let shared = Arc::new(Shared {
            truth: Mutex::new(empty_view(&[&SETTINGS[..], settings].concat())),
            zxid: AtomicI64::new(0),
            views: Mutex::default(),
            blind: Mutex::default(),
            brokers: Mutex::default(),
            cut: Mutex::default(),
            fetches: Mutex::default(),
            unchanged_partitions: Mutex::default(),
            keeper: Mutex::new(IsrOutcome::Kept),
            altered: Mutex::default(),
            reported: Mutex::default(),
            broken: Mutex::default(),
            bytes_per_ms: Mutex::default(),
            one_way_delay: Mutex::default(),
            loses_next_records: AtomicBool::new(false),
            resets_next_close: Mutex::default(),
            order: Mutex::default(),
        });
        let dir = |id| (id, tempfile::tempdir().expect("a temporary directory"));
        let mut cluster = TestCluster {
            shared,
            dirs: (1..=count).map(dir).collect(),
            has_second_dir,
            clock: TestClock::new(),
            problems: BTreeMap::new(),
            places: BTreeMap::new(),
        };
        for id in 1..=count {
            cluster.start_node(id).await;
        }
        cluster
    }

    /// Starts a node under a new broker epoch.
    pub async fn start_node(&mut self, id: i32) {
        self.shared.reregister(id);
        self.start_node_as_registered(id).await;
    }

    /// Starts a node with its current broker epoch.
    pub async fn start_node_as_registered(&mut self, id: i32) {
        let disk = DiskFaults::new(&self.clock);
        self.shared.broken.lock().insert(id, disk.broken.clone());
        let world = disk.into_world(Workers::Tasks);
        self.problems.insert(id, world.problems.clone());
        let path = self.dirs[&id].path().to_owned();
        let dir = open_once_free(&world, &path).await;
        let second = self
            .has_second_dir
            .then(|| Arc::new(LogDir::open(world.clone(), &path.join("second")).expect("it is free, too")));
        let truth = Arc::new(self.shared.truth.lock().clone());
        let views = self.shared.views.lock().entry(id).or_insert_with(|| watch::channel(truth).0).subscribe();
        let transport = TestTransport { from: id, shared: self.shared.clone() };
        let broker = Broker::start(BrokerOptions {
            failed_log_dirs: Vec::new(),
            tiering: None,
            world,
            node_id: id,
            log_dirs: std::iter::once(dir).chain(second).collect(),
            tail: TailBudget::new(16 << 20, 1 << 20),
            views,
            znodes: None,
            peers: Some(Arc::new(transport)),
            places: self.places.clone(),
            in_sync_replicas: Some(Arc::new(IsrStub { node: id, shared: self.shared.clone() })),
        })
        .await
        .expect("the broker starts");
        self.shared.brokers.lock().insert(id, broker);
    }

    /// Stops a node; its registration stays until [`Shared::change`] removes it.
    pub async fn stop_node(&self, id: i32) {
        let broker = self.shared.brokers.lock().remove(&id).expect("it runs");
        drop(broker.shutdown().await);
    }

    /// Removes the last batch of `t` from the disk of a stopped node, as a loss of the page cache would.
    pub fn forget_last_batch(&self, id: i32) {
        let path = self.dirs[&id].path().join("t-0/00000000000000000000.log");
        let content = std::fs::read(&path).expect("the segment");
        let last = log::Batch::iter(content.clone().into()).map_while(Result::ok).last().expect("a batch");
        std::fs::write(&path, &content[..content.len() - last.size()]).expect("the disk works");
    }

    /// The log directory of a node.
    pub fn path(&self, id: i32) -> &Path {
        self.dirs[&id].path()
    }

    /// Replaces the disk of a stopped node with an empty one.
    pub fn empty_disk(&self, id: i32) {
        std::fs::remove_dir_all(self.path(id)).expect("the disk works");
        std::fs::create_dir(self.path(id)).expect("the disk works");
    }

    pub fn broker(&self, id: i32) -> Arc<Broker> {
        self.shared.brokers.lock()[&id].clone()
    }

    /// Creates topic `t` with one partition, led by the first replica and with all of them in sync.
    pub async fn create(&self, replicas: &[i32], settings: &[(&str, &str)]) {
        self.shared.create("t", 1, replicas, settings);
        self.settle().await;
    }

    /// Waits until all nodes that are not blind have applied the latest view.
    pub async fn settle(&self) {
        let nodes: Vec<_> = self.shared.brokers.lock().iter().map(|(id, node)| (*id, node.clone())).collect();
        for (id, broker) in nodes {
            if self.shared.blind.lock().contains(&id) {
                continue;
            }
            // The latest view may be replaced before it is applied, so it is read again on each attempt.
            for _ in 0..STEPS_MAX {
                let wanted = self.shared.views.lock()[&id].borrow().clone();
                if Arc::ptr_eq(&broker.applied().borrow(), &wanted) {
                    break;
                }
                tokio::time::sleep(Duration::from_micros(100)).await;
            }
        }
    }

    /// Makes a node lead `t` in the next epoch.
    pub async fn elect(&self, leader: i32, isr: &[i32]) {
        self.shared.change_partition("t", 0, |partition| {
            partition.leader = leader;
            partition.leader_epoch += 1;
            partition.partition_epoch += 1;
            partition.isr = isr.to_vec();
        });
        self.settle().await;
    }

    /// Removes a node's registration, and leaves the rest as it is.
    pub async fn deregister(&self, id: i32) {
        self.shared.change(|view| {
            view.brokers.remove(&id);
        });
        self.settle().await;
    }

    /// Waits until a condition holds.
    pub async fn until(&self, what: &str, mut holds: impl FnMut() -> bool) {
        for _ in 0..STEPS_MAX {
            if holds() {
                return;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        panic!("never: {what}");
    }

    /// Waits until two nodes' replicas of `t` have identical bytes and the same high watermark.
    pub async fn until_same(&self, one: i32, other: i32) {
        self.until(&format!("{one} and {other} have the same"), || {
            self.content(one) == self.content(other) && self.high_watermark(one) == self.high_watermark(other)
        })
        .await;
    }

    /// The monotonic time of all nodes.
    pub fn now_ms(&self) -> u64 {
        base::Clock::monotonic_ms(&*self.clock)
    }

    /// The current problems of a node.
    pub fn problems(&self, id: i32) -> Vec<base::Problem> {
        self.problems[&id].list()
    }

    pub fn raise_problem(&self, id: i32, kind: &'static str, subject: &str) {
        self.problems[&id].raise(kind, subject, String::new());
    }

    pub fn isr(&self) -> Vec<i32> {
        self.shared.partition("t").isr
    }

    pub fn log_end(&self, id: i32) -> i64 {
        self.broker(id).partition_for_test("t", 0).log().log_end_offset()
    }

    pub fn log_start(&self, id: i32) -> i64 {
        self.broker(id).partition_for_test("t", 0).log().log_start_offset()
    }

    pub fn high_watermark(&self, id: i32) -> i64 {
        self.broker(id).partition_for_test("t", 0).high_watermark()
    }

    /// All bytes of a node's replica of `t`.
    pub fn content(&self, id: i32) -> Vec<u8> {
        let partition = self.broker(id).partition_for_test("t", 0);
        let log = partition.log();
        let (mut offset, end) = (log.log_start_offset(), log.log_end_offset());
        let mut all = Vec::new();
        while offset < end {
            let limits = ReadLimits { max_bytes: 1 << 20, at_least_one: true, until: end };
            let data = log.read(offset, limits).expect("it can be read").into_bytes();
            let last = log::Batch::iter(data.clone()).map_while(Result::ok).last().expect("a batch");
            offset = last.header().next_offset();
            all.extend_from_slice(&data);
        }
        all
    }

    /// Produces to `t` on a node, with a timeout of one second.
    pub async fn produce(&self, id: i32, acks: Acks, records: Bytes) -> ProducedPartition {
        self.broker(id).produce_one("t", 0, acks, records).await
    }

    /// Produces on a leader that has just begun with a cut, and so refuses appends for a moment.
    pub async fn produce_after_cut(&self, id: i32, records: Bytes) -> ProducedPartition {
        let refused = self.produce(id, Acks::All, records.clone()).await;
        assert_eq!(refused.error, ErrorCode::NOT_LEADER_OR_FOLLOWER);
        tokio::time::sleep(Duration::from_millis(300)).await;
        self.produce(id, Acks::All, records).await
    }
}

impl Shared {
    /// Changes the authoritative state, and publishes it to every node that is not blind.
    pub fn change<T>(&self, change: impl FnOnce(&mut ClusterView) -> T) -> T {
        let mut truth = self.truth.lock();
        let result = change(&mut truth);
        let view = Arc::new(truth.clone());
        for (id, views) in &*self.views.lock() {
            if !self.blind.lock().contains(id) {
                views.send_replace(view.clone());
            }
        }
        result
    }

    /// Stops or resumes view updates for a node.
    pub fn blind(&self, id: i32, blind: bool) {
        match blind {
            true => self.blind.lock().insert(id),
            false => self.blind.lock().remove(&id),
        };
        self.change(|_| {});
    }

    /// Cuts or restores the link between two nodes.
    pub fn cut(&self, one: i32, other: i32, cut: bool) {
        for pair in [(one, other), (other, one)] {
            match cut {
                true => self.cut.lock().insert(pair),
                false => self.cut.lock().remove(&pair),
            };
        }
    }

    pub fn create(&self, name: &str, partitions: i32, replicas: &[i32], settings: &[(&str, &str)]) {
        self.change(|view| {
            let led = led_by_first(replicas, self.next_zxid());
            put_topic(view, name, vec![led; partitions as usize], settings);
        });
    }

    /// Topics `many0`, `many1`, ... of one partition each.
    pub fn create_many(&self, count: usize, replicas: &[i32]) {
        for index in 0..count {
            self.create(&format!("many{index}"), 1, replicas, &[]);
        }
    }

    /// The authoritative state of a topic's first partition.
    pub fn partition(&self, topic: &str) -> PartitionView {
        self.truth.lock().partition(topic, 0).expect("it was created").clone()
    }

    /// Whether a node has reported the first partition of a topic as offline.
    pub fn is_offline(&self, id: i32, topic: &str) -> bool {
        self.truth.lock().brokers[&id].is_offline(topic, 0)
    }

    /// Gives a node a new broker epoch.
    pub fn reregister(&self, id: i32) {
        let epoch = self.next_zxid();
        self.change(|view| view.brokers.insert(id, Arc::new(registration(id, epoch))));
    }

    fn next_zxid(&self) -> i64 {
        self.zxid.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub fn change_partition(&self, topic: &str, index: usize, change: impl FnOnce(&mut PartitionView)) {
        self.change(|view| {
            let mut next = TopicView::clone(view.topic(topic).expect("it was created"));
            let partition = &mut next.partitions[index];
            let before = partition.partition_epoch;
            change(partition);
            if partition.partition_epoch != before {
                partition.state_zxid = self.next_zxid();
            }
            view.topics.insert(topic.into(), Arc::new(next));
        });
    }
}

pub(super) fn registration(id: i32, epoch: i64) -> BrokerView {
    let endpoint = Endpoint {
        listener: "PLAINTEXT".into(),
        host: "test".into(),
        port: id as u16,
        protocol: "PLAINTEXT".into(),
    };
    let (rack, offline) = (Some(format!("r{id}")), OfflineReplicas::new());
    BrokerView { id, epoch, endpoints: vec![endpoint], rack, offline, full: Default::default() }
}

/// The ISR store for one node.
struct IsrStub {
    node: i32,
    shared: Arc<Shared>,
}

impl InSyncReplicas for IsrStub {
    fn alter(&self, changes: Vec<IsrChange>) -> AlteredIsr<'_> {
        Box::pin(async move {
            // Simulate a network hop, so that the caller never sees its change before it has finished its own work.
            tokio::time::sleep(Duration::from_millis(1)).await;
            let keeping = *self.shared.keeper.lock();
            let alter = |change: IsrChange| {
                if keeping == IsrOutcome::LostBefore {
                    return Err(IsrError::Unavailable);
                }
                let outcome = self.alter_one(&change);
                self.shared.altered.lock().push(change);
                if keeping == IsrOutcome::LostAfter { Err(IsrError::Unavailable) } else { outcome }
            };
            changes.into_iter().map(alter).collect()
        })
    }

    fn report_logs(&self, logs: Vec<controller::ReplicaLog>) -> crate::UnreportedLogs<'_> {
        self.shared.reported.lock().extend(logs.into_iter().map(|log| (self.node, log)));
        Box::pin(std::future::ready(Vec::new()))
    }

    fn report_full(&self, replicas: OfflineReplicas) {
        self.shared.change(|view| {
            let Some(broker) = view.brokers.get(&self.node) else { return };
            let broker = BrokerView { full: replicas, ..BrokerView::clone(broker) };
            view.brokers.insert(self.node, Arc::new(broker));
        });
    }

    fn report_offline(&self, replicas: OfflineReplicas) {
        self.shared.change(|view| {
            let Some(broker) = view.brokers.get(&self.node) else { return };
            let broker = BrokerView { offline: replicas, ..BrokerView::clone(broker) };
            view.brokers.insert(self.node, Arc::new(broker));
        });
    }
}

impl IsrStub {
    fn alter_one(&self, change: &IsrChange) -> Result<i32, IsrError> {
        let present = self.shared.truth.lock().partition(&change.topic, change.partition).cloned();
        let others = |isr: &[i32]| isr.iter().copied().filter(|id| *id != self.node).collect::<Vec<_>>();
        let may = |present: &PartitionView| present.leader == self.node || others(&present.isr) == change.isr;
        let Some(present) = present.filter(may) else { return Err(IsrError::Fenced) };
        if present.leader_epoch != change.leader_epoch || present.partition_epoch != change.partition_epoch {
            return Err(IsrError::Conflict);
        }
        self.shared.change_partition(&change.topic, change.partition as usize, |partition| {
            if partition.leader != self.node && !partition.isr.contains(&self.node) {
                partition.leader_epoch += 1;
            }
            partition.isr = change.isr.clone();
            partition.partition_epoch += 1;
            partition.recovering &= !change.recovered;
            partition.evidence.elr.retain(|_| change.is_below_min_isr);
            if change.isr.contains(&self.node) {
                partition.evidence.deletion = change.deletion;
            }
            if partition.leader == self.node && !change.isr.contains(&self.node) {
                partition.leader = -1;
                partition.leader_epoch += 1;
            }
        });
        Ok(present.partition_epoch + 1)
    }
}

/// One node's calls to the others.
struct TestTransport {
    from: i32,
    shared: Arc<Shared>,
}

impl Transport for TestTransport {
    fn call(
        &self,
        to: &Address,
        lane: Lane,
        version: i16,
        request: Request,
        timeout: Duration,
    ) -> PendingCall {
        assert_eq!(version, 17);
        let (from, to, address) = (self.from, i32::from(to.port), to.clone());
        let shared = self.shared.clone();
        let lock = shared.order.lock().entry((from, to, lane)).or_default().clone();
        let delay = *shared.one_way_delay.lock();
        let arrival = tokio::time::Instant::now() + delay;
        let reply = tokio::spawn(async move {
            let turn = lock.lock().await;
            if !delay.is_zero() {
                tokio::time::sleep_until(arrival).await;
            }
            // The front end reads on while a pipelined fetch waits.
            let _turn =
                matches!(&request, Request::Fetch(fetch) if fetch.pipelined.sequence == 0).then_some(turn);
            let lost = |reason: &str| CallError::Lost { to: address.clone(), reason: reason.to_owned() };
            let is_cut = || shared.cut.lock().contains(&(from, to));
            let Request::Fetch(request) = request else { return Err(lost("no fetch")) };
            let is_close = request.session_epoch == 0 && request.topics.is_empty();
            if is_close && shared.resets_next_close.lock().remove(&from) {
                return Err(lost("the connection was reset"));
            }
            let Some(broker) = shared.brokers.lock().get(&to).cloned() else {
                shared
                    .unchanged_partitions
                    .lock()
                    .push(request.topics.iter().map(|topic| topic.partitions.len()).sum());
                return Err(CallError::Refused(address));
            };
            // A new connection, which is retried until the other side is reachable.
            let reached = async {
                while is_cut() {
                    tokio::time::sleep(RECONNECT_INTERVAL).await;
                }
            };
            if tokio::time::timeout(timeout, reached).await.is_err() {
                return Err(lost("cut"));
            }
            let mut response = serve(&broker, request).await;
            let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
            let bytes: usize = partitions.filter_map(|it| it.records.as_ref()).map(|it| it.len()).sum();
            if bytes > 0 && shared.loses_next_records.swap(false, Ordering::Relaxed) {
                response.responses.clear();
            }
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            let transfer_ms = shared.bytes_per_ms.lock().map_or(0, |rate| bytes / rate);
            if transfer_ms > 0 {
                tokio::time::sleep(Duration::from_millis(transfer_ms as u64)).await;
            }
            if is_cut() {
                tokio::time::sleep(timeout).await;
                return Err(lost("cut"));
            }
            *shared.fetches.lock().entry(from).or_default() += 1;
            Ok(Response::Fetch(response))
        });
        Box::pin(async move { reply.await.expect("the call ends") })
    }
}

/// Handles a follower's fetch as the Kafka front end would.
async fn serve(broker: &Broker, request: kafka_wire::messages::FetchRequest) -> FetchResponse {
    assert_eq!(request.cluster_id.as_deref(), Some("test"));
    let partitions = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| FetchPartition {
            topic: TopicKey::Id(topic.topic_id),
            partition: partition.partition,
            current_leader_epoch: partition.current_leader_epoch,
            fetch_offset: partition.fetch_offset,
            last_fetched_epoch: partition.last_fetched_epoch,
            log_start_offset: partition.log_start_offset,
            max_bytes: partition.partition_max_bytes,
            samples: None,
        })
    });
    let mut partitions: Vec<FetchPartition> = partitions.collect();
    crate::attach_samples(&request.log_samples, &mut partitions);
    let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| (TopicKey::Id(topic.topic_id), *partition))
    });
    let mut reply = broker
        .fetch(FetchRequest {
            max_wait_ms: request.max_wait_ms,
            min_bytes: request.min_bytes,
            max_bytes: request.max_bytes,
            pipelined: Some(request.pipelined.clone()).filter(|it| it.sequence > 0),
            replica: Some(Replica {
                id: request.replica_state.replica_id,
                epoch: request.replica_state.replica_epoch,
            }),
            session_id: request.session_id,
            session_epoch: request.session_epoch,
            by_id: true,
            forgotten: forgotten.collect(),
            ..fetch_request(partitions)
        })
        .await;
    let crate::FollowerReply { timing, read_positions, ends_pipeline } =
        *reply.for_follower.take().unwrap_or_default();
    let mut response = FetchResponse {
        error_code: reply.error,
        timing,
        read_positions,
        ends_pipeline,
        session_id: reply.session_id,
        ..Default::default()
    };
    response.histories = crate::take_histories(&mut reply.partitions);
    for partition in reply.partitions {
        let TopicKey::Id(topic_id) = partition.topic else { panic!("requested by ID") };
        let diverging = |(epoch, end_offset)| EpochEndOffset { epoch, end_offset };
        let leader = |(leader_id, leader_epoch)| LeaderIdAndEpoch { leader_id, leader_epoch };
        let data = PartitionData {
            partition_index: partition.partition,
            error_code: partition.error,
            high_watermark: partition.high_watermark,
            last_stable_offset: partition.last_stable_offset,
            log_start_offset: partition.log_start_offset,
            diverging_epoch: partition.diverging.map(diverging).unwrap_or_default(),
            current_leader: partition.current_leader.map(leader).unwrap_or_default(),
            records: Some(Bytes::from(partition.records.to_bytes().to_vec()).into()),
            ..Default::default()
        };
        response.responses.push(FetchableTopicResponse {
            topic_id,
            partitions: vec![data],
            ..Default::default()
        });
    }
    response
}

/// A consumer's fetch of `t` at a node, from a rack.
pub fn consumer_fetch(offset: i64, rack: &str, allows_follower: bool) -> FetchRequest {
    let request = fetch_request(vec![fetch_partition("t", 0, offset)]);
    FetchRequest { max_bytes: 1 << 20, allows_follower, rack_id: rack.into(), ..request }
}

/// A batch of one record at the test's time.
pub fn record(value: &str) -> Bytes {
    super::batch_at(WALL_START_MS, &[value])
}
