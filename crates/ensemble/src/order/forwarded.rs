//! Validates on the leader the requests that other nodes forward.
//!
//! Invariant: requests are validated in the order in which their node accepted them, without gaps and at most
//! once. Tested in `crates/ensemble/tests/suite/cluster.rs`.
use crate::log::Origin;
use crate::order::Order;
use crate::order::requests::{LeaderDecision, LeaderRequest};
use crate::order::sequencer::{Requester, Sequencer};
use crate::order::submission::expired;
use crate::state::{OpResult, Owner, Refusal, State};
use tree::{PasswordDigest, Request, SessionId, Tree};

/// A batch of requests that another node has forwarded.
pub(crate) struct Forwarded {
    /// The sending node and its incarnation.
    pub(crate) owner: Owner,
    /// The epoch of the leader to which the batch is addressed.
    pub(crate) leader_epoch: i32,
    /// The number of the preceding request, which the leader must already have seen; 0 if there is none.
    pub(crate) after: i64,
    /// The number of the first request.
    pub(crate) first: i64,
    /// The sessions that were active on the sending node.
    pub(crate) touched_sessions: Vec<SessionId>,
    pub(crate) requests: Vec<LeaderRequest>,
}

/// Why a whole batch was rejected.
pub(crate) enum ForwardRejection {
    /// This node is not the leader of that epoch.
    NotLeading,
    /// Earlier requests were lost or delayed.
    Gap,
    /// The node must stop.
    Failed(String),
}

impl Order {
    /// Validates and sequences a batch of forwarded requests, in order.
    pub(crate) fn decide_forwarded(
        &self,
        state: &State,
        forwarded: Forwarded,
    ) -> Result<Vec<LeaderDecision>, ForwardRejection> {
        let Forwarded { owner, leader_epoch, after, first, touched_sessions, requests } = forwarded;
        let origin = |number| Origin { node: owner.node, incarnation: owner.incarnation, number };
        let mut sequencer = self.sequencer.lock();
        if sequencer.epoch() != Some(leader_epoch) {
            return Err(ForwardRejection::NotLeading);
        }
        if !sequencer.has_seen(origin(after)) {
            base::mark!("ensemble.forwarded_requests_have_gap");
            // Accepting these would mark the missing earlier requests as seen. The sender resends all of them.
            return Err(ForwardRejection::Gap);
        }
        state.touch_sessions(touched_sessions, owner);
        let (reading, time_ms) = (state.read(), self.clock.wall_ms());
        let mut decisions = Vec::with_capacity(requests.len());
        for (number, request) in (first..).zip(&requests) {
            let origin = origin(number);
            let decision = match sequencer.mark_seen(origin) {
                true => self.decide_request(&mut sequencer, state, &reading.tree, time_ms, origin, request),
                false => {
                    base::mark!("ensemble.forwarded_request_is_duplicate");
                    Ok(LeaderDecision::Seen { position: sequencer.next_offset() })
                }
            };
            decisions.push(decision.map_err(ForwardRejection::Failed)?);
        }
        Ok(decisions)
    }

    fn decide_request(
        &self,
        sequencer: &mut Sequencer,
        state: &State,
        tree: &Tree,
        time_ms: i64,
        origin: Origin,
        leader_request: &LeaderRequest,
    ) -> Result<LeaderDecision, String> {
        let owner = Owner { node: origin.node, incarnation: origin.incarnation };
        let position = sequencer.next_offset();
        match leader_request {
            LeaderRequest::Sync => {
                sequencer.note_sync(state.announced());
                Ok(LeaderDecision::Reply { position, result: Ok(Vec::new()) })
            }
            LeaderRequest::Attach { session, password_sha256 } => {
                self.measures.revalidations.add(1);
                let result = attach_remote(sequencer, state, tree, *session, password_sha256, owner);
                Ok(LeaderDecision::Reply { position, result })
            }
            LeaderRequest::Write { session, auth, request } => {
                if let Some(session) = *session
                    && !state.claim(session, owner)
                {
                    return Ok(LeaderDecision::Reply { position, result: Err(Refusal::SessionMoved) });
                }
                if let Request::CloseSession { id } = request {
                    state.mark_closing(*id);
                }
                let requester =
                    Requester { session: *session, auth, time_ms, options: &self.context.options };
                sequencer.submit_forwarded(tree, &requester, request, origin)
            }
        }
    }
}

/// Moves a session to a connection on another node. A connection on this node loses it.
fn attach_remote(
    sequencer: &Sequencer,
    state: &State,
    tree: &Tree,
    session: SessionId,
    password_sha256: &PasswordDigest,
    owner: Owner,
) -> Result<Vec<OpResult>, Refusal> {
    if !sequencer.session_open(tree, session) {
        return Err(expired());
    }
    match tree.session(session) {
        Some(known) if known.password_sha256 == *password_sha256 => {}
        Some(_) => return Err(expired()),
        // The session's creation is committed but not yet applied here; the client retries.
        None => return Err(Refusal::NotServing),
    }
    state.attach_remote(session, owner);
    Ok(Vec::new())
}
