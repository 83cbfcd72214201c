//! Snapshots: the tree as of one transaction, emitted incrementally while later transactions are applied.
//!
//! Invariants: before a node that existed at the snapshot's transaction changes, its pre-image is saved, unless it has already
//! been emitted. An image is the node exactly as of that transaction. Images are ordered by the offsets of their last records. A
//! dropped [`Snapshot`] is cleaned up at the next change. Tested in `crates/tree/tests/suite/properties.rs`.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use hashbrown::HashMap;

use crate::acl::AclList;
use crate::ids::{SessionId, Zxid};
use crate::node::{Node, NodeId};
use crate::owner::Owner;
use crate::stat::RawStat;
use crate::tree::Tree;
use crate::txn::PasswordDigest;
use crate::znode_path::ZnodePath;

/// The complete stored state of a znode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeImage {
    pub path: ZnodePath,
    /// Its data; none is null, which is not empty.
    pub data: Option<Bytes>,
    pub acl: AclList,
    /// What determines its lifetime.
    pub owner: Owner,
    pub stat: RawStat,
    /// The offset of its last record.
    pub last_offset: i64,
}

/// The complete stored state of an open session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionImage {
    pub id: SessionId,
    /// Its timeout in milliseconds.
    pub timeout_ms: i32,
    /// SHA-256 of its password.
    pub password_sha256: PasswordDigest,
    /// Offset of its record.
    pub last_offset: i64,
}

/// A borrowed [`NodeImage`], as a snapshot emits it.
#[derive(Clone, Copy, Debug)]
pub struct NodeView<'a> {
    pub path: &'a str,
    /// Its data; none is null, which is not empty.
    pub data: Option<&'a [u8]>,
    pub acl: &'a AclList,
    /// What determines its lifetime.
    pub owner: Owner,
    pub stat: RawStat,
    /// The offset of its last record.
    pub last_offset: i64,
}

impl From<NodeView<'_>> for NodeImage {
    fn from(view: NodeView<'_>) -> NodeImage {
        let NodeView { path, data, acl, owner, stat, last_offset } = view;
        NodeImage {
            path: path.into(),
            data: data.map(Bytes::copy_from_slice),
            acl: acl.clone(),
            owner,
            stat,
            last_offset,
        }
    }
}

impl NodeImage {
    /// Borrows the image.
    pub fn view(&self) -> NodeView<'_> {
        let NodeImage { path, data, acl, owner, stat, last_offset } = self;
        NodeView { path, data: data.as_deref(), acl, owner: *owner, stat: *stat, last_offset: *last_offset }
    }
}

/// An item that a snapshot emits.
#[derive(Clone, Copy, Debug)]
pub enum View<'a> {
    /// A znode.
    Node(NodeView<'a>),
    Session(&'a SessionImage),
}

/// An owned item of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Image {
    /// A znode.
    Node(NodeImage),
    Session(SessionImage),
}

impl From<View<'_>> for Image {
    fn from(view: View<'_>) -> Image {
        match view {
            View::Node(node) => Image::Node(node.into()),
            View::Session(session) => Image::Session(session.clone()),
        }
    }
}

impl Image {
    /// The offset of the last record of the znode or session.
    pub fn last_offset(&self) -> i64 {
        match self {
            Image::Node(node) => node.last_offset,
            Image::Session(session) => session.last_offset,
        }
    }
}

/// What the tree retains for a snapshot in progress.
pub(crate) struct PreImages {
    /// The snapshot's transaction.
    at: Zxid,
    nodes: HashMap<NodeId, NodeImage>,
    /// The highest offset emitted. It is dropped with the [`Snapshot`].
    handed_out: Weak<AtomicI64>,
}

/// A snapshot in progress. Call [`Snapshot::collect`] until it returns true, then [`Snapshot::sort`] once, then
/// [`Snapshot::hand_out`] until everything is taken. Sorting is the only long step, and does not need the tree. The tree
/// may change between calls.
pub struct Snapshot {
    at: Zxid,
    /// The tree's number of slots at the start. Every node of the snapshot is in one of them.
    slots: NodeId,
    next_slot: NodeId,
    /// Last offset and slot of every node of the snapshot.
    order: Vec<(i64, NodeId)>,
    sorted: bool,
    next_node: usize,
    sessions: Vec<SessionImage>,
    next_session: usize,
    handed_out: Arc<AtomicI64>,
    /// A reusable buffer for the path of the emitted node.
    path: PathCache,
}

/// A node's path, whose prefix is reused for its siblings.
#[derive(Default)]
struct PathCache {
    text: String,
    /// The node's parent, and where its own name begins.
    parent: Option<(NodeId, usize)>,
}

impl Tree {
    /// Starts a snapshot of the current tree. Returns `None` while another is in progress.
    pub fn begin_snapshot(&mut self) -> Option<Snapshot> {
        if self.pre_images.as_ref().is_some_and(|images| images.handed_out.strong_count() > 0) {
            return None;
        }
        let handed_out = Arc::new(AtomicI64::new(i64::MIN));
        self.pre_images = Some(PreImages {
            at: self.last_zxid,
            nodes: HashMap::new(),
            handed_out: Arc::downgrade(&handed_out),
        });
        let session = |(id, session): (SessionId, &crate::Session)| SessionImage {
            id,
            timeout_ms: session.timeout_ms,
            password_sha256: session.password_sha256,
            last_offset: session.last_offset,
        };
        let mut sessions: Vec<SessionImage> = self.sessions().map(session).collect();
        sessions.sort_unstable_by_key(|session| session.last_offset);
        Some(Snapshot {
            at: self.last_zxid,
            slots: self.slab.slots(),
            next_slot: 0,
            order: Vec::with_capacity(self.node_count()),
            sorted: false,
            next_node: 0,
            sessions,
            next_session: 0,
            handed_out,
            path: PathCache::default(),
        })
    }

    /// Ends a snapshot, complete or not, and drops its pre-images.
    pub fn end_snapshot(&mut self, snapshot: Snapshot) {
        drop(snapshot);
        self.pre_images = None;
    }

    /// Saves a node's pre-image if a snapshot in progress still needs it. Must be called before each change.
    pub(crate) fn preserve(&mut self, id: NodeId) {
        let Some(images) = &self.pre_images else {
            return;
        };
        let Some(handed_out) = images.handed_out.upgrade() else {
            self.pre_images = None;
            return;
        };
        let node = self.slab.get(id);
        if node.czxid() > images.at
            || images.nodes.contains_key(&id)
            || node.last_offset() <= handed_out.load(Ordering::Relaxed)
        {
            return;
        }
        let image = self.view(id, &mut PathCache::default()).into();
        if let Some(images) = &mut self.pre_images {
            images.nodes.insert(id, image);
        }
    }

    /// A view of a node's current state. Its path is built in `way`.
    fn view<'a>(&'a self, id: NodeId, way: &'a mut PathCache) -> NodeView<'a> {
        let (parent, name) = (self.slab.get(id).parent, self.slab.name(id));
        match way.parent {
            Some((known, start)) if known == parent => {
                way.text.truncate(start);
                way.text.push_str(name);
            }
            _ => {
                self.write_path(id, &mut way.text);
                way.parent = Some((parent, way.text.len() - name.len()));
            }
        }
        let node = self.node_ref(id);
        NodeView {
            path: &way.text,
            data: node.data(),
            acl: node.acl(),
            owner: node.owner(),
            stat: node.raw_stat(),
            last_offset: node.last_offset(),
        }
    }

    fn pre_image(&self, id: NodeId) -> Option<&NodeImage> {
        self.pre_images.as_ref()?.nodes.get(&id)
    }
}

impl Snapshot {
    /// The last transaction that the snapshot includes.
    pub fn at(&self) -> Zxid {
        self.at
    }

    /// Scans up to `slots_max` more slots of the tree on which the snapshot was started. Returns true when all are scanned.
    pub fn collect(&mut self, tree: &Tree, slots_max: usize) -> bool {
        let end = self.slots.min(self.next_slot.saturating_add(slots_max.try_into().unwrap_or(u32::MAX)));
        for id in self.next_slot..end {
            let last_offset = match tree.pre_image(id) {
                Some(image) => Some(image.last_offset),
                None => tree.slab.occupied(id).filter(|node| node.czxid() <= self.at).map(Node::last_offset),
            };
            self.order.extend(last_offset.map(|offset| (offset, id)));
        }
        self.next_slot = end;
        end == self.slots
    }

    /// Sorts the collected items. It does not need the tree, so no lock is held meanwhile.
    pub fn sort(&mut self) {
        self.order.sort_unstable();
        self.sorted = true;
    }

    /// Number of znodes and sessions; final once collecting is done.
    pub fn len(&self) -> usize {
        self.order.len() + self.sessions.len()
    }

    /// Whether it is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Emits the remaining items in the order of their last offsets, until `take` declines one, which comes first in the next
    /// call. Returns true once all are taken.
    ///
    /// # Errors
    /// An error from `take`, after which the snapshot is unusable.
    pub fn hand_out<E>(
        &mut self,
        tree: &Tree,
        mut take: impl FnMut(View<'_>) -> Result<bool, E>,
    ) -> Result<bool, E> {
        debug_assert!(self.sorted, "a snapshot is collected and sorted before it is handed out");
        // The tree may have changed since the last call.
        self.path.parent = None;
        loop {
            let node = self.order.get(self.next_node).copied();
            let session = self.sessions.get(self.next_session);
            match (node, session) {
                (None, None) => return Ok(true),
                (Some((offset, id)), session)
                    if session.is_none_or(|session| offset < session.last_offset) =>
                {
                    let view = match tree.pre_image(id) {
                        Some(image) => image.view(),
                        None => tree.view(id, &mut self.path),
                    };
                    if !take(View::Node(view))? {
                        return Ok(false);
                    }
                    self.next_node += 1;
                    self.handed_out.store(offset, Ordering::Relaxed);
                }
                (_, Some(session)) => {
                    if !take(View::Session(session))? {
                        return Ok(false);
                    }
                    self.next_session += 1;
                }
                (Some(_), None) => unreachable!("a node without a session beside it is handed out above"),
            }
        }
    }
}
