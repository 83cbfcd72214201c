//! The errors of the REST API.
use security::authorizer::AclOperation;
use serde::{Deserialize, Serialize};

/// An `error_code`. Its first three digits are the HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Code(u32);

impl Code {
    /// The request is malformed.
    pub const BAD_REQUEST: Code = Code(400);
    /// The credentials are missing or wrong.
    pub const UNAUTHENTICATED: Code = Code(401);
    /// The client lacks a permission.
    pub const FORBIDDEN: Code = Code(40301);
    /// The request or its response exceeds a size limit.
    pub const TOO_LARGE: Code = Code(413);
    /// The request was not executed and can be retried.
    pub const UNAVAILABLE: Code = Code(503);
    pub(crate) const UNKNOWN_PATH: Code = Code(404);
    pub(crate) const SUBJECT_NOT_FOUND: Code = Code(40401);
    pub(crate) const VERSION_NOT_FOUND: Code = Code(40402);
    pub(crate) const SCHEMA_NOT_FOUND: Code = Code(40403);
    pub(crate) const SUBJECT_SOFT_DELETED: Code = Code(40404);
    pub(crate) const SUBJECT_NOT_SOFT_DELETED: Code = Code(40405);
    pub(crate) const VERSION_SOFT_DELETED: Code = Code(40406);
    pub(crate) const VERSION_NOT_SOFT_DELETED: Code = Code(40407);
    pub(crate) const LEVEL_NOT_CONFIGURED: Code = Code(40408);
    pub(crate) const MODE_NOT_CONFIGURED: Code = Code(40409);
    pub(crate) const METHOD_NOT_ALLOWED: Code = Code(405);
    pub(crate) const INCOMPATIBLE_SCHEMA: Code = Code(40901);
    pub(crate) const INVALID_SCHEMA: Code = Code(42201);
    pub(crate) const INVALID_VERSION: Code = Code(42202);
    pub(crate) const INVALID_LEVEL: Code = Code(42203);
    pub(crate) const INVALID_MODE: Code = Code(42204);
    /// The registry does not accept this change in its current state.
    pub const NOT_PERMITTED: Code = Code(42205);
    pub(crate) const REFERENCE_EXISTS: Code = Code(42206);
    pub(crate) const INVALID_SUBJECT: Code = Code(42208);
    /// The change cannot be stored.
    pub const STORE_ERROR: Code = Code(50001);
    /// A change may or may not have been applied.
    pub const OUTCOME_UNKNOWN: Code = Code(50002);

    /// The code of another registry's response, or its HTTP status if the two disagree.
    pub fn of_response(status: u16, code: u32) -> Code {
        if Code(code).status() == status { Code(code) } else { Code(status.into()) }
    }

    /// An error with this code.
    pub fn with(self, message: impl ToString) -> Error {
        Error { error_code: self, message: message.to_string(), denial: None }
    }

    /// The HTTP status.
    pub fn status(self) -> u16 {
        (if self.0 < 1_000 { self.0 } else { self.0 / 100 }) as u16
    }
}

/// An error. The serialized form is the response body.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Error {
    /// The kind of error.
    pub error_code: Code,
    /// The explanation.
    pub message: String,
    /// The missing permission, for the log. Without a topic, it is one on the cluster.
    #[serde(skip)]
    pub(crate) denial: Option<(AclOperation, Option<String>)>,
}

impl Error {
    pub(crate) fn invalid_schema(reason: impl std::fmt::Display) -> Error {
        Code::INVALID_SCHEMA.with(format!("Invalid schema: {reason}"))
    }

    pub(crate) fn unavailable(reason: impl std::fmt::Display) -> Error {
        Code::UNAVAILABLE.with(format!("The topic {} is unavailable: {reason}", crate::TOPIC))
    }
}

/// Returns an error with the named code unless the condition holds.
macro_rules! require {
    ($condition:expr, $code:ident, $($message:tt)*) => {
        if !$condition {
            return Err($crate::Code::$code.with(format!($($message)*)));
        }
    };
}
pub(crate) use require;
