//! The topics of a streams topology, and its validation.
use super::plan::repartition_counts;
use super::record::Topology;
use crate::groups::modern::{Refusal, require};
use controller::admin::validate_topic_name;
use controller::view::is_internal_topic;
use kafka_wire::ErrorCode;
use kafka_wire::Str;
use kafka_wire::messages::streams_group_heartbeat::{Subtopology, TopicInfo};
use std::collections::BTreeSet;

/// The most subtopologies of an application. Finding the sizes of its topics may take a pass over them for each.
const SUBTOPOLOGIES_MAX: usize = 2_000;

/// The topology with its subtopologies in the order of their ids, which Kafka Streams counts up from the sources.
pub(super) fn sorted(mut topology: Topology) -> Topology {
    topology.subtopologies.sort_by_key(|it| (it.subtopology_id.len(), it.subtopology_id.clone()));
    topology
}

/// The topics that the tasks of a subtopology read.
pub(super) fn inputs(subtopology: &Subtopology) -> impl Iterator<Item = &Str> {
    subtopology.source_topics.iter().chain(subtopology.repartition_source_topics.iter().map(|it| &it.name))
}

/// The internal topics of a subtopology.
pub(super) fn internals(subtopology: &Subtopology) -> impl Iterator<Item = &TopicInfo> {
    subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics)
}

/// Every topic that subtopologies name, some more than once.
pub fn topics(subtopologies: &[Subtopology]) -> impl Iterator<Item = &Str> {
    subtopologies.iter().flat_map(|it| {
        it.source_topics
            .iter()
            .chain(&it.repartition_sink_topics)
            .chain(internals(it).map(|topic| &topic.name))
    })
}

/// Rejects a topology that is invalid regardless of the cluster's topics.
pub(super) fn check(epoch: i32, subtopologies: &[Subtopology]) -> Result<(), Refusal> {
    let has_no_patterns = subtopologies.iter().all(|it| it.source_topic_regex.is_empty());
    require(has_no_patterns, "Regular expressions for source topics are not supported yet.")?;
    require(epoch >= 0, "The topology's epoch must not be negative.")?;
    validation_error(subtopologies)
        .map_or(Ok(()), |flaw| Err(Refusal::new(ErrorCode::STREAMS_INVALID_TOPOLOGY, flaw)))
}

fn validation_error(subtopologies: &[Subtopology]) -> Option<String> {
    if subtopologies.len() > SUBTOPOLOGIES_MAX {
        return Some(format!(
            "The topology has more than {SUBTOPOLOGIES_MAX} subtopologies; split the application."
        ));
    }
    let mut ids = BTreeSet::new();
    if let Some(twice) = subtopologies.iter().find(|it| !ids.insert(&it.subtopology_id)) {
        return Some(format!("There are two subtopologies with the id {}.", twice.subtopology_id));
    }
    for name in topics(subtopologies) {
        if is_internal_topic(name) && name != ensemble::ZNODES_TOPIC {
            return Some(format!(
                "Use of Kafka internal topics {name} in a Kafka Streams topology is prohibited."
            ));
        }
        if let Err(error) = validate_topic_name(name) {
            return Some(format!("{error}."));
        }
    }
    let of_one = subtopologies.iter().find_map(subtopology_error);
    of_one.or_else(|| repartition_counts(subtopologies, |_| Some(1)).err())
}

fn subtopology_error(subtopology: &Subtopology) -> Option<String> {
    let Subtopology { subtopology_id: id, source_topics, repartition_source_topics, .. } = subtopology;
    if inputs(subtopology).next().is_none() {
        return Some(format!("No source topics found for subtopology {id}."));
    }
    if let Some(topic) = subtopology.state_changelog_topics.iter().find(|topic| topic.partitions != 0) {
        let TopicInfo { name, partitions, .. } = topic;
        return Some(format!(
            "Changelog topic {name} must have an undefined partition count, but it is set to {partitions}."
        ));
    }
    if let Some(topic) = repartition_source_topics.iter().find(|topic| topic.partitions < 0) {
        return Some(format!(
            "Repartition topic {} cannot have {} partitions.",
            topic.name, topic.partitions
        ));
    }
    let fit = |places: &[i16], count: usize| {
        places.iter().all(|at| usize::try_from(*at).is_ok_and(|at| at < count))
    };
    let is_sound = subtopology.copartition_groups.iter().all(|group| {
        fit(&group.source_topics, source_topics.len())
            && fit(&group.repartition_source_topics, repartition_source_topics.len())
    });
    (!is_sound).then(|| {
        format!("A copartition group of subtopology {id} refers to a topic that is not one of its sources.")
    })
}
