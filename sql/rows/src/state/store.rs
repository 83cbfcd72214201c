//! Keyed operator state with change tracking and timers.
//!
//! Invariant: the cost of a checkpoint and of expiry is proportional to the affected keys, not to the size of the state.
use super::cell::Cell;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

/// Receives the key and value of each changed state record. No value deletes the key.
pub type Changelog<'a> = dyn FnMut(&[u8], Option<&[u8]>) + 'a;

pub(super) type Key = Rc<[Cell]>;
pub(super) type FastMap<K, V> = HashMap<K, V, foldhash::fast::RandomState>;

/// The deadline of a key that never expires.
pub(super) const NEVER: i64 = i64::MAX;
pub(super) const MISMATCH: &str = "a state record does not match this job's query";

/// State that waits for the watermark.
#[derive(Default)]
pub struct Pending {
    /// The first watermark at which some of it expires, and the last one at or before a limit.
    pub deadlines: Vec<i64>,
    /// The number of its keys.
    pub keys: usize,
}

struct Slot<V> {
    key: Key,
    value: V,
    deadline: i64,
    is_changed: bool,
    is_saved: bool,
}

pub(super) struct Store<V> {
    /// Distinguishes the records of several stores of one operator.
    prefix: &'static str,
    slots: FastMap<Key, Slot<V>>,
    changed: Vec<Key>,
    deleted: Vec<Key>,
    timers: BTreeMap<i64, Vec<Key>>,
}

pub(super) fn write_json(value: &(impl Serialize + ?Sized), out: &mut Vec<u8>) {
    serde_json::to_writer(out, value).expect("state types have a JSON form");
}

impl<V: Serialize + DeserializeOwned> Store<V> {
    pub(super) fn new(prefix: &'static str) -> Store<V> {
        Store {
            prefix,
            slots: FastMap::default(),
            changed: Vec::new(),
            deleted: Vec::new(),
            timers: BTreeMap::new(),
        }
    }

    pub(super) fn get(&self, key: &[Cell]) -> Option<&V> {
        self.slots.get(key).map(|slot| &slot.value)
    }

    /// Changes the value of a key, creating it if needed. The key becomes due at `deadline`, unless it is due earlier.
    pub(super) fn update<T>(
        &mut self,
        key: &[Cell],
        deadline: i64,
        create: impl FnOnce() -> V,
        change: impl FnOnce(&mut V) -> T,
    ) -> T {
        let slot = match self.slots.get_mut(key) {
            Some(slot) => slot,
            None => {
                let slot = Slot {
                    key: key.into(),
                    value: create(),
                    deadline: NEVER,
                    is_changed: false,
                    is_saved: false,
                };
                self.slots.entry(slot.key.clone()).or_insert(slot)
            }
        };
        if !std::mem::replace(&mut slot.is_changed, true) {
            self.changed.push(slot.key.clone());
        }
        if deadline < slot.deadline {
            slot.deadline = deadline;
            self.timers.entry(deadline).or_default().push(slot.key.clone());
        }
        change(&mut slot.value)
    }

    pub(super) fn remove(&mut self, key: &[Cell]) -> Option<V> {
        let slot = self.slots.remove(key)?;
        self.deleted.extend(slot.is_saved.then_some(slot.key));
        Some(slot.value)
    }

    /// Gives the entries that are due at `time` the deadline that their current value has, which may be later.
    pub(super) fn postpone(&mut self, time: i64, deadline: impl Fn(&V) -> i64) {
        let due: Vec<Key> = self.timers.range(..=time).flat_map(|(_, keys)| keys).cloned().collect();
        for key in due {
            let Some(slot) = self.slots.get_mut(&key).filter(|it| it.deadline <= time) else { continue };
            slot.deadline = deadline(&slot.value);
            if time < slot.deadline && slot.deadline < NEVER {
                self.timers.entry(slot.deadline).or_default().push(key);
            }
        }
    }

    /// The entries that changed since the last checkpoint.
    pub(super) fn changed(&self) -> impl Iterator<Item = (&Key, &V)> {
        self.changed.iter().filter_map(|key| Some((key, self.get(key)?)))
    }

    pub(super) fn pending(&self, limit: i64) -> Pending {
        let (first, last) =
            (self.timers.keys().next(), self.timers.range(..=limit).next_back().map(|it| it.0));
        Pending {
            deadlines: first.into_iter().chain(last).copied().collect(),
            keys: first.map_or(0, |_| self.slots.len()),
        }
    }

    /// Removes and returns the entries that are due at `time`.
    pub(super) fn expire(&mut self, time: i64) -> Vec<(Key, V)> {
        let mut expired = Vec::new();
        while let Some(timer) = self.timers.first_entry().filter(|it| *it.key() <= time) {
            for slot in timer.remove().into_iter().filter_map(|key| match self.slots.entry(key) {
                std::collections::hash_map::Entry::Occupied(it) if it.get().deadline <= time => {
                    Some(it.remove())
                }
                _ => None,
            }) {
                self.deleted.extend(slot.is_saved.then(|| slot.key.clone()));
                expired.push((slot.key, slot.value));
            }
        }
        expired
    }

    /// Writes the changes since the last checkpoint. Deletions come first, because a key may have been created again.
    pub(super) fn checkpoint(&mut self, changelog: &mut Changelog<'_>) {
        let (mut name, mut value) = (self.prefix.as_bytes().to_vec(), Vec::new());
        for key in self.deleted.drain(..) {
            name.truncate(self.prefix.len());
            write_json(&*key, &mut name);
            changelog(&name, None);
        }
        for key in self.changed.drain(..) {
            let Some(slot) = self.slots.get_mut(&key).filter(|it| it.is_changed) else { continue };
            (slot.is_changed, slot.is_saved) = (false, true);
            name.truncate(self.prefix.len());
            value.clear();
            write_json(&*key, &mut name);
            write_json(&slot.value, &mut value);
            changelog(&name, Some(&value));
        }
    }

    /// Loads a changelog record. `deadline` validates it and returns `None` if it does not match the operator.
    pub(super) fn restore(
        &mut self,
        key: &[u8],
        value: &[u8],
        deadline: impl FnOnce(&[Cell], &V) -> Option<i64>,
    ) -> Result<(), &'static str> {
        let key = key.strip_prefix(self.prefix.as_bytes()).ok_or(MISMATCH)?;
        let key: Key = serde_json::from_slice::<Vec<Cell>>(key).map_err(|_| MISMATCH)?.into();
        let value = serde_json::from_slice(value).map_err(|_| MISMATCH)?;
        let deadline = deadline(&key, &value).ok_or(MISMATCH)?;
        if deadline < NEVER {
            self.timers.entry(deadline).or_default().push(key.clone());
        }
        self.slots.insert(key.clone(), Slot { key, value, deadline, is_changed: false, is_saved: true });
        Ok(())
    }
}
