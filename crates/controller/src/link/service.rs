//! The interfaces between the link's runtime and the Kafka front end, which cannot depend on each other.

use super::{LinkRequest, LinkView, NodeStatus};
use crate::admin::AdminError;
use bytes::Bytes;
use std::pin::Pin;

/// The host and port under which the link's client of its own cluster reaches a node.
pub fn node_address(node: i32) -> (String, u16) {
    (format!("node-{node}"), 0)
}

/// A boxed future, which keeps the traits object-safe.
pub type LinkFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The link's runtime on one node, for the Kafka front end and the metrics.
pub trait LinkService: Send + Sync {
    /// Executes an authorized request and returns the JSON of the response.
    fn handle(&self, request: LinkRequest) -> LinkFuture<'_, Result<Bytes, AdminError>>;
    /// This node's part of the status. It performs no I/O.
    fn node_status(&self) -> NodeStatus;
}

/// The Kafka front end's part of a link. The crate `link` cannot depend on the front end.
pub trait LinkComponent: Send + Sync {
    /// Completes when the component acts on this state and nothing that the state forbids is still in flight.
    fn confirm<'a>(&'a self, link: &'a LinkView) -> LinkFuture<'a, ()>;
    /// Adds what the component knows. It performs no I/O.
    fn report(&self, status: &mut NodeStatus);
}
