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
        Code::NodeExists => "the znode exists already",
        Code::NotEmpty => "the znode has children",
        Code::NoAuth => "the ACL doesn't allow it; log in as somebody who may",
        Code::BadVersion => "the znode has another version; somebody has changed it",
        Code::NoChildrenForEphemerals => "an ephemeral znode cannot have children",
        Code::BadArguments => "the server takes no such path or request",
        Code::InvalidAcl => "the ACL is not valid; `auth` needs a login",
        Code::QuotaExceeded => "a quota is used up",
        Code::Unimplemented => "the server cannot do this, or has it switched off",
        Code::SessionClosedRequireSaslAuth => "the server wants a login by SASL",
        Code::AuthFailed => "the login was refused",
        _ => "the server has refused",
    }
}
