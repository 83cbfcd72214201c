//! Applies a user's ACLs to an external schema registry, which knows only the node's account.
//!
//! Invariants: the user gets a schema only as a version of a subject that the user may read, or as a version that such a schema references.
//! A route that is not listed here is denied.
use base::Mutex;
use client::registry::{Registry, RegistryError, Version, escape};
use registry::Access;
use schemas::subject::{self, DEFAULT_CONTEXT, percent_decode};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::HashSet;
use std::sync::Arc;

struct Filter {
    registry: Registry,
    access: Access,
    /// The subjects and versions that the schemas returned so far reference. It lives for one console request or SQL statement.
    referenced: Mutex<HashSet<(String, i32)>>,
}

/// An item of `/schemas/ids/{id}/versions`.
#[derive(Deserialize)]
struct SubjectVersion {
    subject: String,
    version: i32,
}

/// An item of `/schemas/guids/{guid}/ids`.
#[derive(Serialize, Deserialize)]
struct ContextId {
    context: String,
    id: i32,
}

/// The part of `registry` that `access` allows.
pub(super) fn filtered(registry: Registry, access: Access) -> Registry {
    let filter = Arc::new(Filter { registry, access, referenced: Mutex::default() });
    Registry::in_process(move |target| {
        let filter = filter.clone();
        Box::pin(async move { Ok(filter.get(&target).await?.to_string().into_bytes()) })
    })
}

fn forbidden(message: impl Into<String>) -> RegistryError {
    RegistryError::Rejected { status: 403, code: 40301, message: message.into() }
}

impl Filter {
    async fn get(&self, target: &str) -> Result<Value, RegistryError> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let denied = || forbidden("You are not authorized to read this subject.");
        let readable = |name: &str| {
            percent_decode(name)
                .filter(|it| self.authorize(it, None))
                .map(|it| escape(&it))
                .ok_or_else(denied)
        };
        match Vec::from_iter(path.split('/').skip(1))[..] {
            ["subjects"] => {
                let mut names: Vec<String> = self.registry.request("GET", "/subjects", None).await?;
                names.retain(|name| self.access.may_read_directly(name));
                Ok(names.into())
            }
            ["subjects", name, "versions"] => {
                self.registry.request("GET", &format!("/subjects/{}/versions", readable(name)?), None).await
            }
            ["config", name] => {
                self.registry.request("GET", &format!("/config/{}?{query}", readable(name)?), None).await
            }
            ["subjects", name, "versions", version] => {
                let name = percent_decode(name).ok_or_else(denied)?;
                if !self.authorize(&name, version.parse().ok()) {
                    return Err(denied());
                }
                self.version(&name, version, query).await
            }
            ["schemas", "ids", id] => {
                let found = self.by_id(id, query).await?;
                found.ok_or_else(|| {
                    forbidden(format!("Schema {id} requires Describe on a topic that uses it."))
                })
            }
            ["schemas", "guids", guid] => Ok(self.by_guid(guid).await?.1),
            ["schemas", "guids", guid, "ids"] => Ok(json!([self.by_guid(guid).await?.0])),
            _ => Err(forbidden("This request is not forwarded to an external registry.")),
        }
    }

    /// Like [`Filter::may_read`], but logs a denial.
    fn authorize(&self, subject: &str, version: Option<i32>) -> bool {
        let is_allowed = self.may_read(subject, version);
        if !is_allowed {
            self.access.log_read_denial(subject);
        }
        is_allowed
    }

    fn may_read(&self, subject: &str, version: Option<i32>) -> bool {
        self.access.may_read_directly(subject)
            || version.is_some_and(|version| self.referenced.lock().contains(&(subject.to_owned(), version)))
    }

    /// A readable version with this ID. The schema is fetched by that version, because an ID can mean another schema in another context.
    async fn by_id(&self, id: &str, query: &str) -> Result<Option<Value>, RegistryError> {
        let path = format!("/schemas/ids/{}/versions?deleted=true&{query}", escape(id));
        let versions: Vec<SubjectVersion> =
            self.registry.request("GET", path.trim_end_matches('&'), None).await?;
        match versions.iter().find(|it| self.may_read(&it.subject, Some(it.version))) {
            Some(it) => self.version(&it.subject, &it.version.to_string(), "deleted=true").await.map(Some),
            None => {
                versions.iter().take(1).for_each(|it| self.access.log_read_denial(&it.subject));
                Ok(None)
            }
        }
    }

    /// The first context in which a GUID has a readable version, and that version.
    async fn by_guid(&self, guid: &str) -> Result<(ContextId, Value), RegistryError> {
        let path = format!("/schemas/guids/{}/ids", escape(guid));
        for item in self.registry.request::<Vec<ContextId>>("GET", &path, None).await? {
            let query = match &*item.context {
                DEFAULT_CONTEXT => String::new(),
                context => format!("subject={}", escape(&subject::qualify(context, ""))),
            };
            if let Some(found) = self.by_id(&item.id.to_string(), &query).await? {
                return Ok((item, found));
            }
        }
        Err(forbidden(format!("Schema {guid} requires Describe on a topic that uses it.")))
    }

    /// Fetches an authorized version, and allows the versions that it references.
    async fn version(&self, name: &str, version: &str, query: &str) -> Result<Value, RegistryError> {
        let path = format!("/subjects/{}/versions/{}?{query}", escape(name), escape(version));
        let found: Version = self.registry.request("GET", path.trim_end_matches('?'), None).await?;
        let (context, references) = (subject::split(name).0, found.definition.references.iter());
        self.referenced
            .lock()
            .extend(references.map(|it| (subject::qualify(context, &it.subject), it.version)));
        Ok(json!(found))
    }
}
