//! Reads another cluster's settings, ACLs and quotas.
use super::requests::{Connection, Results};
use crate::error_code::check;
use client::Error;
use client::kafka::{BrokerClient, Kafka};
use controller::quotas::QuotaEntity;
use kafka_wire::ErrorCode;
use kafka_wire::messages::describe_configs::{DescribeConfigsResource, DescribeConfigsResourceResult};
use kafka_wire::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use security::authorizer::AclBinding;
use std::collections::{BTreeMap, BTreeSet};
use takeover::kafka::quota_entity;

/// The resource type of topics in DescribeConfigs.
pub const OF_TOPIC: i8 = 2;
/// The most resources in a request. A round of a link normally sends one, so its cost does not grow with the number of topics.
pub(crate) const TOPICS_PER_REQUEST: usize = 200;
/// The name in the temporary ACL that shows whether DENY ACLs apply to the link's principal. That ACL is never copied.
pub(crate) const PROBE_TOPIC: &str = "__zoolog_link_probe";

/// Where the value of a key is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigOrigin {
    /// For the topic, the group or the client metrics subscription itself.
    Override,
    /// In the static or dynamic configuration of brokers.
    Broker,
    /// Nowhere.
    Default,
}

/// A key of a resource's configuration.
#[derive(Clone, Debug)]
pub struct ConfigEntry {
    pub key: String,
    /// `None` if the key has no value or is sensitive.
    pub value: Option<String>,
    pub origin: ConfigOrigin,
}

fn config_entry(entry: &DescribeConfigsResourceResult) -> ConfigEntry {
    // The numbers are those of Kafka's `ConfigSource`.
    let origin = match entry.config_source {
        1 | 7 | 8 => ConfigOrigin::Override,
        2..=4 | 6 => ConfigOrigin::Broker,
        _ => ConfigOrigin::Default,
    };
    ConfigEntry { key: entry.name.to_string(), value: entry.value.as_ref().map(|it| it.to_string()), origin }
}

fn configs_request(resource_type: i8, names: &[&str]) -> DescribeConfigsRequest {
    let mut request = DescribeConfigsRequest::default();
    request.resources.extend(names.iter().map(|name| DescribeConfigsResource {
        resource_type,
        resource_name: (*name).into(),
        configuration_keys: None,
    }));
    request
}

fn configs_in(response: &DescribeConfigsResponse, names: &[&str]) -> Results<Vec<ConfigEntry>> {
    let results = &response.results;
    names
        .iter()
        .map(|name| match results.iter().find(|it| *it.resource_name == **name) {
            None => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
            Some(result) if result.error_code.is_error() => Err(result.error_code),
            Some(result) => Ok(result.configs.iter().map(config_entry).collect()),
        })
        .collect()
}

/// The configuration of resources of one type, in the order of `names`.
pub async fn source_configs(
    source: &Kafka,
    resource_type: i8,
    names: &[&str],
) -> Result<Results<Vec<ConfigEntry>>, Error> {
    let mut configs = Results::new();
    for chunk in names.chunks(TOPICS_PER_REQUEST) {
        let request = configs_request(resource_type, chunk);
        let response = source.call_any(&request).await?;
        configs.extend(configs_in(&response, chunk));
    }
    Ok(configs)
}

impl Connection {
    /// The configuration of topics as this broker has applied it, in the order of `names`.
    pub(crate) async fn topic_configs(&self, names: &[&str]) -> Result<Results<Vec<ConfigEntry>>, Error> {
        let mut configs = Results::new();
        for chunk in names.chunks(TOPICS_PER_REQUEST) {
            let response = self.send(configs_request(OF_TOPIC, chunk)).await?;
            configs.extend(configs_in(&response, chunk));
        }
        Ok(configs)
    }
}

/// A topic's current configuration. It is empty if the topic is tiered.
async fn untiered_config(source: &Kafka, topic: &str) -> Result<Vec<ConfigEntry>, Error> {
    let entries = match source_configs(source, OF_TOPIC, &[topic]).await?.pop() {
        Some(Err(code)) => return check(code, format_args!("topic {topic}")).map(|()| Vec::new()),
        found => found.and_then(Result::ok).unwrap_or_default(),
    };
    Ok(if value_of(&entries, "remote.storage.enable") == Some("true") { Vec::new() } else { entries })
}

fn value_of<'a>(entries: &'a [ConfigEntry], key: &str) -> Option<&'a str> {
    entries.iter().find(|it| it.key == key).and_then(|it| it.value.as_deref())
}

/// A topic's current compaction settings at the source.
#[derive(Clone, Copy, Debug)]
pub struct CompactionSettings {
    /// Whether `cleanup.policy` includes `compact`. If it does not, the topic can still have been compacted earlier.
    pub is_enabled: bool,
    /// `delete.retention.ms`, or 0 if the source does not return it.
    pub tombstone_retention_ms: i64,
}

/// `None` if the topic is tiered, because its gaps are then lost objects.
pub async fn compaction_settings(source: &Kafka, topic: &str) -> Result<Option<CompactionSettings>, Error> {
    let entries = untiered_config(source, topic).await?;
    let retention_ms = value_of(&entries, "delete.retention.ms").and_then(|it| it.parse().ok());
    Ok(value_of(&entries, "cleanup.policy").map(|policy| CompactionSettings {
        is_enabled: policy.contains("compact"),
        tombstone_retention_ms: retention_ms.unwrap_or(0),
    }))
}

/// Whether an empty fetch below the high watermark shows a compaction gap. In a tiered topic, it does not.
pub(super) async fn may_have_gaps(source: &Kafka, topic: &str, was_compacted: bool) -> Result<bool, Error> {
    let entries = untiered_config(source, topic).await?;
    Ok(value_of(&entries, "cleanup.policy").is_some_and(|it| was_compacted || it.contains("compact")))
}

/// All ACLs; `None` if the source has no authorizer.
pub async fn source_acls(broker: &BrokerClient<'_>) -> Result<Option<BTreeSet<AclBinding>>, Error> {
    match broker.acls().await {
        Err(error) if error.is_security_disabled() => Ok(None),
        listed => Ok(Some(listed?.into_iter().filter(|acl| acl.pattern.name != PROBE_TOPIC).collect())),
    }
}

/// The values of all client quotas.
pub async fn source_quotas(
    broker: &BrokerClient<'_>,
) -> Result<BTreeMap<QuotaEntity, BTreeMap<String, f64>>, Error> {
    let mut quotas = BTreeMap::new();
    for (entity, values) in broker.quotas().await? {
        quotas.insert(quota_entity(entity.into_iter().collect()).map_err(Error::Settings)?, values);
    }
    Ok(quotas)
}
