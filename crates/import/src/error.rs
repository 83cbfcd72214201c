//! Why a running cluster cannot be copied.
use std::path::Path;
use takeover::TakeoverError;

/// Why a running cluster cannot be copied.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// The local directories failed, or the data cannot be stored in them.
    #[error(transparent)]
    Target(#[from] TakeoverError),
    /// The source is unreachable or rejected a request.
    #[error(transparent)]
    Source(#[from] client::Error),
}

impl ImportError {
    /// Whether a retry may succeed.
    pub fn is_retriable(&self) -> bool {
        matches!(self, ImportError::Source(error) if error.is_retriable())
    }
}

impl From<log::LogDirError> for ImportError {
    fn from(error: log::LogDirError) -> ImportError {
        ImportError::Target(error.into())
    }
}

impl From<log::LogError> for ImportError {
    fn from(error: log::LogError) -> ImportError {
        ImportError::Target(error.into())
    }
}

pub(crate) type Result<T> = std::result::Result<T, ImportError>;

/// The error for data that cannot be imported. See [`takeover::refused`].
pub(crate) fn refused(path: &Path, what: impl ToString, advice: &str) -> ImportError {
    takeover::refused(path, what, advice).into()
}
