//! Transitions between the leader and follower roles, and their effect on pending requests.
//!
//! Invariant: a leader accepts writes only once its tree contains everything before its epoch. It publishes its leadership only
//! after it starts to accept writes, and withdraws it before it stops.
use crate::log::ZnodeLog;
use crate::order::Order;
use crate::order::requests::LeaderRequest;
use crate::order::sequencer::Sequencer;
use crate::state::{Completion, State};
use std::sync::atomic::Ordering;
use tokio::sync::watch;
use tree::Tree;

impl Order {
    /// The epoch in which this node is the leader and accepts writes.
    pub(crate) fn leading(&self) -> Option<i32> {
        *self.leading.borrow()
    }

    /// Subscribes to changes of [`Order::leading`].
    pub(crate) fn subscribe_leading(&self) -> watch::Receiver<Option<i32>> {
        self.leading.subscribe()
    }

    /// The leader that this node follows, and its epoch.
    pub(crate) fn following(&self) -> Option<(i32, i32)> {
        *self.following.borrow()
    }

    /// Records that this node was elected. It accepts writes once the tree has passed `start_offset`.
    pub(crate) fn elected(&self, epoch: i32, start_offset: i64) {
        *self.elected.lock() = Some((epoch, start_offset));
    }

    /// Returns the epoch, only once, when this node was elected and its tree has caught up far enough to accept writes.
    pub(crate) fn takes_over(&self, applied_end: i64) -> Option<i32> {
        let (epoch, _) = self.elected.lock().take_if(|(_, start_offset)| applied_end > *start_offset)?;
        Some(epoch)
    }

    /// Starts to accept writes at the end of `log`, beginning with those that were waiting here for a leader. The caller must
    /// ensure that leadership is not lost during the call. On an error the node must stop.
    pub(crate) fn lead(&self, state: &State, epoch: i32, log: &ZnodeLog) -> Result<(), String> {
        let (log_end, producers) = (log.end(), log.producers());
        let mut sequencer = self.sequencer.lock();
        debug_assert!(state.read().applied_end <= log_end, "the tree is ahead of the log");
        sequencer.activate(epoch, log_end, producers);
        self.measures.on_become_leader(self.clock.monotonic_ms());
        let former_leader = self.last_leader.lock().take();
        state.renew_all_sessions(former_leader.map(|node| (node, self.contact_ms.load(Ordering::Relaxed))));
        if state.read().tree.get("/").is_none() {
            self.bootstrap(&mut sequencer)?;
        } else {
            self.service.begin();
        }
        for (leader_request, done) in sequencer.forwards.take_all() {
            match leader_request {
                LeaderRequest::Write { session, auth, request } => {
                    self.decide(&mut sequencer, state, session, &auth, &request, done)?;
                }
                LeaderRequest::Sync => self.respond(&mut sequencer, state, Ok(Vec::new()), done),
                LeaderRequest::Attach { session, .. } => {
                    self.attach_local(&mut sequencer, state, session, done)
                }
            }
        }
        if sequencer.has_queued() {
            self.wakes.write();
        }
        self.leading.send_replace(Some(epoch));
        Ok(())
    }

    /// Logs the initial transaction of a new tree, and starts serving once it is applied.
    fn bootstrap(&self, sequencer: &mut Sequencer) -> Result<(), String> {
        let service = self.service.clone();
        let done: Completion = Box::new(move |outcome, _| match outcome.result {
            Ok(_) => service.begin(),
            Err(_) => service.pause(),
        });
        sequencer.submit_resolved(Tree::bootstrap_changes(), self.clock.wall_ms(), done)
    }

    /// Steps down and fails all writes that this node sequenced, because their outcome is unknown. The lease of this node's
    /// clients is measured from `last_contact_ms`, which is no later than the last contact with a majority.
    pub(crate) fn stop_leading(&self, state: &State, last_contact_ms: u64) {
        *self.elected.lock() = None;
        self.stepped_down_ms.store(self.clock.monotonic_ms(), Ordering::Relaxed);
        self.contact_ms.store(last_contact_ms, Ordering::Relaxed);
        self.leading.send_replace(None);
        {
            // Hold the lock, so that these clients cannot submit further writes before they are notified.
            let mut sequencer = self.sequencer.lock();
            let waiting = sequencer.deactivate();
            state.read().refuse(waiting);
        }
        state.forget_proposals();
    }

    /// The monotonic time at which this node last stopped leading, or 0.
    pub(crate) fn stepped_down_ms(&self) -> u64 {
        self.stepped_down_ms.load(Ordering::Relaxed)
    }

    /// Records the new leader and its epoch. `None` means that no other node is the leader.
    pub(crate) fn follow_leader(&self, state: &State, leader: Option<(i32, i32)>) {
        self.following.send_replace(leader);
        self.measures.follows(leader.is_some(), self.clock.monotonic_ms());
        if let Some((node, _)) = leader {
            *self.last_leader.lock() = Some(node);
        }
        {
            let mut sequencer = self.sequencer.lock();
            sequencer.forwards.pause();
            self.resume(&mut sequencer, state.read().applied_epoch);
        }
        state.forget_reports();
        self.wakes.decided();
        self.wakes.forward();
    }

    /// Resumes forwarding once the tree has applied an entry of the leader's epoch.
    pub(in crate::order) fn resume(&self, sequencer: &mut Sequencer, applied_epoch: i32) {
        let Some((_, epoch)) = self.following() else { return };
        if sequencer.forwards.leader_epoch() == Some(epoch) || applied_epoch < epoch {
            return;
        }
        sequencer.forwards.resume(epoch);
        if self.service.is_on() {
            self.measures.serves(self.clock.monotonic_ms());
        }
        self.request_to_serve(sequencer);
        self.wakes.forward();
    }

    /// Sends a sync, so that serving resumes once the tree has caught up with the leader. Does nothing if the node is serving or
    /// such a sync is pending.
    pub(in crate::order) fn request_to_serve(&self, sequencer: &mut Sequencer) {
        if !self.service.try_begin_request() {
            return;
        }
        let service = self.service.clone();
        let done: Completion = Box::new(move |outcome, _| service.finish_request(outcome.result.is_ok()));
        // A full queue drains as responses arrive, and this is retried then.
        if sequencer.forwards.push(LeaderRequest::Sync, done).is_err() {
            self.service.finish_request(false);
        }
        self.wakes.forward();
    }

    /// Called after a snapshot from another node replaced the tree. Fails the forwarded requests, whose outcome is unknown here.
    pub(crate) fn start_over(&self, state: &State) {
        let mut sequencer = self.sequencer.lock();
        let unknown = sequencer.forwards.give_up();
        let reading = state.read();
        self.resume(&mut sequencer, reading.applied_epoch);
        reading.refuse(unknown);
    }

    /// Fails all requests that are waiting for the leader.
    pub(crate) fn give_up(&self, state: &State) {
        let mut sequencer = self.sequencer.lock();
        let waiting = sequencer.forwards.give_up();
        state.read().refuse(waiting);
    }

    /// An upper bound on the time since the leader last heard from this node, in milliseconds.
    pub(crate) fn ms_since_leader_contact(&self) -> u64 {
        self.clock.monotonic_ms().saturating_sub(self.contact_ms.load(Ordering::Relaxed))
    }
}
