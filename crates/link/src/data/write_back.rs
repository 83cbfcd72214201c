//! After a promotion: watches one source broker for the writes of other clients, and produces this cluster's committed batches
//! to it at the same offsets.
//!
//! Each round starts from the source's log end offsets, so a write with an unknown outcome is never simply repeated. Batches
//! and markers are sent in the order of `pipeline`, and count as written when the source's high watermark has passed them.
//!
//! A source with a quota stops reading from the connection, and executes the queued requests later. The connection is therefore kept
//! while responses arrive, and the rounds shrink, so that few requests wait there when this node loses the leadership.
//!
//! Invariants: nothing is sent to a partition whose last batch at the source differs from the local one. Nothing is sent to a broker
//! whose configuration of the topic can remove records that the local one keeps.
//! Tested in `compat/links/test_records.py` and `crates/kafka/tests/it/link_metadata.rs`.
use super::DataLink;
use super::assignment::Assignment;
use super::leader::SourceLeader;
use super::pipeline::{self, Accepted, Item, Request};
use super::replica::{Assigned, Problem};

use crate::check::optional;
use crate::follower::{Connection, Found, REQUEST_TIMEOUT, by_topic, may_be_written_back};
use crate::sync::source_keeps_less;
use broker::{Cursor, RequiredRole};
use client::Error;
use client::kafka::Call as _;
use controller::config::TopicConfig;
use controller::link::LinkView;
use controller::view::TopicView;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join_all};
use kafka_wire::messages::describe_producers::TopicRequest;
use kafka_wire::messages::produce::{PartitionProduceData, TopicProduceData};
use kafka_wire::messages::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_wire::messages::{DescribeProducersRequest, ProduceRequest, WriteTxnMarkersRequest};
use kafka_wire::{ErrorCode, Str};
use log::{Batch, MarkerOutcome};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// How often idle partitions are checked for stray writes.
const WATCH_INTERVAL_MS: i64 = 1_000;
/// How often the local logs are checked for new records while nothing is to be written.
const IDLE_PAUSE: Duration = Duration::from_millis(10);
/// How long a partition waits after a leader change or a failure, so that the source completes earlier requests first.
const IN_FLIGHT_WAIT_MS: i64 = 1_000;
/// How many partitions are compared by content at the same time.
const CONCURRENT_READS: usize = 32;
/// How much one round reads in total. It starts at the minimum and doubles, and returns there when the source throttles the link.
const ROUND_BYTES_MIN: usize = 64 << 10;
const ROUND_BYTES_MAX: usize = 16 << 20;
/// How much it reads from one partition.
const PARTITION_BYTES_MAX: usize = 1 << 20;
/// The timeout of a pipeline with markers, each of which waits for the source's ISR. It outlasts the removal of a failed follower,
/// because the source would still execute the requests of an abandoned pipeline.
const MARKER_TIMEOUT: Duration = Duration::from_secs(120);
/// The size of a batch with a transaction marker.
const MARKER_BYTES: usize = 78;
/// The source authorizes transactional batches by the request's transactional ID.
const TRANSACTIONAL_ID: &str = "zoolog-link";
const AWAITS_CONFIG: &str = "the source would remove records that this cluster keeps, because the topic's retention or compaction \
                             settings have not been written back; if this persists, set the same values on the topic in both clusters";

/// The worker for one source broker.
pub(super) struct WriteBack {
    link: Arc<DataLink>,
    leader: SourceLeader,
    /// For each topic, the local configuration for which the broker's was found sufficient. It is compared by identity, because
    /// the source can have received another value between two equal ones.
    checked_configs: BTreeMap<Arc<str>, Arc<TopicConfig>>,
    round_bytes: usize,
}

/// The batches of one partition that a round has yet to send.
struct Queue {
    assigned: Assigned,
    batches: VecDeque<Batch>,
    /// The epoch of the source's coordinator for each producer. A marker with this cluster's would fence that coordinator.
    coordinator_epochs: BTreeMap<i64, i32>,
}

impl Queue {
    /// The batches as the pipeline sees them. They end before a control batch that is not a marker.
    fn items(&self) -> Vec<Item> {
        let item = |batch: &Batch| {
            let (id, epoch) = (batch.header().producer_id, batch.header().producer_epoch);
            if !batch.header().is_control() {
                return Some(Item::Batch(batch.header().is_transactional().then_some((id, epoch))));
            }
            let coordinator_epoch = self.coordinator_epochs.get(&id).map_or(0, |it| 0.max(*it));
            let commits = MarkerOutcome::of(batch)?.commits;
            Some(Item::Marker(pipeline::Marker { id, epoch, commits, coordinator_epoch }))
        };
        self.batches.iter().take(pipeline::REQUESTS_MAX).map_while(item).collect()
    }
}

/// The response to a request of a pipeline.
struct Outcomes {
    /// For each queue: the offset of a batch, or none for a marker.
    results: Vec<(usize, Result<Option<i64>, ErrorCode>)>,
    throttle_time_ms: i32,
}

impl WriteBack {
    pub(super) fn new(link: Arc<DataLink>, leader: SourceLeader) -> WriteBack {
        WriteBack { link, leader, checked_configs: BTreeMap::new(), round_bytes: ROUND_BYTES_MIN }
    }

    pub(super) async fn run(mut self, assignments: watch::Receiver<Assignment>) {
        let (mut next_watch_ms, mut previous) = (0, Assignment::default());
        while let Some(link) = self.link.link() {
            let (assignment, now_ms) = (assignments.borrow().clone(), self.link.now_ms());
            if !Arc::ptr_eq(&assignment, &previous) {
                for assigned in assignment.iter().filter(|it| !it.is_compared()) {
                    let mut progress = assigned.progress.lock();
                    (progress.retry_ms, progress.accepted) =
                        (now_ms + IN_FLIGHT_WAIT_MS, Accepted::default());
                }
                previous = assignment.clone();
                self.checked_configs.clear();
            }
            let (writes, watches) = (link.writes_back && !link.is_paused, now_ms >= next_watch_ms);
            if watches {
                next_watch_ms = now_ms + WATCH_INTERVAL_MS;
            }
            let is_due = |it: &&Assigned| {
                let progress = it.progress.lock();
                let is_behind = writes && progress.source_end < Some(it.partition.high_watermark());
                progress.stray_write.is_none() && progress.retry_ms <= now_ms && (watches || is_behind)
            };
            let due: Vec<Assigned> = assignment.iter().filter(is_due).cloned().collect();
            match self.round(&link, &due, writes).await {
                Ok(true) => {}
                Ok(false) => tokio::time::sleep(IDLE_PAUSE).await,
                Err(error) => {
                    self.leader.back_off(&error, &assignment).await;
                    previous = Assignment::default();
                }
            }
        }
    }

    /// Returns whether anything was sent.
    async fn round(&mut self, link: &LinkView, due: &[Assigned], writes: bool) -> Result<bool, Error> {
        if due.is_empty() {
            return Ok(false);
        }
        let connection = self.leader.connect().await?;
        self.locate(&connection, link, due).await?;
        let mut queues = if writes { self.read(due).await } else { Vec::new() };
        self.check_configs(&connection, &mut queues).await?;
        let sends = !queues.is_empty();
        let bytes: usize = queues.iter().flat_map(|it| &it.batches).map(Batch::size).sum();
        self.round_bytes = self.round_bytes.max(bytes.saturating_mul(2)).min(ROUND_BYTES_MAX);
        self.look_up_coordinator_epochs(&connection, &mut queues).await?;
        loop {
            // The next leader continues from the source's end offset.
            queues.retain(|Queue { assigned, batches, .. }| {
                !batches.is_empty()
                    && assigned.partition.may_serve()
                    && assigned.partition.check_leader(assigned.conditions.leader_epoch).is_ok()
            });
            if queues.is_empty() {
                self.leader.note_success();
                return Ok(sends);
            }
            let throttled_until = self.send(&connection, &mut queues).await?;
            if let Some(until) = throttled_until {
                base::mark!("link.write_back_throttled");
                self.round_bytes = ROUND_BYTES_MIN;
                tokio::time::sleep_until(until).await;
                queues.clear();
            }
        }
    }

    /// Finds where each partition ends at the source. Unless that is the expected offset, the last batches are compared.
    async fn locate(&self, connection: &Connection, link: &LinkView, due: &[Assigned]) -> Result<(), Error> {
        let (mut last_batches, mut their_ends, mut after_cut) = (Vec::new(), Vec::new(), Vec::new());
        let targets: Vec<_> = due.iter().map(Assigned::target).collect();
        for (assigned, ends) in due.iter().zip(connection.ends(&targets).await?) {
            let outcome = async {
                let ends @ (_, end) = ends?;
                let cut = cut_of(link, assigned);
                if cut == Some(end) || (assigned.is_compared() && assigned.progress.lock().written_end == end)
                {
                    self.note_prefix(assigned, ends);
                } else if let Some(cut) = cut.filter(|cut| !link.writes_back && *cut < end) {
                    let next = assigned.progress.lock().written_end.max(cut);
                    after_cut.extend((next < ends.0).then_some((assigned, next)));
                } else if end > assigned.position().end_offset {
                    // A leader that was replaced lacks what its successor has written back.
                    if !assigned.partition.may_serve() {
                        return Err(Problem::Transient("the local leader has no lease".to_owned()));
                    }
                    note_stray_write(assigned, end - 1);
                } else if let Some(local) = self.link.local_header(assigned, end - 1).await? {
                    if local.next_offset() != end {
                        note_stray_write(assigned, end - 1);
                        return Ok(());
                    }
                    last_batches.push((assigned, local));
                    their_ends.push(ends);
                } else {
                    self.note_prefix(assigned, ends);
                }
                Ok(())
            };
            outcome.await.unwrap_or_else(|problem| self.link.back_off(assigned, problem));
        }
        // Without a write-back, the source aborts the transactions that were open at the cut. Its markers are no stray writes.
        let queries: Vec<_> =
            after_cut.iter().map(|(it, offset)| (it.target(), *offset, MARKER_BYTES)).collect();
        let headers = connection.next_headers(&queries).await?;
        for ((assigned, offset), header) in after_cut.iter().zip(headers) {
            match header {
                Ok(Some(it)) if it.is_control() => self.note_prefix(assigned, (offset + 1, offset + 1)),
                Ok(_) | Err(ErrorCode::OFFSET_OUT_OF_RANGE) => note_stray_write(assigned, *offset),
                Err(code) => self.link.back_off(assigned, code.into()),
            }
        }
        let queries: Vec<_> = last_batches.iter().map(|(it, local)| (it.target(), *local)).collect();
        let (headers, mut undecided) = (connection.headers(&queries).await?, Vec::new());
        for (((assigned, local), ends), header) in last_batches.iter().zip(their_ends).zip(headers) {
            match header {
                Ok(Some(header)) if !may_be_written_back(local, &header) => {
                    note_stray_write(assigned, local.last_offset())
                }
                Ok(header) if local.is_control() || header.is_some_and(|it| it.crc != local.crc) => {
                    undecided.push((*assigned, ends))
                }
                // The source's retention can have removed the batch.
                Ok(_) | Err(ErrorCode::OFFSET_OUT_OF_RANGE) => self.note_prefix(assigned, ends),
                Err(code) => self.link.back_off(assigned, code.into()),
            }
        }
        for chunk in undecided.chunks(CONCURRENT_READS) {
            join_all(chunk.iter().map(|(it, ends)| self.compare_content(connection, link, it, *ends))).await;
        }
        Ok(())
    }

    /// Completes the comparison of a partition whose last batch is a marker, or has another CRC at the source.
    async fn compare_content(
        &self,
        connection: &Connection,
        link: &LinkView,
        assigned: &Assigned,
        ends: (i64, i64),
    ) {
        let cut = cut_of(link, assigned).unwrap_or(0);
        match self.link.find_difference_before(connection, assigned, cut, ends.1).await {
            Ok(None) => self.note_prefix(assigned, ends),
            Ok(Some(offset)) => note_stray_write(assigned, offset),
            Err(problem) => self.link.back_off(assigned, problem),
        }
    }

    fn note_prefix(&self, assigned: &Assigned, (high_watermark, end): (i64, i64)) {
        // Until the high watermark reaches the start of this leader's epoch, records above it may already be committed.
        let is_end_known = assigned.partition.check_leader(assigned.conditions.leader_epoch).is_ok()
            && assigned.partition.check_caught_up().is_ok();
        let (own_end, mut progress) = (assigned.partition.high_watermark(), assigned.progress.lock());
        (progress.compared, progress.source_end, progress.written_end) =
            (Some(assigned.conditions), Some(high_watermark), end);
        if is_end_known {
            progress.note_ends(own_end, self.link.now_ms(), high_watermark);
        }
        if end >= own_end {
            progress.clear_problem();
        }
        assigned.partition.set_written_back(high_watermark);
    }

    /// Reads the next batches of the partitions, of those that are furthest behind first. The queues are sorted by partition.
    async fn read(&self, due: &[Assigned]) -> Vec<Queue> {
        let mut ready: Vec<&Assigned> = due.iter().filter(|it| it.is_compared()).collect();
        ready.sort_by_cached_key(|it| it.progress.lock().complete_ms);
        let (mut queues, mut bytes) = (Vec::new(), 0);
        for assigned in ready {
            match self.read_partition(assigned).await {
                Ok(batches) if batches.is_empty() => {}
                Ok(batches) => {
                    bytes += batches.iter().map(Batch::size).sum::<usize>();
                    queues.push(Queue {
                        assigned: assigned.clone(),
                        batches,
                        coordinator_epochs: BTreeMap::new(),
                    });
                }
                Err(problem) => self.link.back_off(assigned, problem),
            }
            if bytes >= self.round_bytes {
                break;
            }
        }
        queues.sort_by_key(|it| it.assigned.key());
        queues
    }

    async fn read_partition(&self, assigned: &Assigned) -> Result<VecDeque<Batch>, Problem> {
        let (partition, mut next) = (&assigned.partition, assigned.progress.lock().written_end);
        let (offsets, mut batches) = (next..partition.high_watermark(), VecDeque::new());
        if offsets.is_empty() || !partition.may_serve() {
            return Ok(batches);
        }
        if next >= partition.log_start_offset() {
            let fence = RequiredRole::Leader(assigned.conditions.leader_epoch);
            let read = Cursor::new(partition, offsets, fence, self.link.broker.world().workers)
                .read(PARTITION_BYTES_MAX.min(self.round_bytes))
                .await?;
            for batch in read.into_iter().flat_map(|it| it.batches) {
                let header = batch.header();
                if header.base_offset != next || i64::from(header.record_count) != header.next_offset() - next
                {
                    break;
                }
                next = header.next_offset();
                batches.push_back(batch);
            }
        }
        if batches.is_empty() {
            base::mark!("link.write_back_gap");
            partition.set_written_back(i64::MAX);
            return Err(Problem::Stopped(format!(
                "offset {next} was deleted or compacted before it was written back"
            )));
        }
        Ok(batches)
    }

    /// Removes the queues of the topics for which the broker lacks a setting that keeps more records. The driver writes it back.
    /// The local configuration is read after the batches, so it includes every change that preceded them.
    async fn check_configs(&mut self, connection: &Connection, queues: &mut Vec<Queue>) -> Result<(), Error> {
        let view = self.link.controller.view();
        let mut topics: Vec<&Arc<TopicView>> = Vec::new();
        for queue in queues.iter() {
            topics.extend(view.topic(queue.assigned.partition.topic()));
        }
        topics.dedup_by_key(|topic| topic.id);
        topics.retain(|topic| {
            self.checked_configs.get(&topic.name).is_none_or(|it| !Arc::ptr_eq(it, &topic.config))
        });
        let names: Vec<&str> = topics.iter().map(|topic| &*topic.name).collect();
        let mut configs = optional(connection.topic_configs(&names).await)?.unwrap_or_default().into_iter();
        for topic in topics {
            let problem = match configs.next() {
                Some(Ok(entries)) => source_keeps_less(&view.broker_config, &topic.overrides, entries)
                    .then(|| Problem::Transient(AWAITS_CONFIG.to_owned())),
                Some(Err(code)) if code.is_retriable() => Some(Problem::from(code)),
                // The driver cannot write back a configuration that the link may not read, and reports that.
                _ => None,
            };
            let Some(problem) = problem else {
                self.checked_configs.insert(topic.name.clone(), topic.config.clone());
                continue;
            };
            base::mark!("link.write_back_awaits_config");
            for queue in queues.extract_if(.., |it| *it.assigned.partition.topic() == topic.name) {
                self.link.back_off(&queue.assigned, problem.clone());
            }
        }
        Ok(())
    }

    async fn look_up_coordinator_epochs(
        &self,
        connection: &Connection,
        queues: &mut [Queue],
    ) -> Result<(), Error> {
        let has_marker = |queue: &Queue| queue.batches.iter().any(|it| it.header().is_control());
        let wanted = queues.iter().filter(|it| has_marker(it)).map(|it| name_and_index(&it.assigned));
        let topics = by_topic(wanted, |name, partition_indexes| TopicRequest { name, partition_indexes });
        if topics.is_empty() {
            return Ok(());
        }
        let (response, mut found) =
            (connection.send(DescribeProducersRequest { topics }).await?, Found::default());
        for topic in &response.topics {
            for it in &topic.partitions {
                found.add(&topic.name, it.partition_index, it.error_code, &it.active_producers);
            }
        }
        for Queue { assigned, batches, coordinator_epochs } in queues.iter_mut().filter(|it| has_marker(it)) {
            match found.take(assigned.partition.topic(), assigned.partition.index()) {
                Ok(producers) => coordinator_epochs
                    .extend(producers.iter().map(|it| (it.producer_id, it.coordinator_epoch))),
                Err(code) => self.note_result(assigned, batches, Err(code)),
            }
        }
        Ok(())
    }

    /// Sends one pipeline. The next batch or round verifies the offsets of the markers. Returns the end of the throttle time, if there was one.
    async fn send(&self, connection: &Connection, queues: &mut [Queue]) -> Result<Option<Instant>, Error> {
        let items: Vec<_> =
            queues.iter().map(|it| (it.items(), it.assigned.progress.lock().accepted)).collect();
        for (Queue { assigned, batches, .. }, _) in
            queues.iter_mut().zip(&items).filter(|it| it.1.0.is_empty())
        {
            self.note_result(assigned, batches, Err(ErrorCode::INVALID_RECORD));
        }
        let requests = pipeline::plan(&items);
        let has_markers = requests.iter().any(|it| matches!(it, Request::Markers(_)));
        let timeout = if has_markers { MARKER_TIMEOUT } else { REQUEST_TIMEOUT };
        let pending: Vec<_> =
            requests.into_iter().map(|it| queue_request(connection, queues, it, timeout)).collect();
        let mut throttled_until = None;
        for outcomes in pending {
            let Outcomes { results, throttle_time_ms } = outcomes.await?;
            if throttle_time_ms > 0 {
                throttled_until =
                    Some(Instant::now() + Duration::from_millis(throttle_time_ms.unsigned_abs().into()));
            }
            for (index, result) in results {
                let Queue { assigned, batches, .. } = &mut queues[index];
                self.note_result(assigned, batches, result);
            }
        }
        Ok(throttled_until)
    }

    /// Applies the result for a queue's first batch, which is its offset unless it is a marker. A failure empties the queue.
    fn note_result(
        &self,
        assigned: &Assigned,
        batches: &mut VecDeque<Batch>,
        result: Result<Option<i64>, ErrorCode>,
    ) {
        let Some(batch) = batches.pop_front() else { return };
        let header = batch.header();
        match result {
            Ok(Some(offset)) if offset != header.base_offset => {
                note_stray_write(assigned, header.base_offset)
            }
            Ok(_) => {
                let mut progress = assigned.progress.lock();
                progress.written_end = header.next_offset();
                progress.accepted.add(header.is_transactional(), header.is_control());
                return progress.clear_problem();
            }
            Err(code @ (ErrorCode::INVALID_TXN_STATE | ErrorCode::INVALID_PRODUCER_ID_MAPPING)) => {
                let reason = format!(
                    "the source returned {code}; set transaction.partition.verification.enable=false there"
                );
                self.link.back_off(assigned, Problem::Stopped(reason));
            }
            Err(code @ ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED) => {
                let reason = format!(
                    "the source returned {code}; allow the link's principal to write with the transactional ID {TRANSACTIONAL_ID}"
                );
                self.link.back_off(assigned, Problem::Stopped(reason));
            }
            Err(code) => self.link.back_off(assigned, code.into()),
        }
        batches.clear();
    }
}

/// The partition's end offset at the promotion.
fn cut_of(link: &LinkView, assigned: &Assigned) -> Option<i64> {
    let cuts = &link.topics.get(assigned.partition.topic())?.cut;
    cuts.get(assigned.partition.index().unsigned_abs() as usize).copied()
}

fn name_and_index(assigned: &Assigned) -> (&str, i32) {
    (assigned.partition.topic(), assigned.partition.index())
}

/// Queues a request on the connection immediately.
fn queue_request<'a>(
    connection: &'a Connection,
    queues: &[Queue],
    request: Request,
    timeout: Duration,
) -> BoxFuture<'a, Result<Outcomes, Error>> {
    let partitions: Vec<_> = request.queues().map(|index| (index, queues[index].assigned.clone())).collect();
    match request {
        Request::Produce { depth, is_transactional, follows_marker, queues: indexes } => {
            let entries = indexes.iter().map(|index| {
                let Queue { assigned, batches, .. } = &queues[*index];
                let (name, index) = name_and_index(assigned);
                (name, PartitionProduceData { index, records: Some(as_produced(&batches[depth])) })
            });
            let topic_data = by_topic(entries, |name, partition_data| TopicProduceData {
                name,
                partition_data,
                ..Default::default()
            });
            let transactional_id = is_transactional.then(|| Str::from_static(TRANSACTIONAL_ID));
            let (acks, timeout_ms) =
                if follows_marker { (-1, REQUEST_TIMEOUT.as_millis() as i32) } else { (1, 0) };
            let request = ProduceRequest { transactional_id, acks, timeout_ms, topic_data };
            let response = connection.send_with(ProduceRequest::VERSION_MAX, timeout, request);
            let results = async move {
                let (response, mut found) = (response.await?, Found::default());
                for topic in &response.responses {
                    for it in &topic.partition_responses {
                        found.add(&topic.name, it.index, it.error_code, Some(it.base_offset));
                    }
                }
                Ok(outcomes(found, &partitions, response.throttle_time_ms))
            };
            results.boxed()
        }
        Request::Markers(markers) => {
            let marker = |(marker, indexes): (pipeline::Marker, Vec<usize>)| WritableTxnMarker {
                producer_id: marker.id,
                producer_epoch: marker.epoch,
                transaction_result: marker.commits,
                coordinator_epoch: marker.coordinator_epoch,
                topics: by_topic(
                    indexes.iter().map(|index| name_and_index(&queues[*index].assigned)),
                    |name, partition_indexes| WritableTxnMarkerTopic { name, partition_indexes },
                ),
                ..Default::default()
            };
            let markers = markers.into_iter().map(marker).collect();
            let request = WriteTxnMarkersRequest { markers, ..Default::default() };
            let response = connection.send_with(WriteTxnMarkersRequest::VERSION_MAX, timeout, request);
            let results = async move {
                let (response, mut found) = (response.await?, Found::default());
                for topic in response.markers.iter().flat_map(|it| &it.topics) {
                    for it in &topic.partitions {
                        found.add(&topic.name, it.partition_index, it.error_code, None);
                    }
                }
                Ok(outcomes(found, &partitions, 0))
            };
            results.boxed()
        }
    }
}

fn outcomes<'a>(
    mut found: Found<'a, Option<i64>>,
    partitions: &'a [(usize, Assigned)],
    throttle_time_ms: i32,
) -> Outcomes {
    let outcome =
        |(queue, it): &'a (usize, Assigned)| (*queue, found.take(it.partition.topic(), it.partition.index()));
    Outcomes { results: partitions.iter().map(outcome).collect(), throttle_time_ms }
}

/// A stored batch in the form in which a producer sends it.
fn as_produced(batch: &Batch) -> bytes::Bytes {
    let mut batch = batch.clone();
    batch.set_base_offset(0);
    batch.set_leader_epoch(-1);
    if batch.header().is_log_append_time() {
        batch.set_create_time(batch.header().max_timestamp);
    }
    batch.to_bytes()
}

fn note_stray_write(assigned: &Assigned, offset: i64) {
    base::mark!("link.stray_write");
    let reason = format!(
        "the source has another record at offset {offset} than this cluster; a client may still write to it"
    );
    tracing::error!(partition = %assigned.partition, "{reason}");
    let mut progress = assigned.progress.lock();
    (progress.compared, progress.source_end, progress.stray_write) = (None, None, Some(reason));
    assigned.partition.set_written_back(i64::MAX);
}
