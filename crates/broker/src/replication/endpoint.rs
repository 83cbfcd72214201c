//! The source of a replica fetcher, like Kafka's `LeaderEndPoint`.
//!
//! The fetcher decides what to fetch, keeps the fetch session, backs off and appends. An endpoint knows where the leader
//! is, and as whom this node fetches.
use super::session::Key;
use controller::view::ClusterView;
use futures_util::future::BoxFuture;
use kafka_wire::messages::FetchRequest;
use kafka_wire::messages::fetch::{EpochEndOffset, PartitionData};
use net::PendingCall;
use std::time::Duration;

/// How a fetch is sent.
#[derive(Clone, Copy)]
pub(crate) struct FetchOptions {
    pub(crate) timeout: Duration,
    /// Whether the previous fetch is still in flight. This one must not queue behind it.
    pub(crate) interrupts: bool,
    /// Whether the request continues a fetch session.
    pub(crate) has_session: bool,
}

/// What a fetcher has observed of its leader.
#[derive(Clone, Copy)]
pub(crate) enum LeaderEvent {
    /// It has responded to the request that was sent at this time.
    Responded { sent_ms: u64 },
    /// It has refused or closed the connection, so its process has probably ended.
    Disconnected,
    /// It serves fetches again after a failure.
    Recovered,
}

/// One fetch loop's connection to a leader.
pub(crate) trait LeaderEndpoint: Send + Sync {
    /// Adds this node's identity to a request and sends it.
    fn fetch(&mut self, request: FetchRequest, options: FetchOptions, view: &ClusterView) -> PendingCall;

    /// The leader's latest epoch and its end offset, after a `response` with OFFSET_OUT_OF_RANGE; none if the lookup
    /// fails. Divergence within the leader's range needs no lookup, because the fetch response reports it.
    fn epoch_end(&self, key: Key, response: &PartitionData) -> BoxFuture<'_, Option<EpochEndOffset>>;

    /// The leader's log start offset, after such a response; none if the lookup fails.
    fn earliest_offset(&self, key: Key, response: &PartitionData) -> BoxFuture<'_, Option<i64>>;

    /// Ends a fetch session without waiting for the response.
    fn close_session(&self, session_id: i32, view: &ClusterView);

    /// Whether the leader may be at another address than the current one.
    fn has_other_address(&self) -> bool;

    /// Sends the following requests to the leader's next possible address.
    fn try_next_address(&mut self);

    /// Receives what the fetcher has observed.
    fn observe(&self, event: LeaderEvent);
}
