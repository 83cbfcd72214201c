//! Finds records that the source has in a gap of a log that a fail-back keeps, as after the loss of a segment. Leader epochs and last
//! batches do not show them. Records cannot be inserted into a log, so `comparison` then copies the partition again.
//!
//! Only the parts of a log whose metadata indicates a gap are read. `deleted_keys` checks compacted topics instead.
//!
//! Invariants: a partition is copied again only if the source has returned a batch in a gap, so the new copy gives no such result.
//! Before that, the uploaded records that the source lacks are set aside. Nothing is stored, because the release lasts until the
//! search has ended. Tested in `crates/kafka/tests/it/link_gaps.rs`.
use super::DataLink;
use super::replica::{Assigned, Problem};
use super::throttle::burst_bytes;
use crate::follower::{Connection, Evidence};
use broker::{Cursor, CursorError, MirrorPosition, RequiredRole};
use controller::link::LinkView;
use controller::tiering::RemoteLog;
use log::{Batch, LogError};
use std::ops::Range;

/// The size of one read.
const READ_BYTES: usize = 1 << 20;
/// The number of reads in one step. The worker copies its other partitions between two steps.
const READS_PER_STEP: usize = 16;

/// The state of the search in one release.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct GapSearch {
    /// The source has no record in a gap below this offset.
    searched_end: i64,
    /// Whether it has one in a later gap.
    pub(super) lacks_records: bool,
}

/// The result of one read of the local log.
struct LocalRead {
    gaps: Vec<Range<i64>>,
    /// The offset of the next read.
    end: i64,
    bytes: usize,
}

impl LocalRead {
    fn without_records(offsets: Range<i64>) -> LocalRead {
        LocalRead { end: offsets.end, gaps: vec![offsets], bytes: 0 }
    }
}

impl DataLink {
    /// One step for a copy that does not diverge. Returns whether the copy may now be continued or, if it
    /// [lacks records](GapSearch::lacks_records), be replaced.
    pub(super) async fn check_gaps(
        &self,
        connection: &Connection,
        assigned: &Assigned,
        link: &LinkView,
        evidence: &Evidence,
    ) -> Result<bool, Problem> {
        let lacks_records = || assigned.progress.lock().gap_search.lacks_records;
        if !lacks_records() && !self.search_gaps(connection, assigned, link, evidence).await? {
            return Ok(false);
        }
        Ok(!lacks_records() || self.save_uploaded(connection, assigned, link, evidence).await?)
    }

    /// Continues the search. Returns whether it has ended.
    async fn search_gaps(
        &self,
        connection: &Connection,
        assigned: &Assigned,
        link: &LinkView,
        Evidence { copy, source, .. }: &Evidence,
    ) -> Result<bool, Problem> {
        let mut offset = assigned.progress.lock().gap_search.searched_end.max(copy.start).max(source.start);
        let ranges = self.ranges_with_gaps(assigned, offset..copy.end).await?;
        for _ in 0..READS_PER_STEP {
            let Some(range) = ranges.iter().find(|it| it.end > offset) else { return Ok(true) };
            let local = self.read_gaps(assigned, offset.max(range.start)..range.end).await?;
            offset = local.end;
            if let Some(first) = local.gaps.first() {
                let theirs = self.read_source(connection, assigned, link, first.start, local.bytes).await?;
                let Some(last) = theirs.last() else { break };
                if let Some(gap) = theirs.iter().find_map(|batch| gap_with(&local.gaps, batch)) {
                    tracing::warn!(
                        partition = %assigned.partition,
                        offsets = ?gap,
                        "the source has records in a gap of the local log, so the partition is copied again"
                    );
                    assigned.progress.lock().gap_search.lacks_records = true;
                    return Ok(true);
                }
                offset = offset.min(last.header().next_offset());
            }
            assigned.progress.lock().gap_search.searched_end = offset;
        }
        Ok(false)
    }

    /// The parts of `offsets` that may have a gap according to the metadata of both tiers, ordered by their starts.
    async fn ranges_with_gaps(
        &self,
        assigned: &Assigned,
        offsets: Range<i64>,
    ) -> Result<Vec<Range<i64>>, Problem> {
        let (partition, log) = (&assigned.partition, assigned.partition.log());
        let fence = broker::leader_fence(partition).map_err(|error| Problem::Transient(error.to_string()))?;
        let (local_start, remote) = (log.log_start_offset(), self.view().remote.log(fence.partition));
        let mut ranges = incomplete_uploads(&remote, offsets.start..local_start)?;
        // A missing segment counts as corruption until the operator gives it up. The bucket replaces an uploaded one.
        let corrupt = log.corrupt_offset().unwrap_or(offsets.end);
        ranges.push(corrupt.max(remote.end_offset())..offsets.end);
        if self.invalidates_compaction(assigned, local_start).await? {
            // The log records that it has a gap, but neither the offsets nor whether compaction was the cause.
            ranges.push(local_start..offsets.end);
        } else if log.config().local_retention.is_some() {
            // A tiered log does not report that, so the end of each segment that is not uploaded is checked.
            let (bases, checked_end) = (log.segment_offsets(), remote.end_offset().max(offsets.start));
            for (&base, &next) in bases.iter().zip(&bases[1..]) {
                if checked_end < next
                    && next <= corrupt
                    && self.local_header(assigned, next - 1).await?.is_none()
                {
                    ranges.push(base..next);
                }
            }
        }
        ranges.retain_mut(|it| {
            *it = it.start.max(offsets.start)..it.end.min(offsets.end);
            it.start < it.end
        });
        ranges.sort_by_key(|it| it.start);
        Ok(ranges)
    }

    /// Reads the first of these offsets. The rest of a segment that is corrupt there counts as a gap.
    async fn read_gaps(&self, assigned: &Assigned, offsets: Range<i64>) -> Result<LocalRead, Problem> {
        let (partition, role) = (&assigned.partition, RequiredRole::Leader(assigned.conditions.leader_epoch));
        let mut cursor = Cursor::new(partition, offsets.clone(), role, self.broker.world().workers);
        let result = cursor.read(READ_BYTES).await;
        match result {
            Ok(Some(read)) => Ok(LocalRead {
                gaps: gaps_before(&read.batches, offsets.start),
                end: cursor.position(),
                bytes: read.bytes.len(),
            }),
            Ok(None) => Ok(LocalRead::without_records(offsets)),
            Err(CursorError::Log(LogError::Corrupt { .. })) => {
                let next = partition.log().segment_offsets().into_iter().find(|base| *base > offsets.start);
                Ok(LocalRead::without_records(offsets.start..next.unwrap_or(i64::MAX).min(offsets.end)))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Continues to set aside the records that are only in the bucket and that the source lacks, because a restart discards the
    /// remote log. The source can have gaps too, which only its batches show. Returns whether all are set aside.
    async fn save_uploaded(
        &self,
        connection: &Connection,
        assigned: &Assigned,
        link: &LinkView,
        Evidence { copy, source, .. }: &Evidence,
    ) -> Result<bool, Problem> {
        let at = MirrorPosition { end_offset: copy.end, ..assigned.position() };
        let local_start = assigned.partition.log().log_start_offset();
        self.save(assigned, at, copy.start..source.start.min(local_start)).await?;
        for _ in 0..READS_PER_STEP {
            let offset = assigned.progress.lock().saved_end.max(copy.start).max(source.start);
            if offset >= local_start {
                return Ok(true);
            }
            let theirs = self.read_source(connection, assigned, link, offset, READ_BYTES).await?;
            let Some(last) = theirs.last() else { break };
            for gap in gaps_before(&theirs, offset) {
                self.save(assigned, at, gap.start..gap.end.min(local_start)).await?;
            }
            assigned.progress.lock().saved_end = last.header().next_offset();
        }
        Ok(false)
    }

    /// At least one of the source's batches from `offset` on, or none while the link's throttle delays the read.
    async fn read_source(
        &self,
        connection: &Connection,
        assigned: &Assigned,
        link: &LinkView,
        offset: i64,
        max_bytes: usize,
    ) -> Result<Vec<Batch>, Problem> {
        if !self.may_read(assigned, link) {
            return Ok(Vec::new());
        }
        let max_bytes = max_bytes.clamp(1, burst_bytes(link).unsigned_abs() as usize);
        let fetched = connection.batches(&assigned.target(), offset, max_bytes).await;
        let batches = fetched.map_err(|error| Problem::Transient(error.to_string()))??;
        self.throttle.record(batches.iter().map(Batch::size).sum());
        Ok(batches)
    }
}

/// The offsets of the remote segments that lack records. Fails while a part of `only_uploaded` is in no segment. The leader closes
/// such a gap with the records of a follower, or else with an empty segment.
fn incomplete_uploads(remote: &RemoteLog, only_uploaded: Range<i64>) -> Result<Vec<Range<i64>>, Problem> {
    for gap in remote.gaps().chain(std::iter::once(remote.end_offset()..only_uploaded.end)) {
        let (first, last) = (gap.start.max(only_uploaded.start), gap.end.min(only_uploaded.end) - 1);
        if first <= last {
            return Err(Problem::Transient(format!(
                "offsets {first} to {last} are neither in the leader's log nor in the bucket; see `zoolog status`"
            )));
        }
    }
    let incomplete = remote.segments.iter().filter(|it| it.bytes == 0 || it.compacted > 0);
    Ok(incomplete.map(|it| it.id.base_offset..it.id.end_offset).collect())
}

/// The offsets from `offset` to the last of these consecutive batches that are in none of them.
fn gaps_before(batches: &[Batch], mut offset: i64) -> Vec<Range<i64>> {
    let mut gaps = Vec::new();
    for header in batches.iter().map(Batch::header) {
        if offset < header.base_offset {
            gaps.push(offset..header.base_offset);
        }
        offset = header.next_offset();
    }
    gaps
}

/// The first of these ordered gaps that overlaps the batch, unless that has no records.
fn gap_with(gaps: &[Range<i64>], batch: &Batch) -> Option<Range<i64>> {
    let header = batch.header();
    let gap = gaps.get(gaps.partition_point(|it| it.end <= header.base_offset))?;
    (gap.start < header.next_offset() && header.record_count > 0).then(|| gap.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use log::BatchBuilder;

    /// A batch of two records.
    fn batch(base_offset: i64) -> Batch {
        let mut builder = BatchBuilder::new(0);
        for _ in 0..2 {
            builder.append(0, None, Some(b"value"), &[]).unwrap();
        }
        let mut batch = builder.build().unwrap();
        batch.set_base_offset(base_offset);
        batch
    }

    #[test]
    fn gaps_are_found_before_and_between_batches() {
        let batches = [2, 4, 9].map(batch);
        assert_eq!(gaps_before(&batches, 0), [0..2, 6..9]);
        assert!(gaps_before(&batches[..2], 3).is_empty());
    }

    #[test]
    fn a_batch_next_to_a_gap_is_not_in_it() {
        let found = [0, 2, 4, 7, 9].map(|offset| gap_with(&[0..2, 6..9], &batch(offset)));
        assert_eq!(found, [Some(0..2), None, None, Some(6..9), None]);
    }
}
