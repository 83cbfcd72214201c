//! Migration and export errors. Each names the file or directory, and gives advice.
use std::io;
use std::path::{Path, PathBuf};

/// Why data cannot be migrated or exported.
#[derive(Debug, thiserror::Error)]
pub enum TakeoverError {
    /// The disk failed.
    #[error("{action} {}: {source}", path.display())]
    Io {
        /// The failed operation.
        action: &'static str,
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The data is corrupt, incomplete, in use, or unsupported.
    #[error("{}: {what}. Nothing was changed. {advice}", path.display())]
    Refused {
        /// The file or directory.
        path: PathBuf,
        /// What is wrong with it.
        what: String,
        /// What to do, as sentences.
        advice: String,
    },
    /// A data directory is in use, or one of its metadata files is invalid.
    #[error(transparent)]
    Directory(#[from] log::LogDirError),
}

impl From<log::LogError> for TakeoverError {
    fn from(error: log::LogError) -> TakeoverError {
        TakeoverError::Directory(error.into())
    }
}

/// What most functions of this crate return.
pub type Result<T> = std::result::Result<T, TakeoverError>;

/// Builds the error for a failed disk operation.
pub fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> TakeoverError {
    move |source| TakeoverError::Io { action, path: absolute(path), source }
}

/// Builds the error for rejected data.
pub fn refused(path: &Path, what: impl ToString, advice: &str) -> TakeoverError {
    TakeoverError::Refused { path: absolute(path), what: what.to_string(), advice: advice.to_owned() }
}

/// Makes a path absolute without accessing the disk. If that fails, the path is returned unchanged.
pub fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}
