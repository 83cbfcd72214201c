//! Consumer groups (KIP-848), in which the coordinator computes the assignment.
//!
//! `group` has the state and `record` its log format. `heartbeat` handles a member's request, and `steps` has
//! the transitions that classic members share. `assignors` computes target assignments and `pattern` resolves
//! regular expressions. `classic_members` serves classic clients in such a group, and `convert` changes a
//! group's type.
mod assignors;
mod classic_members;
mod convert;
mod describe;
mod group;
mod heartbeat;
mod pattern;
mod record;
mod steps;

pub(crate) use group::ConsumerGroup;
pub(super) use heartbeat::{Heartbeat, HeartbeatResult, validate};
pub(super) use pattern::Matched;
pub use pattern::{Pattern, matching_topics};
pub(crate) use record::ConsumerRecord;

/// The assignments of a consumer group are partitions under the ids of their topics.
type TopicId = uuid::Uuid;
