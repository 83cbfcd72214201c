//! Consumer groups (KIP-848): members say what they subscribe to, and the coordinator assigns.
//!
//! `group` is the state and `record` its form in the log. `heartbeat` moves a member, `steps` holds the moves that classic members share,
//! `assignors` computes targets and `pattern` finds the topics of a regular expression. `classic_members` serves clients of the classic protocol
//! in such a group, and `convert` changes a group from one kind to the other.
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
pub(crate) use record::ConsumerRecord;

/// The assignments of a consumer group are partitions under the ids of their topics.
type TopicId = uuid::Uuid;
