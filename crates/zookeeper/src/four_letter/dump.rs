//! `dump`, `wchs`, `wchp` and `wchc`: sessions, their ephemerals and their watches.
use super::text::{java_address, java_date, put};
use crate::frontend::Frontend;
use ensemble::{WatcherId, Watches, WatchesSummary};
use std::collections::BTreeMap;
use tree::SessionId;

/// `dump`.
pub(super) fn sessions(frontend: &Frontend) -> String {
    let mut text = String::from("SessionTracker dump:\n");
    let local = frontend.ensemble.local_sessions_by_expiry();
    if let Some(local) = &local {
        text.push_str("Local ");
        put_session_sets(&mut text, frontend, local);
        text.push_str("Global ");
    }
    put_session_sets(&mut text, frontend, &frontend.ensemble.sessions_by_expiry());
    text.push_str("ephemeral nodes dump:\n");
    put_ephemerals(&mut text, frontend);
    text.push_str("Connections dump:\n");
    put_connections(&mut text, frontend);
    text
}

fn put_session_sets(text: &mut String, frontend: &Frontend, by_expiry: &[(u64, Vec<SessionId>)]) {
    let sessions: usize = by_expiry.iter().map(|(_, ids)| ids.len()).sum();
    put!(text, "Session Sets ({})/({sessions}):\n", by_expiry.len());
    for (at_ms, ids) in by_expiry {
        put!(text, "{} expire at {}:\n", ids.len(), java_date(frontend.to_wall_ms(*at_ms)));
        for id in ids {
            put!(text, "\t{id}\n");
        }
    }
}

fn put_ephemerals(text: &mut String, frontend: &Frontend) {
    let owners = frontend.ensemble.read(|view| {
        let tree = view.tree();
        let owners = tree.sessions().filter(|(_, session)| session.ephemeral_count() > 0);
        owners.map(|(id, _)| (id, tree.ephemerals(id, ""))).collect::<BTreeMap<_, _>>()
    });
    put!(text, "Sessions with Ephemerals ({}):\n", owners.len());
    for (id, paths) in &owners {
        put!(text, "{id}:\n");
        for path in paths {
            put!(text, "\t{path}\n");
        }
    }
}

fn put_connections(text: &mut String, frontend: &Frontend) {
    let connections = frontend.connections();
    put!(text, "Connections Sets ({0})/({0}):\n", connections.len());
    for connection in connections {
        let session = connection.snapshot().session.map_or(SessionId(0), |session| session.id);
        let expires = java_date(frontend.to_wall_ms(connection.expires_ms()));
        let remote = java_address(connection.remote());
        put!(text, "1 expire at {expires}:\n\tip: {remote} sessionId: {session}\n");
    }
}

/// `wchs`.
pub(super) fn watches_summary(frontend: &Frontend) -> String {
    let WatchesSummary { watchers, paths, watches } = frontend.ensemble.with_watches(Watches::summary);
    format!("{watchers} connections watching {paths} paths\nTotal watches:{watches}\n")
}

/// `wchp`.
pub(super) fn watches_by_path(frontend: &Frontend) -> String {
    let sessions = sessions_by_watcher(frontend);
    let mut text = String::new();
    frontend.ensemble.with_watches(|watches| {
        for (path, watchers) in watches.paths() {
            put!(text, "{path}\n");
            for watcher in watchers {
                put!(text, "\t{}\n", session_of(&sessions, watcher));
            }
        }
    });
    text.push('\n');
    text
}

/// `wchc`.
pub(super) fn watches_by_session(frontend: &Frontend) -> String {
    let sessions = sessions_by_watcher(frontend);
    let mut by_watcher: BTreeMap<WatcherId, Vec<String>> = BTreeMap::new();
    frontend.ensemble.with_watches(|watches| {
        for (path, watchers) in watches.paths() {
            for watcher in watchers {
                by_watcher.entry(watcher).or_default().push(path.to_owned());
            }
        }
    });
    let mut text = String::new();
    for (watcher, paths) in by_watcher {
        put!(text, "{}\n", session_of(&sessions, watcher));
        for path in paths {
            put!(text, "\t{path}\n");
        }
    }
    text.push('\n');
    text
}

/// The session of each watcher.
pub(crate) fn sessions_by_watcher(frontend: &Frontend) -> BTreeMap<WatcherId, SessionId> {
    let sessions = frontend.connections().into_iter().filter_map(|connection| connection.snapshot().session);
    sessions.map(|session| (session.watcher, session.id)).collect()
}

/// The session of a watcher. One whose connection has just closed is shown as 0x0.
fn session_of(sessions: &BTreeMap<WatcherId, SessionId>, watcher: WatcherId) -> SessionId {
    sessions.get(&watcher).copied().unwrap_or_default()
}
