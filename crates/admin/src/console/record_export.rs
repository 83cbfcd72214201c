//! Exports one record with its stored bytes, in the JSON format that `zoolog write` reads.
//!
//! Invariant: an export is complete or fails.
use super::RequestContext;
use super::problem::{CallResult, Problem};
use super::records::{Position, place_of};
use super::remote_reads::RemoteReads;
use super::scan;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use hyper::StatusCode;
use log::{CheckedBatches, RecordView, Scratch};
use serde_json::{Value, json};

const RECORD_BYTES_MAX: usize = 16 << 20;
/// The memory that a header takes as JSON, in addition to its content.
const HEADER_COST: usize = 512;

pub(super) async fn export(context: &RequestContext<'_>, position: Position) -> CallResult {
    let brokers = context.brokers()?;
    let topic = brokers.topic(&position.topic).await?;
    let place = place_of(&brokers.places(&topic), position.partition)?;
    let mut remote = RemoteReads::default();
    let batches = loop {
        let batches = scan::fetch(brokers, place, position.offset, 1).await?;
        if !batches.is_empty() || !remote.note_empty(context, place, position.offset) {
            break batches;
        }
        remote.check_limit()?;
    };
    tokio::task::spawn_blocking(move || find(batches, &position)).await.map_err(unreadable)?
}

fn unreadable(error: impl std::fmt::Display) -> Problem {
    Problem::unavailable(format!("The record cannot be read: {error}."))
}

fn find(batches: Bytes, position: &Position) -> CallResult {
    let mut scratch = Scratch::new();
    for batch in CheckedBatches::new(batches) {
        let batch = batch.map_err(unreadable)?;
        if batch.header().is_control() {
            continue;
        }
        for record in batch.records(&mut scratch).map_err(unreadable)? {
            let record = record.map_err(unreadable)?;
            if record.offset == position.offset {
                return format(&record, position);
            }
        }
    }
    Err(Problem::new(
        StatusCode::NOT_FOUND,
        format!("{} has no record at offset {}.", position.topic, position.offset),
    ))
}

fn format(record: &RecordView<'_>, Position { topic, partition, offset }: &Position) -> CallResult {
    let size = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let headers: usize = record.headers().map(|it| HEADER_COST + it.key.len() + size(it.value)).sum();
    if size(record.key) + size(record.value) + headers > RECORD_BYTES_MAX {
        let text = format!(
            "The record at offset {offset} exceeds {RECORD_BYTES_MAX} bytes. Export it with zoolog read."
        );
        return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text));
    }
    let metadata =
        json!({ "topic": topic, "partition": partition, "offset": offset, "timestamp": record.timestamp });
    let mut object = with_content(metadata, record.key, record.value);
    object["headers"] = record.headers().map(|it| with_content(json!({}), Some(it.key), it.value)).collect();
    Ok(object)
}

fn with_content(mut object: Value, key: Option<&[u8]>, value: Option<&[u8]>) -> Value {
    for (name, bytes) in [("key", key), ("value", value)] {
        match bytes.map(std::str::from_utf8).transpose() {
            Ok(text) => object[name] = text.into(),
            Err(_) => object[format!("{name}_base64")] = bytes.map(|it| BASE64_STANDARD.encode(it)).into(),
        }
    }
    object
}
