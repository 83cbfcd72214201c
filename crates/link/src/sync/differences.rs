//! Compares the topic configuration, replication factors, ACLs, quotas and group configuration of the two clusters.
//!
//! Invariants: nothing is changed. The fence is no difference, and neither is an override that equals the other cluster's default.
use super::configs::{self, OF_TOPIC, TOPICS_PER_REQUEST, replication_factor};
use super::resources::{acl_name, local_acls, local_groups, source_acls, source_groups, source_quotas};
use super::reverse::their_replication_factor;
use super::translation::{MIN_ISR_KEY, SourceConfig, effective, needs_override, translate};
use super::{Result, fence_record};
use crate::LinkContext;
use client::kafka::{BrokerClient, Cluster, Kafka};
use controller::ClusterView;
use controller::config::{BrokerConfig, ConfigMap};
use controller::link::LinkView;
use controller::view::is_coordinator_topic;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use takeover::kafka::OF_GROUP;

/// What differs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetadataKind {
    /// The effective value of a topic's key.
    TopicConfig,
    /// The cluster that receives the records has fewer replicas.
    ReplicationFactor,
    /// An ACL that only one cluster has.
    Acl,
    /// A client quota.
    Quota,
    /// A group's override.
    GroupConfig,
}

/// One difference between the clusters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetadataDifference {
    /// What differs.
    pub kind: MetadataKind,
    /// The topic, ACL, quota entity or group.
    pub resource: String,
    /// A sentence with the resource and both values.
    pub message: String,
}

/// The result of [`compare_metadata`].
#[derive(Clone, Debug, Default)]
pub struct MetadataComparison {
    pub differences: Vec<MetadataDifference>,
    /// What was not compared, because the source does not permit or support the request.
    pub unreadable: Vec<String>,
}

/// Compares the metadata of the two clusters, on any node and in any state of the link.
pub async fn compare_metadata(
    context: &LinkContext,
    source: &Kafka,
    link: &LinkView,
) -> Result<MetadataComparison, String> {
    let cluster = source.cluster().await.map_err(|error| error.to_string())?;
    let broker =
        source.at(cluster.brokers.first().ok_or("the source has no running broker")?.address.clone());
    let (view, mut found) = (context.controller.view(), MetadataComparison::default());
    for (what, outcome) in [
        ("topic configuration", found.topics(&view, source, link, &cluster).await),
        ("ACLs", found.acls(context, &broker, link).await),
        ("quotas", found.quotas(&view, &broker).await),
        ("group configuration", found.groups(&view, source).await),
    ] {
        match outcome {
            Ok(()) => {}
            Err(error) if error.is_limitation() => {
                found.unreadable.push(format!("the source's {what}: {error}"))
            }
            Err(error) => return Err(format!("cannot compare the {what}: {error}")),
        }
    }
    Ok(found)
}

impl MetadataComparison {
    fn add(&mut self, kind: MetadataKind, resource: &str, message: String) {
        self.differences.push(MetadataDifference { kind, resource: resource.to_owned(), message });
    }

    fn add_values<T: Display + PartialEq>(
        &mut self,
        (kind, label): (MetadataKind, &str),
        resource: &str,
        ours: &BTreeMap<String, T>,
        theirs: &BTreeMap<String, T>,
    ) {
        let text = |value: Option<&T>| value.map_or("not set".to_owned(), T::to_string);
        for key in BTreeSet::from_iter(ours.keys().chain(theirs.keys())) {
            if ours.get(key) != theirs.get(key) {
                let (ours, theirs) = (text(ours.get(key)), text(theirs.get(key)));
                self.add(
                    kind,
                    resource,
                    format!("{key} of {label} {resource} is {ours} here and {theirs} at the source"),
                );
            }
        }
    }

    async fn topics(
        &mut self,
        view: &ClusterView,
        source: &Kafka,
        link: &LinkView,
        cluster: &Cluster,
    ) -> Result<()> {
        let linked = link.topics.iter().filter(|(_, entry)| entry.hold.is_none());
        // The coordinators' topics are not written back.
        let linked = linked.filter(|(name, _)| link.state.is_mirror() || !is_coordinator_topic(name));
        let topics: Vec<_> =
            linked.filter_map(|(name, _)| view.topic(name).zip(cluster.topic(name).ok())).collect();
        for chunk in topics.chunks(TOPICS_PER_REQUEST) {
            let names: Vec<&str> = chunk.iter().map(|(ours, _)| &*ours.name).collect();
            for ((ours, theirs), config) in
                chunk.iter().zip(configs::describe(source, OF_TOPIC, &names).await?)
            {
                let (name, here, there) =
                    (&*ours.name, replication_factor(ours), their_replication_factor(theirs));
                if here != there && (here < there) == link.state.is_mirror() {
                    let message = format!(
                        "the replication factor of topic {name} is {here} here and {there} at the source"
                    );
                    self.add(MetadataKind::ReplicationFactor, name, message);
                }
                match config {
                    Ok(config) => {
                        let (mut ours, mut theirs) =
                            comparable(&view.broker_config, &ours.overrides, &config, here);
                        // Values that require all of the source's replicas give the same guarantee.
                        let requires_all = |it: &ConfigMap| {
                            it.get(MIN_ISR_KEY)
                                .is_some_and(|it| it.parse().is_ok_and(|it: usize| it >= there))
                        };
                        if requires_all(&ours) && requires_all(&theirs) {
                            ours.remove(MIN_ISR_KEY);
                            theirs.remove(MIN_ISR_KEY);
                        }
                        self.add_values((MetadataKind::TopicConfig, "topic"), name, &ours, &theirs);
                    }
                    Err(error) if error.is_limitation() => {
                        self.unreadable.push(format!("the configuration of topic {name}: {error}"))
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    async fn acls(
        &mut self,
        context: &LinkContext,
        broker: &BrokerClient<'_>,
        link: &LinkView,
    ) -> Result<()> {
        let Some(listed) = source_acls(broker).await? else { return Ok(()) };
        let theirs = &listed - &fence_record::added_acls(context, link, &listed).await?;
        let ours = local_acls(&context.controller.view());
        for acl in ours.symmetric_difference(&theirs) {
            let (name, side) =
                (acl_name(acl), if ours.contains(acl) { "this cluster" } else { "the source" });
            self.add(MetadataKind::Acl, &name, format!("only {side} has the ACL {name}"));
        }
        Ok(())
    }

    async fn quotas(&mut self, view: &ClusterView, broker: &BrokerClient<'_>) -> Result<()> {
        let mut theirs = source_quotas(broker).await?;
        for (entity, _) in view.quotas.entries() {
            theirs.entry(entity).or_default();
        }
        for (entity, theirs) in theirs {
            let ours = view.quotas.values(&entity).into_iter().map(|(key, value)| (key.to_owned(), value));
            self.add_values(
                (MetadataKind::Quota, "the quota entity"),
                &entity.path(),
                &ours.collect(),
                &theirs,
            );
        }
        Ok(())
    }

    async fn groups(&mut self, view: &ClusterView, source: &Kafka) -> Result<()> {
        let Some(listed) = source_groups(source).await? else { return Ok(()) };
        let all = &listed | &local_groups(view);
        let names: Vec<&str> = all.iter().map(String::as_str).collect();
        for chunk in names.chunks(TOPICS_PER_REQUEST) {
            for (name, config) in chunk.iter().zip(configs::describe(source, OF_GROUP, chunk).await?) {
                let (ours, theirs) = (view.group_overrides(name), config?.overrides);
                self.add_values((MetadataKind::GroupConfig, "group"), name, &ours, &theirs);
            }
        }
        Ok(())
    }
}

/// The effective values, here and at the source, of the keys in which a topic is not an exact copy.
fn comparable(
    broker: &BrokerConfig,
    overrides: &ConfigMap,
    source: &SourceConfig,
    replicas: usize,
) -> (ConfigMap, ConfigMap) {
    let (wanted, rejected) = translate(broker, source, overrides, replicas);
    let mut keys: BTreeSet<&str> = wanted.keys().chain(overrides.keys()).map(String::as_str).collect();
    keys.retain(|key| wanted.get(*key) != overrides.get(*key));
    keys.extend(rejected.keys().map(String::as_str));
    let mut ours = effective(broker, overrides, replicas);
    if let Some((here, there)) = ours.get(MIN_ISR_KEY).zip(source.value(MIN_ISR_KEY)) {
        keys.extend(needs_override(MIN_ISR_KEY, there, here).then_some(MIN_ISR_KEY));
    }
    ours.retain(|key, _| keys.contains(key.as_str()));
    (ours, keys.into_iter().filter_map(|key| Some((key.to_owned(), source.value(key)?.clone()))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_differ_only_in_their_effective_values() {
        let map = |pairs: &[(&str, &str)]| -> ConfigMap {
            pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
        };
        let differences = |ours, overrides, inherited| {
            let source = SourceConfig { overrides: map(overrides), inherited: map(inherited) };
            let (ours, theirs) = comparable(&BrokerConfig::default(), &map(ours), &source, 1);
            let mut found = MetadataComparison::default();
            found.add_values((MetadataKind::TopicConfig, "topic"), "t", &ours, &theirs);
            Vec::from_iter(found.differences.into_iter().map(|it| it.message)).join("; ")
        };
        assert_eq!(differences(&[], &[("retention.ms", "604800000"), ("max.message.bytes", "0")], &[]), "");
        assert_eq!(differences(&[("retention.ms", "5")], &[], &[("retention.ms", "5")]), "");
        assert_eq!(
            differences(&[], &[], &[("retention.ms", "5"), (MIN_ISR_KEY, "2")]),
            "min.insync.replicas of topic t is 1 here and 2 at the source; \
             retention.ms of topic t is 604800000 here and 5 at the source"
        );
    }
}
