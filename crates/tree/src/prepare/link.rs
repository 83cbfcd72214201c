//! Validates the writes of a cluster link, and rejects those of clients while another cluster orders the tree's writes.
//!
//! Invariant: no client write is ordered after the transaction that creates [`READ_ONLY`], except below the paths that it lists.
//! Tested in `crates/ensemble/tests/suite/link.rs`.

use std::collections::BTreeSet;

use super::Draft;
use crate::acl::Id;
use crate::error::{Refused, TreeError};
use crate::path::{self, READ_ONLY};
use crate::pending::NodeState;
use crate::request::{Op, Request};
use crate::txn::Change;
use crate::znode_path::ZnodePath;

impl Draft<'_> {
    /// Rejects a request whose changes a read-only tree does not allow.
    #[cold]
    pub(super) fn check_read_only(&self, request: &Request) -> Result<(), Refused> {
        let Some(marker) = self.pending.node(self.tree, READ_ONLY) else { return Ok(()) };
        // Only a node can set this ACL entry, so a znode that a client has created at the path has no effect.
        let is_genuine = marker.acl.entries().iter().any(|entry| entry.id == Id::superuser());
        if !is_genuine || self.context.auth == [Id::superuser()] {
            return Ok(());
        }
        let writable = self.data_of(READ_ONLY, &marker).unwrap_or_default();
        let writable = String::from_utf8_lossy(&writable);
        let is_read_only = |path: &str| !writable.lines().any(|root| path::is_within(path, root));
        let is_refused = |op: &Op| match op {
            Op::Check { .. } => false,
            // The suffix would turn the root of a writable subtree into its sibling.
            Op::Create(create) if create.mode.is_sequential() => is_read_only(&format!("{}0", create.path)),
            _ => is_read_only(op.path()),
        };
        let index = match request {
            Request::Op(op) => is_refused(op).then_some(0),
            Request::Multi(ops) | Request::Produce { ops, .. } => ops.iter().position(is_refused),
            Request::Reap { path } => is_read_only(path).then_some(0),
            _ => None,
        };
        index.map_or(Ok(()), |index| Err(Refused { error: TreeError::NotReadOnly, index }))
    }

    /// See [`Request::Link`].
    #[cold]
    pub(super) fn link(&mut self, ops: &[Op]) -> Result<(), Refused> {
        self.pending.note_link_write();
        let mut counted = BTreeSet::new();
        for (index, op) in ops.iter().enumerate() {
            self.link_op(op, &mut counted).map_err(|error| Refused { error, index })?;
        }
        // Such a record repeats the data, so each znode gets only one.
        for path in counted {
            let Ok(node) = self.node(&path) else { continue };
            let (data, NodeState { version, cversion, mzxid, .. }) = (self.data_of(&path, &node), &node);
            self.note_if_private(&node.acl);
            self.push(Change::SetCounters {
                path,
                version: *version,
                cversion: *cversion,
                data,
                mzxid: *mzxid,
            });
        }
        Ok(())
    }

    /// `counted` collects the znodes whose counters change without a record.
    fn link_op(&mut self, op: &Op, counted: &mut BTreeSet<ZnodePath>) -> Result<(), TreeError> {
        let path = op.path();
        path::validate(path)?;
        match op {
            Op::Check { version, .. } => self.check(path, *version).map(drop),
            Op::Create(create) => {
                let (parent_path, _) = path::split_parent(path).ok_or(TreeError::BadArguments)?;
                let parent = self.node(parent_path)?;
                if create.mode.is_ephemeral() {
                    let cversion = parent.cversion.wrapping_add(1);
                    self.pending.put_node(
                        self.context.zxid,
                        parent_path.into(),
                        Some(NodeState { cversion, ..parent }),
                    );
                    counted.insert(parent_path.into());
                    return Ok(());
                }
                if self.pending.exists(self.tree, path) {
                    return Err(TreeError::NodeExists);
                }
                if parent.owner.is_ephemeral() {
                    return Err(TreeError::NoChildrenForEphemerals);
                }
                let (data, acl, owner) = (create.data.clone(), create.acl.clone(), self.owner_of(create)?);
                self.do_create(path.clone(), parent_path, parent, data, acl, owner).map(drop)
            }
            // The znode is ephemeral in the source.
            _ if !self.pending.exists(self.tree, path) => Ok(()),
            Op::SetData { data, version, .. } => self.set_data(path, data, *version).map(drop),
            Op::Remove { .. } => self.delete(path, crate::ANY_VERSION, false).map(drop),
            Op::SetAcl { acl, version, .. } => {
                self.replace_acl(path, self.node(path)?, acl.clone(), *version);
                Ok(())
            }
            Op::RaiseCounters { version, cversion, .. } => {
                let mut node = self.node(path)?;
                (node.version, node.cversion) = (*version, node.cversion.max(*cversion));
                self.pending.put_node(self.context.zxid, path.clone(), Some(node));
                counted.insert(path.clone());
                Ok(())
            }
            _ => Err(TreeError::Unimplemented),
        }
    }
}
