//! Kafka's metadata as znodes: every path and every payload, in the layout of Kafka 3.9 (`ZkData`).
//!
//! Invariants: everything written can be read by the tools of Kafka 3.x. Any client may have written what is read, so an invalid
//! payload is an error that names its path, never a panic. Unknown fields are ignored.
//! Tested in `crates/controller/tests/brokers/single.rs`.
use crate::config::ConfigMap;
use crate::evidence::Evidence;
use crate::level::ClusterLevel;
use crate::placement::MoveReason;
use log::id::{format_id, parse_id};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use security::authorizer::{PatternType, ResourcePattern, ResourceType};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use tree::{AclList, SessionId, Stat};
use uuid::Uuid;

/// Paths that exist from the first start on (`ZkData.PersistentZkPaths` and the config types).
pub const PERSISTENT_PATHS: [&str; 22] = [
    "/consumers",
    "/brokers",
    BROKER_IDS,
    TOPICS,
    "/brokers/seqid",
    "/config",
    CONFIG_CHANGES,
    "/config/topics",
    "/config/clients",
    USERS,
    "/config/brokers",
    "/config/ips",
    "/config/groups",
    "/admin",
    DELETE_TOPICS,
    "/isr_change_notification",
    PRODUCER_ID_BLOCK,
    "/log_dir_event_notification",
    "/cluster",
    "/kafka-acl",
    "/kafka-acl-changes",
    "/delegation_token",
];

/// The subtrees that only nodes may write when Kafka's znodes are protected. `/consumers` stays writable for very old consumers.
pub const PROTECTED_ROOTS: [&str; 15] = [
    "/admin",
    "/brokers",
    "/cluster",
    "/config",
    "/controller",
    "/controller_epoch",
    "/delegation_token",
    FEATURES,
    "/isr_change_notification",
    "/kafka-acl",
    "/kafka-acl-changes",
    "/kafka-acl-extended",
    "/kafka-acl-extended-changes",
    PRODUCER_ID_BLOCK,
    "/log_dir_event_notification",
];

/// The roots below which applications may have znodes too, with the children that belong to Kafka. Restore and undo
/// never change those children, so every new one must be added here.
pub const SHARED_ROOTS: [(&str, &[&str]); 5] = [
    (
        "/admin",
        &["balance", "delete_topics", "node_states", "preferred_replica_election", "reassign_partitions"],
    ),
    ("/brokers", &["ids", "remote", "seqid", "topics"]),
    ("/cluster", &["id", "incarnations", "level", "link", "schema_ids"]),
    ("/config", &["brokers", "changes", "client-metrics", "clients", "groups", "ips", "topics", "users"]),
    (FEATURES, &[]),
];

/// The parents of ACLs and tokens, top first. Where Kafka's znodes are protected, they are created at startup.
pub fn protected_parents() -> impl Iterator<Item = String> {
    let above = ["/kafka-acl-extended", "/kafka-acl-extended/prefixed", "/delegation_token/tokens"];
    let of_types = PatternType::VALUES.iter().flat_map(|pattern_type| {
        ResourceType::VALUES
            .iter()
            .map(|resource_type| format!("{}/{resource_type}", acl_root(*pattern_type)))
    });
    above.into_iter().map(str::to_owned).chain(of_types)
}

/// The subtrees that hold passwords, values derived from them, or their location. Only nodes may read them.
pub const SECRET_ROOTS: [&str; 4] = [LINK, "/config/users", "/config/brokers", "/delegation_token/tokens"];

/// The ACL of a znode that a node creates when Kafka's znodes are protected (`ZkData.defaultAcls`). Nodes need no entry, because
/// they bypass ACLs.
pub fn protected_acl(path: &str) -> AclList {
    let is_below = |roots: &[&str]| {
        let rest = |root: &&str| path.strip_prefix(*root);
        roots.iter().filter_map(rest).any(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    if is_below(&SECRET_ROOTS) {
        AclList::closed()
    } else if is_below(&PROTECTED_ROOTS) {
        AclList::read_only()
    } else {
        AclList::open()
    }
}

/// Parent of the registrations of live brokers.
pub const BROKER_IDS: &str = "/brokers/ids";
/// Parent of the topics.
pub const TOPICS: &str = "/brokers/topics";
/// Parent of requests to delete a topic.
pub const DELETE_TOPICS: &str = "/admin/delete_topics";
/// A request to give partitions back to their preferred leaders; the controller removes it when that is done.
pub const PREFERRED_ELECTION: &str = "/admin/preferred_replica_election";
/// A request to move partitions; the controller removes it when all of them have moved.
pub const REASSIGN_PARTITIONS: &str = "/admin/reassign_partitions";
/// Parent of the desired states of nodes.
pub const NODE_STATES: &str = "/admin/node_states";
/// A request for a single balancing run; the controller removes it when no move is left.
pub const BALANCE_REQUEST: &str = "/admin/balance";
/// The ephemeral node of the controller.
pub const CONTROLLER: &str = "/controller";
/// The controller's generation, decimal text.
pub const CONTROLLER_EPOCH: &str = "/controller_epoch";
pub const CLUSTER_ID: &str = "/cluster/id";
/// The quorum leader's copy of the cluster level.
pub const CLUSTER_LEVEL: &str = "/cluster/level";
/// Parent of the records of each broker's last registration, by which a clean shutdown is recognized.
pub const INCARNATIONS: &str = "/cluster/incarnations";
/// Parent of the highest schema ID of each context of the schema registry.
pub const SCHEMA_IDS: &str = "/cluster/schema_ids";
/// The cluster link.
pub const LINK: &str = "/cluster/link";
/// Parent of the entries of linked topics.
pub const LINK_TOPICS: &str = "/cluster/link/topics";
/// The levels of features.
pub const FEATURES: &str = "/feature";
/// Parent of the settings of users. Its data is the secret from which the salts of unknown users are derived.
pub const USERS: &str = "/config/users";
/// Parent of the delegation tokens.
pub const TOKENS: &str = "/delegation_token/tokens";
/// Parent of notifications of changed configs.
pub const CONFIG_CHANGES: &str = "/config/changes";
/// The last allocated block of producer ids.
pub const PRODUCER_ID_BLOCK: &str = "/latest_producer_id_block";
/// The name that stands for the default of a kind of entity.
pub const DEFAULT_ENTITY: &str = "<default>";

/// The path of a broker's registration.
pub fn broker_path(id: i32) -> String {
    format!("{BROKER_IDS}/{id}")
}

/// The path of the record of a broker's last registration.
pub fn incarnation_path(id: i32) -> String {
    format!("{INCARNATIONS}/{id}")
}

/// The path of a linked topic's entry.
pub fn linked_topic_path(topic: &str) -> String {
    format!("{LINK_TOPICS}/{topic}")
}

/// The path of a node's desired state.
pub fn node_state_path(id: i32) -> String {
    format!("{NODE_STATES}/{id}")
}

/// The path of a topic's assignment.
pub fn topic_path(topic: &str) -> String {
    format!("{TOPICS}/{topic}")
}

/// The parent path of a topic's partitions.
pub fn partitions_path(topic: &str) -> String {
    format!("{TOPICS}/{topic}/partitions")
}

pub fn partition_path(topic: &str, partition: i32) -> String {
    format!("{TOPICS}/{topic}/partitions/{partition}")
}

/// The path of one partition's state.
pub fn state_path(topic: &str, partition: i32) -> String {
    format!("{TOPICS}/{topic}/partitions/{partition}/state")
}

/// The path of a request to delete a topic.
pub fn delete_topic_path(topic: &str) -> String {
    format!("{DELETE_TOPICS}/{topic}")
}

/// The path of a config entity, such as `topics/orders` or `brokers/<default>`.
pub fn config_path(entity: &str) -> String {
    format!("/config/{entity}")
}

/// The path of a delegation token.
pub fn token_path(id: &str) -> String {
    format!("{TOKENS}/{id}")
}

/// Parent of the Kafka ACLs with patterns of a type; below it are the types of resources.
pub fn acl_root(pattern_type: PatternType) -> &'static str {
    match pattern_type {
        PatternType::Literal => "/kafka-acl",
        PatternType::Prefixed => "/kafka-acl-extended/prefixed",
    }
}

/// The same for patterns whose names are not valid znode names, such as `shop/billing`. There the names are URL-encoded. They need a
/// subtree of their own, because below [`acl_root`] the znode `shop%2Fbilling` already stands for exactly that name.
fn encoded_acl_root(pattern_type: PatternType) -> &'static str {
    match pattern_type {
        PatternType::Literal => "/kafka-acl-extended/literal-encoded",
        PatternType::Prefixed => "/kafka-acl-extended/prefixed-encoded",
    }
}

/// All subtrees with Kafka ACLs.
pub fn acl_roots() -> impl Iterator<Item = &'static str> {
    PatternType::VALUES.iter().flat_map(|it| [acl_root(*it), encoded_acl_root(*it)])
}

/// The parents of the znodes with Kafka ACLs.
pub(crate) fn acl_parents() -> Vec<String> {
    acl_roots().flat_map(|root| ResourceType::VALUES.iter().map(move |it| format!("{root}/{it}"))).collect()
}

/// Whether the pattern's name must be URL-encoded.
fn is_acl_name_encoded(pattern: &ResourcePattern) -> bool {
    pattern.name.contains('/') || !tree::is_valid_path(&format!("/{}", pattern.name))
}

/// The path of a pattern's Kafka ACLs, such as `/kafka-acl/Topic/orders`.
pub fn acl_path(pattern: &ResourcePattern) -> String {
    let ResourcePattern { resource_type, pattern_type, name } = pattern;
    match is_acl_name_encoded(pattern) {
        true => format!("{}/{resource_type}/{}", encoded_acl_root(*pattern_type), sanitized(name)),
        false => format!("{}/{resource_type}/{name}", acl_root(*pattern_type)),
    }
}

/// The pattern whose Kafka ACLs have this path.
pub fn acl_pattern(path: &str) -> Option<ResourcePattern> {
    let below = |root: &str| path.strip_prefix(root)?.strip_prefix('/')?.split_once('/');
    PatternType::VALUES.iter().find_map(|&pattern_type| {
        let (resource_type, name) = match below(encoded_acl_root(pattern_type)) {
            Some((resource_type, name)) => (resource_type, desanitized(name)?),
            None => {
                below(acl_root(pattern_type)).map(|(resource_type, name)| (resource_type, name.to_owned()))?
            }
        };
        let pattern =
            ResourcePattern { resource_type: ResourceType::from_name(resource_type)?, pattern_type, name };
        // A pattern has one path, so another spelling stands for none.
        (acl_path(&pattern) == path).then_some(pattern)
    })
}

/// The name of a user or client id as znodes have it: URL-encoded as by Kafka's `Sanitizer`.
pub fn sanitized(name: &str) -> String {
    // These are not valid znode names, and Kafka does not encode them.
    if matches!(name, "." | "..") {
        return name.replace('.', "%2E");
    }
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    utf8_percent_encode(name, RESERVED).to_string()
}

/// The name of a user or client id, of which a znode has the URL-encoded form (`Sanitizer`). `None` if it isn't that.
pub fn desanitized(name: &str) -> Option<String> {
    let decoded = percent_decode_str(&name.replace('+', " ")).decode_utf8().ok()?.into_owned();
    // The library keeps a malformed escape as text.
    (decoded.len() + 2 * name.matches('%').count() == name.len()).then_some(decoded)
}

/// The name of the znode with a group's settings: the group's id, with what no such name can hold URL-encoded.
pub fn group_entity(id: &str) -> Cow<'_, str> {
    let is_unfit = |letter: char| matches!(letter, '/' | '%' | '\u{e000}'..) || letter.is_control();
    if matches!(id, "." | "..") || id.contains(is_unfit) { sanitized(id).into() } else { id.into() }
}

/// The id of the group whose settings a znode of this name holds.
pub fn group_of_entity(name: &str) -> String {
    desanitized(name).filter(|id| group_entity(id) == name).unwrap_or_else(|| name.to_owned())
}

/// An invalid payload.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the znode {path} contains no valid {what}: {reason}")]
pub struct LayoutError {
    /// The znode.
    pub path: String,
    /// The expected content.
    pub what: &'static str,
    /// Why it is invalid.
    pub reason: String,
}

/// `/brokers/ids/N`, version 5. The broker's epoch is the znode's czxid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerRegistration {
    /// 5; older registrations have fewer fields.
    pub version: i32,
    /// The first plaintext listener's host, for old clients.
    pub host: Option<String>,
    /// Its port, or -1.
    pub port: i32,
    /// -1: there is no JMX.
    pub jmx_port: i32,
    /// When it registered, milliseconds as text.
    pub timestamp: String,
    /// `LISTENER://host:port` each.
    pub endpoints: Vec<String>,
    /// `broker.rack`.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub rack: Option<String>,
    /// Security protocol by listener name.
    #[serde(default)]
    pub listener_security_protocol_map: BTreeMap<String, String>,
    /// Supported features.
    #[serde(default)]
    pub features: BTreeMap<String, BTreeMap<String, i16>>,
    /// Assigned replicas that the broker cannot serve. Kafka's tools ignore this field.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", default)]
    pub offline_replicas: OfflineReplicas,
    /// Replicas that have no space for new records.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", default)]
    pub full_replicas: OfflineReplicas,
    /// The highest cluster level that the broker supports. Apache Kafka reports none.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub supported_level: Option<ClusterLevel>,
    /// The version of the broker's program. Apache Kafka reports none.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub software_version: Option<String>,
}

/// Partition numbers by topic: the replicas that a broker cannot access, because a disk has failed or a directory is missing.
pub type OfflineReplicas = BTreeMap<String, BTreeSet<i32>>;

/// `/brokers/topics/T`, version 3.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicAssignment {
    /// 3; 1 and 2 lack the id, and 1 the reassignment fields.
    pub version: i32,
    /// Replicas by partition number.
    #[serde(with = "by_number")]
    pub partitions: BTreeMap<i32, Vec<i32>>,
    /// Replicas that a reassignment adds.
    #[serde(with = "by_number", default)]
    pub adding_replicas: BTreeMap<i32, Vec<i32>>,
    /// Replicas that a reassignment removes.
    #[serde(with = "by_number", default)]
    pub removing_replicas: BTreeMap<i32, Vec<i32>>,
    /// The topic's id, base64 without padding; a topic written by hand may lack it.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub topic_id: Option<String>,
    /// The reassignments that the balancer started. Kafka's tools ignore this field.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", default)]
    pub balancer_moves: BTreeMap<i32, MoveReason>,
    /// If a fail-back created the topic and copies the committed offsets: when it began, in milliseconds since the Unix epoch.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub failback_ms: Option<i64>,
    /// The replication factor that the topic reaches as brokers join. Without it, a topic that took the default in a small cluster
    /// could not be told from one whose user chose few replicas. It is 1 once an operator has lowered the factor. Kafka's tools
    /// ignore this field.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub target_replication_factor: Option<usize>,
}

impl TopicAssignment {
    /// The assignment of a new topic.
    pub fn new(id: Uuid, partitions: BTreeMap<i32, Vec<i32>>) -> TopicAssignment {
        TopicAssignment {
            version: 3,
            partitions,
            adding_replicas: BTreeMap::new(),
            removing_replicas: BTreeMap::new(),
            topic_id: Some(format_id(id)),
            balancer_moves: BTreeMap::new(),
            failback_ms: None,
            target_replication_factor: None,
        }
    }

    /// Why the balancer is moving a partition; `None` if it is not.
    pub fn move_reason(&self, partition: i32) -> Option<MoveReason> {
        let has_one = |map: &BTreeMap<i32, Vec<i32>>| map.get(&partition).is_some_and(|ids| ids.len() == 1);
        let reason = self.balancer_moves.get(&partition).copied();
        reason.filter(|_| has_one(&self.adding_replicas) && has_one(&self.removing_replicas))
    }

    /// The topic's id, if it has a valid one.
    pub fn id(&self) -> Option<Uuid> {
        self.topic_id.as_deref().and_then(parse_id)
    }
}

/// `.../partitions/P/state`, version 1. The znode's version is the partition epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionState {
    /// The generation of the controller that wrote it.
    pub controller_epoch: i32,
    /// The leading broker, or -1.
    pub leader: i32,
    /// 1.
    pub version: i32,
    /// Grows with every election.
    pub leader_epoch: i32,
    /// The in-sync replicas.
    pub isr: Vec<i32>,
    /// 1 while the leader recovers from an unclean election (KIP-704).
    #[serde(skip_serializing_if = "is_zero", default)]
    pub leader_recovery_state: i8,
    /// The ELR and the other replicas that can hold committed records (KIP-966).
    #[serde(skip_serializing_if = "Evidence::is_empty", default)]
    pub evidence: Evidence,
}

/// `/controller`, version 2.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControllerRegistration {
    /// 2.
    pub version: i32,
    /// The controller's broker ID.
    pub brokerid: i32,
    /// Since when, milliseconds as text.
    pub timestamp: String,
    /// -1: not a KRaft controller (KIP-866).
    #[serde(rename = "kraftControllerEpoch", default = "minus_one")]
    pub kraft_controller_epoch: i32,
}

/// `/cluster/id`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterId {
    /// `"1"`.
    pub version: String,
    /// 22 characters of base64.
    pub id: String,
    /// See [`crate::ClusterView::failover_epoch`]. It is absent until there is a failover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover_epoch: Option<i32>,
}

/// `/config/<type>/<name>`, version 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigEntity {
    /// 1.
    pub version: i32,
    /// The settings.
    pub config: ConfigMap,
}

/// The data of `/config/users`, version 1. Kafka has none there.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsersSecret {
    /// 1.
    pub version: i32,
    /// The secret from which the fake salts of unknown users are derived.
    pub salt_secret: String,
}

/// `/config/changes/config_change_#`, version 2.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigChange {
    /// 2.
    pub version: i32,
    /// Such as `topics/orders`.
    pub entity_path: String,
}

/// `/admin/preferred_replica_election`, version 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreferredElectionRequest {
    /// 1.
    pub version: i32,
    /// The partitions to elect leaders for.
    pub partitions: Vec<NamedPartition>,
}

/// A partition by its topic's name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedPartition {
    pub topic: String,
    pub partition: i32,
}

/// `/admin/reassign_partitions`, version 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReassignmentRequest {
    /// 1.
    pub version: i32,
    /// The partitions with the replicas that they are to have.
    pub partitions: Vec<WantedReplicas>,
}

/// A partition with the replicas that it is to have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WantedReplicas {
    pub topic: String,
    pub partition: i32,
    /// The brokers, the preferred leader first.
    pub replicas: Vec<i32>,
}

/// `/latest_producer_id_block`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerIdBlock {
    /// 1.
    pub version: i32,
    /// Whose block it is.
    pub broker: i32,
    /// The first id, as text.
    pub block_start: String,
    /// The last id, as text.
    pub block_end: String,
}

/// Encodes a payload.
pub fn encode<T: Serialize>(payload: &T) -> bytes::Bytes {
    bytes::Bytes::from(serde_json::to_vec(payload).expect("payloads are maps of text and numbers"))
}

/// Decodes the payload of a znode.
pub fn decode<T: DeserializeOwned>(what: &'static str, path: &str, data: &[u8]) -> Result<T, LayoutError> {
    serde_json::from_slice(data).map_err(|error| LayoutError {
        path: path.to_owned(),
        what,
        reason: error.to_string(),
    })
}

fn is_zero(number: &i8) -> bool {
    *number == 0
}

fn minus_one() -> i32 {
    -1
}

/// Maps whose keys are numbers; JSON has them as text.
mod by_number {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use std::collections::BTreeMap;

    pub(super) fn serialize<S: Serializer>(
        map: &BTreeMap<i32, Vec<i32>>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let text: BTreeMap<String, &Vec<i32>> =
            map.iter().map(|(key, value)| (key.to_string(), value)).collect();
        text.serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<BTreeMap<i32, Vec<i32>>, D::Error> {
        let text = BTreeMap::<String, Vec<i32>>::deserialize(deserializer)?;
        text.into_iter()
            .map(|(key, value)| {
                let number =
                    key.parse().map_err(|_| D::Error::custom(format!("invalid partition number {key:?}")))?;
                Ok((number, value))
            })
            .collect()
    }
}

/// Whether a registration was written by a client that is not a node of this cluster. Other applications may legitimately use
/// Kafka's znode layout, but no node acts on their behalf.
pub(crate) fn is_foreign(stat: &Stat) -> bool {
    stat.ephemeral_owner == 0 || !ensemble::is_of_a_node(SessionId(stat.ephemeral_owner))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafka_acls_have_paths_by_pattern() {
        for (path, resource_type, pattern_type, name) in [
            ("/kafka-acl/Topic/orders", ResourceType::Topic, PatternType::Literal, "orders"),
            (
                "/kafka-acl/Cluster/kafka-cluster",
                ResourceType::Cluster,
                PatternType::Literal,
                "kafka-cluster",
            ),
            (
                "/kafka-acl-extended/prefixed/TransactionalId/*",
                ResourceType::TransactionalId,
                PatternType::Prefixed,
                "*",
            ),
        ] {
            let pattern = ResourcePattern { resource_type, pattern_type, name: name.to_owned() };
            assert_eq!(acl_path(&pattern), path);
            assert_eq!(acl_pattern(path), Some(pattern));
        }
        for path in [
            "/kafka-acl",
            "/kafka-acl/Topic",
            "/kafka-acl/topic/x",
            "/kafka-acl-changes/a/b",
            "/kafka-acl-extended/Topic/x",
        ] {
            assert_eq!(acl_pattern(path), None, "{path}");
        }
    }

    #[test]
    fn protected_znodes_are_world_readable_except_for_secrets() {
        for (path, acl) in [
            ("/brokers/topics/orders", "world:anyone:r"),
            ("/config/users", "world:anyone:0"),
            ("/config/users/ann", "world:anyone:0"),
            ("/config/users2", "world:anyone:r"),
            ("/consumers/old/owners", "world:anyone:cdrwa"),
            ("/brokers2", "world:anyone:cdrwa"),
        ] {
            let list = protected_acl(path);
            let entries: Vec<_> = list.entries().iter().map(|it| format!("{}:{}", it.id, it.perms)).collect();
            assert_eq!(entries, [acl], "{path}");
        }
    }

    #[test]
    fn users_have_url_encoded_names() {
        // What Kafka 3.9.1's Sanitizer makes of them.
        for (znode, user) in [
            ("ann", "ann"),
            ("a%20b%2Ac%2Fd", "a b*c/d"),
            ("%C3%A4%7E.-_%2B%25", "ä~.-_+%"),
            ("CN%3Dann%2COU%3Dx", "CN=ann,OU=x"),
        ] {
            assert_eq!(desanitized(znode).as_deref(), Some(user));
            assert_eq!(sanitized(user), znode);
        }
        for bad in ["%", "%2", "%zz", "%FF", "%+1"] {
            assert_eq!(desanitized(bad), None, "{bad}");
        }
    }
}
