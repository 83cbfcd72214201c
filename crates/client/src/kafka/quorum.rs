//! The metadata quorum: describing it and changing its voters (KIP-595, KIP-853).
use super::{BrokerClient, Kafka, check, only};
use crate::Error;
use kafka_wire::Uuid;
use kafka_wire::messages::add_raft_voter::Listener;
use kafka_wire::messages::describe_quorum::{
    DescribeQuorumRequestPartitionData, DescribeQuorumRequestTopicData, ReplicaState,
};
use kafka_wire::messages::{
    AddRaftVoterRequest, DescribeQuorumRequest, DescribeQuorumResponse, RemoveRaftVoterRequest,
    UnregisterBrokerRequest,
};
use net::Address;

/// Kafka's name for the quorum's log.
const METADATA_TOPIC: &str = "__cluster_metadata";
const SUBJECT: &str = "the quorum";

/// The quorum at one moment.
#[derive(Clone, Debug)]
pub struct Quorum {
    /// The node that leads it.
    pub leader: i32,
    /// The leader epoch.
    pub epoch: i32,
    /// All that follow its log, voters first.
    pub replicas: Vec<Replica>,
    /// The name of the listener over which the voters communicate.
    pub listener: Option<String>,
}

/// A node that follows the quorum's log.
#[derive(Clone, Debug)]
pub struct Replica {
    /// Its node ID.
    pub id: i32,
    /// Its directory ID.
    pub directory: Uuid,
    /// Whether it votes.
    pub is_voter: bool,
    /// How many offsets it is behind what is committed; none if the leader has not heard of it.
    pub lag: Option<i64>,
    /// The Unix time of its last fetch in milliseconds, if the leader knows it.
    pub last_fetch_ms: Option<i64>,
    /// The age of that fetch in milliseconds.
    pub fetched_ms_ago: Option<i64>,
    /// How many milliseconds ago it last had the leader's whole log; none if it never had in this epoch.
    pub caught_up_ms_ago: Option<i64>,
}

impl Kafka {
    /// The quorum; none where a ZooKeeper keeps the metadata.
    pub async fn quorum(&self) -> Result<Option<Quorum>, Error> {
        self.with_retries(|| async {
            let broker = self.controller().await?;
            if !self.offers::<DescribeQuorumRequest>(&broker).await? {
                return Ok(None);
            }
            self.at(broker).quorum().await.map(Some)
        })
        .await
    }

    /// Gives a vote to a node that follows the log. The others reach it at `address`, a listener of this name.
    pub async fn add_voter(&self, node: &Replica, listener: &str, address: &Address) -> Result<(), Error> {
        let request = AddRaftVoterRequest {
            timeout_ms: self.timeout_ms(),
            voter_id: node.id,
            voter_directory_id: node.directory,
            listeners: vec![Listener {
                name: listener.into(),
                host: (&address.host).into(),
                port: address.port,
            }],
            ..Default::default()
        };
        self.with_retries(|| async {
            let done = self.call_any(&request).await?;
            check(done.error_code, done.error_message.as_ref(), format_args!("node {}", node.id))
        })
        .await
    }

    /// Takes a node's vote away.
    pub async fn remove_voter(&self, node: &Replica) -> Result<(), Error> {
        let request = RemoveRaftVoterRequest {
            cluster_id: None,
            voter_id: node.id,
            voter_directory_id: node.directory,
        };
        self.with_retries(|| async {
            let done = self.call_any(&request).await?;
            check(done.error_code, done.error_message.as_ref(), format_args!("node {}", node.id))
        })
        .await
    }

    /// Unregisters a stopped broker that will not return. If partitions outside `accepted_losses` could lose records, it stays
    /// registered, and their names (`TOPIC-INDEX`) are returned. Apache Kafka does not check that.
    pub async fn unregister(&self, id: i32, accepted_losses: &[String]) -> Result<Vec<String>, Error> {
        let accepted_losses = accepted_losses.iter().map(Into::into).collect();
        let request = UnregisterBrokerRequest { broker_id: id, check_losses: true, accepted_losses };
        self.with_retries(|| async {
            let done = self.call_any(&request).await?;
            if !done.unaccepted_losses.is_empty() {
                return Ok(done.unaccepted_losses.into_iter().map(String::from).collect());
            }
            if done.error_code == kafka_wire::ErrorCode::BROKER_ID_NOT_REGISTERED {
                return Err(Error::Missing(format!("node {id}")));
            }
            check(done.error_code, done.error_message.as_ref(), format_args!("node {id}"))
                .map(|()| Vec::new())
        })
        .await
    }
}

impl BrokerClient<'_> {
    /// The state of the quorum.
    pub async fn quorum(&self) -> Result<Quorum, Error> {
        let partitions = vec![DescribeQuorumRequestPartitionData { partition_index: 0 }];
        let topics = vec![DescribeQuorumRequestTopicData { topic_name: METADATA_TOPIC.into(), partitions }];
        let request = DescribeQuorumRequest { topics };
        self.call(&request).await?.try_into()
    }
}

impl TryFrom<DescribeQuorumResponse> for Quorum {
    type Error = Error;

    fn try_from(response: DescribeQuorumResponse) -> Result<Quorum, Error> {
        check(response.error_code, response.error_message.as_ref(), SUBJECT)?;
        let log = only(only(response.topics, SUBJECT)?.partitions, SUBJECT)?;
        check(log.error_code, log.error_message.as_ref(), SUBJECT)?;
        // The leader is caught up at the time of the response, by its own clock.
        let now = log.current_voters.iter().map(|state| state.last_caught_up_timestamp).max().unwrap_or(0);
        let replica = |state: &ReplicaState, is_voter| Replica {
            id: state.replica_id,
            directory: state.replica_directory_id,
            is_voter,
            last_fetch_ms: (state.last_fetch_timestamp >= 0).then_some(state.last_fetch_timestamp),
            fetched_ms_ago: (state.last_fetch_timestamp >= 0)
                .then(|| now.saturating_sub(state.last_fetch_timestamp)),
            lag: (state.log_end_offset >= 0)
                .then(|| log.high_watermark.saturating_sub(state.log_end_offset).max(0)),
            caught_up_ms_ago: (state.last_caught_up_timestamp >= 0)
                .then(|| now.saturating_sub(state.last_caught_up_timestamp)),
        };
        let voters = log.current_voters.iter().map(|state| replica(state, true));
        let replicas = voters.chain(log.observers.iter().map(|state| replica(state, false))).collect();
        let listener = response.nodes.iter().find_map(|node| Some(node.listeners.first()?.name.to_string()));
        Ok(Quorum { leader: log.leader_id, epoch: log.leader_epoch, replicas, listener })
    }
}
