//! Reads a whole partition for loading a coordinator: records with their transactions, and markers.
use log::{Log, LogEntry, ReadLimits, Scratch};

/// Visits every offset of a log, committed or not, reading `max_bytes` at a time.
///
/// # Errors
/// Why the log cannot be read to its end.
pub(crate) fn scan(log: &Log, max_bytes: usize, mut visit: impl FnMut(LogEntry<'_>)) -> Result<(), String> {
    let end = log.log_end_offset();
    let mut offset = log.log_start_offset();
    let mut scratch = Scratch::new();
    while offset < end {
        let limits = ReadLimits { max_bytes, at_least_one: true, until: end };
        let batches = log.read_batches(offset, limits).map_err(|error| error.to_string())?;
        let mut next = offset;
        // The last batch may be cut off; it is read again as the first of the next piece.
        for batch in batches {
            next = batch.header().next_offset();
            batch.walk(offset, &mut scratch, &mut visit).map_err(|fault| fault.to_string())?;
        }
        if next <= offset {
            return Err(format!("cannot read offset {offset}, although the log end offset is {end}"));
        }
        offset = next;
    }
    Ok(())
}
