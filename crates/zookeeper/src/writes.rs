//! Turns the outcome of a write into its response.
//!
//! Invariant: a completion runs under the tree lock, so it only encodes into the connection's outbox: first the write's response,
//! then those of the reads after it.
use crate::audit::{AuditedWrite, Requester};
use crate::connection::Connection;
use crate::namespaces;
use crate::reads;
use crate::reply::{Shape, put_multi_failure};
use crate::request::RequestInfo;
use ensemble::{Completion, Identities, Outcome, ReadView, Refusal};
use std::sync::Arc;
use tree::{Op, Refused, Request, TreeError, ZnodePath};

/// The completion for a change to the tree, which also handles quota statistics and the audit log.
pub(crate) fn completion_of(
    connection: &Arc<Connection>,
    identities: &Identities,
    info: RequestInfo,
    request: &Request,
    shape: Shape,
) -> Completion {
    let frontend = connection.frontend();
    let paths = if frontend.ensemble.config().tree.enforce_quota { quota_paths(request) } else { Vec::new() };
    let mut done = completion(connection.clone(), info, shape, paths, false);
    if frontend.config.namespace_metrics {
        done = namespaces::count_write(connection.clone(), request, done);
    }
    match frontend.config.audits {
        true => AuditedWrite::new(Requester::new(connection, identities), request).follow(done),
        false => done,
    }
}

/// The completion for a write. `ends_session` is set for closeSession, whose response is the connection's last.
pub(crate) fn completion(
    connection: Arc<Connection>,
    info: RequestInfo,
    shape: Shape,
    quota_paths: Vec<ZnodePath>,
    ends_session: bool,
) -> Completion {
    Box::new(move |outcome, view| {
        respond(&connection, &info, &shape, &quota_paths, outcome);
        if ends_session {
            connection.finish();
        }
        conclude(connection, view);
    })
}

/// After the response to a write, serves the reads that waited for it and schedules the output.
pub(crate) fn conclude(connection: Arc<Connection>, view: &ReadView<'_>) {
    if connection.write_done(|| reads::drain(&connection, view)) {
        view.notify(connection);
    }
}

/// The path of each operation, under which a quota rejection is counted (docs/compatibility/zookeeper.md, 3.44).
fn quota_paths(request: &Request) -> Vec<ZnodePath> {
    let path = |op: &Op| op.path().clone();
    match request {
        Request::Op(op) => vec![path(op)],
        Request::Multi(ops) => ops.iter().map(path).collect(),
        _ => Vec::new(),
    }
}

fn respond(
    connection: &Connection,
    info: &RequestInfo,
    shape: &Shape,
    quota_paths: &[ZnodePath],
    outcome: Outcome,
) {
    let zxid = outcome.zxid.0;
    match outcome.result {
        Ok(results) => connection.respond(info, zxid, 0, |out| shape.put_success(out, &results)),
        Err(Refusal::Tree(Refused { error, index })) => {
            if error == TreeError::QuotaExceeded
                && let Some(path) = quota_paths.get(index)
            {
                connection.frontend().stats.quota_refused(path);
            }
            refuse(connection, info, shape, zxid, error.code(), index);
        }
        // The client retries elsewhere. Whether its write was executed is unknown here (docs/compatibility/zookeeper.md, 3.19).
        Err(Refusal::SessionMoved) => {
            connection.abandoned(info);
            connection.drop_now();
        }
        // Likewise, but the responses to its earlier requests are still valid.
        Err(Refusal::NotServing) => {
            connection.abandoned(info);
            connection.finish();
        }
    }
}

/// A rejection is only a header, or for a multi the result of each operation (docs/compatibility/zookeeper.md, 3.2).
fn refuse(connection: &Connection, info: &RequestInfo, shape: &Shape, zxid: i64, err: i32, failed: usize) {
    let count = match shape {
        Shape::Multi(ops) => ops.len(),
        Shape::KeeperMulti(ops) => ops.len(),
        _ => return connection.respond(info, zxid, err, |_| {}),
    };
    connection.respond(info, zxid, 0, |out| put_multi_failure(out, count, failed, err));
}
