//! Begins and ends to lead, and to follow: who waits for an answer learns what becomes of it.
//!
//! Invariant: a node takes writes as the leader only once its tree holds everything before its epoch; it says that it leads only after it
//! does, and that it doesn't before it stops.
use crate::order::Order;
use crate::order::requests::LeaderRequest;
use crate::order::sequencer::Sequencer;
use crate::state::{Completion, State};
use std::sync::atomic::Ordering;
use tokio::sync::watch;
use tree::Tree;

impl Order {
    /// The epoch in which this node leads and takes writes.
    pub(crate) fn leading(&self) -> Option<i32> {
        *self.leading.borrow()
    }

    /// Changes with [`Order::leading`].
    pub(crate) fn subscribe_leading(&self) -> watch::Receiver<Option<i32>> {
        self.leading.subscribe()
    }

    /// The leader that this node follows, and its epoch.
    pub(crate) fn following(&self) -> Option<(i32, i32)> {
        *self.following.borrow()
    }

    /// The quorum elected this node; it takes writes once the tree has come behind `start_offset`.
    pub(crate) fn elected(&self, epoch: i32, start_offset: i64) {
        *self.elected.lock() = Some((epoch, start_offset));
    }

    /// Whether the tree has come so far that this node, which was elected, can take writes: the epoch then, once.
    pub(crate) fn takes_over(&self, applied_end: i64) -> Option<i32> {
        let (epoch, _) = self.elected.lock().take_if(|(_, start_offset)| applied_end > *start_offset)?;
        Some(epoch)
    }

    /// Takes writes from now on, the next of which goes to `log_end`; first those that waited here for a leader. The caller sees to it that the
    /// leadership isn't lost halfway. An error means that the node must stop.
    pub(crate) fn lead(&self, state: &State, epoch: i32, log_end: i64) -> Result<(), String> {
        let mut sequencer = self.sequencer.lock();
        sequencer.activate(epoch, log_end);
        self.measures.begins_to_lead(self.clock.monotonic_ms());
        let former_leader = self.last_leader.lock().take();
        state.give_time(former_leader.map(|node| (node, self.contact_ms.load(Ordering::Relaxed))));
        if state.read().tree.get("/").is_none() {
            self.bootstrap(&mut sequencer)?;
        } else {
            self.service.begin();
        }
        for (ask, done) in sequencer.forwards.take_all() {
            match ask {
                LeaderRequest::Write { session, auth, request } => {
                    self.judge(&mut sequencer, state, session, &auth, &request, done)?;
                }
                LeaderRequest::Sync => self.answer(&mut sequencer, state, Ok(Vec::new()), done),
                LeaderRequest::Attach { session, .. } => {
                    self.attach_here(&mut sequencer, state, session, done)
                }
            }
        }
        if sequencer.has_queued() {
            self.wakes.write();
        }
        self.leading.send_replace(Some(epoch));
        Ok(())
    }

    /// Logs the transaction that a new tree begins with, and serves once it is applied.
    fn bootstrap(&self, sequencer: &mut Sequencer) -> Result<(), String> {
        let service = self.service.clone();
        let done: Completion = Box::new(move |outcome, _| match outcome.result {
            Ok(_) => service.begin(),
            Err(_) => service.pause(),
        });
        sequencer.submit_resolved(Tree::bootstrap_changes(), self.clock.wall_ms(), done)
    }

    /// Leads no more, and refuses everyone whose write this node sequenced: whether it will be committed is not known here any more. `heard_ms` is
    /// when a majority was last heard of, from which the lease of this node's clients counts.
    pub(crate) fn stop_leading(&self, state: &State, heard_ms: u64) {
        *self.elected.lock() = None;
        self.contact_ms.store(heard_ms, Ordering::Relaxed);
        self.leading.send_replace(None);
        {
            // Under the lock, so that none of their clients sends anything on before it knows.
            let mut sequencer = self.sequencer.lock();
            let waiting = sequencer.deactivate();
            state.read().refuse(waiting);
        }
        state.forget_proposals();
    }

    /// The quorum has another leader, with its epoch, or none but this node.
    pub(crate) fn follow_leader(&self, state: &State, leader: Option<(i32, i32)>) {
        self.following.send_replace(leader);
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

    /// Once the log of the leader's epoch has reached the tree, what waits can be sent to it.
    pub(in crate::order) fn resume(&self, sequencer: &mut Sequencer, applied_epoch: i32) {
        let Some((_, epoch)) = self.following() else { return };
        if sequencer.forwards.leader_epoch() == Some(epoch) || applied_epoch < epoch {
            return;
        }
        sequencer.forwards.resume(epoch);
        self.ask_to_serve(sequencer);
        self.wakes.forward();
    }

    /// Serves clients again once the tree has come as far as the leader's, unless it does or is about to.
    pub(in crate::order) fn ask_to_serve(&self, sequencer: &mut Sequencer) {
        if !self.service.begins_to_ask() {
            return;
        }
        let service = self.service.clone();
        let done: Completion = Box::new(move |outcome, _| service.asked(outcome.result.is_ok()));
        // A full queue is emptied by its answers, after which this is tried again.
        if sequencer.forwards.push(LeaderRequest::Sync, done).is_err() {
            self.service.asked(false);
        }
        self.wakes.forward();
    }

    /// Another node's snapshot took the place of the tree: what became of the asks that it passed over is not known here.
    pub(crate) fn start_over(&self, state: &State) {
        let mut sequencer = self.sequencer.lock();
        let unknown = sequencer.forwards.give_up();
        let reading = state.read();
        self.resume(&mut sequencer, reading.applied_epoch);
        reading.refuse(unknown);
    }

    /// Tells those who wait for the leader that nobody will answer them.
    pub(crate) fn give_up(&self, state: &State) {
        let mut sequencer = self.sequencer.lock();
        let waiting = sequencer.forwards.give_up();
        state.read().refuse(waiting);
    }

    /// For how long the leader may not have heard of this node, in milliseconds.
    pub(crate) fn silent_for(&self) -> u64 {
        self.clock.monotonic_ms().saturating_sub(self.contact_ms.load(Ordering::Relaxed))
    }
}
