//! Notifies the coordinators of leadership changes in their topics.
use crate::partition::Partition;
use std::sync::Arc;

/// Receives the changes of this broker's partitions. See [`Broker::attach`](crate::Broker::attach).
pub trait PartitionListener: Send + Sync + 'static {
    /// This broker leads the partition in a new epoch. Called before the view is published.
    fn lead(&self, partition: Arc<Partition>);
    /// This broker no longer leads the partition. Called before the view is published.
    fn resign(&self, topic: &str, index: i32);
    /// The topics were deleted. Called on a thread that may block.
    fn topics_deleted(&self, topics: &[Arc<str>]);
    /// The broker is about to close its logs.
    fn close(&self);
}
