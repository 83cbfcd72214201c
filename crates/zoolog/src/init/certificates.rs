//! The CA of a cluster, and the certificates of its nodes. All keys are ECDSA P-256.
use anyhow::Result;
use base::{Clock as _, SystemClock};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose,
};
use time::{Duration, OffsetDateTime};

/// The common name of every node, so that a new node needs no change of `super.users`.
pub(super) const NODE_NAME: &str = "zoolog-node";
const CA_DAYS: i64 = 3_650;
/// Apple's systems reject a server certificate that is valid for more than 825 days.
const NODE_DAYS: i64 = 820;

pub(super) struct Authority {
    parameters: CertificateParams,
    key: KeyPair,
}

/// A private key in PEM format.
pub(super) fn new_key() -> Result<String> {
    Ok(KeyPair::generate()?.serialize_pem())
}

fn parameters(common_name: &str, hosts: Vec<String>, days: i64) -> Result<CertificateParams> {
    let now = OffsetDateTime::from_unix_timestamp(SystemClock::new().wall_ms() / 1000)?;
    let mut parameters = CertificateParams::new(hosts)?;
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, common_name);
    // The clocks of the hosts may be behind.
    (parameters.not_before, parameters.not_after) = (now - Duration::DAY, now + Duration::days(days));
    Ok(parameters)
}

impl Authority {
    /// The CA of the named cluster, with its key in PEM format.
    pub(super) fn new(cluster: &str, key: &str) -> Result<Authority> {
        let mut parameters = parameters(&format!("Zoolog CA of {cluster}"), Vec::new(), CA_DAYS)?;
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ok(Authority { parameters, key: KeyPair::from_pem(key)? })
    }

    /// Its self-signed certificate.
    pub(super) fn certificate(&self) -> Result<String> {
        Ok(self.parameters.self_signed(&self.key)?.pem())
    }

    /// A new key and its certificate, for a node as a server and as a client of other nodes. Probes on its host can use `localhost`.
    pub(super) fn issue(&self, host: &str) -> Result<String> {
        let mut hosts = vec![host.to_owned(), net::LOCAL_HOST.to_owned()];
        hosts.dedup();
        let (mut parameters, key) = (parameters(NODE_NAME, hosts, NODE_DAYS)?, KeyPair::generate()?);
        parameters.is_ca = IsCa::ExplicitNoCa;
        parameters.use_authority_key_identifier_extension = true;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let certificate = parameters.signed_by(&key, &Issuer::from_params(&self.parameters, &self.key))?;
        Ok(key.serialize_pem() + &certificate.pem())
    }
}
