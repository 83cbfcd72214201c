//! Checks the records that the original has below the copy's log start offset.
//!
//! Invariant: a step does not give up such records silently. It warns if the topic's retention may have deleted them, and
//! otherwise stops. The offsets do not show whether retention or DeleteRecords has deleted them, so no message says which.
//! Tested in `compat/links/test_log_starts.py`.
use super::partitions::{offsets_only_in, unreadable};
use super::side::{Query, Side};
use super::{Scope, losses_at_cut};
use crate::LinkContext;
use crate::follower::Target;
use client::kafka::list_offsets::EARLIEST;
use controller::link::{Difference, DifferenceKind as Kind, LinkView, PartitionStatus};
use std::ops::Range;

/// The offsets of a partition that the original has and the copy has deleted.
pub(crate) type EarlierOffsets = (Target, Range<i64>);

fn with_reason(found: Difference, reason: &str) -> Difference {
    Difference { message: format!("{} ({reason})", found.message), ..found }
}

/// During a write-back: the offsets of these partitions that the source has deleted, and for which a demotion would stop.
pub(crate) async fn deleted_at_source(
    context: &LinkContext,
    link: &LinkView,
    partitions: &[&PartitionStatus],
) -> Result<Vec<String>, String> {
    let source = context.source(link).kafka();
    let target = |it: &&PartitionStatus| Target {
        topic: it.topic.as_str().into(),
        index: it.partition,
        leader_epoch: -1,
        is_compacted: false,
    };
    let targets: Vec<Target> = partitions.iter().map(target).collect();
    let mut copy = Side::open(&source).await.map_err(|error| error.to_string())?;
    let starts = copy.offsets(&targets, EARLIEST).await;
    let mut earlier = Vec::new();
    for ((local, target), start) in partitions.iter().zip(targets).zip(starts) {
        let end = start.map_err(|error| unreadable(&target, error).message)?.min(local.high_watermark);
        earlier.extend(local.start_offset.filter(|it| *it < end).map(|start| (target, start..end)));
    }
    if earlier.is_empty() {
        return Ok(Vec::new());
    }
    Ok(losses_at_cut(context, &source, link, earlier).await?.data)
}

impl Scope<'_> {
    /// Returns the differences, and separately those that are tolerated because the copy's retention may have caused them.
    ///
    /// Timestamps need not rise with offsets, so it searches the original for the first record that retention must keep.
    pub(super) async fn compare_starts(
        &self,
        original: &mut Side,
        earlier: Vec<EarlierOffsets>,
    ) -> (Vec<Difference>, Vec<Difference>) {
        let (view, now_ms) = (self.context.controller.view(), self.context.world.clock.wall_ms());
        let (mut differences, mut tolerated) = (Vec::new(), Vec::new());
        let (mut queries, mut searched) = (Vec::<Query>::new(), Vec::new());
        for (target, offsets) in earlier {
            let found = offsets_only_in(Kind::StartOffset, &target, self.relation.holders().0, &offsets);
            let config = view.topic(&target.topic).map(|it| &it.config);
            if let Some(reason) = config.and_then(|it| self.relation.reason_at_any_age(&target.topic, it)) {
                tolerated.push(with_reason(found, reason));
                continue;
            }
            let since_ms = config.and_then(|it| self.relation.required_since_ms(it, now_ms));
            queries.push((target, since_ms.unwrap_or(EARLIEST), 0));
            searched.push((offsets.end, found));
        }
        let results = original.first_offsets(&queries).await;
        for (((target, timestamp, _), (end, found)), first) in queries.into_iter().zip(searched).zip(results)
        {
            match first {
                Ok(Some(first)) if first < end => differences.push(found),
                Ok(None) if timestamp == EARLIEST => {
                    differences.push(unreadable(&target, "its leader has reported no log start offset"));
                }
                // The original has deleted them too in the meantime.
                Ok(_) if timestamp == EARLIEST => {}
                Ok(_) => tolerated.push(with_reason(found, self.relation.reason_by_age())),
                Err(error) => differences.push(unreadable(&target, error)),
            }
        }
        (differences, tolerated)
    }
}
