//! Client errors: connection failures and error responses.
use net::Address;

/// Why an operation failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The client's settings are invalid.
    #[error("{0}")]
    Settings(String),
    /// The connection could not be established. Nothing was sent.
    #[error("{to} cannot be reached: {reason}")]
    Unreachable {
        /// The server.
        to: Address,
        /// What happened.
        reason: String,
    },
    /// The connection was closed or timed out. Whether the request was executed is unknown.
    #[error("the connection to {to} is lost: {reason}")]
    Lost {
        /// The server.
        to: Address,
        /// What happened.
        reason: String,
    },
    /// Authentication failed, or client and server are incompatible. A retry would fail in the same way.
    #[error("{to}: {reason}")]
    Incompatible {
        /// The server.
        to: Address,
        /// What happened.
        reason: String,
    },
    /// A topic, a partition, a group or a node that the cluster doesn't have.
    #[error("there is no {0}")]
    Missing(String),
    /// A Kafka server returned an error.
    #[error("{subject}: {} ({code})", message.as_deref().unwrap_or(code.message()))]
    Kafka {
        /// What it was about, such as `topic orders`.
        subject: String,
        /// The server's code.
        code: kafka_wire::ErrorCode,
        /// The server's error message, if any.
        message: Option<String>,
    },
    /// A ZooKeeper server returned an error.
    #[error("{path}: {} ({})", explain(path, *code), code.name())]
    ZooKeeper {
        /// The znode.
        path: String,
        /// The server's code.
        code: jute::ErrorCode,
    },
}

impl Error {
    /// Whether the client lacks a right on the Kafka cluster.
    pub fn is_cluster_authorization_error(&self) -> bool {
        matches!(self, Error::Kafka { code: kafka_wire::ErrorCode::CLUSTER_AUTHORIZATION_FAILED, .. })
    }

    /// Whether the cluster has no authorizer.
    pub fn is_security_disabled(&self) -> bool {
        matches!(self, Error::Kafka { code: kafka_wire::ErrorCode::SECURITY_DISABLED, .. })
    }

    /// Whether the requested resource does not exist.
    pub fn is_missing(&self) -> bool {
        matches!(self, Error::Missing(_) | Error::ZooKeeper { code: jute::ErrorCode::NoNode, .. })
    }

    /// Whether the resource to be created already exists.
    pub fn is_present(&self) -> bool {
        matches!(
            self,
            Error::Kafka { code: kafka_wire::ErrorCode::TOPIC_ALREADY_EXISTS, .. }
                | Error::ZooKeeper { code: jute::ErrorCode::NodeExists, .. }
        )
    }

    /// Whether the error is retriable.
    pub fn is_retriable(&self) -> bool {
        match self {
            Error::Unreachable { .. } | Error::Lost { .. } => true,
            Error::Kafka { code, .. } => code.is_retriable(),
            _ => false,
        }
    }

    pub(crate) fn incompatible(to: &Address, reason: impl ToString) -> Error {
        Error::Incompatible { to: to.clone(), reason: reason.to_string() }
    }
}

/// The znode that Zoolog reserves in the root of Kafka's metadata, which may be below a chroot.
const LINK_ZNODE: &str = "/cluster/link";

fn explain(path: &str, code: jute::ErrorCode) -> &'static str {
    use jute::ErrorCode as Code;
    match code {
        Code::NoNode => "there is no such znode",
        Code::NodeExists => "the znode already exists",
        Code::NotEmpty => "the znode has children",
        Code::NoAuth if path == LINK_ZNODE => {
            "permission denied; the path is reserved for cluster links, so only a super user can create or delete it"
        }
        Code::NoAuth if path.ends_with(LINK_ZNODE) => {
            "permission denied by the ACL, or because /cluster/link in Kafka's chroot is reserved for cluster links"
        }
        Code::NoAuth => "permission denied by the ACL; authenticate as a user with access",
        Code::BadVersion => "version mismatch; the znode was modified by another client",
        Code::NoChildrenForEphemerals => "an ephemeral znode cannot have children",
        Code::BadArguments => "invalid path or arguments",
        Code::InvalidAcl => "invalid ACL; the `auth` scheme requires an authenticated session",
        Code::NotReadOnly => {
            "the server is read-only: it has no quorum, or a linked cluster is the active one"
        }
        Code::QuotaExceeded => "quota exceeded",
        Code::Unimplemented => {
            "the operation is unsupported or disabled on the server (TTL znodes require extendedTypesEnabled=true)"
        }
        Code::SessionClosedRequireSaslAuth => {
            "the server requires SASL authentication (--user with --mechanism DIGEST-MD5)"
        }
        Code::AuthFailed => "authentication failed",
        _ => "the server rejected the request",
    }
}
