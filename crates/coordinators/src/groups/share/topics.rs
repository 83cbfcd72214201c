//! The partitions whose share state is initializing, initialized or being deleted.
//!
//! Invariants: a partition is recorded before its state is created and until the state is deleted, so no
//! state leaks. A topic is not initialized while its old state is being deleted.
//! Tested in `crates/coordinators/src/groups/share/tests.rs`.
use super::assignor::Assignment;
use crate::share::PartitionId;
use controller::view::{ClusterView, TopicView};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

/// Partitions of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Named {
    pub(super) name: Arc<str>,
    pub(super) partitions: BTreeSet<i32>,
}

/// A group's initializing, initialized and deleting partitions. A partition that is being reset is in the first two lists.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Topics {
    pub(super) initializing: BTreeMap<Uuid, Named>,
    pub(super) initialized: BTreeMap<Uuid, Named>,
    pub(super) deleting: BTreeMap<Uuid, Arc<str>>,
}

/// Pending operations on a group's share state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StateTasks {
    pub(super) state_epoch: i32,
    /// The partitions to initialize, with their start offsets.
    pub(super) initialize: BTreeMap<PartitionId, i64>,
    /// Those of them that were added to a topic which the group already consumes. They start at offset 0 unless they have a start.
    pub(super) added: BTreeSet<PartitionId>,
    /// The topics to delete, with their partition counts.
    pub(super) delete: BTreeMap<Uuid, i32>,
}

impl StateTasks {
    pub(super) fn is_empty(&self) -> bool {
        self.initialize.is_empty() && self.delete.is_empty()
    }
}

/// Every partition of a list.
pub(super) fn partitions(list: &BTreeMap<Uuid, Named>) -> impl Iterator<Item = PartitionId> {
    list.iter().flat_map(|(id, topic)| topic.partitions.iter().map(|index| (*id, *index)))
}

fn has(list: &BTreeMap<Uuid, Named>, (topic, index): PartitionId) -> bool {
    list.get(&topic).is_some_and(|topic| topic.partitions.contains(&index))
}

fn add(list: &mut BTreeMap<Uuid, Named>, (topic, index): PartitionId, name: &Arc<str>) {
    let new = || Named { name: name.clone(), partitions: BTreeSet::new() };
    list.entry(topic).or_insert_with(new).partitions.insert(index);
}

/// Removes a partition from a list. Returns its topic's name if it was present.
fn take(list: &mut BTreeMap<Uuid, Named>, (topic, index): PartitionId) -> Option<Arc<str>> {
    let named = list.get_mut(&topic)?;
    let name = named.partitions.remove(&index).then(|| named.name.clone());
    if named.partitions.is_empty() {
        list.remove(&topic);
    }
    name
}

impl Topics {
    /// Every topic in any of the lists.
    pub(super) fn ids(&self) -> impl Iterator<Item = Uuid> {
        self.initializing.keys().chain(self.initialized.keys()).chain(self.deleting.keys()).copied()
    }

    /// The partitions of these topics that can be assigned.
    pub(super) fn assignable(&self, topics: &[&TopicView]) -> Assignment {
        let ready = |topic: &&TopicView| {
            let mut partitions = self.initialized.get(&topic.id)?.partitions.clone();
            partitions.retain(|index| {
                topic.partition(*index).is_some() && !has(&self.initializing, (topic.id, *index))
            });
            (!partitions.is_empty()).then_some((topic.id, partitions))
        };
        topics.iter().filter_map(ready).collect()
    }

    /// How many partitions of a topic are initialized and not being reset.
    pub(super) fn ready_count(&self, topic: Uuid) -> usize {
        let Some(initialized) = self.initialized.get(&topic) else { return 0 };
        match self.initializing.get(&topic) {
            Some(initializing) => initialized.partitions.difference(&initializing.partitions).count(),
            None => initialized.partitions.len(),
        }
    }

    /// The listed partitions that a topic does not have. The source of a cluster link had them.
    pub(super) fn surplus(&self, topic: &TopicView) -> Vec<PartitionId> {
        let lists =
            [&self.initializing, &self.initialized].into_iter().filter_map(|list| list.get(&topic.id));
        let count = topic.partitions.len() as i32;
        lists.flat_map(|it| it.partitions.range(count..)).map(|index| (topic.id, *index)).collect()
    }

    /// Forgets a partition that does not exist, so that its state is initialized if it is added.
    pub(super) fn forget_partition(&mut self, partition: PartitionId) {
        take(&mut self.initializing, partition);
        take(&mut self.initialized, partition);
    }

    /// The partitions of a topic that have no state and no operation in progress.
    pub(super) fn lacking(&self, topic: &TopicView) -> Vec<i32> {
        let is_whole =
            self.initialized.get(&topic.id).is_some_and(|it| it.partitions.len() >= topic.partitions.len());
        if is_whole || self.deleting.contains_key(&topic.id) {
            return Vec::new();
        }
        let is_lacking = |id| !has(&self.initialized, id) && !has(&self.initializing, id);
        (0..).take(topic.partitions.len()).filter(|index| is_lacking((topic.id, *index))).collect()
    }

    /// Whether a partition was created after all initialized partitions of its topic, and there are some.
    pub(super) fn is_added(&self, view: &ClusterView, (id, index): PartitionId) -> bool {
        let Some((topic, known)) = view.topic_by_id(id).zip(self.initialized.get(&id)) else { return false };
        // A partition has no zxid until its first election.
        let created =
            |index: i32| topic.partition(index).map(|it| u64::try_from(it.created_zxid).unwrap_or(u64::MAX));
        known.partitions.last().is_some_and(|last| *last < index && created(*last) < created(index))
    }

    /// Marks the state of a partition as being initialized or reset. An existing state stays listed as initialized, because it
    /// keeps its start offset if the reset fails.
    pub(super) fn begin(&mut self, topic: &TopicView, index: i32) {
        add(&mut self.initializing, (topic.id, index), &topic.name);
    }

    /// Marks the state of a partition as initialized, unless its deletion has started.
    pub(super) fn finish(&mut self, partition: PartitionId) {
        if let Some(name) = take(&mut self.initializing, partition) {
            add(&mut self.initialized, partition, &name);
        }
    }

    /// Whether a partition is neither initialized nor being deleted.
    pub(super) fn is_unlisted(&self, partition: PartitionId) -> bool {
        !has(&self.initialized, partition) && !self.deleting.contains_key(&partition.0)
    }

    /// Lists an existing state as initialized. An initialization or a reset that is in progress continues.
    pub(super) fn add_initialized(&mut self, topic: &TopicView, index: i32) {
        add(&mut self.initialized, (topic.id, index), &topic.name);
    }

    /// Marks a topic's state, if any, as being deleted.
    pub(super) fn mark_deleting(&mut self, topic: Uuid) {
        let had = self.initializing.remove(&topic).into_iter().chain(self.initialized.remove(&topic));
        self.deleting.extend(had.map(|named| (topic, named.name)));
    }

    /// Forgets a deleted topic. The share coordinator removes its state independently.
    pub(super) fn forget(&mut self, topic: Uuid) {
        self.mark_deleting(topic);
        self.deleting.remove(&topic);
    }

    /// The topics whose states are being deleted, with how many partitions they have.
    pub(super) fn deleting_topics(&self, view: &ClusterView) -> BTreeMap<Uuid, i32> {
        let count = |id| view.topic_by_id(id).map_or(0, |topic| topic.partitions.len() as i32);
        self.deleting.keys().map(|id| (*id, count(*id))).collect()
    }
}
