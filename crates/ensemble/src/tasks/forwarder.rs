//! Forwards this node's pending requests to the quorum leader, and reports which sessions were active.
//!
//! Invariants: envelopes are sent in request order, and their responses arrive in that order. At most [`IN_FLIGHT_MAX`] are in
//! flight. An envelope without a response is resent; the leader uses the request numbers to detect duplicates and gaps.
//! Tested in `crates/ensemble/tests/suite/cluster.rs`.
use crate::core::Core;
use crate::order::{LeaderDecision, Outgoing, decode_decision};
use crate::tasks::lease;
use crate::tasks::reports::Reports;
use kafka_wire::messages::EnvelopeRequest;
use kafka_wire::messages::forwarded::{ForwardedResults, ForwardedWrites};
use kafka_wire::{ErrorCode, Request, Response, Str};
use net::PendingCall;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::MissedTickBehavior;

/// The maximum number of in-flight envelopes.
const IN_FLIGHT_MAX: usize = 256;
/// The maximum number of requests in an envelope.
const FORWARDED_REQUESTS_MAX: usize = 1_000;
/// The maximum size of an envelope, unless a single request is larger.
const BYTES_MAX: usize = 4 << 20;
/// No envelope is sent while this much is in flight, so that all fit within a lane's limit.
const IN_FLIGHT_BYTES_MAX: usize = 7 * BYTES_MAX;
/// From this many envelopes in flight on, a node with a near leader waits for a response.
const IN_FLIGHT_NEAR_MAX: usize = 8;
/// If the leader responds within this time, it is worth waiting for the response before sending a few more requests.
const NEAR_MS: u64 = 5;
/// The maximum number of session reports sent with requests between two heartbeats.
const REPORTS_PER_HEARTBEAT: u64 = 4;
/// The version of Envelope and of its payload.
const VERSION: i16 = 0;

struct InFlightEnvelope {
    leader_epoch: i32,
    first: i64,
    count: usize,
    bytes: usize,
    sent_ms: u64,
    /// When the last session report was sent, in this envelope or an earlier one.
    reported_ms: u64,
    calling: PendingCall,
}

/// Forwards until stopped.
pub(crate) async fn run(core: Arc<Core>) {
    let mut flights: VecDeque<InFlightEnvelope> = VecDeque::new();
    let mut pause_until = tokio::time::Instant::now();
    let mut is_near = false;
    let mut is_distant = false;
    let mut heartbeat = tokio::time::interval(Duration::from_millis(lease::check_interval_ms(&core.config)));
    heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut reports = Reports::new(lease::check_interval_ms(&core.config) / REPORTS_PER_HEARTBEAT);
    let mut stopping = core.stopping();
    let mut followed_epoch = None;
    loop {
        if core.stopped() {
            return;
        }
        let following = core.order.following();
        if let Some((_, leader_epoch)) = following {
            // An unresponsive leader must not delay the responses of its successor, to which everything is resent.
            let before = flights.len();
            flights.retain(|flight| flight.leader_epoch == leader_epoch);
            if flights.len() < before {
                core.state.forget_reports();
            }
            // The election has used up a part of the lease, and a former leader has little left.
            if followed_epoch.replace(leader_epoch) != Some(leader_epoch) && core.order.service().is_on() {
                heartbeat.reset_immediately();
            }
        }
        let may_send = tokio::time::Instant::now() >= pause_until;
        while may_send && has_room(&flights, is_distant) {
            let gathers = if is_distant { flights.len() >= IN_FLIGHT_MAX / 2 } else { is_near };
            let requested_epoch = flights.back().filter(|_| gathers).map(|last| last.leader_epoch);
            let due = core.order.take_due(requested_epoch, FORWARDED_REQUESTS_MAX, BYTES_MAX);
            let Some(outgoing) = due else { break };
            let after = last_sent(&flights, outgoing.leader_epoch);
            let Some(flight) = send(&core, &mut reports, outgoing, after) else {
                // The leader's address may still be unknown. Retrying immediately would keep this thread from learning it.
                let backoff = Duration::from_millis(core.config.cluster.retry_backoff_ms);
                pause_until = tokio::time::Instant::now() + backoff;
                break;
            };
            flights.push_back(flight);
        }
        let is_paused = tokio::time::Instant::now() < pause_until;
        tokio::select! {
            () = core.wakes.until_forward() => {}
            () = tokio::time::sleep_until(pause_until), if is_paused => {}
            _ = heartbeat.tick() => {
                is_distant = core.replica.has_distant_leader();
                reports.make_due();
                // The leader could otherwise mistake the node that has the ID for the duplicate, and stop it.
                let following = core.order.following().filter(|_| !core.replica.is_id_taken());
                if let Some((_, leader_epoch)) = following.filter(|_| has_room(&flights, is_distant)) {
                    let nothing = Outgoing { leader_epoch, first: 0, requests: Vec::new() };
                    flights.extend(send(&core, &mut reports, nothing, 0));
                }
            }
            response = next_response(&core, &mut flights) => {
                let now_ms = core.world.clock.monotonic_ms();
                is_near = response.as_ref().is_some_and(|(flight, _)| now_ms - flight.sent_ms <= NEAR_MS);
                if let Some((flight, response)) = response
                    && !settle(&core, &flight, response)
                {
                    reports.make_due();
                    // Later envelopes on the same connection are lost too, even if this one was only a heartbeat.
                    let lost = flights.drain(..).filter(|flight| flight.count > 0);
                    core.order.send_again(lost.map(|flight| (flight.leader_epoch, flight.first)));
                    let backoff = Duration::from_millis(core.config.cluster.retry_backoff_ms);
                    pause_until = tokio::time::Instant::now() + backoff;
                }
            }
            _ = stopping.changed() => {}
        }
    }
}

/// Whether another envelope may be sent.
fn has_room(flights: &VecDeque<InFlightEnvelope>, is_distant: bool) -> bool {
    flights.len() < if is_distant { IN_FLIGHT_MAX } else { IN_FLIGHT_NEAR_MAX }
        && flights.iter().map(|flight| flight.bytes).sum::<usize>() < IN_FLIGHT_BYTES_MAX
}

/// The response to the oldest envelope. Never completes while none is in flight.
async fn next_response(
    core: &Core,
    flights: &mut VecDeque<InFlightEnvelope>,
) -> Option<(InFlightEnvelope, Option<ForwardedResults>)> {
    let Some(oldest) = flights.front_mut() else { return std::future::pending().await };
    let response = (&mut oldest.calling).await;
    let flight = flights.pop_front()?;
    let decisions = match response {
        Ok(Response::Envelope(envelope)) if !envelope.error_code.is_error() => envelope
            .response_data
            .and_then(|data| kafka_wire::decode_prefixed::<ForwardedResults>(data).ok())
            .map(|(_, decisions)| decisions)
            .filter(|decisions| {
                !decisions.error_code.is_error() && decisions.decisions.len() == flight.count
            }),
        Ok(Response::Envelope(envelope)) if envelope.error_code == ErrorCode::DUPLICATE_VOTER => {
            let node = core.config.node_id;
            core.fail(format!(
                "another process is running as node {node}; each node needs its own ID and data directory"
            ));
            None
        }
        Ok(_) => None,
        Err(error) => {
            tracing::debug!(%error, "cannot forward requests to the leader");
            None
        }
    };
    Some((flight, decisions))
}

/// The number of the last request in flight to an epoch's leader; 0 if there is none.
fn last_sent(flights: &VecDeque<InFlightEnvelope>, leader_epoch: i32) -> i64 {
    let last = flights.iter().rfind(|flight| flight.count > 0 && flight.leader_epoch == leader_epoch);
    last.map_or(0, |flight| flight.first + flight.count as i64 - 1)
}

/// Sends an envelope that the leader may accept only after request number `after`. Returns `None` if the leader has changed or
/// its address is unknown.
fn send(core: &Arc<Core>, reports: &mut Reports, outgoing: Outgoing, after: i64) -> Option<InFlightEnvelope> {
    let Outgoing { leader_epoch, first, requests } = outgoing;
    let leader = core.order.following().filter(|(_, epoch)| *epoch == leader_epoch);
    let Some(address) = leader.and_then(|(leader, _)| core.replica.address_of(leader)) else {
        if !requests.is_empty() {
            core.order.send_again([(leader_epoch, first)]);
        }
        return None;
    };
    let sent_ms = core.world.clock.monotonic_ms();
    let (touched_sessions, reported_ms) =
        reports.next(leader_epoch, sent_ms, || core.state.take_touched_sessions());
    let own = core.order.own();
    let message = ForwardedWrites {
        cluster_id: core.replica.cluster_id().as_deref().map(Str::from),
        node_id: own.node,
        incarnation: own.incarnation,
        leader_epoch,
        touched_sessions: touched_sessions.into_iter().map(|session| session.0).collect(),
        first_seq: first,
        after_seq: after,
        requests,
        reconfigs: Vec::new(),
        supported_level: core.config.supported_level.0,
    };
    let count = message.requests.len();
    let data = match kafka_wire::encode_prefixed(&message, VERSION) {
        Ok(data) => data,
        Err(error) => {
            // Request sizes were limited on arrival, so only a bug gets here.
            core.fail(format!("requests to the leader can't be encoded: {error}"));
            return None;
        }
    };
    let bytes = data.len();
    let envelope = Request::Envelope(EnvelopeRequest { request_data: data, ..Default::default() });
    let calling = core.replica.forward(&address, VERSION, envelope)?;
    Some(InFlightEnvelope { leader_epoch, first, count, bytes, sent_ms, reported_ms, calling })
}

/// Handles the response to an envelope. Returns false if there is none.
fn settle(core: &Arc<Core>, flight: &InFlightEnvelope, reply: Option<ForwardedResults>) -> bool {
    let decisions: Option<Vec<LeaderDecision>> =
        reply.and_then(|reply| reply.decisions.iter().map(decode_decision).collect());
    let Some(decisions) = decisions else {
        if flight.count > 0 {
            core.order.send_again([(flight.leader_epoch, flight.first)]);
        }
        core.state.forget_reports();
        return false;
    };
    core.order.settle(&core.state, flight.leader_epoch, flight.first, decisions, flight.reported_ms);
    true
}
