//! Creates, grows and deletes topics.
//!
//! Invariant: when one of these returns, every responsive broker shows the change, so that the next command sees it.
use super::cluster::{cluster_of, metadata_request};
use super::deletion::is_found;
use super::{BrokerClient, Kafka, Topic, check, only};
use crate::Error;
use kafka_wire::ErrorCode;
use kafka_wire::messages::create_partitions::CreatePartitionsTopic;
use kafka_wire::messages::create_topics::{CreatableTopic, CreatableTopicConfig};
use kafka_wire::messages::delete_topics::DeleteTopicState;
use kafka_wire::messages::{CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest};

/// The first version of DeleteTopics with topic IDs. Every server that has topic IDs supports it.
const DELETE_BY_ID_VERSION: i16 = 6;

/// A topic to be created.
#[derive(Clone, Debug, Default)]
pub struct NewTopic {
    pub name: String,
    /// The number of partitions; none for the cluster's default.
    pub partitions: Option<i32>,
    /// The replication factor; none for the cluster's default.
    pub replicas: Option<i16>,
    pub settings: Vec<(String, String)>,
}

impl NewTopic {
    pub(super) fn on_wire(&self) -> CreatableTopic {
        let setting = |(key, value): &(String, String)| CreatableTopicConfig {
            name: key.into(),
            value: Some(value.into()),
        };
        CreatableTopic {
            name: (&self.name).into(),
            num_partitions: self.partitions.unwrap_or(-1),
            replication_factor: self.replicas.unwrap_or(-1),
            assignments: Vec::new(),
            configs: self.settings.iter().map(setting).collect(),
        }
    }
}

impl Kafka {
    pub async fn create_topic(&self, new: &NewTopic) -> Result<(), Error> {
        self.with_retries(|| async { self.at(self.controller().await?).create_topic(new).await }).await?;
        self.settle(&new.name, |topic| topic.is_some()).await;
        Ok(())
    }

    /// Fails if the ACLs do not allow creating this topic. It may already exist, and nothing is changed.
    pub async fn check_create_permission(&self, name: &str) -> Result<(), Error> {
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: 1,
            replication_factor: 1,
            assignments: Vec::new(),
            configs: Vec::new(),
        };
        let request =
            CreateTopicsRequest { topics: vec![topic], timeout_ms: self.timeout_ms(), validate_only: true };
        self.with_retries(|| async {
            let done = only(self.call(&self.controller().await?, &request).await?.topics, name)?;
            match done.error_code {
                ErrorCode::TOPIC_AUTHORIZATION_FAILED | ErrorCode::NOT_CONTROLLER => {
                    check(done.error_code, done.error_message.as_ref(), format_args!("topic {name}"))
                }
                _ => Ok(()),
            }
        })
        .await
    }

    /// Increases a topic's partition count to `count`.
    pub async fn grow_topic(&self, name: &str, count: i32) -> Result<(), Error> {
        self.with_retries(|| async { self.at(self.controller().await?).grow_topic(name, count).await })
            .await?;
        self.settle(name, |topic| topic.is_some_and(|it| it.partitions.len() >= count as usize)).await;
        Ok(())
    }

    /// Deletes a topic with its records.
    pub async fn delete_topic(&self, name: &str) -> Result<(), Error> {
        let existed = is_found(self.cluster_with(&[name]).await)?;
        let attempt = || async { self.at(self.controller().await?).delete_topic(name).await };
        self.retry_deletion(existed, attempt).await?;
        self.settle(name, |topic| topic.is_none()).await;
        Ok(())
    }

    /// Deletes this topic and no later one with its name, if the server has topic IDs.
    pub async fn delete_topic_by_id(&self, topic: &Topic) -> Result<(), Error> {
        if topic.id.is_nil() {
            return self.delete_topic(&topic.name).await;
        }
        let request = DeleteTopicsRequest {
            topics: vec![DeleteTopicState { name: None, topic_id: topic.id }],
            timeout_ms: self.timeout_ms(),
            ..Default::default()
        };
        self.with_retries(|| async {
            let response =
                self.call_version(&self.controller().await?, &request, DELETE_BY_ID_VERSION).await?;
            let done = only(response.responses, &topic.name)?;
            match done.error_code {
                ErrorCode::UNKNOWN_TOPIC_ID => Err(Error::Missing(format!("topic {}", topic.name))),
                code => check_topic(code, done.error_message.as_ref(), &topic.name),
            }
        })
        .await?;
        self.settle(&topic.name, |shown| shown.is_none_or(|it| it.id != topic.id)).await;
        Ok(())
    }

    /// Waits until the brokers show the change. It has already been made, so failures here are ignored.
    pub(super) async fn settle(&self, name: &str, is_shown: impl Fn(Option<&Topic>) -> bool) {
        let Ok(cluster) = self.fetch_metadata(Some(&[]), false).await else { return };
        let request = metadata_request(Some(&[name]), false);
        for broker in &cluster.brokers {
            self.await_change(|| async {
                match cluster_of(self.call(&broker.address, &request).await?, true) {
                    Ok(theirs) => Ok(is_shown(theirs.topics.first())),
                    Err(Error::Missing(_)) => Ok(is_shown(None)),
                    Err(error) => Ok(!error.is_retriable()),
                }
            })
            .await;
        }
    }
}

impl BrokerClient<'_> {
    /// Increases the number of partitions of a topic to `count`.
    pub async fn grow_topic(&self, name: &str, count: i32) -> Result<(), Error> {
        let topics = vec![CreatePartitionsTopic { name: name.into(), count, assignments: None }];
        let request =
            CreatePartitionsRequest { topics, timeout_ms: self.kafka.timeout_ms(), validate_only: false };
        let result = only(self.call(&request).await?.results, name)?;
        check_topic(result.error_code, result.error_message.as_ref(), name)
    }

    /// Creates a topic, without waiting for the other brokers.
    pub async fn create_topic(&self, new: &NewTopic) -> Result<(), Error> {
        let request = CreateTopicsRequest {
            topics: vec![new.on_wire()],
            timeout_ms: self.kafka.timeout_ms(),
            validate_only: false,
        };
        let done = only(self.call(&request).await?.topics, &new.name)?;
        check(done.error_code, done.error_message.as_ref(), format_args!("topic {}", new.name))
    }

    /// Deletes a topic, without waiting for the other brokers.
    pub async fn delete_topic(&self, name: &str) -> Result<(), Error> {
        let request = DeleteTopicsRequest {
            topic_names: vec![name.into()],
            timeout_ms: self.kafka.timeout_ms(),
            ..Default::default()
        };
        let done = only(self.call(&request).await?.responses, name)?;
        check_topic(done.error_code, done.error_message.as_ref(), name)
    }
}

pub(super) fn check_topic(
    code: ErrorCode,
    message: Option<&kafka_wire::Str>,
    name: &str,
) -> Result<(), Error> {
    match code {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => Err(Error::Missing(format!("topic {name}"))),
        code => check(code, message, format_args!("topic {name}")),
    }
}
