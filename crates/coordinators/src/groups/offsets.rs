//! The committed and pending transactional offsets of one group, and their expiry.
//!
//! Invariant: of a partition's committed records, the last one in the log takes precedence, regardless of
//! when its transaction ended. Compaction keeps the same one.
use super::kind::Kind;
use super::records::{GroupRecord, OffsetValue};
use crate::machine::RecordPosition;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Topic to partition to offset, with the offset of its record.
type Table = BTreeMap<Arc<str>, BTreeMap<i32, (OffsetValue, i64, Since)>>;

/// The time of the first of the consecutive commits of one offset. Compaction removes those records, so a coordinator that loads the
/// log may get a later time. It is therefore ignored when states are compared.
#[derive(Debug, Eq)]
struct Since(i64);

impl PartialEq for Since {
    fn eq(&self, _: &Since) -> bool {
        true
    }
}

/// The offsets of a group.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Offsets {
    committed: Table,
    /// By the producer whose transaction is open. No table is empty.
    staged: BTreeMap<i64, Table>,
}

impl Offsets {
    /// The committed offset of a partition.
    pub(crate) fn get(&self, topic: &str, partition: i32) -> Option<&OffsetValue> {
        find(&self.committed, topic, partition).map(|(value, ..)| value)
    }

    /// Since when the committed offset of a partition has had its value, in milliseconds since the epoch.
    pub(crate) fn unchanged_since(&self, topic: &str, partition: i32) -> Option<i64> {
        find(&self.committed, topic, partition).map(|(.., since)| since.0)
    }

    /// Everything that is committed, ordered by topic and partition.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, i32, &OffsetValue)> {
        self.committed.iter().flat_map(|(topic, partitions)| {
            partitions.iter().map(move |(partition, (value, ..))| (topic, *partition, value))
        })
    }

    /// The partitions of some topics that have an offset, committed or staged.
    pub(crate) fn partitions(&self, is_wanted: impl Fn(&Arc<str>) -> bool) -> BTreeSet<(&Arc<str>, i32)> {
        let topics = self.staged.values().chain([&self.committed]).flatten();
        let wanted = topics.filter(|(topic, _)| is_wanted(topic));
        wanted.flat_map(|(topic, partitions)| partitions.keys().map(move |index| (topic, *index))).collect()
    }

    /// The staged offsets of a partition, and its committed offset.
    pub(crate) fn values(&self, topic: &str, partition: i32) -> Vec<&OffsetValue> {
        let tables = self.staged.values().chain([&self.committed]);
        tables.filter_map(|table| find(table, topic, partition)).map(|(value, ..)| value).collect()
    }

    /// Whether an open transaction has staged an offset of the partition.
    pub(crate) fn is_undecided(&self, topic: &str, partition: i32) -> bool {
        self.staged.values().any(|table| find(table, topic, partition).is_some())
    }

    /// Whether nothing is committed or staged.
    pub(crate) fn is_empty(&self) -> bool {
        self.committed.is_empty() && self.staged.is_empty()
    }

    /// Applies a record: an offset, or a tombstone, which also removes the staged offsets.
    pub(crate) fn apply(
        &mut self,
        topic: Arc<str>,
        partition: i32,
        value: Option<OffsetValue>,
        origin: RecordPosition,
    ) {
        let Some(value) = value else {
            for table in self.staged.values_mut().chain([&mut self.committed]) {
                remove(table, &topic, partition);
            }
            return self.staged.retain(|_, table| !table.is_empty());
        };
        let same = find(&self.committed, &topic, partition).filter(|(old, ..)| old.offset == value.offset);
        let since = Since(same.map_or(value.committed_at, |(.., since)| since.0));
        let table = match origin.producer_id {
            Some(producer_id) => self.staged.entry(producer_id).or_default(),
            None => &mut self.committed,
        };
        table.entry(topic).or_default().insert(partition, (value, origin.offset, since));
    }

    /// Applies the marker of a producer's transaction.
    pub(crate) fn decide(&mut self, producer_id: i64, commits: bool) {
        let staged = self.staged.remove(&producer_id).filter(|_| commits);
        for (topic, partitions) in staged.unwrap_or_default() {
            let committed = self.committed.entry(topic).or_default();
            for (partition, (value, at, since)) in partitions {
                if committed.get(&partition).is_none_or(|(_, known_at, _)| *known_at < at) {
                    committed.insert(partition, (value, at, since));
                }
            }
        }
    }

    /// The tombstones of what has expired at `now` (milliseconds since the epoch), and whether that is all there is.
    /// Offsets of topics that the group consumes never expire, and neither do those that a transaction is about to replace.
    pub(crate) fn expired(
        &self,
        group_id: &Arc<str>,
        kind: &Kind,
        now: i64,
        retention_ms: i64,
    ) -> (Vec<GroupRecord>, bool) {
        let Some(basis) = kind.expiry_basis() else {
            return (Vec::new(), self.is_empty());
        };
        let mut all = self.staged.is_empty();
        let mut records = Vec::new();
        for (topic, partition, value) in self.iter() {
            let is_in_use = kind.is_subscribed_to(topic) || self.is_undecided(topic, partition);
            if !is_in_use && basis.is_expired(value, now, retention_ms) {
                records.push(tombstone(group_id, topic, partition));
            } else {
                all = false;
            }
        }
        (records, all)
    }
}

fn find<'a>(table: &'a Table, topic: &str, partition: i32) -> Option<&'a (OffsetValue, i64, Since)> {
    table.get(topic)?.get(&partition)
}

fn remove(table: &mut Table, topic: &str, partition: i32) {
    if let Some(partitions) = table.get_mut(topic) {
        partitions.remove(&partition);
        if partitions.is_empty() {
            table.remove(topic);
        }
    }
}

/// The removal of one offset.
pub(crate) fn tombstone(group_id: &Arc<str>, topic: &Arc<str>, partition: i32) -> GroupRecord {
    GroupRecord::Offset { group_id: group_id.clone(), topic: topic.clone(), partition, value: None }
}

/// When an offset's retention period starts (KIP-211).
pub(super) enum ExpiryBasis {
    /// From the time at which the group became empty, or its commit where that is unknown.
    EmptySince(Option<i64>),
    /// From its own commit.
    Commit,
}

impl ExpiryBasis {
    fn is_expired(&self, value: &OffsetValue, now: i64, retention_ms: i64) -> bool {
        if let Some(at) = value.expires_at {
            return now >= at;
        }
        let since = match self {
            ExpiryBasis::EmptySince(since) => since.unwrap_or(value.committed_at),
            ExpiryBasis::Commit => value.committed_at,
        };
        now.saturating_sub(since) >= retention_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::groups::classic::{Classic, Group, State};
    use crate::machine::Now;

    const NOW: Now = Now { monotonic: 0, wall: 1_000 };
    const WEEK_MS: i64 = 7 * 24 * 3_600_000;

    fn value(committed_at: i64, expires_at: Option<i64>) -> OffsetValue {
        OffsetValue {
            offset: 1,
            leader_epoch: -1,
            metadata: "".into(),
            committed_at,
            expires_at,
            identity: None,
        }
    }

    fn group(state: State, protocol_type: Option<&str>, subscribed: Option<&[&str]>) -> Kind {
        let mut group = Group::new("g".into(), NOW);
        group.state = state;
        group.protocol_type = protocol_type.map(Arc::from);
        group.subscribed = subscribed.map(|topics| topics.iter().map(|topic| Arc::from(*topic)).collect());
        Kind::Classic(Classic::new(group))
    }

    fn origin(offset: i64, producer_id: Option<i64>) -> RecordPosition {
        RecordPosition { offset, producer_id, now: NOW }
    }

    fn offsets(values: &[(&str, OffsetValue)]) -> Offsets {
        let mut offsets = Offsets::default();
        for (topic, value) in values {
            offsets.apply(Arc::from(*topic), 0, Some(value.clone()), origin(0, None));
        }
        offsets
    }

    #[test]
    fn kafka_2_23_offsets_expire_a_retention_after_the_group_empties() {
        let offsets = offsets(&[("t", value(0, None))]);
        let empty = group(State::Empty, Some("consumer"), Some(&[]));
        let (records, all) = offsets.expired(&"g".into(), &empty, 1_000 + WEEK_MS - 1, WEEK_MS);
        assert_eq!((records.len(), all), (0, false));
        let (records, all) = offsets.expired(&"g".into(), &empty, 1_000 + WEEK_MS, WEEK_MS);
        assert_eq!((records, all), (vec![tombstone(&"g".into(), &"t".into(), 0)], true));
    }

    #[test]
    fn offsets_without_members_ever_expire_by_their_commit() {
        let offsets = offsets(&[("old", value(0, None)), ("new", value(10, None))]);
        let (records, all) = offsets.expired(&"g".into(), &group(State::Empty, None, None), WEEK_MS, WEEK_MS);
        assert_eq!((records.len(), all), (1, false));
    }

    #[test]
    fn a_stable_group_keeps_what_it_consumes() {
        let offsets = offsets(&[("consumed", value(0, None)), ("left", value(0, None))]);
        let stable = group(State::Stable, Some("consumer"), Some(&["consumed"]));
        let (records, all) = offsets.expired(&"g".into(), &stable, WEEK_MS, WEEK_MS);
        assert_eq!((records, all), (vec![tombstone(&"g".into(), &"left".into(), 0)], false));
        let other = group(State::Stable, Some("connect"), None);
        assert_eq!(offsets.expired(&"g".into(), &other, WEEK_MS, WEEK_MS), (vec![], false));
    }

    #[test]
    fn a_client_supplied_expiry_overrides_the_retention() {
        let offsets = offsets(&[("t", value(0, Some(50)))]);
        let empty = group(State::Empty, None, None);
        assert_eq!(offsets.expired(&"g".into(), &empty, 49, WEEK_MS).0.len(), 0);
        assert_eq!(offsets.expired(&"g".into(), &empty, 50, WEEK_MS).0.len(), 1);
    }

    #[test]
    fn a_staged_offset_keeps_its_partition_and_its_group_from_expiring() {
        let mut offsets = offsets(&[("t", value(0, None))]);
        offsets.apply("t".into(), 0, Some(value(0, None)), origin(1, Some(7)));
        let empty = group(State::Empty, None, None);
        assert_eq!(offsets.expired(&"g".into(), &empty, WEEK_MS, WEEK_MS), (vec![], false));
    }

    #[test]
    fn the_later_record_wins_regardless_of_when_its_transaction_ends() {
        let mut offsets = Offsets::default();
        offsets.apply("t".into(), 0, Some(value(1, None)), origin(1, Some(7)));
        offsets.apply("t".into(), 1, Some(value(2, None)), origin(2, Some(7)));
        offsets.apply("t".into(), 0, Some(value(3, None)), origin(3, None));
        offsets.apply("t".into(), 1, Some(value(4, None)), origin(4, Some(8)));
        assert_eq!((offsets.get("t", 1), offsets.is_undecided("t", 1)), (None, true));
        offsets.decide(8, false);
        offsets.decide(7, true);
        let held: Vec<i64> = offsets.iter().map(|(.., value)| value.committed_at).collect();
        assert_eq!((held, offsets.is_undecided("t", 1)), (vec![3, 2], false));
    }
}
