//! Builds rustls configurations from [`TlsOptions`].
use super::options::{ClientAuth, Store, TlsError, TlsOptions};
use super::store::Contents;
use super::verify::{Authorities, Clients, Servers, key_of, weak_key};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::CertificateDer;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ServerConfig, SupportedProtocolVersion, version};
use std::sync::Arc;

const KEY_STORE: &str = "ssl.keystore.location";
const TRUST_STORE: &str = "ssl.truststore.location";
const PROTOCOLS: &str = "ssl.enabled.protocols";
const CIPHER_SUITES: &str = "ssl.cipher.suites";

/// The server configuration.
pub(super) fn server(options: &TlsOptions) -> Result<ServerConfig, TlsError> {
    let provider = provider(options)?;
    let store = options.key_store.as_ref().ok_or_else(|| {
        TlsError::new(KEY_STORE, "a TLS server requires a private key and certificate; configure a key store")
    })?;
    let verifier: Arc<dyn ClientCertVerifier> = match options.client_auth {
        ClientAuth::None => Arc::new(rustls::server::NoClientAuth),
        requested => {
            let (_, authorities) = authorities(options, &provider)?;
            Arc::new(Clients { authorities, is_required: requested == ClientAuth::Required })
        }
    };
    let key = SingleCertAndKey::from(certified_key(store, &provider)?);
    let config = ServerConfig::builder_with_provider(provider).with_protocol_versions(&versions(options)?);
    let config = config.map_err(|error| TlsError::new(PROTOCOLS, error.to_string()))?;
    Ok(config.with_client_cert_verifier(verifier).with_cert_resolver(Arc::new(key)))
}

/// The client configuration.
pub(super) fn client(options: &TlsOptions) -> Result<ClientConfig, TlsError> {
    let provider = provider(options)?;
    let (_, authorities) = authorities(options, &provider)?;
    let key = options.key_store.as_ref().map(|store| certified_key(store, &provider)).transpose()?;
    let config = ClientConfig::builder_with_provider(provider).with_protocol_versions(&versions(options)?);
    let config = config.map_err(|error| TlsError::new(PROTOCOLS, error.to_string()))?;
    let servers = Servers { authorities, checks_names: options.checks_names };
    let config = config.dangerous().with_custom_certificate_verifier(Arc::new(servers));
    Ok(match key {
        Some(key) => config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
        None => config.with_no_client_auth(),
    })
}

pub(super) fn provider(options: &TlsOptions) -> Result<Arc<CryptoProvider>, TlsError> {
    let mut provider = aws_lc_rs::default_provider();
    if !options.cipher_suites.is_empty() {
        // rustls gives TLS 1.3 cipher suites their own name prefix; Java doesn't.
        let name = |suite: &rustls::SupportedCipherSuite| {
            suite.suite().as_str().unwrap_or_default().replacen("TLS13_", "TLS_", 1)
        };
        let known: Vec<String> = provider.cipher_suites.iter().map(name).collect();
        provider.cipher_suites.retain(|suite| options.cipher_suites.contains(&name(suite)));
        if provider.cipher_suites.is_empty() {
            let reason = format!(
                "no listed cipher suite is supported, because CBC, DHE and RSA key exchange are not; use one of {}",
                known.join(", ")
            );
            return Err(TlsError::new(CIPHER_SUITES, reason));
        }
    }
    Ok(Arc::new(provider))
}

fn versions(options: &TlsOptions) -> Result<Vec<&'static SupportedProtocolVersion>, TlsError> {
    let allows =
        |name: &str| options.protocols.is_empty() || options.protocols.iter().any(|allowed| allowed == name);
    let known = [("TLSv1.3", &version::TLS13), ("TLSv1.2", &version::TLS12)];
    let versions: Vec<_> =
        known.into_iter().filter(|(name, _)| allows(name)).map(|(_, version)| version).collect();
    match versions.is_empty() {
        true => Err(TlsError::new(
            PROTOCOLS,
            "none of these protocol versions is supported; use TLSv1.3, TLSv1.2 or both",
        )),
        false => Ok(versions),
    }
}

/// The CAs in the trust store, and the name of the setting that specifies it.
pub(super) fn authorities<'a>(
    options: &'a TlsOptions,
    provider: &CryptoProvider,
) -> Result<(&'a str, Authorities), TlsError> {
    let store = options
        .trust_store
        .as_ref()
        .ok_or_else(|| TlsError::new(TRUST_STORE, "no CA is trusted; configure a trust store"))?;
    let trusted = store.open()?.trusted;
    if trusted.is_empty() {
        return Err(TlsError::new(&store.setting, "the trust store contains no CA certificate; add one"));
    }
    let authorities = Authorities::new(&store.setting, trusted, provider).map_err(|error| {
        TlsError::new(&store.setting, format!("invalid certificate in the trust store: {error}"))
    })?;
    Ok((&store.setting, authorities))
}

/// The first key in a store that has a certificate, with its certificate chain.
pub(super) fn certified_key(store: &Store, provider: &CryptoProvider) -> Result<CertifiedKey, TlsError> {
    let refuse = |reason: &str| TlsError::new(&store.setting, reason);
    let Contents { keys, certificates, locked, .. } = store.open()?;
    if keys.is_empty() {
        let none = "the key store has no private key; add the key that belongs to the certificate";
        return Err(refuse(locked.as_deref().unwrap_or(none)));
    }
    for key in keys {
        let key = provider
            .key_provider
            .load_private_key(key)
            .map_err(|error| certificates.iter().find_map(weak_key).unwrap_or_else(|| error.to_string()))
            .map_err(|error| refuse(&format!("the private key of the key store can't be used: {error}")))?;
        let public = key.public_key();
        let own = certificates.iter().find(|certificate| {
            key_of(certificate).is_ok_and(|shown| public.as_ref().is_none_or(|public| *public == shown))
        });
        if let Some(own) = own {
            return Ok(CertifiedKey::new(chain(own, &certificates), key));
        }
    }
    Err(refuse("the key store has no certificate for its private key; add the matching certificate"))
}

/// Orders a certificate and its known issuers into a chain.
fn chain(own: &CertificateDer<'static>, known: &[CertificateDer<'static>]) -> Vec<CertificateDer<'static>> {
    let mut chain = vec![own.clone()];
    while let Some(issuer) = chain.last().and_then(|last| issuer(last, known)) {
        if chain.contains(issuer) {
            break;
        }
        chain.push(issuer.clone());
    }
    chain
}

fn issuer<'a>(
    certificate: &CertificateDer<'_>,
    known: &'a [CertificateDer<'static>],
) -> Option<&'a CertificateDer<'static>> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    known.iter().find(|other| {
        x509_parser::parse_x509_certificate(other)
            .is_ok_and(|(_, other)| other.subject().as_raw() == certificate.issuer().as_raw())
    })
}
