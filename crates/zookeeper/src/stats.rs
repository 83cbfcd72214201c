//! The front end's statistics: per connection for `cons` and `stat`, per server for `srvr` and `mntr`.
//!
//! Invariants: counting never blocks a request. Latencies are milliseconds from the arrival of a request's frame to the encoding
//! of its reply, as in Apache.
use crate::namespaces::NamespaceSizes;
use crate::opcode::{is_write, short_name};
use base::{Histogram, Mutex, Sizes, Tally};
use jute::OpCode;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The maximum number of namespaces (first path components) with their own count of quota rejections. Further ones share one
/// count.
const NAMESPACES_MAX: usize = 1000;

/// The data of a reply that the statistics need.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplyInfo {
    /// The operation; `None` for an unknown one.
    pub(crate) operation: Option<OpCode>,
    /// The request's xid.
    pub(crate) xid: i64,
    pub(crate) zxid: i64,
    /// Monotonic milliseconds at which the request arrived.
    pub(crate) arrived_ms: u64,
    /// Monotonic milliseconds of the reply.
    pub(crate) now_ms: u64,
}

/// One connection's statistics, guarded by its outbox's mutex.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionStats {
    pub(crate) received: u64,
    pub(crate) sent: u64,
    last_operation: Option<OpCode>,
    /// -1 before the first reply.
    pub(crate) last_cxid: i64,
    pub(crate) last_zxid: i64,
    pub(crate) last_response_ms: u64,
    pub(crate) last_latency: u32,
    pub(crate) max_latency: u32,
    min_latency: u32,
    count: u64,
    total_latency: u64,
}

impl Default for ConnectionStats {
    fn default() -> Self {
        ConnectionStats {
            received: 0,
            sent: 0,
            last_operation: None,
            last_cxid: -1,
            last_zxid: -1,
            last_response_ms: 0,
            last_latency: 0,
            max_latency: 0,
            min_latency: u32::MAX,
            count: 0,
            total_latency: 0,
        }
    }
}

impl ConnectionStats {
    /// Records a reply. Special xids do not replace the client's last real operation.
    pub(crate) fn record_reply(&mut self, reply_info: &ReplyInfo) {
        if reply_info.xid >= 0 {
            self.last_cxid = reply_info.xid;
        }
        // A `u32` holds 49 days, which no request takes.
        let latency =
            u32::try_from(reply_info.now_ms.saturating_sub(reply_info.arrived_ms)).unwrap_or(u32::MAX);
        self.last_zxid = reply_info.zxid;
        self.last_operation = reply_info.operation;
        self.last_response_ms = reply_info.now_ms;
        self.last_latency = latency;
        self.min_latency = self.min_latency.min(latency);
        self.max_latency = self.max_latency.max(latency);
        self.count += 1;
        self.total_latency += u64::from(latency);
    }

    /// The short name of the last operation, `NA` before the first.
    pub(crate) fn last_operation(&self) -> &'static str {
        self.last_operation.map_or("NA", short_name)
    }

    /// The minimum latency; 0 before the first reply.
    pub(crate) fn min_latency(&self) -> u32 {
        if self.count == 0 { 0 } else { self.min_latency }
    }

    /// The mean latency, rounded down.
    pub(crate) fn average_latency(&self) -> u64 {
        self.total_latency.checked_div(self.count).unwrap_or(0)
    }
}

/// The front end's statistics since its start or the last `srst`.
#[derive(Debug, Default)]
pub(crate) struct ServerStats {
    pub(crate) received: AtomicU64,
    pub(crate) sent: AtomicU64,
    pub(crate) latency: Tally,
    pub(crate) read_latency: Histogram,
    pub(crate) update_latency: Histogram,
    pub(crate) bytes_received: AtomicU64,
    pub(crate) response_bytes: AtomicU64,
    pub(crate) watch_bytes: AtomicU64,
    pub(crate) connection_requests: AtomicU64,
    pub(crate) connections_revalidated: AtomicU64,
    pub(crate) connections_rejected: AtomicU64,
    pub(crate) connections_dropped: AtomicU64,
    pub(crate) sessionless_expired: AtomicU64,
    pub(crate) auth_failed: AtomicU64,
    pub(crate) ensemble_auth_succeeded: AtomicU64,
    pub(crate) ensemble_auth_failed: AtomicU64,
    pub(crate) ensemble_auth_skipped: AtomicU64,
    pub(crate) failed_handshakes: AtomicU64,
    /// The connections of TLS ports whose handshake has not ended.
    pub(crate) pending_handshakes: AtomicU64,
    /// The tokens that the connection throttle lacked after each connect request.
    pub(crate) token_deficit: Tally,
    pub(crate) throttled: AtomicU64,
    pub(crate) plaintext_local: AtomicU64,
    pub(crate) plaintext_remote: AtomicU64,
    pub(crate) response_size: Sizes,
    pub(crate) namespace_reads: NamespaceSizes,
    pub(crate) namespace_writes: NamespaceSizes,
    operations: OperationCounts,
    quota_refusals: Mutex<BTreeMap<String, u64>>,
}

#[derive(Debug)]
struct OperationCounts(Box<[AtomicU64]>);

impl Default for OperationCounts {
    fn default() -> Self {
        OperationCounts(OpCode::ALL.iter().map(|_| AtomicU64::new(0)).collect())
    }
}

impl ServerStats {
    pub(crate) fn record_reply(&self, reply_info: &ReplyInfo) {
        let latency = reply_info.now_ms.saturating_sub(reply_info.arrived_ms);
        self.latency.add(latency);
        let Some(operation) = reply_info.operation else { return };
        if is_write(operation) {
            self.update_latency.add(latency);
        } else {
            self.read_latency.add(latency);
        }
        let index = OpCode::ALL.iter().position(|other| *other == operation);
        if let Some(count) = index.and_then(|index| self.operations.0.get(index)) {
            count.fetch_add(1, Relaxed);
        }
    }

    /// Records that a quota rejected a write below `path` (docs/compatibility/zookeeper.md, 3.44).
    pub(crate) fn quota_refused(&self, path: &str) {
        let namespace = path.split('/').find(|element| !element.is_empty()).unwrap_or_default();
        let mut refusals = self.quota_refusals.lock();
        if let Some(count) = refusals.get_mut(namespace) {
            *count += 1;
        } else if refusals.len() < NAMESPACES_MAX {
            refusals.insert(namespace.to_owned(), 1);
        }
    }

    /// Quota rejections per namespace.
    pub(crate) fn quota_refusals(&self) -> BTreeMap<String, u64> {
        self.quota_refusals.lock().clone()
    }

    /// The number of replies per operation.
    pub(crate) fn operation_counts(&self) -> impl Iterator<Item = (OpCode, u64)> {
        OpCode::ALL.iter().zip(&self.operations.0).map(|(operation, count)| (*operation, count.load(Relaxed)))
    }

    /// Resets all statistics (`srst`).
    pub(crate) fn reset(&self) {
        self.latency.reset();
        self.token_deficit.reset();
        self.read_latency.reset();
        self.update_latency.reset();
        self.response_size.reset();
        self.namespace_reads.reset();
        self.namespace_writes.reset();
        for counter in self.operations.0.iter().chain([
            &self.received,
            &self.sent,
            &self.bytes_received,
            &self.response_bytes,
            &self.watch_bytes,
            &self.connection_requests,
            &self.connections_revalidated,
            &self.connections_rejected,
            &self.connections_dropped,
            &self.sessionless_expired,
            &self.ensemble_auth_succeeded,
            &self.ensemble_auth_failed,
            &self.ensemble_auth_skipped,
            &self.failed_handshakes,
            &self.throttled,
        ]) {
            counter.store(0, Relaxed);
        }
        self.quota_refusals.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record_reply(xid: i64, latency: u64) -> ReplyInfo {
        ReplyInfo { operation: Some(OpCode::GetData), xid, zxid: 7, arrived_ms: 100, now_ms: 100 + latency }
    }

    #[test]
    fn special_xids_do_not_replace_the_last_cxid() {
        let mut stats = ConnectionStats::default();
        stats.record_reply(&record_reply(5, 2));
        stats.record_reply(&record_reply(-2, 4));
        assert_eq!((stats.last_cxid, stats.last_zxid, stats.last_operation()), (5, 7, "GETD"));
        assert_eq!((stats.min_latency(), stats.average_latency(), stats.max_latency), (2, 3, 4));
    }

    #[test]
    fn zk_3_44_quota_rejections_are_counted_per_first_path_component() {
        let stats = ServerStats::default();
        stats.quota_refused("/a/b");
        stats.quota_refused("/a");
        stats.quota_refused("/c");
        let counts: Vec<_> = stats.quota_refusals().into_iter().collect();
        assert_eq!(counts, [("a".to_owned(), 2), ("c".to_owned(), 1)]);
        for other in 0..2 * NAMESPACES_MAX {
            stats.quota_refused(&format!("/{other}"));
        }
        assert_eq!(stats.quota_refusals().len(), NAMESPACES_MAX);
    }
}
