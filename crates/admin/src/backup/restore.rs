//! `restore`: replaces the cluster's tree with the snapshot in the request body, using ordinary transactions.
//!
//! Invariants: the body is not read before the sender is authenticated, and nothing is written before all of it is validated.
//! Once started, a restore continues even if the client disconnects.
use super::authorization::{ALL_PERMISSIONS, Authorized, authorize, not_authorized};
use super::{Command, LastStarted, Refusal};
use crate::caller::Caller;
use crate::http::{self, Page};
use crate::state::AdminState;
use ensemble::Ensemble;
use history::{Restore, Znodes};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use serde_json::json;
use tree::Op;
use zookeeper::{InternalClient, WriteError};

/// The largest snapshot: some ten million znodes.
const BODY_BYTES_MAX: usize = 2 << 30;
/// How many operations and bytes one transaction has at most. Other writes wait while it is validated and applied.
const OPS_MAX: usize = 10_000;
const TRANSACTION_BYTES_MAX: usize = 4 << 20;
/// The maximum number of skipped paths that a response lists.
const LEFT_OUT_MAX: usize = 100;

pub(super) async fn handle(
    state: &AdminState,
    turns: &LastStarted,
    caller: Caller,
    head: &Parts,
    body: Incoming,
) -> Result<Page, Refusal> {
    if head.method != Method::POST {
        return Err((
            StatusCode::METHOD_NOT_ALLOWED,
            "A restore must be a POST request with the snapshot as its body".to_owned(),
        ));
    }
    let Authorized { internal_client, is_anonymous } = authorize(state, caller, head).await?;
    if is_anonymous && !caller.is_local {
        return Err(not_authorized("an anonymous restore is accepted only from localhost"));
    }
    Command::Restore.check_rate_limit(state, turns, internal_client.is_super())?;
    let file = read(state, body).await?;
    let ensemble = state.sources.ensemble.clone();
    base::spawn(execute(ensemble, internal_client, file)).await.map_err(failed)?
}

/// Whether the client could make these changes itself. The restore ignores ACLs, because it sets them on its way.
fn is_permitted(ensemble: &Ensemble, internal_client: &InternalClient, restore: &Restore) -> bool {
    let is_protected = |op: Op| {
        let name = op.path().rsplit('/').next().unwrap_or_default();
        ensemble.read(|view| ensemble.config().tree.protects(view.tree(), op.path(), name))
    };
    internal_client.is_super()
        || (restore.live_acls().all(|acl| internal_client.is_granted(&acl, &ALL_PERMISSIONS))
            && !restore.operations().any(is_protected))
}

fn failed(reason: impl std::fmt::Display) -> Refusal {
    (StatusCode::INTERNAL_SERVER_ERROR, format!("Nothing was restored: {reason}"))
}

async fn read(state: &AdminState, mut body: Incoming) -> Result<Vec<u8>, Refusal> {
    let mut file = Vec::new();
    loop {
        if file.len() as u64 + body.size_hint().lower() > BODY_BYTES_MAX as u64 {
            let text = format!(
                "The snapshot exceeds {BODY_BYTES_MAX} bytes; to restore it, start empty nodes from the file"
            );
            return Err((StatusCode::PAYLOAD_TOO_LARGE, text));
        }
        match tokio::time::timeout(state.config.time_limit, body.frame()).await {
            Ok(None) => return Ok(file),
            Ok(Some(Ok(frame))) => file.extend(frame.data_ref().into_iter().flatten()),
            Ok(Some(Err(error))) => {
                return Err((StatusCode::BAD_REQUEST, format!("The snapshot cannot be read: {error}")));
            }
            Err(_) => {
                return Err((StatusCode::REQUEST_TIMEOUT, "The snapshot upload timed out".to_owned()));
            }
        }
    }
}

async fn execute(
    ensemble: Ensemble,
    internal_client: InternalClient,
    file: Vec<u8>,
) -> Result<Page, Refusal> {
    // This node's tree may lag behind what a restore at another one has just written.
    let root = Op::Check { path: "/".into(), version: tree::ANY_VERSION };
    internal_client.write(vec![root.clone(), root]).await.map_err(failed)?;
    let comparing = ensemble.clone();
    let checking = tokio::task::spawn_blocking(move || {
        let mut restore = compare(&comparing, &file)?;
        let history_start = restore.read_history(&comparing).map_err(failed)?;
        match is_permitted(&comparing, &internal_client, &restore) {
            true => Ok((internal_client, restore, history_start)),
            false => Err(not_authorized("the restore covers znodes that this client cannot change")),
        }
    });
    let (internal_client, restore, history_start) = checking.await.map_err(failed)??;
    let changes = write(&internal_client.above_acls(), &restore).await?;
    tracing::info!(changes, "a snapshot was restored");
    let left_out = restore.left_out();
    let response = json!({
        "last_zxid": ensemble.status().last_zxid.0,
        "changes": changes,
        "left_out_count": left_out.len(),
        "left_out": left_out.iter().take(LEFT_OUT_MAX).collect::<Vec<_>>(),
        "conflict_count": restore.conflicts().len(),
        "conflicts": restore.conflicts().iter().take(LEFT_OUT_MAX).collect::<Vec<_>>(),
        "warning": history_start.map(|zxid| format!(
            "the history of this node starts at zxid {zxid}, after the snapshot; a znode that was deleted before that zxid \
             can repeat the versions and sequence numbers that it issued after the snapshot"
        )),
        "command": "restore",
        "error": null,
    });
    Ok(http::page(StatusCode::OK, http::JSON, http::pretty(&response)))
}

fn compare(ensemble: &Ensemble, file: &[u8]) -> Result<Restore, Refusal> {
    let unfit = |why: String| {
        (
            StatusCode::BAD_REQUEST,
            format!("The body is not a complete, uncompressed ZooKeeper snapshot: {why}"),
        )
    };
    let mut wanted = takeover::read_snapshot(file).map_err(|error| unfit(error.to_string()))?.znodes;
    takeover::settle(&mut wanted).map_err(|error| unfit(error.to_string()))?;
    let kafka = ensemble.read(|view| takeover::recorded_kafka_chroot(view.tree())).map_err(failed)?;
    let mut live = Znodes::default();
    ensemble.copy_tree(|view| live.add(view)).map_err(failed)?;
    Ok(Restore::new(live, kafka.as_ref(), wanted))
}

/// Executes the restore, and returns the number of changes.
async fn write(internal_client: &InternalClient, restore: &Restore) -> Result<usize, Refusal> {
    let mut done = 0;
    for (batch, changes) in
        restore.transactions(OPS_MAX, TRANSACTION_BYTES_MAX.min(internal_client.write_bytes_max()))
    {
        let paths: Vec<_> = batch.iter().map(|op| op.path().clone()).collect();
        internal_client.write_restored(batch).await.map_err(|error| {
            let index = match &error {
                WriteError::Refused(ensemble::Refusal::Tree(refused)) => refused.index,
                _ => 0,
            };
            let path = paths.get(index).map_or("", |path| path);
            let text = format!(
                "The restore stopped at {path} after {done} changes: {error}. Stop client writes and retry"
            );
            tracing::warn!("{text}");
            (StatusCode::INTERNAL_SERVER_ERROR, text)
        })?;
        done += changes;
    }
    Ok(done)
}
