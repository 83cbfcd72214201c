//! The names that a CA may certify (RFC 5280, 4.2.1.10).
//!
//! Invariant: a name that cannot be compared with a constraint of its type is rejected.
use super::certificate::Certificate;
use super::{Role, fits};
use crate::tls::name::{CanonicalName, canonical};
use rustls::Error;
use std::net::{IpAddr, Ipv4Addr};
use x509_parser::asn1_rs::Tag;
use x509_parser::extensions::{GeneralName, GeneralSubtree};
use x509_parser::oid_registry::OID_X509_COMMON_NAME;
use x509_parser::x509::AttributeTypeAndValue;

/// A name or the base of a subtree, prepared for comparison.
enum Name<'a> {
    Email(String),
    Dns(String),
    Directory(CanonicalName),
    Uri(String),
    Ip(&'a [u8]),
    Unsupported,
}

/// Returns the ASN.1 tag of the name's type, and the name.
fn prepare<'a>(name: &GeneralName<'a>) -> (u32, Name<'a>) {
    let lower = |text: &str| text.trim_end_matches('.').to_ascii_lowercase();
    match name {
        GeneralName::OtherName(..) => (0, Name::Unsupported),
        GeneralName::RFC822Name(text) => (1, Name::Email(lower(text))),
        GeneralName::DNSName(text) => (2, Name::Dns(lower(text))),
        GeneralName::X400Address(_) => (3, Name::Unsupported),
        GeneralName::DirectoryName(name) => (4, Name::Directory(canonical(name))),
        GeneralName::EDIPartyName(_) => (5, Name::Unsupported),
        GeneralName::URI(text) => (6, Name::Uri(lower(text))),
        GeneralName::IPAddress(bytes) => (7, Name::Ip(bytes)),
        GeneralName::RegisteredID(_) => (8, Name::Unsupported),
        GeneralName::Invalid(tag, _) => (tag.0, Name::Unsupported),
    }
}

fn bases<'a>(subtrees: Option<&[GeneralSubtree<'a>]>) -> Vec<(u32, Name<'a>)> {
    subtrees.unwrap_or_default().iter().map(|subtree| prepare(&subtree.base)).collect()
}

/// Applies the constraints of `issuer` to the certificates below it, of which the leaf is the first.
///
/// Java ignores the constraints of a trust anchor, so existing CAs below one may have any CN. Such a CN identifies no peer.
pub(super) fn check(
    issuer: &Certificate<'_>,
    is_anchor: bool,
    below: &[&Certificate<'_>],
    role: Role,
    comparisons_left: &mut usize,
) -> Result<(), Error> {
    let malformed = || issuer.reject("has malformed nameConstraints");
    let Some(constraints) = issuer.x509.name_constraints().map_err(|_| malformed())? else { return Ok(()) };
    let permitted = bases(constraints.value.permitted_subtrees.as_deref());
    let excluded = bases(constraints.value.excluded_subtrees.as_deref());
    if permitted.is_empty() && excluded.is_empty() {
        return Err(malformed());
    }
    for (index, certificate) in
        below.iter().enumerate().filter(|(index, it)| *index == 0 || !it.is_self_issued())
    {
        let common_name = common_name(certificate).filter(|_| index == 0 || !is_anchor);
        let address = common_name.as_deref().and_then(ip_address);
        let mut names = names(certificate);
        let has = |tag| certificate.alternative_names().iter().any(|name| prepare(name).0 == tag);
        // The most specific CN stands in for a missing alternative name of its type.
        let implied = match &address {
            Some(address) => Some(GeneralName::IPAddress(address)),
            None => common_name.as_deref().filter(|it| is_dns_name(it)).map(GeneralName::DNSName),
        };
        names.extend(implied.filter(|name| !has(prepare(name).0)));
        // Host name verification also accepts a CN with a wildcard or an underscore.
        let host =
            certificate.fallback_host_name().filter(|it| !it.contains(' ') && ip_address(it).is_none());
        names.extend(host.filter(|_| index == 0 && role == Role::Server).map(GeneralName::DNSName));
        for original in names {
            *comparisons_left = comparisons_left
                .checked_sub(permitted.len() + excluded.len())
                .ok_or_else(|| certificate.reject("has too many names to compare with nameConstraints"))?;
            let (tag, name) = prepare(&original);
            let mut permitted = permitted.iter().filter(|(other, _)| *other == tag).peekable();
            let is_permitted =
                permitted.peek().is_none() || permitted.any(|(_, base)| name.is_within(base) == Some(true));
            if !is_permitted || excluded.iter().any(|(other, base)| *other == tag && name.may_overlap(base)) {
                return Err(certificate.reject(format!(
                    "has the name {:?}, which the nameConstraints of its CA forbid",
                    original.to_string()
                )));
            }
        }
    }
    Ok(())
}

/// The subject and the alternative names.
fn names<'a>(certificate: &'a Certificate<'_>) -> Vec<GeneralName<'a>> {
    let subject = certificate.x509.subject();
    let mut names: Vec<GeneralName<'a>> = certificate.alternative_names().to_vec();
    if names.is_empty() {
        names.extend(
            subject.iter_email().map(|email| GeneralName::RFC822Name(email.as_str().unwrap_or_default())),
        );
    }
    names.extend((!certificate.subject.is_empty()).then(|| GeneralName::DirectoryName(subject.clone())));
    names
}

/// The text of the most specific CN.
fn common_name(certificate: &Certificate<'_>) -> Option<String> {
    let is_common_name = |it: &&AttributeTypeAndValue<'_>| *it.attr_type() == OID_X509_COMMON_NAME;
    let parts = certificate.x509.subject().iter_rdn();
    let value = parts.filter_map(|part| part.iter().find(is_common_name)).last()?.attr_value();
    Some(match value.tag() {
        Tag::BmpString => {
            let units = value.as_bytes().as_chunks().0.iter().map(|pair| u16::from_be_bytes(*pair));
            String::from_utf16_lossy(&units.collect::<Vec<_>>())
        }
        _ => String::from_utf8_lossy(value.as_bytes()).into_owned(),
    })
}

/// Whether a CN has the syntax of a DNS name (RFC 1123, 2.1). For Java, a plain number is an incomplete address.
fn is_dns_name(text: &str) -> bool {
    let is_label = |label: &str| {
        label.starts_with(|it: char| it.is_ascii_alphanumeric())
            && label.chars().all(|it| it.is_ascii_alphanumeric() || it == '-')
    };
    text.split('.').all(is_label) && text.parse::<u32>().is_err()
}

/// The bytes of a CN that is an IP address. As in Java, the last number of an IPv4 address may stand for several bytes.
fn ip_address(text: &str) -> Option<Vec<u8>> {
    let address = match text.rsplit_once('.').filter(|_| !text.contains(':')) {
        Some((first, last)) => {
            let first: Vec<u8> = first.split('.').map(|it| it.parse().ok()).collect::<Option<_>>()?;
            let mut bytes = last.parse::<u32>().ok()?.to_be_bytes();
            let unused =
                bytes.get_mut(..first.len()).filter(|it| it.len() < 4 && it.iter().all(|it| *it == 0))?;
            unused.copy_from_slice(&first);
            IpAddr::from(Ipv4Addr::from(bytes))
        }
        None => text.parse().ok()?,
    };
    Some(match address.to_canonical() {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    })
}

impl Name<'_> {
    /// Whether the name is in the subtree of `base`; `None` if they cannot be compared.
    fn is_within(&self, base: &Name<'_>) -> Option<bool> {
        // A leading dot selects all subdomains.
        let is_host = |host: &str, base: &str| {
            host == base || ((base.is_empty() || base.starts_with('.')) && host.ends_with(base))
        };
        Some(match (self, base) {
            (Name::Directory(name), Name::Directory(base)) => name.starts_with(base),
            (Name::Dns(name), Name::Dns(base)) => {
                is_host(name, base)
                    || name.strip_suffix(base.as_str()).is_some_and(|rest| rest.ends_with('.'))
            }
            (Name::Email(name), Name::Email(base)) => name == base || is_host(name.rsplit_once('@')?.1, base),
            (Name::Uri(name), Name::Uri(base)) => {
                let authority = name.split_once("://")?.1.split(['/', '?', '#']).next()?;
                is_host(authority.rsplit('@').next()?.split(':').next()?, base)
            }
            (Name::Ip(address), Name::Ip(base)) if matches!(base.len(), 8 | 32) => {
                let (network, mask) = base.split_at(base.len() / 2);
                address.len() == mask.len()
                    && address
                        .iter()
                        .zip(network)
                        .zip(mask)
                        .all(|((one, other), mask)| (one ^ other) & mask == 0)
            }
            _ => return None,
        })
    }

    /// Whether the name could stand for anything in the subtree of `base`, as a wildcard can.
    fn may_overlap(&self, base: &Name<'_>) -> bool {
        self.is_within(base) != Some(false)
            || matches!((self, base), (Name::Dns(name), Name::Dns(base)) if fits(name, base))
    }
}
