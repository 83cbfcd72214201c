//! The records of `__consumer_offsets` that hold committed offsets and classic groups: which key version means what, and
//! which versions are written. [`decode_prefixed`] reads a value of any version.
//!
//! Invariant: records are written in the same versions as Kafka 4.3 writes them, so that Apache's tools can read them.
use crate::messages::{GroupMetadataKey, GroupMetadataValue, OffsetCommitKey, OffsetCommitValue};
use crate::{Bytes, DecodeError, EncodeError, decode_prefixed, encode_prefixed};

/// The last key version that names a committed offset.
const OFFSET_KEY_VERSION: i16 = 1;
const GROUP_KEY_VERSION: i16 = 2;
/// The last value versions that are not flexible (KIP-915).
const GROUP_VALUE_VERSION: i16 = 3;
const OFFSET_VALUE_VERSION: i16 = 3;
/// The only offset value version with an expiry time.
const OFFSET_VALUE_VERSION_WITH_EXPIRY: i16 = 1;

/// The key of a committed offset or of a classic group.
#[derive(Clone, Debug, PartialEq)]
pub enum OffsetsTopicKey {
    /// Its value is an [`OffsetCommitValue`].
    Offset(OffsetCommitKey),
    /// Its value is a [`GroupMetadataValue`].
    Group(GroupMetadataKey),
}

impl OffsetsTopicKey {
    /// Decodes a record's key. Returns `None` for other record types, such as those of consumer, share and streams groups.
    pub fn decode(key: Bytes) -> Result<Option<OffsetsTopicKey>, DecodeError> {
        Ok(match key.first_chunk().copied().map(i16::from_be_bytes) {
            Some(0..=OFFSET_KEY_VERSION) => Some(OffsetsTopicKey::Offset(decode_prefixed(key)?.1)),
            Some(GROUP_KEY_VERSION) => Some(OffsetsTopicKey::Group(decode_prefixed(key)?.1)),
            _ => None,
        })
    }

    /// Encodes a record's key.
    pub fn encode(&self) -> Result<Bytes, EncodeError> {
        match self {
            OffsetsTopicKey::Offset(key) => encode_prefixed(key, OFFSET_KEY_VERSION),
            OffsetsTopicKey::Group(key) => encode_prefixed(key, GROUP_KEY_VERSION),
        }
    }
}

impl OffsetCommitValue {
    /// Encodes a record's value. A commit with an expiry time loses its leader epoch, because no version has both.
    pub fn to_record_value(&self) -> Result<Bytes, EncodeError> {
        match self.expire_timestamp {
            -1 => encode_prefixed(self, OFFSET_VALUE_VERSION),
            _ => encode_prefixed(self, OFFSET_VALUE_VERSION_WITH_EXPIRY),
        }
    }
}

impl GroupMetadataValue {
    /// Encodes a record's value.
    pub fn to_record_value(&self) -> Result<Bytes, EncodeError> {
        encode_prefixed(self, GROUP_VALUE_VERSION)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_version_selects_the_record_type() {
        let decode = |key: &'static [u8]| OffsetsTopicKey::decode(Bytes::from_static(key));
        let offset =
            OffsetsTopicKey::Offset(OffsetCommitKey { group: "g".into(), topic: "t".into(), partition: 7 });
        let group = OffsetsTopicKey::Group(GroupMetadataKey { group: "g".into() });
        assert_eq!(decode(b"\0\0\0\x01g\0\x01t\0\0\0\x07").expect("version 0"), Some(offset.clone()));
        for (key, bytes) in [(offset, &b"\0\x01\0\x01g\0\x01t\0\0\0\x07"[..]), (group, b"\0\x02\0\x01g")] {
            assert_eq!(key.encode().expect("short names"), bytes);
            assert_eq!(decode(bytes).expect("a valid key"), Some(key));
        }
        assert_eq!(decode(b"\0\x03\0\x01g").expect("another type"), None);
        assert!(decode(b"\0\x01\0\x05g").is_err());
    }
}
