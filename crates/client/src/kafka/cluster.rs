//! Cluster metadata: brokers, topics and partition leaders.
use super::{Kafka, address, check};
use crate::Error;
use kafka_wire::messages::metadata::{MetadataRequestTopic, MetadataResponseTopic};
use kafka_wire::messages::{MetadataRequest, MetadataResponse};
use kafka_wire::{ErrorCode, Uuid};
use net::Address;

/// A cluster at one moment.
#[derive(Clone, Debug)]
pub struct Cluster {
    pub id: Option<String>,
    /// The broker that handles administrative requests; -1 while there is none.
    pub controller: i32,
    /// The live brokers, sorted by ID.
    pub brokers: Vec<Broker>,
    /// The requested topics, sorted by name.
    pub topics: Vec<Topic>,
}

/// A live broker.
#[derive(Clone, Debug)]
pub struct Broker {
    pub id: i32,
    /// Where this client reaches it.
    pub address: Address,
    pub rack: Option<String>,
}

#[derive(Clone, Debug)]
pub struct Topic {
    pub name: String,
    /// Its id; nil on servers that have none.
    pub id: Uuid,
    /// Whether it is an internal topic.
    pub is_internal: bool,
    /// Its partitions, by their numbers.
    pub partitions: Vec<Partition>,
}

impl Topic {
    /// Why the command line and the console do not delete the topic, if they don't. Brokers do not mark `_schemas` as internal.
    pub fn deletion_refusal(&self) -> Option<String> {
        let remedy = match &*self.name {
            "_schemas" => "; records cannot be decoded without their schemas. Delete subjects instead",
            "__consumer_offsets" | "__share_group_state" => "; delete groups instead",
            _ if self.is_internal => "",
            _ => return None,
        };
        Some(format!("{} is an internal topic and cannot be deleted{remedy}", self.name))
    }
}

#[derive(Clone, Debug)]
pub struct Partition {
    /// Its number.
    pub index: i32,
    /// The broker that leads it; -1 while there is none.
    pub leader: i32,
    /// The brokers that hold it.
    pub replicas: Vec<i32>,
    /// Those of them that are in sync.
    pub in_sync: Vec<i32>,
    /// Those of them that a reassignment adds. Metadata lacks them; see [`Kafka::find_new_replicas`].
    pub adding: Vec<i32>,
}

impl Cluster {
    /// The address of a live broker.
    pub fn address_of(&self, id: i32) -> Option<&Address> {
        self.brokers.iter().find(|broker| broker.id == id).map(|broker| &broker.address)
    }

    /// A topic by its name.
    pub fn topic(&self, name: &str) -> Result<&Topic, Error> {
        let place = self.topics.binary_search_by(|topic| topic.name.as_str().cmp(name));
        place.map(|place| &self.topics[place]).map_err(|_| Error::Missing(format!("topic {name}")))
    }

    /// The address of a partition's leader.
    pub fn leader(&self, topic: &str, index: i32) -> Result<&Address, Error> {
        let partitions = &self.topic(topic)?.partitions;
        let place = partitions.binary_search_by_key(&index, |partition| partition.index);
        let place = place.map_err(|_| Error::Missing(format!("partition {index} of the topic {topic}")))?;
        self.address_of(partitions[place].leader).ok_or_else(|| Error::Kafka {
            subject: format!("partition {topic}-{index}"),
            code: ErrorCode::LEADER_NOT_AVAILABLE,
            message: None,
        })
    }
}

impl Kafka {
    /// The cluster with all topics that this client may see.
    pub async fn cluster(&self) -> Result<Cluster, Error> {
        self.with_retries(|| self.fetch_metadata(None, false)).await
    }

    /// The cluster with these topics.
    pub async fn cluster_with(&self, topics: &[&str]) -> Result<Cluster, Error> {
        self.with_retries(|| self.fetch_metadata(Some(topics), false)).await
    }

    /// Fetches metadata once. `creates` allows the broker to auto-create missing topics.
    pub(super) async fn fetch_metadata(
        &self,
        topics: Option<&[&str]>,
        creates: bool,
    ) -> Result<Cluster, Error> {
        let cluster = cluster_of(self.call_any(&metadata_request(topics, creates)).await?, topics.is_some());
        let mut known = self.known.lock();
        known.has_responded = true;
        for broker in cluster.iter().flat_map(|cluster| &cluster.brokers) {
            if !known.servers.contains(&broker.address) {
                known.servers.push(broker.address.clone());
            }
        }
        cluster
    }

    /// The address for administrative requests.
    pub(super) async fn controller(&self) -> Result<Address, Error> {
        let cluster = self.fetch_metadata(Some(&[]), false).await?;
        cluster.address_of(cluster.controller).cloned().ok_or_else(|| Error::Kafka {
            subject: "the cluster".to_owned(),
            code: ErrorCode::NOT_CONTROLLER,
            message: Some("no controller is available".to_owned()),
        })
    }
}

pub(super) fn metadata_request(topics: Option<&[&str]>, creates: bool) -> MetadataRequest {
    let named = |name: &&str| MetadataRequestTopic { name: Some((*name).into()), ..Default::default() };
    MetadataRequest {
        topics: topics.map(|names| names.iter().map(named).collect()),
        allow_auto_topic_creation: creates,
        ..Default::default()
    }
}

/// Converts a response. `are_named` means that the topics were requested by name, so a topic's error fails the call.
pub(super) fn cluster_of(response: MetadataResponse, are_named: bool) -> Result<Cluster, Error> {
    let mut topics = Vec::with_capacity(response.topics.len());
    for topic in response.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        match topic.error_code {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION if are_named => {
                return Err(Error::Missing(format!("topic {name}")));
            }
            code if are_named => check(code, None, format_args!("topic {name}"))?,
            _ => {}
        }
        topics.push(topic_of(topic));
    }
    topics.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    let brokers = response.brokers.into_iter().map(|broker| Broker {
        id: broker.node_id,
        address: address(&broker.host, broker.port),
        rack: broker.rack.map(String::from),
    });
    let mut brokers: Vec<Broker> = brokers.collect();
    brokers.sort_unstable_by_key(|broker| broker.id);
    Ok(Cluster {
        id: response.cluster_id.map(String::from),
        controller: response.controller_id,
        brokers,
        topics,
    })
}

fn topic_of(topic: MetadataResponseTopic) -> Topic {
    let partitions = topic.partitions.into_iter().map(|partition| Partition {
        index: partition.partition_index,
        leader: partition.leader_id,
        replicas: partition.replica_nodes,
        in_sync: partition.isr_nodes,
        adding: Vec::new(),
    });
    let mut partitions: Vec<Partition> = partitions.collect();
    partitions.sort_unstable_by_key(|partition| partition.index);
    let name = topic.name.map(String::from).unwrap_or_default();
    Topic { name, id: topic.topic_id, is_internal: topic.is_internal, partitions }
}
