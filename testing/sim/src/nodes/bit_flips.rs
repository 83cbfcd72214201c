//! Flips a bit in any kind of file. The batches of the znode log need conditions of their own: see `damage`.
use super::damage::{BATCH_FIELDS, ZNODES, batches};
use super::disk::Medium;
use super::node::DATA;
use super::random::SeededRandom;
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;

/// A bit that the command line selects. Its text form is `FILE:BYTE:BIT`, with the file relative to the data directory.
#[derive(Clone, Debug)]
pub struct SelectedBit {
    file: PathBuf,
    byte: usize,
    bit: u8,
}

impl SelectedBit {
    /// Flips the bit and describes it. `None` if the file is missing or too short.
    pub(super) fn flip(&self, medium: &mut Medium) -> Option<String> {
        let path = Path::new(DATA).join(&self.file);
        medium.write_back(&path);
        medium.corrupt(&path, self.byte, 1 << self.bit).then(|| self.to_string())
    }
}

impl FromStr for SelectedBit {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<SelectedBit, Self::Err> {
        let parse = || {
            let (file, position) = text.split_once(':')?;
            let (byte, bit) = position.split_once(':')?;
            let bit = bit.parse().ok().filter(|bit| *bit < 8)?;
            Some(SelectedBit { file: file.into(), byte: byte.parse().ok()?, bit })
        };
        parse().ok_or("expected FILE:BYTE:BIT, with a bit from 0 to 7")
    }
}

impl fmt::Display for SelectedBit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.file.display(), self.byte, self.bit)
    }
}

/// Flips one bit and describes it. The kind of file is drawn first, so that rare files are hit as often as common ones.
pub(super) fn flip_any(medium: &mut Medium, rng: &mut SeededRandom) -> Option<String> {
    let mut kinds: BTreeMap<(bool, String), Vec<_>> = BTreeMap::new();
    for (path, content) in medium.list(Path::new(DATA)) {
        let is_of_znodes = path.parent()?.ends_with(ZNODES);
        let kind = path.extension().or(path.file_name())?.to_string_lossy().into_owned();
        let has_znodes = is_of_znodes && matches!(&*kind, "log" | "checkpoint");
        if !content.is_empty() && !has_znodes {
            kinds.entry((is_of_znodes, kind)).or_default().push((path, content));
        }
    }
    let weight = |kind: &str| match kind {
        "log" => 6,
        "txnindex" => 2,
        _ => 1,
    };
    let kinds: Vec<_> =
        kinds.iter().flat_map(|((_, kind), files)| vec![(kind, files); weight(kind)]).collect();
    let (kind, files) = *kinds.get(rng.index(kinds.len()))?;
    let (path, content) = rng.pick(files).clone();
    let (start, within) = match kind == "log" {
        true => {
            let (batches, _) = batches(&path, content);
            let (batch, field) = (batches.get(rng.index(batches.len()))?, rng.pick(&BATCH_FIELDS));
            let within = field.start + rng.index(field.end.min(batch.size) - field.start);
            // Compaction can leave a batch that has only its header.
            (batch.at, within.min(batch.size - 1))
        }
        false => (0, rng.index(content.len())),
    };
    let (before, bit) = (content[start + within], 1 << rng.below(8));
    medium.write_back(&path);
    let is_flipped = medium.corrupt(&path, start + within, bit);
    is_flipped.then(|| {
        format!("byte {start}+{within} of {}: {before:#04x} to {:#04x}", path.display(), before ^ bit)
    })
}

/// A segment of a partition that still has a flipped bit.
pub(super) fn corrupt_segment(medium: &Medium) -> Option<&Path> {
    let is_segment = |path: &&Path| path.extension().is_some_and(|extension| extension == "log");
    // The name of a directory that was deleted or set aside has a dot.
    let is_live = |dir: &Path| !dir.ends_with(ZNODES) && dir.extension().is_none();
    medium
        .flipped_files()
        .filter(is_segment)
        .find(|path| path.parent().is_some_and(is_live) && is_in_deleted_records(medium, path) != Some(true))
}

/// Whether the flipped bit of a segment is below the log start offset.
fn is_in_deleted_records(medium: &Medium, segment: &Path) -> Option<bool> {
    let (topic, index) = segment.parent()?.file_name()?.to_str()?.rsplit_once('-')?;
    let starts =
        std::str::from_utf8(medium.flushed(&Path::new(DATA).join("log-start-offset-checkpoint"))).ok()?;
    let start: i64 =
        starts.lines().find_map(|line| line.strip_prefix(&format!("{topic} {index} ")))?.parse().ok()?;
    let base: i64 = segment.file_stem()?.to_str()?.parse().ok()?;
    let (intact, _) = batches(segment, medium.before_flips(segment)?);
    Some(intact.last().map_or(base, |batch| batch.end_offset) < start)
}
