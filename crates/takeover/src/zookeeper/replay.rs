//! Applies to a snapshot the transactions that were committed since it was started.
//!
//! The snapshot is fuzzy: it may already include any of them, and lack znodes that later ones delete. Invariant: the result is
//! the same in every case. A create resets its znode, because all later changes follow in the log. A parent's counters only
//! increase. Changes to missing znodes are skipped.
//! Tested in `crates/takeover/tests/suite/zookeeper.rs`.
use super::txn::{Change, Create, Txn};
use history::znodes::{Znode, Znodes, parent_of};
use std::collections::{BTreeSet, HashSet};
use tree::{AclList, RawStat, Zxid};

/// Znodes while transactions are applied.
pub struct Replay {
    znodes: Znodes,
    /// Sessions with the paths that they own.
    ephemerals: BTreeSet<(i64, Box<str>)>,
    /// Each ACL once, for all znodes that have it.
    acls: HashSet<AclList>,
}

impl Replay {
    /// Starts from the znodes of a snapshot.
    pub fn new(znodes: Znodes) -> Replay {
        let owned = znodes.nodes.iter().filter_map(|(path, node)| Some((node.session()?, path.clone())));
        Replay { ephemerals: owned.collect(), znodes, acls: HashSet::new() }
    }

    /// The current state.
    pub fn znodes(&self) -> &Znodes {
        &self.znodes
    }

    /// The current state, for changes that affect no ephemeral znode.
    pub(super) fn znodes_mut(&mut self) -> &mut Znodes {
        &mut self.znodes
    }

    /// The ephemeral znodes of a session.
    pub(super) fn ephemerals_of(&self, session: i64) -> impl Iterator<Item = Box<str>> {
        let owned =
            self.ephemerals.range((session, Box::default())..).take_while(move |(id, _)| *id == session);
        owned.map(|(_, path)| path.clone())
    }

    /// The final state.
    pub fn finish(self) -> Znodes {
        self.znodes
    }

    /// Whether a transaction depends on a znode, or on a change, that this exact state lacks.
    pub(super) fn has_missed_something(&self, txn: &Txn) -> bool {
        let stat = |path: &str| self.znodes.nodes.get(path).map(|node| node.stat);
        // Only the first change of a multi applies to this state.
        match txn.changes.first() {
            Some(Change::Create(Create { path, parent_cversion, .. })) => {
                let parent = parent_of(path).and_then(stat);
                parent
                    .is_none_or(|it| parent_cversion.is_some_and(|next| next > it.cversion.saturating_add(1)))
            }
            Some(Change::Delete { path } | Change::SetData { path, .. } | Change::SetAcl { path, .. }) => {
                stat(path).is_none()
            }
            Some(Change::OpenSession { .. } | Change::CloseSession { .. }) | None => false,
        }
    }

    /// Applies the next transaction.
    pub fn apply(&mut self, txn: Txn) {
        let Txn { session, zxid, time_ms, changes, .. } = txn;
        for change in changes {
            match change {
                Change::Create(create) => self.create(create, zxid, time_ms),
                Change::Delete { path } => self.delete(&path, zxid),
                Change::SetData { path, data, version } => {
                    if let Some(node) = self.znodes.nodes.get_mut(&path) {
                        node.data = data;
                        node.stat = RawStat { mzxid: zxid, mtime_ms: time_ms, version, ..node.stat };
                    }
                }
                Change::SetAcl { path, acl, version } => {
                    let acl = self.shared(acl);
                    if let Some(node) = self.znodes.nodes.get_mut(&path) {
                        (node.acl, node.stat.aversion) = (Some(acl), version);
                    }
                }
                Change::OpenSession { timeout_ms } => {
                    self.znodes.sessions.insert(session, timeout_ms);
                }
                Change::CloseSession { paths } => self.close_session(session, paths, zxid),
            }
        }
    }

    fn create(&mut self, create: Create, zxid: Zxid, time_ms: i64) {
        let Create { path, data, acl, owner, parent_cversion } = create;
        let Some(parent) = parent_of(&path).and_then(|parent| self.znodes.nodes.get_mut(parent)) else {
            return;
        };
        let cversion = parent_cversion.unwrap_or(parent.stat.cversion.wrapping_add(1));
        if cversion > parent.stat.cversion {
            (parent.stat.cversion, parent.stat.pzxid) = (cversion, zxid);
        }
        let stat = RawStat {
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            ctime_ms: time_ms,
            mtime_ms: time_ms,
            ..RawStat::default()
        };
        let node = Box::new(Znode { data, acl: Some(self.shared(acl)), owner, stat });
        self.remove(&path);
        self.ephemerals.extend(node.session().map(|session| (session, path.clone())));
        self.znodes.nodes.insert(path, node);
    }

    fn delete(&mut self, path: &str, zxid: Zxid) {
        if let Some(parent) = parent_of(path).and_then(|parent| self.znodes.nodes.get_mut(parent)) {
            parent.stat.pzxid = parent.stat.pzxid.max(zxid);
        }
        self.remove(path);
    }

    fn remove(&mut self, path: &str) {
        if let Some(session) = self.znodes.nodes.remove(path).and_then(|node| node.session()) {
            self.ephemerals.remove(&(session, path.into()));
        }
    }

    fn close_session(&mut self, session: i64, mut paths: Vec<Box<str>>, zxid: Zxid) {
        self.znodes.sessions.remove(&session);
        paths.extend(self.ephemerals_of(session));
        paths.iter().for_each(|path| self.delete(path, zxid));
    }

    fn shared(&mut self, acl: AclList) -> AclList {
        if let Some(known) = self.acls.get(&acl) {
            return known.clone();
        }
        self.acls.insert(acl.clone());
        acl
    }
}
