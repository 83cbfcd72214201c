//! The checkpoint of the committed offset for the next startup: the file `.zoolog_committed`.
//!
//! Invariant: a checkpoint is valid only for a log that contains the last entry that it covers. Logs that share an entry are
//! identical up to it, so everything before it is committed, regardless of later truncation or fetching. A stale, torn or lost
//! checkpoint is therefore harmless, and the file needs no fsync.
//! Tested in `crates/ensemble/src/log/znode_log.rs`.
use base::{Disk, OpenMode};
use quorum::LogOffset;
use std::io;
use std::path::Path;

const CHECKPOINT_FILE: &str = ".zoolog_committed";
/// The temporary file for a new checkpoint.
const CHECKPOINT_TEMP_FILE: &str = ".zoolog_committed.tmp";
/// The file holds two numbers, each written twice so that corruption is detected.
const CHECKPOINT_BYTES_MAX: u64 = 64;

/// Records the end of the committed entries and the epoch of the last one.
pub(crate) fn note(disk: &dyn Disk, dir: &Path, end: LogOffset) -> io::Result<()> {
    let (new, note) = (dir.join(CHECKPOINT_TEMP_FILE), dir.join(CHECKPOINT_FILE));
    let text = format!("{} {}\n", end.offset, end.epoch).repeat(2);
    disk.open(&new, OpenMode::Truncate)?.write_all_at(text.as_bytes(), 0)?;
    disk.rename(&new, &note)
}

/// Reads the checkpoint, if an intact one exists.
pub(crate) fn noted(disk: &dyn Disk, dir: &Path) -> Option<LogOffset> {
    let content = disk.read_file(&dir.join(CHECKPOINT_FILE), CHECKPOINT_BYTES_MAX).ok()?;
    let (first, second) = content.split_at(content.len() / 2);
    let text = std::str::from_utf8(first).ok().filter(|_| first == second)?;
    let (offset, epoch) = text.strip_suffix('\n')?.split_once(' ')?;
    Some(LogOffset::new(offset.parse().ok()?, epoch.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::World;

    #[test]
    fn a_torn_or_corrupt_checkpoint_is_ignored() {
        let directory = tempfile::tempdir().unwrap();
        let world = World::system();
        let (disk, dir) = (&*world.disk, directory.path());
        assert_eq!(noted(disk, dir), None);
        note(disk, dir, LogOffset::new(1_234, 56)).unwrap();
        assert_eq!(noted(disk, dir), Some(LogOffset::new(1_234, 56)));
        let whole = std::fs::read(dir.join(CHECKPOINT_FILE)).unwrap();
        for at in 0..whole.len() {
            std::fs::write(dir.join(CHECKPOINT_FILE), &whole[..at]).unwrap();
            assert_eq!(noted(disk, dir), None, "{at} bytes");
            let mut flipped = whole.clone();
            flipped[at] ^= 1;
            std::fs::write(dir.join(CHECKPOINT_FILE), flipped).unwrap();
            assert_eq!(noted(disk, dir), None, "byte {at} has lost a bit");
        }
    }
}
