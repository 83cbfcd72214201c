//! The settings of a topic, of one broker, and of all brokers. Brokers never tell a password.
use super::Asker;
use super::brokers::Brokers;
use super::problem::{Answer, about};
use client::kafka::{Resource, Source};
use serde::Deserialize;
use serde_json::json;

/// Whose settings they are.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Owner {
    Topic(String),
    Broker(i32),
    Cluster,
}

impl Owner {
    /// The resource, and the node that serves it.
    fn resource(&self, brokers: Brokers<'_>) -> (Resource<'_>, i32) {
        match self {
            Owner::Topic(name) => (Resource::Topic(name), brokers.own),
            Owner::Broker(id) => (Resource::Broker(*id), *id),
            Owner::Cluster => (Resource::Cluster, brokers.own),
        }
    }
}

fn source(source: Source) -> &'static str {
    match source {
        Source::Topic => "topic",
        Source::Broker => "broker",
        Source::Cluster => "cluster",
        Source::File => "file",
        Source::Default => "default",
    }
}

#[derive(Deserialize)]
pub(super) struct ConfigResource {
    of: Owner,
}

pub(super) async fn list(asker: &Asker<'_>, ConfigResource { of }: ConfigResource) -> Answer {
    let brokers = asker.brokers()?;
    let (resource, node) = of.resource(brokers);
    let settings = brokers.at(node).settings(resource, true).await.map_err(about("Settings"))?;
    let rows = settings.iter().map(|setting| {
        json!({
            "name": setting.key,
            "value": setting.value.as_deref(),
            "source": source(setting.source),
            "secret": setting.is_secret,
            "fixed": setting.is_read_only,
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
    let (resource, node) = of.resource(brokers);
    brokers.at(node).change_settings(resource, &[(name.clone(), value)]).await.map_err(about(&name))?;
    Ok(json!({}))
}
