//! Registers schemas and changes compatibility levels in the built-in registry, which applies the user's ACLs.
//!
//! Invariant: an external registry is never changed, because it would attribute the change to the node's account.
use super::problem::{CallResult, Problem};
use super::{RequestContext, confirmation};
use client::registry::escape;
use hyper::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

/// The built-in registry, if it is the one that the console shows.
pub(super) fn writable(context: &RequestContext<'_>) -> Option<Arc<registry::Registry>> {
    let node = context.state.kafka.lock().clone()?;
    let config = node.controller.view().broker_config.clone();
    let settings = &config.schema_registry;
    (settings.url.as_deref().is_none_or(str::is_empty) && !settings.listeners.is_empty())
        .then_some(node.registry)
}

impl From<registry::Error> for Problem {
    fn from(error: registry::Error) -> Problem {
        Problem::new(
            StatusCode::from_u16(error.error_code.status()).unwrap_or(StatusCode::BAD_GATEWAY),
            error.message,
        )
    }
}

async fn send(context: &RequestContext<'_>, method: &str, path: &str, body: Option<Value>) -> CallResult {
    context.brokers()?;
    let (registry, client) = writable(context)
        .zip(context.internal_clients.kafka.clone())
        .ok_or_else(|| Problem::bad("The console can change only the built-in schema registry."))?;
    let request =
        registry::Request::new(method, path, body.map(|it| it.to_string()).unwrap_or_default().into())?;
    let response = registry.handle(request, &crate::registry::access(client, &context.state.config)).await?;
    serde_json::from_str(&response)
        .map_err(|error| Problem::unavailable(format!("Invalid response: {error}.")))
}

/// A subject as a path segment. An empty one would select another route.
fn segment(subject: &str) -> Result<String, Problem> {
    if subject.is_empty() { Err(Problem::bad("The subject must not be empty.")) } else { Ok(escape(subject)) }
}

#[derive(Deserialize)]
pub(super) struct Registration {
    name: String,
    #[serde(flatten)]
    definition: schemas::Definition,
}

pub(super) async fn register(
    context: &RequestContext<'_>,
    Registration { name, definition }: Registration,
) -> CallResult {
    client::names::check("subject", &name).map_err(Problem::of_name)?;
    send(context, "POST", &format!("/subjects/{}/versions", segment(&name)?), Some(json!(definition))).await
}

#[derive(Deserialize)]
pub(super) struct Compatibility {
    /// The subject, or `None` for the global level.
    name: Option<String>,
    /// `None` restores the default.
    level: Option<String>,
    confirm: Option<String>,
}

pub(super) async fn set_compatibility(
    context: &RequestContext<'_>,
    Compatibility { name, level, confirm }: Compatibility,
) -> CallResult {
    let path = match name {
        Some(name) => format!("/config/{}", segment(&name)?),
        None => "/config".to_owned(),
    };
    if let Some(level) = level {
        return send(context, "PUT", &path, Some(json!({ "compatibility": level }))).await;
    }
    // The registry can only delete all settings of a subject together.
    let settings = match send(context, "GET", &path, None).await {
        Err(Problem { status: StatusCode::NOT_FOUND, .. }) => return Ok(json!({})),
        settings => settings?,
    };
    let keys = settings.as_object().into_iter().flatten().map(|(key, _)| key.as_str());
    let others = keys.filter(|key| *key != "compatibilityLevel").collect::<Vec<_>>().join(", ");
    let warning = (!others.is_empty()).then(|| format!("This also resets these settings: {others}."));
    confirmation::require(warning, confirm.as_deref())?;
    send(context, "DELETE", &path, None).await
}
