//! Tracks the selected topics and partitions that the source has and this cluster lacks, for the status and a failover's report.
//!
//! Invariants: a round lists a topic before it tries to create it, so an interrupted round omits none. A release lists a topic
//! before it deletes the copy. A list can be outdated, so it is compared with the view before use.
//! Tested in `testing/sim/regressions/failover-with-a-topic-that-cannot-be-created.steps` and `crates/kafka/tests/it/link_metadata.rs`.
use crate::sync::selects_name;
use controller::ClusterView;
use controller::link::{LinkView, MissingTopic, MissingTopics, PartitionStatus};

/// The most topics in the link's record, and the most characters of each error there.
const STORED_MAX: usize = 200;
const ERROR_CHARS_MAX: usize = 300;

/// The number of partitions of a topic's copy, if there is one.
fn copied_partitions(view: &ClusterView, link: &LinkView, name: &str) -> Option<usize> {
    view.topic(name).filter(|_| link.links(name)).map(|it| it.partitions.len())
}

/// Whether this cluster has no copy of a topic, or one with fewer partitions.
pub(crate) fn is_missing(view: &ClusterView, link: &LinkView, name: &str, source_partitions: usize) -> bool {
    copied_partitions(view, link, name).is_none_or(|count| count < source_partitions)
}

/// The listed topics that are still missing. A held topic is reported separately, unless an interrupted release has deleted its copy.
pub(crate) fn remaining(view: &ClusterView, link: &LinkView, mut listed: MissingTopics) -> MissingTopics {
    listed.retain(|name, it| {
        link.state.is_mirror()
            && selects_name(link, name)
            && (!link.holds(name) || view.topic(name).is_none())
            && is_missing(view, link, name, it.source_partitions)
    });
    listed
}

/// The topics that a round has failed to create or to extend. The others may only be new.
pub(crate) fn failed(topics: &MissingTopics) -> impl Iterator<Item = (&String, &MissingTopic)> {
    topics.iter().filter(|(_, it)| it.error.is_some())
}

/// The part of a list that the link's record keeps for the next controller.
pub(crate) fn to_store(topics: &MissingTopics) -> MissingTopics {
    let stored = topics.iter().take(STORED_MAX).map(|(name, it)| {
        let error = it.error.as_ref().map(|error| error.chars().take(ERROR_CHARS_MAX).collect());
        (name.clone(), MissingTopic { error, ..it.clone() })
    });
    stored.collect()
}

/// Names a topic and the reason why it is missing.
pub(crate) fn describe(name: &str, topic: &MissingTopic) -> String {
    let reason = topic.error.as_deref().unwrap_or("the link has not created them yet");
    format!("this cluster lacks some or all partitions of the source's topic {name}: {reason}")
}

/// The partitions that do not exist here, for a failover's report.
pub(crate) fn partitions(
    view: &ClusterView,
    link: &LinkView,
    topics: &MissingTopics,
) -> Vec<PartitionStatus> {
    let mut partitions = Vec::new();
    for (name, topic) in topics {
        let copied = copied_partitions(view, link, name).unwrap_or(0);
        partitions.extend((0..).take(topic.source_partitions).skip(copied).map(|partition| {
            PartitionStatus {
                topic: name.clone(),
                partition,
                end_offset: -1,
                high_watermark: -1,
                stopped: Some("the partition does not exist in this cluster".to_owned()),
                ..PartitionStatus::default()
            }
        }));
    }
    partitions
}

#[cfg(test)]
mod tests {
    use super::*;
    use controller::link::{Hold, LinkedTopic};
    use std::sync::Arc;

    #[test]
    fn a_released_topic_stays_stored_although_its_creation_has_not_failed() {
        let (view, mut link) = (ClusterView::default(), LinkView::default());
        let released = MissingTopic { source_partitions: 2, ..Default::default() };
        let listed = MissingTopics::from([("t".to_owned(), released)]);
        assert_eq!(to_store(&remaining(&view, &link, listed.clone())), listed);
        // The release has deleted the copy, but not its entry.
        let held = LinkedTopic { hold: Some(Hold::Recreated), ..Default::default() };
        link.topics.insert("t".into(), Arc::new(held));
        assert_eq!(to_store(&remaining(&view, &link, listed.clone())), listed);
    }
}
