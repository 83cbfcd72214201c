//! Authorizes requests, and serves those that change nothing. Lists contain only the subjects that the client may read directly.
use crate::access::denied;
use crate::catalog::{Catalog, version_not_found};
use crate::error::require;
use crate::records::{Body, Fields, LEVEL, SWITCHES, Setting, Version, to_json};
use crate::request::{LATEST, Operation, Request};
use crate::state::State;
use crate::{Access, Code, Error, Result};
use schemas::subject::{self, DEFAULT_CONTEXT};
use schemas::{Format, SchemaId};
use security::authorizer::AclOperation::Describe;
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

/// Serves a lookup by ID if that takes no parsing and no search.
pub(crate) fn cached(state: &State, request: &Request, access: &Access) -> Option<String> {
    let versions = state.identified(request.context(), request.id?).take(CACHED_VERSIONS_MAX);
    let is_wanted =
        |it: &Version| subject::split(&request.subject).1.is_empty() || it.subject == request.subject;
    let version = versions
        .filter(|it| !it.is_deleted() && is_wanted(it))
        .find(|it| access.may_read_directly(&it.subject))?;
    (!request.wants_descriptor()).then(|| render(request, version, &version.definition.text))
}

/// Whether a successful lookup by ID cannot change when this node catches up. It could if another context has the subject.
pub(crate) fn is_settled(state: &State, request: &Request) -> bool {
    match request.id {
        Some(SchemaId::Id(id)) if request.searches_contexts => {
            state.context_of(&request.subject, id) == Some(DEFAULT_CONTEXT)
        }
        _ => true,
    }
}

impl Catalog<'_> {
    /// Returns `None` for an authorized request that the leader has to execute.
    ///
    /// A subject without a context is also looked for in the other contexts. Consumers of linked or imported topics rely on
    /// that, because a record does not name the context of its ID.
    pub(crate) fn query(&self, request: &Request, access: &Access) -> Result<Option<String>> {
        let within = |context: &str| Request {
            subject: subject::qualify(context, &request.subject),
            ..request.clone()
        };
        if let Some(id) = request.id {
            let moved = match id {
                SchemaId::Id(id) if request.searches_contexts => {
                    self.state.read().context_of(&request.subject, id).map(within)
                }
                _ => None,
            };
            return self.query_id(moved.as_ref().unwrap_or(request), id, access).map(Some);
        }
        let is_miss =
            |it: &Result<_>| it.as_ref().is_err_and(|it: &Error| matches!(it.error_code.status(), 403 | 404));
        let outcome = self.query_context(request, access);
        let is_lookup =
            matches!(request.operation, Operation::Version | Operation::VersionText | Operation::Lookup);
        if !(request.searches_contexts && is_lookup && is_miss(&outcome)) {
            return outcome;
        }
        let others = {
            let state = self.state.read();
            let all = state.contexts.keys().filter(|it| *it != DEFAULT_CONTEXT).map(|it| within(it));
            Vec::from_iter(all.filter(|it| !state.versions(&it.subject).is_empty()))
        };
        others.iter().map(|it| self.query_context(it, access)).find(|it| !is_miss(it)).unwrap_or(outcome)
    }

    fn query_context(&self, request: &Request, access: &Access) -> Result<Option<String>> {
        let Request { subject, operation, .. } = request;
        match operation {
            Operation::Version | Operation::VersionText | Operation::ReferencedBy => {
                access.require_version(&self.state.read(), subject, request.version.unwrap_or(LATEST))?;
            }
            Operation::Lookup | Operation::Register => {}
            _ if matches!(request.method, "GET" | "POST") && !subject::split(subject).1.is_empty() => {
                access.require_subject(subject)?
            }
            _ => {}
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
                let (state, sees_all) = (self.state.read(), access.may_read_directly(subject));
                let referrers = state
                    .referrers_of(&target)
                    .filter(|it| !it.is_deleted() && (sees_all || access.may_read(&state, it)));
                to_json(&request.page(BTreeSet::from_iter(referrers.map(|it| it.id)), usize::MAX))
            }
            Operation::WithMetadata => self.show(request, &*self.with_metadata(request, with_deleted)?)?,
            Operation::Lookup => {
                let (_, found) = self.look_up(request, self.versions(subject, with_deleted), access)?;
                self.show(request, &*found.ok_or_else(|| Code::SCHEMA_NOT_FOUND.with("Schema not found"))?)?
            }
            Operation::Check => self.check(request, access)?,
            Operation::Get(setting) => {
                to_json(&self.setting(*setting, subject, request.flag("defaultToGlobal"))?)
            }
            Operation::Register => {
                let versions = self.versions(subject, false).unwrap_or_default();
                match self.look_up(request, Ok(versions), access)? {
                    (_, Some(known)) => self.show(request, &known)?,
                    (new, None) => {
                        access.require_change(request, new.id > 0)?;
                        return access.require_references(&self.state.read(), &new).map(|()| None);
                    }
                }
            }
            _ => return access.require_change(request, false).map(|()| None),
        }))
    }

    /// The submitted schema, and the one of `versions` that equals it. Without direct access, only referenced versions are found.
    fn look_up(
        &self,
        request: &Request,
        mut versions: Result<Vec<Arc<Version>>>,
        access: &Access,
    ) -> Result<(Version, Option<Arc<Version>>)> {
        let direct = access.require_subject(&request.subject);
        if let Err(denial) = &direct {
            let mut open = versions.unwrap_or_default();
            open.retain(|it| access.may_read(&self.state.read(), it));
            versions = if open.is_empty() { Err(denial.clone()) } else { Ok(open) };
        }
        let (versions, candidate) = (versions?, self.candidate(request, Some(access))?);
        let found = self.find_equal(&candidate, &versions)?;
        if found.is_none() {
            direct?;
        }
        Ok((candidate.into_version(), found))
    }

    /// The latest version whose metadata has all the properties that the parameters `key` and `value` list.
    fn with_metadata(&self, request: &Request, with_deleted: bool) -> Result<Arc<Version>> {
        let [keys, values] = ["key", "value"].map(|it| Vec::from_iter(request.parameters(it)));
        require!(keys.len() == values.len(), BAD_REQUEST, "Each parameter key requires a parameter value.");
        let has_all = |version: &Arc<Version>| {
            keys.iter()
                .zip(&values)
                .all(|(key, value)| version.metadata().is_some_and(|it| it["properties"][key] == *value))
        };
        let found = self.versions(&request.subject, with_deleted)?.into_iter().rfind(has_all);
        found.ok_or_else(|| Code::SCHEMA_NOT_FOUND.with("Schema not found"))
    }

    pub(crate) fn show(&self, request: &Request, version: &Version) -> Result<String> {
        let is_serialized = version.definition.format == Format::Protobuf && request.wants_descriptor();
        let serialized = if is_serialized { self.parse(version)?.serialized() } else { None };
        Ok(render(request, version, serialized.as_deref().unwrap_or(&version.definition.text)))
    }

    /// The versions with an ID that the client may read. There is at least one.
    fn identified(&self, context: &str, id: SchemaId, access: &Access) -> Result<Vec<Arc<Version>>> {
        let mut versions = Vec::from_iter(self.state.read().identified(context, id).cloned());
        let first = versions.first().ok_or_else(|| schema_not_found(id))?.clone();
        versions.retain(|it| access.may_read(&self.state.read(), it));
        if versions.is_empty() {
            // Only the log names a topic, because the client may not know it.
            let message = format!("Schema {id} requires Describe on a topic that uses it.");
            return Err(Error { message, ..denied(Describe, subject::topic(&first.subject)) });
        }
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
            versions.first().is_some_and(|it| access.may_read_directly(&it.subject))
        });
        listed
    }

    fn check(&self, request: &Request, access: &Access) -> Result<String> {
        let versions = match request.version {
            None => self.versions(&request.subject, false).unwrap_or_default(),
            Some(LATEST) => Vec::from_iter(self.version(&request.subject, LATEST, false)),
            Some(number) => {
                vec![self.version(&request.subject, number, false).map_err(|_| version_not_found(number))?]
            }
        };
        let candidate = self.candidate(request, Some(access))?;
        self.validate(&candidate)?;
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
        for name in SWITCHES {
            fields.extend(
                state.inherited(setting, subject, name).as_bool().map(|it| (name.to_owned(), it.into())),
            );
        }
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
