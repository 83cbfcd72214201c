//! The watchdog for disk calls that don't return.
//!
//! It runs on the coordination runtime and takes no lock of a partition. A call that lasts half of `broker.session.timeout.ms` is logged with
//! its path. An open, read or write of a partition's file that lasts the whole timeout fences the broker: the call may hold locks that the broker needs
//! to follow the cluster's metadata, so the broker gives up its registration, and other brokers take over its partitions. A slow fsync is only
//! logged, because flushing a large segment in the background can take that long on a healthy disk.
//!
//! Invariant: a fenced broker does not register again before the call has returned.
mod disk;

use base::{Mutex, World};
use disk::{Call, Operation, TrackedDisk};
use ensemble::{EmbeddedClient, ZNODES_TOPIC};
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

/// The broker's coordination session, as far as the watchdog controls it.
#[derive(Default)]
pub(crate) struct Fence {
    is_fenced: AtomicBool,
    session: Mutex<Weak<EmbeddedClient>>,
}

impl Fence {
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
pub(crate) struct Watchdog(JoinHandle<()>);

impl Watchdog {
    /// Replaces the disk of `world` with one whose calls are watched. Without a `fence` hung calls are only logged.
    pub(crate) fn start(world: &mut World, timeout_ms: i32, fence: Option<Arc<Fence>>) -> Watchdog {
        let disk = Arc::new(TrackedDisk::new(world.disk.clone()));
        world.disk = disk.clone();
        let (clock, mut ages) = (world.clock.clone(), Ages::new(timeout_ms.unsigned_abs().into()));
        Watchdog(tokio::spawn(async move {
            loop {
                tokio::time::sleep(CHECK_INTERVAL).await;
                let findings = ages.update(disk.calls(), clock.monotonic_ms());
                findings.log();
                if let Some(fence) = &fence {
                    enforce(fence, findings.blocking.as_deref()).await;
                }
            }
        }))
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Fences the broker while a call on the file `blocking` hangs.
async fn enforce(fence: &Fence, blocking: Option<&Path>) {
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
    /// A partition's file for whose sake the broker is to be fenced.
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
            if age_ms >= self.timeout_ms
                && seen.call.operation != Operation::Fsync
                && is_partition_file(&seen.call.path)
            {
                findings.blocking = Some(seen.call.path.clone());
            }
            self.seen.insert(seen.call.id, seen);
        }
        findings.returned =
            before.into_values().filter(|it| it.warned_ms.is_some()).map(|it| it.call).collect();
        findings
    }
}

/// Whether a file lies in a directory `TOPIC-PARTITION` other than that of the znode log.
fn is_partition_file(path: &Path) -> bool {
    let directory = path.parent().and_then(Path::file_name).and_then(|name| name.to_str());
    directory
        .and_then(|name| name.rsplit_once('-'))
        .is_some_and(|(topic, index)| topic != ZNODES_TOPIC && index.parse::<u32>().is_ok())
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
