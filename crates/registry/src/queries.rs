//! Authorizes requests, and answers those that change nothing. Lists contain only what the client may read.
use crate::catalog::Catalog;
use crate::error::require;
use crate::records::{Body, Fields, LEVEL, Setting, Version, to_json};
use crate::request::{LATEST, Operation, Request};
use crate::state::State;
use crate::{Access, Code, Error, Result};
use schemas::subject::{self, DEFAULT_CONTEXT};
use schemas::{Format, SchemaId};
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The default `limit` of `GET /schemas`, and the size of the schemas in its response.
const SCHEMAS_LIMIT: usize = 1_000;
const SCHEMAS_BYTES_MAX: usize = 24 << 20;
/// How many versions of an ID [`cached`] examines.
const CACHED_VERSIONS_MAX: usize = 16;

fn schema_not_found(id: SchemaId) -> Error {
    Code::SCHEMA_NOT_FOUND.with(format!("Schema {id} not found"))
}

/// The response that shows a version with this text.
fn render(request: &Request, version: &Version, schema: &str) -> String {
    let body = Body { schema, ..version.body() };
    match (request.operation, request.id) {
        (Operation::SchemaText | Operation::VersionText, _) => schema.to_owned(),
        (_, Some(SchemaId::Id(_))) => to_json(&Body { id: None, ..body }),
        (_, Some(SchemaId::Guid(_))) => to_json(&Body { id: None, subject: None, version: None, ..body }),
        (_, None) => to_json(&body),
    }
}

/// Answers a lookup by ID if that takes no parsing and no search.
pub(crate) fn cached(state: &State, request: &Request, access: &Access) -> Option<String> {
    let versions = state.identified(request.context(), request.id?).take(CACHED_VERSIONS_MAX);
    let is_wanted =
        |it: &Version| subject::split(&request.subject).1.is_empty() || it.subject == request.subject;
    let version = versions
        .filter(|it| !it.is_deleted() && is_wanted(it))
        .find(|it| access.may_read_directly(&it.subject))?;
    (!request.wants_descriptor()).then(|| render(request, version, &version.definition.text))
}

impl Catalog<'_> {
    /// Returns `None` for an authorized request that the leader has to execute.
    pub(crate) fn query(&self, request: &Request, access: &Access) -> Result<Option<String>> {
        if let Some(id) = request.id {
            return self.query_id(request, id, access).map(Some);
        }
        let Request { subject, operation, .. } = request;
        if !subject::split(subject).1.is_empty() && matches!(request.method, "GET" | "POST") {
            access.require_read(&self.state.read(), subject)?;
        }
        let with_deleted = request.flag("deleted") || request.flag("deletedOnly");
        let version = |with_deleted| self.version(subject, request.version.unwrap_or(LATEST), with_deleted);
        Ok(Some(match operation {
            Operation::Root => "{}".to_owned(),
            Operation::Types => to_json(&[Format::Json, Format::Protobuf, Format::Avro]),
            Operation::Contexts => {
                let used =
                    self.listed(request, access, true).into_iter().map(|it| it[0].context().to_owned());
                to_json(
                    &request.page(BTreeSet::from_iter(used.chain([DEFAULT_CONTEXT.to_owned()])), usize::MAX),
                )
            }
            Operation::Subjects => {
                let mut listed = self.listed(request, access, with_deleted);
                listed.retain(|all| !request.flag("deletedOnly") || all.iter().all(|it| it.is_deleted()));
                to_json(&request.page(listed.iter().map(|it| &it[0].subject), usize::MAX))
            }
            Operation::Schemas => schemas(request, &self.listed(request, access, with_deleted))?,
            Operation::Versions => {
                let versions = self.versions(subject, with_deleted)?.into_iter();
                to_json(&request.page(
                    versions.filter(|it| it.is_deleted() || !request.flag("deletedOnly")).map(|it| it.number),
                    usize::MAX,
                ))
            }
            Operation::Version | Operation::VersionText => self.show(request, &*version(with_deleted)?)?,
            Operation::ReferencedBy => {
                let target = version(request.version != Some(LATEST))?;
                let ids = BTreeSet::from_iter(
                    self.state.read().referrers_of(&target).filter(|it| !it.is_deleted()).map(|it| it.id),
                );
                to_json(&request.page(ids, usize::MAX))
            }
            Operation::Lookup => {
                let versions = self.versions(subject, with_deleted)?;
                let found = self.find_equal(&self.candidate(request, Some(access))?, &versions)?;
                self.show(request, &*found.ok_or_else(|| Code::SCHEMA_NOT_FOUND.with("Schema not found"))?)?
            }
            Operation::Check => self.check(request, access)?,
            Operation::Get(setting) => {
                to_json(&self.setting(*setting, subject, request.flag("defaultToGlobal"))?)
            }
            Operation::Register => {
                let candidate = self.candidate(request, Some(access))?;
                match self.find_equal(&candidate, &self.versions(subject, false).unwrap_or_default())? {
                    Some(known) => self.show(request, &known)?,
                    None => return access.require_change(request, candidate.version.id > 0).map(|()| None),
                }
            }
            _ => return access.require_change(request, false).map(|()| None),
        }))
    }

    pub(crate) fn show(&self, request: &Request, version: &Version) -> Result<String> {
        let is_serialized = version.definition.format == Format::Protobuf && request.wants_descriptor();
        let serialized = if is_serialized { self.parse(version)?.serialized() } else { None };
        Ok(render(request, version, serialized.as_deref().unwrap_or(&version.definition.text)))
    }

    /// The versions with an ID that the client may read. There is at least one.
    fn identified(&self, context: &str, id: SchemaId, access: &Access) -> Result<Vec<Arc<Version>>> {
        let mut versions = Vec::from_iter(self.state.read().identified(context, id).cloned());
        versions.first().ok_or_else(|| schema_not_found(id))?;
        versions.retain(|it| access.may_read(&self.state.read(), &it.subject));
        require!(!versions.is_empty(), FORBIDDEN, "Schema {id} requires Describe on a topic that uses it.");
        Ok(versions)
    }

    fn query_id(&self, request: &Request, id: SchemaId, access: &Access) -> Result<String> {
        let versions = self.identified(request.context(), id, access)?;
        let shown = versions.iter().filter(|it| !it.is_deleted() || request.flag("deleted"));
        let items: Vec<_> = match request.operation {
            Operation::SchemaSubjects => {
                BTreeSet::from_iter(shown.map(|it| &it.subject)).iter().map(|it| json!(it)).collect()
            }
            Operation::SchemaVersions => {
                shown.map(|it| json!({ "subject": it.subject, "version": it.number })).collect()
            }
            Operation::SchemaIds => {
                let ids = BTreeSet::from_iter(versions.iter().map(|it| (it.context(), it.id)));
                ids.iter().map(|(context, id)| json!({ "context": context, "id": id })).collect()
            }
            _ => {
                let best = versions.iter().min_by_key(|it| (it.subject != request.subject, it.is_deleted()));
                return self.show(request, best.ok_or_else(|| schema_not_found(id))?);
            }
        };
        Ok(to_json(&request.page(items, usize::MAX)))
    }

    /// The versions of each subject that matches `subjectPrefix`. The context `*` stands for all.
    fn listed(&self, request: &Request, access: &Access, with_deleted: bool) -> Vec<Vec<Arc<Version>>> {
        let given = request.parameter("subjectPrefix").unwrap_or_else(|| ":*:".to_owned());
        let is_any_context = given.starts_with(":*:") && request.path_context.is_none();
        let qualified = subject::qualify(request.context(), given.trim_start_matches(":*:"));
        let (context, prefix) = subject::split(&qualified);
        let is_match =
            |(own, name): (&str, &str)| (is_any_context || own == context) && name.starts_with(prefix);
        let mut listed = Vec::from_iter(
            self.state
                .read()
                .subjects
                .iter()
                .filter(|it| is_match(subject::split(it.0)))
                .map(|it| it.1.clone()),
        );
        listed.retain_mut(|versions| {
            versions.retain(|it| with_deleted || !it.is_deleted());
            versions.first().is_some_and(|it| access.may_read(&self.state.read(), &it.subject))
        });
        listed
    }

    fn check(&self, request: &Request, access: &Access) -> Result<String> {
        let versions = match request.version {
            None => self.versions(&request.subject, false).unwrap_or_default(),
            Some(LATEST) => Vec::from_iter(self.version(&request.subject, LATEST, false)),
            Some(number) => vec![self.version(&request.subject, number, false)?],
        };
        let candidate = self.candidate(request, Some(access))?;
        candidate.schema()?.validate().map_err(Error::invalid_schema)?;
        let messages = self.violations(&candidate, &versions)?;
        let mut response = json!({ "is_compatible": messages.is_empty() });
        if request.flag("verbose") {
            response["messages"] = json!(messages);
        }
        Ok(response.to_string())
    }

    /// The effective setting. Without `inherits`, a subject must have its own.
    pub(crate) fn setting(&self, setting: Setting, subject: &str, inherits: bool) -> Result<Fields> {
        let (level, state) = (self.level(subject), self.state.read());
        let (field, value, code, what) = match setting {
            Setting::Config => (LEVEL, level.name(), Code::LEVEL_NOT_CONFIGURED, "compatibility level"),
            Setting::Mode => ("mode", state.mode(subject), Code::MODE_NOT_CONFIGURED, "mode"),
        };
        let own = state
            .own_setting(setting, subject)
            .cloned()
            .or_else(|| (inherits || subject.is_empty()).then(Fields::new));
        let mut fields =
            own.ok_or_else(|| code.with(format!("Subject '{subject}' has no {what} of its own.")))?;
        fields.insert(field.to_owned(), value.into());
        fields.extend(
            state
                .inherited(setting, subject, "normalize")
                .as_bool()
                .map(|it| ("normalize".to_owned(), it.into())),
        );
        Ok(fields)
    }
}

fn schemas(request: &Request, listed: &[Vec<Arc<Version>>]) -> Result<String> {
    let latest_only = request.flag("latestOnly");
    let page = request.page(
        listed.iter().flat_map(|all| &all[if latest_only { all.len() - 1 } else { 0 }..]),
        SCHEMAS_LIMIT,
    );
    let bytes: usize = page.iter().map(|it| crate::state::size_of_version(it)).sum();
    require!(
        bytes <= SCHEMAS_BYTES_MAX,
        TOO_LARGE,
        "The response exceeds {SCHEMAS_BYTES_MAX} bytes; use a lower limit."
    );
    Ok(to_json(&Vec::from_iter(page.iter().map(|it| it.body()))))
}
