//! The failures of link commands. Each message is for the operator.
use super::listed;
use crate::transition::Refusal;
use controller::admin::AdminError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum DriverError {
    #[error("this cluster has no link; `zoolog link start` creates one")]
    NoLink,
    /// The link's state does not allow the command.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The comparison of the clusters has found these differences.
    #[error(
        "this would lose data: {}. `zoolog link verify` compares linked clusters, and --accept-data-loss continues anyway",
        listed(.0)
    )]
    DataLoss(Vec<String>),
    /// A request to one of the clusters has failed.
    #[error(transparent)]
    Source(#[from] client::Error),
    /// A change of this cluster's metadata has failed.
    #[error(transparent)]
    Admin(#[from] AdminError),
    #[error("{0}")]
    Failed(String),
}

impl From<String> for DriverError {
    fn from(reason: String) -> DriverError {
        DriverError::Failed(reason)
    }
}

impl From<&str> for DriverError {
    fn from(reason: &str) -> DriverError {
        DriverError::Failed(reason.to_owned())
    }
}

/// Failures of coordination keep their retriable error codes.
impl From<DriverError> for AdminError {
    fn from(error: DriverError) -> AdminError {
        match error {
            DriverError::Admin(error) => error,
            error => AdminError::InvalidRequest(error.to_string()),
        }
    }
}
