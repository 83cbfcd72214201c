//! The names of partition directories, and the file `partition.metadata` in them.
//!
//! `<topic>-<partition>` holds a log; `<topic>-<partition>.<32 hex digits>-delete` is scheduled for removal.
use crate::checkpoint::TopicPartition;
use crate::error::LogError;
use crate::id::{format_id, parse_id};
use base::Disk;
use std::path::{Path, PathBuf};
use uuid::Uuid;

const DELETE_SUFFIX: &str = "-delete";
/// The maximum length of a directory name. The topic name is truncated so that the suffix fits.
const NAME_MAX: usize = 255;
const METADATA_FILE: &str = "partition.metadata";
const METADATA_BYTES_MAX: u64 = 4096;

/// A parsed directory name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DirectoryName {
    /// A log.
    Partition(TopicPartition),
    /// A log that awaits deletion.
    Deleted,
}

impl DirectoryName {
    /// `None` if the name is not that of a log directory.
    pub(crate) fn parse(name: &str) -> Option<DirectoryName> {
        if let Some(rest) = name.strip_suffix(DELETE_SUFFIX)
            && let Some((_, unique)) = rest.rsplit_once('.')
            && unique.len() == 32
            && unique.bytes().all(|byte| byte.is_ascii_hexdigit())
        {
            return Some(DirectoryName::Deleted);
        }
        let (topic, partition) = name.rsplit_once('-')?;
        let valid = !topic.is_empty()
            && !partition.is_empty()
            && partition.bytes().all(|byte| byte.is_ascii_digit())
            && topic.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        valid.then_some(())?;
        Some(DirectoryName::Partition(TopicPartition::new(topic, partition.parse().ok()?)))
    }

    /// The name of a directory that is marked for deletion.
    pub(crate) fn deleted(partition: &TopicPartition, unique: Uuid) -> String {
        let suffix = format!("-{}.{}{DELETE_SUFFIX}", partition.partition, unique.simple());
        let mut topic = partition.topic.as_str();
        // Topic names are ASCII, so any length is a boundary; should one not be, the whole name is kept.
        topic = topic.get(..NAME_MAX.saturating_sub(suffix.len())).unwrap_or(topic);
        format!("{topic}{suffix}")
    }
}

/// The partition that a directory holds according to its name, with the topic ID if the directory records one. Locks and modifies
/// nothing.
pub fn partition_of(disk: &dyn Disk, dir: &Path) -> Result<Option<(TopicPartition, Option<Uuid>)>, LogError> {
    let name = dir.file_name().and_then(|name| name.to_str()).and_then(DirectoryName::parse);
    let Some(DirectoryName::Partition(partition)) = name else { return Ok(None) };
    Ok(Some((partition, PartitionMetadata::read(disk, dir)?.map(|metadata| metadata.topic_id))))
}

/// The topic ID in a directory's `partition.metadata`, if that can be read.
pub fn topic_id_in(disk: &dyn Disk, dir: &Path) -> Option<Uuid> {
    Some(PartitionMetadata::read(disk, dir).ok()??.topic_id)
}

/// The content of `partition.metadata` (KIP-516).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PartitionMetadata {
    pub(crate) topic_id: Uuid,
}

impl PartitionMetadata {
    fn path(dir: &Path) -> PathBuf {
        dir.join(METADATA_FILE)
    }

    /// Reads the file of a partition directory, if it exists.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<PartitionMetadata>, LogError> {
        let path = PartitionMetadata::path(dir);
        if !disk.exists(&path) {
            return Ok(None);
        }
        let content = disk
            .read_file(&path, METADATA_BYTES_MAX)
            .map_err(|error| LogError::io("reading", &path, error))?;
        let text = String::from_utf8_lossy(&content);
        let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key)).map(str::trim);
        if value("version:") != Some("0") {
            return Err(LogError::bad_file(&path, "its version is not 0"));
        }
        let id = value("topic_id:").and_then(parse_id);
        let topic_id = id.ok_or_else(|| LogError::bad_file(&path, "it has no valid topic_id"))?;
        Ok(Some(PartitionMetadata { topic_id }))
    }

    /// Writes the file.
    pub(crate) fn write(self, disk: &dyn Disk, dir: &Path) -> Result<(), LogError> {
        let path = PartitionMetadata::path(dir);
        let text = format!("version: 0\ntopic_id: {}", format_id(self.topic_id));
        disk.write_file_atomic(&path, text.as_bytes()).map_err(|error| LogError::io("writing", &path, error))
    }
}
