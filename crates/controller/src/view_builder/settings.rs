//! Reads the settings of brokers, topics and groups into the view.
use super::ViewBuilder;
use crate::config::{ConfigMap, TopicConfig, effective_group_config, validate_group_config};
use crate::layout::{self, ConfigEntity, DEFAULT_ENTITY};
use crate::view::{GroupView, TopicView};
use ensemble::CoordinatorError;
use std::sync::Arc;

impl ViewBuilder {
    pub(super) async fn refresh_topic_config(&mut self, name: &str) -> Result<(), CoordinatorError> {
        let known = self.view.topics.get(name).map(|topic| &topic.overrides);
        let overrides = self.overrides(&format!("topics/{name}"), known).await?.unwrap_or_default();
        let Some(topic) = self.view.topics.get(name) else { return Ok(()) };
        if topic.overrides == overrides {
            return Ok(());
        }
        let config = self.effective(name, &overrides, topic.replication_factor());
        let changed = TopicView { overrides, config, ..TopicView::clone(topic) };
        self.view.topics.insert(changed.name.clone(), Arc::new(changed));
        Ok(())
    }

    pub(super) async fn refresh_group_config(&mut self, name: &str) -> Result<(), CoordinatorError> {
        let known = self.view.groups.get(name).map(|group| &group.overrides);
        let Some(overrides) = self.overrides(&format!("groups/{name}"), known).await? else {
            Arc::make_mut(&mut self.view.groups).remove(name);
            return Ok(());
        };
        if let Err(error) = validate_group_config(&self.view.broker_config, &overrides) {
            tracing::warn!(group = name, %error, "invalid group setting; using the nearest valid value or the default");
        }
        let config = effective_group_config(&self.view.broker_config, &overrides);
        Arc::make_mut(&mut self.view.groups).insert(name.to_owned(), GroupView { overrides, config });
        Ok(())
    }

    pub(super) async fn refresh_broker_config(&mut self, entity: String) -> Result<(), CoordinatorError> {
        let known = self.view.broker_overrides.get(&entity);
        match self.overrides(&format!("brokers/{entity}"), known).await? {
            Some(overrides) => self.view.broker_overrides.insert(entity, overrides),
            None => self.view.broker_overrides.remove(&entity),
        };
        Ok(())
    }

    /// Computes this broker's settings and those of all topics and groups from the overrides.
    pub(super) fn rebuild_configs(&mut self) {
        let none = Arc::new(ConfigMap::new());
        let of = |entity: &str| self.view.broker_overrides.get(entity).unwrap_or(&none).clone();
        let (config, errors) =
            self.static_config.with_dynamic(&of(DEFAULT_ENTITY), &of(&self.node_id.to_string()));
        for error in errors {
            tracing::warn!(%error, "ignoring an invalid dynamic broker setting");
        }
        if config == *self.view.broker_config {
            return;
        }
        for warning in config.dynamic_access_warnings() {
            tracing::warn!("dynamic broker setting: {warning}");
        }
        self.view.broker_config = Arc::new(config);
        for group in Arc::make_mut(&mut self.view.groups).values_mut() {
            group.config = effective_group_config(&self.view.broker_config, &group.overrides);
        }
        for (name, topic) in self.view.topics.clone().iter() {
            let config = self.effective(name, &topic.overrides, topic.replication_factor());
            if *config != *topic.config {
                self.view
                    .topics
                    .insert(name.clone(), Arc::new(TopicView { config, ..TopicView::clone(topic) }));
            }
        }
    }

    pub(super) fn effective(&self, topic: &str, overrides: &ConfigMap, factor: usize) -> Arc<TopicConfig> {
        // The znode log is committed by the quorum, not by an ISR.
        let factor = if topic == ensemble::ZNODES_TOPIC { 1 } else { factor };
        let (config, errors) = TopicConfig::of_replicated(&self.view.broker_config, overrides, factor);
        for error in errors {
            tracing::warn!(topic, %error, "ignoring an invalid topic setting");
        }
        Arc::new(config)
    }

    /// An entity's settings. If the znode is unparsable, the `known` settings are kept, because with only the defaults a topic
    /// could delete records that it must retain.
    pub(super) async fn overrides(
        &self,
        entity: &str,
        known: Option<&Arc<ConfigMap>>,
    ) -> Result<Option<Arc<ConfigMap>>, CoordinatorError> {
        let path = layout::config_path(entity);
        if let Some((entity, _)) = self.read::<ConfigEntity>("configuration", &path).await? {
            return Ok(Some(Arc::new(entity.config)));
        }
        let data = self.coordinator.get(&path).await?.and_then(|(data, _)| data).unwrap_or_default();
        Ok(known.filter(|_| !data.is_empty()).cloned())
    }
}
