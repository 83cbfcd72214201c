//! Selects the source's topic settings, ACLs and quotas for the new node.
//!
//! Invariants: anything that the source does not return or that is unsupported here is reported. No topic gets a shorter
//! retention than it had.
//! Tested in `compat/moving/test_import.py` and `compat/moving/test_import_resources.py`.
use super::resources::ResourceImport;
use crate::error::{ImportError, Result};
use client::Error;
use client::kafka::{BrokerClient, Kafka};
use controller::config::{BrokerConfig, ConfigMap, validate_topic_config};
use link::error_code::check;
use link::follower::{ConfigEntry, ConfigOrigin, OF_TOPIC, source_acls, source_configs, source_quotas};
use std::collections::BTreeSet;
use takeover::examples;
use takeover::kafka::Cluster;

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
    cluster.target_replication_factor = usize::try_from(broker.topics.replication_factor).ok();
    let mut unfit = BTreeSet::new();
    let topics: Vec<String> = cluster.topics.keys().cloned().collect();
    let configs = kafka.with_retries(|| topic_configs(kafka, &topics)).await?;
    for (topic, entries) in topics.iter().zip(configs) {
        for ConfigEntry { key, value, origin } in entries {
            let is_copied = origin != ConfigOrigin::Default || RETENTION_KEYS.contains(&&*key);
            let Some(value) = value.filter(|_| is_copied) else { continue };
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

async fn topic_configs(
    kafka: &Kafka,
    topics: &[String],
) -> std::result::Result<Vec<Vec<ConfigEntry>>, Error> {
    let names: Vec<&str> = topics.iter().map(String::as_str).collect();
    let configs = source_configs(kafka, OF_TOPIC, &names).await?.into_iter().zip(names);
    configs
        .map(|(entries, topic)| {
            entries.or_else(|code| check(code, format_args!("topic {topic}")).map(|()| Vec::new()))
        })
        .collect()
}

/// Copies all ACLs or none, because an omitted one may be a Deny.
async fn acls(
    source: &BrokerClient<'_>,
    cluster: &mut Cluster,
    left: &mut Vec<String>,
) -> std::result::Result<(), Error> {
    if let Some(acls) = source_acls(source).await.transpose() {
        left.push(
            "any topics and groups that the source's authorizer hides from this user; a super user sees all"
                .to_owned(),
        );
        cluster.acls = acls?.into_iter().collect();
    }
    Ok(())
}

async fn quotas(source: &BrokerClient<'_>, cluster: &mut Cluster) -> std::result::Result<(), Error> {
    for (entity, values) in source_quotas(source).await? {
        for (key, value) in values {
            cluster.set(entity.path(), key, Some(value.to_string()));
        }
    }
    Ok(())
}
