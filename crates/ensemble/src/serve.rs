//! Serves requests from the other nodes of the ensemble, and quorum requests from admin tools.
use crate::core::Core;
use crate::ensemble::Ensemble;
use crate::members;
use crate::order::{ForwardRejection, Forwarded, LeaderDecision, decode_leader_requests, encode_decision};
use crate::replica::{Correction, ErrorResponder, QuorumRequest, request_level, response_level};
use crate::state::Owner;
use crate::timeline::Timeline;
use kafka_wire::messages::fetch::FetchTiming;
use kafka_wire::messages::forwarded::{ForwardedResults, ForwardedWrites};
use kafka_wire::messages::node_query::{self, NodeQuery, NodeReport};
use kafka_wire::messages::{EnvelopeRequest, EnvelopeResponse};
use kafka_wire::{ErrorCode, Request, Response};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tree::SessionId;

/// The version of an Envelope's payload.
const VERSION: i16 = 0;

/// Responds to another node's query about this one.
pub type NodeQueryHandler = Box<dyn Fn(&Ensemble, NodeQuery) -> NodeReport + Send + Sync>;

impl Ensemble {
    /// Sets the handler of [`NodeQuery`], once. Without one the node responds with INVALID_REQUEST.
    pub fn serve_node_queries(&self, handler: NodeQueryHandler) {
        self.core.node_queries.get_or_init(|| handler);
    }

    #[cold]
    fn serve_node_query(&self, envelope: EnvelopeRequest) -> EnvelopeResponse {
        let query = kafka_wire::decode_prefixed(envelope.request_data).ok();
        let response_data = self.core.node_queries.get().zip(query).and_then(|(handler, (_, query))| {
            let report = NodeReport { has_data: self.core.log.end() > 0, ..handler(self, query) };
            kafka_wire::encode_prefixed(&report, node_query::VERSION).ok()
        });
        let error_code = if response_data.is_some() { ErrorCode::NONE } else { ErrorCode::INVALID_REQUEST };
        EnvelopeResponse { response_data, error_code }
    }

    /// Handles a request from another node or an admin tool: Vote, BeginQuorumEpoch, EndQuorumEpoch, a replica's Fetch of the
    /// znode log, FetchSnapshot, DescribeQuorum, AddRaftVoter, RemoveRaftVoter, UpdateRaftVoter and Envelope. Works before the
    /// node serves clients.
    pub async fn serve_peer(&self, request: Request, version: i16) -> Response {
        if let Request::Envelope(envelope) = request {
            if envelope.request_data.starts_with(&node_query::VERSION.to_be_bytes()) {
                return Response::Envelope(self.serve_node_query(envelope));
            }
            return Response::Envelope(serve_envelope(&self.core, envelope).await);
        }
        let refuser = ErrorResponder::of(&request);
        self.with_level(
            serve_quorum(&self.core, request, version).await.unwrap_or_else(|error| refuser.with(error)),
        )
    }

    fn with_level(&self, mut response: Response) -> Response {
        if let Some(level) = response_level(&mut response) {
            *level = self.core.config.supported_level.0;
        }
        response
    }

    /// Rejects an inter-node request that arrived on a connection not trusted as a node's. A node that is discovering the cluster
    /// learns the leader and its address. Nothing else is revealed or changed.
    pub fn reject_non_peer(&self, request: Request, version: i16) -> Response {
        self.with_level(self.core.replica.reject_non_peer(request, version))
    }

    /// Whether other nodes may connect to this one on one of these ports.
    pub fn is_advertised_at(&self, ports: &[u16]) -> bool {
        self.core.replica.is_advertised_at(ports)
    }

    /// The quorum's leader, as far as this node knows.
    pub fn leader(&self) -> Option<i32> {
        self.core.replica.standing().leader
    }

    /// The address of a node of the quorum, if known.
    pub fn address_of(&self, node: i32) -> Option<net::Address> {
        self.core.replica.address_of(node)
    }

    /// Sets the cluster ID, once it is known. From then on, requests from nodes of other clusters are rejected.
    pub fn belongs_to(&self, cluster_id: &str) {
        self.core.replica.belongs_to(cluster_id);
    }
}

async fn serve_quorum(core: &Arc<Core>, mut request: Request, version: i16) -> Result<Response, ErrorCode> {
    let begun_us = core.world.clock.monotonic_us();
    let level = request_level(&mut request).copied();
    let parsed = core.replica.parse(request)?;
    if level.is_some_and(|level| !core.admits(parsed.sender(), level)) {
        return Err(ErrorCode::UNSUPPORTED_VERSION);
    }
    let room = parsed.room();
    let (waiting, correction) = hand_over(core, parsed)?;
    // The sender is dropped when the node stops or installs a snapshot.
    let reply = waiting.await.map_err(|_| ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
    let mut response = core.replica.complete(&core.log, version, reply, room)?;
    if let Some(correction) = correction {
        correction.apply(&mut response);
    }
    if let Response::Fetch(fetch) = &mut response {
        fetch.timing = FetchTiming::between(begun_us, core.world.clock.monotonic_us());
    }
    Ok(response)
}

/// Sends a request to the local quorum. Returns `None` if the node stops before it responds.
pub(crate) async fn call_quorum(
    core: &Arc<Core>,
    request: quorum::message::Request,
) -> Option<quorum::message::Response> {
    hand_over(core, QuorumRequest::own(request)).ok()?.0.await.ok()
}

/// Passes a request to the quorum and returns a receiver for the response.
fn hand_over(
    core: &Arc<Core>,
    mut request: QuorumRequest,
) -> Result<(oneshot::Receiver<quorum::message::Response>, Option<Correction>), ErrorCode> {
    if core.stopped() {
        return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
    }
    let mut turn = core.replica.turn(&core.log);
    // Append everything sequenced so far, so that the fetch includes it.
    let appended = if request.is_fetch() { core.append_queued(&mut turn) } else { Ok(()) };
    let has_timeline = || Timeline::of(&core.state.read().tree).is_some();
    let correction = if appended.is_ok() { turn.examine(&mut request, has_timeline)? } else { None };
    let (event, receiver) = turn.request_event(request);
    let done = appended.and_then(|()| core.wakes.with_inline_apply(|| core.step_locked(&mut turn, event)));
    drop(turn);
    if let Err(error) = done {
        core.fail(error);
        return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
    }
    if core.wakes.is_behind(core.state.announced()) {
        let applying = core.clone();
        let apply = move || applying.apply_if_lightly_loaded().unwrap_or_else(|error| applying.fail(error));
        if core.order.outstanding() <= 1 {
            // A single write costs less to apply than a task costs to wake.
            apply();
        } else {
            // The response goes out first: other nodes' clients wait for it.
            core.runtime.spawn(async move { apply() });
        }
    }
    Ok((receiver, correction))
}

async fn serve_envelope(core: &Arc<Core>, envelope: EnvelopeRequest) -> EnvelopeResponse {
    let refuse = |error| EnvelopeResponse { error_code: error, ..Default::default() };
    let Ok((_, mut forwarded)) = kafka_wire::decode_prefixed::<ForwardedWrites>(envelope.request_data) else {
        return refuse(ErrorCode::INVALID_REQUEST);
    };
    if !core.replica.is_of_this_cluster(forwarded.cluster_id.as_deref()) {
        return refuse(ErrorCode::INCONSISTENT_CLUSTER_ID);
    }
    if !core.admits_forwarded(forwarded.node_id, forwarded.supported_level) {
        return refuse(ErrorCode::UNSUPPORTED_VERSION);
    }
    let epoch = forwarded.leader_epoch;
    if !until_leading(core, epoch).await {
        return refuse(ErrorCode::NOT_CONTROLLER);
    }
    if forwarded.requests.is_empty() && forwarded.reconfigs.is_empty() && is_duplicate(core, &forwarded) {
        return refuse(ErrorCode::DUPLICATE_VOTER);
    }
    core.levels.report(forwarded.node_id, forwarded.supported_level, epoch, core.world.clock.monotonic_ms());
    let message = match forwarded.reconfigs.pop() {
        Some(reconfig) => members::serve(core, epoch, reconfig).await,
        None => match decide_and_confirm(core, forwarded).await {
            Ok(decisions) => ForwardedResults {
                error_code: ErrorCode::NONE,
                decisions: decisions.iter().map(encode_decision).collect(),
                supported_level: core.config.supported_level.0,
            },
            Err(error) => return refuse(error),
        },
    };
    match kafka_wire::encode_prefixed(&message, VERSION) {
        Ok(data) => EnvelopeResponse { response_data: Some(data), error_code: ErrorCode::NONE },
        Err(_) => refuse(ErrorCode::UNKNOWN_SERVER_ERROR),
    }
}

/// Whether a heartbeat is from a second process with the ID of a running node.
fn is_duplicate(core: &Core, heartbeat: &ForwardedWrites) -> bool {
    let (own, node, incarnation) = (core.order.own(), heartbeat.node_id, heartbeat.incarnation);
    match node == own.node {
        true => incarnation != own.incarnation,
        false => core.duplicates.is_duplicate(node, incarnation, core.world.clock.monotonic_ms()),
    }
}

/// Waits until this node is the leader of the epoch and accepts writes. A newly elected node needs a moment.
async fn until_leading(core: &Core, epoch: i32) -> bool {
    let time_limit = Duration::from_millis(core.config.cluster.request_timeout_ms / 2);
    let mut leading = core.order.subscribe_leading();
    let mut stopping = core.stopping();
    tokio::select! {
        led = tokio::time::timeout(time_limit, leading.wait_for(|leading| leading.is_some_and(|it| it >= epoch))) => {
            matches!(led, Ok(Ok(it)) if *it == Some(epoch))
        }
        _ = stopping.wait_for(|stopping| *stopping) => false,
    }
}

/// Sequences the requests in an envelope. Results that depend on the local tree are returned only once leadership is confirmed.
async fn decide_and_confirm(
    core: &Arc<Core>,
    message: ForwardedWrites,
) -> Result<Vec<LeaderDecision>, ErrorCode> {
    let epoch = message.leader_epoch;
    let decisions = decide_all(core, message)?;
    let depends_on_tree = decisions.iter().any(|decision| matches!(decision, LeaderDecision::Reply { .. }));
    match !depends_on_tree || core.order.wait_for_leadership_confirmation(epoch).await {
        true => Ok(decisions),
        false => Err(ErrorCode::NOT_CONTROLLER),
    }
}

/// Sequences the requests in an envelope, in order.
fn decide_all(core: &Arc<Core>, message: ForwardedWrites) -> Result<Vec<LeaderDecision>, ErrorCode> {
    let forwarded = Forwarded {
        owner: Owner { node: message.node_id, incarnation: message.incarnation },
        leader_epoch: message.leader_epoch,
        after: message.after_seq,
        first: message.first_seq,
        touched_sessions: message.touched_sessions.into_iter().map(SessionId).collect(),
        requests: decode_leader_requests(message.requests).ok_or(ErrorCode::INVALID_REQUEST)?,
    };
    match core.order.decide_forwarded(&core.state, forwarded) {
        Ok(decisions) => {
            core.dispatch_queued();
            Ok(decisions)
        }
        Err(ForwardRejection::NotLeading) => Err(ErrorCode::NOT_CONTROLLER),
        Err(ForwardRejection::Gap) => Err(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER),
        Err(ForwardRejection::Failed(reason)) => {
            core.fail(reason);
            Err(ErrorCode::UNKNOWN_SERVER_ERROR)
        }
    }
}
