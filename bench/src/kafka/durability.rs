//! The cost of durability: throughput with both servers flushing, the latency of one flushed write, and throughput without flushes.
use super::meter;
use super::payload::{BATCH_BYTES, LARGE, Payload, SMALL};
use super::produce::Produce;
use super::topic::Topic;
use super::write::Write;
use super::{ALL, CLUSTER, FEW, ONE, SINGLE, SOME, base, isolation, on};
use crate::figures::{Figure, P50_US, PER_SECOND};
use crate::limits;
use crate::server::{Cluster, Flush, Kind, Variant};
use crate::workload::{Baseline, Plan, Workload};
use anyhow::Result;
use log::Codec;

const MANY: usize = 1_000;
/// A request has one batch for each partition, up to this many.
const BATCHES_MAX: usize = 60;
const EQUAL_ROW: &str = "produce with both servers flushing, per second";
const IDLE_ROW: &str = "one flushed write on idle nodes, median";
const DISK: Baseline =
    Baseline { name: "the disk's sequential rate", figure: "per second at the disk's sequential rate" };
const FSYNC_AND_ROUND_TRIP: Baseline =
    Baseline { name: "one fsync and one round trip", figure: "p50 us of one fsync and one round trip" };

pub(super) fn workloads() -> Vec<Workload> {
    let mut workloads = Vec::new();
    for nodes in [SINGLE, CLUSTER] {
        let flushing =
            |workload: Workload| workload.variant(Variant { flush: Flush::Each, ..Variant::default() });
        let equal = |partitions| {
            let [small, large] = [false, true].map(|is_large| {
                flushing(throughput("both-flush", is_large, partitions, nodes))
                    .goal(EQUAL_ROW, PER_SECOND, 10.0)
            });
            [small, large.goal_by(DISK, EQUAL_ROW, PER_SECOND, 1.0)]
        };
        workloads.extend([ONE, FEW, SOME].into_iter().flat_map(equal));
        let idle =
            Workload::new(format!("durability/both-flush/1x1/{}", on(nodes)), Kind::Kafka, nodes, one_by_one);
        workloads.push(flushing(idle).goal_by(FSYNC_AND_ROUND_TRIP, IDLE_ROW, P50_US, 1.2));
        // Last, because their topic remains.
        workloads.extend(equal(MANY));
    }
    workloads.push(isolation::beside_flushing_producers());
    let never = Variant { flush: Flush::Never, ..Variant::default() };
    workloads.extend(
        [false, true].map(|is_large| throughput("neither-flushes", is_large, FEW, SINGLE).variant(never)),
    );
    workloads
}

/// Batches of one small record, or full batches of large ones.
fn throughput(group: &str, is_large: bool, partitions: usize, nodes: usize) -> Workload {
    let (size, record_bytes, batch_bytes) =
        if is_large { ("16KiB", LARGE, BATCH_BYTES) } else { ("100B", SMALL, SMALL) };
    let payload = Payload { record_bytes, codec: Codec::None };
    let produce =
        Produce { payload, batch_bytes, partitions, batches: partitions.min(BATCHES_MAX), ..base(ALL) };
    let name = format!("durability/{group}/{size}/{partitions}p/{}", on(nodes));
    let has_baseline = is_large && group == "both-flush";
    Workload::new(name, Kind::Kafka, nodes, move |cluster, plan| {
        let mut figures = produce.run(cluster, plan)?;
        if has_baseline && cluster.kind() == Kind::Zoolog && !plan.is_warm_up {
            // All nodes write each record to the same disk.
            let rate = limits::sequential_bytes_per_second(&cluster.context().directory, cluster.clock())?;
            figures.push(Figure::higher(DISK.figure, rate / (record_bytes * nodes) as f64));
        }
        Ok(figures)
    })
}

/// One producer that waits for each response.
fn one_by_one(cluster: &mut Cluster, plan: &Plan) -> Result<Vec<Figure>> {
    let (topic, _) = Topic::get_or_create(cluster, "one-by-one", ONE)?;
    let write = Write::to(cluster, &topic)?;
    let mut leader = write.find_leader(cluster, 0)?;
    let (mut latencies, meter) = (meter::histogram()?, meter::Meter::start(cluster)?);
    while meter.elapsed(cluster) < plan.seconds {
        let sent_us = crate::now_us(cluster.clock());
        write.send(&mut leader)?;
        latencies.saturating_record(crate::now_us(cluster.clock()) - sent_us);
    }
    let mut figures = meter.throughput(cluster, latencies.len())?;
    figures.extend(meter::percentiles(&latencies)?);
    if cluster.kind() == Kind::Zoolog && !plan.is_warm_up {
        let us = limits::fsync_and_round_trip_us(&cluster.context().directory, cluster.clock())?;
        figures.push(Figure::lower(FSYNC_AND_ROUND_TRIP.figure, us));
    }
    Ok(figures)
}
