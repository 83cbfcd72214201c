//! `apply`: executes a committed transaction, and produces its events in the order in which ZooKeeper fires them.
//!
//! Invariant: the result depends only on the transaction and the tree, so that replicas stay equal.
//! Tested in `crates/tree/tests/suite/properties.rs`.

use bytes::Bytes;

use crate::acl::AclList;
use crate::acl_table::AclId;
use crate::error::{Inconsistency, InconsistencyReason};
use crate::ids::{SessionId, Zxid};
use crate::node::{NO_NODE, Node, NodeId};
use crate::owner::Owner;
use crate::path;
use crate::stat::RawStat;
use crate::tree::{Session, Tree};
use crate::txn::{Applied, Change, Event, EventKind, PasswordDigest, SecretChanges, Txn};
use crate::znode_path::ZnodePath;

/// The ACL version at which `/zookeeper/config` starts: its ACL was set by the server itself (ZOOKEEPER-2014).
const CONFIG_AVERSION: i32 = -1;

pub(crate) fn bootstrap_changes() -> Vec<Change> {
    let create = |path: &str, acl: AclList| Change::Create {
        path: path.into(),
        data: Some(Bytes::new()),
        acl,
        owner: Owner::Persistent,
    };
    vec![
        create(path::ROOT, AclList::open()),
        create(path::ZOOKEEPER, AclList::open()),
        create(path::QUOTA, AclList::open()),
        create(path::CONFIG, AclList::read_only()),
    ]
}

impl Tree {
    /// Executes a transaction and appends its results and events to `applied`.
    ///
    /// # Errors
    /// [`Inconsistency`] if the transaction was not prepared against this tree. It may have been partially executed, so the tree
    /// is unusable.
    pub fn apply(&mut self, txn: &Txn, applied: &mut Applied) -> Result<(), Inconsistency> {
        applied.results.reserve(txn.changes.len());
        self.execute::<true>(txn, applied)
    }

    /// Like [`Tree::apply`] without results and events, for a transaction that no request or watch waits for.
    ///
    /// # Errors
    /// As for [`Tree::apply`].
    pub fn replay(&mut self, txn: &Txn, applied: &mut Applied) -> Result<(), Inconsistency> {
        self.execute::<false>(txn, applied)
    }

    fn execute<const REPORTS: bool>(
        &mut self,
        txn: &Txn,
        applied: &mut Applied,
    ) -> Result<(), Inconsistency> {
        let mismatch =
            |index: usize, reason: InconsistencyReason| Inconsistency { zxid: txn.zxid, index, reason };
        if txn.zxid <= self.last_zxid {
            return Err(mismatch(0, InconsistencyReason::OutOfOrder(self.last_zxid)));
        }
        for (index, change) in txn.changes.iter().enumerate() {
            let step = Step::<REPORTS> {
                zxid: txn.zxid,
                time_ms: txn.time_ms,
                offset: txn.zxid.0 + index as i64,
                events: &mut applied.events,
                secret: &mut applied.secret,
            };
            let changed = step.run(self, change).map_err(|reason| mismatch(index, reason))?;
            if REPORTS {
                applied.results.push(changed.map(|id| self.node_ref(id).stat()));
            }
        }
        self.last_zxid = txn.zxid;
        Ok(())
    }
}

/// The execution of one change. It collects watch events if `REPORTS` is set.
struct Step<'a, const REPORTS: bool> {
    zxid: Zxid,
    time_ms: i64,
    /// Offset of the change's record.
    offset: i64,
    events: &'a mut Vec<Event>,
    secret: &'a mut SecretChanges,
}

impl<const REPORTS: bool> Step<'_, REPORTS> {
    /// Returns the znode that was created or changed.
    fn run(mut self, tree: &mut Tree, change: &Change) -> Result<Option<NodeId>, InconsistencyReason> {
        match change {
            Change::Create { path, data, acl, owner } => {
                self.create(tree, path, data.as_deref(), acl, *owner).map(Some)
            }
            Change::SetData { path, data, version } => {
                self.set_data(tree, path, data.as_deref(), *version).map(Some)
            }
            Change::SetAcl { path, acl, aversion, .. } => self.set_acl(tree, path, acl, *aversion).map(Some),
            Change::SetUsage { path, data, .. } => self.set_usage(tree, path, data).map(Some),
            Change::SetCounters { path, version, cversion, .. } => {
                self.set_counters(tree, path, *version, *cversion).map(Some)
            }
            Change::Delete { path } => self.delete(tree, path).map(|()| None),
            Change::OpenSession { id, timeout_ms, password_sha256 } => {
                self.open_session(tree, *id, *timeout_ms, *password_sha256).map(|()| None)
            }
            Change::CloseSession { id } => close_session(tree, *id).map(|()| None),
        }
    }

    fn create(
        &mut self,
        tree: &mut Tree,
        path: &ZnodePath,
        data: Option<&[u8]>,
        acl: &AclList,
        owner: Owner,
    ) -> Result<NodeId, InconsistencyReason> {
        if let Owner::Session(session) = owner
            && !tree.sessions.contains_key(&session)
        {
            return Err(InconsistencyReason::NoSession(session));
        }
        let (parent, name) = if **path == *path::ROOT {
            if tree.root.is_some() {
                return Err(InconsistencyReason::Exists(path.clone()));
            }
            (None, "")
        } else {
            let (parent_path, name) =
                path::split_parent(path).ok_or_else(|| InconsistencyReason::Missing(path.clone()))?;
            let parent = tree
                .find_parent(parent_path)
                .ok_or_else(|| InconsistencyReason::Missing(parent_path.into()))?;
            if tree.child(parent, name).is_some() {
                return Err(InconsistencyReason::Exists(path.clone()));
            }
            (Some((parent, parent_path)), name)
        };
        let stat = RawStat {
            czxid: self.zxid,
            mzxid: self.zxid,
            pzxid: self.zxid,
            ctime_ms: self.time_ms,
            mtime_ms: self.time_ms,
            aversion: if **path == *path::CONFIG { CONFIG_AVERSION } else { 0 },
            ..RawStat::default()
        };
        let acl_id = tree.acls.acquire(acl);
        self.secret.all += usize::from(tree.acls.has_secrets(acl_id));
        let parent_id = parent.map_or(NO_NODE, |(id, _)| id);
        if parent.is_some() {
            tree.preserve(parent_id);
        }
        let id = tree.attach(Node::new(parent_id, acl_id, owner, &stat, self.offset), name, data, path);
        if let Owner::Session(session) = owner
            && let Some(session) = tree.sessions.get_mut(&session)
        {
            session.ephemerals.insert(id);
        }
        self.fire(EventKind::Created, || path.clone(), acl);
        if let Some((parent, parent_path)) = parent {
            self.touch_parent(tree, parent, parent_path, !path::is_reserved(path));
        }
        Ok(id)
    }

    /// Updates a parent after a child was created (`counted`) or deleted.
    fn touch_parent(&mut self, tree: &mut Tree, parent: NodeId, parent_path: &str, counted: bool) {
        let node = tree.slab.get_mut(parent);
        node.children_changed(self.zxid, counted);
        let acl = tree.acls.get(node.acl());
        self.fire(EventKind::ChildrenChanged, || parent_path.into(), acl);
    }

    fn set_data(
        &mut self,
        tree: &mut Tree,
        path: &ZnodePath,
        data: Option<&[u8]>,
        version: i32,
    ) -> Result<NodeId, InconsistencyReason> {
        let id = find(tree, path)?;
        tree.preserve(id);
        tree.set_data(id, data);
        let node = tree.slab.get_mut(id);
        node.data_changed(version, self.zxid, self.time_ms, self.offset);
        let acl = node.acl();
        self.note_without_acl(tree, acl);
        self.fire(EventKind::DataChanged, || path.clone(), tree.acls.get(acl));
        Ok(id)
    }

    fn set_acl(
        &mut self,
        tree: &mut Tree,
        path: &ZnodePath,
        acl: &AclList,
        aversion: i32,
    ) -> Result<NodeId, InconsistencyReason> {
        let id = find(tree, path)?;
        tree.preserve(id);
        let new = tree.acls.acquire(acl);
        let old = tree.slab.get_mut(id).set_acl(new, aversion, self.offset);
        self.secret.all += usize::from(tree.acls.has_secrets(new) || tree.acls.has_secrets(old));
        tree.acls.release(old);
        Ok(id)
    }

    fn set_usage(
        &mut self,
        tree: &mut Tree,
        path: &ZnodePath,
        data: &Bytes,
    ) -> Result<NodeId, InconsistencyReason> {
        let id = find(tree, path)?;
        tree.preserve(id);
        tree.set_data(id, Some(data));
        let node = tree.slab.get_mut(id);
        node.set_last_offset(self.offset);
        let acl = node.acl();
        self.note_without_acl(tree, acl);
        Ok(id)
    }

    fn set_counters(
        &mut self,
        tree: &mut Tree,
        path: &ZnodePath,
        version: i32,
        cversion: i32,
    ) -> Result<NodeId, InconsistencyReason> {
        let id = find(tree, path)?;
        tree.preserve(id);
        let node = tree.slab.get_mut(id);
        node.set_counters(version, cversion, self.offset);
        let acl = node.acl();
        self.note_without_acl(tree, acl);
        Ok(id)
    }

    fn delete(&mut self, tree: &mut Tree, path: &ZnodePath) -> Result<(), InconsistencyReason> {
        let id = find(tree, path)?;
        let node = tree.slab.get(id);
        let (parent, acl) = (node.parent, tree.acls.get(node.acl()).clone());
        self.note_without_acl(tree, node.acl());
        let Some((parent_path, _)) = path::split_parent(path) else {
            return Err(InconsistencyReason::NotDeletable(path.clone()));
        };
        if parent == NO_NODE || !node.children().is_empty() {
            return Err(InconsistencyReason::NotDeletable(path.clone()));
        }
        tree.preserve(id);
        tree.preserve(parent);
        tree.detach(id, path);
        self.fire(EventKind::Deleted, || path.clone(), &acl);
        self.touch_parent(tree, parent, parent_path, false);
        Ok(())
    }

    fn open_session(
        &mut self,
        tree: &mut Tree,
        id: SessionId,
        timeout_ms: i32,
        password_sha256: PasswordDigest,
    ) -> Result<(), InconsistencyReason> {
        if let Some(session) = tree.sessions.get_mut(&id) {
            // Reopening a session may change only its timeout, not its password.
            if session.password_sha256 != password_sha256 {
                return Err(InconsistencyReason::SessionInUse(id));
            }
            session.timeout_ms = timeout_ms;
            session.last_offset = self.offset;
            return Ok(());
        }
        let session =
            Session { timeout_ms, password_sha256, last_offset: self.offset, ephemerals: Default::default() };
        tree.sessions.insert(id, session);
        Ok(())
    }

    /// Counts a change that does not include its znode's ACL, if the znode is private.
    #[inline]
    fn note_without_acl(&mut self, tree: &Tree, acl: AclId) {
        let is_private = usize::from(tree.acls.is_private(acl));
        self.secret.all += is_private;
        self.secret.without_acl += is_private;
    }

    fn fire(&mut self, kind: EventKind, path: impl FnOnce() -> ZnodePath, acl: &AclList) {
        if REPORTS {
            self.events.push(Event { kind, path: path(), zxid: self.zxid, acl: acl.clone() });
        }
    }
}

fn find(tree: &mut Tree, path: &ZnodePath) -> Result<NodeId, InconsistencyReason> {
    let found = match path::last_slash(path) {
        Some(slash @ 2..) => {
            tree.find_parent(&path[..slash]).and_then(|parent| tree.child(parent, &path[slash + 1..]))
        }
        _ => tree.find(path),
    };
    found.ok_or_else(|| InconsistencyReason::Missing(path.clone()))
}

fn close_session(tree: &mut Tree, id: SessionId) -> Result<(), InconsistencyReason> {
    let session = tree.sessions.get(&id).ok_or(InconsistencyReason::NoSession(id))?;
    if session.ephemerals.len() > 0 {
        return Err(InconsistencyReason::SessionInUse(id));
    }
    tree.sessions.remove(&id);
    Ok(())
}
