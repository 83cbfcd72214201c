//! The signing keys of an OAuth provider, refreshed from a file or an HTTP endpoint (`sasl.oauthbearer.jwks.endpoint.url`).
//!
//! Invariants: one refresh runs at a time, and clients cannot trigger refreshes more often than configured. A failed refresh is
//! logged and keeps the current keys. An unavailable provider does not delay startup, because the node serves more than this
//! listener.
use super::{ListenerOptions, PREFIX};
use base::{Backoff, Disk, World};
use client::http::WebAddress;
use net::{Password, Store, StoreSource, TlsClient, TlsOptions};
use security::jaas::LoginModule;
use security::jwt::{BadToken, Bearer, KeySet};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};

/// The maximum size of a key set. Those of large providers are a tenth of this.
const KEYS_BYTES_MAX: usize = 512 << 10;
/// The minimum interval between refreshes, regardless of the configuration.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// The keys and their source.
#[derive(Debug)]
pub(super) struct Keys {
    source: Source,
    /// `None` until the first load has been attempted.
    known: watch::Sender<Option<Arc<KeySet>>>,
    /// Notified when a token names a key that isn't known.
    missed: Notify,
    refresh: Duration,
    backoff: Duration,
    backoff_max: Duration,
}

#[derive(Debug)]
enum Source {
    File(PathBuf),
    Web(WebAddress, Option<TlsClient>),
}

impl Keys {
    /// The keys at `url`. A file is read immediately. For HTTPS, the login module's `ssl.*` options specify the trusted CAs.
    pub(super) fn new(
        url: &str,
        options: &ListenerOptions<'_>,
        module: Option<&LoginModule>,
        disk: &dyn Disk,
    ) -> Result<Keys, String> {
        let source = Source::of(url, module)?;
        let known = match &source {
            Source::File(path) => {
                let keys = of_file(disk, path).map_err(|why| {
                    format!("{PREFIX}jwks.endpoint.url: the keys in {source} can't be used: {why}")
                })?;
                Some(Arc::new(keys))
            }
            Source::Web(..) => None,
        };
        let time = |key: &str| Duration::from_millis(options.number(key)).max(PAUSE_MIN);
        Ok(Keys {
            source,
            known: watch::Sender::new(known),
            missed: Notify::new(),
            refresh: time("jwks.endpoint.refresh.ms"),
            backoff: time("jwks.endpoint.retry.backoff.ms"),
            backoff_max: time("jwks.endpoint.retry.backoff.max.ms"),
        })
    }

    /// Validates a token with the current keys. An unknown key ID triggers an early refresh.
    pub(super) fn with(
        &self,
        validate: impl FnOnce(&KeySet) -> Result<Bearer, BadToken>,
    ) -> Result<Bearer, BadToken> {
        let known = self.known.borrow().clone().unwrap_or_default();
        let validated = validate(&known);
        if validated == Err(BadToken::UnknownKey) {
            self.missed.notify_one();
        }
        validated
    }

    /// Waits until the first load has been attempted.
    pub(super) async fn ready(&self) {
        let mut known = self.known.subscribe();
        // `self` owns the sender, so waiting cannot fail.
        let _ready = known.wait_for(Option::is_some).await;
    }

    /// Refreshes the keys periodically.
    pub(super) async fn follow(&self, world: &World) {
        loop {
            self.renew(world).await;
            let missed = async { tokio::join!(self.missed.notified(), tokio::time::sleep(self.backoff_max)) };
            // Refresh after either a timeout or a notification.
            let _missed = tokio::time::timeout(self.refresh, missed).await;
        }
    }

    /// Loads the keys, retrying until it succeeds.
    async fn renew(&self, world: &World) {
        let (mut backoff, mut last_warning) = (Backoff::new(self.backoff, self.backoff_max), None);
        loop {
            let reason = match self.source.read(world).await {
                Ok(keys) => {
                    let keys = Some(Arc::new(keys));
                    if self.known.send_replace(keys.clone()) != keys || last_warning.is_some() {
                        tracing::info!(source = %self.source, "loaded the OAuth signing keys (JWKS)");
                    }
                    return;
                }
                Err(reason) => reason,
            };
            self.known.send_modify(|known| *known = Some(known.take().unwrap_or_default()));
            if last_warning.as_ref() != Some(&reason) {
                tracing::error!(source = %self.source, reason, "cannot refresh the OAuth signing keys (JWKS); keeping the previous keys");
                last_warning = Some(reason);
            }
            backoff.wait().await;
        }
    }
}

impl Source {
    fn of(url: &str, module: Option<&LoginModule>) -> Result<Source, String> {
        if let Some(path) = url.strip_prefix("file:") {
            return Ok(Source::File(path.strip_prefix("//").unwrap_or(path).into()));
        }
        let address = WebAddress::parse(url).ok_or_else(|| {
            format!("{PREFIX}jwks.endpoint.url must be https://HOST/PATH, http://HOST/PATH or file:/PATH")
        })?;
        if !address.is_encrypted() {
            if !net::is_loopback(address.host()) {
                tracing::warn!(%address, "the JWKS endpoint is unencrypted, so an attacker on the network could impersonate any user; use https");
            }
            return Ok(Source::Web(address, None));
        }
        let tls = TlsClient::open(&tls_options(module)).map_err(|error| format!("{address}: {error}"))?;
        Ok(Source::Web(address, Some(tls)))
    }

    async fn read(&self, world: &World) -> Result<KeySet, String> {
        match self {
            Source::File(path) => {
                let (disk, path) = (world.disk.clone(), path.clone());
                let read = tokio::task::spawn_blocking(move || of_file(&*disk, &path));
                read.await.map_err(|error| error.to_string())?
            }
            Source::Web(address, tls) => {
                let json =
                    address.get(tls.as_ref(), KEYS_BYTES_MAX).await.map_err(|error| error.to_string())?;
                KeySet::parse(&json).map_err(|error| error.to_string())
            }
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::File(path) => path.display().fmt(f),
            Source::Web(address, _) => address.fmt(f),
        }
    }
}

fn of_file(disk: &dyn Disk, path: &Path) -> Result<KeySet, String> {
    let json = disk.read_file(path, KEYS_BYTES_MAX as u64).map_err(|error| error.to_string())?;
    KeySet::parse(&json).map_err(|error| error.to_string())
}

/// The TLS options for the provider: from the login module's options, with the system CAs as the default.
fn tls_options(module: Option<&LoginModule>) -> TlsOptions {
    let option = |name: &str| module.and_then(|module| module.option(name));
    let store = |name: &str, default: Option<StoreSource>| {
        let setting = format!("ssl.{name}.location");
        let source = option(&setting).map(|path| StoreSource::File(path.expose().into())).or(default)?;
        let password = |key: &str| option(key).cloned().map(Password::Text);
        Some(Store {
            source,
            password: password(&format!("ssl.{name}.password")),
            key_password: password("ssl.key.password"),
            setting,
        })
    };
    TlsOptions {
        key_store: store("keystore", None),
        trust_store: store("truststore", Some(StoreSource::System)),
        checks_names: option("ssl.endpoint.identification.algorithm")
            .is_none_or(|it| !it.expose().is_empty()),
        ..TlsOptions::default()
    }
}
