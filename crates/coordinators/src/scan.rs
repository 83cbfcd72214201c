//! Reads a whole partition for loading a coordinator: records with their transactions, and markers.
use log::{BatchHeader, Log, LogEntry, ReadLimits, Scratch};

/// Visits every offset of a log, committed or not, reading `max_bytes` at a time.
pub(crate) fn scan(log: &Log, max_bytes: usize, mut visit: impl FnMut(LogEntry<'_>)) -> Result<(), String> {
    scan_from(log, log.log_start_offset(), max_bytes, |_, entry| visit(entry))
}

/// Like [`scan`], from an offset on and with the header of each entry's batch.
pub(crate) fn scan_from(
    log: &Log,
    mut offset: i64,
    max_bytes: usize,
    mut visit: impl FnMut(&BatchHeader, LogEntry<'_>),
) -> Result<(), String> {
    let end = log.log_end_offset();
    let mut scratch = Scratch::new();
    while offset < end {
        let limits = ReadLimits { max_bytes, at_least_one: true, until: end };
        let batches = log.read_batches(offset, limits).map_err(|error| error.to_string())?;
        let mut next = offset;
        // The last batch may be cut off; it is read again as the first of the next piece.
        for batch in batches {
            let header = batch.header();
            next = header.next_offset();
            batch
                .walk(offset, &mut scratch, |entry| visit(header, entry))
                .map_err(|fault| fault.to_string())?;
        }
        if next <= offset {
            return Err(format!("cannot read offset {offset}, although the log end offset is {end}"));
        }
        offset = next;
    }
    Ok(())
}
