//! Fetches the source's topic settings, ACLs and quotas.
//!
//! Invariants: anything that the source does not return or that is unsupported here is reported. No topic gets a shorter
//! retention than it had.
use super::resources::ResourceImport;
use crate::error::{ImportError, Result};
use client::Error;
use client::kafka::{BrokerClient, Kafka, Resource, Setting, Source};
use controller::config::{BrokerConfig, ConfigMap, validate_topic_config};
use std::collections::BTreeSet;
use takeover::examples;
use takeover::kafka::{Cluster, quota_entity};

/// These are copied even if they are the source's defaults, which may differ from ours.
const RETENTION_KEYS: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];
/// These refer to the source's brokers, or assume more than one replica.
const OF_REPLICAS: [&str; 3] = [
    "min.insync.replicas",
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

/// Adds the settings, ACLs and quotas to a cluster that already has its topics.
pub(super) async fn fetch(
    kafka: &Kafka,
    broker: &BrokerConfig,
    cluster: &mut Cluster,
    left: &mut Vec<String>,
) -> Result<()> {
    let mut unfit = BTreeSet::new();
    for topic in cluster.topics.keys().cloned().collect::<Vec<_>>() {
        for Setting { key, value, source, .. } in kafka.settings(Resource::Topic(&topic)).await? {
            let Some(value) = value.filter(|_| source != Source::Default || RETENTION_KEYS.contains(&&*key))
            else {
                continue;
            };
            let alone = ConfigMap::from([(key.clone(), value.clone())]);
            if !OF_REPLICAS.contains(&&*key) && validate_topic_config(broker, &alone).is_ok() {
                cluster.set(format!("topics/{topic}"), key, Some(value));
            } else if RETENTION_KEYS.contains(&&*key) {
                return Err(ImportError::from(Error::Settings(format!(
                    "{key}={value} of the topic {topic} is not supported; change it"
                ))));
            } else if (&*key, &*value) != ("min.insync.replicas", "1") {
                unfit.insert(key);
            }
        }
    }
    left.extend(
        (!unfit.is_empty()).then(|| format!("these topic settings: {}", Vec::from_iter(unfit).join(", "))),
    );
    let first = kafka.cluster_with(&[]).await?.brokers.into_iter().next();
    let source = kafka.at(first.ok_or_else(|| Error::Missing("a broker of the source".to_owned()))?.address);
    for (what, requested) in
        [("ACLs", acls(&source, cluster, left).await), ("quotas", quotas(&source, cluster).await)]
    {
        match requested {
            Err(error) if error.is_retriable() => return Err(error.into()),
            Err(error) => left.push(format!("{what}: {error}")),
            Ok(()) => {}
        }
    }
    ResourceImport { kafka, broker, cluster, left }.run().await?;
    let users: BTreeSet<String> = cluster.acls.iter().map(|acl| acl.entry.principal.to_string()).collect();
    left.extend(
        (!users.is_empty()).then(|| {
            format!("passwords, which clients cannot read; set them again for {}", examples(&users))
        }),
    );
    Ok(())
}

/// Copies all ACLs or none, because an omitted one may be a Deny.
async fn acls(
    source: &BrokerClient<'_>,
    cluster: &mut Cluster,
    left: &mut Vec<String>,
) -> std::result::Result<(), Error> {
    let acls = source.acls().await;
    if !acls.as_ref().is_err_and(Error::is_security_disabled) {
        left.push(
            "any topics and groups that the source's authorizer hides from this user; a super user sees all"
                .to_owned(),
        );
        cluster.acls = acls?.into_iter().collect();
    }
    Ok(())
}

async fn quotas(source: &BrokerClient<'_>, cluster: &mut Cluster) -> std::result::Result<(), Error> {
    for (entity, values) in source.quotas().await? {
        let entity = quota_entity(entity.into_iter().collect()).map_err(Error::Settings)?.path();
        for (key, value) in values {
            cluster.set(entity.clone(), key, Some(value.to_string()));
        }
    }
    Ok(())
}
