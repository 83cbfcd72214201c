//! The Kafka authorizer: stores ACLs and decides whether a request is allowed.
//!
//! A pattern covers a resource if it is the resource's name, `*`, or a prefix of the name. All covering patterns are evaluated
//! together: any matching Deny wins, and otherwise one matching Allow suffices. Super users bypass all ACLs.
//!
//! Invariant: it fails closed. A pattern with unparsable entries denies access to all but super users.

mod binding;
mod filter;
mod host;
pub mod payload;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

pub use binding::{
    AccessControlEntry, AclBinding, AclOperation, AclPermissionType, BadPattern, CLUSTER_NAME,
    IneffectiveAcl, PatternType, ResourcePattern, ResourceType, UnknownCode, WILDCARD,
};
pub use filter::{AclBindingFilter, PatternFilter};

use crate::principal::Principal;
use crate::shared_map::SharedMap;
use crate::subject::Subject;

/// Kafka's ACLs, indexed for authorization. Cloning shares the entries.
#[derive(Clone, Debug, Default)]
pub struct Authorizer {
    /// `allow.everyone.if.no.acl.found`: whether resources that no pattern with an entry covers are open.
    pub allow_everyone_if_no_acl_found: bool,
    types: BTreeMap<ResourceType, Patterns>,
}

/// The patterns for one type of resource, by name.
#[derive(Clone, Debug, Default)]
struct Patterns {
    literal: SharedMap<Arc<str>, Entries>,
    prefixed: SharedMap<Arc<str>, Entries>,
}

/// The entries of a pattern.
#[derive(Clone, Debug)]
enum Entries {
    /// Deduplicated and sorted by principal.
    Known(Arc<[AccessControlEntry]>),
    Unreadable,
}

impl Authorizer {
    /// Sets the entries of a pattern. An empty list removes the pattern.
    pub fn set(&mut self, pattern: &ResourcePattern, mut entries: Vec<AccessControlEntry>) {
        entries.sort_unstable();
        entries.dedup();
        let entries = (!entries.is_empty()).then(|| Entries::Known(entries.into()));
        self.put(pattern, entries);
    }

    /// Denies access to everything that a pattern covers, because its entries are unparsable.
    pub fn set_unreadable(&mut self, pattern: &ResourcePattern) {
        self.put(pattern, Some(Entries::Unreadable));
    }

    fn put(&mut self, pattern: &ResourcePattern, entries: Option<Entries>) {
        let patterns = self.types.entry(pattern.resource_type).or_default();
        let names = match pattern.pattern_type {
            PatternType::Literal => &mut patterns.literal,
            PatternType::Prefixed => &mut patterns.prefixed,
        };
        match entries {
            Some(entries) => names.insert(pattern.name.as_str().into(), entries),
            None => drop(names.remove(pattern.name.as_str())),
        }
    }

    /// Whether a subject at this address may perform the operation on the named resource.
    pub fn is_allowed(
        &self,
        subject: &Subject,
        host: IpAddr,
        operation: AclOperation,
        resource_type: ResourceType,
        name: &str,
    ) -> bool {
        if subject.is_super() {
            return true;
        }
        let (mut is_covered, mut is_allowed) = (false, false);
        for entries in self.types.get(&resource_type).into_iter().flat_map(|patterns| patterns.covering(name))
        {
            let Entries::Known(entries) = entries else { return false };
            is_covered = true;
            for entry in
                for_principal(entries, subject.principal()).filter(|entry| fits_host(&entry.host, host))
            {
                match entry.permission_type {
                    AclPermissionType::Deny if entry.operation.denies(operation) => return false,
                    AclPermissionType::Deny => {}
                    AclPermissionType::Allow => is_allowed |= entry.operation.allows(operation),
                }
            }
        }
        is_allowed || !is_covered && self.allow_everyone_if_no_acl_found
    }

    /// Whether a subject may perform the operation on any resource of a type, including one that doesn't exist yet.
    pub fn is_allowed_on_any(
        &self,
        subject: &Subject,
        host: IpAddr,
        operation: AclOperation,
        resource_type: ResourceType,
    ) -> bool {
        let is_allowed = |name: &str| self.is_allowed(subject, host, operation, resource_type, name);
        // A noncharacter stands for a name that only `*` covers, and after a prefix for one that nothing longer covers.
        const UNUSED: &str = "\u{10ffff}";
        if is_allowed(UNUSED) {
            return true;
        }
        let Some(patterns) = self.types.get(&resource_type) else { return false };
        patterns.literal.keys().any(|name| &**name != WILDCARD && is_allowed(name))
            || patterns.prefixed.keys().any(|prefix| is_allowed(&format!("{prefix}{UNUSED}")))
    }

    /// The operations that a subject may perform on a resource, as the bit field of Metadata and the Describe responses.
    pub fn authorized_operations(
        &self,
        subject: &Subject,
        host: IpAddr,
        resource_type: ResourceType,
        name: &str,
    ) -> i32 {
        let allowed =
            |operation: &&AclOperation| self.is_allowed(subject, host, **operation, resource_type, name);
        resource_type.operations().iter().filter(allowed).map(|operation| 1 << operation.code()).sum()
    }

    /// The entries of a pattern; `None` if they are unparsable.
    pub fn entries(&self, pattern: &ResourcePattern) -> Option<&[AccessControlEntry]> {
        let names = self.types.get(&pattern.resource_type).map(|patterns| match pattern.pattern_type {
            PatternType::Literal => &patterns.literal,
            PatternType::Prefixed => &patterns.prefixed,
        });
        match names.and_then(|names| names.get(pattern.name.as_str())) {
            Some(Entries::Known(entries)) => Some(entries),
            Some(Entries::Unreadable) => None,
            None => Some(&[]),
        }
    }

    /// The Kafka ACLs that match a filter, ordered by resource.
    pub fn bindings<'a>(&'a self, filter: &'a AclBindingFilter) -> impl Iterator<Item = AclBinding> + 'a {
        let patterns = self.types.iter().flat_map(|(resource_type, patterns)| {
            let literal = patterns.literal.iter().map(|named| (PatternType::Literal, named));
            let prefixed = patterns.prefixed.iter().map(|named| (PatternType::Prefixed, named));
            literal.chain(prefixed).map(|(pattern_type, (name, entries))| {
                let name = name.to_string();
                (ResourcePattern { resource_type: *resource_type, pattern_type, name }, entries)
            })
        });
        patterns.filter(|(pattern, _)| filter.fits_pattern(pattern)).flat_map(move |(pattern, entries)| {
            let entries: &[AccessControlEntry] = match entries {
                Entries::Known(entries) => entries,
                Entries::Unreadable => &[],
            };
            let bind = move |entry: &AccessControlEntry| AclBinding {
                pattern: pattern.clone(),
                entry: entry.clone(),
            };
            entries.iter().filter(move |entry| filter.fits_entry(entry)).map(bind)
        })
    }
}

impl Patterns {
    /// The entries of all patterns that cover a name.
    fn covering<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Entries> {
        let all = self.literal.get(WILDCARD).filter(|_| name != WILDCARD);
        all.into_iter().chain(self.literal.get(name)).chain(prefixes(&self.prefixed, name))
    }
}

/// The values of all keys that `name` begins with, the longest first. It takes as many look-ups as there are such keys, and a few more.
fn prefixes<'a, V: Clone>(keys: &'a SharedMap<Arc<str>, V>, name: &'a str) -> impl Iterator<Item = &'a V> {
    let mut rest = Some(name);
    std::iter::from_fn(move || {
        loop {
            let name = rest?;
            // No key between this one and `name` is a prefix of `name`, nor is any key longer than their common prefix.
            let (key, value) = keys.last_up_to(name)?;
            let common = name.char_indices().zip(key.chars()).find(|((_, one), other)| one != other);
            match common {
                Some(((at, _), _)) => rest = Some(&name[..at]),
                None => {
                    let shorter = key.char_indices().next_back().map(|(at, _)| &name[..at]);
                    rest = shorter;
                    return Some(value);
                }
            }
        }
    })
}

/// The entries for a principal and for the wildcard principal.
fn for_principal<'a>(
    entries: &'a [AccessControlEntry],
    principal: &'a Principal,
) -> impl Iterator<Item = &'a AccessControlEntry> {
    let of = |wanted: &Principal| {
        let start = entries.partition_point(|entry| entry.principal < *wanted);
        let end = start + entries[start..].partition_point(|entry| entry.principal <= *wanted);
        &entries[start..end]
    };
    let wildcard = Principal::wildcard();
    let for_all = if *principal == wildcard { &[] } else { of(&wildcard) };
    for_all.iter().chain(of(principal))
}

/// Whether an entry's host matches this address. A host name never matches, as in Kafka.
fn fits_host(wanted: &str, host: IpAddr) -> bool {
    wanted == WILDCARD || host::Host::parse(wanted).is_some_and(|wanted| wanted.contains(host))
}
