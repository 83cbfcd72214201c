//! Compares a subtree with an earlier state, and restores it.
use super::RequestContext;
use super::blob;
use super::problem::{CallResult, Problem};
use hyper::StatusCode;
use jute::ErrorCode;
use jute::history::{Entry, HistoryRequest, Operation, Point, ZnodeState};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

/// How many znodes a response lists, and how much of each value.
const ROWS: i32 = 100;
const DATA_BYTES: u16 = 32 << 10;

#[derive(Deserialize)]
pub(super) struct Selection {
    path: String,
    /// The earlier state. Without `zxid`, `time` and `oldest`, it is the current one.
    zxid: Option<i64>,
    time: Option<i64>,
    #[serde(default)]
    oldest: bool,
    /// From the preview. Znodes that were modified since then are not overwritten.
    current_zxid: Option<i64>,
}

pub(super) async fn diff(context: &RequestContext<'_>, selection: Selection) -> CallResult {
    execute(context, Operation::Diff, false, selection).await
}

pub(super) async fn preview(context: &RequestContext<'_>, selection: Selection) -> CallResult {
    execute(context, Operation::Restore, false, selection).await
}

pub(super) async fn restore(context: &RequestContext<'_>, selection: Selection) -> CallResult {
    execute(context, Operation::Restore, true, selection).await
}

async fn execute(
    context: &RequestContext<'_>,
    operation: Operation,
    apply: bool,
    selection: Selection,
) -> CallResult {
    let Selection { path, zxid, time, oldest, current_zxid } = selection;
    let request = HistoryRequest {
        operation,
        path: path.clone().into(),
        depth: -1,
        from: zxid
            .map(Point::Zxid)
            .or(time.map(Point::Time))
            .or(oldest.then_some(Point::Oldest))
            .unwrap_or_default(),
        to: current_zxid.map(Point::Zxid).unwrap_or_default(),
        session: 0,
        limit: ROWS,
        // The extra byte shows that a value is truncated.
        data_bytes_max: i32::from(DATA_BYTES) + 1,
        apply,
        accident: None,
    };
    // A read ends when the browser disconnects. A restore continues.
    let (client, waiting) = (context.tree()?.clone(), Arc::new(()));
    let watched = Arc::downgrade(&waiting);
    let task =
        base::spawn(
            async move { client.history(request, move || !apply && watched.strong_count() == 0).await },
        );
    let response = task.await.map_err(|error| Problem::unavailable(format!("Request failed: {error}.")))?;
    let status = match ErrorCode::from_code(response.err) {
        Some(ErrorCode::Ok) => {
            return Ok(json!({
                "zxid": response.from_zxid,
                "current_zxid": response.to_zxid,
                "changes": response.changes,
                "failures": response.failures,
                "point": response.summary.as_ref().map(|it| json!({
                    "zxid": it.zxid,
                    "time": it.time_ms,
                    "age_ms": it.now_ms.saturating_sub(it.time_ms),
                    "session": (it.session != 0).then(|| format!("{:#x}", it.session)),
                })),
                "skipped": response.summary.as_ref().map_or(0, |it| it.skipped),
                "truncated": response.truncated,
                "rows": response.entries.iter().map(row).collect::<Value>(),
            }));
        }
        Some(ErrorCode::NoAuth) => StatusCode::FORBIDDEN,
        Some(ErrorCode::NoNode) => StatusCode::NOT_FOUND,
        Some(ErrorCode::BadArguments) => StatusCode::BAD_REQUEST,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    Err(Problem::new(status, format!("{path}: {}.", response.message)))
}

fn row(entry: &Entry) -> Value {
    let [before, after] = [&entry.before, &entry.after].map(|side| side.as_deref().map(state));
    json!({ "change": entry.kind.name(), "path": &*entry.path, "detail": &*entry.detail, "before": before, "after": after })
}

fn state(znode: &ZnodeState) -> Value {
    let acl = znode.acl.iter().map(|entry| {
        let [scheme, id] = [&entry.id.scheme, &entry.id.id].map(|part| part.as_deref().unwrap_or_default());
        format!("{scheme}:{id}:{}", tree::Perms(entry.perms))
    });
    json!({ "data": blob::show(znode.data.as_deref(), DATA_BYTES.into()), "size": znode.stat.data_length, "acl": acl.collect::<Value>() })
}
