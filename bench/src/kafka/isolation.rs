//! The latency of znode gets and sets while Kafka clients saturate the host, compared with Apache's two servers on the same host.
//!
//! The Kafka load is a closed loop, so the faster broker carries more of it. Its rate is reported next to the latencies.
use super::client::Client;
use super::consume::{Consume, NoObserver};
use super::consumer::Consumer;
use super::meter::{Meter, histogram};
use super::payload::Template;
use super::produce::{Produce, TIMEOUT, WRITTEN_MAX, pump};
use super::segments::{self, evict};
use super::topic::Topic;
use super::traffic::Traffic;
use super::{ALL, CLUSTER, HALF, SINGLE, base, on};
use crate::figures::{Figure, GET_P50_US, GET_P99_US, SET_P50_US, SET_P99_US};
use crate::server::{Cluster, Flush, Kind, Variant};
use crate::workload::{Plan, Workload};
use crate::zk::session::{Session, get, set};
use crate::{process, zk};
use anyhow::{Context as _, Result, bail, ensure};
use base::SystemClock;
use jute::Request;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const MEDIAN_ROW: &str = "znode median under Kafka load";
const P99_ROW: &str = "znode p99 under Kafka load";
const RECORDS_PER_SECOND: &str = "Kafka records per second";
const DISK_SHARE: &str = "% of consumed bytes read from disk";
/// Below this percentage, the consumers did not read from a cold disk.
const DISK_SHARE_MIN: f64 = 50.0;
const PARTITIONS: usize = 4;
/// The size of each cold partition.
const COLD_BYTES: u64 = 128 << 20;
const ZNODE: &str = "/isolation";
const DATA: [u8; 100] = [b'x'; 100];
/// The pause of a ZooKeeper client between a response and its next request.
const THINK_TIME: Duration = Duration::from_millis(1);

pub(super) fn workloads(quick: bool) -> Vec<Workload> {
    let workload = |load: &str, nodes, run: fn(&mut Cluster, &Plan) -> Result<Vec<Figure>>| {
        Workload::new(format!("isolation/{load}/{}", on(nodes)), Kind::ZooKeeperAndKafka, nodes, run)
            .goal(MEDIAN_ROW, GET_P50_US, 1.0)
            .goal(MEDIAN_ROW, SET_P50_US, 1.0)
            .goal(P99_ROW, GET_P99_US, HALF)
            .goal(P99_ROW, SET_P99_US, HALF)
    };
    let plain = |nodes| workload("producers", nodes, producers);
    let cold = |nodes| workload("cold-consumers", nodes, cold_consumers);
    if quick {
        return vec![plain(SINGLE), cold(SINGLE)];
    }
    vec![plain(SINGLE), cold(SINGLE), cold(CLUSTER)]
}

/// The producers' workload, with Kafka flushing as Zoolog does.
pub(super) fn beside_flushing_producers() -> Workload {
    const ROW: &str = "znode p99 beside flushing producers";
    Workload::new("durability/both-flush/znodes/1node", Kind::ZooKeeperAndKafka, SINGLE, producers)
        .variant(Variant { flush: Flush::Each, ..Variant::default() })
        .goal(ROW, GET_P99_US, HALF)
        .goal(ROW, SET_P99_US, HALF)
}

fn load() -> Produce {
    Produce { partitions: PARTITIONS, batches: PARTITIONS, ..base(ALL) }
}

fn producers(cluster: &mut Cluster, plan: &Plan) -> Result<Vec<Figure>> {
    prepare_znode(cluster, plan)?;
    let (topic, mut traffic) = load().prepare(cluster, plan)?;
    let (before, bytes_max) = (traffic.acknowledged(), WRITTEN_MAX / cluster.kafka().len() as u64);
    let figures = measure_during(cluster, |meter| {
        let more = |traffic: &Traffic| meter.elapsed(cluster) < plan.seconds && traffic.bytes() < bytes_max;
        pump(cluster, &mut traffic, &mut NoObserver, more)?;
        Ok(traffic.acknowledged() - before)
    })?;
    drop(traffic);
    topic.delete(cluster)?;
    Ok(figures)
}

/// Each consumer reads its own partition again and again. The partition is evicted from the page cache before every pass.
fn cold_consumers(cluster: &mut Cluster, plan: &Plan) -> Result<Vec<Figure>> {
    prepare_znode(cluster, plan)?;
    let produce = Produce { partitions: 1, batches: 1, ..load() };
    let template = Template::with_bytes(cluster.clock(), produce.payload, produce.batch_bytes)?;
    let (mut consumers, mut partitions) = (Vec::new(), Vec::new());
    for index in 0..PARTITIONS {
        let (topic, is_new) = Topic::get_or_create(cluster, &format!("cold{index}"), 1)?;
        if is_new {
            Consume { produce, readers: 1 }.fill(cluster, &topic, &template, COLD_BYTES)?;
        }
        let node = topic.leaders[0];
        let records = topic
            .records(&mut Client::open(cluster.kafka()[node])?, node)?
            .context("the leader has changed")?;
        consumers.push(Consumer::new(cluster, node, &topic, &[0], &template)?.rewinding_after(records));
        let files = segments::of_leaders(cluster, &topic)?;
        segments::fsync(&files)?;
        evict(&files)?;
        partitions.push((files, records, 0));
    }
    let disk_reads = || cluster.processes().map(process::disk_read_bytes).sum::<Result<u64>>();
    let (mut traffic, before) = (Traffic::new(Vec::new(), consumers), disk_reads()?);
    let mut figures = measure_during(cluster, |meter| {
        traffic.consume()?;
        while meter.elapsed(cluster) < plan.seconds {
            traffic.turn(TIMEOUT, &mut NoObserver)?;
            for (consumer, (files, records, passes)) in traffic.consumers.iter().zip(&mut partitions) {
                if consumer.records / *records > *passes {
                    *passes += 1;
                    evict(files)?;
                }
            }
        }
        Ok(traffic.consumed())
    })?;
    let consumed: u64 = traffic.consumers.iter().map(|consumer| consumer.bytes).sum();
    let share = 100.0 * (disk_reads()? - before) as f64 / consumed as f64;
    ensure!(share >= DISK_SHARE_MIN, "only {share:.0}% came from disk; choose a --folder on a local disk");
    figures.push(Figure::lower(DISK_SHARE, share));
    Ok(figures)
}

/// On a new cluster, creates the znode and warms up the ZooKeeper side: the measured requests are too few for a JIT compiler.
fn prepare_znode(cluster: &mut Cluster, plan: &Plan) -> Result<()> {
    let mut session = Session::open(cluster.zookeeper()[0])?;
    if session.call(&get(ZNODE)).is_ok() {
        return session.close();
    }
    session.create(ZNODE, &DATA)?;
    session.close()?;
    zk::warm_up(cluster, plan)
}

/// Runs one reading and one writing ZooKeeper client during `load`, which returns its number of records.
fn measure_during(cluster: &Cluster, load: impl FnOnce(&Meter) -> Result<u64>) -> Result<Vec<Figure>> {
    // At the leader on both sides, because a follower forwards writes.
    let (address, clock, done) =
        (zk::Role::Leader.address(cluster)?, cluster.clock(), &AtomicBool::new(false));
    let clients = [(get(ZNODE), [GET_P50_US, GET_P99_US]), (set(ZNODE, &DATA), [SET_P50_US, SET_P99_US])];
    let meter = Meter::start(cluster)?;
    std::thread::scope(|scope| {
        let clients = clients.map(|(request, names)| {
            scope.spawn(move || probe(Session::open(address)?, &request, names, clock, done))
        });
        let rate = load(&meter).map(|records| records as f64 / meter.elapsed(cluster).as_secs_f64());
        done.store(true, Ordering::Relaxed);
        let mut figures = Vec::new();
        for client in clients {
            figures.extend(client.join().unwrap_or_else(|_| bail!("a client panicked"))?);
        }
        let rate = rate?;
        ensure!(rate > 0.0, "the Kafka clients transferred no record");
        figures.push(Figure::higher(RECORDS_PER_SECOND, rate));
        Ok(figures)
    })
}

/// Repeats a request until `done`; its median and p99 latency.
fn probe(
    mut session: Session,
    request: &Request,
    [p50, p99]: [&'static str; 2],
    clock: &SystemClock,
    done: &AtomicBool,
) -> Result<[Figure; 2]> {
    let mut latencies = histogram()?;
    while !done.load(Ordering::Relaxed) {
        let sent_us = crate::now_us(clock);
        session.call(request)?;
        latencies.saturating_record(crate::now_us(clock) - sent_us);
        std::thread::sleep(THINK_TIME);
    }
    session.close()?;
    ensure!(!latencies.is_empty(), "no session was established during the load");
    Ok([(p50, 0.5), (p99, 0.99)]
        .map(|(name, quantile)| Figure::lower(name, latencies.value_at_quantile(quantile) as f64)))
}
