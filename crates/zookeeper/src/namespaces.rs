//! `read_per_namespace` and `write_per_namespace`: the bytes of successful requests by top-level znode.
//!
//! Invariant: clients choose the names, so their number and length are limited. Further namespaces share one entry.
use crate::connection::Connection;
use base::{RwLock, Tally};
use ensemble::Completion;
use std::collections::BTreeMap;
use std::sync::Arc;
use tree::{Op, Request};

const NAMESPACES_MAX: usize = 256;
const NAME_BYTES_MAX: usize = 128;
/// The entry of the namespaces beyond the limits.
const OTHER: &str = "__other";
/// What ZooKeeper's `DataTree` adds to each read for the stat.
pub(crate) const STAT_BYTES: usize = 68;

/// The request sizes of each namespace, for either reads or writes.
#[derive(Debug, Default)]
pub(crate) struct NamespaceSizes(RwLock<BTreeMap<String, Tally>>);

impl NamespaceSizes {
    /// Counts a request with the length of its path plus `bytes`. The root has no namespace.
    pub(crate) fn add(&self, path: &str, bytes: usize) {
        let Some(name) = path.split('/').nth(1).filter(|name| !name.is_empty()) else { return };
        let size = (path.len() + bytes) as u64;
        if let Some(tally) = self.0.read().get(name) {
            return tally.add(size);
        }
        let mut tallies = self.0.write();
        let fits = tallies.len() < NAMESPACES_MAX && name.len() <= NAME_BYTES_MAX;
        tallies.entry(if fits { name } else { OTHER }.to_owned()).or_default().add(size);
    }

    pub(crate) fn for_each(&self, mut visit: impl FnMut(&str, &Tally)) {
        self.0.read().iter().for_each(|(name, tally)| visit(name, tally));
    }

    pub(crate) fn reset(&self) {
        self.0.write().clear();
    }
}

/// Extends a write's completion to count its operations if it succeeds.
pub(crate) fn count_write(connection: Arc<Connection>, request: &Request, done: Completion) -> Completion {
    let size = |op: &Op| {
        let data = match op {
            Op::Create(create) => create.data.as_deref(),
            Op::SetData { data, .. } => data.as_deref(),
            Op::Delete { .. } | Op::DeleteContainer { .. } => None,
            _ => return None,
        };
        Some((op.path().clone(), data.map_or(0, <[u8]>::len)))
    };
    let sizes: Vec<_> = match request {
        Request::Op(op) => size(op).into_iter().collect(),
        Request::Multi(ops) => ops.iter().filter_map(size).collect(),
        _ => return done,
    };
    Box::new(move |outcome, view| {
        if outcome.result.is_ok() {
            let writes = &connection.frontend().stats.namespace_writes;
            sizes.iter().for_each(|(path, bytes)| writes.add(path, *bytes));
        }
        done(outcome, view);
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn namespaces_beyond_the_limits_share_an_entry() {
        let sizes = NamespaceSizes::default();
        sizes.add("/", 1);
        sizes.add(&format!("/{}", "x".repeat(NAME_BYTES_MAX + 1)), 1);
        (0..1000).for_each(|number| sizes.add(&format!("/{number}/child"), 1));
        let mut counts = Vec::new();
        sizes.for_each(|name, tally| counts.extend((name.len() <= NAME_BYTES_MAX).then(|| tally.count())));
        assert_eq!((counts.len(), counts.iter().sum::<u64>()), (NAMESPACES_MAX, 1001));
    }
}
