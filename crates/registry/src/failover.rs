//! Skips the schema IDs that the source of a cluster link may have assigned before a failover.
//!
//! Copied records and the caches of clients can refer to schemas that were not copied. Reusing such an ID would decode those
//! records with a wrong schema.
//!
//! The copy can also lack the IDs that the source has skipped in its own failovers, as at the start of a fail-back. The leader
//! epochs bound the number of those failovers, so the gap grows with the distance between an ID's epoch and the current one.
//!
//! After a failover, a context without any ID may have IDs in the other cluster, so its first ID depends on the leader epochs too.
use crate::follower::parse;
use crate::leader::{FETCH_BYTES, STEP_TIMEOUT};
use crate::records::{Key, LEVEL, Setting};
use crate::state::{Position, State, retired_subject};
use crate::{Error, Result, TOPIC};
use broker::{Broker, Cursor, LinkMode, RequiredRole};
use controller::link::epoch_range;
use controller::view::ClusterView;
use log::{BatchBuilder, CheckedBatches};
use serde_json::json;
use std::collections::BTreeMap;

/// The IDs that are skipped for each range of leader epochs. A link and its failover take two ranges.
const IDS_PER_RANGE: i32 = 5_000;

/// The distance between the first IDs of contexts that begin in consecutive ranges. It leaves room for later failovers.
const FIRST_ID_STEP: i32 = 500_000;

/// The ID above which a context without IDs starts. The cost is linear in the number of partitions.
pub(crate) fn id_floor(view: &ClusterView) -> i32 {
    // Restores and links without a failover raise the leader epochs too.
    if view.failover_epoch() <= 0 {
        return 0;
    }
    let floor = view.link.as_ref().map_or(0, |link| link.leader_epoch_floor).max(view.failover_epoch());
    let epochs = view.topics.values().flat_map(|topic| &topic.partitions).map(|it| it.leader_epoch);
    id_floor_at(epochs.fold(floor, i32::max))
}

fn id_floor_at(leader_epoch: i32) -> i32 {
    epoch_range(leader_epoch) * FIRST_ID_STEP
}

/// The lowest ID that a failover with the epoch `floor` must retire if a batch of `epoch` has `id`.
fn id_to_retire(id: i32, epoch: i32, floor: i32) -> i32 {
    let ranges = (epoch_range(floor) - epoch_range(epoch)).max(2);
    // The second bound holds even if compaction has removed the oldest batches in only one of the clusters.
    id.saturating_add(ranges * IDS_PER_RANGE).max(epoch_range(floor) * IDS_PER_RANGE)
}

/// Retires an ID far above the highest one of each context, if this node leads `_schemas` during a failover.
///
/// # Errors
/// The partition is unavailable. The call can be repeated.
pub async fn skip_ids_of_source(broker: &Broker) -> Result<()> {
    let is_failing_over = |partition: &broker::Partition| partition.link_mode() == LinkMode::FailingOver;
    let view = broker.partitions().view();
    let epoch = view.partition(TOPIC, 0).map_or(-1, |it| it.leader_epoch);
    let floor = view.leader_epoch_floor(TOPIC);
    let led =
        broker.partitions().get(TOPIC, 0).filter(|it| is_failing_over(it) && it.check_leader(epoch).is_ok());
    let Some(partition) = led else { return Ok(()) };
    let (start, end) = (partition.log().log_start_offset(), partition.log().log_end_offset());
    if start == end {
        return Ok(());
    }
    partition.wait_for_commit(end - 1, epoch, STEP_TIMEOUT).await.map_err(Error::unavailable)?;
    let (mut retired, mut position) = (BTreeMap::new(), Position { offset: start, ..Position::default() });
    let mut cursor = Cursor::new(&partition, start..end, RequiredRole::Leader(epoch), broker.world().workers);
    while let Some(read) = cursor.read(FETCH_BYTES).await.map_err(Error::unavailable)? {
        for batch in CheckedBatches::new(read.bytes) {
            // Only the highest IDs are kept, so the memory does not grow with the topic.
            let (data, mut state) = (batch.map_err(Error::unavailable)?.to_bytes(), State::default());
            parse(data, &mut position)?.into_iter().for_each(|record| state.apply(record));
            for (context, id) in state.contexts {
                let highest = retired.entry(context).or_insert(0);
                *highest = id_to_retire(id, position.epoch, floor).max(*highest);
            }
        }
    }
    // A batch with an epoch of this failover is from an earlier attempt, possibly of another leader.
    let is_done = (floor.min(epoch)..=epoch).contains(&position.epoch);
    if is_done || retired.is_empty() || !is_failing_over(&partition) {
        return Ok(());
    }
    let (mut batch, now_ms) = (BatchBuilder::new(0), broker.world().clock.wall_ms());
    for (context, id) in &retired {
        let subject = retired_subject(context, *id);
        let value = json!({ "subject": subject, LEVEL: "NONE" }).to_string();
        let key = Key::Setting(Setting::Config, subject).encode();
        batch
            .append(now_ms, Some(key.as_bytes()), Some(value.as_bytes()), &[])
            .map_err(Error::unavailable)?;
    }
    let last_offset = partition.append_own_at(batch, epoch, end).map_err(Error::unavailable)?;
    partition.wait_for_commit(last_offset, epoch, STEP_TIMEOUT).await.map_err(Error::unavailable)
}

#[cfg(test)]
mod tests {
    use super::*;
    use controller::link::{EPOCH_GAP, FailoverReport, LinkView};
    use std::sync::Arc;

    /// The ID that a failover retires. The log has IDs with the ranges of their leader epochs.
    fn retired(log: &[(i32, i32)], range: i32) -> i32 {
        let ids =
            log.iter().map(|(id, of_id)| id_to_retire(*id, of_id * EPOCH_GAP + 3, range * EPOCH_GAP + 7));
        ids.max().unwrap()
    }

    #[test]
    fn a_context_without_ids_starts_above_those_of_earlier_failovers() {
        assert_eq!(id_floor_at(2 * EPOCH_GAP), 1_000_000);
        assert!(retired(&[(100_001, 0)], 70) < id_floor_at(2 * EPOCH_GAP));
        assert!(retired(&[(1_000_001, 0)], 70) < id_floor_at(4 * EPOCH_GAP));
        assert!(id_floor_at(i32::MAX) < i32::MAX / 2);
    }

    #[test]
    fn a_context_without_ids_starts_at_one_unless_there_was_a_failover() {
        for (stored_range, link_range, has_failed_over, expected) in [
            (0, None, false, 0),
            (0, Some(6), false, 0),
            (0, Some(2), true, 1_000_000),
            (2, None, false, 1_000_000),
            (2, Some(3), false, 1_500_000),
        ] {
            let link = link_range.map(|range: i32| {
                let mut link = LinkView::default();
                link.record.leader_epoch_floor = range * EPOCH_GAP;
                link.record.failover = has_failed_over.then(FailoverReport::default);
                Arc::new(link)
            });
            let view = ClusterView {
                stored_failover_epoch: stored_range * EPOCH_GAP,
                link,
                ..ClusterView::default()
            };
            assert_eq!(id_floor(&view), expected);
        }
    }

    #[test]
    fn the_first_failover_skips_ten_thousand_ids() {
        assert_eq!(retired(&[(1, 0), (7, 0)], 2), 10_007);
        assert_eq!(retired(&[(i32::MAX - 1, 0)], 2), i32::MAX);
    }

    #[test]
    fn a_failover_skips_the_ids_of_earlier_failovers_that_were_not_copied() {
        for first in [1, 100_001] {
            // One ID is from before the first link, and one from after a promotion.
            let mut source = vec![(first, 0), (first + 1, 1)];
            for range in [3, 5, 8, 10, 70, 72] {
                let highest = source[source.len() - 1].0;
                for copied in 1..=source.len() {
                    assert!(retired(&source[..copied], range) > highest + 9_000, "{source:?}, {copied}");
                }
                let id = retired(&source, range);
                source.extend([(id, range), (id + 1, range)]);
            }
        }
    }
}
