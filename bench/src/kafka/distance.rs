//! Produce latency and replication throughput with `acks=all`, on three nodes with a delay between them.
use super::produce::Produce;
use super::topic::Topic;
use super::write::Write;
use super::{ALL, FEW, ONE, TWICE, base};
use crate::figures::{Figure, P50_US, P99_US, PER_SECOND};
use crate::independent::{self, CLIENTS};
use crate::network::{REGIONS, ROUND_TRIP, ZONES};
use crate::server::{Cluster, Kind};
use crate::workload::{Plan, Workload};
use anyhow::Result;
use std::time::Duration;

const ZONES_ROW: &str = "16 producers, 2 ms, median and p99";

/// The short round trip is first, because its higher request rate warms up the peer.
pub(super) fn workloads() -> [Workload; 3] {
    let latency = |round_trip| {
        let run = move |cluster: &mut Cluster, plan: &Plan| single_records(cluster, plan, round_trip);
        Workload::at_distance("produce/16x1/1p", Kind::Kafka, round_trip, run)
    };
    let load = Produce { partitions: FEW, batches: FEW, ..base(ALL) };
    [
        latency(ZONES).goal(ZONES_ROW, P50_US, 0.75).goal(ZONES_ROW, P99_US, 0.75),
        latency(REGIONS).goal_by(ROUND_TRIP, "16 producers, 40 ms, median", P50_US, 1.15),
        Workload::at_distance("replication/12p", Kind::Kafka, REGIONS, move |cluster, plan| {
            load.run(cluster, plan)
        })
        .goal("replication throughput, 40 ms", PER_SECOND, TWICE),
    ]
}

fn single_records(cluster: &Cluster, plan: &Plan, round_trip: Duration) -> Result<Vec<Figure>> {
    let (topic, _) = Topic::get_or_create(cluster, "distance", ONE)?;
    let write = Write::to(cluster, &topic)?;
    let mut producers = (0..CLIENTS).map(|_| write.find_leader(cluster, 0)).collect::<Result<Vec<_>>>()?;
    independent::measure(cluster, plan, round_trip, &mut producers, |it| write.send(it).map(drop))
}
