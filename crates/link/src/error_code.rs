//! The error codes in the responses of another cluster.
use kafka_wire::ErrorCode;

/// Converts the error code of a Kafka response to a result.
///
/// # Errors
/// If the code is an error.
pub fn check(code: ErrorCode, subject: impl ToString) -> Result<(), client::Error> {
    match code.is_error() {
        true => Err(client::Error::Kafka { subject: subject.to_string(), code, message: None }),
        false => Ok(()),
    }
}
