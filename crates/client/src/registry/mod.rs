//! A client of any schema registry with Confluent's REST API.
//!
//! Invariant: only the configured URLs are contacted. Redirects and URLs in schemas are never followed.
mod decoder;
mod servers;

pub use decoder::{Decoded, Decoder};

use crate::kafka::Kafka;
use crate::{Error, TIMEOUT_DEFAULT};
use base::properties::Properties;
use futures_util::future::BoxFuture;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use schemas::{Definition, Dependency, MemoryEstimate, ResolveError, Schema, SchemaId, subject};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use servers::Servers;
use std::any::Any;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;

/// Why a registry request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegistryError {
    /// No server returned a usable response.
    #[error("the schema registry is unavailable: {0}")]
    Unavailable(String),
    /// The registry rejected the request.
    #[error("schema registry: {message}")]
    Rejected {
        /// The HTTP status.
        status: u16,
        /// The `error_code` of the response.
        code: u32,
        /// The registry's explanation.
        message: String,
    },
    /// The registry returned a schema that cannot be used.
    #[error("invalid schema: {0}")]
    Invalid(#[from] schemas::Error),
}

impl RegistryError {
    /// The error that a response reports.
    pub fn from_response(status: u16, body: &Value) -> RegistryError {
        let message = body["message"].as_str().map_or_else(|| format!("HTTP status {status}"), str::to_owned);
        let code = body["error_code"].as_u64().map_or(status.into(), |it| it as u32);
        if status < 500 {
            RegistryError::Rejected { status, code, message }
        } else {
            RegistryError::Unavailable(message)
        }
    }

    /// Whether the subject, version or schema does not exist.
    pub fn is_missing(&self) -> bool {
        matches!(self, RegistryError::Rejected { status: 404, .. })
    }
}

/// A version of a subject.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Version {
    /// The qualified subject.
    pub subject: String,
    /// The version number.
    pub version: i32,
    /// The schema ID.
    pub id: i32,
    /// The schema.
    #[serde(flatten)]
    pub definition: Definition,
}

type Response = BoxFuture<'static, Result<Vec<u8>, RegistryError>>;

/// Reserves a number of bytes until the result is dropped.
type Reserve = dyn Fn(usize) -> Option<Box<dyn Any + Send + Sync>> + Send + Sync;

/// The response to a lookup by ID. Only recent registries name a subject.
#[derive(Deserialize)]
struct Identified {
    subject: Option<String>,
    #[serde(flatten)]
    definition: Definition,
}

/// How many contexts of a GUID are examined.
const CONTEXTS_MAX: usize = 16;

enum Backend {
    Configured(Servers),
    Discovered(Kafka, Properties, OnceCell<Option<Servers>>),
    InProcess(Box<dyn Fn(String) -> Response + Send + Sync>),
}

/// A schema registry. It caches no schemas.
#[derive(Clone)]
pub struct Registry {
    backend: Arc<Backend>,
    reserve: Option<Arc<Reserve>>,
    /// The time limit of a request, for all URLs together.
    pub timeout: Duration,
}

impl std::fmt::Debug for Registry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Registry").finish_non_exhaustive()
    }
}

impl Registry {
    /// `urls` is a comma-separated list. `properties` may have the keys of Confluent's clients: `basic.auth.user.info`, and
    /// `schema.registry.ssl.*`, which defaults to `ssl.*`.
    pub fn new(urls: &str, properties: &Properties) -> Result<Registry, Error> {
        Ok(Registry {
            backend: Backend::Configured(Servers::new(urls, properties)?).into(),
            reserve: None,
            timeout: TIMEOUT_DEFAULT,
        })
    }

    /// The registry of a cluster. Without `urls`, the first request looks it up in the brokers' settings.
    ///
    /// # Errors
    /// As for [`Registry::new`].
    pub fn for_cluster(kafka: Kafka, urls: Option<&str>, properties: Properties) -> Result<Registry, Error> {
        let timeout = kafka.access.timeout;
        let backend = match urls.map(|urls| Servers::new(urls, &properties)).transpose()? {
            Some(servers) => {
                let are_brokers = servers.are_on(&kafka.known_servers());
                Backend::Configured(servers.inherit_login(&kafka, &properties, are_brokers))
            }
            None => Backend::Discovered(kafka, properties, OnceCell::new()),
        };
        Ok(Registry { backend: backend.into(), reserve: None, timeout })
    }

    /// A read-only registry whose GET requests are served by a function of the path.
    pub fn in_process(get: impl Fn(String) -> Response + Send + Sync + 'static) -> Registry {
        Registry {
            backend: Backend::InProcess(Box::new(get)).into(),
            reserve: None,
            timeout: TIMEOUT_DEFAULT,
        }
    }

    /// Makes each parsed schema reserve its memory through `reserve`, which returns `None` if that many bytes are not available.
    pub fn limit_memory(
        &mut self,
        reserve: impl Fn(usize) -> Option<Box<dyn Any + Send + Sync>> + Send + Sync + 'static,
    ) {
        self.reserve = Some(Arc::new(reserve));
    }

    /// Whether a registry is configured or can be discovered.
    pub async fn exists(&self) -> Result<bool, RegistryError> {
        Ok(matches!(*self.backend, Backend::InProcess(_)) || self.servers().await?.is_some())
    }

    async fn servers(&self) -> Result<Option<&Servers>, RegistryError> {
        match &*self.backend {
            Backend::Configured(servers) => Ok(Some(servers)),
            Backend::Discovered(kafka, properties, found) => {
                let found = found.get_or_try_init(|| Box::pin(Servers::discover(kafka, properties))).await;
                found.map(Option::as_ref).map_err(unavailable)
            }
            Backend::InProcess(_) => Ok(None),
        }
    }

    /// Sends a request to the first server that is available. `path` starts with a slash; see [`escape`].
    ///
    /// # Errors
    /// See [`RegistryError`], as for all requests.
    pub async fn request<T: DeserializeOwned>(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<T, RegistryError> {
        let response = self.send(method, path, &body.map(Value::to_string).unwrap_or_default()).await?;
        serde_json::from_slice(&response)
            .map_err(|error| RegistryError::Unavailable(format!("invalid response to {path}: {error}")))
    }

    async fn send(&self, method: &str, path: &str, body: &str) -> Result<Vec<u8>, RegistryError> {
        if let (Backend::InProcess(get), "GET") = (&*self.backend, method) {
            return tokio::time::timeout(self.timeout, get(path.to_owned())).await.map_err(unavailable)?;
        }
        let advice =
            "none was found; pass --schema-registry URL, or set schema.registry.listeners on the nodes";
        self.servers().await?.ok_or_else(|| unavailable(advice))?.send(method, path, body, self.timeout).await
    }

    /// A version of a subject, by default the latest.
    pub async fn version(&self, subject: &str, version: Option<i32>) -> Result<Version, RegistryError> {
        let version = version.map_or_else(|| "latest".to_owned(), |it| it.to_string());
        self.request("GET", &format!("/subjects/{}/versions/{version}", escape(subject)), None).await
    }

    /// The parsed schema that a record names, in the default context.
    pub async fn schema(&self, id: SchemaId) -> Result<Schema, RegistryError> {
        self.schema_of("", id).await
    }

    /// The parsed schema that a record names. The subject of its topic selects the context, because each has its own IDs.
    pub async fn schema_of(&self, subject: &str, id: SchemaId) -> Result<Schema, RegistryError> {
        let found = match id {
            SchemaId::Id(id) => self.identified(subject, id).await?,
            SchemaId::Guid(_) => {
                let definition: Definition =
                    self.request("GET", &format!("/schemas/guids/{id}"), None).await?;
                let context = if definition.references.is_empty() {
                    None
                } else {
                    self.context_of(subject, id).await?
                };
                Identified { subject: context, definition }
            }
        };
        self.parse(&found.subject.unwrap_or_default(), &found.definition).await
    }

    async fn identified(&self, subject: &str, id: i32) -> Result<Identified, RegistryError> {
        let path = format!("/schemas/ids/{id}");
        if !subject.is_empty() {
            match self.request("GET", &format!("{path}?subject={}", escape(subject)), None).await {
                // Some registries do not fall back to the other subjects of the default context.
                Err(error) if error.is_missing() => {}
                found => return found,
            }
        }
        self.request("GET", &path, None).await
    }

    /// A subject in the context to which the references of a GUID are relative. That of `subject` is preferred.
    async fn context_of(&self, subject: &str, guid: SchemaId) -> Result<Option<String>, RegistryError> {
        #[derive(Deserialize)]
        struct Use {
            context: String,
            id: i32,
        }
        let uses: Vec<Use> = match self.request("GET", &format!("/schemas/guids/{guid}/ids"), None).await {
            Err(RegistryError::Rejected { .. }) => Vec::new(),
            uses => uses?,
        };
        for Use { context, id } in
            uses.iter().take(CONTEXTS_MAX).filter(|_| uses.len() > 1 && !subject.is_empty())
        {
            let qualified = subject::qualify(context, subject);
            if self.identified(&qualified, *id).await.is_ok_and(|it| it.subject.as_ref() == Some(&qualified))
            {
                return Ok(Some(qualified));
            }
        }
        Ok(uses.first().map(|it| subject::qualify(&it.context, "")))
    }

    /// Fetches the references of a schema of `subject`, and parses it.
    pub async fn parse(&self, subject: &str, definition: &Definition) -> Result<Schema, RegistryError> {
        let mut fetched = HashMap::new();
        loop {
            let resolved = definition.resolve(subject::split(subject).0, &|subject, version| {
                fetched.get(&(subject.to_owned(), version))
            });
            match resolved {
                Ok(dependencies) => {
                    let (definition, reserve) = (definition.clone(), self.reserve.clone());
                    let parsed = tokio::task::spawn_blocking(move || {
                        parse_within(reserve.as_deref(), &definition, &dependencies)
                    });
                    return parsed.await.map_err(unavailable)?;
                }
                Err(ResolveError::Invalid(error)) => return Err(error.into()),
                Err(ResolveError::Missing(subject, version)) => {
                    let path = format!("/subjects/{}/versions/{version}?deleted=true", escape(&subject));
                    fetched.insert((subject, version), self.request("GET", &path, None).await?);
                }
            }
        }
    }
}

fn parse_within(
    reserve: Option<&Reserve>,
    definition: &Definition,
    dependencies: &[Dependency],
) -> Result<Schema, RegistryError> {
    let Definition { format, text, .. } = definition;
    let Some(reserve) = reserve else { return Ok(Schema::parse(*format, text, dependencies)?) };
    let MemoryEstimate { peak, retained } = MemoryEstimate::of(*format, text, dependencies);
    let reserved = reserve(retained).and_then(|kept| Some((kept, reserve(peak - retained)?)));
    let (kept, _temporary) = reserved.ok_or_else(|| {
        unavailable("the memory for parsing (schema.registry.parser.max.bytes) is exhausted")
    })?;
    let mut schema = Schema::parse(*format, text, dependencies)?;
    schema.hold(kept);
    Ok(schema)
}

fn unavailable(reason: impl ToString) -> RegistryError {
    RegistryError::Unavailable(reason.to_string())
}

/// Percent-encodes a subject for use in a path or query.
pub fn escape(subject: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    // A URL cannot have these segments, even if they are encoded. With the default context, the name means the same.
    let context = if matches!(subject, "." | "..") { "%3A.%3A" } else { "" };
    format!("{context}{}", utf8_percent_encode(subject, RESERVED))
}
