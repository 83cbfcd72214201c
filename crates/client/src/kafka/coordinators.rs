//! Checks that every partition of a coordinator's topic has a leader. ListGroups and ListTransactions omit the entries of a partition
//! without one, and return no error.
use super::cluster::metadata_request;
use super::{Kafka, ListedGroup, check};
use crate::Error;
use futures_util::future::try_join_all;
use kafka_wire::ErrorCode;
use kafka_wire::messages::metadata::MetadataResponsePartition;
use net::Address;
use std::collections::BTreeMap;

const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The leader and its epoch, by partition.
pub type Leaders = BTreeMap<i32, (i32, i32)>;

fn unavailable(topic: &str, message: String) -> Error {
    let (subject, code) = (format!("topic {topic}"), ErrorCode::COORDINATOR_NOT_AVAILABLE);
    Error::Kafka { subject, code, message: Some(message) }
}

impl Kafka {
    /// Like [`Kafka::groups`], but it fails instead of omitting the groups that have no coordinator.
    pub async fn all_groups(&self) -> Result<Vec<ListedGroup>, Error> {
        self.with_retries(|| async {
            let leaders = self.require_leaders(OFFSETS_TOPIC).await?;
            let groups = self.list_groups().await?;
            if self.require_leaders(OFFSETS_TOPIC).await? != leaders {
                return Err(unavailable(OFFSETS_TOPIC, "a partition is changing its leader".to_owned()));
            }
            Ok(groups)
        })
        .await
    }

    /// The leaders of a coordinator's topic, each as it reports itself. There are none if the topic does not exist or the client may
    /// not describe it.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` if no broker leads one of the partitions.
    pub async fn require_leaders(&self, topic: &str) -> Result<Leaders, Error> {
        let brokers = self.fetch_metadata(Some(&[]), false).await?.brokers;
        let views = try_join_all(brokers.iter().map(|it| self.partitions_at(&it.address, topic))).await?;
        let mut leaders = Leaders::new();
        for (broker, partitions) in brokers.iter().zip(&views) {
            let led = partitions.iter().filter(|it| it.leader_id == broker.id);
            leaders.extend(led.map(|it| (it.partition_index, (it.leader_id, it.leader_epoch))));
        }
        match views.iter().flatten().find(|it| !leaders.contains_key(&it.partition_index)) {
            Some(it) => Err(unavailable(topic, format!("partition {} has no leader", it.partition_index))),
            None => Ok(leaders),
        }
    }

    async fn partitions_at(
        &self,
        broker: &Address,
        topic: &str,
    ) -> Result<Vec<MetadataResponsePartition>, Error> {
        let mut topics = self.call(broker, &metadata_request(Some(&[topic]), false)).await?.topics;
        let Some(found) = topics.pop() else { return Ok(Vec::new()) };
        match found.error_code {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::TOPIC_AUTHORIZATION_FAILED => Ok(Vec::new()),
            code => check(code, None, format_args!("topic {topic}")).map(|()| found.partitions),
        }
    }
}
