//! Shows framed keys and values as JSON. Data that cannot be decoded stays as it is, because any binary data can look framed.
use super::{Registry, RegistryError};
use log::{Batch, RecordView, Scratch};
use schemas::{Part, Schema, SchemaId};
use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

/// The number of unknown IDs in keys, and in values, after which no more are looked up.
const MISSES_MAX: usize = 100;
/// The number of new IDs that are looked up for one fetch.
const LOOKUPS_MAX: usize = 1_000;
/// The size of the texts of the cached schemas.
const CACHE_BYTES_MAX: usize = 16 << 20;

/// A cache of the schemas that the records of one topic use. Clones share the parsed schemas.
#[derive(Clone, Debug, Default)]
pub struct Decoder {
    /// Keys and values are apart, because their subjects can be in different contexts.
    schemas: HashMap<(Part, SchemaId), Option<Arc<Schema>>>,
    bytes: usize,
    misses: [usize; 2],
    problem: Arc<OnceLock<String>>,
    has_plain_unions: bool,
}

/// The JSON of a record's key and value, where they could be decoded.
#[derive(Debug, Default)]
pub struct Decoded {
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    /// The bytes of JSON that were written, including failed attempts.
    pub cost: usize,
    /// Whether the value of an Avro union names its branch.
    pub has_named_branch: bool,
}

impl Decoded {
    /// The record with JSON in place of its framed data.
    pub fn apply<'a>(&'a self, mut record: RecordView<'a>) -> RecordView<'a> {
        record.key = self.key.as_deref().or(record.key);
        record.value = self.value.as_deref().or(record.value);
        record
    }
}

fn unframe<'a>(record: &RecordView<'a>, part: Part) -> Option<(SchemaId, Cow<'a, [u8]>)> {
    let header =
        record.headers().filter(|it| it.key == part.header().as_bytes()).last().and_then(|it| it.value);
    let data = if part == Part::Key { record.key } else { record.value };
    SchemaId::unframe(data?, header).filter(|it| !matches!(it.0, SchemaId::Id(..=0)))
}

impl Decoder {
    /// A decoder that never names the branch of an Avro union.
    pub fn with_plain_unions() -> Decoder {
        Decoder { has_plain_unions: true, ..Decoder::default() }
    }

    /// The IDs in `batches` that [`Decoder::load`] has to fetch.
    pub fn missing(&mut self, batches: &[Batch]) -> Vec<(Part, SchemaId)> {
        if self.bytes > CACHE_BYTES_MAX {
            self.schemas.retain(|_, schema| schema.is_none());
            self.bytes = 0;
        }
        let (mut scratch, mut missing) = (Scratch::new(), Vec::new());
        for part in [Part::Value, Part::Key].into_iter().filter(|it| self.misses[*it as usize] < MISSES_MAX) {
            missing.push((part, Vec::new()));
        }
        for batch in batches.iter().filter(|it| !it.header().is_control()) {
            for record in batch.records(&mut scratch).into_iter().flatten().map_while(Result::ok) {
                for (part, ids) in missing.iter_mut().filter(|it| it.1.len() < LOOKUPS_MAX) {
                    ids.extend(
                        unframe(&record, *part)
                            .map(|it| it.0)
                            .filter(|id| !self.schemas.contains_key(&(*part, *id)) && !ids.contains(id)),
                    );
                }
            }
        }
        missing.into_iter().flat_map(|(part, ids)| ids.into_iter().map(move |id| (part, id))).collect()
    }

    /// Fetches the schemas of records of `topic`. One that is missing, forbidden or invalid is reported by [`Decoder::problem`].
    ///
    /// # Errors
    /// The registry is unavailable. No more schemas are fetched after that.
    pub async fn load(
        &mut self,
        registry: &Registry,
        topic: &str,
        ids: Vec<(Part, SchemaId)>,
    ) -> Result<(), RegistryError> {
        if !ids.is_empty() && !registry.exists().await? {
            self.misses = [MISSES_MAX; 2];
        }
        for (part, id) in ids {
            if self.misses[part as usize] >= MISSES_MAX {
                continue;
            }
            if self.bytes > 2 * CACHE_BYTES_MAX {
                self.problem.get_or_init(|| "the records use too many schemas".to_owned());
                break;
            }
            let schema = registry.schema_of(&part.subject(topic), id).await;
            if let Err(error) = &schema {
                self.problem.get_or_init(|| error.to_string());
                self.misses[part as usize] += 1;
                if matches!(error, RegistryError::Unavailable(_)) {
                    self.misses = [MISSES_MAX; 2];
                    return Err(error.clone());
                }
            }
            self.bytes += schema.as_ref().map_or(0, Schema::source_bytes);
            self.schemas.insert((part, id), schema.ok().map(Arc::new));
        }
        Ok(())
    }

    /// Decodes a record with the cached schemas, to at most `bytes_max` for each part.
    pub fn decode(&self, record: &RecordView<'_>, bytes_max: usize) -> Decoded {
        let (mut cost, mut has_named_branch) = (0, false);
        let [key, value] = [Part::Key, Part::Value].map(|part| {
            let ((id, payload), mut json) = (unframe(record, part)?, Vec::new());
            let decoded = self.schemas.get(&(part, id))?.as_ref()?.display(
                &payload,
                !self.has_plain_unions,
                bytes_max,
                &mut json,
            );
            cost += json.len();
            has_named_branch |= decoded
                .map_err(|error| {
                    self.problem.get_or_init(|| format!("offset {}, schema {id}: {error}", record.offset))
                })
                .ok()?;
            Some(json)
        });
        Decoded { key, value, cost, has_named_branch }
    }

    /// The first reason why framed data was not decoded.
    pub fn problem(&self) -> Option<&str> {
        self.problem.get().map(String::as_str)
    }
}
