//! The commands that read and restore earlier states of the tree, and what they share.
mod changes;
mod diff;
mod point;
mod restore;

use crate::failure::Failure;
use crate::output::{Output, note, put_bytes};
use crate::target::Context;
use crate::{acl, time, znodes};
use client::zookeeper::{child_of, four_letter_command};
use client::{Access, ZooKeeperLogin};
use jute::ErrorCode;
use jute::history::{Entry, HistoryRequest, HistoryResponse, Operation, ZnodeState};
use net::Address;
use serde_json::{Value, json};

pub(crate) use changes::History;
pub(crate) use diff::Diff;
pub(crate) use point::{PointArgument, parse_point};
pub(crate) use restore::{Restore, Undo};

fn parse_number(text: &str) -> Option<i64> {
    match text.strip_prefix("0x") {
        Some(digits) => u64::from_str_radix(digits, 16).ok().map(u64::cast_signed),
        None => text.parse().ok(),
    }
}

fn parse_session(text: &str) -> Result<i64, &'static str> {
    parse_number(text)
        .filter(|id| *id != 0)
        .ok_or("expected a session ID such as 0x100a2b3c0001; `zoolog history` shows them")
}

/// A request for a whole subtree, without data.
fn request(operation: Operation, path: &str) -> HistoryRequest {
    HistoryRequest { operation, path: path.into(), depth: -1, limit: i32::MAX, ..HistoryRequest::default() }
}

async fn call(context: &mut Context, request: &HistoryRequest) -> Result<HistoryResponse, Failure> {
    let response = context.zookeeper().await?.history(request).await?;
    // Further lines list the choices of an ambiguous undo.
    let mut lines = response.message.lines();
    let message = format!("{}: {}", request.path, lines.next().unwrap_or_default());
    lines.for_each(|line| note(line.trim_start()));
    match ErrorCode::from_code(response.err) {
        Some(ErrorCode::Ok) => Ok(response),
        Some(ErrorCode::NoNode) => Err(Failure::Missing(message)),
        _ => Err(Failure::Failed(message)),
    }
}

/// Reports what is missing from a result that has been printed.
fn check_complete(response: &HistoryResponse, out: &mut Output) -> Result<(), Failure> {
    out.flush()?;
    for entry in response.entries.iter().filter(|entry| entry.kind.is_failure()) {
        note(&format!("{}: {}", entry.path, entry.detail));
    }
    if response.truncated {
        return Err(Failure::Failed(
            "the result is too large and was truncated; select a smaller subtree".to_owned(),
        ));
    }
    if response.failures == 0 { Ok(()) } else { Err(Failure::Reported(1)) }
}

fn entry_json(entry: &Entry) -> Value {
    let state = |znode: &ZnodeState| {
        let mut state = json!({"version": znode.stat.version, "acl": znode.acl.iter().map(acl::format).collect::<Value>()});
        put_bytes(&mut state, "data", znode.data.as_deref());
        state
    };
    let mut row = summary_json(entry);
    row["before"] = entry.before.as_deref().map(state).into();
    row["after"] = entry.after.as_deref().map(state).into();
    row
}

fn summary_json(entry: &Entry) -> Value {
    json!({"change": entry.kind.name(), "path": &*entry.path, "detail": &*entry.detail})
}

/// `get --at`.
pub(crate) async fn get(
    context: &mut Context,
    path: &str,
    at: PointArgument,
) -> Result<Box<ZnodeState>, Failure> {
    let to = at.resolve_past(context, path).await?;
    let request = HistoryRequest { to, depth: 0, data_bytes_max: i32::MAX, ..request(Operation::Read, path) };
    let znode = call(context, &request).await?.entries.pop().and_then(|entry| entry.after);
    znode.ok_or_else(|| Failure::Failed(format!("{path}: the response contains no znode")))
}

/// `ls --at`.
pub(crate) async fn ls(
    ls: &znodes::Ls,
    at: PointArgument,
    context: &mut Context,
    out: &mut Output,
) -> Result<(), Failure> {
    let to = at.resolve_past(context, &ls.path).await?;
    let (depth, cut) = if ls.recursive { (-1, 0) } else { (1, child_of(&ls.path, "").len()) };
    let response = call(context, &HistoryRequest { to, depth, ..request(Operation::Read, &ls.path) }).await?;
    let mut rows = response
        .entries
        .iter()
        .skip(1)
        .map(|it| (it.path.get(cut..).unwrap_or_default(), it.after.as_ref().map(|znode| &znode.stat)));
    if ls.long {
        out.show(&rows.map(|(name, stat)| znodes::row(name, stat)).collect())?;
    } else if out.is_json {
        out.json(&rows.map(|(name, _)| name).collect())?;
    } else {
        rows.try_for_each(|(name, _)| out.line(&[name.as_bytes()]))?;
    }
    if ls.recursive || response.truncated { check_complete(&response, out) } else { Ok(()) }
}

/// The oldest time that a server can read, for `status`. `version` is from `srvr`.
pub(crate) async fn oldest_time(
    server: &Address,
    access: &Access<ZooKeeperLogin>,
    version: Option<&str>,
) -> Option<String> {
    version.filter(|version| version.contains("zoolog"))?;
    let response = four_letter_command(server, access, "hist").await.ok()?;
    response.lines().find_map(|line| line.strip_prefix("oldest_time_ms: ")?.parse().ok()).map(time::format)
}
