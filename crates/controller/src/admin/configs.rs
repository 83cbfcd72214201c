//! Describing and changing settings of topics, brokers and groups.
use super::AdminError;
use crate::config::{
    Alteration, AlteredResource, ConfigEntry, ConfigMap, DescribedResource, alter_incrementally, describe,
    ineffective_overrides, replace_all,
};
use crate::controller::Controller;
use crate::fenced_writes::set_if_unchanged;
use crate::layout::{self, ConfigChange, ConfigEntity, DEFAULT_ENTITY};
use crate::reconcile::create;
use crate::view::ClusterView;
use ensemble::{Coordinator, CoordinatorError, Write};
use std::sync::Arc;
use tree::{CreateMode, Stat, TreeError};

/// The resource that settings belong to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ConfigResource {
    /// A client metrics subscription.
    ClientMetrics(String),
    Topic(String),
    /// One broker, or with `None` the cluster-wide defaults.
    Broker(Option<i32>),
    Group(String),
}

/// What is to be changed.
#[derive(Clone, Debug)]
pub enum ConfigChanges<'a> {
    /// One key after the other (IncrementalAlterConfigs).
    Incremental(&'a [Alteration<'a>]),
    /// Everything is replaced (AlterConfigs).
    Replacement(&'a [(&'a str, Option<&'a str>)]),
}

impl Controller {
    /// The settings of a resource: those of `keys`, or all.
    pub fn describe_configs(
        &self,
        resource: &ConfigResource,
        keys: Option<&[&str]>,
    ) -> Result<Vec<ConfigEntry>, AdminError> {
        let view = self.view();
        let broker = &view.broker_config;
        Ok(match resource {
            ConfigResource::ClientMetrics(name) => {
                describe(broker, DescribedResource::ClientMetrics(&*subscription(&view, name)?), keys)
            }
            ConfigResource::Topic(name) => {
                super::validate_topic_name(name)?;
                let topic = view.topic(name).ok_or_else(|| AdminError::UnknownTopic(name.clone()))?;
                let factor = if name == ensemble::ZNODES_TOPIC { 1 } else { topic.replication_factor() };
                crate::config::describe_topic(broker, &topic.overrides, factor, keys)
            }
            ConfigResource::Broker(None) => describe(broker, DescribedResource::ClusterDefault, keys),
            ConfigResource::Broker(Some(id)) => {
                self.check_broker(*id)?;
                describe(broker, DescribedResource::Broker, keys)
            }
            ConfigResource::Group(name) => {
                describe(broker, DescribedResource::Group(&view.group_overrides(name)), keys)
            }
        })
    }

    /// Changes the settings of a resource. With `validate_only` nothing is written.
    pub async fn alter_configs(
        &self,
        resource: &ConfigResource,
        changes: ConfigChanges<'_>,
        validate_only: bool,
        timeout_ms: u64,
    ) -> Result<(), AdminError> {
        let coordinator = self.coordinator()?;
        loop {
            let view = self.view();
            let (kind, entity, shown) = self.altered(&view, resource)?;
            // Read the znode, because the view may lack a recent change that this one must not undo.
            let stored = stored_configs(&*coordinator, &entity, &shown).await?;
            let (current, broker) = (&stored.configs, &view.broker_config);
            let wanted = match &changes {
                ConfigChanges::Incremental(changes) => alter_incrementally(broker, kind, current, changes)?,
                ConfigChanges::Replacement(pairs) => replace_all(broker, kind, current, pairs)?,
            };
            if let ConfigResource::Topic(name) = resource {
                crate::tiering::check_topic(&view, name, &wanted)?;
            }
            if validate_only {
                return Ok(());
            }
            // The discard is part of the change, so a change that follows at once cannot cancel it.
            let disabled = match resource {
                ConfigResource::Topic(name) if crate::tiering::disables(&view, current, &wanted) => {
                    view.topic(name)
                }
                _ => None,
            };
            let discard = match disabled {
                Some(topic) => crate::tiering::discard_writes(&*coordinator, topic, 0).await?,
                None => Vec::new(),
            };
            if wanted != *current
                && !store_configs(&*coordinator, &entity, &wanted, stored.stat.as_ref(), discard).await?
            {
                coordinator.sync().await?;
                continue;
            }
            if let Some(topic) = disabled {
                crate::tiering::discard_remaining(&*coordinator, topic).await?;
            }
            warn_of_ineffective(kind, &entity, current, &wanted);
            // A later change may overwrite this one before the view shows it.
            let is_passed = |now: &ConfigMap| *now != *shown && *now != *current;
            let is_shown = |now: &ConfigMap| *now == wanted || is_passed(now);
            return self
                .wait_until(timeout_ms, |view| {
                    self.altered(view, resource).map_or(true, |(_, _, now)| is_shown(&now))
                })
                .await;
        }
    }

    /// The resources that have settings of their own: topics and brokers that exist, and groups and defaults that were configured.
    pub fn list_config_resources(&self) -> Vec<ConfigResource> {
        let view = self.view();
        let topics = view.topics.keys().map(|name| ConfigResource::Topic(name.to_string()));
        let brokers = view.brokers.keys().map(|id| ConfigResource::Broker(Some(*id)));
        let defaults =
            view.broker_overrides.contains_key(DEFAULT_ENTITY).then_some(ConfigResource::Broker(None));
        let groups = view.groups.iter().filter(|(_, group)| !group.overrides.is_empty());
        let groups = groups.map(|(name, _)| ConfigResource::Group(layout::group_of_entity(name)));
        let subscriptions = view.client_metrics.keys().cloned().map(ConfigResource::ClientMetrics);
        topics.chain(brokers).chain(defaults).chain(groups).chain(subscriptions).collect()
    }

    /// The kind of a resource, its entity path, and its present overrides.
    fn altered(
        &self,
        view: &ClusterView,
        resource: &ConfigResource,
    ) -> Result<(AlteredResource, String, Arc<ConfigMap>), AdminError> {
        Ok(match resource {
            ConfigResource::ClientMetrics(name) => {
                (AlteredResource::ClientMetrics, format!("client-metrics/{name}"), subscription(view, name)?)
            }
            ConfigResource::Topic(name) => {
                super::validate_topic_name(name)?;
                let topic = view.topic(name).ok_or_else(|| AdminError::UnknownTopic(name.clone()))?;
                (AlteredResource::Topic, format!("topics/{name}"), topic.overrides.clone())
            }
            ConfigResource::Broker(id) => {
                let entity = match id {
                    Some(id) => {
                        self.check_broker(*id)?;
                        id.to_string()
                    }
                    None => DEFAULT_ENTITY.to_owned(),
                };
                let current = view.broker_overrides.get(&entity).cloned().unwrap_or_default();
                let kind =
                    if id.is_some() { AlteredResource::Broker } else { AlteredResource::ClusterDefault };
                (kind, format!("brokers/{entity}"), current)
            }
            ConfigResource::Group(name) => {
                if name.is_empty() {
                    return Err(AdminError::InvalidRequest(format!(
                        "invalid group name {name:?} for a group configuration"
                    )));
                }
                let entity = format!("groups/{}", layout::group_entity(name));
                (AlteredResource::Group, entity, view.group_overrides(name))
            }
        })
    }

    fn check_broker(&self, id: i32) -> Result<(), AdminError> {
        if id == self.node_id() {
            return Ok(());
        }
        Err(AdminError::InvalidRequest(format!(
            "Unexpected broker id, expected {} or empty string, but received {id}",
            self.node_id()
        )))
    }
}

/// The settings of a client metrics subscription; empty if it does not exist.
fn subscription(view: &ClusterView, name: &str) -> Result<Arc<ConfigMap>, AdminError> {
    if name.is_empty() || name.contains('/') || !tree::is_valid_path(&format!("/{name}")) {
        return Err(AdminError::InvalidRequest(format!(
            "invalid client metrics subscription name {name:?}: it must be a valid, non-empty znode name without a slash"
        )));
    }
    Ok(view.client_metrics.get(name).cloned().unwrap_or_default())
}

/// Logs settings that were accepted but have no effect, because the response cannot carry a warning.
pub(super) fn warn_of_ineffective(kind: AlteredResource, entity: &str, before: &ConfigMap, now: &ConfigMap) {
    for warning in ineffective_overrides(kind, before, now) {
        tracing::warn!("settings of {entity}: {warning}");
    }
}

/// The settings of an entity as its znode has them.
struct Stored {
    configs: ConfigMap,
    /// The znode's stat; `None` if there is none.
    stat: Option<Stat>,
}

/// Reads an entity's settings. If the znode is unparsable, uses the last valid settings from the view.
async fn stored_configs(
    coordinator: &dyn Coordinator,
    entity: &str,
    shown: &ConfigMap,
) -> Result<Stored, AdminError> {
    let path = layout::config_path(entity);
    let Some((data, stat)) = coordinator.get(&path).await? else {
        return Ok(Stored { configs: ConfigMap::new(), stat: None });
    };
    let decoded = layout::decode::<ConfigEntity>("settings", &path, &data.unwrap_or_default());
    let configs = decoded.map_or_else(|_| shown.clone(), |entity| entity.config);
    Ok(Stored { configs, stat: Some(stat) })
}

/// Writes the settings and, as Kafka does, a change notification. Returns false if the settings have changed since `stat`, or
/// if one of the writes in `also` conflicts.
async fn store_configs(
    coordinator: &dyn Coordinator,
    entity: &str,
    configs: &ConfigMap,
    stat: Option<&Stat>,
    also: Vec<Write>,
) -> Result<bool, AdminError> {
    /// The index of the creation or the check of the settings.
    const SETTINGS: usize = 0;
    let path = layout::config_path(entity);
    let data = layout::encode(&ConfigEntity { version: 1, config: configs.clone() });
    let mut writes = match stat {
        Some(stat) => set_if_unchanged(path, data, stat).into(),
        None => vec![create(path, Some(data))],
    };
    let notification_index = writes.len();
    writes.push(notification(entity));
    writes.extend(also);
    match coordinator.multi(writes).await {
        Ok(_) => Ok(true),
        Err(CoordinatorError::Refused {
            index,
            error: TreeError::BadVersion | TreeError::NodeExists,
            ..
        }) if index != notification_index => Ok(false),
        // `/config/client-metrics` comes with its first entity, so that a newer version leaves an existing tree as it is.
        Err(CoordinatorError::Refused { index: SETTINGS, error: TreeError::NoNode, .. }) => {
            let kind = entity.split_once('/').map_or(entity, |(kind, _)| kind);
            match coordinator.multi(vec![create(layout::config_path(kind), None)]).await {
                Ok(_) | Err(CoordinatorError::Refused { error: TreeError::NodeExists, .. }) => Ok(false),
                Err(error) => Err(error.into()),
            }
        }
        Err(error) => Err(error.into()),
    }
}

/// The write that creates a config change notification, as Kafka does.
pub(super) fn notification(entity: &str) -> Write {
    let change = ConfigChange { version: 2, entity_path: entity.to_owned() };
    Write::Create {
        path: format!("{}/config_change_", layout::CONFIG_CHANGES),
        data: Some(layout::encode(&change)),
        mode: CreateMode::PersistentSequential,
        acl: None,
    }
}
