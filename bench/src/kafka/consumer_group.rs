//! Rebalance time with the consumer protocol (KIP-848): from a member joining or leaving until every partition has its new owner.
//!
//! The members are driven at full speed: each sends its next heartbeat as soon as all have the response to the previous one.
use super::client::Client;
use super::coordinator::{self, OF_GROUP, with_retries};
use super::group::{MEMBERS, REBALANCE_MS, REBALANCES_PER_CPU};
use super::meter::Meter;
use super::topic::Topic;
use crate::figures::Figure;
use crate::server::Cluster;
use crate::workload::Plan;
use anyhow::{Result, bail, ensure};
use kafka_wire::messages::consumer_group_heartbeat::TopicPartitions;
use kafka_wire::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use kafka_wire::{ApiKey, ErrorCode, Str};

const PARTITIONS: usize = 2 * MEMBERS;
const REBALANCE_TIMEOUT_MS: i32 = 60_000;
/// The rounds of heartbeats after which a group is considered unable to stabilize.
const ROUNDS_MAX: usize = 10_000;
/// The epochs with which a member joins and leaves.
const JOIN: i32 = 0;
const LEAVE: i32 = -1;

/// A member with its connection.
struct Member {
    client: Client,
    /// Its next heartbeat, which contains only changed fields.
    heartbeat: ConsumerGroupHeartbeatRequest,
    owned: usize,
}

/// One run: a group forms, its last member repeatedly leaves and rejoins, and all leave.
pub(super) fn run(cluster: &mut Cluster, plan: &Plan) -> Result<Vec<Figure>> {
    let (topic, _) = Topic::get_or_create(cluster, "assigned", PARTITIONS)?;
    let name: Str = format!("consumer-group-{}", plan.turn).into();
    let coordinator = coordinator::find(cluster, OF_GROUP, &name)?;
    let mut members = Vec::new();
    for number in 0..MEMBERS {
        let member_id = format!("member-{number}").into();
        let heartbeat =
            ConsumerGroupHeartbeatRequest { group_id: name.clone(), member_id, ..Default::default() };
        members.push(Member { client: Client::open(coordinator)?, heartbeat, owned: 0 });
        members[number].join(&topic)?;
    }
    settle(&mut members)?;
    let (meter, mut rebalances) = (Meter::now(cluster)?, 0.0);
    while meter.elapsed(cluster) < plan.seconds {
        members[MEMBERS - 1].leave()?;
        settle(&mut members[..MEMBERS - 1])?;
        members[MEMBERS - 1].join(&topic)?;
        settle(&mut members)?;
        rebalances += 2.0;
    }
    let (elapsed, cpu) = (meter.elapsed(cluster), meter.cpu(cluster)?);
    members.iter_mut().try_for_each(Member::leave)?;
    Ok(vec![
        Figure::lower(REBALANCE_MS, elapsed.as_secs_f64() * 1e3 / rebalances),
        Figure::higher(REBALANCES_PER_CPU, rebalances / cpu.as_secs_f64()),
    ])
}

/// Sends rounds of heartbeats until all members have the same epoch and an even share of the partitions.
fn settle(members: &mut [Member]) -> Result<()> {
    for _ in 0..ROUNDS_MAX {
        for member in members.iter_mut() {
            member.client.send(ApiKey::ConsumerGroupHeartbeat, &member.heartbeat)?;
        }
        for member in members.iter_mut() {
            let response =
                member.client.receive::<ConsumerGroupHeartbeatRequest, _>(ApiKey::ConsumerGroupHeartbeat)?;
            member.take(response)?;
        }
        let (epoch, share) = (members[0].heartbeat.member_epoch, PARTITIONS / members.len());
        if members.iter().all(|member| member.heartbeat.member_epoch == epoch && member.owned >= share)
            && members.iter().map(|member| member.owned).sum::<usize>() == PARTITIONS
        {
            return Ok(());
        }
    }
    bail!("the group does not settle")
}

impl Member {
    fn join(&mut self, topic: &Topic) -> Result<()> {
        let request = ConsumerGroupHeartbeatRequest {
            member_epoch: JOIN,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            subscribed_topic_names: Some(vec![topic.name.clone()]),
            topic_partitions: Some(Vec::new()),
            ..self.heartbeat.clone()
        };
        let response = with_retries("joining", || {
            let response: ConsumerGroupHeartbeatResponse =
                self.client.call(ApiKey::ConsumerGroupHeartbeat, &request)?;
            Ok((response.error_code, response))
        })?;
        self.take(response)
    }

    fn leave(&mut self) -> Result<()> {
        (self.heartbeat.member_epoch, self.owned) = (LEAVE, 0);
        let response = self.client.call(ApiKey::ConsumerGroupHeartbeat, &self.heartbeat)?;
        self.take(response)
    }

    /// Handles a response. A new assignment is acknowledged by the next heartbeat.
    fn take(&mut self, response: ConsumerGroupHeartbeatResponse) -> Result<()> {
        ensure!(response.error_code == ErrorCode::NONE, "a heartbeat: {:?}", response.error_code);
        let assigned: Option<Vec<TopicPartitions>> =
            response.assignment.map(|assignment| assignment.topic_partitions);
        if let Some(topics) = &assigned {
            self.owned = topics.iter().map(|topic| topic.partitions.len()).sum();
        }
        (self.heartbeat.member_epoch, self.heartbeat.topic_partitions) = (response.member_epoch, assigned);
        Ok(())
    }
}
