//! Why a client has no answer, or what the server has refused.
use net::Address;

/// Why something was not done.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// What the client was told makes no sense.
    #[error("{0}")]
    Settings(String),
    /// No connection came about; nothing was sent.
    #[error("{to} cannot be reached: {reason}")]
    Unreachable {
        /// The server.
        to: Address,
        /// What happened.
        reason: String,
    },
    /// The connection has ended or is silent. Whether the request was carried out is unknown.
    #[error("the connection to {to} is lost: {reason}")]
    Lost {
        /// The server.
        to: Address,
        /// What happened.
        reason: String,
    },
    /// The server doesn't let this client in, or the two don't understand each other. Another try would end the same way.
    #[error("{to}: {reason}")]
    Unfit {
        /// The server.
        to: Address,
        /// What happened.
        reason: String,
    },
    /// A topic, a partition, a group or a node that the cluster doesn't have.
    #[error("there is no {0}")]
    Missing(String),
    /// A Kafka server has refused.
    #[error("{subject}: {} ({code})", message.as_deref().unwrap_or(code.message()))]
    Kafka {
        /// What it was about, such as `topic orders`.
        subject: String,
        /// The server's code.
        code: kafka_wire::ErrorCode,
        /// The server's words, if it has any.
        message: Option<String>,
    },
    /// A ZooKeeper server has refused.
    #[error("{path}: {} ({})", explain(*code), code.name())]
    ZooKeeper {
        /// The znode.
        path: String,
        /// The server's code.
        code: jute::ErrorCode,
    },
}

impl Error {
    /// Whether the client lacks a right on the Kafka cluster.
    pub fn lacks_cluster_right(&self) -> bool {
        matches!(self, Error::Kafka { code: kafka_wire::ErrorCode::CLUSTER_AUTHORIZATION_FAILED, .. })
    }

    /// Whether the cluster has no authorizer.
    pub fn is_security_disabled(&self) -> bool {
        matches!(self, Error::Kafka { code: kafka_wire::ErrorCode::SECURITY_DISABLED, .. })
    }

    /// Whether what was asked for is not there.
    pub fn is_missing(&self) -> bool {
        matches!(self, Error::Missing(_) | Error::ZooKeeper { code: jute::ErrorCode::NoNode, .. })
    }

    /// Whether what was to be created is there already.
    pub fn is_present(&self) -> bool {
        matches!(
            self,
            Error::Kafka { code: kafka_wire::ErrorCode::TOPIC_ALREADY_EXISTS, .. }
                | Error::ZooKeeper { code: jute::ErrorCode::NodeExists, .. }
        )
    }

    /// Whether the same may succeed later.
    pub fn may_pass(&self) -> bool {
        match self {
            Error::Unreachable { .. } | Error::Lost { .. } => true,
            Error::Kafka { code, .. } => code.is_retriable(),
            _ => false,
        }
    }

    pub(crate) fn unfit(to: &Address, reason: impl ToString) -> Error {
        Error::Unfit { to: to.clone(), reason: reason.to_string() }
    }
}

fn explain(code: jute::ErrorCode) -> &'static str {
    use jute::ErrorCode as Code;
    match code {
        Code::NoNode => "there is no such znode",
        Code::NodeExists => "the znode already exists",
        Code::NotEmpty => "the znode has children",
        Code::NoAuth => "permission denied by the ACL; authenticate as a user with access",
        Code::BadVersion => "version mismatch; the znode was modified by another client",
        Code::NoChildrenForEphemerals => "an ephemeral znode cannot have children",
        Code::BadArguments => "invalid path or arguments",
        Code::InvalidAcl => "invalid ACL; the `auth` scheme requires an authenticated session",
        Code::QuotaExceeded => "quota exceeded",
        Code::Unimplemented => {
            "the operation is unsupported or disabled on the server (TTL znodes require extendedTypesEnabled=true)"
        }
        Code::SessionClosedRequireSaslAuth => "the server requires SASL authentication",
        Code::AuthFailed => "authentication failed",
        _ => "the server rejected the request",
    }
}
