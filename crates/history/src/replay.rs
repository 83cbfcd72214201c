//! Rebuilds a part of the tree at a zxid, from a snapshot and the transactions after it.
//!
//! Invariants: each znode in the scope has the data, ACL and stat that the live tree had. Memory depends on the
//! scope and not on the tree, and is limited. Tested in `crates/node/tests/it/history`.
use crate::error::Error;
use crate::znodes::{QUOTA, ROOT, ZOOKEEPER, parent_of};
use bytes::Bytes;
use ensemble::{RetainedLog, TxnInfo};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use tree::{AclList, Change, Owner, RawStat, Txn, Zxid};

/// The memory limit of one state. A request holds at most two.
pub(crate) const STATE_BYTES_MAX: usize = 128 << 20;
/// The estimated memory of a znode without its path, data and ACL.
pub(crate) const NODE_BYTES: usize = 256;
/// The same for an ACL entry, or a path in a set.
const ITEM_BYTES: usize = 64;

/// Counts memory against [`STATE_BYTES_MAX`].
#[derive(Clone, Default)]
pub(crate) struct Budget(usize);

impl Budget {
    pub(crate) fn add(&mut self, bytes: usize) -> Result<(), Error> {
        self.0 += bytes;
        if self.0 > STATE_BYTES_MAX { Err(Error::TooLarge) } else { Ok(()) }
    }

    pub(crate) fn remove(&mut self, bytes: usize) {
        self.0 -= bytes;
    }
}

/// Whether `path` is `root` or one of its descendants.
pub(crate) fn is_within(path: &str, root: &str) -> bool {
    path.strip_prefix(root).is_some_and(|rest| rest.is_empty() || root == ROOT || rest.starts_with('/'))
}

/// `path` and its ancestors, up to the root of the tree.
pub(crate) fn ancestry(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path), |path| parent_of(path))
}

fn is_unlisted(path: &str) -> bool {
    tree::unlisted_root(path) == Some(path)
}

/// A set of paths that includes their ancestors.
#[derive(Default)]
pub(crate) struct PathSet {
    paths: HashSet<Box<str>>,
    budget: Budget,
}

impl PathSet {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &str> {
        self.paths.iter().map(|path| &**path)
    }

    pub(crate) fn insert(&mut self, path: &str) -> Result<(), Error> {
        for path in ancestry(path) {
            if !self.paths.insert(path.into()) {
                break;
            }
            self.budget.add(NODE_BYTES + path.len())?;
        }
        Ok(())
    }
}

/// The znodes to rebuild.
pub(crate) enum Scope<'a> {
    /// `depth` limits the levels below `root`.
    Subtree {
        root: &'a str,
        depth: Option<usize>,
    },
    Paths(PathSet),
}

impl Scope<'_> {
    /// The paths of a set.
    pub(crate) fn paths(&self) -> impl Iterator<Item = &str> {
        let set = if let Scope::Paths(set) = self { Some(set) } else { None };
        set.into_iter().flat_map(PathSet::iter)
    }

    pub(crate) fn contains(&self, path: &str) -> bool {
        match self {
            Scope::Subtree { root, depth } => {
                is_within(path, root)
                    && depth.is_none_or(|depth| {
                        path[root.len()..].split('/').filter(|name| !name.is_empty()).count() <= depth
                    })
            }
            Scope::Paths(set) => set.paths.contains(path),
        }
    }

    /// Children matter too, because they change the stat of their parent.
    pub(crate) fn is_affected_by(&self, path: &str) -> bool {
        if matches!(self, Scope::Subtree { root, .. } if !path.starts_with(root)) {
            return false;
        }
        parent_of(path).is_none_or(|parent| self.contains(parent)) || self.contains(path)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Node {
    /// Truncated if the request needs only a prefix.
    pub(crate) data: Option<Bytes>,
    pub(crate) data_length: usize,
    pub(crate) acl: AclList,
    pub(crate) owner: Owner,
    pub(crate) stat: RawStat,
    pub(crate) children: usize,
    /// How many of the children are not listed; see [`tree::unlisted_root`].
    pub(crate) unlisted: usize,
}

impl Node {
    pub(crate) fn memory(&self, path: &str) -> usize {
        let entries = if self.acl.is_open() { &[] } else { self.acl.entries() };
        let acl: usize = entries.iter().map(|entry| ITEM_BYTES + entry.id.size()).sum();
        NODE_BYTES + path.len() + self.data.as_ref().map_or(0, Bytes::len) + acl
    }

    /// The names of the parts that differ.
    pub(crate) fn differences(&self, other: &Node) -> Vec<&'static str> {
        let parts = [
            ("data", self.data != other.data),
            ("ACL", self.acl != other.acl),
            ("type", self.owner != other.owner),
        ];
        parts.into_iter().filter_map(|(name, differs)| differs.then_some(name)).collect()
    }

    fn set_data(&mut self, data: Option<&[u8]>, bytes_max: usize) {
        self.data_length = data.map_or(0, <[u8]>::len);
        self.data = data.map(|data| Bytes::copy_from_slice(&data[..data.len().min(bytes_max)]));
    }
}

/// The znodes of a scope at one zxid. A clone shares the znodes until they change.
#[derive(Clone)]
pub(crate) struct State<'a> {
    scope: &'a Scope<'a>,
    nodes: BTreeMap<Arc<str>, Arc<Node>>,
    data_bytes_max: usize,
    budget: Budget,
    /// The last replayed change of an ACL, which no stat records.
    acl_zxid: Zxid,
}

impl<'a> State<'a> {
    pub(crate) fn at(
        log: &RetainedLog<'_>,
        scope: &'a Scope<'a>,
        zxid: Zxid,
        data_bytes_max: usize,
    ) -> Result<State<'a>, Error> {
        let mut state = State {
            scope,
            nodes: BTreeMap::new(),
            data_bytes_max,
            budget: Budget::default(),
            acl_zxid: Zxid::NONE,
        };
        // A snapshot may have a child before its parent.
        let (mut children, mut budget) = (HashMap::<Box<str>, usize>::new(), Budget::default());
        let mut unlisted = 0;
        log.read_snapshot(
            zxid,
            |path| scope.is_affected_by(path),
            |image| {
                unlisted += usize::from(is_unlisted(&image.path));
                if let Some(parent) = parent_of(&image.path).filter(|parent| scope.contains(parent)) {
                    if let Some(count) = children.get_mut(parent) {
                        *count += 1;
                    } else {
                        budget.add(NODE_BYTES + parent.len())?;
                        children.insert(parent.into(), 1);
                    }
                }
                state.insert(&image.path, image.data.as_deref(), &image.acl, image.owner, image.stat)
            },
        )?;
        for (path, count) in children {
            state.update(&path, |node| node.children = count)?;
        }
        state.update(ZOOKEEPER, |node| node.unlisted = unlisted)?;
        state.replay(log, log.snapshot_zxid(zxid), zxid)?;
        Ok(state)
    }

    /// The states at two zxids, in the given order.
    pub(crate) fn at_both(
        log: &RetainedLog<'_>,
        scope: &'a Scope<'a>,
        first: Zxid,
        second: Zxid,
    ) -> Result<[State<'a>; 2], Error> {
        let state = State::at(log, scope, first, usize::MAX)?;
        if !(log.snapshot_zxid(second)..=second).contains(&first) {
            return Ok([state, State::at(log, scope, second, usize::MAX)?]);
        }
        let mut later = state.clone();
        later.replay(log, first, second)?;
        Ok([state, later])
    }

    fn replay(&mut self, log: &RetainedLog<'_>, after: Zxid, to: Zxid) -> Result<(), Error> {
        let scope = self.scope;
        log.read_transactions(after, to, |path| scope.is_affected_by(path), |txn| self.apply(txn))
    }

    pub(crate) fn get(&self, path: &str) -> Option<&Arc<Node>> {
        self.nodes.get(path)
    }

    /// The transaction that produced this state. Before the retained history, only the newest data has a known zxid and time.
    pub(crate) fn last_change(&self, log: &RetainedLog<'_>) -> Result<TxnInfo, Error> {
        let stats = || self.nodes.values().map(|node| node.stat);
        let zxid = stats().map(|it| it.mzxid.max(it.pzxid)).fold(self.acl_zxid, Zxid::max);
        if zxid > log.oldest_zxid() {
            return Ok(log.transaction_at(zxid)?);
        }
        let newest = stats().max_by_key(|it| it.mzxid).unwrap_or_default();
        Ok(TxnInfo { zxid: newest.mzxid, time_ms: newest.mtime_ms, session: None })
    }

    /// The paths of all given states, in depth-first order.
    pub(crate) fn paths<'s>(states: &'s [State<'_>]) -> Vec<&'s str> {
        let mut paths: Vec<&str> =
            states.iter().flat_map(|state| state.nodes.keys()).map(|path| &**path).collect();
        paths.sort_by(|one, other| one.split('/').cmp(other.split('/')));
        paths.dedup();
        paths
    }

    /// The equivalent of [`tree::Tree::apply`] for a part of the tree.
    pub(crate) fn apply(&mut self, txn: &Txn) -> Result<(), Error> {
        let (zxid, time_ms, bytes_max) = (txn.zxid, txn.time_ms, self.data_bytes_max);
        for change in &txn.changes {
            match change {
                Change::Create { path, data, acl, owner } => {
                    let aversion = if **path == *tree::CONFIG { -1 } else { 0 };
                    let stat = RawStat {
                        czxid: zxid,
                        mzxid: zxid,
                        pzxid: zxid,
                        ctime_ms: time_ms,
                        mtime_ms: time_ms,
                        version: 0,
                        cversion: 0,
                        aversion,
                    };
                    self.insert(path, data.as_deref(), acl, *owner, stat)?;
                    let is_counted = !matches!(&**path, ZOOKEEPER | QUOTA | tree::CONFIG);
                    self.update(parent_of(path).unwrap_or_default(), |parent| {
                        parent.children += 1;
                        parent.unlisted += usize::from(is_unlisted(path));
                        parent.stat.pzxid = zxid;
                        parent.stat.cversion = parent.stat.cversion.wrapping_add(is_counted.into());
                    })?;
                }
                Change::Delete { path } => {
                    if let Some(node) = self.nodes.remove(&**path) {
                        self.budget.remove(node.memory(path));
                    }
                    self.update(parent_of(path).unwrap_or_default(), |parent| {
                        parent.children = parent.children.saturating_sub(1);
                        parent.unlisted = parent.unlisted.saturating_sub(is_unlisted(path).into());
                        parent.stat.pzxid = zxid;
                    })?;
                }
                Change::SetData { path, data, version } => self.update(path, |node| {
                    node.set_data(data.as_deref(), bytes_max);
                    node.stat = RawStat { version: *version, mzxid: zxid, mtime_ms: time_ms, ..node.stat };
                })?,
                Change::SetAcl { path, acl, aversion, .. } => {
                    if self.nodes.contains_key(&**path) {
                        self.acl_zxid = zxid;
                    }
                    self.update(path, |node| (node.acl, node.stat.aversion) = (acl.clone(), *aversion))?
                }
                Change::SetUsage { path, data, .. } => {
                    self.update(path, |node| node.set_data(Some(data), bytes_max))?
                }
                Change::SetCounters { path, version, cversion, .. } => {
                    self.update(path, |node| (node.stat.version, node.stat.cversion) = (*version, *cversion))?
                }
                Change::OpenSession { .. } | Change::CloseSession { .. } => {}
            }
        }
        Ok(())
    }

    fn insert(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        acl: &AclList,
        owner: Owner,
        stat: RawStat,
    ) -> Result<(), Error> {
        if self.scope.contains(path) {
            let mut node =
                Node { data: None, data_length: 0, acl: acl.clone(), owner, stat, children: 0, unlisted: 0 };
            node.set_data(data, self.data_bytes_max);
            self.budget.add(node.memory(path))?;
            self.nodes.insert(path.into(), Arc::new(node));
        }
        Ok(())
    }

    fn update(&mut self, path: &str, change: impl FnOnce(&mut Node)) -> Result<(), Error> {
        let Some(node) = self.nodes.get_mut(path) else { return Ok(()) };
        self.budget.remove(node.memory(path));
        change(Arc::make_mut(node));
        self.budget.add(node.memory(path))
    }
}
