//! Membership in a consumer group, with the classic protocol and the range assignor.
//!
//! Invariant: as the group leader, it assigns the topics of all members, so it can share a group with other clients.
use super::groups::assigned;
use super::{Committed, Kafka, check};
use crate::Error;
use kafka_wire::messages::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolAssignmentTopicPartition, ConsumerProtocolSubscription,
};
use kafka_wire::messages::join_group::{JoinGroupRequestProtocol, JoinGroupResponseMember};
use kafka_wire::messages::leave_group::MemberIdentity;
use kafka_wire::messages::sync_group::SyncGroupRequestAssignment;
use kafka_wire::messages::{HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest};
use kafka_wire::{Bytes, Decoder, Encoder, ErrorCode, Message, Str};
use std::collections::BTreeMap;
use std::time::Duration;

/// The defaults of the Java consumer.
const SESSION_TIMEOUT_MS: i32 = 45_000;
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(300);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// The leader checks for new partitions after this many heartbeats.
const HEARTBEATS_PER_REFRESH: u32 = 10;

/// A member of a consumer group that subscribes to one topic. Each method fails if the coordinator is unavailable or
/// rejects the request.
#[derive(Clone, Debug)]
pub struct GroupMember {
    kafka: Kafka,
    group: String,
    topic: String,
    id: Str,
    generation: i32,
    /// The partition counts that this member assigned as the leader.
    counts: BTreeMap<String, usize>,
}

impl GroupMember {
    /// A member that has not joined yet.
    pub fn new(kafka: &Kafka, group: &str, topic: &str) -> GroupMember {
        let (kafka, group, topic) =
            (kafka.with_own_connections(kafka.client_id), group.to_owned(), topic.to_owned());
        GroupMember { kafka, group, topic, id: Str::default(), generation: -1, counts: BTreeMap::new() }
    }

    /// Joins or rejoins the group, and returns the assigned partitions.
    pub async fn join(&mut self) -> Result<Vec<i32>, Error> {
        let mut failing_since = None;
        loop {
            match self.join_once().await {
                Err(Error::Kafka { code: ErrorCode::MEMBER_ID_REQUIRED, .. }) => {}
                Err(Error::Kafka { code: ErrorCode::UNKNOWN_MEMBER_ID, .. }) => self.id = Str::default(),
                Err(error) if requires_rejoin(&error) => failing_since = None,
                Err(error) if error.is_retriable() => {
                    if failing_since.get_or_insert_with(tokio::time::Instant::now).elapsed()
                        > self.kafka.access.timeout
                    {
                        return Err(error);
                    }
                }
                result => return result,
            }
            tokio::time::sleep(super::PAUSE_MAX / 5).await;
        }
    }

    async fn join_once(&mut self) -> Result<Vec<i32>, Error> {
        let coordinator = self.kafka.coordinator(&self.group).await?;
        // The response is delayed until all members have rejoined.
        let kafka = self
            .kafka
            .with_own_connections(self.kafka.client_id)
            .with_timeout(REBALANCE_TIMEOUT + self.kafka.access.timeout);
        let subscription =
            ConsumerProtocolSubscription { topics: vec![(&self.topic).into()], ..Default::default() };
        let request = JoinGroupRequest {
            group_id: (&self.group).into(),
            session_timeout_ms: SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: REBALANCE_TIMEOUT.as_millis() as i32,
            member_id: self.id.clone(),
            protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol {
                name: "range".into(),
                metadata: encode(&subscription)?,
            }],
            ..Default::default()
        };
        let joined = kafka.call(&coordinator, &request).await?;
        if !joined.member_id.is_empty() {
            self.id = joined.member_id;
        }
        self.check(joined.error_code)?;
        self.generation = joined.generation_id;
        let request = SyncGroupRequest {
            assignments: self.assign(joined.members).await?,
            group_id: (&self.group).into(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            ..Default::default()
        };
        let synced = kafka.call(&coordinator, &request).await?;
        self.check(synced.error_code)?;
        let own = assigned(&synced.assignment).into_iter().filter(|(topic, _)| *topic == self.topic);
        Ok(own.map(|(_, partition)| partition).collect())
    }

    /// Only the leader receives `members`.
    async fn assign(
        &mut self,
        mut members: Vec<JoinGroupResponseMember>,
    ) -> Result<Vec<SyncGroupRequestAssignment>, Error> {
        members.sort_by_cached_key(|it| it.group_instance_id.as_ref().unwrap_or(&it.member_id).to_string());
        let mut subscribers: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (index, member) in members.iter().enumerate() {
            // Every version starts with the fields of version 0.
            let mut body = Decoder::new(member.metadata.slice(member.metadata.len().min(2)..));
            for topic in ConsumerProtocolSubscription::decode(&mut body, 0).unwrap_or_default().topics {
                subscribers.entry(topic.into()).or_default().push(index);
            }
        }
        self.counts.clear();
        let mut assignments = vec![ConsumerProtocolAssignment::default(); members.len()];
        for (topic, indexes) in subscribers {
            let count = self.partition_count(&topic).await?;
            let start = |rank: usize| (count / indexes.len() * rank + rank.min(count % indexes.len())) as i32;
            for (rank, index) in indexes.iter().enumerate() {
                assignments[*index].assigned_partitions.push(ConsumerProtocolAssignmentTopicPartition {
                    topic: (&topic).into(),
                    partitions: (start(rank)..start(rank + 1)).collect(),
                });
            }
            self.counts.insert(topic, count);
        }
        let assignments = members.into_iter().zip(assignments).map(|(member, assignment)| {
            Ok(SyncGroupRequestAssignment { member_id: member.member_id, assignment: encode(&assignment)? })
        });
        assignments.collect()
    }

    async fn partition_count(&self, topic: &str) -> Result<usize, Error> {
        match self.kafka.cluster_with(&[topic]).await {
            Err(error) if error.is_missing() => Ok(0),
            cluster => Ok(cluster?.topic(topic)?.partitions.len()),
        }
    }

    /// Sends heartbeats until the member must rejoin. It has its own connections, so it can run on another runtime.
    pub async fn heartbeat(mut self) -> Result<(), Error> {
        self.kafka = self.kafka.with_own_connections(self.kafka.client_id);
        let request = HeartbeatRequest {
            group_id: (&self.group).into(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            group_instance_id: None,
        };
        loop {
            for _ in 0..HEARTBEATS_PER_REFRESH {
                tokio::time::sleep(HEARTBEAT_INTERVAL).await;
                let sent = self.kafka.with_retries(|| async {
                    self.check(
                        self.kafka
                            .call(&self.kafka.coordinator(&self.group).await?, &request)
                            .await?
                            .error_code,
                    )
                });
                match sent.await {
                    Err(error) if requires_rejoin(&error) => return Ok(()),
                    result => result?,
                }
            }
            for (topic, count) in &self.counts {
                if self.partition_count(topic).await? != *count {
                    return Ok(());
                }
            }
        }
    }

    /// Commits the next offsets to read, by partition. Returns false if a rebalance prevented it.
    pub async fn commit(&self, offsets: &BTreeMap<i32, i64>) -> Result<bool, Error> {
        if offsets.is_empty() {
            return Ok(true);
        }
        let entry = |(&partition, &offset)| {
            ((self.topic.clone(), partition), Committed { offset, ..Committed::default() })
        };
        let offsets = offsets.iter().map(entry).collect();
        let committed = self.kafka.with_retries(|| async {
            let coordinator = self.kafka.at(self.kafka.coordinator(&self.group).await?);
            coordinator.commit_as(&self.group, &self.id, self.generation, &offsets).await
        });
        match committed.await {
            Err(error) if requires_rejoin(&error) => Ok(false),
            result => result.map(|()| true),
        }
    }

    /// Leaves the group. If that fails, the coordinator removes the member after its session timeout.
    pub async fn leave(self) {
        let members = vec![MemberIdentity { member_id: self.id, ..Default::default() }];
        let request = LeaveGroupRequest { group_id: (&self.group).into(), members, ..Default::default() };
        if let Ok(coordinator) = self.kafka.coordinator(&self.group).await {
            let _expires_anyway = self.kafka.call(&coordinator, &request).await;
        }
    }

    fn check(&self, code: ErrorCode) -> Result<(), Error> {
        check(code, None, format_args!("group {}", self.group))
    }
}

fn requires_rejoin(error: &Error) -> bool {
    let codes =
        [ErrorCode::REBALANCE_IN_PROGRESS, ErrorCode::ILLEGAL_GENERATION, ErrorCode::UNKNOWN_MEMBER_ID];
    matches!(error, Error::Kafka { code, .. } if codes.contains(code))
}

/// Version 0 of a consumer protocol message, after its version number.
fn encode(message: &impl Message) -> Result<Bytes, Error> {
    let mut encoder = Encoder::new();
    let chunks = message.encode(&mut encoder, 0).and_then(|()| encoder.finish());
    let chunks = chunks.map_err(|error| Error::Settings(format!("the request cannot be sent: {error}")))?;
    Ok([vec![0, 0], chunks.concat()].concat().into())
}
