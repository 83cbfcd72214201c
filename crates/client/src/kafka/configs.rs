//! The settings of topics and brokers.
use super::topics::check_topic;
use super::{BrokerClient, Kafka, check, only};
use crate::Error;
use kafka_wire::messages::describe_configs::DescribeConfigsResource;
use kafka_wire::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use kafka_wire::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use kafka_wire::{ErrorCode, Str};
use net::Address;
use std::fmt;

/// A configurable resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    Topic(&'a str),
    Broker(i32),
    /// All brokers that have no value of their own.
    Cluster,
    Group(&'a str),
    /// The log levels of one broker.
    Loggers(i32),
}

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    pub key: String,
    /// The value; none if there is none, or it is secret.
    pub value: Option<String>,
    /// Whether it is secret.
    pub is_secret: bool,
    /// Whether it cannot be changed at run time.
    pub is_read_only: bool,
    /// Its description, if requested.
    pub documentation: Option<String>,
    /// Where the value is from.
    pub source: Source,
}

/// Where a value is from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// It was set for the topic or group.
    Topic,
    /// A dynamic setting of the broker.
    Broker,
    /// It was set for all brokers.
    Cluster,
    /// The broker was started with it.
    File,
    /// It is not set.
    Default,
}

impl fmt::Display for Resource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Resource::Topic(name) => write!(f, "topic {name}"),
            Resource::Broker(id) => write!(f, "node {id}"),
            Resource::Cluster => f.write_str("the cluster"),
            Resource::Group(name) => write!(f, "group {name}"),
            Resource::Loggers(id) => write!(f, "the loggers of node {id}"),
        }
    }
}

impl Resource<'_> {
    pub(super) fn on_wire(self) -> (i8, Str) {
        match self {
            Resource::Topic(name) => (2, name.into()),
            Resource::Broker(id) => (4, id.to_string().into()),
            Resource::Cluster => (4, Str::default()),
            Resource::Group(name) => (32, name.into()),
            Resource::Loggers(id) => (8, id.to_string().into()),
        }
    }

    pub(super) fn with_changes(self, changes: &[(String, Option<String>)]) -> AlterConfigsResource {
        let (resource_type, resource_name) = self.on_wire();
        let configs = changes.iter().map(|(key, value)| AlterableConfig {
            name: key.into(),
            config_operation: i8::from(value.is_none()),
            value: value.as_ref().map(Str::from),
        });
        AlterConfigsResource { resource_type, resource_name, configs: configs.collect() }
    }

    fn check(self, code: ErrorCode, message: Option<&Str>) -> Result<(), Error> {
        match self {
            Resource::Topic(name) => check_topic(code, message, name),
            _ => check(code, message, self),
        }
    }
}

impl Kafka {
    /// All settings of a resource, sorted by key.
    pub async fn settings(&self, of: Resource<'_>) -> Result<Vec<Setting>, Error> {
        self.with_retries(|| async { self.at(self.config_broker(of).await?).settings(of, false).await }).await
    }

    /// Sets keys, all or none. A key without a value gets its default back.
    pub async fn change_settings(
        &self,
        of: Resource<'_>,
        changes: &[(String, Option<String>)],
    ) -> Result<(), Error> {
        self.with_retries(|| async {
            self.at(self.config_broker(of).await?).change_settings(of, changes).await
        })
        .await
    }

    /// The broker to query, because each broker knows only its own settings.
    async fn config_broker(&self, of: Resource<'_>) -> Result<Address, Error> {
        let (Resource::Broker(id) | Resource::Loggers(id)) = of else { return self.controller().await };
        let cluster = self.fetch_metadata(Some(&[]), false).await?;
        cluster.address_of(id).cloned().ok_or_else(|| Error::Missing(format!("running node {id}")))
    }
}

impl BrokerClient<'_> {
    /// The settings of a resource, sorted by key.
    pub async fn settings(
        &self,
        of: Resource<'_>,
        include_documentation: bool,
    ) -> Result<Vec<Setting>, Error> {
        self.selected_settings(of, None, include_documentation).await
    }

    /// The same for these keys, or for all.
    pub(crate) async fn selected_settings(
        &self,
        of: Resource<'_>,
        keys: Option<&[&str]>,
        include_documentation: bool,
    ) -> Result<Vec<Setting>, Error> {
        let (resource_type, resource_name) = of.on_wire();
        let configuration_keys = keys.map(|keys| keys.iter().map(|key| Str::from(*key)).collect());
        let resources = vec![DescribeConfigsResource { resource_type, resource_name, configuration_keys }];
        let request = DescribeConfigsRequest { resources, include_documentation, ..Default::default() };
        let found = only(self.call(&request).await?.results, of)?;
        of.check(found.error_code, found.error_message.as_ref())?;
        let settings = found.configs.into_iter().map(|found| Setting {
            key: found.name.into(),
            value: found.value.map(String::from),
            is_secret: found.is_sensitive,
            is_read_only: found.read_only,
            documentation: found.documentation.map(String::from),
            source: match found.config_source {
                1 | 8 => Source::Topic,
                2 | 6 => Source::Broker,
                3 => Source::Cluster,
                4 => Source::File,
                _ => Source::Default,
            },
        });
        let mut settings: Vec<Setting> = settings.collect();
        settings.sort_by(|one, other| one.key.cmp(&other.key));
        Ok(settings)
    }

    /// Sets keys atomically. A key without a value is reset to its default.
    pub async fn change_settings(
        &self,
        of: Resource<'_>,
        changes: &[(String, Option<String>)],
    ) -> Result<(), Error> {
        let resources = vec![of.with_changes(changes)];
        let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
        let done = only(self.call(&request).await?.responses, of)?;
        of.check(done.error_code, done.error_message.as_ref())
    }
}
