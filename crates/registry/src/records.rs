//! The records of `_schemas`, in Confluent's format. Unknown key types are skipped and unknown fields are kept.
//!
//! One use of the format is our own. When the last version of an ID is deleted permanently, a CONFIG record for a reserved
//! subject keeps the ID and its GUID. Otherwise compaction would let the ID be assigned again. Other registries ignore it.
use schemas::{Definition, Format, Guid, Reference, subject};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The prefix of the subjects that record retired IDs.
pub(crate) const RETIRED_PREFIX: &str = "__zoolog_retired_id_";
/// The field of a CONFIG value that holds the compatibility level.
pub(crate) const LEVEL: &str = "compatibilityLevel";
/// The field of a configuration that is false if new schemas get only the checks of imported ones.
pub(crate) const VALIDATES: &str = "validateNewSchemas";
/// The Boolean fields of a configuration.
pub(crate) const SWITCHES: [&str; 2] = ["normalize", VALIDATES];

pub(crate) type Fields = Map<String, Value>;

/// A version of a subject.
#[derive(Debug, Default)]
pub(crate) struct Version {
    pub(crate) subject: String,
    pub(crate) number: i32,
    pub(crate) id: i32,
    pub(crate) guid: Guid,
    pub(crate) definition: Definition,
    /// `metadata`, `ruleSet` and unknown fields.
    pub(crate) extra: Fields,
    pub(crate) timestamp: i64,
    /// The offset of its record, which orders the versions of an ID.
    pub(crate) offset: i64,
    pub(crate) deleted: AtomicBool,
    /// See [`Definition::outline`].
    pub(crate) outline: u64,
    /// The hashes of the formatted and of the canonical text, or `None` if it cannot be parsed.
    pub(crate) fingerprints: [OnceLock<Option<[u8; 32]>>; 2],
    /// The positions at which the rest of the subject is the name of a record in the schema.
    pub(crate) record_name_starts: OnceLock<Vec<usize>>,
}

impl Version {
    pub(crate) fn context(&self) -> &str {
        subject::split(&self.subject).0
    }

    pub(crate) fn is_deleted(&self) -> bool {
        self.deleted.load(Relaxed)
    }

    pub(crate) fn metadata(&self) -> Option<&Value> {
        self.extra.get("metadata")
    }

    pub(crate) fn has_same_schema(&self, other: &Version) -> bool {
        self.definition == other.definition && self.metadata() == other.metadata()
    }

    /// The qualified subjects and the versions that it references.
    pub(crate) fn targets(&self) -> impl Iterator<Item = (String, i32)> {
        self.definition
            .references
            .iter()
            .map(|it| (subject::qualify(self.context(), &it.subject), it.version))
    }

    pub(crate) fn computed_guid(&self) -> Guid {
        let mut extra = Vec::new();
        if let Some(metadata) = self.metadata() {
            ["tags", "properties", "sensitive"]
                .into_iter()
                .for_each(|key| flatten(&metadata[key], &mut extra));
        }
        flatten(self.extra.get("ruleSet").unwrap_or(&Value::Null), &mut extra);
        self.definition.guid(&extra)
    }

    /// The JSON of a record or a response.
    pub(crate) fn body(&self) -> Body<'_> {
        Body {
            subject: Some(&self.subject),
            version: Some(self.number),
            id: Some(self.id),
            guid: self.guid.to_string(),
            schema_type: self.definition.format,
            references: &self.definition.references,
            extra: &self.extra,
            schema: &self.definition.text,
            ts: self.timestamp,
            deleted: self.is_deleted(),
        }
    }
}

/// Appends the keys and strings of a value, with keys in sorted order.
fn flatten(value: &Value, bytes: &mut Vec<u8>) {
    match value {
        Value::Null => {}
        Value::String(text) => bytes.extend(text.bytes()),
        Value::Array(items) => items.iter().for_each(|it| flatten(it, bytes)),
        Value::Object(fields) => {
            for (key, value) in std::collections::BTreeMap::from_iter(fields) {
                bytes.extend(key.bytes());
                flatten(value, bytes);
            }
        }
        other => bytes.extend(other.to_string().bytes()),
    }
}

/// Whether a value contains nothing but nulls and empty collections. Clients send those for absent fields.
pub(crate) fn is_empty(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_empty),
        other => other.is_null(),
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Body<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) subject: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<i32>,
    pub(crate) guid: String,
    pub(crate) schema_type: Format,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    pub(crate) references: &'a [Reference],
    #[serde(flatten)]
    pub(crate) extra: &'a Fields,
    pub(crate) schema: &'a str,
    pub(crate) ts: i64,
    pub(crate) deleted: bool,
}

pub(crate) fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("all keys are strings")
}

/// A setting that a subject inherits from its context, and a context from the registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Setting {
    Config,
    Mode,
}

/// The key of a record. The subject of a global setting is empty.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Key {
    Schema(String, i32),
    Setting(Setting, String),
    DeleteSubject(String),
    ClearSubject(String),
    Context(String),
}

#[derive(Default, Serialize, Deserialize)]
struct KeyFields {
    keytype: String,
    subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(skip_serializing)]
    context: Option<String>,
    magic: Option<i32>,
}

impl Key {
    /// Compaction compares these bytes, so the order of the fields is fixed.
    pub(crate) fn encode(&self) -> String {
        let (keytype, subject, version) = match self {
            Key::Schema(subject, version) => ("SCHEMA", subject, Some(*version)),
            Key::Setting(Setting::Config, subject) => ("CONFIG", subject, None),
            Key::Setting(Setting::Mode, subject) => ("MODE", subject, None),
            Key::DeleteSubject(subject) => ("DELETE_SUBJECT", subject, None),
            Key::ClearSubject(subject) => ("CLEAR_SUBJECT", subject, None),
            Key::Context(name) => {
                return json!({ "keytype": "CONTEXT", "tenant": "default", "context": name, "magic": 0 })
                    .to_string();
            }
        };
        let (subject, magic) =
            (Some(subject.clone()).filter(|it| !it.is_empty()), Some(version.is_some().into()));
        to_json(&KeyFields { keytype: keytype.to_owned(), subject, version, context: None, magic })
    }

    fn parse(bytes: &[u8]) -> serde_json::Result<Option<Key>> {
        let KeyFields { keytype, subject, version, context, .. } = serde_json::from_slice(bytes)?;
        let subject = subject.unwrap_or_default();
        Ok(match keytype.as_str() {
            "SCHEMA" => version.map(|version| Key::Schema(subject, version)),
            "CONFIG" => Some(Key::Setting(Setting::Config, subject)),
            "MODE" => Some(Key::Setting(Setting::Mode, subject)),
            "DELETE_SUBJECT" => Some(Key::DeleteSubject(subject)),
            "CLEAR_SUBJECT" => Some(Key::ClearSubject(subject)),
            "CONTEXT" => context.map(Key::Context),
            _ => None,
        })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaFields {
    #[serde(rename = "subject")]
    _subject: Option<serde::de::IgnoredAny>,
    #[serde(rename = "version")]
    _version: Option<serde::de::IgnoredAny>,
    id: i32,
    guid: Option<String>,
    schema_type: Option<Format>,
    references: Option<Vec<Reference>>,
    schema: String,
    ts: Option<i64>,
    deleted: Option<bool>,
    #[serde(flatten)]
    extra: Fields,
}

/// The value of a record.
pub(crate) enum Content {
    Tombstone,
    Version(std::sync::Arc<Version>),
    /// Also for a schema that cannot be read, whose ID must still not be assigned again.
    Fields(Fields),
}

/// A parsed record.
pub(crate) struct Record {
    pub(crate) key: Key,
    /// The bytes of the key, if another registry wrote them differently.
    pub(crate) spelling: Option<String>,
    pub(crate) content: Content,
}

impl Record {
    /// Returns `None` for an unknown key type.
    pub(crate) fn parse(
        offset: i64,
        timestamp: i64,
        bytes: &[u8],
        value: Option<&[u8]>,
    ) -> serde_json::Result<Option<Record>> {
        let Some(key) = Key::parse(bytes)? else { return Ok(None) };
        let content = match (&key, value) {
            (_, None | Some([])) => Content::Tombstone,
            (Key::Schema(subject, number), Some(value)) => {
                match serde_json::from_slice::<SchemaFields>(value) {
                    Ok(fields) => {
                        Content::Version(fields.into_version(subject, *number, offset, timestamp).into())
                    }
                    Err(error) => {
                        tracing::error!(offset, subject, %error, "skipping an unreadable schema in _schemas");
                        Content::Fields(serde_json::from_slice(value)?)
                    }
                }
            }
            (_, Some(value)) => Content::Fields(serde_json::from_slice(value)?),
        };
        let spelling =
            (key.encode().as_bytes() != bytes).then(|| String::from_utf8_lossy(bytes).into_owned());
        Ok(Some(Record { key, spelling, content }))
    }
}

impl SchemaFields {
    fn into_version(mut self, subject: &str, number: i32, offset: i64, timestamp: i64) -> Version {
        self.extra.retain(|_, value| !is_empty(value));
        let mut version = Version {
            subject: subject.to_owned(),
            number,
            id: self.id,
            definition: Definition {
                format: self.schema_type.unwrap_or_default(),
                references: self.references.unwrap_or_default(),
                text: self.schema.into(),
            },
            extra: self.extra,
            timestamp: self.ts.unwrap_or(timestamp),
            offset,
            deleted: self.deleted.unwrap_or(false).into(),
            ..Version::default()
        };
        version.outline = version.definition.outline();
        version.guid = self.guid.as_deref().and_then(Guid::parse).unwrap_or_else(|| version.computed_guid());
        version
    }
}
