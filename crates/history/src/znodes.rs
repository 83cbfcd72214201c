//! A copy of a tree: znodes by path and sessions by ID.
//!
//! Unlike a [`Tree`], it may be temporarily inconsistent, like a fuzzy snapshot. Paths are sorted, so
//! a znode precedes its descendants.
use std::collections::BTreeMap;
use std::ops::Bound;
use tree::{AclList, NodeView, Owner, RawStat, Tree, View, Zxid};

/// The root znode.
pub const ROOT: &str = "/";
/// The subtree that the server maintains.
pub const ZOOKEEPER: &str = "/zookeeper";
/// The subtree of quotas.
pub const QUOTA: &str = "/zookeeper/quota";
/// The last path element of the znode that holds a quota's usage.
pub const QUOTA_STATS: &str = "/zookeeper_stats";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Znode {
    /// None is null, which is not empty.
    pub data: Option<Box<[u8]>>,
    /// None if a snapshot references an ACL that it does not contain. The log after the snapshot supplies it.
    pub acl: Option<AclList>,
    /// `ephemeralOwner` as Apache stores it.
    pub owner: i64,
    /// Versions, zxids and times.
    pub stat: RawStat,
}

impl Znode {
    /// A persistent znode that is open to all and was never changed.
    pub fn plain(data: Option<&[u8]>) -> Box<Znode> {
        let (data, acl) = (data.map(Box::from), Some(AclList::open()));
        Box::new(Znode { data, acl, owner: 0, stat: RawStat::default() })
    }

    /// The owning session of an ephemeral znode. Up to 3.4.5, session IDs could begin with 0xff like a TTL marker, but that is
    /// followed by zeros.
    pub fn session(&self) -> Option<i64> {
        let is_ttl = self.owner >> 40 == Owner::Ttl(0).to_raw() >> 40;
        (!is_ttl && self.owner != 0 && self.owner != Owner::Container.to_raw()).then_some(self.owner)
    }
}

/// Znodes and sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Znodes {
    /// Boxed, because the map's blocks are half empty when paths come in order.
    pub nodes: BTreeMap<Box<str>, Box<Znode>>,
    /// Timeouts in milliseconds.
    pub sessions: BTreeMap<i64, i32>,
}

/// The path of a znode's parent; none for the root.
pub fn parent_of(path: &str) -> Option<&str> {
    match path.rsplit_once('/')? {
        ("", "") => None,
        ("", _) => Some(ROOT),
        (parent, _) => Some(parent),
    }
}

impl Znodes {
    /// What every tree begins with.
    pub fn new_tree() -> Znodes {
        let nodes = [ROOT, ZOOKEEPER, QUOTA].map(|path| (path.into(), Znode::plain(Some(b""))));
        Znodes { nodes: nodes.into(), sessions: BTreeMap::new() }
    }

    /// A copy of a tree.
    pub fn of(tree: &Tree) -> Znodes {
        let mut znodes = Znodes::default();
        znodes.sessions.extend(tree.sessions().map(|(id, session)| (id.0, session.timeout_ms)));
        let mut open = vec![ROOT.to_owned()];
        while let Some(path) = open.pop() {
            let Some(node) = tree.get(&path) else { continue };
            open.extend(node.stored_children().map(|name| format!("{}/{name}", path.trim_end_matches('/'))));
            let (data, acl, owner, stat) = (node.data(), node.acl(), node.owner(), node.raw_stat());
            znodes.add(View::Node(NodeView { path: &path, data, acl, owner, stat, last_offset: 0 }));
        }
        znodes
    }

    /// Adds a piece of a tree's snapshot; they may come in any order.
    pub fn add(&mut self, view: View<'_>) {
        match view {
            View::Node(NodeView { path, data, acl, owner, stat, .. }) => {
                let node =
                    Znode { data: data.map(Box::from), acl: Some(acl.clone()), owner: owner.to_raw(), stat };
                self.nodes.insert(path.into(), Box::new(node));
            }
            View::Session(session) => {
                self.sessions.insert(session.id.0, session.timeout_ms);
            }
        }
    }

    /// How many znodes there are.
    pub fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// The data of a znode that has any.
    pub fn data(&self, path: &str) -> Option<&[u8]> {
        self.nodes.get(path)?.data.as_deref()
    }

    /// Everything below a znode other than the root, with the rest of each path.
    pub fn below<'a>(&'a self, path: &str) -> impl Iterator<Item = (&'a str, &'a Znode)> + use<'a> {
        // '0' follows '/'.
        let (from, to) = (format!("{path}/"), format!("{path}0"));
        let found = self.nodes.range::<str, _>((Bound::Included(&*from), Bound::Excluded(&*to)));
        let skipped = from.len();
        found.map(move |(path, node)| (&path[skipped..], &**node))
    }

    /// Removes a znode other than the root, with everything below it.
    pub fn remove_all(&mut self, path: &str) {
        let below: Vec<String> = self.below(path).map(|(rest, _)| format!("{path}/{rest}")).collect();
        for path in below.iter().map(String::as_str).chain([path]) {
            self.nodes.remove(path);
        }
    }

    /// The highest zxid in any stat, except that of the member list, which each server writes itself.
    pub fn highest_zxid(&self) -> Zxid {
        let stats =
            self.nodes.iter().filter(|(path, _)| &***path != tree::CONFIG).map(|(_, node)| &node.stat);
        stats.map(|stat| stat.czxid.max(stat.mzxid).max(stat.pzxid)).max().unwrap_or_default()
    }
}
