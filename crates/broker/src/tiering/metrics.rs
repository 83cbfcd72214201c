//! Counters and sizes of tiered storage, for monitoring.
use super::health::Failure;
use super::{Tier, Tiering};
use crate::partitions::Partitions;
use base::{Counter, Mutex};
use controller::tiering::RemoteLog;
use std::sync::Arc;

/// How long closed segments may wait without an upload or an error before the partition counts as stalled.
const STALLED_AFTER_MS: u64 = 900_000;

/// The live counters of one kind of operation.
#[derive(Default)]
pub(super) struct Counters {
    pub(super) requests: Counter,
    pub(super) errors: Counter,
    pub(super) bytes: Counter,
    pub(super) failure: Mutex<Option<Failure>>,
}

impl Counters {
    fn read(&self) -> OperationMetrics {
        OperationMetrics {
            requests: self.requests.count(),
            errors: self.errors.count(),
            bytes: self.bytes.count(),
        }
    }
}

/// The totals of one kind of operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OperationMetrics {
    /// Attempts.
    pub requests: u64,
    /// Failed attempts.
    pub errors: u64,
    /// Bytes of records that were transferred.
    pub bytes: u64,
}

/// One tiered replica. What the bucket holds is in the cluster view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteMetrics {
    /// Uploads of segments.
    pub copies: OperationMetrics,
    /// Reads of indexes and chunks.
    pub fetches: OperationMetrics,
    /// Restarts of the log from the state in the bucket.
    pub bootstraps: OperationMetrics,
    /// Closed segments that are not uploaded; 0 on a follower.
    pub lag_segments: u64,
    /// Their size.
    pub lag_bytes: u64,
    /// How long they have waited without any upload succeeding.
    pub stalled_ms: u64,
    /// Whether their latest upload failed, or they have waited for 15 minutes.
    pub is_stalled: bool,
}

/// A tiered partition that this node leads.
#[derive(Clone, Debug)]
pub struct RemoteLogStatus {
    pub topic: Arc<str>,
    /// Its segments in the bucket.
    pub log: Arc<RemoteLog>,
    /// Its upload lag and counters.
    pub metrics: RemoteMetrics,
}

impl Partitions {
    pub(crate) fn remote_logs(&self) -> Vec<RemoteLogStatus> {
        let led = self.tiered().into_iter().filter(|(it, _)| it.is_leader() && it.is_tiered());
        led.map(|(partition, tier)| RemoteLogStatus {
            topic: partition.topic().clone(),
            log: tier.log.load_full(),
            metrics: tier.metrics(),
        })
        .collect()
    }
}

impl Tier {
    pub(crate) fn metrics(&self) -> RemoteMetrics {
        let lag = *self.lag.lock();
        let stalled_ms = lag.since_ms.map_or(0, |since| self.service.now_ms().saturating_sub(since));
        RemoteMetrics {
            copies: self.copies.read(),
            fetches: self.fetches.read(),
            bootstraps: self.bootstraps.read(),
            lag_segments: lag.segments,
            lag_bytes: lag.bytes,
            stalled_ms,
            is_stalled: lag.segments > 0 && (lag.has_failed || stalled_ms >= STALLED_AFTER_MS),
        }
    }
}

impl Tiering {
    /// The deletions that this node has attempted while it was the controller.
    pub fn deletion_metrics(&self) -> OperationMetrics {
        self.deletions.read()
    }

    /// The memory that the read cache uses or has reserved.
    pub fn cache_bytes(&self) -> usize {
        self.indexes.bytes() + self.chunks.bytes()
    }
}
