//! Puts writes into an order: judges each against the tree and the writes in flight, gives it its zxid, and remembers who waits.
//! On a node that doesn't lead it keeps what the leader is asked instead.
//!
//! Invariants: the sequencer's lock is taken before the tree's; `next_offset` is the log's end plus everything queued; whoever
//! waits is answered in the order of submission; a refusal is answered only once everything it was judged against is
//! applied (reference 3.39). While the node does not lead, nothing is queued.
use crate::log::{EncodeMemory, Origin, encode_txn};
use crate::order::forwards::Forwards;
use crate::order::requests::LeaderDecision;
use crate::state::{Completion, OpResult, Refusal};
use hashbrown::HashMap;
use log::Batch;
use std::collections::VecDeque;
use tree::{
    AuthId, Change, Context, Options, Pending, Plan, Planned, Prepared, Request, SessionId, Stat, Tree, Txn,
    Zxid,
};

/// How many runs of other nodes are remembered; each takes a few bytes, and nodes rarely restart while one leads.
const ORIGINS_MAX: usize = 10_000;

/// So many requests on their way are few. Measured with 32 clients: at 15,000 writes per second a write costs a quarter less than with
/// none, at full load the same.
const LOW_LOAD_MAX: usize = 32;
/// A busy time fades by this part of itself with each group that follows. It must be less than [`LOW_LOAD_MAX`], or the time would never end.
const LOAD_DECAY: usize = 16;

/// For how many transactions at most the queue has room before they come.
const QUEUE_ROOM_MAX: usize = 1_024;

/// The order of writes of a leader.
pub(crate) struct Sequencer {
    pending: Pending,
    /// The leader's epoch; `None` while the node does not lead or has not yet applied its log.
    epoch: Option<i32>,
    next_offset: i64,
    queue: Vec<Batch>,
    /// Memory for encoding.
    encoding: EncodeMemory,
    waiting: VecDeque<Waiting>,
    /// The most requests that were on their way, less a part for each time that this was looked at since.
    lately_outstanding: usize,
    /// The number of the last ask of every run of another node, since this node leads.
    seen: HashMap<(i32, i64), i64>,
    /// Up to where the tree must come for those who asked for a `sync`, once for each place.
    syncs: VecDeque<i64>,
    /// What this node asks the leader while it follows.
    pub(crate) forwards: Forwards,
}

/// A request on its way: with a transaction if it has one, and in any case with someone who waits for the answer.
pub(crate) struct Waiting {
    /// The answer may be given once everything below this offset is applied.
    pub(crate) position: i64,
    pub(crate) work: Work,
    /// `None` for a request of another node, which knows by itself when its transaction is applied.
    pub(crate) done: Option<Completion>,
}

/// What a waiting request stands for.
pub(crate) enum Work {
    /// A logged transaction and which change answers which operation.
    Txn(Txn, Plan),
    /// Nothing to log: a refusal, a multi of checks only, or a sync. With the moment at which nobody else may have led, unless that was sure at once.
    Answer(Result<Vec<OpResult>, Refusal>, Option<u64>),
}

/// Who asks for a write, and when.
pub(crate) struct Requester<'a> {
    pub(crate) session: Option<SessionId>,
    pub(crate) auth: &'a [AuthId],
    pub(crate) time_ms: i64,
    pub(crate) options: &'a Options,
}

/// What the tree says to a request.
#[expect(
    clippy::large_enum_variant,
    reason = "it is taken apart at once, and a box would cost every write an allocation"
)]
enum Judged {
    Txn(i32, Prepared),
    Answer(Result<Vec<OpResult>, Refusal>),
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
            lately_outstanding: 0,
            seen: HashMap::new(),
            syncs: VecDeque::new(),
            forwards: Forwards::new(),
        }
    }

    /// The epoch in which this node leads and takes writes.
    pub(crate) fn epoch(&self) -> Option<i32> {
        self.epoch
    }

    /// The offset of the next transaction: the end of everything that was sequenced.
    pub(crate) fn next_offset(&self) -> i64 {
        self.next_offset
    }

    /// How many requests wait for their answer.
    pub(crate) fn outstanding(&self) -> usize {
        self.waiting.len() + self.forwards.len()
    }

    /// Whether few requests have been on their way for a while: then waking other threads for them costs more than the work itself. To be
    /// asked for each group that is committed. Clients that send whole groups and wait for their answers make moments of calm in
    /// between; those don't count, because the groups would fall apart and cost more each.
    pub(crate) fn is_calm(&mut self) -> bool {
        let faded = self.lately_outstanding - self.lately_outstanding / LOAD_DECAY;
        self.lately_outstanding = faded.max(self.outstanding());
        self.lately_outstanding <= LOW_LOAD_MAX
    }

    /// Begins to take writes, the first of which goes to `next_offset`. The tree must hold everything below it.
    pub(crate) fn activate(&mut self, epoch: i32, next_offset: i64) {
        self.pending = Pending::default();
        self.epoch = Some(epoch);
        self.next_offset = next_offset;
        self.seen.clear();
        self.syncs.clear();
    }

    /// Notes that somebody waits for everything that was sequenced; the tree ends at `applied_end`.
    pub(crate) fn note_sync(&mut self, applied_end: i64) {
        let position = self.next_offset;
        let pending = self.pending_syncs(applied_end);
        if position > applied_end && pending.back() != Some(&position) {
            pending.push_back(position);
        }
    }

    /// Where the tree must still come for that.
    pub(crate) fn pending_syncs(&mut self, applied_end: i64) -> &mut VecDeque<i64> {
        while self.syncs.pop_front_if(|position| *position <= applied_end).is_some() {}
        &mut self.syncs
    }

    /// Takes no more writes and hands out everyone who waits: their outcome is unknown.
    pub(crate) fn deactivate(&mut self) -> Vec<Completion> {
        self.epoch = None;
        self.pending = Pending::default();
        self.queue.clear();
        self.waiting.drain(..).filter_map(|waiting| waiting.done).collect()
    }

    /// Judges a request and queues its transaction. An answer without one is handed back, for [`Sequencer::answer_later`].
    pub(crate) fn submit(
        &mut self,
        tree: &Tree,
        asker: &Requester<'_>,
        request: &Request,
        done: Completion,
    ) -> Submitted {
        match self.judge(tree, asker, request) {
            Judged::Answer(result) => Submitted::Answer(result, done),
            Judged::Txn(epoch, prepared) => match self.queue_txn(epoch, prepared, Some(done), None) {
                Ok(()) => Submitted::Queued,
                // Requests are bounded by the doors far below the 2 GiB of a batch; only the end of a session with tens of
                // millions of ephemerals gets here, and the changes prepared for it can't be taken back.
                Err(reason) => Submitted::Fatal(reason),
            },
        }
    }

    /// Judges a request of another node and queues its transaction. The verdict may be told at once: that node waits for what it
    /// rests on. An error means that the node must stop.
    pub(crate) fn submit_forwarded(
        &mut self,
        tree: &Tree,
        asker: &Requester<'_>,
        request: &Request,
        origin: Origin,
    ) -> Result<LeaderDecision, String> {
        match self.judge(tree, asker, request) {
            Judged::Answer(result) => Ok(LeaderDecision::Answer { position: self.next_offset, result }),
            Judged::Txn(epoch, mut prepared) => {
                // Nobody waits here for results.
                let verdict = LeaderDecision::Sequenced {
                    zxid: prepared.txn.zxid,
                    plan: std::mem::take(&mut prepared.plan),
                };
                self.queue_txn(epoch, prepared, None, Some(origin))?;
                Ok(verdict)
            }
        }
    }

    /// Notes that an ask of another node was taken up; false if it was before.
    pub(crate) fn is_first_sight(&mut self, origin: Origin) -> bool {
        if self.seen.len() >= ORIGINS_MAX {
            self.seen.clear();
        }
        let last = self.seen.entry((origin.node, origin.incarnation)).or_insert(0);
        let is_new = origin.number > *last;
        *last = origin.number.max(*last);
        is_new
    }

    /// Whether an ask of another node was taken up; number 0 stands for none.
    pub(crate) fn has_seen(&self, ask: Origin) -> bool {
        let last = self.seen.get(&(ask.node, ask.incarnation)).copied().unwrap_or(0);
        ask.number <= last
    }

    fn judge(&mut self, tree: &Tree, asker: &Requester<'_>, request: &Request) -> Judged {
        let Some(epoch) = self.epoch else {
            return Judged::Answer(Err(Refusal::NotServing));
        };
        let context = Context {
            session: asker.session,
            auth: asker.auth,
            time_ms: asker.time_ms,
            zxid: Zxid(self.next_offset),
            options: asker.options,
        };
        match tree::prepare(tree, &mut self.pending, &context, request) {
            Err(refused) => Judged::Answer(Err(Refusal::Tree(refused))),
            Ok(prepared) if prepared.txn.changes.is_empty() => {
                Judged::Answer(Ok(results_of(&prepared.plan, &prepared.txn, &[])))
            }
            Ok(prepared) => Judged::Txn(epoch, prepared),
        }
    }

    /// Queues changes that need no judgement: those that a new tree begins with.
    pub(crate) fn submit_resolved(
        &mut self,
        changes: Vec<Change>,
        time_ms: i64,
        done: Completion,
    ) -> Result<(), String> {
        let Some(epoch) = self.epoch else { return Ok(()) };
        let txn = Txn { zxid: Zxid(self.next_offset), time_ms, session: None, changes: changes.into() };
        self.queue_txn(epoch, Prepared { txn, plan: Plan::new(), acls: Vec::new() }, Some(done), None)
    }

    fn queue_txn(
        &mut self,
        epoch: i32,
        prepared: Prepared,
        done: Option<Completion>,
        origin: Option<Origin>,
    ) -> Result<(), String> {
        let Prepared { txn, plan, acls } = prepared;
        let batch = encode_txn(&txn, &acls, epoch, origin, &mut self.encoding)
            .map_err(|error| format!("transaction {} can't be encoded: {error}", txn.zxid))?;
        self.next_offset = batch.header().next_offset();
        self.queue.push(batch);
        self.waiting.push_back(Waiting { position: self.next_offset, work: Work::Txn(txn, plan), done });
        Ok(())
    }

    /// Answers once everything in flight at this moment is applied. If it is `unsure` whether nobody else leads, that is waited for, too. What can be
    /// answered at once is handed back.
    pub(crate) fn answer_later(
        &mut self,
        result: Result<Vec<OpResult>, Refusal>,
        done: Completion,
        unsure: Option<u64>,
    ) -> Option<(Result<Vec<OpResult>, Refusal>, Completion)> {
        if self.waiting.is_empty() && unsure.is_none() {
            return Some((result, done));
        }
        let position = self.next_offset;
        self.waiting.push_back(Waiting { position, work: Work::Answer(result, unsure), done: Some(done) });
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
                // As many as this time are likely to come while these are written.
                let next = Vec::with_capacity(self.queue.len().min(QUEUE_ROOM_MAX));
                Some((epoch, std::mem::replace(&mut self.queue, next)))
            }
            _ => None,
        }
    }

    /// The quorum put records of its own behind everything that was taken from the queue.
    pub(crate) fn skip_to(&mut self, next_offset: i64) {
        if self.epoch.is_some() {
            self.next_offset = next_offset;
        }
    }

    /// The zxid of the transaction that waits first in line, if the next to be answered is one.
    pub(crate) fn next_txn(&self) -> Option<Zxid> {
        self.waiting.iter().find_map(|waiting| match &waiting.work {
            Work::Txn(txn, _) => Some(txn.zxid),
            Work::Answer(..) => None,
        })
    }

    /// Takes the next in line if it can be answered or applied now: the tree ends at `applied_end`, `committed` is the high watermark. An answer
    /// that was not sure is so once something behind it is committed, or as `is_sure_of` its moment says.
    pub(crate) fn pop_ready(
        &mut self,
        applied_end: i64,
        committed: i64,
        is_sure_of: impl FnOnce(u64) -> bool,
    ) -> Option<Waiting> {
        let ready = match self.waiting.front()? {
            Waiting { work: Work::Txn(txn, _), position, .. } => {
                txn.zxid.0 == applied_end && *position <= committed
            }
            Waiting { work: Work::Answer(_, unsure), position, .. } => {
                *position <= applied_end
                    && unsure.is_none_or(|moment| committed > *position || is_sure_of(moment))
            }
        };
        if ready { self.waiting.pop_front() } else { None }
    }

    /// Forgets the overlay of everything up to this transaction, because the tree has it.
    pub(crate) fn applied_through(&mut self, zxid: Zxid) {
        self.pending.applied_through(zxid);
    }

    /// Whether a session is open, or about to be, in the order of writes.
    pub(crate) fn session_open(&self, tree: &Tree, id: SessionId) -> bool {
        self.pending.session_open(tree, id)
    }
}

/// What became of a submitted request.
pub(crate) enum Submitted {
    /// It waits; the writer may have something to do.
    Queued,
    /// There is nothing to log, and this is the answer.
    Answer(Result<Vec<OpResult>, Refusal>, Completion),
    /// The node must stop.
    Fatal(String),
}

/// The results per operation, from the changes of the transaction and the stats that applying them gave.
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
        let waiting = |_| Waiting { position: 0, work: Work::Answer(Ok(Vec::new()), None), done: None };
        sequencer.waiting.extend((0..requests).map(waiting));
    }

    #[test]
    fn a_moment_between_two_groups_is_no_calm_and_a_while_is() {
        let mut sequencer = Sequencer::new();
        submit(&mut sequencer, LOW_LOAD_MAX);
        assert!(sequencer.is_calm());
        submit(&mut sequencer, 1_000);
        assert!(!sequencer.is_calm());
        sequencer.waiting.clear();
        assert!(!sequencer.is_calm(), "the next group is on its way");
        assert!((0..100).any(|_| sequencer.is_calm()), "calm comes back");
        assert!(sequencer.is_calm());
    }

    #[test]
    fn syncs_are_pending_until_the_tree_has_come_to_their_place() {
        let mut sequencer = Sequencer::new();
        for (next_offset, applied_end) in [(5, 5), (6, 5), (6, 5), (8, 5)] {
            sequencer.next_offset = next_offset;
            sequencer.note_sync(applied_end);
        }
        assert_eq!(*sequencer.pending_syncs(5), [6, 8]);
        assert_eq!((sequencer.pending_syncs(6).len(), sequencer.pending_syncs(8).len()), (1, 0));
    }

    #[test]
    fn an_answer_that_is_not_sure_waits_until_it_is() {
        let mut sequencer = Sequencer::new();
        let mut ask = || {
            let sent = sequencer.answer_later(Ok(Vec::new()), Box::new(|_, _| {}), Some(70));
            assert!(sent.is_none() && sequencer.pop_ready(0, 0, |_| false).is_none());
            sequencer.waiting.len()
        };
        assert_eq!((ask(), ask()), (1, 2));
        assert!(sequencer.pop_ready(0, 0, |moment| moment == 70).is_some());
        assert!(sequencer.pop_ready(0, 1, |_| false).is_some(), "what was judged behind it is committed");
    }
}
