//! ZooKeeper sessions: their clients, ephemeral znodes and watches.
//!
//! Every node knows all sessions, as does every reader of `__znodes`. A client's address and watches are known only to the node
//! that it is connected to. They are shown only to callers that could also get them from that node in other ways, and paths only
//! as far as ACLs allow.
use super::RequestContext;
use super::paging::{Paging, ROWS};
use super::problem::{CallResult, Problem};
use hyper::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap};
use tree::SessionId;
use zookeeper::{Client, InternalClient};

/// How many ephemeral znodes, and how many watches, are shown of a session.
const PATHS_MAX: usize = 4 * ROWS;
/// How many ephemeral znodes one call looks at.
pub(super) const EPHEMERALS_MAX: usize = 50_000;

/// A session's id as ZooKeeper writes it; as a number JavaScript would round it.
pub(super) fn id_text(id: i64) -> String {
    format!("0x{id:x}")
}

/// The clients connected to this node, if the caller may see them.
pub(super) fn clients(
    context: &RequestContext<'_>,
    internal_client: &InternalClient,
) -> Option<HashMap<SessionId, Client>> {
    let may_see_path =
        context.caller.is_on_host || internal_client.is_super() || internal_client.are_clients_public();
    may_see_path
        .then(|| internal_client.clients().into_iter().map(|client| (client.session, client)).collect())
}

/// Timeout and number of ephemeral znodes of every session, those that only this node knows included.
fn all(
    internal_client: &InternalClient,
    clients: Option<&HashMap<SessionId, Client>>,
) -> BTreeMap<SessionId, (i32, usize)> {
    let mut known: Vec<_> = internal_client.read(|view| view.sessions().collect());
    known.retain(|(id, ..)| ensemble::login_expiry_ms(*id).is_none());
    let connected =
        clients.into_iter().flat_map(HashMap::values).map(|client| (client.session, (client.timeout_ms, 0)));
    connected.chain(known.into_iter().map(|(id, timeout_ms, count)| (id, (timeout_ms, count)))).collect()
}

/// Whether the highest byte of every session ID is the node that has opened the session. Nodes with larger IDs use random ones.
fn has_node_in_ids(context: &RequestContext<'_>) -> bool {
    let ensemble = &context.state.sources.ensemble;
    let brokers = context.view().map(|view| view.broker_ids()).unwrap_or_default();
    ensemble
        .voter_ids()
        .iter()
        .chain(&brokers)
        .chain([&ensemble.config().node_id])
        .all(|id| *id < u8::MAX.into())
}

fn opening_node(id: SessionId) -> u8 {
    id.0.to_be_bytes()[0]
}

fn summary(context: &RequestContext<'_>, id: SessionId, timeout_ms: i32, client: Option<&Client>) -> Value {
    let watches = |client: &Client| {
        context.state.sources.ensemble.with_watches(|all| all.paths_of(client.watcher).count())
    };
    json!({
        "id": id_text(id.0),
        "timeout": timeout_ms,
        "of_node": ensemble::is_of_a_node(id),
        "address": client.map(|client| client.remote.to_string()),
        "since": client.map(|client| client.since_ms),
        "requests": client.map(|client| client.requests),
        "watches": client.map(watches),
    })
}

#[derive(Deserialize)]
pub(super) struct Query {
    /// Selects either the sessions of nodes or those of clients.
    of_node: Option<bool>,
    #[serde(flatten)]
    paging: Paging,
}

pub(super) async fn list(context: &RequestContext<'_>, Query { of_node, paging }: Query) -> CallResult {
    let internal_client = context.tree()?;
    let clients = clients(context, internal_client);
    let client = |id: &SessionId| clients.as_ref().and_then(|clients| clients.get(id));
    let is_wanted = |id: &SessionId| {
        paging.finds(&id_text(id.0)) || client(id).is_some_and(|it| paging.finds(&it.remote.to_string()))
    };
    let mut sessions: Vec<_> =
        all(internal_client, clients.as_ref()).into_iter().filter(|(id, _)| is_wanted(id)).collect();
    sessions.retain(|(id, _)| of_node.is_none_or(|wanted| wanted == ensemble::is_of_a_node(*id)));
    sessions.sort_by_key(|(id, _)| (ensemble::is_of_a_node(*id), client(id).is_none()));
    let has_node = has_node_in_ids(context);
    let mut page = paging.page(sessions, |(id, (timeout_ms, count))| {
        let mut row = summary(context, *id, *timeout_ms, client(id));
        let known = (*count <= EPHEMERALS_MAX / ROWS || internal_client.is_super()).then(|| {
            match internal_client.is_super() {
                true => *count,
                false => internal_client.read(|view| view.ephemerals(*id).len()),
            }
        });
        row["ephemerals"] = known.into();
        row["node"] = has_node.then(|| opening_node(*id)).into();
        row
    });
    page["sees_clients"] = clients.is_some().into();
    Ok(page)
}

#[derive(Deserialize)]
pub(super) struct Named {
    id: String,
}

pub(super) async fn show(context: &RequestContext<'_>, Named { id: text }: Named) -> CallResult {
    let internal_client = context.tree()?;
    let clients = clients(context, internal_client);
    let id =
        u64::from_str_radix(text.trim_start_matches("0x"), 16).ok().map(|id| SessionId(id.cast_signed()));
    let session = id.and_then(|id| Some((id, *all(internal_client, clients.as_ref()).get(&id)?)));
    let ended =
        || Problem::new(StatusCode::NOT_FOUND, format!("Session {text} does not exist or has expired."));
    let (id, (timeout_ms, count)) = session.ok_or_else(ended)?;
    let client = clients.as_ref().and_then(|clients| clients.get(&id));
    let ephemerals = (count <= EPHEMERALS_MAX).then(|| internal_client.read(|view| view.ephemerals(id)));
    let watched = client.map(|client| {
        let mut paths: Vec<String> = context.state.sources.ensemble.with_watches(|all| {
            let first = super::znodes::smallest(all.paths_of(client.watcher), PATHS_MAX);
            first.into_iter().map(str::to_owned).collect()
        });
        internal_client.read(|view| paths.retain(|path| view.may_see_path(path)));
        paths
    });
    let mut details = summary(context, id, timeout_ms, client);
    details["ephemerals"] = ephemerals.as_ref().map(Vec::len).into();
    details["owned"] = ephemerals
        .map(|paths| paths.iter().take(PATHS_MAX).map(|path| path.to_string()).collect::<Vec<_>>())
        .into();
    details["node"] = has_node_in_ids(context).then(|| opening_node(id)).into();
    details["watched"] = watched.into();
    Ok(details)
}
