//! The parts of a Kafka ACL: a resource pattern, and an entry with principal, host, operation and permission type.
//!
//! Names are those of Kafka's tools and znodes, numbers those of its protocol.

use std::fmt;

use super::host::Host;
use crate::principal::Principal;

/// The code that matches every value in filters.
const ANY: i8 = 1;

/// The only name of a [`ResourceType::Cluster`].
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// The name that means every resource of a type, in a literal pattern.
pub const WILDCARD: &str = "*";

/// The maximum length of a topic name.
const TOPIC_NAME_MAX: usize = 249;

/// An unknown enum code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown {what} {code}")]
pub struct UnknownCode {
    /// The name of the enum.
    pub what: &'static str,
    /// The number.
    pub code: i8,
}

/// An enumeration of Kafka, with the name and the number of each value.
macro_rules! kafka_enum {
    ($(#[$doc:meta])* $name:ident, $what:literal { $($(#[$value_doc:meta])* $value:ident = $code:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum $name {
            $($(#[$value_doc])* $value = $code,)+
        }

        impl $name {
            /// Every value.
            pub const VALUES: &[$name] = &[$($name::$value,)+];

            /// The name, as in znodes and tools.
            pub fn name(self) -> &'static str {
                match self {
                    $($name::$value => stringify!($value),)+
                }
            }

            /// Parses a name, ignoring case.
            pub fn from_name(name: &str) -> Option<$name> {
                $name::VALUES.iter().copied().find(|value| value.name().eq_ignore_ascii_case(name))
            }

            /// The number, as in requests.
            pub fn code(self) -> i8 {
                self as i8
            }

            /// The value of a number.
            ///
            /// # Errors
            /// [`UnknownCode`], also for the number that only filters have.
            pub fn from_code(code: i8) -> Result<$name, UnknownCode> {
                let known = $name::VALUES.iter().copied().find(|value| value.code() == code);
                known.ok_or(UnknownCode { what: $what, code })
            }

            /// Decodes the code in a filter; `None` matches every value.
            ///
            /// # Errors
            /// [`UnknownCode`].
            pub fn from_filter_code(code: i8) -> Result<Option<$name>, UnknownCode> {
                if code == ANY { Ok(None) } else { $name::from_code(code).map(Some) }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}

kafka_enum! {
    /// What Kafka ACLs protect.
    ResourceType, "resource type" {
        Topic = 2,
        /// A group of consumers.
        Group = 3,
        /// The cluster, which has one name.
        Cluster = 4,
        /// A producer's transactional id.
        TransactionalId = 5,
        DelegationToken = 6,
        /// A user, for whom tokens are made.
        User = 7,
    }
}

kafka_enum! {
    /// How the name in a pattern is matched.
    PatternType, "pattern type" {
        /// The whole name, or `*` for all.
        Literal = 3,
        /// A prefix of the name.
        Prefixed = 4,
    }
}

kafka_enum! {
    /// An operation on a resource.
    AclOperation, "operation" {
        /// Everything.
        All = 2,
        /// Read records or members.
        Read = 3,
        /// Write records.
        Write = 4,
        /// Create it.
        Create = 5,
        Delete = 6,
        /// Change it.
        Alter = 7,
        /// See that it exists.
        Describe = 8,
        /// Act as a node.
        ClusterAction = 9,
        /// See its settings.
        DescribeConfigs = 10,
        /// Change its settings.
        AlterConfigs = 11,
        /// Produce with idempotence.
        IdempotentWrite = 12,
        /// Make delegation tokens for a user.
        CreateTokens = 13,
        /// See delegation tokens of a user.
        DescribeTokens = 14,
        /// Take part in an outside transaction.
        TwoPhaseCommit = 15,
    }
}

kafka_enum! {
    /// Whether a Kafka ACL allows or denies.
    AclPermissionType, "permission type" {
        /// It denies, whatever others allow.
        Deny = 2,
        Allow = 3,
    }
}

impl AclOperation {
    /// Whether denying this operation also denies the other one.
    pub(super) fn denies(self, other: AclOperation) -> bool {
        self == AclOperation::All || self == other
    }

    /// Whether allowing this operation also allows the other one.
    pub(super) fn allows(self, other: AclOperation) -> bool {
        use AclOperation::{Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
        self.denies(other)
            || other == Describe && matches!(self, Read | Write | Delete | Alter)
            || other == DescribeConfigs && self == AlterConfigs
    }
}

impl ResourceType {
    /// The operations that apply to this resource type, which clients can query.
    pub fn operations(self) -> &'static [AclOperation] {
        use AclOperation::{
            Alter, AlterConfigs, ClusterAction, Create, CreateTokens, Delete, Describe, DescribeConfigs,
            DescribeTokens, IdempotentWrite, Read, TwoPhaseCommit, Write,
        };
        match self {
            ResourceType::Topic => {
                &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs]
            }
            ResourceType::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            ResourceType::Cluster => {
                &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]
            }
            ResourceType::TransactionalId => &[Write, Describe, TwoPhaseCommit],
            ResourceType::DelegationToken => &[Describe],
            ResourceType::User => &[CreateTokens, DescribeTokens],
        }
    }
}

/// Some resources of one type.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ResourcePattern {
    /// Their type.
    pub resource_type: ResourceType,
    /// How the name is matched.
    pub pattern_type: PatternType,
    /// Their name, or its prefix.
    pub name: String,
}

/// A pattern that no Kafka ACL can have.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadPattern {
    /// It has no name.
    #[error("the resource name is empty")]
    Empty,
    /// A cluster with another name.
    #[error("the cluster resource must be named kafka-cluster, not {0:?}")]
    Cluster(String),
}

impl ResourcePattern {
    /// Validates the pattern.
    ///
    /// # Errors
    /// [`BadPattern`].
    pub fn check(&self) -> Result<(), BadPattern> {
        if self.name.is_empty() {
            Err(BadPattern::Empty)
        } else if self.resource_type == ResourceType::Cluster && self.name != CLUSTER_NAME {
            Err(BadPattern::Cluster(self.name.clone()))
        } else {
            Ok(())
        }
    }
}

/// Allows or denies an operation to a principal from a host.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct AccessControlEntry {
    /// The principal; `User:*` matches all users.
    pub principal: Principal,
    /// The address or the subnet of the client, or `*`.
    pub host: String,
    pub operation: AclOperation,
    /// Allow or Deny.
    pub permission_type: AclPermissionType,
}

/// A Kafka ACL: one entry for one pattern.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct AclBinding {
    /// For which resources.
    pub pattern: ResourcePattern,
    /// The entry that applies to them.
    pub entry: AccessControlEntry,
}

/// Why a Kafka ACL would match no request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IneffectiveAcl {
    /// The pattern is invalid.
    #[error(transparent)]
    Pattern(#[from] BadPattern),
    /// No topic can have the name or the prefix.
    #[error(
        "{0:?} would match no topic; topic names have only letters, digits, '.', '_' and '-'. * is a wildcard only as a whole name; use a prefixed pattern"
    )]
    Topic(String),
    /// No client can have the principal.
    #[error("the principal {0} would match no client; use User:NAME, or User:* for all users")]
    Principal(Principal),
    /// The host is neither an address nor a subnet.
    #[error("the host {0:?} would match no client; use an IP address, a subnet such as 192.0.2.0/24, or *")]
    Host(String),
    /// No request needs the operation on such a resource.
    #[error("the operation {0} does not apply to a {1}")]
    Operation(AclOperation, ResourceType),
}

impl AccessControlEntry {
    /// Whether the host is a subnet.
    pub fn has_subnet(&self) -> bool {
        matches!(Host::parse(&self.host), Some(Host::Subnet(_)))
    }
}

impl AclBinding {
    /// Checks that the ACL can take effect. CreateAcls must call this, because an ignored Deny leaves access open.
    ///
    /// # Errors
    /// [`IneffectiveAcl`].
    pub fn check(&self) -> Result<(), IneffectiveAcl> {
        let AclBinding { pattern, entry } = self;
        pattern.check()?;
        let (kind, name) = (pattern.resource_type, pattern.name.as_str());
        let is_wildcard = name == WILDCARD && pattern.pattern_type == PatternType::Literal;
        let is_topic_name = name.len() <= TOPIC_NAME_MAX
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        // Delete on the cluster covers the deletion of any topic, although Kafka does not list it.
        let unlisted = (kind == ResourceType::Cluster).then_some(&AclOperation::Delete);
        let applies = |needed: &AclOperation| match entry.permission_type {
            AclPermissionType::Allow => entry.operation.allows(*needed),
            AclPermissionType::Deny => entry.operation.denies(*needed),
        };
        if kind == ResourceType::Topic && !is_wildcard && !is_topic_name {
            Err(IneffectiveAcl::Topic(name.to_owned()))
        } else if entry.principal.name().is_empty()
            || entry.principal != Principal::user(entry.principal.name())
        {
            Err(IneffectiveAcl::Principal(entry.principal.clone()))
        } else if Host::parse(&entry.host).is_none() {
            Err(IneffectiveAcl::Host(entry.host.clone()))
        } else if !kind.operations().iter().chain(unlisted).any(applies) {
            Err(IneffectiveAcl::Operation(entry.operation, kind))
        } else {
            Ok(())
        }
    }
}
