//! Maps domain errors to Kafka error codes, and codes to those that older API versions support.
use controller::admin::AdminError;
use kafka_wire::{ApiKey, ErrorCode, Str};

/// Downgrades an error code for clients of this version. Three codes have an older equivalent.
pub(crate) fn for_version(error: ErrorCode, api: ApiKey, version: i16) -> ErrorCode {
    use ApiKey::*;
    match (error, api, version) {
        // These clients look for another leader instead.
        (ErrorCode::KAFKA_STORAGE_ERROR, Fetch, ..=5) | (ErrorCode::KAFKA_STORAGE_ERROR, Produce, ..=3) => {
            ErrorCode::NOT_LEADER_OR_FOLLOWER
        }
        (ErrorCode::PRODUCER_FENCED, InitProducerId, ..=3)
        | (ErrorCode::PRODUCER_FENCED, AddPartitionsToTxn | AddOffsetsToTxn | EndTxn, ..=1) => {
            ErrorCode::INVALID_PRODUCER_EPOCH
        }
        (ErrorCode::TRANSACTION_ABORTABLE, Produce, ..=10)
        | (ErrorCode::TRANSACTION_ABORTABLE, TxnOffsetCommit, ..=3) => ErrorCode::INVALID_TXN_STATE,
        _ => error,
    }
}

/// An error code and message for a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) code: ErrorCode,
    pub(crate) message: Option<Str>,
}

impl Failure {
    /// A failure with a custom message.
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Failure {
        Failure { code, message: Some(text(message.into())) }
    }
}

impl From<ErrorCode> for Failure {
    fn from(code: ErrorCode) -> Failure {
        Failure { code, message: Some(Str::from_static(code.message())) }
    }
}

impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Failure {
        Failure { code: code(&error), message: Some(text(error.to_string())) }
    }
}

impl From<coordinators::groups::Refusal> for Failure {
    fn from(refusal: coordinators::groups::Refusal) -> Failure {
        Failure::new(refusal.code, refusal.message)
    }
}

/// The Kafka error code for a controller error.
pub(crate) fn code(error: &AdminError) -> ErrorCode {
    ErrorCode(error.code())
}

/// The maximum length of an error message in bytes. The protocol allows 32767.
const TEXT_BYTES_MAX: usize = 4096;

/// Truncates a message to fit in a response.
pub(crate) fn text(mut text: String) -> Str {
    if text.len() > TEXT_BYTES_MAX {
        let mut end = TEXT_BYTES_MAX;
        while !text.is_char_boundary(end) {
            end -= 1;
        }
        text.truncate(end);
    }
    Str::from(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_clients_get_codes_that_they_know() {
        let storage = ErrorCode::KAFKA_STORAGE_ERROR;
        assert_eq!(for_version(storage, ApiKey::Fetch, 5), ErrorCode::NOT_LEADER_OR_FOLLOWER);
        assert_eq!(for_version(storage, ApiKey::Fetch, 6), storage);
        assert_eq!(for_version(storage, ApiKey::Produce, 3), ErrorCode::NOT_LEADER_OR_FOLLOWER);
        assert_eq!(for_version(storage, ApiKey::Produce, 4), storage);
        assert_eq!(for_version(storage, ApiKey::ListOffsets, 1), storage);
    }

    #[test]
    fn messages_are_truncated_at_character_boundaries() {
        let long = text("ü".repeat(5000));
        assert!(long.len() <= TEXT_BYTES_MAX && long.chars().all(|c| c == 'ü'));
    }
}
