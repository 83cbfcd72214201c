//! The queue of requests that a non-leader forwards to the leader: unsent, in flight and decided.
//!
//! Every request has a sequence number, which the leader logs with the transaction. The log therefore shows which of this node's
//! requests were executed, even after a leader change.
//!
//! Invariants: numbers increase without gaps in submission order; requests complete in that order; a request is sent to a new
//! leader only after the log of the new epoch has shown that it was not executed; a leader's result is delivered only after the
//! state on which it is based has been applied here.
use crate::order::requests::{LeaderDecision, LeaderRequest, encode_leader_requests};
use crate::state::{Completion, OpResult, Refusal};
use kafka_wire::messages::forwarded::ForwardedWrite;
use std::collections::VecDeque;
use tree::Plan;

/// The maximum number of queued requests on a node; further requests are rejected.
const WAITING_MAX: usize = 200_000;

/// This many requests are sent immediately. Fewer are held back while an Envelope is in flight, because an Envelope costs both
/// nodes more than a write does.
const GATHERED: i64 = 32;

/// A forwarded request that has not completed.
struct Forward {
    request: LeaderRequest,
    done: Completion,
    decision: Option<LeaderDecision>,
}

/// One node's forwarded requests, oldest first.
pub(crate) struct Forwards {
    /// The number of the oldest request.
    first: i64,
    waiting: VecDeque<Forward>,
    /// The number of the first request that has not been sent to the current leader.
    unsent: i64,
    /// The epoch of the current leader; `None` while there is no leader or its epoch has not reached this node's log.
    leader_epoch: Option<i32>,
    /// The epoch of the last leader to which requests were sent. Its results are recorded until sending resumes with another one.
    results_epoch: Option<i32>,
    /// The leader was lost, so its outstanding results may never arrive.
    cut_off: bool,
    /// An Envelope is in flight, so new requests accumulate.
    gathering: bool,
    /// The applier has reached a transaction whose result has not arrived.
    undecided: bool,
}

/// A request that is ready to complete.
pub(crate) struct Due {
    pub(crate) done: Completion,
    pub(crate) result: Result<Vec<OpResult>, Refusal>,
}

/// A batch of requests to send.
pub(crate) struct Outgoing {
    pub(crate) leader_epoch: i32,
    pub(crate) first: i64,
    pub(crate) requests: Vec<ForwardedWrite>,
}

/// The result of matching a logged transaction of this node with the queue.
pub(crate) enum Matched {
    /// The leader's result for this request or an earlier one is still in flight, and must arrive first.
    NotYet,
    /// No request is waiting for it.
    NoWaiter,
    /// The earlier requests to complete first, this request's completion, and the plan for computing its results, unless that was
    /// lost with a leader.
    Waiting(Vec<Due>, Completion, Option<Plan>),
}

impl Forwards {
    pub(crate) fn new() -> Forwards {
        Forwards {
            first: 1,
            waiting: VecDeque::new(),
            unsent: 1,
            leader_epoch: None,
            results_epoch: None,
            cut_off: false,
            gathering: false,
            undecided: false,
        }
    }

    /// The number of outstanding requests.
    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Queues a request, or returns its completion if the queue is full.
    pub(crate) fn push(&mut self, request: LeaderRequest, done: Completion) -> Result<(), Completion> {
        if self.waiting.len() >= WAITING_MAX {
            return Err(done);
        }
        self.waiting.push_back(Forward { request, done, decision: None });
        Ok(())
    }

    /// Stops sending until [`Forwards::resume`], because the leader was lost or has changed.
    pub(crate) fn pause(&mut self) {
        self.leader_epoch = None;
        self.cut_off = true;
    }

    /// Resumes sending once this epoch has reached the local log, which then shows the outcome of everything sent earlier. The
    /// remaining requests are sent to this epoch's leader.
    pub(crate) fn resume(&mut self, epoch: i32) {
        self.leader_epoch = Some(epoch);
        self.results_epoch = Some(epoch);
        self.cut_off = false;
        self.unsent = self.first;
        for forward in &mut self.waiting {
            // An earlier leader's result may be based on entries that its successor does not have.
            forward.decision = None;
        }
    }

    /// Takes the requests to send now. The first argument is the epoch of the leader whose response is expected soon, if any.
    /// Requests that are held back become due with that response, or when [`Forwards::is_due`] returns true.
    pub(crate) fn take_due(
        &mut self,
        requested_epoch: Option<i32>,
        most: usize,
        most_bytes: usize,
    ) -> Option<Outgoing> {
        self.gathering = requested_epoch.is_some() && requested_epoch == self.leader_epoch;
        if self.is_due() { self.take_unsent(most, most_bytes) } else { None }
    }

    /// Whether the queued requests should be sent now.
    pub(crate) fn is_due(&self) -> bool {
        let unsent = self.first + self.waiting.len() as i64 - self.unsent;
        let enough = if self.gathering { GATHERED } else { 1 };
        self.leader_epoch.is_some() && unsent >= enough
    }

    /// Takes at most `most` unsent requests with at most `most_bytes` in total, unless the first alone is larger.
    fn take_unsent(&mut self, most: usize, most_bytes: usize) -> Option<Outgoing> {
        let leader_epoch = self.leader_epoch?;
        let from = usize::try_from(self.unsent - self.first).ok()?;
        let unsent = self.waiting.iter().skip(from).take(most).map(|forward| &forward.request);
        let mut bytes = 0;
        let fits = |request: &&LeaderRequest| {
            bytes += request.weight();
            bytes <= most_bytes
        };
        let count = unsent.clone().take_while(fits).count().max(1);
        let requests = encode_leader_requests(unsent.take(count));
        if requests.is_empty() {
            return None;
        }
        let first = self.unsent;
        self.unsent += requests.len() as i64;
        debug_assert!(
            first >= self.first && self.unsent <= self.first + self.waiting.len() as i64,
            "the request numbers have a gap"
        );
        Some(Outgoing { leader_epoch, first, requests })
    }

    /// The epoch of the leader to which requests are sent.
    pub(crate) fn leader_epoch(&self) -> Option<i32> {
        self.leader_epoch
    }

    /// Resends the requests from `number` on, which got no response although the leader has not changed.
    pub(crate) fn send_again(&mut self, leader_epoch: i32, number: i64) {
        if self.leader_epoch == Some(leader_epoch) {
            self.unsent = self.unsent.min(number.max(self.first));
        }
    }

    /// Records the results for the requests from `number` on. Returns whether the applier may be waiting for one of them. A
    /// leader's last results can arrive after its resignation, which uses another connection.
    pub(crate) fn decide(&mut self, leader_epoch: i32, number: i64, decisions: Vec<LeaderDecision>) -> bool {
        if self.results_epoch != Some(leader_epoch) {
            return false;
        }
        for (number, decision) in (number..).zip(decisions) {
            let Ok(index) = usize::try_from(number - self.first) else { continue };
            if let Some(forward) = self.waiting.get_mut(index) {
                forward.decision = Some(decision);
            }
        }
        std::mem::take(&mut self.undecided)
    }

    /// Takes the next request without a transaction that is due at `applied_end`. Results from a previous leader never become
    /// due, because its successor's log may have other entries at the same offsets.
    pub(crate) fn pop_due(&mut self, applied_end: i64) -> Option<Due> {
        if self.cut_off {
            return None;
        }
        let result = match &self.waiting.front()?.decision {
            Some(LeaderDecision::Reply { position, result }) if *position <= applied_end => result.clone(),
            // Had it been logged before this position, applying its transaction would have removed it from the queue. It was
            // therefore rejected, but the reason is lost.
            Some(LeaderDecision::Seen { position }) if *position <= applied_end => Err(Refusal::NotServing),
            _ => return None,
        };
        let forward = self.pop()?;
        Some(Due { done: forward.done, result })
    }

    /// Handles a logged transaction that shows that this node's request `number` was executed.
    pub(crate) fn matched(&mut self, number: i64) -> Matched {
        let Ok(index) = usize::try_from(number - self.first) else { return Matched::NoWaiter };
        if index >= self.waiting.len() {
            return Matched::NoWaiter;
        }
        let known = |forward: &Forward| forward.decision.is_some();
        if !self.cut_off && !self.waiting.iter().take(index + 1).all(known) {
            self.undecided = true;
            return Matched::NotYet;
        }
        let mut due = Vec::with_capacity(index);
        for _ in 0..index {
            if let Some(Forward { done, decision, .. }) = self.pop() {
                let result = match decision {
                    Some(LeaderDecision::Reply { result, .. }) => result,
                    _ => Err(Refusal::NotServing),
                };
                due.push(Due { done, result });
            }
        }
        match self.pop() {
            None => Matched::NoWaiter,
            Some(Forward { done, decision, .. }) => {
                let plan = match decision {
                    Some(LeaderDecision::Sequenced { plan, .. }) => Some(plan),
                    _ => None,
                };
                Matched::Waiting(due, done, plan)
            }
        }
    }

    /// Removes all requests and returns their completions, because the node has had no leader for too long.
    pub(crate) fn give_up(&mut self) -> Vec<Completion> {
        let mut given_up = Vec::with_capacity(self.waiting.len());
        while let Some(forward) = self.pop() {
            given_up.push(forward.done);
        }
        given_up
    }

    /// Removes and returns all requests, because this node has become the leader and validates them itself.
    pub(crate) fn take_all(&mut self) -> Vec<(LeaderRequest, Completion)> {
        self.leader_epoch = None;
        let mut all = Vec::with_capacity(self.waiting.len());
        while let Some(forward) = self.pop() {
            all.push((forward.request, forward.done));
        }
        all
    }

    fn pop(&mut self) -> Option<Forward> {
        let forward = self.waiting.pop_front()?;
        self.first += 1;
        self.unsent = self.unsent.max(self.first);
        Some(forward)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tree::{Planned, Zxid};

    fn forwards(count: usize) -> Forwards {
        let mut forwards = Forwards::new();
        for _ in 0..count {
            assert!(forwards.push(LeaderRequest::Sync, Box::new(|_, _| {})).is_ok());
        }
        forwards
    }

    fn sequenced(zxid: i64) -> LeaderDecision {
        LeaderDecision::Sequenced { zxid: Zxid(zxid), plan: [Planned::Check].into() }
    }

    fn decision(position: i64) -> LeaderDecision {
        LeaderDecision::Reply { position, result: Ok(Vec::new()) }
    }

    #[test]
    fn nothing_is_sent_before_the_leaders_epoch_is_in_the_log() {
        let mut forwards = forwards(3);
        assert!(forwards.take_unsent(10, 1 << 20).is_none());
        forwards.resume(4);
        let outgoing = forwards.take_unsent(2, 1 << 20).unwrap();
        assert_eq!((outgoing.leader_epoch, outgoing.first, outgoing.requests.len()), (4, 1, 2));
        assert_eq!(forwards.take_unsent(2, 1 << 20).unwrap().first, 3);
        assert!(forwards.take_unsent(2, 1 << 20).is_none() && !forwards.is_due());
    }

    #[test]
    fn few_requests_are_held_back_while_a_response_from_the_same_leader_is_expected() {
        let mut forwards = forwards(1);
        forwards.resume(4);
        assert!(forwards.is_due());
        assert_eq!(forwards.take_due(None, 100, 1 << 20).unwrap().requests.len(), 1);
        assert!(forwards.take_due(Some(4), 100, 1 << 20).is_none());
        for _ in 1..GATHERED {
            assert!(forwards.push(LeaderRequest::Sync, Box::new(|_, _| {})).is_ok());
            assert!(!forwards.is_due(), "they are sent when the response arrives");
        }
        assert_eq!(forwards.take_due(Some(3), 1, 1 << 20).unwrap().first, 2, "that leader is gone");
        assert!(forwards.take_due(Some(4), 100, 1 << 20).is_none());
        for _ in 0..2 {
            assert!(forwards.push(LeaderRequest::Sync, Box::new(|_, _| {})).is_ok());
        }
        assert!(forwards.is_due(), "there are enough of them");
        assert_eq!(forwards.take_due(Some(4), 100, 1 << 20).unwrap().requests.len() as i64, GATHERED);
    }

    #[test]
    fn a_forwarded_transaction_waits_for_all_results_up_to_it() {
        let mut forwards = forwards(2);
        forwards.resume(1);
        forwards.take_unsent(2, 1 << 20);
        assert!(!forwards.decide(1, 2, vec![sequenced(10)]), "the tree has not come so far");
        assert!(matches!(forwards.matched(2), Matched::NotYet), "the first is undecided");
        assert!(forwards.decide(1, 1, vec![decision(10)]), "the tree waits for it");
        assert!(forwards.pop_due(9).is_none(), "what it rests on is not applied");
        let Matched::Waiting(due, _, plan) = forwards.matched(2) else { panic!("both are decided") };
        assert_eq!((due.len(), plan), (1, Some([Planned::Check].into())));
        assert_eq!(forwards.len(), 0);
        assert!(matches!(forwards.matched(2), Matched::NoWaiter), "it completes only once");
    }

    #[test]
    fn zk_3_39_a_response_waits_until_the_state_it_depends_on_is_applied() {
        let mut forwards = forwards(1);
        forwards.resume(1);
        forwards.take_unsent(1, 1 << 20);
        forwards.decide(1, 1, vec![decision(10)]);
        assert!(forwards.pop_due(9).is_none());
        assert!(forwards.pop_due(10).is_some());
    }

    #[test]
    fn requests_that_a_failed_leader_did_not_log_are_sent_to_its_successor() {
        let mut forwards = forwards(3);
        forwards.resume(1);
        forwards.take_unsent(3, 1 << 20);
        forwards.decide(1, 1, vec![sequenced(10), decision(11), sequenced(11)]);
        forwards.pause();
        let Matched::Waiting(due, _, plan) = forwards.matched(1) else { panic!("it is in the log") };
        assert_eq!((due.len(), plan.is_some()), (0, true));
        assert!(forwards.pop_due(11).is_none(), "its ground may never be committed");
        forwards.resume(2);
        let outgoing = forwards.take_unsent(10, 1 << 20).unwrap();
        assert_eq!((outgoing.leader_epoch, outgoing.first, outgoing.requests.len()), (2, 2, 2));
    }

    #[test]
    fn results_that_arrive_after_a_resignation_count_until_the_next_leader_is_used() {
        let mut forwards = forwards(2);
        forwards.resume(1);
        forwards.take_unsent(2, 1 << 20);
        forwards.pause();
        forwards.decide(1, 1, vec![sequenced(10), decision(11)]);
        let Matched::Waiting(_, _, plan) = forwards.matched(1) else { panic!("it is in the log") };
        assert_eq!(plan, Some([Planned::Check].into()));
        assert!(forwards.pop_due(11).is_none(), "the next leader may have other entries");
        forwards.resume(2);
        forwards.decide(1, 2, vec![decision(11)]);
        assert!(forwards.pop_due(11).is_none(), "the next leader decides again");
    }

    #[test]
    fn an_executed_request_whose_result_was_lost_is_reported_as_unknown() {
        let mut forwards = forwards(2);
        forwards.resume(1);
        forwards.take_unsent(2, 1 << 20);
        forwards.pause();
        let Matched::Waiting(due, _, plan) = forwards.matched(2) else { panic!("it is in the log") };
        assert!(due.iter().all(|due| due.result == Err(Refusal::NotServing)) && due.len() == 1);
        assert_eq!(plan, None);
    }

    #[test]
    fn requests_are_resent_after_a_disconnect_and_duplicates_are_recognized() {
        let mut forwards = forwards(2);
        forwards.resume(1);
        forwards.take_unsent(2, 1 << 20);
        forwards.send_again(1, 1);
        assert_eq!(forwards.take_unsent(2, 1 << 20).unwrap().first, 1);
        forwards.decide(
            1,
            1,
            vec![LeaderDecision::Seen { position: 20 }, LeaderDecision::Seen { position: 20 }],
        );
        let Matched::Waiting(due, _, _) = forwards.matched(2) else { panic!("it is in the log") };
        assert_eq!(due.len(), 1);
        assert_eq!(forwards.len(), 0);
    }

    #[test]
    fn an_envelope_is_bounded_in_bytes_but_takes_at_least_one() {
        let mut forwards = Forwards::new();
        for size in [10, 900, 900, 5_000, 10] {
            let data = Some(bytes::Bytes::from(vec![0; size]));
            let op = tree::Op::SetData { path: "/a".into(), data, version: -1 };
            let request = tree::Request::Op(op);
            let leader_request = LeaderRequest::Write { session: None, auth: Default::default(), request };
            assert!(forwards.push(leader_request, Box::new(|_, _| {})).is_ok());
        }
        forwards.resume(1);
        let mut sizes = Vec::new();
        while let Some(outgoing) = forwards.take_unsent(10, 2_000) {
            sizes.push(outgoing.requests.len());
        }
        assert_eq!(sizes, [2, 1, 1, 1]);
    }
}
