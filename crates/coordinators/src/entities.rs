//! The state machines of one shard, with their timers. New and replayed records are applied by the same code.
//!
//! Invariant: [`Entities::settle`] removes an entity that is empty.
//! Tested in `crates/coordinators/src/tests/groups.rs`.
use super::machine::{Machine, Now, Record, RecordPosition};
use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap, HashMap};
use std::sync::Arc;

/// Every entity of a partition.
pub(crate) struct Entities<M> {
    by_key: HashMap<Arc<str>, Slot<M>>,
    /// The entities that each producer has written to in its open transaction.
    undecided: HashMap<i64, BTreeSet<Arc<str>>>,
    timers: BinaryHeap<Reverse<(u64, Arc<str>)>>,
    /// The last offset written for any removed entity. The removal is certain only once this offset is committed.
    last_removal: i64,
}

/// An entity and the shard's bookkeeping for it.
pub(super) struct Slot<M> {
    pub(super) machine: M,
    /// The offset of the last record about it.
    pub(super) last_write: i64,
    /// The earliest timer that is set for it.
    timer: Option<u64>,
}

impl<M> Default for Entities<M> {
    fn default() -> Entities<M> {
        Entities {
            by_key: HashMap::new(),
            undecided: HashMap::new(),
            timers: BinaryHeap::new(),
            last_removal: -1,
        }
    }
}

impl<M: Machine> Entities<M> {
    /// Returns an entity, creating it if it is unknown.
    pub(super) fn slot(&mut self, key: &Arc<str>, now: Now) -> &mut Slot<M> {
        let new = || Slot { machine: M::new(key.clone(), now), last_write: self.last_removal, timer: None };
        self.by_key.entry(key.clone()).or_insert_with(new)
    }

    /// The entities in arbitrary order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &M> {
        self.by_key.values().map(|slot| &slot.machine)
    }

    /// The keys, sorted so that the same entities always produce the same log.
    pub(super) fn keys(&self) -> Vec<Arc<str>> {
        let mut keys: Vec<Arc<str>> = self.by_key.keys().cloned().collect();
        keys.sort_unstable();
        keys
    }

    /// Applies a record to the entity that it is about.
    pub(crate) fn apply(&mut self, record: M::Record, origin: RecordPosition) {
        let key = record.entity();
        let slot = self.slot(&key, origin.now);
        slot.last_write = origin.offset;
        slot.machine.apply(record, origin);
        if let Some(producer_id) = origin.producer_id {
            self.undecided.entry(producer_id).or_default().insert(key);
        }
    }

    /// Applies the marker at `offset`.
    pub(crate) fn decide(&mut self, producer_id: i64, commits: bool, offset: i64) {
        for key in self.undecided.remove(&producer_id).unwrap_or_default() {
            if let Some(slot) = self.by_key.get_mut(&key) {
                slot.last_write = offset;
                slot.machine.decided(producer_id, commits);
            }
            self.settle(&key);
        }
    }

    /// Removes the entity if it is vacant, and otherwise sets its timer. Returns whether the earliest of all timers changed.
    pub(super) fn settle(&mut self, key: &Arc<str>) -> bool {
        let Some(slot) = self.by_key.get_mut(key) else { return false };
        if slot.machine.is_vacant() {
            self.last_removal = self.last_removal.max(slot.last_write);
            self.by_key.remove(key);
            return false;
        }
        let sooner = slot.machine.deadline().filter(|next| slot.timer.is_none_or(|set| *next < set));
        let Some(next) = sooner else { return false };
        slot.timer = Some(next);
        let is_first = self.next_timer().is_none_or(|at| next < at);
        self.timers.push(Reverse((next, key.clone())));
        is_first
    }

    /// When the earliest timer is due.
    pub(super) fn next_timer(&self) -> Option<u64> {
        self.timers.peek().map(|Reverse((at, _))| *at)
    }

    /// Takes the entities whose timers are due.
    pub(super) fn take_due(&mut self, now: Now) -> Vec<Arc<str>> {
        let mut due = Vec::new();
        while self.next_timer().is_some_and(|at| at <= now.monotonic) {
            let Some(Reverse((at, key))) = self.timers.pop() else { break };
            if let Some(slot) = self.by_key.get_mut(&key).filter(|slot| slot.timer == Some(at)) {
                slot.timer = None;
                due.push(key);
            }
        }
        due
    }
}
