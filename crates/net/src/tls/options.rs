//! The configuration of a TLS endpoint: its key, its trusted certificates, and its protocols and cipher suites.
use security::Secret;
use std::path::PathBuf;

/// The configuration of a TLS endpoint.
#[derive(Clone, Debug, Default)]
pub struct TlsOptions {
    /// This endpoint's key and certificate chain. Required for a server.
    pub key_store: Option<Store>,
    /// The trusted certificates. Required for a client, and for a server that requests client certificates.
    pub trust_store: Option<Store>,
    /// Whether a server requests client certificates.
    pub client_auth: ClientAuth,
    /// The enabled protocol versions by their Java names, such as `TLSv1.3`. Empty means all secure ones.
    pub protocols: Vec<String>,
    /// The enabled cipher suites by their Java names. Empty means all secure ones.
    pub cipher_suites: Vec<String>,
    /// Whether a client verifies the host name in the server's certificate.
    pub checks_names: bool,
}

/// A key store or trust store. The format (PEM, PKCS12 or JKS) is detected from the content.
#[derive(Clone, Debug)]
pub struct Store {
    /// The name of the setting that specifies the store, for messages: `ssl.keystore.location`.
    pub setting: String,
    /// The location of the store.
    pub source: StoreSource,
    /// The password of the store, and of its keys unless they have their own.
    pub password: Option<Password>,
    pub key_password: Option<Password>,
}

/// Where keys and certificates are.
#[derive(Clone, Debug)]
pub enum StoreSource {
    File(PathBuf),
    /// In the settings themselves, as PEM.
    Pem(Secret),
    /// The system's CAs, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR` if one of them is set.
    System,
}

/// Where a password is.
#[derive(Clone, Debug)]
pub enum Password {
    /// In the settings.
    Text(Secret),
    /// In the first line of a file.
    File(PathBuf),
}

/// Whether a server requests client certificates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// No certificate is requested.
    #[default]
    None,
    /// A certificate is requested, but clients without one are accepted.
    Requested,
    /// Clients without a certificate are rejected.
    Required,
}

impl ClientAuth {
    /// Parses Kafka's values (`none`, `requested`, `required`) and ZooKeeper's (`none`, `want`, `need`).
    pub fn from_name(name: &str) -> Option<ClientAuth> {
        match name.trim().to_ascii_lowercase().as_str() {
            "none" => Some(ClientAuth::None),
            "requested" | "want" => Some(ClientAuth::Requested),
            "required" | "need" => Some(ClientAuth::Required),
            _ => None,
        }
    }
}

/// Why the TLS options are unusable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{setting}: {reason}")]
pub struct TlsError {
    /// The setting that has to be corrected.
    pub setting: String,
    /// What is wrong and what to do.
    pub reason: String,
}

impl TlsError {
    pub(super) fn new(setting: &str, reason: impl Into<String>) -> TlsError {
        TlsError { setting: setting.to_owned(), reason: reason.into() }
    }
}
