//! Fetches from one source broker as a `read_uncommitted` consumer, in an incremental fetch session, and passes the batches to a sink.
//!
//! One request is in flight. A batch is neither decompressed nor copied. Invariant: a partition is fetched only while its log is known
//! to be a prefix of the source's.
use super::batches::new_batches;
use super::metadata::may_have_gaps;
use super::requests::{Connection, REQUEST_TIMEOUT, Target};
use base::World;
use broker::{FollowerSession, SessionPartition};
use client::Error;
use client::kafka::{Kafka, check};
use kafka_wire::messages::fetch::PartitionData;
use kafka_wire::messages::{FetchRequest, FetchResponse};
use kafka_wire::{ErrorCode, Str};
use log::{Batch, BatchBuilder};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

/// The first version of Fetch with topic IDs.
const FETCH_BY_ID: i16 = 13;
/// The size limit of one partition in a response.
const PARTITION_BYTES_MAX: i32 = 16 << 20;
/// How long a compacted partition must be behind without progress before the source is checked for a gap.
const GAP_CHECK_INTERVAL_MS: i64 = 2_000;
/// The pause while there is nothing to fetch.
const IDLE_PAUSE: Duration = Duration::from_millis(50);
/// The shortest duration of a fetch without records, so that a source that does not wait causes no busy loop.
const EMPTY_FETCH_MIN: Duration = Duration::from_millis(5);

/// A copy, by its local topic ID and its index.
type Key = (Uuid, i32);

/// The local copy of a partition.
pub trait PartitionCopy: Sync {
    /// The local topic ID and the partition's index.
    fn key(&self) -> (Uuid, i32);
    /// The topic ID at the source. If it is nil, the partition is fetched by name.
    fn source_id(&self) -> Uuid;
    /// The partition at the source.
    fn target(&self) -> Target;
    /// Whether the topic is known to have been compacted, whatever the source's `cleanup.policy` is now.
    fn was_compacted(&self) -> bool;
    /// The source's leader epoch and the log end offset, while the log is known to be a prefix of that leader's.
    fn compared_position(&self) -> Option<(i32, i64)>;
    /// The leader epoch of the last record.
    fn last_epoch(&self) -> Option<i32>;
    /// The source's last known high watermark.
    fn source_end(&self) -> Option<i64>;
    /// Stops the fetches until the log has been compared again.
    fn forget_comparison(&self);
}

/// Stores what a [`Fetcher`] receives.
pub trait Sink: Sync {
    type Copy: PartitionCopy;
    /// A failure that ends the fetch for all partitions.
    type Error: From<Error> + Send;

    fn world(&self) -> &World;
    /// A client of the source.
    fn source(&self) -> Kafka;
    /// Appends the batches or handles the fault. Returns the number of appended bytes.
    fn apply(
        &self,
        copy: &Self::Copy,
        fetched: Result<Fetched, FetchFault>,
    ) -> impl Future<Output = Result<usize, Self::Error>> + Send;
}

/// What the source has returned for one partition.
pub struct Fetched {
    /// The fetch offset.
    pub offset: i64,
    /// The whole batches that end after it. Their CRCs are not verified yet.
    pub batches: Vec<Batch>,
    /// Whether compaction has removed records among them.
    pub has_gap: bool,
    pub high_watermark: i64,
    /// -1 if it is unknown.
    pub last_stable_offset: i64,
    /// -1 if it is unknown.
    pub log_start_offset: i64,
    /// When the request was sent, in monotonic milliseconds.
    pub sent_ms: i64,
}

/// Why the source has returned nothing usable for one partition.
pub enum FetchFault {
    Error(ErrorCode),
    /// The fetch offset, and what is wrong with the response.
    Invalid(i64, String),
}

/// A successful fetch.
#[derive(Clone, Copy, Debug)]
pub struct FetchOutcome {
    /// When the request was sent, in monotonic milliseconds.
    pub sent_ms: i64,
    /// Whether the partitions that the response omits are unchanged. A response that a quota withholds says nothing about them.
    pub is_complete: bool,
}

/// The copies of one broker's partitions, with the lookups for the topics in requests and responses.
pub struct Copies<'a, C> {
    by_key: BTreeMap<Key, &'a C>,
    source_topics: BTreeMap<Uuid, (Str, Uuid)>,
    by_name: BTreeMap<Arc<str>, Uuid>,
    by_source_id: BTreeMap<Uuid, Uuid>,
}

impl<'a, C: PartitionCopy> Copies<'a, C> {
    pub fn of(all: impl IntoIterator<Item = &'a C>) -> Copies<'a, C> {
        let by_key: BTreeMap<Key, &C> = all.into_iter().map(|copy| (copy.key(), copy)).collect();
        let (mut source_topics, mut by_name, mut by_source_id) =
            (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        for (&(id, _), copy) in &by_key {
            source_topics.entry(id).or_insert_with(|| {
                let (name, source_id) = (copy.target().topic, copy.source_id());
                by_name.insert(name.clone(), id);
                by_source_id.insert(source_id, id);
                (Str::from(&*name), source_id)
            });
        }
        Copies { by_key, source_topics, by_name, by_source_id }
    }
}

/// The fetch session with one source broker.
#[derive(Default)]
pub struct Fetcher {
    session: FollowerSession,
    /// New fetch parameters; `None` removes a partition from the session.
    changes: BTreeMap<Key, Option<SessionPartition>>,
    /// The end offsets of the compacted copies that were behind at the last gap check.
    behind: BTreeMap<Key, i64>,
    next_gap_check_ms: i64,
}

/// A compacted copy that is behind and has made no progress since the last gap check.
struct Stalled<'a, C> {
    copy: &'a C,
    target: Target,
    offset: i64,
    source_end: i64,
}

impl Fetcher {
    /// Whether the last request had this partition.
    pub(crate) fn has(&self, key: Key) -> bool {
        self.session.requested(&key, None).is_some()
    }

    /// Whether the session has no partitions, so that [`Fetcher::update`] must precede the next fetch.
    pub(crate) fn is_empty(&self) -> bool {
        self.session.is_empty()
    }

    /// Starts a new session, whose first response has all partitions. This is required after a failed or cancelled fetch.
    pub fn restart(&mut self) {
        self.session.restart();
        self.changes.clear();
    }

    /// Reads the positions of all copies. Otherwise only those in a response are read. Returns whether all can be fetched.
    pub fn update<C: PartitionCopy>(&mut self, copies: &Copies<'_, C>) -> bool {
        self.changes = copies.by_key.iter().map(|(key, copy)| (*key, parameters(*copy))).collect();
        debug_assert!(
            self.session.keys().all(|key| copies.by_key.contains_key(&key)),
            "removing a copy needs a restart"
        );
        self.changes.values().all(Option::is_some)
    }

    /// Fetches once. Returns `None` after a pause if there is nothing to fetch, or if the broker has lost the session.
    pub async fn fetch<S: Sink>(
        &mut self,
        sink: &S,
        connection: &Connection,
        copies: &Copies<'_, S::Copy>,
        max_bytes: i32,
        max_wait_ms: i32,
    ) -> Result<Option<FetchOutcome>, S::Error> {
        let request = FetchRequest { max_bytes, max_wait_ms, ..self.request(sink.world(), copies) };
        if self.session.is_empty() {
            self.session.restart();
            tokio::time::sleep(IDLE_PAUSE).await;
            return Ok(None);
        }
        let (sent_ms, earliest_end) = (now_ms(sink), tokio::time::Instant::now() + EMPTY_FETCH_MIN);
        let version = FETCH_BY_ID - i16::from(copies.by_source_id.contains_key(&Uuid::nil()));
        let response = connection.send_with(version, REQUEST_TIMEOUT, request).await?;
        if matches!(
            response.error_code,
            ErrorCode::FETCH_SESSION_ID_NOT_FOUND | ErrorCode::INVALID_FETCH_SESSION_EPOCH
        ) {
            // The broker may have restarted.
            copies.by_key.values().for_each(|copy| copy.forget_comparison());
            self.session.on_response(0);
            tokio::time::sleep(IDLE_PAUSE).await;
            return Ok(None);
        }
        check(response.error_code, None, "Fetch")?;
        let bytes = self.apply(sink, &response, copies, sent_ms).await?;
        self.session.on_response(response.session_id);
        let is_complete = response.throttle_time_ms <= 0;
        if sent_ms >= self.next_gap_check_ms {
            self.next_gap_check_ms = sent_ms + GAP_CHECK_INTERVAL_MS;
            let mut stalled = self.stalled(copies);
            if !stalled.is_empty() && (bytes > 0 || !is_complete) {
                // Most are only waiting for their turn in a large copy, so one is checked at a time.
                let index = sink.world().random.u64() as usize % stalled.len();
                stalled = vec![stalled.swap_remove(index)];
            }
            Box::pin(self.skip_final_gaps(sink, connection, stalled)).await?;
        }
        if bytes == 0 {
            tokio::time::sleep_until(earliest_end).await;
        }
        Ok(Some(FetchOutcome { sent_ms, is_complete }))
    }

    fn request<C>(&mut self, world: &World, copies: &Copies<'_, C>) -> FetchRequest {
        let (mut delta, _) = self.session.next(std::mem::take(&mut self.changes));
        let at_source = |id: Uuid| copies.source_topics.get(&id).cloned().unwrap_or_default();
        delta.topics.iter_mut().for_each(|it| (it.topic, it.topic_id) = at_source(it.topic_id));
        delta.forgotten.iter_mut().for_each(|it| (it.topic, it.topic_id) = at_source(it.topic_id));
        if delta.session_epoch == 0 && !delta.topics.is_empty() {
            // Without a session, the source fills the response in request order, which must not favour any partition.
            let (shift, count) = (world.random.u64() as usize, delta.topics.len());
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

    /// Passes a response to the sink, and returns the number of appended bytes.
    async fn apply<S: Sink>(
        &mut self,
        sink: &S,
        response: &FetchResponse,
        copies: &Copies<'_, S::Copy>,
        sent_ms: i64,
    ) -> Result<usize, S::Error> {
        let mut bytes = 0;
        for topic in &response.responses {
            let id = match topic.topic_id.is_nil() {
                true => copies.by_name.get(topic.topic.as_str()),
                false => copies.by_source_id.get(&topic.topic_id),
            };
            let Some(&id) = id else { continue };
            for data in &topic.partitions {
                let key = (id, data.partition_index);
                let (Some(&copy), Some(requested)) =
                    (copies.by_key.get(&key), self.session.requested(&key, None))
                else {
                    continue;
                };
                if copy.compared_position().is_some() {
                    bytes += sink.apply(copy, parse(data, requested.offset, sent_ms)).await?;
                }
                self.changes.insert(key, parameters(copy));
                tokio::task::consume_budget().await;
            }
        }
        Ok(bytes)
    }

    fn stalled<'a, C: PartitionCopy>(&mut self, copies: &Copies<'a, C>) -> Vec<Stalled<'a, C>> {
        let (before, mut stalled) = (std::mem::take(&mut self.behind), Vec::new());
        for (key, &copy) in &copies.by_key {
            let Some(((_, offset), source_end)) = copy.compared_position().zip(copy.source_end()) else {
                continue;
            };
            let target = copy.target();
            if target.is_compacted && source_end > offset {
                self.behind.insert(*key, offset);
                stalled.extend((before.get(key) == Some(&offset)).then_some(Stalled {
                    copy,
                    target,
                    offset,
                    source_end,
                }));
            }
        }
        stalled
    }

    /// Appends an empty batch where the source's log ends in a compaction gap, so that the copy reaches the same end offset.
    async fn skip_final_gaps<S: Sink>(
        &mut self,
        sink: &S,
        connection: &Connection,
        stalled: Vec<Stalled<'_, S::Copy>>,
    ) -> Result<(), S::Error> {
        let queries: Vec<_> = stalled.iter().map(|it| (it.target.clone(), it.offset, 1)).collect();
        let (sent_ms, source) = (now_ms(sink), sink.source());
        let headers = connection.next_headers(&queries).await?;
        for (Stalled { copy, target, offset, source_end }, header) in stalled.into_iter().zip(headers) {
            // The copy's configuration can be outdated, and a fetch from tiered storage can be empty without a gap.
            if header != Ok(None)
                || !matches!(may_have_gaps(&source, &target.topic, copy.was_compacted()).await, Ok(true))
            {
                continue;
            }
            let last_epoch = copy.last_epoch();
            let Some(epoch) = connection.epoch_at(&target, last_epoch.unwrap_or(0), source_end - 1).await?
            else {
                continue;
            };
            base::mark!("link.final_gap_skipped");
            let builder = BatchBuilder::new(source_end - 1).leader_epoch(epoch.max(last_epoch.unwrap_or(-1)));
            let fetched = Fetched {
                offset,
                batches: vec![builder.build().expect("an empty batch is small")],
                has_gap: true,
                high_watermark: source_end,
                last_stable_offset: -1,
                log_start_offset: -1,
                sent_ms,
            };
            sink.apply(copy, Ok(fetched)).await?;
            self.changes.insert(copy.key(), parameters(copy));
        }
        Ok(())
    }
}

fn now_ms(sink: &impl Sink) -> i64 {
    sink.world().clock.monotonic_ms().cast_signed()
}

fn parse(data: &PartitionData, offset: i64, sent_ms: i64) -> Result<Fetched, FetchFault> {
    if data.error_code.is_error() {
        return Err(FetchFault::Error(data.error_code));
    }
    let (batches, has_gap) =
        new_batches(data, offset).map_err(|reason| FetchFault::Invalid(offset, reason))?;
    let PartitionData { high_watermark, last_stable_offset, log_start_offset, .. } = *data;
    Ok(Fetched { offset, batches, has_gap, high_watermark, last_stable_offset, log_start_offset, sent_ms })
}

fn parameters(copy: &impl PartitionCopy) -> Option<SessionPartition> {
    copy.compared_position().map(|(leader_epoch, offset)| SessionPartition {
        leader_epoch,
        offset,
        last_epoch: -1,
        log_start: -1,
        max_bytes: PARTITION_BYTES_MAX,
        is_sampled: false,
    })
}
