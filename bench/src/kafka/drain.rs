//! The latency of `acks=all` writes while one of four nodes is drained with the default throttle, against the same writes before.
//!
//! Every partition has its own open-loop producer, and latency counts from the scheduled time. So leader changes,
//! retries and the partitions that move are all part of the result.
use super::client::Client;
use super::consume::Consume;
use super::meter::histogram;
use super::payload::Template;
use super::produce::Produce;
use super::topic::{Topic, describe, first, request_creation};
use super::write::{Leader, Write};
use super::{ALL, TWICE, base};
use crate::figures::{Figure, P99_US, TOOK_MS};
use crate::server::{Cluster, Kind};
use crate::workload::{Baseline, ROUNDS_SLOW, State, Workload};
use anyhow::{Context as _, Result, bail, ensure};
use kafka_wire::ApiKey;
use kafka_wire::messages::alter_partition_reassignments::balancer_action;
use kafka_wire::messages::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

const ROW: &str = "produce p99 during a drain";
const USUAL: Baseline = Baseline { name: "before the drain", figure: "p99 us before the drain" };
const BROKER_RESOURCE: i8 = 4;
const NODES: usize = 4;
const REPLICATION_FACTOR: usize = 3;
/// Each topic has one partition, filled with 128 MiB.
const TOPICS: usize = 8;
const FILL_BYTES: u64 = 128 << 20;
/// The interval between two writes of one producer.
const CADENCE_US: u64 = 8_000;
const BASELINE_TIME: Duration = Duration::from_secs(8);
const RETRY: Duration = Duration::from_millis(1);
const POLL: Duration = Duration::from_millis(100);
const TIMEOUT_US: u64 = 120_000_000;

pub(super) fn workload() -> Workload {
    Workload::new("kafka/drain/16KiB-batches/4nodes", Kind::Zoolog, NODES, |cluster, _| run(cluster))
        .state(State::Fresh)
        .rounds(ROUNDS_SLOW)
        .goal_by(USUAL, ROW, P99_US, TWICE)
}

fn run(cluster: &Cluster) -> Result<Vec<Figure>> {
    let mut client = Client::open(first(cluster)?)?;
    // The nodes share the host's disk, which may be too full for the default limits.
    client.set_config(BROKER_RESOURCE, "", "balancer.disk.threshold.percent", "100")?;
    let topics: Vec<String> = (0..TOPICS).map(|index| format!("drain{index}")).collect();
    for topic in &topics {
        request_creation(&mut client, REPLICATION_FACTOR, topic, 1)?;
        fill(cluster, topic)?;
    }
    // Writeback of the 3 GiB above would stall whichever phase it falls into.
    ensure!(std::process::Command::new("sync").status()?.success(), "sync failed");
    let usual = p99_during(cluster, &topics, || {
        std::thread::sleep(BASELINE_TIME);
        Ok(())
    })?;
    let started_us = crate::now_us(cluster.clock());
    let draining = p99_during(cluster, &topics, || drain(cluster, &mut client, &topics))?;
    let took_ms = (crate::now_us(cluster.clock()) - started_us) as f64 / 1000.0;
    Ok(vec![
        Figure::lower(P99_US, draining),
        Figure::lower(USUAL.figure, usual),
        Figure::lower(TOOK_MS, took_ms),
    ])
}

fn fill(cluster: &Cluster, name: &str) -> Result<()> {
    let topic = Topic::wait(cluster, name, 1)?;
    let produce = Produce { producers: 1, ..base(ALL) };
    let template = Template::with_bytes(cluster.clock(), produce.payload, produce.batch_bytes)?;
    Consume { produce, readers: 1 }.fill(cluster, &topic, &template, FILL_BYTES)
}

/// Drains the leader of the first topic and waits until it holds no replica.
fn drain(cluster: &Cluster, client: &mut Client, topics: &[String]) -> Result<()> {
    let node_id = describe(client, &topics[0])?
        .topic
        .partitions
        .first()
        .context("the topic has no partition")?
        .leader_id;
    let request = AlterPartitionReassignmentsRequest {
        balancer_action: balancer_action::DRAIN,
        node_id,
        ..Default::default()
    };
    let response: AlterPartitionReassignmentsResponse =
        client.call(ApiKey::AlterPartitionReassignments, &request)?;
    ensure!(response.is_action_applied, "the drain was rejected: {response:?}");
    let deadline_us = crate::now_us(cluster.clock()) + TIMEOUT_US;
    for topic in topics {
        while describe(client, topic)?.topic.partitions.iter().any(|it| it.replica_nodes.contains(&node_id)) {
            ensure!(crate::now_us(cluster.clock()) < deadline_us, "{topic} did not move");
            std::thread::sleep(POLL);
        }
    }
    Ok(())
}

fn p99_during(cluster: &Cluster, topics: &[String], work: impl FnOnce() -> Result<()>) -> Result<f64> {
    let (done, start_us) = (&AtomicBool::new(false), crate::now_us(cluster.clock()));
    let produce = |topic: &str, mut due_us: u64| {
        let (write, mut leader, mut latencies) = (Write::new(cluster, topic)?, None, histogram()?);
        while !done.load(Relaxed) {
            std::thread::sleep(Duration::from_micros(due_us.saturating_sub(crate::now_us(cluster.clock()))));
            send(cluster, &write, &mut leader)?;
            latencies.saturating_record(crate::now_us(cluster.clock()).saturating_sub(due_us));
            due_us += CADENCE_US;
        }
        Ok(latencies)
    };
    std::thread::scope(|scope| {
        let schedule = topics.iter().zip((start_us..).step_by(CADENCE_US as usize / TOPICS));
        let producers: Vec<_> =
            schedule.map(|(topic, due_us)| scope.spawn(move || produce(topic, due_us))).collect();
        let result = work();
        done.store(true, Relaxed);
        let mut latencies = histogram()?;
        for producer in producers {
            latencies.add(producer.join().unwrap_or_else(|_| bail!("a producer panicked"))?)?;
        }
        result.map(|()| latencies.value_at_quantile(0.99) as f64)
    })
}

/// Writes until the batch is acknowledged, following leader changes.
fn send(cluster: &Cluster, write: &Write, leader: &mut Option<Leader>) -> Result<()> {
    let deadline_us = crate::now_us(cluster.clock()) + TIMEOUT_US;
    loop {
        let connection = leader.take().map_or_else(|| write.find_leader(cluster, 0), Ok);
        match connection.and_then(|mut connection| write.send(&mut connection).map(|_| connection)) {
            Ok(connection) => {
                *leader = Some(connection);
                return Ok(());
            }
            Err(error) if crate::now_us(cluster.clock()) > deadline_us => return Err(error),
            Err(_) => std::thread::sleep(RETRY),
        }
    }
}
