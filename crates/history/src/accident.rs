//! Finds the transactions of the last deletion or update of a znode.
//!
//! An update is one transaction. A recursive deletion is many, and the log does not mark them. They are taken to be the
//! deletions of one session that follow each other closely, without another write of that session to the subtree.
//!
//! Invariant: the same request with the same `to` and `until` selects the same transactions.
//! Tested in `crates/node/tests/it/history`.
use crate::error::{Error, utc};
use crate::query::{Query, require_past, resolve};
use crate::replay::is_within;
use ensemble::TxnInfo;
use jute::history::{Accident, AccidentKind, Point};
use std::cell::Cell;
use std::collections::BTreeMap;
use tree::{Change, SessionId, Txn, Zxid};

/// The longest pause within a recursive deletion. It allows for a leader election.
const PAUSE_MS: i64 = 5_000;
/// For how long before a deletion other deletions in the subtree are reported.
const NEARBY_MS: i64 = 60_000;

/// How many sessions an error lists.
const LISTED_SESSIONS_MAX: usize = 20;

/// Transactions of one session.
#[derive(Clone, Copy)]
pub(crate) struct Series {
    pub(crate) first: TxnInfo,
    pub(crate) last: TxnInfo,
    /// `None` stands for all writers without a session.
    session: Option<SessionId>,
    kind: AccidentKind,
    /// Whether the transaction that the search found deletes the znode itself, and not only a descendant.
    deletes_named_znode: bool,
    /// See [`jute::history::Summary`].
    pub(crate) has_earlier_deletions: bool,
    /// Whether it may have begun before the retained history.
    pub(crate) may_be_truncated: bool,
}

impl Series {
    fn of(txn: &Txn, kind: AccidentKind) -> Series {
        let info = TxnInfo::from(txn);
        Series {
            first: info,
            last: info,
            session: txn.session,
            kind,
            deletes_named_znode: false,
            has_earlier_deletions: false,
            may_be_truncated: false,
        }
    }

    pub(crate) fn contains(&self, txn: &Txn) -> bool {
        (self.first.zxid..=self.last.zxid).contains(&txn.zxid)
            && txn.session == self.session
            && changes(txn, self.kind).next().is_some()
    }
}

/// The paths that a transaction deletes or updates. The end of a session is not an accident.
fn changes(txn: &Txn, kind: AccidentKind) -> impl Iterator<Item = &str> {
    let ends_session = txn.changes.iter().any(|change| matches!(change, Change::CloseSession { .. }));
    txn.changes.iter().filter(move |_| !ends_session).filter_map(move |change| match (kind, change) {
        (AccidentKind::Delete, Change::Delete { path })
        | (AccidentKind::Update, Change::SetData { path, .. } | Change::SetAcl { path, .. }) => Some(&**path),
        _ => None,
    })
}

/// An explicit `since` replaces the search for the start of a recursive deletion.
pub(crate) fn find(
    query: &Query<'_>,
    accident: &Accident,
    since: Point,
    now_ms: i64,
) -> Result<Series, Error> {
    if !tree::is_valid_path(&accident.path) || !is_within(&accident.path, query.root) {
        return Err(Error::Invalid("the znode is outside the subtree to repair".to_owned()));
    }
    require_past(&query.log, accident.until, now_ms)?;
    let until = resolve(&query.log, accident.until, now_ms, 0)?.min(query.to);
    let last = find_last(query, accident, until)?.ok_or_else(|| not_found(query, accident))?;
    let is_chosen = query.session.is_some() || matches!(accident.until, Point::Zxid(_));
    if accident.recursive && !is_chosen && !last.deletes_named_znode {
        require_one_session(query, accident, until)?;
    }
    if accident.kind == AccidentKind::Update {
        return Ok(last);
    }
    if since != Point::Oldest {
        return extend(query, last, query.from, until, false);
    }
    let mut reach_ms = 2 * NEARBY_MS;
    loop {
        let start_ms = last.first.time_ms.saturating_sub(reach_ms);
        let start = query.log.zxid_at(start_ms)?.unwrap_or(query.from).min(Zxid(last.first.zxid.0 - 1));
        let mut series = extend(query, last, start, until, true)?;
        if start <= query.from {
            series.may_be_truncated = query.log.oldest_zxid() > Zxid(0)
                && series.first.time_ms.saturating_sub(query.log.oldest_time_ms()?) <= PAUSE_MS
                && series.session.map_or(Ok(false), |session| query.log.predates_history(session))?;
            return Ok(series);
        }
        if series.first.time_ms.saturating_sub(start_ms) >= NEARBY_MS || reach_ms == i64::MAX {
            return Ok(series);
        }
        reach_ms = reach_ms.saturating_mul(4);
    }
}

/// Fails with a list if several sessions have made this kind of change in the subtree. The last change is then often an
/// application's ordinary work, and not the accident.
fn require_one_session(query: &Query<'_>, accident: &Accident, until: Zxid) -> Result<(), Error> {
    let is_named = |path: &str| is_within(path, &accident.path);
    let mut sessions: BTreeMap<Option<SessionId>, (TxnInfo, usize)> = BTreeMap::new();
    query.log.read_transactions::<Error>(query.from, until, is_named, |txn| {
        if let count @ 1.. = changes(txn, accident.kind).filter(|path| is_named(path)).count() {
            let earlier = sessions.get(&txn.session).map_or(0, |(_, count)| *count);
            sessions.insert(txn.session, (txn.into(), earlier + count));
        }
        Ok(())
    })?;
    if sessions.len() < 2 {
        return Ok(());
    }
    let mut sessions: Vec<(TxnInfo, usize)> = sessions.into_values().collect();
    sessions.sort_unstable_by_key(|(last, _)| std::cmp::Reverse(last.zxid));
    let (kind, count) = (accident.kind.name(), sessions.len());
    let mut lines = vec![format!(
        "the last {kind} in this subtree may not be the accident, because {count} sessions have made one. Choose with \
         --session ID or --until ZXID; `zoolog history` shows the changes"
    )];
    lines.extend(sessions.iter().take(LISTED_SESSIONS_MAX).map(|(last, count)| {
        let session = last.session.map_or("no session".to_owned(), |id| format!("session {:#x}", id.0));
        format!("  {session}: {count} change(s), the last at {}, zxid {}", utc(last.time_ms), last.zxid)
    }));
    if let more @ 1.. = count.saturating_sub(LISTED_SESSIONS_MAX) {
        lines.push(format!("  and {more} earlier ones; --until TIME lists those"));
    }
    Err(Error::Invalid(lines.join("\n")))
}

fn not_found(query: &Query<'_>, accident: &Accident) -> Error {
    let since =
        query.log.transaction_at(query.from).map_or(String::new(), |it| format!(" ({})", utc(it.time_ms)));
    let advice = match accident.recursive {
        true => "",
        false => "; to include its descendants in the search, add --recursive",
    };
    Error::Invalid(format!(
        "this node's history has no such {} after zxid {}{since}{advice}",
        accident.kind.name(),
        query.from
    ))
}

/// Searches backwards, one snapshot interval at a time.
fn find_last(query: &Query<'_>, accident: &Accident, mut to: Zxid) -> Result<Option<Series>, Error> {
    let is_named =
        |path: &str| path == &*accident.path || (accident.recursive && is_within(path, &accident.path));
    let mut found = None;
    while to > query.from && found.is_none() {
        let after = query.log.snapshot_zxid(Zxid(to.0 - 1)).max(query.from);
        query.log.read_transactions::<Error>(after, to, is_named, |txn| {
            if query.selects(txn) && changes(txn, accident.kind).any(is_named) {
                let deletes_named_znode = accident.kind == AccidentKind::Delete
                    && changes(txn, accident.kind).any(|path| path == &*accident.path);
                found = Some(Series { deletes_named_znode, ..Series::of(txn, accident.kind) });
            }
            Ok(())
        })?;
        to = after;
    }
    Ok(found)
}

/// Extends a deletion to its series among the transactions after `start`, up to `until`. Unless `finds_start` is set,
/// it includes all earlier deletions of the session.
fn extend(
    query: &Query<'_>,
    found: Series,
    start: Zxid,
    until: Zxid,
    finds_start: bool,
) -> Result<Series, Error> {
    let anchor = found.first.zxid;
    let (mut series, is_complete) = (None::<Series>, Cell::new(false));
    // The last deletion in the subtree before the series, and the last one at all.
    let (mut deleted_before_ms, mut deleted_ms) = (None, None);
    // Deletions elsewhere count too, because a client may delete a larger tree level by level.
    query.log.read_transactions::<Error>(
        start,
        until,
        |_| !is_complete.get(),
        |txn| {
            let deleted = || changes(txn, AccidentKind::Delete);
            let may_end = finds_start || txn.zxid > anchor;
            if txn.session == found.session {
                let writes_subtree = txn.changes.iter().any(|change| match change {
                    Change::Delete { .. } | Change::SetUsage { .. } => false,
                    change => change.path().is_some_and(|path| query.scope.contains(path)),
                });
                let has_paused =
                    series.is_some_and(|it| txn.time_ms.saturating_sub(it.last.time_ms) > PAUSE_MS);
                if may_end && (has_paused || (writes_subtree && txn.zxid != anchor)) {
                    if txn.zxid > anchor {
                        is_complete.set(true);
                        return Ok(());
                    }
                    series = None;
                }
                let is_in_subtree = deleted().any(|path| query.scope.contains(path));
                match &mut series {
                    Some(series) if deleted().next().is_some() => series.last = txn.into(),
                    None if is_in_subtree && (!writes_subtree || txn.zxid == anchor || !may_end) => {
                        (series, deleted_before_ms) = (Some(Series::of(txn, found.kind)), deleted_ms);
                    }
                    _ => {}
                }
                // The deletion of the root completes a series.
                if deleted().any(|path| path == query.root) {
                    if txn.zxid >= anchor {
                        is_complete.set(true);
                    } else if may_end {
                        series = None;
                    }
                }
            }
            if deleted().any(|path| query.scope.contains(path)) {
                deleted_ms = Some(txn.time_ms);
            }
            Ok(())
        },
    )?;
    let series = series.unwrap_or(found);
    let is_nearby = |time_ms: i64| series.first.time_ms.saturating_sub(time_ms) <= NEARBY_MS;
    Ok(Series { has_earlier_deletions: deleted_before_ms.is_some_and(is_nearby), ..series })
}
