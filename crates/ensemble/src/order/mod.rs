//! The order of writes: judge, queue, answer in order.
//!
//! [`Order`] owns one lock, that of the `sequencer`. A leader judges each request under it against the tree and the writes in flight, and gives
//! it the next place in the log. A node that doesn't lead keeps what it asks the leader there (`forwards`, in the words of `requests`). So whoever
//! submits first is answered first, on every node.
//!
//! Find your room: `submission` takes requests of this node's clients, `forwarded` those that other nodes forward, `completion` applies what is
//! committed and answers, `forwarding` is what the forwarder does with the leader's verdicts, `roles` begins and ends to lead, `leader_check` knows whether a
//! refusal may be given. Where batches go from
//! the queue, and who is woken, the caller decides.
//!
//! Lock order: what is applied next (`upcoming`), the sequencer, then those of `state`.
mod completion;
mod forwarded;
mod forwarding;
mod forwards;
mod leader_check;
mod requests;
mod roles;
mod sequencer;
mod service;
mod submission;

pub(crate) use completion::Halt;
pub(crate) use forwarded::{ForwardRejection, Forwarded};
pub(crate) use forwards::Outgoing;
pub(crate) use requests::{LeaderDecision, decode_asks, decode_verdict, encode_verdict};
pub(crate) use service::Service;

use crate::log::ApplyQueue;
use crate::metrics::Metrics;
use crate::state::{Owner, State};
use crate::wakeups::Wakeups;
use base::{Clock, Mutex};
use log::Batch;
use sequencer::Sequencer;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use tokio::sync::{Notify, watch};

/// Who this node is, and by which rules it judges.
pub(crate) struct Place {
    /// The node, and this run of it, as it is told to others.
    pub(crate) own: Owner,
    /// It has no others to ask.
    pub(crate) is_alone: bool,
    pub(crate) options: tree::Options,
    /// For how long a voter keeps its leader at least, once it has heard of it.
    pub(crate) kept_ms: u64,
}

/// The order of writes on this node.
pub(crate) struct Order {
    clock: Arc<dyn Clock>,
    place: Place,
    wakes: Arc<Wakeups>,
    measures: Arc<Metrics>,
    /// What of the log is applied next, while that is another node's.
    upcoming: Mutex<ApplyQueue>,
    sequencer: Mutex<Sequencer>,
    /// The epoch that this node was elected for, and the offset behind which the tree must have come before writes are taken.
    elected: Mutex<Option<(i32, i64)>>,
    /// The epoch in which this node leads and takes writes.
    leading: watch::Sender<Option<i32>>,
    /// The leader that this node follows, and its epoch.
    following: watch::Sender<Option<(i32, i32)>>,
    /// When the leader was last known to hear of this node, in monotonic milliseconds.
    contact_ms: AtomicU64,
    /// The last other node that this one has followed since it led itself.
    last_leader: Mutex<Option<i32>>,
    service: Arc<Service>,
    /// The latest moment at which this node is known to have been the only leader, in monotonic milliseconds.
    led_ms: AtomicU64,
    /// That moment has moved on after it was long ago.
    renewed: Notify,
}

impl Order {
    pub(crate) fn new(
        clock: Arc<dyn Clock>,
        place: Place,
        wakes: Arc<Wakeups>,
        measures: Arc<Metrics>,
    ) -> Order {
        Order {
            contact_ms: AtomicU64::new(clock.monotonic_ms()),
            clock,
            place,
            wakes,
            measures,
            upcoming: Mutex::default(),
            sequencer: Mutex::new(Sequencer::new()),
            elected: Mutex::new(None),
            leading: watch::Sender::new(None),
            following: watch::Sender::new(None),
            last_leader: Mutex::new(None),
            service: Arc::new(Service::new()),
            led_ms: AtomicU64::new(0),
            renewed: Notify::new(),
        }
    }

    /// Who this node is to others.
    pub(crate) fn own(&self) -> Owner {
        self.place.own
    }

    /// What this node measures of its own work.
    pub(crate) fn measures(&self) -> &Metrics {
        &self.measures
    }

    /// Whether clients are served.
    pub(crate) fn service(&self) -> &Service {
        &self.service
    }

    /// How many requests wait for their answer.
    pub(crate) fn outstanding(&self) -> usize {
        self.sequencer.lock().outstanding()
    }

    /// How many places of the log `sync`s wait for that the tree has not reached yet, as the leader knows them.
    pub(crate) fn pending_syncs(&self, state: &State) -> usize {
        self.sequencer.lock().pending_syncs(state.announced()).len()
    }

    /// Whether few requests have been on their way for a while.
    pub(crate) fn is_calm(&self) -> bool {
        self.sequencer.lock().is_calm()
    }

    /// Whether anything is queued for the log.
    pub(crate) fn has_queued(&self) -> bool {
        self.sequencer.lock().has_queued()
    }

    /// Takes everything queued for the log, with the epoch that it was queued in.
    pub(crate) fn take_queue(&self) -> Option<(i32, Vec<Batch>)> {
        let queued = self.sequencer.lock().take_queue();
        self.note_proposals(&queued);
        queued
    }

    fn note_proposals(&self, queued: &Option<(i32, Vec<Batch>)>) {
        for batch in queued.iter().flat_map(|(_, batches)| batches) {
            self.measures.proposals.add(1);
            self.measures.proposal_bytes.note(batch.size() as u64);
        }
    }

    /// Lets the quorum put records of its own into the log. What is queued has offsets already and goes first; `append` gets it, and returns where
    /// the log ends then.
    pub(crate) fn interject<E>(
        &self,
        append: impl FnOnce(Option<(i32, Vec<Batch>)>) -> Result<i64, E>,
    ) -> Result<(), E> {
        let mut sequencer = self.sequencer.lock();
        let queued = sequencer.take_queue();
        self.note_proposals(&queued);
        let end = append(queued)?;
        sequencer.skip_to(end);
        Ok(())
    }
}
