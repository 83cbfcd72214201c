//! Validates the write operations of ClickHouse Keeper.
//!
//! Invariants: they resolve to ordinary creates and deletes, with the same ACL, quota and protection checks.
//! An operation that changes nothing is planned as a check. Tested in `crates/tree/tests/suite/properties.rs`.

use hashbrown::HashMap;

use super::{Draft, check_version};
use crate::acl::Perms;
use crate::error::TreeError;
use crate::path;
use crate::pending::NodeState;
use crate::request::{ExtensionOp, Planned};
use crate::stat::Stat;
use crate::txn::Change;
use crate::znode_path::ZnodePath;

/// The number of znodes that the recursive removals of one request may delete. Other writes wait meanwhile.
pub const REMOVED_ZNODES_MAX: usize = 10_000;
/// The same limit in bytes of paths and ACLs, which make up the transaction's record batch.
const REMOVED_BYTES_MAX: usize = 4 << 20;
/// An upper bound for the encoded size of an ACL entry without its identity.
const ACL_ENTRY_BYTES: usize = 16;

/// The state that the recursive removals of one request share.
#[derive(Default)]
pub(super) struct Removals {
    znodes: usize,
    bytes: usize,
    /// The paths with pending changes, by parent. Built when first needed, so that creates do not pay for it.
    pending_children: HashMap<ZnodePath, Vec<ZnodePath>>,
    /// How many changes of this transaction `pending_children` covers, once it is built.
    indexed_changes: Option<usize>,
}

impl Removals {
    fn index<'a>(&mut self, paths: impl Iterator<Item = &'a ZnodePath>) {
        for path in paths {
            if let Some((parent, _)) = path::split_parent(path) {
                self.pending_children.entry(parent.into()).or_default().push(path.clone());
            }
        }
    }

    fn add_bytes(&mut self, bytes: usize) -> Result<(), TreeError> {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes > REMOVED_BYTES_MAX { Err(TreeError::NotEmpty) } else { Ok(()) }
    }
}

impl Draft<'_> {
    #[inline(never)]
    pub(super) fn extension(&mut self, path: &ZnodePath, op: &ExtensionOp) -> Result<Planned, TreeError> {
        self.check_session()?;
        path::validate(path)?;
        match op {
            ExtensionOp::CreateIfNotExists(create) if create.mode.is_sequential() => {
                Err(TreeError::BadArguments)
            }
            ExtensionOp::CreateIfNotExists(create) => match self.create(create) {
                Err(TreeError::NodeExists) => Ok(Planned::Check),
                result => result,
            },
            ExtensionOp::TryRemove { version, .. } => match self.delete(path, *version, false) {
                Err(TreeError::NoNode | TreeError::BadVersion | TreeError::NotEmpty) => Ok(Planned::Check),
                result => result,
            },
            ExtensionOp::CheckNotExists { version, .. } => match self.check(path, *version) {
                Ok(_) => Err(TreeError::NodeExists),
                Err(TreeError::NoNode | TreeError::BadVersion) => Ok(Planned::Check),
                Err(error) => Err(error),
            },
            ExtensionOp::CheckStat { version, stat, .. } => {
                let node = self.node(path)?;
                self.check_acl(&node.acl, Perms::READ)?;
                check_version(node.version, *version)?;
                let unlisted = self.tree.get(path).map_or(0, |applied| applied.unlisted_count());
                if stat_matches(stat, &node.stat().without_children(unlisted)) {
                    Ok(Planned::Check)
                } else {
                    Err(TreeError::BadVersion)
                }
            }
            ExtensionOp::RemoveRecursive { limit, .. } => self.remove_recursive(path, *limit as usize),
        }
    }

    fn remove_recursive(&mut self, root: &ZnodePath, limit: usize) -> Result<Planned, TreeError> {
        if path::is_reserved(root) {
            return Err(TreeError::BadArguments);
        }
        let mut planned = Planned::Check;
        if !self.pending.exists(self.tree, root) {
            return Ok(planned);
        }
        let (parent, _) = path::split_parent(root).ok_or(TreeError::BadArguments)?;
        self.check_acl(&self.node(parent)?.acl, Perms::DELETE)?;
        let mut removals = self.removals.take().unwrap_or_default();
        let paths = self.removable_subtree(root, limit, &mut removals)?;
        self.removals = Some(removals);
        for path in paths.iter().rev() {
            planned = self.delete(path, crate::ANY_VERSION, false)?;
        }
        Ok(planned)
    }

    /// The paths of a subtree in breadth-first order, if it is within the limits and every znode grants DELETE.
    fn removable_subtree(
        &self,
        root: &ZnodePath,
        limit: usize,
        removals: &mut Removals,
    ) -> Result<Vec<ZnodePath>, TreeError> {
        let limit = limit.min(REMOVED_ZNODES_MAX - removals.znodes);
        removals.add_bytes(root.len())?;
        let (mut paths, mut visited) = (vec![root.clone()], 0);
        while let Some(path) = paths.get(visited) {
            let node = self.node(path)?;
            self.check_acl(&node.acl, Perms::DELETE)?;
            if paths.len() + node.children > limit {
                return Err(TreeError::NotEmpty);
            }
            removals.add_bytes(node.acl.entries().iter().map(|it| ACL_ENTRY_BYTES + it.id.size()).sum())?;
            if node.children > 0 {
                paths.extend(self.children(path, &node, removals)?);
            }
            visited += 1;
        }
        removals.znodes += paths.len();
        Ok(paths)
    }

    /// The sorted paths of the children that a znode has after all pending changes.
    fn children(
        &self,
        path: &ZnodePath,
        node: &NodeState,
        removals: &mut Removals,
    ) -> Result<Vec<ZnodePath>, TreeError> {
        let mut children = Vec::new();
        // A znode that was deleted and created again has none of its applied children.
        let applied = self.tree.get(path).filter(|applied| applied.raw_stat().czxid == node.czxid);
        for name in applied.iter().flat_map(|applied| applied.children()) {
            let child = ZnodePath::from(format!("{path}/{name}"));
            if self.pending.exists(self.tree, &child) {
                removals.add_bytes(child.len())?;
                children.push(child);
            }
        }
        children.sort_unstable();
        if children.len() == node.children {
            return Ok(children);
        }
        match removals.indexed_changes.replace(self.changes.len()) {
            None => removals.index(self.pending.nodes_within(path::ROOT).map(|(path, _)| path)),
            Some(indexed) => removals.index(self.changes[indexed..].iter().filter_map(Change::path)),
        }
        let mut created = removals.pending_children.remove(path).unwrap_or_default();
        created
            .retain(|child| children.binary_search(child).is_err() && self.pending.exists(self.tree, child));
        created.sort_unstable();
        created.dedup();
        removals.add_bytes(created.iter().map(|child| child.len()).sum())?;
        children.extend(created);
        children.sort_unstable();
        Ok(children)
    }
}

/// Whether every expected field is -1 or equal to the actual one.
fn stat_matches(expected: &Stat, actual: &Stat) -> bool {
    let fields = |stat: &Stat| {
        let counts = [stat.version, stat.cversion, stat.aversion, stat.data_length, stat.num_children];
        [stat.czxid.0, stat.mzxid.0, stat.pzxid.0, stat.ctime_ms, stat.mtime_ms, stat.ephemeral_owner]
            .into_iter()
            .chain(counts.map(i64::from))
    };
    fields(expected).zip(fields(actual)).all(|(expected, actual)| expected == -1 || expected == actual)
}
