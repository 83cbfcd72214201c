//! The three forms of `watches`, and `dump`: the watches and ephemeral znodes of sessions.
use super::{Fields, of};
use crate::four_letter;
use crate::frontend::Frontend;
use ensemble::{Watches, WatchesSummary};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use tree::SessionId;

pub(super) fn summary(frontend: &Frontend) -> Fields {
    let WatchesSummary { watchers, paths, watches } = frontend.ensemble.with_watches(Watches::summary);
    of([
        ("num_connections", watchers.into()),
        ("num_paths", paths.into()),
        ("num_total_watches", watches.into()),
    ])
}

/// The paths that each session watches.
pub(super) fn by_session(frontend: &Frontend) -> Value {
    let mut paths: BTreeMap<i64, Vec<String>> = BTreeMap::new();
    each(frontend, |path, session| paths.entry(session.0).or_default().push(path.to_owned()));
    keyed(paths)
}

/// The sessions that watch each path.
pub(super) fn by_path(frontend: &Frontend) -> Value {
    let mut sessions: BTreeMap<String, Vec<i64>> = BTreeMap::new();
    each(frontend, |path, session| sessions.entry(path.to_owned()).or_default().push(session.0));
    keyed(sessions)
}

fn each(frontend: &Frontend, mut note: impl FnMut(&str, SessionId)) {
    let sessions = four_letter::sessions_by_watcher(frontend);
    frontend.ensemble.with_watches(|watches| {
        for (path, watchers) in watches.paths() {
            for watcher in watchers {
                note(path, sessions.get(&watcher).copied().unwrap_or_default());
            }
        }
    });
}

/// Sessions by expiry time, and the ephemeral znodes of each.
pub(super) fn sessions(frontend: &Frontend) -> Fields {
    let by_expiry = frontend.ensemble.sessions_by_expiry().into_iter();
    let expiry: Map<String, Value> = by_expiry
        .map(|(at_ms, ids)| {
            let ids: Vec<i64> = ids.iter().map(|id| id.0).collect();
            (frontend.to_wall_ms(at_ms).to_string(), json!(ids))
        })
        .collect();
    let ephemerals = frontend.ensemble.read(|view| {
        let tree = view.tree();
        let owners = tree.sessions().filter(|(_, session)| session.ephemeral_count() > 0);
        let paths = |id| tree.ephemerals(id, "").iter().map(ToString::to_string).collect();
        owners.map(|(id, _)| (id.0, paths(id))).collect::<BTreeMap<i64, Vec<String>>>()
    });
    of([
        ("expiry_time_to_session_ids", Value::Object(expiry)),
        ("session_id_to_ephemeral_paths", keyed(ephemerals)),
    ])
}

fn keyed<K: ToString, V: Into<Value>>(map: BTreeMap<K, Vec<V>>) -> Value {
    let pairs = map.into_iter();
    Value::Object(pairs.map(|(key, values)| (key.to_string(), values.into_iter().collect())).collect())
}
