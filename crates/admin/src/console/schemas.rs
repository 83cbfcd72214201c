//! Subjects and their versions, from the built-in schema registry or an external one.
use super::paging::Paging;
use super::problem::{CallResult, Problem};
use super::{RequestContext, external_registry};
use base::properties::Properties;
use client::registry::{Registry, RegistryError, escape};
use controller::config::BrokerConfig;
use futures_util::future::join_all;
use hyper::StatusCode;
use registry::Access;
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;

/// The timeout of a registry request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The most subjects that are sorted by more than their names, which takes a request for each.
const SORTED_MAX: usize = 1_000;
/// How many such requests are concurrent.
const REQUESTS_MAX: usize = 8;

impl From<RegistryError> for Problem {
    fn from(error: RegistryError) -> Problem {
        match error {
            RegistryError::Rejected { status: 404, message, .. } => {
                Problem::new(StatusCode::NOT_FOUND, message)
            }
            RegistryError::Rejected { status: 403, message, .. } => Problem::forbidden(message),
            error => Problem::unavailable(error.to_string()),
        }
    }
}

fn external(urls: &str, config: &BrokerConfig) -> Result<Registry, client::Error> {
    let keys = [
        "schema.registry.basic.auth.user.info",
        "ssl.truststore.location",
        "ssl.truststore.password",
        "ssl.truststore.certificates",
    ];
    let properties: Properties =
        keys.into_iter().filter_map(|key| Some((key, config.file_value(key)?))).collect();
    Registry::new(urls, &properties)
}

pub(super) fn is_configured(context: &RequestContext<'_>) -> bool {
    context.view().is_some_and(|view| {
        let settings = &view.broker_config.schema_registry;
        settings.url.as_deref().is_some_and(|url| !url.is_empty()) || !settings.listeners.is_empty()
    })
}

/// The registry as the user sees it. Returns `None` if no registry is configured.
pub(super) fn registry_of(context: &RequestContext<'_>) -> Result<Option<Registry>, Problem> {
    context.brokers()?;
    let (node, client) = (context.state.kafka.lock().clone(), context.internal_clients.kafka.clone());
    let Some((node, client)) = node.zip(client) else { return Ok(None) };
    let access = crate::registry::access(client, &context.state.config);
    let (config, memory) = (node.controller.view().broker_config.clone(), node.registry.clone());
    let (mut registry, timeout) = match config.schema_registry.url.as_deref().filter(|it| !it.is_empty()) {
        Some(urls) => {
            let mut external = external(urls, &config).map_err(|it| Problem::unavailable(it.to_string()))?;
            external.timeout = TIMEOUT;
            // A lookup by GUID takes three requests.
            (external_registry::filtered(external, access), 3 * TIMEOUT)
        }
        None if config.schema_registry.listeners.is_empty() => return Ok(None),
        None => (built_in(node.registry, access), TIMEOUT),
    };
    registry.timeout = timeout;
    registry.limit_memory(move |bytes| memory.reserve_memory(bytes));
    Ok(Some(registry))
}

fn built_in(registry: std::sync::Arc<registry::Registry>, access: Access) -> Registry {
    Registry::in_process(move |path| {
        let (registry, access) = (registry.clone(), access.clone());
        Box::pin(async move {
            let response = async {
                registry.handle(registry::Request::new("GET", &path, Default::default())?, &access).await
            };
            response
                .await
                .map(Vec::from)
                .map_err(|it| RegistryError::from_response(it.error_code.status(), &json!(it)))
        })
    })
}

pub(super) async fn list(context: &RequestContext<'_>, paging: Paging) -> CallResult {
    let Some(registry) = registry_of(context)? else {
        return Ok(json!({ "enabled": false, "total": 0, "rows": [] }));
    };
    let mut names: Vec<String> = registry.request("GET", "/subjects", None).await?;
    names.retain(|name| paging.finds(name));
    let is_sortable = names.len() <= SORTED_MAX;
    let mut page = if is_sortable && paging.sorts_by(&["type", "version", "id"]) {
        paging.page(latest_versions(&registry, &names).await?, Value::clone)
    } else {
        paging.sort(&mut names, |name| json!({ "name": name }));
        json!({ "total": names.len(), "rows": latest_versions(&registry, paging.of(&names)).await? })
    };
    let config: Value = registry.request("GET", "/config", None).await.unwrap_or_default();
    page["enabled"] = true.into();
    page["is_sortable"] = is_sortable.into();
    page["compatibility"] = config["compatibilityLevel"].clone();
    Ok(page)
}

/// A row for each of these subjects that still exists.
async fn latest_versions(registry: &Registry, names: &[String]) -> Result<Vec<Value>, Problem> {
    let mut rows = Vec::new();
    for names in names.chunks(REQUESTS_MAX) {
        let mut requests = Vec::new();
        for name in names {
            requests.push(registry.version(name, None));
        }
        for (name, latest) in names.iter().zip(join_all(requests).await) {
            match latest {
                Ok(it) => rows.push(
                    json!({ "name": name, "version": it.version, "id": it.id, "type": it.definition.format }),
                ),
                Err(error) if error.is_missing() => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
    Ok(rows)
}

#[derive(Deserialize)]
pub(super) struct Query {
    name: String,
    /// The latest by default.
    version: Option<i32>,
    /// The version to compare with; the preceding one by default.
    base: Option<i32>,
}

pub(super) async fn show(context: &RequestContext<'_>, Query { name, version, base }: Query) -> CallResult {
    let registry = registry_of(context)?
        .ok_or_else(|| Problem::new(StatusCode::NOT_FOUND, "No schema registry is configured."))?;
    let escaped = escape(&name);
    let versions: Vec<i32> = registry.request("GET", &format!("/subjects/{escaped}/versions"), None).await?;
    let level = async |default_to_global: bool| {
        let path = format!("/config/{escaped}?defaultToGlobal={default_to_global}");
        registry.request::<Value>("GET", &path, None).await.unwrap_or_default()["compatibilityLevel"].clone()
    };
    let (compatibility, own_compatibility) = (level(true).await, level(false).await);
    let details = registry.version(&name, version).await?;
    let base = match base.or(versions.iter().copied().filter(|it| *it < details.version).max()) {
        Some(number) => Some(registry.version(&name, Some(number)).await?),
        None => None,
    };
    Ok(
        json!({ "versions": versions, "compatibility": compatibility, "own_compatibility": own_compatibility, "shown": details, "base": base }),
    )
}
