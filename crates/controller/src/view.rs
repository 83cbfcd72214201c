//! An immutable snapshot of Kafka metadata, built from znodes and shared by all readers.
use crate::access::AccessView;
use crate::config::{BrokerConfig, ConfigMap, GroupConfig, TopicConfig};
use crate::evidence::Evidence;
use crate::features::Features;
use crate::layout::{self, NamedPartition, OfflineReplicas, WantedReplicas};
use crate::level::{ClusterLevel, MemberLevel};
use crate::link::LinkView;
use crate::placement::{MoveReason, PlacementView};
use crate::quotas::QuotaView;
use crate::shared_map::SharedMap;
use crate::tiering::RemoteView;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::Instant;
use uuid::Uuid;

/// The cluster metadata. Unchanged entities are shared with the previous view.
#[derive(Clone, Debug, Default)]
pub struct ClusterView {
    /// `/cluster/id`.
    pub cluster_id: Arc<str>,
    /// The failover epoch in `/cluster/id`, or 0. See [`ClusterView::failover_epoch`].
    pub stored_failover_epoch: i32,
    /// The broker that holds /controller.
    pub controller: Option<i32>,
    /// `/controller_epoch`.
    pub controller_epoch: i32,
    /// The cluster level. It never falls. Write a format of this release only if it is at least [`ClusterLevel::CURRENT`].
    pub level: ClusterLevel,
    /// What each broker's last registration reported, also if it is down.
    pub members: Arc<BTreeMap<i32, MemberLevel>>,
    /// The levels of features.
    pub features: Features,
    /// The live brokers.
    pub brokers: BTreeMap<i32, Arc<BrokerView>>,
    /// The version of `/brokers/ids`, which every registration increments. While it is unchanged, the view has missed no
    /// registration.
    pub registrations: i32,
    pub topics: SharedMap<Arc<str>, Arc<TopicView>>,
    /// Topic names by id.
    pub topic_names: SharedMap<Uuid, Arc<str>>,
    /// The transactions that created the topics' znodes: a znode that was created again is another topic's.
    pub created_zxids: SharedMap<Arc<str>, i64>,
    /// When this node saw the deletion of each topic whose name may not be reusable yet.
    pub recently_deleted: BTreeMap<Arc<str>, Instant>,
    /// Topics whose assignment has no topic id. The controller adds it.
    pub without_id: BTreeSet<Arc<str>>,
    /// Topics whose znode exists but has never been parsable on this node. Brokers do not delete their logs.
    pub unreadable: BTreeSet<Arc<str>>,
    /// For each topic whose replication factor a broker setting defines, the zxid of the last change of its assignment, if
    /// it has changed since its creation.
    pub reassigned_zxids: BTreeMap<Arc<str>, i64>,
    /// The topics that gain replicas as brokers join, each with the replication factor that it is to reach.
    pub target_factors: SharedMap<Arc<str>, usize>,
    /// Topics that are being deleted.
    pub deleting: BTreeSet<Arc<str>>,
    /// The request in `/admin/preferred_replica_election`, if any.
    pub preferred_election: Option<Arc<[NamedPartition]>>,
    /// The request in `/admin/reassign_partitions`, if any.
    pub reassignment_request: Option<Arc<[WantedReplicas]>>,
    /// The stats of the znodes that `deleting` and the two requests above were read from, by path.
    pub request_stats: BTreeMap<Arc<str>, tree::Stat>,
    /// Node states, the balance request and replica counts.
    pub placement: Arc<PlacementView>,
    /// The segments in the bucket.
    pub remote: Arc<RemoteView>,
    /// Subscriptions to clients' metrics by name; none is without settings.
    pub client_metrics: Arc<BTreeMap<String, Arc<ConfigMap>>>,
    /// Dynamic broker settings by entity: a broker's id or `<default>`.
    pub broker_overrides: BTreeMap<String, Arc<ConfigMap>>,
    /// The groups that have settings of their own, by the names of their znodes.
    pub groups: Arc<BTreeMap<String, GroupView>>,
    /// The effective settings of this broker.
    pub broker_config: Arc<BrokerConfig>,
    /// Credentials and ACLs.
    pub access: Arc<AccessView>,
    /// Client quotas.
    pub quotas: Arc<QuotaView>,
    /// The cluster link, if there is one.
    pub link: Option<Arc<LinkView>>,
}

impl ClusterView {
    /// A topic by name.
    pub fn topic(&self, name: &str) -> Option<&Arc<TopicView>> {
        self.topics.get(name)
    }

    pub fn topic_by_id(&self, id: Uuid) -> Option<&Arc<TopicView>> {
        self.topic_names.get(&id).and_then(|name| self.topics.get(name))
    }

    /// The effective settings of a group, whether it exists or not.
    pub fn group_config(&self, id: &str) -> &GroupConfig {
        let own = self.groups.get(&*layout::group_entity(id));
        own.map_or(&self.broker_config.group_defaults, |group| &group.config)
    }

    /// The settings that were given for a group.
    pub fn group_overrides(&self, id: &str) -> Arc<ConfigMap> {
        self.groups.get(&*layout::group_entity(id)).map(|group| group.overrides.clone()).unwrap_or_default()
    }

    /// Whether a broker has ever registered and has not been unregistered. Each is a replica of `__znodes` until it is drained.
    /// From then on, its node state is the only record of it, also after the drain has ended.
    pub fn knows_broker(&self, id: i32) -> bool {
        let known = self.partition(ensemble::ZNODES_TOPIC, 0);
        self.brokers.contains_key(&id)
            || known.is_some_and(|znodes| znodes.replicas.contains(&id))
            || self.placement.states.contains_key(&id)
    }

    /// Whether no other broker than the one that is registered belongs to the cluster.
    pub fn has_one_broker(&self) -> bool {
        let known = self.partition(ensemble::ZNODES_TOPIC, 0);
        known.is_some_and(|znodes| self.brokers.len() == 1 && self.brokers.keys().eq(&znodes.replicas))
            && self.placement.states.keys().all(|id| self.brokers.contains_key(id))
    }

    /// One partition of a topic.
    pub fn partition(&self, topic: &str, partition: i32) -> Option<&PartitionView> {
        self.topic(topic)?.partition(partition)
    }
}

/// The settings of a group that has some of its own.
#[derive(Clone, Debug)]
pub struct GroupView {
    /// Those that were given for it.
    pub overrides: Arc<ConfigMap>,
    /// The effective ones.
    pub config: GroupConfig,
}

/// A live broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerView {
    pub id: i32,
    /// Its epoch: the czxid of its registration.
    pub epoch: i64,
    /// Where it listens.
    pub endpoints: Vec<Endpoint>,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// The replicas that it cannot serve although it is alive.
    pub offline: OfflineReplicas,
    /// Its replicas that have no space for new records.
    pub full: OfflineReplicas,
}

impl BrokerView {
    /// Whether it can't serve its replica of a partition.
    pub fn is_offline(&self, topic: &str, partition: i32) -> bool {
        self.offline.get(topic).is_some_and(|partitions| partitions.contains(&partition))
    }

    /// Whether its replica of a partition has no space for new records.
    pub fn is_full(&self, topic: &str, partition: i32) -> bool {
        self.full.get(topic).is_some_and(|partitions| partitions.contains(&partition))
    }

    /// Where it listens under a listener's name.
    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        self.endpoints.iter().find(|endpoint| endpoint.listener == listener)
    }
}

/// One listener of a broker, as clients reach it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The listener's name.
    pub listener: String,
    pub host: String,
    pub port: u16,
    /// The security protocol, such as `PLAINTEXT`.
    pub protocol: String,
}

#[derive(Clone, Debug)]
pub struct TopicView {
    pub name: Arc<str>,
    pub id: Uuid,
    /// Its partitions by number, from 0 without gaps.
    pub partitions: Vec<PartitionView>,
    /// The settings that were given for it.
    pub overrides: Arc<ConfigMap>,
    /// Its effective settings.
    pub config: Arc<TopicConfig>,
    /// When the fail-back began that created it. This cluster's earlier commits can have returned with it.
    pub failback_ms: Option<i64>,
}

impl TopicView {
    /// A partition by number.
    pub fn partition(&self, partition: i32) -> Option<&PartitionView> {
        usize::try_from(partition).ok().and_then(|index| self.partitions.get(index))
    }

    /// The lowest replication factor among its partitions. During a reassignment, the lower of the old and the new one counts.
    pub fn replication_factor(&self) -> usize {
        lowest_factor(&self.partitions)
    }

    /// Whether it has opted out of the fsync before a commit, so that a crash can lose records that consumers have read.
    pub fn defers_fsync(&self) -> bool {
        self.config.flush_messages > 1 && !is_always_flushed(&self.name)
    }

    /// Whether the topic is reported to clients as internal. The znode log is internal in a list of all topics, so that patterns
    /// like `.*` exclude it. It is not when requested by name, because clients may produce to it and kafka-python rejects
    /// producing to internal topics.
    pub fn is_internal(&self, among_all: bool) -> bool {
        is_internal_topic(&self.name) && (among_all || &*self.name != ensemble::ZNODES_TOPIC)
    }
}

/// See [`TopicView::replication_factor`].
pub(crate) fn lowest_factor(partitions: &[PartitionView]) -> usize {
    let factor =
        |it: &PartitionView| it.replicas.len().saturating_sub(it.adding.len().max(it.removing.len()));
    partitions.iter().map(factor).min().unwrap_or(0)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionView {
    /// The brokers that hold it, the preferred leader first.
    pub replicas: Vec<i32>,
    /// Replicas that a reassignment adds.
    pub adding: Vec<i32>,
    /// Replicas that a reassignment removes.
    pub removing: Vec<i32>,
    /// Why the balancer started the reassignment; `None` if there is none or it is manual.
    pub move_reason: Option<MoveReason>,
    /// The leading broker, or -1 while there is none.
    pub leader: i32,
    /// The leader's epoch, or -1 before the first election.
    pub leader_epoch: i32,
    /// The in-sync replicas.
    pub isr: Vec<i32>,
    /// The partition epoch: the version of the state's znode.
    pub partition_epoch: i32,
    /// The transaction that last wrote the state: its znode's mzxid.
    pub state_zxid: i64,
    /// The transaction that created the partition: the czxid of its state's znode, or -1 while there is none.
    pub created_zxid: i64,
    /// Whether the leader was elected uncleanly and has not yet reported recovery (KIP-704).
    pub recovering: bool,
    /// Live brokers that can't serve their replica of it.
    pub offline: Vec<i32>,
    /// Live brokers whose replica has no space for new records.
    pub full: Vec<i32>,
    /// The ELR and the other replicas that can hold committed records (KIP-966).
    pub evidence: Evidence,
}

impl PartitionView {
    /// A partition that was assigned and has no leader yet.
    pub fn unelected(replicas: Vec<i32>) -> PartitionView {
        PartitionView {
            replicas,
            adding: Vec::new(),
            removing: Vec::new(),
            move_reason: None,
            leader: -1,
            leader_epoch: -1,
            isr: Vec::new(),
            partition_epoch: -1,
            state_zxid: -1,
            created_zxid: -1,
            recovering: false,
            offline: Vec::new(),
            full: Vec::new(),
            evidence: Evidence::default(),
        }
    }

    /// The replicas that must stay out of an ISR with these members: the full ones, if `min.insync.replicas` members have space.
    /// Removing or adding a full replica does not change the result, so the controller and the leader never undo each other's change.
    pub fn excluded_from(&self, isr: &[i32], min_insync_replicas: i32) -> &[i32] {
        let needed = usize::try_from(min_insync_replicas).unwrap_or(0).max(1);
        if isr.iter().filter(|id| !self.full.contains(id)).count() >= needed { &self.full } else { &[] }
    }

    /// The smallest ISR that commits records: `min.insync.replicas`, capped at the replication factor. The replicas that a reassignment
    /// is adding do not raise the cap, or writes would fail until they have caught up.
    pub fn min_isr(&self, min_insync_replicas: i32) -> usize {
        let factor = self.replicas.iter().filter(|id| !self.adding.contains(id)).count();
        usize::try_from(min_insync_replicas).unwrap_or(0).min(factor).max(1)
    }

    /// Whether its replicas are being moved (KIP-455).
    pub fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// The replicas that it will have once it has been moved; its replicas if it is not being moved.
    pub fn target_replicas(&self) -> Vec<i32> {
        self.replicas.iter().filter(|id| !self.removing.contains(id)).copied().collect()
    }
}

/// The topic of the group coordinator.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The topic of the transaction coordinator.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";
/// The topic of the share coordinator.
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";
/// The topic of a cluster link's local groups, while `__consumer_offsets` is a copy of the source's.
pub const LOCAL_GROUPS_TOPIC: &str = "__local_group_state";

/// Whether a coordinator owns the topic's records, so that clients may not produce to it.
#[inline]
pub fn is_coordinator_topic(name: &str) -> bool {
    matches!(name, OFFSETS_TOPIC | TRANSACTIONS_TOPIC | SHARE_STATE_TOPIC | LOCAL_GROUPS_TOPIC)
}

/// The topic of the schema registry.
pub const SCHEMAS_TOPIC: &str = "_schemas";

/// Whether a topic's records are fsynced before they are acknowledged, whatever its settings.
pub fn is_always_flushed(name: &str) -> bool {
    is_coordinator_topic(name) || name == SCHEMAS_TOPIC
}

/// Whether a topic holds the server's own state.
pub fn is_internal_topic(name: &str) -> bool {
    is_coordinator_topic(name) || name == ensemble::ZNODES_TOPIC
}
