//! Verifies peer certificates for rustls by RFC 5280, as Java does. webpki implements only the profile of the public web: it rejects
//! chains that company CAs issue, and lets every trusted certificate sign. It is therefore used only for signatures.
//!
//! Invariant: every certificate, of a client or of a server, passes the one validation in `path`.
mod certificate;
mod name_constraints;
mod path;
mod policies;
mod signature;

use certificate::Certificate;
use path::{Anchor, Validation};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, PeerMisbehaved, SignatureScheme,
};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use webpki::RawPublicKeyEntity;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;

/// A trust store logs at most one warning about rejected certificates in each interval of this length.
const WARNING_INTERVAL_S: u64 = 10;

/// The certificates of a trust store.
#[derive(Debug)]
pub(super) struct Authorities {
    /// The key that names the store.
    setting: String,
    anchors: Vec<Anchor>,
    subjects: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
    /// The number of the interval with the last warning.
    warned: AtomicU64,
}

impl Authorities {
    /// Fails if a certificate cannot be parsed.
    pub(super) fn new(
        setting: &str,
        certificates: Vec<CertificateDer<'static>>,
        provider: &CryptoProvider,
    ) -> Result<Authorities, Error> {
        let (mut anchors, mut subjects) = (Vec::new(), Vec::new());
        for der in certificates {
            let Certificate { x509, subject, .. } = Certificate::parse(&der)?;
            subjects.push(x509.subject().as_raw().to_vec().into());
            anchors.push(Anchor { der, subject });
        }
        let algorithms = provider.signature_verification_algorithms;
        Ok(Authorities {
            setting: setting.to_owned(),
            anchors,
            subjects,
            algorithms,
            warned: AtomicU64::new(0),
        })
    }

    /// Checks that the certificate is trusted itself, or has a valid path to a trusted CA.
    pub(super) fn validate(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> Result<(), Error> {
        Validation { anchors: &self.anchors, algorithms: self.algorithms.all, role, now }
            .run(certificate, others)
    }

    /// Logs why a peer was rejected, because the peer receives only an alert code.
    fn warn(&self, error: &Error, now: UnixTime) {
        let interval = now.as_secs() / WARNING_INTERVAL_S;
        if self.warned.swap(interval, Relaxed) != interval {
            tracing::warn!("a TLS peer failed verification against {}: {}", self.setting, describe(error));
        }
    }

    /// Verifies a TLS 1.2 handshake signature against the certificate's key.
    fn check_tls12(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = key_of(certificate)?;
        let key = RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;
        let ways = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
        let (_, ways) = ways.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
        match ways.iter().any(|way| key.verify_signature(*way, message, signed.signature()).is_ok()) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    /// The same for TLS 1.3.
    fn check_tls13(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(message, &key_of(certificate)?, signed, &self.algorithms)
    }
}

/// Which end of a connection presents a certificate.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Client,
    Server,
}

/// The text of an error. rustls prints most certificate errors in their debug format.
pub(super) fn describe(error: &Error) -> String {
    let Error::InvalidCertificate(error) = error else { return error.to_string() };
    match error {
        CertificateError::Other(reason) => reason.to_string(),
        CertificateError::Expired => "a certificate in the chain has expired".to_owned(),
        CertificateError::NotValidYet => "a certificate in the chain is not valid yet".to_owned(),
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            format!("the certificate is not signed by a trusted CA ({error})")
        }
        CertificateError::NotValidForNameContext { .. } => error.to_string(),
        _ => format!("invalid peer certificate: {error}"),
    }
}

/// Why the key of a certificate is insecure, if it is.
pub(super) fn weak_key(der: &CertificateDer<'_>) -> Option<String> {
    signature::check_key_size(&Certificate::parse(der).ok()?).err().as_ref().map(describe)
}

/// Why the signature of a certificate is insecure, if it is. The signature of a root is never used.
pub(super) fn weak_signature(der: &CertificateDer<'_>) -> Option<String> {
    let certificate = Certificate::parse(der).ok().filter(|it| !it.is_self_issued())?;
    signature::check_hash(&certificate).err().as_ref().map(describe)
}

fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, Error> {
    match x509_parser::parse_x509_certificate(certificate) {
        Ok(([], parsed)) => Ok(parsed),
        _ => Err(CertificateError::BadEncoding.into()),
    }
}

/// The public key of a certificate.
pub(super) fn key_of(certificate: &CertificateDer<'_>) -> Result<SubjectPublicKeyInfoDer<'static>, Error> {
    Ok(SubjectPublicKeyInfoDer::from(parse(certificate)?.public_key().raw.to_vec()))
}

/// Verifies client certificates.
#[derive(Debug)]
pub(super) struct Clients {
    pub(super) authorities: Authorities,
    pub(super) is_required: bool,
}

impl ClientCertVerifier for Clients {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.authorities.subjects
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.authorities
            .validate(certificate, others, Role::Client, now)
            .inspect_err(|error| self.authorities.warn(error, now))?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.authorities.check_tls12(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.authorities.check_tls13(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.authorities.algorithms.supported_schemes()
    }
}

/// Verifies server certificates.
#[derive(Debug)]
pub(super) struct Servers {
    pub(super) authorities: Authorities,
    /// Whether the host name is verified.
    pub(super) checks_names: bool,
}

impl ServerCertVerifier for Servers {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.authorities
            .validate(certificate, others, Role::Server, now)
            .and_then(|()| if self.checks_names { check_name(certificate, name) } else { Ok(()) })
            .inspect_err(|error| self.authorities.warn(error, now))?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.authorities.check_tls12(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.authorities.check_tls13(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.authorities.algorithms.supported_schemes()
    }
}

/// Verifies the host name against the subject alternative names, or against the CN if they contain no host name.
pub(super) fn check_name(der: &CertificateDer<'_>, name: &ServerName<'_>) -> Result<(), Error> {
    let certificate = Certificate::parse(der)?;
    let (mut hosts, mut addresses) = (Vec::from_iter(certificate.fallback_host_name()), Vec::new());
    for alternative in certificate.alternative_names() {
        match *alternative {
            GeneralName::DNSName(host) => hosts.push(host),
            GeneralName::IPAddress(bytes) => {
                addresses.extend(<[u8; 4]>::try_from(bytes).map(IpAddr::from));
                addresses.extend(<[u8; 16]>::try_from(bytes).map(IpAddr::from));
            }
            _ => {}
        }
    }
    match name {
        ServerName::DnsName(host) if hosts.iter().any(|it| fits(it, host.as_ref().trim_end_matches('.'))) => {
            Ok(())
        }
        ServerName::IpAddress(address) if addresses.contains(&IpAddr::from(*address)) => Ok(()),
        _ => {
            let hosts = hosts.iter().map(|host| format!("DNS:{}", host.escape_debug()));
            let presented = hosts.chain(addresses.iter().map(|address| format!("IP:{address}"))).collect();
            Err(CertificateError::NotValidForNameContext { expected: name.to_owned(), presented }.into())
        }
    }
}

/// Whether a name, whose first label may be `*`, matches the host.
fn fits(name: &str, host: &str) -> bool {
    match name.strip_prefix("*.") {
        // As elsewhere, `*.com` matches nothing.
        Some(domain) => {
            domain.contains('.')
                && host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain))
        }
        None => name.eq_ignore_ascii_case(host),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_matches_exactly_one_label() {
        assert!(fits("Node1.example", "node1.example") && fits("*.shop.example", "node1.Shop.example"));
        for (name, host) in [
            ("*.example", "node1.example"),
            ("*.shop.example", "shop.example"),
            ("*.shop.example", "a.b.shop.example"),
            ("node*.shop.example", "node1.shop.example"),
            ("node1", "node2"),
            ("", "node"),
        ] {
            assert!(!fits(name, host), "{name} {host}");
        }
    }
}
