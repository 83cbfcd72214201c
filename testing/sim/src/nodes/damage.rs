//! Flipped bits in the batches of the znode log and its snapshots, and what a disk holds of that log.
use super::disk::Medium;
use super::node::DATA;
use super::random::SeededRandom;
use bytes::Bytes;
use log::{Batch, CheckedBatches};
use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::path::{Path, PathBuf};

/// The directory of the znode log.
pub(super) const ZNODES: &str = "__znodes-0";
/// The file in which a node records its flushed offset.
const FLUSHED_MARK: &str = ".zoolog_flushed";
/// Where it notes what is committed.
pub(super) const COMMITTED_MARK: &str = ".zoolog_committed";
/// The marker file of a node that lost flushed data.
const DAMAGE_MARK: &str = ".zoolog_damaged";
/// The parts of a batch: base offset, its lowest byte, length, leader epoch, the rest of the header, records. The CRC omits the first four.
pub(super) const BATCH_FIELDS: [Range<usize>; 6] = [0..8, 7..8, 8..12, 12..16, 16..61, 61..usize::MAX];

/// A batch in a file.
pub(super) struct Place {
    path: PathBuf,
    pub(super) at: usize,
    pub(super) size: usize,
    pub(super) end_offset: i64,
}

/// The files of a directory with this extension, without those in its subdirectories.
pub(super) fn files<'a>(medium: &'a Medium, directory: &str, ending: &str) -> Vec<(PathBuf, &'a [u8])> {
    let dir = Path::new(DATA).join(directory);
    let listed = medium.list(&dir).into_iter().filter(|(path, _)| path.parent() == Some(&dir));
    listed.filter(|(path, _)| path.extension().is_some_and(|found| found == ending)).collect()
}

/// The complete batches of a file, and whether anything other than zero fill follows them.
pub(super) fn batches(path: &Path, content: &[u8]) -> (Vec<Place>, bool) {
    let (mut places, mut at) = (Vec::new(), 0);
    for batch in CheckedBatches::new(Bytes::copy_from_slice(content)) {
        let Ok(batch) = batch else { break };
        let end_offset = batch.header().next_offset();
        places.push(Place { path: path.to_owned(), at, size: batch.size(), end_offset });
        at += batch.size();
    }
    (places, content.get(at..).is_some_and(|rest| rest.iter().any(|byte| *byte != 0)))
}

/// The flushed offset of the znode log that a node has recorded.
pub(super) fn noted(medium: &Medium) -> i64 {
    let mark = Path::new(DATA).join(ZNODES).join(FLUSHED_MARK);
    std::str::from_utf8(medium.flushed(&mark)).ok().and_then(|text| text.trim().parse().ok()).unwrap_or(0)
}

/// Up to where a node has noted that its znode log is committed.
pub(super) fn committed_end(medium: &Medium) -> i64 {
    let note = medium.list(&Path::new(DATA).join(ZNODES).join(COMMITTED_MARK)).pop();
    note.and_then(|(_, note)| std::str::from_utf8(note).ok()?.split_once(' ')?.0.parse().ok()).unwrap_or(0)
}

/// Whether a node has recorded a loss in its znode log, and has not recovered the data yet.
pub(super) fn is_noted(medium: &Medium) -> bool {
    let mark = Path::new(DATA).join(ZNODES).join(DAMAGE_MARK);
    !medium.list(&mark).is_empty()
}

/// The part of a segment's content that survives a power loss: what is flushed, and the following batches that the journal has.
pub(super) fn durable_part<'a>(medium: &Medium, path: &Path, content: &'a [u8]) -> &'a [u8] {
    let files = medium.list(path.ancestors().nth(2).unwrap_or(path)).into_iter().map(|(path, _)| path);
    let journals: Vec<&[u8]> = files
        .filter(|path| path.to_string_lossy().contains("/.zoolog_journal_"))
        .map(|path| medium.flushed(&path))
        .collect();
    let flushed = medium.flushed(path).len().min(content.len());
    let is_in_journal = |batch: &Batch| {
        let bytes = batch.to_bytes();
        journals.iter().any(|journal| journal.windows(bytes.len()).any(|window| window == bytes))
    };
    let later = CheckedBatches::new(Bytes::copy_from_slice(&content[flushed..])).map_while(Result::ok);
    &content[..flushed + later.take_while(is_in_journal).map(|batch| batch.size()).sum::<usize>()]
}

/// The end offset that a directory's log would have after a power loss at this moment.
pub(super) fn flushed_end(medium: &Medium, dir: &str) -> i64 {
    let places = files(medium, dir, "log").into_iter();
    places
        .filter_map(|(path, _)| Some(batches(&path, medium.flushed(&path)).0.last()?.end_offset))
        .max()
        .unwrap_or(0)
}

/// The offset up to which two disks would have identical batches in a log after a power loss at this moment. Beyond it, one may
/// have more batches, or they may have batches of different leaders.
pub(super) fn agreed_end(one: &Medium, other: &Medium, dir: &str) -> i64 {
    let (one, other) = (flushed_batches(one, dir), flushed_batches(other, dir));
    let agreed = one.iter().filter(|(base, batch)| other.get(*base) == Some(*batch));
    agreed.last().map_or(0, |(_, batch)| batch.header().next_offset())
}

/// The batches that a directory's log would have after a power loss at this moment, by base offset.
pub(super) fn flushed_batches(medium: &Medium, dir: &str) -> BTreeMap<i64, Batch> {
    let files = files(medium, dir, "log").into_iter();
    let batches = files.flat_map(|(path, _)| {
        let flushed = Bytes::copy_from_slice(medium.flushed(&path));
        CheckedBatches::new(flushed).map_while(Result::ok)
    });
    batches.map(|batch| (batch.header().base_offset, batch)).collect()
}

/// Where the newest snapshot ends.
pub(super) fn snapshot_end(medium: &Medium) -> i64 {
    let ends = files(medium, ZNODES, "checkpoint")
        .into_iter()
        .filter_map(|(path, _)| path.file_name()?.to_str()?.split_once('-')?.0.parse().ok());
    ends.max().unwrap_or(0)
}

/// Corrupts a batch of the znode log that ends within these offsets. Returns a description, if there was such a batch.
pub(super) fn corrupt_znodes(
    medium: &mut Medium,
    rng: &mut SeededRandom,
    ends: RangeInclusive<i64>,
) -> Option<String> {
    corrupt(medium, rng, "log", ends)
}

/// Corrupts a batch in a segment that the latest snapshot covers, so that startup does not read it.
pub(super) fn corrupt_old_znodes(medium: &mut Medium, rng: &mut SeededRandom) -> Option<String> {
    let snapshot = snapshot_end(medium);
    let bases = files(medium, ZNODES, "log").into_iter();
    let bases = bases.filter_map(|(path, _)| path.file_stem()?.to_str()?.parse::<i64>().ok());
    let below = bases.filter(|base| *base <= snapshot).max().unwrap_or(0);
    corrupt_znodes(medium, rng, 0..=below)
}

pub(super) fn corrupt_snapshot(medium: &mut Medium, rng: &mut SeededRandom) -> Option<String> {
    corrupt(medium, rng, "checkpoint", 0..=i64::MAX)
}

/// Flips a bit in the last record of each snapshot.
pub(super) fn corrupt_all_snapshots(medium: &mut Medium) {
    let snapshots = files(medium, ZNODES, "checkpoint").into_iter();
    let sizes: Vec<_> = snapshots.map(|(path, content)| (path, content.len())).collect();
    for (path, size) in sizes {
        medium.corrupt(&path, size.saturating_sub(1), 1);
    }
}

/// Undoes the flips in snapshots, including those that were renamed since.
pub(super) fn correct_snapshots(medium: &mut Medium) {
    let flipped = medium.flipped_files().filter(|path| path.to_string_lossy().contains(".checkpoint"));
    let paths: Vec<PathBuf> = flipped.map(Path::to_owned).collect();
    paths.iter().for_each(|path| medium.correct(path));
}

fn corrupt(
    medium: &mut Medium,
    rng: &mut SeededRandom,
    ending: &str,
    ends: RangeInclusive<i64>,
) -> Option<String> {
    let found = files(medium, ZNODES, ending).into_iter();
    let found: Vec<Place> = found
        .flat_map(|(path, content)| batches(&path, content).0)
        .filter(|place| ends.contains(&place.end_offset))
        .collect();
    if found.is_empty() {
        return None;
    }
    let place = rng.pick(&found);
    let part = rng.pick(&BATCH_FIELDS);
    let within = part.start + rng.index(part.end.min(place.size).saturating_sub(part.start));
    let bits = 1 << rng.below(8);
    let name = place.path.file_name()?.to_string_lossy().into_owned();
    medium
        .corrupt(&place.path, place.at + within, bits)
        .then(|| format!("byte {within} of the batch before {} in {ZNODES}/{name}", place.end_offset))
}

/// Whether the znode log or one of its snapshots has a flipped bit.
pub(super) fn is_corrupt(medium: &Medium) -> bool {
    let mut files =
        medium.flipped_files().filter(|path| path.parent().is_some_and(|dir| dir.ends_with(ZNODES)));
    files.any(|path| path.extension().is_some_and(|kind| kind == "log" || kind == "checkpoint"))
}

/// A human-readable description of a node's znode log on disk.
pub(super) fn shown(medium: &Medium) -> String {
    let found = [files(medium, ZNODES, "log"), files(medium, ZNODES, "checkpoint")].into_iter().flatten();
    let shown: Vec<String> = found
        .map(|(path, content)| {
            let (places, is_damaged) = batches(&path, content);
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let mark = if is_damaged { " damaged" } else { "" };
            format!("{name} to {:?}{mark}", places.last().map(|place| place.end_offset))
        })
        .collect();
    format!("{}, noted {}, damage noted {}", shown.join(", "), noted(medium), is_noted(medium))
}
