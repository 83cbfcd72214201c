//! A schema as a registry stores and serves it, and the resolution of its references.
use crate::json_schema::{DEFAULT_BASE, document_uri, join};
use crate::limits::{NAME_BYTES_MAX, REFERENCE_DEPTH_MAX, REFERENCES_MAX, TOTAL_BYTES_MAX};
use crate::{Error, Guid, ensure, error, subject};
use md5::{Digest as _, Md5};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::{BTreeSet, HashMap};
use std::str::FromStr;
use std::sync::Arc;

/// A schema language.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Format {
    /// Apache Avro.
    #[default]
    Avro,
    /// Protocol Buffers, `proto2`, `proto3` and editions.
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
    /// See [`Reference::name`]. In JSON Schema it can be the resolved name.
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
    /// If references use one name for several versions, Protobuf takes the direct reference or else the latest version, because
    /// that has all fields. The other formats take the first, as Confluent's serializers do. In JSON Schema, the names are
    /// then resolved against the documents that use them, so `id.json` in two directories names two documents.
    ///
    /// # Errors
    /// See [`ResolveError`].
    pub fn resolve(&self, context: &str, lookup: Lookup) -> Result<Vec<Dependency>, ResolveError> {
        self.resolver(context, lookup).map(|it| it.found)
    }

    /// Checks that each name in the references of a new schema has one meaning, so that no field or type is hidden. The names
    /// that are ambiguous in `previous`, the latest version of the subject, may stay so.
    ///
    /// # Errors
    /// A name refers to different schemas, unless the one that is used is a later version of a Protobuf file.
    pub fn check_references(
        &self,
        previous: Option<&Definition>,
        context: &str,
        lookup: Lookup,
    ) -> Result<(), ResolveError> {
        let resolver = self.resolver(context, lookup)?;
        let previous = previous.and_then(|it| it.resolver(context, lookup).ok());
        let inherited = BTreeSet::from_iter(previous.iter().flat_map(Resolver::conflicts).map(|it| it.0));
        for (name, used, hidden) in resolver.conflicts() {
            ensure!(
                inherited.contains(name),
                "the references use the name {:.200} for version {} of subject '{}' and for version {} of subject '{}'; \
                 {}",
                name.trim_start_matches(DEFAULT_BASE),
                used.1,
                used.0,
                hidden.1,
                hidden.0,
                if used.0 == hidden.0 {
                    "make them refer to the same version"
                } else {
                    "give them different names"
                }
            );
        }
        Ok(())
    }

    fn resolver<'a, 'b>(
        &self,
        context: &str,
        lookup: Lookup<'a, 'b>,
    ) -> Result<Resolver<'a, 'b>, ResolveError> {
        let by_name = self.resolve_names(context, None, lookup)?;
        if self.format != Format::Json || by_name.conflicts().next().is_none() {
            return Ok(by_name);
        }
        // A stored schema stays readable if its documents exceed a limit once they are told apart.
        match self.resolve_names(context, Some(DEFAULT_BASE), lookup) {
            Err(ResolveError::Invalid(_)) => Ok(by_name),
            by_uri => by_uri,
        }
    }

    /// With the `uri` of this schema, names are compared as resolved URIs, and otherwise as they are written.
    fn resolve_names<'a, 'b>(
        &self,
        context: &str,
        uri: Option<&str>,
        lookup: Lookup<'a, 'b>,
    ) -> Result<Resolver<'a, 'b>, ResolveError> {
        let is_protobuf = self.format == Format::Protobuf;
        let direct = self.references.iter().rev().filter(|_| is_protobuf);
        let direct: HashMap<_, _> = direct.map(|it| (it.name.clone(), it.target(context))).collect();
        let (mut targets, mut passes) = (direct.clone(), 0);
        loop {
            let (found, hidden, heights) = Default::default();
            let mut resolver = Resolver { lookup, is_protobuf, found, targets, hidden, heights, bytes: 0 };
            resolver.visit(self, context, uri, 0)?;
            let mut preferred = resolver.targets.clone();
            for (name, hidden) in
                resolver.hidden.iter().filter(|it| is_protobuf && !direct.contains_key(&it.0))
            {
                if is_later(hidden, &preferred[name]) {
                    preferred.insert(name.clone(), hidden.clone());
                }
            }
            // A later version can have other references, which need another pass.
            passes += 1;
            if preferred == resolver.targets || passes == REFERENCE_DEPTH_MAX {
                return Ok(resolver);
            }
            targets = preferred;
        }
    }
}

/// A qualified subject and a version.
type Target = (String, i32);

fn is_later(a: &Target, b: &Target) -> bool {
    a.0 == b.0 && a.1 > b.1
}

impl Reference {
    fn target(&self, context: &str) -> Target {
        (subject::qualify(context, &self.subject), self.version)
    }
}

struct Resolver<'a, 'b> {
    lookup: Lookup<'a, 'b>,
    is_protobuf: bool,
    found: Vec<Dependency>,
    /// The version that is used for each name.
    targets: HashMap<String, Target>,
    /// The names and versions of the references for which another version is used.
    hidden: BTreeSet<(String, Target)>,
    /// The longest chain below each name that was visited.
    heights: HashMap<String, usize>,
    bytes: usize,
}

impl Resolver<'_, '_> {
    /// The names that refer to different schemas, each with the version that is used and one that is hidden.
    fn conflicts(&self) -> impl Iterator<Item = (&str, &Target, &Target)> {
        let all = self.hidden.iter().map(|(name, hidden)| (name.as_str(), &self.targets[name], hidden));
        all.filter(|(_, used, hidden)| {
            (self.lookup)(&used.0, used.1) != (self.lookup)(&hidden.0, hidden.1)
                && !(self.is_protobuf && is_later(used, hidden))
        })
    }

    /// Returns the length of the longest chain that starts at `schema`.
    fn visit(
        &mut self,
        schema: &Definition,
        context: &str,
        uri: Option<&str>,
        depth: usize,
    ) -> Result<usize, ResolveError> {
        self.bytes += schema.text.len() + schema.references.iter().map(|it| it.name.len() + 1).sum::<usize>();
        ensure!(
            self.bytes <= TOTAL_BYTES_MAX,
            "the schema and its references exceed {TOTAL_BYTES_MAX} bytes"
        );
        let (mut height, base) = (0, uri.map(|it| document_uri(it, &schema.text)));
        for reference in &schema.references {
            let resolved = base.as_ref().map(|it| join(it, &reference.name));
            let (name, own) = (resolved.as_ref().unwrap_or(&reference.name), reference.target(context));
            ensure!(
                resolved.as_ref().is_none_or(|it| it.len() <= NAME_BYTES_MAX),
                "a name exceeds {NAME_BYTES_MAX} bytes"
            );
            let used = self.targets.entry(name.clone()).or_insert_with(|| own.clone()).clone();
            if used != own && self.hidden.len() < REFERENCES_MAX {
                self.hidden.insert((name.clone(), own));
            }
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
            let (subject, version) = used;
            let Some(target) = (self.lookup)(&subject, version) else {
                return Err(ResolveError::Missing(subject, version));
            };
            ensure!(
                target.format == schema.format,
                "the referenced subject '{subject}' has another schema type"
            );
            self.heights.insert(name.clone(), 0);
            let below = self.visit(target, subject::split(&subject).0, resolved.as_deref(), depth + 1)?;
            self.heights.insert(name.clone(), below);
            height = height.max(below + 1);
            self.found.push(Dependency { name: name.clone(), text: target.text.clone() });
        }
        Ok(height)
    }
}
