//! The error of a call, with a message for the user.
use client::Error;
use hyper::StatusCode;
use kafka_wire::ErrorCode;
use serde_json::Value;
use tree::TreeError;

pub(super) type CallResult = Result<Value, Problem>;

#[derive(Debug)]
pub(super) struct Problem {
    pub(super) status: StatusCode,
    pub(super) text: String,
}

impl Problem {
    pub(super) fn new(status: StatusCode, text: impl Into<String>) -> Problem {
        Problem { status, text: text.into() }
    }

    pub(super) fn bad(text: impl Into<String>) -> Problem {
        Problem::new(StatusCode::BAD_REQUEST, text)
    }

    /// Converts the result of a check in [`client::names`].
    pub(super) fn of_name(reason: String) -> Problem {
        Problem::bad(format!("Invalid name: {reason}."))
    }

    pub(super) fn forbidden(text: impl Into<String>) -> Problem {
        Problem::new(StatusCode::FORBIDDEN, text)
    }

    pub(super) fn unavailable(text: impl Into<String>) -> Problem {
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, text)
    }

    /// Converts a tree error for a path.
    pub(super) fn of_znode(path: &str, error: TreeError) -> Problem {
        let status = match error {
            TreeError::NoNode => StatusCode::NOT_FOUND,
            TreeError::NoAuth => StatusCode::FORBIDDEN,
            TreeError::BadVersion | TreeError::NodeExists | TreeError::NotEmpty => StatusCode::CONFLICT,
            _ => StatusCode::BAD_REQUEST,
        };
        match error {
            TreeError::BadVersion => Problem::new(status, format!("{path} was modified by another client.")),
            TreeError::NoAuth if path.ends_with(controller::layout::LINK) => Problem::new(
                status,
                format!("{path}: {error}, or reserved for cluster links as part of Kafka's metadata."),
            ),
            error => Problem::new(status, format!("{path}: {error}.")),
        }
    }
}

/// Converts an error of the Kafka client into a problem with `subject`.
pub(super) fn about(subject: &str) -> impl Fn(Error) -> Problem {
    move |error| match error {
        Error::Kafka { code, message, .. } => Problem::new(
            status_of(code),
            format!("{subject}: {}", message.as_deref().unwrap_or(code.message())),
        ),
        Error::Missing(what) => Problem::new(StatusCode::NOT_FOUND, format!("There is no {what}.")),
        Error::Settings(reason) => Problem::bad(format!("{subject}: {reason}.")),
        Error::Lost { reason, .. } => Problem::unavailable(format!("Request failed: {reason}.")),
        Error::Incompatible { reason, .. } => Problem::bad(format!("Request failed: {reason}.")),
        error => Problem::unavailable(format!("Request failed: {error}.")),
    }
}

fn status_of(code: ErrorCode) -> StatusCode {
    match code {
        ErrorCode::TOPIC_AUTHORIZATION_FAILED
        | ErrorCode::GROUP_AUTHORIZATION_FAILED
        | ErrorCode::CLUSTER_AUTHORIZATION_FAILED => StatusCode::FORBIDDEN,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::GROUP_ID_NOT_FOUND => StatusCode::NOT_FOUND,
        ErrorCode::TOPIC_ALREADY_EXISTS | ErrorCode::NON_EMPTY_GROUP => StatusCode::CONFLICT,
        code if code.is_retriable() => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::BAD_REQUEST,
    }
}

impl From<kafka::InternalClientError> for Problem {
    fn from(error: kafka::InternalClientError) -> Problem {
        match error {
            kafka::InternalClientError::Unreadable(..) => Problem::bad(format!("Request failed: {error}.")),
            _ => Problem::unavailable(format!("Request failed: {error}.")),
        }
    }
}
