//! Opens the znode log at startup: finds the newest intact snapshot, verifies the segments, and recovers from corruption.
//!
//! Invariant: files are modified only once it is certain that the node can start.
use super::{DAMAGE_MARK, DIR, FLUSHED_MARK, INSTALL_MARK, ZnodeLog};
use crate::log::abandoned;
use crate::log::committed;
use crate::log::corruption::{self, IsOnlyVoter, Known, RecoveryAction};
use crate::log::lineage::NEW_TIMELINE_MARK;
use crate::log::snapshot::{self, Preloaded, SnapshotFile};
use base::{Disk, Mutex, RwLock, World};
use log::{CleanupPolicy, Log, LogConfig, LogOptions, TailBudget, TopicPartition, Trust};
use quorum::LogOffset;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};
use tokio::sync::Notify;
use tree::TreeBuilder;

/// How much of the tail is cached for readers: a few thousand transactions. Readers that are further behind use the page cache.
const TAIL_CACHE_BYTES: u64 = 1 << 20;
/// How much of the segment is zero-filled in advance, so that most flushes only overwrite allocated blocks. The group commit that
/// triggers the fill waits for it: 1 MiB delayed one write in a hundred by two milliseconds.
const ZERO_FILL_BYTES: u64 = 256 << 10;
/// The checkpoint of the flushed offset and the marker of a snapshot installation each hold one number.
const OFFSET_FILE_BYTES_MAX: u64 = 64;

impl ZnodeLog {
    /// Opens the log below `dir` and loads the newest intact snapshot into `tree`. A corrupt snapshot is set aside, and the log
    /// is replayed from an older one. Corruption before the newest intact snapshot is harmless: the log then starts at that
    /// snapshot's end. Files are modified only once it is certain that the node can start.
    pub(crate) fn open(
        world: World,
        dir: &Path,
        segment_bytes: u32,
        history: u64,
        is_only_voter: IsOnlyVoter<'_>,
        tree: Option<&mut TreeBuilder>,
    ) -> io::Result<ZnodeLog> {
        ZnodeLog::open_preloaded(world, dir, segment_bytes, history, is_only_voter, tree, None)
    }

    /// Like `open`, but does not read the snapshot again if `preloaded` has it.
    pub(crate) fn open_preloaded(
        world: World,
        dir: &Path,
        segment_bytes: u32,
        history: u64,
        is_only_voter: IsOnlyVoter<'_>,
        tree: Option<&mut TreeBuilder>,
        preloaded: Option<Preloaded>,
    ) -> io::Result<ZnodeLog> {
        let (parent, dir) = (dir, dir.join(DIR));
        let disk = &*world.disk;
        disk.create_dir_all(&dir)?;
        // Always fsync, because the process that created the directory may have been killed before doing so.
        disk.sync_dir(parent)?;
        let was_set_aside = abandoned::set_aside_if_diverged(&world, &dir)?;
        let Found { whole: snapshots, damaged } = find_snapshots(&world, &dir, tree, preloaded)?;
        let end = snapshots.last().map_or(LogOffset::default(), |snapshot| snapshot.end);
        // The entries in a snapshot were flushed before the snapshot, so even a corrupt snapshot proves how far the log reached.
        let covered = damaged.iter().filter_map(|path| snapshot::end_of(path)).map(|end| end.offset);
        let flushed = covered.chain(noted_flushed(disk, &dir)?).fold(end.offset, i64::max);
        let options = LogOptions {
            world: world.clone(),
            dir: dir.clone(),
            partition: TopicPartition::new(crate::log::ZNODES_TOPIC, 0),
            config: log_config(segment_bytes),
            clean_shutdown: false,
            recovery_point: flushed,
            log_start_offset: 0,
            high_watermark: 0,
            tail: TailBudget::new(TAIL_CACHE_BYTES, TAIL_CACHE_BYTES),
        };
        // Verify everything even after a clean shutdown, because data can be corrupted at rest.
        let examined =
            Log::examine(options, Trust::Nothing { needed_from: end.offset }).map_err(io::Error::other)?;
        if examined.start_offset() > end.offset && examined.end_offset() >= end.offset {
            let message = format!(
                "__znodes starts at offset {} but its newest intact snapshot ends at {}; the offsets in \
                 between are missing. Nothing was changed. If other nodes have the data, start this \
                 node with an empty data directory; otherwise repair the newest snapshot in {}, or \
                 restore that directory from a backup",
                examined.start_offset(),
                end.offset,
                dir.display()
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
        let was_damaged = disk.exists(&dir.join(DAMAGE_MARK));
        let snapshot = snapshots.last().map(|snapshot| &**snapshot);
        let was_installing = was_installing(disk, &dir, end.offset);
        let verdict = corruption::assess(
            &examined,
            &Known { disk, dir: &dir, snapshot, flushed, was_damaged, was_installing },
            is_only_voter,
        )?;
        // The node will start, so files may be modified from here on.
        snapshot::remove_unfinished(disk, &dir)?;
        if matches!(verdict, RecoveryAction::Accepted(_)) {
            disk.write_file_atomic(&dir.join(NEW_TIMELINE_MARK), b"")?;
        }
        let all_control_offsets = examined.control_offsets().to_vec();
        let log = examined.open().map_err(io::Error::other)?;
        // A log that was being replaced can end exactly at the snapshot's offset, with other entries or outdated epochs.
        if log.log_end_offset() < end.offset || (was_installing && log.log_end_offset() == end.offset) {
            base::mark!("ensemble.log_ends_before_snapshot");
            log.truncate_fully_and_start_at(end.offset).map_err(io::Error::other)?;
        }
        log.flush().map_err(io::Error::other)?;
        abandoned::remove_mark(disk, &dir.join(INSTALL_MARK))?;
        debug_assert!(log.log_end_offset() >= end.offset, "the log ends before the newest snapshot");
        let noted = committed::noted(disk, &dir).filter(|end| is_in(&log, *end));
        if let Some(committed) = noted {
            log.advance_high_watermark(committed.offset);
        }
        let appended = AtomicU64::new(log.size());
        let history = i64::try_from(history).unwrap_or(i64::MAX);
        let snapshots = RwLock::new(snapshots);
        let fetched = Mutex::default();
        let noting = Mutex::new(true);
        let mut znode_log = ZnodeLog {
            world,
            dir,
            log,
            snapshots,
            recent_segments: RwLock::new(Vec::new()),
            found_unusable: Notify::new(),
            fetched,
            noting,
            history,
            appended,
            archiving: Mutex::default(),
            control_offsets: Vec::new(),
            patches_end: AtomicI64::new(0),
            epochs: Mutex::default(),
            is_abandoned: AtomicBool::new(false),
            was_set_aside,
        };
        let control_offsets = znode_log.find_patches(&all_control_offsets);
        znode_log.control_offsets.extend(control_offsets.iter().filter(|offset| **offset >= end.offset));
        znode_log.load_epoch_history(control_offsets);
        if verdict == RecoveryAction::Fetch {
            base::mark!("ensemble.flushed_entries_are_lost");
            tracing::error!(
                end = znode_log.end(),
                flushed,
                "__znodes lost entries that were flushed; fetching them from the leader"
            );
            znode_log.note_damage()?;
        }
        if verdict != RecoveryAction::Whole {
            znode_log.note_flushed()?;
        }
        for path in damaged {
            snapshot::set_aside(&*znode_log.world.disk, &path)?;
        }
        if let RecoveryAction::Accepted(acceptance) = verdict {
            base::mark!("ensemble.loss_is_accepted");
            tracing::warn!(
                end = znode_log.end(),
                "continuing without the lost __znodes entries, as the operator confirmed"
            );
            znode_log.forget_damage()?;
            znode_log.world.disk.remove_file(&acceptance)?;
        }
        for offsets in znode_log.catalog()?.archived_segments {
            znode_log.add_recent_segment(offsets);
        }
        Ok(znode_log)
    }
}

/// Whether the log contains the entry before `end`, and therefore the same entries up to it.
fn is_in(log: &Log, end: LogOffset) -> bool {
    (log.log_start_offset() + 1..=log.log_end_offset()).contains(&end.offset)
        && log.epoch_at(end.offset - 1) == Some(end.epoch)
}

/// Whether the previous process was replacing the log with a received snapshot that ends at `end`. An unreadable marker counts as
/// absent, so the node then assumes that it has lost entries.
fn was_installing(disk: &dyn Disk, dir: &Path, end: i64) -> bool {
    let mark = dir.join(INSTALL_MARK);
    disk.exists(&mark)
        && disk.read_file(&mark, OFFSET_FILE_BYTES_MAX).is_ok_and(|it| it == end.to_string().into_bytes())
}

/// Reads the checkpoint of the flushed offset.
fn noted_flushed(disk: &dyn Disk, dir: &Path) -> io::Result<Option<i64>> {
    let mark = dir.join(FLUSHED_MARK);
    if !disk.exists(&mark) {
        return Ok(None);
    }
    let content = disk.read_file(&mark, OFFSET_FILE_BYTES_MAX)?;
    let noted = std::str::from_utf8(&content).ok().and_then(|text| text.trim().parse().ok());
    let unreadable = || {
        let message = format!(
            "{} is corrupt: it contains no valid offset. Delete it and restart; corruption in the most \
             recently flushed entries will then be treated as a torn write",
            mark.display()
        );
        io::Error::new(io::ErrorKind::InvalidData, message)
    };
    noted.map(Some).ok_or_else(unreadable)
}

/// The snapshots in a directory.
struct Found {
    /// Oldest first.
    whole: Vec<Arc<SnapshotFile>>,
    damaged: Vec<PathBuf>,
}

/// Checks the snapshots in a directory and restores the newest intact one. A snapshot with its final name was complete and
/// flushed, so an unreadable one is corrupt.
fn find_snapshots(
    world: &World,
    dir: &Path,
    mut tree: Option<&mut TreeBuilder>,
    mut preloaded: Option<Preloaded>,
) -> io::Result<Found> {
    let mut found = Found { whole: Vec::new(), damaged: Vec::new() };
    for path in snapshot::list(&*world.disk, dir)? {
        let loaded = preloaded.take().and_then(|it| it.take_as(&path, tree.as_deref_mut()?));
        match loaded.map_or_else(|| SnapshotFile::load(world, &path, tree.as_deref_mut()), Ok) {
            Ok(snapshot) => {
                found.whole.push(Arc::new(snapshot));
                tree = None;
            }
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::error!(%error, "a snapshot of __znodes is corrupt; check the disk");
                base::mark!("ensemble.snapshot_is_corrupt");
                found.damaged.push(path);
                if let Some(tree) = &mut tree {
                    **tree = TreeBuilder::new();
                }
            }
            Err(error) => return Err(error),
        }
    }
    found.whole.reverse();
    Ok(found)
}

/// Only snapshots remove records from this topic, and only the writer thread decides when to flush.
fn log_config(segment_bytes: u32) -> LogConfig {
    LogConfig {
        segment_bytes: u64::from(segment_bytes),
        segment_ms: i64::MAX,
        retention_ms: -1,
        retention_bytes: -1,
        cleanup: CleanupPolicy { delete: false, compact: false },
        max_message_bytes: u64::from(i32::MAX as u32),
        zero_fill_bytes: ZERO_FILL_BYTES,
        // Readers keep their files open, and a delay would hold the space until the next snapshot.
        file_delete_delay_ms: 0,
        ..LogConfig::default()
    }
}
