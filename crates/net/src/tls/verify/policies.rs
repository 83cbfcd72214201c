//! Certificate policies (RFC 5280, 6.1.3 to 6.1.5). They matter only if a CA on the path sets `requireExplicitPolicy`.
//!
//! Any policy is acceptable to a node, so the set of policies expected of the next certificate replaces the RFC's policy tree.
use super::certificate::Certificate;
use rustls::Error;
use std::collections::BTreeSet;
use x509_parser::extensions::{ParsedExtension, PolicyMapping};

/// The encoding of anyPolicy, 2.5.29.32.0.
const ANY: &[u8] = &[0x55, 0x1d, 0x20, 0x00];

type Policies<'a> = BTreeSet<&'a [u8]>;

/// Checks a path that starts with the leaf and excludes the anchor.
pub(super) fn check(path: &[&Certificate<'_>]) -> Result<(), Error> {
    let mut expected = Policies::from([ANY]);
    // The number of certificates until a policy is required, until mapping is forbidden, and until anyPolicy is ignored.
    let [mut explicit, mut mapping, mut any] = [u32::MAX; 3];
    for (index, certificate) in path.iter().enumerate().rev() {
        let is_counted = index == 0 || !certificate.is_self_issued();
        expected = valid_policies(certificate, &expected, any > 0 || !is_counted);
        let may_map = mapping > 0;
        [explicit, mapping, any] =
            [explicit, mapping, any].map(|left| left.saturating_sub(is_counted.into()));
        for extension in certificate.extensions() {
            match extension {
                ParsedExtension::PolicyMappings(all) if index > 0 => {
                    expected = mapped(&expected, &all.mappings, may_map)
                        .ok_or_else(|| certificate.reject("has anyPolicy in its policyMappings"))?;
                }
                ParsedExtension::PolicyConstraints(limits) => {
                    explicit = explicit.min(limits.require_explicit_policy.unwrap_or(u32::MAX));
                    mapping = mapping.min(limits.inhibit_policy_mapping.unwrap_or(u32::MAX));
                }
                ParsedExtension::InhibitAnyPolicy(limit) => any = any.min(limit.skip_certs),
                _ => {}
            }
        }
        if explicit == 0 && expected.is_empty() {
            return Err(certificate.reject("lacks a certificate policy that its CA requires"));
        }
    }
    Ok(())
}

fn valid_policies<'a>(
    certificate: &'a Certificate<'_>,
    expected: &Policies<'a>,
    allows_any: bool,
) -> Policies<'a> {
    let lists = certificate.extensions().filter_map(|extension| match extension {
        ParsedExtension::CertificatePolicies(policies) => Some(policies),
        _ => None,
    });
    let mut valid: Policies<'a> = lists.flatten().map(|policy| policy.policy_id.as_bytes()).collect();
    let has_any = valid.remove(ANY);
    valid.retain(|policy| expected.contains(policy) || expected.contains(ANY));
    if has_any && allows_any {
        valid.extend(expected);
    }
    valid
}

/// Replaces mapped policies, or removes them if mapping is forbidden. `None` if a mapping is invalid.
fn mapped<'a>(
    valid: &Policies<'a>,
    mappings: &'a [PolicyMapping<'_>],
    may_map: bool,
) -> Option<Policies<'a>> {
    let (mut kept, mut added) = (valid.clone(), Policies::new());
    for mapping in mappings {
        let (from, to) = (mapping.issuer_domain_policy.as_bytes(), mapping.subject_domain_policy.as_bytes());
        if from == ANY || to == ANY {
            return None;
        }
        kept.remove(from);
        if may_map && (valid.contains(from) || valid.contains(ANY)) {
            added.insert(to);
        }
    }
    Some(&kept | &added)
}
