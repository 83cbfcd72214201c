//! An ordered map whose clones share unchanged data, so that the cost of a new cluster view depends on the changes and not on the
//! cluster's size. It is in this crate because ACLs and quotas are the lowest parts of a view.
//!
//! Invariant: no leaf is empty, and keys rise through each leaf and from one to the next.
use std::borrow::Borrow;
use std::sync::Arc;

/// A change copies one leaf, and a copy of the map one pointer for each.
const LEAF_MAX: usize = 64;

#[derive(Clone, Debug)]
pub struct SharedMap<K, V> {
    leaves: Vec<Arc<Vec<(K, V)>>>,
    len: usize,
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        SharedMap { leaves: Vec::new(), len: 0 }
    }
}

impl<K: Ord + Clone, V: Clone + PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    /// The number of entries.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The entries in the order of their keys.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> + Clone {
        self.leaves.iter().flat_map(|leaf| leaf.iter()).map(|(key, value)| (key, value))
    }

    /// The keys in their order.
    pub fn keys(&self) -> impl Iterator<Item = &K> + Clone {
        self.iter().map(|(key, _)| key)
    }

    /// The values in the order of their keys.
    pub fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.iter().map(|(_, value)| value)
    }

    /// The entry of a key.
    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let (leaf, place) = self.find(key);
        let (key, value) = &self.leaves.get(leaf)?[place.ok()?];
        Some((key, value))
    }

    /// The entry with the greatest key that is not greater than this one.
    pub fn last_up_to<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let (leaf, place) = self.find(key);
        // Only the first leaf can start after the key.
        let place = place.map_or_else(|after| after.checked_sub(1), Some)?;
        let (key, value) = &self.leaves[leaf][place];
        Some((key, value))
    }

    /// The value of a key.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.get_key_value(key).map(|(_, value)| value)
    }

    /// The same, copied on write so that clones are unaffected.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let (leaf, Ok(place)) = self.find(key) else { return None };
        Some(&mut Arc::make_mut(&mut self.leaves[leaf])[place].1)
    }

    /// Gives a key this value.
    pub fn insert(&mut self, key: K, value: V) {
        let (leaf, place) = self.find(&key);
        if self.leaves.is_empty() {
            self.leaves.push(Arc::default());
        }
        let entries = Arc::make_mut(&mut self.leaves[leaf]);
        match place {
            Ok(place) => entries[place].1 = value,
            Err(place) => entries.insert(place, (key, value)),
        }
        self.len += usize::from(place.is_err());
        debug_assert!(entries.is_sorted_by(|one, next| one.0 < next.0), "the keys of a leaf do not rise");
        if entries.len() > LEAF_MAX {
            let upper = entries.split_off(LEAF_MAX / 2);
            self.leaves.insert(leaf + 1, Arc::new(upper));
        }
    }

    /// Takes a key's entry out.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (leaf, Ok(place)) = self.find(key) else { return None };
        let (_, value) = Arc::make_mut(&mut self.leaves[leaf]).remove(place);
        if self.leaves[leaf].is_empty() {
            self.leaves.remove(leaf);
        }
        self.len -= 1;
        Some(value)
    }

    /// The leaf that a key belongs into, and where it is or would be there.
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> (usize, Result<usize, usize>)
    where
        K: Borrow<Q>,
    {
        let later = self.leaves.get(1..).unwrap_or_default();
        let leaf = later.partition_point(|leaf| leaf[0].0.borrow() <= key);
        let entries = self.leaves.get(leaf).map_or(&[][..], |entries| entries);
        (leaf, entries.binary_search_by(|(other, _)| other.borrow().cmp(key)))
    }
}

impl<K: Ord + Clone, T> SharedMap<K, Arc<T>> {
    /// The values that `other` doesn't share, in the order of their keys. No value may be under several keys.
    pub fn unshared(&self, other: &Self) -> Vec<&T> {
        let mut others = other.beside(self).peekable();
        let is_own = |(key, value): &&(K, Arc<T>)| {
            // Most are the same, and their keys are never read.
            while others.next_if(|(other, known)| !Arc::ptr_eq(known, value) && other <= key).is_some() {}
            others.next_if(|(_, known)| Arc::ptr_eq(known, value)).is_none()
        };
        self.beside(other).filter(is_own).map(|(_, value)| &**value).collect()
    }

    /// The entries of the leaves that `other` doesn't share.
    fn beside(&self, other: &Self) -> impl Iterator<Item = &(K, Arc<T>)> + use<'_, K, T> {
        let mut shared: Vec<_> = other.leaves.iter().map(Arc::as_ptr).collect();
        shared.sort_unstable();
        self.leaves
            .iter()
            .filter(move |leaf| shared.binary_search(&Arc::as_ptr(leaf)).is_err())
            .flat_map(|leaf| leaf.iter())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    const KEYS: usize = 4 * LEAF_MAX;

    #[test]
    fn a_change_copies_one_leaf() {
        let mut map = SharedMap::default();
        (0..KEYS).for_each(|key| map.insert(key, Arc::new(key)));
        let before = map.clone();
        map.insert(200, Arc::new(0));
        let copied = map.leaves.iter().zip(&before.leaves).filter(|(now, then)| !Arc::ptr_eq(now, then));
        assert_eq!((copied.count(), map.unshared(&before), before.unshared(&map)), (1, vec![&0], vec![&200]));
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 32, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn it_behaves_like_a_map_and_clones_are_unaffected_by_changes(changes in prop::collection::vec((0..3_u8, 0..KEYS, 1..2 * LEAF_MAX), 1..12)) {
            let (mut map, mut model) = (SharedMap::default(), BTreeMap::new());
            for (round, (kind, first, count)) in changes.into_iter().enumerate() {
                let (before, model_before) = (map.clone(), model.clone());
                for key in first..first + count {
                    let value = Arc::new((round, key));
                    match kind {
                        0 => prop_assert_eq!(map.remove(&key), model.remove(&key)),
                        1 => {
                            map.insert(key, value.clone());
                            model.insert(key, value);
                        }
                        _ => [map.get_mut(&key), model.get_mut(&key)].into_iter().flatten().for_each(|it| *it = value.clone()),
                    }
                }
                prop_assert!(map.iter().eq(&model) && map.len() == model.len() && before.iter().eq(&model_before));
                prop_assert!((0..2 * KEYS).all(|key| map.get(&key) == model.get(&key)));
                prop_assert!((0..2 * KEYS).all(|key| map.last_up_to(&key) == model.range(..=key).next_back()));
                let new: Vec<_> = model.values().map(|value| &**value).filter(|value| value.0 == round).collect();
                prop_assert_eq!(map.unshared(&before), new);
            }
        }
    }
}
