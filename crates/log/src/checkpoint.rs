//! Kafka's checkpoint files: a version line (`0`), a count line, then one line per entry.
//!
//! They are replaced atomically, so a reader finds the old or the new content, whole. The format has no checksum, so a broker adds one as
//! the entry of a partition that cannot exist. Kafka ignores that entry, and drops it when it writes the file.
use crate::error::LogError;
use base::Disk;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

/// The largest checkpoint that is read: about a million partitions.
pub(crate) const CHECKPOINT_BYTES_MAX: u64 = 256 << 20;
const VERSION: &str = "0";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    pub topic: String,
    pub partition: i32,
}

impl TopicPartition {
    /// A partition of a topic.
    pub fn new(topic: impl Into<String>, partition: i32) -> TopicPartition {
        TopicPartition { topic: topic.into(), partition }
    }
}

impl std::fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// The entry lines of a checkpoint, after validating its version and count.
pub(crate) fn lines(text: &str) -> Result<Vec<&str>, String> {
    // Kafka creates its checkpoints empty.
    if text.is_empty() {
        return Ok(Vec::new());
    }
    let mut lines = text.lines();
    match lines.next() {
        Some(VERSION) => {}
        version => return Err(format!("version {:?} is unknown", version.unwrap_or_default())),
    }
    let count = lines.next().unwrap_or_default();
    let count: usize = count.parse().map_err(|_| format!("{count:?} is not a count"))?;
    let entries: Vec<&str> = lines.filter(|line| !line.is_empty()).collect();
    if entries.len() != count {
        return Err(format!("expected {count} entries, found {}", entries.len()));
    }
    Ok(entries)
}

/// Offsets by partition.
pub type Offsets = BTreeMap<TopicPartition, i64>;

/// The key of the checksum entry. A topic name cannot contain `#`.
fn checksum_key() -> TopicPartition {
    TopicPartition::new("#crc32c", 0)
}

fn checksum(offsets: &Offsets) -> i64 {
    crc_fast::crc32_iscsi(encode(offsets).as_bytes()).into()
}

/// The offsets with an entry that holds their checksum. Reading a checkpoint verifies and removes it.
pub fn with_checksum(mut offsets: Offsets) -> Offsets {
    if !offsets.is_empty() {
        offsets.insert(checksum_key(), checksum(&offsets));
    }
    offsets
}

/// Reads an offset checkpoint; a missing file is empty.
pub(crate) fn read_offsets(disk: &dyn Disk, path: &Path) -> Result<Offsets, LogError> {
    if !disk.exists(path) {
        return Ok(Offsets::new());
    }
    let content =
        disk.read_file(path, CHECKPOINT_BYTES_MAX).map_err(|error| LogError::io("reading", path, error))?;
    let text = String::from_utf8(content).map_err(|error| LogError::bad_file(path, error))?;
    decode(&text).map_err(|reason| LogError::bad_file(path, reason))
}

/// Replaces an offset checkpoint.
pub(crate) fn write_offsets(disk: &dyn Disk, path: &Path, offsets: &Offsets) -> Result<(), LogError> {
    disk.write_file_atomic(path, encode(offsets).as_bytes())
        .map_err(|error| LogError::io("writing", path, error))
}

fn encode(offsets: &Offsets) -> String {
    let mut text = format!("{VERSION}\n{}\n", offsets.len());
    for (partition, offset) in offsets {
        // Writing to a String cannot fail.
        let _ = writeln!(text, "{} {} {offset}", partition.topic, partition.partition);
    }
    text
}

fn decode(text: &str) -> Result<Offsets, String> {
    let mut offsets = Offsets::new();
    for line in lines(text)? {
        let mut words = line.split(' ');
        let (Some(topic), Some(partition), Some(offset), None) =
            (words.next(), words.next(), words.next(), words.next())
        else {
            return Err(format!("line {line:?} is not a topic, a partition and an offset"));
        };
        let partition = partition.parse().map_err(|_| format!("{partition:?} is not a partition"))?;
        let offset = offset.parse().map_err(|_| format!("{offset:?} is not an offset"))?;
        offsets.insert(TopicPartition::new(topic, partition), offset);
    }
    match offsets.remove(&checksum_key()) {
        Some(stored) if stored != checksum(&offsets) => Err("CRC mismatch".to_owned()),
        _ => Ok(offsets),
    }
}
