//! Collects an iterator into a `BTreeMap` or a `BTreeSet` without compiling a sort for it.
//!
//! `collect` sorts the items first, and the compiler generates that sort and the bulk insertion again for each call site. That can
//! be a tenth of a crate's code. Use `collect` where the collection can have very many entries: it is faster, and fills the nodes.
use std::collections::{BTreeMap, BTreeSet};

/// A `BTreeMap` or a `BTreeSet` with items of type `T`.
pub trait BTree<T>: Default {
    /// Inserts an item. In a map it replaces the value of an equal key.
    fn insert_item(&mut self, item: T);
}

impl<K: Ord, V> BTree<(K, V)> for BTreeMap<K, V> {
    fn insert_item(&mut self, (key, value): (K, V)) {
        self.insert(key, value);
    }
}

impl<T: Ord> BTree<T> for BTreeSet<T> {
    fn insert_item(&mut self, item: T) {
        self.insert(item);
    }
}

/// Adds [`collect_btree`](CollectBTree::collect_btree) to iterators.
pub trait CollectBTree: Iterator + Sized {
    /// Like `collect`, but inserts the items one by one.
    fn collect_btree<B: BTree<Self::Item>>(self) -> B {
        let mut collection = B::default();
        for item in self {
            collection.insert_item(item);
        }
        collection
    }
}

impl<I: Iterator> CollectBTree for I {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_result_equals_that_of_collect() {
        let items = [(2, 'a'), (1, 'b'), (2, 'c'), (1, 'b')];
        assert_eq!(items.into_iter().collect_btree::<BTreeMap<_, _>>(), items.into_iter().collect());
        assert_eq!(items.into_iter().collect_btree::<BTreeSet<_>>(), items.into_iter().collect());
    }
}
