//! What queries and changes share: finding versions, parsing submitted schemas, and comparing them with stored ones.
use crate::error::require;
use crate::records::{LEVEL, Setting, Version, is_empty};
use crate::request::{LATEST, Request};
use crate::state::State;
use crate::{Access, Code, Error, Result};
use base::{Clock, RwLock};
use schemas::{Compatibility, Definition, Format, Guid, Reference, Schema, subject};
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;

/// How long one request may compare schemas.
const COMPARISON_MS_MAX: u64 = 5_000;
/// The size of the metadata of a schema.
const METADATA_BYTES_MAX: usize = 64 << 10;

/// One request's access to the state. It holds the lock only for lookups.
pub(crate) struct Catalog<'a> {
    pub(crate) state: &'a RwLock<State>,
    pub(crate) clock: &'a dyn Clock,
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
    version: Option<i32>,
}

/// A submitted schema.
pub(crate) struct Candidate {
    /// Its ID and number are 0 unless the request has them.
    pub(crate) version: Version,
    /// A text that cannot be parsed still matches a version that another registry has stored.
    parsed: Result<Schema>,
    /// The text before it was reformatted.
    submitted: Arc<str>,
    normalize: bool,
}

impl Candidate {
    pub(crate) fn schema(&self) -> Result<&Schema> {
        self.parsed.as_ref().map_err(Error::clone)
    }
}

fn fingerprint(schema: &Schema) -> Guid {
    Definition { text: schema.text(true).into(), ..Definition::default() }.guid(&[])
}

impl<'a> Catalog<'a> {
    pub(crate) fn new(state: &'a RwLock<State>, clock: &'a dyn Clock) -> Catalog<'a> {
        Catalog { state, clock, deadline_ms: clock.monotonic_ms() + COMPARISON_MS_MAX }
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
        found.ok_or_else(|| Code::VERSION_NOT_FOUND.with(format!("Version {number} not found.")))
    }

    pub(crate) fn parse(&self, version: &Version) -> Result<Schema> {
        let Version { definition, .. } = version;
        let dependencies = {
            let state = self.state.read();
            definition.resolve(version.context(), &|subject, number| {
                state.version(subject, number).map(|it| &it.definition)
            })
        };
        Schema::parse(definition.format, &definition.text, &dependencies.map_err(Error::invalid_schema)?)
            .map_err(Error::invalid_schema)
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
            access.map_or(Ok(()), |it| it.require_read(&self.state.read(), &target))?;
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
        // An imported text is kept, so that its GUID stays the same.
        let keeps_text =
            version.id > 0 && !normalize && (format != Format::Protobuf || submitted.contains(' '));
        if !keeps_text && let Ok(schema) = &parsed {
            version.definition.text = schema.text(normalize).into();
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
        let references = |it: &Version| {
            std::collections::BTreeSet::from_iter(
                it.definition.references.iter().map(|it| it.name.clone()).zip(it.targets()),
            )
        };
        let wanted = references(new);
        let similar = versions.iter().rev().filter(|old| {
            old.definition.format == new.definition.format
                && (new.id == 0 || new.id == old.id)
                && (new.number == 0 || new.number == old.number)
                && (new.metadata().is_none() || new.metadata() == old.metadata())
                && references(old) == wanted
        });
        if let Some(old) = similar
            .clone()
            .find(|old| [&new.definition.text, &candidate.submitted].contains(&&old.definition.text))
        {
            return Ok(Some(old.clone()));
        }
        // A descriptor has fully qualified type names, so it equals its source text only when both are normalized.
        let normalize = candidate.normalize || new.definition.format == Format::Protobuf;
        let wanted = Some(fingerprint(candidate.schema()?));
        for old in similar {
            self.check_deadline()?;
            if *old.fingerprint.get_or_init(|| self.parse(old).ok().as_ref().map(fingerprint)) == wanted
                && self.parse(old)?.text(normalize) == candidate.schema()?.text(normalize)
            {
                return Ok(Some(old.clone()));
            }
        }
        Ok(None)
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
        for old in versions.iter().rev().take(level.versions_checked()) {
            self.check_deadline()?;
            let violations = match self.parse(old) {
                Ok(schema) => level.check(candidate.schema()?, &schema, old.number),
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
