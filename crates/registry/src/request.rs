//! The routes of the REST API, and the parsing of paths, parameters and bodies.
use crate::error::require;
use crate::records::{RETIRED_PREFIX, Setting};
use crate::{Code, Result};
use bytes::Bytes;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use schemas::subject::{self, DEFAULT_CONTEXT};
use schemas::{Guid, SchemaId};
use serde::de::DeserializeOwned;

/// The length of a qualified subject.
const SUBJECT_BYTES_MAX: usize = 2_048;
/// The number of JSON values in a request body. A parsed value is much larger than its text.
const BODY_VALUES_MAX: usize = 20_000;
/// The parameters of changes.
const FORWARDED_FLAGS: [&str; 3] = ["force", "normalize", "permanent"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Root,
    ClusterId,
    Types,
    Contexts,
    Schemas,
    Schema,
    SchemaText,
    SchemaSubjects,
    SchemaVersions,
    SchemaIds,
    Subjects,
    Versions,
    Version,
    VersionText,
    ReferencedBy,
    WithMetadata,
    Lookup,
    Check,
    Get(Setting),
    Register,
    DeleteSubject,
    DeleteVersion,
    Put(Setting),
    Reset(Setting),
}

const ROUTES: [(&str, &str, Operation); 35] = {
    use {Operation::*, Setting::*};
    [
        ("GET", "/schemas/ids/{id}", Schema),
        ("GET", "/schemas/guids/{guid}", Schema),
        ("GET", "/schemas/ids/{id}/schema", SchemaText),
        ("GET", "/schemas/ids/{id}/subjects", SchemaSubjects),
        ("GET", "/schemas/ids/{id}/versions", SchemaVersions),
        ("GET", "/schemas/guids/{guid}/ids", SchemaIds),
        ("GET", "/", Root),
        ("GET", "/v1/metadata/id", ClusterId),
        ("GET", "/schemas/types", Types),
        ("GET", "/schemas", Schemas),
        ("GET", "/contexts", Contexts),
        ("GET", "/subjects", Subjects),
        ("GET", "/subjects/{subject}/versions", Versions),
        ("GET", "/subjects/{subject}/versions/{version}", Version),
        ("GET", "/subjects/{subject}/versions/{version}/schema", VersionText),
        ("GET", "/subjects/{subject}/versions/{version}/referencedby", ReferencedBy),
        ("GET", "/subjects/{subject}/metadata", WithMetadata),
        ("POST", "/subjects/{subject}", Lookup),
        ("POST", "/compatibility/subjects/{subject}/versions", Check),
        ("POST", "/compatibility/subjects/{subject}/versions/{version}", Check),
        ("POST", "/subjects/{subject}/versions", Register),
        ("PUT", "/config", Put(Config)),
        ("GET", "/config", Get(Config)),
        ("DELETE", "/config", Reset(Config)),
        ("PUT", "/config/{subject}", Put(Config)),
        ("GET", "/config/{subject}", Get(Config)),
        ("DELETE", "/config/{subject}", Reset(Config)),
        ("PUT", "/mode", Put(Mode)),
        ("GET", "/mode", Get(Mode)),
        ("DELETE", "/mode", Reset(Mode)),
        ("PUT", "/mode/{subject}", Put(Mode)),
        ("GET", "/mode/{subject}", Get(Mode)),
        ("DELETE", "/mode/{subject}", Reset(Mode)),
        ("DELETE", "/subjects/{subject}/versions/{version}", DeleteVersion),
        ("DELETE", "/subjects/{subject}", DeleteSubject),
    ]
};

/// The method and path pattern of every route.
pub fn routes() -> impl Iterator<Item = (&'static str, &'static str)> {
    ROUTES.into_iter().map(|(method, pattern, _)| (method, pattern))
}

/// A routed request.
#[derive(Clone, Debug)]
pub struct Request {
    pub(crate) method: &'static str,
    /// The path and the query, still encoded.
    pub(crate) target: String,
    pub(crate) body: Bytes,
    pub(crate) operation: Operation,
    /// The context of a path that starts with `/contexts/NAME`.
    pub(crate) path_context: Option<String>,
    /// The qualified subject of the path or of the parameter `subject`. Without one it names just the context.
    pub(crate) subject: String,
    /// The version of the path; [`LATEST`] for `latest`.
    pub(crate) version: Option<i32>,
    pub(crate) id: Option<SchemaId>,
    /// Whether it names a subject but no context, so that a lookup may find the subject in any context.
    pub(crate) searches_contexts: bool,
}

pub(crate) const LATEST: i32 = -1;

fn segments(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|it| !it.is_empty())
}

fn decode(text: &str) -> Result<String> {
    subject::percent_decode(text)
        .ok_or_else(|| Code::BAD_REQUEST.with("The URL has an invalid percent-encoding."))
}

impl Request {
    /// Routes a request. `target` is its path with the query. HEAD has the routes of GET.
    pub fn new(method: &str, target: &str, body: Bytes) -> Result<Request> {
        let method = if method == "HEAD" { "GET" } else { method };
        let all = Vec::from_iter(segments(target.split('?').next().unwrap_or_default()));
        let (path_context, path) = match &all[..] {
            ["contexts", name, rest @ ..] => {
                (Some(format!(".{}", decode(name)?.trim_matches(':').trim_start_matches('.'))), rest)
            }
            path => (None, path),
        };
        let fits = |pattern| {
            segments(pattern).count() == path.len()
                && segments(pattern).zip(path).all(|(a, b)| a == *b || a.starts_with('{'))
        };
        let Some(&(method, pattern, operation)) = ROUTES.iter().find(|it| it.0 == method && fits(it.1))
        else {
            require!(ROUTES.iter().any(|it| fits(it.1)), UNKNOWN_PATH, "HTTP 404 Not Found");
            return Err(Code::METHOD_NOT_ALLOWED.with("HTTP 405 Method Not Allowed"));
        };
        let mut request = Request {
            method,
            target: target.to_owned(),
            body,
            operation,
            path_context,
            subject: String::new(),
            version: None,
            id: None,
            searches_contexts: false,
        };
        let mut name = None;
        for (placeholder, text) in segments(pattern).zip(path) {
            match placeholder {
                "{subject}" => name = Some(decode(text)?),
                "{version}" => request.version = Some(parse_version(text)?),
                "{id}" | "{guid}" => {
                    let id = if placeholder == "{id}" {
                        text.parse().ok().map(SchemaId::Id)
                    } else {
                        Guid::parse(text).map(SchemaId::Guid)
                    };
                    require!(id.is_some(), SCHEMA_NOT_FOUND, "Schema {text} not found");
                    (request.id, name) = (id, request.parameter("subject"));
                }
                _ => {}
            }
        }
        request.searches_contexts = request.path_context.is_none()
            && name.as_ref().is_some_and(|it| !it.is_empty() && !it.starts_with(":."));
        request.subject = subject::qualify(
            request.path_context.as_deref().unwrap_or(DEFAULT_CONTEXT),
            &name.unwrap_or_default(),
        );
        request.check_subject().map(|()| request)
    }

    /// The method, target and body of a change, for another registry. The path is built from the authorized subject, because
    /// that registry could parse the client's path differently.
    pub fn to_parts(&self) -> Result<(&'static str, String, Option<serde_json::Value>)> {
        let has_subject = !self.subject.is_empty();
        let route =
            ROUTES.iter().find(|it| it.2 == self.operation && it.1.contains("{subject}") == has_subject);
        let Some((_, pattern, _)) = route.filter(|_| ![".", ".."].contains(&&*self.subject)) else {
            return Err(Code::INVALID_SUBJECT.with("A change of this subject cannot be forwarded."));
        };
        let subject = utf8_percent_encode(&self.subject, NON_ALPHANUMERIC).to_string();
        let path = pattern.replace("{version}", &self.version.unwrap_or(LATEST).to_string());
        let flags = FORWARDED_FLAGS.iter().filter(|it| self.flag(it)).map(|it| format!("{it}=true"));
        let query: Vec<_> =
            flags.chain(self.wants_descriptor().then(|| "format=serialized".to_owned())).collect();
        let target = format!("{}?{}", path.replace("{subject}", &subject), query.join("&"));
        let body = (self.method != "DELETE").then(|| self.json()).transpose()?;
        Ok((self.method, target.trim_end_matches('?').to_owned(), body))
    }

    fn check_subject(&self) -> Result<()> {
        let (context, name) = subject::split(&self.subject);
        let is_valid = self.subject.len() <= SUBJECT_BYTES_MAX
            && !self.subject.contains(char::is_control)
            && context.chars().all(|it| it.is_alphanumeric() || "._-".contains(it))
            && !["__GLOBAL", "__EMPTY", "*"].contains(&name)
            && ![RETIRED_PREFIX, ":.", ":*:"].iter().any(|prefix| name.starts_with(prefix))
            && (!name.is_empty() || self.operation != Operation::Register);
        let may_create = matches!(self.operation, Operation::Register | Operation::Put(_));
        let is_reserved = name.starts_with(RETIRED_PREFIX);
        require!(
            is_valid || !(may_create || is_reserved),
            INVALID_SUBJECT,
            "The subject '{:.300}' is not valid.",
            self.subject
        );
        Ok(())
    }

    pub(crate) fn context(&self) -> &str {
        subject::split(&self.subject).0
    }

    pub(crate) fn parameter(&self, name: &str) -> Option<String> {
        self.parameters(name).next()
    }

    /// Each value of a parameter.
    pub(crate) fn parameters(&self, name: &str) -> impl Iterator<Item = String> {
        let query = self.target.split_once('?').map_or("", |it| it.1);
        form_urlencoded::parse(query.as_bytes()).filter(move |it| it.0 == name).map(|it| it.1.into_owned())
    }

    pub(crate) fn flag(&self, name: &str) -> bool {
        self.parameter(name).is_some_and(|it| it.eq_ignore_ascii_case("true"))
    }

    pub(crate) fn wants_descriptor(&self) -> bool {
        self.parameter("format").is_some_and(|it| it == "serialized")
    }

    /// Applies `offset` and `limit`.
    pub(crate) fn page<T>(&self, items: impl IntoIterator<Item = T>, default_limit: usize) -> Vec<T> {
        let number = |name| self.parameter(name).and_then(|it| it.parse().ok());
        items
            .into_iter()
            .skip(number("offset").unwrap_or(0))
            .take(number("limit").unwrap_or(default_limit))
            .collect()
    }

    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T> {
        let (mut in_string, mut is_escaped, mut values) = (false, false, 0);
        for byte in &self.body {
            in_string ^= *byte == b'"' && !is_escaped;
            is_escaped = *byte == b'\\' && !is_escaped;
            values += usize::from(!in_string && matches!(byte, b',' | b'[' | b'{'));
        }
        require!(
            values <= BODY_VALUES_MAX,
            TOO_LARGE,
            "The request has more than {BODY_VALUES_MAX} JSON values."
        );
        serde_json::from_slice(&self.body)
            .map_err(|error| Code::BAD_REQUEST.with(format!("Invalid request body: {error}")))
    }
}

fn parse_version(text: &str) -> Result<i32> {
    let number = if text.eq_ignore_ascii_case("latest") { Some(LATEST) } else { text.parse().ok() };
    number.filter(|it| *it > 0 || *it == LATEST).ok_or_else(|| {
        Code::INVALID_VERSION
            .with(format!("The version '{text}' is not valid; use a positive number or \"latest\"."))
    })
}
