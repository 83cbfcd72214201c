//! Why a running cluster cannot be copied.
use kafka_wire::ErrorCode;
use std::path::Path;
use takeover::TakeoverError;

/// Why a running cluster cannot be copied.
#[derive(Debug, thiserror::Error)]
pub enum MirrorError {
    /// The local directories failed, or the data cannot be stored in them.
    #[error(transparent)]
    Target(#[from] TakeoverError),
    /// The source is unreachable or rejected a request.
    #[error(transparent)]
    Source(#[from] client::Error),
}

impl MirrorError {
    /// Whether a retry may succeed.
    pub fn is_retriable(&self) -> bool {
        matches!(self, MirrorError::Source(error) if error.is_retriable())
    }
}

impl From<log::LogDirError> for MirrorError {
    fn from(error: log::LogDirError) -> MirrorError {
        MirrorError::Target(error.into())
    }
}

impl From<log::LogError> for MirrorError {
    fn from(error: log::LogError) -> MirrorError {
        MirrorError::Target(error.into())
    }
}

pub(crate) type Result<T> = std::result::Result<T, MirrorError>;

/// The error for data that cannot be imported. See [`takeover::refused`].
pub(crate) fn refused(path: &Path, what: impl ToString, advice: &str) -> MirrorError {
    takeover::refused(path, what, advice).into()
}

/// Converts the error code of a Kafka response to a result.
pub(crate) fn check(code: ErrorCode, subject: impl ToString) -> std::result::Result<(), client::Error> {
    match code.is_error() {
        true => Err(client::Error::Kafka { subject: subject.to_string(), code, message: None }),
        false => Ok(()),
    }
}
