//! The watchdog for disk calls that don't return.
//!
//! It runs on the coordination runtime and takes no lock of a partition. A call that lasts half of `broker.session.timeout.ms` is logged with
//! its path. If it is on a partition's file, it is reported to the broker, which takes that replica offline until the call returns.
//!
//! The broker cannot do that if all its threads hang, or if the call is part of a metadata update. An open, read or write that lasts the whole
//! timeout then fences the broker: it gives up its registration, and other brokers take over its partitions. A slow fsync never does, because
//! flushing a large segment in the background can take that long on a healthy disk.
//!
//! Invariant: a fenced broker does not register again before the call has returned.
mod disk;

use base::{Mutex, World};
use broker::{HangingCall, HangingCalls};
use disk::{Call, Operation, TrackedDisk};
use ensemble::{EmbeddedClient, ZNODES_TOPIC};
use log::TopicPartition;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::task::JoinHandle;

/// How often the calls in progress are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often the warning about one call is repeated.
const WARNING_INTERVAL_MS: u64 = 60_000;
/// The least age at which a call is reported to the broker, unless the session timeout is shorter. A busy disk delays writes by less.
const HANGING_MS_MIN: u64 = 3_000;
/// The broker is fenced only if it has failed to deal with this many reports in a row.
const UNHANDLED_REPORTS_MAX: u32 = 3;

/// The broker's coordination session, as far as the watchdog controls it.
#[derive(Default)]
pub(crate) struct BrokerSession {
    is_fenced: AtomicBool,
    session: Mutex<Weak<EmbeddedClient>>,
}

impl BrokerSession {
    /// Whether the broker must not open a session now.
    pub(crate) fn is_fenced(&self) -> bool {
        self.is_fenced.load(Ordering::Acquire)
    }

    /// Notes the broker's new session.
    pub(crate) fn guard(&self, session: &Arc<EmbeddedClient>) {
        *self.session.lock() = Arc::downgrade(session);
    }
}

/// The running watchdog. Dropping it stops it.
pub(crate) struct Watchdog(JoinHandle<()>, Arc<HangingCalls>);

impl Watchdog {
    /// Replaces the disk of `world` with one whose calls are watched. Without a `fence` the broker keeps its registration.
    pub(crate) fn start(world: &mut World, timeout_ms: i32, fence: Option<Arc<BrokerSession>>) -> Watchdog {
        let disk = Arc::new(TrackedDisk::new(world.disk.clone()));
        world.disk = disk.clone();
        let (clock, mut ages) = (world.clock.clone(), Ages::new(timeout_ms.unsigned_abs().into()));
        let calls = Arc::<HangingCalls>::default();
        let broker = calls.clone();
        let watch = async move {
            loop {
                tokio::time::sleep(CHECK_INTERVAL).await;
                let had_calls = !ages.seen.is_empty();
                let findings = ages.update(disk.calls(), clock.monotonic_ms());
                findings.log();
                let mut unhandled = 0;
                // Even an empty report helps: it wakes an idle worker if the hanging one was polling the sockets.
                if had_calls || !ages.seen.is_empty() {
                    unhandled = broker.report(findings.reported);
                }
                if let Some(fence) = &fence {
                    enforce(
                        fence,
                        findings.blocking.as_deref().filter(|_| unhandled >= UNHANDLED_REPORTS_MAX),
                    )
                    .await;
                }
            }
        };
        Watchdog(base::spawn(watch), calls)
    }

    /// Where the broker learns of hanging calls.
    pub(crate) fn calls(&self) -> Arc<HangingCalls> {
        self.1.clone()
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Fences the broker while a call on the file `blocking` hangs.
async fn enforce(fence: &BrokerSession, blocking: Option<&Path>) {
    let was_fenced = fence.is_fenced.swap(blocking.is_some(), Ordering::AcqRel);
    let Some(file) = blocking else { return };
    if !was_fenced {
        tracing::error!(
            file = %file.display(),
            "I/O on a partition's file hangs; this broker leaves its partitions to the other brokers until the call returns"
        );
    }
    // In every round, because a session may have been opened meanwhile, or the quorum was unavailable.
    let session = fence.session.lock().upgrade();
    if let Some(session) = session {
        let _closed = tokio::time::timeout(CHECK_INTERVAL, session.close()).await;
    }
}

/// Since when each call in progress has been seen.
struct Ages {
    timeout_ms: u64,
    seen: BTreeMap<u64, Seen>,
}

struct Seen {
    call: Call,
    since_ms: u64,
    warned_ms: Option<u64>,
}

/// The result of one check.
#[derive(Default)]
struct Findings {
    /// Calls that are due for a warning, with their age in milliseconds.
    hanging: Vec<(Call, u64)>,
    /// Calls that were warned about and have returned.
    returned: Vec<Call>,
    /// The calls whose replicas the broker should take offline.
    reported: Vec<HangingCall>,
    /// A partition's file for whose sake the broker is to be fenced, unless it has done that.
    blocking: Option<Arc<Path>>,
}

impl Findings {
    fn log(&self) {
        for (Call { operation, path, .. }, for_ms) in &self.hanging {
            tracing::warn!(file = %path.display(), ?operation, for_ms, "a disk operation has not returned; check the disk");
        }
        for Call { operation, path, .. } in &self.returned {
            tracing::info!(file = %path.display(), ?operation, "the slow disk operation has returned");
        }
    }
}

impl Ages {
    fn new(timeout_ms: u64) -> Ages {
        Ages { timeout_ms, seen: BTreeMap::new() }
    }

    fn update(&mut self, calls: Vec<Call>, now_ms: u64) -> Findings {
        let (mut before, mut findings) = (std::mem::take(&mut self.seen), Findings::default());
        for call in calls {
            let mut seen =
                before.remove(&call.id).unwrap_or(Seen { call, since_ms: now_ms, warned_ms: None });
            let age_ms = now_ms.saturating_sub(seen.since_ms);
            let is_due = seen.warned_ms.is_none_or(|at| now_ms.saturating_sub(at) >= WARNING_INTERVAL_MS);
            if age_ms >= self.timeout_ms / 2 && is_due {
                seen.warned_ms = Some(now_ms);
                findings.hanging.push((seen.call.clone(), age_ms));
            }
            if age_ms >= (self.timeout_ms / 2).max(HANGING_MS_MIN).min(self.timeout_ms)
                && let Some(partition) = partition_of(&seen.call.path)
            {
                let (path, is_fsync) = (seen.call.path.clone(), seen.call.operation == Operation::Fsync);
                if age_ms >= self.timeout_ms && !is_fsync {
                    findings.blocking = Some(path.clone());
                }
                findings.reported.push(HangingCall { partition, path, is_fsync });
            }
            self.seen.insert(seen.call.id, seen);
        }
        findings.returned =
            before.into_values().filter(|it| it.warned_ms.is_some()).map(|it| it.call).collect();
        findings
    }
}

/// The partition of a file in a directory `TOPIC-PARTITION` other than that of the znode log.
fn partition_of(path: &Path) -> Option<TopicPartition> {
    let (topic, index) = path.parent()?.file_name()?.to_str()?.rsplit_once('-')?;
    Some(TopicPartition::new(topic, index.parse().ok()?)).filter(|_| topic != ZNODES_TOPIC)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEGMENT: &str = "/data/orders-3/00000000000000000000.log";

    fn call(id: u64, operation: Operation, path: &str) -> Call {
        Call { id, operation, path: Path::new(path).into() }
    }

    #[test]
    fn a_hung_write_is_named_once_a_minute_and_fences_until_it_returns() {
        let mut ages = Ages::new(6_000);
        let mut check = |now_ms| {
            let findings = ages.update(vec![call(7, Operation::Write, SEGMENT)], now_ms);
            assert!(findings.hanging.iter().all(|(call, _)| &*call.path == Path::new(SEGMENT)));
            (findings.hanging.len(), findings.blocking.is_some())
        };
        let checks = [0, 2_000, 3_000, 5_000, 6_000, 63_000].map(&mut check);
        assert_eq!(checks, [(0, false), (0, false), (1, false), (0, false), (0, true), (1, true)]);
        let findings = ages.update(Vec::new(), 64_000);
        assert_eq!((findings.returned.len(), findings.blocking), (1, None));
    }

    #[test]
    fn a_busy_file_is_not_a_hung_one() {
        let mut ages = Ages::new(6_000);
        for second in 0..20 {
            let findings = ages.update(vec![call(second, Operation::Write, SEGMENT)], second * 1_000);
            assert!(
                findings.hanging.is_empty() && findings.returned.is_empty() && findings.blocking.is_none()
            );
        }
    }

    #[test]
    fn fsyncs_and_files_outside_partitions_are_only_logged() {
        let calls = vec![
            call(1, Operation::Fsync, SEGMENT),
            call(2, Operation::Write, "/data/__znodes-0/00000000000000000000.log"),
            call(3, Operation::Write, "/data/meta.properties"),
        ];
        let mut ages = Ages::new(6_000);
        ages.update(calls.clone(), 0);
        let findings = ages.update(calls, 10_000);
        assert_eq!((findings.hanging.len(), findings.blocking), (3, None));
    }
}
