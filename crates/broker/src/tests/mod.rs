//! Integration tests of the broker, with real logs in a temporary directory, a fault-injecting disk, a pausable clock, and
//! hand-made views in place of the controller.
pub mod cluster;
#[cfg(test)]
mod compaction;
#[cfg(test)]
mod corruption;
#[cfg(test)]
mod cursor;
#[cfg(test)]
mod deletion;
#[cfg(test)]
mod durability;
#[cfg(test)]
mod evidence;
#[cfg(test)]
mod fetching;
#[cfg(test)]
mod histories;
#[cfg(test)]
mod lease;
#[cfg(test)]
mod linked;
#[cfg(test)]
mod lost;
#[cfg(test)]
mod moving;
#[cfg(test)]
mod partition;
#[cfg(test)]
mod partitions;
#[cfg(test)]
mod pipelining;
#[cfg(test)]
mod replication;
#[cfg(test)]
mod takeover;
#[cfg(test)]
mod transactional;
#[cfg(test)]
mod znodes;

use crate::requests::{
    Acks, FetchPartition, FetchReply, FetchRequest, Isolation, ProducePartition, ProduceRequest,
    ProducedPartition, TopicKey,
};
use crate::znodes::ZnodeFeed;
use crate::{Broker, BrokerOptions};
use base::test_disk::{Call, Faults, Operation, TestDisk};
use base::{Clock, Mutex, OpenMode, SystemRandom, Workers, World};
use bytes::Bytes;
use controller::config::{BrokerConfig, ConfigMap, TopicConfig};
use controller::view::OFFSETS_TOPIC;
use controller::view::{ClusterView, PartitionView, TopicView};
use log::{BatchBuilder, LogDir, TailBudget};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;
use tempfile::TempDir;
use tokio::sync::watch;
use uuid::Uuid;

impl Broker {
    /// Fetches with permission to read everything.
    async fn fetch(&self, request: FetchRequest) -> FetchReply {
        self.fetch_as(request, |_| true, |_| true).await
    }

    /// Produces to one partition, with a timeout of one second.
    async fn produce_one(
        &self,
        topic: &str,
        partition: i32,
        acks: Acks,
        records: Bytes,
    ) -> ProducedPartition {
        let request = ProduceRequest {
            acks,
            timeout_ms: 1_000,
            allows_zstd: true,
            identities: Default::default(),
            partitions: vec![ProducePartition { topic: TopicKey::Name(topic.into()), partition, records }],
        };
        self.produce(request).await.remove(0)
    }
}

/// A consumer's fetch without a session, which does not wait.
pub(crate) fn fetch_request(partitions: Vec<FetchPartition>) -> FetchRequest {
    FetchRequest {
        max_wait_ms: 0,
        min_bytes: 1,
        max_bytes: 50 << 20,
        isolation: Isolation::ReadUncommitted,
        allows_zstd: true,
        allows_follower: true,
        file_ranges: crate::FileRanges::Never,
        identities: Default::default(),
        rack_id: "".into(),
        pipelined: None,
        replica: None,
        session_id: 0,
        session_epoch: -1,
        by_id: false,
        partitions,
        forgotten: Vec::new(),
    }
}

pub(crate) fn fetch_partition(topic: &str, partition: i32, fetch_offset: i64) -> FetchPartition {
    FetchPartition {
        topic: TopicKey::Name(topic.into()),
        partition,
        current_leader_epoch: -1,
        fetch_offset,
        last_fetched_epoch: -1,
        log_start_offset: -1,
        max_bytes: 1 << 20,
        samples: None,
    }
}

const NODE: i32 = 0;
const WALL_START_MS: i64 = 1_700_000_000_000;

/// A clock based on Tokio's timers, so that a paused runtime controls it. `skipped_ms` moves only the wall clock.
pub struct TestClock {
    pub origin: tokio::time::Instant,
    pub skipped_ms: AtomicI64,
    /// How long a read of `__consumer_offsets` takes, and how long all of them took.
    pub read_cost_ms: AtomicU64,
    pub read_ms: AtomicU64,
}

impl TestClock {
    fn new() -> Arc<TestClock> {
        let origin = tokio::time::Instant::now();
        Arc::new(TestClock {
            origin,
            skipped_ms: AtomicI64::new(0),
            read_cost_ms: AtomicU64::new(0),
            read_ms: AtomicU64::new(0),
        })
    }
}

impl Clock for TestClock {
    fn wall_ms(&self) -> i64 {
        WALL_START_MS + self.skipped_ms.load(Ordering::Relaxed) + self.monotonic_ms() as i64
    }

    fn monotonic_ms(&self) -> u64 {
        self.origin.elapsed().as_millis() as u64 + self.read_ms.load(Ordering::Relaxed)
    }

    fn monotonic_us(&self) -> u64 {
        self.origin.elapsed().as_micros() as u64 + self.read_ms.load(Ordering::Relaxed) * 1_000
    }
}

/// Fails the writes to paths that contain `broken`, and counts calls.
struct DiskFaults {
    broken: Arc<Mutex<Option<String>>>,
    clock: Arc<TestClock>,
    counts: Arc<Counts>,
}

/// Counts of disk operations.
#[derive(Default)]
pub struct Counts {
    /// Directory syncs.
    pub dir_syncs: AtomicU64,
    /// The current and the peak number of concurrent directory removals.
    pub removing: AtomicU64,
    pub removing_most: AtomicU64,
    /// Fsyncs of segments and of the journal.
    pub fsyncs: AtomicU64,
    /// What the next fsync of a segment or of the journal waits for.
    pub held_fsync: Mutex<Option<Receiver<()>>>,
}

impl Counts {
    /// Blocks the next fsync of records until the result is dropped.
    pub fn hold_next_fsync(&self) -> Sender<()> {
        let (release, held) = channel();
        *self.held_fsync.lock() = Some(held);
        release
    }
}

impl DiskFaults {
    fn new(clock: &Arc<TestClock>) -> DiskFaults {
        DiskFaults { broken: Arc::default(), clock: clock.clone(), counts: Arc::default() }
    }

    fn into_world(self, workers: Workers) -> World {
        World {
            clock: self.clock.clone(),
            disk: Arc::new(TestDisk(Arc::new(self))),
            random: Arc::new(SystemRandom),
            workers,
            problems: base::Problems::default(),
            memory: base::MemoryBudget::default(),
        }
    }
}

impl Faults for DiskFaults {
    fn intercept(&self, call: Call<'_>) -> io::Result<()> {
        let path = call.path.to_string_lossy();
        match call.operation {
            Operation::Read if path.contains(OFFSETS_TOPIC) => {
                let cost_ms = self.clock.read_cost_ms.load(Ordering::Relaxed);
                self.clock.read_ms.fetch_add(cost_ms, Ordering::Relaxed);
            }
            Operation::Read
            | Operation::Open(OpenMode::Read)
            | Operation::Forget(_)
            | Operation::RemoveFile => {}
            Operation::RemoveDir => {
                let now = self.counts.removing.fetch_add(1, Ordering::SeqCst) + 1;
                self.counts.removing_most.fetch_max(now, Ordering::SeqCst);
                // Long enough for concurrent removals to overlap.
                std::thread::sleep(Duration::from_millis(2));
                let removed = call.perform();
                self.counts.removing.fetch_sub(1, Ordering::SeqCst);
                return removed;
            }
            _ if self.broken.lock().as_ref().is_some_and(|part| path.contains(part.as_str())) => {
                return Err(io::Error::other("the test's disk is broken"));
            }
            Operation::SyncData if path.ends_with(".log") || path.contains(".zoolog_journal") => {
                self.counts.fsyncs.fetch_add(1, Ordering::SeqCst);
                let held = self.counts.held_fsync.lock().take();
                let _released = held.map(|held| held.recv());
            }
            Operation::SyncDir => {
                self.counts.dir_syncs.fetch_add(1, Ordering::SeqCst);
            }
            _ => {}
        }
        call.perform()
    }
}

/// The views that a controller would publish.
pub struct Cluster {
    pub views: watch::Sender<Arc<ClusterView>>,
}

impl Cluster {
    pub fn new(settings: &[(&str, &str)]) -> Arc<Cluster> {
        Arc::new(Cluster { views: watch::channel(Arc::new(empty_view(settings))).0 })
    }

    /// Creates or replaces a topic that this node leads.
    pub fn put(&self, name: &str, partitions: i32, settings: &[(&str, &str)]) {
        let led = led_by_first(&[NODE], 0);
        self.put_led(name, vec![led; partitions as usize], settings);
    }

    pub fn put_led(&self, name: &str, partitions: Vec<PartitionView>, settings: &[(&str, &str)]) {
        self.change(|view| put_topic(view, name, partitions, settings));
    }

    /// Gives a topic a new ID, as if it had been recreated.
    pub fn recreate(&self, name: &str, incarnation: u8) {
        self.change(|view| {
            let mut topic = TopicView::clone(view.topic(name).expect("it was created"));
            view.topic_names.remove(&topic.id);
            topic.id = topic_id(name, incarnation);
            view.topic_names.insert(topic.id, name.into());
            view.topics.insert(name.into(), Arc::new(topic));
        });
    }

    pub fn remove(&self, name: &str) {
        self.change(|view| {
            if let Some(topic) = view.topics.remove(name) {
                view.topic_names.remove(&topic.id);
            }
        });
    }

    /// Publishes a changed view.
    pub fn change(&self, change: impl FnOnce(&mut ClusterView)) {
        self.views.send_modify(|view| {
            let mut next = ClusterView::clone(view);
            change(&mut next);
            *view = Arc::new(next);
        });
    }
}

fn empty_view(settings: &[(&str, &str)]) -> ClusterView {
    let (config, _) =
        BrokerConfig::from_file(settings.iter().copied()).expect("the test's settings are allowed");
    ClusterView { cluster_id: "test".into(), broker_config: Arc::new(config), ..ClusterView::default() }
}

/// A new partition with all replicas in the ISR.
fn led_by_first(replicas: &[i32], created_zxid: i64) -> PartitionView {
    PartitionView {
        leader: replicas[0],
        leader_epoch: 0,
        isr: replicas.to_vec(),
        partition_epoch: 0,
        state_zxid: created_zxid,
        created_zxid,
        ..PartitionView::unelected(replicas.to_vec())
    }
}

/// Creates a topic, or replaces it and keeps its ID.
fn put_topic(view: &mut ClusterView, name: &str, partitions: Vec<PartitionView>, settings: &[(&str, &str)]) {
    let overrides: ConfigMap =
        settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let (config, errors) = TopicConfig::effective(&view.broker_config, &overrides);
    assert!(errors.is_empty(), "{errors:?}");
    let id = view.topics.get(name).map_or_else(|| topic_id(name, 0), |topic| topic.id);
    let topic = TopicView {
        name: name.into(),
        id,
        partitions,
        overrides: Arc::default(),
        config: Arc::new(config),
        failback_ms: None,
    };
    view.topic_names.insert(id, name.into());
    view.topics.insert(name.into(), Arc::new(topic));
}

fn topic_id(name: &str, incarnation: u8) -> Uuid {
    let mut bytes = [incarnation; 16];
    for (byte, letter) in bytes.iter_mut().zip(name.bytes()) {
        *byte = letter;
    }
    bytes[15] = incarnation.wrapping_add(1);
    Uuid::from_bytes(bytes)
}

/// A node's broker and its test environment.
pub struct Node {
    pub broker: Arc<Broker>,
    pub cluster: Arc<Cluster>,
    pub clock: Arc<TestClock>,
    pub broken: Arc<Mutex<Option<String>>>,
    pub counts: Arc<Counts>,
    pub dir: Arc<TempDir>,
}

/// The parts of a node that survive a restart.
pub struct Setup {
    pub cluster: Arc<Cluster>,
    pub dir: Arc<TempDir>,
    pub dirs: usize,
    pub znodes: Option<Arc<dyn ZnodeFeed>>,
}

impl Setup {
    pub fn new(settings: &[(&str, &str)]) -> Setup {
        let dir = Arc::new(tempfile::tempdir().expect("a temporary directory"));
        Setup { cluster: Cluster::new(settings), dir, dirs: 1, znodes: None }
    }

    pub async fn start(&self) -> Node {
        let clock = TestClock::new();
        let disk = DiskFaults::new(&clock);
        let (broken, counts) = (disk.broken.clone(), disk.counts.clone());
        let world = disk.into_world(Workers::Threads);
        let mut log_dirs = Vec::new();
        for index in 0..self.dirs {
            log_dirs.push(open_once_free(&world, &self.dir.path().join(format!("data{index}"))).await);
        }
        let broker = Broker::start(BrokerOptions {
            failed_log_dirs: Vec::new(),
            tiering: None,
            world: world.clone(),
            node_id: NODE,
            log_dirs,
            tail: TailBudget::new(64 << 20, 4 << 20),
            views: self.cluster.views.subscribe(),
            znodes: self.znodes.clone(),
            peers: None,
            places: std::collections::BTreeMap::new(),
            in_sync_replicas: None,
        })
        .await
        .expect("the broker starts");
        Node { broker, cluster: self.cluster.clone(), clock, broken, counts, dir: self.dir.clone() }
    }
}

/// Retries the open, because a test restarts nodes within one process, and a worker thread of the previous node may briefly still
/// hold the directory lock.
async fn open_once_free(world: &World, path: &Path) -> Arc<LogDir> {
    for _ in 0..30_000 {
        match LogDir::open(world.clone(), path) {
            Err(log::LogDirError::Locked { .. }) => tokio::time::sleep(Duration::from_millis(1)).await,
            opened => return Arc::new(opened.expect("the directory opens")),
        }
    }
    panic!("the node before never let go of {}", path.display());
}

impl Node {
    /// A node with a topic `t` of one partition.
    pub async fn with_topic(settings: &[(&str, &str)]) -> Node {
        let setup = Setup::new(&[]);
        setup.cluster.put("t", 1, settings);
        setup.start().await
    }

    /// Waits until the latest view is applied.
    pub async fn settle(&self) {
        let wanted = self.cluster.views.borrow().clone();
        let mut applied = self.broker.applied();
        applied.wait_for(|view| Arc::ptr_eq(view, &wanted)).await.expect("the broker lives");
    }

    pub async fn produce_to(
        &self,
        topic: &str,
        partition: i32,
        acks: Acks,
        records: Bytes,
    ) -> ProducedPartition {
        self.broker.produce_one(topic, partition, acks, records).await
    }

    pub async fn produce(&self, records: Bytes) -> ProducedPartition {
        self.produce_to("t", 0, Acks::All, records).await
    }

    /// The names of the directories with this prefix in the first of `log.dirs`.
    pub fn dir_names(&self, prefix: &str) -> Vec<String> {
        let mut names: Vec<String> = std::fs::read_dir(self.dir.path().join("data0"))
            .expect("the directory exists")
            .map(|entry| entry.expect("an entry").file_name().to_string_lossy().into_owned())
            .filter(|name| name.starts_with(prefix))
            .collect();
        names.sort();
        names
    }
}

/// A batch of records as a client sends it: keys `k0`, `k1`, ... and the given values, at the test's time.
pub fn batch(values: &[&str]) -> Bytes {
    batch_at(WALL_START_MS, values)
}

fn batch_at(timestamp: i64, values: &[&str]) -> Bytes {
    builder(timestamp, values).build().expect("small").to_bytes()
}

fn builder(timestamp: i64, values: &[&str]) -> BatchBuilder {
    let mut builder = BatchBuilder::new(0);
    for (index, value) in values.iter().enumerate() {
        let key = format!("k{index}");
        builder.append(timestamp, Some(key.as_bytes()), Some(value.as_bytes()), &[]).expect("small");
    }
    builder
}
