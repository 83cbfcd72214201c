//! Encodes the JSON of a new record with the latest schemas of its topic, as `zoolog write --schema` does.
use super::problem::Problem;
use bytes::Bytes;
use client::registry::{Registry, RegistryError};
use schemas::{Encoded, Part, Rounding, SchemaId};

/// Encodes a key or value in place if its subject exists. Returns a sentence that says how.
pub(super) async fn encode(
    registry: &Registry,
    topic: &str,
    part: Part,
    data: &mut Bytes,
) -> Result<Option<String>, Problem> {
    let (subject, name) = (part.subject(topic), part.name());
    let unavailable = |error: RegistryError| {
        let Problem { status, text } = error.into();
        Problem::new(
            status,
            format!("Nothing was written, because the subject {subject} cannot be read: {text}"),
        )
    };
    let latest = match registry.version(&subject, None).await {
        Err(error) if error.is_missing() => return Ok(None),
        latest => latest.map_err(unavailable)?,
    };
    let schema = registry.parse(&latest.subject, &latest.definition).await.map_err(unavailable)?;
    let source = format!("version {} of {subject}", latest.version);
    let json =
        String::from_utf8(data.to_vec()).map_err(|_| Problem::bad(format!("The {name} is not UTF-8.")))?;
    let encoded = tokio::task::spawn_blocking(move || schema.encode(&json, None)).await;
    let Encoded { payload, rounding } = encoded
        .map_err(|error| Problem::unavailable(format!("Request failed: {error}.")))?
        .map_err(|error| Problem::bad(format!("The {name} does not match {source}: {error}.")))?;
    *data = SchemaId::Id(latest.id).frame(&payload).into();
    let rounded =
        rounding.map(|Rounding { given, stored }| format!(", and {given:.60} is stored as {stored}"));
    Ok(Some(format!("The {name} is encoded with {source}{}.", rounded.unwrap_or_default())))
}
