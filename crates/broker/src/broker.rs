//! The broker: routes the front end's requests to partitions and coordinators, and runs their background tasks.
use crate::ErrorCode;
use crate::fetch::{FetchLimits, FetchSessions, ReplicaSessions, fetch};
use crate::lease::{follow_lease, watch_confirmations};
use crate::listener::PartitionListener;
use crate::partition::{Partition, Reader};
use crate::partitions::{Change, Partitions, Step, log_config};
use crate::produce::PendingProduce;
use crate::replication::{Fetchers, InSyncReplicas, PeerBrokers, send_proposals, watch_lag};
use crate::requests::{
    DeleteRecords, DeletedRecords, EpochEnd, EpochEndRequest, FetchReply, FetchRequest, FetchedPartition,
    Isolation, ListOffset, ListedOffset, LogDirDescription, ProduceRequest, ProducedPartition, TopicKey,
};
use crate::source::Source;
use crate::tiering::{self, Tiering};
use crate::traffic::PartitionMetrics;
use crate::waiters::Waiter;
use crate::znodes::{ZnodeFeed, Znodes};
use base::{Mutex, World};
use controller::Lease;
use controller::config::TopicConfig;
use controller::view::{BrokerView, ClusterView};
use controller::view::{
    LOCAL_GROUPS_TOPIC, OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC, is_coordinator_topic,
};
use log::{LogDir, LogError, TailBudget, TopicPartition};
use net::{Address, Peers};
use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The options for starting a broker.
pub struct BrokerOptions {
    /// Clock, disk, randomness.
    pub world: World,
    /// `node.id`.
    pub node_id: i32,
    /// The opened directories of `log.dirs`, at least one.
    pub log_dirs: Vec<Arc<LogDir>>,
    /// The absolute paths of the other directories of `log.dirs`, which have failed.
    pub failed_log_dirs: Vec<std::path::PathBuf>,
    /// The memory budget for the newest batches of all logs.
    pub tail: Arc<TailBudget>,
    /// The cluster views published by the controller. The broker waits until a view has a cluster ID.
    pub views: watch::Receiver<Arc<ClusterView>>,
    /// The znode log, if this node serves it as a topic.
    pub znodes: Option<Arc<dyn ZnodeFeed>>,
    /// The client for other brokers; `None` for a node that never follows a leader.
    pub peers: Option<Peers>,
    /// The addresses of other nodes in the local configuration.
    pub places: BTreeMap<i32, Address>,
    /// The store for ISR changes; `None` in tests without a controller.
    pub in_sync_replicas: Option<Arc<dyn InSyncReplicas>>,
    /// Tiered storage; none in tests without a controller.
    pub tiering: Option<Arc<Tiering>>,
}

/// Why a broker cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A directory of `log.dirs` cannot be read.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The publisher of the cluster metadata has stopped.
    #[error("metadata updates stopped before the broker received any")]
    NoView,
}

/// The broker of this node.
pub struct Broker {
    world: World,
    partitions: Arc<Partitions>,
    sessions: FetchSessions,
    replica_sessions: ReplicaSessions,
    pub(crate) listener: OnceLock<Arc<dyn PartitionListener>>,
    pub(crate) fetchers: Option<Fetchers>,
    /// Whether its leaders can write partition states.
    writes_states: bool,
    tasks: Mutex<Vec<JoinHandle<()>>>,
    /// Held while partitions change and the listener is notified.
    pub(crate) following: tokio::sync::Mutex<()>,
}

impl Broker {
    /// Opens this node's partitions and starts the background tasks. Returns once all partitions serve.
    ///
    /// # Errors
    /// A log directory cannot be read. A single partition that cannot be opened goes offline instead.
    pub async fn start(options: BrokerOptions) -> Result<Arc<Broker>, StartError> {
        let BrokerOptions {
            world,
            node_id,
            log_dirs,
            failed_log_dirs,
            tail,
            mut views,
            znodes,
            peers,
            places,
            in_sync_replicas,
            tiering,
        } = options;
        let loaded = views.wait_for(|view| !view.cluster_id.is_empty()).await;
        let view = loaded.map_err(|_| StartError::NoView)?.clone();
        let znodes = znodes.map(|feed| {
            let topic = TopicConfig::defaults(&view.broker_config);
            let mut config = log_config(crate::znodes::ZNODES_TOPIC, &topic, &view.broker_config);
            // The feed is a compacted topic, so a record needs a key, which is its path.
            config.cleanup = log::CleanupPolicy { delete: false, compact: true };
            // The znode log stores batches uncompressed, so the size limit applies to the uncompressed size.
            config.compression = Some(log::Compression::NONE);
            Znodes::new(feed, node_id, config)
        });
        let peer_brokers = PeerBrokers::new(node_id, &world, places);
        let fetchers = peers.map(|peers| Fetchers::new(peer_brokers.clone(), peers));
        let partitions = Partitions::new(
            world.clone(),
            peer_brokers,
            (log_dirs, failed_log_dirs),
            tail,
            znodes.clone(),
            tiering.clone(),
        )?;
        let partitions = Arc::new(partitions);
        let slots = usize::try_from(view.broker_config.network.fetch_session_slots_max).unwrap_or(0);
        let broker = Arc::new(Broker {
            world,
            partitions,
            sessions: FetchSessions::new(slots),
            replica_sessions: ReplicaSessions::default(),
            listener: OnceLock::new(),
            fetchers,
            writes_states: in_sync_replicas.is_some(),
            tasks: Mutex::new(Vec::new()),
            following: tokio::sync::Mutex::default(),
        });
        broker.follow(view, true).await;
        broker.partitions.remove_deleted();
        let mut tasks = vec![
            base::spawn(broker.clone().follow_views(views)),
            base::spawn(broker.partitions.clone().run_maintenance()),
            base::spawn(broker.clone().move_replicas()),
            base::spawn(broker.clone().store_log_starts()),
        ];
        if let Some(keeper) = in_sync_replicas {
            tasks.push(base::spawn(broker.partitions.clone().report_logs(keeper.clone())));
            tasks.push(base::spawn(broker.partitions.clone().watch_directories(keeper.clone())));
            tasks.push(base::spawn(send_proposals(broker.partitions.clone(), keeper)));
            tasks.push(base::spawn(watch_lag(broker.partitions.clone())));
        }
        tasks.extend(tiering.map(|tiering| base::spawn(tiering.run(broker.partitions.clone()))));
        tasks.extend(znodes.map(|znodes| base::spawn(znodes.run())));
        *broker.tasks.lock() = tasks;
        Ok(broker)
    }

    /// From now on, the broker serves clients only while it has a lease, or for partitions whose followers confirm it as leader.
    pub fn require_lease(&self, leases: watch::Receiver<Lease>) {
        let following = base::spawn(follow_lease(self.partitions.clone(), leases));
        let checking = base::spawn(watch_confirmations(self.partitions.clone()));
        self.tasks.lock().extend([following, checking]);
    }

    /// Whether the broker may serve clients from its view of the cluster.
    pub fn has_lease(&self) -> bool {
        self.partitions.lease().holds()
    }

    /// Whether a clean shutdown may count as proof that this broker's replicas are complete (KIP-966).
    pub fn can_prove_completeness(&self) -> bool {
        self.partitions.can_prove_completeness()
    }

    async fn follow_views(self: Arc<Broker>, mut views: watch::Receiver<Arc<ClusterView>>) {
        // The view at start may have been replaced while the partitions were opened.
        views.mark_changed();
        while views.changed().await.is_ok() {
            let view = views.borrow_and_update().clone();
            self.follow(view, false).await;
        }
    }

    /// Moves replicas between the directories of `log.dirs`, one at a time.
    async fn move_replicas(self: Arc<Broker>) {
        loop {
            let name = self.partitions.next_to_move().await;
            let work = |work: fn(&Partitions, &TopicPartition) -> Step| {
                let (partitions, name) = (self.partitions.clone(), name.clone());
                self.world.workers.blocking(move || work(&partitions, &name))
            };
            let step = match work(Partitions::continue_copy).await {
                Ok(Step::Copied) => {
                    let _following = self.following.lock().await;
                    let step = work(Partitions::complete_move).await;
                    if let Ok(Step::Done(changes)) = &step {
                        self.notify_listeners(changes.clone());
                    }
                    step
                }
                step => step,
            };
            match step {
                Ok(Step::Sleep(rest)) => tokio::time::sleep(rest).await,
                Ok(Step::Copied | Step::Done(_)) => {}
                Err(error) => {
                    tracing::error!(%error, "moving a replica to another log directory failed; further moves are disabled until restart");
                    return;
                }
            }
        }
    }

    /// Stores changed log start offsets, and has the followers report them to their leaders.
    async fn store_log_starts(self: Arc<Broker>) {
        // Each round visits all replicas, and retention changes many of them in a row.
        const PAUSE: Duration = Duration::from_millis(50);
        loop {
            self.partitions.log_start_changed().await;
            let partitions = self.partitions.clone();
            match (self.world.workers.blocking(move || partitions.store_log_starts()).await, &self.fetchers) {
                (Ok(stored), Some(fetchers)) => stored.iter().for_each(|it| fetchers.report_position(it)),
                (Ok(_), None) => {}
                (Err(error), _) => tracing::error!(%error, "storing log start offsets failed"),
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn follow(&self, view: Arc<ClusterView>, first: bool) {
        let following = self.following.lock().await;
        let partitions = self.partitions.clone();
        let next = view.clone();
        let followed = self.world.workers.blocking(move || partitions.follow(&next, first)).await;
        let changes = match followed {
            Ok(changes) => changes,
            Err(error) => {
                tracing::error!(%error, "applying cluster metadata failed");
                return;
            }
        };
        let is_gone = |change: &Change| match change {
            Change::TopicGone(topic) => Some(topic.clone()),
            _ => None,
        };
        let gone: Vec<Arc<str>> = changes.iter().filter_map(is_gone).collect();
        self.notify_listeners(changes);
        self.partitions.publish(view);
        drop(following);
        if !gone.is_empty()
            && let Some(listener) = self.listener.get().cloned()
        {
            let forget = self.world.workers.blocking(move || listener.topics_deleted(&gone));
            if let Err(error) = forget.await {
                tracing::error!(%error, "removing the offsets of deleted topics failed");
            }
        }
    }

    /// Notifies the fetchers and the listener of partition changes.
    pub(crate) fn notify_listeners(&self, changes: Vec<Change>) {
        for change in changes {
            match (change, self.listener.get()) {
                (Change::Moved(partition), _) => {
                    if let Some(fetchers) = &self.fetchers {
                        fetchers.place(&partition);
                    }
                }
                (Change::Leads(partition), Some(listener)) => listener.lead(partition),
                (Change::Resigned { topic, index }, Some(listener)) => listener.resign(&topic, index),
                (Change::TopicGone(_), _) | (_, None) => {}
            }
        }
    }

    /// Stops fetching from other brokers, so that no leader adds this broker back to an ISR. In a controlled shutdown, this
    /// follows the step that moves leaderships away.
    pub fn stop_replicating(&self) {
        if let Some(fetchers) = &self.fetchers {
            fetchers.stop();
        }
    }

    /// Stops all tasks, closes all logs and writes the checkpoints. Returns the directories that were closed without a failure,
    /// which the caller marks clean once nothing else writes to them.
    pub async fn shutdown(&self) -> Vec<Arc<LogDir>> {
        self.stop_replicating();
        let tasks = std::mem::take(&mut *self.tasks.lock());
        for task in tasks {
            task.abort();
            // The cancellation error is expected.
            let _aborted = task.await;
        }
        if let Some(listener) = self.listener.get() {
            listener.close();
        }
        let partitions = self.partitions.clone();
        match self.world.workers.blocking(move || partitions.close()).await {
            Ok(clean) => clean,
            Err(error) => {
                tracing::error!(%error, "closing the logs failed; the next start will check them");
                Vec::new()
            }
        }
    }

    /// Subscribes to the views, each published after it has been applied to the partitions.
    pub fn applied(&self) -> watch::Receiver<Arc<ClusterView>> {
        self.partitions.applied()
    }

    /// The clock, disk and threads that the broker uses.
    pub fn world(&self) -> &World {
        &self.world
    }

    /// The replicas on this node.
    pub fn partitions(&self) -> &Arc<Partitions> {
        &self.partitions
    }

    /// Sets the broker's only listener, and notifies it of the partitions of the coordinators' topics that the broker already
    /// leads.
    pub async fn attach(&self, listener: Arc<dyn PartitionListener>) {
        let _following = self.following.lock().await;
        let listener = self.listener.get_or_init(|| listener);
        let view = self.partitions.view();
        for name in [OFFSETS_TOPIC, LOCAL_GROUPS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC] {
            let count = view.topic(name).map_or(0, |topic| topic.partitions.len());
            let hosted = (0..).take(count).filter_map(|index| self.partitions.get(name, index));
            for partition in hosted.filter(|it| it.is_leader() && it.link_mode().is_writable()) {
                listener.lead(partition);
            }
        }
    }

    /// Runs a task until the broker shuts down.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.lock().push(base::spawn(task));
    }

    /// The metrics of every open partition on this node, sorted by name.
    pub fn numbers(&self) -> Vec<PartitionMetrics> {
        self.partitions.numbers()
    }

    /// The tiered partitions that this node leads, grouped by topic.
    pub fn remote_logs(&self) -> Vec<tiering::RemoteLogStatus> {
        self.partitions.remote_logs()
    }

    /// Tiered storage; none in tests without a controller.
    pub fn tiering(&self) -> Option<&Tiering> {
        self.partitions.tiering.as_deref()
    }

    /// The numbers of online and offline partitions on this node.
    pub fn partition_counts(&self) -> (usize, usize) {
        self.partitions.counts()
    }

    /// A partition hosted on this node.
    #[cfg(any(test, feature = "fixtures"))]
    pub fn partition_for_test(&self, topic: &str, partition: i32) -> Arc<Partition> {
        self.partitions.get(topic, partition).expect("the test has made it")
    }

    /// The number of fetch sessions, the number of partitions in them, and the number of evictions since startup.
    pub fn fetch_session_counts(&self) -> (usize, usize, u64) {
        self.sessions.counts()
    }

    /// Appends batches. With acks=all it waits for the ISR, up to the request's timeout.
    pub async fn produce(&self, request: ProduceRequest) -> Vec<ProducedPartition> {
        self.append(request, &[]).replies().await
    }

    /// Appends the batches of one request. For a transactional request, `admitted` holds the coordinator's decision on each.
    pub fn append(
        &self,
        request: ProduceRequest,
        admitted: &[Result<Option<log::Guard>, ErrorCode>],
    ) -> PendingProduce<'_> {
        PendingProduce::alone(&self.partitions, &*self.world.clock, request, admitted)
    }

    /// Appends the batches of requests that arrived together, with one write per partition. Each request gets the same replies as
    /// it would on its own. No coordinator is consulted, so a transactional batch is rejected unless its transaction is already
    /// open.
    pub fn produce_together(&self, requests: Vec<ProduceRequest>) -> Vec<PendingProduce<'_>> {
        PendingProduce::together(&self.partitions, &*self.world.clock, requests)
    }

    /// The addresses of another broker, most likely first. Empty if it is not registered.
    pub fn addresses_of(&self, broker: i32) -> Vec<Address> {
        self.partitions.peer_brokers().addresses_of(broker)
    }

    /// Whether another broker's process has just exited, although the cluster view may still list it.
    pub fn has_recently_departed(&self, broker: i32) -> bool {
        self.partitions.peer_brokers().has_recently_departed(broker)
    }

    /// The brokers that were registered until a moment ago. If metadata omits such a broker, a client may forget the new leaders
    /// of its partitions along with the broker.
    pub fn just_departed(&self) -> Vec<Arc<BrokerView>> {
        self.partitions.peer_brokers().just_departed()
    }

    /// Whether any broker's process has just exited.
    pub fn has_recent_departure(&self) -> bool {
        self.partitions.peer_brokers().has_recent_departure()
    }

    /// Reads from many partitions, in a fetch session if the client requests one, and waits for enough bytes. `may_read`
    /// authorizes topics: an unauthorized topic looks the same whether it exists or not. If `may_have` rejects what was read for
    /// a consumer, the response is empty and the consumer may repeat the fetch.
    pub async fn fetch_as(
        &self,
        mut request: FetchRequest,
        may_read: impl Fn(&TopicKey) -> bool,
        may_have: impl FnOnce(&[FetchedPartition]) -> bool,
    ) -> FetchReply {
        let limits = self.fetch_limits(&request);
        let is_replica = request.replica.is_some();
        let resolve = |partition: &crate::requests::FetchPartition| match may_read(&partition.topic) {
            true if is_replica => self.partitions.source(&partition.topic, partition.partition),
            true => self.partitions.source_for_client(&partition.topic, partition.partition),
            false => Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED),
        };
        if let Some(replica) = request.replica {
            let now = self.world.clock.monotonic_ms();
            self.partitions.peer_brokers().note_fetch(replica.id, now);
            if request.session_epoch >= 0 {
                let fresh_id = || self.world.random.u64() as i32;
                let time = (&**self.partitions.peer_brokers(), now);
                return self.replica_sessions.fetch(request, replica, limits, resolve, time, fresh_id).await;
            }
        }
        let opened = self.sessions.open(&mut request, self.world.clock.monotonic_ms());
        let (context, wanted) = match opened {
            Ok(opened) => opened,
            Err(error) => {
                return FetchReply { error, session_id: 0, partitions: Vec::new(), for_follower: None };
            }
        };
        let fetched = fetch(resolve, &wanted, limits).await;
        if !may_have(&fetched) {
            return context.withheld();
        }
        let now = self.world.clock.monotonic_ms();
        self.sessions.close(context, wanted, fetched, now, || self.world.random.u64() as i32)
    }

    /// Whether a follower pipelines its fetches, which means that a commit takes a considerable round trip.
    #[inline]
    pub fn has_distant_followers(&self) -> bool {
        self.replica_sessions.has_pipelines()
    }

    fn fetch_limits(&self, request: &FetchRequest) -> FetchLimits {
        let bytes = |count: i32| count.max(0).unsigned_abs() as usize;
        let most = match request.replica {
            // A replica's own settings limit its fetch size.
            Some(_) => i32::MAX,
            None => self.partitions.view().broker_config.network.fetch_max_bytes,
        };
        let max_bytes = bytes(request.max_bytes.min(most));
        FetchLimits {
            max_wait: Duration::from_millis(u64::from(request.max_wait_ms.max(0).unsigned_abs())),
            min_bytes: bytes(request.min_bytes).min(max_bytes),
            max_bytes,
            reader: match request.replica {
                Some(replica) => Reader::Replica(replica),
                None => Reader::Consumer {
                    isolation: request.isolation,
                    allows_follower: request.allows_follower,
                    rack: request.rack_id.clone(),
                },
            },
            cold_reads: self.partitions.cold_reads.clone(),
            allows_zstd: request.allows_zstd,
            file_ranges: request.file_ranges,
            identities: request.identities.clone(),
        }
    }

    /// Looks up offsets by timestamp. A partition that is listed twice gets INVALID_REQUEST both times.
    pub async fn search_offsets(
        self: &Arc<Self>,
        isolation: Isolation,
        wanted: &[ListOffset],
        remote_timeout_ms: i32,
    ) -> Vec<ListedOffset> {
        if !wanted.iter().any(ListOffset::is_search) {
            return self.list_offsets(isolation, wanted);
        }
        let (broker, owned) = (self.clone(), wanted.to_vec());
        let listed = self.partitions.cold_reads.search(move || broker.list_offsets(isolation, &owned)).await;
        let failed = |error| ListedOffset { error, timestamp: -1, offset: -1, leader_epoch: -1 };
        let Ok(mut listed) = listed else {
            return vec![failed(ErrorCode::NOT_LEADER_OR_FOLLOWER); wanted.len()];
        };
        let mut searches = Vec::new();
        for (one, result) in wanted
            .iter()
            .zip(&mut listed)
            .filter(|(one, result)| one.is_search() && result.error == ErrorCode::NONE)
        {
            if let Some(partition) =
                self.partitions.get(&one.topic, one.partition).filter(|it| it.is_tiered())
            {
                searches.push(async move {
                    *result = partition
                        .search_remote(one.timestamp, *result, remote_timeout_ms.into())
                        .await
                        .unwrap_or_else(failed);
                });
            }
        }
        futures_util::future::join_all(searches).await;
        listed
    }

    /// The same without the bucket and on the calling thread, which a search by timestamp may block.
    pub fn list_offsets(&self, isolation: Isolation, wanted: &[ListOffset]) -> Vec<ListedOffset> {
        let mut seen = HashSet::new();
        let twice: HashSet<(&str, i32)> = wanted
            .iter()
            .map(|one| (&*one.topic, one.partition))
            .filter(|partition| !seen.insert(*partition))
            .collect();
        wanted
            .iter()
            .map(|one| {
                let listed = match twice.contains(&(&*one.topic, one.partition)) {
                    true => Err(ErrorCode::INVALID_REQUEST),
                    false => self.named_source(&one.topic, one.partition).and_then(|source| {
                        source.list_offset(one.timestamp, one.current_leader_epoch, isolation)
                    }),
                };
                let failed = |error| ListedOffset { error, timestamp: -1, offset: -1, leader_epoch: -1 };
                listed.unwrap_or_else(failed)
            })
            .collect()
    }

    /// The producer state of this node's replica, by producer ID (DescribeProducers). Followers serve this too.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION` if the partition does not exist, `NOT_LEADER_OR_FOLLOWER` if this node has no replica, and
    /// `KAFKA_STORAGE_ERROR` if the replica cannot be opened.
    pub fn producers_of(
        &self,
        topic: &str,
        partition: i32,
    ) -> Result<Vec<(i64, log::ProducerEntry)>, ErrorCode> {
        match self.named_source(&topic.into(), partition)? {
            Source::Partition(partition) => partition.producers(),
            // The znode log keeps no producer state.
            Source::Znodes(_) => Ok(Vec::new()),
        }
    }

    /// The end offsets of leader epochs (OffsetForLeaderEpoch).
    pub fn epoch_ends(&self, wanted: &[EpochEndRequest]) -> Vec<EpochEnd> {
        wanted
            .iter()
            .map(|one| {
                let end = self
                    .named_source(&one.topic, one.partition)
                    .and_then(|source| source.epoch_end(one.leader_epoch, one.current_leader_epoch));
                end.unwrap_or_else(|error| EpochEnd { error, leader_epoch: -1, end_offset: -1 })
            })
            .collect()
    }

    /// Deletes records from the start of partitions, and waits up to `timeout_ms` until all live replicas have done so and the
    /// deletion is durable.
    pub async fn delete_records(
        self: &Arc<Self>,
        mut wanted: Vec<DeleteRecords>,
        timeout_ms: i32,
    ) -> Vec<DeletedRecords> {
        let timeout = Duration::from_millis(u64::from(timeout_ms.max(0).unsigned_abs()));
        let deadline = tokio::time::Instant::now() + timeout;
        for one in &mut wanted {
            if let Ok(Source::Partition(partition)) = self.named_source(&one.topic, one.partition) {
                one.offset = partition.wait_for_write_back(one.offset, deadline).await;
            }
        }
        let count = wanted.len();
        let broker = self.clone();
        let delete = move || wanted.iter().map(|one| broker.delete_records_of(one)).collect();
        let deleted: Vec<_> = self.world.workers.blocking(delete).await.unwrap_or_else(|error| {
            tracing::error!(%error, "deleting records failed");
            (0..count).map(|_| Err(ErrorCode::UNKNOWN_SERVER_ERROR)).collect()
        });
        let mut replies = Vec::with_capacity(count);
        for deletion in deleted {
            let outcome = match deletion {
                Ok(deletion) => {
                    let completed = deletion.completed(&self.partitions);
                    match tokio::time::timeout_at(deadline, completed).await {
                        Ok(outcome) => outcome,
                        Err(_) => Err(ErrorCode::REQUEST_TIMED_OUT),
                    }
                }
                Err(error) => Err(error),
            };
            replies.push(match outcome {
                Ok(low_watermark) => DeletedRecords { error: ErrorCode::NONE, low_watermark },
                Err(error) => DeletedRecords { error, low_watermark: -1 },
            });
        }
        replies
    }

    fn delete_records_of(&self, wanted: &DeleteRecords) -> Result<Deletion, ErrorCode> {
        match self.named_source(&wanted.topic, wanted.partition)? {
            Source::Partition(partition) if is_coordinator_topic(partition.topic()) => {
                Err(ErrorCode::INVALID_TOPIC_EXCEPTION)
            }
            Source::Partition(partition) => {
                let leader_epoch = partition.check_leader(-1)?;
                let offset = partition.check_deletion(wanted.offset)?;
                let awaits_state = self.writes_states && partition.record_deletion(offset);
                if !awaits_state {
                    partition.delete_records(offset)?;
                }
                Ok(Deletion { partition, leader_epoch, offset, awaits_state })
            }
            // The znode log is trimmed by its own snapshots.
            Source::Znodes(_) => Err(ErrorCode::POLICY_VIOLATION),
        }
    }

    fn named_source(&self, topic: &Arc<str>, partition: i32) -> Result<Source, ErrorCode> {
        self.partitions.source_for_client(&TopicKey::Name(topic.clone()), partition)
    }

    /// The leader and leader epoch of a local partition, against which reads and writes are checked.
    pub fn current_leader(&self, topic: &TopicKey, partition: i32) -> Option<(i32, i32)> {
        self.partitions.source(topic, partition).ok()?.current_leader()
    }

    /// The high watermark and log start offset of a local partition, for metrics and tools.
    pub fn offsets(&self, topic: &TopicKey, partition: i32) -> Result<(i64, i64), ErrorCode> {
        Ok(match self.partitions.source(topic, partition)? {
            Source::Partition(partition) => (partition.high_watermark(), partition.log_start_offset()),
            Source::Znodes(znodes) => (znodes.high_watermark(), znodes.log_start()),
        })
    }

    /// Starts moving a local replica to another directory of `log.dirs` (AlterReplicaLogDirs).
    ///
    /// # Errors
    /// `LOG_DIR_NOT_FOUND` if the directory is not in `log.dirs`, `KAFKA_STORAGE_ERROR` if it has failed, `REPLICA_NOT_AVAILABLE`
    /// if this node has no replica, and `UNKNOWN_TOPIC_OR_PARTITION` if the partition does not exist.
    pub fn move_replica(&self, topic: &str, partition: i32, path: &str) -> Result<(), ErrorCode> {
        self.partitions.move_to(&TopicPartition::new(topic, partition), path)
    }

    /// The directories of `log.dirs`, with the sizes of the replicas that `wanted` selects (DescribeLogDirs).
    pub fn describe_log_dirs(&self, wanted: &dyn Fn(&str, i32) -> bool) -> Vec<LogDirDescription> {
        self.partitions.describe_log_dirs(wanted)
    }
}

/// A deletion that the leader has accepted.
struct Deletion {
    partition: Arc<Partition>,
    leader_epoch: i32,
    offset: i64,
    /// Whether the partition state must record it before it is applied.
    awaits_state: bool,
}

impl Deletion {
    /// No waiter is woken when a proposal is rejected or the lease ends.
    const RETRY_INTERVAL: Duration = Duration::from_millis(100);

    /// Waits until the deletion is durable and all live replicas have applied it, and returns their smallest log start offset.
    async fn completed(&self, partitions: &Partitions) -> Result<i64, ErrorCode> {
        tiering::delete_records(partitions, &self.partition, self.leader_epoch, self.offset).await?;
        let waiter = Waiter::new();
        let outcome = loop {
            let mark = self.partition.waiters().mark();
            match self.partition.low_watermark() {
                Ok(_) if self.awaits_state && !self.partition.is_deletion_recorded(self.offset) => {
                    self.partition.propose_deletion();
                }
                Ok(low_watermark) if low_watermark < self.offset => {}
                outcome => break outcome,
            }
            self.partition.waiters().register(&waiter, 0, mark);
            let _is_woken = tokio::time::timeout(Deletion::RETRY_INTERVAL, waiter.woken()).await.is_ok();
        };
        self.partition.waiters().deregister(&waiter);
        outcome
    }
}
