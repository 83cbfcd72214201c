//! Encodes a cluster as the bootstrap records of a new KRaft quorum.
//!
//! Invariants: no partition has a leader, and each has a leader epoch that no client has seen. Every record is of version 0, which each Kafka reads.
//! Tested in `crates/takeover/src/kafka/tests.rs`.
use super::*;
use crate::kafka::cluster::{CLIENT_ID, Cluster, IP, Partition, SCRAM_MECHANISMS, USER};
use crate::kafka::fields::{Decoded, Writer};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use controller::layout::{DEFAULT_ENTITY, desanitized, group_of_entity};
use controller::quotas::QuotaEntity;
use controller::tokens::DelegationToken;
use security::authorizer::AclBinding;
use security::quota::Entity;
use uuid::Uuid;

/// The level of `metadata.version` that is written: the latest that Kafka 3.9 supports. No other feature is enabled, because ELR
/// would empty the ISRs at the first start.
const METADATA_VERSION: i16 = 21;
/// Its name.
pub(in crate::kafka) const METADATA_VERSION_NAME: &str = "3.9-IV0";

/// The values of the records.
pub(in crate::kafka) fn encode(cluster: &Cluster) -> Decoded<Vec<Vec<u8>>> {
    let mut all =
        vec![Writer::new(FEATURE_LEVEL).bytes("metadata.version").fixed(METADATA_VERSION.to_be_bytes())];
    for (name, topic) in &cluster.topics {
        let id = topic.id.ok_or_else(|| format!("the topic {name} has no id yet"))?;
        all.push(Writer::new(TOPIC).bytes(name).fixed(id));
        all.extend(topic.partitions.iter().map(|(index, state)| partition(*index, id, state)));
    }
    for (entity, config) in &cluster.configs {
        // Kafka has no use for the secret of ZooKeeper's DIGEST-MD5.
        for (key, value) in config.iter().filter(|(key, _)| *key != security::sasl::DigestSecret::KEY) {
            all.push(
                setting(entity, key, value).ok_or_else(|| format!("invalid {key} in /config/{entity}"))?,
            );
        }
    }
    // Any ids do, as long as they differ, and aren't among the few that Kafka reserves.
    all.extend(
        (1..).zip(&cluster.acls).map(|(number, binding)| acl(Uuid::from_u64_pair(1, number), binding)),
    );
    all.extend(cluster.tokens.values().map(token));
    if cluster.next_producer_id > 0 {
        all.push(Writer::new(PRODUCER_IDS).int(0).long(-1).long(cluster.next_producer_id));
    }
    Ok(all.into_iter().map(Writer::finish).collect())
}

fn partition(index: i32, topic: Uuid, partition: &Partition) -> Writer {
    let Partition { replicas, adding, removing, isr, leader_epoch, partition_epoch, .. } = partition;
    let isr = if isr.is_empty() { replicas } else { isr };
    let lists =
        Writer::new(PARTITION).int(index).fixed(topic).ints(replicas).ints(isr).ints(removing).ints(adding);
    lists.int(-1).int(leader_epoch.saturating_add(1)).int(partition_epoch.saturating_add(1))
}

fn setting(entity: &str, key: &str, value: &str) -> Option<Writer> {
    let config = |kind, name: &str| Some(Writer::new(CONFIG).byte(kind).bytes(name).bytes(key).bytes(value));
    match entity.split_once('/')? {
        ("topics", name) => config(OF_TOPIC, name),
        ("brokers", DEFAULT_ENTITY) => config(OF_BROKER, ""),
        ("brokers", name) => config(OF_BROKER, name),
        ("groups", name) => config(OF_GROUP, &group_of_entity(name)),
        ("client-metrics", name) => config(OF_CLIENT_METRICS, &desanitized(name)?),
        _ => match (QuotaEntity::at(entity)?, SCRAM_MECHANISMS.iter().find(|(_, name)| *name == key)) {
            (QuotaEntity::User(Entity::Named(user)), Some((mechanism, _))) => scram(&user, *mechanism, value),
            (entity, _) => Some(quota(entity, key, value.trim().parse().ok()?)),
        },
    }
}

fn scram(user: &str, mechanism: i8, credential: &str) -> Option<Writer> {
    let part = |name: &str| credential.split(',').find_map(|part| part.strip_prefix(name)?.strip_prefix('='));
    let key = |name: &str| STANDARD.decode(part(name)?).ok();
    let named = Writer::new(SCRAM).bytes(user).byte(mechanism);
    Some(
        named
            .bytes(key("salt")?)
            .bytes(key("stored_key")?)
            .bytes(key("server_key")?)
            .int(part("iterations")?.parse().ok()?),
    )
}

fn quota(entity: QuotaEntity, key: &str, value: f64) -> Writer {
    let parts = match entity {
        QuotaEntity::User(user) => vec![(USER, user)],
        QuotaEntity::UserClient(user, client) => vec![(USER, user), (CLIENT_ID, client)],
        QuotaEntity::Client(client) => vec![(CLIENT_ID, client)],
        QuotaEntity::Ip(ip) => vec![(IP, ip)],
    };
    let named = Writer::new(QUOTA).list(&parts, |out, (kind, entity)| match entity {
        Entity::Named(name) => out.bytes(kind).bytes(name).end(),
        Entity::Default => out.bytes(kind).null().end(),
    });
    named.bytes(key).fixed(value.to_be_bytes()).byte(0)
}

fn acl(id: Uuid, AclBinding { pattern, entry }: &AclBinding) -> Writer {
    let what = Writer::new(ACL)
        .fixed(id)
        .byte(pattern.resource_type.code())
        .bytes(&pattern.name)
        .byte(pattern.pattern_type.code());
    what.bytes(entry.principal.to_string())
        .bytes(&entry.host)
        .byte(entry.operation.code())
        .byte(entry.permission_type.code())
}

fn token(token: &DelegationToken) -> Writer {
    let principals = Writer::new(TOKEN).bytes(token.owner.to_string()).bytes(token.requester.to_string());
    let principals = principals.list(&token.renewers, |out, renewer| out.bytes(renewer.to_string()));
    principals.long(token.issued_ms).long(token.max_ms).long(token.expires_ms).bytes(&token.id)
}
