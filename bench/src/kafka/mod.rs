//! The Kafka workloads and their goals.
//!
//! `client` sends individual requests, `topic` creates and deletes topics, and `payload` builds the batches. Load goes through
//! `traffic`: one thread with the connections of `producer`s and `consumer`s, which parse with `fields`. `tools` runs real clients;
//! `minimal_broker`, `minimal_sender` and `segments` provide baselines, and `users` sets up access to a secure cluster.
//! The other modules are workloads.
mod client;
mod consume;
mod consumer;
mod distance;
mod drain;
mod durability;
mod failover;
mod fields;
mod isolation;
mod latency;
pub(crate) mod meter;
mod minimal_broker;
mod minimal_sender;
mod payload;
mod produce;
mod producer;
mod real_clients;
mod rebalance;
mod segments;
mod small_producers;
mod tiering;
mod tools;
mod topic;
mod traffic;
mod transactions;
mod users;
mod write;

pub(crate) use topic::broker_count;

use super::figures::{P99_US, PER_CPU_SECOND};
use super::server::Kind;
use super::workload::{Baseline, Workload};
use consume::{Backlog, Consume, SENDFILE_PER_CPU_SECOND};
use latency::Latency;
use log::Codec;
use payload::{BATCH_BYTES, LARGE, Payload, SMALL};
use produce::Produce;

/// Rows of the goals table.
const CATCH_UP_ROW: &str = "catch-up over 100 partitions, per CPU-second";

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
    let mut workloads = real_clients.workloads(SINGLE);
    workloads.extend([small_producers::workload(), end_to_end()]);
    if !quick {
        workloads.extend(catch_up());
        workloads.extend(real_clients.workloads(CLUSTER));
        workloads.extend([transactions::workload(real_clients.librdkafka.clone()), rebalance::workload()]);
        workloads.extend(real_clients.tls_workloads());
        workloads.extend(distance::workloads());
        workloads.extend(failover::workloads());
        workloads.extend(durability::workloads());
    }
    workloads.extend(isolation::workloads(quick));
    if !quick {
        workloads.push(drain::workload());
        workloads.push(tiering::workload());
    }
    workloads
}

/// Full batches of uncompressed records of 1 KiB to one partition.
fn base(acks: i16) -> Produce {
    Produce {
        payload: Payload { record_bytes: LARGE, codec: Codec::None },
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

fn catch_up() -> [Workload; 3] {
    let workload = |kind: &str, backlog, readers| {
        let consume = Consume { produce: spread(base(LEADER)), readers };
        let name = format!("kafka/{kind}/1KiB/none/acks=1/{SOME}p/1node");
        Workload::new(name, Kind::Kafka, SINGLE, move |cluster, plan| {
            consume.catch_up(cluster, plan, backlog)
        })
    };
    let old_row = "repeated catch-up from old segments, per CPU-second";
    [
        workload("catch-up", Backlog::Recent, READERS).goal(CATCH_UP_ROW, PER_CPU_SECOND, 1.5),
        workload("catch-up-old", Backlog::Old, READERS).goal(old_row, PER_CPU_SECOND, 1.2),
        workload("catch-up-old-once", Backlog::OldOnce, 1),
    ]
}

fn end_to_end() -> Workload {
    let payload = Payload { record_bytes: SMALL, codec: Codec::None };
    let latency = Latency { payload, per_second: 20_000 };
    let name = "kafka/end-to-end/20k-per-s/100B/acks=all/1node";
    Workload::new(name, Kind::Kafka, SINGLE, move |cluster, plan| latency.run(cluster, plan)).goal(
        "end-to-end p99 at 20,000 records per second",
        P99_US,
        HALF,
    )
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
