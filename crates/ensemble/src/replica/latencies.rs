//! Measures how long the steps of replication take, from the leader's timestamp of a transaction.
//!
//! Each step follows one transaction at a time, and at most one per millisecond. For the others it costs a comparison
//! and reads no clock.
use crate::metrics::Metrics;
use base::Clock;
use log::Batch;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// A transaction that is being measured.
#[derive(Clone, Copy)]
struct Sample {
    /// The offset after it.
    end: i64,
    timestamp_ms: i64,
}

pub(super) struct Latencies {
    clock: Arc<dyn Clock>,
    measures: Arc<Metrics>,
    /// The timestamp of the last sample.
    sampled_ms: i64,
    /// On the leader, the transaction that awaits its commit.
    proposed: Option<Sample>,
    /// On the leader, the voters that have fetched, each with the transaction that awaits its acknowledgement.
    unacknowledged: Vec<(i32, Option<Sample>)>,
    /// On a follower, the transaction that awaits its flush.
    unflushed: Option<Sample>,
    /// On a follower, the transaction that awaits its commit.
    uncommitted: Option<Sample>,
}

impl Latencies {
    pub(super) fn new(clock: Arc<dyn Clock>, measures: Arc<Metrics>) -> Latencies {
        Latencies {
            clock,
            measures,
            sampled_ms: 0,
            proposed: None,
            unacknowledged: Vec::new(),
            unflushed: None,
            uncommitted: None,
        }
    }

    /// Called when the leader changes, because the offsets of the samples may be reused.
    pub(super) fn discard_samples(&mut self) {
        *self = Latencies::new(self.clock.clone(), self.measures.clone());
    }

    fn sample(&mut self, batches: &[Batch]) -> Option<Sample> {
        let header = batches.first()?.header();
        if header.max_timestamp == self.sampled_ms || header.is_control() {
            return None;
        }
        self.sampled_ms = header.max_timestamp;
        Some(Sample { end: header.next_offset(), timestamp_ms: header.max_timestamp })
    }

    fn age_ms(&self, sample: Sample) -> u64 {
        self.clock.wall_ms().saturating_sub(sample.timestamp_ms).try_into().unwrap_or(0)
    }

    /// The leader appends transactions.
    pub(super) fn on_proposed(&mut self, batches: &[Batch], has_peers: bool) {
        self.measures.unflushed_transactions.fetch_add(batches.len() as u64, Relaxed);
        if has_peers && let Some(sample) = self.sample(batches) {
            self.proposed.get_or_insert(sample);
            self.unacknowledged.iter_mut().for_each(|(_, awaited)| _ = awaited.get_or_insert(sample));
        }
    }

    /// A voter tells the leader that it has flushed the log below `end`.
    pub(super) fn on_acknowledged(&mut self, voter: i32, end: i64) {
        let Some((_, awaited)) = self.unacknowledged.iter_mut().find(|it| it.0 == voter) else {
            return self.unacknowledged.push((voter, None));
        };
        if let Some(sample) = awaited.take_if(|it| it.end <= end) {
            self.measures.ack_ms.lock().entry(voter).or_default().add(self.age_ms(sample));
        }
    }

    /// A follower appends batches from the leader.
    pub(super) fn on_received(&mut self, batches: &[Batch]) {
        let transactions = batches.iter().filter(|it| !it.header().is_control()).count() as u64;
        self.measures.proposals_received.add(transactions);
        self.measures.unflushed_transactions.fetch_add(transactions, Relaxed);
        if self.measures.is_synced.load(Relaxed)
            && let Some(sample) = self.sample(batches)
        {
            self.measures.proposal_ms.add(self.age_ms(sample));
            self.unflushed.get_or_insert(sample);
            self.uncommitted.get_or_insert(sample);
        }
    }

    /// The log was flushed up to the offset that `end` returns.
    pub(super) fn on_flushed(&mut self, end: impl FnOnce() -> i64) {
        if let Some(sample) = self.unflushed.take_if(|it| it.end <= end()) {
            self.measures.ack_creation_ms.add(self.age_ms(sample));
        }
    }

    /// The high watermark has advanced to `end`.
    pub(super) fn on_committed(&mut self, end: i64) {
        if let Some(sample) = self.proposed.take_if(|it| it.end <= end) {
            self.measures.quorum_ack_ms.add(self.age_ms(sample));
        }
        if let Some(sample) = self.uncommitted.take_if(|it| it.end <= end) {
            self.measures.commit_propagation_ms.add(self.age_ms(sample));
        }
    }
}
