//! Fetches the source's topic settings, ACLs and quotas.
//!
//! Invariants: anything that the source does not return or that is unsupported here is reported. No topic gets a shorter
//! retention than it had.
use super::resources::ResourceImport;
use crate::error::{ImportError, Result};
use base::CollectBTree as _;
use client::Error;
use client::kafka::{Kafka, Resource, Setting, Source};
use controller::config::{BrokerConfig, ConfigMap, validate_topic_config};
use kafka_wire::ErrorCode;
use kafka_wire::messages::{DescribeAclsRequest, DescribeClientQuotasRequest};
use link::error_code::check;
use std::collections::BTreeSet;
use takeover::examples;
use takeover::kafka::{Cluster, acl_binding, quota_entity};

/// These are copied even if they are the source's defaults, which may differ from ours.
const RETENTION_KEYS: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];
/// These refer to the source's brokers, or assume more than one replica.
const OF_REPLICAS: [&str; 3] = [
    "min.insync.replicas",
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];
/// What matches everything in a filter of ACLs.
const ANY: i8 = 1;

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
    for (what, requested) in
        [("ACLs", acls(kafka, cluster, left).await), ("quotas", quotas(kafka, cluster).await)]
    {
        match requested {
            Err(error) if error.is_retriable() => return Err(error.into()),
            Err(error) => left.push(format!("{what}: {error}")),
            Ok(()) => {}
        }
    }
    ResourceImport { kafka, broker, cluster, left }.run().await?;
    let users: BTreeSet<String> =
        cluster.acls.iter().map(|acl| acl.entry.principal.to_string()).collect_btree();
    left.extend(
        (!users.is_empty()).then(|| {
            format!("passwords, which clients cannot read; set them again for {}", examples(&users))
        }),
    );
    Ok(())
}

/// Copies all ACLs or none, because an omitted one may be a Deny.
async fn acls(
    kafka: &Kafka,
    cluster: &mut Cluster,
    left: &mut Vec<String>,
) -> std::result::Result<(), Error> {
    let request = DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    let response = kafka.call_any(&request).await?;
    if response.error_code != ErrorCode::SECURITY_DISABLED {
        left.push(
            "any topics and groups that the source's authorizer hides from this user; a super user sees all"
                .to_owned(),
        );
        check(response.error_code, "the source")?;
    }
    let bindings = response.resources.iter().flat_map(|of| {
        of.acls.iter().map(move |acl| {
            let codes = [of.resource_type, of.pattern_type, acl.operation, acl.permission_type];
            acl_binding(&of.resource_name, &acl.principal, &acl.host, codes).map_err(Error::Settings)
        })
    });
    cluster.acls = bindings.collect::<std::result::Result<_, _>>()?;
    Ok(())
}

async fn quotas(kafka: &Kafka, cluster: &mut Cluster) -> std::result::Result<(), Error> {
    let response = kafka.call_any(&DescribeClientQuotasRequest::default()).await?;
    check(response.error_code, "the source")?;
    for entry in response.entries.unwrap_or_default() {
        let parts = entry
            .entity
            .into_iter()
            .map(|part| (part.entity_type.into(), part.entity_name.map(String::from)));
        let entity = quota_entity(parts.collect()).map_err(Error::Settings)?.path();
        for quota in entry.values {
            cluster.set(entity.clone(), quota.key.into(), Some(quota.value.to_string()));
        }
    }
    Ok(())
}
