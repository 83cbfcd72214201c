//! A thousand idempotent producers that each send one record of 100 bytes and wait for its acknowledgement.
use super::consume::NoObserver;
use super::meter::Meter;
use super::payload::{Payload, SMALL, Template};
use super::produce::{begin, pump};
use super::producer::{Producer, ProducerOptions};
use super::topic::Topic;
use super::traffic::Traffic;
use super::{ALL, FEW, SINGLE, on};
use crate::figures::{Figure, PER_CPU_SECOND};
use crate::server::{Cluster, Kind};
use crate::workload::{Plan, Workload};
use anyhow::Result;
use log::Codec;

const ROW: &str = "1,000 small producers, per CPU-second";
const PRODUCERS: usize = 1_000;

pub(super) fn workload() -> Workload {
    let name = format!("kafka/1000-producers/100B/{FEW}p/{}", on(SINGLE));
    Workload::new(name, Kind::Kafka, SINGLE, run).goal(ROW, PER_CPU_SECOND, 3.0)
}

fn run(cluster: &mut Cluster, plan: &Plan) -> Result<Vec<Figure>> {
    let (topic, _) = Topic::replacing_others(cluster, "small", FEW)?;
    let template =
        Template::with_records(cluster.clock(), Payload { record_bytes: SMALL, codec: Codec::None }, 1)?;
    let options =
        ProducerOptions { acks: ALL, batches: 1, idempotent: true, is_only_producer: false, in_flight: 1 };
    let partitions = topic.leaders.iter().zip(0..).cycle().take(PRODUCERS);
    let producers =
        partitions.map(|(node, index)| Producer::new(cluster, *node, &topic, &[index], &template, options));
    let mut traffic = Traffic::new(producers.collect::<Result<_>>()?, Vec::new());
    begin(cluster, &mut traffic)?;
    let (before, meter) = (traffic.acknowledged(), Meter::start(cluster)?);
    pump(cluster, &mut traffic, &mut NoObserver, |_| meter.elapsed(cluster) < plan.seconds)?;
    meter.throughput(cluster, traffic.acknowledged() - before)
}
