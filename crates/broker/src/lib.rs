//! Partitions and their replication, delayed fetches, producer ids, groups and transactions: Kafka's broker without its sockets.
//!
//! The door `kafka` calls a [`Broker`] with requests in domain terms and gets replies in the same; versions, frames and
//! authorization are the door's. Nothing here knows znode paths: what exists comes from the controller's view, and the
//! znode log is one more source of records behind [`znodes::ZnodeFeed`].
mod broker;
mod coordinators;
mod fetch;
mod internal_topics;
mod lease;
mod partition;
mod partitions;
mod pattern;
mod producer_ids;
mod production;
mod replication;
mod requests;
mod source;
mod suppliers;
pub mod telemetry;
#[cfg(test)]
mod tests;
mod traffic;
mod waiters;
pub mod znodes;

pub use broker::{Broker, BrokerOptions, StartError};
pub use coordinators::{groups, share, transactions};
pub use internal_topics::{Created, InternalTopics, NewTopic};
pub use kafka_wire::{ErrorCode, Records};
pub use log::{Marker, ProducerEntry};
pub use pattern::Pattern;
pub use producer_ids::{InitProducerId, ProducerIdBlock, ProducerIdBlocks};
pub use production::Production;
pub use replication::{AlteredIsr, InSyncReplicas, UnreportedLogs};
pub use requests::{
    Acks, DeleteRecords, DeletedRecords, EpochEnd, EpochEndRequest, FetchPartition, FetchReply, FetchRequest,
    FetchedPartition, Isolation, ListOffset, ListedOffset, LogDirDescription, ProducePartition,
    ProduceRequest, ProducedPartition, Replica, ReplicaSize, TopicKey,
};
pub use traffic::{PartitionNumbers, TrafficNumbers};
