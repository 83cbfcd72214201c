//! Kafka client quotas: the limits of users and client ids on one node, and the throttle time for exceeding them.
//!
//! [`ClientQuotas`] resolves which limit applies and which clients share it. [`Rate`] and [`TokenBucket`] measure usage. Znode
//! quotas are unrelated and belong to the crate `tree`.

mod bucket;
mod limits;
mod rate;

pub use bucket::TokenBucket;
pub use limits::{BadLimit, ClientQuota, ClientQuotaType, ClientQuotas, Entity, IpQuotas, Limits};
pub use rate::Rate;

/// The windows of time in which things are counted: `quota.window.num` and `quota.window.size.seconds`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Windows {
    /// How many there are, with the running one.
    pub count: u32,
    /// How long each is.
    pub length_ms: u64,
}

/// Eleven of one second.
impl Default for Windows {
    fn default() -> Windows {
        Windows { count: 11, length_ms: 1000 }
    }
}

impl Windows {
    /// The time of all windows but the running one.
    fn full_ms(self) -> u64 {
        u64::from(self.count.saturating_sub(1)).saturating_mul(self.length_ms)
    }

    /// The time of all windows.
    fn all_ms(self) -> u64 {
        u64::from(self.count).saturating_mul(self.length_ms)
    }

    /// The most that one request should be given under a limit: the allowance of the full windows. A larger response would exceed
    /// the limit by itself.
    pub fn max_per_request(self, limit: f64) -> f64 {
        limit * self.full_ms() as f64 / 1000.0
    }
}
