//! The Kafka workloads and their goals.
//!
//! `client` sends individual requests, `topic` creates and deletes topics, and `payload` builds the batches. Load goes through
//! `traffic`: one thread with the connections of `producer`s and `consumer`s (`link`, `cursor`). `tools` runs real clients;
//! `minimal_broker` and `segments` provide baselines. The other modules are workloads.
mod client;
mod cold;
mod consume;
mod consumer;
mod cursor;
mod distance;
mod drain;
mod isolation;
mod latency;
mod link;
pub(crate) mod meter;
mod minimal_broker;
mod payload;
mod produce;
mod producer;
mod real_clients;
mod schemas;
mod segments;
mod small_producers;
mod tiering;
mod tools;
mod topic;
mod traffic;
mod write;

pub(crate) use topic::broker_count;

use super::figures::{P99_US, PER_CPU_SECOND, PER_SECOND};
use super::server::{Kind, Variant};
use super::workload::{Baseline, State, Workload};
use consume::{Backlog, Consume, SENDFILE_PER_CPU_SECOND};
use latency::Latency;
use log::Codec;
use payload::{BATCH_BYTES, LARGE, Payload, SMALL};
use produce::Produce;

/// Rows of the goals table.
const CATCH_UP_ROW: &str = "catch-up over 100 partitions, per CPU-second";
const FSYNC_ROW: &str = "produce with fsync, 100 partitions, per second";

const SENDFILE: Baseline = Baseline { name: "bare `sendfile`", figure: SENDFILE_PER_CPU_SECOND };

const HALF: f64 = 1.0 / 2.0;
const TWICE: f64 = 2.0;

const LEADER: i16 = 1;
const ALL: i16 = -1;
const SINGLE: usize = 1;
const CLUSTER: usize = 3;
/// Partitions of a topic.
const ONE: usize = 1;
const FEW: usize = 12;
const SOME: usize = 100;
/// Connections of one run to each node.
const PRODUCERS: usize = 4;
const READERS: usize = 2;
/// A request to a topic with [`SOME`] partitions has one full batch for each of this many.
const SOME_BATCHES: usize = 10;

/// All workloads, or those of a quick run. Workloads that need the same clusters are consecutive.
pub(crate) fn workloads(quick: bool) -> Vec<Workload> {
    let real_clients = real_clients::RealClients::new();
    let common = |nodes| {
        let plain = base(LARGE, Codec::None, ALL);
        let generated = [plain, spread(plain)].map(|load| produces("produce", nodes, load));
        let others = [small_producers::workload(nodes), end_to_end(nodes)];
        real_clients.workloads(nodes).into_iter().chain(others).chain(generated)
    };
    let mut workloads: Vec<Workload> = common(SINGLE).collect();
    if !quick {
        workloads.extend(catch_up());
        workloads.extend(common(CLUSTER));
        workloads.extend(distance::workloads());
        workloads.push(flushed());
        workloads.extend(cold::workloads());
    }
    workloads.extend(isolation::workloads(quick));
    if !quick {
        workloads.extend(drain::workloads());
        workloads.extend([schema_registry(), tiering::workload()]);
    }
    workloads
}

/// Full batches of a payload to one partition.
fn base(record_bytes: usize, codec: Codec, acks: i16) -> Produce {
    Produce {
        payload: Payload { record_bytes, codec },
        batch_bytes: BATCH_BYTES,
        partitions: ONE,
        batches: 1,
        producers: PRODUCERS,
        acks,
    }
}

/// The same load spread over [`SOME`] partitions.
fn spread(produce: Produce) -> Produce {
    Produce { partitions: SOME, batches: SOME_BATCHES, ..produce }
}

fn produces(kind: &str, nodes: usize, produce: Produce) -> Workload {
    Workload::new(name(kind, &produce, nodes), Kind::Kafka, nodes, move |cluster, plan| {
        produce.run(cluster, plan)
    })
}

fn catch_up() -> [Workload; 3] {
    let workload = |kind, backlog, readers| {
        let consume = Consume { produce: spread(base(LARGE, Codec::None, LEADER)), readers };
        let name = name(kind, &consume.produce, SINGLE);
        Workload::new(name, Kind::Kafka, SINGLE, move |cluster, plan| {
            consume.catch_up(cluster, plan, backlog)
        })
    };
    let old_row = "catch-up from old segments, per CPU-second";
    [
        workload("catch-up", Backlog::Recent, READERS).goal(CATCH_UP_ROW, PER_CPU_SECOND, 1.5),
        workload("catch-up-old", Backlog::Old, READERS).goal(old_row, PER_CPU_SECOND, 1.2),
        workload("catch-up-old-once", Backlog::OldOnce, 1).goal(old_row, PER_CPU_SECOND, 1.2),
    ]
}

fn end_to_end(nodes: usize) -> Workload {
    let payload = Payload { record_bytes: SMALL, codec: Codec::None };
    let latency = Latency { payload, per_second: 20_000, partitions: nodes, acks: ALL };
    let name = format!("kafka/end-to-end/20k-per-s/100B/acks=all/{}", on(nodes));
    let workload = Workload::new(name, Kind::Kafka, nodes, move |cluster, plan| latency.run(cluster, plan));
    // Three Kafka nodes on two cores may fall behind this request rate. A real producer would then send larger batches, so the
    // latency of the generator's backlog is not published.
    if nodes == CLUSTER {
        return workload;
    }
    workload.goal("end-to-end p99 at 20,000 records per second", P99_US, HALF)
}

/// Both servers fsync every batch.
fn flushed() -> Workload {
    produces("produce-flush.messages=1", SINGLE, spread(base(LARGE, Codec::None, ALL)))
        .variant(Variant { flush_each: true, ..Variant::default() })
        .goal(FSYNC_ROW, PER_SECOND, 4.0)
}

fn schema_registry() -> Workload {
    Workload::new("schemas/100000-versions/1node", Kind::Zoolog, SINGLE, schemas::run)
        .variant(Variant { schema_registry: true, ..Variant::default() })
        .state(State::Fresh)
}

/// The name of a workload that moves records.
fn name(kind: &str, produce: &Produce, nodes: usize) -> String {
    let payload = produce.payload;
    let size = if payload.record_bytes == LARGE { "1KiB" } else { "100B" };
    let codec = match payload.codec {
        Codec::Lz4 => "lz4",
        Codec::Zstd => "zstd",
        _ => "none",
    };
    let acks = if produce.acks == ALL { "all" } else { "1" };
    format!("kafka/{kind}/{size}/{codec}/acks={acks}/{}p/{}", produce.partitions, on(nodes))
}

fn on(nodes: usize) -> String {
    if nodes == SINGLE { "1node".to_owned() } else { format!("{nodes}nodes") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn workload_names_are_unique() {
        for quick in [true, false] {
            let workloads = workloads(quick);
            let names: HashSet<&str> = workloads.iter().map(|workload| workload.name.as_str()).collect();
            assert_eq!(names.len(), workloads.len());
        }
    }
}
