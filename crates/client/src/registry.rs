//! A client of any schema registry with Confluent's REST API.
//!
//! Invariant: only the configured URLs are contacted. Redirects and URLs in schemas are never followed.
use crate::{Error, TIMEOUT_DEFAULT, access};
use base::properties::Properties;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use net::{TlsClient, WebAddress, WebError};
use schemas::{Definition, ResolveError, Schema, SchemaId, subject};
use security::Secret;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

/// The size of a response.
const RESPONSE_BYTES_MAX: usize = 32 << 20;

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

/// A schema registry. It caches nothing.
#[derive(Clone, Debug)]
pub struct Registry {
    urls: Vec<String>,
    /// The index of the URL that responded last.
    preferred: Arc<AtomicUsize>,
    tls: Option<Arc<TlsClient>>,
    /// `user:password`.
    credentials: Option<Secret>,
    /// The time limit of a request, for all URLs together.
    pub timeout: Duration,
}

impl Registry {
    /// `urls` is a comma-separated list. `properties` may have the keys of Confluent's clients: `basic.auth.user.info`,
    /// `basic.auth.credentials.source=SASL_INHERIT`, and `schema.registry.ssl.*`, which defaults to `ssl.*`.
    ///
    /// # Errors
    /// A URL or a setting is invalid.
    pub fn new(urls: &str, properties: &Properties) -> Result<Registry, Error> {
        let urls: Vec<_> = urls.split(',').map(|url| url.trim().trim_end_matches('/').to_owned()).collect();
        let addresses: Option<Vec<_>> = urls.iter().map(|url| WebAddress::parse(url)).collect();
        let addresses = addresses.ok_or_else(|| {
            Error::Settings(
                "a schema registry URL is http://HOST:PORT or https://HOST:PORT, without credentials".into(),
            )
        })?;
        let has_own_tls = properties.entries().iter().any(|it| it.key.starts_with("schema.registry.ssl."));
        let prefix = if has_own_tls { "schema.registry.ssl" } else { "ssl" };
        let tls = addresses
            .iter()
            .any(WebAddress::is_encrypted)
            .then(|| access::tls(properties, prefix))
            .transpose()?;
        let get = |key: &str| {
            properties.get(&format!("schema.registry.{key}")).or(properties.get(key)).map(str::trim)
        };
        let credentials = match get("basic.auth.credentials.source") {
            Some("SASL_INHERIT") => crate::Access::for_kafka(properties)?
                .login
                .map(|it| format!("{}:{}", it.name, it.password.expose())),
            _ => get("basic.auth.user.info").map(str::to_owned),
        };
        Ok(Registry {
            urls,
            preferred: Arc::default(),
            tls,
            credentials: credentials.as_deref().map(Secret::from),
            timeout: TIMEOUT_DEFAULT,
        })
    }

    /// Authenticates with HTTP Basic as this user, unless the properties named one.
    pub fn or_login(mut self, name: &str, password: &Secret) -> Registry {
        self.credentials.get_or_insert_with(|| format!("{name}:{}", password.expose()).as_str().into());
        self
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
        let mut headers = "Content-Type: application/vnd.schemaregistry.v1+json\r\n".to_owned();
        headers.extend(
            self.credentials
                .iter()
                .map(|it| format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(it.expose()))),
        );
        let (first, count, mut failures) = (self.preferred.load(Relaxed), self.urls.len(), Vec::new());
        for index in (first..count).chain(0..first) {
            let url = &self.urls[index];
            let address = WebAddress::parse(&format!("{url}{path}"))
                .ok_or_else(|| RegistryError::Unavailable(format!("invalid path {path}")))?;
            let request =
                address.request(method, &headers, body.as_bytes(), self.tls.as_deref(), RESPONSE_BYTES_MAX);
            self.preferred.store(index, Relaxed);
            let reason = match tokio::time::timeout(self.timeout / count as u32, request).await {
                Ok(Ok(body)) => return Ok(body),
                Ok(Err(WebError::Status { status: status @ 400.., body, .. })) => {
                    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
                    let message = body["message"]
                        .as_str()
                        .map_or_else(|| format!("HTTP status {status}"), str::to_owned);
                    if status < 500 {
                        let code = body["error_code"].as_u64().map_or(status.into(), |it| it as u32);
                        return Err(RegistryError::Rejected { status, code, message });
                    }
                    message
                }
                Ok(Err(error)) => error.to_string(),
                Err(_) => "the request timed out".to_owned(),
            };
            failures.push(format!("{url}: {reason}"));
        }
        Err(RegistryError::Unavailable(failures.join("; ")))
    }

    /// A version of a subject, by default the latest.
    pub async fn version(&self, subject: &str, version: Option<i32>) -> Result<Version, RegistryError> {
        let version = version.map_or_else(|| "latest".to_owned(), |it| it.to_string());
        self.request("GET", &format!("/subjects/{}/versions/{version}", escape(subject)), None).await
    }

    /// The parsed schema that a record names.
    pub async fn schema(&self, id: SchemaId) -> Result<Schema, RegistryError> {
        let kind = if matches!(id, SchemaId::Id(_)) { "ids" } else { "guids" };
        self.parse("", &self.request("GET", &format!("/schemas/{kind}/{id}"), None).await?).await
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
                    return Ok(Schema::parse(definition.format, &definition.text, &dependencies)?);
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

/// Percent-encodes a subject for use in a path or query.
pub fn escape(subject: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    subject
        .bytes()
        .map(|it| if is_plain(it) { char::from(it).to_string() } else { format!("%{it:02X}") })
        .collect()
}
