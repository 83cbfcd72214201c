//! Shares the link's throttle between a node's fetches and the comparisons that read records from the source.
//!
//! A fetch with a backlog uses up the throttle as soon as it permits a read, and a comparison reads only after other round trips. A
//! comparison that finds the throttle exhausted therefore waits until its worker grants it a read, which precedes that worker's next fetch.
//!
//! Invariant: neither can delay the other without limit. Tested in `testing/sim/regressions/throttled-fail-back-with-a-backlog.steps`.
use super::DataLink;
use super::replica::{Assigned, Replica};
use crate::follower::FETCH_BYTES_MAX;
use controller::link::{LinkState, LinkView};
use std::sync::Arc;

/// The part of a second whose bytes a throttled fetch requests.
pub(super) const THROTTLE_BURST_MS: u64 = 250;
/// How many partitions of a worker are compared at the same time. They share the size limit of one fetch.
pub(super) const CONCURRENT_READS: usize = 32;
const FAILBACK_WARNING: &str = "consumers cannot read these copies until the fail-back has compared them with the source, which the \
     throttle slows down; `zoolog link throttle none` removes the limit";

/// Whether the throttle delays the next read of a partition's comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum ReadPermit {
    #[default]
    NotRequested,
    /// The comparison does not continue until the permit is granted.
    Requested,
    /// The next read takes place even if others have exhausted the throttle since.
    Granted,
}

impl DataLink {
    /// The time until the throttle permits another read.
    pub(super) fn throttle_wait_ms(&self, link: &LinkView) -> u64 {
        self.throttle.wait_ms(throttle_rate(link), THROTTLE_BURST_MS, self.now_ms().cast_unsigned())
    }

    /// Whether the partition's comparison may read from the source now. If not, it requests a permit.
    pub(super) fn may_read(&self, assigned: &Assigned, link: &LinkView) -> bool {
        let is_exhausted = self.throttle_wait_ms(link) > 0;
        let permit = &mut assigned.progress.lock().read_permit;
        let may_read = !is_exhausted || *permit == ReadPermit::Granted;
        *permit = if may_read { ReadPermit::NotRequested } else { ReadPermit::Requested };
        may_read
    }
}

/// The warning of a node that leads partitions whose consumers wait for a throttled comparison.
pub(super) fn warning(link: &LinkView, replicas: &[Arc<Replica>]) -> Option<String> {
    let is_waiting = |replica: &&Arc<Replica>| {
        link.is_failing_back(replica.partition.topic())
            && !replica.progress.lock().compared.is_some_and(|it| it.is_released)
    };
    let names = takeover::examples(replicas.iter().filter(is_waiting).map(|it| &it.partition));
    (throttle_rate(link) < i64::MAX && !names.is_empty()).then(|| format!("{FAILBACK_WARNING}: {names}"))
}

/// The size limit of one fetch.
pub(super) fn burst_bytes(link: &LinkView) -> i32 {
    (throttle_rate(link) / 1_000 * THROTTLE_BURST_MS as i64).clamp(1, FETCH_BYTES_MAX.into()) as i32
}

/// The limit in bytes per second. A promotion is not throttled, because clients wait for it.
fn throttle_rate(link: &LinkView) -> i64 {
    let limit = link
        .throttle_bytes_per_second
        .filter(|_| !matches!(link.state, LinkState::Draining | LinkState::Switching));
    limit.and_then(|it| i64::try_from(it).ok()).unwrap_or(i64::MAX)
}
