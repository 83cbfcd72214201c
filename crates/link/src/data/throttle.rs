//! The link's rate limit, which the fetches of a node share.

use super::DataLink;

use crate::follower::FETCH_BYTES_MAX;
use controller::link::{LinkState, LinkView};

/// The part of a second whose bytes a throttled fetch requests.
const THROTTLE_BURST_MS: u64 = 250;

impl DataLink {
    /// The time until the throttle permits another read.
    pub(super) fn throttle_wait_ms(&self, link: &LinkView) -> u64 {
        self.throttle.wait_ms(throttle_rate(link), THROTTLE_BURST_MS, self.now_ms().cast_unsigned())
    }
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
