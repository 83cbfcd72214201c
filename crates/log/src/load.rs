//! Opens a scanned partition directory, recovering the unflushed tail, producer state and epochs, and closes it.
//!
//! After a clean shutdown the files are trusted. Otherwise every batch in the segments from the recovery point on is verified,
//! the log is truncated after the last valid one, and the indexes of those segments are rebuilt.
use crate::error::LogError;
use crate::examine::{Examined, Trust};
use crate::integrity::Integrity;
use crate::partition_log::{Log, LogOptions, Writer};
use crate::producer::Producers;
use crate::replay::{read_snapshot, replay};
use crate::segment::FileKind;
use crate::tail::TailCache;
use base::{Mutex, OpenMode, RwLock, World};
use std::collections::{BTreeSet, VecDeque};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

/// The file with the leader epochs.
pub(crate) const EPOCHS_FILE: &str = "leader-epoch-checkpoint";

impl LogOptions {
    pub(crate) fn create_dir(&self) -> Result<(), LogError> {
        let LogOptions { world, dir, .. } = self;
        // Even for an existing directory, creating takes a lock on the log directory, which all startup threads share.
        if world.disk.exists(dir) {
            return Ok(());
        }
        world.disk.create_dir_all(dir).map_err(|error| LogError::io("creating", dir, error))
    }
}

impl Log {
    /// Opens or creates a partition directory. The caller must fsync the parent of a new directory, and can do that once for
    /// many.
    pub fn open(options: LogOptions) -> Result<Log, LogError> {
        options.create_dir()?;
        Log::examine(options, Trust::Flushed)?.open()
    }

    fn finish_opening(&self, epochs_changed: bool) -> Result<(), LogError> {
        let config = self.config();
        if self.segments.read().is_empty() {
            let fresh = self.create_segment(&config, self.log_end_offset())?;
            self.segments.write().insert(fresh.base_offset, fresh);
        }
        self.forget_writers_from(self.log_end_offset())?;
        self.remove_segment_ends(|end| end <= self.flushed_offset() || end > self.log_end_offset())?;
        self.active().aborted.trust_from(self.log_end_offset());
        // Appending compares with the largest timestamp so far.
        self.active().max_timestamp()?;
        if epochs_changed {
            self.save_epochs(&self.epochs.read())?;
        }
        let mut writer = self.writer.lock();
        writer.jitter_ms = self.draw_jitter(&config);
        self.load_producers(&mut writer)?;
        self.check_epoch_boundaries();
        // A node may open ten thousand logs at its start; most of them will be idle.
        self.segments.read().values().try_for_each(|segment| segment.release_indexes())
    }

    /// Rebuilds producer state from the latest valid snapshot and the batches after it. Also used after a truncation.
    pub(crate) fn load_producers(&self, writer: &mut Writer) -> Result<(), LogError> {
        let (log_start, log_end) = (self.log_start_offset(), self.log_end_offset());
        writer.producers.clear();
        writer.replayed_corruption = None;
        let expiration = self.config().producer_id_expiration_ms;
        let void = writer.snapshots.split_off(&log_end.saturating_add(1));
        void.iter().try_for_each(|offset| self.remove_file(&FileKind::Producers.path(&self.dir, *offset)))?;
        if !void.is_empty() {
            // If a removed snapshot reappeared after the log has grown again, it would describe the wrong transactions.
            self.sync_dir()?;
        }
        let from = self.restore_producers(writer)?.unwrap_or(log_start);
        if from < log_end {
            let mut reached = from;
            match self.verify_batches(from..log_end, &mut reached) {
                // The log stays online, because it may be the only replica. A repair truncates it and loads the producers again.
                Err(error @ LogError::Corrupt { .. }) => {
                    self.record_corruption(reached, &error);
                    writer.replayed_corruption = Some(reached);
                }
                result => result?,
            }
            for segment in self.segments_from(from) {
                let (end_offset, high_watermark) = (self.end_offset_of(&segment), self.high_watermark());
                replay(&segment, from..i64::MAX, end_offset, &mut writer.producers, high_watermark, |_| ())?;
            }
        }
        self.find_last_aborted()?;
        self.remove_stray_snapshots(writer)?;
        writer.producers.expire(self.world.clock.expiry_ms(), expiration);
        self.update_first_unstable(writer);
        Ok(())
    }

    /// Loads the latest valid snapshot that is within the log, and returns its offset.
    fn restore_producers(&self, writer: &mut Writer) -> Result<Option<i64>, LogError> {
        let offsets: Vec<i64> = writer.snapshots.range(self.log_start_offset()..).copied().collect();
        for offset in offsets.into_iter().rev() {
            match read_snapshot(&*self.world.disk, &self.dir, offset) {
                // A snapshot omits transactions whose marker is written but not yet committed, and those are still unstable.
                Ok(entries)
                    if offset > self.high_watermark()
                        && entries.iter().any(|(_, entry)| entry.has_had_marker()) => {}
                Ok(entries) => {
                    entries.into_iter().for_each(|(id, entry)| writer.producers.restore(id, entry));
                    return Ok(Some(offset));
                }
                Err(reason) => {
                    let path = FileKind::Producers.path(&self.dir, offset);
                    base::mark!("log.producer_snapshot_is_corrupt");
                    tracing::warn!(file = %path.display(), reason, "ignoring a producer snapshot");
                    writer.snapshots.remove(&offset);
                    self.remove_file(&path)?;
                }
            }
        }
        Ok(None)
    }

    /// Removes all snapshots written at a shutdown except the latest. Snapshots that belong to a segment are kept.
    fn remove_stray_snapshots(&self, writer: &mut Writer) -> Result<(), LogError> {
        let newest = writer.snapshots.last().copied();
        let segments = self.segments.read();
        let (kept, stray) = std::mem::take(&mut writer.snapshots)
            .into_iter()
            .partition(|offset| Some(*offset) == newest || segments.contains_key(offset));
        writer.snapshots = kept;
        let stray: BTreeSet<i64> = stray;
        stray.iter().try_for_each(|offset| self.remove_file(&FileKind::Producers.path(&self.dir, *offset)))
    }

    pub(crate) fn remove_file(&self, path: &Path) -> Result<(), LogError> {
        remove_file(&self.world, path)
    }

    /// Flushes the log, completes the indexes and writes a producer snapshot, so that the next startup can trust the files. All
    /// later operations fail.
    pub fn close(&self) -> Result<(), LogError> {
        self.check_open()?;
        let mut writer = self.writer.lock();
        self.mark(&mut writer)?;
        let log_end = self.log_end_offset();
        self.active().seal().map_err(|error| self.fail(error))?;
        self.write_producer_snapshot(&mut writer, log_end).map_err(|error| self.fail(error))?;
        if writer.snapshots.contains(&log_end) {
            let path = FileKind::Producers.path(&self.dir, log_end);
            self.world
                .disk
                .open(&path, OpenMode::ReadWrite)
                .and_then(|file| file.sync_data())
                .map_err(|error| self.fail(LogError::io("flushing", &path, error)))?;
        }
        drop(writer);
        self.flush()?;
        self.active().sync(true).map_err(|error| self.fail(error))?;
        self.sync_dir().map_err(|error| self.fail(error))?;
        self.closed.store(true, Ordering::Release);
        self.tail.lock().reset(log_end);
        Ok(())
    }

    /// Closes a log whose files are about to be removed, without flushing. All later operations fail. Waits for a running
    /// compaction, which accesses files by name and could otherwise modify a new log at the same path.
    pub fn discard(&self) {
        self.closed.store(true, Ordering::Release);
        let _cleaning = self.cleaning.lock();
        let _writer = self.writer.lock();
        let _flushing = self.flushing.lock();
        self.clear_corruption_report();
        self.tail.lock().reset(self.log_end_offset());
    }
}

impl Examined {
    /// Opens the scanned log, without its unreadable part.
    pub fn open(mut self) -> Result<Log, LogError> {
        self.repair()?;
        let (log_start, mut log_end) = (self.start_offset(), self.end_offset());
        let has_lost_records = self.damage().is_some_and(|damage| self.is_loss(damage));
        let Examined {
            options,
            has_set_aside,
            has_gaps_file,
            mut segments,
            mut epochs,
            stored_epochs,
            snapshots,
            segment_ends,
            offset_checksums,
            writers,
            uploaded_end,
            expired_end,
            has_corrupt_epochs,
            epoch_recovery,
            ..
        } = self;
        let LogOptions { world, dir, .. } = &options;
        if log_start > log_end {
            base::mark!("log.recovery_finds_nothing_after_log_start");
            // All remaining data is below the log start offset.
            for (base, _) in std::mem::take(&mut segments) {
                remove_segment_files(world, dir, base)?;
            }
            log_end = log_start;
        }
        // Entries that are only trimmed at the ends are trimmed again at every startup until the file is rewritten, so that is
        // not worth a flush. An append that would contradict such an entry rewrites the file first.
        let epochs_changed = epochs != stored_epochs || has_corrupt_epochs;
        let trimmed_epoch = epochs.latest().filter(|last| !epochs_changed && last.start_offset >= log_end);
        epochs.truncate_from_end(log_end);
        epochs.truncate_from_start(log_start);
        let flushed = if options.clean_shutdown { log_end } else { options.recovery_point.min(log_end) };
        let log = Log {
            dir: dir.clone(),
            partition: options.partition.clone(),
            writer: Mutex::new(Writer {
                producers: Producers::default(),
                replayed_corruption: None,
                snapshots,
                jitter_ms: 0,
                to_delete: VecDeque::new(),
                truncations: 0,
                cut_to: i64::MAX,
                unmarked: None,
                has_unsaved_files: false,
                trimmed_epoch,
                extent: None,
                last_header: None,
            }),
            flushing: Mutex::new(()),
            cleaning: Mutex::new(()),
            segments: RwLock::new(segments),
            segment_ends: Mutex::new(segment_ends),
            epochs: RwLock::new(epochs),
            epochs_unsaved: AtomicBool::new(false),
            writers: RwLock::new(writers),
            uploaded_end: RwLock::new(uploaded_end),
            expired_end: AtomicI64::new(expired_end),
            expiry_held_until_ms: AtomicI64::new(0),
            contiguous_from: AtomicI64::new(i64::MAX),
            tail: Mutex::new(TailCache::new(options.tail.clone(), log_end)),
            log_start: AtomicI64::new(log_start),
            log_end: AtomicI64::new(log_end),
            flushed: AtomicI64::new(flushed.max(0)),
            durable: AtomicI64::new(flushed.max(0)),
            journal: OnceLock::new(),
            high_watermark: AtomicI64::new(options.high_watermark.clamp(log_start, log_end)),
            first_unstable: AtomicI64::new(i64::MAX),
            last_aborted: AtomicI64::new(-1),
            flushed_at_ms: AtomicU64::new(world.clock.monotonic_ms()),
            dir_changed: AtomicBool::new(true),
            reserve: world.disk.reserve(dir),
            integrity: Integrity::new(log_end, has_set_aside, has_gaps_file, epoch_recovery.unconfirmed),
            offline: OnceLock::new(),
            closed: AtomicBool::new(false),
            config: RwLock::new(Arc::new(options.config)),
            world: options.world,
        };
        log.integrity.corruptions.add(has_lost_records.into());
        log.integrity.committed_truncations.add(has_lost_records.into());
        log.load_offset_checksums(offset_checksums)?;
        log.finish_opening(epochs_changed)?;
        log.record_wrong_epochs(&epoch_recovery.corrupt);
        Ok(log)
    }
}

pub(crate) fn remove_file(world: &World, path: &Path) -> Result<(), LogError> {
    match world.disk.remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(LogError::io("removing", path, error))
        }
        _ => Ok(()),
    }
}

pub(crate) fn remove_segment_files(world: &World, dir: &Path, base: i64) -> Result<(), LogError> {
    FileKind::ALL.into_iter().try_for_each(|kind| remove_file(world, &kind.path(dir, base)))
}
