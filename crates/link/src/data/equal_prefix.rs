//! Finds the records that a former source has in common with its new source, although their leader epochs diverge.
//!
//! A record that was written back has the epoch of each cluster's own leader, and so has every record after a demotion. Before a
//! release sets records aside, the leader therefore compares them with the source's, batch by batch, and keeps the equal ones.
//!
//! Invariant: the prefix ends before the first batch that differs. A later batch is no evidence for earlier ones, because a producer
//! can repeat a batch at the same offset after a failover.
//! Tested in `compat/links/test_records.py` and `testing/sim/regressions/fail-back-after-a-write-back.steps`.
use super::DataLink;
use super::replica::{Assigned, Key, Problem};
use super::throttle::{CONCURRENT_READS, burst_bytes};
use crate::follower::{Connection, Evidence, may_be_written_back};
use crate::verify::have_equal_records;
use broker::{Cursor, CursorError, RequiredRole};
use controller::link::{EqualPrefix, LinkView};
use controller::view::is_coordinator_topic;
use futures_util::future::join_all;
use log::{Batch, LogError};
use std::collections::BTreeSet;
use std::ops::ControlFlow;

/// A copy whose records are about to be set aside.
pub(super) struct Divergence<'a> {
    pub(super) assigned: &'a Assigned,
    /// The evidence about the whole copy.
    pub(super) evidence: &'a Evidence,
    /// The first offset that is not known to be equal.
    pub(super) from: i64,
}

impl DataLink {
    /// Whether diverging records are compared by their content.
    pub(super) fn may_have_equal_records(&self, assigned: &Assigned, link: &LinkView) -> bool {
        link.is_failback && !is_coordinator_topic(assigned.partition.topic())
    }

    /// Compares the next records of each copy. Returns the copies that must be examined again before any record is set aside.
    pub(super) async fn extend_equal_prefixes(
        &self,
        connection: &Connection,
        link: &LinkView,
        all: &[Divergence<'_>],
    ) -> BTreeSet<Key> {
        let mut postponed = BTreeSet::new();
        for chunk in all.chunks(CONCURRENT_READS) {
            let mut steps = Vec::new();
            let max_bytes = (burst_bytes(link).unsigned_abs() as usize).div_ceil(chunk.len());
            for divergence in chunk {
                steps.push(self.extend_equal_prefix(connection, divergence, link, max_bytes));
            }
            let outcomes = join_all(steps).await;
            for (divergence, outcome) in chunk.iter().zip(outcomes) {
                match outcome {
                    Ok(ControlFlow::Break(())) => continue,
                    Ok(ControlFlow::Continue(())) => divergence.assigned.progress.lock().clear_problem(),
                    Err(problem) => self.back_off(divergence.assigned, problem),
                }
                postponed.insert(divergence.assigned.key());
            }
        }
        postponed
    }

    /// One step of the comparison. It breaks if no further record is equal.
    async fn extend_equal_prefix(
        &self,
        connection: &Connection,
        divergence: &Divergence<'_>,
        link: &LinkView,
        max_bytes: usize,
    ) -> Result<ControlFlow<()>, Problem> {
        let assigned = divergence.assigned;
        let known = assigned.progress.lock().equal_prefix;
        if known.is_some() && !self.may_read(assigned, link) {
            return Ok(ControlFlow::Continue(()));
        }
        // Without a write-back the first batch differs, and the truncation should not wait for more.
        let max_bytes = if known.is_some() { max_bytes } else { 1 };
        let found = self.find_equal_prefix(connection, divergence, max_bytes).await?;
        // The same result again means that the source's leader epochs contradict its batches.
        if found.is_none() || found == known {
            return Ok(ControlFlow::Break(()));
        }
        if known.is_none() {
            tracing::info!(
                partition = %assigned.partition,
                from = divergence.from,
                "the source has records of the copy under other leader epochs; comparing their content"
            );
        }
        assigned.progress.lock().equal_prefix = found;
        Ok(ControlFlow::Continue(()))
    }

    /// Reads both logs until it finds equal batches, a difference, or the end of one log.
    async fn find_equal_prefix(
        &self,
        connection: &Connection,
        divergence: &Divergence<'_>,
        max_bytes: usize,
    ) -> Result<Option<EqualPrefix>, Problem> {
        let (assigned, evidence, from) = (divergence.assigned, divergence.evidence, divergence.from);
        let (target, workers) = (assigned.target(), self.broker.world().workers);
        let role = RequiredRole::Leader(assigned.conditions.leader_epoch);
        let mut offset = from.max(evidence.copy.start).max(evidence.source.start);
        while offset < evidence.copy.end.min(evidence.high_watermark) {
            let fetched = connection.batches(&target, offset, max_bytes).await;
            let theirs = fetched.map_err(|error| Problem::Transient(error.to_string()))??;
            self.throttle.record(theirs.iter().map(Batch::size).sum());
            let Some(first) = theirs.first().map(|it| it.header().base_offset) else { break };
            let mut cursor =
                Cursor::new(&assigned.partition, offset.max(first)..evidence.copy.end, role, workers);
            let ours = match cursor.read(max_bytes).await {
                Ok(Some(read)) => read.batches,
                Ok(None) => break,
                // The source's records replace the unreadable ones.
                Err(CursorError::Log(error))
                    if !matches!(error, LogError::Closed { .. } | LogError::OffsetOutOfRange { .. }) =>
                {
                    break;
                }
                Err(error) => return Err(error.into()),
            };
            let compared = workers.blocking(move || compare(&ours, &theirs, from)).await;
            match compared.map_err(|error| Problem::Transient(error.to_string()))? {
                ControlFlow::Break(found) => return Ok(found),
                ControlFlow::Continue(next) => offset = next.max(offset + 1),
            }
        }
        Ok(None)
    }
}

/// The lowest leader epoch that the source has for the copy's record before `end`, if an equal prefix shows that. A release relies only
/// on this leader's comparison, because the stored result of an earlier one can be outdated.
pub(super) fn source_epoch_at(
    assigned: &Assigned,
    link: &LinkView,
    end: i64,
    last_epoch: Option<i32>,
) -> Option<i32> {
    let partition = &assigned.partition;
    let prefix = if assigned.conditions.is_released {
        assigned.progress.lock().equal_prefix.filter(|it| it.end_offset == end)
    } else {
        let stored = link.equal_prefix(partition.topic(), partition.index());
        stored.filter(|it| it.end_offset == end || (it.end_offset < end && it.raises(it.source_epoch)))
    };
    prefix.filter(|it| Some(it.local_epoch) == last_epoch).map(|it| it.source_epoch)
}

/// Compares consecutive batches of both logs, and skips those that compaction has removed from one. The logs are known to be equal
/// below `from`. If no batch is evidence either way, it returns the offset at which to continue.
fn compare(ours: &[Batch], theirs: &[Batch], from: i64) -> ControlFlow<Option<EqualPrefix>, i64> {
    let mut found: Option<EqualPrefix> = None;
    let mut remaining = theirs.iter().filter(|it| it.header().record_count > 0).peekable();
    for local in ours.iter().filter(|it| it.header().record_count > 0) {
        let header = local.header();
        while remaining.next_if(|it| it.header().next_offset() <= header.base_offset).is_some() {}
        let Some(source) = remaining.next_if(|it| it.header().base_offset < header.next_offset()) else {
            continue;
        };
        // Both clusters can have aborted a transaction at the same offset, so a marker says nothing about skipped batches.
        let is_evidence =
            !header.is_control() || header.base_offset == found.map_or(from, |it| it.end_offset);
        match is_equal(local, source) {
            Some(false) => return ControlFlow::Break(found),
            Some(true) if is_evidence => {
                found = Some(EqualPrefix {
                    end_offset: header.next_offset(),
                    local_epoch: header.partition_leader_epoch,
                    source_epoch: source.header().partition_leader_epoch,
                });
            }
            _ => {}
        }
    }
    match (found, ours.first(), ours.last(), theirs.last()) {
        (None, Some(first), Some(our_last), Some(their_last)) => {
            let compared_end = our_last.header().next_offset().min(their_last.header().next_offset());
            ControlFlow::Continue(compared_end.max(first.header().base_offset))
        }
        _ => ControlFlow::Break(found),
    }
}

/// Whether two batches with overlapping offsets have the same records. `None` if compaction has left no offset that both have.
pub(super) fn is_equal(local: &Batch, source: &Batch) -> Option<bool> {
    if !may_be_written_back(local.header(), source.header()) {
        Some(false)
    } else if local.header().crc == source.header().crc {
        Some(true)
    } else {
        have_equal_records(local, source).unwrap_or(Some(false))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use log::{BatchBuilder, Marker};

    const LOCAL: i32 = 2;
    const SOURCE: i32 = 7;

    /// One batch for each offset and value. `commit` and `abort` are markers, whose time and coordinator epoch differ between the logs.
    fn batches(epoch: i32, values: &[(i64, &str)]) -> Vec<Batch> {
        let batch = |&(offset, value): &(i64, &str)| {
            let mut batch = if matches!(value, "commit" | "abort") {
                let marker = Marker {
                    producer_id: 1,
                    producer_epoch: 0,
                    coordinator_epoch: epoch,
                    commits: value == "commit",
                    is_v2: false,
                    decision_time_ms: None,
                };
                marker.batch(epoch.into())
            } else {
                let mut builder = BatchBuilder::new(0);
                builder.append(0, None, Some(value.as_bytes()), &[]).unwrap();
                builder.build().unwrap()
            };
            batch.set_base_offset(offset);
            batch.set_leader_epoch(epoch);
            batch
        };
        values.iter().map(batch).collect()
    }

    fn compared(ours: &[(i64, &str)], theirs: &[(i64, &str)]) -> ControlFlow<Option<EqualPrefix>, i64> {
        compare(&batches(LOCAL, ours), &batches(SOURCE, theirs), 5)
    }

    fn equal_until(end_offset: i64) -> ControlFlow<Option<EqualPrefix>, i64> {
        ControlFlow::Break(Some(EqualPrefix { end_offset, local_epoch: LOCAL, source_epoch: SOURCE }))
    }

    #[test]
    fn the_prefix_ends_before_the_first_difference() {
        let ours = [(5, "a"), (6, "b"), (7, "retried")];
        assert_eq!(compared(&ours, &ours), equal_until(8));
        assert_eq!(compared(&ours, &ours[..2]), equal_until(7));
        assert_eq!(compared(&ours, &[(5, "a"), (6, "other"), (7, "retried")]), equal_until(6));
        assert_eq!(compared(&ours, &[(5, "other"), (6, "b")]), ControlFlow::Break(None));
    }

    #[test]
    fn markers_are_compared_by_their_outcome() {
        let ours = [(5, "a"), (6, "commit")];
        assert_eq!(compared(&ours, &ours), equal_until(7));
        assert_eq!(compared(&ours, &[(5, "a"), (6, "abort")]), equal_until(6));
    }

    #[test]
    fn append_times_may_differ_but_values_may_not() {
        let stamped = |epoch: i32, value: &str| {
            let mut all = batches(epoch, &[(5, value)]);
            all[0].set_append_time(epoch.into());
            all
        };
        assert_eq!(compare(&stamped(LOCAL, "a"), &stamped(SOURCE, "a"), 5), equal_until(6));
        assert_eq!(compare(&stamped(LOCAL, "a"), &stamped(SOURCE, "b"), 5), ControlFlow::Break(None));
    }

    #[test]
    fn batches_that_one_log_lacks_count_only_before_an_equal_data_batch() {
        let ours = [(5, "a"), (7, "c"), (8, "d"), (9, "abort")];
        assert_eq!(compared(&ours, &[(6, "b"), (7, "c"), (10, "e")]), equal_until(8));
        assert_eq!(compared(&ours, &[(9, "abort")]), ControlFlow::Continue(10));
        assert_eq!(compared(&ours[2..], &[(6, "b")]), ControlFlow::Continue(8));
    }
}
