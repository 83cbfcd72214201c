//! Fetches from one source broker as a `read_uncommitted` consumer, in an incremental fetch session, and appends the batches.
//!
//! One request is in flight. A batch costs one CRC pass and is neither decompressed nor copied. Invariant: a partition is
//! fetched only under the conditions in which its log was compared with the source's.
use super::DataLink;
use super::assignment::Assignment;
use super::comparison::delete_delay_ms;
use super::leader::SourceLeader;
use super::replica::{Assigned, Key, Problem};
use crate::follower::{Connection, FETCH_BYTES_MAX, FETCH_WAIT_MS, REQUEST_TIMEOUT, new_batches};
use broker::{FollowerSession, MirrorPosition, SessionPartition};
use client::Error;
use client::kafka::{Resource, check};
use controller::link::{LinkState, LinkView};
use kafka_wire::messages::fetch::PartitionData;
use kafka_wire::messages::{FetchRequest, FetchResponse};
use kafka_wire::{ErrorCode, Str};
use log::{Batch, BatchBuilder};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use uuid::Uuid;

/// The first version of Fetch with topic IDs.
const FETCH_BY_ID: i16 = 13;
/// The size limit of one partition in a response.
const PARTITION_BYTES_MAX: i32 = 16 << 20;
/// From this size on, batches are appended outside the threads that serve requests.
const BLOCKING_BYTES_MIN: usize = 1 << 20;
/// How often all partitions are visited, and not only those in a response.
const SCAN_INTERVAL_MS: i64 = 50;
/// How long a compacted partition must be behind without progress before the source is checked for a gap.
const GAP_CHECK_INTERVAL_MS: i64 = 2_000;
/// The pause while there is nothing to fetch, and the longest one for the throttle.
const IDLE_PAUSE: Duration = Duration::from_millis(50);
/// The shortest duration of a fetch without records, so that a source that does not wait causes no busy loop.
const EMPTY_FETCH_MIN: Duration = Duration::from_millis(5);
/// The part of a second whose bytes a throttled fetch requests.
pub(super) const THROTTLE_BURST_MS: u64 = 250;

/// New fetch parameters; `None` removes a partition from the session.
type Changes = BTreeMap<Key, Option<SessionPartition>>;

/// The worker for one source broker.
pub(super) struct Fetcher {
    link: Arc<DataLink>,
    leader: SourceLeader,
    session: FollowerSession,
    /// When the last successful fetch was sent.
    fetched_ms: Option<i64>,
}

/// The lookups between local partitions and the topics in requests and responses.
#[derive(Default)]
struct Index<'a> {
    partitions: BTreeMap<Key, &'a Assigned>,
    source_topics: BTreeMap<Uuid, (Str, Uuid)>,
    by_name: BTreeMap<&'a str, Uuid>,
    by_source_id: BTreeMap<Uuid, Uuid>,
}

impl<'a> Index<'a> {
    fn of(assignment: &'a [Assigned]) -> Index<'a> {
        let mut index = Index::default();
        for assigned in assignment {
            let (name, id, source_id) =
                (&**assigned.partition.topic(), assigned.partition.topic_id(), assigned.conditions.source_id);
            index.partitions.insert(assigned.key(), assigned);
            index.source_topics.entry(id).or_insert_with(|| (name.into(), source_id));
            index.by_name.insert(name, id);
            index.by_source_id.insert(source_id, id);
        }
        index
    }
}

impl Fetcher {
    pub(super) fn new(link: Arc<DataLink>, leader: SourceLeader) -> Fetcher {
        Fetcher { link, leader, session: FollowerSession::default(), fetched_ms: None }
    }

    pub(super) async fn run(mut self, mut assignments: watch::Receiver<Assignment>) {
        loop {
            let assignment = assignments.borrow_and_update().clone();
            let is_recent = self
                .fetched_ms
                .is_some_and(|at_ms| self.link.now_ms() - at_ms <= 2 * i64::from(FETCH_WAIT_MS));
            for assigned in assignment.iter() {
                // The source can have replaced a log that was not being fetched, as during a pause.
                let is_continuous = is_recent && self.session.requested(&assigned.key(), None).is_some();
                let mut progress = assigned.progress.lock();
                progress.compared.take_if(|_| !is_continuous);
                // A release or a new leader ends the backoff.
                progress.retry_ms = 0;
            }
            self.session.restart();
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
        let (connection, index) = (self.leader.connect().await?, Index::of(assignment));
        let (mut changes, mut next_scan_ms, mut confirmed_ms, mut is_complete) =
            (Changes::new(), 0, None, false);
        let (mut behind, mut next_gap_check_ms) = (BTreeMap::new(), 0);
        while let Some(link) = self.link.link() {
            if self.session.is_empty() || self.link.now_ms() >= next_scan_ms {
                self.scan(&connection, &link, assignment, confirmed_ms.take()).await?;
                changes = assignment.iter().map(|it| (it.key(), parameters(it))).collect();
                is_complete = changes.values().all(Option::is_some);
                next_scan_ms = self.link.now_ms() + SCAN_INTERVAL_MS;
            }
            let Some(max_bytes) = self.throttle(&link).await else { continue };
            let max_wait_ms = if is_complete { FETCH_WAIT_MS } else { 2 * SCAN_INTERVAL_MS as i32 };
            let request =
                FetchRequest { max_bytes, max_wait_ms, ..self.request(std::mem::take(&mut changes), &index) };
            if self.session.is_empty() {
                self.session.restart();
                tokio::time::sleep(IDLE_PAUSE).await;
                continue;
            }
            let (sent_ms, earliest_end) = (self.link.now_ms(), tokio::time::Instant::now() + EMPTY_FETCH_MIN);
            let version = FETCH_BY_ID - i16::from(index.by_source_id.contains_key(&Uuid::nil()));
            let response = connection.send_with(version, REQUEST_TIMEOUT, request).await?;
            if matches!(
                response.error_code,
                ErrorCode::FETCH_SESSION_ID_NOT_FOUND | ErrorCode::INVALID_FETCH_SESSION_EPOCH
            ) {
                // The broker may have restarted.
                assignment.iter().for_each(|it| it.progress.lock().compared = None);
                self.session.on_response(0);
                tokio::time::sleep(IDLE_PAUSE).await;
                continue;
            }
            check(response.error_code, None, "Fetch")?;
            self.leader.note_success();
            self.fetched_ms = Some(sent_ms);
            let bytes = self.apply(&response, &index, sent_ms, &mut changes).await;
            self.link.throttle.record(bytes);
            self.session.on_response(response.session_id);
            // A response that a quota withholds says nothing about the partitions.
            confirmed_ms = (response.throttle_time_ms <= 0).then_some(sent_ms);
            if sent_ms >= next_gap_check_ms {
                next_gap_check_ms = sent_ms + GAP_CHECK_INTERVAL_MS;
                Box::pin(self.skip_final_gaps(&connection, &link, assignment, &mut behind)).await?;
                next_scan_ms = 0;
            }
            if bytes == 0 {
                tokio::time::sleep_until(earliest_end).await;
            }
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
                    due.extend(
                        (progress.retry_ms <= now_ms && !progress.is_rewritten).then(|| assigned.clone()),
                    );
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

    /// Appends an empty batch where the source's log ends in a compaction gap, so that the copy reaches the same end offset.
    /// `behind` has the end offsets of the compacted partitions that were behind at the previous call.
    async fn skip_final_gaps(
        &self,
        connection: &Connection,
        link: &LinkView,
        assignment: &[Assigned],
        behind: &mut BTreeMap<Key, i64>,
    ) -> Result<(), Error> {
        let (before, mut stalled) = (std::mem::take(behind), Vec::new());
        for assigned in
            assignment.iter().filter(|it| it.partition.log().config().cleanup.compact && it.is_compared())
        {
            let (at, source_end) = (assigned.position(), assigned.progress.lock().source_end);
            if let Some(end) = source_end.filter(|end| *end > at.end_offset) {
                behind.insert(assigned.key(), at.end_offset);
                stalled.extend(
                    (before.get(&assigned.key()) == Some(&at.end_offset)).then_some((assigned, at, end)),
                );
            }
        }
        if stalled.is_empty() {
            return Ok(());
        }
        // Most are only waiting for their turn in a large copy, so one partition is checked at a time.
        let (assigned, at, end) = stalled[self.link.broker.world().random.u64() as usize % stalled.len()];
        let (sent_ms, target) = (self.link.now_ms(), assigned.target());
        let last_epoch = assigned.partition.last_record_epoch().unwrap_or(0);
        if connection.next_headers(&[(target.clone(), at.end_offset, 1)]).await? == [Ok(None)]
            && self.is_compacted_at_source(assigned.partition.topic()).await
            && let Some(epoch) = connection.epoch_at(&target, last_epoch, end - 1).await?
        {
            base::mark!("link.final_gap_skipped");
            let batch =
                BatchBuilder::new(end - 1).leader_epoch(epoch).build().expect("an empty batch is small");
            let data = PartitionData {
                high_watermark: end,
                records: Some(batch.to_bytes().into()),
                ..Default::default()
            };
            if let Err(problem) = self.append(assigned, link, at, &data, sent_ms).await {
                self.link.back_off(assigned, problem);
            }
        }
        Ok(())
    }

    /// The copied configuration can be outdated, and a fetch from tiered storage can be empty without a gap.
    async fn is_compacted_at_source(&self, topic: &str) -> bool {
        let settings = self.link.source.kafka().settings(Resource::Topic(topic)).await.unwrap_or_default();
        let value = |key: &str| settings.iter().find(|it| it.key == key).and_then(|it| it.value.as_deref());
        value("cleanup.policy").is_some_and(|it| it.contains("compact"))
            && value("remote.storage.enable") != Some("true")
    }

    /// The size limit of the next fetch, or `None` after a pause.
    async fn throttle(&self, link: &LinkView) -> Option<i32> {
        let rate = throttle_rate(link);
        let wait_ms = self.link.throttle.wait_ms(rate, THROTTLE_BURST_MS, self.link.now_ms().cast_unsigned());
        if wait_ms > 0 {
            tokio::time::sleep(IDLE_PAUSE.min(Duration::from_millis(wait_ms))).await;
            return None;
        }
        Some((rate / 1_000 * THROTTLE_BURST_MS as i64).clamp(1, FETCH_BYTES_MAX.into()) as i32)
    }

    fn request(&mut self, changes: Changes, index: &Index<'_>) -> FetchRequest {
        let (mut delta, _) = self.session.next(changes);
        let at_source = |id: Uuid| index.source_topics.get(&id).cloned().unwrap_or_default();
        delta.topics.iter_mut().for_each(|it| (it.topic, it.topic_id) = at_source(it.topic_id));
        delta.forgotten.iter_mut().for_each(|it| (it.topic, it.topic_id) = at_source(it.topic_id));
        if delta.session_epoch == 0 && !delta.topics.is_empty() {
            // Without a session, the source fills the response in request order, which must not favour any partition.
            let (shift, count) = (self.link.broker.world().random.u64() as usize, delta.topics.len());
            delta.topics.rotate_left(shift % count);
            for topic in &mut delta.topics {
                let first = shift / count % topic.partitions.len();
                topic.partitions.rotate_left(first);
            }
        }
        FetchRequest {
            min_bytes: 1,
            session_id: delta.session_id,
            session_epoch: delta.session_epoch,
            topics: delta.topics,
            forgotten_topics_data: delta.forgotten,
            ..FetchRequest::default()
        }
    }

    /// Applies a response, and returns the number of appended bytes.
    async fn apply(
        &self,
        response: &FetchResponse,
        index: &Index<'_>,
        sent_ms: i64,
        changes: &mut Changes,
    ) -> usize {
        let Some(link) = self.link.link() else { return 0 };
        let mut bytes = 0;
        for topic in &response.responses {
            let id = match topic.topic_id.is_nil() {
                true => index.by_name.get(topic.topic.as_str()),
                false => index.by_source_id.get(&topic.topic_id),
            };
            for data in &topic.partitions {
                let Some(key) = id.map(|id| (*id, data.partition_index)) else { break };
                let (Some(assigned), Some(requested)) =
                    (index.partitions.get(&key), self.session.requested(&key, None))
                else {
                    continue;
                };
                if link.copies(assigned.partition.topic()) && assigned.is_compared() {
                    let at = MirrorPosition { end_offset: requested.offset, ..assigned.position() };
                    match self.append(assigned, &link, at, data, sent_ms).await {
                        Ok(appended) => bytes += appended,
                        Err(problem) => self.link.back_off(assigned, problem),
                    }
                }
                changes.insert(key, parameters(assigned));
                tokio::task::consume_budget().await;
            }
        }
        bytes
    }

    async fn append(
        &self,
        assigned: &Assigned,
        link: &LinkView,
        at: MirrorPosition,
        data: &PartitionData,
        sent_ms: i64,
    ) -> Result<usize, Problem> {
        if data.error_code.is_error() {
            return Err(data.error_code.into());
        }
        let invalid = |reason| {
            Problem::Stopped(format!("the source sent invalid data at offset {}: {reason}", at.end_offset))
        };
        let (mut batches, has_gap) = new_batches(data, at.end_offset).map_err(invalid)?;
        if assigned.partition.log_start_offset() >= at.end_offset {
            assigned.progress.lock().empty_ms = Some(sent_ms);
        } else if has_gap && may_miss_tombstones(assigned, self.link.now_ms()) {
            Box::pin(self.link.note_unchecked_gap(assigned, link, sent_ms)).await?;
        }
        let bytes = batches.iter().map(Batch::size).sum();
        let records = batches.iter().map(|it| u64::from(it.header().record_count.unsigned_abs())).sum();
        if bytes >= BLOCKING_BYTES_MIN {
            let partition = assigned.partition.clone();
            let append = self
                .link
                .broker
                .world()
                .workers
                .blocking(move || partition.append_mirrored(at, &mut batches));
            append.await.map_err(|error| Problem::Transient(error.to_string()))??;
        } else if bytes > 0 {
            assigned.partition.append_mirrored(at, &mut batches)?;
        }
        self.link.copied_bytes.add(bytes as u64);
        self.link.copied_records.add(records);
        let (end, mut progress) = (assigned.position().end_offset, assigned.progress.lock());
        progress.source_end = Some(data.high_watermark.max(end));
        progress.note_ends(data.high_watermark, sent_ms, end);
        progress.note_source_start(
            data.log_start_offset.min(end),
            self.link.now_ms(),
            delete_delay_ms(assigned, link),
        );
        progress.clear_problem();
        Ok(bytes)
    }
}

/// The limit in bytes per second. A promotion is not throttled, because clients wait for it.
pub(super) fn throttle_rate(link: &LinkView) -> i64 {
    let limit = link
        .throttle_bytes_per_second
        .filter(|_| !matches!(link.state, LinkState::Draining | LinkState::Switching));
    limit.and_then(|it| i64::try_from(it).ok()).unwrap_or(i64::MAX)
}

/// Whether the source can have removed a tombstone that was never copied, for a key that the copy has. It keeps a tombstone for
/// `delete.retention.ms` after it has removed the value, and a copy that was complete or empty at some time needs no earlier one.
fn may_miss_tombstones(assigned: &Assigned, now_ms: i64) -> bool {
    let (config, progress) = (assigned.partition.log().config(), assigned.progress.lock());
    let since_ms = progress.complete_ms.max(progress.empty_ms);
    config.cleanup.compact && since_ms.is_none_or(|at_ms| now_ms - at_ms > config.delete_retention_ms)
}

fn parameters(assigned: &Assigned) -> Option<SessionPartition> {
    assigned.is_compared().then(|| SessionPartition {
        leader_epoch: assigned.conditions.source_epoch,
        offset: assigned.position().end_offset,
        last_epoch: -1,
        log_start: -1,
        max_bytes: PARTITION_BYTES_MAX,
        is_sampled: false,
    })
}
