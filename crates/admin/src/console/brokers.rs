//! The brokers as a Kafka client sees them: which partitions there are, and what their leaders say of them.
use super::problem::{self, Problem};
use crate::offsets::{self, Offsets};
use ensemble::ZNODES_TOPIC;
use futures_util::future::join_all;
use kafka_wire::messages::describe_log_dirs::DescribableLogDirTopic;
use kafka_wire::messages::metadata::{MetadataRequestTopic, MetadataResponseTopic};
use kafka_wire::messages::{DescribeLogDirsRequest, MetadataRequest, MetadataResponse};
use std::collections::{BTreeMap, HashMap};

/// How long a broker may take with a change, in milliseconds.
pub(super) const TIMEOUT_MS: i32 = 8_000;

/// Asks a node in a version of an API, and gives that API's response.
macro_rules! ask {
    ($brokers:expr, $node:expr, $api:ident $version:expr, $request:expr) => {
        match $brokers.guest.ask($node, $version, kafka_wire::Request::$api($request)).await {
            Ok(kafka_wire::Response::$api(response)) => Ok(response),
            Ok(other) => Err($crate::console::problem::Problem::unavailable(format!(
                "A node returned {}.",
                other.api()
            ))),
            Err(error) => Err($crate::console::problem::Problem::from(error)),
        }
    };
}

pub(super) use ask;

#[derive(Clone, Copy)]
pub(super) struct Brokers<'a> {
    pub(super) guest: &'a kafka::Guest,
    /// This node.
    pub(super) own: i32,
}

/// A partition with the node that is asked about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place<'a> {
    pub(super) topic: &'a str,
    pub(super) partition: i32,
    pub(super) node: i32,
}

/// The name of a topic that was asked for by name, or among all.
pub(super) fn name_of(topic: &MetadataResponseTopic) -> &str {
    topic.name.as_deref().unwrap_or_default()
}

impl Brokers<'_> {
    /// The brokers, with these topics or all that the guest may describe.
    pub(super) async fn metadata(self, names: Option<&[&str]>) -> Result<MetadataResponse, Problem> {
        let named = |name: &&str| MetadataRequestTopic { name: Some((*name).into()), ..Default::default() };
        let topics = names.map(|names| names.iter().map(named).collect());
        let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
        let mut answer = ask!(self, self.own, Metadata 12, request)?;
        answer
            .topics
            .iter_mut()
            .for_each(|topic| topic.partitions.sort_unstable_by_key(|it| it.partition_index));
        Ok(answer)
    }

    pub(super) async fn topic(self, name: &str) -> Result<MetadataResponseTopic, Problem> {
        let topic = self.metadata(Some(&[name])).await?.topics.pop().unwrap_or_default();
        problem::check(name, topic.error_code, None)?;
        Ok(topic)
    }

    /// The partitions of a topic with their leaders. Every node has the znode log itself.
    pub(super) fn places(self, topic: &MetadataResponseTopic) -> Vec<Place<'_>> {
        let name = name_of(topic);
        let place = |partition, leader| Place {
            topic: name,
            partition,
            node: if name == ZNODES_TOPIC { self.own } else { leader },
        };
        topic.partitions.iter().map(|it| place(it.partition_index, it.leader_id)).collect()
    }

    /// The offsets at a time, as far as leaders tell them.
    pub(super) async fn offsets(self, places: &[Place<'_>], timestamp: i64) -> Offsets {
        let mut asking = Vec::new();
        for (node, partitions) in by_node(places) {
            let request = offsets::request(partitions, timestamp);
            asking.push(async move { ask!(self, node, ListOffsets offsets::VERSION, request) });
        }
        let mut told = Offsets::default();
        join_all(asking).await.into_iter().flatten().for_each(|answer| told.take(answer));
        told
    }

    /// The bytes of the leaders' copies by topic and partition, if the guest may know them.
    pub(super) async fn sizes(self, places: &[Place<'_>]) -> HashMap<(String, i32), i64> {
        let mut sizes = HashMap::new();
        if !self.guest.may_describe_cluster() {
            return sizes;
        }
        let mut asking = Vec::new();
        for (node, partitions) in by_node(places) {
            let topics =
                partitions.chunk_by(|one, other| one.0 == other.0).map(|same| DescribableLogDirTopic {
                    topic: same[0].0.into(),
                    partitions: same.iter().map(|(_, partition)| *partition).collect(),
                });
            let request = DescribeLogDirsRequest { topics: Some(topics.collect()), ..Default::default() };
            asking.push(async move { ask!(self, node, DescribeLogDirs 4, request) });
        }
        let folders = join_all(asking).await.into_iter().flatten().flat_map(|answer| answer.results);
        for topic in folders.flat_map(|folder| folder.topics) {
            let copies = topic.partitions.iter().filter(|copy| !copy.is_future_key);
            sizes.extend(
                copies.map(|copy| ((topic.name.to_string(), copy.partition_index), copy.partition_size)),
            );
        }
        sizes
    }
}

fn by_node<'a>(places: &[Place<'a>]) -> BTreeMap<i32, Vec<(&'a str, i32)>> {
    let mut by_node: BTreeMap<i32, Vec<_>> = BTreeMap::new();
    for place in places.iter().filter(|place| place.node >= 0) {
        by_node.entry(place.node).or_default().push((place.topic, place.partition));
    }
    by_node
}
