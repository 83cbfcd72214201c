//! Finds changes of settings that a broker accepts although they have no effect. Kafka's responses cannot carry warnings.
use crate::failure::Failure;
use crate::output::{note, warn};
use client::kafka::{Kafka, Resource, Setting, Source};
use futures_util::future::join_all;
use settings::{AlteredResource, ConfigMap, ConfigWarning};

/// A key with its new value; `None` resets it.
pub(crate) type Change = (String, Option<String>);

/// The topic key that enables tiered storage.
pub(crate) const TIERED: &str = "remote.storage.enable";

/// Whether a topic with these settings is tiered after the changes.
pub(crate) fn is_tiered(settings: &[Setting], changes: &[Change]) -> bool {
    let old = || settings.iter().find(|it| it.key == TIERED)?.value.as_deref();
    let value = changes.iter().rfind(|it| it.0 == TIERED).map_or_else(old, |it| it.1.as_deref());
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// Applies changes, unless one of them has an unknown key, and warns of those without effect. Returns false if they only reset keys that were not set.
pub(crate) async fn apply(
    kafka: &Kafka,
    of: Resource<'_>,
    changes: &[Change],
    is_forced: bool,
) -> Result<bool, Failure> {
    let (problems, is_zoolog) = problems(kafka, of, changes).await?;
    let has_unknown_key = changes.iter().any(|(key, value)| value.is_some() && is_unknown(of, key));
    if is_zoolog && !is_forced && has_unknown_key {
        problems.iter().for_each(|problem| note(problem));
        return Err(Failure::Failed("nothing was changed; --force stores unknown keys anyway".to_owned()));
    }
    let own = match of {
        Resource::Topic(_) | Resource::Group(_) => Source::Topic,
        Resource::Broker(_) | Resource::Loggers(_) => Source::Broker,
        Resource::Cluster => Source::Cluster,
    };
    let mut unset: Vec<&String> =
        changes.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| key).collect();
    if !unset.is_empty() {
        // A client may be allowed to alter settings but not to describe them.
        let before = kafka.settings(of).await;
        unset.retain(|key| {
            before.as_ref().is_ok_and(|all| !all.iter().any(|it| it.key == **key && it.source == own))
        });
    }
    kafka.change_settings(of, changes).await?;
    problems.iter().for_each(warn);
    unset.iter().for_each(|key| warn(format!("{key} was not set dynamically for {of}")));
    if of == Resource::Cluster {
        warn_of_node_overrides(kafka, changes).await;
    }
    Ok(unset.len() < changes.len())
}

/// Why values would have no effect, and whether the cluster is known to be Zoolog.
pub(crate) async fn problems(
    kafka: &Kafka,
    of: Resource<'_>,
    changes: &[Change],
) -> Result<(Vec<String>, bool), Failure> {
    let find = |others: &ConfigMap| -> Vec<_> {
        changes
            .iter()
            .filter_map(|(key, value)| Some((key, problem(of, others, key, value.as_ref()?)?)))
            .collect()
    };
    let mut found = find(&ConfigMap::new());
    if !found.is_empty() && matches!(of, Resource::Topic(_)) {
        let may_be_tiered = match kafka.settings(of).await {
            Ok(settings) => is_tiered(&settings, changes),
            Err(error) => !error.is_missing() || is_tiered(&[], changes),
        };
        found = find(&ConfigMap::from([(TIERED.to_owned(), may_be_tiered.to_string())]));
    }
    if found.is_empty() {
        return Ok((Vec::new(), false));
    }
    let is_zoolog = match kafka.cluster_with(&["__znodes"]).await {
        Ok(_) => Some(true),
        Err(error) if error.is_missing() => Some(false),
        Err(_) => kafka.levels(&kafka.cluster_with(&[]).await?).await.map(|_| true),
    };
    let texts = found.into_iter().filter_map(|(key, text)| match is_zoolog {
        Some(false) if !is_unknown(of, key) => None,
        None if !is_unknown(of, key) => Some(format!("on Zoolog, {text}")),
        _ => Some(text),
    });
    Ok((texts.collect(), is_zoolog == Some(true)))
}

/// Whether a key is not a broker setting. Brokers store such keys, but reject unknown keys of other resources themselves.
fn is_unknown(of: Resource<'_>, key: &str) -> bool {
    matches!(of, Resource::Broker(_) | Resource::Cluster)
        && settings::broker_config_or_listener_override(key).is_none()
}

/// `others` are the settings on which the effect of `key` may depend.
fn problem(of: Resource<'_>, others: &ConfigMap, key: &str, value: &str) -> Option<String> {
    // Brokers reject unknown keys of topics and groups.
    let (resource, def) = match of {
        Resource::Loggers(_) => return None,
        Resource::Topic(_) => (AlteredResource::Topic, settings::topic_config(key)?),
        Resource::Group(_) => (AlteredResource::Group, settings::group_config(key)?),
        Resource::Broker(_) | Resource::Cluster => match settings::broker_config_or_listener_override(key) {
            Some(def) => (AlteredResource::Broker, def),
            None if settings::zookeeper_config(key).is_some() => {
                return Some(format!(
                    "{key} is a ZooKeeper setting; set it in the configuration file and restart the node"
                ));
            }
            None if settings::topic_config(key).is_some() => {
                return Some(format!("{key} is a topic setting; use `zoolog topic set`"));
            }
            None if settings::group_config(key).is_some() => {
                return Some(format!("{key} is a group setting; add --group"));
            }
            None => return Some(ConfigWarning::unknown(key).to_string()),
        },
    };
    let mut new = others.clone();
    new.insert(key.to_owned(), value.to_owned());
    let warning = settings::ineffective_overrides(resource, others, &new).pop();
    let for_default = || ConfigWarning::idle(def, key, value).filter(|_| resource == AlteredResource::Broker);
    warning.or_else(for_default).map(|it| it.to_string())
}

async fn warn_of_node_overrides(kafka: &Kafka, changes: &[Change]) {
    let Ok(cluster) = kafka.cluster_with(&[]).await else { return };
    let checks = cluster.brokers.into_iter().map(async |broker| {
        let id = broker.id;
        for setting in kafka.at(broker.address).settings(Resource::Broker(id), false).await.unwrap_or_default() {
            if setting.source == Source::Broker && changes.iter().any(|(key, _)| *key == setting.key) {
                warn(format!("node {id} keeps its own value; remove it with `zoolog config set --node {id} --unset {}`", setting.key));
            }
        }
    });
    join_all(checks).await;
}
