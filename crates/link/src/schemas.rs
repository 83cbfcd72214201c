//! Forwards the changes of the schema registry to the source's registry, which assigns the IDs while the source orders the writes.
//!
//! Invariant: a change is acknowledged only when this cluster has copied it, so a promotion cannot lose it.
//! Tested in `compat/links/test_schemas.py`.
use super::LinkContext;
use base::properties::{FILE_BYTES_MAX, Properties};
use client::kafka::{Isolation, Kafka, OffsetSpec};
use client::registry::{Registry, RegistryError};
use controller::link::{LinkRecord, LinkView};
use registry::{Code, Error, Request, TOPIC};
use serde_json::Value;
use std::path::Path;
use std::time::Duration;

/// The key of the link's client properties that enables forwarding.
pub(super) const URL_KEY: &str = "schema.registry.url";
/// The time limit for the source's registry, and then for the copy.
const TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The source's registry, if the link's client properties name one. An error contains no text from that file.
pub(super) async fn source_registry(
    context: &LinkContext,
    link: &LinkRecord,
) -> Result<Option<Registry>, String> {
    let (Some(path), disk) = (link.command_config.clone(), context.world.disk.clone()) else {
        return Ok(None);
    };
    let open = context.world.workers.blocking(move || {
        let properties = Properties::parse(&disk.read_file(Path::new(&path), FILE_BYTES_MAX).ok()?).ok()?;
        properties.get(URL_KEY).map(|urls| Registry::new(urls, &properties)).transpose().ok()
    });
    open.await
        .ok()
        .flatten()
        .ok_or_else(|| "the schema registry settings in the link's client properties are invalid".to_owned())
}

/// Executes an authorized change at the source. Returns `None` if the link leaves the change to this cluster.
pub async fn forward(context: &LinkContext, request: &Request) -> Result<Option<String>, Error> {
    let Some(link) = context.controller.view().link.clone().filter(|it| !it.state.accepts_writes()) else {
        return Ok(None);
    };
    if link.state.holds_writes() {
        return Err(Code::UNAVAILABLE.with("Changes are paused while the cluster link switches."));
    }
    let registry = source_registry(context, &link).await.map_err(|it| Code::STORE_ERROR.with(it))?;
    if registry.is_none() && !link.links(TOPIC) {
        return Ok(None);
    }
    let Some(mut registry) = registry.filter(|_| link.state.forwards()) else {
        return Err(Code::NOT_PERMITTED.with(format!(
            "This registry is a read-only copy. Send changes to the registry of the cluster link's source, or forward them with \
             {URL_KEY} in the link's client properties and `zoolog link forward`."
        )));
    };
    // A node with an outdated view must not write to the source after a promotion.
    if !context.broker.has_lease() {
        return Err(Code::UNAVAILABLE.with("This node has no contact with the quorum."));
    }
    registry.timeout = TIMEOUT;
    let (method, target, body) = request.to_parts()?;
    let unknown =
        |reason| Code::OUTCOME_UNKNOWN.with(format!("The change may or may not have been applied: {reason}"));
    let response =
        registry.request::<Value>(method, &target, body.as_ref()).await.map_err(|error| match error {
            RegistryError::Rejected { status, code, message } => {
                Code::of_response(status, code).with(message)
            }
            error => unknown(error.to_string()),
        })?;
    match tokio::time::timeout(TIMEOUT, wait_for_copy(context, &link)).await {
        Ok(true) => Ok(Some(response.to_string())),
        _ => Err(unknown(format!("the cluster link has not copied it from the source's {TOPIC}"))),
    }
}

/// Waits until the copy has all current records of the source. Returns false if the source no longer orders the writes.
async fn wait_for_copy(context: &LinkContext, link: &LinkView) -> bool {
    let Some(end) = end_offset(&context.source(link).kafka()).await else { return false };
    while end_offset(&context.local).await < Some(end) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let current = context.controller.synced_link().await.ok().flatten();
    current.is_some_and(|it| it.id == link.id && it.copies(TOPIC))
}

async fn end_offset(cluster: &Kafka) -> Option<i64> {
    cluster.offsets(TOPIC, &[0], OffsetSpec::End, Isolation::Uncommitted).await.ok()?.remove(&0)
}
