//! Rebalances of a consumer group: from the first JoinGroup until every member has its assignment.
//!
//! The members are driven at full speed: each joins, and syncs, as soon as it can, without waiting for its next heartbeat.
use super::client::Client;
use super::coordinator::{self, OF_GROUP};
use super::meter::Meter;
use crate::figures::Figure;
use crate::server::Cluster;
use crate::workload::Plan;
use anyhow::{Context, Result, bail, ensure};
use kafka_wire::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse};
use kafka_wire::messages::leave_group::{LeaveGroupRequest, LeaveGroupResponse, MemberIdentity};
use kafka_wire::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment, SyncGroupResponse};
use kafka_wire::{ApiKey, Bytes, ErrorCode, Str};
use std::net::SocketAddr;
use std::time::Duration;

pub(super) const MEMBERS: usize = 100;
/// The minimum number of rebalances for a result.
const ROUNDS_MIN: u64 = 3;
const SESSION_TIMEOUT_MS: i32 = 45_000;
const REBALANCE_TIMEOUT_MS: i32 = 60_000;
const PROTOCOL_TYPE: &str = "consumer";
const PROTOCOL: &str = "range";
/// As large as the assignment of a few partitions.
const ASSIGNMENT: &[u8] = &[0; 64];
/// A coordinator may still be loading its groups.
const COORDINATOR_TRIES: usize = 500;
const PAUSE: Duration = Duration::from_millis(50);

/// The duration of one rebalance.
pub(super) const REBALANCE_MS: &str = "ms per rebalance";
/// Rebalances per second of server CPU time.
pub(super) const REBALANCES_PER_CPU: &str = "rebalances per server CPU-second";

/// A member with its connection.
struct Member {
    client: Client,
    id: Str,
}

/// A group.
struct Group {
    name: Str,
    members: Vec<Member>,
    generation: i32,
    rebalances: u64,
}

/// One run: a group forms, rebalances repeatedly, and leaves.
pub(super) fn run(cluster: &mut Cluster, plan: &Plan) -> Result<Vec<Figure>> {
    let name: Str = format!("group-{}", plan.turn).into();
    let coordinator = coordinator::find(cluster, OF_GROUP, &name)?;
    let mut group = Group::form(coordinator, name)?;
    let before = group.rebalances;
    let meter = Meter::now(cluster)?;
    while group.rebalances - before < ROUNDS_MIN || meter.elapsed(cluster) < plan.seconds {
        group.rebalance()?;
    }
    let (elapsed, cpu) = (meter.elapsed(cluster), meter.cpu(cluster)?);
    cluster.check()?;
    let rebalances = (group.rebalances - before) as f64;
    group.leave()?;
    Ok(vec![
        Figure::lower(REBALANCE_MS, elapsed.as_secs_f64() * 1e3 / rebalances),
        Figure::higher(REBALANCES_PER_CPU, rebalances / cpu.as_secs_f64()),
    ])
}

impl Group {
    /// Forms a stable group. The first member is briefly the only one. The others get their member IDs before they join, and a
    /// rebalance waits for every member that has an ID.
    fn form(coordinator: SocketAddr, name: Str) -> Result<Group> {
        let mut group = Group { name, members: Vec::new(), generation: 0, rebalances: 0 };
        group.add(coordinator)?;
        group.rebalance()?;
        while group.members.len() < MEMBERS {
            group.add(coordinator)?;
        }
        group.rebalance()?;
        Ok(group)
    }

    /// Adds a member that has its id and has not joined.
    fn add(&mut self, coordinator: SocketAddr) -> Result<()> {
        let mut client = Client::open(coordinator)?;
        for _ in 0..COORDINATOR_TRIES {
            if let Some(id) = self.request_member_id(&mut client)? {
                self.members.push(Member { client, id });
                return Ok(());
            }
            // A coordinator that is loading its groups briefly rejects requests.
            std::thread::sleep(PAUSE);
        }
        bail!("the coordinator gives no member id")
    }

    /// Requests a member ID (KIP-394); `None` if the coordinator is not ready.
    fn request_member_id(&self, client: &mut Client) -> Result<Option<Str>> {
        let response: JoinGroupResponse = client.call(ApiKey::JoinGroup, &self.join(&Str::default()))?;
        match response.error_code {
            ErrorCode::MEMBER_ID_REQUIRED => Ok(Some(response.member_id.detached())),
            error if error.is_retriable() => Ok(None),
            error => bail!("requesting a member id: {error:?}"),
        }
    }

    fn join(&self, member: &Str) -> JoinGroupRequest {
        // A changed subscription makes the group rebalance.
        let metadata = Bytes::copy_from_slice(&self.rebalances.to_be_bytes());
        JoinGroupRequest {
            group_id: self.name.clone(),
            session_timeout_ms: SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            member_id: member.clone(),
            protocol_type: PROTOCOL_TYPE.into(),
            protocols: vec![JoinGroupRequestProtocol { name: PROTOCOL.into(), metadata }],
            ..JoinGroupRequest::default()
        }
    }

    /// One rebalance of all members, from the first join to the last assignment.
    fn rebalance(&mut self) -> Result<()> {
        let leader = self.join_all()?;
        self.sync_all(leader)?;
        self.rebalances += 1;
        Ok(())
    }

    /// Sends JoinGroup for all members, and returns the index of the group leader.
    fn join_all(&mut self) -> Result<usize> {
        for at in 0..self.members.len() {
            let request = self.join(&self.members[at].id);
            self.members[at].client.send(ApiKey::JoinGroup, &request)?;
        }
        let count = self.members.len();
        let mut leader = None;
        for (at, member) in self.members.iter_mut().enumerate() {
            let response: JoinGroupResponse =
                member.client.receive::<JoinGroupRequest, _>(ApiKey::JoinGroup)?;
            ensure!(response.error_code == ErrorCode::NONE, "joining: {:?}", response.error_code);
            let known = at == 0 || response.generation_id == self.generation;
            ensure!(known, "generation {} while others are in {}", response.generation_id, self.generation);
            self.generation = response.generation_id;
            if response.leader == response.member_id {
                ensure!(
                    response.members.len() == count,
                    "a generation of {} members",
                    response.members.len()
                );
                leader = Some(at);
            }
        }
        leader.context("a generation has a leader")
    }

    /// Sends SyncGroup for all members. The group leader provides the assignments.
    fn sync_all(&mut self, leader: usize) -> Result<()> {
        let assignments: Vec<SyncGroupRequestAssignment> = self
            .members
            .iter()
            .map(|member| SyncGroupRequestAssignment {
                member_id: member.id.clone(),
                assignment: Bytes::from_static(ASSIGNMENT),
            })
            .collect();
        for (at, member) in self.members.iter_mut().enumerate() {
            let request = SyncGroupRequest {
                group_id: self.name.clone(),
                generation_id: self.generation,
                member_id: member.id.clone(),
                protocol_type: Some(PROTOCOL_TYPE.into()),
                protocol_name: Some(PROTOCOL.into()),
                assignments: if at == leader { assignments.clone() } else { Vec::new() },
                ..SyncGroupRequest::default()
            };
            member.client.send(ApiKey::SyncGroup, &request)?;
        }
        for member in &mut self.members {
            let response: SyncGroupResponse =
                member.client.receive::<SyncGroupRequest, _>(ApiKey::SyncGroup)?;
            let error = response.error_code;
            ensure!(error == ErrorCode::NONE, "requesting an assignment: {error:?}");
            ensure!(response.assignment == ASSIGNMENT, "an assignment for an unknown member");
        }
        Ok(())
    }

    /// All leave at once.
    fn leave(mut self) -> Result<()> {
        let identities = self
            .members
            .iter()
            .map(|member| MemberIdentity { member_id: member.id.clone(), ..MemberIdentity::default() });
        let request = LeaveGroupRequest {
            group_id: self.name.clone(),
            members: identities.collect(),
            ..LeaveGroupRequest::default()
        };
        let any = self.members.first_mut().context("a group has members")?;
        let response: LeaveGroupResponse = any.client.call(ApiKey::LeaveGroup, &request)?;
        ensure!(response.error_code == ErrorCode::NONE, "leaving: {:?}", response.error_code);
        Ok(())
    }
}
