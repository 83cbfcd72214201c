//! The schemas of Avro, from a registry that speaks Confluent's protocol.
//!
//! Invariants: only who starts the process names the registry, never a statement; a schema that the registry doesn't have makes records
//! bad, while a registry that doesn't answer is an error.
use crate::topic::damaged;
use anyhow::{Context as _, Result, bail, ensure};
use base::properties::Properties;
use client::Access;
use log::Batch;
use net::{WebAddress, WebError};
use rows::{Decoded, Decoder, Halt, Schemas, avro};
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::Mutex;

/// How long the registry's answer may be.
const ANSWER_BYTES_MAX: usize = 4 << 20;
/// How many ids one query may meet.
const IDS_MAX: usize = 10_000;

/// The registry, if there is one, and what it has said.
#[derive(Clone, Debug)]
pub(crate) struct Registry {
    url: Option<String>,
    known: Arc<Mutex<Schemas>>,
}

impl Registry {
    pub(crate) fn new(url: Option<&str>) -> Result<Registry> {
        let url = url.filter(|url| !url.is_empty()).map(|url| url.trim_end_matches('/').to_owned());
        ensure!(
            url.as_deref().is_none_or(|url| WebAddress::parse(url).is_some()),
            "--schema-registry takes http://HOST:PORT or https://HOST:PORT, without credentials"
        );
        Ok(Registry { url, known: Arc::default() })
    }

    pub(crate) fn is_named(&self) -> bool {
        self.url.is_some()
    }

    /// The rows of records, for which the registry is asked as needed.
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
                Err(Halt::Schema(id)) => {
                    ensure!(
                        known.len() < IDS_MAX,
                        "topic {topic} has more than {IDS_MAX} Avro schema IDs; check its format"
                    );
                    known.insert(id, self.schema(id).await?);
                }
                decoded => return decoded.map_err(|halt| damaged(topic, halt)),
            }
        }
    }

    /// A schema, or why the registry has none that fits.
    pub(crate) async fn schema(&self, id: u32) -> Result<Result<avro::Schema, String>> {
        let Some(address) =
            self.url.as_ref().and_then(|url| WebAddress::parse(&format!("{url}/schemas/ids/{id}")))
        else {
            bail!("Avro requires a schema; set --schema-registry, or declare avro_schema");
        };
        let mut properties = Properties::default();
        properties.push("security.protocol", if address.is_encrypted() { "SSL" } else { "PLAINTEXT" });
        let answer = match address.get(Access::for_kafka(&properties)?.tls.as_deref(), ANSWER_BYTES_MAX).await
        {
            Err(WebError::Status { status: 404, .. }) => {
                return Ok(Err(format!("the registry has no schema {id}")));
            }
            answer => answer.with_context(|| format!("the schema registry request to {address} failed"))?,
        };
        let answer: serde_json::Value =
            serde_json::from_slice(&answer).with_context(|| format!("{address} did not return JSON"))?;
        Ok(avro::Schema::parse(answer["schema"].as_str().unwrap_or_default())
            .map_err(|reason| format!("schema {id}: {reason}")))
    }
}
