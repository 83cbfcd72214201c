//! Resolves a topology against the cluster's topics: partition counts of internal topics, missing topics and
//! the number of tasks (Kafka's `InternalTopicManager`).
//!
//! Invariant: a plan has tasks only if every topic exists with the required partitions.
//! Tested in `crates/coordinators/src/groups/tests/streams.rs`.
use super::topology::{inputs, internals};
use kafka_wire::Str;
use kafka_wire::messages::streams_group_heartbeat::{CopartitionGroup, Status, Subtopology, TopicInfo};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const MISSING_SOURCE_TOPICS: i8 = 1;
pub(super) const INCORRECTLY_PARTITIONED_TOPICS: i8 = 2;
pub(super) const MISSING_INTERNAL_TOPICS: i8 = 3;

/// The most tasks of an application: all may go to one member, whose record has to fit a batch.
const TASKS_MAX: i64 = 50_000;

/// How many topics a status names.
const NAMED_MAX: usize = 3;

/// Numbers of partitions by topic.
type Counts = BTreeMap<Str, i32>;

/// A topology resolved against the cluster's topics.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Plan {
    /// Why it cannot run yet.
    pub(super) obstacle: Option<Status>,
    /// The internal topics to be created.
    pub(super) missing: Vec<TopicInfo>,
    /// The partitions that its topics have or are to have.
    pub(super) partitions: Counts,
    pub(super) tasks: Vec<Tasks>,
}

/// The tasks of one subtopology.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Tasks {
    pub(super) subtopology: Str,
    pub(super) count: i32,
    pub(super) have_state: bool,
}

impl Plan {
    /// `existing` gives the partitions of a topic that the cluster has.
    pub(super) fn new(subtopologies: &[Subtopology], existing: impl Fn(&str) -> Option<i32>) -> Plan {
        Plan::make(subtopologies, &existing)
            .unwrap_or_else(|status| Plan { obstacle: Some(status), ..Plan::default() })
    }

    fn make(subtopologies: &[Subtopology], existing: &impl Fn(&str) -> Option<i32>) -> Result<Plan, Status> {
        let sources = || subtopologies.iter().flat_map(|it| &it.source_topics);
        let absent: BTreeSet<&Str> = sources().filter(|name| existing(name).is_none()).collect();
        if !absent.is_empty() {
            return Err(status(
                MISSING_SOURCE_TOPICS,
                format!("Source topics {} are missing.", named(absent)),
            ));
        }
        let mut partitions = repartition_counts(subtopologies, existing).map_err(mismatch)?;
        partitions.extend(sources().filter_map(|name| Some((name.clone(), existing(name)?))));
        for subtopology in subtopologies {
            for group in &subtopology.copartition_groups {
                align(subtopology, group, &mut partitions)?;
            }
        }
        let mut tasks = Vec::with_capacity(subtopologies.len());
        for subtopology in subtopologies {
            let count =
                inputs(subtopology).filter_map(|name| partitions.get(name)).copied().max().unwrap_or(0);
            let changelogs = &subtopology.state_changelog_topics;
            partitions.extend(changelogs.iter().map(|topic| (topic.name.clone(), count)));
            let subtopology = subtopology.subtopology_id.clone();
            tasks.push(Tasks { subtopology, count, have_state: !changelogs.is_empty() });
        }
        if tasks.iter().map(|tasks| i64::from(tasks.count)).sum::<i64>() > TASKS_MAX {
            return Err(mismatch(format!(
                "The topology has more than {TASKS_MAX} tasks; split the application."
            )));
        }
        let missing = missing(subtopologies, &partitions, existing)?;
        if missing.is_empty() {
            return Ok(Plan { obstacle: None, missing, partitions, tasks });
        }
        let detail = format!(
            "Internal topics are missing: {}",
            named(missing.iter().map(|topic| &topic.name).collect())
        );
        Ok(Plan {
            obstacle: Some(status(MISSING_INTERNAL_TOPICS, detail)),
            missing,
            partitions,
            tasks: Vec::new(),
        })
    }
}

/// The partition counts of repartition topics: as requested by the application, or else that of the largest input of the first
/// subtopology that writes to the topic.
///
/// # Errors
/// Names the topic whose count cannot be determined.
pub(super) fn repartition_counts(
    subtopologies: &[Subtopology],
    existing: impl Fn(&str) -> Option<i32>,
) -> Result<Counts, String> {
    let read = || subtopologies.iter().flat_map(|it| &it.repartition_source_topics);
    let fixed = read().filter(|topic| topic.partitions != 0);
    let mut counts: Counts = fixed.map(|topic| (topic.name.clone(), topic.partitions)).collect();
    let mut writers: Vec<&Subtopology> = subtopologies.iter().collect();
    loop {
        let before = writers.len();
        writers.retain(|writer| {
            let sources = writer.source_topics.iter().filter_map(|name| existing(name));
            let upstream =
                writer.repartition_source_topics.iter().filter_map(|it| counts.get(&it.name).copied());
            let Some(count) = sources.chain(upstream).max() else { return true };
            for sink in &writer.repartition_sink_topics {
                counts.entry(sink.clone()).or_insert(count);
            }
            false
        });
        if writers.len() == before {
            break;
        }
    }
    match read().find(|topic| !counts.contains_key(&topic.name)) {
        None => Ok(counts),
        Some(topic) => Err(format!(
            "Cannot determine the partition count of repartition topic {}: it has no writer, or is part of a cycle.",
            topic.name
        )),
    }
}

/// Gives copartitioned topics the same number of partitions. Only repartition topics without an explicit count can be adjusted.
fn align(subtopology: &Subtopology, group: &CopartitionGroup, partitions: &mut Counts) -> Result<(), Status> {
    let place = |at: &i16| usize::try_from(*at).ok();
    let sources = group.source_topics.iter().filter_map(|at| subtopology.source_topics.get(place(at)?));
    let internal = group
        .repartition_source_topics
        .iter()
        .filter_map(|at| subtopology.repartition_source_topics.get(place(at)?));
    let (fixed, free): (Vec<_>, Vec<_>) = internal.partition(|topic| topic.partitions != 0);
    let given = sources.chain(fixed.into_iter().map(|topic| &topic.name));
    let given: BTreeMap<&Str, i32> = given.filter_map(|name| Some((name, *partitions.get(name)?))).collect();
    if given.values().min() != given.values().max() {
        let listed: Vec<String> = given.iter().map(|(name, count)| format!("{name}={count}")).collect();
        return Err(mismatch(format!(
            "Following topics do not have the same number of partitions: [{}]",
            listed.join(", ")
        )));
    }
    let largest = || free.iter().filter_map(|topic| partitions.get(&topic.name)).max();
    if let Some(count) = given.values().next().or_else(largest).copied() {
        partitions.extend(free.iter().map(|topic| (topic.name.clone(), count)));
    }
    Ok(())
}

fn missing(
    subtopologies: &[Subtopology],
    partitions: &Counts,
    existing: impl Fn(&str) -> Option<i32>,
) -> Result<Vec<TopicInfo>, Status> {
    let mut missing = BTreeMap::new();
    for topic in subtopologies.iter().flat_map(internals) {
        let (name, wanted) = (&topic.name, partitions.get(&topic.name).copied().unwrap_or(0));
        match existing(name) {
            None => drop(missing.insert(name, TopicInfo { partitions: wanted, ..topic.clone() })),
            Some(found) if found == wanted => {}
            Some(found) => {
                return Err(mismatch(format!(
                    "Existing topic {name} has different number of partitions: expected {wanted}, found {found}"
                )));
            }
        }
    }
    Ok(missing.into_values().collect())
}

pub(super) fn status(status_code: i8, detail: impl Into<Str>) -> Status {
    Status { status_code, status_detail: detail.into() }
}

fn mismatch(detail: String) -> Status {
    status(INCORRECTLY_PARTITIONED_TOPICS, detail)
}

fn named(topics: BTreeSet<&Str>) -> String {
    let first: Vec<&str> = topics.iter().take(NAMED_MAX).map(|name| name.as_str()).collect();
    match topics.len() - first.len() {
        0 => first.join(", "),
        more => format!("{} and {more} additional topics", first.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::super::topology::check;
    use super::*;
    use kafka_wire::ErrorCode;

    fn internal(name: &str, partitions: i32) -> TopicInfo {
        TopicInfo { name: name.into(), partitions, ..Default::default() }
    }

    /// `a` is rekeyed and joined with `b` into a store.
    fn join(fixed: i32) -> Vec<Subtopology> {
        let joined = CopartitionGroup {
            source_topics: vec![0],
            repartition_source_topics: vec![0],
            ..Default::default()
        };
        vec![
            Subtopology {
                subtopology_id: "0".into(),
                source_topics: vec!["b".into()],
                repartition_source_topics: vec![internal("keyed", fixed)],
                state_changelog_topics: vec![internal("store", 0)],
                copartition_groups: vec![joined],
                ..Default::default()
            },
            Subtopology {
                subtopology_id: "1".into(),
                source_topics: vec!["a".into()],
                repartition_sink_topics: vec!["keyed".into()],
                ..Default::default()
            },
        ]
    }

    fn plan(subtopologies: &[Subtopology], topics: &[(&str, i32)]) -> (Option<i8>, Plan) {
        let plan = Plan::new(subtopologies, |name| {
            topics.iter().find(|(it, _)| *it == name).map(|(_, count)| *count)
        });
        (plan.obstacle.as_ref().map(|status| status.status_code), plan)
    }

    #[test]
    fn internal_topics_follow_their_sources_and_what_they_are_joined_with() {
        assert_eq!(plan(&join(0), &[("a", 5)]).0, Some(MISSING_SOURCE_TOPICS));
        let (obstacle, waiting) = plan(&join(0), &[("a", 5), ("b", 3)]);
        assert_eq!((obstacle, waiting.tasks), (Some(MISSING_INTERNAL_TOPICS), vec![]));
        assert_eq!(waiting.missing, [internal("keyed", 3), internal("store", 3)]);
        let (obstacle, ready) = plan(&join(0), &[("a", 5), ("b", 3), ("keyed", 3), ("store", 3)]);
        let tasks: Vec<_> =
            ready.tasks.iter().map(|it| (&*it.subtopology, it.count, it.have_state)).collect();
        assert_eq!((obstacle, tasks), (None, vec![("0", 3, true), ("1", 5, false)]));

        let mut apart = join(0);
        apart[0].copartition_groups.clear();
        assert_eq!(
            plan(&apart, &[("a", 5), ("b", 3)]).1.missing,
            [internal("keyed", 5), internal("store", 5)]
        );
    }

    #[test]
    fn topics_that_cannot_fit_are_not_created() {
        let too_many = TASKS_MAX as i32;
        for (fixed, topics) in [
            (4, &[("a", 5), ("b", 3)][..]),
            (0, &[("a", 5), ("b", 3), ("store", 2)]),
            (0, &[("a", too_many), ("b", 1)]),
        ] {
            let (obstacle, plan) = plan(&join(fixed), topics);
            assert_eq!(
                (obstacle, plan.missing),
                (Some(INCORRECTLY_PARTITIONED_TOPICS), vec![]),
                "{topics:?}"
            );
        }
    }

    #[test]
    fn invalid_topologies_are_rejected() {
        assert_eq!(check(0, &join(0)), Ok(()));
        let breaks: [fn(&mut Vec<Subtopology>); 8] = [
            |it| it[1].repartition_sink_topics.clear(),
            |it| it[1].source_topics.clear(),
            |it| it[1].subtopology_id = "0".into(),
            |it| it[1].source_topics[0] = "__consumer_offsets".into(),
            |it| it[1].source_topics[0] = "a b".into(),
            |it| it[0].state_changelog_topics[0].partitions = 3,
            |it| it[0].repartition_source_topics[0].partitions = -3,
            |it| it[0].copartition_groups[0].source_topics[0] = 1,
        ];
        for (number, corrupt) in breaks.into_iter().enumerate() {
            let mut subtopologies = join(0);
            corrupt(&mut subtopologies);
            let code = check(0, &subtopologies).map_err(|refusal| refusal.code);
            assert_eq!(code, Err(ErrorCode::STREAMS_INVALID_TOPOLOGY), "{number}");
        }
    }
}
