//! A topic that is spread over the nodes, and is either created and deleted for one run or shared by all runs of a workload.
use super::client::Client;
use crate::server::Cluster;
use anyhow::{Context, Result, ensure};
use kafka_wire::messages::create_topics::{CreatableTopic, CreateTopicsRequest, CreateTopicsResponse};
use kafka_wire::messages::delete_topics::{DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse};
use kafka_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use kafka_wire::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseTopic,
};
use kafka_wire::{ApiKey, ErrorCode, Str, Uuid};
use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

/// The polling interval. It grows with the time waited, so that polling costs little.
const PAUSE_US: u64 = 5_000;
const PAUSES: u64 = 20;
const TIMEOUT_US: u64 = 120_000_000;
const TIMEOUT_MS: i32 = 60_000;
/// Of ListOffsets: the end of the log.
const LATEST: i64 = -1;

/// A topic that accepts writes.
#[derive(Debug)]
pub(super) struct Topic {
    pub(super) name: Str,
    pub(super) id: Uuid,
    /// The node that leads each partition, counted from 0.
    pub(super) leaders: Vec<usize>,
}

impl Topic {
    /// Creates a topic with a replica of each partition on every node, and waits until all partitions accept writes.
    pub(super) fn create(cluster: &Cluster, name: &str, partitions: usize) -> Result<Topic> {
        let mut client = Client::open(first(cluster)?)?;
        request_creation(&mut client, cluster.kafka().len(), name, partitions)?;
        Topic::wait(cluster, name, partitions)
    }

    /// Returns the topic with this name, creating it if necessary, and whether it was created. Topics that are slow to create or
    /// fill are shared by all runs.
    pub(super) fn get_or_create(cluster: &Cluster, name: &str, partitions: usize) -> Result<(Topic, bool)> {
        let mut client = Client::open(first(cluster)?)?;
        let is_new = describe(&mut client, name)?.topic.error_code != ErrorCode::NONE;
        if is_new {
            request_creation(&mut client, cluster.kafka().len(), name, partitions)?;
        }
        Ok((Topic::wait(cluster, name, partitions)?, is_new))
    }

    /// Like [`Topic::get_or_create`], but first deletes the previous topic of this function, which bounds the disk space in use.
    pub(super) fn replacing_others(
        cluster: &Cluster,
        name: &str,
        partitions: usize,
    ) -> Result<(Topic, bool)> {
        const PREFIX: &str = "temporary-";
        let name = format!("{PREFIX}{name}");
        let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
        let response: MetadataResponse = Client::open(first(cluster)?)?.call(ApiKey::Metadata, &request)?;
        for topic in response.topics {
            if let Some(other) = topic.name.filter(|it| it.starts_with(PREFIX) && it.as_str() != name) {
                Topic { name: other, id: topic.topic_id, leaders: Vec::new() }.delete(cluster)?;
            }
        }
        Topic::get_or_create(cluster, &name, partitions)
    }

    /// Restarts the nodes and waits for the topic. Afterwards, Zoolog treats all segments as old and verifies what it reads from them.
    pub(super) fn restart_nodes(&self, cluster: &mut Cluster) -> Result<()> {
        (0..cluster.kafka().len()).try_for_each(|node| cluster.terminate(node))?;
        cluster.spawn()?;
        cluster.wait()?;
        Topic::wait(cluster, self.name.as_str(), self.leaders.len()).map(drop)
    }

    /// The sum of the end offsets of all partitions.
    pub(super) fn total_records(&self, cluster: &Cluster) -> Result<u64> {
        let of_node = |(node, address)| {
            self.records(&mut Client::open(address)?, node)?.context("a leader has changed")
        };
        cluster.kafka().iter().copied().enumerate().map(of_node).sum()
    }

    /// Waits until every partition has a full ISR and its leader serves it.
    pub(super) fn wait(cluster: &Cluster, name: &str, partitions: usize) -> Result<Topic> {
        let mut client = Client::open(first(cluster)?)?;
        let begun = crate::now_us(cluster.clock());
        let topic = loop {
            let description = describe(&mut client, name)?;
            if let Some(topic) = Topic::complete(cluster, description, partitions) {
                break topic;
            }
            let waited = crate::now_us(cluster.clock()) - begun;
            ensure!(waited < TIMEOUT_US, "the topic {name} is not complete");
            std::thread::sleep(pause(waited));
        };
        for (node, address) in cluster.kafka().iter().enumerate() {
            let mut leader = Client::open(*address)?;
            while topic.records(&mut leader, node)?.is_none() {
                let waited = crate::now_us(cluster.clock()) - begun;
                ensure!(waited < TIMEOUT_US, "the topic {name} does not take writes");
                std::thread::sleep(pause(waited));
            }
        }
        Ok(topic)
    }

    /// The topic, if all its replicas are in sync.
    fn complete(cluster: &Cluster, description: Description, partitions: usize) -> Option<Topic> {
        let metadata = &description.topic;
        if metadata.error_code != ErrorCode::NONE || metadata.partitions.len() != partitions {
            return None;
        }
        let mut leaders = vec![None; partitions];
        for partition in &metadata.partitions {
            if partition.error_code != ErrorCode::NONE
                || partition.isr_nodes.len() != partition.replica_nodes.len()
            {
                return None;
            }
            let index = usize::try_from(partition.partition_index).ok()?;
            *leaders.get_mut(index)? = description.node(cluster, partition.leader_id);
        }
        let leaders = leaders.into_iter().collect::<Option<_>>()?;
        Some(Topic { name: metadata.name.as_ref()?.detached(), id: metadata.topic_id, leaders })
    }

    /// The total end offset of the partitions that a node leads; `None` if it doesn't serve all of them yet.
    pub(super) fn records(&self, client: &mut Client, node: usize) -> Result<Option<u64>> {
        self.offsets(client, node, LATEST)
    }

    /// The sum of their offsets for a timestamp of ListOffsets; none if a partition has none.
    pub(super) fn offsets(&self, client: &mut Client, node: usize, timestamp: i64) -> Result<Option<u64>> {
        let partitions: Vec<ListOffsetsPartition> = self
            .led_by(node)
            .map(|index| ListOffsetsPartition {
                partition_index: index,
                timestamp,
                ..ListOffsetsPartition::default()
            })
            .collect();
        if partitions.is_empty() {
            return Ok(Some(0));
        }
        let topic = ListOffsetsTopic { name: self.name.clone(), partitions };
        let request = ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
        let response: ListOffsetsResponse = client.call(ApiKey::ListOffsets, &request)?;
        let returned = response.topics.iter().flat_map(|topic| &topic.partitions);
        let ends =
            returned.map(|partition| (partition.error_code == ErrorCode::NONE).then_some(partition.offset));
        Ok(ends.map(|end| u64::try_from(end?).ok()).sum())
    }

    /// The partitions that a node leads.
    pub(super) fn led_by(&self, node: usize) -> impl Iterator<Item = i32> {
        self.leaders.iter().zip(0..).filter(move |(leader, _)| **leader == node).map(|(_, index)| index)
    }

    /// Deletes the topic, and waits until no node knows it and its files are removed. A disk is slow while it discards freed
    /// blocks, and the removal uses server CPU time.
    pub(super) fn delete(self, cluster: &Cluster) -> Result<()> {
        let mut client = Client::open(first(cluster)?)?;
        let state = DeleteTopicState { name: Some(self.name.clone()), ..DeleteTopicState::default() };
        let request =
            DeleteTopicsRequest { topics: vec![state], topic_names: Vec::new(), timeout_ms: TIMEOUT_MS };
        let response: DeleteTopicsResponse = client.call(ApiKey::DeleteTopics, &request)?;
        let error = response.responses.first().context("the response lacks the topic")?.error_code;
        ensure!(error == ErrorCode::NONE, "deleting {}: {error:?}", self.name.as_str());
        let begun = crate::now_us(cluster.clock());
        while describe(&mut client, self.name.as_str())?.topic.error_code == ErrorCode::NONE
            || has_files(cluster, self.name.as_str())?
        {
            let waited = crate::now_us(cluster.clock()) - begun;
            ensure!(waited < TIMEOUT_US, "the topic {} does not go", self.name.as_str());
            std::thread::sleep(pause(waited));
        }
        Ok(())
    }
}

/// Whether any node has a partition directory of this topic, including one that awaits deletion.
fn has_files(cluster: &Cluster, name: &str) -> Result<bool> {
    let prefix = format!("{name}-");
    for data in cluster.data() {
        for entry in std::fs::read_dir(&data).with_context(|| format!("listing {}", data.display()))? {
            if entry?.file_name().to_string_lossy().starts_with(&prefix) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// The polling interval after `waited` microseconds of waiting.
fn pause(waited: u64) -> Duration {
    Duration::from_micros((waited / PAUSES).max(PAUSE_US))
}

/// The number of brokers in a node's metadata.
pub(crate) fn broker_count(address: SocketAddr) -> Result<usize> {
    let request = MetadataRequest { topics: Some(Vec::new()), ..MetadataRequest::default() };
    let response: MetadataResponse = Client::open(address)?.call(ApiKey::Metadata, &request)?;
    Ok(response.brokers.len())
}

/// The address of the first node.
pub(super) fn first(cluster: &Cluster) -> Result<SocketAddr> {
    cluster.kafka().first().copied().context("a cluster has nodes")
}

/// Requests the creation of a topic. It may not accept writes yet when this returns.
pub(super) fn request_creation(
    client: &mut Client,
    replicas: usize,
    name: &str,
    partitions: usize,
) -> Result<()> {
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: i32::try_from(partitions)?,
        replication_factor: i16::try_from(replicas)?,
        ..CreatableTopic::default()
    };
    request_creation_of(client, topic)
}

/// The same with any description of the topic.
pub(super) fn request_creation_of(client: &mut Client, topic: CreatableTopic) -> Result<()> {
    let name = topic.name.clone();
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS, ..Default::default() };
    let response: CreateTopicsResponse = client.call(ApiKey::CreateTopics, &request)?;
    let topic = response.topics.first().context("the response lacks the topic")?;
    ensure!(
        topic.error_code == ErrorCode::NONE,
        "creating {name}: {:?} {:?}",
        topic.error_code,
        topic.error_message
    );
    Ok(())
}

/// A node's metadata for a topic.
pub(super) struct Description {
    pub(super) topic: MetadataResponseTopic,
    /// The port of each broker, by its id.
    ports: HashMap<i32, i32>,
}

impl Description {
    /// The node that a broker id stands for, counted from 0.
    pub(super) fn node(&self, cluster: &Cluster, broker: i32) -> Option<usize> {
        node_at(cluster, *self.ports.get(&broker)?)
    }
}

/// The node with a port.
pub(super) fn node_at(cluster: &Cluster, port: i32) -> Option<usize> {
    cluster.kafka().iter().position(|address| i32::from(address.port()) == port)
}

/// Requests a topic's metadata from a node.
pub(super) fn describe(client: &mut Client, name: &str) -> Result<Description> {
    let topic = MetadataRequestTopic { name: Some(name.into()), ..MetadataRequestTopic::default() };
    let request = MetadataRequest {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    };
    let response: MetadataResponse = client.call(ApiKey::Metadata, &request)?;
    let ports = response.brokers.iter().map(|broker| (broker.node_id, broker.port)).collect();
    let topic = response.topics.into_iter().next().context("the response lacks the topic")?;
    Ok(Description { topic, ports })
}
