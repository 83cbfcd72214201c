//! The metadata of a Kafka cluster, independent of whether it is stored as KRaft records or as znodes.
use super::fields::Decoded;
use crate::report::counted;
use controller::config::ConfigMap;
use controller::quotas::QuotaEntity;
use controller::tokens::DelegationToken;
use security::authorizer::{
    AccessControlEntry, AclBinding, AclOperation, AclPermissionType, PatternType, ResourcePattern,
    ResourceType, UnknownCode,
};
use security::quota::Entity;
use std::collections::BTreeMap;
use std::fmt;
use uuid::Uuid;

/// The names of SCRAM's mechanisms in a user's settings, with their numbers in records.
pub(super) const SCRAM_MECHANISMS: [(i8, &str); 2] = [(1, "SCRAM-SHA-256"), (2, "SCRAM-SHA-512")];
/// The entity types of quotas.
pub(super) const USER: &str = "user";
pub(super) const CLIENT_ID: &str = "client-id";
pub(super) const IP: &str = "ip";

#[derive(Debug, Default)]
pub struct Cluster {
    /// The topics by name.
    pub topics: BTreeMap<String, Topic>,
    /// By path below `/config`, such as `topics/orders`. Quotas and SCRAM credentials are settings of users, as in ZooKeeper.
    pub configs: BTreeMap<String, ConfigMap>,
    pub acls: Vec<AclBinding>,
    /// The delegation tokens by ID.
    pub tokens: BTreeMap<String, DelegationToken>,
    /// No producer has this id or a higher one.
    pub next_producer_id: i64,
    /// The replication factor that the topics reach as brokers join, if they were imported with one replica.
    pub target_replication_factor: Option<usize>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topic {
    /// None before Kafka 2.8.
    pub id: Option<Uuid>,
    /// The partitions by index.
    pub partitions: BTreeMap<i32, Partition>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partition {
    /// The assigned brokers.
    pub replicas: Vec<i32>,
    /// The replicas that a reassignment adds.
    pub adding: Vec<i32>,
    /// The replicas that a reassignment removes.
    pub removing: Vec<i32>,
    /// The replicas that can lead without data loss. Empty in a partition that never had a leader.
    pub isr: Vec<i32>,
    /// The leader's node ID, or -1.
    pub leader: i32,
    pub leader_epoch: i32,
    /// The version of the partition's state.
    pub partition_epoch: i32,
    /// 1 while the leader recovers from an unclean election.
    pub recovery: i8,
}

impl Cluster {
    /// Sets a key of an entity, or removes it.
    pub fn set(&mut self, entity: String, key: String, value: Option<String>) {
        let config = self.configs.entry(entity.clone()).or_default();
        match value {
            Some(value) => config.insert(key, value),
            None => config.remove(&key),
        };
        if config.is_empty() {
            self.configs.remove(&entity);
        }
    }

    /// The topics that use tiered storage.
    pub(crate) fn tiered_topics(&self) -> impl Iterator<Item = &String> {
        self.topics.keys().filter(|name| {
            let config = self.configs.get(&format!("topics/{name}"));
            config
                .and_then(|config| config.get("remote.storage.enable"))
                .is_some_and(|on| on.trim().eq_ignore_ascii_case("true"))
        })
    }
}

/// Builds a quota entity from its types and names. A missing name means the default.
pub fn quota_entity(mut parts: Vec<(String, Option<String>)>) -> Decoded<QuotaEntity> {
    parts.sort();
    let entity = |name: &Option<String>| name.clone().map_or(Entity::Default, Entity::Named);
    Ok(match &parts[..] {
        [(kind, user)] if kind == USER => QuotaEntity::User(entity(user)),
        [(kind, client)] if kind == CLIENT_ID => QuotaEntity::Client(entity(client)),
        [(kind, ip)] if kind == IP => QuotaEntity::Ip(entity(ip)),
        [(first, client), (second, user)] if first == CLIENT_ID && second == USER => {
            QuotaEntity::UserClient(entity(user), entity(client))
        }
        _ => return Err(format!("it contains a quota for the unknown entity {parts:?}")),
    })
}

/// An ACL, by the numbers of its type of resource, its type of pattern, its operation and its permission.
pub(crate) fn acl_binding(name: &str, principal: &str, host: &str, codes: [i8; 4]) -> Decoded<AclBinding> {
    let text = |unknown: UnknownCode| unknown.to_string();
    let pattern = ResourcePattern {
        resource_type: ResourceType::from_code(codes[0]).map_err(text)?,
        pattern_type: PatternType::from_code(codes[1]).map_err(text)?,
        name: name.to_owned(),
    };
    let entry = AccessControlEntry {
        principal: principal.parse().map_err(|error| format!("{error}"))?,
        host: host.to_owned(),
        operation: AclOperation::from_code(codes[2]).map_err(text)?,
        permission_type: AclPermissionType::from_code(codes[3]).map_err(text)?,
    };
    Ok(AclBinding { pattern, entry })
}

/// Summarizes the number of entities of each kind.
impl fmt::Display for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_scram = |key: &&String| SCRAM_MECHANISMS.iter().any(|(_, name)| key == name);
        let keys = || {
            self.configs
                .values()
                .flat_map(ConfigMap::keys)
                .filter(|key| *key != security::sasl::DigestSecret::KEY)
        };
        let credentials = keys().filter(is_scram).count();
        write!(
            f,
            "{} with {}, {} or quotas, {}, {}, {}",
            counted(self.topics.len(), "topic"),
            counted(self.topics.values().map(|topic| topic.partitions.len()).sum(), "partition"),
            counted(keys().count() - credentials, "setting"),
            counted(self.acls.len(), "ACL"),
            counted(credentials, "SCRAM credential"),
            counted(self.tokens.len(), "delegation token"),
        )
    }
}
