//! Converts cluster metadata to and from the znodes of Kafka's layout.
//!
//! Invariants: the same cluster yields the same znodes. Anything that cannot be converted in either direction is an error,
//! because it may be a Deny ACL.
//! Tested in `crates/takeover/src/kafka/tests.rs`.
use super::cluster::{Cluster, Partition, Topic};
use super::fields::Decoded;
use controller::layout::{self, ClusterId, ConfigEntity, PartitionState, ProducerIdBlock, TopicAssignment};
use controller::tokens::DelegationToken;
use controller::view::is_internal_topic;
use ensemble::{Chroot, ZNODES_TOPIC};
use history::znodes::{Znode, Znodes, parent_of};
use log::id::format_id;
use security::authorizer::{AccessControlEntry, AclBinding, ResourcePattern, payload};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use tree::{AclList, RawStat, Zxid};

/// How many producer ids a broker takes at once.
const PRODUCER_IDS_PER_BLOCK: i64 = 1_000;
/// The kinds of entity that have settings, as `/config` names them.
const ENTITY_KINDS: [&str; 7] = ["topics", "brokers", "users", "clients", "ips", "groups", "client-metrics"];

/// A tree under construction. Each znode is created by its own transaction.
pub struct TreeWriter {
    /// The tree.
    pub znodes: Znodes,
    /// The zxid of the latest change.
    pub last: Zxid,
    /// The creation time of new znodes.
    pub time_ms: i64,
}

impl TreeWriter {
    /// Creates a znode and its missing parents, or gives data to such a parent.
    pub fn put(&mut self, path: &str, data: Option<&[u8]>, version: i32) -> Decoded<()> {
        if !tree::is_valid_path(path) {
            return Err(format!("invalid znode path {path:?}"));
        }
        let parent = parent_of(path).unwrap_or(path);
        if !self.znodes.nodes.contains_key(parent) {
            self.put(parent, None, 0)?;
        }
        self.last.0 += 1;
        let (zxid, time_ms) = (self.last, self.time_ms);
        let is_new = !self.znodes.nodes.contains_key(path);
        if let Some(parent) = self.znodes.nodes.get_mut(parent).filter(|_| is_new) {
            (parent.stat.cversion, parent.stat.pzxid) = (parent.stat.cversion + 1, zxid);
        }
        let node = self.znodes.nodes.entry(path.into()).or_insert_with(|| {
            let stat = RawStat { czxid: zxid, pzxid: zxid, ctime_ms: time_ms, ..RawStat::default() };
            Box::new(Znode { stat, ..*Znode::plain(None) })
        });
        node.data = data.map(Box::from);
        node.stat = RawStat { mzxid: zxid, mtime_ms: time_ms, version, ..node.stat };
        // These secrets were not readable by ZooKeeper clients before the migration, so they are protected.
        if data.is_some() && layout::protected_acl(path) == AclList::closed() {
            node.acl = Some(AclList::closed());
        }
        Ok(())
    }

    fn put_json(&mut self, path: &str, payload: &impl Serialize) -> Decoded<()> {
        self.put(path, Some(&layout::encode(payload)), 0)
    }

    fn topic(&mut self, name: &str, topic: &Topic, target_replication_factor: Option<usize>) -> Decoded<()> {
        if name == ZNODES_TOPIC {
            return Err(format!("a topic has the reserved name {ZNODES_TOPIC}"));
        }
        let lists = |of: fn(&Partition) -> &Vec<i32>| {
            let all = topic.partitions.iter().map(|(index, partition)| (*index, of(partition).clone()));
            all.filter(|(_, list)| !list.is_empty()).collect()
        };
        let assignment = TopicAssignment {
            version: 3,
            partitions: lists(|partition| &partition.replicas),
            adding_replicas: lists(|partition| &partition.adding),
            removing_replicas: lists(|partition| &partition.removing),
            topic_id: topic.id.map(format_id),
            balancer_moves: Default::default(),
            failback_ms: None,
            target_replication_factor: target_replication_factor.filter(|_| !is_internal_topic(name)),
        };
        self.put_json(&layout::topic_path(name), &assignment)?;
        for (index, partition) in &topic.partitions {
            let Partition { leader, leader_epoch, recovery: leader_recovery_state, .. } = *partition;
            let isr = partition.isr.clone();
            let state = PartitionState {
                controller_epoch: 0,
                leader,
                version: 1,
                leader_epoch,
                isr,
                leader_recovery_state,
                evidence: Default::default(),
            };
            self.put(
                &layout::state_path(name, *index),
                Some(&layout::encode(&state)),
                partition.partition_epoch.max(0),
            )?;
        }
        Ok(())
    }

    fn acls(&mut self, bindings: &[AclBinding]) -> Decoded<()> {
        let mut by_pattern: BTreeMap<&ResourcePattern, Vec<AccessControlEntry>> = BTreeMap::new();
        for AclBinding { pattern, entry } in bindings {
            by_pattern.entry(pattern).or_default().push(entry.clone());
        }
        for (pattern, entries) in by_pattern {
            self.put(&layout::acl_path(pattern), Some(&payload::encode(&entries)), 0)?;
        }
        Ok(())
    }
}

impl Cluster {
    /// A new tree with this cluster at its root, made at this time.
    pub fn to_znodes(&self, id: &str, time_ms: i64) -> Decoded<Znodes> {
        let mut tree = TreeWriter { znodes: Znodes::new_tree(), last: Zxid(0), time_ms };
        tree.put_json(
            layout::CLUSTER_ID,
            &ClusterId { version: "1".to_owned(), id: id.to_owned(), failover_epoch: None },
        )?;
        tree.put(layout::TOPICS, None, 0)?;
        for (name, topic) in &self.topics {
            tree.topic(name, topic, self.target_replication_factor)?;
            // Kafka 3.9 expects one for each topic.
            let empty = ConfigEntity { version: 1, config: BTreeMap::new() };
            tree.put_json(&layout::config_path(&format!("topics/{name}")), &empty)?;
        }
        for (entity, config) in &self.configs {
            tree.put_json(
                &layout::config_path(entity),
                &ConfigEntity { version: 1, config: config.clone() },
            )?;
        }
        tree.acls(&self.acls)?;
        for (id, token) in &self.tokens {
            tree.put(&layout::token_path(id), Some(&token.encode()), 0)?;
        }
        if self.next_producer_id > 0 {
            let (start, end) =
                ((self.next_producer_id - PRODUCER_IDS_PER_BLOCK).max(0), self.next_producer_id - 1);
            let block = ProducerIdBlock {
                version: 1,
                broker: -1,
                block_start: start.to_string(),
                block_end: end.to_string(),
            };
            tree.put_json(layout::PRODUCER_ID_BLOCK, &block)?;
        }
        crate::znodes::settle(&mut tree.znodes).map_err(|incomplete| incomplete.to_string())?;
        Ok(tree.znodes)
    }

    /// The cluster at a chroot of a tree, without `__znodes` and without topics that are being deleted.
    pub(crate) fn from_znodes(znodes: &Znodes, place: &Chroot) -> Decoded<Cluster> {
        let metadata = Metadata { znodes, place };
        let mut cluster = Cluster::default();
        for (name, _) in metadata.below(layout::TOPICS).filter(|(name, _)| !name.contains('/')) {
            if name != ZNODES_TOPIC && metadata.get(&layout::delete_topic_path(name)).is_none() {
                cluster.topics.insert(name.to_owned(), metadata.topic(name)?);
            }
        }
        for kind in ENTITY_KINDS {
            for (name, _) in metadata.below(&layout::config_path(kind)) {
                let entity = format!("{kind}/{name}");
                let found = metadata.json::<ConfigEntity>("settings", &layout::config_path(&entity))?;
                let is_in_use = kind != "topics" || cluster.topics.contains_key(name);
                let config = found.map(|found| found.config).filter(|config| is_in_use && !config.is_empty());
                cluster.configs.extend(config.map(|config| (entity, config)));
            }
        }
        cluster.acls = metadata.acls()?;
        for (id, node) in metadata.below(layout::TOKENS) {
            cluster.tokens.insert(
                id.to_owned(),
                DelegationToken::decode(id, node.data.as_deref().unwrap_or_default())?,
            );
        }
        if let Some(block) =
            metadata.json::<ProducerIdBlock>("producer ID block", layout::PRODUCER_ID_BLOCK)?
        {
            let end: i64 = block
                .block_end
                .parse()
                .map_err(|_| format!("{} contains invalid numbers", layout::PRODUCER_ID_BLOCK))?;
            cluster.next_producer_id = end.saturating_add(1);
        }
        Ok(cluster)
    }
}

/// The chroots of a tree that hold Kafka metadata, each with its cluster id if it has one.
pub(super) fn places(znodes: &Znodes) -> impl Iterator<Item = (Chroot, Option<String>)> {
    let places = znodes.nodes.keys().filter_map(|path| Chroot::parse(path.strip_suffix(layout::TOPICS)?));
    places.map(|place| {
        let id = cluster_id(znodes, &place);
        (place, id)
    })
}

/// The id of the cluster at a chroot.
pub(super) fn cluster_id(znodes: &Znodes, place: &Chroot) -> Option<String> {
    Some(Metadata { znodes, place }.json::<ClusterId>("cluster id", layout::CLUSTER_ID).ok()??.id)
}

/// The znodes of one Kafka.
struct Metadata<'a> {
    znodes: &'a Znodes,
    place: &'a Chroot,
}

impl<'a> Metadata<'a> {
    fn get(&self, path: &str) -> Option<&'a Znode> {
        self.znodes.nodes.get(&*self.place.full(path)).map(|node| &**node)
    }

    fn below(&self, path: &str) -> impl Iterator<Item = (&'a str, &'a Znode)> + use<'a> {
        self.znodes.below(&self.place.full(path))
    }

    /// The payload of a znode, if it is there and has one.
    fn json<T: DeserializeOwned>(&self, what: &'static str, path: &str) -> Decoded<Option<T>> {
        let path = self.place.full(path);
        let data = self.znodes.data(&path).filter(|data| !data.is_empty());
        data.map(|data| layout::decode(what, &path, data).map_err(|error| error.to_string())).transpose()
    }

    fn topic(&self, name: &str) -> Decoded<Topic> {
        let assignment = self.json::<TopicAssignment>("assignment", &layout::topic_path(name))?;
        let assignment = assignment.ok_or_else(|| format!("the znode of the topic {name} is empty"))?;
        let mut topic = Topic { id: assignment.id(), partitions: BTreeMap::new() };
        for (index, replicas) in &assignment.partitions {
            let of = |lists: &BTreeMap<i32, Vec<i32>>| lists.get(index).cloned().unwrap_or_default();
            let (adding, removing) = (of(&assignment.adding_replicas), of(&assignment.removing_replicas));
            let mut partition = Partition {
                replicas: replicas.clone(),
                adding,
                removing,
                leader: -1,
                ..Partition::default()
            };
            let path = layout::state_path(name, *index);
            if let Some(state) = self.json::<PartitionState>("partition state", &path)? {
                let PartitionState { leader, leader_epoch, isr, leader_recovery_state: recovery, .. } = state;
                let partition_epoch = self.get(&path).map_or(0, |node| node.stat.version);
                partition = Partition { isr, leader, leader_epoch, partition_epoch, recovery, ..partition };
            }
            topic.partitions.insert(*index, partition);
        }
        Ok(topic)
    }

    fn acls(&self) -> Decoded<Vec<AclBinding>> {
        let mut bindings = Vec::new();
        for root in layout::acl_roots() {
            for (rest, node) in self.below(root) {
                let path = format!("{root}/{rest}");
                let entries = payload::decode(node.data.as_deref().unwrap_or_default());
                for entry in entries.map_err(|error| format!("{path}: {error}"))? {
                    let pattern = layout::acl_pattern(&path)
                        .ok_or_else(|| format!("{path} has an unknown resource type"))?;
                    bindings.push(AclBinding { pattern, entry });
                }
            }
        }
        Ok(bindings)
    }
}
