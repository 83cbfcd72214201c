//! Producer throughput: a few producers, each with as many in-flight requests as Kafka's producer.
//!
//! The measurement starts once every partition has a batch. A partition's first batch
//! costs Kafka up to a hundred times as much as later ones: its two 10 MiB index files are memory-mapped, and the first access to
//! a mapped file triggers the disk's read-ahead (3 to 5 ms of CPU time each with a read-ahead of 8 MiB). Producers pay that once
//! per 1 GiB segment, but it would dominate a two-second run over 100 new partitions.
use super::consume::NoObserver;
use super::meter::{self, Meter};
use super::payload::{Payload, Template};
use super::producer::{IN_FLIGHT, Producer, ProducerOptions};
use super::topic::Topic;
use super::traffic::{Observer, Traffic};
use crate::figures::Figure;
use crate::server::Cluster;
use crate::workload::Plan;
use anyhow::{Result, ensure};
use base::SystemClock;
use hdrhistogram::Histogram;
use std::time::Duration;

/// The maximum bytes written in one run, summed over all nodes. It fits into the page cache, so that no run pays for the previous
/// one's disk writes.
pub(super) const WRITTEN_MAX: u64 = 2 << 30;
/// A topic with this many partitions serves all runs, because creating it takes ten times as long as a run.
const KEPT_PARTITIONS_MIN: usize = 1_000;
/// The run fails if there is no response for this long.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

/// A load of producers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Produce {
    pub(super) payload: Payload,
    /// The approximate size of a batch on the wire.
    pub(super) batch_bytes: usize,
    pub(super) partitions: usize,
    /// Batches in one request at most, each for another partition.
    pub(super) batches: usize,
    pub(super) producers: usize,
    /// 1, or -1 for all.
    pub(super) acks: i16,
}

impl Produce {
    /// One benchmark run.
    pub(super) fn run(&self, cluster: &mut Cluster, plan: &Plan) -> Result<Vec<Figure>> {
        let (topic, mut traffic) = self.prepare(cluster, plan)?;
        let (before, bytes_max) =
            (traffic.acknowledged(), traffic.bytes() + WRITTEN_MAX / cluster.kafka().len() as u64);
        let mut watch = Acks { clock: cluster.clock(), latencies: meter::histogram()? };
        let meter = Meter::start(cluster)?;
        pump(cluster, &mut traffic, &mut watch, |traffic| {
            meter.elapsed(cluster) < plan.seconds && traffic.bytes() < bytes_max
        })?;
        let latencies = watch.latencies;
        let mut figures = meter.throughput(cluster, traffic.acknowledged() - before)?;
        figures.extend(meter::percentiles(&latencies)?);
        drop(traffic);
        if self.partitions < KEPT_PARTITIONS_MIN {
            topic.delete(cluster)?;
        }
        Ok(figures)
    }

    /// Connects the producers to a new topic, and gives every partition a batch.
    pub(super) fn prepare(&self, cluster: &Cluster, plan: &Plan) -> Result<(Topic, Traffic)> {
        let topic = match self.partitions < KEPT_PARTITIONS_MIN {
            true => Topic::create(cluster, &format!("produce-{}", plan.turn), self.partitions)?,
            false => Topic::get_or_create(cluster, "many-partitions", self.partitions)?.0,
        };
        let template = Template::with_bytes(cluster.clock(), self.payload, self.batch_bytes)?;
        let mut traffic = Traffic::new(self.producers(cluster, &topic, &template)?, Vec::new());
        begin(cluster, &mut traffic)?;
        Ok((topic, traffic))
    }

    /// Each producer has a connection to every node that leads a partition.
    pub(super) fn producers(
        &self,
        cluster: &Cluster,
        topic: &Topic,
        template: &Template,
    ) -> Result<Vec<Producer>> {
        let options = ProducerOptions {
            acks: self.acks,
            batches: self.batches,
            idempotent: false,
            is_only_producer: self.producers == 1,
            in_flight: IN_FLIGHT,
        };
        let mut producers = Vec::new();
        for _ in 0..self.producers {
            for node in 0..cluster.kafka().len() {
                let led: Vec<i32> = topic.led_by(node).collect();
                if !led.is_empty() {
                    producers.push(Producer::new(cluster, node, topic, &led, template, options)?);
                }
            }
        }
        Ok(producers)
    }
}

/// Gives every partition its first batches.
pub(super) fn begin(cluster: &Cluster, traffic: &mut Traffic) -> Result<()> {
    pump(cluster, traffic, &mut NoObserver, |traffic| !traffic.producers.iter().all(Producer::has_begun))
}

/// Keeps all producers busy while `more` returns true, then waits for all outstanding responses.
pub(super) fn pump(
    cluster: &Cluster,
    traffic: &mut Traffic,
    watch: &mut impl Observer,
    mut more: impl FnMut(&Traffic) -> bool,
) -> Result<()> {
    let mut sending = true;
    let mut acknowledged = (0, crate::now_us(cluster.clock()));
    loop {
        sending = sending && more(traffic);
        if !sending && traffic.producers.iter().all(Producer::is_done) {
            return Ok(());
        }
        let now = crate::now_us(cluster.clock());
        if sending {
            for producer in &mut traffic.producers {
                while producer.is_free() {
                    producer.send(now)?;
                }
            }
        }
        traffic.turn(TIMEOUT, watch)?;
        if traffic.acknowledged() > acknowledged.0 {
            acknowledged = (traffic.acknowledged(), now);
        }
        ensure!(now - acknowledged.1 < TIMEOUT.as_micros() as u64, "timed out waiting for acknowledgements");
    }
}

/// Records acknowledgement latencies.
pub(super) struct Acks<'a> {
    pub(super) clock: &'a SystemClock,
    pub(super) latencies: Histogram<u64>,
}

impl Observer for Acks<'_> {
    fn acknowledged(&mut self, at: u64) {
        self.latencies.saturating_record(crate::now_us(self.clock) - at);
    }

    fn consumed(&mut self, _offset: i64) {}
}
