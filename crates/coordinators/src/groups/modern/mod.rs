//! Code shared by consumer groups (KIP-848) and streams groups (KIP-1071): the coordinator computes a target
//! assignment, and members converge on it through heartbeats.
//!
//! ```text
//!   members or topics change         an assignor runs            each member revokes, then gets what is free
//!   ------------------------> group epoch ------------> target epoch ------------------------------> member epochs
//! ```
//!
//! Invariant: the persistent state is one value per record key, so the replay order does not matter.
//! Tested in `crates/coordinators/src/groups/tests/random.rs`.
mod assignments;
mod current_assignment;
mod draft;
mod source_ids;
mod tally;
mod timers;

pub(super) use assignments::{Assignments, Change, Target, TargetEpoch};
pub(super) use current_assignment::{CurrentAssignment, Progress, Unit, by_key, with_epochs};
pub(super) use draft::{Draft, Recorded};
pub(super) use source_ids::SourceIds;
pub(super) use tally::Tally;
pub(super) use timers::{Timers, Wait};

use bytes::Bytes;
use controller::view::TopicView;
use kafka_wire::ErrorCode;
use kafka_wire::messages::consumer_group_records::{GroupKey, GroupPartKey};
use kafka_wire::{DecodeError, EncodeError, Message, Str, decode_prefixed, encode_prefixed};
use std::collections::BTreeMap;
use uuid::Uuid;

/// The epoch of a group and of its target before the first member joins.
pub(super) const FIRST_EPOCH: i32 = 1;
/// The epoch with which a member joins.
pub(super) const JOINING: i32 = 0;
/// The epoch with which a member leaves.
pub(super) const LEAVING: i32 = -1;
/// The epoch of a static member that has left and whose successor is expected.
pub(super) const STATIC_LEAVE_EPOCH: i32 = -2;

/// The longest id of a group or a member, and the longest regular expression: keys of records have no room for more.
pub(super) const NAME_BYTES_MAX: usize = 32_767;

/// How often the members of a small group send heartbeats while it changes, in milliseconds.
const REBALANCE_HEARTBEAT_MS_MIN: usize = 250;

/// The client that sends a heartbeat.
#[derive(Clone, Copy, Debug)]
pub struct Client<'a> {
    /// The client id of the request's header.
    pub id: &'a str,
    /// The address as Kafka writes it: `/127.0.0.1`.
    pub host: &'a str,
}

/// Why a request is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// Kafka's code.
    pub code: ErrorCode,
    /// The error message.
    pub message: String,
}

impl Refusal {
    pub(super) fn new(code: ErrorCode, message: impl Into<String>) -> Refusal {
        Refusal { code, message: message.into() }
    }

    pub(super) fn unknown_member(group: &str, member: &str) -> Refusal {
        Refusal::new(
            ErrorCode::UNKNOWN_MEMBER_ID,
            format!("Member {member} is not a member of group {group}."),
        )
    }

    pub(super) fn full(key: &str, size: usize) -> Refusal {
        let message = format!("The group has reached its maximum capacity of {size} members ({key}).");
        Refusal::new(ErrorCode::GROUP_MAX_SIZE_REACHED, message)
    }
}

impl From<ErrorCode> for Refusal {
    fn from(code: ErrorCode) -> Refusal {
        Refusal::new(code, code.message())
    }
}

/// Rejects the request unless the condition holds.
pub(super) fn require(holds: bool, message: &str) -> Result<(), Refusal> {
    if holds { Ok(()) } else { Err(Refusal::new(ErrorCode::INVALID_REQUEST, message)) }
}

/// Rejects a name that is present but blank or too long.
pub(super) fn require_name(field: &str, name: Option<&str>) -> Result<(), Refusal> {
    let problem = match name {
        Some(name) if name.trim().is_empty() => format!("{field} can't be empty."),
        Some(name) if name.len() > NAME_BYTES_MAX => {
            format!("{field} can't be longer than {NAME_BYTES_MAX} bytes.")
        }
        _ => return Ok(()),
    };
    Err(Refusal::new(ErrorCode::INVALID_REQUEST, problem))
}

/// The heartbeat interval during a rebalance. Moving a partition between members takes two heartbeats, so the interval is
/// shortened, up to a total of a thousand heartbeats per second.
pub(super) fn shortened_interval_ms(interval_ms: i32, members: usize) -> i32 {
    interval_ms.min(i32::try_from(members.max(REBALANCE_HEARTBEAT_MS_MIN)).unwrap_or(i32::MAX))
}

/// A hash that changes when one of these topics is created, deleted or expanded. It is stored, so it must be the same on every
/// node.
pub(super) fn topics_hash<'a>(topics: impl Iterator<Item = &'a TopicView>) -> i64 {
    topics_hash_with(topics, |id| id)
}

/// The hash of these topics if each had the ID that `replace` returns for its own.
fn topics_hash_with<'a>(topics: impl Iterator<Item = &'a TopicView>, replace: impl Fn(Uuid) -> Uuid) -> i64 {
    let of = |topic: &TopicView| {
        let (high, low) = replace(topic.id).as_u64_pair();
        mixed(mixed(mixed(high) ^ low) ^ topic.partitions.len() as u64)
    };
    topics.map(of).fold(0, u64::wrapping_add).cast_signed()
}

/// SplitMix64's step: every bit of the result depends on every bit of the number.
fn mixed(number: u64) -> u64 {
    let z = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// Sets or removes a value, and returns the one before.
pub(super) fn put<V>(map: &mut BTreeMap<Str, V>, key: &Str, value: Option<V>) -> Option<V> {
    match value {
        Some(value) => map.insert(key.clone(), value),
        None => map.remove(key),
    }
}

/// The key of a record of this type about a group, or about a member or a regular expression of it.
pub(super) fn key(kind: i16, group: &str, name: Option<&Str>) -> Result<Bytes, EncodeError> {
    let group_id = Str::from(group);
    match name {
        Some(name) => encode_prefixed(&GroupPartKey { group_id, name: name.clone() }, kind),
        None => encode_prefixed(&GroupKey { group_id }, kind),
    }
}

/// The group that a key names, and the member or regular expression if `has_name`.
pub(super) fn read_key(key: &[u8], has_name: bool) -> Result<(Str, Str), DecodeError> {
    let key = Bytes::copy_from_slice(key);
    match has_name {
        true => decode_prefixed(key).map(|(_, key): (_, GroupPartKey)| (key.group_id, key.name)),
        false => decode_prefixed(key).map(|(_, key): (_, GroupKey)| (key.group_id, Str::default())),
    }
}

/// The value of a record; none is a tombstone.
pub(super) fn value<M: Message>(message: Option<&M>) -> Result<Option<Bytes>, EncodeError> {
    message.map(|message| encode_prefixed(message, 0)).transpose()
}

/// Decodes a value from a copy, because its strings would otherwise keep the whole read buffer alive.
pub(super) fn read_value<M: Message>(value: Option<&[u8]>) -> Result<Option<M>, DecodeError> {
    value.map(|value| Ok(decode_prefixed(Bytes::copy_from_slice(value))?.1)).transpose()
}

/// Copies a value as if it had been loaded, because its strings would otherwise keep the request frame alive.
pub(super) fn detached<M: Message>(message: &M) -> Result<M, Refusal> {
    let unfit = |error: String| {
        Refusal::new(ErrorCode::INVALID_REQUEST, format!("Cannot store the group metadata: {error}."))
    };
    let bytes = encode_prefixed(message, 0).map_err(|error| unfit(error.to_string()))?;
    Ok(decode_prefixed(bytes).map_err(|error| unfit(error.to_string()))?.1)
}
