//! A cache of the schemas that a query has fetched from the schema registry.
//!
//! Invariants: a statement cannot choose the registry; a schema that the registry lacks makes records bad, while an unavailable
//! registry is an error.
use crate::topic::damaged;
use anyhow::{Context as _, Result, ensure};
use client::registry::{self, RegistryError};
use log::Batch;
use rows::{Decoded, Decoder, Halt, Payloads, Schemas};
use schemas::{SchemaId, Type};
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::Mutex;

/// How many schema IDs one query may encounter.
const IDS_MAX: usize = 10_000;

#[derive(Clone, Debug)]
pub(crate) struct Registry {
    client: Option<registry::Registry>,
    known: Arc<Mutex<Schemas>>,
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

    /// Decodes records, and fetches their schemas as needed.
    pub(crate) async fn decode(
        &self,
        decoder: &Decoder,
        topic: &str,
        partition: i32,
        batches: &[Batch],
        offsets: &Range<i64>,
    ) -> Result<Decoded> {
        let mut known = self.known.lock().await;
        loop {
            match decoder.decode(partition, batches, offsets, &known) {
                Err(Halt::Schema(id)) => self.fetch(id, &mut known).await?,
                decoded => return decoded.map_err(|halt| damaged(topic, halt)),
            }
        }
    }

    /// The formats and types of sampled keys or values, newest schema first. The inner error says why there are none.
    pub(crate) async fn describe(
        &self,
        sample: &Payloads,
    ) -> Result<Result<Vec<(schemas::Format, Type)>, String>> {
        if self.existing().await?.is_none() {
            return Ok(Err("no schema registry is configured (--schema-registry)".to_owned()));
        }
        let (mut known, mut types) = (self.known.lock().await, Vec::new());
        let mut reason = "no sampled record has a schema ID".to_owned();
        for (id, payload) in sample.schemas.iter().rev() {
            self.fetch(*id, &mut known).await?;
            match &known[id] {
                Ok(schema) => types.push((schema.format(), schema.describe(Some(payload)))),
                Err(error) => reason.clone_from(error),
            }
        }
        Ok(if types.is_empty() { Err(reason) } else { Ok(types) })
    }

    /// The fields of all schemas that have been fetched.
    pub(crate) async fn known_fields(&self) -> Vec<Vec<rows::Field>> {
        self.known
            .lock()
            .await
            .values()
            .flatten()
            .map(|it| rows::framed::fields_of(&it.describe(None)))
            .collect()
    }

    async fn fetch(&self, id: SchemaId, known: &mut Schemas) -> Result<()> {
        if known.contains_key(&id) {
            return Ok(());
        }
        ensure!(known.len() < IDS_MAX, "the records have more than {IDS_MAX} schema IDs; check their format");
        let client = self
            .existing()
            .await?
            .context("the records need a schema; set --schema-registry, or declare avro_schema")?;
        let schema = match client.schema(id).await {
            Err(error) if error.is_missing() => Err(format!("the registry has no schema {id}")),
            Err(RegistryError::Invalid(error)) => Err(format!("schema {id}: {error}")),
            schema => Ok(schema?),
        };
        known.insert(id, schema);
        Ok(())
    }
}
