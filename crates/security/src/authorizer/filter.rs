//! The filters of DescribeAcls and DeleteAcls requests.

use super::binding::{
    AccessControlEntry, AclOperation, AclPermissionType, PatternType, ResourcePattern, ResourceType,
    UnknownCode, WILDCARD,
};

/// How a filter matches patterns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PatternFilter {
    /// Patterns of every type, by their own name.
    #[default]
    Any,
    /// Patterns that cover a resource with the filter's name.
    Match,
    /// Patterns of one type, by their own name.
    Only(PatternType),
}

impl PatternFilter {
    /// The value of a number in a request.
    ///
    /// # Errors
    /// [`UnknownCode`].
    pub fn from_code(code: i8) -> Result<PatternFilter, UnknownCode> {
        match code {
            1 => Ok(PatternFilter::Any),
            2 => Ok(PatternFilter::Match),
            _ => PatternType::from_code(code).map(PatternFilter::Only),
        }
    }
}

/// A filter for Kafka ACLs. `None` matches every value, and [`AclBindingFilter::default`] matches every ACL.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AclBindingFilter {
    pub resource_type: Option<ResourceType>,
    /// The name, which [`PatternFilter`] explains.
    pub name: Option<String>,
    /// Which patterns.
    pub pattern: PatternFilter,
    /// The principal, as text. `User:*` matches only the wildcard entries.
    pub principal: Option<String>,
    /// The host, as text.
    pub host: Option<String>,
    pub operation: Option<AclOperation>,
    /// Allow or Deny.
    pub permission_type: Option<AclPermissionType>,
}

impl AclBindingFilter {
    /// Whether the filter matches this pattern.
    pub fn fits_pattern(&self, pattern: &ResourcePattern) -> bool {
        let is_type = self.resource_type.is_none_or(|wanted| wanted == pattern.resource_type);
        let name = self.name.as_ref();
        is_type
            && match self.pattern {
                PatternFilter::Any => name.is_none_or(|name| *name == pattern.name),
                PatternFilter::Only(wanted) => {
                    wanted == pattern.pattern_type && name.is_none_or(|name| *name == pattern.name)
                }
                PatternFilter::Match => name.is_none_or(|name| match pattern.pattern_type {
                    PatternType::Literal => *name == pattern.name || pattern.name == WILDCARD,
                    PatternType::Prefixed => name.starts_with(&pattern.name),
                }),
            }
    }

    /// Whether the filter matches this entry, regardless of its pattern.
    pub fn fits_entry(&self, entry: &AccessControlEntry) -> bool {
        self.principal.as_ref().is_none_or(|principal| *principal == entry.principal.to_string())
            && self.host.as_ref().is_none_or(|host| *host == entry.host)
            && self.operation.is_none_or(|operation| operation == entry.operation)
            && self.permission_type.is_none_or(|permission| permission == entry.permission_type)
    }
}
