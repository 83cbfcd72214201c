//! The file `.zoolog_taken_over` in `__znodes-0`, which records where Apache's files ended at the migration.
//!
//! Those files stay in place, so the old server can be started on them again. Its new writes would be missing
//! here, which the next start must report.
use crate::error::{Result, failed};
use base::Disk;
use std::path::Path;

const FILE: &str = ".zoolog_taken_over";
const BYTES_MAX: u64 = 256;

/// The content of the marker file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MigrationMarker {
    /// The last zxid, or the end of KRaft's log.
    pub(crate) last: i64,
    /// The modification time of the newest file. While it is unchanged, the files need not be read again.
    pub(crate) changed_ms: i64,
}

impl MigrationMarker {
    /// Reads the marker in a directory, if there is one.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Option<MigrationMarker> {
        let text = String::from_utf8(disk.read_file(&dir.join(FILE), BYTES_MAX).ok()?).ok()?;
        let (last, changed_ms) = text.trim_end().strip_prefix("last=")?.split_once("\nchanged=")?;
        Some(MigrationMarker { last: last.parse().ok()?, changed_ms: changed_ms.parse().ok()? })
    }

    pub(crate) fn write(self, disk: &dyn Disk, dir: &Path) -> Result<()> {
        let (path, text) = (dir.join(FILE), format!("last={}\nchanged={}\n", self.last, self.changed_ms));
        disk.write_file_atomic(&path, text.as_bytes()).map_err(failed("writing", &path))
    }
}
