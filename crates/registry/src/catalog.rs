//! What queries and changes share: finding versions, parsing submitted schemas, and comparing them with stored ones.
use crate::error::require;
use crate::memory::Reservation;
use crate::records::{LEVEL, Setting, VALIDATES, Version, is_empty};
use crate::request::{LATEST, Request};
use crate::state::State;
use crate::{Access, Code, Error, Result};
use base::{Clock, RwLock};
use schemas::{Compatibility, Definition, Format, MemoryEstimate, Reference, Schema, subject};
use serde::Deserialize;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use std::sync::Arc;

/// How long one request may compare schemas.
const COMPARISON_MS_MAX: u64 = 5_000;
/// The size of the metadata of a schema.
const METADATA_BYTES_MAX: usize = 64 << 10;

/// One request's access to the state. It holds the lock only for lookups.
pub(crate) struct Catalog<'a> {
    pub(crate) state: &'a RwLock<State>,
    pub(crate) clock: &'a dyn Clock,
    pub(crate) reservation: Reservation<'a>,
    deadline_ms: u64,
}

/// The body of a request that carries a schema.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Submission {
    schema: Option<String>,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    metadata: Value,
    rule_set: Value,
    id: Option<i32>,
    guid: Option<String>,
    version: Option<i32>,
}

/// A submitted schema.
pub(crate) struct Candidate {
    /// Its ID and number are 0 unless the request has them.
    pub(crate) version: Version,
    /// A text that cannot be parsed still matches a version that another registry has stored.
    parsed: Result<Schema>,
    /// The text before it was reformatted.
    pub(crate) submitted: Arc<str>,
    pub(crate) normalize: bool,
}

impl Candidate {
    /// Frees the parsed schema.
    pub(crate) fn into_version(self) -> Version {
        self.version
    }

    pub(crate) fn schema(&self) -> Result<&Schema> {
        self.parsed.as_ref().map_err(Error::clone)
    }

    /// Whether it equals the stored versions whose canonical text is the same, and not only those whose formatted text is.
    /// A descriptor has fully qualified type names, so it equals its source text only in the canonical form.
    pub(crate) fn is_compared_canonically(&self) -> bool {
        self.normalize || self.version.definition.format == Format::Protobuf
    }

    pub(crate) fn fingerprint(&self, is_canonical: bool) -> Result<Option<[u8; 32]>> {
        let schema = self.schema()?;
        Ok(*self.version.fingerprints[usize::from(is_canonical)]
            .get_or_init(|| Some(fingerprint(schema, is_canonical))))
    }

    pub(crate) fn has_references_of(&self, old: &Version) -> bool {
        let references = |it: &Version| {
            BTreeSet::from_iter(it.definition.references.iter().map(|it| it.name.clone()).zip(it.targets()))
        };
        references(old) == references(&self.version)
    }
}

/// Returns `None` for a schema that cannot be parsed, and keeps the errors that do not depend on the schema alone.
pub(crate) fn unless_invalid<T>(parsed: Result<T>) -> Result<Option<T>> {
    parsed
        .map(Some)
        .or_else(|error| if error.error_code == Code::INVALID_SCHEMA { Ok(None) } else { Err(error) })
}

pub(crate) fn version_not_found(number: i32) -> Error {
    Code::VERSION_NOT_FOUND.with(format!("Version {number} not found."))
}

pub(crate) fn hash(text: &str) -> [u8; 32] {
    Sha256::digest(text).into()
}

fn fingerprint(schema: &Schema, is_canonical: bool) -> [u8; 32] {
    hash(&if is_canonical { schema.canonical_text() } else { schema.text(false) })
}

/// Whether Protobuf text looks as if a registry has formatted it. Other registries print options and ranges in their own way.
fn has_stored_layout(text: &str, formatted: &str) -> bool {
    let indentation =
        text.lines().find(|it| it.starts_with([' ', '\t'])).map(|it| it.len() - it.trim_start().len());
    let comments = |it: &str| it.matches("//").count() + it.matches("/*").count();
    text.split('\n').next() == formatted.split('\n').next()
        && text.ends_with('\n')
        && indentation.is_none_or(|it| it == 2)
        && comments(text) == comments(formatted)
}

impl<'a> Catalog<'a> {
    pub(crate) fn new(
        state: &'a RwLock<State>,
        clock: &'a dyn Clock,
        reservation: Reservation<'a>,
    ) -> Catalog<'a> {
        Catalog { state, clock, reservation, deadline_ms: clock.monotonic_ms() + COMPARISON_MS_MAX }
    }

    /// The versions of a subject. There is at least one.
    pub(crate) fn versions(&self, subject: &str, with_deleted: bool) -> Result<Vec<Arc<Version>>> {
        let versions = Vec::from_iter(
            self.state.read().versions(subject).iter().filter(|it| with_deleted || !it.is_deleted()).cloned(),
        );
        require!(!versions.is_empty(), SUBJECT_NOT_FOUND, "Subject '{subject}' not found.");
        Ok(versions)
    }

    pub(crate) fn version(&self, subject: &str, number: i32, with_deleted: bool) -> Result<Arc<Version>> {
        let found = self
            .versions(subject, with_deleted)?
            .into_iter()
            .rfind(|it| number == LATEST || it.number == number);
        found.ok_or_else(|| version_not_found(number))
    }

    /// Only the error INVALID_SCHEMA says something about the schema; the others are about memory.
    pub(crate) fn parse(&self, version: &Version) -> Result<Schema> {
        self.parse_with_size(version).map(|it| it.0)
    }

    fn parse_with_size(&self, version: &Version) -> Result<(Schema, usize)> {
        let Definition { format, text, .. } = &version.definition;
        let dependencies = {
            let state = self.state.read();
            version
                .definition
                .resolve(version.context(), &|subject, number| state.definition(subject, number))
        };
        let dependencies = dependencies.map_err(Error::invalid_schema)?;
        let MemoryEstimate { peak, retained } = MemoryEstimate::of(*format, text, &dependencies);
        let share = self.reservation.reserve(peak, retained)?;
        let mut schema = Schema::parse(*format, text, &dependencies).map_err(Error::invalid_schema)?;
        schema.hold(Box::new(share));
        Ok((schema, retained))
    }

    /// For the transitive levels, which compare every new schema with the same versions.
    fn parse_cached(&self, version: &Arc<Version>) -> Result<Arc<Schema>> {
        let memory = self.reservation.memory;
        memory.cached(version).map_or_else(
            || self.parse_with_size(version).map(|(schema, bytes)| memory.offer(version, schema, bytes)),
            Ok,
        )
    }

    /// The hash of the canonical or the formatted text of a stored version, or `None` if it cannot be parsed.
    pub(crate) fn fingerprint(&self, version: &Version, is_canonical: bool) -> Result<Option<[u8; 32]>> {
        let known = &version.fingerprints[usize::from(is_canonical)];
        if let Some(known) = known.get() {
            return Ok(*known);
        }
        self.check_deadline()?;
        let schema = unless_invalid(self.parse(version))?;
        Ok(*known.get_or_init(|| schema.map(|it| fingerprint(&it, is_canonical))))
    }

    fn check_deadline(&self) -> Result<()> {
        require!(
            self.clock.monotonic_ms() <= self.deadline_ms,
            STORE_ERROR,
            "Comparing the schema with the subject's versions takes more than {COMPARISON_MS_MAX} ms. Retry, or delete old versions."
        );
        Ok(())
    }

    /// Parses the schema of a request. The leader passes no `access`, because the receiving node has checked it.
    pub(crate) fn candidate(&self, request: &Request, access: Option<&Access>) -> Result<Candidate> {
        let mut body: Submission = request.json()?;
        require!(is_empty(&body.rule_set), INVALID_SCHEMA, "Rules (ruleSet) are not supported.");
        let format = body
            .schema_type
            .filter(|it| !it.is_empty())
            .map_or(Ok(Format::Avro), |it| it.parse())
            .map_err(Error::invalid_schema)?;
        let mut references = body.references.unwrap_or_default();
        for reference in &mut references {
            let target = subject::qualify(request.context(), &reference.subject);
            access.map_or(Ok(()), |it| it.require_version(&self.state.read(), &target, reference.version))?;
            if reference.version == LATEST {
                reference.version = self
                    .version(&target, LATEST, false)
                    .map_err(|it| Error::invalid_schema(it.message))?
                    .number;
            }
        }
        let submitted: Arc<str> = body.schema.unwrap_or_default().into();
        let mut version = Version {
            subject: request.subject.clone(),
            id: body.id.unwrap_or(0).max(0),
            number: body.version.unwrap_or(0).max(0),
            definition: Definition { format, references, text: submitted.clone() },
            timestamp: self.clock.wall_ms(),
            ..Version::default()
        };
        if let Some(fields) = body.metadata.as_object_mut() {
            fields.retain(|key, value| {
                !is_empty(value) && ["tags", "properties", "sensitive"].contains(&key.as_str())
            });
            require!(
                body.metadata.to_string().len() <= METADATA_BYTES_MAX,
                INVALID_SCHEMA,
                "The metadata exceeds {METADATA_BYTES_MAX} bytes."
            );
            version.extra.extend((!is_empty(&body.metadata)).then(|| ("metadata".to_owned(), body.metadata)));
        }
        let parsed = self.parse(&version);
        let normalize = request.flag("normalize")
            || self.state.read().inherited(Setting::Config, &request.subject, "normalize") == true;
        if let Ok(schema) = &parsed {
            let formatted = schema.text(normalize);
            // Records can name a schema by its GUID, which is a hash of the text. So an import keeps a text that had a GUID before.
            let had_guid = || {
                let guid = version.computed_guid().to_string();
                body.guid.as_ref() == Some(&guid)
                    || self
                        .state
                        .read()
                        .retired_guid(version.context(), version.id)
                        .is_some_and(|it| *it == guid)
                    || (format == Format::Protobuf && has_stored_layout(&submitted, &formatted))
            };
            if version.id == 0 || normalize || !had_guid() {
                version.definition.text = formatted.into();
            }
        }
        Ok(Candidate { version, parsed, submitted, normalize })
    }

    /// The latest of `versions` that is the candidate's schema. Texts that differ are compared in parsed form, because another
    /// registry may have formatted them.
    pub(crate) fn find_equal(
        &self,
        candidate: &Candidate,
        versions: &[Arc<Version>],
    ) -> Result<Option<Arc<Version>>> {
        let new = &candidate.version;
        let similar = versions.iter().rev().filter(|old| {
            old.definition.format == new.definition.format
                && (new.id == 0 || new.id == old.id)
                && (new.number == 0 || new.number == old.number)
                && (new.metadata().is_none() || new.metadata() == old.metadata())
                && candidate.has_references_of(old)
        });
        if let Some(old) = similar
            .clone()
            .find(|old| [&new.definition.text, &candidate.submitted].contains(&&old.definition.text))
        {
            return Ok(Some(old.clone()));
        }
        candidate.schema()?;
        let is_canonical = candidate.is_compared_canonically();
        for old in similar {
            if candidate.fingerprint(is_canonical)? == self.fingerprint(old, is_canonical)? {
                return Ok(Some(old.clone()));
            }
        }
        Ok(None)
    }

    /// Applies the checks for a new schema, except that of compatibility. It may keep the irregularities of the latest
    /// version, which an earlier release or another registry has accepted.
    pub(crate) fn validate(&self, candidate: &Candidate) -> Result<()> {
        let (schema, version) = (candidate.schema()?, &candidate.version);
        let latest = self.version(&version.subject, LATEST, false).ok();
        let latest = latest.filter(|it| it.definition.format == version.definition.format);
        let is_lenient = self.state.read().inherited(Setting::Config, &version.subject, VALIDATES) == false;
        if !is_lenient && let Err(error) = schema.validate(None) {
            let latest = latest.as_ref().map(|it| unless_invalid(self.parse(it))).transpose()?.flatten();
            latest.map_or(Err(error), |it| schema.validate(Some(&it))).map_err(Error::invalid_schema)?;
        }
        let (state, latest) = (self.state.read(), latest.as_ref().map(|it| &it.definition));
        let checked = version.definition.check_references(latest, version.context(), &|subject, number| {
            state.definition(subject, number)
        });
        checked.map_err(Error::invalid_schema)
    }

    pub(crate) fn level(&self, subject: &str) -> Compatibility {
        self.state
            .read()
            .inherited(Setting::Config, subject, LEVEL)
            .as_str()
            .and_then(|it| it.parse().ok())
            .unwrap_or_default()
    }

    /// The violations against the latest of `versions` with which the candidate is incompatible.
    pub(crate) fn violations(&self, candidate: &Candidate, versions: &[Arc<Version>]) -> Result<Vec<String>> {
        let level = self.level(&candidate.version.subject);
        for (index, old) in versions.iter().rev().take(level.versions_checked()).enumerate() {
            // The latest version is always compared. If the memory is too small for that, a slow host must not advise a retry.
            if index > 0 {
                self.check_deadline()?;
            }
            let parsed = if level.versions_checked() > 1 {
                self.parse_cached(old)
            } else {
                self.parse(old).map(Arc::new)
            };
            let violations = match parsed {
                Ok(schema) => level.check(candidate.schema()?, &schema, old.number),
                Err(error) if error.error_code != Code::INVALID_SCHEMA => return Err(error),
                Err(error) => vec![format!(
                    "version {} cannot be compared; delete it or use level NONE ({})",
                    old.number, error.message
                )],
            };
            if !violations.is_empty() {
                return Ok(violations);
            }
        }
        Ok(Vec::new())
    }
}
