//! Applies KRaft's records to a cluster, in the order of the log.
//!
//! Invariants: an unknown type or version is an error, unless the type concerns the running brokers, which nodes register again.
//! The records of a metadata transaction are applied atomically.
//! Tested in `crates/takeover/src/kafka/tests.rs`.
use super::*;
use crate::kafka::cluster::{Cluster, Partition, SCRAM_MECHANISMS, Topic, acl_binding, quota_entity};
use crate::kafka::fields::{Decoded, Reader};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use controller::layout::{DEFAULT_ENTITY, group_entity, sanitized};
use controller::quotas::QuotaEntity;
use controller::tokens::DelegationToken;
use log::id::format_id;
use security::Principal;
use security::authorizer::AclBinding;
use security::quota::Entity;
use std::collections::BTreeMap;
use uuid::Uuid;

/// The leader in a change that leaves it as it is.
const SAME_LEADER: i32 = -2;
/// The states in which a cluster is on its way from ZooKeeper to KRaft.
const MIGRATING: [i8; 2] = [1, 2];

/// The replicas that may lead a partition although they have left its ISR (KIP-966).
#[derive(Default)]
struct Eligible {
    now: Vec<i32>,
    last_known: Vec<i32>,
}

/// A cluster while records are applied.
#[derive(Default)]
pub(in crate::kafka) struct Replay {
    cluster: Cluster,
    names: BTreeMap<Uuid, String>,
    eligible: BTreeMap<Uuid, BTreeMap<i32, Eligible>>,
    acls: BTreeMap<Uuid, AclBinding>,
    /// The records of a transaction that has not ended yet.
    held: Option<Vec<Vec<u8>>>,
    pub(in crate::kafka) is_migrating: bool,
}

impl Replay {
    /// Applies the value of a record.
    pub(in crate::kafka) fn apply(&mut self, value: &[u8]) -> Decoded<()> {
        let mut fields = Reader(value);
        let (frame, kind, version) = (fields.varint()?, fields.varint()?, fields.varint()?);
        if frame != 1 {
            return Err(format!("its frame version {frame} predates Kafka 3.0"));
        }
        match (kind, &mut self.held) {
            (BEGIN, held) => *held = Some(Vec::new()),
            (ABORT, held) => *held = None,
            (END, held) => held.take().unwrap_or_default().iter().try_for_each(|value| self.apply(value))?,
            (_, Some(held)) => held.push(value.to_vec()),
            (_, None) => self.change(kind, version, &mut fields)?,
        }
        Ok(())
    }

    /// Returns the cluster. After a clean shutdown the ISR is empty and its last members are in the ELR; here they are put back
    /// into the ISR.
    pub(in crate::kafka) fn finish(mut self) -> Cluster {
        for topic in self.cluster.topics.values_mut() {
            let mut eligible = topic.id.and_then(|id| self.eligible.remove(&id)).unwrap_or_default();
            for (index, partition) in
                topic.partitions.iter_mut().filter(|(_, partition)| partition.isr.is_empty())
            {
                let Eligible { now, last_known } = eligible.remove(index).unwrap_or_default();
                partition.isr = if now.is_empty() { last_known } else { now };
            }
        }
        Cluster { acls: self.acls.into_values().collect(), ..self.cluster }
    }

    fn change(&mut self, kind: usize, version: usize, fields: &mut Reader<'_>) -> Decoded<()> {
        match (kind, version) {
            (REGISTER_BROKER | UNREGISTER_BROKER | FENCE_BROKER | UNFENCE_BROKER | BROKER_CHANGE, _) => {}
            (REGISTER_CONTROLLER | NO_OP | FEATURE_LEVEL, _) => {}
            (TOPIC, 0) => {
                let (name, id) = (fields.text()?, fields.id()?);
                self.names.insert(id, name.clone());
                self.cluster.topics.insert(name, Topic { id: Some(id), partitions: BTreeMap::new() });
            }
            (REMOVE_TOPIC, 0) => {
                let id = fields.id()?;
                let name = self.names.remove(&id).ok_or_else(|| no_topic(id))?;
                self.eligible.remove(&id);
                self.cluster.topics.remove(&name);
                self.cluster.configs.remove(&format!("topics/{name}"));
            }
            (PARTITION, 0..=2) => self.partition(version, fields)?,
            (PARTITION_CHANGE, 0..=2) => self.partition_change(fields)?,
            (CLEAR_ELR, 0) => match self.cluster.topics.get(&fields.text()?) {
                Some(topic) => self.eligible.retain(|id, _| Some(*id) != topic.id),
                None => self.eligible.clear(),
            },
            (CONFIG, 0) => self.config(fields)?,
            (SCRAM | REMOVE_SCRAM, 0) => self.scram(kind == SCRAM, fields)?,
            (QUOTA, 0) => self.quota(fields)?,
            (ACL, 0) => drop(self.acls.insert(fields.id()?, acl(fields)?)),
            (REMOVE_ACL, 0) => drop(self.acls.remove(&fields.id()?)),
            (TOKEN, 0) => {
                let token = token(fields)?;
                self.cluster.tokens.insert(token.id.clone(), token);
            }
            (REMOVE_TOKEN, 0) => drop(self.cluster.tokens.remove(&fields.text()?)),
            (PRODUCER_IDS, 0) => {
                let (_broker, _epoch, next) = (fields.int()?, fields.long()?, fields.long()?);
                self.cluster.next_producer_id = self.cluster.next_producer_id.max(next);
            }
            (MIGRATION_STATE, 0) => self.is_migrating = MIGRATING.contains(&fields.byte()?),
            _ => return Err(format!("it has type {kind} in version {version}, which is not supported")),
        }
        Ok(())
    }

    fn topic(&mut self, id: Uuid) -> Decoded<&mut Topic> {
        self.names.get(&id).and_then(|name| self.cluster.topics.get_mut(name)).ok_or_else(|| no_topic(id))
    }

    fn partition(&mut self, version: usize, fields: &mut Reader<'_>) -> Decoded<()> {
        let (index, id) = (fields.int()?, fields.id()?);
        let mut partition = Partition {
            replicas: fields.list(Reader::int)?,
            isr: fields.list(Reader::int)?,
            removing: fields.list(Reader::int)?,
            adding: fields.list(Reader::int)?,
            leader: fields.int()?,
            leader_epoch: fields.int()?,
            partition_epoch: fields.int()?,
            recovery: 0,
        };
        if version >= 1 {
            // The replicas' directories, which each node discovers itself.
            fields.list(Reader::id)?;
        }
        let mut eligible = Eligible::default();
        for (tag, mut field) in fields.tagged()? {
            match tag {
                0 => partition.recovery = field.byte()?,
                1 => eligible.now = field.list(Reader::int)?,
                2 => eligible.last_known = field.list(Reader::int)?,
                _ => {}
            }
        }
        self.topic(id)?.partitions.insert(index, partition);
        self.eligible.entry(id).or_default().insert(index, eligible);
        Ok(())
    }

    fn partition_change(&mut self, fields: &mut Reader<'_>) -> Decoded<()> {
        let (index, id) = (fields.int()?, fields.id()?);
        let topic = self.names.get(&id).and_then(|name| self.cluster.topics.get_mut(name));
        let partition = topic.and_then(|topic| topic.partitions.get_mut(&index));
        let partition = partition.ok_or_else(|| {
            format!("it changes partition {index} of {}, which does not exist", format_id(id))
        })?;
        let eligible = self.eligible.entry(id).or_default().entry(index).or_default();
        partition.partition_epoch = partition.partition_epoch.saturating_add(1);
        for (tag, mut field) in fields.tagged()? {
            let list = match tag {
                0 => &mut partition.isr,
                2 => &mut partition.replicas,
                3 => &mut partition.removing,
                4 => &mut partition.adding,
                6 => &mut eligible.now,
                7 => &mut eligible.last_known,
                1 => {
                    if let Some(leader) = Some(field.int()?).filter(|leader| *leader != SAME_LEADER) {
                        (partition.leader, partition.leader_epoch) =
                            (leader, partition.leader_epoch.saturating_add(1));
                    }
                    continue;
                }
                5 => {
                    partition.recovery =
                        Some(field.byte()?).filter(|state| *state >= 0).unwrap_or(partition.recovery);
                    continue;
                }
                _ => continue,
            };
            if let Some(changed) = field.list_or_null(Reader::int)? {
                *list = changed;
            }
        }
        Ok(())
    }

    fn config(&mut self, fields: &mut Reader<'_>) -> Decoded<()> {
        let (kind, name, key, value) =
            (fields.byte()?, fields.text()?, fields.text()?, fields.text_or_null()?);
        let entity = match kind {
            OF_TOPIC => format!("topics/{name}"),
            OF_BROKER if name.is_empty() => format!("brokers/{DEFAULT_ENTITY}"),
            OF_BROKER => format!("brokers/{name}"),
            OF_GROUP => format!("groups/{}", group_entity(&name)),
            OF_CLIENT_METRICS => format!("client-metrics/{}", sanitized(&name)),
            _ => {
                return Err(format!("it contains a setting for the unknown resource type {kind}"));
            }
        };
        self.cluster.set(entity, key, value);
        Ok(())
    }

    fn scram(&mut self, is_set: bool, fields: &mut Reader<'_>) -> Decoded<()> {
        let (user, number) = (fields.text()?, fields.byte()?);
        let mechanism = SCRAM_MECHANISMS.iter().find(|(known, _)| *known == number);
        let (_, mechanism) =
            mechanism.ok_or_else(|| format!("it uses the unknown SCRAM mechanism {number}"))?;
        let mut credential = None;
        if is_set {
            let mut key = || fields.bytes().map(|bytes| STANDARD.encode(bytes.unwrap_or_default()));
            let (salt, stored, server, iterations) = (key()?, key()?, key()?, fields.int()?);
            credential =
                Some(format!("salt={salt},stored_key={stored},server_key={server},iterations={iterations}"));
        }
        self.cluster.set(QuotaEntity::User(Entity::Named(user)).path(), (*mechanism).to_owned(), credential);
        Ok(())
    }

    fn quota(&mut self, fields: &mut Reader<'_>) -> Decoded<()> {
        let entity = quota_entity(fields.list(|part| {
            let (kind, name) = (part.text()?, part.text_or_null()?);
            part.tagged().map(|_| (kind, name))
        })?)?;
        let (key, value, is_removed) =
            (fields.text()?, f64::from_be_bytes(fields.array()?), fields.byte()? != 0);
        self.cluster.set(entity.path(), key, (!is_removed).then(|| value.to_string()));
        Ok(())
    }
}

fn no_topic(id: Uuid) -> String {
    format!("it refers to the topic {}, which does not exist", format_id(id))
}

fn principal(fields: &mut Reader<'_>) -> Decoded<Principal> {
    fields.text()?.parse().map_err(|error| format!("{error}"))
}

fn acl(fields: &mut Reader<'_>) -> Decoded<AclBinding> {
    let (resource_type, name, pattern_type) = (fields.byte()?, fields.text()?, fields.byte()?);
    acl_binding(
        &name,
        &fields.text()?,
        &fields.text()?,
        [resource_type, pattern_type, fields.byte()?, fields.byte()?],
    )
}

fn token(fields: &mut Reader<'_>) -> Decoded<DelegationToken> {
    let (principals, renewers) = ([principal(fields)?, principal(fields)?], fields.list(principal)?);
    let (issued_ms, max_ms, expires_ms) = (fields.long()?, fields.long()?, fields.long()?);
    Ok(DelegationToken::new(fields.text()?, principals, renewers, [issued_ms, expires_ms, max_ms]))
}
