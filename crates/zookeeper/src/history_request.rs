//! The `history` request and the `hist` command, both Zoolog extensions.
//!
//! Invariant: like a reconfig, the request keeps its place among those of its connection, however long it takes.
use crate::connection::{Connection, Ending};
use crate::frontend::Frontend;
use crate::internal_client::InternalClient;
use crate::request::RequestInfo;
use crate::writes;
use bytes::BytesMut;
use jute::history::HistoryRequest;
use jute::{ErrorCode, Wire};
use std::sync::Arc;

/// Starts the request; false if it has to wait.
#[cold]
pub(crate) fn start(connection: &Arc<Connection>, info: RequestInfo, request: &HistoryRequest) -> bool {
    let Some(identities) = connection.enqueue_barrier() else { return false };
    let (connection, request) = (connection.clone(), request.clone());
    base::spawn(async move {
        let (frontend, watched) = (connection.frontend(), connection.clone());
        let client = InternalClient::of_connection(&connection, identities);
        let response = client.history(request, move || watched.ending() != Ending::Open).await;
        let encoded = frontend.world.workers.blocking(move || {
            let mut body = BytesMut::new();
            response.encode(&mut body);
            body
        });
        let (code, body) =
            encoded.await.map_or((ErrorCode::SystemError, BytesMut::new()), |body| (ErrorCode::Ok, body));
        // The body may be large, so it is copied without the tree's lock.
        let zxid = frontend.ensemble.read(|view| view.last_zxid());
        connection.respond(&info, zxid.0, code.code(), |out| out.extend_from_slice(&body));
        frontend.ensemble.read(|view| writes::conclude(connection.clone(), view));
    });
    true
}

/// The response to `hist`.
pub(crate) fn status(frontend: &Frontend) -> String {
    frontend.ensemble.history_status().map_or_else(String::new, |status| {
        format!(
            "oldest_zxid: {}\noldest_time_ms: {}\narchived_bytes: {}\n",
            status.oldest_zxid, status.oldest_time_ms, status.archived_bytes
        )
    })
}
