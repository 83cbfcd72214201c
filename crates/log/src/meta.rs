//! The `meta.properties` file, which identifies a data directory. Versions 0 (`broker.id`) and 1 (`node.id`, `directory.id`) are
//! read.
//!
//! Version 1 is written, as in Kafka 4. Unknown keys are preserved.
use crate::dir::LogDirError;
use crate::error::LogError;
use crate::id::{format_id, parse_id};
use base::Disk;
use std::path::{Path, PathBuf};
use uuid::Uuid;

const FILE: &str = "meta.properties";
const BYTES_MAX: u64 = 64 << 10;
/// The key of [`MetaProperties::former_node_ids`], which Kafka ignores.
const FORMER: &str = "zoolog.former.node.ids";

/// The identity of a data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetaProperties {
    pub cluster_id: Option<String>,
    /// The node: `node.id`, or `broker.id` in version 0.
    pub node_id: Option<i32>,
    /// The directory ID (KIP-858); version 0 has none.
    pub directory_id: Option<Uuid>,
    /// The node IDs that the directory had before, kept for as long as something may refer to it by them.
    pub former_node_ids: Vec<i32>,
    /// Other keys.
    pub other: Vec<(String, String)>,
}

impl MetaProperties {
    /// The path of the file in a data directory.
    pub fn path(dir: &Path) -> PathBuf {
        dir.join(FILE)
    }

    /// Reads the file of a data directory, if it exists. The directory may be in use.
    pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<MetaProperties>, LogDirError> {
        let path = MetaProperties::path(dir);
        if !disk.exists(&path) {
            return Ok(None);
        }
        let content =
            disk.read_file(&path, BYTES_MAX).map_err(|error| LogError::io("reading", &path, error))?;
        let parsed = MetaProperties::parse(&String::from_utf8_lossy(&content));
        parsed.map(Some).map_err(|reason| LogDirError::Identity { path, reason })
    }

    fn parse(text: &str) -> Result<MetaProperties, String> {
        let mut meta = MetaProperties::default();
        let mut version = None;
        for line in text.lines().map(str::trim) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let (key, value) = line.split_once('=').ok_or_else(|| format!("line {line:?} has no ="))?;
            let (key, value) = (key.trim(), value.trim());
            let number =
                |text: &str| text.trim().parse::<i32>().map_err(|_| format!("{key}={value} is not a number"));
            match key {
                "version" => version = Some(value.to_owned()),
                "cluster.id" => meta.cluster_id = Some(value.to_owned()),
                "node.id" | "broker.id" => meta.node_id = Some(number(value)?),
                FORMER => meta.former_node_ids = value.split(',').map(number).collect::<Result<_, _>>()?,
                "directory.id" => {
                    meta.directory_id =
                        Some(parse_id(value).ok_or_else(|| format!("{key}={value} is not an id"))?);
                }
                _ => meta.other.push((key.to_owned(), value.to_owned())),
            }
        }
        match version.as_deref() {
            Some("0" | "1") => Ok(meta),
            // Kafka reads a file without a version as one of version 0.
            None if meta.node_id.is_some() => Ok(meta),
            version => Err(format!("version {:?} is unknown; expected 0 or 1", version.unwrap_or("(none)"))),
        }
    }

    pub(crate) fn write(&self, disk: &dyn Disk, dir: &Path) -> Result<(), LogDirError> {
        let mut lines: Vec<String> = self.other.iter().map(|(key, value)| format!("{key}={value}")).collect();
        lines.extend(self.cluster_id.iter().map(|id| format!("cluster.id={id}")));
        lines.extend(self.node_id.iter().map(|id| format!("node.id={id}")));
        lines.extend(self.directory_id.iter().map(|id| format!("directory.id={}", format_id(*id))));
        if !self.former_node_ids.is_empty() {
            let former: Vec<String> = self.former_node_ids.iter().map(i32::to_string).collect();
            lines.push(format!("{FORMER}={}", former.join(",")));
        }
        lines.push("version=1".to_owned());
        lines.sort_unstable();
        let text = format!("#\n{}\n", lines.join("\n"));
        let path = MetaProperties::path(dir);
        Ok(disk
            .write_file_atomic(&path, text.as_bytes())
            .map_err(|error| LogError::io("writing", &path, error))?)
    }
}
