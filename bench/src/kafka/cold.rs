//! One consumer that catches up from a cold disk, against a plain sequential read of the same files.
//!
//! The node is restarted after the topic is filled, so it verifies the batches, as it does for all old segments.
use super::consume::{Consume, NoObserver};
use super::consumer::Consumer;
use super::meter::Meter;
use super::payload::{LARGE, Template};
use super::produce::{Produce, TIMEOUT};
use super::topic::Topic;
use super::traffic::Traffic;
use super::{ALL, FEW, ONE, SINGLE, base, segments};
use crate::figures::Figure;
use crate::process::disk_read_bytes;
use crate::server::{Cluster, Kind};
use crate::workload::{Baseline, Workload};
use anyhow::{Result, ensure};
use log::Codec;

const ROW: &str = "catch-up from a cold disk, MB/s";
const RATE: &str = "MB/s";
const PLAIN: Baseline = Baseline { name: "a plain read", figure: "MB/s of a plain read" };
const TOPIC_BYTES: u64 = 768 << 20;

pub(super) fn workloads() -> [Workload; 2] {
    [ONE, FEW].map(|partitions| {
        let name = format!("kafka/cold-catch-up/{partitions}p/1node");
        Workload::new(name, Kind::Zoolog, SINGLE, move |cluster, _| run(cluster, partitions))
            .goal_by(PLAIN, ROW, RATE, 0.8)
    })
}

fn run(cluster: &mut Cluster, partitions: usize) -> Result<Vec<Figure>> {
    let produce = Produce { partitions, batches: partitions, ..base(LARGE, Codec::None, ALL) };
    let template = Template::with_bytes(cluster.clock(), produce.payload, produce.batch_bytes)?;
    let (topic, is_new) = Topic::replacing_others(cluster, &format!("cold{partitions}"), partitions)?;
    if is_new {
        Consume { produce, readers: 1 }.fill(cluster, &topic, &template, TOPIC_BYTES)?;
        topic.restart_nodes(cluster)?;
    }
    let (records, files) = (topic.total_records(cluster)?, segments::of_leaders(cluster, &topic)?);
    let consumer = Consumer::new(cluster, 0, &topic, &topic.led_by(0).collect::<Vec<_>>(), &template)?;
    let mut traffic = Traffic::new(Vec::new(), vec![consumer]);
    let disk_reads = || cluster.processes().map(disk_read_bytes).sum::<Result<u64>>();
    segments::fsync(&files)?;

    segments::evict(&files)?;
    let (before, meter) = (disk_reads()?, Meter::now(cluster)?);
    traffic.consume()?;
    while traffic.consumed() < records {
        ensure!(meter.elapsed(cluster) < TIMEOUT, "timed out waiting for records");
        traffic.turn(TIMEOUT, &mut NoObserver)?;
    }
    let rate = |meter: Meter| traffic.consumers[0].bytes as f64 / 1e6 / meter.elapsed(cluster).as_secs_f64();
    let consumed = Figure::higher(RATE, rate(meter));
    ensure!(
        disk_reads()? - before >= TOPIC_BYTES / 10 * 9,
        "the records were cached; choose a --folder on a local disk"
    );

    segments::evict(&files)?;
    let meter = Meter::now(cluster)?;
    segments::read(&files)?;
    Ok(vec![consumed, Figure::higher(PLAIN.figure, rate(meter))])
}
