//! The pause of a producer with `acks=all` when the leader of its partition fails.
//!
//! That node never leads the metadata quorum. A failure of both leaders at once takes longer, so both sides must get the same case.
use super::client::Client;
use super::topic::{Topic, describe, first, request_creation_of};
use super::write::{Leader, Write};
use super::{HALF, ONE};
use crate::failover::{self, Fault, Writer};
use crate::figures::{Figure, PAUSE_MS};
use crate::network::REMOTE;
use crate::server::{Cluster, Kind};
use crate::workload::{Plan, ROUNDS, Workload};
use anyhow::{Context as _, Result, ensure};
use base::Clock as _;
use kafka_wire::messages::create_topics::{CreatableReplicaAssignment, CreatableTopic};
use kafka_wire::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumRequestPartitionData, DescribeQuorumRequestTopicData,
    DescribeQuorumResponse,
};
use kafka_wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use kafka_wire::messages::metadata::MetadataResponsePartition;
use kafka_wire::{ApiKey, Bytes, ErrorCode, Uuid};
use log::BatchBuilder;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

const ROW: &str = "produce pause when a leader's host goes silent";
/// The timeout for connections and responses, which is also that of the ZooKeeper client.
const TIMEOUT: Duration = Duration::from_millis(500);
/// Far more than a run writes.
const FETCH_BYTES: i32 = 8 << 20;
/// A batch starts with its offset, its length and its leader epoch. The broker does not change the rest.
const LENGTH_END: usize = 12;
const CONTENT_START: usize = 16;

pub(super) fn workloads() -> [Workload; 3] {
    let [killed, frozen, isolated] = failover::workloads("produce", Kind::Kafka, run);
    [killed, frozen, isolated.rounds(ROUNDS).goal(ROW, PAUSE_MS, HALF)]
}

fn run(cluster: &mut Cluster, plan: &Plan, fault: Fault) -> Result<Vec<Figure>> {
    let (name, nodes) = (format!("failover-{}", plan.turn), cluster.kafka().len());
    let (controller, _) = cluster.until(crate::now_us(cluster.clock()), quorum_leader)?;
    let (leader, bootstrap) = ((controller + 1) % nodes, cluster.kafka()[controller]);
    let broker_ids = (leader..leader + nodes).map(|node| (node % nodes) as i32 + 1).collect();
    let topic = CreatableTopic {
        name: name.as_str().into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![CreatableReplicaAssignment { partition_index: 0, broker_ids }],
        configs: Vec::new(),
    };
    request_creation_of(&mut Client::open(bootstrap)?, topic)?;
    let topic = Topic::wait(cluster, &name, ONE)?;
    let mut producer = Producer {
        name: &name,
        topic_id: topic.id,
        bootstrap,
        brokers: cluster.kafka().to_vec(),
        timestamp: cluster.clock().wall_ms(),
        leader: None,
        attempts: 0,
        acknowledged: Vec::new(),
    };
    let leads = |cluster: &Cluster, node: usize| {
        Ok(node_of(partition(cluster.kafka()[node], &name)?.leader_id)? == node)
    };
    let figures = failover::measure(cluster, plan, (fault, leader), &leads, &mut producer)?;
    cluster.until(crate::now_us(cluster.clock()), |_| {
        ensure!(
            partition(bootstrap, &name)?.isr_nodes.len() == nodes,
            "the failed node did not rejoin the ISR"
        );
        Ok(())
    })?;
    topic.delete(cluster)?;
    Ok(figures)
}

/// The index of the node with a broker ID.
fn node_of(broker_id: i32) -> Result<usize> {
    usize::try_from(broker_id - 1).context("there is no leader")
}

fn quorum_leader(cluster: &Cluster) -> Result<usize> {
    let partitions = vec![DescribeQuorumRequestPartitionData { partition_index: 0 }];
    let topics = vec![DescribeQuorumRequestTopicData { topic_name: "__cluster_metadata".into(), partitions }];
    let response: DescribeQuorumResponse =
        Client::open(first(cluster)?)?.call(ApiKey::DescribeQuorum, &DescribeQuorumRequest { topics })?;
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let quorum = partitions.find(|partition| partition.error_code == ErrorCode::NONE);
    node_of(quorum.with_context(|| format!("describing the quorum: {response:?}"))?.leader_id)
}

/// A node's metadata for the only partition of a topic.
fn partition(address: SocketAddr, name: &str) -> Result<MetadataResponsePartition> {
    describe(&mut Client::open(address)?, name)?.topic.partitions.pop().context("the topic has no partition")
}

/// Writes one record per attempt, whose value is the attempt's number. After an error or a timeout, it looks up the leader again.
struct Producer<'a> {
    name: &'a str,
    topic_id: Uuid,
    /// A node that does not fail.
    bootstrap: SocketAddr,
    brokers: Vec<SocketAddr>,
    timestamp: i64,
    leader: Option<Leader>,
    attempts: u64,
    /// The offsets and batches of the acknowledged writes.
    acknowledged: Vec<(i64, Bytes)>,
}

impl Producer<'_> {
    /// Connects through the delayed link, so that an isolated leader is unreachable for the producer too.
    fn connect(&self) -> Result<Leader> {
        let node = node_of(partition(self.bootstrap, self.name)?.leader_id)?;
        let port = self.brokers.get(node).context("the leader is not a node")?.port();
        Ok(Leader { topic_id: self.topic_id, client: Client::open_within((REMOTE, port).into(), TIMEOUT)? })
    }
}

impl Writer for Producer<'_> {
    fn write(&mut self) -> Result<()> {
        let mut leader = self.leader.take().map_or_else(|| self.connect(), Ok)?;
        self.attempts += 1;
        let write = Write { name: self.name.into(), records: batch(0, self.timestamp, self.attempts)? };
        self.acknowledged.push((write.send(&mut leader)?, write.records));
        self.leader = Some(leader);
        Ok(())
    }

    fn verify(&self, cluster: &Cluster, node: usize) -> Result<()> {
        let partitions =
            vec![FetchPartition { partition_max_bytes: FETCH_BYTES, ..FetchPartition::default() }];
        let topics = vec![FetchTopic { topic: self.name.into(), topic_id: self.topic_id, partitions }];
        let request = FetchRequest { topics, ..FetchRequest::default() };
        let response: FetchResponse = Client::open(cluster.kafka()[node])?.call(ApiKey::Fetch, &request)?;
        let fetched = response.responses.iter().flat_map(|topic| &topic.partitions).next();
        let fetched = fetched.context("the response lacks the partition")?;
        ensure!(fetched.error_code == ErrorCode::NONE, "reading the records back: {:?}", fetched.error_code);
        check(
            &self.acknowledged,
            &fetched.records.as_ref().context("the response has no records")?.to_bytes(),
        )
    }
}

fn batch(offset: i64, timestamp: i64, attempt: u64) -> Result<Bytes> {
    let mut builder = BatchBuilder::new(offset);
    builder.append(timestamp, None, Some(&attempt.to_be_bytes()), &[])?;
    Ok(builder.build()?.to_bytes())
}

/// Fails unless the log has each acknowledged batch at its offset. It may have others too.
fn check(acknowledged: &[(i64, Bytes)], mut log: &[u8]) -> Result<()> {
    let mut found = HashMap::new();
    while let Some(header) = log.get(..LENGTH_END) {
        let offset = i64::from_be_bytes(header[..8].try_into()?);
        let end = LENGTH_END + u32::from_be_bytes(header[8..].try_into()?) as usize;
        found.insert(offset, log.get(CONTENT_START..end).context("a batch is incomplete")?);
        log = &log[end..];
    }
    let lost =
        acknowledged.iter().filter(|(offset, batch)| found.get(offset) != Some(&&batch[CONTENT_START..]));
    let lost: Vec<i64> = lost.map(|(offset, _)| *offset).collect();
    ensure!(lost.is_empty(), "acknowledged records are lost at the offsets {lost:?}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_or_replaced_record_is_a_loss() {
        let log = |attempts: &[u64]| {
            let batches =
                attempts.iter().zip(0..).map(|(attempt, offset)| batch(offset, 7, *attempt).unwrap());
            batches.collect::<Vec<_>>().concat()
        };
        let acknowledged = [(0, batch(0, 7, 1).unwrap()), (2, batch(0, 7, 3).unwrap())];
        assert!(check(&acknowledged, &log(&[1, 2, 3])).is_ok());
        for attempts in [&[1, 2][..], &[1, 2, 4], &[1, 3], &[]] {
            assert!(check(&acknowledged, &log(attempts)).is_err(), "{attempts:?}");
        }
    }
}
