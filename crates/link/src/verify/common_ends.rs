//! Finds the offset below which both clusters have the same records, in topics that no link copies at the moment.
//!
//! Invariant: without evidence, the result is the local log start offset, or 0 if that cannot be read, and is marked as unknown.
//! Tested in `compat/links/test_standby_groups.py`.
use super::side::{Query, Side};
use crate::follower::{Target, may_be_written_back};
use client::Error;
use client::kafka::Kafka;
use client::kafka::list_offsets::{EARLIEST, LATEST};
use controller::view::TopicView;
use log::{BatchHeader, may_be_same_batch};
use std::collections::BTreeMap;
use std::ops::Range;

/// The most leader epochs that are compared in a partition.
const EPOCH_ROUNDS_MAX: usize = 16;

/// The result for each partition, by topic.
pub(crate) type Ends = BTreeMap<String, Vec<CommonEnd>>;

/// The result for one partition.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CommonEnd {
    /// The local log has no record below this offset that differs from the source's.
    pub(crate) offset: i64,
    /// False if `offset` is only a lower bound, because a log is unreadable or no common record was found.
    pub(crate) is_known: bool,
}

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

/// The end of the common prefix of each partition of these local topics.
pub(crate) async fn common_ends(local: &Kafka, source: &Kafka, topics: &[&TopicView]) -> Result<Ends, Error> {
    let (mut ends, mut targets) = (Ends::new(), Vec::new());
    if topics.is_empty() {
        return Ok(ends);
    }
    for topic in topics {
        ends.insert(topic.name.to_string(), vec![CommonEnd::default(); topic.partitions.len()]);
        let is_compacted = topic.config.cleanup_policy.compact;
        for index in (0..).take(topic.partitions.len()) {
            targets.push(Target { topic: topic.name.clone(), index, leader_epoch: -1, is_compacted });
        }
    }
    let (mut local, mut source) = (Side::open(local).await?, Side::open(source).await?);
    let (ours, theirs) =
        (read_offsets(&mut local, &targets).await, read_offsets(&mut source, &targets).await);
    let mut searches = Vec::new();
    for ((target, ours), theirs) in targets.into_iter().zip(ours).zip(theirs) {
        let Some(ours) = ours else { continue };
        if let Some(end) = entry(&mut ends, &target) {
            let is_known = ours.is_empty() || theirs.as_ref().is_some_and(|it| it.end <= ours.start);
            *end = CommonEnd { offset: ours.start, is_known };
        }
        let shared = theirs.map_or(0..0, |it| it.start.max(ours.start)..it.end.min(ours.end));
        if !shared.is_empty() {
            searches.push(Search { target, shared, epoch: -1, differs: false });
        }
    }
    searches = compare_last_batches(&mut local, &mut source, searches, &mut ends).await;
    for _ in 0..EPOCH_ROUNDS_MAX {
        searches = compare_epochs(&mut local, &mut source, searches, &mut ends).await;
    }
    Ok(ends)
}

/// Each partition's log start offset and high watermark, if they can be read.
async fn read_offsets(side: &mut Side, targets: &[Target]) -> Vec<Option<Range<i64>>> {
    let (starts, ends) = (side.offsets(targets, EARLIEST).await, side.offsets(targets, LATEST).await);
    starts.into_iter().zip(ends).map(|(start, end)| Some(start.ok()?..end.ok()?)).collect()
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
    if let Some(end) = entry(ends, target) {
        end.offset = offset.max(end.offset);
        end.is_known = true;
    }
}

fn entry<'a>(ends: &'a mut Ends, target: &Target) -> Option<&'a mut CommonEnd> {
    ends.get_mut(&*target.topic)?.get_mut(usize::try_from(target.index).ok()?)
}
