//! Write ordering: validates writes, queues them, and responds in order.
//!
//! [`Order`] owns the `sequencer` lock. Under that lock, a leader validates each request against the tree and the in-flight
//! writes, and assigns it the next log offset. A node that is not the leader queues its requests for the leader under the same
//! lock (`forwards`; the types are in `requests`). So on every node, requests complete in submission order.
//!
//! `submission` accepts requests from this node's clients, and `forwarded` those from other nodes. `completion` applies committed
//! transactions and responds. `forwarding` handles the leader's decisions on a follower. `roles` handles leadership changes.
//! `leader_check` decides whether a rejection is safe to return. The caller decides where queued batches go and which tasks to
//! wake.
//!
//! Lock order: the apply queue (`upcoming`), the sequencer, then the locks of `state`.
mod completion;
mod forwarded;
mod forwarding;
mod forwards;
mod leader_check;
mod producers;
mod requests;
mod roles;
mod sequencer;
mod service;
mod submission;

pub(crate) use completion::Halt;
pub(crate) use forwarded::{ForwardRejection, Forwarded};
pub(crate) use forwards::Outgoing;
pub(crate) use requests::{LeaderDecision, decode_decision, decode_leader_requests, encode_decision};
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

/// This node's identity and validation options.
pub(crate) struct OrderContext {
    /// The node ID and incarnation that other nodes see.
    pub(crate) own: Owner,
    /// Whether the node is standalone.
    pub(crate) is_standalone: bool,
    pub(crate) options: tree::Options,
    /// The minimum time for which a voter stays with its leader after the last contact.
    pub(crate) kept_ms: u64,
}

/// Orders the writes on this node.
pub(crate) struct Order {
    clock: Arc<dyn Clock>,
    context: OrderContext,
    wakes: Arc<Wakeups>,
    measures: Arc<Metrics>,
    /// The log entries to apply next, for entries that another node sequenced.
    upcoming: Mutex<ApplyQueue>,
    sequencer: Mutex<Sequencer>,
    /// The epoch that this node was elected for, and the offset that the tree must pass before writes are accepted.
    elected: Mutex<Option<(i32, i64)>>,
    /// The epoch in which this node is the leader and accepts writes.
    leading: watch::Sender<Option<i32>>,
    /// The leader that this node follows, and its epoch.
    following: watch::Sender<Option<(i32, i32)>>,
    /// The last time at which the leader is known to have heard from this node, in monotonic milliseconds.
    contact_ms: AtomicU64,
    /// The monotonic time at which this node last stopped leading, or 0.
    stepped_down_ms: AtomicU64,
    /// The last other node that this one has followed since it led itself.
    last_leader: Mutex<Option<i32>>,
    service: Arc<Service>,
    /// The latest time at which this node is known to have been the only leader, in monotonic milliseconds.
    led_ms: AtomicU64,
    /// Notified when `led_ms` advances after it had become stale.
    renewed: Notify,
}

impl Order {
    pub(crate) fn new(
        clock: Arc<dyn Clock>,
        context: OrderContext,
        wakes: Arc<Wakeups>,
        measures: Arc<Metrics>,
    ) -> Order {
        Order {
            contact_ms: AtomicU64::new(clock.monotonic_ms()),
            stepped_down_ms: AtomicU64::new(0),
            service: Arc::new(Service::new(clock.clone(), measures.clone())),
            clock,
            context,
            wakes,
            measures,
            upcoming: Mutex::default(),
            sequencer: Mutex::new(Sequencer::new()),
            elected: Mutex::new(None),
            leading: watch::Sender::new(None),
            following: watch::Sender::new(None),
            last_leader: Mutex::new(None),
            led_ms: AtomicU64::new(0),
            renewed: Notify::new(),
        }
    }

    /// This node's ID and incarnation.
    pub(crate) fn own(&self) -> Owner {
        self.context.own
    }

    /// This node's metrics.
    pub(crate) fn measures(&self) -> &Metrics {
        &self.measures
    }

    /// Whether clients are served.
    pub(crate) fn service(&self) -> &Service {
        &self.service
    }

    /// The number of requests that await a response.
    pub(crate) fn outstanding(&self) -> usize {
        self.sequencer.lock().outstanding()
    }

    /// On the leader, the number of distinct offsets that `sync` requests wait for and that the tree has not reached.
    pub(crate) fn pending_syncs(&self, state: &State) -> usize {
        self.sequencer.lock().pending_syncs(state.announced()).len()
    }

    /// Whether few requests have been in flight for a while.
    pub(crate) fn is_lightly_loaded(&self) -> bool {
        self.sequencer.lock().is_lightly_loaded()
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

    /// Lets the quorum append its control records. Queued batches already have offsets and must go first, so they are passed to
    /// `append`, which returns the new log end offset.
    pub(crate) fn append_control_records<E>(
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
