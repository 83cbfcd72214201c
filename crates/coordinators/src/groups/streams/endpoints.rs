//! Maps the endpoints of an application to the partitions whose state they hold, for interactive queries.
//!
//! Invariant: the epoch is derived from the content. A counter would restart on the next coordinator, and a
//! member with the same number would keep a stale list.
//! Tested in `crates/coordinators/src/groups/tests/streams.rs`.
use super::Role;
use super::group::StreamsGroup;
use super::plan::Plan;
use super::topology::inputs;
use crate::groups::modern::{Unit, by_key};
use kafka_wire::Str;
use kafka_wire::messages::streams_group_heartbeat::{
    Endpoint, EndpointToPartitions, Subtopology, TopicPartition,
};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

/// The partitions of one endpoint, under their role and topic.
type Served = BTreeSet<Unit<(Role, Str)>>;

/// The endpoints of a group with their partitions.
#[derive(Debug, Default)]
pub(super) struct Directory {
    /// The version of the list, which members send back; 0 for none.
    pub(super) epoch: i32,
    pub(super) entries: Vec<EndpointToPartitions>,
}

impl StreamsGroup {
    pub(super) fn directory(&mut self, plan: &Plan) -> &Directory {
        let directory = self.directory.take().unwrap_or_else(|| self.make_directory(plan));
        self.directory.insert(directory)
    }

    fn make_directory(&self, plan: &Plan) -> Directory {
        if self.endpoints == 0 {
            return Directory::default();
        }
        let subtopologies: BTreeMap<&Str, &Subtopology> =
            self.subtopologies().iter().map(|it| (&it.subtopology_id, it)).collect();
        let mut endpoints: BTreeMap<(&Str, u16), Served> = BTreeMap::new();
        for (id, profile) in &self.members {
            let Some(Endpoint { host, port }) = &profile.user_endpoint else { continue };
            let served = endpoints.entry((host, *port)).or_default();
            for ((role, subtopology), index) in self.assignments.holding(id).assigned.keys() {
                let topics = subtopologies.get(subtopology).into_iter().flat_map(|it| inputs(it));
                let topics =
                    topics.filter(|topic| plan.partitions.get(*topic).is_some_and(|count| index < count));
                served.extend(topics.map(|topic| ((*role, topic.clone()), *index)));
            }
        }
        let mut hasher = DefaultHasher::new();
        endpoints.hash(&mut hasher);
        let entry = |((host, port), served): ((&Str, u16), Served)| EndpointToPartitions {
            user_endpoint: Endpoint { host: host.clone(), port },
            active_partitions: listed(Role::Active, &served),
            standby_partitions: listed(Role::Standby, &served),
        };
        Directory {
            epoch: ((hasher.finish() >> 33) as i32).max(1),
            entries: endpoints.into_iter().map(entry).collect(),
        }
    }
}

fn listed(role: Role, served: &Served) -> Vec<TopicPartition> {
    let lists = by_key(served).filter(|((of, _), _)| *of == role);
    lists.map(|((_, topic), partitions)| TopicPartition { topic, partitions }).collect()
}
