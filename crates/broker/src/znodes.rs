//! Serves the znode log as the topic `__znodes`.
//!
//! The broker does not own the log, so all access goes through [`ZnodeFeed`]. A consumer sees an ordinary compacted topic with
//! one partition. A producer's batch becomes one transaction of the tree, whose zxid is the base offset in the reply.
use crate::ErrorCode;
use crate::cold_reads::PARTITION_PREFETCHES_MAX;
use crate::partition::{PartitionRead, ReadOptions, refused_batch};
use crate::requests::{EpochEnd, FetchPartition, ListedOffset, ProducedPartition};
use crate::waiters::Waiters;
use base::Mutex;
use bytes::Bytes;
use ensemble::{Identities, ProducerSequence};
use log::producer::BATCHES_KEPT;
use log::{Batch, BatchHeader, LogConfig, Rules, Scratch};
use std::collections::{HashMap, VecDeque};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::sync::watch;

/// The topic's name.
pub const ZNODES_TOPIC: &str = ensemble::ZNODES_TOPIC;
/// The name of its directory.
pub(crate) const ZNODES_DIR: &str = "__znodes-0";

/// The maximum number of tracked idempotent producers. Beyond it, all are forgotten.
const PRODUCERS_MAX: usize = 10_000;

/// Why records cannot be read or written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ZnodeFeedError {
    /// The offset is out of range.
    OutOfRange,
    /// The disk failed.
    Storage(String),
    /// The node does not currently accept writes.
    NotServing,
    /// The batch is older than those that are remembered of its producer.
    OutOfSequence,
    /// The tree rejected a record, and so the whole batch.
    Refused {
        /// The record's index in the batch.
        index: usize,
        /// Why.
        message: String,
    },
}

/// Records `path -> value`; a null value deletes the znode.
pub type ZnodeRecords = Vec<(Arc<str>, Option<Bytes>)>;

/// The result of a produce.
pub type ZnodeProduced<'a> = Pin<Box<dyn Future<Output = Result<i64, ZnodeFeedError>> + Send + 'a>>;

/// The interface to the owner of the znode log.
pub trait ZnodeFeed: Send + Sync + 'static {
    /// Checks that a client may read or write the topic at all.
    fn check_access(&self, identities: &Identities) -> Result<(), ensemble::AccessDenied>;
    /// Complete batches below the high watermark, starting with the one that contains `offset`, filtered for `identities`.
    ///
    /// # Errors
    /// `OutOfRange` and `Storage`.
    fn read(
        &self,
        identities: &Identities,
        offset: i64,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Result<Vec<Bytes>, ZnodeFeedError>;
    /// Everything below it is committed and applied to the tree.
    fn high_watermark(&self) -> i64;
    /// The first offset that can be read.
    fn log_start(&self) -> i64;
    /// The epoch of the quorum's leader.
    fn leader_epoch(&self) -> i32;
    /// The largest epoch not above `epoch` and its end offset.
    fn end_offset_for_epoch(&self, epoch: i32) -> (i32, i64);
    /// The first record at or after a time: (offset, timestamp).
    ///
    /// # Errors
    /// `Storage`.
    fn offset_for_timestamp(&self, timestamp: i64) -> Result<Option<(i64, i64)>, ZnodeFeedError>;
    /// The size on disk in bytes.
    fn size(&self) -> u64;
    /// Subscribes to the high watermark.
    fn subscribe(&self) -> watch::Receiver<i64>;
    /// Writes the records as one transaction with the permissions of `identities`, and returns its zxid. The batch of an
    /// idempotent `producer` is written only once, through whichever nodes it is sent.
    ///
    /// # Errors
    /// `Refused`, `NotServing` and `OutOfSequence`.
    fn produce<'a>(
        &'a self,
        records: ZnodeRecords,
        identities: &'a Identities,
        producer: Option<ProducerSequence>,
    ) -> ZnodeProduced<'a>;
    /// Whether the log has this batch of an idempotent producer, or a later one.
    fn has_reached(&self, batch: ProducerSequence) -> bool;
    /// The ensemble that owns the log. Without one, reverts of the znodes are not detected.
    fn ensemble(&self) -> Option<&ensemble::Ensemble> {
        None
    }
}

/// The topic.
pub struct Znodes {
    feed: Arc<dyn ZnodeFeed>,
    node_id: i32,
    waiters: Waiters,
    /// Limits concurrent prefetches.
    pub(crate) prefetches: Semaphore,
    config: LogConfig,
    /// Idempotent producers by id and epoch.
    producers: Mutex<HashMap<(i64, i16), Producer>>,
}

/// The state of an idempotent producer, for ordering the batches that it sends to this node. Retries that this node does not
/// recognize are recognized by the quorum leader.
#[derive(Default)]
struct Producer {
    /// First sequence and base offset of the newest batches.
    written: VecDeque<(i32, i64)>,
    /// The first sequence of a batch that failed or has an unknown outcome. It must be retried before any other.
    due: Option<i32>,
}

impl Znodes {
    pub(crate) fn new(feed: Arc<dyn ZnodeFeed>, node_id: i32, config: LogConfig) -> Arc<Znodes> {
        Arc::new(Znodes {
            feed,
            node_id,
            waiters: Waiters::default(),
            prefetches: Semaphore::new(PARTITION_PREFETCHES_MAX),
            config,
            producers: Mutex::default(),
        })
    }

    pub(crate) fn ensemble(&self) -> Option<&ensemble::Ensemble> {
        self.feed.ensemble()
    }

    pub(crate) fn waiters(&self) -> &Waiters {
        &self.waiters
    }

    pub(crate) fn size(&self) -> u64 {
        self.feed.size()
    }

    pub(crate) fn high_watermark(&self) -> i64 {
        self.feed.high_watermark()
    }

    pub(crate) fn log_start(&self) -> i64 {
        self.feed.log_start()
    }

    /// Wakes the waiters whenever the high watermark moves, until the feed ends. Without waiters this task sleeps, so that a
    /// transaction costs no context switch. The first new waiter is then notified of any move since the last wakeup, and
    /// rechecks.
    pub(crate) async fn run(self: Arc<Znodes>) {
        let mut moves = self.feed.subscribe();
        loop {
            self.waiters.awaited().await;
            if moves.changed().await.is_err() {
                return;
            }
            self.waiters.changed();
        }
    }

    /// Each node serves reads from its own copy of the log, so it reports itself as the leader, with the quorum's epoch.
    pub(crate) fn current_leader(&self) -> (i32, i32) {
        (self.node_id, self.feed.leader_epoch())
    }

    fn check_epoch(&self, current_leader_epoch: i32) -> Result<i32, ErrorCode> {
        let own = self.feed.leader_epoch();
        if current_leader_epoch >= 0 && current_leader_epoch < own {
            return Err(ErrorCode::FENCED_LEADER_EPOCH);
        }
        if current_leader_epoch > own {
            return Err(ErrorCode::UNKNOWN_LEADER_EPOCH);
        }
        Ok(own)
    }

    /// Reads for a consumer.
    pub(crate) fn read(
        &self,
        request: &FetchPartition,
        portion: ReadOptions,
        identities: &Identities,
    ) -> Result<PartitionRead, ErrorCode> {
        self.feed.check_access(identities).map_err(|_| ErrorCode::TOPIC_AUTHORIZATION_FAILED)?;
        self.check_epoch(request.current_leader_epoch)?;
        let high_watermark = self.feed.high_watermark();
        let log_start_offset = self.feed.log_start();
        let mut read = PartitionRead {
            high_watermark,
            last_stable_offset: high_watermark,
            log_start_offset,
            until: high_watermark,
            diverging: None,
            history: None,
            preferred: None,
            records: kafka_wire::Records::EMPTY,
            next_offset: None,
            aborted: Vec::new(),
            is_cold: false,
        };
        if request.last_fetched_epoch >= 0 {
            let (epoch, end) = self.feed.end_offset_for_epoch(request.last_fetched_epoch);
            if epoch < 0 || end < 0 || request.fetch_offset < log_start_offset {
                return Err(ErrorCode::OFFSET_OUT_OF_RANGE);
            }
            if epoch < request.last_fetched_epoch || end < request.fetch_offset {
                read.diverging = Some((epoch, end));
                return Ok(read);
            }
        }
        if request.fetch_offset == high_watermark {
            return Ok(read);
        }
        let ReadOptions { max_bytes, at_least_one, .. } = portion;
        let Some(chunks) =
            portion.attempt(|| self.feed.read(identities, request.fetch_offset, max_bytes, at_least_one))
        else {
            return Ok(read.missed(max_bytes > 0 || at_least_one));
        };
        read.records = chunks.map_err(error_code)?.into_iter().collect();
        read.next_offset = crate::fetch::next_offset(&read.records);
        Ok(read)
    }

    /// Reads into the page cache; returns the next offset.
    pub(crate) fn load(&self, offset: i64, max_bytes: usize) -> Option<i64> {
        if let Some(ensemble) = self.feed.ensemble() {
            ensemble::ZnodeTopic::new(ensemble).load_unindexed(offset, max_bytes);
        }
        let records: kafka_wire::Records =
            self.feed.read(&Identities::default(), offset, max_bytes, true).ok()?.into_iter().collect();
        crate::fetch::next_offset(&records)
    }

    /// Looks up an offset by time (ListOffsets).
    pub(crate) fn list_offset(
        &self,
        timestamp: i64,
        current_leader_epoch: i32,
    ) -> Result<ListedOffset, ErrorCode> {
        let leader_epoch = self.check_epoch(current_leader_epoch)?;
        let found = |timestamp, offset, leader_epoch| {
            Ok(ListedOffset { error: ErrorCode::NONE, timestamp, offset, leader_epoch })
        };
        match timestamp {
            -1 => found(-1, self.feed.high_watermark(), leader_epoch),
            -2 | -4 => found(-1, self.feed.log_start(), -1),
            -5 | -6 => found(-1, -1, -1),
            // Transaction timestamps never decrease, so the newest transaction has the largest.
            -3 => {
                let last = self.feed.high_watermark() - 1;
                match self.feed.offset_for_timestamp(i64::MIN).map_err(error_code)? {
                    Some(_) if last >= self.feed.log_start() => found(-1, last, leader_epoch),
                    _ => found(-1, -1, -1),
                }
            }
            _ => match self.feed.offset_for_timestamp(timestamp).map_err(error_code)? {
                Some((offset, timestamp)) => found(timestamp, offset, leader_epoch),
                None => found(-1, -1, -1),
            },
        }
    }

    /// The end offset of a leader epoch (OffsetForLeaderEpoch).
    pub(crate) fn epoch_end(&self, epoch: i32, current_leader_epoch: i32) -> Result<EpochEnd, ErrorCode> {
        self.check_epoch(current_leader_epoch)?;
        let (leader_epoch, end_offset) = self.feed.end_offset_for_epoch(epoch);
        Ok(EpochEnd { error: ErrorCode::NONE, leader_epoch, end_offset })
    }

    /// Writes a producer's batch as one transaction.
    pub(crate) async fn produce(
        &self,
        records: &Bytes,
        identities: &Identities,
        now_ms: i64,
    ) -> ProducedPartition {
        if let Err(reason) = self.feed.check_access(identities) {
            return ProducedPartition::refused(
                ErrorCode::TOPIC_AUTHORIZATION_FAILED,
                Some(reason.to_string()),
            );
        }
        let decoded = match self.decode(records, now_ms) {
            Ok(decoded) => decoded,
            Err(refused) => return refused,
        };
        let sent = Batch::parse_one(records).ok().map(|batch| *batch.header());
        let sent = sent.filter(BatchHeader::has_producer_id);
        if let Some(known) = sent.as_ref().and_then(|header| self.recognize(header)) {
            return known;
        }
        let result = self.feed.produce(decoded, identities, sent.as_ref().map(sequence_of)).await;
        if let Some(header) = &sent {
            self.remember(header, &result);
        }
        match result {
            Ok(base_offset) => ProducedPartition {
                base_offset,
                log_start_offset: self.feed.log_start(),
                ..ProducedPartition::refused(ErrorCode::NONE, None)
            },
            Err(ZnodeFeedError::Refused { index, message }) => {
                let index = i32::try_from(index).unwrap_or(i32::MAX);
                let whole = format!("the batch was not written: record {index}: {message}");
                let mut reply = ProducedPartition::refused(ErrorCode::INVALID_RECORD, Some(whole));
                reply.record_errors = vec![(index, message)];
                reply
            }
            Err(error) => ProducedPartition {
                // Clients know the quorum's epoch, which is unrelated to the epoch in the partition's state znode.
                current_leader: Some(self.current_leader()),
                ..ProducedPartition::refused(error_code(error), None)
            },
        }
    }

    /// The reply to an idempotent batch that is a duplicate or out of order.
    fn recognize(&self, header: &BatchHeader) -> Option<ProducedPartition> {
        let mut producers = self.producers.lock();
        if producers.len() >= PRODUCERS_MAX {
            producers.clear();
        }
        let producer = producers.entry((header.producer_id, header.producer_epoch)).or_default();
        let sequence = header.base_sequence;
        if let Some((_, base_offset)) = producer.written.iter().find(|(first, _)| *first == sequence) {
            let written = ProducedPartition::refused(ErrorCode::NONE, None);
            return Some(ProducedPartition { base_offset: *base_offset, ..written });
        }
        // The batch that was due may have been retried at another node.
        let is_pending =
            |due| !self.feed.has_reached(ProducerSequence { sequence: due, ..sequence_of(header) });
        if producer.due.is_some_and(|due| due != sequence && is_pending(due)) {
            return Some(ProducedPartition::refused(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER, None));
        }
        producer.due = Some(sequence);
        None
    }

    fn remember(&self, header: &BatchHeader, result: &Result<i64, ZnodeFeedError>) {
        let mut producers = self.producers.lock();
        let key = (header.producer_id, header.producer_epoch);
        let Some(producer) = producers.get_mut(&key) else { return };
        match result {
            Ok(base_offset) => {
                producer.written.push_back((header.base_sequence, *base_offset));
                if producer.written.len() > BATCHES_KEPT {
                    producer.written.pop_front();
                }
                producer.due = None;
            }
            Err(ZnodeFeedError::Refused { .. } | ZnodeFeedError::OutOfSequence) => producer.due = None,
            Err(_) => {}
        }
    }

    /// Converts the records of a batch to writes to the tree.
    fn decode(&self, bytes: &Bytes, now_ms: i64) -> Result<ZnodeRecords, ProducedPartition> {
        let batch = log::validate(bytes, &Rules::new(&self.config, now_ms)).map_err(refused_batch)?;
        if batch.header().is_transactional() {
            let message = "__znodes does not support Kafka transactions, because a znode write is visible \
                 immediately and cannot be aborted; use a producer without transactional.id (each batch \
                 is atomic)";
            return Err(ProducedPartition::refused(ErrorCode::INVALID_RECORD, Some(message.to_owned())));
        }
        let mut scratch = Scratch::new();
        let fault = |fault: log::RecordFault| {
            ProducedPartition::refused(ErrorCode::INVALID_RECORD, Some(fault.to_string()))
        };
        let mut writes = ZnodeRecords::new();
        let mut errors = Vec::new();
        for (index, record) in batch.records(&mut scratch).map_err(fault)?.enumerate() {
            let record = record.map_err(fault)?;
            let key = std::str::from_utf8(record.key.unwrap_or_default());
            match key {
                Ok(path) if path.starts_with('/') => {
                    writes.push((Arc::from(path), record.value.map(Bytes::copy_from_slice)));
                }
                _ => {
                    let index = i32::try_from(index).unwrap_or(i32::MAX);
                    errors.push((index, "the key must be a znode's path, such as /a/b, in UTF-8".to_owned()));
                }
            }
        }
        if errors.is_empty() {
            return Ok(writes);
        }
        let message = "the batch was not written: a record key is not a valid znode path".to_owned();
        let mut reply = ProducedPartition::refused(ErrorCode::INVALID_RECORD, Some(message));
        reply.record_errors = errors;
        Err(reply)
    }
}

fn sequence_of(header: &BatchHeader) -> ProducerSequence {
    ProducerSequence { id: header.producer_id, epoch: header.producer_epoch, sequence: header.base_sequence }
}

fn error_code(error: ZnodeFeedError) -> ErrorCode {
    match error {
        ZnodeFeedError::OutOfRange => ErrorCode::OFFSET_OUT_OF_RANGE,
        ZnodeFeedError::Storage(_) => ErrorCode::KAFKA_STORAGE_ERROR,
        ZnodeFeedError::NotServing => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        ZnodeFeedError::OutOfSequence => ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER,
        ZnodeFeedError::Refused { .. } => ErrorCode::INVALID_RECORD,
    }
}
