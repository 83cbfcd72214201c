//! Workloads of Kafka clients: which there are, with which goals.
//!
//! `client` asks single requests, `topic` makes and deletes topics, `payload` the batches. Load goes through `traffic`: one thread with the
//! connections of `producer`s and `consumer`s (`link`, `cursor`). The other modules are workloads.
mod client;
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
mod outage;
mod payload;
mod produce;
mod producer;
mod recovery;
mod schemas;
mod topic;
mod traffic;
mod transactions;
mod write;

use super::figures::{P99_US, PER_CPU_SECOND, RSS_MIB, TOOK_MS};
use super::server::{Kind, Variant};
use super::workload::{Baseline, ROUNDS, State, Workload};
use consume::{Consume, SENDFILE_PER_CPU_SECOND};
use footprint::{CREATE_MS, IDLE_CPU};
use latency::{LINGER_US, Latency};
use log::Codec;
use payload::{BATCH_BYTES, LARGE, Payload, SMALL};
use produce::Produce;
use recovery::KilledNode;

/// Rows of the goals table.
const RECORDS: &str = "records per broker CPU-second, produce and consume, acks=1 and all, each codec";
const ZSTD: &str = "records per broker CPU-second, produce with zstd and acks=all";
const CATCH_UP: &str = "catch-up of a long topic, per broker CPU-second";
const LINGERING: &str = "end-to-end p99 with a linger of 5 ms";
const OVER_TLS: &str = "records of 1 KiB per broker CPU-second with TLS 1.3, produce and consume";
const LATENCY: &str = "end-to-end p99 at 20k and 100k records/s";
const MEMORY: &str = "memory idle and under load";
const START: &str = "start to first acknowledged write";
const PARTITIONS: &str = "2,000 partitions: idle CPU; time to create";
const RECOVERY: &str = "recovery after kill -9 of the leader, 3 nodes";
const TRANSACTIONS: &str = "100 transactions a second: transactions per broker CPU-second; p99";
const REBALANCE: &str = "rebalance of 100 members of the consumer protocol";

const SENDFILE: Baseline = Baseline { name: "bare `sendfile`", figure: SENDFILE_PER_CPU_SECOND };
const LINGER: Baseline = Baseline { name: "the linger", figure: LINGER_US };
/// The default of Kafka's producers since version 4.0.
const USUAL_LINGER_US: u64 = 5_000;

const HALF: f64 = 1.0 / 2.0;
const TWICE: f64 = 2.0;
const THRICE: f64 = 3.0;
const THIRD: f64 = 1.0 / 3.0;
const TENTH: f64 = 1.0 / 10.0;
const TWENTIETH: f64 = 1.0 / 20.0;

const LEADER: i16 = 1;
const ALL: i16 = -1;
const SINGLE: usize = 1;
const CLUSTER: usize = 3;
/// Partitions of a topic: one, as many as are usual, as many as hurt.
const ONE: usize = 1;
const SOME: usize = 100;
const MANY: usize = 2_000;
/// Connections of one run to each node.
const PRODUCERS: usize = 4;
const READERS: usize = 2;
const FAN_OUT: usize = 10;
/// Requests over some partitions bring a full batch for each of so many; those over many partitions more and smaller ones.
const SOME_BATCHES: usize = 10;
const MANY_BATCHES: usize = 50;
const MANY_BATCH_BYTES: usize = 2 << 10;
const RATES: [u64; 2] = [20_000, 100_000];
const CODECS: [Codec; 3] = [Codec::None, Codec::Lz4, Codec::Zstd];
/// Turns of what takes its time on the peer's side: clusters that are started anew in the short run, many partitions.
const SLOW_ROUNDS: usize = 1;

/// All of them, or those of the short run, which has each kind of goal.
pub(crate) fn workloads(quick: bool) -> Vec<Workload> {
    let nodes: &[usize] = if quick { &[SINGLE] } else { &[SINGLE, CLUSTER] };
    let mut workloads = Vec::new();
    for nodes in nodes {
        // The load of many readers comes first, because it warms up every path of the peer before the figures of single paths are taken.
        workloads.extend(consume(*nodes, quick));
        workloads.extend(if quick { short_produce() } else { produce(*nodes) });
        workloads.extend(latency(*nodes, quick));
        workloads.extend(shared(*nodes, quick));
        workloads.extend((!quick).then(|| coordinated(*nodes)).into_iter().flatten());
        // They leave their topic to the cluster, which serves nobody behind them.
        workloads.extend((!quick).then(|| many(*nodes)).into_iter().flatten());
    }
    workloads.extend((!quick).then(flushed).into_iter().flatten());
    workloads.extend((!quick).then(over_tls).into_iter().flatten());
    workloads.extend(isolation::workloads(quick));
    workloads.extend(alone(quick));
    workloads.extend((!quick).then(drain::workload));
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

/// A single node is asked for both kinds of acknowledgements, a cluster for those that wait for its copies.
fn acknowledged(nodes: usize) -> &'static [i16] {
    if nodes == SINGLE { &[LEADER, ALL] } else { &[ALL] }
}

/// Producers over thousands of partitions.
fn many(nodes: usize) -> Vec<Workload> {
    let loads = acknowledged(nodes).iter().map(|acks| spread(base(SMALL, Codec::None, *acks), MANY));
    loads.map(|produce| produces(nodes, produce)).collect()
}

/// Of one node every combination over one partition, and what more partitions change; of a cluster those that wait for its copies.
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
    let workload = Workload::new(name, Kind::Kafka, nodes, move |cluster, plan| produce.run(cluster, plan));
    match produce.payload {
        Payload { record_bytes: LARGE, .. } if produce.partitions == SOME => workload,
        Payload { codec: Codec::Zstd, .. } if produce.acks == ALL => {
            workload.goal(ZSTD, PER_CPU_SECOND, THRICE)
        }
        _ => workload.goal(RECORDS, PER_CPU_SECOND, TWICE),
    }
}

/// How a load is consumed.
#[derive(Clone, Copy)]
enum ReadPattern {
    CatchUp,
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
        loads.push((ReadPattern::CatchUp, spread(plain, SOME)));
    }
    loads.into_iter().map(|(way, produce)| consumes(way, nodes, produce)).collect()
}

fn consumes(way: ReadPattern, nodes: usize, produce: Produce) -> Workload {
    let (kind, readers) = match way {
        ReadPattern::CatchUp => ("catch-up", READERS),
        ReadPattern::Tail => ("tail", 1),
        ReadPattern::FanOut => ("fan-out-10", FAN_OUT),
    };
    let consume = Consume { produce, readers };
    let workload =
        Workload::new(name(kind, &produce, nodes), Kind::Kafka, nodes, move |cluster, plan| match way {
            ReadPattern::CatchUp => consume.catch_up(cluster, plan),
            ReadPattern::Tail | ReadPattern::FanOut => consume.tail(cluster, plan),
        });
    match way {
        // On one node, the ratios to `sendfile` scatter too much to decide a goal.
        ReadPattern::CatchUp if nodes == CLUSTER => {
            workload.goal(RECORDS, PER_CPU_SECOND, TWICE).goal_by(SENDFILE, CATCH_UP, PER_CPU_SECOND, 0.9)
        }
        ReadPattern::CatchUp | ReadPattern::Tail => workload.goal(RECORDS, PER_CPU_SECOND, TWICE),
        // It is the first load of a cluster, so that the peer's code is still being compiled: a ratio proves nothing.
        ReadPattern::FanOut => workload,
    }
}

fn latency(nodes: usize, quick: bool) -> Vec<Workload> {
    let workload = |kind: &str, per_second: u64, linger_us| {
        let payload = Payload { record_bytes: SMALL, codec: Codec::None };
        let latency = Latency { payload, per_second, linger_us, partitions: nodes, acks: ALL };
        let name = format!("kafka/{kind}/{}k-per-s/100B/acks=all/{}", per_second / 1_000, on(nodes));
        Workload::new(name, Kind::Kafka, nodes, move |cluster, plan| latency.run(cluster, plan))
    };
    let at_once = RATES.map(|rate| match workload("end-to-end", rate, 0) {
        // Its paired ratios scatter too much to decide a goal.
        workload if nodes == SINGLE && rate == RATES[1] => workload,
        workload => workload.goal(LATENCY, P99_US, THIRD),
    });
    // A millisecond more than the linger.
    let lingering = RATES
        .map(|rate| workload("linger-5ms", rate, USUAL_LINGER_US).goal_by(LINGER, LINGERING, P99_US, 1.2));
    at_once.into_iter().chain(lingering.into_iter().filter(|_| !quick)).collect()
}

/// Turns with many partitions: three nodes of the peer on one machine need minutes for one.
fn many_rounds(nodes: usize, quick: bool) -> usize {
    if quick || nodes == CLUSTER { SLOW_ROUNDS } else { ROUNDS }
}

/// What else runs on warm clusters.
fn shared(nodes: usize, quick: bool) -> Vec<Workload> {
    let partitions = Workload::new(
        format!("kafka/partitions/2000/{}", on(nodes)),
        Kind::Kafka,
        nodes,
        move |cluster, plan| footprint::partitions(MANY, cluster, plan),
    );
    let partitions = partitions.goal(PARTITIONS, IDLE_CPU, THIRD).goal(PARTITIONS, CREATE_MS, THIRD);
    let group =
        Workload::new(format!("kafka/rebalance/100-members/{}", on(nodes)), Kind::Kafka, nodes, group::run);
    let partitions = partitions.rounds(many_rounds(nodes, quick));
    // The short run creates them once, on nodes that have done nothing else.
    if quick { vec![partitions.state(State::Fresh)] } else { vec![group, partitions] }
}

/// Transactions, and groups that the server assigns.
fn coordinated(nodes: usize) -> Vec<Workload> {
    let named = |kind: &str| format!("kafka/coordinators/{kind}/{}", on(nodes));
    let transactions =
        Workload::new(named("100-transactions-per-s/1KiB"), Kind::Kafka, nodes, transactions::run);
    let rebalance =
        Workload::new(named("consumer-protocol/100-members"), Kind::Kafka, nodes, consumer_group::run);
    vec![
        transactions.goal(TRANSACTIONS, PER_CPU_SECOND, TWICE).goal(TRANSACTIONS, P99_US, HALF),
        rebalance.goal(REBALANCE, group::REBALANCE_MS, HALF),
    ]
}

/// Every batch is flushed, by both.
fn flushed() -> Vec<Workload> {
    let all = [(SINGLE, LEADER), (SINGLE, ALL), (CLUSTER, ALL)];
    let all = all.map(|(nodes, acks)| {
        let produce = base(LARGE, Codec::None, acks);
        let name = name("produce-flush.messages=1", &produce, nodes);
        Workload::new(name, Kind::Kafka, nodes, move |cluster, plan| produce.run(cluster, plan))
            .variant(Variant { flush_each: true, ..Variant::default() })
    });
    all.into()
}

/// Clients speak TLS, to both.
fn over_tls() -> Vec<Workload> {
    let produce = base(LARGE, Codec::None, LEADER);
    let (behind, at_tail) = (Consume { produce, readers: READERS }, Consume { produce, readers: 1 });
    let named = |kind: &str| name(&format!("tls-{kind}"), &produce, SINGLE);
    // The first has both ways of the peer compiled.
    let all = [
        Workload::new(named("tail"), Kind::Kafka, SINGLE, move |cluster, plan| at_tail.tail(cluster, plan)),
        Workload::new(named("produce"), Kind::Kafka, SINGLE, move |cluster, plan| produce.run(cluster, plan)),
        Workload::new(named("catch-up"), Kind::Kafka, SINGLE, move |cluster, plan| {
            behind.catch_up(cluster, plan)
        }),
    ];
    let variant = Variant { tls: true, ..Variant::default() };
    all.map(|workload| workload.variant(variant).goal(OVER_TLS, PER_CPU_SECOND, TWICE)).into()
}

/// What wants a cluster of its own for every turn.
fn alone(quick: bool) -> Vec<Workload> {
    let rounds = if quick { SLOW_ROUNDS } else { ROUNDS };
    let nodes: &[usize] = if quick { &[SINGLE] } else { &[SINGLE, CLUSTER] };
    let mut workloads = Vec::new();
    for nodes in nodes {
        let named = |kind: &str| format!("kafka/{kind}/{}", on(*nodes));
        let load = spread(base(LARGE, Codec::None, LEADER), SOME);
        let load = Consume { produce: load, readers: READERS };
        let all = [
            Workload::new(named("start"), Kind::Kafka, *nodes, footprint::start)
                .state(State::Prepared)
                .goal(START, TOOK_MS, TWENTIETH),
            Workload::new(named("memory/idle"), Kind::Kafka, *nodes, footprint::idle)
                .state(State::Fresh)
                .goal(MEMORY, RSS_MIB, TENTH),
            Workload::new(named("memory/under-load"), Kind::Kafka, *nodes, move |cluster, plan| {
                footprint::loaded(&load, cluster, plan)
            })
            .state(State::Fresh)
            .goal(MEMORY, RSS_MIB, TENTH),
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
        workloads.push(workload.state(State::Fresh).rounds(rounds).goal(RECOVERY, TOOK_MS, THIRD));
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
    fn every_kind_of_goal_is_in_both_runs_and_no_name_twice() {
        for quick in [true, false] {
            let workloads = workloads(quick);
            let names: HashSet<&str> = workloads.iter().map(|workload| workload.name.as_str()).collect();
            assert_eq!(names.len(), workloads.len());
            let goals: HashSet<(&str, &str)> = workloads
                .iter()
                .flat_map(|workload| &workload.goals)
                .map(|goal| (goal.row, goal.figure))
                .collect();
            for row in [RECORDS, LATENCY, MEMORY, START, RECOVERY] {
                assert!(goals.iter().any(|(of, _)| *of == row), "{row}, quick: {quick}");
            }
            assert!(goals.contains(&(PARTITIONS, IDLE_CPU)) && goals.contains(&(PARTITIONS, CREATE_MS)));
        }
    }
}
