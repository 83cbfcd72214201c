//! The settings of a topic, of one broker, and of all brokers. Brokers never return passwords.
use super::RequestContext;
use super::brokers::Brokers;
use super::confirmation;
use super::problem::{CallResult, about};
use client::kafka::{Resource, Setting, Source};
use controller::config::{self, AlteredResource, ConfigDef, ConfigMap, Effect, Listing, Quantity};
use futures_util::future::join_all;
use serde::Deserialize;
use serde_json::{Value, json};

/// Whose settings they are.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Owner {
    Topic(String),
    Broker(i32),
    Cluster,
}

impl Owner {
    fn definition(&self, key: &str) -> Option<&'static ConfigDef> {
        match self {
            Owner::Topic(_) => config::topic_config(key),
            _ => config::broker_config_or_listener_override(key),
        }
    }

    /// The dynamic keys that brokers describe only once they are set, and that are not among `described`.
    fn unset_keys(&self, described: &[Setting]) -> Vec<Setting> {
        let definitions = match self {
            Owner::Topic(_) => config::topic_configs(),
            Owner::Broker(_) => config::broker_configs(),
            Owner::Cluster => &[],
        };
        let is_dynamic = |it: &ConfigDef| config::is_live(it) || config::DEFERRED.contains(&it.name);
        let unset = definitions.iter().filter(|it| {
            it.listing == Listing::WhenSet
                && is_dynamic(it)
                && !it.name.starts_with("internal.")
                && described.iter().all(|setting| setting.key != it.name)
        });
        let setting = |it: &ConfigDef| Setting {
            key: it.name.to_owned(),
            value: it.default.map(str::to_owned),
            is_secret: it.is_sensitive(),
            is_read_only: false,
            documentation: Some(it.documentation.to_owned()),
            source: Source::Default,
        };
        unset.map(setting).collect()
    }

    /// Why the broker would accept a value without applying it.
    fn warning(&self, context: &RequestContext<'_>, key: &str, value: &str) -> Option<String> {
        let resource = match self {
            // The broker rejects unknown topic keys.
            Owner::Topic(_) => self.definition(key).map(|_| AlteredResource::Topic)?,
            _ => AlteredResource::Broker,
        };
        let mut new = ConfigMap::from([(key.to_owned(), value.to_owned())]);
        if let (Owner::Topic(name), Some(view)) = (self, context.view())
            && view.topic(name).is_some_and(|topic| topic.config.remote_storage_enable)
        {
            new.insert("remote.storage.enable".to_owned(), "true".to_owned());
        }
        config::ineffective_overrides(resource, &ConfigMap::new(), &new)
            .pop()
            .map(|warning| warning.to_string())
    }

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

pub(super) async fn list(context: &RequestContext<'_>, ConfigResource { of }: ConfigResource) -> CallResult {
    let brokers = context.brokers()?;
    let (resource, node) = of.resource(brokers);
    let mut settings = brokers.at(node).settings(resource, true).await.map_err(about("Settings"))?;
    settings.extend(of.unset_keys(&settings));
    settings.sort_by(|one, other| one.key.cmp(&other.key));
    let rows = settings.iter().map(|setting| {
        json!({
            "name": setting.key,
            "value": setting.value.as_deref(),
            "source": source(setting.source),
            "secret": setting.is_secret,
            "fixed": setting.is_read_only,
            "about": setting.documentation.as_deref(),
            "units": Quantity::of(&setting.key).map(|it| format!("A number of {}, or {}.", it.unit(), it.forms())),
            "no_effect": match of.definition(&setting.key).map(|definition| definition.effect) {
                Some(Effect::Nothing(reason) | Effect::Only(_, reason)) => Some(reason),
                _ => None,
            },
        })
    });
    let mut response = json!({ "rows": rows.collect::<Vec<_>>() });
    if resource == Resource::Broker(brokers.own) {
        response["zookeeper"] = zookeeper_rows(context).await.into();
    }
    Ok(response)
}

/// The ZooKeeper settings of this node that the public command `configuration` reports.
async fn zookeeper_rows(context: &RequestContext<'_>) -> Option<Vec<Value>> {
    let reported = context.state.sources.zookeeper.as_ref()?.respond("configuration", "").await?;
    let rows = reported.as_object()?.iter().filter_map(|(key, value)| {
        let key = key.replace('_', "");
        let definition = config::zookeeper_configs().iter().find(|it| it.name.eq_ignore_ascii_case(&key))?;
        let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        Some(json!({ "name": definition.name, "value": value, "source": "zookeeper", "fixed": true, "about": definition.documentation }))
    });
    Some(rows.collect())
}

/// A change of one setting. Without a value, the setting is removed.
#[derive(Deserialize)]
pub(super) struct Change {
    of: Owner,
    name: String,
    value: Option<String>,
    confirm: Option<String>,
}

pub(super) async fn set(
    context: &RequestContext<'_>,
    Change { of, name, value, confirm }: Change,
) -> CallResult {
    let brokers = context.brokers()?;
    let (resource, node) = of.resource(brokers);
    let value = value.map(|value| config::units::without_unit(&name, value));
    confirmation::require(
        value.as_ref().and_then(|value| of.warning(context, &name, value)),
        confirm.as_deref(),
    )?;
    brokers.at(node).change_settings(resource, &[(name.clone(), value)]).await.map_err(about(&name))?;
    let overridden_by =
        if resource == Resource::Cluster { nodes_with_own_value(brokers, &name).await } else { Vec::new() };
    Ok(json!({ "overridden_by": overridden_by }))
}

async fn nodes_with_own_value(brokers: Brokers<'_>, key: &str) -> Vec<i32> {
    let mut requests = Vec::new();
    for broker in brokers.metadata(Some(&[])).await.map(|cluster| cluster.brokers).unwrap_or_default() {
        requests.push(tokio::time::timeout(kafka::survey::TIMEOUT, async move {
            let settings = brokers.at(broker.id).settings(Resource::Broker(broker.id), false).await.ok()?;
            settings.iter().any(|it| it.key == key && it.source == Source::Broker).then_some(broker.id)
        }));
    }
    join_all(requests).await.into_iter().flatten().flatten().collect()
}
