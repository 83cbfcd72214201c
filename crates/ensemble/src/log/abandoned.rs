//! Keeps the parts of `__znodes` that a node abandons, below the log's directory:
//!
//! | Name | Content | Deleted |
//! |---|---|---|
//! | `<time>.set-aside/` | a log with committed entries that the leader lacks | by the operator |
//! | `<time>.previous-timeline/` | the log from before a timeline began on this node | like the history |
//! | `<time>.replaced/` | a copy of a log that was too old to be compared with the snapshot that replaced it | by the operator |
//! | `<time>-<offset>.uncommitted` | truncated entries that were not known to be committed | after newer ones |
//!
//! Invariant: a log is set aside only while it is closed, and after `.zoolog_diverged` has recorded the decision. A crash repeats the move.
//! Tested in `crates/ensemble/tests/suite/timelines.rs`.
use base::{Disk, File, OpenMode, World};
use log::Notice;
use quorum::LogOffset;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const DIVERGED_MARK: &str = ".zoolog_diverged";
const DIVERGED_MARK_BYTES_MAX: u64 = 4_096;
const SET_ASIDE_SUFFIX: &str = ".set-aside";
const PREVIOUS_TIMELINE_SUFFIX: &str = ".previous-timeline";
const REPLACED_SUFFIX: &str = ".replaced";
const UNCOMMITTED_SUFFIX: &str = ".uncommitted";
/// How many files with uncommitted entries are kept.
const UNCOMMITTED_FILES_MAX: usize = 4;
/// How much of the log is copied at once.
pub(super) const COPY_BYTES: usize = 1 << 20;

/// The content of `.zoolog_diverged`. It exists from the detection until the node has the leader's committed entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Diverged {
    pub(super) time_ms: i64,
    /// The first offset that differs from the leader's log.
    pub(super) offset: i64,
    /// The epoch of the entry before it.
    pub(super) epoch: i32,
    /// Where the abandoned log ends.
    pub(super) end: i64,
    /// The address of the leader. The node's configuration may list no peer.
    pub(crate) leader: Option<String>,
    /// Whether the files have been moved.
    pub(super) is_set_aside: bool,
    /// Whether the log is an unconfirmed conversion of Apache's files. Nothing is lost with it, and those files remain.
    #[serde(default)]
    pub(super) is_conversion: bool,
    /// Whether the log lost against a timeline that was recovered separately. `offset` and `epoch` are then the start of that
    /// timeline, so that this node votes only for its members.
    #[serde(default)]
    pub(super) is_separate_timeline: bool,
}

impl Diverged {
    /// The end of the entries that the abandoned log shares with the leader's.
    pub(crate) fn shared_end(&self) -> LogOffset {
        LogOffset::new(if self.epoch > 0 { self.offset } else { 0 }, self.epoch)
    }

    /// The record in a log's directory, if there is one.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Diverged>> {
        let path = dir.join(DIVERGED_MARK);
        if !disk.exists(&path) {
            return Ok(None);
        }
        let read = serde_json::from_slice(&disk.read_file(&path, DIVERGED_MARK_BYTES_MAX)?);
        read.map(Some).map_err(|error| {
            let message = format!(
                "{} is corrupt ({error}); start this node with an empty data directory",
                path.display()
            );
            io::Error::new(io::ErrorKind::InvalidData, message)
        })
    }

    pub(super) fn write(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        disk.write_file_atomic(&dir.join(DIVERGED_MARK), &serde_json::to_vec(self)?)
    }

    pub(super) fn remove(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        remove_mark(disk, &dir.join(DIVERGED_MARK))
    }
}

/// Durably removes a marker file, if it exists.
pub(super) fn remove_mark(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    match path.parent().filter(|_| disk.exists(path)) {
        Some(dir) => disk.remove_file(path).and_then(|()| disk.sync_dir(dir)),
        None => Ok(()),
    }
}

/// Sets the log aside if the last run found that it diverges. Returns whether committed entries were set aside.
pub(super) fn set_aside_if_diverged(world: &World, dir: &Path) -> io::Result<bool> {
    let disk = &*world.disk;
    let Some(diverged) = Diverged::read(disk, dir)?.filter(|it| !it.is_set_aside) else { return Ok(false) };
    base::mark!("ensemble.diverged_log_is_set_aside");
    let target = dir.join(format!("{}{SET_ASIDE_SUFFIX}", diverged.time_ms));
    move_log(disk, dir, &target, |_| true)?;
    if diverged.is_conversion {
        disk.remove_dir_all(&target)?;
        return Diverged { is_set_aside: true, ..diverged }.write(disk, dir).map(|()| false);
    }
    let Diverged { offset, end, .. } = diverged;
    let cause = match diverged.is_separate_timeline {
        true => format!(
            "this node and {} were recovered separately, and the cluster continues with the timeline of that node. Znode \
             changes that only this node had are lost",
            diverged.leader.as_deref().unwrap_or("another node")
        ),
        false => format!(
            "__znodes had committed entries between offsets {offset} and {end} that the quorum's leader lacks, so a disk was \
             reverted or lost, or the quorum was recovered"
        ),
    };
    let text = format!("{cause}. This node's log was set aside in {}", target.display());
    tracing::error!("{text}");
    Notice::RecordsSetAside.report(world, dir, &text);
    Diverged { is_set_aside: true, ..diverged }.write(disk, dir)?;
    Ok(true)
}

/// Moves the files from before a timeline out of the way. Its first snapshot, which ends at `start`, stays, and so do corrupt
/// files, which only an operator deletes.
pub(super) fn keep_previous_timeline(world: &World, dir: &Path, start: i64) -> io::Result<()> {
    let target = dir.join(format!("{}{PREVIOUS_TIMELINE_SUFFIX}", world.clock.wall_ms()));
    let prefix = format!("{start:020}");
    move_log(&*world.disk, dir, &target, |name| !name.starts_with(&prefix) && !name.contains(".damaged"))
}

/// Moves the selected files of a closed log into a directory, which then is a log that a node can open.
fn move_log(disk: &dyn Disk, dir: &Path, target: &Path, selects: impl Fn(&str) -> bool) -> io::Result<()> {
    disk.create_dir_all(target)?;
    disk.sync_dir(dir)?;
    for (name, path) in named(disk, dir, false)? {
        // Segments, indexes, snapshots and history start with an offset.
        let has_offset = name.get(..20).is_some_and(|digits| digits.bytes().all(|it| it.is_ascii_digit()));
        let describes_log =
            matches!(&*name, "leader-epoch-checkpoint" | ".zoolog_flushed" | ".zoolog_committed");
        if (has_offset || describes_log) && selects(&name) {
            disk.rename(&path, &target.join(name))?;
        }
    }
    disk.sync_dir(target)?;
    disk.sync_dir(dir)
}

/// Durably copies files of a log that a snapshot is about to replace. Returns the new directory.
pub(super) fn copy_replaced_log(world: &World, dir: &Path, files: &[PathBuf]) -> io::Result<PathBuf> {
    let disk = &*world.disk;
    let target = dir.join(format!("{}{REPLACED_SUFFIX}", world.clock.wall_ms()));
    disk.create_dir_all(&target)?;
    let copied = files.iter().try_for_each(|path| copy_file(disk, path, &target));
    if copied.as_ref().is_err_and(base::disk::is_out_of_space) {
        // The copy has used up the reserve, which the installation and the following appends need.
        disk.remove_dir_all(&target)?;
    }
    copied?;
    disk.sync_dir(&target)?;
    disk.sync_dir(dir)?;
    Ok(target)
}

fn copy_file(disk: &dyn Disk, path: &Path, target_dir: &Path) -> io::Result<()> {
    let source = disk.open(path, OpenMode::Read)?;
    let copy = disk.open(&target_dir.join(path.file_name().unwrap_or_default()), OpenMode::Truncate)?;
    let (length, mut buffer) = (source.length()?, Vec::new());
    for position in (0..length).step_by(COPY_BYTES) {
        buffer.resize((length - position).min(COPY_BYTES as u64) as usize, 0);
        source.read_exact_at(&mut buffer, position)?;
        copy.write_all_at(&buffer, position)?;
    }
    copy.sync_data()
}

/// Deletes the logs of the timelines that ended at or before a time.
pub(crate) fn delete_previous_timelines(disk: &dyn Disk, dir: &Path, until_ms: i64) -> io::Result<()> {
    for (name, path) in named(disk, dir, true)? {
        let time_ms = name.strip_suffix(PREVIOUS_TIMELINE_SUFFIX).and_then(|time| time.parse::<i64>().ok());
        if time_ms.is_some_and(|time_ms| time_ms <= until_ms) {
            disk.remove_dir_all(&path)?;
        }
    }
    Ok(())
}

/// Creates an empty file for the entries from `offset` on, which are about to be truncated. Deletes the oldest of these files.
pub(super) fn create_uncommitted_file(
    world: &World,
    dir: &Path,
    offset: i64,
) -> io::Result<(PathBuf, Arc<dyn File>)> {
    let disk = &*world.disk;
    let mut kept = named(disk, dir, false)?;
    kept.retain(|(name, _)| name.ends_with(UNCOMMITTED_SUFFIX));
    for (_, path) in kept.iter().rev().skip(UNCOMMITTED_FILES_MAX - 1) {
        disk.remove_file(path)?;
    }
    let path = dir.join(format!("{}-{offset}{UNCOMMITTED_SUFFIX}", world.clock.wall_ms()));
    let file = disk.open(&path, OpenMode::Truncate)?;
    Ok((path, file))
}

/// The files or the subdirectories, sorted by name.
fn named(disk: &dyn Disk, dir: &Path, is_dir: bool) -> io::Result<Vec<(String, PathBuf)>> {
    let entries = disk.read_dir(dir)?.into_iter().filter(|entry| entry.is_dir == is_dir);
    Ok(entries.filter_map(|entry| Some((entry.path.file_name()?.to_str()?.to_owned(), entry.path))).collect())
}
