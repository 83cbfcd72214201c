//! Finds the partitions of linked topics that are missing from the share groups that a cluster link has copied.
//!
//! A group lists its partitions by the source's topic IDs, and removes those that the source no longer has. This cluster can still
//! have such a topic, and a topic that it has written back has another ID at the source.
//!
//! Invariant: a partition is not restored after an administrator has deleted the group or its offsets in the topic.
//! Tested in `crates/coordinators/src/groups/share/tests.rs`.
use super::records::ShareRecord;
use crate::groups::entry::Entry;
use crate::groups::kind::Kind;
use crate::groups::records::GroupRecord;
use controller::view::ClusterView;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

/// The partitions that the share groups in one partition of `__consumer_offsets` have ever initialized.
pub(crate) struct ShareHistory {
    /// The local ID of each linked topic, by its ID in either cluster.
    local_ids: BTreeMap<Uuid, Uuid>,
    /// By group and local topic ID.
    initialized: BTreeMap<Arc<str>, BTreeMap<Uuid, BTreeSet<i32>>>,
}

impl ShareHistory {
    pub(crate) fn new(view: &ClusterView) -> ShareHistory {
        let mut local_ids = BTreeMap::new();
        for (name, linked) in view.link.iter().flat_map(|link| link.topics.iter()) {
            let Some(topic) = view.topic(name) else { continue };
            local_ids.insert(topic.id, topic.id);
            if let Some(source_id) = linked.source_id.as_deref().and_then(log::id::parse_id) {
                local_ids.insert(source_id, topic.id);
            }
        }
        ShareHistory { local_ids, initialized: BTreeMap::new() }
    }

    /// Whether no share group has a list of partitions.
    pub(crate) fn is_empty(&self) -> bool {
        self.initialized.is_empty()
    }

    /// Applies the next record of the log.
    pub(crate) fn record(&mut self, record: &GroupRecord) {
        let GroupRecord::Share(group_id, ShareRecord::Topics(topics)) = record else { return };
        let Some(topics) = topics else {
            self.initialized.remove(group_id);
            return;
        };
        let initialized = self.initialized.entry(group_id.clone()).or_default();
        for (id, named) in &topics.initialized {
            if let Some(local_id) = self.local_ids.get(id) {
                initialized.entry(*local_id).or_default().extend(&named.partitions);
            }
        }
        for local_id in topics.deleting.keys().filter_map(|id| self.local_ids.get(id)) {
            initialized.remove(local_id);
        }
    }

    /// The record that restores the missing partitions of a group, if it has any.
    pub(crate) fn correction(&self, entry: &Entry, view: &ClusterView) -> Option<GroupRecord> {
        let Kind::Share(group) = &entry.kind else { return None };
        let initialized = self.initialized.get(&entry.id)?;
        let mut topics = group.persisted.topics.clone();
        for (id, partitions) in initialized {
            let Some(topic) = view.topic_by_id(*id) else { continue };
            for index in topics.lacking(topic).into_iter().filter(|index| partitions.contains(index)) {
                topics.begin(topic, index);
                topics.finish((topic.id, index));
            }
        }
        let is_changed = topics != group.persisted.topics;
        is_changed.then(|| GroupRecord::Share(entry.id.clone(), ShareRecord::Topics(Some(topics))))
    }
}
