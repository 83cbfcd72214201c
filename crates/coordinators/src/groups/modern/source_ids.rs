//! The IDs that linked topics have at the source of a cluster link, where they differ from this cluster's.
//!
//! The source chooses the ID of a topic that a write-back creates there, and the groups that the link copies use that ID.
//! Tested in `crates/coordinators/src/groups/tests/source_ids.rs`.
use super::{topics_hash, topics_hash_with};
use controller::ClusterView;
use controller::view::TopicView;
use log::id::parse_id;
use std::collections::BTreeMap;
use uuid::Uuid;

/// The two IDs of each topic that has different ones in the linked clusters.
pub(crate) struct SourceIds {
    local_by_source: BTreeMap<Uuid, Uuid>,
    source_by_local: BTreeMap<Uuid, Uuid>,
}

impl SourceIds {
    /// `None` if no topic has different IDs. A topic that is held, or was recreated here, is not the source's topic.
    pub(crate) fn of(view: &ClusterView) -> Option<SourceIds> {
        let pairs = view.link.as_ref()?.topics.iter().filter_map(|(name, linked)| {
            let source_id = parse_id(linked.source_id.as_deref()?)?;
            let local_id = parse_id(linked.local_id.as_deref()?)?;
            let is_same_topic = linked.hold.is_none() && view.topic(name)?.id == local_id;
            (is_same_topic && source_id != local_id).then_some((source_id, local_id))
        });
        let local_by_source: BTreeMap<Uuid, Uuid> = pairs.collect();
        let source_by_local = local_by_source.iter().map(|(source, local)| (*local, *source)).collect();
        (!local_by_source.is_empty()).then_some(SourceIds { local_by_source, source_by_local })
    }

    /// This cluster's ID for a topic ID of either cluster.
    pub(crate) fn local_id(&self, id: Uuid) -> Uuid {
        self.local_by_source.get(&id).copied().unwrap_or(id)
    }

    /// The hash that replaces a group's `stored` one, if the source has computed that from the same topics and partition counts.
    pub(crate) fn local_hash(&self, stored: i64, topics: &[&TopicView]) -> Option<i64> {
        let source_id = |id: Uuid| self.source_by_local.get(&id).copied().unwrap_or(id);
        let at_source = topics_hash_with(topics.iter().copied(), source_id);
        let local = topics_hash(topics.iter().copied());
        (stored == at_source && stored != local).then_some(local)
    }
}
