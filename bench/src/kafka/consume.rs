//! Consumer throughput, with one or several readers: of existing data from the beginning (catch-up), or concurrently with
//! producers (tail).
//!
//! Like Kafka's consumer, a reader has a connection to every node that leads a partition.
use super::ALL;
use super::client::Client;
use super::consumer::Consumer;
use super::meter::Meter;
use super::payload::Template;
use super::produce::{Produce, TIMEOUT, begin, pump};
use super::segments;
use super::topic::Topic;
use super::traffic::{Observer, Traffic};
use crate::figures::Figure;
use crate::server::{Cluster, Kind};
use crate::workload::Plan;
use anyhow::{Context as _, Result, ensure};
use std::time::Duration;

/// The baseline: the same records sent from a file by a minimal `sendfile` loop.
pub(super) const SENDFILE_PER_CPU_SECOND: &str = "per CPU-second of bare sendfile";
/// The size of the backlog for catch-up, summed over all nodes.
const FILLED: u64 = 384 << 20;
/// How far producers may be ahead of the slowest reader at the tail.
const AHEAD_BYTES: u64 = 8 << 20;
/// The maximum bytes written in one tail run, summed over all nodes.
const WRITTEN_MAX: u64 = 2 << 30;

/// A load of consumers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Consume {
    /// The producers' load.
    pub(super) produce: Produce,
    pub(super) readers: usize,
}

impl Consume {
    /// Readers that read the existing data repeatedly. The first run on a cluster writes it.
    pub(super) fn catch_up(&self, cluster: &mut Cluster, plan: &Plan) -> Result<Vec<Figure>> {
        self.read_repeatedly(cluster, plan, false)
    }

    /// The same from old segments, whose batches Zoolog verifies. Kafka never does, so it is not restarted and stays warm.
    pub(super) fn catch_up_old(&self, cluster: &mut Cluster, plan: &Plan) -> Result<Vec<Figure>> {
        self.read_repeatedly(cluster, plan, true)
    }

    fn read_repeatedly(&self, cluster: &mut Cluster, plan: &Plan, is_old: bool) -> Result<Vec<Figure>> {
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
        if cluster.kind() != Kind::Nisshi {
            segments::read(&segments::of_leaders(cluster, &topic)?)?;
        }
        let meter = Meter::start(cluster)?;
        traffic.consume()?;
        while meter.elapsed(cluster) < plan.seconds {
            traffic.turn(TIMEOUT, &mut NoObserver)?;
        }
        let mut figures = meter.throughput(cluster, traffic.consumed())?;
        drop(traffic);
        if cluster.kind() == Kind::Zoolog && cluster.secured(0).is_none() {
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

    /// Readers that consume everything while it is produced. Records are counted at each reader.
    pub(super) fn tail(&self, cluster: &mut Cluster, plan: &Plan) -> Result<Vec<Figure>> {
        let topic = Topic::create(cluster, &format!("tail-{}", plan.turn), self.produce.partitions)?;
        let (mut traffic, ahead) = self.traffic(cluster, &topic)?;
        begin(cluster, &mut traffic)?;
        let meter = Meter::start(cluster)?;
        self.follow(cluster, &mut traffic, ahead, plan.seconds)?;
        let figures = meter.throughput(cluster, traffic.consumed())?;
        drop(traffic);
        topic.delete(cluster)?;
        Ok(figures)
    }

    /// The connections of the producers and readers, and how many records the producers may be ahead.
    pub(super) fn traffic(&self, cluster: &Cluster, topic: &Topic) -> Result<(Traffic, u64)> {
        let template = Template::with_bytes(cluster.clock(), self.produce.payload, self.produce.batch_bytes)?;
        let producers = self.produce.producers(cluster, topic, &template)?;
        let consumers = self.consumers(cluster, topic, &template)?.into_iter();
        let ahead = AHEAD_BYTES / template.batch.size() as u64 * template.records as u64;
        Ok((Traffic::new(producers, consumers.map(|(_, consumer)| consumer).collect()), ahead))
    }

    /// Produces and consumes for some time, until every reader has everything.
    pub(super) fn follow(
        &self,
        cluster: &Cluster,
        traffic: &mut Traffic,
        ahead: u64,
        time: Duration,
    ) -> Result<()> {
        let bytes_max = WRITTEN_MAX / cluster.kafka().len() as u64;
        let begun = crate::now_us(cluster.clock());
        // Readers get what was written before, too.
        let mut sent = traffic.acknowledged();
        let mut moved = (0, begun);
        traffic.consume()?;
        loop {
            let now = crate::now_us(cluster.clock());
            let sending = now - begun < time.as_micros() as u64 && traffic.bytes() < bytes_max;
            let slowest = self.slowest(traffic);
            if !sending && slowest == sent && traffic.acknowledged() == sent {
                return Ok(());
            }
            if sending && sent - slowest < ahead {
                for producer in traffic.producers.iter_mut().filter(|producer| producer.is_free()) {
                    sent += producer.send(now)? as u64;
                }
            }
            traffic.turn(TIMEOUT, &mut NoObserver)?;
            if traffic.consumed() > moved.0 {
                moved = (traffic.consumed(), now);
            }
            ensure!(now - moved.1 < TIMEOUT.as_micros() as u64, "timed out waiting for records");
        }
    }

    /// The record count of the slowest reader.
    fn slowest(&self, traffic: &Traffic) -> u64 {
        let per_reader = (traffic.consumers.len() / self.readers).max(1);
        let readers = traffic.consumers.chunks(per_reader);
        readers.map(|all| all.iter().map(|consumer| consumer.records).sum()).min().unwrap_or_default()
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

    fn consumed(&mut self, _partition: usize, _offset: i64) {}
}
