//! The JSON form of a record, which `read` prints and `write` reads.
//!
//! Invariants: keys, values, headers and timestamps survive a round trip. A field that is not understood is an error.
use crate::output::put_bytes;
use base64::Engine as _;
use bytes::Bytes;
use client::kafka::Record;
use client::registry::Decoded;
use log::RecordView;
use serde_json::{Value, json};

const DATA_FIELDS: [&str; 4] = ["key", "key_base64", "value", "value_base64"];
const METADATA_FIELDS: [&str; 5] = ["topic", "partition", "offset", "timestamp", "headers"];
/// These are ignored on input, because the original bytes are there too.
const DECODED_FIELDS: [&str; 2] = ["key_decoded", "value_decoded"];

pub(crate) fn format(topic: &str, partition: i32, record: &RecordView<'_>) -> Value {
    let mut object = json!({"topic": topic, "partition": partition, "offset": record.offset, "timestamp": record.timestamp});
    put_bytes(&mut object, "key", record.key);
    put_bytes(&mut object, "value", record.value);
    let headers = record.headers().map(|header| {
        let mut object = json!({});
        put_bytes(&mut object, "key", Some(header.key));
        put_bytes(&mut object, "value", header.value);
        object
    });
    object["headers"] = headers.collect();
    object
}

/// Whether a line has exactly the fields that `read -o json` prints for a record, in any order and with any escapes.
pub(crate) fn is_printed_record(line: &[u8]) -> bool {
    let Ok(object) = serde_json::from_slice::<Value>(line) else { return false };
    DATA_FIELDS.chunks(2).all(|forms| forms.iter().any(|name| object.get(name).is_some()))
        && object["topic"].is_string()
        && ["partition", "offset", "timestamp"].iter().all(|name| object[name].is_i64())
        && object["headers"].is_array()
        && parse_object(&object).is_ok()
}

/// Whether text contains the metadata fields that [`format`] writes, in any layout.
pub(crate) fn has_record_fields(text: &str) -> bool {
    METADATA_FIELDS.iter().all(|name| text.contains(&format!("\"{name}\":")))
}

pub(crate) fn add_decoded(object: &mut Value, decoded: &Decoded) {
    for (name, part) in DECODED_FIELDS.into_iter().zip([&decoded.key, &decoded.value]) {
        part.iter().for_each(|json| put_bytes(object, name, Some(json)));
    }
}

/// Parses one line. The partition is that of the source topic.
pub(crate) fn parse(line: &[u8]) -> Result<Record, String> {
    let object: Value = serde_json::from_slice(line).map_err(|error| match std::str::from_utf8(line) {
        Ok(_) => format!("invalid JSON at column {}; expected one object per line", error.column()),
        Err(_) => "invalid UTF-8".to_owned(),
    })?;
    parse_object(&object)
}

fn parse_object(object: &Value) -> Result<Record, String> {
    let (key, value) = key_and_value(object, &[&METADATA_FIELDS[..], &DECODED_FIELDS].concat())?;
    let headers = match &object["headers"] {
        Value::Null => &[][..],
        Value::Array(headers) => headers,
        _ => return Err("headers must be an array of objects with key and value".to_owned()),
    };
    let headers = headers.iter().map(|header| {
        let (key, value) = key_and_value(header, &[]).map_err(|reason| format!("header: {reason}"))?;
        Ok((key.ok_or("a header has no key")?, value))
    });
    Ok(Record {
        partition: integer(object, "partition", 0..=i32::MAX.into(), "a partition number")?
            .map(|it| it as i32),
        timestamp: integer(object, "timestamp", -1..=i64::MAX, "a Unix time in milliseconds")?,
        key,
        value,
        headers: headers.collect::<Result<_, String>>()?,
    })
}

fn integer(
    object: &Value,
    name: &str,
    range: std::ops::RangeInclusive<i64>,
    expected: &str,
) -> Result<Option<i64>, String> {
    match &object[name] {
        Value::Null => Ok(None),
        value => value
            .as_i64()
            .filter(|it| range.contains(it))
            .map(Some)
            .ok_or_else(|| format!("{name} is {value}; expected {expected}")),
    }
}

fn key_and_value(object: &Value, other_fields: &[&str]) -> Result<(Option<Bytes>, Option<Bytes>), String> {
    let fields = object.as_object().ok_or("expected a JSON object")?;
    let known = [&DATA_FIELDS, other_fields].concat();
    if let Some(name) = fields.keys().find(|name| !known.contains(&name.as_str())) {
        return Err(format!("unknown field {name:?}; expected {}", known.join(", ")));
    }
    if !fields.keys().any(|name| name.starts_with("value")) {
        return Err("the field value is missing; set it to null for a tombstone".to_owned());
    }
    Ok((get_bytes(object, "key")?, get_bytes(object, "value")?))
}

/// The inverse of [`put_bytes`].
pub(crate) fn get_bytes(object: &Value, name: &str) -> Result<Option<Bytes>, String> {
    match (&object[name], &object[format!("{name}_base64")]) {
        (Value::Null, Value::Null) => Ok(None),
        (Value::String(text), Value::Null) => Ok(Some(text.clone().into())),
        (Value::Null, encoded) => {
            let bytes =
                encoded.as_str().and_then(|it| base64::engine::general_purpose::STANDARD.decode(it).ok());
            bytes.map(|it| Some(it.into())).ok_or_else(|| format!("{name}_base64 is not valid base64"))
        }
        (_, Value::Null) => Err(format!("{name} must be a string or null")),
        _ => Err(format!("both {name} and {name}_base64 are set")),
    }
}
