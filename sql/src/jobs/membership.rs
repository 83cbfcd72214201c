//! A worker's membership in a job's consumer group. It uses the classic protocol, so that standard tools show its partitions and
//! lag.
//!
//! It is a static member (KIP-345), so that a restarted worker resumes immediately. Invariants: each partition is assigned to one
//! member per generation. A member rejects an assignment that was made for another plan or partition count.
use super::job::Plan;
use super::resources;
use crate::CLIENT_ID;
use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use client::Error;
use client::kafka::{Kafka, Partition, check};
use kafka_wire::messages::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolAssignmentTopicPartition, ConsumerProtocolSubscription,
};
use kafka_wire::messages::join_group::{JoinGroupRequestProtocol, JoinGroupResponse};
use kafka_wire::messages::leave_group::MemberIdentity;
use kafka_wire::messages::sync_group::SyncGroupRequestAssignment;
use kafka_wire::messages::{HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest};
use kafka_wire::{ErrorCode, Str, decode_prefixed, encode_prefixed};
use std::time::Duration;

/// The session timeout, after which a worker's partitions are reassigned.
const SESSION_MS: i32 = 10_000;
/// The rebalance timeout.
const REBALANCE_MS: i32 = 15_000;
const HEARTBEAT: Duration = Duration::from_millis(500);
/// The name of the assignor.
const ASSIGNOR: &str = "beside-leaders";

/// A member's identity in one generation.
#[derive(Clone, Debug)]
pub(super) struct Identity {
    pub(super) group: String,
    pub(super) worker: String,
    pub(super) member: Str,
    pub(super) generation: i32,
}

/// A member's assignment.
pub(super) struct Share {
    pub(super) identity: Identity,
    pub(super) partitions: Vec<i32>,
    /// The topic's partition count.
    pub(super) count: usize,
}

pub(super) struct Membership {
    kafka: Kafka,
    identity: Identity,
}

impl Membership {
    pub(super) fn new(kafka: &Kafka, job: &str, worker: &str) -> Membership {
        let identity = Identity {
            group: resources::group(job),
            worker: worker.to_owned(),
            member: Str::default(),
            generation: -1,
        };
        Membership { kafka: kafka.with_own_connections(CLIENT_ID), identity }
    }

    /// Joins the next generation.
    pub(super) async fn join(&mut self, plan: &Plan) -> Result<Share> {
        let assignment = loop {
            match self.try_to_join(plan).await.map_err(anyhow::Error::downcast) {
                Err(Ok(Error::Kafka {
                    code: ErrorCode::REBALANCE_IN_PROGRESS | ErrorCode::ILLEGAL_GENERATION,
                    ..
                })) => {}
                Err(Ok(Error::Kafka { code: ErrorCode::UNKNOWN_MEMBER_ID, .. }))
                    if !self.identity.member.is_empty() =>
                {
                    self.identity.member = Str::default();
                }
                Err(Ok(error)) => return Err(error.into()),
                Err(Err(error)) => return Err(error),
                Ok(assignment) => break assignment,
            }
        };
        let (_, assignment) = decode_prefixed::<ConsumerProtocolAssignment>(assignment).unwrap_or_default();
        let count = crate::topic::partitions(&self.kafka, &plan.inputs[0]).await?.len();
        let fits = assignment.user_data == Some(purpose(plan, count));
        if !fits {
            self.leave().await;
        }
        ensure!(fits, "the job or its topic changed after partitions were assigned; rebalancing");
        let partitions =
            assignment.assigned_partitions.into_iter().flat_map(|topic| topic.partitions).collect();
        Ok(Share { identity: self.identity.clone(), partitions, count })
    }

    async fn try_to_join(&mut self, plan: &Plan) -> Result<Bytes> {
        let (kafka, Identity { group, worker, .. }) = (&self.kafka, self.identity.clone());
        let subject = &format!("group {group}");
        let subscription = ConsumerProtocolSubscription {
            topics: plan.inputs.iter().map(Into::into).collect(),
            ..Default::default()
        };
        let request = JoinGroupRequest {
            group_id: (&group).into(),
            session_timeout_ms: SESSION_MS,
            rebalance_timeout_ms: REBALANCE_MS,
            member_id: self.identity.member.clone(),
            group_instance_id: Some((&worker).into()),
            protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol {
                name: ASSIGNOR.into(),
                metadata: encode_prefixed(&subscription, 0)?,
            }],
            ..Default::default()
        };
        let joining = kafka.with_retries(|| async {
            let coordinator = kafka.coordinator(&group).await?;
            let joined = kafka.call(&coordinator, &request).await?;
            check(joined.error_code, None, subject).map(|()| (coordinator, joined))
        });
        let (coordinator, joined) = joining.await?;
        (self.identity.member, self.identity.generation) = (joined.member_id.clone(), joined.generation_id);
        let request = SyncGroupRequest {
            assignments: if joined.leader == joined.member_id {
                assignments(kafka, plan, &joined).await?
            } else {
                Vec::new()
            },
            group_id: (&group).into(),
            generation_id: joined.generation_id,
            member_id: joined.member_id,
            group_instance_id: Some((&worker).into()),
            ..Default::default()
        };
        let synced = kafka.call(&coordinator, &request).await?;
        Ok(check(synced.error_code, None, subject).map(|()| synced.assignment)?)
    }

    /// Sends heartbeats until the generation ends.
    pub(super) fn heartbeats(&self) -> impl Future<Output = ()> + Send + use<> {
        let (kafka, Identity { group, worker, member, generation }) =
            (self.kafka.clone(), self.identity.clone());
        let request = HeartbeatRequest {
            group_id: (&group).into(),
            generation_id: generation,
            member_id: member,
            group_instance_id: Some(worker.into()),
        };
        async move {
            let beat = || async {
                check(kafka.call(&kafka.coordinator(&group).await?, &request).await?.error_code, None, &group)
            };
            while kafka.with_retries(beat).await.is_ok() {
                tokio::time::sleep(HEARTBEAT).await;
            }
        }
    }

    /// Leaves the group. If that fails, the session expires.
    pub(super) async fn leave(&mut self) {
        let Identity { group, worker, member, .. } = &mut self.identity;
        let members = vec![MemberIdentity {
            member_id: std::mem::take(member),
            group_instance_id: Some((&*worker).into()),
            ..Default::default()
        }];
        if let Ok(coordinator) = self.kafka.coordinator(group).await {
            let _expires_anyway = self
                .kafka
                .call(
                    &coordinator,
                    &LeaveGroupRequest { group_id: (&*group).into(), members, ..Default::default() },
                )
                .await;
        }
    }
}

/// The plan and partition count that an assignment is valid for.
fn purpose(plan: &Plan, count: usize) -> Bytes {
    format!("{} {count} {}", plan.inputs[0], plan.is_stateful).into()
}

async fn assignments(
    kafka: &Kafka,
    plan: &Plan,
    joined: &JoinGroupResponse,
) -> Result<Vec<SyncGroupRequestAssignment>> {
    let cluster = kafka.cluster_with(&[&plan.inputs[0]]).await?;
    let partitions = &cluster.topic(&plan.inputs[0])?.partitions;
    let mut members: Vec<_> = joined.members.iter().collect();
    members.sort_unstable_by_key(|member| member.group_instance_id.as_deref());
    let nodes: Vec<Option<i32>> =
        members.iter().map(|it| it.group_instance_id.as_deref()?.parse().ok()).collect();
    let shares =
        assign_partitions(partitions, &nodes, plan.is_stateful).context("the group has no members")?;
    let assignment = |share| ConsumerProtocolAssignment {
        assigned_partitions: vec![ConsumerProtocolAssignmentTopicPartition {
            topic: (&plan.inputs[0]).into(),
            partitions: share,
        }],
        user_data: Some(purpose(plan, partitions.len())),
    };
    let each = members.iter().zip(shares);
    each.map(|(it, share)| {
        Ok(SyncGroupRequestAssignment {
            member_id: it.member_id.clone(),
            assignment: encode_prefixed(&assignment(share), 0)?,
        })
    })
    .collect()
}

/// Assigns partitions to members, given the node of each member. A partition goes to the member on its leader's node, as long as
/// the assignment stays balanced. With `is_whole`, all go to the member on the first partition's leader, which spreads jobs like
/// leaders.
fn assign_partitions(
    partitions: &[Partition],
    nodes: &[Option<i32>],
    is_whole: bool,
) -> Option<Vec<Vec<i32>>> {
    let mut shares = vec![Vec::new(); nodes.len()];
    let beside = |partition: &Partition| nodes.iter().position(|node| *node == Some(partition.leader));
    if is_whole {
        *shares.get_mut(partitions.first().and_then(beside).unwrap_or(0))? =
            partitions.iter().map(|it| it.index).collect();
        return Some(shares);
    }
    let (most, mut left) = (partitions.len().div_ceil(nodes.len().max(1)), Vec::new());
    for partition in partitions {
        match beside(partition).filter(|member| shares[*member].len() < most) {
            Some(member) => shares[member].push(partition.index),
            None => left.push(partition.index),
        }
    }
    for index in left {
        shares.iter_mut().min_by_key(|share| share.len())?.push(index);
    }
    Some(shares)
}
