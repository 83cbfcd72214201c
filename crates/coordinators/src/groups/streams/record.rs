//! The records of a streams group in `__consumer_offsets`, in Kafka's format. Kafka 4.3 assigns no warm-up tasks, and their lists stay empty.
use super::topology::sorted;
use super::{Role, TaskKey};
use crate::groups::modern::{
    Change, CurrentAssignment, Progress, Target, Unit, by_key, key, read_key, read_value, value, with_epochs,
};
use crate::machine::Encoded;
use kafka_wire::messages::streams_group_heartbeat::TaskIds;
use kafka_wire::messages::streams_group_records::{
    HeldTasks, StreamsGroupCurrentMemberAssignmentValue as HoldingValue,
    StreamsGroupTargetAssignmentMemberValue as TargetValue,
};
use kafka_wire::{DecodeError, EncodeError, Str};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) use kafka_wire::messages::streams_group_records::{
    StreamsGroupMemberMetadataValue as Profile, StreamsGroupMetadataValue as Epoch,
    StreamsGroupTopologyValue as Topology,
};

const EPOCH: i16 = 17;
const MEMBER: i16 = 19;
const TARGET_EPOCH: i16 = 20;
const TARGET: i16 = 21;
const HOLDING: i16 = 22;
const TOPOLOGY: i16 = 23;

/// A record of a streams group; without a value it is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum StreamsRecord {
    /// The group's epoch and the inputs that it is based on.
    Epoch(Option<Epoch>),
    /// With its subtopologies sorted.
    Topology(Option<Arc<Topology>>),
    /// A member's metadata.
    Member(Str, Option<Arc<Profile>>),
    Assignment(Change<TaskKey>),
}

impl From<Change<TaskKey>> for StreamsRecord {
    fn from(change: Change<TaskKey>) -> StreamsRecord {
        StreamsRecord::Assignment(change)
    }
}

impl StreamsRecord {
    /// Whether keys of this type are those of streams groups.
    pub(crate) fn has_type(kind: i16) -> bool {
        matches!(kind, EPOCH | MEMBER..=TOPOLOGY)
    }

    pub(crate) fn is_tombstone(&self) -> bool {
        match self {
            Self::Epoch(None) | Self::Topology(None) | Self::Member(_, None) => true,
            Self::Assignment(change) => change.is_tombstone(),
            _ => false,
        }
    }

    /// Its key and its value.
    pub(crate) fn encode(&self, group: &str) -> Result<Encoded, EncodeError> {
        let (kind, name, value) = match self {
            Self::Epoch(epoch) => (EPOCH, None, value(epoch.as_ref())),
            Self::Topology(topology) => (TOPOLOGY, None, value(topology.as_deref())),
            Self::Member(id, profile) => (MEMBER, Some(id), value(profile.as_deref())),
            Self::Assignment(Change::TargetEpoch(epoch)) => (TARGET_EPOCH, None, value(epoch.as_ref())),
            Self::Assignment(Change::Target(id, target)) => {
                let target = target.as_deref().map(|target| TargetValue {
                    active_tasks: listed(Role::Active, target),
                    standby_tasks: listed(Role::Standby, target),
                    warmup_tasks: Vec::new(),
                });
                (TARGET, Some(id), value(target.as_ref()))
            }
            Self::Assignment(Change::Holding(id, holding)) => {
                (HOLDING, Some(id), value(holding.as_deref().map(holding_value).as_ref()))
            }
        };
        Ok(Encoded { key: key(kind, group, name)?, value: value? })
    }

    /// Reads a record whose key has one of these types; returns it with its group.
    pub(crate) fn decode(kind: i16, key: &[u8], value: Option<&[u8]>) -> Result<(Str, Self), DecodeError> {
        let (group, name) = read_key(key, matches!(kind, MEMBER | TARGET | HOLDING))?;
        let record = match kind {
            EPOCH => Self::Epoch(read_value(value)?),
            MEMBER => Self::Member(name, read_value(value)?.map(Arc::new)),
            TARGET_EPOCH => Change::TargetEpoch(read_value(value)?).into(),
            TARGET => {
                let target = |value: TargetValue| Arc::new(tasks(&value.active_tasks, &value.standby_tasks));
                Change::Target(name, read_value(value)?.map(target)).into()
            }
            HOLDING => Change::Holding(name, read_value(value)?.map(holding).map(Arc::new)).into(),
            _ => Self::Topology(read_value(value)?.map(sorted).map(Arc::new)),
        };
        Ok((group, record))
    }
}

/// The sorted tasks that have one role, in the form that messages use.
pub(super) fn listed<'a>(role: Role, tasks: impl IntoIterator<Item = &'a Unit<TaskKey>>) -> Vec<TaskIds> {
    let lists = by_key(tasks).filter(|((of, _), _)| *of == role);
    lists.map(|((_, subtopology_id), partitions)| TaskIds { subtopology_id, partitions }).collect()
}

/// The tasks that a message lists.
pub(super) fn tasks(active: &[TaskIds], standby: &[TaskIds]) -> Target<TaskKey> {
    let mut tasks = Target::new();
    for (role, lists) in [(Role::Active, active), (Role::Standby, standby)] {
        for list in lists {
            tasks.extend(list.partitions.iter().map(|index| ((role, list.subtopology_id.clone()), *index)));
        }
    }
    tasks
}

fn holding_value(holding: &CurrentAssignment<TaskKey>) -> HoldingValue {
    let held = |role: Role, units: &BTreeMap<Unit<TaskKey>, i32>| {
        let mut epochs = units.iter().filter(|(((of, _), _), _)| *of == role).map(|(_, epoch)| *epoch);
        let list = |TaskIds { subtopology_id, partitions }| HeldTasks {
            subtopology_id,
            assignment_epochs: Some(epochs.by_ref().take(partitions.len()).collect()),
            partitions,
        };
        listed(role, units.keys()).into_iter().map(list).collect()
    };
    HoldingValue {
        member_epoch: holding.epoch,
        previous_member_epoch: holding.previous_epoch,
        // Streams groups count from 1.
        state: holding.progress as i8 + 1,
        active_tasks: held(Role::Active, &holding.assigned),
        standby_tasks: held(Role::Standby, &holding.assigned),
        active_tasks_pending_revocation: held(Role::Active, &holding.revoking),
        standby_tasks_pending_revocation: held(Role::Standby, &holding.revoking),
        ..Default::default()
    }
}

fn holding(value: HoldingValue) -> CurrentAssignment<TaskKey> {
    let epoch = value.member_epoch;
    let units = |role: Role, lists: Vec<HeldTasks>| {
        let of = move |it: HeldTasks| {
            with_epochs((role, it.subtopology_id), it.partitions, it.assignment_epochs, epoch)
        };
        lists.into_iter().flat_map(of)
    };
    let both = |active, standby| units(Role::Active, active).chain(units(Role::Standby, standby)).collect();
    CurrentAssignment {
        epoch,
        previous_epoch: value.previous_member_epoch,
        progress: Progress::from_number(value.state.saturating_sub(1)),
        assigned: both(value.active_tasks, value.standby_tasks),
        revoking: both(value.active_tasks_pending_revocation, value.standby_tasks_pending_revocation),
    }
}
