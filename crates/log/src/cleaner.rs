//! Compaction: retains only the latest record of each key, at its original offset.
//!
//! A cleaning reads the keys of the dirty range into a map, rewrites all segments up to the end of that range, merging small
//! ones, and swaps the results in. It retains tombstones until their delete horizon (KIP-534), markers until a delete horizon
//! that is set after the last record of their transaction is removed, other control records, and the last batch of every active
//! producer even if it is empty. Records of aborted transactions are removed and do not supersede other records. It never touches
//! the active segment, offsets at or after the last stable offset, or records younger than `min.compaction.lag.ms`.
//!
//! Invariant: a delete horizon counts only if a cleaning of this log has set it. A batch can arrive with the horizon of a leader or
//! a source, while this log still serves the records that the tombstone or marker applies to.
//!
//! Crash safety: results are written as `.cleaned` files, which a restart discards. They are fsynced and renamed to `.swap`,
//! after which a restart completes the swap.

mod evidence;
mod expired_end;
mod transactions;

pub(crate) use expired_end::parse_expired_end;

use crate::aborted::Aborted;
use crate::batch::Batch;
use crate::builder::BatchBuilder;
use crate::compression::{Codec, Compression};
use crate::config::LogConfig;
use crate::error::LogError;
use crate::header::{BatchHeader, CONTROL_BIT, LOG_APPEND_TIME_BIT, TRANSACTIONAL_BIT};
use crate::marker::MarkerOutcome;
use crate::offset_checksum::OffsetChecksum;
use crate::offset_map::OffsetMap;
use crate::partition_log::{Log, Writer};
use crate::piece::Piece;
use crate::records::{RecordView, Scratch};
use crate::replay::read_snapshot;
use crate::segment::{CLEANED_SUFFIX, FileKind, SWAP_SUFFIX, Segment, with_suffix};
use crate::verify::VerifiedScan;
use base::reserve::Priority;
use bytes::Bytes;
use std::collections::HashMap;

use std::sync::Arc;
use transactions::Transactions;

/// Bytes of rewritten batches that are written together.
const WRITE_BYTES: usize = 1 << 20;

/// Returns what remains of a batch, which it gets with its segment and position.
type BatchFilter<'a> = dyn FnMut(&Segment, u64, Batch) -> Result<Option<Batch>, LogError> + 'a;

/// The range of a log that can be compacted.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Cleanable {
    /// The first offset that compaction has not seen.
    pub first_dirty: i64,
    /// The first offset that it must not touch yet.
    pub first_uncleanable: i64,
    /// Bytes before `first_dirty`.
    pub clean_bytes: u64,
    /// Bytes between the two offsets.
    pub cleanable_bytes: u64,
    /// Whether `max.compaction.lag.ms` has passed for any part of the range.
    pub overdue: bool,
    /// Whether tombstones and markers are retained after their delete horizon. The caller sets this if another replica may lack them.
    pub ignores_delete_horizons: bool,
}

impl Cleanable {
    /// The share of dirty bytes, from 0 to 1.
    pub fn ratio(&self) -> f64 {
        let total = self.clean_bytes + self.cleanable_bytes;
        if total == 0 { 0.0 } else { self.cleanable_bytes as f64 / total as f64 }
    }

    /// Whether a cleaning is due under `min.cleanable.dirty.ratio` or `max.compaction.lag.ms`.
    pub fn is_due(&self, config: &LogConfig) -> bool {
        self.cleanable_bytes > 0 && (self.overdue || self.ratio() > config.min_cleanable_dirty_ratio)
    }
}

/// The result of a cleaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cleaned {
    /// Where the next cleaning begins, for the checkpoint [`crate::Checkpoint::Cleaner`].
    pub first_dirty: i64,
    /// The size of the rewritten segments before cleaning.
    pub bytes_before: u64,
    /// Their size after cleaning.
    pub bytes_after: u64,
    /// Records that were removed.
    pub records_removed: u64,
}

/// Decides which records to retain while segments are rewritten.
struct RetentionFilter {
    map: OffsetMap,
    /// The first offset that no earlier cleaning has covered.
    first_dirty: i64,
    /// The time from which new delete horizons count.
    now_ms: i64,
    /// Delete horizons up to this time have passed.
    expiry_ms: i64,
    delete_retention_ms: i64,
    producers: HashMap<i64, LastOfProducer>,
    transactions: Transactions,
    removed: u64,
    /// The offset after the last tombstone or marker that was removed because it has expired.
    expired_end: i64,
}

/// The batch from which an active producer's state is restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LastOfProducer {
    /// The batch that ends at this offset.
    Batch(i64),
    /// A marker, because the producer has written no data in this epoch.
    Marker(i16),
}

impl Log {
    /// The range that can be compacted. `checkpoint` is where the last cleaning ended.
    pub fn cleanable(&self, checkpoint: Option<i64>) -> Result<Cleanable, LogError> {
        self.check_open()?;
        let config = self.config();
        let stable = self.last_stable_offset();
        let now = self.world.clock.expiry_ms();
        let segments: Vec<Arc<Segment>> = self.segments.read().values().cloned().collect();
        let active = segments.last().map_or(0, |segment| segment.base_offset);
        let start = self.log_start_offset();
        let cut_to = self.writer.lock().cut_to;
        let known = checkpoint.map(|offset| offset.min(cut_to));
        // A checkpoint outside the log predates a truncation or deletion.
        let first_dirty = known.filter(|offset| (start..=active).contains(offset)).unwrap_or(start);
        let mut first_uncleanable = active.min(stable);
        let mut cleanable = Cleanable {
            first_dirty,
            first_uncleanable,
            clean_bytes: 0,
            cleanable_bytes: 0,
            overdue: false,
            ignores_delete_horizons: false,
        };
        for (position, segment) in segments.iter().enumerate() {
            let end = segments.get(position + 1).map_or(i64::MAX, |next| next.base_offset);
            if end <= first_dirty {
                cleanable.clean_bytes += segment.size();
                continue;
            }
            let lag = config.min_compaction_lag_ms;
            if lag > 0 && segment.max_timestamp()?.timestamp > now.saturating_sub(lag) {
                first_uncleanable = first_uncleanable.min(segment.base_offset);
            }
            if segment.base_offset >= first_uncleanable {
                break;
            }
            cleanable.cleanable_bytes += segment.size();
            let oldest = segment.first_timestamp()?;
            cleanable.overdue |= config.max_compaction_lag_ms < i64::MAX
                && oldest.is_some_and(|oldest| oldest < now.saturating_sub(config.max_compaction_lag_ms));
        }
        cleanable.first_uncleanable = first_uncleanable.max(first_dirty);
        Ok(cleanable)
    }

    /// Compacts up to `dirty.first_uncleanable`, or until the key map of `dedupe_bytes` is full. Appends and reads continue
    /// concurrently. If the segments being cleaned are truncated or deleted, the cleaning aborts without a change.
    pub fn clean(&self, dirty: &Cleanable, dedupe_bytes: u64) -> Result<Cleaned, LogError> {
        let _cleaning = self.cleaning.lock();
        self.check_open()?;
        let config = self.config();
        let truncations = self.writer.lock().truncations;
        // A truncation since `dirty` was computed may have reopened a transaction.
        let first_uncleanable = dirty.first_uncleanable.min(self.last_stable_offset());
        let dirty = &Cleanable { first_uncleanable, ..*dirty };
        let transactions = Transactions::new(self.collect_aborted(0, first_uncleanable, true)?);
        let mut filter = RetentionFilter {
            map: self.build_map(dirty, &transactions, dedupe_bytes, truncations)?,
            first_dirty: dirty.first_dirty,
            transactions,
            now_ms: self.world.clock.wall_ms(),
            expiry_ms: if dirty.ignores_delete_horizons || self.is_expiry_held() {
                i64::MIN
            } else {
                self.world.clock.expiry_ms()
            },
            delete_retention_ms: config.delete_retention_ms,
            producers: self.active_producers(),
            removed: 0,
            expired_end: 0,
        };
        let end = filter.map.latest() + 1;
        let mut cleaned =
            Cleaned { first_dirty: dirty.first_dirty, bytes_before: 0, bytes_after: 0, records_removed: 0 };
        if end <= dirty.first_dirty {
            return Ok(cleaned);
        }
        let groups = self.group_segments(end, &config);
        // A record is removed only once its successor is durable, and so is the successor's commit marker, which can be in the
        // active segment. This also removes the recorded ends of the segments.
        self.flush()?;
        for group in groups {
            cleaned.bytes_before += group.iter().map(|segment| segment.size()).sum::<u64>();
            let mut retain = |segment: &Segment, position, batch| filter.filter(segment, position, batch);
            let result = self.rewrite_or_discard(&group, &mut retain, &config, truncations)?;
            if !self.replace_group(&group, &result, filter.expired_end, &config, truncations)? {
                return Ok(cleaned);
            }
            cleaned.bytes_after += result.size();
        }
        cleaned.first_dirty = end;
        cleaned.records_removed = filter.removed;
        let mut writer = self.writer.lock();
        // The log start offset may have passed the truncation. This cleaning has then covered all later records too.
        if writer.truncations == truncations
            && writer.cut_to.max(self.log_start_offset()) >= dirty.first_dirty
        {
            writer.cut_to = i64::MAX;
        }
        Ok(cleaned)
    }

    fn active_producers(&self) -> HashMap<i64, LastOfProducer> {
        let writer = self.writer.lock();
        let entries = writer.producers.entries().iter();
        let lasts = entries.map(|(id, entry)| match entry.batches.back() {
            Some(batch) => (*id, LastOfProducer::Batch(batch.last_offset)),
            None => (*id, LastOfProducer::Marker(entry.epoch)),
        });
        lasts.collect()
    }

    /// Reads the keys of the dirty part.
    fn build_map(
        &self,
        dirty: &Cleanable,
        transactions: &Transactions,
        dedupe_bytes: u64,
        truncations: u64,
    ) -> Result<OffsetMap, LogError> {
        let mut map = OffsetMap::new(dedupe_bytes);
        for segment in self.segments_from(dirty.first_dirty) {
            if segment.base_offset >= dirty.first_uncleanable {
                break;
            }
            let mut scan = self.scan_from(&segment, segment.base_offset)?;
            while let Some((position, batch)) = self.next_batch(&segment, &mut scan, truncations)? {
                let header = batch.header();
                if header.last_offset() < dirty.first_dirty {
                    continue;
                }
                if header.base_offset >= dirty.first_uncleanable {
                    return Ok(map);
                }
                if !header.is_control()
                    && !transactions.is_aborted(header)
                    && !map_batch(&mut map, &segment, position, &batch, dirty.first_dirty)?
                {
                    return Ok(map);
                }
                map.set_latest(header.last_offset());
            }
        }
        Ok(map)
    }

    /// The next batch of a segment that is being cleaned. Corruption is an error, because all data after it would be lost with
    /// the old segment. A concurrent truncation can also cut the batch being read; the cleaning detects that and aborts.
    fn next_batch(
        &self,
        segment: &Segment,
        scan: &mut VerifiedScan<'_>,
        truncations: u64,
    ) -> Result<Option<(u64, Batch)>, LogError> {
        // Deleting the log waits for the cleaning, so stop early.
        self.check_open()?;
        scan.step().or_else(|error| {
            self.fail_unless_outdated(segment, scan.reached_offset(), error, truncations).map(|()| None)
        })
    }

    /// Records and returns a read error at `offset`, unless the segment has changed since the cleaning began.
    fn fail_unless_outdated(
        &self,
        segment: &Segment,
        offset: i64,
        error: LogError,
        truncations: u64,
    ) -> Result<(), LogError> {
        let writer = self.writer.lock();
        if writer.truncations != truncations || !self.is_current(segment) {
            return Ok(());
        }
        self.record_corruption(offset, &error);
        Err(error)
    }

    /// Groups the segments that begin before `end`, so that each group fits into one segment under the current configuration.
    fn group_segments(&self, end: i64, config: &LogConfig) -> Vec<Vec<Arc<Segment>>> {
        let segments: Vec<Arc<Segment>> = self.segments.read().values().cloned().collect();
        let candidates = segments.len().saturating_sub(1);
        let mut groups: Vec<Vec<Arc<Segment>>> = Vec::new();
        let mut size = 0;
        for (position, segment) in segments.iter().take(candidates).enumerate() {
            if segment.base_offset >= end {
                break;
            }
            let last = segments[position + 1].base_offset - 1;
            size += segment.size();
            match groups.last_mut() {
                Some(group) if size <= config.segment_bytes && group[0].covers(last) => {
                    group.push(segment.clone())
                }
                _ => {
                    size = segment.size();
                    groups.push(vec![segment.clone()]);
                }
            }
        }
        groups
    }

    /// Writes the retained records of a group to a new segment and fsyncs it.
    fn rewrite(
        &self,
        group: &[Arc<Segment>],
        filter: &mut BatchFilter<'_>,
        config: &LogConfig,
        truncations: u64,
    ) -> Result<Segment, LogError> {
        let base = group[0].base_offset;
        let result = Segment::create(&self.world, &self.dir, base, CLEANED_SUFFIX, None)?;
        let mut pending = Vec::new();
        let mut pending_bytes = 0;
        for segment in group {
            let aborted = self.aborted_in(segment, segment.base_offset)?;
            let aborted: HashMap<i64, &Aborted> = aborted.iter().map(|one| (one.last_offset, one)).collect();
            let mut scan = self.scan_from(segment, segment.base_offset)?;
            while let Some((position, batch)) = self.next_batch(segment, &mut scan, truncations)? {
                let Some(kept) = filter(segment, position, batch)? else { continue };
                // Without its marker, an entry would hide the producer's later transactions from readers.
                if let Some(aborted) =
                    MarkerOutcome::of(&kept).and_then(|_| aborted.get(&kept.header().base_offset))
                {
                    result.aborted.append(**aborted)?;
                }
                pending_bytes += kept.size();
                pending.push(kept);
                if pending_bytes >= WRITE_BYTES {
                    let _admission = self.admit(Priority::Low, pending_bytes as u64)?;
                    result
                        .append(&Piece::all_of(&pending).collect::<Vec<_>>(), config.index_interval_bytes)?;
                    pending.clear();
                    pending_bytes = 0;
                }
            }
            // The result gets a new checksum, which would hide a wrong base offset.
            if let Err(error) = segment.verify_offset_checksum() {
                self.fail_unless_outdated(segment, segment.base_offset, error, truncations)?;
            }
        }
        if !pending.is_empty() {
            let _admission = self.admit(Priority::Low, pending_bytes as u64)?;
            result.append(&Piece::all_of(&pending).collect::<Vec<_>>(), config.index_interval_bytes)?;
        }
        result.seal()?;
        result.sync(true)?;
        Ok(result)
    }

    /// Removes a cleaned segment that will not be swapped in.
    fn remove_result(&self, base: i64) -> Result<(), LogError> {
        let kinds = [FileKind::Log, FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::TransactionIndex];
        let path = |kind: FileKind| with_suffix(&kind.path(&self.dir, base), CLEANED_SUFFIX);
        kinds.into_iter().try_for_each(|kind| self.remove_file(&path(kind)))
    }

    /// As [`Log::rewrite`], but leaves no files after an error.
    fn rewrite_or_discard(
        &self,
        group: &[Arc<Segment>],
        filter: &mut BatchFilter<'_>,
        config: &LogConfig,
        truncations: u64,
    ) -> Result<Segment, LogError> {
        let result = self.rewrite(group, filter, config, truncations);
        if result.is_err() {
            // Free the space if the disk is full, or the next write to every other log would fail.
            self.remove_result(group[0].base_offset)?;
        }
        result
    }

    /// Swaps a rewritten group in, which lacks expired records up to `expired_end`. Returns false if the group changed meanwhile.
    fn replace_group(
        &self,
        group: &[Arc<Segment>],
        result: &Segment,
        expired_end: i64,
        config: &LogConfig,
        truncations: u64,
    ) -> Result<bool, LogError> {
        let base = group[0].base_offset;
        let checksum = result.extended_offset_checksum();
        let mut writer = self.writer.lock();
        if writer.truncations != truncations
            || !group.iter().all(|segment| self.is_current(segment))
            || (expired_end > self.expired_end() && self.is_expiry_held())
        {
            base::mark!("log.compaction_is_outdated");
            self.remove_result(base)?;
            return Ok(false);
        }
        let cancelled = {
            let _flushing = self.flushing.lock();
            self.check_open().and_then(|()| self.cancel_journal_entries())
        };
        if let Err(error) =
            cancelled.and_then(|()| self.change_expired_end(&mut writer, |before| before.max(expired_end)))
        {
            self.remove_result(base)?;
            return Err(error);
        }
        let end = group.last().map_or(base, |last| self.end_offset_of(last));
        debug_assert!(
            group.iter().all(|it| it.base_offset < self.active().base_offset),
            "compaction replaces the active segment"
        );
        self.allow_gaps_below(&mut writer, end)?;
        // The file may be missing because the disk was full. Recovery needs it to accept the gaps.
        self.create_extent_marker(&mut writer)?;
        self.swap(&mut writer, group, result, checksum, config).map_err(|error| self.fail(error))?;
        Ok(true)
    }

    /// Whether the segment has been neither deleted nor replaced.
    pub(crate) fn is_current(&self, segment: &Segment) -> bool {
        self.segments
            .read()
            .get(&segment.base_offset)
            .is_some_and(|current| std::ptr::eq(&**current, segment))
    }

    /// Whether the producer snapshot at `offset` remains valid when later markers are removed. A transaction that is open in the
    /// snapshot would never end.
    fn is_valid_without_markers(&self, offset: i64) -> bool {
        read_snapshot(&*self.world.disk, &self.dir, offset)
            .is_ok_and(|entries| entries.iter().all(|(_, entry)| entry.transaction_first_offset.is_none()))
    }

    /// Replaces `group` with its cleaned segment.
    fn swap(
        &self,
        writer: &mut Writer,
        group: &[Arc<Segment>],
        result: &Segment,
        checksum: Option<OffsetChecksum>,
        config: &LogConfig,
    ) -> Result<(), LogError> {
        let base = group[0].base_offset;
        let rename = |kind: FileKind, from: &str, to: &str| {
            let path = kind.path(&self.dir, base);
            let source = with_suffix(&path, from);
            let renamed = self.world.disk.rename(&source, &with_suffix(&path, to));
            renamed.map_err(|error| LogError::io("renaming", &source, error))
        };
        let sync_dir = || {
            self.world.disk.sync_dir(&self.dir).map_err(|error| LogError::io("flushing", &self.dir, error))
        };
        // Rename the log file last: once it has the `.swap` suffix, a restart treats the result as complete.
        let kinds = [FileKind::TransactionIndex, FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::Log];
        let kinds = &kinds[usize::from(!result.aborted.exists())..];
        group.iter().try_for_each(|segment| self.remove_offset_checksum(segment))?;
        sync_dir()?;
        kinds.iter().try_for_each(|kind| rename(*kind, CLEANED_SUFFIX, SWAP_SUFFIX))?;
        sync_dir()?;
        let keep_producers = writer.snapshots.contains(&base) && self.is_valid_without_markers(base);
        let snapshot = FileKind::Producers.path(&self.dir, base);
        let kept = with_suffix(&snapshot, SWAP_SUFFIX);
        if keep_producers {
            self.world
                .disk
                .rename(&snapshot, &kept)
                .map_err(|error| LogError::io("renaming", &snapshot, error))?;
        }
        for segment in group {
            self.rename_segment_for_deletion(writer, segment, config)?;
        }
        if keep_producers {
            self.world
                .disk
                .rename(&kept, &snapshot)
                .map_err(|error| LogError::io("renaming", &kept, error))?;
            writer.snapshots.insert(base);
        }
        kinds.iter().try_for_each(|kind| rename(*kind, SWAP_SUFFIX, ""))?;
        let fresh = Arc::new(Segment::open(&self.world, &self.dir, base, "")?);
        if let Some(checksum) = checksum.filter(|_| writer.extent.is_some()) {
            self.save_offset_checksum(&fresh, checksum)?;
        }
        sync_dir()?;
        fresh.aborted.copy_checksum_from(&result.aborted);
        let mut segments = self.segments.write();
        for segment in group {
            segments.remove(&segment.base_offset);
        }
        segments.insert(base, fresh);
        Ok(())
    }
}

fn corrupt(segment: &Segment, position: u64, reason: impl ToString) -> LogError {
    LogError::corrupt(segment.path(), position, reason)
}

/// Adds a batch's keys to the map. Returns false if the map is full.
fn map_batch(
    map: &mut OffsetMap,
    segment: &Segment,
    position: u64,
    batch: &Batch,
    from: i64,
) -> Result<bool, LogError> {
    let mut scratch = Scratch::new();
    for record in batch.records(&mut scratch).map_err(|fault| corrupt(segment, position, fault))? {
        let record = record.map_err(|fault| corrupt(segment, position, fault))?;
        if record.offset >= from
            && let Some(key) = record.key
            && !map.put(key, record.offset)
        {
            return Ok(false);
        }
    }
    Ok(true)
}

impl RetentionFilter {
    /// Filters a batch. The result is the whole batch, a batch with fewer records, an empty batch, or nothing.
    fn filter(&mut self, segment: &Segment, position: u64, batch: Batch) -> Result<Option<Batch>, LogError> {
        let header = *batch.header();
        if header.base_offset > self.map.latest() {
            return Ok(Some(batch));
        }
        if header.is_control() {
            return self.filter_control(batch).map_err(|reason| corrupt(segment, position, reason));
        }
        self.transactions.note_batch(&header);
        if self.transactions.is_aborted(&header) {
            self.removed += header.record_count.max(0).unsigned_abs() as u64;
            return Ok(self.emptied(&header));
        }
        let mut scratch = Scratch::new();
        let mut kept = Vec::new();
        let mut tombstones = false;
        let mut seen = 0;
        for record in batch.records(&mut scratch).map_err(|fault| corrupt(segment, position, fault))? {
            let record = record.map_err(|fault| corrupt(segment, position, fault))?;
            seen += 1;
            if self.keeps(&header, &record) {
                tombstones |= record.value.is_none();
                kept.push(record);
            }
        }
        self.removed += seen - kept.len() as u64;
        if kept.is_empty() {
            return Ok(self.emptied(&header));
        }
        let horizon = match self.own_horizon(&header) {
            None if tombstones => Some(self.new_horizon()),
            _ => header.delete_horizon_ms(),
        };
        if kept.len() as u64 == seen && horizon == header.delete_horizon_ms() {
            return Ok(Some(batch.clone()));
        }
        rebuild(&header, &kept, horizon).map(Some).map_err(|error| corrupt(segment, position, error))
    }

    /// Filters a control batch. A marker whose transaction has no batches left gets a delete horizon, and is removed after it.
    fn filter_control(&mut self, batch: Batch) -> Result<Option<Batch>, String> {
        let header = *batch.header();
        if header.is_transactional() && header.record_count == 0 {
            return Ok(self.emptied(&header));
        }
        let is_last =
            self.producers.get(&header.producer_id) == Some(&LastOfProducer::Marker(header.producer_epoch));
        if MarkerOutcome::of(&batch).is_none() {
            return Ok(Some(batch));
        }
        let is_needed = self.transactions.note_marker(&header) || is_last;
        let horizon = match self.own_horizon(&header) {
            // A copied horizon is renewed and not removed, because it shows that the batch is not the original one.
            _ if is_needed => header.delete_horizon_ms().map(|_| self.new_horizon()),
            Some(horizon) if horizon <= self.expiry_ms => {
                self.removed += 1;
                self.expired_end = header.next_offset();
                return Ok(self.emptied(&header));
            }
            horizon => horizon.or(Some(self.new_horizon())),
        };
        if horizon == header.delete_horizon_ms() {
            return Ok(Some(batch));
        }
        let mut scratch = Scratch::new();
        let records: Result<Vec<_>, _> = batch.records(&mut scratch).and_then(Iterator::collect);
        let rebuilt = rebuild(&header, &records.map_err(|fault| fault.to_string())?, horizon);
        rebuilt.map(Some).map_err(|error| error.to_string())
    }

    fn new_horizon(&self) -> i64 {
        self.now_ms.saturating_add(self.delete_retention_ms)
    }

    /// The delete horizon of a batch, if an earlier cleaning of this log has set it.
    fn own_horizon(&self, header: &BatchHeader) -> Option<i64> {
        header.delete_horizon_ms().filter(|_| header.last_offset() < self.first_dirty)
    }

    fn keeps(&mut self, header: &BatchHeader, record: &RecordView<'_>) -> bool {
        if record.offset > self.map.latest() {
            return true;
        }
        // Records without a key are dropped. They may have been written before the topic became compacted.
        let Some(key) = record.key else { return false };
        let latest = self.map.get(key).is_none_or(|newest| record.offset >= newest);
        let lasting =
            record.value.is_some() || self.own_horizon(header).is_none_or(|horizon| self.expiry_ms < horizon);
        if latest && !lasting {
            self.expired_end = record.offset + 1;
        }
        latest && lasting
    }

    /// Handles a batch whose records are all removed. Its header is retained if producer state is restored from it, or if it is
    /// transactional and the last batch of the cleaned range, so that a consumer can advance past the removed offsets
    /// (KAFKA-17076).
    fn emptied(&self, header: &BatchHeader) -> Option<Batch> {
        let last = header.last_offset();
        let is_last_of_producer =
            self.producers.get(&header.producer_id) == Some(&LastOfProducer::Batch(last));
        (is_last_of_producer || (header.is_transactional() && last == self.map.latest()))
            .then(|| empty_batch(header))
    }
}

/// The batch's header without its records. Offsets and sequence numbers are preserved.
fn empty_batch(header: &BatchHeader) -> Batch {
    let kept_bits = LOG_APPEND_TIME_BIT | TRANSACTIONAL_BIT | CONTROL_BIT;
    let header = BatchHeader {
        attributes: header.attributes & kept_bits,
        base_timestamp: header.max_timestamp,
        record_count: 0,
        ..*header
    };
    Batch::assemble(header, Bytes::new())
}

fn rebuild(
    header: &BatchHeader,
    records: &[RecordView<'_>],
    horizon: Option<i64>,
) -> Result<Batch, crate::builder::BuildError> {
    let codec = header.codec().unwrap_or(Codec::None);
    let mut builder = BatchBuilder::new(header.base_offset)
        .leader_epoch(header.partition_leader_epoch)
        .compression(Compression::new(codec))
        .producer(header.producer_id, header.producer_epoch, header.base_sequence)
        .last_offset(header.last_offset());
    if header.is_transactional() {
        builder = builder.transactional();
    }
    if header.is_control() {
        builder = builder.control();
    }
    if header.is_log_append_time() {
        builder = builder.append_time(header.max_timestamp);
    }
    if let Some(horizon) = horizon {
        builder = builder.delete_horizon(horizon);
    }
    for record in records {
        builder.append_view(record)?;
    }
    builder.build()
}
