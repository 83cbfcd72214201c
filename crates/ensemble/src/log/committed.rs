//! The checkpoint of the committed offset for the next startup: the file `.zoolog_committed`.
//!
//! Invariants: a checkpoint is valid only for a log that contains the last entry that it covers. Logs that share an entry are
//! identical up to it, so everything before it is committed, regardless of later truncation or fetching. A power loss leaves the last
//! durable checkpoint or a later one. Without any, the node would truncate committed entries that a reverted leader lacks, and report nothing.
//! Tested in `crates/ensemble/src/log/znode_log.rs`.
use super::duplicated;
use base::{Disk, OpenMode};
use quorum::LogOffset;
use std::io;
use std::path::Path;

const CHECKPOINT_FILE: &str = ".zoolog_committed";
/// The file holds two numbers, each written twice so that corruption is detected.
const CHECKPOINT_BYTES_MAX: u64 = 64;

/// Records the end of the committed entries and the epoch of the last one, without fsync. It overwrites the file in place, because a
/// renamed file can be empty after a power loss.
pub(crate) fn note(disk: &dyn Disk, dir: &Path, end: LogOffset) -> io::Result<()> {
    disk.open(&dir.join(CHECKPOINT_FILE), OpenMode::ReadWrite)?.write_all_at(encode(end).as_bytes(), 0)
}

/// Like [`note`], but the checkpoint survives a power loss.
pub(crate) fn note_durably(disk: &dyn Disk, dir: &Path, end: LogOffset) -> io::Result<()> {
    disk.write_file_atomic(&dir.join(CHECKPOINT_FILE), encode(end).as_bytes())
}

/// The text has a fixed length and fits into one sector, so that one write replaces all of it.
fn encode(end: LogOffset) -> String {
    duplicated::encode(&format!("{:019} {:010}", end.offset, end.epoch))
}

/// Reads the checkpoint, if an intact one exists.
pub(crate) fn noted(disk: &dyn Disk, dir: &Path) -> Option<LogOffset> {
    let line = duplicated::read(disk, &dir.join(CHECKPOINT_FILE), CHECKPOINT_BYTES_MAX)?;
    let (offset, epoch) = line.split_once(' ')?;
    Some(LogOffset::new(offset.parse().ok()?, epoch.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::World;
    use std::io::Read;

    #[test]
    fn a_checkpoint_without_fsync_overwrites_the_durable_file() {
        let directory = tempfile::tempdir().unwrap();
        let world = World::system();
        let (disk, dir) = (&*world.disk, directory.path());
        let highest = LogOffset::new(i64::MAX, i32::MAX);
        note_durably(disk, dir, highest).unwrap();
        assert_eq!(noted(disk, dir), Some(highest));
        let mut durable = std::fs::File::open(dir.join(CHECKPOINT_FILE)).unwrap();
        note(disk, dir, LogOffset::new(7, 1)).unwrap();
        let mut text = String::new();
        durable.read_to_string(&mut text).unwrap();
        assert_eq!(text, encode(LogOffset::new(7, 1)));
    }

    #[test]
    fn the_unpadded_checkpoint_of_a_release_is_read_and_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        let world = World::system();
        let (disk, dir) = (&*world.disk, directory.path());
        std::fs::write(dir.join(CHECKPOINT_FILE), "146 4\n146 4\n").unwrap();
        assert_eq!(noted(disk, dir), Some(LogOffset::new(146, 4)));
        note(disk, dir, LogOffset::new(150, 5)).unwrap();
        assert_eq!(noted(disk, dir), Some(LogOffset::new(150, 5)));
    }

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
