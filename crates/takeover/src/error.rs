//! Why data can't be taken over or given back. Each error names the file or folder, and says what to do.
use std::io;
use std::path::{Path, PathBuf};

/// Why data can't be taken over or given back.
#[derive(Debug, thiserror::Error)]
pub enum TakeoverError {
    /// The disk failed.
    #[error("{action} {}: {source}", path.display())]
    Io {
        /// What was done.
        action: &'static str,
        /// To what.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The data is damaged, incomplete, in use, or of a kind that has no place here.
    #[error("{}: {what}. Nothing was changed. {advice}", path.display())]
    Refused {
        /// The file or folder.
        path: PathBuf,
        /// What is wrong with it.
        what: String,
        /// What to do, as sentences.
        advice: String,
    },
    /// A data folder is in use, or one of its small files makes no sense.
    #[error(transparent)]
    Folder(#[from] log::LogDirError),
}

impl From<log::LogError> for TakeoverError {
    fn from(error: log::LogError) -> TakeoverError {
        TakeoverError::Folder(error.into())
    }
}

/// What most functions of this crate return.
pub type Result<T> = std::result::Result<T, TakeoverError>;

/// Makes the error of a disk that fails at an action.
pub fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> TakeoverError {
    move |source| TakeoverError::Io { action, path: absolute(path), source }
}

/// The error of data that is refused.
pub fn refused(path: &Path, what: impl ToString, advice: &str) -> TakeoverError {
    TakeoverError::Refused { path: absolute(path), what: what.to_string(), advice: advice.to_owned() }
}

/// A path from the root, without touching the disk; a path that has none stays as it is.
pub fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}
