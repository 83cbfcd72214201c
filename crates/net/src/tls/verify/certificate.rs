//! One parsed certificate, and the checks that need no other certificate.
//!
//! Invariant: an extension that restricts a certificate is applied, or the certificate is rejected.
use super::{Role, parse};
use crate::tls::name::{self, CanonicalName};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, Error, OtherError};
use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::x509::X509Version;

/// Extensions that must be readable even if they are not critical: keyUsage, subjectAltName, basicConstraints, nameConstraints,
/// policyMappings, policyConstraints, extendedKeyUsage and inhibitAnyPolicy.
const RESTRICTING: [&str; 8] =
    ["2.5.29.15", "2.5.29.17", "2.5.29.19", "2.5.29.30", "2.5.29.33", "2.5.29.36", "2.5.29.37", "2.5.29.54"];

/// A reason for rejecting a certificate that rustls has no error for.
#[derive(Debug, thiserror::Error)]
#[error("the certificate {subject:?} {reason}")]
struct Rejection {
    subject: String,
    reason: String,
}

/// A certificate with its names prepared for comparison.
pub(super) struct Certificate<'a> {
    pub(super) x509: X509Certificate<'a>,
    pub(super) subject: CanonicalName,
    pub(super) issuer: CanonicalName,
}

impl<'a> Certificate<'a> {
    pub(super) fn parse(der: &'a CertificateDer<'_>) -> Result<Certificate<'a>, Error> {
        let x509 = parse(der)?;
        Ok(Certificate {
            subject: name::canonical(x509.subject()),
            issuer: name::canonical(x509.issuer()),
            x509,
        })
    }

    /// An error that names this certificate. `reason` continues the sentence.
    pub(super) fn reject(&self, reason: impl Display) -> Error {
        let rejection = Rejection { subject: name::written(self.x509.subject()), reason: reason.to_string() };
        CertificateError::Other(OtherError(Arc::new(rejection))).into()
    }

    pub(super) fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    pub(super) fn extensions(&self) -> impl Iterator<Item = &ParsedExtension<'a>> {
        self.x509.extensions().iter().map(|extension| extension.parsed_extension())
    }

    pub(super) fn alternative_names(&self) -> &[GeneralName<'a>] {
        self.x509.subject_alternative_name().ok().flatten().map_or(&[], |names| &names.value.general_names)
    }

    /// The most specific CN, which counts as the host name if there is no DNS name (RFC 6125, 6.4.4).
    pub(super) fn fallback_host_name(&self) -> Option<&str> {
        let has_dns_name =
            self.alternative_names().iter().any(|name| matches!(name, GeneralName::DNSName(_)));
        self.x509.subject().iter_common_name().last()?.as_str().ok().filter(|_| !has_dns_name)
    }

    pub(super) fn check_validity(&self, now: UnixTime) -> Result<(), Error> {
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        match self.x509.validity() {
            validity if now < validity.not_before.timestamp() => Err(CertificateError::NotValidYet.into()),
            validity if now > validity.not_after.timestamp() => Err(CertificateError::Expired.into()),
            _ => Ok(()),
        }
    }

    /// Rejects duplicate, malformed and unprocessed critical extensions (RFC 5280, 4.2).
    pub(super) fn check_extensions(&self, is_leaf: bool) -> Result<(), Error> {
        let mut seen = BTreeSet::new();
        for extension in self.x509.extensions() {
            let (id, parsed) = (extension.oid.to_id_string(), extension.parsed_extension());
            let is_restricting = RESTRICTING.contains(&id.as_str());
            if !seen.insert(extension.oid.as_bytes()) || (is_restricting && parsed.error().is_some()) {
                return Err(self.reject(format!("has a duplicate or malformed extension {id}")));
            }
            let is_supported = is_restricting
                || matches!(parsed, ParsedExtension::CertificatePolicies(_))
                || (is_leaf && matches!(parsed, ParsedExtension::NSCertType(_)));
            if extension.critical && !is_supported {
                return Err(self.reject(format!("has the unsupported critical extension {id}")));
            }
        }
        Ok(())
    }

    /// Checks that an end-entity certificate may be used in this role, as Java's `EndEntityChecker` does.
    pub(super) fn check_usage(&self, role: Role) -> Result<(), Error> {
        for extension in self.extensions() {
            let (is_allowed, required) = match (extension, role) {
                (ParsedExtension::KeyUsage(usage), _) => {
                    (usage.digital_signature(), "digitalSignature in its keyUsage")
                }
                (ParsedExtension::ExtendedKeyUsage(usage), Role::Client) => {
                    (usage.any || usage.client_auth, "clientAuth in its extendedKeyUsage")
                }
                (ParsedExtension::ExtendedKeyUsage(usage), Role::Server) => {
                    (usage.any || usage.server_auth, "serverAuth in its extendedKeyUsage")
                }
                (ParsedExtension::NSCertType(usage), Role::Client) => {
                    (usage.ssl_client(), "client in its nsCertType")
                }
                (ParsedExtension::NSCertType(usage), Role::Server) => {
                    (usage.ssl_server(), "server in its nsCertType")
                }
                _ => continue,
            };
            if !is_allowed {
                return Err(self.reject(format!("does not allow {required}")));
            }
        }
        Ok(())
    }

    /// Whether this is a root from before X.509 had extensions. It can sign only as a trust anchor (JDK-8230318).
    pub(super) fn is_version_1_root(&self) -> bool {
        self.x509.version() == X509Version::V1 && self.is_self_issued()
    }

    /// Checks that it may sign certificates (RFC 5280, 6.1.4 (k) and (n)).
    pub(super) fn check_is_ca(&self) -> Result<(), Error> {
        if self.x509.version() != X509Version::V3 || !self.x509.is_ca() {
            return Err(self.reject("cannot sign certificates: it lacks CA:TRUE in basicConstraints"));
        }
        if !self.x509.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign())) {
            return Err(self.reject("cannot sign certificates: it lacks keyCertSign in keyUsage"));
        }
        Ok(())
    }
}
