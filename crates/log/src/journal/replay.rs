//! Writes the journal's batches back to the segments that have lost them, before any log is opened.
//!
//! Invariants: a batch is written only directly after the batch that it followed, in a directory of the same topic, and never over
//! an intact batch. A directory that an operator has replaced is therefore continued with its own records or not at all. A replay can
//! be interrupted and repeated. Tested in `crates/log/tests/suite/journal.rs`.
use super::entry::{StoredEntry, parse_key};
use super::{PREFIX, SPARE, remove};
use crate::batch::Batch;
use crate::checked::CheckedBatches;
use crate::error::LogError;
use crate::header::{BatchHeader, HEADER_SIZE};
use crate::partition_dir::topic_id_in;
use crate::records::Scratch;
use crate::scan::{BatchScan, Step};
use crate::segment::FileKind;
use base::{File, OpenMode, World};
use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};

/// The largest file that is read. A file is closed at a sixteenth of this.
const FILE_BYTES_MAX: u64 = 16 * super::FILE_BYTES_MAX;

/// The entries that are not cancelled, by key.
type Entries = BTreeMap<Vec<u8>, Vec<StoredEntry>>;

/// Replays and removes the journal of a log directory, if it has one.
pub(crate) fn replay(world: &World, dir: &Path) -> Result<(), LogError> {
    let listed = world.disk.read_dir(dir).map_err(|error| LogError::io("listing", dir, error))?;
    if let Some(spare) = listed.iter().find(|entry| entry.path.ends_with(SPARE)) {
        // The numbers of the files begin again.
        remove(world, dir, &spare.path)?;
    }
    let numbered =
        |path: PathBuf| Some((path.file_name()?.to_str()?.strip_prefix(PREFIX)?.parse().ok()?, path));
    let files: BTreeMap<u64, PathBuf> = listed.into_iter().filter_map(|entry| numbered(entry.path)).collect();
    let mut entries = Entries::new();
    files.iter().try_for_each(|(number, path)| read(world, *number, path, &mut entries))?;
    let mut restored = 0;
    for ((topic_id, partition), entries) in entries.iter().filter_map(|(key, it)| Some((parse_key(key)?, it)))
    {
        let partition_dir = dir.join(partition.to_string());
        if topic_id_in(&*world.disk, &partition_dir).is_some_and(|found| found != topic_id) {
            continue;
        }
        for entries in entries.chunk_by(|one, next| one.previous.segment == next.previous.segment) {
            let path = FileKind::Log.path(&partition_dir, entries[0].previous.segment);
            if world.disk.exists(&path) {
                let restore = || restore(&*world.disk.open(&path, OpenMode::ReadWrite)?, entries);
                restored +=
                    restore().map_err(|error| LogError::io("replaying the journal into", &path, error))?;
            }
        }
    }
    if restored > 0 {
        base::mark!("log.journal_restores_batches");
        tracing::info!(directory = %dir.display(), batches = restored, "restored records from the journal");
    }
    files.values().try_for_each(|path| remove(world, dir, path))
}

/// Reads a file up to its zeros, a torn write, or the content that it had under an earlier number.
fn read(world: &World, number: u64, path: &Path, entries: &mut Entries) -> Result<(), LogError> {
    let content =
        world.disk.read_file(path, FILE_BYTES_MAX).map_err(|error| LogError::io("reading", path, error))?;
    let mut scratch = Scratch::default();
    let batches = CheckedBatches::new(content.into()).map_while(Result::ok);
    for batch in batches.take_while(|batch| batch.header().max_timestamp == number.cast_signed()) {
        for record in batch.records(&mut scratch).map_err(|fault| LogError::bad_file(path, fault))? {
            let record = record.map_err(|fault| LogError::bad_file(path, fault))?;
            let of_log = entries.entry(record.key.unwrap_or_default().to_vec()).or_default();
            match record.value.map(StoredEntry::parse) {
                Some(entry) => {
                    of_log.push(entry.ok_or_else(|| LogError::bad_file(path, "an entry is too short"))?)
                }
                None => of_log.clear(),
            }
        }
    }
    Ok(())
}

/// Writes the missing batches of one segment, and fsyncs it. Returns their number.
fn restore(file: &dyn File, entries: &[StoredEntry]) -> io::Result<usize> {
    let mut restored = 0;
    for StoredEntry { previous, batches } in entries {
        if header_at(file, previous.position)? != Some(previous.header) {
            continue;
        }
        let mut position = previous.position + previous.header.size() as u64;
        for batch in CheckedBatches::without_crc(batches.clone()).map_while(Result::ok) {
            match intact_batch_at(file, position)? {
                Some(found) if found == batch => {}
                Some(_) => break,
                None => {
                    file.write_all_vectored_at(
                        &[batch.head(), &batch.body()[..]].map(IoSlice::new),
                        position,
                    )?;
                    restored += 1;
                }
            }
            position += batch.size() as u64;
        }
    }
    // After a crash of only the process, the batches may still be unflushed.
    file.sync_data().map(|()| restored)
}

fn header_at(file: &dyn File, position: u64) -> io::Result<Option<BatchHeader>> {
    let mut head = [0; HEADER_SIZE];
    match file.read_exact_at(&mut head, position) {
        Ok(()) => Ok(BatchHeader::parse_head(&head).ok()),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
        Err(error) => Err(error),
    }
}

/// The batch at `position`, if it is complete and its CRC is valid.
fn intact_batch_at(file: &dyn File, position: u64) -> io::Result<Option<Batch>> {
    let Some(header) = header_at(file, position)? else { return Ok(None) };
    let end = file.length()?.min(position + header.size() as u64);
    Ok(match BatchScan::new(file, position, end).step()? {
        Step::Found((_, batch)) => Some(batch).filter(Batch::crc_is_valid),
        Step::End | Step::Broken(_) => None,
    })
}
