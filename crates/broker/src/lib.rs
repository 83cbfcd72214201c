//! The Kafka broker's data path: partitions, replication, produce and delayed fetches.
//!
//! The `kafka` crate handles framing, API versions and authorization, and calls [`Broker`] with
//! version-independent requests. The `coordinators` crate builds on [`Partitions`] and [`PartitionListener`].
//! This crate knows no znode paths: metadata comes from the controller's view, and the znode log is a record
//! source behind [`znodes::ZnodeFeed`].
mod adapters;
mod broker;
mod cold_reads;
mod cursor;
mod fetch;
mod flusher;
mod hanging_io;
mod lease;
mod listener;
mod partition;
mod partitions;
mod produce;
mod rejected_batches;
mod replication;
mod requests;
mod runner;
mod source;
#[cfg(any(test, feature = "fixtures"))]
#[doc(hidden)]
pub mod tests;
mod throttle;
mod tiering;
mod traffic;
mod waiters;
pub mod znodes;

pub use broker::{Broker, BrokerOptions, StartError};
pub use cold_reads::{ColdReads, Prefetch};
pub use cursor::{CommittedBatches, Cursor, CursorError, RequiredRole};
pub use kafka_wire::{ErrorCode, Records};
pub use listener::PartitionListener;
pub use log::{Guard, Marker, ProducerEntry};
pub use partition::{
    Appended, ImportError, LinkMode, MirrorPosition, Partition, PartitionRead, ReadOptions, Reader,
    error_code,
};
pub use partitions::{HangingCall, HangingCalls, Partitions, PartitionsFile};
pub use produce::PendingProduce;
pub use replication::{
    AlteredIsr, FollowerSession, InSyncReplicas, PeerBrokers, SessionPartition, UnreportedLogs,
    attach_samples, take_histories,
};
pub use requests::{
    Acks, DeleteRecords, DeletedRecords, EpochEnd, EpochEndRequest, FetchPartition, FetchReply, FetchRequest,
    FetchedPartition, FileRanges, FollowerReply, History, Isolation, ListOffset, ListedOffset,
    LogDirDescription, ProducePartition, ProduceRequest, ProducedPartition, Replica, ReplicaSize, TopicKey,
};
pub use runner::{Lag, PartitionTask, Step, TaskRunner};
pub use source::Source;
pub use throttle::Throttle;
pub use tiering::{
    BackupMetrics, BackupMonitor, BucketStatus, OperationMetrics, RemoteLogStatus, RemoteMetrics, TakeOver,
    TakeOverReport, Tiering, leader_fence,
};
pub use traffic::{PartitionMetrics, TrafficMetrics};
pub use waiters::{Waiter, Waiters};
