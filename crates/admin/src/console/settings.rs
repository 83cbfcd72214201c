//! The settings of a topic, of one broker, and of all brokers. Brokers never tell a password.
use super::Asker;
use super::brokers::{Brokers, ask};
use super::problem::{self, Answer};
use kafka_wire::Str;
use kafka_wire::messages::describe_configs::DescribeConfigsResource;
use kafka_wire::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use kafka_wire::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use serde::Deserialize;
use serde_json::json;

/// Kinds of resources.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
/// What is done with a setting.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// Whose settings they are.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Owner {
    Topic(String),
    Broker(i32),
    Cluster,
}

impl Owner {
    /// Its kind and name on the wire, and the node that answers for it.
    fn resource(&self, brokers: Brokers<'_>) -> (i8, Str, i32) {
        match self {
            Owner::Topic(name) => (TOPIC, name.into(), brokers.own),
            Owner::Broker(id) => (BROKER, id.to_string().into(), *id),
            Owner::Cluster => (BROKER, Str::default(), brokers.own),
        }
    }
}

/// Where a value comes from, by the codes of DescribeConfigs.
fn source(code: i8) -> &'static str {
    match code {
        1 => "topic",
        2 => "broker",
        3 => "cluster",
        4 => "file",
        _ => "default",
    }
}

#[derive(Deserialize)]
pub(super) struct Of {
    of: Owner,
}

pub(super) async fn list(asker: &Asker<'_>, Of { of }: Of) -> Answer {
    let brokers = asker.brokers()?;
    let (resource_type, resource_name, node) = of.resource(brokers);
    let resources = vec![DescribeConfigsResource { resource_type, resource_name, configuration_keys: None }];
    let request = DescribeConfigsRequest { resources, include_synonyms: false, include_documentation: true };
    let mut result = ask!(brokers, node, DescribeConfigs 4, request)?.results.pop().unwrap_or_default();
    problem::check("Settings", result.error_code, result.error_message.as_ref())?;
    result.configs.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    let rows = result.configs.iter().map(|setting| {
        json!({
            "name": &*setting.name,
            "value": setting.value.as_deref(),
            "source": source(setting.config_source),
            "secret": setting.is_sensitive,
            "fixed": setting.read_only,
            "about": setting.documentation.as_deref(),
        })
    });
    Ok(json!({ "rows": rows.collect::<Vec<_>>() }))
}

/// Without a value the setting is taken away.
#[derive(Deserialize)]
pub(super) struct Change {
    of: Owner,
    name: String,
    value: Option<String>,
}

pub(super) async fn set(asker: &Asker<'_>, Change { of, name, value }: Change) -> Answer {
    let brokers = asker.brokers()?;
    let (resource_type, resource_name, node) = of.resource(brokers);
    let config_operation = if value.is_some() { SET } else { DELETE };
    let configs =
        vec![AlterableConfig { name: name.as_str().into(), config_operation, value: value.map(Str::from) }];
    let resources = vec![AlterConfigsResource { resource_type, resource_name, configs }];
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    for result in ask!(brokers, node, IncrementalAlterConfigs 1, request)?.responses {
        problem::check(&name, result.error_code, result.error_message.as_ref())?;
    }
    Ok(json!({}))
}
