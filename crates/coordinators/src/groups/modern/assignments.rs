//! The target and current assignments of a group's members.
use super::{CurrentAssignment, FIRST_EPOCH, Progress, Tally, Unit, put};
use crate::machine::Now;
use kafka_wire::Str;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) use kafka_wire::messages::consumer_group_records::ConsumerGroupTargetAssignmentMetadataValue as TargetEpoch;

/// The target assignment of one member.
pub(crate) type Target<K> = BTreeSet<Unit<K>>;

/// A record about assignments; without a value it is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Change<K> {
    TargetEpoch(Option<TargetEpoch>),
    Target(Str, Option<Arc<Target<K>>>),
    Holding(Str, Option<Arc<CurrentAssignment<K>>>),
}

impl<K> Change<K> {
    pub(crate) fn is_tombstone(&self) -> bool {
        matches!(self, Change::TargetEpoch(None) | Change::Target(_, None) | Change::Holding(_, None))
    }
}

/// The target and current assignments of a group's members.
#[derive(Debug, PartialEq)]
pub(crate) struct Assignments<K> {
    epoch: Option<TargetEpoch>,
    targets: BTreeMap<Str, Arc<Target<K>>>,
    holdings: BTreeMap<Str, Arc<CurrentAssignment<K>>>,
    /// Each unit with the members that own it or are revoking it.
    holders: BTreeSet<(Unit<K>, Str)>,
    /// The epochs of the members that are stable.
    settled: Tally<i32>,
}

impl<K> Default for Assignments<K> {
    fn default() -> Self {
        Assignments {
            epoch: None,
            targets: BTreeMap::new(),
            holdings: BTreeMap::new(),
            holders: BTreeSet::new(),
            settled: Tally::default(),
        }
    }
}

impl<K: Ord + Clone> Assignments<K> {
    /// Applies a record and returns its inverse.
    pub(crate) fn apply(&mut self, change: Change<K>) -> Change<K> {
        match change {
            Change::TargetEpoch(epoch) => Change::TargetEpoch(std::mem::replace(&mut self.epoch, epoch)),
            Change::Target(member, target) => {
                let before = put(&mut self.targets, &member, target);
                Change::Target(member, before)
            }
            Change::Holding(member, holding) => {
                let before = put(&mut self.holdings, &member, holding.clone());
                before.iter().for_each(|before| self.index(&member, before, false));
                holding.iter().for_each(|holding| self.index(&member, holding, true));
                Change::Holding(member, before)
            }
        }
    }

    fn index(&mut self, member: &Str, holding: &CurrentAssignment<K>, comes: bool) {
        for entry in holding.units().map(|unit| (unit.clone(), member.clone())) {
            if comes {
                self.holders.insert(entry);
            } else {
                self.holders.remove(&entry);
            }
        }
        self.settled.count((holding.progress == Progress::Stable).then_some(holding.epoch), comes);
    }

    /// Whether no record of these is left.
    pub(crate) fn is_vacant(&self) -> bool {
        self.epoch.is_none() && self.targets.is_empty() && self.holdings.is_empty()
    }

    /// The group epoch that the target was computed for.
    pub(crate) fn epoch(&self) -> i32 {
        self.epoch.as_ref().map_or(FIRST_EPOCH, |epoch| epoch.assignment_epoch)
    }

    /// The epoch of a group without an epoch record. If compaction has replaced that record with one that a failover or an
    /// unclean election has lost, the next epoch must still be new to the target and to the members.
    pub(crate) fn highest_epoch(&self) -> i32 {
        self.holdings.values().map(|holding| holding.epoch).fold(self.epoch(), i32::max)
    }

    pub(crate) fn target(&self, member: &str) -> Arc<Target<K>> {
        self.targets.get(member).cloned().unwrap_or_default()
    }

    pub(crate) fn holding(&self, member: &str) -> Arc<CurrentAssignment<K>> {
        self.holdings.get(member).cloned().unwrap_or_default()
    }

    /// The IDs that have a current assignment but are no members, because their member record was compacted and lost.
    pub(crate) fn holders_without_member<V>(&self, members: &BTreeMap<Str, V>) -> Vec<Str> {
        self.holdings.keys().filter(|id| !members.contains_key(*id)).cloned().collect()
    }

    /// The other members that own a unit or are revoking it.
    pub(crate) fn other_holders(&self, unit: &Unit<K>, member: &str) -> impl Iterator<Item = &Str> {
        let from = self.holders.range((unit.clone(), Str::default())..);
        let holders = from.take_while(move |(held, _)| held == unit).map(|(_, holder)| holder);
        holders.filter(move |holder| holder.as_str() != member)
    }

    /// The state that clients see of a group with members.
    pub(crate) fn state(&self, group_epoch: i32, members: usize) -> &'static str {
        match (group_epoch > self.epoch(), self.is_settled(group_epoch, members)) {
            (true, _) => "Assigning",
            (false, false) => "Reconciling",
            (false, true) => "Stable",
        }
    }

    /// Whether the target is up to date, and all members have reached it.
    pub(crate) fn is_settled(&self, group_epoch: i32, members: usize) -> bool {
        group_epoch <= self.epoch() && self.settled.of(&self.epoch()) >= members
    }

    /// Whether the assignment interval has passed since the last target. A timestamp in the future counts as passed, so a clock
    /// that was set back causes no delay.
    pub(crate) fn has_interval_elapsed(&self, now: Now, interval_ms: i32) -> bool {
        let age_ms = self.epoch.as_ref().map(|epoch| now.wall.saturating_sub(epoch.assignment_timestamp));
        age_ms.is_none_or(|age_ms| !(0..i64::from(interval_ms)).contains(&age_ms))
    }

    /// The records that make these the targets of an epoch.
    pub(crate) fn retarget(
        &self,
        epoch: i32,
        now: Now,
        targets: impl Iterator<Item = (Str, Target<K>)>,
    ) -> Vec<Change<K>> {
        let changed = targets.filter(|(id, target)| self.targets.get(id).is_none_or(|old| **old != *target));
        let changed = changed.map(|(id, target)| Change::Target(id, Some(Arc::new(target))));
        let epoch = TargetEpoch { assignment_epoch: epoch, assignment_timestamp: now.wall };
        changed.chain([Change::TargetEpoch(Some(epoch))]).collect()
    }

    /// The records that replace the key of every unit. Epochs are unchanged.
    pub(crate) fn replace_keys(&self, replace: impl Fn(&K) -> K) -> Vec<Change<K>> {
        let unit = |(key, number): &Unit<K>| (replace(key), *number);
        let units = |units: &BTreeMap<Unit<K>, i32>| -> BTreeMap<Unit<K>, i32> {
            units.iter().map(|(old, epoch)| (unit(old), *epoch)).collect()
        };
        let targets = self.targets.iter().filter_map(|(member, old)| {
            let new: Target<K> = old.iter().map(unit).collect();
            (new != **old).then(|| Change::Target(member.clone(), Some(Arc::new(new))))
        });
        let holdings = self.holdings.iter().filter_map(|(member, old)| {
            let old: &CurrentAssignment<K> = old;
            let new =
                CurrentAssignment { assigned: units(&old.assigned), revoking: units(&old.revoking), ..*old };
            (new != *old).then(|| Change::Holding(member.clone(), Some(Arc::new(new))))
        });
        targets.chain(holdings).collect()
    }

    /// The tombstones of a member, in the order that Kafka expects.
    pub(crate) fn removal(member: &Str) -> [Change<K>; 2] {
        [Change::Holding(member.clone(), None), Change::Target(member.clone(), None)]
    }

    /// The tombstones of everything, in the order that Kafka expects.
    pub(crate) fn tombstones(&self) -> impl Iterator<Item = Change<K>> {
        let holdings = self.holdings.keys().map(|member| Change::Holding(member.clone(), None));
        let targets = self.targets.keys().map(|member| Change::Target(member.clone(), None));
        holdings.chain(targets).chain([Change::TargetEpoch(None)])
    }
}
