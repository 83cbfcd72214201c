//! Patches: the effects of Apache ZooKeeper's transactions on a converted tree. Unlike a [`Txn`](crate::Txn), they keep Apache's zxids.
//!
//! Invariant: no snapshot is in progress. The last offsets of a patched tree are not unique until they are assigned again.
//! Tested in `crates/takeover/tests/suite/prepared.rs`.

use crate::error::{Inconsistency, InconsistencyReason};
use crate::ids::{SessionId, Zxid};
use crate::node::{Node, NodeId};
use crate::owner::Owner;
use crate::path;
use crate::snapshot::{Image, NodeImage, View};
use crate::stat::RawStat;
use crate::tree::{Ephemerals, Session, Tree};
use crate::znode_path::ZnodePath;

/// One step of a patch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Edit {
    /// Adds or updates a znode or a session. An existing znode keeps its owner.
    Put(Image),
    /// Updates a znode whose children have changed.
    Children { path: ZnodePath, cversion: i32, pzxid: Zxid },
    /// Deletes a znode without children.
    Delete(ZnodePath),
    /// Deletes a session without ephemeral znodes.
    CloseSession(SessionId),
}

impl Tree {
    /// Applies the patch at offset `zxid`.
    ///
    /// # Errors
    /// It was made for another tree, and this one is now unusable.
    pub fn patch(&mut self, zxid: Zxid, edits: &[Edit]) -> Result<(), Inconsistency> {
        for (index, edit) in edits.iter().enumerate() {
            self.edit(edit).map_err(|reason| Inconsistency { zxid, index, reason })?;
        }
        self.last_zxid = zxid;
        Ok(())
    }

    /// Assigns the last offsets as a conversion does: sessions by ID, then znodes by mzxid and path, each at its mzxid if that is free.
    /// Returns the latest modification time.
    pub fn assign_converted_offsets(&mut self) -> i64 {
        let (mut offset, mut time_ms) = (0_i64, 0);
        for id in self.sessions().map(|(id, _)| id).collect::<Vec<_>>() {
            offset += 1;
            if let Some(session) = self.sessions.get_mut(&id) {
                session.last_offset = offset;
            }
        }
        let key = |id| Some((self.slab.occupied(id)?.raw_stat().mzxid, self.path_of(id), id));
        let mut nodes: Vec<_> = (0..self.slab.slots()).filter_map(key).collect();
        nodes.sort_unstable_by(|a, b| (a.0, &*a.1).cmp(&(b.0, &*b.1)));
        for (mzxid, _, id) in nodes {
            offset = offset.saturating_add(1).max(mzxid.0);
            time_ms = time_ms.max(self.slab.get(id).raw_stat().mtime_ms);
            self.move_to_offset(id, offset);
        }
        time_ms
    }

    /// Copies the last offset of a record in the snapshot that ends at `end`, unless its znode or session has changed since.
    pub fn adopt_offset(&mut self, record: View<'_>, end: i64) {
        match record {
            View::Node(node) => {
                if let Some(id) = self.find(node.path).filter(|id| self.slab.get(*id).last_offset() < end) {
                    self.move_to_offset(id, node.last_offset);
                }
            }
            View::Session(image) => {
                if let Some(session) = self.sessions.get_mut(&image.id).filter(|it| it.last_offset < end) {
                    session.last_offset = image.last_offset;
                }
            }
        }
    }

    fn move_to_offset(&mut self, id: NodeId, offset: i64) {
        let node = self.slab.get_mut(id);
        node.fill_from(Node::new(node.parent, node.acl(), node.owner(), &node.raw_stat(), offset));
    }

    fn edit(&mut self, edit: &Edit) -> Result<(), InconsistencyReason> {
        match edit {
            Edit::Put(Image::Node(image)) => self.put(image)?,
            Edit::Put(Image::Session(image)) => {
                let ephemerals =
                    self.sessions.remove(&image.id).map_or_else(Ephemerals::default, |it| it.ephemerals);
                let (timeout_ms, password_sha256) = (image.timeout_ms, image.password_sha256);
                self.sessions
                    .insert(image.id, Session { timeout_ms, password_sha256, last_offset: 0, ephemerals });
            }
            Edit::Children { path, cversion, pzxid } => {
                let id = self.existing(path)?;
                let node = self.slab.get_mut(id);
                let stat = RawStat { cversion: *cversion, pzxid: *pzxid, ..node.raw_stat() };
                node.fill_from(Node::new(node.parent, node.acl(), node.owner(), &stat, node.last_offset()));
            }
            Edit::Delete(path) => {
                let id = self.existing(path)?;
                if Some(id) == self.root || !self.slab.get(id).children().is_empty() {
                    return Err(InconsistencyReason::NotDeletable(path.clone()));
                }
                self.detach(id, path);
            }
            Edit::CloseSession(id) => {
                if self.sessions.remove(id).is_some_and(|session| session.ephemeral_count() > 0) {
                    return Err(InconsistencyReason::SessionInUse(*id));
                }
            }
        }
        Ok(())
    }

    fn put(&mut self, image: &NodeImage) -> Result<(), InconsistencyReason> {
        let NodeImage { path, data, owner, stat, .. } = image;
        let acl = self.acls.acquire(&image.acl);
        if let Some(id) = self.find(path) {
            self.set_data(id, data.as_deref());
            let node = self.slab.get_mut(id);
            self.acls.release(node.acl());
            node.fill_from(Node::new(node.parent, acl, node.owner(), stat, stat.mzxid.0));
            return Ok(());
        }
        let (parent, name) =
            path::split_parent(path).ok_or_else(|| InconsistencyReason::Missing(path.clone()))?;
        let node = Node::new(self.existing(parent)?, acl, *owner, stat, stat.mzxid.0);
        let id = self.attach(node, name, data.as_deref(), path);
        if let Owner::Session(session) = owner {
            self.sessions
                .get_mut(session)
                .ok_or(InconsistencyReason::NoSession(*session))?
                .ephemerals
                .insert(id);
        }
        Ok(())
    }

    fn existing(&self, path: &str) -> Result<NodeId, InconsistencyReason> {
        self.find(path).ok_or_else(|| InconsistencyReason::Missing(path.into()))
    }
}
