//! Accepts the writes of this node's clients and of the server itself. A leader validates them; another node
//! queues them for the leader.
//!
//! Each method returns whether a transaction was queued for the log. An error means that the node must stop.
use crate::order::Order;
use crate::order::requests::LeaderRequest;
use crate::order::sequencer::{Requester, Sequencer, Submitted};
use crate::state::{Completion, Identities, OpResult, Reading, Refusal, State, WatcherId, complete};
use std::sync::Arc;
use tree::{AuthId, PasswordDigest, Refused, Request, SessionId, TreeError};

/// The error for a session that does not exist.
pub(in crate::order) fn expired() -> Refusal {
    Refusal::Tree(Refused { error: TreeError::SessionExpired, index: 0 })
}

impl Order {
    /// Submits a write from a session or, without a session, from the server or a producer to `__znodes`.
    pub(crate) fn submit(
        &self,
        state: &State,
        session: Option<SessionId>,
        auth: &[AuthId],
        request: Request,
        done: Completion,
    ) -> Result<bool, String> {
        let mut sequencer = self.sequencer.lock();
        if sequencer.epoch().is_some() {
            return self.decide(&mut sequencer, state, session, auth, &request, done);
        }
        let leader_request = LeaderRequest::Write { session, auth: Arc::new(auth.to_vec()), request };
        self.forward_to_leader(&mut sequencer, state, leader_request, done);
        Ok(false)
    }

    /// Submits consecutive writes from one connection of the session. They share the locks and the timestamp, because the locked
    /// data would otherwise move between CPUs with each write.
    pub(crate) fn submit_from(
        &self,
        state: &State,
        (session, connection): (SessionId, WatcherId),
        auth: &Identities,
        writes: Vec<(Request, Completion)>,
    ) -> Result<bool, String> {
        // Check under the sequencer lock, so that no write is ordered after a lost write or after the session has moved.
        let mut sequencer = self.sequencer.lock();
        let writer = || state.writer(session, connection);
        if sequencer.epoch().is_some() {
            let requester = writer().map(|session| self.requester(session, auth));
            let (reading, mut has_queued) = (state.read(), false);
            for (request, done) in writes {
                match &requester {
                    Ok(requester) => {
                        has_queued |= self.decide_at(&mut sequencer, &reading, requester, &request, done)?
                    }
                    Err(refusal) => complete(done, &reading.view(), Err(*refusal)),
                }
            }
            return Ok(has_queued);
        }
        // Any of these may be lost, which closes the connection for the writes after it.
        for (request, done) in writes {
            match writer() {
                Ok(session) => {
                    let leader_request = LeaderRequest::Write { session, auth: auth.clone(), request };
                    self.forward_to_leader(&mut sequencer, state, leader_request, done);
                }
                Err(refusal) => complete(done, &state.read().view(), Err(refusal)),
            }
        }
        Ok(false)
    }

    /// Submits a write that this node decided on as the leader of `epoch`. If that epoch is over, the write is dropped rather
    /// than forwarded: the next leader has newer liveness information and decides for itself.
    pub(crate) fn submit_in_epoch(
        &self,
        state: &State,
        epoch: i32,
        request: &Request,
        done: Completion,
    ) -> Result<bool, String> {
        let mut sequencer = self.sequencer.lock();
        if sequencer.epoch() != Some(epoch) {
            return Ok(false);
        }
        self.decide(&mut sequencer, state, None, &[], request, done)
    }

    /// Validates and sequences a write on the leader.
    pub(in crate::order) fn decide(
        &self,
        sequencer: &mut Sequencer,
        state: &State,
        session: Option<SessionId>,
        auth: &[AuthId],
        request: &Request,
        done: Completion,
    ) -> Result<bool, String> {
        self.decide_at(sequencer, &state.read(), &self.requester(session, auth), request, done)
    }

    /// A requester with the current time.
    fn requester<'a>(&'a self, session: Option<SessionId>, auth: &'a [AuthId]) -> Requester<'a> {
        Requester { session, auth, time_ms: self.clock.wall_ms(), options: &self.context.options }
    }

    fn decide_at(
        &self,
        sequencer: &mut Sequencer,
        reading: &Reading<'_>,
        requester: &Requester<'_>,
        request: &Request,
        done: Completion,
    ) -> Result<bool, String> {
        match sequencer.submit(&reading.tree, requester, request, done) {
            Submitted::Queued => Ok(true),
            Submitted::Reply(result, done) => {
                self.respond_at(sequencer, reading, result, done);
                Ok(false)
            }
            Submitted::Fatal(reason) => Err(reason),
        }
    }

    /// Queues a request for the leader. A standalone node has no leader to wait for.
    fn forward_to_leader(
        &self,
        sequencer: &mut Sequencer,
        state: &State,
        request: LeaderRequest,
        done: Completion,
    ) {
        let refused = match self.context.is_standalone || self.service.is_over() {
            true => Some(done),
            false => sequencer.forwards.push(request, done).err(),
        };
        match refused {
            None if sequencer.forwards.is_due() => self.wakes.forward(),
            None => {}
            Some(done) => complete(done, &state.read().view(), Err(Refusal::NotServing)),
        }
    }

    /// Calls back once everything submitted earlier, on any node, is applied here.
    pub(crate) fn sync(&self, state: &State, done: Completion) {
        let mut sequencer = self.sequencer.lock();
        match sequencer.epoch() {
            None => self.forward_to_leader(&mut sequencer, state, LeaderRequest::Sync, done),
            Some(_) => {
                sequencer.note_sync(state.announced());
                self.respond(&mut sequencer, state, Ok(Vec::new()), done);
            }
        }
    }

    /// Checks with the leader whether a session may be attached here. Calls back once the tree contains the session.
    pub(crate) fn attach(
        &self,
        state: &State,
        session: SessionId,
        password_sha256: PasswordDigest,
        done: Completion,
    ) {
        let mut sequencer = self.sequencer.lock();
        match sequencer.epoch() {
            None => self.forward_to_leader(
                &mut sequencer,
                state,
                LeaderRequest::Attach { session, password_sha256 },
                done,
            ),
            Some(_) => self.attach_local(&mut sequencer, state, session, done),
        }
    }

    /// On the leader, decides whether a session may be attached to a local connection.
    pub(in crate::order) fn attach_local(
        &self,
        sequencer: &mut Sequencer,
        state: &State,
        session: SessionId,
        done: Completion,
    ) {
        let is_open = sequencer.session_open(&state.read().tree, session);
        let result = if is_open { Ok(Vec::new()) } else { Err(expired()) };
        self.respond(sequencer, state, result, done);
    }

    /// Completes a request that has no transaction, after everything in flight and once leadership is confirmed.
    pub(in crate::order) fn respond(
        &self,
        sequencer: &mut Sequencer,
        state: &State,
        result: Result<Vec<OpResult>, Refusal>,
        done: Completion,
    ) {
        self.respond_at(sequencer, &state.read(), result, done);
    }

    fn respond_at(
        &self,
        sequencer: &mut Sequencer,
        reading: &Reading<'_>,
        result: Result<Vec<OpResult>, Refusal>,
        done: Completion,
    ) {
        if let Some((result, done)) =
            sequencer.respond_later(result, done, self.leadership_unconfirmed_since())
        {
            complete(done, &reading.view(), result);
        }
    }
}
