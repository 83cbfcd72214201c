//! The archive: segments and snapshots of `__znodes` that only history requests and lagging consumers need.
//!
//! A file is archived by a rename to `*.history`, which needs no space. Recovery and replication
//! ignore such files. The names carry all metadata, so there is no index to recover.
//!
//! Invariant: only segments that reach the start of the log without a gap count as history.
//! Tested in `crates/node/tests/it/history`.
use crate::config::HistoryRetention;
use crate::log::snapshot::SnapshotFile;
use base::{Disk, OpenMode};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use tree::Zxid;

const SEGMENT_SUFFIX: &str = ".log.history";
const SNAPSHOT_SUFFIX: &str = ".checkpoint.history";
/// An archived snapshot is kept only if the log since the previous one is this many times its size.
const LOG_BYTES_PER_SNAPSHOT_BYTE: u64 = 2;
/// The default size limit: this fraction of the file system, up to this size.
const DEFAULT_BYTES: (u64, u64) = (10, 10 << 30);

/// A state of the tree from which the log can be replayed: a snapshot, or the empty tree at offset 0.
#[derive(Clone, Debug)]
pub(crate) struct Base {
    /// The first offset that it does not include.
    pub(crate) end: i64,
    pub(crate) last_zxid: Zxid,
    pub(crate) time_ms: i64,
    /// `None` for the empty tree.
    pub(crate) path: Option<PathBuf>,
    is_archived: bool,
}

impl Base {
    const EMPTY: Base = Base { end: 0, last_zxid: Zxid(0), time_ms: i64::MIN, path: None, is_archived: true };

    pub(super) fn of(snapshot: &SnapshotFile) -> Base {
        let SnapshotFile { end, last_zxid, time_ms, .. } = *snapshot;
        Base { end: end.offset, last_zxid, time_ms, path: Some(snapshot.path.clone()), is_archived: false }
    }

    pub(crate) fn archived_path(&self, dir: &Path) -> PathBuf {
        dir.join(format!("{:020}_{}_{}{SNAPSHOT_SUFFIX}", self.end, self.last_zxid.0, self.time_ms))
    }
}

pub(crate) fn segment_path(dir: &Path, offsets: &Range<i64>) -> PathBuf {
    dir.join(format!("{:020}_{}{SEGMENT_SUFFIX}", offsets.start, offsets.end))
}

fn numbers_in<const N: usize>(path: &Path, suffix: &str) -> Option<[i64; N]> {
    let stem = path.file_name()?.to_str()?.strip_suffix(suffix)?;
    stem.split('_').map(|number| number.parse().ok()).collect::<Option<Vec<_>>>()?.try_into().ok()
}

/// The files that make up the history, oldest first.
pub(crate) struct Catalog {
    /// Includes the snapshots that are not archived.
    pub(crate) bases: Vec<Base>,
    pub(crate) archived_segments: Vec<Range<i64>>,
    /// The first offset of each segment that is not archived.
    pub(crate) live_segments: Vec<i64>,
    /// Archived files to delete.
    obsolete: Vec<PathBuf>,
}

impl Catalog {
    pub(super) fn list(
        disk: &dyn Disk,
        dir: &Path,
        live_segments: Vec<i64>,
        mut bases: Vec<Base>,
    ) -> io::Result<Catalog> {
        let mut start = live_segments.first().copied().unwrap_or(0);
        let (mut archived_segments, mut obsolete) = (Vec::new(), Vec::new());
        for path in disk.read_dir(dir)?.into_iter().rev().map(|entry| entry.path) {
            if let Some([from, to]) = numbers_in(&path, SEGMENT_SUFFIX) {
                if to == start {
                    archived_segments.push(from..to);
                    start = from;
                } else {
                    obsolete.push(path);
                }
            } else if let Some([end, zxid, time_ms]) = numbers_in(&path, SNAPSHOT_SUFFIX) {
                bases.push(Base { end, last_zxid: Zxid(zxid), time_ms, path: Some(path), is_archived: true });
            }
        }
        archived_segments.reverse();
        bases.push(Base::EMPTY);
        bases.sort_by_key(|base| base.end);
        let mut catalog = Catalog { bases, archived_segments, live_segments, obsolete };
        catalog.drop_bases(dir, catalog.bases.partition_point(|base| base.end < start));
        Ok(catalog)
    }

    /// Marks the oldest bases as obsolete, with the segments that only they need.
    fn drop_bases(&mut self, dir: &Path, count: usize) {
        self.obsolete
            .extend(self.bases.drain(..count).filter(|base| base.is_archived).filter_map(|base| base.path));
        let start = self.bases.first().map_or(i64::MAX, |base| base.end);
        let unused = self.archived_segments.partition_point(|offsets| offsets.end <= start);
        self.obsolete
            .extend(self.archived_segments.drain(..unused).map(|offsets| segment_path(dir, &offsets)));
    }

    /// Deletes the oldest history until it meets `retention` and `free_bytes_min` are free. Returns the size of
    /// the archive.
    pub(crate) fn enforce(
        mut self,
        disk: &dyn Disk,
        dir: &Path,
        retention: HistoryRetention,
        free_bytes_min: u64,
        now_ms: i64,
    ) -> io::Result<u64> {
        let mut bytes = self.thin_snapshots(disk, dir)?;
        self.delete_obsolete(disk)?;
        if bytes == 0 {
            return Ok(0);
        }
        let space = disk.space(dir).ok().filter(|space| space.total > 0);
        let default_bytes =
            space.map_or(u64::MAX, |space| space.total / DEFAULT_BYTES.0).min(DEFAULT_BYTES.1);
        let available =
            space.map_or(u64::MAX, |space| space.usable.saturating_add(bytes).saturating_sub(free_bytes_min));
        let limit = retention.bytes.unwrap_or(default_bytes);
        if bytes.min(limit) > available {
            tracing::warn!(bytes, available, "deleting znode history because the disk is nearly full");
        }
        while let [_, next, ..] = &self.bases[..] {
            let is_expired = now_ms.saturating_sub(next.time_ms) >= retention.ms;
            if !is_expired && bytes <= limit.min(available) {
                break;
            }
            self.drop_bases(dir, 1);
            bytes = bytes.saturating_sub(self.delete_obsolete(disk)?);
        }
        Ok(bytes)
    }

    /// Marks the snapshots as obsolete that would save too little replay. Returns the size of the other files.
    fn thin_snapshots(&mut self, disk: &dyn Disk, dir: &Path) -> io::Result<u64> {
        let mut segments = self.archived_segments.iter().peekable();
        let (mut total, mut since_base) = (0, 0);
        for base in std::mem::take(&mut self.bases) {
            while let Some(offsets) = segments.next_if(|offsets| offsets.end <= base.end) {
                since_base += size_of_file(disk, &segment_path(dir, offsets))?;
            }
            if let Some(path) = base.path.as_ref().filter(|_| base.is_archived) {
                let bytes = size_of_file(disk, path)?;
                if !self.bases.is_empty() && since_base / LOG_BYTES_PER_SNAPSHOT_BYTE < bytes {
                    self.obsolete.push(path.clone());
                    continue;
                }
                total += bytes;
            }
            total += std::mem::take(&mut since_base);
            self.bases.push(base);
        }
        Ok(total + since_base)
    }

    /// Returns the size of the deleted files.
    fn delete_obsolete(&mut self, disk: &dyn Disk) -> io::Result<u64> {
        let mut bytes = 0;
        for path in self.obsolete.drain(..) {
            bytes += size_of_file(disk, &path).unwrap_or(0);
            disk.remove_file(&path)?;
        }
        Ok(bytes)
    }
}

fn size_of_file(disk: &dyn Disk, path: &Path) -> io::Result<u64> {
    disk.open(path, OpenMode::Read)?.length()
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::SystemDisk;

    /// Four archived segments of 100 offsets and 1,000 bytes, with a snapshot after each. Times equal offsets.
    /// Returns the remaining bases, and the bytes on disk.
    fn enforce(
        snapshot_bytes: usize,
        log_start: i64,
        retention: HistoryRetention,
        free_bytes_min: u64,
    ) -> (Vec<i64>, u64) {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let base = |end| Base { end, last_zxid: Zxid(end - 1), time_ms: end, path: None, is_archived: false };
        for end in [100, 200, 300, 400] {
            std::fs::write(segment_path(dir, &(end - 100..end)), [0; 1_000]).unwrap();
            std::fs::write(base(end).archived_path(dir), vec![0; snapshot_bytes]).unwrap();
        }
        let list = || Catalog::list(&SystemDisk, dir, vec![log_start], vec![base(450)]).unwrap();
        let bytes = list().enforce(&SystemDisk, dir, retention, free_bytes_min, 500).unwrap();
        let files = std::fs::read_dir(dir).unwrap();
        assert_eq!(bytes, files.map(|file| file.unwrap().metadata().unwrap().len()).sum::<u64>());
        (list().bases.iter().map(|base| base.end).collect(), bytes)
    }

    #[test]
    fn age_size_and_free_space_limit_the_archive() {
        let default = HistoryRetention::default();
        assert_eq!(enforce(10, 400, default, 0), (vec![0, 100, 200, 300, 400, 450], 4_040));
        assert_eq!(
            enforce(10, 400, HistoryRetention { ms: 250, ..default }, 0),
            (vec![200, 300, 400, 450], 2_030)
        );
        assert_eq!(
            enforce(10, 400, HistoryRetention { bytes: Some(2_000), ..default }, 0),
            (vec![300, 400, 450], 1_020)
        );
        assert_eq!(enforce(10, 400, default, u64::MAX), (vec![450], 0));
    }

    #[test]
    fn large_snapshots_are_kept_at_longer_intervals() {
        assert_eq!(enforce(900, 400, HistoryRetention::default(), 0), (vec![0, 200, 400, 450], 5_800));
    }

    #[test]
    fn files_before_a_gap_are_deleted() {
        assert_eq!(enforce(10, 450, HistoryRetention::default(), 0), (vec![450], 0));
    }
}
