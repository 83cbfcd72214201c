//! The leader's side of pipelined follower fetches.
//!
//! Many fetches of a session wait at once, and complete in order. A fetch's offsets count as acknowledgements as soon as it arrives, but
//! its response continues each partition where the previous response ended. Any error ends the pipeline. The next plain fetch returns
//! all partitions to their acknowledged positions.
//!
//! Invariants: only an offset in a request advances the high watermark. Each partition in a response states the position that it was
//! read at, so it equals the response to a plain fetch at that position. Tested in `crates/broker/src/tests/pipelining.rs`.
use super::{ResponseBuilder, Session, UNREPORTED};
use crate::ErrorCode;
use crate::fetch::read_one;
use crate::partition::Reader;
use crate::replication::PeerBrokers;
use crate::requests::{FetchPartition, FetchedPartition};
use crate::source::Source;
use base::Mutex;
use kafka_wire::messages::fetch::{PipelinedFetch, ReadPosition};
use net::FETCH_WINDOW_MAX;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The part of a pipeline that an arriving fetch can reach while an earlier one holds the session.
pub(super) struct Pipeline {
    inbox: Mutex<Inbox>,
    changed: Notify,
    /// Counts the pipelines of the broker.
    _counted: Arc<()>,
}

#[derive(Default)]
struct Inbox {
    acknowledgements: Vec<FetchPartition>,
    /// The parameters of the newest fetch.
    newest: PipelinedFetch,
    /// The number of fetches without a response.
    waiting: usize,
    /// Whether a fetch has arrived since the last response.
    is_active: bool,
    has_ended: bool,
}

/// The part of a pipeline that belongs to the session.
#[derive(Default)]
pub(super) struct ReadAhead {
    /// The partitions that were in a pipelined response, by slot. The request in such a slot is the next read position.
    partitions: BTreeMap<usize, Acknowledged>,
    /// Until when the next response is delayed, so that small writes do not use up the window at once.
    paced_until: Option<Instant>,
}

/// What the follower has acknowledged of a partition.
struct Acknowledged {
    request: FetchPartition,
    /// Whether the partition has not accepted that position.
    is_rejected: bool,
    /// An offset that was sent, and a time at which it was the log end offset.
    log_end: Option<(i64, u64)>,
}

/// One read for a pipelined response.
pub(super) struct Read {
    pub(super) position: ReadPosition,
    pub(super) next_offset: Option<i64>,
    /// Whether more records were available.
    pub(super) is_cut: bool,
}

impl Pipeline {
    pub(super) fn new(counted: Arc<()>) -> Arc<Pipeline> {
        Arc::new(Pipeline { inbox: Mutex::default(), changed: Notify::new(), _counted: counted })
    }

    /// Adds a fetch, and passes its acknowledgements to the oldest one.
    pub(super) fn push(&self, acknowledgements: Vec<FetchPartition>, parameters: PipelinedFetch) {
        let mut inbox = self.inbox.lock();
        inbox.acknowledgements.extend(acknowledgements);
        (inbox.newest, inbox.is_active) = (parameters, true);
        inbox.waiting += 1;
        inbox.has_ended |= inbox.waiting > FETCH_WINDOW_MAX;
        drop(inbox);
        self.changed.notify_one();
    }

    /// Makes all its fetches complete immediately, including those that have yet to arrive.
    pub(super) fn end(&self) {
        self.inbox.lock().has_ended = true;
        self.changed.notify_one();
    }

    pub(super) fn has_ended(&self) -> bool {
        self.inbox.lock().has_ended
    }
}

impl Session {
    /// Builds the response to the oldest fetch of a pipeline. Returns the partitions and their read positions.
    pub(super) async fn respond_pipelined(
        &mut self,
        pipeline: &Pipeline,
        resolve: &impl Fn(&FetchPartition) -> Result<Source, ErrorCode>,
        peer_brokers: &PeerBrokers,
    ) -> (Vec<FetchedPartition>, Vec<ReadPosition>) {
        let waiter = self.waiter.clone();
        let mut response = ResponseBuilder {
            reads: Some(BTreeMap::new()),
            defers_high_watermarks: !peer_brokers.selects_by_rack(),
            ..ResponseBuilder::default()
        };
        let deadline = Instant::now() + self.limits.max_wait;
        for index in std::mem::take(&mut self.again) {
            self.make_stale(index);
        }
        loop {
            self.take_acknowledgements(pipeline, resolve, peer_brokers);
            if pipeline.has_ended() {
                break;
            }
            let now = Instant::now();
            let paced_until = self.read_ahead.paced_until.filter(|until| now < deadline.min(*until));
            if paced_until.is_none() {
                self.record_wakeups(waiter.take_woken());
                self.read_stale(&mut response);
                if response.is_due || response.size >= self.limits.min_bytes {
                    break;
                }
            }
            if now >= deadline {
                // The fetches of a follower that has left would otherwise block its connection, each for its full wait.
                if !pipeline.inbox.lock().is_active {
                    pipeline.end();
                }
                break;
            }
            tokio::select! {
                biased;
                () = pipeline.changed.notified() => {}
                woken = waiter.woken(), if paced_until.is_none() => self.record_wakeups(woken),
                () = tokio::time::sleep_until(paced_until.unwrap_or(deadline).min(deadline)) => {}
            }
        }
        self.finish_pipelined(response, pipeline, peer_brokers.now_ms())
    }

    fn take_acknowledgements(
        &mut self,
        pipeline: &Pipeline,
        resolve: &impl Fn(&FetchPartition) -> Result<Source, ErrorCode>,
        peer_brokers: &PeerBrokers,
    ) {
        let mut inbox = pipeline.inbox.lock();
        let (requests, received_ms) =
            (std::mem::take(&mut inbox.acknowledgements), inbox.newest.received_time_ms);
        drop(inbox);
        for request in requests {
            match self.places.get(&(request.topic.clone(), request.partition)).copied() {
                Some(index) if self.read_ahead.partitions.contains_key(&index) => {
                    if !self.acknowledge(index, request) {
                        pipeline.end();
                    }
                }
                Some(_) => self.put(request, resolve),
                // Only a plain fetch adds partitions.
                None => pipeline.end(),
            }
        }
        if let Some(received_ms) = u64::try_from(received_ms).ok().filter(|ms| *ms <= peer_brokers.now_ms()) {
            self.responded_ms = Some([received_ms; 2]);
            self.contact_ms.store(received_ms, Ordering::Release);
            peer_brokers.note_contact(received_ms);
        }
    }

    /// Reports a follower's position to its partition, with the checks of a plain fetch. Returns whether they passed.
    fn acknowledge(&mut self, index: usize, request: FetchPartition) -> bool {
        let (Some(Some(slot)), Some(acknowledged)) =
            (self.slots.get(index), self.read_ahead.partitions.get_mut(&index))
        else {
            return false;
        };
        acknowledged.is_rejected =
            read_one(&request, &slot.source, (0, false), &self.limits, true, &mut Default::default())
                .complete;
        // Under constant load, an acknowledgement is always a round trip behind the log end offset.
        if !acknowledged.is_rejected
            && let Some((_, at_ms)) = acknowledged.log_end.take_if(|(end, _)| *end <= request.fetch_offset)
            && let (Ok(Source::Partition(partition)), Reader::Replica(replica)) =
                (&slot.source, &self.limits.reader)
        {
            partition.note_caught_up(replica.id, request.fetch_offset, at_ms);
        }
        acknowledged.request = request;
        !acknowledged.is_rejected
    }

    /// Advances the read positions past the records of a response.
    fn finish_pipelined(
        &mut self,
        response: ResponseBuilder,
        pipeline: &Pipeline,
        now_ms: u64,
    ) -> (Vec<FetchedPartition>, Vec<ReadPosition>) {
        let (mut positions, mut has_more) = (Vec::new(), !self.stale.is_empty());
        for ((index, read), result) in response.reads.into_iter().flatten().zip(response.partitions.values())
        {
            positions.push(read.position);
            has_more |= read.is_cut;
            let Some(Some(slot)) = self.slots.get_mut(index) else { continue };
            let acknowledged = self.read_ahead.partitions.entry(index).or_insert_with(|| Acknowledged {
                request: slot.request.clone(),
                // The read position must never count as an acknowledgement.
                is_rejected: std::mem::take(&mut slot.fresh),
                log_end: None,
            });
            if let (Some(next_offset), Ok(Source::Partition(partition))) = (read.next_offset, &slot.source) {
                slot.request.fetch_offset = next_offset;
                slot.request.last_fetched_epoch = partition.log().epoch_at(next_offset - 1).unwrap_or(-1);
                acknowledged.log_end =
                    acknowledged.log_end.or((!read.is_cut).then_some((next_offset, now_ms)));
            } else if !result.records.is_empty() {
                pipeline.end();
            }
            if acknowledged.is_rejected || result.error != ErrorCode::NONE || result.diverging.is_some() {
                pipeline.end();
            }
        }
        let mut inbox = pipeline.inbox.lock();
        (inbox.waiting, inbox.is_active) = (inbox.waiting - 1, false);
        let interval = Duration::from_millis(u64::try_from(inbox.newest.interval_ms).unwrap_or(0));
        let is_paced = !interval.is_zero() && !has_more && inbox.waiting < FETCH_WINDOW_MAX / 2;
        self.read_ahead.paced_until = is_paced.then(|| Instant::now() + interval);
        (response.partitions.into_values().collect(), positions)
    }

    /// Returns to the acknowledged positions, because the follower may have discarded pipelined responses.
    pub(super) fn rewind(&mut self) {
        while let Some((index, acknowledged)) = self.read_ahead.partitions.pop_first() {
            if let Some(Some(slot)) = self.slots.get_mut(index) {
                (slot.request, slot.fresh, slot.reported) =
                    (acknowledged.request, acknowledged.is_rejected, UNREPORTED);
                self.again.push(index);
            }
        }
    }
}
