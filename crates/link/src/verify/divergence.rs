//! Finds the records that only this cluster has, before a fail-back sets them aside. It is a client of both clusters.
//!
//! Invariant: without evidence that the source has a record, that record counts as diverging.
//! Tested in `compat/links/test_fail_back.py`.

use super::side::{Query, Side};
use crate::follower::{Target, may_be_written_back};
use client::Error;
use client::kafka::list_offsets::{EARLIEST, LATEST};
use client::kafka::{Isolation, Kafka, Reader, Span};
use controller::link::OffsetRange;
use controller::view::TopicView;
use log::{BatchHeader, MarkerOutcome, may_be_same_batch};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// The most leader epochs that are compared in a partition.
const EPOCH_ROUNDS_MAX: usize = 16;

/// For each topic and partition, the local offsets that are not known to have the source's records.
type Ends = BTreeMap<(Arc<str>, i32), Range<i64>>;

/// A partition whose result is not known yet.
struct Search {
    target: Target,
    /// The offsets that both logs have.
    shared: Range<i64>,
    /// The highest leader epoch that both logs can have there.
    epoch: i32,
    /// Whether the logs are known to differ at the last of those offsets.
    differs: bool,
}

impl Search {
    fn query(&self, value: i64) -> Query {
        (self.target.clone(), value, 1)
    }
}

/// The diverging offsets in the partitions of these local topics that both clusters have.
pub(crate) async fn diverging_offsets(
    kafka: &Kafka,
    source: &Kafka,
    topics: &[&TopicView],
) -> Result<Vec<OffsetRange>, Error> {
    let (mut local, mut source) = (Side::open(kafka).await?, Side::open(source).await?);
    let (mut ends, mut targets, mut searches) = (Ends::new(), Vec::new(), Vec::new());
    for topic in topics {
        let count = topic.partitions.len().min(source.cluster.topic(&topic.name)?.partitions.len());
        let is_compacted = topic.config.cleanup_policy.compact;
        let target = |index| Target { topic: topic.name.clone(), index, leader_epoch: -1, is_compacted };
        targets.extend((0..).take(count).map(target));
    }
    let (ours, theirs) =
        (read_offsets(&mut local, &targets).await?, read_offsets(&mut source, &targets).await?);
    for ((target, ours), theirs) in targets.into_iter().zip(ours).zip(theirs) {
        // `starts` checks the records below the source's log start offset.
        let start = theirs.start.max(ours.start);
        ends.insert((target.topic.clone(), target.index), start..ours.end);
        let shared = start..theirs.end.min(ours.end);
        if !shared.is_empty() {
            searches.push(Search { target, shared, epoch: -1, differs: false });
        }
    }
    searches = compare_last_batches(&mut local, &mut source, searches, &mut ends).await;
    for _ in 0..EPOCH_ROUNDS_MAX {
        searches = compare_epochs(&mut local, &mut source, searches, &mut ends).await;
    }
    let mut diverging = Vec::new();
    for ((topic, partition), offsets) in ends.into_iter().filter(|(_, offsets)| !offsets.is_empty()) {
        if !has_only_aborts(kafka, &topic, partition, &offsets).await? {
            let Range { start: start_offset, end: end_offset } = offsets;
            diverging.push(OffsetRange { topic: topic.to_string(), partition, start_offset, end_offset });
        }
    }
    Ok(diverging)
}

/// A former source aborts the transactions that have continued in the other cluster.
async fn has_only_aborts(
    kafka: &Kafka,
    topic: &str,
    partition: i32,
    offsets: &Range<i64>,
) -> Result<bool, Error> {
    let spans = BTreeMap::from([(partition, Span { from: offsets.start, until: Some(offsets.end) })]);
    let mut reader = Reader::new(kafka, topic, spans, Isolation::Uncommitted);
    while let Some(fetched) = reader.next().await? {
        if fetched.batches.iter().any(|batch| MarkerOutcome::of(batch).is_none_or(|marker| marker.commits)) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Each partition's log start offset and high watermark.
async fn read_offsets(side: &mut Side, targets: &[Target]) -> Result<Vec<Range<i64>>, Error> {
    let (starts, ends) = (side.offsets(targets, EARLIEST).await, side.offsets(targets, LATEST).await);
    starts.into_iter().zip(ends).map(|(start, end)| Ok(start?..end?)).collect()
}

/// Leader epochs alone would not do, because records that were written back have other ones. Returns the remaining searches.
async fn compare_last_batches(
    local: &mut Side,
    source: &mut Side,
    searches: Vec<Search>,
    ends: &mut Ends,
) -> Vec<Search> {
    let queries: Vec<Query> = searches.iter().map(|it| it.query(it.shared.end - 1)).collect();
    let (ours, theirs) = (local.next_headers(&queries).await, source.next_headers(&queries).await);
    let mut remaining = Vec::new();
    for ((search, ours), theirs) in searches.into_iter().zip(ours).zip(theirs) {
        let (Ok(Some(ours)), Ok(Some(theirs))) = (ours, theirs) else { continue };
        if is_same_batch(&ours, &theirs) {
            raise(ends, &search.target, search.shared.end);
        } else {
            let epoch = ours.partition_leader_epoch.min(theirs.partition_leader_epoch);
            let differs = ours.base_offset.max(theirs.base_offset) < search.shared.end;
            remaining.push(Search { epoch, differs, ..search });
        }
    }
    remaining
}

/// With `LogAppendTime`, a written-back batch cannot be told from another one of the same size.
fn is_same_batch(ours: &BatchHeader, theirs: &BatchHeader) -> bool {
    may_be_same_batch(ours, theirs) || (!theirs.is_log_append_time() && may_be_written_back(ours, theirs))
}

/// One step towards the latest leader epoch that both logs have. Returns the remaining searches.
async fn compare_epochs(
    local: &mut Side,
    source: &mut Side,
    searches: Vec<Search>,
    ends: &mut Ends,
) -> Vec<Search> {
    let queries: Vec<Query> = searches.iter().map(|it| it.query(it.epoch.into())).collect();
    let (ours, theirs) = (local.epoch_ends(&queries).await, source.epoch_ends(&queries).await);
    let mut remaining = Vec::new();
    for ((search, ours), theirs) in searches.into_iter().zip(ours).zip(theirs) {
        let (Ok(Some((our_epoch, our_end))), Ok(Some((their_epoch, their_end)))) = (ours, theirs) else {
            continue;
        };
        let end = our_end.min(their_end).min(search.shared.end);
        if our_epoch != their_epoch {
            remaining.push(Search { epoch: our_epoch.min(their_epoch), ..search });
        } else if end > search.shared.start && (end < search.shared.end || !search.differs) {
            // An epoch that a log no longer has seems to end at its start, and a restored cluster can repeat one.
            raise(ends, &search.target, end);
        }
    }
    remaining
}

fn raise(ends: &mut Ends, target: &Target, offset: i64) {
    if let Some(offsets) = ends.get_mut(&(target.topic.clone(), target.index)) {
        offsets.start = offset.max(offsets.start);
    }
}
