//! Lists the changes to a subtree, newest first.
//!
//! The log can only be read forwards, so this works backwards in windows. One pass over a window finds the changed
//! paths. A second one replays only those paths, which yields their previous values and ACLs.
//!
//! Invariant: an entry shows the net effect of a transaction, because no client could read the states within it.
//! Tested in `crates/node/tests/it/history`.
use crate::error::Error;
use crate::query::Query;
use crate::replay::{Budget, PathSet, Scope, State};
use crate::response::{Item, ResponseBuilder};
use jute::history::EntryKind;
use std::collections::{BTreeSet, VecDeque};
use std::slice::from_ref;
use tree::{Change, Perms, Txn, Zxid};

/// Bounds the changes in the first window and in any window. A window grows while changes are unreadable.
const WINDOW_CHANGES: (usize, usize) = (64, 50_000);

impl Query<'_> {
    /// Whether a transaction is of the selected session or series.
    pub(crate) fn selects(&self, txn: &Txn) -> bool {
        match &self.series {
            Some(series) => series.contains(txn),
            None => self.session.is_none() || self.session == txn.session,
        }
    }

    /// The paths in the scope that a transaction changes, if it is selected.
    pub(crate) fn selected_paths<'t>(&self, txn: &'t Txn) -> BTreeSet<&'t str> {
        let is_selected = self.selects(txn);
        let changes =
            txn.changes.iter().filter(|change| is_selected && !matches!(change, Change::SetUsage { .. }));
        changes
            .filter_map(Change::path)
            .map(|path| &**path)
            .filter(|path| self.scope.contains(path))
            .collect()
    }
}

pub(crate) fn list(query: &Query<'_>, out: &mut ResponseBuilder) -> Result<(), Error> {
    let (mut to, mut size) = (query.to, (out.limit + 1).clamp(WINDOW_CHANGES.0, WINDOW_CHANGES.1));
    while to > query.from && !out.response.truncated {
        let (after, paths) = find_window(query, to, size)?;
        if let Some(paths) = paths {
            list_window(query, &Scope::Paths(paths), after, to, out)?;
            size = (size * 8).min(WINDOW_CHANGES.1);
        }
        to = after;
    }
    let is_denied =
        out.response.entries.is_empty() && !query.access.permits_since(query.root, Zxid(0), Perms::READ);
    if is_denied { Err(Error::NoAuth) } else { Ok(()) }
}

/// The zxid after which the last `size` changes up to `to` start, or that of the previous snapshot, and their paths.
fn find_window(query: &Query<'_>, to: Zxid, size: usize) -> Result<(Zxid, Option<PathSet>), Error> {
    let mut after = query.log.snapshot_zxid(Zxid(to.0 - 1)).max(query.from);
    let (mut window, mut count, mut budget) = (VecDeque::<(Zxid, Vec<String>)>::new(), 0, Budget::default());
    let bytes = |paths: &[String]| paths.iter().map(String::len).sum();
    query.log.read_transactions::<Error>(
        after,
        to,
        |path| query.scope.contains(path),
        |txn| {
            let paths: Vec<String> = query.selected_paths(txn).into_iter().map(String::from).collect();
            if !paths.is_empty() {
                count += paths.len();
                budget.add(bytes(&paths))?;
                window.push_back((txn.zxid, paths));
            }
            while let Some((zxid, paths)) = window.pop_front_if(|(_, paths)| count - paths.len() >= size) {
                (after, count) = (zxid, count - paths.len());
                budget.remove(bytes(&paths));
            }
            Ok(())
        },
    )?;
    let mut paths = PathSet::default();
    window.iter().flat_map(|(_, paths)| paths).try_for_each(|path| paths.insert(path))?;
    Ok((after, (count > 0).then_some(paths)))
}

fn list_window(
    query: &Query<'_>,
    scope: &Scope<'_>,
    after: Zxid,
    to: Zxid,
    out: &mut ResponseBuilder,
) -> Result<(), Error> {
    let mut state = State::at(&query.log, scope, after, out.data_bytes_max)?;
    query.access.read_last_acls(&query.log, &state, after, scope.paths())?;
    let (mut found, mut budget) = (VecDeque::new(), Budget::default());
    let is_readable = |state: &State<'_>, path: &str| {
        query.log.check().map(|()| query.access.first_denied(from_ref(state), query.root, path).is_none())
    };
    query.log.read_transactions::<Error>(
        after,
        to,
        |path| scope.is_affected_by(path),
        |txn| {
            let mut previous = Vec::new();
            for path in query.selected_paths(txn) {
                if is_readable(&state, path)? {
                    previous.push((path, state.get(path).cloned()));
                }
            }
            state.apply(txn)?;
            for (path, before) in previous {
                if is_readable(&state, path)?
                    && let Some(item) = Item::change(path, before.as_ref(), state.get(path))
                {
                    budget.add(item.memory())?;
                    found.push_back((with_detail(item), txn.zxid, txn.time_ms, txn.session));
                }
                if found.len() > out.limit + 1
                    && let Some((item, ..)) = found.pop_front()
                {
                    budget.remove(item.memory());
                }
            }
            Ok(())
        },
    )?;
    for (item, zxid, time_ms, session) in found.into_iter().rev() {
        let Some(entry) = out.push(&item) else { break };
        (entry.zxid, entry.time_ms, entry.session) = (zxid.0, time_ms, session.map_or(0, |id| id.0));
    }
    Ok(())
}

/// Names what an update wrote. The stat decides, because the data may be truncated or equal.
fn with_detail(item: Item) -> Item {
    let (EntryKind::Update, Some(before), Some(after)) = (item.kind, &item.before, &item.after) else {
        return item;
    };
    let detail = match (before.stat.mzxid != after.stat.mzxid, before.stat.aversion != after.stat.aversion) {
        _ if before.stat.czxid != after.stat.czxid => "recreated",
        (true, true) => "data, ACL",
        (true, false) => "data",
        (false, true) => "ACL",
        (false, false) => "counters",
    };
    Item { detail: detail.to_owned(), ..item }
}
