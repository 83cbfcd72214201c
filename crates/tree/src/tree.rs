//! The tree itself: nodes by path, sessions, aggregate counts, and reads.
//!
//! Invariants: every node except the root is in the index under (parent, name), and in its parent's children exactly once. A
//! session's `ephemerals` are exactly the nodes that it owns. `last_zxid` advances only after a complete transaction.

use std::hash::{BuildHasher, Hasher};

use hashbrown::{DefaultHashBuilder, HashSet, HashTable};
use smallvec::SmallVec;

use crate::acl::AclList;
use crate::acl_table::AclTable;
use crate::dense::DenseMap;
use crate::ids::{SessionId, Zxid};
use crate::node::{NO_NODE, Node, NodeId};
use crate::owner::Owner;
use crate::path;
use crate::quota;
use crate::request::Options;
use crate::slab::Slab;
use crate::snapshot::PreImages;
use crate::stat::{RawStat, Stat};
use crate::txn::PasswordDigest;
use crate::znode_path::ZnodePath;

/// A path of up to this depth is built without an extra allocation.
const USUAL_DEPTH: usize = 8;

/// An open session as recorded in the log.
#[derive(Debug)]
pub struct Session {
    /// The timeout negotiated when it was opened, in milliseconds.
    pub timeout_ms: i32,
    /// SHA-256 of its password.
    pub password_sha256: PasswordDigest,
    /// Offset of its record.
    pub last_offset: i64,
    pub(crate) ephemerals: Ephemerals,
}

/// The ephemeral nodes of a session; most sessions have none and pay for a pointer only.
#[derive(Debug, Default)]
pub(crate) struct Ephemerals(Option<Box<HashSet<NodeId>>>);

impl Ephemerals {
    pub(crate) fn of(nodes: HashSet<NodeId>) -> Ephemerals {
        Ephemerals(Some(Box::new(nodes)))
    }

    pub(crate) fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |nodes| nodes.len())
    }

    pub(crate) fn insert(&mut self, id: NodeId) {
        self.0.get_or_insert_default().insert(id);
    }

    fn remove(&mut self, id: NodeId) {
        if let Some(nodes) = &mut self.0 {
            let was_listed = nodes.remove(&id);
            debug_assert!(was_listed, "a session does not list its ephemeral znode");
            if nodes.is_empty() {
                self.0 = None;
            }
        }
    }

    fn iter(&self) -> impl Iterator<Item = NodeId> {
        self.0.iter().flat_map(|nodes| nodes.iter().copied())
    }
}

impl Session {
    /// Number of ephemeral nodes that it owns.
    pub fn ephemeral_count(&self) -> usize {
        self.ephemerals.len()
    }
}

/// A node's entry in the index. It has enough of the hash to grow the table without touching nodes.
#[derive(Clone, Copy)]
struct IndexEntry {
    hash: u32,
    id: NodeId,
}

/// Widens a hash to the 64 bits that the table uses: the low bits select the bucket, and the highest distinguish neighbouring
/// entries.
fn spread(hash: u32) -> u64 {
    u64::from(hash.wrapping_mul(0x9e37_79b9)) << u32::BITS | u64::from(hash)
}

/// The znodes and sessions as of [`Tree::last_zxid`].
pub struct Tree {
    pub(crate) slab: Slab,
    index: HashTable<IndexEntry>,
    hasher: DefaultHashBuilder,
    pub(crate) root: Option<NodeId>,
    /// `/zookeeper`, or `NO_NODE` before it exists.
    zookeeper: NodeId,
    /// Its children without those in [`path::UNLISTED`].
    listed_in_zookeeper: Vec<NodeId>,
    /// Whether [`path::READ_ONLY`] exists.
    pub(crate) has_read_only_marker: bool,
    /// The parent of the last changed node. The next change is usually to a sibling, whose lookup this saves.
    last_parent: Option<(ZnodePath, NodeId)>,
    pub(crate) acls: AclTable,
    pub(crate) sessions: DenseMap<SessionId, Session>,
    containers: HashSet<NodeId>,
    ttls: HashSet<NodeId>,
    /// Number of quota limit nodes; while it is 0 no write needs to look for a quota.
    limits: usize,
    /// Bytes of all paths and data.
    data_size: u64,
    pub(crate) last_zxid: Zxid,
    pub(crate) pre_images: Option<PreImages>,
}

impl Default for Tree {
    fn default() -> Tree {
        Tree::new()
    }
}

impl Tree {
    /// An empty tree, without even a root. The first transaction of its log consists of [`Tree::bootstrap_changes`].
    pub fn new() -> Tree {
        Tree {
            slab: Slab::default(),
            index: HashTable::new(),
            hasher: DefaultHashBuilder::default(),
            root: None,
            zookeeper: NO_NODE,
            listed_in_zookeeper: Vec::new(),
            has_read_only_marker: false,
            last_parent: None,
            acls: AclTable::new(),
            sessions: DenseMap::new(),
            containers: HashSet::new(),
            ttls: HashSet::new(),
            limits: 0,
            data_size: 0,
            last_zxid: Zxid::NONE,
            pre_images: None,
        }
    }

    /// The last applied transaction, which replies carry in their headers.
    pub fn last_zxid(&self) -> Zxid {
        self.last_zxid
    }

    /// The node at a path. `""` is the root too. An invalid path is treated as a missing node.
    pub fn get(&self, path: &str) -> Option<NodeRef<'_>> {
        self.find(path).map(|id| self.node_ref(id))
    }

    /// The number of nodes, including the root and the system znodes.
    pub fn node_count(&self) -> usize {
        self.slab.len()
    }

    /// Bytes of all paths and data (`zk_approximate_data_size`).
    pub fn data_size(&self) -> u64 {
        self.data_size
    }

    /// The number of distinct ACLs in use.
    pub fn acl_count(&self) -> usize {
        self.acls.len()
    }

    /// Whether a client has given a znode an ACL that hides something from anonymous clients. `/zookeeper/config` does not count, because
    /// it only lists the nodes. Nor does the ACL with which nodes close znodes in advance.
    pub fn has_restricted_znodes(&self) -> bool {
        let (config, closed) = (self.get("/zookeeper/config").map(|it| it.acl()), AclList::closed());
        self.acls.with_secrets().any(|(acl, uses)| *acl != closed && uses > u32::from(config == Some(acl)))
    }

    /// Number of all listed descendants of a node; none if it is missing.
    pub fn all_children_count(&self, path: &str) -> Option<usize> {
        let id = self.find(path)?;
        let unlisted = || -> usize {
            let roots = path::UNLISTED.iter().filter_map(|name| self.child(self.zookeeper, name));
            roots.map(|root| self.subtree(root).count()).sum()
        };
        if Some(id) == self.root {
            return Some(self.node_count() - 1 - unlisted());
        }
        Some(self.subtree(id).count() - 1 - if id == self.zookeeper { unlisted() } else { 0 })
    }

    /// An open session.
    pub fn session(&self, id: SessionId) -> Option<&Session> {
        self.sessions.get(&id)
    }

    /// All open sessions in ID order, so that processing them is deterministic.
    pub fn sessions(&self) -> impl Iterator<Item = (SessionId, &Session)> {
        let mut sessions: Vec<_> = self.sessions.iter().map(|(id, session)| (*id, session)).collect();
        sessions.sort_unstable_by_key(|(id, _)| *id);
        sessions.into_iter()
    }

    /// The ephemeral nodes of a session whose paths begin with `prefix`, sorted; a blank prefix and `/` mean all.
    pub fn ephemerals(&self, id: SessionId, prefix: &str) -> Vec<ZnodePath> {
        let Some(session) = self.sessions.get(&id) else {
            return Vec::new();
        };
        let prefix = if matches!(prefix.trim(), "" | "/") { "" } else { prefix };
        let mut paths: Vec<ZnodePath> = session
            .ephemerals
            .iter()
            .map(|node| self.path_of(node))
            .filter(|path| path.starts_with(prefix))
            .collect();
        paths.sort_unstable();
        paths
    }

    /// Number of ephemeral nodes of all sessions.
    pub fn ephemeral_count(&self) -> usize {
        self.sessions.values().map(Session::ephemeral_count).sum()
    }

    /// The containers and TTL nodes that a [`crate::Request::Reap`] would remove at this time, sorted.
    pub fn reap_candidates(&self, now_ms: i64, options: &Options) -> Vec<ZnodePath> {
        let due = |&&id: &&NodeId| {
            let node = self.slab.get(id);
            let stat = node.raw_stat();
            let age_ms = now_ms.saturating_sub(stat.mtime_ms);
            is_due(node.owner(), node.children().len(), stat.cversion, age_ms, options)
        };
        let mut paths: Vec<ZnodePath> =
            self.containers.iter().chain(&self.ttls).filter(due).map(|&id| self.path_of(id)).collect();
        paths.sort_unstable();
        paths
    }

    /// The root, `/zookeeper`, `/zookeeper/quota` and `/zookeeper/config`: the first transaction of a new log.
    pub fn bootstrap_changes() -> Vec<crate::Change> {
        crate::apply::bootstrap_changes()
    }

    /// Number of quota limit nodes.
    pub(crate) fn limits(&self) -> usize {
        self.limits
    }

    pub(crate) fn node_ref(&self, id: NodeId) -> NodeRef<'_> {
        NodeRef { tree: self, id, node: self.slab.get(id) }
    }

    /// The node at a path; `""` is the root.
    pub(crate) fn find(&self, path: &str) -> Option<NodeId> {
        let root = self.root?;
        let Some(segments) = path.strip_prefix('/') else {
            return if path.is_empty() { Some(root) } else { None };
        };
        if segments.is_empty() {
            return Some(root);
        }
        // Names are short, so a plain loop is faster than `split`.
        let (mut parent, mut rest) = (root, segments);
        while let Some(slash) = rest.bytes().position(|byte| byte == b'/') {
            (parent, rest) = (self.child(parent, &rest[..slash])?, &rest[slash + 1..]);
        }
        self.child(parent, rest)
    }

    /// As [`Tree::find`], for the parent of a node that is about to change.
    pub(crate) fn find_parent(&mut self, path: &str) -> Option<NodeId> {
        if let Some((last, id)) = &self.last_parent
            && **last == *path
        {
            return Some(*id);
        }
        let id = self.find(path)?;
        self.last_parent = Some((path.into(), id));
        Some(id)
    }

    /// A node's child of this name.
    pub(crate) fn child(&self, parent: NodeId, name: &str) -> Option<NodeId> {
        let hash = self.hash(parent, name);
        self.index
            .find(spread(hash), |entry| entry.hash == hash && self.slab.is_child(entry.id, parent, name))
            .map(|entry| entry.id)
    }

    /// Hashes an index key. Sequential znodes are created and deleted in order. Siblings that differ only in their last byte are
    /// adjacent in the index, so that the first of ten brings the others into the CPU cache.
    fn hash(&self, parent: NodeId, name: &str) -> u32 {
        let (last, stem) = name.as_bytes().split_last().unwrap_or((&0, &[]));
        let mut hasher = self.hasher.build_hasher();
        hasher.write_u64(u64::from(parent) << u32::BITS | stem.len() as u64);
        hasher.write(stem);
        (hasher.finish() as u32).wrapping_add(u32::from(*last))
    }

    /// Adds a new node to the tree and to all counts and indexes, except its session's.
    pub(crate) fn attach(&mut self, node: Node, name: &str, data: Option<&[u8]>, path: &str) -> NodeId {
        let id = self.place(node, name, data);
        self.count(id, path);
        id
    }

    /// Sizes the index for `count` more nodes.
    pub(crate) fn reserve(&mut self, count: usize) {
        self.index.reserve(count, |entry| spread(entry.hash));
    }

    /// Links a new node under its parent, without counting it.
    pub(crate) fn place(&mut self, node: Node, name: &str, data: Option<&[u8]>) -> NodeId {
        let parent = node.parent;
        let id = self.slab.insert(node, name, data);
        if parent == NO_NODE {
            self.root = Some(id);
        } else {
            let hash = self.hash(parent, name);
            self.index.insert_unique(spread(hash), IndexEntry { hash, id }, |entry| spread(entry.hash));
            self.slab.link(parent, id);
            debug_assert!(self.index.len() + 1 == self.slab.len(), "a znode is not in the index once");
            if parent == self.zookeeper {
                self.listed_in_zookeeper.extend((!path::UNLISTED.contains(&name)).then_some(id));
                self.has_read_only_marker |= name == &path::READ_ONLY[path::ZOOKEEPER.len() + 1..];
            } else if Some(parent) == self.root && name == &path::ZOOKEEPER[1..] {
                self.zookeeper = id;
            }
        }
        id
    }

    /// Counts a node that is new, or that a restore has just filled.
    pub(crate) fn count(&mut self, id: NodeId, path: &str) {
        self.data_size += (path.len() + self.slab.data_length(id)) as u64;
        match self.slab.get(id).owner() {
            Owner::Container => {
                self.containers.insert(id);
            }
            Owner::Ttl(_) => {
                self.ttls.insert(id);
            }
            Owner::Persistent | Owner::Session(_) => {}
        }
        if quota::is_limits(path) {
            self.limits += 1;
        }
    }

    /// Removes a childless, non-root node from all structures and counts.
    pub(crate) fn detach(&mut self, id: NodeId, path: &str) {
        let node = self.slab.get(id);
        let (parent, owner, acl) = (node.parent, node.owner(), node.acl());
        debug_assert!(parent != NO_NODE && node.children().is_empty(), "{path} is the root or has children");
        self.data_size -= (path.len() + self.slab.data_length(id)) as u64;
        let hash = self.hash(parent, self.slab.name(id));
        if let Ok(entry) = self.index.find_entry(spread(hash), |entry| entry.id == id) {
            entry.remove();
        }
        match owner {
            Owner::Container => {
                self.containers.remove(&id);
            }
            Owner::Ttl(_) => {
                self.ttls.remove(&id);
            }
            Owner::Session(session) => {
                if let Some(session) = self.sessions.get_mut(&session) {
                    session.ephemerals.remove(id);
                }
            }
            Owner::Persistent => {}
        }
        if quota::is_limits(path) {
            self.limits -= 1;
        }
        self.last_parent.take_if(|(_, last)| *last == id);
        if parent == self.zookeeper {
            self.listed_in_zookeeper.retain(|child| *child != id);
            self.has_read_only_marker &= path != path::READ_ONLY;
        }
        self.acls.release(acl);
        self.slab.unlink(parent, id);
        self.slab.remove(id);
        debug_assert!(self.index.len() + 1 == self.slab.len(), "a znode is not in the index once");
    }

    /// Replaces a node's data.
    pub(crate) fn set_data(&mut self, id: NodeId, data: Option<&[u8]>) {
        self.data_size -= self.slab.data_length(id) as u64;
        self.slab.set_data(id, data);
        self.data_size += data.map_or(0, <[u8]>::len) as u64;
    }

    /// The path of a node.
    pub(crate) fn path_of(&self, id: NodeId) -> ZnodePath {
        let mut path = String::new();
        self.write_path(id, &mut path);
        path.into()
    }

    /// Writes a node's path to `path`, replacing its contents.
    pub(crate) fn write_path(&self, mut id: NodeId, path: &mut String) {
        path.clear();
        let mut names = SmallVec::<[&str; USUAL_DEPTH]>::new();
        loop {
            let parent = self.slab.get(id).parent;
            if parent == NO_NODE {
                break;
            }
            names.push(self.slab.name(id));
            id = parent;
        }
        if names.is_empty() {
            path.push_str(path::ROOT);
        }
        for name in names.iter().rev() {
            path.push('/');
            path.push_str(name);
        }
    }

    /// A node and all its descendants, parents first. It does not recurse.
    pub(crate) fn subtree(&self, top: NodeId) -> impl Iterator<Item = NodeId> {
        let mut open = vec![top];
        std::iter::from_fn(move || {
            let id = open.pop()?;
            open.extend_from_slice(self.slab.get(id).children());
            Some(id)
        })
    }
}

/// Whether the server should remove a node with this owner, whose data is `age_ms` old. It must have no children. A container
/// qualifies if it once had a child or has been unused for too long, and a TTL node if it has been unmodified for longer than its
/// TTL.
pub(crate) fn is_due(owner: Owner, children: usize, cversion: i32, age_ms: i64, options: &Options) -> bool {
    let unused_ms = options.unused_container_ms;
    children == 0
        && match owner {
            Owner::Container => cversion > 0 || (unused_ms > 0 && age_ms > unused_ms),
            Owner::Ttl(ttl_ms) => age_ms > ttl_ms,
            Owner::Persistent | Owner::Session(_) => false,
        }
}

/// A borrowed node.
#[derive(Clone, Copy)]
pub struct NodeRef<'a> {
    tree: &'a Tree,
    id: NodeId,
    node: &'a Node,
}

impl<'a> NodeRef<'a> {
    /// The data; none is null, which is not empty.
    pub fn data(&self) -> Option<&'a [u8]> {
        self.tree.slab.data(self.id)
    }

    /// The stat as a client sees it.
    pub fn stat(&self) -> Stat {
        let stat = self.node.raw_stat().for_client(
            self.node.owner(),
            self.tree.slab.data_length(self.id),
            self.node.children().len(),
        );
        if self.id == self.tree.zookeeper { stat.without_children(self.unlisted_count()) } else { stat }
    }

    /// Number of children that are not listed. Only `/zookeeper` has any.
    pub(crate) fn unlisted_count(&self) -> usize {
        self.node.children().len() - self.listed().len()
    }

    #[inline]
    fn listed(&self) -> &'a [NodeId] {
        if self.id == self.tree.zookeeper { &self.tree.listed_in_zookeeper } else { self.node.children() }
    }

    /// The stat as it is stored.
    pub fn raw_stat(&self) -> RawStat {
        self.node.raw_stat()
    }

    pub fn acl(&self) -> &'a AclList {
        self.tree.acls.get(self.node.acl())
    }

    /// What determines the node's lifetime.
    pub fn owner(&self) -> Owner {
        self.node.owner()
    }

    /// The names of the listed children in no particular order.
    pub fn children(&self) -> impl ExactSizeIterator<Item = &'a str> + use<'a> {
        let tree = self.tree;
        self.listed().iter().map(move |&id| tree.slab.name(id))
    }

    /// The same including the unlisted ones, for a complete copy of the tree.
    pub fn stored_children(&self) -> impl ExactSizeIterator<Item = &'a str> + use<'a> {
        let tree = self.tree;
        self.node.children().iter().map(move |&id| tree.slab.name(id))
    }

    /// The listed children in no particular order.
    pub fn child_nodes(&self) -> impl Iterator<Item = NodeRef<'a>> + use<'a> {
        let tree = self.tree;
        self.listed().iter().map(move |&id| tree.node_ref(id))
    }

    /// The last segment of the path.
    pub fn name(&self) -> &'a str {
        self.tree.slab.name(self.id)
    }

    /// Number of listed children.
    pub fn child_count(&self) -> usize {
        self.listed().len()
    }

    /// The offset of the node's last record.
    pub fn last_offset(&self) -> i64 {
        self.node.last_offset()
    }

    pub fn path(&self) -> ZnodePath {
        self.tree.path_of(self.id)
    }
}
