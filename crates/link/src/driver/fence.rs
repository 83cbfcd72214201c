//! Keeps the source from accepting the writes of other clients. Kafka has no read-only mode, so this uses ACLs or a topic setting.
//!
//! Invariants: a change completes only when every broker of the source shows it. Removing a fence leaves the entries that the source
//! had before it, and restores the limits that this cluster had copied.
//! Tested in `compat/links/test_transitions.py` and `compat/links/test_rights.py`.
use super::cut::POLL_INTERVAL;
use super::{DriverError, Result, SOURCE_TIMEOUT};
use crate::LinkContext;
use crate::check::any_broker;
use crate::sync::fence_record::{self, deny};
use crate::sync::translation::{SIZE_KEY, SourceConfig};
use crate::sync::{PROBE_TOPIC, acl_name, readable_configs};
use client::Error;
use client::kafka::{Broker, Kafka, check};
use controller::link::{LinkView, SourceFence};
use controller::view::is_internal_topic;
use kafka_wire::ErrorCode;
use kafka_wire::messages::describe_configs::DescribeConfigsResource;
use kafka_wire::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use kafka_wire::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use security::authorizer::{AclBinding, AclOperation, ResourceType};
use std::collections::{BTreeMap, BTreeSet};

/// The resource type of topics in the config APIs.
const TOPIC: i8 = 2;

/// The best fence that the source allows and that does not block the write-back.
pub(super) async fn choose(source: &Kafka, writes_back: bool) -> Result<Option<SourceFence>> {
    Ok(match probe(source).await? == Probe::SuperUser {
        true => Some(SourceFence::Acls),
        false => (!writes_back).then_some(SourceFence::MessageSize),
    })
}

/// What a temporary DENY ACL shows about the link's principal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Probe {
    SuperUser,
    /// The source has denied a request, so the principal is no super user.
    Denied,
    /// The source has no authorizer, or has failed.
    Unknown,
}

pub(super) async fn probe(source: &Kafka) -> Result<Probe> {
    let probe = [deny(ResourceType::Topic, PROBE_TOPIC, AclOperation::All)];
    match set_acls(source, &probe, true).await {
        Err(DriverError::Source(error)) if error.is_cluster_authorization_error() => {
            return Ok(Probe::Denied);
        }
        Err(DriverError::Source(error)) if !error.is_retriable() => return Ok(Probe::Unknown),
        outcome => outcome?,
    }
    let described = source.cluster_with(&[PROBE_TOPIC]).await;
    set_acls(source, &probe, false).await?;
    Ok(match described {
        Err(error) if error.is_missing() => Probe::SuperUser,
        Err(Error::Kafka { code: ErrorCode::TOPIC_AUTHORIZATION_FAILED, .. }) => Probe::Denied,
        _ => Probe::Unknown,
    })
}

/// Adds or removes the fence that the record names.
pub(super) async fn set(
    context: &LinkContext,
    source: &Kafka,
    link: &LinkView,
    is_fenced: bool,
) -> Result<()> {
    let outcome = match link.fence {
        None => Ok(()),
        Some(SourceFence::Acls) => fence_with_acls(context, source, link, is_fenced).await,
        Some(SourceFence::MessageSize) => fence_with_size_limits(context, source, link, is_fenced).await,
    };
    let action = if is_fenced {
        "fence the source (--no-fence skips this)"
    } else {
        "remove the fence from the source"
    };
    Ok(outcome.map_err(|error| format!("cannot {action}: {error}"))?)
}

async fn fence_with_acls(
    context: &LinkContext,
    source: &Kafka,
    link: &LinkView,
    is_fenced: bool,
) -> Result<()> {
    let list = || async { source.at(any_broker(source).await?.address).acls().await };
    let listed = BTreeSet::from_iter(source.with_retries(list).await?);
    let acls = if is_fenced {
        let acls = fence_record::fence_acls(link);
        fence_record::add(context, link, Vec::from_iter(acls.difference(&listed).map(acl_name))).await?;
        acls
    } else {
        fence_record::added_acls(context, link, &listed).await?
    };
    set_acls(source, &Vec::from_iter(acls), is_fenced).await
}

async fn fence_with_size_limits(
    context: &LinkContext,
    source: &Kafka,
    link: &LinkView,
    is_fenced: bool,
) -> Result<()> {
    let mut topics: Vec<&str> =
        link.topics.keys().map(|it| &**it).filter(|it| !is_internal_topic(it)).collect();
    if is_fenced {
        let configs = source.with_retries(|| readable_configs(source, &topics)).await?;
        let is_zero = |config: &SourceConfig| config.value(SIZE_KEY).is_some_and(|it| it == "0");
        let open = topics.iter().zip(&configs).filter(|(_, config)| !config.as_ref().is_some_and(is_zero));
        topics = open.map(|(name, _)| *name).collect();
        fence_record::add(context, link, Vec::from_iter(topics.iter().map(ToString::to_string))).await?;
    } else if let Some(added) = fence_record::read(context, link).await? {
        topics.retain(|name| added.contains(*name));
    }
    let view = context.controller.view();
    let copied = |name| view.topic(name)?.overrides.get(SIZE_KEY).map(String::as_str);
    let limits =
        topics.into_iter().map(|name| (name, if is_fenced { Some("0") } else { copied(name) })).collect();
    set_size_limits(source, limits, is_fenced).await
}

async fn set_acls(source: &Kafka, acls: &[AclBinding], are_wanted: bool) -> Result<()> {
    if acls.is_empty() {
        return Ok(());
    }
    let change = || async {
        let broker = source.at(any_broker(source).await?.address);
        if are_wanted { broker.create_acls(acls).await } else { broker.delete_acls(acls).await.map(drop) }
    };
    source.with_retries(change).await?;
    until_all_brokers(source, |broker| async move {
        let shown = source.at(broker.address).acls().await?;
        Ok(acls.iter().all(|acl| shown.binary_search(acl).is_ok() == are_wanted))
    })
    .await
}

async fn set_size_limits(
    source: &Kafka,
    limits: BTreeMap<&str, Option<&str>>,
    is_fenced: bool,
) -> Result<()> {
    let (mut change, mut query) =
        (IncrementalAlterConfigsRequest::default(), DescribeConfigsRequest::default());
    for (&name, limit) in &limits {
        let config = AlterableConfig {
            name: SIZE_KEY.into(),
            config_operation: i8::from(limit.is_none()),
            value: limit.map(Into::into),
        };
        change.resources.push(AlterConfigsResource {
            resource_type: TOPIC,
            resource_name: name.into(),
            configs: vec![config],
        });
        query.resources.push(DescribeConfigsResource {
            resource_type: TOPIC,
            resource_name: name.into(),
            configuration_keys: Some(vec![SIZE_KEY.into()]),
        });
    }
    for result in source.with_retries(|| source.call_any(&change)).await?.responses {
        // A topic that cannot be changed has no fence to remove. The query below verifies that.
        if is_fenced {
            check(result.error_code, result.error_message.as_ref(), &result.resource_name)?;
        }
    }
    let (query, limits) = (&query, &limits);
    until_all_brokers(source, |broker| async move {
        Ok(source.call(&broker.address, query).await?.results.iter().all(|result| {
            let is_zero =
                result.configs.iter().any(|it| it.name == SIZE_KEY && it.value.as_deref() == Some("0"));
            result.error_code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                || is_zero == (limits.get(&*result.resource_name) == Some(&Some("0")))
        }))
    })
    .await
}

/// Waits until every broker of the source shows a change.
pub(super) async fn until_all_brokers<F: Future<Output = Result<bool, Error>>>(
    source: &Kafka,
    shows: impl Fn(Broker) -> F,
) -> Result<()> {
    let waiting = source.with_retries(|| async {
        for broker in source.cluster_with(&[]).await?.brokers {
            while !shows(broker.clone()).await? {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    });
    Ok(tokio::time::timeout(SOURCE_TIMEOUT, waiting)
        .await
        .map_err(|_| "not all brokers have applied the change")??)
}
