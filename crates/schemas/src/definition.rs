//! A schema as a registry stores and serves it, and the resolution of its references.
use crate::limits::{REFERENCE_DEPTH_MAX, REFERENCES_MAX, TOTAL_BYTES_MAX};
use crate::{Error, Guid, ensure, error, subject};
use md5::{Digest as _, Md5};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::HashMap;
use std::str::FromStr;
use std::sync::Arc;

/// A schema language.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Format {
    /// Apache Avro.
    #[default]
    Avro,
    /// Protocol Buffers, `proto2` and `proto3`.
    Protobuf,
    /// JSON Schema, drafts 4 to 2020-12.
    Json,
}

impl Format {
    /// The value of `schemaType`.
    pub fn name(self) -> &'static str {
        match self {
            Format::Avro => "AVRO",
            Format::Protobuf => "PROTOBUF",
            Format::Json => "JSON",
        }
    }
}

impl FromStr for Format {
    type Err = Error;

    fn from_str(name: &str) -> Result<Format, Error> {
        let mut all = [Format::Avro, Format::Protobuf, Format::Json].into_iter();
        all.find(|format| format.name().eq_ignore_ascii_case(name))
            .ok_or_else(|| error!("unknown schema type {name:.50}; use AVRO, PROTOBUF or JSON"))
    }
}

/// A reference to a registered schema.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reference {
    /// The Avro type name, Protobuf import path or `$ref` URL by which the schema is used.
    pub name: String,
    /// Its subject, relative to the context of the referring schema.
    pub subject: String,
    /// Its version.
    pub version: i32,
}

/// An unparsed schema. The serialized form is that of the REST API.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// The language.
    #[serde(rename = "schemaType", default, deserialize_with = "default_if_null")]
    pub format: Format,
    /// The schemas that it uses directly.
    #[serde(default, deserialize_with = "default_if_null", skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<Reference>,
    /// The text.
    #[serde(rename = "schema", serialize_with = "write_text", deserialize_with = "read_text")]
    pub text: Arc<str>,
}

fn default_if_null<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    input: D,
) -> Result<T, D::Error> {
    Option::deserialize(input).map(Option::unwrap_or_default)
}

fn write_text<S: Serializer>(text: &str, output: S) -> Result<S::Ok, S::Error> {
    output.serialize_str(text)
}

fn read_text<'de, D: Deserializer<'de>>(input: D) -> Result<Arc<str>, D::Error> {
    String::deserialize(input).map(Arc::from)
}

/// A resolved [`Reference`].
#[derive(Clone, Debug)]
pub struct Dependency {
    /// See [`Reference::name`].
    pub name: String,
    /// The text of the referenced schema.
    pub text: Arc<str>,
}

/// Why references could not be resolved.
#[derive(Debug, thiserror::Error)]
pub enum ResolveError {
    /// The lookup did not find this qualified subject and version.
    #[error("the referenced version {1} of subject '{0}' does not exist")]
    Missing(String, i32),
    /// The references exceed a limit or mix formats.
    #[error(transparent)]
    Invalid(#[from] Error),
}

/// Finds a schema by its qualified subject and its version.
type Lookup<'a, 'b> = &'b dyn Fn(&str, i32) -> Option<&'a Definition>;

impl Definition {
    /// The GUID of the schema. `extra` is whatever else distinguishes it, such as its metadata.
    pub fn guid(&self, extra: &[u8]) -> Guid {
        let mut digest = Md5::new();
        digest.update(self.text.as_bytes());
        for reference in &self.references {
            digest.update(&reference.name);
            digest.update(&reference.subject);
            digest.update(reference.version.to_be_bytes());
        }
        digest.update(extra);
        Guid(digest.finalize().into())
    }

    /// All schemas that this one, which is in `context`, references directly or indirectly. Each follows its own dependencies.
    ///
    /// # Errors
    /// See [`ResolveError`].
    pub fn resolve(&self, context: &str, lookup: Lookup) -> Result<Vec<Dependency>, ResolveError> {
        let mut resolver = Resolver { lookup, found: Vec::new(), heights: HashMap::new(), bytes: 0 };
        resolver.visit(self, context, 0)?;
        Ok(resolver.found)
    }
}

struct Resolver<'a, 'b> {
    lookup: Lookup<'a, 'b>,
    found: Vec<Dependency>,
    /// The longest chain below each name that was visited.
    heights: HashMap<String, usize>,
    bytes: usize,
}

impl Resolver<'_, '_> {
    /// Returns the length of the longest chain that starts at `schema`.
    fn visit(&mut self, schema: &Definition, context: &str, depth: usize) -> Result<usize, ResolveError> {
        self.bytes += schema.text.len() + schema.references.iter().map(|it| it.name.len() + 1).sum::<usize>();
        ensure!(
            self.bytes <= TOTAL_BYTES_MAX,
            "the schema and its references exceed {TOTAL_BYTES_MAX} bytes"
        );
        let mut height = 0;
        for Reference { name, subject, version } in &schema.references {
            let known = self.heights.get(name).copied();
            ensure!(
                depth + known.unwrap_or(0) < REFERENCE_DEPTH_MAX,
                "a chain of references is longer than {REFERENCE_DEPTH_MAX}"
            );
            if let Some(known) = known {
                height = height.max(known + 1);
                continue;
            }
            ensure!(
                self.heights.len() < REFERENCES_MAX,
                "the schema has more than {REFERENCES_MAX} references"
            );
            let subject = subject::qualify(context, subject);
            let Some(target) = (self.lookup)(&subject, *version) else {
                return Err(ResolveError::Missing(subject, *version));
            };
            ensure!(
                target.format == schema.format,
                "the referenced subject '{subject}' has another schema type"
            );
            self.heights.insert(name.clone(), 0);
            let below = self.visit(target, subject::split(&subject).0, depth + 1)?;
            self.heights.insert(name.clone(), below);
            height = height.max(below + 1);
            self.found.push(Dependency { name: name.clone(), text: target.text.clone() });
        }
        Ok(height)
    }
}
