//! Plans the writes that revert the changes of one session, or those of one accident.
//!
//! Invariant: no data or ACL that another client has chosen is reverted. A znode returns to its state before the last
//! uninterrupted series of selected changes to it, and is a conflict if another client has changed it since.
//! Tested in `crates/node/tests/it/history`.
use crate::error::Error;
use crate::plan::{self, Plan};
use crate::query::Query;
use crate::replay::{Budget, Node, PathSet, Scope, State, ancestry};
use crate::response::Item;
use ensemble::TxnInfo;
use jute::history::EntryKind;
use std::collections::{BTreeSet, HashMap};
use std::slice::from_ref;
use std::sync::Arc;
use tree::{Change, Owner, SessionId, Txn, Zxid};

/// A znode that the session changed.
struct Target {
    wanted: Option<Arc<Node>>,
    /// The last change of another client after that of the session.
    overwritten_by: Option<(Zxid, Option<SessionId>)>,
}

#[derive(Default)]
struct Undo {
    targets: HashMap<Box<str>, Target>,
    /// Container and TTL znodes that the server deleted. They are recreated if a restored child needs them.
    expired: HashMap<Box<str>, Arc<Node>>,
    denied: BTreeSet<Box<str>>,
    budget: Budget,
}

/// Also returns the first transaction that is reverted.
pub(crate) fn plan(query: &Query<'_>) -> Result<(Plan, TxnInfo), Error> {
    let reserved = plan::reserved(query)?;
    let (mut paths, mut first) = (PathSet::default(), None);
    query.log.read_transactions(
        query.from,
        query.to,
        |path| query.scope.contains(path),
        |txn| {
            query.selected_paths(txn).into_iter().try_for_each(|path| {
                first.get_or_insert_with(|| TxnInfo::from(txn));
                paths.insert(path)
            })
        },
    )?;
    let first = first.ok_or_else(|| {
        let session = query.session.unwrap_or(SessionId(0));
        Error::Invalid(format!("session {session} changed no znode here in this period"))
    })?;
    let (scope, start, mut undo) = (Scope::Paths(paths), Zxid(first.zxid.0 - 1), Undo::default());
    let mut state = State::at(&query.log, &scope, start, usize::MAX)?;
    query.access.read_last_acls(&query.log, &state, start, scope.paths())?;
    query.log.read_transactions(
        start,
        query.to,
        |path| scope.is_affected_by(path),
        |txn| {
            if !query.selects(txn) {
                undo.track_other(query, &state, txn)?;
            }
            query.selected_paths(txn).into_iter().try_for_each(|path| undo.track_own(query, &state, path))?;
            state.apply(txn)
        },
    )?;
    let items = undo.into_items(query, &state)?;
    if items.iter().any(|item| item.kind == EntryKind::Denied && *item.path == *query.root) {
        return Err(Error::NoAuth);
    }
    Ok((plan::finish(query, &reserved, start, items)?, first))
}

/// Whether a client has merely recreated a missing parent, as `ensure_path` and `creatingParentsIfNeeded` do.
fn is_placeholder(current: &Node, wanted: &Node) -> bool {
    current.data_length == 0
        && current.stat.mzxid == current.stat.czxid
        && current.stat.czxid != wanted.stat.czxid
        && !current.owner.is_ephemeral()
        && (current.acl.is_open() || current.acl == wanted.acl)
        && (current.children > 0 || wanted.stat.cversion > 0)
}

/// What an undo leaves as another client has made it.
fn remaining(item: &Item) -> String {
    match item.kind {
        EntryKind::Create => "it stays deleted".to_owned(),
        EntryKind::Delete => "it is not deleted".to_owned(),
        _ => format!("not restored: {}", item.detail),
    }
}

impl Undo {
    fn is_readable(&mut self, query: &Query<'_>, state: &State<'_>, path: &str) -> Result<bool, Error> {
        query.log.check()?;
        let denied = query.access.first_denied(from_ref(state), query.root, path);
        self.denied.extend(denied.map(Box::from));
        Ok(denied.is_none())
    }

    /// `state` is that before the session's change.
    fn track_own(&mut self, query: &Query<'_>, state: &State<'_>, path: &str) -> Result<(), Error> {
        if self.targets.get(path).is_some_and(|target| target.overwritten_by.is_none()) {
            return Ok(());
        }
        // A denied target stays in the map, so that no later state of the series is mistaken for the first.
        self.is_readable(query, state, path)?;
        let memory = |target: &Target| target.wanted.as_ref().map_or(0, |node| node.memory(path));
        let target = Target { wanted: state.get(path).cloned(), overwritten_by: None };
        self.budget.add(memory(&target))?;
        self.budget.remove(self.targets.insert(path.into(), target).as_ref().map_or(0, memory));
        Ok(())
    }

    fn track_other(&mut self, query: &Query<'_>, state: &State<'_>, txn: &Txn) -> Result<(), Error> {
        for change in txn
            .changes
            .iter()
            .filter(|it| !matches!(it, Change::SetUsage { .. } | Change::SetCounters { .. }))
        {
            let Some(path) = change.path().map(|path| &**path).filter(|path| query.scope.contains(path))
            else {
                continue;
            };
            self.budget.remove(self.expired.remove(path).map_or(0, |node| node.memory(path)));
            if txn.session.is_none()
                && matches!(change, Change::Delete { .. })
                && let Some(node) =
                    state.get(path).filter(|node| matches!(node.owner, Owner::Container | Owner::Ttl(_)))
            {
                if self.is_readable(query, state, path)? {
                    self.budget.add(node.memory(path))?;
                    self.expired.insert(path.into(), node.clone());
                }
            } else if let Some(target) = self.targets.get_mut(path) {
                target.overwritten_by = Some((txn.zxid, txn.session));
            }
        }
        Ok(())
    }

    fn into_items(mut self, query: &Query<'_>, current: &State<'_>) -> Result<Vec<Item>, Error> {
        let (targets, mut items) = (std::mem::take(&mut self.targets), Vec::new());
        for (path, target) in &targets {
            self.is_readable(query, current, path)?;
            let Some(mut item) = Item::change(path, current.get(path), target.wanted.as_ref()) else {
                continue;
            };
            let fills_placeholder = query.series.is_some()
                && item
                    .before
                    .as_ref()
                    .zip(item.after.as_ref())
                    .is_some_and(|(current, wanted)| is_placeholder(current, wanted));
            let overwritten_by = target.overwritten_by.filter(|_| !item.is_unchanged() && !fills_placeholder);
            if !plan::may_need_write(&item) {
                continue;
            }
            if let Some((zxid, other)) = overwritten_by {
                let other = other.map_or("another client".to_owned(), |id| format!("session {id}"));
                item.set_conflict(format!("modified by {other} at zxid {zxid}; {}", remaining(&item)));
            }
            if item.kind == EntryKind::Create
                && target.wanted.as_ref().is_some_and(|node| !node.owner.is_ephemeral())
            {
                for parent in ancestry(path).skip(1).filter(|parent| !targets.contains_key(*parent)) {
                    items.extend(Item::change(parent, None, self.expired.remove(parent).as_ref()));
                }
            }
            items.push(item);
        }
        let denied_at = |path: &str| ancestry(path).filter(|path| self.denied.contains(*path)).count();
        items.retain(|item| denied_at(&item.path) == 0);
        items.extend(self.denied.iter().filter(|path| denied_at(path) == 1).map(|path| Item::denied(path)));
        items.sort_by(|one, other| one.path.split('/').cmp(other.path.split('/')));
        Ok(items)
    }
}
