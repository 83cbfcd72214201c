//! The expiry times of the certificates that this process uses, for metrics.
//!
//! Invariant: the times describe the loaded configurations. A changed file that fails to load does not affect them.
use super::config::{certified_key, provider};
use super::name;
use super::options::TlsOptions;
use base::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock, Weak};

/// Expiry in Unix seconds, by the setting of the store and the subject of the certificate.
pub type CertificateExpiries = BTreeMap<(String, String), i64>;

/// A loaded server or client configuration.
pub(super) trait Loaded: Send + Sync {
    /// Reloads changed files if that is due, so that a listener without new connections also shows a renewal.
    fn expiries(&self) -> CertificateExpiries;
}

static LOADED: LazyLock<Mutex<Vec<Weak<dyn Loaded>>>> = LazyLock::new(Mutex::default);

/// Reports a configuration's certificates until it is dropped.
pub(super) fn register(configuration: &Arc<dyn Loaded>) {
    let mut loaded = LOADED.lock();
    loaded.retain(|other| other.strong_count() > 0);
    loaded.push(Arc::downgrade(configuration));
}

/// The earliest expiry of each certificate that is in use. It may read files.
pub fn certificate_expiries() -> CertificateExpiries {
    let loaded: Vec<_> = LOADED.lock().iter().filter_map(Weak::upgrade).collect();
    let mut all = CertificateExpiries::new();
    for (key, expiry) in loaded.iter().flat_map(|configuration| configuration.expiries()) {
        all.entry(key).and_modify(|other| *other = expiry.min(*other)).or_insert(expiry);
    }
    all
}

/// The key store's chain and the trusted certificates. Without a key store there are none: such a client uses the system's CA bundle.
pub(super) fn read(options: &TlsOptions) -> CertificateExpiries {
    let mut expiries = CertificateExpiries::new();
    let Some(key_store) = &options.key_store else { return expiries };
    let chain =
        provider(options).and_then(|provider| certified_key(key_store, &provider)).map(|key| key.cert);
    let trusted =
        options.trust_store.iter().map(|store| (store, store.open().map(|contents| contents.trusted)));
    for (store, certificates) in trusted.chain([(key_store, chain)]) {
        for der in certificates.iter().flatten() {
            let Ok((_, certificate)) = x509_parser::parse_x509_certificate(der) else { continue };
            let expiry = certificate.validity().not_after.timestamp();
            let entry = expiries.entry((store.setting.clone(), name::written(certificate.subject())));
            // A renewed CA supersedes its predecessor in the same store.
            entry.and_modify(|other| *other = expiry.max(*other)).or_insert(expiry);
        }
    }
    expiries
}
