//! Reference counts by key.
use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// A count per key. Keys with a count of zero are not stored.
#[derive(Debug, PartialEq)]
pub(crate) struct Tally<K>(BTreeMap<K, usize>);

impl<K> Default for Tally<K> {
    fn default() -> Self {
        Tally(BTreeMap::new())
    }
}

impl<K: Ord> Tally<K> {
    /// Increments or decrements the counts of keys.
    pub(crate) fn count(&mut self, keys: impl IntoIterator<Item = K>, come: bool) {
        for key in keys {
            match (self.0.entry(key), come) {
                (entry, true) => *entry.or_default() += 1,
                (Entry::Occupied(entry), false) if *entry.get() == 1 => drop(entry.remove()),
                (entry, false) => drop(entry.and_modify(|count| *count -= 1)),
            }
        }
    }

    pub(crate) fn of<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        self.0.get(key).copied().unwrap_or(0)
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> {
        self.0.keys()
    }
}
