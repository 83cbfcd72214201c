//! Small objects: one record batch with one record, whose value is JSON and whose key is an optional attachment.
//!
//! The record header `version` is the format version. Readers ignore unknown JSON fields and reject other versions.
use crate::bucket::RemoteError;
use bytes::Bytes;
use log::{Batch, BatchBuilder, EncodedHeaders, Scratch};
use serde::Serialize;
use serde::de::DeserializeOwned;

const VERSION: &str = "1";
/// The attachment is encrypted, which readers of version 1 would not notice.
const ENCRYPTED_VERSION: &str = "2";

/// The content of the object `key`.
pub fn encode_document(key: &str, value: &impl Serialize, attachment: &[u8]) -> Result<Bytes, RemoteError> {
    encode(key, VERSION, value, attachment)
}

/// The same with an attachment that the caller has encrypted.
pub(crate) fn encode_encrypted_document(
    key: &str,
    value: &impl Serialize,
    attachment: &[u8],
) -> Result<Bytes, RemoteError> {
    encode(key, ENCRYPTED_VERSION, value, attachment)
}

fn encode(key: &str, version: &str, value: &impl Serialize, attachment: &[u8]) -> Result<Bytes, RemoteError> {
    let json = serde_json::to_vec(value).map_err(|error| RemoteError::corrupt(key, error))?;
    let (mut batch, mut headers) = (BatchBuilder::new(0), EncodedHeaders::default());
    headers.add("version", version);
    let built =
        batch.append_encoded(0, 0, Some(attachment), Some(&json), &headers).and_then(|()| batch.build());
    Ok(built.map_err(|error| RemoteError::corrupt(key, error))?.to_bytes())
}

/// Verifies and parses the content of the object `key`. Returns the value and the attachment.
pub fn decode_document<T: DeserializeOwned>(key: &str, bytes: &Bytes) -> Result<(T, Vec<u8>), RemoteError> {
    let decode = || -> Result<_, Box<dyn std::error::Error>> {
        if bytes.is_empty() {
            return Err("it is empty".into());
        }
        let batch = Batch::parse_one(bytes)?;
        if !batch.crc_is_valid() {
            return Err("CRC mismatch".into());
        }
        let mut scratch = Scratch::new();
        let record = batch.records(&mut scratch)?.next().ok_or("it has no record")??;
        if ![VERSION, ENCRYPTED_VERSION]
            .iter()
            .any(|it| record.header(b"version") == Some(Some(it.as_bytes())))
        {
            return Err("its format version is unknown".into());
        }
        Ok((
            serde_json::from_slice(record.value.unwrap_or_default())?,
            record.key.unwrap_or_default().to_vec(),
        ))
    };
    decode().map_err(|error| RemoteError::corrupt(key, error))
}
