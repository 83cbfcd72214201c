//! The forwarder's interface to the sequencer: takes the requests to send to the leader and processes the results.
use crate::order::Order;
use crate::order::forwards::Outgoing;
use crate::order::requests::LeaderDecision;
use crate::state::{State, complete};
use std::sync::atomic::Ordering;

impl Order {
    /// Takes the requests that are due to be sent; see `Forwards::take_due`.
    pub(crate) fn take_due(
        &self,
        requested_epoch: Option<i32>,
        most: usize,
        most_bytes: usize,
    ) -> Option<Outgoing> {
        self.sequencer.lock().forwards.take_due(requested_epoch, most, most_bytes)
    }

    /// Schedules requests for resending after they got no response although the leader has not changed. Each item is a leader
    /// epoch and the first request number.
    pub(crate) fn send_again(&self, lost: impl IntoIterator<Item = (i32, i64)>) {
        let mut sequencer = self.sequencer.lock();
        for (leader_epoch, number) in lost {
            sequencer.forwards.send_again(leader_epoch, number);
        }
    }

    /// Records the leader's results for the requests from `number` on, and completes those that are due. The leader has
    /// acknowledged session activity up to `reported_ms`.
    pub(crate) fn settle(
        &self,
        state: &State,
        leader_epoch: i32,
        number: i64,
        decisions: Vec<LeaderDecision>,
        reported_ms: u64,
    ) {
        let mut sequencer = self.sequencer.lock();
        self.contact_ms.fetch_max(reported_ms, Ordering::Relaxed);
        if sequencer.forwards.decide(leader_epoch, number, decisions) {
            self.wakes.decided();
        }
        let reading = state.read();
        while let Some(due) = sequencer.forwards.pop_due(reading.applied_end) {
            complete(due.done, &reading.view(), due.result);
        }
        drop(reading);
        self.request_to_serve(&mut sequencer);
    }
}
