//! Kafka's administrative requests, as writes of znodes.
//!
//! Invariant: a request completes once the local view shows its effect, so that the client's next request sees it.
//! Tested in `crates/controller/tests/brokers/single.rs`.
mod acls;
mod assignment;
mod brokers;
mod configs;
mod credentials;
mod elections;
mod features;
mod names;
mod node_id_change;
mod node_states;
mod producer_ids;
mod quotas;
mod reassignments;
mod restored_topics;
mod schema_ids;
mod shutdown;
mod tokens;
mod topics;

pub use configs::{ConfigChanges, ConfigResource};
pub(crate) use credentials::protect_user_znodes;
pub use credentials::{CredentialChange, digest_secret};
pub use elections::{ElectionKind, ElectionResult};
pub use features::FeatureUpdate;
pub use names::{collide, validate_topic_name};
pub use node_id_change::HeldLogs;
pub(crate) use producer_ids::{CLOCK_IDS_FROM, clock_id, next_start};
pub use quotas::QuotaChange;
pub use reassignments::{OngoingReassignment, ReassignmentResult, WantedReassignment};
pub use restored_topics::RestoredTopic;
pub use tokens::TokenChange;
pub(crate) use tokens::remove_expired;
pub(crate) use topics::INTERNAL_REPLICATION_KEYS;
pub use topics::{CreatedTopic, NewTopic};

use crate::config::ConfigError;
use ensemble::CoordinatorError;

/// Why an administrative request was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// The topic already exists.
    #[error("Topic '{0}' already exists.")]
    TopicExists(String),
    /// There is no such topic.
    #[error("This server does not host the topic '{0}'.")]
    UnknownTopic(String),
    /// There is no topic with this id.
    #[error("This server does not host a topic with id {0}.")]
    UnknownTopicId(uuid::Uuid),
    /// The name is not allowed.
    #[error("{0}")]
    InvalidTopicName(String),
    /// The number of partitions is not allowed.
    #[error("{0}")]
    InvalidPartitions(String),
    /// There are not enough brokers, or the replication factor is invalid.
    #[error("{0}")]
    InvalidReplicationFactor(String),
    /// The manual assignment is invalid.
    #[error("{0}")]
    InvalidReplicaAssignment(String),
    /// There is no such partition.
    #[error("The topic '{0}' has no partition {1}.")]
    UnknownPartition(String, i32),
    /// The partition's replicas are not being moved.
    #[error("No reassignment of the partition is in progress.")]
    NoReassignmentInProgress,
    /// The partition already has the requested leader.
    #[error("Leader election not needed for the partition.")]
    ElectionNotNeeded,
    /// The preferred leader is not alive or not in sync.
    #[error("The preferred leader was not available.")]
    PreferredLeaderNotAvailable,
    /// None of the partition's replicas is alive.
    #[error("Eligible topic partition leaders are not available.")]
    EligibleLeadersNotAvailable,
    /// Another broker is the controller.
    #[error("This is not the correct controller for this cluster.")]
    NotController,
    /// The broker has registered again since that epoch.
    #[error("The broker epoch {given} is stale: broker {broker} has registered with epoch {registered}.")]
    StaleBrokerEpoch {
        broker: i32,
        /// The epoch in the request.
        given: i64,
        /// Its present epoch.
        registered: i64,
    },
    /// The broker is not registered.
    #[error("The broker {0} is not available.")]
    BrokerNotAvailable(i32),
    /// No broker with this id has ever registered, or it was unregistered.
    #[error("Broker ID {0} is not currently registered")]
    BrokerNotRegistered(i32),
    /// A new topic is given settings without a value.
    #[error("Null value not supported for topic configs: {0}")]
    NullConfig(String),
    /// A setting is not allowed.
    #[error(transparent)]
    InvalidConfig(#[from] ConfigError),
    /// The request is inconsistent or unsupported.
    #[error("{0}")]
    InvalidRequest(String),
    /// A feature can't have this level.
    #[error("{0}")]
    InvalidUpdateVersion(String),
    /// The user has no such credential.
    #[error("The user has no SCRAM credential of this mechanism.")]
    UnknownCredential,
    /// Deletion is switched off.
    #[error("Topic deletion is disabled.")]
    TopicDeletionDisabled,
    /// The change was written, but the view does not show it yet.
    #[error("the change was written, but was not visible everywhere within {0} ms")]
    RequestTimedOut(u64),
    /// The tree can't be written at the moment.
    #[error("coordination is not available: {0}")]
    Unavailable(String),
}

impl AdminError {
    /// Kafka's error code.
    pub fn code(&self) -> i16 {
        match self {
            AdminError::TopicExists(_) => 36,
            AdminError::UnknownTopic(_) => 3,
            AdminError::UnknownTopicId(_) => 100,
            AdminError::InvalidTopicName(_) => 17,
            AdminError::InvalidPartitions(_) => 37,
            AdminError::InvalidReplicationFactor(_) => 38,
            AdminError::InvalidReplicaAssignment(_) => 39,
            AdminError::UnknownPartition(..) => 3,
            AdminError::NoReassignmentInProgress => 85,
            AdminError::ElectionNotNeeded => 84,
            AdminError::PreferredLeaderNotAvailable => 80,
            AdminError::EligibleLeadersNotAvailable => 83,
            AdminError::NotController => 41,
            AdminError::StaleBrokerEpoch { .. } => 77,
            AdminError::BrokerNotAvailable(_) => 8,
            AdminError::BrokerNotRegistered(_) => 102,
            AdminError::NullConfig(_) => 40,
            AdminError::InvalidConfig(error) => error.code(),
            AdminError::InvalidRequest(_) => 42,
            AdminError::InvalidUpdateVersion(_) => 95,
            AdminError::UnknownCredential => 91,
            AdminError::TopicDeletionDisabled => 73,
            AdminError::RequestTimedOut(_) => 7,
            AdminError::Unavailable(_) => 41,
        }
    }
}

impl From<CoordinatorError> for AdminError {
    fn from(error: CoordinatorError) -> AdminError {
        AdminError::Unavailable(error.to_string())
    }
}
