//! The operation reconfig: the client's part of it. The ensemble judges it and carries it out, whichever server is asked.
//!
//! Invariant: it may take seconds and keeps its place all the same: it begins when everything before it is answered, and nothing that the client
//! sent behind it begins before its answer.
use crate::audit::{self, Requester};
use crate::connection::Connection;
use crate::reply::put_stat;
use crate::request::RequestInfo;
use crate::writes;
use ensemble::{ReadView, ReconfigError};
use jute::{ErrorCode, ReconfigRequest, put_buffer};
use std::sync::Arc;

/// Begins a reconfig; false if it has to wait.
pub(crate) fn start(connection: &Arc<Connection>, asked: RequestInfo, wanted: &ReconfigRequest) -> bool {
    let Some(identities) = connection.line_up_alone() else { return false };
    let (connection, wanted) = (connection.clone(), wanted.clone());
    tokio::spawn(async move {
        let ensemble = &connection.frontend().ensemble;
        let done = ensemble.reconfigure(&identities, &wanted).await;
        if connection.frontend().config.audits {
            Requester::new(&connection, &identities).reconfigured(match &done {
                Ok(()) => audit::Result::Success,
                Err(ReconfigError::Refused(_)) => audit::Result::Failure,
                Err(ReconfigError::Unknown) => audit::Result::Invoked,
            });
        }
        ensemble.read(|view| {
            answer(&connection, &asked, done, view);
            writes::conclude(connection.clone(), view);
        });
    });
    true
}

/// Answers with the new list of the members, which this server's tree shows by now.
fn answer(
    connection: &Connection,
    asked: &RequestInfo,
    done: Result<(), ReconfigError>,
    view: &ReadView<'_>,
) {
    let zxid = view.last_zxid().0;
    let refuse = |error: ErrorCode| connection.answer(asked, zxid, error.code(), |_| {});
    match (done, view.tree().get(tree::CONFIG)) {
        (Ok(()), Some(list)) => connection.answer(asked, zxid, ErrorCode::Ok.code(), |out| {
            put_buffer(list.data(), out);
            put_stat(out, &list.stat());
        }),
        (Ok(()), None) => refuse(ErrorCode::NoNode),
        (Err(ReconfigError::Refused(error)), _) => refuse(error),
        // As for a write that got lost with the leader, the client finds out by itself what became of it.
        (Err(ReconfigError::Unknown), _) => {
            connection.abandoned(asked);
            connection.finish();
        }
    }
}
