//! Decides when the active segment is full, and starts the next one.
//!
//! Invariant: a new segment starts at or after the log end offset.
use crate::batch::Batch;
use crate::config::LogConfig;
use crate::error::LogError;
use crate::partition_log::{Log, Writer};
use crate::segment::{FileKind, SEGMENT_SIZE_MIN, Segment};
use base::OpenMode;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Writer {
    /// The age at which the active segment is closed.
    fn segment_age_max_ms(&self, config: &LogConfig) -> i64 {
        config.segment_age_max_ms().saturating_sub(self.jitter_ms)
    }
}

impl Log {
    pub(crate) fn must_roll(
        &self,
        active: &Segment,
        writer: &Writer,
        config: &LogConfig,
        next: &Batch,
    ) -> Result<bool, LogError> {
        let size = active.size();
        if !active.covers(next.header().last_offset()) {
            return Ok(true);
        }
        if size == 0 {
            return Ok(false);
        }
        if size + next.size() as u64 > config.segment_bytes {
            return Ok(true);
        }
        // As in Kafka, a segment's age is measured in record time where records have one.
        let age = match active.first_timestamp()? {
            Some(first) => next.header().max_timestamp.saturating_sub(first),
            None => active.age_ms(&*self.world.clock),
        };
        if age > writer.segment_age_max_ms(config) {
            return Ok(true);
        }
        active.index_is_full(config.segment_index_bytes)
    }

    /// Closes the active segment and starts one at `base_offset`, which is at or after the log end offset.
    pub(crate) fn roll_to(
        &self,
        writer: &mut Writer,
        config: &LogConfig,
        base_offset: i64,
    ) -> Result<Arc<Segment>, LogError> {
        self.start_segment(writer, config, base_offset, false)
    }

    /// An empty segment stays before a jump, because the log may start with it.
    pub(crate) fn start_segment(
        &self,
        writer: &mut Writer,
        config: &LogConfig,
        base_offset: i64,
        is_jump: bool,
    ) -> Result<Arc<Segment>, LogError> {
        debug_assert!(base_offset >= self.log_end_offset(), "segment {base_offset} overlaps its predecessor");
        let old = self.active();
        let replaces_old = old.size() == 0 && !is_jump;
        if base_offset > self.log_end_offset() {
            match replaces_old && self.segments.read().len() == 1 {
                true => self.allow_start_at(writer, base_offset)?,
                false => {
                    self.record_contiguous_ends().map_err(|error| self.fail_unless_out_of_space(error))?;
                    self.allow_gaps_below(writer, base_offset)?;
                }
            }
        }
        let mut prepare = || {
            if old.size() > 0 {
                old.seal()?;
                self.record_segment_end(&old, config)?;
                self.write_producer_snapshot(writer, self.log_end_offset())?;
            }
            self.create_segment(config, base_offset)
        };
        let fresh = prepare().map_err(|error| self.undo_roll(writer, base_offset, error))?;
        {
            let mut segments = self.segments.write();
            if replaces_old {
                // Replace an empty segment, which would otherwise keep its base offset forever.
                segments.remove(&old.base_offset);
            }
            segments.insert(base_offset, fresh.clone());
        }
        if replaces_old {
            self.rename_segment_for_deletion(writer, &old, config).map_err(|error| self.fail(error))?;
        }
        writer.jitter_ms = self.draw_jitter(config);
        Ok(fresh)
    }

    pub(crate) fn create_segment(
        &self,
        config: &LogConfig,
        base_offset: i64,
    ) -> Result<Arc<Segment>, LogError> {
        let preallocate = config.preallocate.then_some(config.segment_bytes);
        let segment = Segment::create(&self.world, &self.dir, base_offset, "", preallocate)?;
        self.dir_changed.store(true, Ordering::Release);
        Ok(Arc::new(segment))
    }

    /// A random fraction of `segment.jitter.ms`, so that partitions created together don't roll together.
    pub(crate) fn draw_jitter(&self, config: &LogConfig) -> i64 {
        let most = config.segment_jitter_ms.min(config.segment_ms).max(0) as u64;
        if most == 0 { 0 } else { (self.world.random.u64() % most) as i64 }
    }

    /// Begins a new segment at the log end, unless the active one is empty.
    pub fn roll(&self) -> Result<(), LogError> {
        let config = self.config();
        let mut writer = self.writer.lock();
        self.check_open()?;
        if self.active().size() > 0 {
            self.roll_to(&mut writer, &config, self.log_end_offset())?;
        }
        Ok(())
    }

    /// Writes a producer snapshot at `offset`, which is the log end offset. The next flush makes it durable; a torn snapshot is
    /// detected by its CRC. State that was derived from a corrupt batch is not written, so that the next startup finds that batch again.
    pub(crate) fn write_producer_snapshot(&self, writer: &mut Writer, offset: i64) -> Result<(), LogError> {
        if writer.replayed_corruption.is_some_and(|corrupt| corrupt >= self.log_start_offset()) {
            return Ok(());
        }
        let path = FileKind::Producers.path(&self.dir, offset);
        let content = crate::producer_snapshot::encode(writer.producers.entries());
        let write = |error| LogError::io("writing", &path, error);
        let file = self.world.disk.open(&path, OpenMode::Truncate).map_err(write)?;
        file.write_all_at(&content, 0).map_err(write)?;
        writer.snapshots.insert(offset);
        self.dir_changed.store(true, Ordering::Release);
        Ok(())
    }
}

/// The maximum size of a segment that has more than one batch.
pub(crate) fn segment_limit(config: &LogConfig) -> u64 {
    config.segment_bytes.clamp(SEGMENT_SIZE_MIN, i32::MAX as u64)
}

/// How many of `batches`, at least one, fit into the segment in one write.
pub(crate) fn fitting(
    segment: &Segment,
    writer: &Writer,
    config: &LogConfig,
    batches: &[Batch],
) -> Result<usize, LogError> {
    let [first, _, ..] = batches else { return Ok(1) };
    let begun = segment.first_timestamp()?.unwrap_or(first.header().max_timestamp);
    let (limit, latest) = (segment_limit(config), begun.saturating_add(writer.segment_age_max_ms(config)));
    let mut size = segment.size();
    let fits = |batch: &&Batch| {
        size += batch.size() as u64;
        size <= limit
            && batch.header().max_timestamp <= latest
            && segment.covers(batch.header().last_offset())
    };
    Ok(batches.iter().take_while(fits).count().max(1))
}
