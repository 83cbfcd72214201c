//! The TLS configuration of each listener (`listener.name.L.ssl.*`, `ssl.*`) and of connections to other nodes.
use controller::config::{BrokerConfig, ConfigValue, SecurityProtocol};
use net::{ClientAuth, Password, Store, StoreSource, TlsClient, TlsError, TlsMode, TlsOptions, TlsServer};
use std::sync::Arc;

/// A listener's TLS mode, determined by its protocol.
pub(crate) fn tls_mode(config: &BrokerConfig, listener: &str) -> Result<TlsMode, TlsError> {
    match is_encrypted(config, listener) {
        true => server(config, listener).map(TlsMode::Tls),
        false => Ok(TlsMode::Plain),
    }
}

/// A TLS server with the listener's keys and certificates.
pub(crate) fn server(config: &BrokerConfig, listener: &str) -> Result<Arc<TlsServer>, TlsError> {
    TlsServer::open(&options(config, listener)).map(Arc::new)
}

/// The TLS client for connections to other nodes on a listener; `None` for plaintext. Without a trust store, their certificates
/// are verified against this node's key store.
pub(crate) fn between_nodes(
    config: &BrokerConfig,
    listener: &str,
) -> Result<Option<Arc<TlsClient>>, TlsError> {
    if !is_encrypted(config, listener) {
        return Ok(None);
    }
    TlsClient::open(&client_options(config, listener)).map(|client| Some(Arc::new(client)))
}

/// The options of outgoing connections to a listener.
pub(crate) fn client_options(config: &BrokerConfig, listener: &str) -> TlsOptions {
    let mut options = options(config, listener);
    if options.trust_store.is_none() {
        options.trust_store.clone_from(&options.key_store);
    }
    options
}

fn is_encrypted(config: &BrokerConfig, listener: &str) -> bool {
    config.listener_protocol(listener).is_some_and(SecurityProtocol::is_encrypted)
}

/// Whether a listener requires client certificates.
pub fn demands_certificates(config: &BrokerConfig, listener: &str) -> bool {
    is_encrypted(config, listener) && client_auth(config, listener) == ClientAuth::Required
}

/// Whether a listener requests or requires client certificates.
pub(crate) fn client_auth(config: &BrokerConfig, listener: &str) -> ClientAuth {
    let own = own_key(listener, "ssl.client.auth");
    let text = match config.listener_protocol(listener) {
        // With SASL, no certificate is needed unless the listener's own setting requires one.
        Some(SecurityProtocol::SaslSsl) => text(config, &own),
        _ => find(config, listener, "ssl.client.auth").map(|(_, text)| text),
    };
    // The settings table allows no other values.
    text.and_then(|text| ClientAuth::from_name(&text)).unwrap_or_default()
}

/// The TLS options of a listener.
pub fn options(config: &BrokerConfig, listener: &str) -> TlsOptions {
    let list = |key: &str| match find(config, listener, key) {
        Some((_, text)) => text.split(',').map(|one| one.trim().to_owned()).collect(),
        None => Vec::new(),
    };
    let store = |name: &str, inline: &[&str]| {
        let password =
            |key: &str| find(config, listener, key).map(|(_, text)| Password::Text(text.as_str().into()));
        let (setting, source) = match find(config, listener, &format!("ssl.{name}.location")) {
            Some((setting, path)) => (setting, StoreSource::File(path.into())),
            None => {
                let parts: Vec<_> = inline.iter().filter_map(|key| find(config, listener, key)).collect();
                let (setting, _) = parts.first()?;
                let pem: Vec<&str> = parts.iter().map(|(_, text)| text.as_str()).collect();
                (setting.clone(), StoreSource::Pem(pem.join("\n").as_str().into()))
            }
        };
        let key_password = password("ssl.key.password");
        Some(Store { setting, source, password: password(&format!("ssl.{name}.password")), key_password })
    };
    TlsOptions {
        key_store: store("keystore", &["ssl.keystore.key", "ssl.keystore.certificate.chain"]),
        trust_store: store("truststore", &["ssl.truststore.certificates"]),
        client_auth: client_auth(config, listener),
        protocols: list("ssl.enabled.protocols"),
        cipher_suites: list("ssl.cipher.suites"),
        checks_names: find(config, listener, "ssl.endpoint.identification.algorithm").is_some(),
    }
}

/// The key and value of a setting: the listener's own, or else the global one. An empty value counts as unset.
fn find(config: &BrokerConfig, listener: &str, key: &str) -> Option<(String, String)> {
    let own = own_key(listener, key);
    let key = if config.value(&own).is_some() { own } else { key.to_owned() };
    let text = text(config, &key)?;
    (!text.is_empty()).then_some((key, text))
}

fn own_key(listener: &str, key: &str) -> String {
    format!("listener.name.{}.{key}", listener.to_lowercase())
}

fn text(config: &BrokerConfig, key: &str) -> Option<String> {
    match config.value(key)? {
        ConfigValue::Password(text) => Some(text),
        value => Some(value.to_string()),
    }
}
