//! The duration of a rebalance of a classic consumer group, from the first JoinGroup request to the last SyncGroup response.
//!
//! All members rejoin at once. Real consumers learn of a rebalance from their next heartbeat, which adds the same interval on both sides.
use super::CLUSTER;
use super::client::Client;
use super::meter::{Meter, histogram};
use super::topic::{first, node_at};
use crate::figures::{Figure, P50_US, PER_CPU_SECOND};
use crate::server::{Cluster, Kind};
use crate::workload::{Plan, Workload};
use anyhow::{Context as _, Result, ensure};
use kafka_wire::messages::describe_groups::{DescribeGroupsRequest, DescribeGroupsResponse};
use kafka_wire::messages::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_wire::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse};
use kafka_wire::messages::leave_group::{LeaveGroupRequest, LeaveGroupResponse, MemberIdentity};
use kafka_wire::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment, SyncGroupResponse};
use kafka_wire::{ApiKey, Bytes, ErrorCode, Str};
use std::net::SocketAddr;

const MEMBERS: usize = 100;
/// The subscribed topic. The coordinator of a classic group does not look it up.
const TOPIC: &str = "rebalance";
/// The defaults of the Java consumer.
const SESSION_TIMEOUT_MS: i32 = 45_000;
const REBALANCE_TIMEOUT_MS: i32 = 300_000;
const PROTOCOL_TYPE: &str = "consumer";
const ASSIGNOR: &str = "range";

pub(super) fn workload() -> Workload {
    Workload::new(format!("kafka/rebalance/{MEMBERS}-consumers/3nodes"), Kind::Kafka, CLUSTER, run)
}

fn run(cluster: &mut Cluster, plan: &Plan) -> Result<Vec<Figure>> {
    let mut group = Group::form(cluster, format!("rebalance-{}", plan.turn).into())?;
    let (meter, mut latencies) = (Meter::start(cluster)?, histogram()?);
    while latencies.is_empty() || meter.elapsed(cluster) < plan.seconds {
        let begun_us = crate::now_us(cluster.clock());
        (0..MEMBERS).try_for_each(|member| group.join(member))?;
        group.complete()?;
        latencies.saturating_record(crate::now_us(cluster.clock()) - begun_us);
    }
    let cpu = meter.cpu(cluster)?;
    group.leave()?;
    Ok(vec![
        Figure::lower(P50_US, latencies.value_at_quantile(0.5) as f64),
        Figure::higher(PER_CPU_SECOND, latencies.len() as f64 / cpu.as_secs_f64()),
    ])
}

struct Group {
    name: Str,
    generation: i32,
    /// The connection and the ID of each member.
    members: Vec<(Client, Str)>,
}

impl Group {
    /// Returns a stable group with all members.
    fn form(cluster: &mut Cluster, name: Str) -> Result<Group> {
        let mut group = Group { name, generation: 0, members: Vec::new() };
        // The first attempts may find a coordinator that is still loading.
        let (address, _) = cluster.until(crate::now_us(cluster.clock()), |cluster| {
            let address = coordinator(cluster, &group.name)?;
            group.add_member(address).map(|()| address)
        })?;
        group.join(0)?;
        group.complete()?;
        // The next rebalance cannot end before the first member rejoins, which it does once the others have joined.
        for member in 1..MEMBERS {
            group.add_member(address)?;
            group.join(member)?;
        }
        let request = DescribeGroupsRequest { groups: vec![group.name.clone()], ..Default::default() };
        cluster.until(crate::now_us(cluster.clock()), |_| {
            let response: DescribeGroupsResponse =
                Client::open(address)?.call(ApiKey::DescribeGroups, &request)?;
            let joined: usize = response.groups.iter().map(|it| it.members.len()).sum();
            ensure!(joined == MEMBERS, "{joined} of {MEMBERS} members have joined");
            Ok(())
        })?;
        group.join(0)?;
        group.complete()?;
        Ok(group)
    }

    /// Connects a member and obtains its ID.
    fn add_member(&mut self, coordinator: SocketAddr) -> Result<()> {
        let mut client = Client::open(coordinator)?;
        let response: JoinGroupResponse =
            client.call(ApiKey::JoinGroup, &self.join_request(Str::default()))?;
        ensure!(response.error_code == ErrorCode::MEMBER_ID_REQUIRED, "joining: {:?}", response.error_code);
        self.members.push((client, response.member_id));
        Ok(())
    }

    fn join_request(&self, member_id: Str) -> JoinGroupRequest {
        JoinGroupRequest {
            group_id: self.name.clone(),
            session_timeout_ms: SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            member_id,
            protocol_type: PROTOCOL_TYPE.into(),
            protocols: vec![JoinGroupRequestProtocol {
                name: ASSIGNOR.into(),
                metadata: subscription(self.generation),
            }],
            ..JoinGroupRequest::default()
        }
    }

    /// Sends a member's JoinGroup request.
    fn join(&mut self, member: usize) -> Result<()> {
        let request = self.join_request(self.members[member].1.clone());
        self.members[member].0.send(ApiKey::JoinGroup, &request)
    }

    /// Completes the rebalance that all members have joined, and checks that each gets its assignment of the next generation.
    fn complete(&mut self) -> Result<()> {
        let (previous, count) = (self.generation, self.members.len());
        self.generation += 1;
        let assigned = |(index, (_, id)): (usize, &(Client, Str))| SyncGroupRequestAssignment {
            member_id: id.clone(),
            assignment: assignment(index, previous),
        };
        let mut assignments: Vec<_> = self.members.iter().enumerate().map(assigned).collect();
        for (client, id) in &mut self.members {
            let joined: JoinGroupResponse = client.receive::<JoinGroupRequest, _>(ApiKey::JoinGroup)?;
            ensure!(joined.error_code == ErrorCode::NONE, "joining: {:?}", joined.error_code);
            ensure!(
                joined.generation_id == self.generation,
                "generation {} after {previous}",
                joined.generation_id
            );
            let is_leader = joined.leader == *id;
            ensure!(
                !is_leader || joined.members.len() == count,
                "the leader sees {} members",
                joined.members.len()
            );
            let request = SyncGroupRequest {
                group_id: self.name.clone(),
                generation_id: self.generation,
                member_id: id.clone(),
                group_instance_id: None,
                protocol_type: Some(PROTOCOL_TYPE.into()),
                protocol_name: Some(ASSIGNOR.into()),
                assignments: if is_leader { std::mem::take(&mut assignments) } else { Vec::new() },
            };
            client.send(ApiKey::SyncGroup, &request)?;
        }
        for (index, (client, _)) in self.members.iter_mut().enumerate() {
            let synced: SyncGroupResponse = client.receive::<SyncGroupRequest, _>(ApiKey::SyncGroup)?;
            ensure!(synced.assignment == assignment(index, previous), "a wrong assignment: {synced:?}");
        }
        Ok(())
    }

    fn leave(mut self) -> Result<()> {
        let members =
            self.members.iter().map(|(_, id)| MemberIdentity { member_id: id.clone(), ..Default::default() });
        let request =
            LeaveGroupRequest { group_id: self.name, members: members.collect(), ..Default::default() };
        let response: LeaveGroupResponse = self.members[0].0.call(ApiKey::LeaveGroup, &request)?;
        ensure!(response.error_code == ErrorCode::NONE, "leaving: {:?}", response.error_code);
        Ok(())
    }
}

fn coordinator(cluster: &Cluster, group: &Str) -> Result<SocketAddr> {
    let request = FindCoordinatorRequest { coordinator_keys: vec![group.clone()], ..Default::default() };
    let response: FindCoordinatorResponse =
        Client::open(first(cluster)?)?.call(ApiKey::FindCoordinator, &request)?;
    let node = response.coordinators.first().and_then(|it| node_at(cluster, it.port));
    Ok(cluster.kafka()[node.with_context(|| format!("finding the coordinator: {response:?}"))?])
}

/// A subscription to the topic. Its user data changes with the generation, so that every JoinGroup request starts a rebalance.
fn subscription(generation: i32) -> Bytes {
    consumer_message(&[], generation)
}

/// The assignment of one partition.
fn assignment(partition: usize, generation: i32) -> Bytes {
    consumer_message(&[1_i32.to_be_bytes(), (partition as i32).to_be_bytes()].concat(), generation)
}

/// Version 0 of both messages of the consumer protocol: an array with the topic and its fields, and four bytes of user data.
fn consumer_message(topic_fields: &[u8], user_data: i32) -> Bytes {
    let topics =
        [&1_i32.to_be_bytes()[..], &(TOPIC.len() as i16).to_be_bytes(), TOPIC.as_bytes(), topic_fields]
            .concat();
    [&0_i16.to_be_bytes()[..], &topics, &4_i32.to_be_bytes(), &user_data.to_be_bytes()].concat().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_messages_follow_the_consumer_protocol() {
        assert_eq!(&subscription(7)[..], b"\0\0\0\0\0\x01\0\x09rebalance\0\0\0\x04\0\0\0\x07");
        assert_eq!(
            &assignment(3, 7)[..],
            b"\0\0\0\0\0\x01\0\x09rebalance\0\0\0\x01\0\0\0\x03\0\0\0\x04\0\0\0\x07"
        );
    }
}
