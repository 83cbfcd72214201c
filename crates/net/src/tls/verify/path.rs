//! Builds and validates the certification path from a peer's certificate to a trust anchor (RFC 5280, section 6).
//!
//! Invariants: every issuer on a path, including the anchor, is a CA; any other trusted certificate authenticates only itself. The work per
//! handshake is bounded. As in Java, the extended key usage of issuers, and the validity period and path length of the anchor, are ignored.
use super::certificate::Certificate;
use super::{Role, name_constraints, policies, signature};
use crate::tls::name::CanonicalName;
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime};
use rustls::{CertificateError, Error};

/// The longest path without its anchor, as Java's `jdk.tls.maxCertificateChainLength`.
const PATH_LENGTH_MAX: usize = 10;
/// How many issuers are tried per handshake. Each costs one signature verification.
const ATTEMPTS_MAX: usize = 64;
/// How many names are compared with name constraints per handshake.
const COMPARISONS_MAX: usize = 100_000;

/// A certificate of the trust store.
#[derive(Debug)]
pub(super) struct Anchor {
    pub(super) der: CertificateDer<'static>,
    pub(super) subject: CanonicalName,
}

/// What a peer's certificate is validated against.
pub(super) struct Validation<'a> {
    pub(super) anchors: &'a [Anchor],
    pub(super) algorithms: &'a [&'a dyn SignatureVerificationAlgorithm],
    pub(super) role: Role,
    pub(super) now: UnixTime,
}

/// The work that is still allowed.
struct Budget {
    attempts: usize,
    comparisons: usize,
}

impl Validation<'_> {
    /// Validates a certificate. `others` are the further certificates that the peer sent, in any order.
    pub(super) fn run(&self, der: &CertificateDer<'_>, others: &[CertificateDer<'_>]) -> Result<(), Error> {
        let leaf = Certificate::parse(der)?;
        leaf.check_validity(self.now)?;
        signature::check_key_size(&leaf)?;
        if self.anchors.iter().any(|anchor| anchor.der == *der) {
            return Ok(());
        }
        leaf.check_extensions(true)?;
        leaf.check_usage(self.role)?;
        let others: Vec<_> = others.iter().filter_map(|other| Certificate::parse(other).ok()).collect();
        self.extend(&[&leaf], &others, &mut Budget { attempts: ATTEMPTS_MAX, comparisons: COMPARISONS_MAX })
    }

    /// Tries every issuer of the last certificate of `path`, which starts with the leaf. Returns the most specific error.
    fn extend(
        &self,
        path: &[&Certificate<'_>],
        others: &[Certificate<'_>],
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let mut failure = Error::from(CertificateError::UnknownIssuer);
        let Some(last) = path.last().filter(|_| path.len() <= PATH_LENGTH_MAX) else { return Err(failure) };
        let anchors = self.anchors.iter().filter(|anchor| anchor.subject == last.issuer);
        let anchors: Vec<_> = anchors.filter_map(|anchor| Certificate::parse(&anchor.der).ok()).collect();
        let intermediates = others.iter().filter(|other| {
            let is_same = |used: &&Certificate<'_>| {
                used.subject == other.subject && used.x509.public_key().raw == other.x509.public_key().raw
            };
            other.subject == last.issuer && !path.iter().any(is_same)
        });
        for (issuer, is_anchor) in
            anchors.iter().map(|it| (it, true)).chain(intermediates.map(|it| (it, false)))
        {
            let Some(attempts) = budget.attempts.checked_sub(1) else { break };
            budget.attempts = attempts;
            let outcome = signature::verify(last, issuer, self.algorithms).and_then(|()| match is_anchor {
                true => self.finish(path, issuer, budget),
                false => {
                    self.check_intermediate(issuer, path)?;
                    self.extend(&[path, &[issuer]].concat(), others, budget)
                }
            });
            match outcome {
                Ok(()) => return Ok(()),
                Err(error) if specificity(&error) > specificity(&failure) => failure = error,
                Err(_) => {}
            }
        }
        Err(failure)
    }

    fn check_intermediate(&self, issuer: &Certificate<'_>, below: &[&Certificate<'_>]) -> Result<(), Error> {
        issuer.check_extensions(false)?;
        issuer.check_is_ca()?;
        issuer.check_validity(self.now)?;
        let depth = below.iter().skip(1).filter(|it| !it.is_self_issued()).count();
        match issuer.x509.basic_constraints().ok().flatten().and_then(|it| it.value.path_len_constraint) {
            Some(limit) if depth > limit as usize => Err(issuer.reject(format!(
                "allows {limit} intermediate CAs below it (pathlen), but there are {depth}"
            ))),
            _ => Ok(()),
        }
    }

    /// The checks that need the whole path.
    fn finish(
        &self,
        path: &[&Certificate<'_>],
        anchor: &Certificate<'_>,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        if !anchor.is_version_1_root() {
            anchor.check_is_ca()?;
        }
        for (index, issuer) in path.iter().copied().chain([anchor]).enumerate().skip(1) {
            let is_anchor = index == path.len();
            name_constraints::check(issuer, is_anchor, &path[..index], self.role, &mut budget.comparisons)?;
        }
        policies::check(path)
    }
}

fn specificity(error: &Error) -> u8 {
    match error {
        Error::InvalidCertificate(CertificateError::UnknownIssuer) => 0,
        Error::InvalidCertificate(CertificateError::BadSignature) => 1,
        _ => 2,
    }
}
