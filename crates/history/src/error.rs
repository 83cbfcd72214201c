//! Why a history request fails.
use crate::replay::STATE_BYTES_MAX;
use jute::ErrorCode;
use jute::history::HistoryResponse;
use std::io;
use tree::Zxid;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{0}")]
    Invalid(String),
    #[error("the history of this node starts at zxid {zxid} ({}); choose a later point, or try another node", utc(*time_ms))]
    TooOld { zxid: Zxid, time_ms: i64 },
    #[error("the znode did not exist at zxid {0}")]
    NoNode(Zxid),
    #[error(
        "permission denied; reading history requires READ at that point and now; a deleted znode keeps its last ACL"
    )]
    NoAuth,
    #[error("the znodes need more than {} MiB of memory; select a smaller subtree or a shorter period", STATE_BYTES_MAX >> 20)]
    TooLarge,
    #[error("too many history requests are waiting; retry later")]
    Busy,
    #[error("{0}")]
    Unavailable(String),
    #[error("cannot read the history of this node: {0}")]
    Io(io::Error),
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Error {
        match error.kind() {
            io::ErrorKind::NotFound => {
                Error::Unavailable("a history file was deleted during the request; retry".to_owned())
            }
            _ => Error::Io(error),
        }
    }
}

impl From<Error> for HistoryResponse {
    fn from(error: Error) -> HistoryResponse {
        let code = match error {
            Error::Invalid(_) | Error::TooOld { .. } | Error::TooLarge => ErrorCode::BadArguments,
            Error::NoNode(_) => ErrorCode::NoNode,
            Error::NoAuth => ErrorCode::NoAuth,
            Error::Busy => ErrorCode::ThrottledOp,
            Error::Unavailable(_) | Error::Io(_) => ErrorCode::SystemError,
        };
        HistoryResponse { err: code.code(), message: error.to_string().into(), ..HistoryResponse::default() }
    }
}

/// Formats milliseconds since 1970 as ISO 8601.
pub fn utc(time_ms: i64) -> String {
    let time = time::UtcDateTime::UNIX_EPOCH.saturating_add(time::Duration::milliseconds(time_ms));
    let (hour, minute, second, ms) = time.as_hms_milli();
    format!("{}T{hour:02}:{minute:02}:{second:02}.{ms:03}Z", time.date())
}
