//! The replica manager: applies the cluster view to this node's partitions, and maintains their logs in the background.
//!
//! `follow` opens, closes and reconfigures partitions when a view arrives. `maintenance` runs retention, compaction, flushes and
//! checkpoints. `evidence` reports logs for elections. `created` distinguishes a lost directory from one that never existed.
//!
//! Invariants: one task at a time changes the set of partitions. A view is published as applied only after it has been applied to
//! the partitions. A partition that cannot be opened is offline (KAFKA_STORAGE_ERROR) and affects no other.
//! Tested in `crates/broker/src/tests/partitions.rs`.
mod compaction;
mod created;
mod disk_health;
mod evidence;
mod follow;
mod hanging;
mod kept;
mod linked;
mod log_dirs;
mod maintenance;
mod missing;
mod moving;
mod reverted_tree;
mod scrub;
mod settings;
mod space;
mod tiered;
mod topic_id_files;
mod tree_position;
mod unknown;

use crate::ErrorCode;
use crate::cold_reads::ColdReads;
use crate::lease::BrokerLease;
use crate::partition::Partition;
use crate::replication::PeerBrokers;
use crate::requests::{LogDirDescription, ReplicaSize, TopicKey};
use crate::source::Source;
use crate::tiering::Tiering;
use crate::traffic::PartitionMetrics;
use crate::znodes::{ZNODES_TOPIC, Znodes};
use base::{Mutex, RwLock, World};
use controller::layout::OfflineReplicas;
use controller::view::{ClusterView, PartitionView};
use controller::{IsrChange, ReplicaLog};
use hashbrown::HashMap;
use log::{Log, LogDir, LogError, TailBudget, TopicPartition};
use log_dirs::{LogDirectories, LogDirectory};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::watch;
use uuid::Uuid;

pub use created::PartitionsFile;
pub(crate) use evidence::Queue;
pub(crate) use follow::{Change, run_in_parallel};
pub use hanging::{HangingCall, HangingCalls};
pub(crate) use maintenance::millis;
pub(crate) use moving::Step;
pub(crate) use settings::log_config;

/// A partition that is assigned to this node.
#[derive(Clone)]
enum Hosted {
    Online(Arc<Replica>),
    /// It has no usable log.
    Offline(MissingLogReason),
}

/// Why a partition has no log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MissingLogReason {
    /// The log exists but cannot be opened.
    Unreadable,
    /// Its directory could not be created.
    CreationFailed,
    /// It had a log, but the directory is missing.
    Lost,
    /// A disk call on one of its files has not returned.
    Hanging,
}

/// A partition and its log directory.
struct Replica {
    partition: Arc<Partition>,
    dir: Arc<LogDirectory>,
}

type Replicas = Arc<[Arc<Replica>]>;

/// The partitions of one topic on this node.
struct Topic {
    id: Uuid,
    partitions: HashMap<i32, Hosted>,
}

/// All partitions of this node.
pub struct Partitions {
    /// Set before the first partition of a topic with schema validation is served, and never cleared.
    validates_schemas: AtomicBool,
    world: World,
    /// Where reads wait for the disk.
    pub cold_reads: Arc<ColdReads>,
    peer_brokers: Arc<PeerBrokers>,
    /// Tiered storage; none in tests without a controller.
    pub tiering: Option<Arc<Tiering>>,
    dirs: LogDirectories,
    znodes: Option<Arc<Znodes>>,
    topics: RwLock<HashMap<Arc<str>, Topic>>,
    /// A cached list of the open replicas. It is cleared and filled under the lock of `topics`.
    listed: Mutex<Option<Replicas>>,
    checkpointed: maintenance::Checkpointed,
    /// False if no partition is [`Hosted::Offline`]. It changes under the lock of `topics`.
    has_absent: AtomicBool,
    cleaner: compaction::CleanerState,
    moves: moving::Moves,
    marks: topic_id_files::Marks,
    pub(crate) rejected_batches: crate::rejected_batches::RejectedBatches,
    due_reports: evidence::Queue<ReplicaLog>,
    due_cuts: evidence::Queue<ReplicaLog>,
    epochs_ahead: evidence::Queue<controller::timeline::EpochAhead>,
    due_flushes: evidence::Queue<evidence::DueFlush>,
    /// How far the log directories have seen the tree; `None` until the first view has been compared with them.
    tree_position: Mutex<Option<tree_position::TreePosition>>,
    /// The directories of `log.dirs` that could not be used at startup.
    failed_dirs: Vec<PathBuf>,
    hanging: hanging::HangingReplicas,
    missing: missing::ReportedPartitions,
    /// Held while the set of partitions changes. True after shutdown.
    changing: Mutex<bool>,
    /// The last applied view.
    applied: watch::Sender<Arc<ClusterView>>,
}

impl Partitions {
    /// Creates an empty set. The first view adds the partitions.
    ///
    /// # Errors
    /// A directory of `log.dirs` cannot be read.
    pub(crate) fn new(
        world: World,
        peer_brokers: Arc<PeerBrokers>,
        (dirs, failed_dirs): (Vec<Arc<LogDir>>, Vec<PathBuf>),
        tail: Arc<TailBudget>,
        znodes: Option<Arc<Znodes>>,
        tiering: Option<Arc<Tiering>>,
    ) -> Result<Partitions, LogError> {
        let directories = LogDirectories::open(world.clone(), dirs, tail)?;
        let (applied, _) = watch::channel(Arc::new(ClusterView::default()));
        Ok(Partitions {
            cold_reads: ColdReads::new(world.clone(), znodes.clone()),
            validates_schemas: AtomicBool::new(false),
            failed_dirs,
            hanging: Mutex::default(),
            missing: Mutex::default(),
            world,
            peer_brokers,
            tiering,
            dirs: directories,
            znodes,
            topics: RwLock::new(HashMap::new()),
            listed: Mutex::default(),
            checkpointed: Mutex::default(),
            has_absent: AtomicBool::new(false),
            cleaner: compaction::CleanerState::default(),
            moves: moving::Moves::default(),
            marks: topic_id_files::Marks::new(),
            rejected_batches: Default::default(),
            due_reports: evidence::Queue::default(),
            due_cuts: evidence::Queue::default(),
            epochs_ahead: evidence::Queue::default(),
            due_flushes: evidence::Queue::default(),
            tree_position: Mutex::default(),
            changing: Mutex::new(false),
            applied,
        })
    }

    /// The last applied view.
    pub fn view(&self) -> Arc<ClusterView> {
        self.applied.borrow().clone()
    }

    /// Subscribes to the applied views.
    pub fn applied(&self) -> watch::Receiver<Arc<ClusterView>> {
        self.applied.subscribe()
    }

    /// The lease, which determines whether clients may be served from the view.
    pub fn lease(&self) -> &BrokerLease {
        &self.peer_brokers.lease
    }

    /// Whether any topic on this node may need schema validation. If not, a produce request skips the lookup.
    #[inline]
    pub fn validates_schemas(&self) -> bool {
        self.validates_schemas.load(Ordering::Acquire)
    }

    /// The source of a partition for a client's request.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER without a lease unless the followers confirm this leader, and those of [`Partitions::source`].
    pub fn source_for_client(&self, topic: &TopicKey, index: i32) -> Result<Source, ErrorCode> {
        match self.lease().holds() {
            true => self.source(topic, index),
            false => {
                self.confirmed(topic, index).map(Source::Partition).ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)
            }
        }
    }

    /// A partition that this broker leads, if the followers confirm that.
    #[cold]
    fn confirmed(&self, topic: &TopicKey, index: i32) -> Option<Arc<Partition>> {
        match self.source(topic, index) {
            Ok(Source::Partition(partition)) if partition.admit_without_lease() => Some(partition),
            _ => None,
        }
    }

    /// Whether the broker has a lease, or at least replicates to or from another broker.
    pub fn is_connected(&self) -> bool {
        self.lease().holds() || self.peer_brokers.has_contact()
    }

    /// Whether the view's leader for a partition may be advertised to clients. Without a lease, the broker advertises itself only
    /// if its followers confirm it, and another broker only while it is not cut off from all of them.
    pub fn may_name_leader(&self, topic: &str, index: i32, leader: i32) -> bool {
        if self.lease().holds() {
            return true;
        }
        match leader == self.peer_brokers.node_id() {
            true => self.get(topic, index).is_some_and(|partition| partition.is_confirmed()),
            false => topic != ZNODES_TOPIC && self.peer_brokers.has_contact(),
        }
    }

    /// The source that serves a partition's reads and writes.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION` or `UNKNOWN_TOPIC_ID` if the partition does not exist, `NOT_LEADER_OR_FOLLOWER` if this node
    /// has no replica, and `KAFKA_STORAGE_ERROR` if the replica cannot be opened.
    #[inline]
    pub fn source(&self, topic: &TopicKey, index: i32) -> Result<Source, ErrorCode> {
        let view;
        let name = match topic {
            TopicKey::Name(name) => name,
            TopicKey::Id(id) => {
                view = self.view();
                view.topic_names.get(id).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?
            }
        };
        if &**name == ZNODES_TOPIC {
            return self.znode_source(topic, index);
        }
        match self.topics.read().get(&**name).and_then(|hosted| hosted.partitions.get(&index)) {
            Some(Hosted::Online(replica)) => {
                if let TopicKey::Id(id) = topic
                    && *id != replica.partition.topic_id()
                {
                    return Err(ErrorCode::UNKNOWN_TOPIC_ID);
                }
                return Ok(Source::Partition(replica.partition.clone()));
            }
            Some(Hosted::Offline(_)) => return Err(ErrorCode::KAFKA_STORAGE_ERROR),
            None => {}
        }
        match self.view().partition(name, index) {
            Some(_) => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
            None => Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        }
    }

    fn znode_source(&self, topic: &TopicKey, index: i32) -> Result<Source, ErrorCode> {
        match &self.znodes {
            Some(znodes) if index == 0 => Ok(Source::Znodes(znodes.clone())),
            Some(_) => Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
            None => Err(topic.unknown()),
        }
    }

    /// The local state of a partition.
    fn hosted(&self, topic: &str, index: i32) -> Option<Hosted> {
        self.topics.read().get(topic)?.partitions.get(&index).cloned()
    }

    /// A partition of this node, by topic name.
    pub fn get(&self, topic: &str, index: i32) -> Option<Arc<Partition>> {
        match self.topics.read().get(topic)?.partitions.get(&index)? {
            Hosted::Online(replica) => Some(replica.partition.clone()),
            Hosted::Offline(_) => None,
        }
    }

    /// Requests removal from the leadership and the ISR of the partitions that this node could not open.
    pub(crate) fn leave_unopened(&self) {
        if !self.has_absent.load(Ordering::Relaxed) {
            return;
        }
        let (topics, mut has_absent) = (self.topics.read(), false);
        for (name, topic) in &*topics {
            for (index, _) in
                topic.partitions.iter().filter(|(_, hosted)| matches!(hosted, Hosted::Offline(_)))
            {
                has_absent = true;
                self.peer_brokers.propose((name.clone(), *index));
            }
        }
        self.has_absent.store(has_absent, Ordering::Relaxed);
    }

    /// The change that removes this node from the ISR, and so from the leadership, of a partition that it could not open,
    /// provided that another member is registered. Before and during an election by evidence the node stays, because the other members
    /// may have lost records that are on a volume that is not mounted here. The election removes it from the ISR.
    pub(crate) fn resignation(&self, topic: &str, index: i32) -> Option<IsrChange> {
        let is_unopened = |it: &&Topic| matches!(it.partitions.get(&index), Some(Hosted::Offline(_)));
        let topic_id = self.topics.read().get(topic).filter(is_unopened)?.id;
        let (view, node_id) = (self.peer_brokers.view(), self.peer_brokers.node_id());
        let counts = |state: &&PartitionView| state.leader == node_id || state.isr.contains(&node_id);
        let state = view.partition(topic, index).filter(counts)?;
        let isr: Vec<i32> = state.isr.iter().copied().filter(|id| *id != node_id).collect();
        let has_successor = isr.iter().any(|id| view.brokers.contains_key(id));
        (has_successor && !state.evidence.awaits_reports()).then(|| IsrChange {
            topic: topic.into(),
            topic_id,
            partition: index,
            leader_epoch: state.leader_epoch,
            partition_epoch: state.partition_epoch,
            isr,
            broker_epochs: BTreeMap::new(),
            settles: false,
            recovered: false,
            is_below_min_isr: false,
            deletion: None,
        })
    }

    /// This node's offline replicas.
    pub(crate) fn offline(&self) -> OfflineReplicas {
        let mut offline = OfflineReplicas::new();
        for (name, topic) in &*self.topics.read() {
            let failed = topic.partitions.iter().filter(|(_, hosted)| match hosted {
                Hosted::Online(replica) => replica.partition.log().offline_reason().is_some(),
                Hosted::Offline(_) => true,
            });
            let failed: BTreeSet<i32> = failed.map(|(index, _)| *index).collect();
            if !failed.is_empty() {
                offline.insert(name.to_string(), failed);
            }
        }
        offline
    }

    /// Whether this node serves its replica of a partition.
    pub(crate) fn serves(&self, topic: &str, index: i32) -> bool {
        self.get(topic, index).is_some_and(|partition| partition.log().offline_reason().is_none())
    }

    /// The partitions' state about the other brokers.
    pub fn peer_brokers(&self) -> &Arc<PeerBrokers> {
        &self.peer_brokers
    }

    /// Does something with every partition that is open, except those whose I/O hangs.
    pub fn each_partition(&self, work: impl Fn(&Partition)) {
        for replica in self.replicas().iter().filter(|replica| replica.partition.until_unblocked()) {
            work(&replica.partition);
        }
    }

    /// All open replicas, in a deterministic order.
    fn replicas(&self) -> Replicas {
        let topics = self.topics.read();
        if let Some(listed) = &*self.listed.lock() {
            return listed.clone();
        }
        let mut named: Vec<_> = topics.iter().collect();
        named.sort_unstable_by_key(|(name, _)| *name);
        let mut replicas = Vec::new();
        for (_, topic) in named {
            let first = replicas.len();
            replicas.extend(topic.partitions.values().filter_map(|hosted| match hosted {
                Hosted::Online(replica) => Some(replica.clone()),
                Hosted::Offline(_) => None,
            }));
            replicas[first..].sort_unstable_by_key(|replica| replica.partition.index());
        }
        self.listed.lock().get_or_insert(replicas.into()).clone()
    }

    /// The metrics of all open partitions, sorted by name.
    pub(crate) fn numbers(&self) -> Vec<PartitionMetrics> {
        let numbers = |replica: &Arc<Replica>| {
            let partition = &replica.partition;
            let log = partition.log();
            PartitionMetrics {
                topic: partition.topic().clone(),
                partition: partition.index(),
                size: log.size(),
                log_start_offset: partition.log_start_offset(),
                log_end_offset: log.log_end_offset(),
                high_watermark: log.high_watermark(),
                traffic: partition.traffic().numbers(),
                integrity: log.integrity_metrics(),
                remote: partition.tier().map(|tier| tier.metrics()),
            }
        };
        self.replicas().iter().map(numbers).collect()
    }

    /// How many partitions this node has open, and how many are offline.
    pub(crate) fn counts(&self) -> (usize, usize) {
        let topics = self.topics.read();
        let mut counts = (0, 0);
        for hosted in topics.values().flat_map(|topic| topic.partitions.values()) {
            match hosted {
                Hosted::Online(replica) if replica.partition.log().offline_reason().is_none() => {
                    counts.0 += 1
                }
                _ => counts.1 += 1,
            }
        }
        counts
    }

    /// The log directories, with the replicas that `wanted` selects.
    pub(crate) fn describe_log_dirs(&self, wanted: &dyn Fn(&str, i32) -> bool) -> Vec<LogDirDescription> {
        let replicas = self.replicas();
        self.dirs
            .all()
            .iter()
            .enumerate()
            .map(|(position, dir)| {
                let is_served = |replica: &Arc<Replica>| replica.partition.log().offline_reason().is_none();
                let here = replicas.iter().filter(|replica| Arc::ptr_eq(&replica.dir, dir));
                let has_failed = dir.has_failed() || !here.clone().all(is_served);
                let mut sizes: Vec<ReplicaSize> = here
                    .filter(|replica| is_served(replica))
                    .map(|replica| &replica.partition)
                    .filter(|partition| wanted(partition.topic(), partition.index()))
                    .map(|partition| replica_size(partition))
                    .collect();
                let moving = self.moves.incoming_moves(dir).into_iter();
                sizes.extend(
                    moving.filter_map(|(name, copy)| self.future_size(&name, copy.as_deref(), wanted)),
                );
                if let Some(znodes) =
                    self.znodes.as_ref().filter(|_| position == 0 && wanted(ZNODES_TOPIC, 0))
                {
                    let size = i64::try_from(znodes.size()).unwrap_or(i64::MAX);
                    sizes.push(ReplicaSize {
                        topic: ZNODES_TOPIC.into(),
                        partition: 0,
                        size,
                        lag: 0,
                        is_future: false,
                    });
                }
                sizes.sort_by(|left, right| {
                    (&left.topic, left.partition).cmp(&(&right.topic, right.partition))
                });
                let path = dir.path();
                let space = self.world.disk.space(&path).ok().filter(|_| !has_failed);
                let bytes =
                    |bytes: Option<u64>| bytes.map_or(-1, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX));
                LogDirDescription {
                    error: if has_failed { ErrorCode::KAFKA_STORAGE_ERROR } else { ErrorCode::NONE },
                    path: path.to_string_lossy().into_owned(),
                    total_bytes: bytes(space.map(|space| space.total)),
                    usable_bytes: bytes(space.map(|space| space.usable)),
                    replicas: sizes,
                }
            })
            .chain(self.failed_dirs.iter().map(|path| LogDirDescription {
                error: ErrorCode::KAFKA_STORAGE_ERROR,
                path: path.to_string_lossy().into_owned(),
                total_bytes: -1,
                usable_bytes: -1,
                replicas: Vec::new(),
            }))
            .collect()
    }
}

impl Partitions {
    /// The size of a future replica in another log directory.
    fn future_size(
        &self,
        name: &TopicPartition,
        copy: Option<&Log>,
        wanted: &dyn Fn(&str, i32) -> bool,
    ) -> Option<ReplicaSize> {
        let partition = self.get(&name.topic, name.partition)?;
        let log = partition.log();
        let end = copy.map_or(log.log_start_offset(), Log::log_end_offset);
        wanted(&name.topic, name.partition).then(|| ReplicaSize {
            topic: partition.topic().clone(),
            partition: name.partition,
            size: copy.map_or(0, |copy| i64::try_from(copy.size()).unwrap_or(i64::MAX)),
            lag: (log.log_end_offset() - end).max(0),
            is_future: true,
        })
    }
}

fn replica_size(partition: &Partition) -> ReplicaSize {
    let log = partition.log();
    ReplicaSize {
        topic: partition.topic().clone(),
        partition: partition.index(),
        size: i64::try_from(log.size()).unwrap_or(i64::MAX),
        lag: (log.high_watermark() - log.log_end_offset()).max(0),
        is_future: false,
    }
}
