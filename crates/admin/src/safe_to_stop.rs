//! `/safe-to-stop`: whether this node can stop without making a partition or the quorum unavailable.
use crate::http::{Page, TEXT, page};
use crate::state::AdminState;
use hyper::StatusCode;
use kafka::stop_check::check_stop;
use tokio::time::Instant;

/// Responds with 200, or with 503 and one reason per line. The reasons name no topic.
pub(crate) async fn respond(state: &AdminState, requested: Instant) -> Page {
    let (sources, broker) = (&state.sources, state.kafka.lock().clone());
    let own = sources.ensemble.config().node_id;
    let check = match sources.internal_connector.is_some() && broker.is_none() {
        true => None,
        false => {
            check_stop(&sources.ensemble, sources.quorum_peers.as_ref(), broker.as_ref(), own, requested)
                .await
        }
    };
    match check {
        Some(check) if check.safe => page(StatusCode::OK, TEXT, "ok\n"),
        Some(check) => page(StatusCode::SERVICE_UNAVAILABLE, TEXT, check.reasons.join("\n") + "\n"),
        None => page(StatusCode::SERVICE_UNAVAILABLE, TEXT, "the broker has not started yet\n"),
    }
}
