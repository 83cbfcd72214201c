//! The cluster link in the cluster view.
//!
//! Invariants: a view that shows a topic or a state of the link also shows the linked topics that were written before it. An
//! invalid znode never makes a copy writable.
//! Tested in `crates/controller/tests/brokers/single.rs`.
use super::{Hold, LinkRecord, LinkedTopic};
use crate::layout::{self, LINK, LINK_TOPICS};
use crate::shared_map::SharedMap;
use crate::view::ClusterView;
use ensemble::{Coordinator, CoordinatorError};
use security::JavaPattern;
use std::sync::Arc;

/// A cluster link. It dereferences to its record.
#[derive(Clone, Debug, Default)]
pub struct LinkView {
    /// The content of the link's znode.
    pub record: LinkRecord,
    /// The czxid of that znode, which distinguishes this link from earlier ones.
    pub id: i64,
    /// Its mzxid, which rises with each change of the record.
    pub generation: i64,
    /// Its version, for compare-and-set.
    pub znode_version: i32,
    /// The linked topics by name, including the coordinators' topics if those are copied.
    pub topics: SharedMap<Arc<str>, Arc<LinkedTopic>>,
    /// The compiled topic filter.
    pub pattern: Option<JavaPattern>,
    /// The compiled expression for local groups.
    pub local_group_pattern: Option<JavaPattern>,
}

impl std::ops::Deref for LinkView {
    type Target = LinkRecord;

    fn deref(&self) -> &LinkRecord {
        &self.record
    }
}

/// Compiles the topic filter, if there is one.
pub fn topic_pattern(link: &LinkRecord) -> Result<Option<JavaPattern>, String> {
    let compiled = link.topic_filter.as_deref().map(JavaPattern::new).transpose();
    compiled.map_err(|reason| format!("--topics is not a valid regular expression: {reason}"))
}

/// Compiles the expression for local groups, if there is one.
pub fn group_pattern(link: &LinkRecord) -> Result<Option<JavaPattern>, String> {
    let compiled = link.local_groups.as_deref().map(JavaPattern::new).transpose();
    compiled.map_err(|reason| format!("--local-groups is not a valid regular expression: {reason}"))
}

impl LinkView {
    /// Whether the topic filter selects a name. An invalid filter selects none.
    pub fn matches(&self, topic: &str) -> bool {
        self.pattern.as_ref().map_or(self.topic_filter.is_none(), |pattern| pattern.matches(topic))
    }

    /// Whether a group belongs to this cluster, and is independent of the source's group with the same ID.
    pub fn is_local_group(&self, group_id: &str) -> bool {
        self.local_group_pattern.as_ref().is_some_and(|pattern| pattern.matches(group_id))
    }

    /// Whether the topic waits for an operator, because the source's topic of this name is missing or is another one.
    pub fn holds(&self, topic: &str) -> bool {
        self.topics.get(topic).is_some_and(|it| it.hold.is_some())
    }

    /// Whether any topic is held. The cost is linear in the number of topics.
    pub fn holds_any(&self) -> bool {
        self.topics.values().any(|it| it.hold.is_some())
    }

    /// Whether the topic is linked.
    pub fn links(&self, topic: &str) -> bool {
        self.topics.get(topic).is_some()
    }

    /// Whether only the source's batches may be appended to the topic.
    pub fn mirrors(&self, topic: &str) -> bool {
        self.state.is_mirror() && self.links(topic)
    }

    /// Whether a fail-back may still replace records of a topic that applications read.
    pub fn is_failing_back(&self, topic: &str) -> bool {
        let is_pending = self.topics.get(topic).is_some_and(|it| it.is_failback && it.hold.is_none());
        is_pending && self.state.is_mirror() && !crate::view::is_internal_topic(topic) && topic != "_schemas"
    }

    /// Whether the topic's leaders fetch from the source now.
    pub fn copies(&self, topic: &str) -> bool {
        self.state.copies() && !self.is_paused && self.topics.get(topic).is_some_and(|it| it.hold.is_none())
    }
}

impl ClusterView {
    /// The lowest leader epoch that the partitions of a topic must have.
    pub fn leader_epoch_floor(&self, topic: &str) -> i32 {
        self.link.as_ref().filter(|link| link.links(topic)).map_or(0, |link| link.leader_epoch_floor)
    }

    /// Whether compaction may have removed records of a topic, in this cluster or in the linked one.
    pub fn may_be_compacted(&self, topic: &str) -> bool {
        self.topic(topic).is_some_and(|it| it.config.cleanup_policy.compact)
            || self.link.as_ref().and_then(|link| link.topics.get(topic)).is_some_and(|it| it.was_compacted)
    }

    /// The leader epoch of the latest failover of this cluster or of a cluster that it has copied, or 0 if there was none.
    pub fn failover_epoch(&self) -> i32 {
        // A failover can be stored only in the link.
        self.stored_failover_epoch.max(self.link.as_ref().map_or(0, |link| link.failover_epoch()))
    }
}

/// A znode of the link that has to be read again.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LinkItem {
    Record,
    Topic(String),
}

impl LinkItem {
    /// The item of a path, given the two names below the link's znode.
    pub(crate) fn of(child: Option<&str>, grandchild: Option<&str>) -> Option<LinkItem> {
        match (child, grandchild) {
            (None, _) => Some(LinkItem::Record),
            (Some("topics"), Some(topic)) => Some(LinkItem::Topic(topic.to_owned())),
            _ => None,
        }
    }

    /// Reads the item into the view.
    pub(crate) async fn refresh(
        &self,
        coordinator: &dyn Coordinator,
        link: &mut Option<Arc<LinkView>>,
    ) -> Result<(), CoordinatorError> {
        match (self, &mut *link) {
            (LinkItem::Record, _) => *link = read_link(coordinator, link.as_deref()).await?.map(Arc::new),
            (LinkItem::Topic(name), Some(link)) => read_topic(coordinator, Arc::make_mut(link), name).await?,
            (LinkItem::Topic(_), None) => {}
        }
        Ok(())
    }
}

async fn read_link(
    coordinator: &dyn Coordinator,
    known: Option<&LinkView>,
) -> Result<Option<LinkView>, CoordinatorError> {
    let Some((data, stat)) = coordinator.get(LINK).await? else { return Ok(None) };
    let known = known.filter(|known| known.id == stat.czxid.0);
    let mut link = known.cloned().unwrap_or_default();
    if known.is_none() {
        // Without this child, the znode is an application's, from before the name was reserved.
        let Some(names) = coordinator.children(LINK_TOPICS).await? else { return Ok(None) };
        for name in names {
            read_topic(coordinator, &mut link, &name).await?;
        }
    }
    match layout::decode("cluster link", LINK, &data.unwrap_or_default()) {
        Ok(record) => link.record = record,
        Err(error) => tracing::warn!(%error, "ignoring the data of the cluster link until it is corrected"),
    }
    link.pattern = topic_pattern(&link).unwrap_or_default();
    link.local_group_pattern = group_pattern(&link).unwrap_or_default();
    Ok(Some(LinkView { id: stat.czxid.0, generation: stat.mzxid.0, znode_version: stat.version, ..link }))
}

async fn read_topic(
    coordinator: &dyn Coordinator,
    link: &mut LinkView,
    name: &str,
) -> Result<(), CoordinatorError> {
    let path = layout::linked_topic_path(name);
    match coordinator.get(&path).await? {
        Some((data, _)) => {
            let topic =
                layout::decode("linked topic", &path, &data.unwrap_or_default()).unwrap_or_else(|error| {
                    LinkedTopic { hold: Some(Hold::Other(error.to_string())), ..LinkedTopic::default() }
                });
            link.topics.insert(name.into(), Arc::new(topic));
        }
        None => drop(link.topics.remove(name)),
    }
    Ok(())
}
