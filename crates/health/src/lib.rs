//! The health model that `zoolog status`, the console, the readiness checks and the alerts share.
//!
//! Each of them collects the [`Facts`] that it can reach. `diagnosis` turns facts into [`Finding`]s, `addresses` has the rules for
//! advertised addresses, `durability` those for topics that one failure can destroy, and `partitions` classifies partitions.
//! `kafka::survey` collects the facts that only a node can know. `losses` has the messages of `zoolog loss`.
//!
//! Invariants: no other code decides whether a cluster is healthy. Causes precede their effects. Without a quorum the metadata
//! is stale, so no finding is derived from it.
mod addresses;
mod diagnosis;
mod durability;
mod facts;
mod finding;
mod losses;
mod partitions;
#[cfg(test)]
mod tests;

pub use durability::{Durability, TopicSample};
pub use facts::{
    Disk, Facts, LinkMode, Member, Metadata, NodeProblem, NodeReport, NodeState, Readiness, Responder,
    Server, ServerState, Survey,
};
pub use finding::{Finding, Severity, cause, counted, is_healthy, listed};
pub use losses::{Loss, LossAction, LossReport, StrayPartition, TopicRestore};
pub use partitions::{PartitionState, Partitions, Replication};
