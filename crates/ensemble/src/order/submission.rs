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

/// The answer to whoever wants a session that is not there.
pub(in crate::order) fn expired() -> Refusal {
    Refusal::Tree(Refused { error: TreeError::SessionExpired, index: 0 })
}

impl Order {
    /// Takes a write of a session or, without one, of the server or of a producer to `__znodes`.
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
            return self.judge(&mut sequencer, state, session, auth, &request, done);
        }
        let ask = LeaderRequest::Write { session, auth: Arc::new(auth.to_vec()), request };
        self.ask_leader(&mut sequencer, state, ask, done);
        Ok(false)
    }

    /// Takes writes that came through a connection of the session, one right behind the other. They share the locks and the time: what the
    /// locks guard would go from processor to processor with each write otherwise.
    pub(crate) fn submit_from(
        &self,
        state: &State,
        (session, connection): (SessionId, WatcherId),
        auth: &Identities,
        writes: Vec<(Request, Completion)>,
    ) -> Result<bool, String> {
        // Under the lock that orders writes: nothing may come behind a lost write, or behind the session's move.
        let mut sequencer = self.sequencer.lock();
        let writer = || state.writer(session, connection);
        if sequencer.epoch().is_some() {
            let asker = writer().map(|session| self.asker(session, auth));
            let (reading, mut has_queued) = (state.read(), false);
            for (request, done) in writes {
                match &asker {
                    Ok(asker) => {
                        has_queued |= self.judge_at(&mut sequencer, &reading, asker, &request, done)?
                    }
                    Err(refusal) => complete(done, &reading.view(), Err(*refusal)),
                }
            }
            return Ok(has_queued);
        }
        // Any of these may get lost, which ends the connection for those behind it.
        for (request, done) in writes {
            match writer() {
                Ok(session) => {
                    let ask = LeaderRequest::Write { session, auth: auth.clone(), request };
                    self.ask_leader(&mut sequencer, state, ask, done);
                }
                Err(refusal) => complete(done, &state.read().view(), Err(refusal)),
            }
        }
        Ok(false)
    }

    /// Takes what this node has decided as the leader of `epoch`. It is dropped once that is over, and not forwarded: the next leader judges for
    /// itself, and knows better who is alive.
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
        self.judge(&mut sequencer, state, None, &[], request, done)
    }

    /// Judges a write, as the leader.
    pub(in crate::order) fn judge(
        &self,
        sequencer: &mut Sequencer,
        state: &State,
        session: Option<SessionId>,
        auth: &[AuthId],
        request: &Request,
        done: Completion,
    ) -> Result<bool, String> {
        self.judge_at(sequencer, &state.read(), &self.asker(session, auth), request, done)
    }

    /// Somebody who asks now.
    fn asker<'a>(&'a self, session: Option<SessionId>, auth: &'a [AuthId]) -> Requester<'a> {
        Requester { session, auth, time_ms: self.clock.wall_ms(), options: &self.place.options }
    }

    fn judge_at(
        &self,
        sequencer: &mut Sequencer,
        reading: &Reading<'_>,
        asker: &Requester<'_>,
        request: &Request,
        done: Completion,
    ) -> Result<bool, String> {
        match sequencer.submit(&reading.tree, asker, request, done) {
            Submitted::Queued => Ok(true),
            Submitted::Answer(result, done) => {
                self.answer_at(sequencer, reading, result, done);
                Ok(false)
            }
            Submitted::Fatal(reason) => Err(reason),
        }
    }

    /// Keeps an ask for the leader. A node that is alone has none to wait for.
    fn ask_leader(&self, sequencer: &mut Sequencer, state: &State, ask: LeaderRequest, done: Completion) {
        let refused = match self.place.is_alone || self.service.is_over() {
            true => Some(done),
            false => sequencer.forwards.push(ask, done).err(),
        };
        match refused {
            None if sequencer.forwards.is_due() => self.wakes.forward(),
            None => {}
            Some(done) => complete(done, &state.read().view(), Err(Refusal::NotServing)),
        }
    }

    /// Calls back once everything that was submitted before, anywhere, is applied here.
    pub(crate) fn sync(&self, state: &State, done: Completion) {
        let mut sequencer = self.sequencer.lock();
        match sequencer.epoch() {
            None => self.ask_leader(&mut sequencer, state, LeaderRequest::Sync, done),
            Some(_) => {
                sequencer.note_sync(state.announced());
                self.answer(&mut sequencer, state, Ok(Vec::new()), done);
            }
        }
    }

    /// Asks the leader whether a session may be attached here; calls back once the tree shows the session.
    pub(crate) fn attach(
        &self,
        state: &State,
        session: SessionId,
        password_sha256: PasswordDigest,
        done: Completion,
    ) {
        let mut sequencer = self.sequencer.lock();
        match sequencer.epoch() {
            None => self.ask_leader(
                &mut sequencer,
                state,
                LeaderRequest::Attach { session, password_sha256 },
                done,
            ),
            Some(_) => self.attach_here(&mut sequencer, state, session, done),
        }
    }

    /// Answers whether a session may be attached to a connection of this node, as the leader.
    pub(in crate::order) fn attach_here(
        &self,
        sequencer: &mut Sequencer,
        state: &State,
        session: SessionId,
        done: Completion,
    ) {
        let is_open = sequencer.session_open(&state.read().tree, session);
        let result = if is_open { Ok(Vec::new()) } else { Err(expired()) };
        self.answer(sequencer, state, result, done);
    }

    /// Gives an answer without a transaction, behind everything that is in flight and once it is sure.
    pub(in crate::order) fn answer(
        &self,
        sequencer: &mut Sequencer,
        state: &State,
        result: Result<Vec<OpResult>, Refusal>,
        done: Completion,
    ) {
        self.answer_at(sequencer, &state.read(), result, done);
    }

    fn answer_at(
        &self,
        sequencer: &mut Sequencer,
        reading: &Reading<'_>,
        result: Result<Vec<OpResult>, Refusal>,
        done: Completion,
    ) {
        if let Some((result, done)) = sequencer.answer_later(result, done, self.unsure_since()) {
            complete(done, &reading.view(), result);
        }
    }
}
