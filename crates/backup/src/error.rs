//! Why a cluster cannot be restored from its bucket.
use takeover::TakeoverError;

/// Why a cluster cannot be restored from its bucket.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The local directories failed, or already contain data.
    #[error(transparent)]
    Target(#[from] TakeoverError),
    /// A request to the bucket failed.
    #[error(transparent)]
    Bucket(#[from] remote::RemoteError),
    /// The bucket's content cannot be restored.
    #[error("cannot restore from the bucket: {0}")]
    Backup(String),
}

impl From<log::LogDirError> for RestoreError {
    fn from(error: log::LogDirError) -> RestoreError {
        RestoreError::Target(error.into())
    }
}

impl From<log::LogError> for RestoreError {
    fn from(error: log::LogError) -> RestoreError {
        RestoreError::Target(error.into())
    }
}

pub(crate) type Result<T> = std::result::Result<T, RestoreError>;
