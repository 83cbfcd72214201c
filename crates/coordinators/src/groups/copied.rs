//! A read-only view of the groups in a cluster link's copy of `__consumer_offsets`, which no coordinator loads.
//!
//! Invariant: the view runs no timers and writes no records. The offsets in held topics are those that a failover would restore.
//! Tested in `compat/links/test_standby_groups.py` and `crates/kafka/tests/it/forwarding.rs`.
use super::coordinator::{Groups, OFFSETS_TOPIC};
use super::entry::Entry;
use super::failover::read_history;
use super::history::{Conclusion, Pipelines};
use super::records::{GroupRecord, OffsetValue};
use crate::machine::{Now, RecordPosition};
use crate::shard::read_entities;
use broker::Partition;
use controller::link::OffsetReason;
use kafka_wire::ErrorCode;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A partition that keeps growing is read again only after this multiple of the time that the last read took.
const REUSE_FACTOR: u64 = 10;

/// The copied groups in the partitions that this node leads.
pub struct CopiedGroups {
    groups: Arc<Groups>,
    /// Held while a partition is read.
    loaded: tokio::sync::Mutex<BTreeMap<i32, Loaded>>,
}

/// The state of a partition when it was read.
struct Loaded {
    leader_epoch: i32,
    end_offset: i64,
    has_holds: bool,
    reused_until_ms: u64,
}

impl CopiedGroups {
    /// An empty view beside this node's coordinator.
    pub fn new(coordinator: &Groups) -> CopiedGroups {
        CopiedGroups { groups: coordinator.beside(OFFSETS_TOPIC), loaded: Default::default() }
    }

    /// Reads the partition of one group, or all partitions, unless they are up to date. Only reads may be sent to the result.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` if a log cannot be read.
    pub async fn load(&self, group_id: Option<&str>) -> Result<Arc<Groups>, ErrorCode> {
        let (groups, mut loaded) = (&self.groups, self.loaded.lock().await);
        let (view, clock) = (groups.partitions.view(), &groups.world.clock);
        let has_holds = view.link.as_ref().is_some_and(|link| link.holds_any());
        let count = view.topic(OFFSETS_TOPIC).map_or(0, |topic| topic.partitions.len());
        let only = group_id.map(|id| groups.partition_of(id));
        for index in (0..).take(count).filter(|index| only.is_none_or(|only| only == *index)) {
            let led = groups.partitions.get(OFFSETS_TOPIC, index);
            let Some((leader_epoch, partition)) = led.and_then(|it| Some((it.check_leader(-1).ok()?, it)))
            else {
                loaded.remove(&index);
                groups.resign(index);
                continue;
            };
            let (end_offset, begun_ms) = (partition.log().log_end_offset(), clock.monotonic_ms());
            let is_current = loaded.get(&index).is_some_and(|it| {
                (it.leader_epoch, it.has_holds) == (leader_epoch, has_holds)
                    && (it.end_offset == end_offset || begun_ms < it.reused_until_ms)
            });
            if !is_current {
                self.read(partition, has_holds).await.map_err(|error| {
                    tracing::warn!(partition = index, error, "cannot read the copy of {OFFSETS_TOPIC}");
                    ErrorCode::COORDINATOR_NOT_AVAILABLE
                })?;
                let reused_until_ms = begun_ms + REUSE_FACTOR * (clock.monotonic_ms() - begun_ms);
                loaded.insert(index, Loaded { leader_epoch, end_offset, has_holds, reused_until_ms });
            }
        }
        Ok(groups.clone())
    }

    async fn read(&self, partition: Arc<Partition>, has_holds: bool) -> Result<(), String> {
        let world = &self.groups.world;
        let mut entities = read_entities::<Entry>(world, &partition).await?;
        if has_holds {
            let (read, now) = (partition.clone(), Now { monotonic: 0, wall: world.clock.wall_ms() });
            let history =
                world.workers.blocking(move || read_history(&read, Pipelines::Ignored, i64::MAX)).await;
            let (conclusions, shares) = history.map_err(|it| it.to_string())??;
            let (view, origin) = (partition.view(), RecordPosition { offset: -1, producer_id: None, now });
            let corrections: Vec<_> = entities.iter().filter_map(|it| shares.correction(it, &view)).collect();
            for record in corrections {
                entities.apply(record, origin);
            }
            for Conclusion { key, current, applied, .. } in conclusions {
                let applied = applied.filter(|it| it.reason == OffsetReason::HeldTopic);
                let ((group_id, topic, partition), Some(applied)) = (key, applied) else { continue };
                // The current commit can have the ID of the held topic's successor.
                let current = current.map(|it| OffsetValue { identity: None, ..it });
                let value = applied.offset.map(|offset| super::failover::moved(current, offset, now.wall));
                entities.apply(GroupRecord::Offset { group_id, topic, partition, value }, origin);
            }
        }
        self.groups.shards.install_read_only(partition, entities);
        Ok(())
    }
}
