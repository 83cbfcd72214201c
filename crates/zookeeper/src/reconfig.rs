//! The client-facing part of reconfig. The ensemble validates and executes it, whichever server receives it.
//!
//! Invariant: a reconfig keeps its position in the request order although it may take seconds. It starts when all earlier
//! requests have completed, and no later request starts before its response.
use crate::audit::{self, Requester};
use crate::connection::Connection;
use crate::reply::put_stat;
use crate::request::RequestInfo;
use crate::writes;
use ensemble::{ReadView, ReconfigError};
use jute::{ErrorCode, ReconfigRequest, put_buffer};
use std::sync::Arc;

/// Starts a reconfig. Returns false if it must wait.
pub(crate) fn start(connection: &Arc<Connection>, info: RequestInfo, wanted: &ReconfigRequest) -> bool {
    let Some(identities) = connection.enqueue_barrier() else { return false };
    let (connection, wanted) = (connection.clone(), wanted.clone());
    base::spawn(async move {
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
            respond(&connection, &info, done, view);
            writes::conclude(connection.clone(), view);
        });
    });
    true
}

/// Responds with the new member list, which this server's tree already contains.
fn respond(
    connection: &Connection,
    info: &RequestInfo,
    done: Result<(), ReconfigError>,
    view: &ReadView<'_>,
) {
    let zxid = view.last_zxid().0;
    let refuse = |error: ErrorCode| connection.respond(info, zxid, error.code(), |_| {});
    match (done, view.tree().get(tree::CONFIG)) {
        (Ok(()), Some(list)) => connection.respond(info, zxid, ErrorCode::Ok.code(), |out| {
            put_buffer(list.data(), out);
            put_stat(out, &list.stat());
        }),
        (Ok(()), None) => refuse(ErrorCode::NoNode),
        (Err(ReconfigError::Refused(error)), _) => refuse(error),
        // As with a write that is lost in a leader change, the client must determine the outcome itself.
        (Err(ReconfigError::Unknown), _) => {
            connection.abandoned(info);
            connection.finish();
        }
    }
}
