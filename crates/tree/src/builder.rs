//! Rebuilds a tree from snapshot images.
//!
//! Invariant: until `finish`, a node that is known only from a descendant's path is a placeholder, which its own image fills in.
//! Tested in `crates/tree/tests/suite/properties.rs`.

use hashbrown::{HashMap, HashSet};

use crate::acl::AclList;
use crate::error::RestoreError;
use crate::ids::{SessionId, Zxid};
use crate::node::{NO_NODE, Node, NodeId};
use crate::owner::Owner;
use crate::path;
use crate::snapshot::{Image, NodeImage, SessionImage};
use crate::stat::RawStat;
use crate::tree::{Ephemerals, Session, Tree};

/// The czxid of a placeholder. No transaction has it.
const PLACEHOLDER: Zxid = Zxid(i64::MIN);

/// Builds a tree from images, in any order.
#[derive(Default)]
pub struct TreeBuilder {
    tree: Tree,
    placeholders: usize,
    /// Ephemeral nodes by session. The session's image may come later.
    owned: HashMap<SessionId, HashSet<NodeId>>,
}

impl TreeBuilder {
    /// An empty builder.
    pub fn new() -> TreeBuilder {
        TreeBuilder::default()
    }

    /// Prepares for `count` more znodes, so that the index does not have to grow.
    pub fn reserve(&mut self, count: usize) {
        self.tree.reserve(count);
    }

    /// Adds a znode or a session.
    ///
    /// # Errors
    /// [`RestoreError`] if the path is invalid, or the znode or session is a duplicate.
    pub fn add(&mut self, image: &Image) -> Result<(), RestoreError> {
        match image {
            Image::Node(node) => self.add_node(node),
            Image::Session(session) => self.add_session(session),
        }
    }

    fn add_node(&mut self, image: &NodeImage) -> Result<(), RestoreError> {
        let bad_path = || RestoreError::BadPath(image.path.clone());
        let slash = path::last_slash(&image.path).ok_or_else(bad_path)?;
        let (parent, name) = (&image.path[..slash], &image.path[slash + 1..]);
        let (parent, standing) = match (parent, name) {
            ("", "") => (NO_NODE, self.tree.root),
            (_, "") | (path::ROOT, _) => return Err(bad_path()),
            _ => {
                let parent =
                    self.tree.find_parent(parent).or_else(|| self.place(parent)).ok_or_else(bad_path)?;
                (parent, self.tree.child(parent, name))
            }
        };
        if standing.is_some_and(|id| self.tree.slab.get(id).czxid() != PLACEHOLDER) {
            return Err(RestoreError::DuplicateNode(image.path.clone()));
        }
        let acl = self.tree.acls.acquire(&image.acl);
        let node = Node::new(parent, acl, image.owner, &image.stat, image.last_offset);
        let id = match standing {
            Some(id) => {
                self.tree.slab.get_mut(id).fill_from(node);
                self.tree.slab.set_data(id, image.data.as_deref());
                self.placeholders -= 1;
                id
            }
            None => self.tree.place(node, name, image.data.as_deref()),
        };
        self.tree.count(id, &image.path);
        if let Owner::Session(session) = image.owner {
            self.owned.entry(session).or_default().insert(id);
        }
        Ok(())
    }

    /// Finds a parent node, creating placeholders for it and its ancestors as needed. `""` is the root. Returns `None` if the
    /// path is invalid.
    fn place(&mut self, path: &str) -> Option<NodeId> {
        let mut id = match self.tree.root {
            Some(root) => root,
            None => self.placeholder(NO_NODE, ""),
        };
        if path.is_empty() {
            return Some(id);
        }
        for name in path.strip_prefix('/')?.split('/') {
            if name.is_empty() {
                return None;
            }
            id = match self.tree.child(id, name) {
                Some(child) => child,
                None => self.placeholder(id, name),
            };
        }
        Some(id)
    }

    fn placeholder(&mut self, parent: NodeId, name: &str) -> NodeId {
        let stat = RawStat { czxid: PLACEHOLDER, pzxid: PLACEHOLDER, ..RawStat::default() };
        let acl = self.tree.acls.acquire(&AclList::open());
        self.placeholders += 1;
        self.tree.place(Node::new(parent, acl, Owner::Persistent, &stat, 0), name, None)
    }

    fn add_session(&mut self, image: &SessionImage) -> Result<(), RestoreError> {
        let session = Session {
            timeout_ms: image.timeout_ms,
            password_sha256: image.password_sha256,
            last_offset: image.last_offset,
            ephemerals: Ephemerals::default(),
        };
        match self.tree.sessions.insert(image.id, session) {
            None => Ok(()),
            Some(_) => Err(RestoreError::DuplicateSession(image.id)),
        }
    }

    /// Returns the tree as of transaction `last`.
    ///
    /// # Errors
    /// [`RestoreError`] if a referenced node or session was never added.
    pub fn finish(mut self, last: Zxid) -> Result<Tree, RestoreError> {
        let missing_root = || RestoreError::MissingNode(path::ROOT.into());
        let root = self.tree.root.ok_or_else(missing_root)?;
        if self.placeholders > 0 {
            let placeholder = (0..self.tree.slab.slots())
                .find(|&id| self.tree.slab.occupied(id).is_some_and(|node| node.czxid() == PLACEHOLDER));
            return Err(RestoreError::MissingNode(self.tree.path_of(placeholder.unwrap_or(root))));
        }
        for (id, nodes) in self.owned {
            match self.tree.sessions.get_mut(&id) {
                Some(session) => session.ephemerals = Ephemerals::of(nodes),
                None => {
                    let orphan = nodes.into_iter().next().unwrap_or(root);
                    return Err(RestoreError::MissingSession(self.tree.path_of(orphan), id));
                }
            }
        }
        self.tree.last_zxid = last;
        Ok(self.tree)
    }
}

impl From<NodeImage> for Image {
    fn from(image: NodeImage) -> Image {
        Image::Node(image)
    }
}

impl From<SessionImage> for Image {
    fn from(image: SessionImage) -> Image {
        Image::Session(image)
    }
}
