//! The worker that copies one source broker's partitions into this node's replicas: it schedules the comparisons, applies the
//! throttle, and is the sink of a [`Fetcher`].
//!
//! A batch costs one CRC pass. Invariant: a partition is fetched only under the conditions in which its log was compared with the source's.
//! Tested in `compat/links/test_records.py`.
use super::DataLink;
use super::assignment::Assignment;
use super::comparison::delete_delay_ms;
use super::gaps::{HOLD_INTERVAL_MS, hold_expiry, needs_hold};
use super::leader::SourceLeader;

use super::replica::{Assigned, Key, Problem};
use super::throttle::burst_bytes;
use crate::follower::{
    Connection, Copies, FETCH_WAIT_MS, FetchFault, Fetched, Fetcher, PartitionCopy, Sink, Target,
};
use base::World;
use broker::MirrorPosition;
use client::Error;
use client::kafka::Kafka;
use controller::link::LinkView;
use log::Batch;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use uuid::Uuid;

/// From this size on, batches are appended outside the threads that serve requests.
const BLOCKING_BYTES_MIN: usize = 1 << 20;
/// How often all partitions are visited, and not only those in a response.
const SCAN_INTERVAL_MS: i64 = 50;
const THROTTLE_PAUSE_MAX: Duration = Duration::from_millis(50);

pub(super) struct CopyWorker {
    link: Arc<DataLink>,
    leader: SourceLeader,
    fetcher: Fetcher,
    /// When the last successful fetch was sent.
    fetched_ms: Option<i64>,
}

impl CopyWorker {
    pub(super) fn new(link: Arc<DataLink>, leader: SourceLeader) -> CopyWorker {
        CopyWorker { link, leader, fetcher: Fetcher::default(), fetched_ms: None }
    }

    pub(super) async fn run(mut self, mut assignments: watch::Receiver<Assignment>) {
        loop {
            let assignment = assignments.borrow_and_update().clone();
            let is_recent = self
                .fetched_ms
                .is_some_and(|at_ms| self.link.now_ms() - at_ms <= 2 * i64::from(FETCH_WAIT_MS));
            for assigned in assignment.iter() {
                // The source can have replaced a log that was not being fetched, as during a pause.
                let is_continuous = is_recent && self.fetcher.has(assigned.key());
                let mut progress = assigned.progress.lock();
                progress.compared.take_if(|_| !is_continuous);
                // A release or a new leader ends the backoff.
                progress.retry_ms = 0;
            }
            self.fetcher.restart();
            let outcome = tokio::select! {
                biased;
                changed = assignments.changed() => if changed.is_ok() { continue } else { return },
                outcome = self.copy(&assignment) => outcome,
            };
            let Err(error) = outcome else { return };
            self.leader.back_off(&error, &assignment).await;
        }
    }

    /// Copies until a request fails or the link ends.
    async fn copy(&mut self, assignment: &[Assigned]) -> Result<(), Error> {
        let (connection, copies) = (self.leader.connect().await?, Copies::of(assignment));
        let sink = ReplicaSink(self.link.clone(), &connection);
        let (mut next_scan_ms, mut confirmed_ms, mut has_all) = (0, None, false);
        let mut next_hold_ms = self.link.now_ms() + HOLD_INTERVAL_MS;
        while let Some(link) = self.link.link() {
            if self.link.now_ms() >= next_hold_ms {
                let filling: Vec<&Assigned> = assignment.iter().filter(|it| needs_hold(it)).collect();
                hold_expiry(&connection, &link, &filling).await?;
                next_hold_ms = self.link.now_ms() + HOLD_INTERVAL_MS;
            }
            let wait = Duration::from_millis(self.link.throttle_wait_ms(&link));
            if self.fetcher.is_empty() || self.link.now_ms() >= next_scan_ms {
                self.scan(&connection, &link, assignment, confirmed_ms.take()).await?;
                has_all = self.fetcher.update(&copies);
                next_scan_ms = self.link.now_ms() + SCAN_INTERVAL_MS;
            }
            if !wait.is_zero() {
                tokio::time::sleep(wait.min(THROTTLE_PAUSE_MAX)).await;
                continue;
            }
            let max_wait_ms = if has_all { FETCH_WAIT_MS } else { 2 * SCAN_INTERVAL_MS as i32 };
            let fetch = self.fetcher.fetch(&sink, &connection, &copies, burst_bytes(&link), max_wait_ms);
            let Some(outcome) = fetch.await? else { continue };
            self.leader.note_success();
            self.fetched_ms = Some(outcome.sent_ms);
            confirmed_ms = outcome.is_complete.then_some(outcome.sent_ms);
        }
        Ok(())
    }

    /// Updates the lag of idle partitions, applies due deletions, and compares the partitions whose backoff has ended.
    async fn scan(
        &mut self,
        connection: &Connection,
        link: &LinkView,
        assignment: &[Assigned],
        confirmed_ms: Option<i64>,
    ) -> Result<(), Error> {
        let (now_ms, mut due) = (self.link.now_ms(), Vec::new());
        for assigned in assignment {
            {
                let mut progress = assigned.progress.lock();
                if progress.compared != Some(assigned.conditions) {
                    if progress.retry_ms <= now_ms {
                        due.push(assigned.clone());
                    }
                    continue;
                }
                if let Some((end, at_ms)) = progress.source_end.zip(confirmed_ms) {
                    progress.note_ends(end, at_ms, assigned.position().end_offset);
                }
            }
            self.link
                .follow_start(assigned, link)
                .await
                .unwrap_or_else(|it| self.link.back_off(assigned, it));
        }
        if !due.is_empty() {
            Box::pin(self.link.compare(connection, link, &due)).await?;
            self.leader.note_success();
        }
        Ok(())
    }
}

impl PartitionCopy for Assigned {
    fn key(&self) -> Key {
        self.replica.key()
    }

    fn source_id(&self) -> Uuid {
        self.conditions.source_id
    }

    fn target(&self) -> Target {
        Assigned::target(self)
    }

    fn was_compacted(&self) -> bool {
        self.may_be_compacted
    }

    fn compared_position(&self) -> Option<(i32, i64)> {
        self.is_compared().then(|| (self.conditions.source_epoch, self.position().end_offset))
    }

    fn last_epoch(&self) -> Option<i32> {
        self.partition.last_record_epoch()
    }

    fn source_end(&self) -> Option<i64> {
        self.progress.lock().source_end
    }

    fn forget_comparison(&self) {
        self.progress.lock().compared = None;
    }
}

struct ReplicaSink<'a>(Arc<DataLink>, &'a Connection);

impl Sink for ReplicaSink<'_> {
    type Copy = Assigned;
    type Error = Error;

    fn world(&self) -> &World {
        self.0.broker.world()
    }

    fn source(&self) -> Kafka {
        self.0.source.kafka()
    }

    async fn apply(&self, assigned: &Assigned, fetched: Result<Fetched, FetchFault>) -> Result<usize, Error> {
        let Some(link) = self.0.link().filter(|link| link.copies(assigned.partition.topic())) else {
            return Ok(0);
        };
        let appended = match fetched {
            Ok(fetched) => self.0.append(self.1, assigned, &link, fetched).await,
            Err(FetchFault::Error(code)) => Err(code.into()),
            Err(FetchFault::Invalid(offset, reason)) => {
                Err(Problem::Stopped(format!("the source sent invalid data at offset {offset}: {reason}")))
            }
        };
        Ok(appended.map_err(|problem| self.0.back_off(assigned, problem)).unwrap_or(0))
    }
}

impl DataLink {
    async fn append(
        &self,
        connection: &Connection,
        assigned: &Assigned,
        link: &LinkView,
        fetched: Fetched,
    ) -> Result<usize, Problem> {
        if fetched.has_gap {
            Box::pin(self.pass_gap(connection, assigned, link, &fetched)).await?;
        }
        let Fetched { offset, high_watermark, log_start_offset, sent_ms, .. } = fetched;
        let at = MirrorPosition { end_offset: offset, ..assigned.position() };
        let mut batches = fetched.batches;
        let bytes: usize = batches.iter().map(Batch::size).sum();
        let records = batches.iter().map(|it| u64::from(it.header().record_count.unsigned_abs())).sum();
        if bytes >= BLOCKING_BYTES_MIN {
            let partition = assigned.partition.clone();
            let append =
                self.broker.world().workers.blocking(move || partition.append_mirrored(at, &mut batches));
            append.await.map_err(|error| Problem::Transient(error.to_string()))??;
        } else if bytes > 0 {
            assigned.partition.append_mirrored(at, &mut batches)?;
        }
        self.throttle.record(bytes);
        self.copied_bytes.add(bytes as u64);
        self.copied_records.add(records);
        let (end, mut progress) = (assigned.position().end_offset, assigned.progress.lock());
        progress.source_end = Some(high_watermark.max(end));
        progress.note_ends(high_watermark, sent_ms, end);
        progress.note_source_start(log_start_offset.min(end), self.now_ms(), delete_delay_ms(assigned, link));
        progress.clear_problem();
        Ok(bytes)
    }
}
