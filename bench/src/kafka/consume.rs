//! The throughput of readers that consume existing data from the beginning (catch-up).
//!
//! Like Kafka's consumer, a reader has a connection to every node that leads a partition.
use super::ALL;
use super::client::Client;
use super::consumer::Consumer;
use super::meter::Meter;
use super::payload::Template;
use super::produce::{Produce, TIMEOUT, pump};
use super::segments;
use super::topic::Topic;
use super::traffic::{Observer, Traffic};
use crate::figures::Figure;
use crate::server::{Cluster, Kind};
use crate::workload::Plan;
use anyhow::{Context as _, Result};
use std::time::Duration;

/// The baseline: the same records sent from a file by a minimal `sendfile` loop.
pub(super) const SENDFILE_PER_CPU_SECOND: &str = "per CPU-second of bare sendfile";
/// The size of the backlog for catch-up, summed over all nodes.
const FILLED: u64 = 384 << 20;

/// Longer than Zoolog relies on an earlier verification.
const VERIFICATION_EXPIRY: Duration = Duration::from_millis(2_100);

/// What a catch-up reads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Backlog {
    /// Batches that the running process has written, repeatedly.
    Recent,
    /// Older batches, repeatedly.
    Old,
    /// Older batches that no other consumer has just read, once.
    OldOnce,
}

/// A load of consumers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Consume {
    /// The producers' load.
    pub(super) produce: Produce,
    pub(super) readers: usize,
}

impl Consume {
    /// Reads the data; the first run on a cluster writes it. For old data, Zoolog is then restarted so that it verifies
    /// the batches. Kafka never verifies them, so it is not restarted and stays warm.
    pub(super) fn catch_up(
        &self,
        cluster: &mut Cluster,
        plan: &Plan,
        backlog: Backlog,
    ) -> Result<Vec<Figure>> {
        let is_old = backlog != Backlog::Recent;
        let Produce { payload, partitions, batch_bytes, .. } = self.produce;
        let name = format!("catch-up-{}-{:?}-{partitions}-{is_old}", payload.record_bytes, payload.codec);
        let (topic, is_new) = Topic::get_or_create(cluster, &name, partitions)?;
        let template = Template::with_bytes(cluster.clock(), payload, batch_bytes)?;
        if is_new {
            self.fill(cluster, &topic, &template, FILLED / cluster.kafka().len() as u64)?;
            if is_old && cluster.kind() == Kind::Zoolog {
                topic.restart_nodes(cluster)?;
            }
        }
        let mut consumers = Vec::new();
        for (node, consumer) in self.consumers(cluster, &topic, &template)? {
            let records = topic.records(&mut Client::open(cluster.kafka()[node])?, node)?;
            consumers.push(consumer.rewinding_after(records.context("a node has lost its partitions")?));
        }
        let mut traffic = Traffic::new(Vec::new(), consumers);
        segments::read(&segments::of_leaders(cluster, &topic)?)?;
        let mut records = u64::MAX;
        if backlog == Backlog::OldOnce && !plan.is_warm_up {
            records = topic.total_records(cluster)?;
            std::thread::sleep(VERIFICATION_EXPIRY);
        }
        let meter = Meter::start(cluster)?;
        traffic.consume()?;
        while meter.elapsed(cluster) < plan.seconds && traffic.consumed() < records {
            traffic.turn(TIMEOUT, &mut NoObserver)?;
        }
        let mut figures = meter.throughput(cluster, traffic.consumed())?;
        drop(traffic);
        if cluster.kind() == Kind::Zoolog && !plan.is_warm_up {
            let rate =
                topic.total_records(cluster)? as f64 / segments::sendfile_cpu_seconds(cluster, &topic)?;
            figures.push(Figure::higher(SENDFILE_PER_CPU_SECOND, rate));
        }
        Ok(figures)
    }

    /// Writes the backlog.
    pub(super) fn fill(
        &self,
        cluster: &Cluster,
        topic: &Topic,
        template: &Template,
        bytes: u64,
    ) -> Result<()> {
        // With acks=1 the followers would still be replicating while the readers are measured.
        let filling = Produce { acks: ALL, ..self.produce };
        let mut filling = Traffic::new(filling.producers(cluster, topic, template)?, Vec::new());
        pump(cluster, &mut filling, &mut NoObserver, |traffic| traffic.bytes() < bytes)
    }

    /// All connections of the first reader, then those of the next, each with its node.
    fn consumers(
        &self,
        cluster: &Cluster,
        topic: &Topic,
        template: &Template,
    ) -> Result<Vec<(usize, Consumer)>> {
        let mut consumers = Vec::new();
        for _ in 0..self.readers {
            for node in 0..cluster.kafka().len() {
                let led: Vec<i32> = topic.led_by(node).collect();
                if !led.is_empty() {
                    consumers.push((node, Consumer::new(cluster, node, topic, &led, template)?));
                }
            }
        }
        Ok(consumers)
    }
}

/// An observer that does nothing.
pub(super) struct NoObserver;

impl Observer for NoObserver {
    fn acknowledged(&mut self, _at: u64) {}

    fn consumed(&mut self, _offset: i64) {}
}
