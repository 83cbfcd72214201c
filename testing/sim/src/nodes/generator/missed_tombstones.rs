//! Keys that a failover keeps because the copy has missed their tombstones.
//!
//! The former source has compacted their values, and a fail-back does not copy them again. Either cluster can therefore lack them.
//!
//! Invariant: this applies only in a partition that the report names for that reason, and only to a value whose acknowledged tombstone is
//! below the end of the copy. A value whose tombstone the failover has lost must exist in both clusters.
use super::judge::Failover;
use super::model::{Model, Partition, WriteId};
use super::observation::{Observation, Visibility};
use super::steps::TopicName;
use controller::link::{Difference, DifferenceKind, Holder};
use std::collections::BTreeMap;

impl Partition {
    /// Whether a failover has kept this record although its key was deleted.
    pub(super) fn is_deleted_value(&self, offset: i64, id: WriteId) -> bool {
        self.deleted_values.get(&offset) == Some(&id)
    }
}

/// The number of keys and the first offset in the message of a difference between latest values.
fn count_and_first_offset(message: &str) -> Option<(usize, i64)> {
    let (count, _) = message.split_once("the latest value of ")?.1.split_once(' ')?;
    let (_, first) = message.rsplit_once("the first at offset ")?;
    count.parse().ok().zip(first.parse().ok())
}

impl Model {
    /// Notes the values of the deleted keys that a failover has kept. The model must still have their tombstones.
    pub(super) fn note_deleted_values(&mut self, observation: &Observation, failover: &Failover) {
        let name = TopicName::Compacted;
        let Some(observed) = observation.get(&name) else { return };
        let Some(incarnation) = self.identify(name, observed) else { return };
        for (index, observed) in observed.partitions.iter().enumerate() {
            if !failover.may_keep_deleted_keys(&format!("{name}-{index}")) {
                continue;
            }
            let known = self.history.topics.get(&incarnation).and_then(|it| it.partitions.get(index));
            let Some((partition, end)) = known.zip(failover.end_offset(name, index)) else { continue };
            let mut last_of_key = BTreeMap::new();
            for (&offset, &(id, visibility)) in &observed.records {
                if visibility == Visibility::Visible {
                    last_of_key.insert(self.writes[&id].key, (offset, id));
                }
            }
            last_of_key.retain(|_, &mut (offset, id)| {
                let mut later = self.successors(partition, offset, id);
                !self.writes[&id].is_tombstone
                    && later.any(|(at, other)| at < end && self.writes[&other].is_tombstone)
            });
            self.partition(incarnation, index).deleted_values.extend(last_of_key.into_values());
        }
    }

    /// Whether such values explain a difference: it begins at one of them, and concerns no more keys than the failovers have kept.
    pub(super) fn may_differ_by_deleted_values(&self, difference: &Difference) -> bool {
        let name = TopicName::Compacted;
        let place = self.history.current.get(&name).zip(difference.partition);
        let partition = place
            .and_then(|(incarnation, index)| self.history.topics[incarnation].partitions.get(index as usize));
        let Some((partition, (count, first))) = partition.zip(count_and_first_offset(&difference.message))
        else {
            return false;
        };
        difference.kind == DifferenceKind::Records
            && difference.resource == name.as_str()
            && matches!(difference.only_in, Some(Holder::Local | Holder::Source))
            && partition.deleted_values.contains_key(&first)
            && count <= partition.deleted_values.len()
    }
}
