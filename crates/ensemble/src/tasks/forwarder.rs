//! Carries what waits on this node to the quorum's leader, and tells it which sessions were heard of.
//!
//! Invariants: envelopes leave in the order of the asks and are answered in that order; at most [`IN_FLIGHT_MAX`] are under way; one that
//! got no answer is sent again, and the leader knows by the asks' numbers which it has seen, and whether one before them got lost.
use crate::core::Core;
use crate::order::{LeaderDecision, Outgoing, decode_verdict};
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

/// How many envelopes may be under way.
const IN_FLIGHT_MAX: usize = 8;
/// How many asks an envelope takes at most.
const FORWARDED_REQUESTS_MAX: usize = 1_000;
/// How many bytes an envelope takes, unless one ask alone is larger: all that are under way fit what a lane may hold.
const BYTES_MAX: usize = 4 << 20;
/// A leader that answers within this time is near: it is worth waiting for its answer before a few more asks are sent.
const NEAR_MS: u64 = 5;
/// So many reports go with asks between two heartbeats at most.
const REPORTS_PER_HEARTBEAT: u64 = 4;
/// The version of Envelope and of what is in it.
const VERSION: i16 = 0;

/// An envelope under way.
struct Flight {
    leader_epoch: i32,
    first: i64,
    count: usize,
    sent_ms: u64,
    /// When the last report left, with it or before it.
    reported_ms: u64,
    calling: PendingCall,
}

/// Forwards until stopped.
pub(crate) async fn run(core: Arc<Core>) {
    let mut flights: VecDeque<Flight> = VecDeque::new();
    let mut pause_until = tokio::time::Instant::now();
    let mut is_near = false;
    let mut heartbeat = tokio::time::interval(Duration::from_millis(lease::look_ms(&core.config)));
    heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut reports = Reports::new(lease::look_ms(&core.config) / REPORTS_PER_HEARTBEAT);
    let mut stopping = core.stopping();
    loop {
        if core.stopped() {
            return;
        }
        let following = core.order.following();
        if let Some((_, leader_epoch)) = following {
            // A leader that fell silent must not hold up the answers of its successor, which is asked for everything anew.
            let before = flights.len();
            flights.retain(|flight| flight.leader_epoch == leader_epoch);
            if flights.len() < before {
                core.state.forget_reports();
            }
        }
        let may_send = tokio::time::Instant::now() >= pause_until;
        while may_send && flights.len() < IN_FLIGHT_MAX {
            let asked = flights.back().filter(|_| is_near).map(|last| last.leader_epoch);
            let due = core.order.take_due(asked, FORWARDED_REQUESTS_MAX, BYTES_MAX);
            let Some(outgoing) = due else { break };
            let after = last_sent(&flights, outgoing.leader_epoch);
            let Some(flight) = send(&core, &mut reports, outgoing, after) else {
                // Where the leader is may not be known yet; asking again at once would keep this thread from learning it.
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
                reports.make_due();
                // The leader could otherwise mistake the node that has the ID for the duplicate, and stop it.
                let following = core.order.following().filter(|_| !core.replica.is_id_taken());
                if let Some((_, leader_epoch)) = following.filter(|_| flights.len() < IN_FLIGHT_MAX) {
                    let nothing = Outgoing { leader_epoch, first: 0, asks: Vec::new() };
                    flights.extend(send(&core, &mut reports, nothing, 0));
                }
            }
            answer = next_answer(&core, &mut flights) => {
                let now_ms = core.world.clock.monotonic_ms();
                is_near = answer.as_ref().is_some_and(|(flight, _)| now_ms - flight.sent_ms <= NEAR_MS);
                if let Some((flight, answer)) = answer
                    && !settle(&core, &flight, answer)
                {
                    reports.make_due();
                    // What was behind it on the same connection shares its fate, also behind a mere sign of life.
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

/// The oldest envelope's answer; waits for ever while none is under way.
async fn next_answer(
    core: &Core,
    flights: &mut VecDeque<Flight>,
) -> Option<(Flight, Option<ForwardedResults>)> {
    let Some(oldest) = flights.front_mut() else { return std::future::pending().await };
    let answer = (&mut oldest.calling).await;
    let flight = flights.pop_front()?;
    let verdicts = match answer {
        Ok(Response::Envelope(envelope)) if !envelope.error_code.is_error() => envelope
            .response_data
            .and_then(|data| kafka_wire::decode_prefixed::<ForwardedResults>(data).ok())
            .map(|(_, verdicts)| verdicts)
            .filter(|verdicts| !verdicts.error_code.is_error() && verdicts.verdicts.len() == flight.count),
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
    Some((flight, verdicts))
}

/// The number of the last ask under way to an epoch's leader; 0 if there is none.
fn last_sent(flights: &VecDeque<Flight>, leader_epoch: i32) -> i64 {
    let last = flights.iter().rfind(|flight| flight.count > 0 && flight.leader_epoch == leader_epoch);
    last.map_or(0, |flight| flight.first + flight.count as i64 - 1)
}

/// Sends an envelope, which the leader may take only after the ask number `after`; `None` if the leader is another one by now, or its address
/// is not known.
fn send(core: &Arc<Core>, reports: &mut Reports, outgoing: Outgoing, after: i64) -> Option<Flight> {
    let Outgoing { leader_epoch, first, asks } = outgoing;
    let leader = core.order.following().filter(|(_, epoch)| *epoch == leader_epoch);
    let Some(address) = leader.and_then(|(leader, _)| core.replica.address_of(leader)) else {
        if !asks.is_empty() {
            core.order.send_again([(leader_epoch, first)]);
        }
        return None;
    };
    let sent_ms = core.world.clock.monotonic_ms();
    let (heard_of, reported_ms) = reports.next(leader_epoch, sent_ms, || core.state.take_heard_of());
    let own = core.order.own();
    let message = ForwardedWrites {
        cluster_id: core.replica.cluster_id().as_deref().map(Str::from),
        node_id: own.node,
        incarnation: own.incarnation,
        leader_epoch,
        heard_of: heard_of.into_iter().map(|session| session.0).collect(),
        first_seq: first,
        after_seq: after,
        asks,
        reconfigs: Vec::new(),
        supported_level: core.config.supported_level.0,
    };
    let count = message.asks.len();
    let data = match kafka_wire::encode_prefixed(&message, VERSION) {
        Ok(data) => data,
        Err(error) => {
            // Requests were bounded on their way in, so that only a defect gets here.
            core.fail(format!("requests to the leader can't be encoded: {error}"));
            return None;
        }
    };
    let envelope = Request::Envelope(EnvelopeRequest { request_data: data, ..Default::default() });
    let calling = core.replica.forward(&address, VERSION, envelope)?;
    Some(Flight { leader_epoch, first, count, sent_ms, reported_ms, calling })
}

/// Takes an envelope's answer; false if there is none.
fn settle(core: &Arc<Core>, flight: &Flight, answer: Option<ForwardedResults>) -> bool {
    if let Some(response) = &answer {
        core.levels.report_leader(response.supported_level);
    }
    let verdicts: Option<Vec<LeaderDecision>> =
        answer.and_then(|answer| answer.verdicts.iter().map(decode_verdict).collect());
    let Some(verdicts) = verdicts else {
        if flight.count > 0 {
            core.order.send_again([(flight.leader_epoch, flight.first)]);
        }
        core.state.forget_reports();
        return false;
    };
    core.order.settle(&core.state, flight.leader_epoch, flight.first, verdicts, flight.reported_ms);
    true
}
