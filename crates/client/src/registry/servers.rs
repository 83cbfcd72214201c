//! The HTTP servers of a registry: their configuration, their discovery through a cluster, and failover between them.
//!
//! Requests use no proxy, because a registry is usually a port of the cluster's own nodes.
use super::RegistryError;
use crate::http::{WebAddress, WebError};
use crate::kafka::{Kafka, Resource};
use crate::{Access, Error, KafkaLogin, access};
use base::properties::Properties;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use net::{Address, TlsClient};
use security::Secret;
use security::sasl::Mechanism;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

/// The size of a response.
const RESPONSE_BYTES_MAX: usize = 32 << 20;
/// The number of a cluster's registry listeners that are used.
const DISCOVERED_MAX: usize = 3;
/// How long discovery waits for each broker.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Servers {
    urls: Vec<(String, WebAddress)>,
    /// The index of the URL that was used last.
    preferred: AtomicUsize,
    tls: Option<Arc<TlsClient>>,
    /// `user:password`.
    credentials: Option<Secret>,
}

fn property<'a>(properties: &'a Properties, key: &str) -> Option<&'a str> {
    properties.get(&format!("schema.registry.{key}")).or(properties.get(key)).map(str::trim)
}

impl Servers {
    pub(super) fn new(urls: &str, properties: &Properties) -> Result<Servers, Error> {
        let urls = urls.split(',').map(|url| url.trim().trim_end_matches('/'));
        let urls: Option<Vec<_>> = urls.map(|url| Some((url.to_owned(), WebAddress::parse(url)?))).collect();
        let invalid = "a schema registry URL is http://HOST:PORT or https://HOST:PORT, without credentials";
        let urls = urls.ok_or_else(|| Error::Settings(invalid.to_owned()))?;
        let has_own_tls = properties.entries().iter().any(|it| it.key.starts_with("schema.registry.ssl."));
        let prefix = if has_own_tls { "schema.registry.ssl" } else { "ssl" };
        let tls =
            urls.iter().any(|it| it.1.is_encrypted()).then(|| access::tls(properties, prefix)).transpose()?;
        let credentials = property(properties, "basic.auth.user.info").map(Secret::from);
        Ok(Servers { urls, preferred: AtomicUsize::new(0), tls, credentials })
    }

    /// Uses the Kafka credentials if `SASL_INHERIT` is set, or if the servers `are_brokers` and the password is not exposed more
    /// than on the Kafka connection.
    pub(super) fn inherit_login(
        mut self,
        kafka: &Kafka,
        properties: &Properties,
        are_brokers: bool,
    ) -> Servers {
        let Access { login: Some(KafkaLogin::Password { mechanism, name, password }), tls, .. } =
            &kafka.access
        else {
            return self;
        };
        let is_protected = self.urls.iter().all(|(_, it)| it.is_encrypted() || net::is_loopback(it.host()));
        let is_safe = are_brokers && (is_protected || (tls.is_none() && *mechanism == Mechanism::Plain));
        if is_safe || property(properties, "basic.auth.credentials.source") == Some("SASL_INHERIT") {
            self.credentials.get_or_insert_with(|| format!("{name}:{}", password.expose()).as_str().into());
        }
        self
    }

    pub(super) fn are_on(&self, hosts: &[Address]) -> bool {
        self.urls.iter().all(|(_, url)| hosts.iter().any(|it| it.host.eq_ignore_ascii_case(url.host())))
    }

    /// Returns `None` if the brokers have no registry, or do not show their settings to this client.
    pub(super) async fn discover(kafka: &Kafka, properties: &Properties) -> Result<Option<Servers>, Error> {
        let (mut urls, mut failure, mut has_response) = (Vec::new(), None, false);
        // A request for only these keys needs no permission.
        let keys = ["schema.registry.listeners", "schema.registry.url"];
        for broker in kafka.cluster_with(&[]).await?.brokers.into_iter().take(DISCOVERED_MAX) {
            let client = kafka.clone().with_timeout(DISCOVERY_TIMEOUT);
            let settings = match client
                .at(broker.address.clone())
                .selected_settings(Resource::Broker(broker.id), Some(&keys), false)
                .await
            {
                Ok(settings) => settings,
                Err(error) => {
                    failure = Some(error).filter(Error::is_retriable);
                    continue;
                }
            };
            has_response = true;
            let value =
                |key| settings.iter().find(|it| it.key == key)?.value.as_deref().filter(|it| !it.is_empty());
            if let Some(external) = value("schema.registry.url") {
                return Ok(Some(Servers::new(external, properties)?.inherit_login(kafka, properties, false)));
            }
            urls.extend(value("schema.registry.listeners").and_then(|it| advertised(it, broker.address)));
        }
        if urls.is_empty() {
            return failure.filter(|_| !has_response).map_or(Ok(None), Err);
        }
        Ok(Some(Servers::new(&urls.join(","), properties)?.inherit_login(kafka, properties, true)))
    }

    pub(super) async fn send(
        &self,
        method: &str,
        path: &str,
        body: &str,
        timeout: Duration,
    ) -> Result<Vec<u8>, RegistryError> {
        let authorization =
            self.credentials.as_ref().map(|it| format!("Basic {}", BASE64_STANDARD.encode(it.expose())));
        let mut headers = vec![("Content-Type", "application/vnd.schemaregistry.v1+json")];
        headers.extend(authorization.as_deref().map(|value| ("Authorization", value)));
        let (first, count, mut failures) = (self.preferred.load(Relaxed), self.urls.len(), Vec::new());
        for index in (first..count).chain(0..first) {
            let (url, base) = &self.urls[index];
            let address = base
                .direct(path)
                .ok_or_else(|| RegistryError::Unavailable(format!("invalid path {path}")))?;
            let request = address.request(method, &headers, body, self.tls.as_deref(), RESPONSE_BYTES_MAX);
            self.preferred.store(index, Relaxed);
            let reason = match tokio::time::timeout(timeout / count as u32, request).await {
                Ok(Ok(body)) => return Ok(body),
                Ok(Err(WebError::Status { status: status @ 400.., body, .. })) => {
                    match RegistryError::from_response(
                        status,
                        &serde_json::from_slice(&body).unwrap_or_default(),
                    ) {
                        RegistryError::Unavailable(reason) => reason,
                        rejection => return Err(rejection),
                    }
                }
                Ok(Err(error)) => error.to_string(),
                Err(_) => "the request timed out".to_owned(),
            };
            failures.push(format!("{url}: {reason}"));
        }
        Err(RegistryError::Unavailable(failures.join("; ")))
    }
}

/// The URL of a broker's first registry listener. One that is bound to all addresses gets the broker's advertised host.
fn advertised(listeners: &str, broker: Address) -> Option<String> {
    let (scheme, rest) = listeners.split(',').next()?.trim().trim_end_matches('/').split_once("://")?;
    let (host, port) = rest.rsplit_once(':')?;
    let host = net::parse_host(host).filter(|it| !net::is_unspecified(it)).unwrap_or(broker.host);
    Some(format!("{scheme}://{}", Address { host, port: port.parse().ok()? }))
}
