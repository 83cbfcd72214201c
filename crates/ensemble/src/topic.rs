//! The znode log as the Kafka topic `__znodes`, which the broker serves to consumers and producers.
use crate::client_policy::AccessDenied;
use crate::ensemble::Ensemble;
use crate::log::View;
use crate::state::Refusal;
use bytes::Bytes;
use log::ReadLimits;
use std::sync::Arc;
use tokio::sync::watch;
use tree::{AuthId, Op, ProducerSequence, Refused, Request, TreeError};

/// The topic's handle. Cheap to clone.
#[derive(Clone)]
pub struct ZnodeTopic {
    ensemble: Ensemble,
}

/// The maximum number of bytes that a client's read scans when records need ACL filtering, which takes a few milliseconds. The
/// next read continues from there.
const SCAN_BYTES_MAX: usize = 1 << 20;

/// The result of reading the topic.
#[derive(Clone, Debug, Default)]
pub struct ZnodeRead {
    /// Consecutive complete batches.
    pub chunks: Vec<Bytes>,
    /// The high watermark at the time of the read.
    pub high_watermark: i64,
    /// The first readable offset, which is that of the snapshot's first record.
    pub log_start: i64,
}

/// Why the topic can't be read.
#[derive(Debug, thiserror::Error)]
pub enum ZnodeReadError {
    /// The offset is out of range.
    #[error("offset {offset} is not within {start} to {end} of __znodes")]
    OutOfRange {
        /// The requested offset.
        offset: i64,
        /// The first offset.
        start: i64,
        /// The high watermark.
        end: i64,
    },
    /// The disk failed.
    #[error("reading __znodes failed: {0}")]
    Failed(String),
}

/// Why a record batch was not written to the tree. None of its records were applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ZnodeProduceError {
    /// One record failed validation, so the whole batch was rejected.
    #[error("record {index}: {error}")]
    Refused {
        /// The record's index in the batch.
        index: usize,
        /// The validation error.
        error: TreeError,
    },
    /// The node does not currently accept writes.
    #[error("the node is not currently accepting writes")]
    NotServing,
    /// The batch is older than those that are remembered of its producer, so it may be a duplicate.
    #[error("the producer has written later batches")]
    OutOfSequence,
}

/// The position of an accepted batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ZnodeProduced {
    /// The transaction's zxid: the base offset of its batch and the mzxid of every znode in it.
    pub base_offset: i64,
}

impl ZnodeTopic {
    /// The node whose log this is.
    pub fn ensemble(&self) -> &Ensemble {
        &self.ensemble
    }

    /// The topic of a node.
    pub fn new(ensemble: &Ensemble) -> ZnodeTopic {
        ZnodeTopic { ensemble: ensemble.clone() }
    }

    /// Checks that a client may use the topic at all. Call it before [`ZnodeTopic::read_as`] and
    /// [`ZnodeTopic::produce`], which apply the znode ACLs.
    pub fn check_access(&self, auth: &[AuthId]) -> Result<(), AccessDenied> {
        self.ensemble.config().client_policy.check(auth).inspect_err(|reason| {
            let host = auth.iter().find(|id| &*id.scheme == "ip").map_or("", |id| &id.id);
            tracing::info!(host, "denied access to __znodes: {reason}");
        })
    }

    /// Reads complete batches, starting with the one that contains `offset`, up to `max_bytes`. With `at_least_one`, the first
    /// batch is returned even if it is larger. Only applied batches are returned, so that a consumer never sees a change before
    /// watchers can.
    ///
    /// The bytes are unfiltered and for the server's own use, and a snapshot replaces everything before the log. Clients read through
    /// [`ZnodeTopic::read_as`].
    pub fn read(
        &self,
        offset: i64,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Result<ZnodeRead, ZnodeReadError> {
        self.read_below(
            i64::MAX,
            offset,
            ReadLimits { max_bytes, at_least_one, until: self.high_watermark() },
        )
    }

    /// Reads for a client with the identities `auth`, returning only what `getData` would. If nothing is filtered out, the log's
    /// bytes are returned unchanged. The changes of the last day are not compacted.
    pub fn read_as(
        &self,
        auth: &[AuthId],
        offset: i64,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Result<ZnodeRead, ZnodeReadError> {
        let core = &self.ensemble.core;
        let (high_watermark, is_public, told_from) = {
            let shared = core.state.read();
            (shared.applied_end, shared.is_public_from(offset), shared.secrecy.told_from)
        };
        let options = &core.config.tree;
        let limits = ReadLimits { max_bytes, at_least_one, until: high_watermark };
        if is_public || options.skip_acl || tree::is_super(auth) {
            return self.read_below(0, offset, limits);
        }
        let indexed_from = || core.state.last_acls.lock().start();
        let start = indexed_from();
        let mut read = self.read_below(
            start,
            offset,
            ReadLimits { max_bytes: max_bytes.min(SCAN_BYTES_MAX), ..limits },
        )?;
        if let Some(shown) = self.filter(auth, &read.chunks, told_from)? {
            read.chunks = shown;
        }
        if indexed_from() > start.max(offset) {
            // The index may have dropped a deletion that restricts these records, so they are read again.
            return self.read_as(auth, offset, max_bytes, at_least_one);
        }
        Ok(read)
    }

    /// Reads into the page cache the archived changes that only super users get, because the ACL index does not cover them.
    pub fn load_unindexed(&self, offset: i64, max_bytes: usize) {
        if offset < self.ensemble.core.state.last_acls.lock().start() {
            // The fetch that follows reports an error.
            let _loaded = self.read_as(&[AuthId::superuser()], offset, max_bytes, true);
        }
    }

    /// What a client may see of the first of some batches; `None` if it may see all of them unchanged.
    pub(crate) fn filter(
        &self,
        auth: &[AuthId],
        chunks: &[Bytes],
        told_from: i64,
    ) -> Result<Option<Vec<Bytes>>, ZnodeReadError> {
        let core = &self.ensemble.core;
        let failed = |fault: crate::log::RecordFault| ZnodeReadError::Failed(fault.to_string());
        let mut view = View::new(chunks, auth, &core.config.tree, told_from);
        // The tree is locked for one batch at a time.
        while let Some(batch) = view.next_batch().map_err(failed)? {
            let (living, restricted_below) = {
                let shared = core.state.read();
                (view.look_up(&batch, &shared.tree).map_err(failed)?, shared.secrecy.secret_below)
            };
            // The index now covers each deletion that the tree has shown.
            let mut last_acls = core.state.last_acls.lock();
            let is_covered = last_acls.extend(&core.log, restricted_below);
            if !is_covered.map_err(|error| ZnodeReadError::Failed(error.to_string()))? {
                break;
            }
            view.advance(&batch, &living, &last_acls).map_err(failed)?;
        }
        view.finish().map_err(failed)
    }

    /// Reads below the high watermark `limits.until`. Archived changes are returned only from the offset `changes_from` on.
    fn read_below(
        &self,
        changes_from: i64,
        offset: i64,
        limits: ReadLimits,
    ) -> Result<ZnodeRead, ZnodeReadError> {
        let (high_watermark, log_start) = (limits.until, self.log_start());
        let log = &self.ensemble.core.log;
        if (high_watermark + 1..=log.end()).contains(&offset) {
            // The consumer read from a node that is slightly ahead, and this node is about to apply those entries.
            return Ok(ZnodeRead { chunks: Vec::new(), high_watermark, log_start });
        }
        if offset < log_start || offset > high_watermark {
            return Err(ZnodeReadError::OutOfRange { offset, start: log_start, end: high_watermark });
        }
        let chunks = log
            .read_changes(changes_from, offset, limits)
            .map_err(|error| ZnodeReadError::Failed(error.to_string()))?;
        Ok(ZnodeRead { chunks, high_watermark, log_start })
    }

    /// Everything below this offset is committed and applied.
    pub fn high_watermark(&self) -> i64 {
        self.ensemble.core.state.read().applied_end
    }

    /// The first offset that can be read.
    pub fn log_start(&self) -> i64 {
        self.ensemble.core.log.first_offset()
    }

    /// The epoch of the quorum's leader.
    pub fn leader_epoch(&self) -> i32 {
        self.ensemble.status().epoch
    }

    /// The end of the largest epoch that is not above `epoch`: (epoch, end offset).
    pub fn end_offset_for_epoch(&self, epoch: i32) -> (i32, i64) {
        let end = quorum::LogView::end_offset_for_epoch(&self.ensemble.core.log, epoch);
        (end.epoch, end.offset)
    }

    /// The first record at or after a time: (offset, timestamp).
    pub fn offset_for_timestamp(&self, timestamp_ms: i64) -> Result<Option<(i64, i64)>, ZnodeReadError> {
        let found = self.ensemble.core.log.offset_for_timestamp(timestamp_ms);
        let found = found.map_err(|error| ZnodeReadError::Failed(error.to_string()))?;
        // Uncommitted records are not readable.
        Ok(found.filter(|(offset, _)| *offset < self.high_watermark()))
    }

    /// The size on disk in bytes.
    pub fn size(&self) -> u64 {
        self.ensemble.core.log.size()
    }

    /// Subscribes to the high watermark.
    pub fn subscribe(&self) -> watch::Receiver<i64> {
        self.ensemble.core.state.subscribe()
    }

    /// Writes `path -> value` records as one transaction, with the permissions of `auth`. A tombstone deletes its znode.
    pub async fn produce(
        &self,
        records: Vec<(Arc<str>, Option<Bytes>)>,
        auth: &[AuthId],
    ) -> Result<ZnodeProduced, ZnodeProduceError> {
        self.produce_once(records, auth, None).await
    }

    /// Whether this node's log has this batch of an idempotent producer, or a later one.
    pub fn has_reached(&self, batch: ProducerSequence) -> bool {
        let producer = self.ensemble.core.log.producer(batch.id, batch.epoch);
        let last = producer.and_then(|producer| Some(producer.batches.back()?.first_sequence()));
        last.is_some_and(|last| last == batch.sequence || batch.precedes(last))
    }

    /// Like [`ZnodeTopic::produce`]. If the batch of an idempotent `producer` was written before, through any node, the result is
    /// that of the first time.
    pub async fn produce_once(
        &self,
        records: Vec<(Arc<str>, Option<Bytes>)>,
        auth: &[AuthId],
        producer: Option<ProducerSequence>,
    ) -> Result<ZnodeProduced, ZnodeProduceError> {
        let ops = records
            .into_iter()
            .map(|(path, value)| match value {
                Some(data) => Op::Put { path: (*path).into(), data: Some(data) },
                None => Op::Remove { path: (*path).into() },
            })
            .collect();
        let request = match producer {
            Some(producer) => Request::Produce { ops, producer },
            None => Request::Multi(ops),
        };
        match self.ensemble.write(None, auth, request).await {
            Ok((zxid, results)) => match producer.filter(|_| results.is_empty()) {
                Some(duplicate) => self.find_original(duplicate),
                None => Ok(ZnodeProduced { base_offset: zxid.0 }),
            },
            Err(Refusal::Tree(Refused { error, index })) => Err(ZnodeProduceError::Refused { index, error }),
            Err(Refusal::SessionMoved | Refusal::NotServing) => Err(ZnodeProduceError::NotServing),
        }
    }

    fn find_original(&self, batch: ProducerSequence) -> Result<ZnodeProduced, ZnodeProduceError> {
        let found = self.ensemble.core.log.find_original(batch).map_err(|error| {
            tracing::warn!(%error, "cannot look up the retry of a producer in __znodes");
            ZnodeProduceError::NotServing
        })?;
        found.map(|base_offset| ZnodeProduced { base_offset }).ok_or(ZnodeProduceError::OutOfSequence)
    }
}
