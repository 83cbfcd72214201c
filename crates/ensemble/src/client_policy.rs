//! What the ZooKeeper configuration requires of a client, for the paths to the tree that bypass the ZooKeeper port.
//!
//! Invariant: the policy applies before znode ACLs and regardless of `skipACL`. Only super users are exempt.
//! Tested in `compat/security/test_access.py` and `crates/node/tests/it/console.rs`.
use crate::state::Identities;
use std::net::IpAddr;
use std::sync::Arc;
use tree::AuthId;

/// The scheme of the marker identity of an encrypted connection. No ACL can name it.
const TLS: &str = "tls";

/// The requirements of a node. The default admits every client.
#[derive(Clone, Debug, Default)]
pub struct ClientPolicy {
    /// `enforce.auth.schemes`: unless this is empty, a client needs an identity of one of them.
    pub required_schemes: Vec<String>,
    /// Unless this is empty, a client must meet the requirements of one of these ports.
    pub ports: Vec<PortPolicy>,
}

/// The requirements of one ZooKeeper port.
#[derive(Clone, Copy, Debug, Default)]
pub struct PortPolicy {
    /// The port is bound to a loopback address.
    pub requires_loopback: bool,
    /// It accepts only TLS.
    pub requires_tls: bool,
    /// It requires a client certificate.
    pub requires_certificate: bool,
}

/// The requirement that a client does not meet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AccessDenied {
    /// It has no identity of a required scheme.
    #[error("znodes require authentication (sessionRequireClientSASLAuth, enforce.auth.schemes)")]
    Unauthenticated,
    /// It is on another host.
    #[error(
        "znodes require a connection from a loopback address (clientPortAddress, secureClientPortAddress)"
    )]
    Remote,
    /// Its connection is not encrypted.
    #[error("znodes require TLS (secureClientPort)")]
    Unencrypted,
    /// It has not authenticated with a certificate.
    #[error("znodes require a client certificate (ssl.clientAuth)")]
    NoCertificate,
}

/// Records among a client's identities whether its connection is encrypted.
pub fn with_transport(mut identities: Identities, is_encrypted: bool) -> Identities {
    if is_encrypted {
        Arc::make_mut(&mut identities).push(AuthId::new(TLS, ""));
    }
    identities
}

/// Whether [`with_transport`] has recorded an encrypted connection.
pub fn is_encrypted(identities: &[AuthId]) -> bool {
    identities.iter().any(|id| &*id.scheme == TLS)
}

impl ClientPolicy {
    /// Checks a client whose identities include its address and its [transport](with_transport).
    pub fn check(&self, identities: &[AuthId]) -> Result<(), AccessDenied> {
        if tree::is_super(identities) {
            return Ok(());
        }
        let has = |scheme: &str| identities.iter().any(|id| &*id.scheme == scheme);
        // A certificate also yields a `sasl` identity for ACLs, but it is not SASL authentication.
        let has_used = |scheme: &String| has(scheme) && !(scheme == "sasl" && has("x509"));
        if !self.required_schemes.is_empty() && !self.required_schemes.iter().any(has_used) {
            return Err(AccessDenied::Unauthenticated);
        }
        let is_loopback =
            |id: &AuthId| &*id.scheme == "ip" && id.id.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let results = self.ports.iter().map(|port| {
            if port.requires_loopback && !identities.iter().any(is_loopback) {
                Err(AccessDenied::Remote)
            } else if port.requires_tls && !is_encrypted(identities) {
                Err(AccessDenied::Unencrypted)
            } else if port.requires_certificate && !has("x509") {
                Err(AccessDenied::NoCertificate)
            } else {
                Ok(())
            }
        });
        results.reduce(Result::or).unwrap_or(Ok(()))
    }

    /// Checks an unauthenticated plaintext client on another host.
    pub fn check_anonymous(&self) -> Result<(), AccessDenied> {
        self.check(&[AuthId::new("ip", "0.0.0.0")])
    }
}
