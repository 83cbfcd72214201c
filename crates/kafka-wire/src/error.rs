//! What can go wrong while decoding or encoding a message.

use crate::Versions;

/// Why a message cannot be decoded. `at` is the position in the input where the error was detected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The input ends inside a field, or a length exceeds the input.
    #[error("input ends at byte {at}: {wanted} more bytes announced, {left} left")]
    Truncated {
        /// Offset of the field.
        at: usize,
        /// Bytes that the field needs at least.
        wanted: usize,
        /// Bytes that are left.
        left: usize,
    },
    /// Input is left after the message's last field.
    #[error("{left} trailing bytes after the last field of the message at byte {at}")]
    Trailing {
        /// The position after the last field.
        at: usize,
        /// Bytes that are left.
        left: usize,
    },
    /// A field is null although this version does not allow that.
    #[error("null at byte {at} in a field that cannot be null in this version")]
    Null {
        /// The position after the field's length.
        at: usize,
    },
    /// A string is longer than the protocol allows.
    #[error("string of {len} bytes at byte {at}; the protocol allows at most 32767")]
    StringTooLong {
        /// Offset of the string.
        at: usize,
        /// Announced length in bytes.
        len: usize,
    },
    /// A string is not UTF-8.
    #[error("string at byte {at} is not UTF-8")]
    NotUtf8 {
        /// Offset of the string.
        at: usize,
    },
    /// A variable-length integer does not end after five bytes or exceeds 32 bits.
    #[error("variable-length integer at byte {at} does not fit 32 bits")]
    VarintTooLong {
        /// Offset of the integer.
        at: usize,
    },
    /// A tagged field's content does not match its declared size.
    #[error("tagged field {tag} ends at byte {at} but its size says byte {end}")]
    TagSize {
        /// The field's tag.
        tag: u32,
        /// Offset where its content ended.
        at: usize,
        /// The position where it should end according to its size.
        end: usize,
    },
    /// The decoded arrays would need more memory than a message of this size may take.
    #[error("arrays exceed the memory limit of {limit} bytes for a message of this size")]
    TooMuchMemory {
        /// The limit in bytes.
        limit: usize,
    },
    /// The request names an API that this codec does not know.
    #[error("unknown API key {key}")]
    UnknownApi {
        /// The API key.
        key: i16,
    },
    /// The message has no such version.
    #[error("{message} has no version {version}; supported versions: {versions}")]
    Version {
        /// The message's name.
        message: &'static str,
        /// The requested version.
        version: i16,
        /// The versions that the message has.
        versions: Versions,
    },
}

/// Why a message cannot be written in the wanted version.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    /// The message has no such version.
    #[error("{message} has no version {version}; supported versions: {versions}")]
    Version {
        /// The message's name.
        message: &'static str,
        /// The requested version.
        version: i16,
        /// The versions that the message has.
        versions: Versions,
    },
    /// A field has a value although this version cannot carry the field.
    #[error("field {field} has a value but version {version} of the message lacks that field")]
    FieldNotInVersion {
        /// The field's name.
        field: &'static str,
        /// The requested version.
        version: i16,
    },
    /// A field is null although this version does not allow that.
    #[error("a field is null that cannot be null in version {version} of the message")]
    Null {
        /// The requested version.
        version: i16,
    },
    /// A string is longer than the protocol allows.
    #[error("string of {len} bytes; the protocol allows at most 32767")]
    StringTooLong {
        /// The string's length in bytes.
        len: usize,
    },
    /// Records are in a file, but the caller requires the frame in memory.
    #[error("{len} bytes of records are in a file, but are required in memory")]
    InFile {
        /// Their length in bytes.
        len: usize,
    },
    /// An array, byte field or frame is too long for its 32-bit length.
    #[error("length {len} does not fit the protocol's 31-bit lengths")]
    TooLong {
        /// The length, in elements or bytes.
        len: usize,
    },
}
