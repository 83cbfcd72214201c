//! Translates transactions of Apache ZooKeeper into patches, at a cost that does not depend on the size of the tree.
//!
//! Invariant: a converted tree with these patches equals the conversion of the later tree. A transaction for which that is not certain
//! is rejected.
//! Tested in `crates/takeover/tests/suite/prepared.rs`.
use super::digest::Digests;
use super::replay::Replay;
use super::txn::{Change, Txn};
use crate::znodes::{count_quotas, data_length, session_image, set_usage, view};
use history::znodes::{Znode, Znodes, parent_of};
use std::collections::{BTreeMap, BTreeSet};
use tree::{AclList, Edit, Owner, SessionId};

/// What must be maintained beside the tree.
pub(super) struct Patcher {
    pub(super) digests: Digests,
    /// The number of znodes and of bytes under each path that has a quota.
    quotas: BTreeMap<String, (usize, usize)>,
}

impl Patcher {
    /// `digests` are those of the znodes before they were [settled](crate::settle).
    pub(super) fn new(digests: Digests, settled: &mut Znodes) -> Patcher {
        Patcher { digests, quotas: count_quotas(settled) }
    }

    /// Applies a transaction and returns its patch. After an error, the tree is unusable.
    pub(super) fn apply(&mut self, replay: &mut Replay, txn: Txn) -> Result<Vec<Edit>, &'static str> {
        let (session, zxid, paths) = (txn.session, txn.zxid, changed_paths(replay, &txn));
        if paths.iter().any(|path| path.starts_with("/zookeeper/")) {
            return Err("a quota or the configuration has changed");
        }
        let parents: BTreeSet<&str> =
            paths.iter().filter_map(|path| parent_of(path)).filter(|path| !paths.contains(*path)).collect();
        let affected = || paths.iter().map(|path| &**path).chain(parents.iter().copied());
        let mut quotas = BTreeSet::new();
        for (path, node) in existing(replay.znodes(), affected()) {
            self.digests.remove(path, node);
            self.count(path, node, usize::saturating_sub, &mut quotas);
        }
        let existed: Vec<_> = paths.iter().filter(|path| replay.znodes().nodes.contains_key(*path)).collect();
        let old_timeout = replay.znodes().sessions.get(&session).copied();
        replay.apply(txn);

        let (znodes, mut edits) = (replay.znodes(), Vec::new());
        // Children are deleted first. A multi can create a deleted znode again, with another owner.
        for path in existed.into_iter().rev() {
            if znodes.nodes.get(path).is_none_or(|node| node.stat.czxid == zxid) {
                if znodes.below(path).any(|(_, child)| child.stat.czxid != zxid) {
                    return Err("a znode was deleted without its children");
                }
                edits.push(Edit::Delete((&**path).into()));
            }
        }
        match znodes.sessions.get(&session).copied() {
            timeout if timeout == old_timeout => {}
            Some(timeout_ms) => edits.push(Edit::Put(session_image(0, session, timeout_ms).into())),
            None => edits.push(Edit::CloseSession(SessionId(session))),
        }
        for (path, node) in existing(znodes, affected()) {
            let is_valid = |id| znodes.sessions.contains_key(&id) && Owner::from_raw(id).is_ephemeral();
            if !node.session().is_none_or(is_valid) {
                return Err("an ephemeral znode has no valid session");
            }
            self.digests.add(path, node);
            self.count(path, node, usize::saturating_add, &mut quotas);
            edits.push(match paths.contains(path) {
                true => put(path, node),
                false => {
                    Edit::Children { path: path.into(), cversion: node.stat.cversion, pzxid: node.stat.pzxid }
                }
            });
        }
        for top in quotas {
            let path = set_usage(replay.znodes_mut(), &top, self.quotas[&top]);
            edits.extend(path.map(|path| put(&path, &replay.znodes().nodes[&*path])));
        }
        Ok(edits)
    }

    /// Adds a znode to the quotas that cover it, or subtracts it, and collects their paths.
    fn count(
        &mut self,
        path: &str,
        node: &Znode,
        operation: fn(usize, usize) -> usize,
        changed: &mut BTreeSet<String>,
    ) {
        for top in std::iter::successors(Some(path), |path| parent_of(path)) {
            if let Some((count, bytes)) = self.quotas.get_mut(top) {
                (*count, *bytes) = (operation(*count, 1), operation(*bytes, data_length(node)));
                changed.insert(top.to_owned());
            }
        }
    }
}

fn changed_paths(replay: &Replay, txn: &Txn) -> BTreeSet<Box<str>> {
    let mut all = BTreeSet::new();
    for change in &txn.changes {
        match change {
            Change::Create(create) => all.extend([create.path.clone()]),
            Change::Delete { path } | Change::SetData { path, .. } | Change::SetAcl { path, .. } => {
                all.extend([path.clone()])
            }
            Change::CloseSession { paths } => {
                all.extend(paths.iter().cloned().chain(replay.ephemerals_of(txn.session)))
            }
            Change::OpenSession { .. } => {}
        }
    }
    all
}

fn existing<'a, 'p>(
    znodes: &'a Znodes,
    paths: impl Iterator<Item = &'p str>,
) -> impl Iterator<Item = (&'p str, &'a Znode)> {
    paths.filter_map(|path| Some((path, &**znodes.nodes.get(path)?)))
}

fn put(path: &str, node: &Znode) -> Edit {
    Edit::Put(view(0, path, node, &AclList::closed()).into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::zookeeper::txn::Create;
    use tree::Zxid;

    const STATS: &str = "/zookeeper/quota/a/zookeeper_stats";

    #[test]
    fn a_recreated_znode_is_deleted_first_and_counts_once_against_its_quota() {
        let mut znodes = Znodes::new_tree();
        for path in ["/a", "/a/b", "/zookeeper/quota/a", "/zookeeper/quota/a/zookeeper_limits", STATS] {
            znodes.nodes.insert(path.into(), Znode::plain(Some(b"1")));
        }
        let mut patcher = Patcher::new(Digests::of(&znodes), &mut znodes);
        let mut replay = Replay::new(znodes);
        let mut apply = |changes| {
            patcher.apply(&mut replay, Txn { session: 1, zxid: Zxid(1), time_ms: 0, changes, digest: None })
        };
        let create = Create {
            path: "/a/b".into(),
            data: Some(b"123"[..].into()),
            acl: AclList::open(),
            owner: 0,
            parent_cversion: None,
        };
        let edits = apply(vec![Change::Delete { path: "/a/b".into() }, Change::Create(create)]).unwrap();
        assert_eq!(edits.first(), Some(&Edit::Delete("/a/b".into())));
        assert_eq!(edits.last(), Some(&put(STATS, &Znode::plain(Some(b"count=2,bytes=4")))));
        assert!(apply(vec![Change::Delete { path: STATS.into() }]).is_err());
    }
}
