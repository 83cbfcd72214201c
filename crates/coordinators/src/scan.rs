//! Reads a whole partition for loading a coordinator: records with their transactions, and markers.
use bytes::Bytes;
use kafka_wire::decode_prefixed;
use kafka_wire::messages::ControlRecordTypeSchema;
use log::{Batch, Log, ReadLimits, Scratch};

/// The entry at an offset.
pub(crate) enum Scanned<'a> {
    /// A record; with a producer id if it was written in a transaction.
    Record { producer_id: Option<i64>, key: Option<&'a [u8]>, value: Option<&'a [u8]> },
    /// The end of a producer's transaction.
    Marker { producer_id: i64, commits: bool },
}

/// Visits every offset of a log, committed or not, reading `max_bytes` at a time.
///
/// # Errors
/// Why the log cannot be read to its end.
pub(crate) fn scan(
    log: &Log,
    max_bytes: usize,
    mut visit: impl FnMut(i64, Scanned<'_>),
) -> Result<(), String> {
    let end = log.log_end_offset();
    let mut offset = log.log_start_offset();
    let mut scratch = Scratch::new();
    while offset < end {
        let limits = ReadLimits { max_bytes, at_least_one: true, until: end };
        let data = log.read(offset, limits).map_err(|error| error.to_string())?;
        let mut next = offset;
        // The last batch may be cut off; it is read again as the first of the next piece.
        for batch in Batch::iter(data.into_bytes()).map_while(Result::ok) {
            let header = batch.header();
            next = header.next_offset();
            for record in batch.records(&mut scratch).map_err(|fault| fault.to_string())? {
                let record = record.map_err(|fault| fault.to_string())?;
                if record.offset < offset {
                    continue;
                }
                if !header.is_control() {
                    let producer_id = header.is_transactional().then_some(header.producer_id);
                    visit(
                        record.offset,
                        Scanned::Record { producer_id, key: record.key, value: record.value },
                    );
                } else if let Some(commits) = record.key.and_then(commits) {
                    visit(record.offset, Scanned::Marker { producer_id: header.producer_id, commits });
                }
            }
        }
        if next <= offset {
            return Err(format!("cannot read offset {offset}, although the log end offset is {end}"));
        }
        offset = next;
    }
    Ok(())
}

/// Whether a control record commits or aborts; none if it is not a marker.
fn commits(key: &[u8]) -> Option<bool> {
    let (_, key) = decode_prefixed::<ControlRecordTypeSchema>(Bytes::copy_from_slice(key)).ok()?;
    match key.r#type {
        ControlRecordTypeSchema::COMMIT => Some(true),
        ControlRecordTypeSchema::ABORT => Some(false),
        _ => None,
    }
}
