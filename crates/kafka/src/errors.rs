//! Where errors of the domain become Kafka's codes, and codes become what an old version of an API can carry.
use controller::admin::AdminError;
use kafka_wire::{ApiKey, ErrorCode, Str};

/// A code as clients of this version know it: each of three codes has an older one that stands in for it.
pub(crate) fn for_version(error: ErrorCode, api: ApiKey, version: i16) -> ErrorCode {
    use ApiKey::*;
    match (error, api, version) {
        // Their clients look for another leader instead.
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

/// A failure as responses carry it: code and text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) code: ErrorCode,
    pub(crate) message: Option<Str>,
}

impl Failure {
    /// A failure with a text of its own.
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

/// Kafka's code for a refusal of the controller.
pub(crate) fn code(error: &AdminError) -> ErrorCode {
    ErrorCode(error.code())
}

/// The longest text that a response carries, in bytes; the protocol allows 32767.
const TEXT_BYTES_MAX: usize = 4096;

/// A text short enough for a response.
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
    fn texts_are_cut_between_characters() {
        let long = text("ü".repeat(5000));
        assert!(long.len() <= TEXT_BYTES_MAX && long.chars().all(|c| c == 'ü'));
    }
}
