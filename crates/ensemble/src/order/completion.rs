//! Applies the committed log to the tree and completes the waiting requests in order.
//!
//! Invariants: a response directly follows its transaction and the watch events that it caused. A rejection
//! is returned once everything that it depends on is applied and `leader_check` has passed. Locks are
//! released between groups so that readers can proceed, and connections are notified outside the locks,
//! because their clients' next requests need them. Tested in `crates/ensemble/tests/suite/cluster.rs`.
use crate::log::{ApplyQueue, Content, Entry, Logged, ZnodeLog};
use crate::order::Order;
use crate::order::forwards::Matched;
use crate::order::sequencer::{Sequencer, Waiting, Work, results_of};
use crate::state::{Outcome, Recipients, Refusal, State, Writing, complete};
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

/// How many transactions are applied before the tree lock is released for readers.
const APPLIED_AT_ONCE_MAX: usize = 256;
/// From this many offsets on, a second thread reads and decodes the log while the tree is updated.
const READ_AHEAD_OFFSETS_MIN: i64 = 10_000;

/// Why applying cannot continue.
pub(crate) enum Halt {
    /// The next transaction was forwarded by this node, and the leader's result for it has not arrived yet.
    Undecided,
    /// The node must stop.
    Failed(String),
}

impl Order {
    /// Applies the transactions below `target` that this node sequenced, and completes the requests that are due. Returns the
    /// applied end offset and the zxid of the first transaction that is still waiting.
    pub(crate) fn apply_own(
        &self,
        state: &State,
        target: i64,
        recipients: &Recipients,
    ) -> Result<(i64, Option<i64>), String> {
        let mut sequencer = self.sequencer.lock();
        recipients.is_lightly_loaded.set(sequencer.is_lightly_loaded());
        let mut writing = state.write(recipients);
        let mut room = APPLIED_AT_ONCE_MAX;
        loop {
            // Always drain the responses that have no transaction; otherwise they would wait until the next commit.
            let until = if room > 0 { target } else { writing.applied_end };
            let next = sequencer
                .pop_ready(writing.applied_end, until, |moment| self.is_leadership_confirmed_at(moment));
            let Some(Waiting { work, done, .. }) = next else { break };
            match work {
                Work::Reply(result, _) => {
                    if let Some(done) = done {
                        complete(done, &writing.view(), result);
                    }
                }
                Work::Txn(txn, plan) => {
                    room -= 1;
                    writing.apply(&txn, true)?;
                    self.sample_propagation(txn.time_ms);
                    if let Some(done) = done {
                        let results = results_of(&plan, &txn, writing.stats());
                        done(Outcome { zxid: txn.zxid, result: Ok(results) }, &writing.view());
                    }
                    if let Some(session) = writing.conclude(&txn) {
                        state.session_left(session, &txn);
                    }
                }
            }
        }
        if let Some(epoch) = sequencer.epoch() {
            writing.set_epoch(epoch);
        }
        if !self.context.is_standalone {
            self.measures.commits.add((APPLIED_AT_ONCE_MAX - room) as u64);
        }
        sequencer.applied_through(writing.tree.last_zxid());
        complete_forwards(&mut sequencer, &writing);
        Ok((writing.applied_end, sequencer.next_txn().map(|zxid| zxid.0)))
    }

    /// Applies transactions below `to` that are only in the log: those from before a restart or sequenced by another node.
    pub(crate) fn follow_log(
        &self,
        log: &ZnodeLog,
        state: &State,
        to: i64,
        recipients: &Recipients,
    ) -> Result<(), Halt> {
        let mut upcoming = self.upcoming.lock();
        // Another thread may have applied them while this one waited for the lock.
        let from = state.read().applied_end;
        if from >= to {
            return Ok(());
        }
        if to - from >= READ_AHEAD_OFFSETS_MIN && upcoming.at(from).is_none() {
            let until = log.unbuffered_end(from, to);
            if until - from >= READ_AHEAD_OFFSETS_MIN {
                return self.replay(log, state, from..until, recipients);
            }
        }
        match upcoming.fill(log, from, to) {
            Ok(()) => {}
            // A snapshot has replaced the tree and the log in the meantime.
            Err(_) if state.read().applied_end != from => return Ok(()),
            Err(error) => return Err(Halt::Failed(error)),
        }
        self.follow_decoded(state, to, &mut upcoming, recipients)?;
        if upcoming.is_applied() {
            upcoming.clear();
        }
        Ok(())
    }

    /// Applies a long range of the log. It ends early if a snapshot replaces the tree.
    fn replay(
        &self,
        log: &ZnodeLog,
        state: &State,
        range: Range<i64>,
        recipients: &Recipients,
    ) -> Result<(), Halt> {
        let mut next = range.start;
        let read = |queue: &mut ApplyQueue| match queue.read(log, next, range.end) {
            Ok(end) => {
                next = end;
                Ok(next < range.end)
            }
            Err(_) if state.read().applied_end > next => Ok(false),
            Err(error) => Err(Halt::Failed(error)),
        };
        log.workers().pipeline(read, |queue| {
            self.follow_decoded(state, range.end, queue, recipients)?;
            let applied_end = state.read().applied_end;
            state.announce(applied_end);
            Ok(queue.is_applied())
        })
    }

    /// Applies the decoded entries below `to`.
    fn follow_decoded(
        &self,
        state: &State,
        to: i64,
        upcoming: &mut ApplyQueue,
        recipients: &Recipients,
    ) -> Result<(), Halt> {
        loop {
            let followed = self.follow_some(state, to, upcoming, recipients);
            recipients.notify();
            if !followed? {
                return Ok(());
            }
        }
    }

    /// Applies a bounded number of decoded batches, so that readers do not wait long. Returns whether there may be more.
    fn follow_some(
        &self,
        state: &State,
        to: i64,
        upcoming: &mut ApplyQueue,
        recipients: &Recipients,
    ) -> Result<bool, Halt> {
        let mut sequencer = self.sequencer.lock();
        recipients.is_lightly_loaded.set(sequencer.is_lightly_loaded());
        let mut writing = state.write(recipients);
        // Completing a request also runs the reads after it, which can add watches.
        let is_observed = sequencer.outstanding() > 0 || writing.has_watches();
        for _ in 0..APPLIED_AT_ONCE_MAX {
            let next = upcoming.at(writing.applied_end).filter(|next| next.start < to);
            let Some(Logged { end, epoch, content, .. }) = next else {
                self.resume(&mut sequencer, writing.applied_epoch);
                return Ok(false);
            };
            match content {
                Content::Entry(entry) => {
                    self.apply_entry(&mut sequencer, &mut writing, entry, is_observed)?;
                    self.measures.applied_from_log.add(1);
                }
                Content::Patch(edits) => {
                    writing.patch(quorum::LogOffset::new(*end, *epoch), edits).map_err(Halt::Failed)?
                }
                Content::Control(voters) => writing.pass(*end, voters.clone()),
            }
            writing.set_epoch(*epoch);
            upcoming.advance();
            complete_forwards(&mut sequencer, &writing);
        }
        self.resume(&mut sequencer, writing.applied_epoch);
        Ok(true)
    }

    /// Measures the first transaction of each millisecond, so that the others cost one comparison. A replay at startup is not measured.
    fn sample_propagation(&self, time_ms: i64) {
        if self.measures.sampled_time_ms.load(Relaxed) != time_ms {
            self.measures.sampled_time_ms.store(time_ms, Relaxed);
            if self.service().is_on() {
                self.measures
                    .propagation_ms
                    .add(self.clock.wall_ms().saturating_sub(time_ms).try_into().unwrap_or(0));
            }
        }
    }

    /// Applies one transaction from the log, and completes its request if this node forwarded it.
    fn apply_entry(
        &self,
        sequencer: &mut Sequencer,
        writing: &mut Writing<'_>,
        entry: &Entry,
        is_observed: bool,
    ) -> Result<(), Halt> {
        let Entry { txn, origin, acls_logged } = entry;
        let own = self.context.own;
        let own_origin = origin.filter(|it| it.node == own.node && it.incarnation == own.incarnation);
        let matched =
            own_origin.map_or(Matched::NoWaiter, |origin| sequencer.forwards.matched(origin.number));
        if let Matched::NotYet = matched {
            return Err(Halt::Undecided);
        }
        let mut waiting = None;
        if let Matched::Waiting(due, done, plan) = matched {
            for due in due {
                complete(due.done, &writing.view(), due.result);
            }
            waiting = Some((done, plan));
        }
        writing.apply(txn, is_observed || waiting.is_some()).map_err(Halt::Failed)?;
        self.sample_propagation(txn.time_ms);
        writing.note_acls_logged(*acls_logged);
        if let Some((done, plan)) = waiting {
            let result = plan.map(|plan| results_of(&plan, txn, writing.stats()));
            let result = result.ok_or(Refusal::NotServing);
            done(Outcome { zxid: txn.zxid, result }, &writing.view());
        }
        writing.conclude(txn);
        Ok(())
    }
}

/// Completes the forwarded requests whose results are due.
fn complete_forwards(sequencer: &mut Sequencer, writing: &Writing<'_>) {
    while let Some(due) = sequencer.forwards.pop_due(writing.applied_end) {
        complete(due.done, &writing.view(), due.result);
    }
}
