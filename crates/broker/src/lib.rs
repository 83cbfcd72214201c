//! Partitions and their replication, delayed fetches, producer ids, groups and transactions: Kafka's broker without its sockets.
//!
//! The door `kafka` calls a [`Broker`] with requests in domain terms and gets replies in the same; versions, frames and
//! authorization are the door's. Nothing here knows znode paths: what exists comes from the controller's view, and the
//! znode log is one more source of records behind [`znodes::ZnodeFeed`].
mod adapters;
mod broker;
mod cold_reads;
mod fetch;
mod lease;
mod listener;
mod partition;
mod partitions;
mod produce;
mod replication;
mod requests;
mod source;
#[cfg(any(test, feature = "fixtures"))]
#[doc(hidden)]
pub mod tests;
mod traffic;
mod waiters;
pub mod znodes;

pub use broker::{Broker, BrokerOptions, StartError};
pub use cold_reads::{ColdReads, Prefetch};
pub use kafka_wire::{ErrorCode, Records};
pub use listener::PartitionListener;
pub use log::{Guard, Marker, ProducerEntry};
pub use partition::{Appended, Partition, PartitionRead, ReadOptions, Reader, error_code};
pub use partitions::Partitions;
pub use produce::PendingProduce;
pub use replication::{AlteredIsr, InSyncReplicas, PeerBrokers, UnreportedLogs};
pub use requests::{
    Acks, DeleteRecords, DeletedRecords, EpochEnd, EpochEndRequest, FetchPartition, FetchReply, FetchRequest,
    FetchedPartition, Isolation, ListOffset, ListedOffset, LogDirDescription, ProducePartition,
    ProduceRequest, ProducedPartition, Replica, ReplicaSize, TopicKey,
};
pub use source::Source;
pub use traffic::{PartitionMetrics, TrafficMetrics};
pub use waiters::{Waiter, Waiters};
