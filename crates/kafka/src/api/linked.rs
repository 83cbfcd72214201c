//! Dispatches requests while the cluster has a link; see [`crate::link`].
use super::{Call, HandlerResult};
use crate::exchange::HandlerFuture;
use crate::link::{Admission, Handling, Route};
use kafka_wire::{ApiKey, ErrorCode, Request, Response};

/// Why a connection is closed so that its client sends ApiVersions again.
pub(super) const VERSION_MISMATCH: &str = "the source of the cluster link lacks this version of the API";

/// Decides how requests of one API and one client are handled.
pub(crate) async fn admit<'a>(call: &Call<'a>, requests: &[&Request]) -> Admission<'a> {
    if is_from_node(call) {
        return Admission::default();
    }
    let view = call.view();
    let handling =
        requests.iter().map(|request| Handling::of(request, &view)).find(|it| *it != Handling::Local);
    drop(view);
    let mut admission = call.frontend.node.forwarder.admit(handling.unwrap_or(Handling::Local)).await;
    if let Some(relay) = &mut admission.relay {
        relay.client_id = call.client_id.clone().unwrap_or_default();
    }
    admission
}

/// Whether a node asks about this cluster's own logs or coordinators.
fn is_from_node(call: &Call<'_>) -> bool {
    use ApiKey::*;
    let is_between_brokers =
        matches!(call.api, ListOffsets | ListTransactions | DescribeTransactions | InitProducerId);
    call.peer.is_link || (is_between_brokers && call.permissions().is_broker(call.client_id()))
}

/// Like [`super::serve`], with the route that the link's state requires.
pub(crate) fn serve<'a>(call: Call<'a>, request: Request) -> HandlerFuture<'a> {
    Box::pin(async move {
        let forwarder = &call.frontend.node.forwarder;
        let is_transactional =
            matches!(&request, Request::InitProducerId(it) if it.transactional_id.is_some());
        let admission = admit(&call, &[&request]).await;
        if let (None, Request::OffsetCommit(commit)) = (&admission.relay, &request)
            && call.view().topic(controller::view::OFFSETS_TOPIC).is_some()
        {
            // This waits while the coordinator loads after a promotion. Clients do not retry an asynchronous commit.
            let _loaded = call.frontend.node.coordinators.groups().find(&commit.group_id).await;
        }
        let is_member = match &request {
            Request::ConsumerGroupHeartbeat(it) => it.member_epoch > 0,
            Request::StreamsGroupHeartbeat(it) => it.member_epoch > 0,
            _ => false,
        };
        let call = Call { route: Route::new(&admission), ..call };
        let mut result = match (&admission.relay, request) {
            (Some(relay), Request::Produce(request)) => {
                Box::pin(super::produce::handle_relayed(&call, relay, request)).await
            }
            (_, request) => super::serve(call, request).await,
        };
        if let (Some(relay), HandlerResult::Response(Response::Fetch(response))) =
            (&admission.relay, &mut result)
        {
            relay.withhold_held_topics(response).await;
        }
        if admission.relay.as_ref().is_some_and(|relay| relay.has_version_mismatch()) {
            return HandlerResult::Close(VERSION_MISMATCH);
        }
        if let Some(relay) = &admission.relay {
            relay.add_throttle_time(&mut result);
        }
        drop(admission);
        if is_member {
            ask_to_rejoin(&mut result);
        }
        let precedes_transaction = match &result {
            HandlerResult::Response(Response::EndTxn(it)) => !it.error_code.is_error(),
            HandlerResult::Response(Response::InitProducerId(it)) => {
                is_transactional && !it.error_code.is_error()
            }
            _ => false,
        };
        if precedes_transaction {
            forwarder.delay_next_transaction().await;
        }
        result
    })
}

/// After a demotion, a move of local groups or a promotion with polled offsets, the coordinator may have only the offsets of a member's group. Clients
/// treat GROUP_ID_NOT_FOUND as fatal, but join again after UNKNOWN_MEMBER_ID.
fn ask_to_rejoin(result: &mut HandlerResult) {
    let code = match result {
        HandlerResult::Response(Response::ConsumerGroupHeartbeat(it)) => &mut it.error_code,
        HandlerResult::Response(Response::StreamsGroupHeartbeat(it)) => &mut it.error_code,
        _ => return,
    };
    if *code == ErrorCode::GROUP_ID_NOT_FOUND {
        *code = ErrorCode::UNKNOWN_MEMBER_ID;
    }
}
