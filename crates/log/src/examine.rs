//! Scans a partition directory before it is opened, to find the readable range, any corruption, and the data after it.
//!
//! Invariants: the scan does not modify the directory; only [`Examined::open`] does. Data that is then removed below the flushed
//! offset is preserved in files with the suffix `.damaged`, never deleted. (The exception to the first rule is a compaction whose
//! result was complete when the process stopped: it is swapped in first, because the log is unreadable until then.)
//! Tested in `crates/log/tests/suite/damage.rs`.
use crate::batch::Batch;
use crate::cleaner::parse_expired_end;
use crate::epoch_check::EpochComparison;
use crate::epoch_recovery::EpochRecovery;
use crate::epochs::{EpochStart, LeaderEpochs};
use crate::error::LogError;
use crate::extent::Extent;
use crate::integrity::GAPS_FILE;
use crate::load::{EPOCHS_FILE, remove_file, remove_segment_files};
use crate::marker::MarkerOutcome;
use crate::notice::Notice;
use crate::offset_checksum::OffsetChecksum;
use crate::partition_log::{Log, LogOptions};
use crate::scan::{HeaderScan, Step};
use crate::segment::{
    BatchRequirements, CLEANED_SUFFIX, DELETED_SUFFIX, FileKind, SWAP_SUFFIX, Segment, with_suffix,
};
use crate::segment_ends::SegmentEnd;
use crate::set_aside::{self, PART_SUFFIX};
use crate::uploaded_end::{self, UploadedEnd};
use crate::writers::{self, WriterSpans};
use base::OpenMode;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// What is added to the name of a file that is set aside.
const DAMAGED_SUFFIX: &str = ".damaged";
/// How many names are tried for a file that is set aside.
const NAMES_MAX: u32 = 1000;
/// The largest epoch file that is read.
const EPOCHS_BYTES_MAX: u64 = 16 << 20;

/// How much of a directory is accepted without verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trust {
    /// Segments below the recovery point, and everything after a clean shutdown. Offsets may have gaps, because compaction leaves them.
    Flushed,
    /// Nothing. Every offset from `needed_from` on must be present. The owner has the earlier data elsewhere, so if that is
    /// corrupt, the log starts after the corruption.
    Nothing {
        /// The first offset that is needed.
        needed_from: i64,
    },
}

/// The first position at which a log is unreadable although more data follows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    pub file: PathBuf,
    /// The position in the file.
    pub position: u64,
    /// The first offset that can't be read.
    pub offset: i64,
    /// What is wrong.
    pub reason: String,
}

impl std::fmt::Display for Damage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Damage { file, position, offset, reason } = self;
        write!(f, "cannot read {} at byte {position}, offset {offset}: {reason}", file.display())
    }
}

/// The data that is still readable after a corrupt region.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadableRemainder {
    /// The number of complete batches.
    pub batches: u64,
    /// Their size in bytes.
    pub bytes: u64,
    /// The offset after the last of them; 0 if there is none.
    pub next_offset: i64,
}

/// A partition directory that was scanned but not modified.
pub struct Examined {
    pub(crate) options: LogOptions,
    pub(crate) segments: BTreeMap<i64, Arc<Segment>>,
    pub(crate) epochs: LeaderEpochs,
    /// The epochs as stored in the checkpoint file.
    pub(crate) stored_epochs: LeaderEpochs,
    epoch_comparison: EpochComparison,
    pub(crate) epoch_recovery: EpochRecovery,
    wrong_epoch_at: Option<i64>,
    /// Offsets of the producer snapshots.
    pub(crate) snapshots: BTreeSet<i64>,
    pub(crate) segment_ends: BTreeSet<SegmentEnd>,
    pub(crate) offset_checksums: Vec<OffsetChecksum>,
    /// The first offset after a corrupt region that the owner does not need.
    begins: i64,
    end: i64,
    damage: Option<Damage>,
    /// Whether offsets must be contiguous.
    gapless: bool,
    /// Whether a batch that was read follows a gap, so that the log was once compacted.
    has_gaps: bool,
    pub(crate) has_gaps_file: bool,
    /// The segments whose batches were scanned, which rebuilt their indexes.
    checked: BTreeSet<i64>,
    /// Those of them that contain an abort marker.
    aborting: BTreeSet<i64>,
    /// The offsets of the control batches, with [`Trust::Nothing`].
    control_offsets: Vec<i64>,
    /// Files left by interrupted operations, and orphaned indexes.
    leftovers: Vec<PathBuf>,
    pub(crate) has_set_aside: bool,
    /// Whether the leader epoch checkpoint is corrupt, so that the epochs come from reading all segments.
    pub(crate) has_corrupt_epochs: bool,
    pub(crate) writers: WriterSpans,
    pub(crate) uploaded_end: Option<UploadedEnd>,
    pub(crate) extent_markers: Vec<Extent>,
    /// See [`Log::expired_end`].
    pub(crate) expired_end: i64,
    /// The base offsets of the indexes without a segment.
    pub(crate) orphaned_indexes: BTreeSet<i64>,
}

impl Log {
    /// Scans a partition directory, which must exist.
    pub fn examine(options: LogOptions, trust: Trust) -> Result<Examined, LogError> {
        let mut examined = Log::examine_once(options, trust, None, false)?;
        if trust == Trust::Flushed && !examined.has_corrupt_epochs && examined.has_wrong_epoch_checkpoint() {
            base::mark!("log.epoch_checkpoint_contradicts_writers");
            tracing::error!(partition = %examined.options.partition, "leader-epoch-checkpoint contradicts the log and is rebuilt");
            return Log::examine_once(examined.options, trust, None, true);
        }
        if let Some(offset) = examined.epoch_comparison.corrupt_batch() {
            base::mark!("log.batch_has_wrong_epoch");
            return Log::examine_once(examined.options, trust, Some(offset), false);
        }
        if let Some(epochs) = std::mem::take(&mut examined.epoch_comparison).correction() {
            let last = examined.end - 1;
            if epochs.epoch_at(last) != examined.epochs.epoch_at(last) {
                base::mark!("log.epoch_checkpoint_contradicts_log");
                tracing::warn!(partition = %examined.options.partition, "leader-epoch-checkpoint contradicts the log and is rebuilt");
            }
            examined.epochs = epochs;
        }
        examined.extend_first_epoch();
        Ok(examined)
    }

    fn examine_once(
        options: LogOptions,
        trust: Trust,
        wrong_epoch_at: Option<i64>,
        rebuilds_epochs: bool,
    ) -> Result<Examined, LogError> {
        let mut names = file_names(&options)?;
        let has_file = |wanted: &str| names.iter().any(|(_, name)| name == wanted);
        let epochs = if has_file(EPOCHS_FILE) { load_epochs(&options) } else { Ok(LeaderEpochs::default()) };
        let (stored_epochs, has_corrupt_epochs) = match epochs {
            Err(error @ LogError::BadFile { .. }) => {
                base::mark!("log.epoch_checkpoint_is_corrupt");
                tracing::error!(%error, "rebuilding the leader epoch checkpoint from the log");
                (LeaderEpochs::default(), true)
            }
            Ok(_) if rebuilds_epochs => (LeaderEpochs::default(), true),
            result => (result?, false),
        };
        let end = options.log_start_offset.max(0);
        let mut examined = Examined {
            options,
            segments: BTreeMap::new(),
            epochs: stored_epochs.clone(),
            stored_epochs,
            epoch_comparison: EpochComparison::default(),
            epoch_recovery: EpochRecovery::default(),
            wrong_epoch_at,
            snapshots: BTreeSet::new(),
            segment_ends: BTreeSet::new(),
            offset_checksums: Vec::new(),
            begins: 0,
            end,
            damage: None,
            gapless: trust != Trust::Flushed,
            has_gaps: false,
            has_gaps_file: has_file(GAPS_FILE),
            checked: BTreeSet::new(),
            aborting: BTreeSet::new(),
            control_offsets: Vec::new(),
            leftovers: Vec::new(),
            has_set_aside: false,
            has_corrupt_epochs,
            writers: WriterSpans::default(),
            uploaded_end: None,
            extent_markers: Vec::new(),
            expired_end: 0,
            orphaned_indexes: BTreeSet::new(),
        };
        if names.iter().any(|(_, name)| name.ends_with(SWAP_SUFFIX)) {
            examined.finish_swaps(names)?;
            names = file_names(&examined.options)?;
        }
        examined.find_files(names)?;
        examined.read_segments(trust)?;
        examined.epoch_recovery.finish(&mut examined.epochs);
        Ok(examined)
    }
}

/// Whether the indexes of a segment that ends at `end_offset` can be searched and appended to.
fn indexes_are_sane(segment: &Segment, end_offset: i64) -> Result<bool, LogError> {
    let read = |error| segment.io("reading the index of", error);
    let sane = segment.offset_index.length_is_sane().map_err(read)?
        && segment.time_index.length_is_sane().map_err(read)?;
    let last = segment.offset_index.last().map_err(read)?;
    Ok(sane
        && last.is_none_or(|last| {
            u64::from(last.position) < segment.size()
                && segment.base_offset + i64::from(last.relative_offset) < end_offset
        }))
}

fn file_names(options: &LogOptions) -> Result<Vec<(PathBuf, String)>, LogError> {
    let dir = &options.dir;
    let entries = options.world.disk.read_dir(dir).map_err(|error| LogError::io("listing", dir, error))?;
    let named = |path: PathBuf| {
        let name = path.file_name()?.to_str()?.to_owned();
        Some((path, name))
    };
    Ok(entries.into_iter().filter(|entry| !entry.is_dir).filter_map(|entry| named(entry.path)).collect())
}

fn load_epochs(options: &LogOptions) -> Result<LeaderEpochs, LogError> {
    let (disk, path) = (&options.world.disk, options.dir.join(EPOCHS_FILE));
    let content =
        disk.read_file(&path, EPOCHS_BYTES_MAX).map_err(|error| LogError::io("reading", &path, error))?;
    let text = String::from_utf8(content).map_err(|error| LogError::bad_file(&path, error))?;
    LeaderEpochs::decode(&text).map_err(|reason| LogError::bad_file(&path, reason))
}

/// Where the previous segment must end in a log without gaps.
fn start_of(segment: &Segment) -> Result<i64, LogError> {
    let first = segment.intact_batch_at(0, segment.base_offset, segment.length()?)?;
    let first = first.filter(|batch| batch.header().base_offset == segment.base_offset);
    Ok(first.map_or(segment.base_offset, |batch| batch.start_offset()))
}

impl Examined {
    /// The first offset that can be read without a gap up to the end.
    pub fn start_offset(&self) -> i64 {
        let first = self.segments.first_key_value().map_or(self.end, |(base, _)| *base);
        self.options.log_start_offset.max(first).max(self.begins)
    }

    /// The offset after the last readable record.
    pub fn end_offset(&self) -> i64 {
        self.end
    }

    /// The base offsets of the intact control batches. Only [`Trust::Nothing`] collects them.
    pub fn control_offsets(&self) -> &[i64] {
        &self.control_offsets
    }

    /// Where the scan stopped early, because of corruption or a torn write.
    pub fn damage(&self) -> Option<&Damage> {
        self.damage.as_ref()
    }

    /// Reads the complete batches after the corruption, if there is any.
    pub fn read_after_damage(&self, mut visit: impl FnMut(&Batch)) -> Result<ReadableRemainder, LogError> {
        let mut behind = ReadableRemainder::default();
        let Some(damage) = &self.damage else { return Ok(behind) };
        for segment in self.segments.values() {
            let is_damaged = segment.path() == damage.file;
            if !is_damaged && segment.base_offset < damage.offset {
                continue;
            }
            let (length, mut due) = (segment.length()?, damage.offset.max(segment.base_offset));
            let mut position = if is_damaged { damage.position } else { 0 };
            while position < length {
                // Skip the corrupt batch itself, even if only its offset is wrong.
                let here = match is_damaged && position == damage.position {
                    true => None,
                    false => segment.intact_batch_at(position, due, length)?.map(|batch| (position, batch)),
                };
                let Some((found_at, batch)) =
                    here.map_or_else(|| segment.next_intact_batch(position, due), |found| Ok(Some(found)))?
                else {
                    break;
                };
                visit(&batch);
                due = batch.header().next_offset();
                position = found_at + batch.size() as u64;
                behind.batches += 1;
                behind.bytes += batch.size() as u64;
                behind.next_offset = due;
            }
        }
        Ok(behind)
    }

    /// Reads the batches before the corruption, starting with the one that contains `offset`.
    pub fn read_before(&self, offset: i64, mut visit: impl FnMut(&Batch)) -> Result<(), LogError> {
        for segment in self.segments.range(..self.end).map(|(_, segment)| segment) {
            let mut scan = segment.headers_from(offset.max(segment.base_offset))?;
            while let Step::Found(found) = scan.step().map_err(|error| segment.io("reading", error))? {
                if found.header.last_offset() < offset {
                    continue;
                }
                let bytes = segment.read(found.position, found.header.size())?;
                let batch = Batch::parse_one(&bytes);
                visit(&batch.map_err(|fault| LogError::corrupt(segment.path(), found.position, fault))?);
            }
        }
        Ok(())
    }

    /// Finishes the swaps of compactions whose result was complete when the process stopped.
    fn finish_swaps(&self, names: Vec<(PathBuf, String)>) -> Result<(), LogError> {
        let (world, dir) = (&self.options.world, &self.options.dir);
        let mut results = Vec::new();
        for (path, name) in names {
            let Some(inner) = name.strip_suffix(SWAP_SUFFIX) else { continue };
            match FileKind::parse(inner) {
                Some((FileKind::Log, base)) => results.push(base),
                // The producer snapshot of a segment that was being replaced is still valid.
                Some((FileKind::Producers, base)) => {
                    let target = FileKind::Producers.path(dir, base);
                    let renamed = world.disk.rename(&path, &target);
                    renamed.map_err(|error| LogError::io("renaming", &path, error))?;
                }
                // Indexes are rebuilt.
                Some(_) => remove_file(world, &path)?,
                None => {}
            }
        }
        if results.is_empty() {
            return Ok(());
        }
        results.into_iter().try_for_each(|base| self.finish_swap(base))?;
        self.sync_dir()
    }

    fn finish_swap(&self, base: i64) -> Result<(), LogError> {
        base::mark!("log.recovery_finishes_compaction");
        let (world, dir) = (&self.options.world, &self.options.dir);
        let target = FileKind::Log.path(dir, base);
        let source = with_suffix(&target, SWAP_SUFFIX);
        let open = |error| LogError::io("opening", &source, error);
        let file = world.disk.open(&source, OpenMode::Read).map_err(open)?;
        let mut scan = HeaderScan::new(&*file, 0, file.length().map_err(open)?);
        let mut next = base + 1;
        while let Step::Found(found) = scan.step().map_err(open)? {
            next = found.header.next_offset();
        }
        for (path, name) in file_names(&self.options)? {
            if let Some((kind, other)) = FileKind::parse(&name)
                && (base..next).contains(&other)
                && (kind != FileKind::Producers || other != base)
            {
                remove_file(world, &path)?;
            }
        }
        world.disk.rename(&source, &target).map_err(|error| LogError::io("renaming", &source, error))
    }

    /// Opens the segments and collects leftover files.
    fn find_files(&mut self, names: Vec<(PathBuf, String)>) -> Result<(), LogError> {
        let LogOptions { world, dir, .. } = &self.options;
        let files = names.iter().filter_map(|(_, name)| FileKind::parse(name));
        let transaction_indexes: BTreeSet<i64> =
            files.filter(|(kind, _)| *kind == FileKind::TransactionIndex).map(|(_, base)| base).collect();
        for (_, name) in &names {
            match FileKind::parse(name) {
                Some((FileKind::Log, base)) => {
                    let segment =
                        Segment::open_listed(world, dir, base, "", transaction_indexes.contains(&base))?;
                    self.segments.insert(base, Arc::new(segment));
                }
                Some((FileKind::Producers, base)) => {
                    self.snapshots.insert(base);
                }
                Some((_, base)) => {
                    self.orphaned_indexes.insert(base);
                }
                None if name == writers::FILE => self.writers = WriterSpans::load(&*world.disk, dir),
                None if name == uploaded_end::FILE => {
                    self.uploaded_end = UploadedEnd::load(&*world.disk, dir)
                }
                None => {
                    self.segment_ends.extend(SegmentEnd::parse(name));
                    self.offset_checksums.extend(OffsetChecksum::parse(name));
                    self.extent_markers.extend(Extent::parse(name));
                    self.expired_end = self.expired_end.max(parse_expired_end(name).unwrap_or(0));
                    Notice::restore(world, dir, name);
                }
            }
        }
        self.orphaned_indexes.retain(|base| !self.segments.contains_key(base));
        let is_left = |name: &str| match FileKind::parse(name) {
            Some((kind, base)) => kind != FileKind::Producers && !self.segments.contains_key(&base),
            None => [DELETED_SUFFIX, CLEANED_SUFFIX, PART_SUFFIX].iter().any(|end| name.ends_with(end)),
        };
        self.has_set_aside = names.iter().any(|(_, name)| name.ends_with(set_aside::SUFFIX));
        self.leftovers = names.into_iter().filter(|(_, name)| is_left(name)).map(|(path, _)| path).collect();
        Ok(())
    }

    /// Scans the untrusted segments, up to the first corruption in data that is needed.
    fn read_segments(&mut self, trust: Trust) -> Result<(), LogError> {
        let segments: Vec<Arc<Segment>> = self.segments.values().cloned().collect();
        let (needed_from, gapless) = match trust {
            Trust::Flushed => (self.options.log_start_offset, false),
            Trust::Nothing { needed_from } => (needed_from, true),
        };
        // Where the previous segment ends, if it was scanned.
        let mut before: Option<(u64, i64)> = None;
        for (index, segment) in segments.iter().enumerate() {
            let next_base = segments.get(index + 1).map(|next| next.base_offset);
            if trust == Trust::Flushed && !self.has_corrupt_epochs && self.is_trusted(segment, next_base)? {
                before = None;
                if next_base.is_none() {
                    self.end = segment.next_offset()?;
                }
                continue;
            }
            let start = if gapless { start_of(segment)? } else { segment.base_offset };
            if let Some((position, due)) = before.filter(|(_, due)| {
                *due != start && (gapless || self.is_lost_tail(&segments[index - 1], *due..start))
            }) {
                base::mark!("log.recovery_finds_gap_between_segments");
                let reason = format!("the next segment begins at offset {}", segment.base_offset);
                let file = segments[index - 1].path().to_owned();
                let damage = Damage { file, position, offset: due, reason };
                if segment.base_offset > needed_from {
                    self.damage = Some(damage);
                    return Ok(());
                }
                self.start_after_damage(&damage, segment.base_offset);
            }
            let (position, end) = self.read_segment(segment, next_base, needed_from, gapless)?;
            self.checked.insert(segment.base_offset);
            segment.end_check(position);
            self.end = end;
            before = Some((position, end));
            if self.damage.is_some() {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Whether the gap after a segment means that a power loss took its last batches, but not the next file.
    /// Compaction leaves the same gaps, so after any sign of it, present or past, only a recorded end counts.
    fn is_lost_tail(&self, segment: &Segment, gap: Range<i64>) -> bool {
        let offset = gap.start;
        let LogOptions { clean_shutdown, recovery_point, .. } = &self.options;
        let was_longer = |end: &SegmentEnd| end.base_offset == segment.base_offset && end.end_offset > offset;
        !clean_shutdown
            && offset >= *recovery_point
            // The segment is complete if the next one began at its end and was deleted.
            && !self.orphaned_indexes.contains(&offset)
            && (!self.may_have_gaps_below(gap.end) || self.segment_ends.iter().any(was_longer))
    }

    /// Whether there is any sign of compaction below `offset`. After a change of `cleanup.policy`, the extent can be the only one.
    pub(crate) fn may_have_gaps_below(&self, offset: i64) -> bool {
        self.options.config.cleanup.compact
            || self.has_gaps
            || self.has_gaps_file
            || self.extent_markers.iter().any(|extent| offset <= extent.contiguous)
    }

    /// Scans a segment. Returns its end position and the next expected offset.
    fn read_segment(
        &mut self,
        segment: &Segment,
        next_base: Option<i64>,
        needed_from: i64,
        gapless: bool,
    ) -> Result<(u64, i64), LogError> {
        let demands = BatchRequirements {
            index_interval: self.options.config.index_interval_bytes,
            gapless,
            next_base,
            recorded_ends: self.recorded_ends(),
            wrong_epoch_at: self.wrong_epoch_at,
            allows_gaps: self.has_gaps_file,
        };
        // Batches before the checkpoint's first entry are deleted or superseded. Their epochs can be higher than the listed ones.
        let listed_from = self.stored_epochs.entries().first().map_or(i64::MIN, |first| first.start_offset);
        let (mut position, mut offset) = (0, segment.base_offset);
        loop {
            segment.begin_check(position, offset)?;
            let (epochs, aborting) = (&mut self.epochs, &mut self.aborting);
            let mut due = offset;
            let checked = segment.check(position, offset, demands, |batch| {
                let header = batch.header();
                self.has_gaps |= std::mem::replace(&mut due, header.next_offset()) < header.base_offset;
                if gapless {
                    self.epoch_comparison.note(header, &self.stored_epochs);
                    if header.is_control() {
                        self.control_offsets.push(header.base_offset);
                    }
                    let (epoch, start_offset) = (header.partition_leader_epoch, header.base_offset);
                    epochs.assign_if_newer(EpochStart { epoch, start_offset });
                } else if header.next_offset() > listed_from {
                    self.epoch_recovery.note(header, epochs, &self.writers);
                }
                if MarkerOutcome::of(batch).is_some_and(|verdict| !verdict.commits) {
                    aborting.insert(segment.base_offset);
                }
            })?;
            let end = (checked.position, checked.next_offset);
            let Some(reason) = checked.broken else { return Ok(end) };
            // Zeros are pre-written space. A segment other than the last can still have them after a power loss.
            let next = next_base.filter(|_| gapless).and_then(|base| self.segments.get(&base));
            let next_start = next.map(|next| start_of(next)).transpose()?.or(next_base);
            if next_start.is_none_or(|next| next == checked.next_offset)
                && segment.is_zero_from(checked.position)?
            {
                return Ok(end);
            }
            let file = segment.path().to_owned();
            let damage = Damage { file, position: checked.position, offset: checked.next_offset, reason };
            // A torn tail isn't searched: a gigabyte of preallocated zeros may follow it.
            let behind = match checked.next_offset < needed_from {
                true => segment.next_intact_batch(checked.position, checked.next_offset)?,
                false => None,
            };
            match behind.map(|(position, batch)| (position, batch.header().base_offset)) {
                Some(behind) if behind.1 <= needed_from => {
                    self.start_after_damage(&damage, behind.1);
                    (position, offset) = behind;
                }
                None if next_base.is_some_and(|next| next <= needed_from) => {
                    let next = next_base.unwrap_or(needed_from);
                    self.start_after_damage(&damage, next);
                    return Ok((segment.length()?, next));
                }
                _ => {
                    self.damage = Some(damage);
                    return Ok(end);
                }
            }
        }
    }

    /// Skips a corrupt region that the owner does not need, and everything before it.
    fn start_after_damage(&mut self, damage: &Damage, offset: i64) {
        base::mark!("log.recovery_skips_obsolete_corruption");
        tracing::error!(
            partition = %self.options.partition, %damage, begins = offset,
            "found corruption in an obsolete part of a log and advanced the log start offset past it; check the disk"
        );
        self.begins = offset;
    }

    fn is_trusted(&self, segment: &Segment, next_base: Option<i64>) -> Result<bool, LogError> {
        let LogOptions { clean_shutdown, recovery_point, .. } = self.options;
        let is_flushed = clean_shutdown || next_base.is_some_and(|next| next <= recovery_point);
        let disk = &self.options.world.disk;
        if !is_flushed || !disk.exists(segment.offset_index.path()) || !disk.exists(segment.time_index.path())
        {
            return Ok(false);
        }
        let end = match next_base.map_or_else(|| segment.next_offset(), Ok) {
            Err(LogError::Corrupt { .. }) => return Ok(false),
            end => end?,
        };
        // The log end offset comes from the last header alone, so something else must confirm it.
        let is_end_known = next_base.is_some() || segment.size() == 0 || self.recorded_ends().contains(&end);
        Ok(is_end_known
            && indexes_are_sane(segment, end)?
            && segment.aborted.is_sane(segment.base_offset..end)?)
    }

    /// Offsets at which the log is known to have ended. A clean shutdown writes a producer snapshot at the log end.
    fn recorded_ends(&self) -> [i64; 2] {
        [self.snapshots.last().copied().unwrap_or(0), self.options.recovery_point]
    }

    /// Truncates the unreadable tail and removes the leftover files of an earlier process.
    pub(crate) fn repair(&mut self) -> Result<(), LogError> {
        self.remove_leftovers()?;
        if let Some(damage) = self.damage.clone() {
            self.cut(&damage)?;
        }
        // Do this before writing the other indexes, whose presence makes the next startup trust the segment.
        self.rebuild_aborted(&self.checked, &self.aborting)?;
        let last = self.segments.last_key_value().map(|(base, _)| *base);
        for base in &self.checked {
            let Some(segment) = self.segments.get(base) else { continue };
            if Some(*base) == last && segment.size() == 0 {
                // No startup trusts these indexes before the segment is sealed, which rewrites them.
                segment.offset_index.clear_lazily();
                segment.time_index.clear_lazily();
            } else {
                segment.keep_check()?;
            }
            if Some(*base) != last {
                segment.seal()?;
            } else if segment.length()? > segment.size() {
                segment.cut_tail()?;
            }
        }
        Ok(())
    }

    pub(crate) fn remove_leftovers(&mut self) -> Result<(), LogError> {
        let leftovers = std::mem::take(&mut self.leftovers);
        leftovers.iter().try_for_each(|path| remove_file(&self.options.world, path))?;
        if leftovers.is_empty() { Ok(()) } else { self.sync_dir() }
    }

    /// Data after the corruption can't be kept, because it would leave an offset gap that compaction did not create. Later
    /// segments are removed first, in reverse order, so that after a crash the corruption is found again instead of a gap that
    /// looks like a valid log.
    fn cut(&mut self, damage: &Damage) -> Result<(), LogError> {
        let flushed = if self.options.clean_shutdown { i64::MAX } else { self.options.recovery_point };
        let is_loss = self.is_loss(damage);
        let behind = if is_loss || self.gapless {
            self.read_after_damage(|_| ())?
        } else {
            ReadableRemainder::default()
        };
        // Corruption in data flushed after the last checkpoint also looks like a torn write, but a torn write has little data
        // after it.
        let is_kept = is_loss || behind.batches > 0;
        if is_loss {
            base::mark!("log.recovery_loses_flushed_records");
            tracing::error!(
                partition = %self.options.partition, %damage, flushed,
                batches_behind = behind.batches, bytes_behind = behind.bytes, end_behind = behind.next_offset,
                "a log lost records that were flushed or committed; check the disk. The log was truncated at the \
                 corruption, and the remaining data is kept in files with the suffix .damaged"
            );
        } else {
            base::mark!("log.recovery_truncates_torn_write");
            tracing::warn!(partition = %self.options.partition, %damage, set_aside = is_kept, "truncating a torn write at the end of the log");
        }
        let is_damaged = |segment: &&Arc<Segment>| segment.path() == damage.file;
        let Some(damaged) = self.segments.values().find(is_damaged).cloned() else { return Ok(()) };
        if is_kept && damaged.length()? > damaged.size() {
            let aside = self.free_name(damaged.path())?;
            let whole = std::iter::once(0..damaged.length()?);
            set_aside::copy_ranges(&*self.options.world.disk, &damaged, whole, &aside)?;
            self.sync_dir()?;
        }
        let behind = self.segments.split_off(&damaged.base_offset.saturating_add(1));
        let LogOptions { world, dir, partition, .. } = &self.options;
        for (base, segment) in behind.iter().rev() {
            if is_kept && segment.length()? > 0 {
                let (path, aside) = (segment.path(), self.free_name(segment.path())?);
                world.disk.rename(path, &aside).map_err(|error| LogError::io("renaming", path, error))?;
            } else {
                tracing::warn!(%partition, segment = base, "removing a segment after a torn write");
            }
            remove_segment_files(world, dir, *base)?;
        }
        if behind.is_empty() { Ok(()) } else { self.sync_dir() }
    }

    /// Whether the damage is in records that were flushed or committed, and so is more than a torn write.
    pub(crate) fn is_loss(&self, damage: &Damage) -> bool {
        let LogOptions { clean_shutdown, recovery_point, high_watermark, .. } = self.options;
        clean_shutdown || damage.offset < recovery_point.max(high_watermark)
    }

    /// A name for a file that is set aside.
    fn free_name(&self, path: &Path) -> Result<PathBuf, LogError> {
        let name = |number: u32| match number {
            1 => with_suffix(path, DAMAGED_SUFFIX),
            _ => with_suffix(path, &format!("{DAMAGED_SUFFIX}-{number}")),
        };
        let free = (1..=NAMES_MAX).map(name).find(|name| !self.options.world.disk.exists(name));
        free.ok_or_else(|| LogError::io("renaming", path, std::io::ErrorKind::AlreadyExists.into()))
    }

    fn sync_dir(&self) -> Result<(), LogError> {
        let dir = &self.options.dir;
        self.options.world.disk.sync_dir(dir).map_err(|error| LogError::io("flushing", dir, error))
    }
}
