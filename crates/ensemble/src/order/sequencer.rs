//! Sequences writes: validates each against the tree and the in-flight writes, assigns its zxid, and keeps its completion. On a
//! node that is not the leader, it holds the requests to forward instead.
//!
//! Invariants: the sequencer lock is taken before the tree lock. `next_offset` is the log end offset plus everything queued.
//! Requests complete in submission order. A rejection is returned only once everything that it was validated against is applied
//! (docs/compatibility/zookeeper.md, 3.39). Nothing is queued while the node is not the leader.
use crate::log::{EncodeMemory, Origin, encode_txn};
use crate::order::forwards::Forwards;
use crate::order::producers::Producers;
use crate::order::requests::LeaderDecision;
use crate::state::{Completion, OpResult, Refusal};
use hashbrown::HashMap;
use log::Batch;
use log::producer::ProducerEntry;
use std::collections::VecDeque;
use tree::{
    AuthId, Change, Context, Options, Pending, Plan, Planned, Prepared, ProducerSequence, Request, SessionId,
    Stat, Tree, Txn, Zxid,
};

/// The maximum number of tracked incarnations of other nodes. Each takes a few bytes, and nodes rarely restart during one
/// leadership.
const ORIGINS_MAX: usize = 10_000;

/// Up to this many in-flight requests count as low load. Measured with 32 clients: at 15,000 writes per second a write costs a
/// quarter less than with a limit of zero, and at full load the same.
const LOW_LOAD_MAX: usize = 32;
/// A busy time fades by this part of itself with each group that follows. It must be less than [`LOW_LOAD_MAX`], or the time would never end.
const LOAD_DECAY: usize = 16;

/// The maximum preallocated capacity of the queue, in transactions.
const QUEUE_ROOM_MAX: usize = 1_024;

/// Orders a leader's writes.
pub(crate) struct Sequencer {
    pending: Pending,
    /// The leader's epoch; `None` while the node is not the leader or has not yet applied its log.
    epoch: Option<i32>,
    next_offset: i64,
    queue: Vec<Batch>,
    /// Reusable buffers for encoding.
    encoding: EncodeMemory,
    waiting: VecDeque<Waiting>,
    /// The peak number of in-flight requests, which decays each time it is read.
    recent_outstanding: usize,
    /// The last request number from each incarnation of another node, during this leadership.
    seen: HashMap<(i32, i64), i64>,
    producers: Producers,
    /// The distinct offsets that `sync` requests are waiting for the tree to reach.
    syncs: VecDeque<i64>,
    /// The requests that this node forwards to the leader while it is a follower.
    pub(crate) forwards: Forwards,
}

/// An in-flight request, with its transaction if it has one.
pub(crate) struct Waiting {
    /// The response may be sent once everything below this offset is applied.
    pub(crate) position: i64,
    pub(crate) work: Work,
    /// `None` for a request from another node, which detects by itself when the transaction is applied.
    pub(crate) done: Option<Completion>,
}

/// What an in-flight request does.
pub(crate) enum Work {
    /// A logged transaction, and the mapping from operations to its changes.
    Txn(Txn, Plan),
    /// Nothing to log: a rejection, a multi with only checks, or a sync. Includes the time for which leadership must still be
    /// confirmed, if any.
    Reply(Result<Vec<OpResult>, Refusal>, Option<u64>),
}

/// The origin and time of a write.
pub(crate) struct Requester<'a> {
    pub(crate) session: Option<SessionId>,
    pub(crate) auth: &'a [AuthId],
    pub(crate) time_ms: i64,
    pub(crate) options: &'a Options,
}

/// The result of validating a request.
#[expect(
    clippy::large_enum_variant,
    reason = "it is taken apart at once, and a box would cost every write an allocation"
)]
enum Decision {
    Txn(i32, Prepared),
    Reply(Result<Vec<OpResult>, Refusal>),
}

impl Sequencer {
    pub(crate) fn new() -> Sequencer {
        Sequencer {
            pending: Pending::default(),
            epoch: None,
            next_offset: 0,
            queue: Vec::new(),
            encoding: EncodeMemory::default(),
            waiting: VecDeque::new(),
            recent_outstanding: 0,
            seen: HashMap::new(),
            producers: Producers::default(),
            syncs: VecDeque::new(),
            forwards: Forwards::new(),
        }
    }

    /// The epoch in which this node is the leader and accepts writes.
    pub(crate) fn epoch(&self) -> Option<i32> {
        self.epoch
    }

    /// The offset of the next transaction: the end of everything that was sequenced.
    pub(crate) fn next_offset(&self) -> i64 {
        self.next_offset
    }

    /// The number of requests that await a response.
    pub(crate) fn outstanding(&self) -> usize {
        self.waiting.len() + self.forwards.len()
    }

    /// Whether few requests have been in flight for a while, in which case waking other threads costs more than the work itself.
    /// Call it once per committed group. Clients that send a batch and wait for its responses cause short idle gaps. Those are
    /// ignored, because the groups would otherwise break into smaller, more expensive ones.
    pub(crate) fn is_lightly_loaded(&mut self) -> bool {
        let faded = self.recent_outstanding - self.recent_outstanding / LOAD_DECAY;
        self.recent_outstanding = faded.max(self.outstanding());
        self.recent_outstanding <= LOW_LOAD_MAX
    }

    /// Starts to accept writes at `next_offset`. The tree must contain everything below it, and `producers` is the log's state there.
    pub(crate) fn activate(&mut self, epoch: i32, next_offset: i64, producers: Vec<(i64, ProducerEntry)>) {
        debug_assert!(self.queue.is_empty(), "transactions were queued without a leadership");
        self.pending = Pending::default();
        self.epoch = Some(epoch);
        self.next_offset = next_offset;
        self.seen.clear();
        self.producers = Producers::of_log(producers);
        self.syncs.clear();
    }

    /// Records that a sync waits for everything sequenced so far. The tree ends at `applied_end`.
    pub(crate) fn note_sync(&mut self, applied_end: i64) {
        let position = self.next_offset;
        let pending = self.pending_syncs(applied_end);
        if position > applied_end && pending.back() != Some(&position) {
            pending.push_back(position);
        }
    }

    /// The offsets that syncs are still waiting for.
    pub(crate) fn pending_syncs(&mut self, applied_end: i64) -> &mut VecDeque<i64> {
        while self.syncs.pop_front_if(|position| *position <= applied_end).is_some() {}
        &mut self.syncs
    }

    /// Stops accepting writes and returns all pending completions. Their outcome is unknown.
    pub(crate) fn deactivate(&mut self) -> Vec<Completion> {
        self.epoch = None;
        self.pending = Pending::default();
        self.queue.clear();
        self.producers = Producers::default();
        self.waiting.drain(..).filter_map(|waiting| waiting.done).collect()
    }

    /// Validates a request and queues its transaction. A result without a transaction is returned, for
    /// [`Sequencer::respond_later`].
    pub(crate) fn submit(
        &mut self,
        tree: &Tree,
        requester: &Requester<'_>,
        request: &Request,
        done: Completion,
    ) -> Submitted {
        match self.decide(tree, requester, request) {
            Decision::Reply(result) => Submitted::Reply(result, done),
            Decision::Txn(epoch, prepared) => {
                match self.queue_txn(epoch, prepared, Some(done), None, producer_of(request)) {
                    Ok(()) => Submitted::Queued,
                    // The front ends limit requests to far less than the 2 GiB of a batch. Only closing a session with tens of
                    // millions of ephemerals gets here, and the changes prepared for it cannot be undone.
                    Err(reason) => Submitted::Fatal(reason),
                }
            }
        }
    }

    /// Validates a request from another node and queues its transaction. The decision may be sent at once, because that node
    /// waits until the state it depends on is applied. On an error the node must stop.
    pub(crate) fn submit_forwarded(
        &mut self,
        tree: &Tree,
        requester: &Requester<'_>,
        request: &Request,
        origin: Origin,
    ) -> Result<LeaderDecision, String> {
        match self.decide(tree, requester, request) {
            Decision::Reply(result) => Ok(LeaderDecision::Reply { position: self.next_offset, result }),
            Decision::Txn(epoch, mut prepared) => {
                // The results are not needed on this node.
                let decision = LeaderDecision::Sequenced {
                    zxid: prepared.txn.zxid,
                    plan: std::mem::take(&mut prepared.plan),
                };
                self.queue_txn(epoch, prepared, None, Some(origin), producer_of(request))?;
                Ok(decision)
            }
        }
    }

    /// Records that a forwarded request was accepted. Returns false for a duplicate.
    pub(crate) fn mark_seen(&mut self, origin: Origin) -> bool {
        if self.seen.len() >= ORIGINS_MAX {
            self.seen.clear();
        }
        let last = self.seen.entry((origin.node, origin.incarnation)).or_insert(0);
        let is_new = origin.number > *last;
        *last = origin.number.max(*last);
        is_new
    }

    /// Whether a forwarded request was already accepted. Number 0 means no request.
    pub(crate) fn has_seen(&self, origin: Origin) -> bool {
        let last = self.seen.get(&(origin.node, origin.incarnation)).copied().unwrap_or(0);
        origin.number <= last
    }

    fn decide(&mut self, tree: &Tree, requester: &Requester<'_>, request: &Request) -> Decision {
        let Some(epoch) = self.epoch else {
            return Decision::Reply(Err(Refusal::NotServing));
        };
        let context = Context {
            session: requester.session,
            auth: requester.auth,
            time_ms: requester.time_ms,
            zxid: Zxid(self.next_offset),
            options: requester.options,
        };
        if let Request::Link { after, .. } = request {
            return self.decide_link(tree, context, request, *after, epoch);
        }
        if producer_of(request).is_some_and(|batch| self.producers.may_be_duplicate(*batch)) {
            // The requesting node finds the offset in its log, once it has applied everything before this reply.
            return Decision::Reply(Ok(Vec::new()));
        }
        match tree::prepare(tree, &mut self.pending, &context, request) {
            Err(refused) => Decision::Reply(Err(Refusal::Tree(refused))),
            Ok(prepared) if prepared.txn.changes.is_empty() => {
                Decision::Reply(Ok(results_of(&prepared.plan, &prepared.txn, &[])))
            }
            Ok(prepared) => Decision::Txn(epoch, prepared),
        }
    }

    /// Validates a write of a cluster link. If its zxid must jump, the jump is queued as soon as the write is accepted.
    #[cold]
    fn decide_link(
        &mut self,
        tree: &Tree,
        context: Context<'_>,
        request: &Request,
        after: Zxid,
        epoch: i32,
    ) -> Decision {
        let jump =
            (after >= context.zxid).then(|| Batch::jump(self.next_offset, after.0, epoch, context.time_ms));
        let Ok(jump) = jump.transpose() else { return Decision::Reply(Err(Refusal::NotServing)) };
        let zxid = jump.as_ref().map_or(context.zxid, |jump| Zxid(jump.header().next_offset()));
        // The source has applied its own settings and quotas.
        let options = Options { extended_types: true, ..Options::default() };
        match tree::prepare(tree, &mut self.pending, &Context { zxid, options: &options, ..context }, request)
        {
            Err(refused) => Decision::Reply(Err(Refusal::Tree(refused))),
            Ok(prepared) if prepared.txn.changes.is_empty() => Decision::Reply(Ok(Vec::new())),
            Ok(prepared) => {
                self.queue.extend(jump);
                Decision::Txn(epoch, prepared)
            }
        }
    }

    /// Queues changes that need no validation: the initial contents of a new tree.
    pub(crate) fn submit_resolved(
        &mut self,
        changes: Vec<Change>,
        time_ms: i64,
        done: Completion,
    ) -> Result<(), String> {
        let Some(epoch) = self.epoch else { return Ok(()) };
        let txn = Txn { zxid: Zxid(self.next_offset), time_ms, session: None, changes: changes.into() };
        self.queue_txn(epoch, Prepared { txn, plan: Plan::new(), acls: Vec::new() }, Some(done), None, None)
    }

    fn queue_txn(
        &mut self,
        epoch: i32,
        prepared: Prepared,
        done: Option<Completion>,
        origin: Option<Origin>,
        producer: Option<&ProducerSequence>,
    ) -> Result<(), String> {
        let Prepared { txn, plan, acls } = prepared;
        debug_assert!(
            self.epoch == Some(epoch) && txn.zxid.0 >= self.next_offset,
            "a zxid is used twice, or outside its epoch"
        );
        let batch = encode_txn(&txn, &acls, epoch, origin, producer, &mut self.encoding)
            .map_err(|error| format!("transaction {} can't be encoded: {error}", txn.zxid))?;
        self.next_offset = batch.header().next_offset();
        self.queue.push(batch);
        if let Some(producer) = producer {
            self.producers.add(*producer, txn.time_ms);
        }
        self.waiting.push_back(Waiting { position: self.next_offset, work: Work::Txn(txn, plan), done });
        Ok(())
    }

    /// Responds once everything now in flight is applied. If `unsure` is set, it also waits until leadership is confirmed. A
    /// result that can be sent immediately is returned.
    pub(crate) fn respond_later(
        &mut self,
        result: Result<Vec<OpResult>, Refusal>,
        done: Completion,
        unsure: Option<u64>,
    ) -> Option<(Result<Vec<OpResult>, Refusal>, Completion)> {
        if self.waiting.is_empty() && unsure.is_none() {
            return Some((result, done));
        }
        let position = self.next_offset;
        self.waiting.push_back(Waiting { position, work: Work::Reply(result, unsure), done: Some(done) });
        None
    }

    /// Whether anything is queued for the log.
    pub(crate) fn has_queued(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Takes everything queued for the log, with the epoch that it was queued in.
    pub(crate) fn take_queue(&mut self) -> Option<(i32, Vec<Batch>)> {
        match self.epoch {
            Some(epoch) if !self.queue.is_empty() => {
                // Expect about as many to arrive while these are written.
                let next = Vec::with_capacity(self.queue.len().min(QUEUE_ROOM_MAX));
                Some((epoch, std::mem::replace(&mut self.queue, next)))
            }
            _ => None,
        }
    }

    /// Skips the control records that the quorum appended after everything taken from the queue.
    pub(crate) fn skip_to(&mut self, next_offset: i64) {
        if self.epoch.is_some() {
            debug_assert!(
                self.queue.is_empty() && next_offset >= self.next_offset,
                "control records take the offsets of transactions"
            );
            self.next_offset = next_offset;
        }
    }

    /// The zxid of the first pending transaction, if any.
    pub(crate) fn next_txn(&self) -> Option<Zxid> {
        self.waiting.iter().find_map(|waiting| match &waiting.work {
            Work::Txn(txn, _) => Some(txn.zxid),
            Work::Reply(..) => None,
        })
    }

    /// Takes the next request if it can be applied or completed now. The tree ends at `applied_end`, and `committed` is the high
    /// watermark. A result that awaits confirmation of leadership is released once a later entry is committed, or once
    /// `is_leadership_confirmed_at` confirms its time.
    pub(crate) fn pop_ready(
        &mut self,
        applied_end: i64,
        committed: i64,
        is_leadership_confirmed_at: impl FnOnce(u64) -> bool,
    ) -> Option<Waiting> {
        let ready = match self.waiting.front()? {
            Waiting { work: Work::Txn(txn, _), position, .. } => {
                txn.zxid.0 == applied_end && *position <= committed
            }
            Waiting { work: Work::Reply(_, unsure), position, .. } => {
                *position <= applied_end
                    && unsure.is_none_or(|moment| committed > *position || is_leadership_confirmed_at(moment))
            }
        };
        if ready { self.waiting.pop_front() } else { None }
    }

    /// Drops the pending changes up to this transaction, because the tree contains them.
    pub(crate) fn applied_through(&mut self, zxid: Zxid) {
        self.pending.applied_through(zxid);
    }

    /// Whether a session is open, taking in-flight writes into account.
    pub(crate) fn session_open(&self, tree: &Tree, id: SessionId) -> bool {
        self.pending.session_open(tree, id)
    }
}

fn producer_of(request: &Request) -> Option<&ProducerSequence> {
    if let Request::Produce { producer, .. } = request { Some(producer) } else { None }
}

/// The outcome of submitting a request.
pub(crate) enum Submitted {
    /// The request is pending, and the writer may have work.
    Queued,
    /// There is nothing to log, and this is the result.
    Reply(Result<Vec<OpResult>, Refusal>, Completion),
    /// The node must stop.
    Fatal(String),
}

/// Builds the per-operation results from the transaction's changes and the stats returned by applying them.
pub(crate) fn results_of(plan: &[Planned], txn: &Txn, stats: &[Option<Stat>]) -> Vec<OpResult> {
    let stat = |index: usize| stats.get(index).copied().flatten().unwrap_or_default();
    plan.iter()
        .map(|planned| match *planned {
            Planned::Create(index) => {
                let path = txn.changes.get(index).and_then(|change| change.path());
                OpResult::Created(path.cloned().unwrap_or_else(|| "".into()), stat(index))
            }
            Planned::SetData(index) => OpResult::Set(stat(index)),
            Planned::SetAcl(index) => OpResult::AclSet(stat(index)),
            Planned::Delete(_) => OpResult::Deleted,
            Planned::Check => OpResult::Checked,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn submit(sequencer: &mut Sequencer, requests: usize) {
        let waiting = |_| Waiting { position: 0, work: Work::Reply(Ok(Vec::new()), None), done: None };
        sequencer.waiting.extend((0..requests).map(waiting));
    }

    #[test]
    fn low_load_is_detected_after_a_while_but_not_between_two_groups() {
        let mut sequencer = Sequencer::new();
        submit(&mut sequencer, LOW_LOAD_MAX);
        assert!(sequencer.is_lightly_loaded());
        submit(&mut sequencer, 1_000);
        assert!(!sequencer.is_lightly_loaded());
        sequencer.waiting.clear();
        assert!(!sequencer.is_lightly_loaded(), "the next group is on its way");
        assert!((0..100).any(|_| sequencer.is_lightly_loaded()), "calm comes back");
        assert!(sequencer.is_lightly_loaded());
    }

    #[test]
    fn syncs_are_pending_until_the_tree_reaches_their_offset() {
        let mut sequencer = Sequencer::new();
        for (next_offset, applied_end) in [(5, 5), (6, 5), (6, 5), (8, 5)] {
            sequencer.next_offset = next_offset;
            sequencer.note_sync(applied_end);
        }
        assert_eq!(*sequencer.pending_syncs(5), [6, 8]);
        assert_eq!((sequencer.pending_syncs(6).len(), sequencer.pending_syncs(8).len()), (1, 0));
    }

    #[test]
    fn a_result_waits_until_leadership_is_confirmed() {
        let mut sequencer = Sequencer::new();
        let mut request = || {
            let sent = sequencer.respond_later(Ok(Vec::new()), Box::new(|_, _| {}), Some(70));
            assert!(sent.is_none() && sequencer.pop_ready(0, 0, |_| false).is_none());
            sequencer.waiting.len()
        };
        assert_eq!((request(), request()), (1, 2));
        assert!(sequencer.pop_ready(0, 0, |moment| moment == 70).is_some());
        assert!(sequencer.pop_ready(0, 1, |_| false).is_some(), "a later entry is committed");
    }
}
