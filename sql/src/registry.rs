//! A cache of the schemas that a query has fetched from the schema registry.
//!
//! Invariants: a statement cannot choose the registry; a schema that the registry lacks makes records bad, while an unavailable
//! registry is an error.
use crate::topic::damaged;
use anyhow::{Context as _, Result, ensure};
use client::registry::{self, RegistryError};
use log::Batch;
use rows::{Decoded, Decoder, Halt, Payloads, Schemas};
use schemas::{Part, Schema, SchemaId, Type};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::Mutex;

/// How many schema IDs one query may encounter in a topic.
const IDS_MAX: usize = 10_000;

#[derive(Clone, Debug)]
pub(crate) struct Registry {
    client: Option<registry::Registry>,
    /// By topic, because an ID means different schemas in different contexts.
    known: Arc<Mutex<HashMap<String, Schemas>>>,
}

impl Registry {
    pub(crate) fn new(client: Option<registry::Registry>) -> Registry {
        Registry { client, known: Arc::default() }
    }

    /// The client, unless the cluster turns out to have no registry.
    async fn existing(&self) -> Result<Option<&registry::Registry>> {
        let Some(client) = &self.client else { return Ok(None) };
        Ok(client.exists().await?.then_some(client))
    }

    async fn required(&self) -> Result<&registry::Registry> {
        self.existing()
            .await?
            .context("there is no schema registry; set schema.registry.listeners or --schema-registry")
    }

    /// Registers a schema, unless the subject has it already.
    pub(crate) async fn register(
        &self,
        subject: &str,
        format: schemas::Format,
        text: &str,
    ) -> Result<SchemaId> {
        let path = format!("/subjects/{}/versions", registry::escape(subject));
        let body = json!({ "schemaType": format.name(), "schema": text });
        let response: Value = self.required().await?.request("POST", &path, Some(&body)).await?;
        let id = response["id"].as_i64().and_then(|id| id.try_into().ok());
        id.map(SchemaId::Id).context("the response of the registry has no schema ID")
    }

    /// The latest version of a subject.
    pub(crate) async fn latest(&self, subject: &str) -> Result<(SchemaId, Schema)> {
        let client = self.required().await?;
        let version = client.version(subject, None).await?;
        Ok((SchemaId::Id(version.id), client.parse(subject, &version.definition).await?))
    }

    /// Decodes records, and fetches their schemas as needed.
    pub(crate) async fn decode(
        &self,
        decoder: &Decoder,
        topic: &str,
        partition: i32,
        batches: &[Batch],
        offsets: &Range<i64>,
    ) -> Result<Decoded> {
        let mut all = self.known.lock().await;
        let known = all.entry(topic.to_owned()).or_default();
        loop {
            match decoder.decode(partition, batches, offsets, known) {
                Err(Halt::Schema(part, id)) => self.fetch(topic, part, id, known).await?,
                decoded => return decoded.map_err(|halt| damaged(topic, halt)),
            }
        }
    }

    /// The formats and types of sampled keys or values, newest schema first. The inner error explains why there are none.
    pub(crate) async fn describe(
        &self,
        topic: &str,
        part: Part,
        sample: &Payloads,
    ) -> Result<Result<Vec<(schemas::Format, Type)>, String>> {
        if self.existing().await?.is_none() {
            return Ok(Err("no schema registry is configured (--schema-registry)".to_owned()));
        }
        let (mut all, mut types) = (self.known.lock().await, Vec::new());
        let known = all.entry(topic.to_owned()).or_default();
        let mut reason = "no sampled record has a schema ID".to_owned();
        for (id, payload) in sample.schemas.iter().rev() {
            self.fetch(topic, part, *id, known).await?;
            match &known[&(part, *id)] {
                Ok(schema) => types.push((schema.format(), schema.describe(Some(payload)))),
                Err(error) => reason.clone_from(error),
            }
        }
        Ok(if types.is_empty() { Err(reason) } else { Ok(types) })
    }

    /// The fields of the value schemas of a topic that have been fetched.
    pub(crate) async fn known_fields(&self, topic: &str) -> Vec<Vec<rows::Field>> {
        let all = self.known.lock().await;
        let values = all.get(topic).into_iter().flatten().filter(|((part, _), _)| *part == Part::Value);
        values
            .filter_map(|(_, it)| Some(rows::framed::fields_of(&it.as_ref().ok()?.describe(None))))
            .collect()
    }

    async fn fetch(&self, topic: &str, part: Part, id: SchemaId, known: &mut Schemas) -> Result<()> {
        if known.contains_key(&(part, id)) {
            return Ok(());
        }
        ensure!(known.len() < IDS_MAX, "the records have more than {IDS_MAX} schema IDs; check their format");
        let client = self
            .existing()
            .await?
            .context("the records need a schema; set --schema-registry, or declare avro_schema")?;
        let schema = match client.schema_of(&part.subject(topic), id).await {
            Err(error) if error.is_missing() => Err(format!("the registry has no schema {id}")),
            Err(RegistryError::Invalid(error)) => Err(format!("schema {id}: {error}")),
            schema => Ok(schema?),
        };
        known.insert((part, id), schema);
        Ok(())
    }
}
