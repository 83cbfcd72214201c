//! Requests about many topics at once.
use super::Resource;
use super::topics::check_topic;
use super::{Kafka, NewTopic, check};
use crate::Error;
use kafka_wire::ErrorCode;
use kafka_wire::messages::describe_configs::DescribeConfigsResource;
use kafka_wire::messages::{CreateTopicsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use std::collections::BTreeMap;

/// The topics of one DescribeConfigs request, whose response has every key for each.
const DESCRIBED_MAX: usize = 1_000;
/// The source of a value that was set for the topic.
const DYNAMIC_TOPIC_CONFIG: i8 = 1;

/// The errors of single topics, by name.
type Errors = BTreeMap<String, Error>;
/// A key with its new value; `None` resets it.
type Change = (String, Option<String>);

impl Kafka {
    /// Creates topics in one request, or only validates that. The brokers show the last one when it returns.
    pub async fn create_topics(&self, new: &[&NewTopic], validate_only: bool) -> Result<Errors, Error> {
        let topics = new.iter().map(|it| it.on_wire()).collect();
        let request = CreateTopicsRequest { topics, timeout_ms: self.timeout_ms(), validate_only };
        let results = self.on_controller(async |broker| {
            let results = broker.call(&request).await?.topics;
            let is_misdirected = results.iter().all(|it| it.error_code == ErrorCode::NOT_CONTROLLER);
            results
                .first()
                .filter(|_| is_misdirected)
                .map_or(Ok(()), |it| check(it.error_code, None, "topics"))?;
            Ok(results)
        });
        let errors = Errors::from_iter(results.await?.into_iter().filter_map(|it| {
            let error =
                check(it.error_code, it.error_message.as_ref(), format_args!("topic {}", it.name)).err()?;
            Some((it.name.into(), error))
        }));
        if let Some(last) = new.last().filter(|_| !validate_only && errors.is_empty()) {
            self.settle(&last.name, |topic| topic.is_some()).await;
        }
        Ok(errors)
    }

    /// The settings that each topic has itself.
    pub async fn topic_overrides(
        &self,
        names: &[&str],
    ) -> Result<Vec<(String, BTreeMap<String, String>)>, Error> {
        let mut overrides = Vec::with_capacity(names.len());
        for names in names.chunks(DESCRIBED_MAX) {
            let resources = names.iter().map(|name| {
                let (resource_type, resource_name) = Resource::Topic(name).on_wire();
                DescribeConfigsResource { resource_type, resource_name, configuration_keys: None }
            });
            let request = DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
            for result in self.on_controller(async |broker| broker.call(&request).await).await?.results {
                check_topic(result.error_code, result.error_message.as_ref(), &result.resource_name)?;
                let own = result.configs.into_iter().filter(|it| it.config_source == DYNAMIC_TOPIC_CONFIG);
                let own = own.filter_map(|it| Some((it.name.into(), it.value?.into())));
                overrides.push((result.resource_name.into(), own.collect()));
            }
        }
        Ok(overrides)
    }

    /// Changes the settings of topics in one request, or only validates that.
    pub async fn change_topic_settings(
        &self,
        topics: &[(&str, &[Change])],
        validate_only: bool,
    ) -> Result<Errors, Error> {
        let resources =
            topics.iter().map(|(name, changes)| Resource::Topic(name).with_changes(changes)).collect();
        let request = IncrementalAlterConfigsRequest { resources, validate_only };
        let responses = self.on_controller(async |broker| broker.call(&request).await).await?.responses;
        let errors = responses.into_iter().filter_map(|it| {
            let error = check_topic(it.error_code, it.error_message.as_ref(), &it.resource_name).err()?;
            Some((it.resource_name.into(), error))
        });
        Ok(errors.collect())
    }
}
