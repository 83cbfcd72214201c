//! Answers writes: what a request's outcome looks like to the client.
//!
//! Invariant: a completion runs under the tree's lock, so it only encodes into the connection's outbox: the write's own answer, then those
//! of the reads behind it.
use crate::audit::{AuditedWrite, Requester};
use crate::connection::Connection;
use crate::namespaces;
use crate::reads;
use crate::reply::{Shape, put_multi_failure};
use crate::request::RequestInfo;
use ensemble::{Completion, Identities, Outcome, ReadView, Refusal};
use std::sync::Arc;
use tree::{Op, Refused, Request, TreeError, ZnodePath};

/// What to do with the outcome of a change of the tree, for quotas and the audit log, too.
pub(crate) fn completion_of(
    connection: &Arc<Connection>,
    identities: &Identities,
    asked: RequestInfo,
    request: &Request,
    shape: Shape,
) -> Completion {
    let frontend = connection.frontend();
    let paths = if frontend.ensemble.config().tree.enforce_quota { quota_paths(request) } else { Vec::new() };
    let mut done = completion(connection.clone(), asked, shape, paths, false);
    if frontend.config.namespace_metrics {
        done = namespaces::count_write(connection.clone(), request, done);
    }
    match frontend.config.audits {
        true => AuditedWrite::new(Requester::new(connection, identities), request).follow(done),
        false => done,
    }
}

/// What to do with the outcome of a write. `ends_session` is for closeSession, whose answer is the connection's last.
pub(crate) fn completion(
    connection: Arc<Connection>,
    asked: RequestInfo,
    shape: Shape,
    quota_paths: Vec<ZnodePath>,
    ends_session: bool,
) -> Completion {
    Box::new(move |outcome, view| {
        answer(&connection, &asked, &shape, &quota_paths, outcome);
        if ends_session {
            connection.finish();
        }
        conclude(connection, view);
    })
}

/// Behind the answer to a write: answers the reads that waited for it, and has all of it sent.
pub(crate) fn conclude(connection: Arc<Connection>, view: &ReadView<'_>) {
    if connection.write_done(|| reads::drain(&connection, view)) {
        view.tell(connection);
    }
}

/// The paths that a refusal by quota is counted for, by operation (reference 3.44).
fn quota_paths(request: &Request) -> Vec<ZnodePath> {
    let path = |op: &Op| op.path().clone();
    match request {
        Request::Op(op) => vec![path(op)],
        Request::Multi(ops) => ops.iter().map(path).collect(),
        _ => Vec::new(),
    }
}

fn answer(
    connection: &Connection,
    asked: &RequestInfo,
    shape: &Shape,
    quota_paths: &[ZnodePath],
    outcome: Outcome,
) {
    let zxid = outcome.zxid.0;
    match outcome.result {
        Ok(results) => connection.answer(asked, zxid, 0, |out| shape.put_success(out, &results)),
        Err(Refusal::Tree(Refused { error, index })) => {
            if error == TreeError::QuotaExceeded
                && let Some(path) = quota_paths.get(index)
            {
                connection.frontend().stats.quota_refused(path);
            }
            refuse(connection, asked, shape, zxid, error.code(), index);
        }
        // The client tries elsewhere; whether its write was done is not known here (reference 3.19).
        Err(Refusal::SessionMoved) => {
            connection.abandoned(asked);
            connection.drop_now();
        }
        // The same, but the answers to what it asked before are still good.
        Err(Refusal::NotServing) => {
            connection.abandoned(asked);
            connection.finish();
        }
    }
}

/// A refusal is a header, or for a multi the result of each operation (reference 3.2).
fn refuse(connection: &Connection, asked: &RequestInfo, shape: &Shape, zxid: i64, err: i32, failed: usize) {
    let count = match shape {
        Shape::Multi(ops) => ops.len(),
        Shape::KeeperMulti(ops) => ops.len(),
        _ => return connection.answer(asked, zxid, err, |_| {}),
    };
    connection.answer(asked, zxid, 0, |out| put_multi_failure(out, count, failed, err));
}
