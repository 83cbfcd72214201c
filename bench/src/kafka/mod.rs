//! The Kafka workloads and their goals.
//!
//! `client` sends individual requests, `topic` creates and deletes topics, and `payload` builds the batches. Load goes through
//! `traffic`: one thread with the connections of `producer`s and `consumer`s (`link`, `cursor`). `tools` runs real clients;
//! `minimal_broker` and `segments` provide baselines. The other modules are workloads.
mod client;
mod cold;
mod consume;
mod consumer;
mod consumer_group;
mod coordinator;
mod cursor;
mod drain;
mod footprint;
mod group;
mod isolation;
mod latency;
mod link;
mod loading;
mod meter;
mod minimal_broker;
mod outage;
mod payload;
mod produce;
mod producer;
mod real_clients;
mod recovery;
mod schemas;
mod segments;
mod small_producers;
mod tiering;
mod tools;
mod topic;
mod traffic;
mod transactions;
mod write;

use super::figures::{PER_CPU_SECOND, PER_SECOND};
use super::server::{Kind, Variant};
use super::workload::{Baseline, ROUNDS, State, Workload};
use consume::{Consume, SENDFILE_PER_CPU_SECOND};
use latency::Latency;
use log::Codec;
use payload::{BATCH_BYTES, LARGE, Payload, SMALL};
use produce::Produce;
use recovery::KilledNode;

/// Rows of the goals table.
const CATCH_UP_ROW: &str = "catch-up over 100 partitions, per CPU-second";
const FSYNC_ROW: &str = "produce with fsync, 100 partitions, per second";

const SENDFILE: Baseline = Baseline { name: "bare `sendfile`", figure: SENDFILE_PER_CPU_SECOND };
/// The default of Kafka's producers since version 4.0.
const USUAL_LINGER_US: u64 = 5_000;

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
const MANY: usize = 2_000;
/// Connections of one run to each node.
const PRODUCERS: usize = 4;
const READERS: usize = 2;
const FAN_OUT: usize = 10;
/// With a moderate partition count, a request has one full batch for each of this many partitions. With many partitions it has
/// more and smaller ones.
const SOME_BATCHES: usize = 10;
const MANY_BATCHES: usize = 50;
const MANY_BATCH_BYTES: usize = 2 << 10;
const RATES: [u64; 2] = [20_000, 100_000];
const CODECS: [Codec; 3] = [Codec::None, Codec::Lz4, Codec::Zstd];
/// The number of runs for workloads that are slow on the peer: those with fresh clusters in a quick run, and those with many
/// partitions.
const SLOW_ROUNDS: usize = 1;

/// All workloads, or those of a quick run.
pub(crate) fn workloads(quick: bool) -> Vec<Workload> {
    let nodes: &[usize] = if quick { &[SINGLE] } else { &[SINGLE, CLUSTER] };
    let mut workloads = Vec::new();
    let real_clients = real_clients::RealClients::new();
    for nodes in nodes {
        workloads.extend(real_clients.workloads(*nodes, quick));
        workloads.push(small_producers::workload(*nodes));
        workloads.extend(consume(*nodes, quick));
        workloads.extend(if quick { short_produce() } else { produce(*nodes) });
        workloads.extend(latency(*nodes, quick));
        workloads.extend(shared(*nodes, quick));
        workloads.extend((!quick).then(|| coordinated(*nodes)).into_iter().flatten());
        // These leave their topic on the cluster, so it is not used for later workloads.
        workloads.extend((!quick).then(|| many(*nodes)).into_iter().flatten());
    }
    workloads.extend((!quick).then(flushed).into_iter().flatten());
    workloads.extend((!quick).then(over_tls).into_iter().flatten());
    workloads.extend((!quick).then(cold::workloads).into_iter().flatten());
    workloads.extend(isolation::workloads(quick));
    workloads.extend(alone(quick));
    workloads.extend((!quick).then(drain::workloads).into_iter().flatten());
    workloads.extend((!quick).then(tiering::workload));
    workloads.extend((!quick).then(outage::workloads).into_iter().flatten());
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
        idempotent: false,
    }
}

/// The same load spread over partitions.
fn spread(produce: Produce, partitions: usize) -> Produce {
    match partitions {
        ONE => produce,
        SOME => Produce { partitions, batches: SOME_BATCHES, ..produce },
        _ => Produce { partitions, batches: MANY_BATCHES, batch_bytes: MANY_BATCH_BYTES, ..produce },
    }
}

/// A single node is measured with acks=1 and acks=all, a cluster only with acks=all.
fn acknowledged(nodes: usize) -> &'static [i16] {
    if nodes == SINGLE { &[LEADER, ALL] } else { &[ALL] }
}

/// Producers over thousands of partitions.
fn many(nodes: usize) -> Vec<Workload> {
    let loads = acknowledged(nodes).iter().map(|acks| spread(base(SMALL, Codec::None, *acks), MANY));
    loads.map(|produce| produces(nodes, produce)).collect()
}

/// For one node, every combination on one partition, and the effect of more partitions. For a cluster, those with acks=all.
fn produce(nodes: usize) -> Vec<Workload> {
    let mut loads = Vec::new();
    for acks in acknowledged(nodes) {
        for codec in CODECS {
            loads.extend([SMALL, LARGE].map(|record_bytes| base(record_bytes, codec, *acks)));
        }
    }
    loads.extend(CODECS.map(|codec| spread(base(LARGE, codec, ALL), SOME)));
    if nodes == SINGLE {
        loads.push(spread(base(SMALL, Codec::None, LEADER), SOME));
        loads.push(Produce { idempotent: true, ..base(SMALL, Codec::None, ALL) });
    } else {
        loads.push(base(LARGE, Codec::None, LEADER));
    }
    loads.push(Produce { idempotent: true, ..base(LARGE, Codec::None, ALL) });
    loads.into_iter().map(|produce| produces(nodes, produce)).collect()
}

/// Each codec and each kind of acknowledgement at least once.
fn short_produce() -> Vec<Workload> {
    let all = [
        base(LARGE, Codec::None, LEADER),
        base(SMALL, Codec::None, ALL),
        base(LARGE, Codec::Lz4, ALL),
        base(LARGE, Codec::Zstd, LEADER),
    ];
    all.into_iter().map(|produce| produces(SINGLE, produce)).collect()
}

fn produces(nodes: usize, produce: Produce) -> Workload {
    let kind = if produce.idempotent { "produce-idempotent" } else { "produce" };
    let name = name(kind, &produce, nodes);
    Workload::new(name, Kind::Kafka, nodes, move |cluster, plan| produce.run(cluster, plan))
}

/// How a load is consumed.
#[derive(Clone, Copy)]
enum ReadPattern {
    CatchUp,
    CatchUpOld,
    Tail,
    FanOut,
}

fn consume(nodes: usize, quick: bool) -> Vec<Workload> {
    let plain = base(LARGE, Codec::None, LEADER);
    let mut loads =
        vec![(ReadPattern::FanOut, plain), (ReadPattern::CatchUp, plain), (ReadPattern::Tail, plain)];
    if !quick {
        let compressed = [Codec::Lz4, Codec::Zstd].map(|codec| base(LARGE, codec, LEADER));
        loads.extend(compressed.map(|load| (ReadPattern::CatchUp, load)));
        loads.push((ReadPattern::Tail, spread(plain, SOME)));
    }
    if !quick && nodes == SINGLE {
        loads.extend(CODECS.map(|codec| (ReadPattern::CatchUp, base(SMALL, codec, LEADER))));
        loads.extend([Codec::Lz4, Codec::Zstd].map(|codec| (ReadPattern::Tail, base(LARGE, codec, LEADER))));
        loads.push((ReadPattern::Tail, base(SMALL, Codec::None, LEADER)));
        loads.extend([ReadPattern::CatchUp, ReadPattern::CatchUpOld].map(|way| (way, spread(plain, SOME))));
    }
    loads.into_iter().map(|(way, produce)| consumes(way, nodes, produce)).collect()
}

fn consumes(way: ReadPattern, nodes: usize, produce: Produce) -> Workload {
    let (kind, readers) = match way {
        ReadPattern::CatchUp => ("catch-up", READERS),
        ReadPattern::CatchUpOld => ("catch-up-old", READERS),
        ReadPattern::Tail => ("tail", 1),
        ReadPattern::FanOut => ("fan-out-10", FAN_OUT),
    };
    let consume = Consume { produce, readers };
    let workload =
        Workload::new(name(kind, &produce, nodes), Kind::Kafka, nodes, move |cluster, plan| match way {
            ReadPattern::CatchUp => consume.catch_up(cluster, plan),
            ReadPattern::CatchUpOld => consume.catch_up_old(cluster, plan),
            ReadPattern::Tail | ReadPattern::FanOut => consume.tail(cluster, plan),
        });
    match way {
        ReadPattern::CatchUp if produce.partitions == SOME => {
            workload.goal(CATCH_UP_ROW, PER_CPU_SECOND, 1.5)
        }
        _ => workload,
    }
}

fn latency(nodes: usize, quick: bool) -> Vec<Workload> {
    let workload = |kind: &str, per_second: u64, linger_us| {
        let payload = Payload { record_bytes: SMALL, codec: Codec::None };
        let latency = Latency { payload, per_second, linger_us, partitions: nodes, acks: ALL };
        let name = format!("kafka/{kind}/{}k-per-s/100B/acks=all/{}", per_second / 1_000, on(nodes));
        Workload::new(name, Kind::Kafka, nodes, move |cluster, plan| latency.run(cluster, plan))
    };
    let at_once = RATES.map(|rate| workload("end-to-end", rate, 0));
    let lingering = RATES.map(|rate| workload("linger-5ms", rate, USUAL_LINGER_US));
    at_once.into_iter().chain(lingering.into_iter().filter(|_| !quick)).collect()
}

/// The number of runs with many partitions. Three nodes of the peer on one host need minutes for each.
fn many_rounds(nodes: usize, quick: bool) -> usize {
    if quick || nodes == CLUSTER { SLOW_ROUNDS } else { ROUNDS }
}

/// The other workloads on warm clusters.
fn shared(nodes: usize, quick: bool) -> Vec<Workload> {
    let partitions = Workload::new(
        format!("kafka/partitions/2000/{}", on(nodes)),
        Kind::Kafka,
        nodes,
        move |cluster, plan| footprint::partitions(MANY, cluster, plan),
    );
    let group =
        Workload::new(format!("kafka/rebalance/100-members/{}", on(nodes)), Kind::Kafka, nodes, group::run);
    let partitions = partitions.rounds(many_rounds(nodes, quick));
    // A quick run creates them once, on fresh nodes.
    if quick { vec![partitions.state(State::Fresh)] } else { vec![group, partitions] }
}

/// Transactions, and groups with server-side assignment.
fn coordinated(nodes: usize) -> Vec<Workload> {
    let named = |kind: &str| format!("kafka/coordinators/{kind}/{}", on(nodes));
    let transactions =
        Workload::new(named("100-transactions-per-s/1KiB"), Kind::Kafka, nodes, transactions::run);
    let rebalance =
        Workload::new(named("consumer-protocol/100-members"), Kind::Kafka, nodes, consumer_group::run);
    vec![transactions, rebalance]
}

/// Both servers fsync every batch.
fn flushed() -> Vec<Workload> {
    let all = [
        (SINGLE, LEADER, ONE),
        (SINGLE, ALL, ONE),
        (SINGLE, ALL, SOME),
        (CLUSTER, ALL, ONE),
        (CLUSTER, ALL, SOME),
    ];
    let all = all.map(|(nodes, acks, partitions)| {
        let produce = spread(base(LARGE, Codec::None, acks), partitions);
        let name = name("produce-flush.messages=1", &produce, nodes);
        let workload =
            Workload::new(name, Kind::Kafka, nodes, move |cluster, plan| produce.run(cluster, plan))
                .variant(Variant { flush_each: true, ..Variant::default() });
        if (nodes, partitions) == (SINGLE, SOME) {
            workload.goal(FSYNC_ROW, PER_SECOND, 4.0)
        } else {
            workload
        }
    });
    all.into()
}

/// Clients connect to both servers over TLS.
fn over_tls() -> Vec<Workload> {
    let produce = base(LARGE, Codec::None, LEADER);
    let (behind, at_tail) = (Consume { produce, readers: READERS }, Consume { produce, readers: 1 });
    let named = |kind: &str| name(&format!("tls-{kind}"), &produce, SINGLE);
    // The first workload warms up the peer's JIT for both produce and fetch.
    let all = [
        Workload::new(named("tail"), Kind::Kafka, SINGLE, move |cluster, plan| at_tail.tail(cluster, plan)),
        Workload::new(named("produce"), Kind::Kafka, SINGLE, move |cluster, plan| produce.run(cluster, plan)),
        Workload::new(named("catch-up"), Kind::Kafka, SINGLE, move |cluster, plan| {
            behind.catch_up(cluster, plan)
        }),
    ];
    let variant = Variant { tls: true, ..Variant::default() };
    all.map(|workload| workload.variant(variant)).into()
}

/// The workloads that need a fresh cluster for every run.
fn alone(quick: bool) -> Vec<Workload> {
    let rounds = if quick { SLOW_ROUNDS } else { ROUNDS };
    let nodes: &[usize] = if quick { &[SINGLE] } else { &[SINGLE, CLUSTER] };
    let mut workloads = Vec::new();
    for nodes in nodes {
        let named = |kind: &str| format!("kafka/{kind}/{}", on(*nodes));
        let load = spread(base(LARGE, Codec::None, LEADER), SOME);
        let load = Consume { produce: load, readers: READERS };
        let all = [
            Workload::new(named("start"), Kind::Kafka, *nodes, footprint::start).state(State::Prepared),
            Workload::new(named("memory/idle"), Kind::Kafka, *nodes, footprint::idle).state(State::Fresh),
            Workload::new(named("memory/under-load"), Kind::Kafka, *nodes, move |cluster, plan| {
                footprint::loaded(&load, cluster, plan)
            })
            .state(State::Fresh),
        ];
        workloads.extend(all.into_iter().map(|workload| workload.rounds(rounds)));
    }
    if !quick {
        let name = format!("kafka/coordinators/load-10000-groups-and-ids/{}", on(SINGLE));
        workloads.push(Workload::new(name, Kind::Kafka, SINGLE, loading::run).state(State::Fresh));
        let registry = Workload::new("schemas/100000-versions/1node", Kind::Zoolog, SINGLE, schemas::run);
        workloads.push(
            registry.variant(Variant { schema_registry: true, ..Variant::default() }).state(State::Fresh),
        );
    }
    let victims: &[_] = if quick {
        &[(KilledNode::QuorumLeader, "quorum-leader")]
    } else {
        &[(KilledNode::QuorumLeader, "quorum-leader"), (KilledNode::Follower, "partition-leader")]
    };
    for (victim, named) in victims {
        let victim = *victim;
        let run = move |cluster: &mut _, plan: &_| recovery::run(victim, cluster, plan);
        let workload =
            Workload::new(format!("kafka/recovery/{named}/{}", on(CLUSTER)), Kind::Kafka, CLUSTER, run);
        workloads.push(workload.state(State::Fresh).rounds(rounds));
    }
    workloads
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
