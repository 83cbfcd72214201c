//! ISR replication of partitions between brokers (KIP-101, KIP-227, KIP-279, and KIP-595's truncation on fetch).
//!
//! `peer_brokers` has the state that a leader needs about other brokers. `isr` sends ISR proposals to their store. `fetchers`
//! assigns partitions to fetchers, and `fetcher` is the fetch loop for one leader. `session` is the follower's side of its fetch
//! session, and `fetch_timeout` its adaptive timeout.
//! `peer_endpoint` has a fetcher's connections to its leader.
mod fetch_timeout;
mod fetcher;
mod fetchers;
mod history_fields;
mod isr;
mod peer_brokers;
mod peer_endpoint;
mod response;
mod session;

pub(crate) use fetchers::Fetchers;
pub use history_fields::{attach_samples, take_histories};
pub use isr::{AlteredIsr, InSyncReplicas, UnreportedLogs};
pub(crate) use isr::{send_proposals, watch_lag};
pub use peer_brokers::PeerBrokers;
pub use session::{FollowerSession, SessionPartition};
