//! The other brokers as this node's partitions see them: liveness, broker epochs, addresses and the allowed
//! replica lag.
//!
//! The view is the newest one that the broker has started to apply. Partitions never wait for it.
use crate::ErrorCode;
use crate::lease::BrokerLease;
use crate::partition::FollowerState;
use crate::partitions::Queue;
use crate::requests::Replica;
use crate::throttle::{BURST_MS, MOVE_BURST_MS, Throttle, ThrottleKind};
use crate::znodes::ZNODES_DIR;
use arc_swap::ArcSwap;
use base::{Clock, Mutex, Problems, World};
use controller::config::ConfigValue;
use controller::view::{BrokerView, ClusterView};
use log::Notice;
use net::Address;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::Notify;

/// The class name suffix that selects rack-aware replica selection, in any package.
const RACK_AWARE_SELECTOR: &str = "RackAwareReplicaSelector";

/// The keys that select the inter-broker listener.
const CHOOSE_LISTENER: [&str; 2] = ["inter.broker.listener.name", "security.inter.broker.protocol"];
/// The maximum time for which a broker that closed or refused connections is presumed dead. By then clients have retried and the
/// controller has moved its leaderships. After that, only the cluster view counts.
const GONE_MS: u64 = 1_000;
/// How long metadata still lists a broker after it has deregistered. librdkafka (2.x) forgets a broker that metadata omits, and
/// in doing so discards the leader changes in the same response until its next refresh a second later. But it redirects its
/// requests to that broker only after it has forgotten it, so later responses should omit the broker.
const DEPARTED_MS: u64 = 500;

/// A partition by topic name and index.
pub(crate) type PartitionName = (Arc<str>, i32);

/// The other brokers, as this node's partitions see them.
pub struct PeerBrokers {
    node_id: i32,
    /// Identifies this process as the leader that appended a record. Random, and never 0.
    pub(crate) writer_id: i64,
    clock: Arc<dyn Clock>,
    problems: Problems,
    /// The addresses of other nodes in the local configuration.
    places: BTreeMap<i32, Address>,
    view: ArcSwap<ClusterView>,
    /// Whether consumers are directed to replicas in their rack (KIP-392), according to the latest view.
    selects_by_rack: AtomicBool,
    /// The partitions with a proposal to send.
    proposing: Mutex<BTreeSet<PartitionName>>,
    proposed: Notify,
    /// When each broker last fetched from this node.
    fetched: Mutex<BTreeMap<i32, u64>>,
    /// When each unresponsive broker closed or refused a connection.
    gone: Mutex<BTreeMap<i32, u64>>,
    /// The brokers that recent views listed and the latest does not, with the time of their removal.
    departed: Mutex<BTreeMap<i32, (Arc<BrokerView>, u64)>>,
    /// What this node may send to replicas that are not in sync, and what it may copy as one, by [`ThrottleKind`].
    sending: [Throttle; 2],
    copying: [Throttle; 2],
    /// The topic, partition and offset of records that a follower has fetched twice. The scrub verifies them first.
    pub(crate) suspect_offsets: Queue<(Arc<str>, i32, i64)>,
    /// Signalled when a truncation has lowered a recovery point or a log start offset below its checkpoint.
    pub(crate) checkpoints_outdated: Notify,
    /// Signalled when a replica has a log start offset that is not stored yet.
    pub(crate) log_start_changed: Notify,
    /// Set when a replica's I/O has failed, until the log directories have been checked.
    pub(crate) has_storage_failure: AtomicBool,
    pub(crate) lease: BrokerLease,
    /// The monotonic time of the last round trip of a replica fetch, as leader or as follower, or 0.
    contact_ms: AtomicU64,
}

impl PeerBrokers {
    pub(crate) fn new(node_id: i32, world: &World, places: BTreeMap<i32, Address>) -> Arc<PeerBrokers> {
        Arc::new(PeerBrokers {
            node_id,
            lease: BrokerLease::new(world.clock.clone()),
            writer_id: world.random.u64().cast_signed() | 1,
            clock: world.clock.clone(),
            problems: world.problems.clone(),
            places,
            view: ArcSwap::from_pointee(ClusterView::default()),
            selects_by_rack: AtomicBool::new(false),
            proposing: Mutex::new(BTreeSet::new()),
            proposed: Notify::new(),
            fetched: Mutex::new(BTreeMap::new()),
            gone: Mutex::new(BTreeMap::new()),
            departed: Mutex::new(BTreeMap::new()),
            sending: Default::default(),
            copying: Default::default(),
            suspect_offsets: Queue::default(),
            checkpoints_outdated: Notify::new(),
            log_start_changed: Notify::new(),
            has_storage_failure: AtomicBool::new(false),
            contact_ms: AtomicU64::new(0),
        })
    }

    /// Whether this node has lost committed znode changes, and the operator has not acknowledged that.
    #[cold]
    pub(crate) fn has_lost_znodes(&self) -> bool {
        let is_loss = |kind: &str| Notice::ALL.iter().any(|notice| notice.kind() == kind);
        self.problems.list().iter().any(|it| is_loss(it.kind) && Path::new(&it.subject).ends_with(ZNODES_DIR))
    }

    pub(crate) fn now_us(&self) -> u64 {
        self.clock.monotonic_us()
    }

    /// Installs a newer cluster view.
    pub(crate) fn show(&self, view: Arc<ClusterView>) {
        let selects = match view.broker_config.value("replica.selector.class") {
            Some(ConfigValue::String(class)) => class.ends_with(RACK_AWARE_SELECTOR),
            _ => false,
        };
        self.selects_by_rack.store(selects, Ordering::Relaxed);
        self.note_departed(&view);
        self.note_registered(&view);
        self.view.store(view);
    }

    /// A new registration shows that a broker is alive. No fetcher notices that if the broker has lost its leaderships.
    fn note_registered(&self, newer: &ClusterView) {
        let older = self.view.load();
        for (id, broker) in &newer.brokers {
            if older.brokers.get(id).is_none_or(|known| known.epoch != broker.epoch) {
                self.mark_reachable(*id);
            }
        }
    }

    fn note_departed(&self, newer: &ClusterView) {
        let now = self.now_ms();
        let mut departed = self.departed.lock();
        departed.retain(|id, (_, since)| {
            !newer.brokers.contains_key(id) && now.saturating_sub(*since) < DEPARTED_MS
        });
        for (id, broker) in &self.view.load().brokers {
            if !newer.brokers.contains_key(id) {
                departed.insert(*id, (broker.clone(), now));
            }
        }
    }

    /// The brokers that were registered until a moment ago.
    pub(crate) fn just_departed(&self) -> Vec<Arc<BrokerView>> {
        let now = self.now_ms();
        let departed = self.departed.lock();
        let recent = departed.values().filter(|(_, since)| now.saturating_sub(*since) < DEPARTED_MS);
        recent.map(|(broker, _)| broker.clone()).collect()
    }

    /// The latest cluster view.
    pub(crate) fn view(&self) -> Arc<ClusterView> {
        self.view.load_full()
    }

    /// The addresses of another broker, most likely first. The local configuration takes precedence over the broker's advertised
    /// address, whose host name may not resolve here. If an inter-broker listener is configured explicitly, its advertised
    /// address comes first instead.
    pub fn addresses_of(&self, id: i32) -> Vec<Address> {
        let view = self.view.load();
        let Some(broker) = view.brokers.get(&id) else { return Vec::new() };
        let config = &view.broker_config;
        let advertised = broker.endpoint(&config.inter_broker_listener_name);
        let advertised =
            advertised.map(|endpoint| Address { host: endpoint.host.clone(), port: endpoint.port });
        let mut places: Vec<Address> = self.places.get(&id).cloned().into_iter().chain(advertised).collect();
        if CHOOSE_LISTENER.iter().any(|key| config.file_value(key).is_some()) {
            places.reverse();
        }
        places
    }

    pub fn node_id(&self) -> i32 {
        self.node_id
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.clock.monotonic_ms()
    }

    /// `replica.lag.time.max.ms`.
    pub(crate) fn lag_max_ms(&self) -> u64 {
        self.view.load().broker_config.replication.lag_time_max_ms.max(0).unsigned_abs()
    }

    /// Records a fetch from a broker. Partitions that it omits keep their position, so idle partitions cost nothing.
    pub(crate) fn note_fetch(&self, id: i32, now_ms: u64) {
        self.fetched.lock().insert(id, now_ms);
    }

    /// Another broker has reacted to a message that this one sent at `sent_ms`.
    pub(crate) fn note_contact(&self, sent_ms: u64) {
        self.contact_ms.fetch_max(sent_ms, Ordering::Relaxed);
    }

    /// Whether this broker has recently replicated to or from another one.
    pub(crate) fn has_contact(&self) -> bool {
        self.is_recent(self.contact_ms.load(Ordering::Relaxed))
    }

    /// Whether a contact is no older than a lease lasts. A broker that is cut off from all nodes thus stops before its session expires.
    pub(crate) fn is_recent(&self, contact_ms: u64) -> bool {
        let timeout_ms = self.view.load().broker_config.zookeeper.session_timeout_ms.max(0).unsigned_abs();
        contact_ms > 0 && self.now_ms() < contact_ms + u64::from(timeout_ms) * 3 / 4
    }

    /// When a broker last fetched from this node.
    pub(crate) fn fetched_ms(&self, id: i32) -> Option<u64> {
        self.fetched.lock().get(&id).copied()
    }

    /// Records that a previously responsive broker closed or refused a connection.
    pub(crate) fn note_gone(&self, id: i32) {
        self.gone.lock().insert(id, self.now_ms());
    }

    /// Records that a broker responds again.
    pub(crate) fn mark_reachable(&self, id: i32) {
        self.gone.lock().remove(&id);
    }

    /// Whether a broker's process has just exited or is exiting, although the view may still list it.
    pub(crate) fn has_recently_departed(&self, id: i32) -> bool {
        self.gone.lock().get(&id).is_some_and(|since| self.is_recent_departure(*since))
    }

    /// Whether any broker's process has just exited.
    pub(crate) fn has_recent_departure(&self) -> bool {
        self.gone.lock().values().any(|since| self.is_recent_departure(*since))
    }

    fn is_recent_departure(&self, since: u64) -> bool {
        self.now_ms().saturating_sub(since) < GONE_MS
    }

    /// Whether this node has reached a limit as leader.
    pub(crate) fn is_leader_throttled(&self, kind: ThrottleKind) -> bool {
        let config = &self.view.load().broker_config;
        let rate = match kind {
            ThrottleKind::Listed => config.replication.leader_throttled_bytes_per_second,
            ThrottleKind::Balancer => config.balancer.throttle_bytes_per_second,
        };
        self.sending[kind as usize].is_exhausted(rate, self.now_ms())
    }

    /// Records throttled bytes that were sent.
    pub(crate) fn note_sent(&self, kind: ThrottleKind, bytes: usize) {
        self.sending[kind as usize].record(bytes);
    }

    /// How long this node has to wait for a limit as follower.
    pub(crate) fn copy_wait_ms(&self, kind: ThrottleKind) -> u64 {
        let config = &self.view.load().broker_config;
        let rate = match kind {
            ThrottleKind::Listed => config.replication.follower_throttled_bytes_per_second,
            ThrottleKind::Balancer => config.balancer.throttle_bytes_per_second,
        };
        let burst_ms = if kind == ThrottleKind::Balancer { MOVE_BURST_MS } else { BURST_MS };
        self.copying[kind as usize].wait_ms(rate, burst_ms, self.now_ms())
    }

    /// Records throttled bytes that were fetched.
    pub(crate) fn note_copied(&self, kind: ThrottleKind, bytes: usize) {
        self.copying[kind as usize].record(bytes);
    }

    pub(crate) fn is_alive(&self, id: i32) -> bool {
        self.view.load().brokers.contains_key(&id)
    }

    /// The epoch of a live broker's registration.
    pub fn epoch_of(&self, id: i32) -> Option<i64> {
        self.view.load().brokers.get(&id).map(|broker| broker.epoch)
    }

    /// Whether a follower may join the ISR: it is alive and fetches with its registered broker epoch (KIP-841).
    pub(crate) fn may_join(&self, id: i32, follower: &FollowerState) -> bool {
        let view = self.view.load();
        let registered = view.brokers.get(&id).map(|broker| broker.epoch);
        matches!((registered, follower.broker_epoch), (Some(registered), Some(epoch)) if epoch == -1 || epoch == registered)
    }

    /// Rejects a replica that has re-registered since it sent its fetch (Kafka's `Replica.updateFetchStateOrThrow`). An epoch
    /// newer than the view's is accepted, but that replica cannot join the ISR until the view has caught up.
    pub(crate) fn check_epoch(&self, replica: Replica) -> Result<(), ErrorCode> {
        let view = self.view.load();
        match view.brokers.get(&replica.id) {
            Some(broker) if replica.epoch != -1 && broker.epoch > replica.epoch => {
                Err(ErrorCode::NOT_LEADER_OR_FOLLOWER)
            }
            _ => Ok(()),
        }
    }

    /// Whether consumers are directed to replicas in their rack (KIP-392).
    pub(crate) fn selects_by_rack(&self) -> bool {
        self.selects_by_rack.load(Ordering::Relaxed)
    }

    /// Whether a live broker is in this rack.
    pub(crate) fn rack_is(&self, id: i32, rack: &str) -> bool {
        let view = self.view.load();
        view.brokers.get(&id).is_some_and(|broker| broker.rack.as_deref() == Some(rack))
    }

    /// Queues a partition that has a proposal.
    pub(crate) fn propose(&self, partition: PartitionName) {
        self.proposing.lock().insert(partition);
        self.proposed.notify_one();
    }

    /// Waits until partitions have proposals, and takes them.
    pub(crate) async fn proposing(&self) -> BTreeSet<PartitionName> {
        loop {
            let all = std::mem::take(&mut *self.proposing.lock());
            if !all.is_empty() {
                return all;
            }
            self.proposed.notified().await;
        }
    }
}
