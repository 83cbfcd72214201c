//! Drives the quorum state machine: passes events to it and executes its actions in order.
//!
//! Invariant: one lock covers a step and all its actions, so the log view of the next step shows their
//! effects. If an action or the caller fails, the rest of the step is not executed.
//! Tested in `crates/ensemble/tests/suite/faults.rs` and `crates/ensemble/tests/suite/cluster.rs`.
use crate::log::{SnapshotReceiver, ZnodeLog, caught_up};
use crate::replica::catch_up_throttle::CatchUpThrottle;
use crate::replica::confirmed::Confirmed;
use crate::replica::learners::Learners;
use crate::replica::routes::Call;
use crate::replica::{Consensus, Replica, Waiting, vote_file};
use base::lock::MutexGuard;
use kafka_wire::Records;
use log::Batch;
use quorum::message::{ErrorCode, Response};
use quorum::{Action, ControlRecord, Event, Fatal, Millis, Quorum};
use std::collections::VecDeque;
use std::vec;
use tokio::sync::oneshot;

/// A change in the quorum that the rest of the node handles before the step continues.
pub(crate) enum QuorumUpdate {
    /// Everything below this offset is committed.
    Committed(i64),
    /// This node was elected. Its tree is complete once it has passed `start_offset`.
    Leads { epoch: i32, start_offset: i64 },
    /// This node lost its leadership.
    LostLeadership,
    /// There is another leader, or none.
    Follows { leader: Option<i32>, epoch: i32 },
    /// The quorum has records of its own for the log; see [`QuorumDriver::append_control`].
    AppendControl { epoch: i32, records: Vec<ControlRecord> },
    /// A request leaves; what comes of it is for [`QuorumDriver::on_call_ended`].
    Calls(Call),
    /// A complete snapshot arrived that will replace the log and the tree. The quorum waits for `SnapshotInstalled` or
    /// `SnapshotRejected`.
    StartsOver(SnapshotReceiver),
}

/// The payload of a response: log entries or a snapshot chunk.
#[derive(Default)]
pub(super) struct Received {
    pub(super) batches: Vec<Batch>,
    pub(super) piece: Records,
    /// Whether the leader has found that both logs use one epoch for different entries.
    pub(super) has_fork: bool,
}

/// A FIFO queue of events that does not allocate in the usual case of a single event.
#[derive(Default)]
struct Events {
    /// `Some` whenever the queue is not empty.
    next: Option<Event>,
    rest: VecDeque<Event>,
}

impl Events {
    fn push(&mut self, event: Event) {
        match self.next {
            None => self.next = Some(event),
            Some(_) => self.rest.push_back(event),
        }
    }

    fn pop(&mut self) -> Option<Event> {
        let event = self.next.take()?;
        self.next = self.rest.pop_front();
        Some(event)
    }
}

/// Exclusive access to the quorum.
pub(crate) struct QuorumDriver<'a> {
    pub(super) replica: &'a Replica,
    pub(super) consensus: MutexGuard<'a, Consensus>,
    pub(super) log: &'a ZnodeLog,
    /// The time of the last step.
    now: Millis,
    /// The remaining actions of that step.
    actions: vec::IntoIter<Action>,
    /// The events that those actions caused.
    events: Events,
    /// The payload of the response that is being handled.
    pub(super) received: Received,
}

impl<'a> QuorumDriver<'a> {
    pub(super) fn new(
        replica: &'a Replica,
        mut consensus: MutexGuard<'a, Consensus>,
        log: &'a ZnodeLog,
    ) -> QuorumDriver<'a> {
        let actions = std::mem::take(&mut consensus.begun).into_iter();
        QuorumDriver {
            replica,
            consensus,
            log,
            now: Millis(0),
            actions,
            events: Events::default(),
            received: Received::default(),
        }
    }

    /// Queues an event for the quorum. Call [`QuorumDriver::proceed`] afterwards until it returns `None`.
    pub(crate) fn take(&mut self, event: Event) {
        self.events.push(event);
    }

    /// Runs until there is an update or nothing is left to do.
    pub(crate) fn proceed(&mut self) -> Result<Option<QuorumUpdate>, String> {
        loop {
            while let Some(action) = self.actions.next() {
                if let Some(news) = self.execute(action)? {
                    return Ok(Some(news));
                }
            }
            let Some(event) = self.events.pop() else { return Ok(None) };
            if matches!(event, Event::Flushed) {
                self.consensus.latencies.on_flushed(|| self.log.flushed());
            }
            self.now = Millis(self.replica.world.clock.monotonic_ms());
            self.actions = self.consensus.quorum.step(event, self.log, self.now).into_iter();
        }
    }

    fn execute(&mut self, action: Action) -> Result<Option<QuorumUpdate>, String> {
        let consensus = &mut *self.consensus;
        match action {
            Action::PersistVote(vote) => {
                let (disk, path) = (&*self.replica.world.disk, &consensus.vote_path);
                // The vote file forgets a vote in the next epoch, but the way back must know of it.
                if self.replica.is_converted && vote.voted_for.is_some() {
                    let mark = path.with_file_name(crate::migration::VOTED_MARK);
                    if !disk.exists(&mark) {
                        disk.write_file_atomic(&mark, b"")
                            .map_err(|error| format!("writing {}: {error}", mark.display()))?;
                    }
                }
                vote_file::store(disk, path, &vote)
                    .map_err(|error| format!("storing the vote in {}: {error}", path.display()))?;
            }
            Action::PersistVoteClaim(claims_vote) => {
                self.log.set_vote_claim(self.replica.local, claims_vote).map_err(|error| {
                    format!("storing this node's claim to a vote in {}: {error}", self.log.dir().display())
                })?;
            }
            Action::PersistCaughtUp(position) => {
                let (disk, dir) = (&*self.replica.world.disk, self.log.dir());
                if let Err(error) = caught_up::store(disk, dir, self.replica.local, position) {
                    tracing::warn!(
                        "cannot record in {} that this node has caught up: {error}. If it restarts before the leader has \
                         recorded its directory ID, its vote counts only if all voters take part",
                        dir.display()
                    );
                }
            }
            Action::AppendControl { epoch, records } => {
                if records.iter().any(|it| matches!(it, ControlRecord::Voters(voters) if voters.len() > 1)) {
                    self.replica.world.clock.ignore_jumps();
                }
                return Ok(Some(QuorumUpdate::AppendControl { epoch, records }));
            }
            Action::AppendFetched { .. } => {
                let batches = std::mem::take(&mut self.received.batches);
                consensus.latencies.on_received(&batches);
                let voters = self.log.append_fetched(batches).map_err(|error| error.to_string())?;
                self.events.push(Event::Appended { voters });
            }
            Action::Fatal(Fatal::TruncationBelowHighWatermark { offset, .. }) => {
                base::mark!("ensemble.leader_lacks_committed_entries");
                return Err(self.abandon_log(offset));
            }
            Action::TruncateTo { offset } => {
                // After a restart, the log knows more committed entries than the quorum does.
                if self.received.has_fork || offset < self.log.committed() {
                    return Err(self.abandon_log(offset));
                }
                base::mark!("ensemble.uncommitted_entries_are_truncated");
                self.log.keep_uncommitted(offset);
                self.log.truncate_to(offset).map_err(|error| error.to_string())?;
                self.events.push(Event::Truncated);
            }
            Action::AppendSnapshot(piece) => {
                let bytes = std::mem::take(&mut self.received.piece);
                consensus.receive_snapshot(&*self.replica.world.disk, self.log.dir(), piece, &bytes)?;
            }
            Action::InstallSnapshot(id) => {
                let receiver = consensus.receiver.take().filter(|receiver| receiver.id == id);
                return receiver.map(|receiver| Some(QuorumUpdate::StartsOver(receiver))).ok_or_else(|| {
                    format!("the quorum requires a snapshot at {} that was not fetched", id.offset)
                });
            }
            Action::HighWatermark(offset) => {
                self.log.set_high_watermark(offset);
                consensus.latencies.on_committed(offset);
                return Ok(Some(QuorumUpdate::Committed(offset)));
            }
            Action::BecameLeader { epoch, start_offset } => {
                consensus.leading = Some(epoch);
                consensus.confirmed = Confirmed::default();
                consensus.learners = Learners::default();
                consensus.latencies.discard_samples();
                *self.replica.pace.lock() = CatchUpThrottle::default();
                return Ok(Some(QuorumUpdate::Leads { epoch, start_offset }));
            }
            Action::Renewed { voters } => {
                base::mark!("ensemble.election_renews_voters");
                tracing::warn!(
                    ?voters,
                    "these voters rejoined with new disks, and all voters agreed to continue with this \
                     node's data; data stored only on their previous disks is lost"
                );
            }
            Action::LostLeadership { .. } => {
                consensus.leading = None;
                return Ok(Some(QuorumUpdate::LostLeadership));
            }
            Action::LeaderChanged { leader, epoch } => {
                consensus.routes.leader_known(leader);
                consensus.latencies.discard_samples();
                return Ok(Some(QuorumUpdate::Follows { leader, epoch }));
            }
            Action::SetTimer(deadline) => {
                // Every fetch postpones the deadline. An early tick sets it again, which is cheaper than waking the timer each time.
                self.replica.timer.send_if_modified(|due| {
                    let is_earlier = deadline.0 < *due;
                    *due = deadline.0.min(*due);
                    is_earlier
                });
            }
            Action::ShutdownComplete => {
                if let Some(shutdown) = consensus.shutdown.take() {
                    // The caller may have timed out.
                    let _gone = shutdown.send(());
                }
            }
            Action::Repaired => {
                base::mark!("ensemble.lost_entries_are_fetched_again");
                self.log.forget_damage().map_err(|error| error.to_string())?;
            }
            Action::Fatal(reason) => return Err(reason.to_string()),
            Action::Send { to, correlation, request } => {
                match self.replica.call(consensus, self.log, to, correlation, request) {
                    Ok(call) => return Ok(Some(QuorumUpdate::Calls(call))),
                    Err(failed) => self.events.push(failed),
                }
            }
            Action::Reply { correlation, response } => {
                if let Some(Waiting { reply, fetcher }) = consensus.replies.remove(&correlation) {
                    if let (Some(fetcher), Response::Fetch(fetch)) = (fetcher, &response)
                        && fetch.error == ErrorCode::None
                    {
                        let by_snapshot = fetch.snapshot_id.is_some();
                        consensus.learners.on_response_sent(fetcher, by_snapshot, &self.replica.measures);
                        if consensus.quorum.voters().contains(fetcher) {
                            consensus.confirmed.on_response_sent(fetcher, self.now.0);
                        }
                    }
                    // The peer's connection may have ended.
                    let _gone = reply.send(response);
                }
            }
        }
        Ok(None)
    }

    /// Appends the queued client writes, then the quorum's control records. Returns the new log end offset.
    pub(crate) fn append_control(
        &mut self,
        queued: Option<(i32, Vec<Batch>)>,
        epoch: i32,
        records: Vec<ControlRecord>,
    ) -> Result<i64, String> {
        if let Some((_, batches)) = queued {
            self.append_sequenced(&batches)?;
        }
        let voters = self.log.append_control(epoch, records).map_err(|error| error.to_string())?;
        self.events.push(Event::Appended { voters });
        Ok(self.log.end())
    }

    /// Appends the client writes queued in an epoch, unless that leadership has ended, in which case they have already been
    /// failed.
    pub(crate) fn append(&mut self, epoch: i32, batches: &[Batch]) -> Result<(), String> {
        if self.consensus.leading == Some(epoch) {
            self.append_sequenced(batches)?;
            self.events.push(Event::Appended { voters: Vec::new() });
        }
        Ok(())
    }

    /// The log accepts gaps, but no replica could apply the entries after one.
    fn append_sequenced(&mut self, batches: &[Batch]) -> Result<(), String> {
        let end = self.log.end();
        if let Some(start) = batches.first().map(Batch::start_offset).filter(|start| *start != end) {
            return Err(format!("a transaction was sequenced at offset {start}, but __znodes ends at {end}"));
        }
        self.consensus.latencies.on_proposed(batches, self.replica.peers.is_some());
        self.log.append(batches).map_err(|error| error.to_string())
    }

    /// The consensus state machine.
    pub(crate) fn quorum(&self) -> &Quorum {
        &self.consensus.quorum
    }

    /// Whether this node is the leader of that epoch.
    pub(crate) fn leads(&self, epoch: i32) -> bool {
        self.consensus.leading == Some(epoch)
    }

    /// The latest time at which this node is known to have been the only leader, in monotonic milliseconds; 0 if it is not the
    /// leader.
    pub(crate) fn led_at(&self) -> u64 {
        let Consensus { quorum, confirmed, leading, .. } = &*self.consensus;
        match leading {
            Some(_) => confirmed.at(quorum.voters(), self.replica.local),
            None => 0,
        }
    }

    /// Resigns leadership. The receiver completes when the other nodes have been notified.
    pub(crate) fn shut_down(&mut self) -> oneshot::Receiver<()> {
        let (send, stopped) = oneshot::channel();
        self.consensus.shutdown = Some(send);
        self.take(Event::Shutdown);
        stopped
    }
}
