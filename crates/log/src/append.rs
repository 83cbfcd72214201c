//! Appends batches to a log, as a leader that assigns offsets or as a follower that keeps them.
//!
//! Invariant: offsets rise from batch to batch, and the log end offset is published after everything that a reader needs.
use crate::aborted::Aborted;
use crate::batch::Batch;
use crate::config::{LogConfig, TimestampType};
use crate::error::LogError;
use crate::guard::{Candidate, Guard};
use crate::header::NO_TIMESTAMP;
use crate::journal::Predecessor;
use crate::marker::Marker;
use crate::partition_log::{AppendInfo, Log, Writer};
use crate::piece::Piece;
use crate::producer::{AppendOrigin, Claim};
use crate::roll::{fitting, segment_limit};
use crate::segment::Segment;
use base::reserve::Priority;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Log {
    /// Appends a validated batch as the partition leader. The batch gets the next offset, `leader_epoch`, and with
    /// `message.timestamp.type=LogAppendTime` the current time.
    ///
    /// Costs one vectored write; the body is not copied. For a duplicate batch, returns the offsets of the original.
    pub fn append(
        &self,
        batch: Batch,
        leader_epoch: i32,
        origin: AppendOrigin,
    ) -> Result<AppendInfo, LogError> {
        self.append_guarded(batch, leader_epoch, origin, None)
    }

    /// Returns `None` if the batch's transaction is already open in this partition. Otherwise returns a guard, to be passed to
    /// [`Log::append_guarded`] once the coordinator has verified the transaction.
    pub fn guard(&self, candidate: Candidate) -> Result<Option<Guard>, LogError> {
        let mut writer = self.writer.lock();
        self.check_open()?;
        writer.producers.guard(candidate, self.world.clock.monotonic_ms())
    }

    /// As [`Log::append`], for a batch that may begin a transaction.
    pub fn append_guarded(
        &self,
        batch: Batch,
        leader_epoch: i32,
        origin: AppendOrigin,
        guard: Option<Guard>,
    ) -> Result<AppendInfo, LogError> {
        self.append_claimed(&mut [batch], leader_epoch, Claim::Data(origin, guard), None)
    }

    /// As [`Log::append`], for a coordinator's batch that is valid only at `offset`.
    ///
    /// # Errors
    /// [`LogError::UnexpectedOffset`] if the log ends elsewhere.
    pub fn append_at(&self, batch: Batch, leader_epoch: i32, offset: i64) -> Result<AppendInfo, LogError> {
        let claim = Claim::Data(AppendOrigin::Coordinator, None);
        self.append_claimed(&mut [batch], leader_epoch, claim, Some(offset))
    }

    /// Ends a producer's transaction, as the leader. A marker without a transaction is appended, too: it fences older epochs.
    pub fn append_marker(&self, marker: Marker, leader_epoch: i32) -> Result<AppendInfo, LogError> {
        self.append_claimed(
            &mut [marker.batch(self.world.clock.wall_ms())],
            leader_epoch,
            Claim::Marker(marker),
            None,
        )
    }

    /// Appends a client's first batch and, in the same vectored write, the following batches that continue it, for which its
    /// validation also holds. The outcome equals that of consecutive [`Log::append_guarded`] calls. The batches that the result
    /// covers are assigned their offsets; an error or a duplicate applies only to the first batch.
    pub fn append_run(
        &self,
        batches: &mut [Batch],
        leader_epoch: i32,
        guard: Option<Guard>,
    ) -> Result<AppendInfo, LogError> {
        self.append_claimed(batches, leader_epoch, Claim::Data(AppendOrigin::Client, guard), None)
    }

    fn append_claimed(
        &self,
        batches: &mut [Batch],
        leader_epoch: i32,
        claim: Claim,
        required_offset: Option<i64>,
    ) -> Result<AppendInfo, LogError> {
        let config = self.config();
        let mut writer = self.writer.lock();
        self.check_open()?;
        let start = self.log_end_offset();
        if let Some(offset) = required_offset.filter(|offset| *offset != start) {
            return Err(LogError::UnexpectedOffset { offset, end: start });
        }
        let Some(first) = batches.first_mut() else { return Ok(self.info(&[], NO_TIMESTAMP, false)) };
        let mut checked = writer.producers.check(first.header(), start, &claim);
        if matches!(checked, Err(LogError::OutOfOrderSequence { .. }))
            && writer.producers.needs_earlier_batches(first.header())
        {
            self.read_earlier_batches(&mut writer.producers, first.header())?;
            checked = writer.producers.check(first.header(), start, &claim);
        }
        if let Some(original) = checked? {
            if first.header().is_transactional() {
                drop(writer);
                self.check_repetition(first, original.first_offset(), leader_epoch)?;
            }
            first.set_base_offset(original.first_offset());
            let log_append_time = match config.timestamp_type {
                TimestampType::LogAppendTime => original.timestamp,
                TimestampType::CreateTime => NO_TIMESTAMP,
            };
            let info = self.info(std::slice::from_ref(first), log_append_time, false);
            return Ok(AppendInfo { last_offset: original.last_offset, duplicate: true, ..info });
        }
        // Only a leader checks this limit. Batches with assigned offsets are accepted at any size, in their own segment, because
        // other replicas have or expect them.
        let limit = segment_limit(&config);
        if first.size() as u64 > limit {
            return Err(LogError::TooLarge { size: first.size() as u64, limit });
        }
        let is_stamped =
            config.timestamp_type == TimestampType::LogAppendTime && !first.header().is_control();
        let log_append_time = if is_stamped { self.world.clock.wall_ms() } else { NO_TIMESTAMP };
        let joins = |[before, next]: &&[Batch; 2]| {
            next.header().continues(before.header()) && next.size() as u64 <= limit
        };
        let count = 1 + batches.array_windows().take_while(joins).count();
        let run = &mut batches[..count];
        let (mut offset, mut bytes) = (start, 0);
        for batch in &mut *run {
            bytes += batch.size() as u64;
            batch.set_base_offset(offset);
            batch.set_leader_epoch(leader_epoch);
            if is_stamped {
                batch.set_append_time(log_append_time);
            }
            offset = batch.header().next_offset();
        }
        debug_assert!(offset > start, "a leader reuses an offset");
        // Markers and coordinators' records are small, and consumers depend on them to make progress.
        let priority = if matches!(claim, Claim::Data(AppendOrigin::Client, _)) {
            Priority::Low
        } else {
            Priority::High
        };
        let admission = self.admit(priority, bytes)?;
        let info = match self.write(&mut writer, &config, run) {
            Ok(rolled) => self.info(run, log_append_time, rolled),
            Err(error) if self.log_end_offset() == start || self.offline_reason().is_some() => {
                return Err(error);
            }
            // The space ran out within the run. The caller appends the rest again.
            Err(_) => {
                let written = run.partition_point(|batch| batch.header().base_offset < self.log_end_offset());
                self.info(&run[..written], log_append_time, true)
            }
        };
        drop((admission, writer));
        Ok(info)
    }

    /// Appends batches with assigned offsets and epochs: batches replicated by a follower, or entries of the znode log. Offsets
    /// must increase and start at or after the log end offset. Uses one vectored write for all that fit into the active segment.
    pub fn append_with_offsets(&self, batches: &[Batch]) -> Result<AppendInfo, LogError> {
        let config = self.config();
        let mut writer = self.writer.lock();
        self.check_open()?;
        let start = self.log_end_offset();
        let (mut end, mut has_gap, mut lacks_records) = (start, false, false);
        for batch in batches {
            let header = batch.header();
            if header.base_offset < end || header.last_offset_delta < 0 {
                return Err(LogError::UnexpectedOffset { offset: header.base_offset, end });
            }
            if !batch.crc_is_valid() {
                let reason = format!("the CRC of the batch at offset {} is wrong", header.base_offset);
                return Err(LogError::corrupt(&self.dir, 0, reason));
            }
            has_gap |= header.base_offset > end;
            lacks_records |= header.record_count <= header.last_offset_delta;
            end = header.next_offset();
        }
        // In a replica, the file also shows that compaction has removed records, which can leave gaps only within batches.
        let is_first_evidence =
            lacks_records && writer.extent.is_some() && !self.integrity.has_gaps_file.load(Ordering::Acquire);
        if has_gap || is_first_evidence {
            self.allow_gaps()?;
        }
        let rolled = self.write(&mut writer, &config, batches)?;
        if has_gap {
            // The batch before the gap can be in an earlier segment.
            self.extend_offset_checksums(&writer, start - 1).map_err(|error| self.fail(error))?;
        }
        Ok(self.info(batches, NO_TIMESTAMP, rolled))
    }

    /// The result of an append that just wrote `batches`. The append lock must be held.
    fn info(&self, batches: &[Batch], log_append_time: i64, rolled: bool) -> AppendInfo {
        let log_end_offset = self.log_end_offset();
        AppendInfo {
            batches: batches.len(),
            bytes: batches.iter().map(|batch| batch.size() as u64).sum(),
            first_offset: batches.first().map_or(log_end_offset, |first| first.header().base_offset),
            last_offset: log_end_offset - 1,
            log_end_offset,
            log_append_time,
            log_start_offset: self.log_start_offset(),
            duplicate: false,
            rolled,
        }
    }

    /// Writes batches with final offsets. Returns true if a segment was rolled.
    fn write(&self, writer: &mut Writer, config: &LogConfig, batches: &[Batch]) -> Result<bool, LogError> {
        self.mark(writer)?;
        if writer.has_unsaved_files {
            self.save_unsaved_files(writer)?;
        }
        if let Some(first) = batches.first() {
            self.save_epoch_before_append(writer, first.header().partition_leader_epoch)?;
        }
        let mut rest = batches;
        let mut rolled = false;
        while let Some(first) = rest.first() {
            let mut active = self.active();
            if self.must_roll(&active, writer, config, first).map_err(|error| self.fail(error))? {
                let base_offset = first.header().base_offset;
                active =
                    self.start_segment(writer, config, base_offset, first.start_offset() < base_offset)?;
                rolled = true;
            }
            let count = fitting(&active, writer, config, rest).map_err(|error| self.fail(error))?;
            let (group, later) = rest.split_at(count);
            self.write_group(writer, config, &active, group)?;
            rest = later;
        }
        Ok(rolled)
    }

    fn write_group(
        &self,
        writer: &mut Writer,
        config: &LogConfig,
        active: &Arc<Segment>,
        group: &[Batch],
    ) -> Result<(), LogError> {
        let (of_one, of_all): (_, Vec<_>);
        let pieces = if group.len() == 1 {
            of_one = [Piece { batches: group, joined: None }];
            &of_one[..]
        } else {
            of_all = Piece::all_of(group).collect();
            &of_all[..]
        };
        let start = active.size();
        let mut position = start;
        let bytes = group.iter().map(|batch| batch.size() as u64).sum();
        active.write(pieces).map_err(|error| self.undo_write(active, error))?;
        let epoch = |batch: &Batch| batch.header().partition_leader_epoch;
        for first in group.chunk_by(|one, next| epoch(one) == epoch(next)).filter_map(<[Batch]>::first) {
            self.assign_epoch(epoch(first), first.header().base_offset);
        }
        active
            .publish(pieces, config.index_interval_bytes)
            .and_then(|()| active.zero_fill(bytes, config))
            .map_err(|error| self.fail(error))?;
        let now = self.world.clock.monotonic_ms();
        let mut tail = self.tail.lock();
        for batch in group {
            if let Some(aborted) = writer.producers.apply(batch) {
                debug_assert!(
                    aborted.first_offset < aborted.last_offset || writer.producers.has_corrupt_offsets(),
                    "a marker precedes its transaction: {aborted:?}"
                );
                self.note_aborted(active, aborted)?;
            }
        }
        for piece in pieces {
            tail.push(piece, active, position, now);
            position += piece.size() as u64;
        }
        if let Some(last) = group.last() {
            // Publish this before the log end offset, so that no `read_committed` consumer reads past it.
            self.update_first_unstable(writer);
            debug_assert!(
                !last.header().is_transactional()
                    || last.header().is_control()
                    || !last.header().has_producer_id()
                    || writer.producers.has_corrupt_offsets()
                    || self.first_unstable.load(Ordering::Acquire) <= last.header().base_offset,
                "the last stable offset passes a batch of an open transaction"
            );
            let previous = writer.last_header.replace(*last.header());
            debug_assert!(
                last.header().next_offset() >= self.log_end_offset(),
                "an append lowers the log end offset"
            );
            debug_assert!(
                group.is_sorted_by(|one, next| one.header().last_offset() < next.header().base_offset)
            );
            self.log_end.store(last.header().next_offset(), Ordering::Release);
            if config.flush_messages == 1 {
                self.copy_for_journal(
                    previous.and_then(|it| Predecessor::at(active.base_offset, start, it)),
                    group,
                );
            }
        }
        Ok(())
    }

    fn note_aborted(&self, active: &Segment, aborted: Aborted) -> Result<(), LogError> {
        let is_new = !active.aborted.exists();
        active.aborted.append(aborted).map_err(|error| self.fail(error))?;
        self.dir_changed.fetch_or(is_new, Ordering::AcqRel);
        self.last_aborted.store(aborted.last_offset, Ordering::Release);
        Ok(())
    }
}
