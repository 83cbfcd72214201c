//! Routes the console's requests to brokers. A broker that fails leaves a gap in a page instead of failing it.
use super::carrier;
use super::problem::{Problem, about};
use crate::state::AdminState;
use client::kafka::list_offsets::Offsets;
use client::kafka::{BrokerClient, Cluster, Kafka, Sizes, Topic};
use ensemble::ZNODES_TOPIC;
use futures_util::future::join_all;
use std::collections::BTreeMap;

#[derive(Clone, Copy)]
pub(super) struct Brokers<'a> {
    pub(super) internal_client: &'a kafka::InternalClient,
    pub(super) kafka: &'a Kafka,
    pub(super) state: &'a AdminState,
    /// This node.
    pub(super) own: i32,
}

/// A partition and the node to query for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PartitionTarget<'a> {
    pub(super) topic: &'a str,
    pub(super) partition: i32,
    pub(super) node: i32,
}

impl<'a> Brokers<'a> {
    pub(super) fn at(self, node: i32) -> BrokerClient<'a> {
        self.kafka.at(carrier::address_of(node))
    }

    pub(super) fn local(self) -> BrokerClient<'a> {
        self.at(self.own)
    }

    /// The brokers, with these topics or all that the user may describe.
    pub(super) async fn metadata(self, names: Option<&[&str]>) -> Result<Cluster, Problem> {
        let mut cluster = self.local().cluster(names).await.map_err(about("Metadata"))?;
        // Kafka clients see the registry's topic as an ordinary one.
        cluster.topics.iter_mut().for_each(|topic| topic.is_internal |= topic.name == registry::TOPIC);
        self.find_new_replicas(&mut cluster.topics);
        Ok(cluster)
    }

    pub(super) async fn topic(self, name: &str) -> Result<Topic, Problem> {
        let mut topic = self.local().topic(name).await.map_err(about(name))?;
        self.find_new_replicas(std::slice::from_mut(&mut topic));
        Ok(topic)
    }

    /// Adds the new replicas of reassignments from this node's view, because Metadata shows them as out of sync.
    fn find_new_replicas(self, topics: &mut [Topic]) {
        let Some(view) = self.state.kafka.lock().as_ref().map(|node| node.controller.view()) else { return };
        for topic in topics.iter_mut().filter(|topic| topic.name != ZNODES_TOPIC) {
            let Some(current) = view.topic(&topic.name) else { continue };
            for (partition, current) in topic.partitions.iter_mut().zip(current.partitions.iter()) {
                partition.reassess(kafka::survey::replication(current, 0));
            }
        }
    }

    /// The partitions of a topic with their leaders. Every node has the znode log itself.
    pub(super) fn places(self, topic: &Topic) -> Vec<PartitionTarget<'_>> {
        let name = topic.name.as_str();
        let place = |partition, leader| PartitionTarget {
            topic: name,
            partition,
            node: if name == ZNODES_TOPIC { self.own } else { leader },
        };
        topic.partitions.iter().map(|it| place(it.index, it.leader)).collect()
    }

    /// The offsets at a time, from the leaders that respond.
    pub(super) async fn offsets(self, places: &[PartitionTarget<'_>], timestamp: i64) -> Offsets {
        let mut requests = Vec::new();
        for (node, partitions) in by_node(places) {
            requests.push(async move { self.at(node).offsets(&partitions, timestamp).await });
        }
        let mut all = Offsets::default();
        join_all(requests).await.into_iter().flatten().for_each(|offsets| all.merge(offsets));
        all
    }

    /// The sizes of the leaders' replicas by topic and partition, if the user may describe the cluster.
    pub(super) async fn sizes(self, places: &[PartitionTarget<'_>]) -> Sizes {
        if !self.internal_client.may_describe_cluster() {
            return Sizes::default();
        }
        let mut requests = Vec::new();
        for (node, partitions) in by_node(places) {
            requests.push(async move { self.at(node).replica_sizes(&partitions).await });
        }
        join_all(requests).await.into_iter().flatten().collect()
    }
}

fn by_node<'a>(places: &[PartitionTarget<'a>]) -> BTreeMap<i32, Vec<(&'a str, i32)>> {
    let mut by_node: BTreeMap<i32, Vec<_>> = BTreeMap::new();
    for place in places.iter().filter(|place| place.node >= 0) {
        by_node.entry(place.node).or_default().push((place.topic, place.partition));
    }
    by_node
}
