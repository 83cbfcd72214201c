//! Streams groups (KIP-1071): members send the topology of their application, and the coordinator assigns its
//! tasks.
//!
//! `group` has the state and `record` its log format. `topology` validates a topology, and `plan` resolves it
//! against the cluster's topics. `heartbeat` handles a member's request, `sticky` computes target
//! assignments, and `endpoints` serves interactive queries.
mod describe;
mod endpoints;
mod group;
mod heartbeat;
mod plan;
mod record;
mod sticky;
mod topology;

pub(crate) use group::StreamsGroup;
pub use heartbeat::StreamsReply;
pub(super) use heartbeat::validate;
pub(crate) use record::StreamsRecord;
pub use topology::topics;

/// What a member does with a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Role {
    /// It runs the task.
    Active,
    /// It keeps a copy of the task's state.
    Standby,
}

/// The assignments of a streams group are numbers of tasks under a role and the id of a subtopology.
type TaskKey = (Role, kafka_wire::Str);
