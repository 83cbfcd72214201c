//! Transactional offset commits (KIP-447). They are written to the group's partition and take effect with the
//! commit marker.
use super::api::CommitRequest;
use super::coordinator::Groups;
use super::entry::Entry;
use super::kind::Kind;
use crate::effects::{Effects, OpenTransaction};
use crate::machine::{Context, Machine};
use broker::{Appended, Marker, Partition};
use kafka_wire::ErrorCode;
use log::ProducerEntry;
use std::sync::Arc;

impl Groups {
    /// The partition that holds a group, if this node leads it.
    pub(crate) fn partition(&self, group_id: &str) -> Result<Arc<Partition>, ErrorCode> {
        Ok(self.shards.shard(self.partition_of(group_id))?.partition().clone())
    }

    /// Stages offsets; a result for each, in order.
    pub(crate) async fn stage(
        &self,
        request: CommitRequest,
        within: OpenTransaction,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let group_id = request.group_id.clone();
        let staged = self.shards.execute(&group_id, |entry, context, effects| {
            effects.within = Some(within);
            entry.stage(request, context, effects)
        });
        staged.await
    }

    /// Ends a producer's transaction in a partition of `__consumer_offsets`, and with it in every group there.
    ///
    /// # Errors
    /// Those of the partition; `NOT_LEADER_OR_FOLLOWER` as long as its groups aren't loaded, which the
    /// transaction's coordinator tries again.
    pub(crate) fn append_marker(&self, index: i32, marker: Marker) -> Result<Appended, ErrorCode> {
        let appended = self.shards.shard(index).and_then(|shard| shard.append_marker(marker));
        appended.map_err(|error| match error {
            ErrorCode::COORDINATOR_LOAD_IN_PROGRESS | ErrorCode::NOT_COORDINATOR => {
                ErrorCode::NOT_LEADER_OR_FOLLOWER
            }
            other => other,
        })
    }

    /// The same for [`Partition::append_marker_if`].
    pub(crate) fn append_marker_if(
        &self,
        index: i32,
        marker: Marker,
        expected: &ProducerEntry,
    ) -> Result<Option<Appended>, ErrorCode> {
        self.shards.shard(index)?.append_marker_if(marker, expected)
    }
}

impl Entry {
    fn stage(
        &mut self,
        request: CommitRequest,
        context: &Context<'_>,
        effects: &mut Effects<Entry>,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        // A producer need not identify its consumer. It is then fenced only by its producer epoch.
        let names_member =
            request.generation >= 0 || !request.member_id.is_empty() || request.instance_id.is_some();
        let admitted = match self.is_vacant() {
            true if request.generation >= 0 => Err(ErrorCode::ILLEGAL_GENERATION),
            false if matches!(self.kind, Kind::Share(_)) => Err(ErrorCode::GROUP_ID_NOT_FOUND),
            false if names_member => self.kind.admit_commit(&request, context),
            _ => Ok(()),
        };
        match admitted {
            // The member is in the latest generation. The next owner of its partitions waits until these offsets are committed or
            // aborted.
            Ok(()) | Err(ErrorCode::REBALANCE_IN_PROGRESS) => {
                Ok(self.record_offsets(request, context, effects))
            }
            // Producers only understand the classic error code.
            Err(ErrorCode::STALE_MEMBER_EPOCH) => Err(ErrorCode::ILLEGAL_GENERATION),
            Err(error) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entities::Entities;
    use crate::groups::offsets::Offsets;
    use crate::groups::records::{GroupRecord, OffsetValue};
    use crate::machine::{Now, RecordPosition};
    use proptest::prelude::*;

    /// The entry at an offset of the log.
    #[derive(Clone, Copy, Debug)]
    enum Written {
        Commit { partition: i32, producer_id: Option<i64> },
        Tombstone { partition: i32 },
        Marker { producer_id: i64, commits: bool },
    }

    fn written() -> impl Strategy<Value = Written> {
        prop_oneof![
            3 => (0..2, prop::option::of(0..3i64)).prop_map(|(partition, producer_id)| Written::Commit { partition, producer_id }),
            1 => (0..2).prop_map(|partition| Written::Tombstone { partition }),
            2 => (0..3i64, any::<bool>()).prop_map(|(producer_id, commits)| Written::Marker { producer_id, commits }),
        ]
    }

    /// How the transaction of the record at `at` ends; none while it is open. Other records count at once.
    fn commits(log: &[Written], at: usize) -> Option<bool> {
        let Written::Commit { producer_id: Some(own), .. } = log[at] else { return Some(true) };
        log[at..].iter().find_map(|later| match *later {
            Written::Marker { producer_id, commits } if producer_id == own => Some(commits),
            _ => None,
        })
    }

    /// The offsets that the cleaner leaves: before the first open transaction the markers, and of each key the last record that counts.
    fn compacted(log: &[Written]) -> Vec<usize> {
        let stable = (0..log.len()).find(|at| commits(log, *at).is_none()).unwrap_or(log.len());
        let key = |at: usize| match log[at] {
            Written::Commit { partition, .. } | Written::Tombstone { partition } => Some(partition),
            Written::Marker { .. } => None,
        };
        let counts = |at: usize| commits(log, at) == Some(true);
        let is_last = |at: usize| !(at + 1..stable).any(|later| counts(later) && key(later) == key(at));
        (0..log.len())
            .filter(|at| *at >= stable || key(*at).is_none() || counts(*at) && is_last(*at))
            .collect()
    }

    fn load(log: &[Written], offsets: impl IntoIterator<Item = usize>) -> Entities<Entry> {
        let mut entities = Entities::default();
        for (offset, written) in offsets.into_iter().map(|at| (at as i64, log[at])) {
            let value = OffsetValue {
                offset,
                leader_epoch: -1,
                metadata: "".into(),
                committed_at: 0,
                expires_at: None,
                identity: None,
            };
            let (partition, value, producer_id) = match written {
                Written::Commit { partition, producer_id } => (partition, Some(value), producer_id),
                Written::Tombstone { partition } => (partition, None, None),
                Written::Marker { producer_id, commits } => {
                    entities.decide(producer_id, commits, offset);
                    continue;
                }
            };
            let record = GroupRecord::Offset { group_id: "g".into(), topic: "t".into(), partition, value };
            entities
                .apply(record, RecordPosition { offset, producer_id, now: Now { monotonic: 0, wall: 0 } });
        }
        entities
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn offsets_loaded_from_a_compacted_log_equal_the_live_ones(log in prop::collection::vec(written(), 0..30)) {
            let (live, loaded, none) = (load(&log, 0..log.len()), load(&log, compacted(&log)), Offsets::default());
            let [live, loaded] = [&live, &loaded].map(|all| all.iter().next().map_or(&none, |entry| &entry.offsets));
            prop_assert_eq!(live, loaded);
        }
    }
}
