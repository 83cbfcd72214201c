//! Random clients with lost responses, failed appends, timeouts, topic changes and coordinator failover.
//!
//! After each step, the group loaded from the compacted log equals the live one, and nothing is assigned
//! twice. In the end everything is assigned.
use super::super::kind::Kind;
use super::consumer::Consumer;
use super::conversion::Classic;
use super::streams::Thread;
use super::{Bench, SESSION_MS};
use crate::machine::Context;
use kafka_wire::ErrorCode;
use proptest::collection::vec;
use proptest::prelude::*;
use std::collections::BTreeSet;

/// Each step is an action, one of four clients, and a parameter.
fn steps() -> impl Strategy<Value = Vec<(u8, usize, usize)>> {
    vec((0..32u8, 0..4usize, 0..60usize), 20..120)
}

/// Applies an event that is independent of the clients' protocol.
fn inject_event(bench: &mut Bench, what: u8, detail: usize) {
    match what {
        27 | 28 => bench.pass([1, 400, 1000, 15_000, 30_000][detail % 5]),
        29 => bench.fail_over(),
        30 => _ = bench.step(|entry, _, effects| entry.delete(effects)),
        _ => bench.is_broken = detail.is_multiple_of(3),
    }
}

fn is_removed_from_group(error: ErrorCode) -> bool {
    error != ErrorCode::COORDINATOR_NOT_AVAILABLE
}

/// Sends a heartbeat. A client that was removed from the group resets its state.
fn follow(consumer: &mut Consumer, bench: &mut Bench) {
    if consumer.beat(bench).is_err_and(is_removed_from_group) {
        (consumer.epoch, consumer.assigned, consumer.owned) = Default::default();
    }
}

/// The ids of the members, if it is a consumer group.
fn consumers_in(bench: &Bench) -> BTreeSet<String> {
    let Kind::Consumer(group) = &bench.entry.kind else { return BTreeSet::new() };
    let described = group.describe(&Context { now: bench.now, view: &bench.view });
    described.members.into_iter().map(|member| member.member_id.into()).collect()
}

fn assert_apart<T: Ord + std::fmt::Debug>(things: impl Iterator<Item = T>) -> usize {
    let mut seen = BTreeSet::new();
    things.for_each(|thing| assert_eq!(seen.replace(thing), None, "two have it"));
    seen.len()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn consumers_of_both_protocols(steps in steps(), interval in prop::sample::select(&["0", "1000"])) {
        let mut bench = Bench::new(&[("group.consumer.assignment.interval.ms", interval)]);
        bench.topic("t", 5);
        let mut consumers = ["a", "b", "c", "d"].map(|id| Consumer::new(id, &["t"]));
        consumers[0].instance = Some("one");
        let mut classics = [Classic::default(), Classic::default()];
        classics[0].instance = Some("two");
        for (number, (what, who, detail)) in steps.into_iter().enumerate() {
            let (consumer, classic) = (&mut consumers[who], &mut classics[who % 2]);
            match what {
                0..6 => follow(consumer, &mut bench),
                6..9 => consumer.revoke_unassigned(),
                9 => _ = bench.beat(&consumer.request()),
                10..15 => {
                    _ = consumer.leave(if consumer.instance.is_some() && detail % 2 == 0 { -2 } else { -1 }, &mut bench);
                    *consumer = Consumer { instance: consumer.instance, ..Consumer::new(&format!("m{number}"), &["t"]) };
                }
                15 => consumer.topics = [&["t", "u"][..], &["u"], &[]][detail % 3].to_vec(),
                16 => (consumer.pattern, consumer.assignor) = [("", None), ("u.*", Some("range")), (".", Some("uniform"))][detail % 3],
                17..24 => (0..=detail % 4).for_each(|_| _ = classic.poll(&mut bench)),
                24 => classic.leave(&mut bench),
                25 => {
                    let name = ["t", "u", "uu"][detail % 3];
                    bench.topic(name, bench.view.topic(name).map_or(2, |topic| topic.partitions.len() + 1));
                }
                26 => bench.delete_topic("u"),
                _ => inject_event(&mut bench, what, detail),
            }
            bench.assert_loads_alike();
            let members = consumers_in(&bench);
            let modern = consumers.iter().map(|it| (&*it.id, &it.owned));
            let all = modern.chain(classics.iter().map(|it| (&*it.id, &it.owned)));
            assert_apart(all.filter(|(id, _)| members.contains(*id)).flat_map(|(_, owned)| owned));
        }

        bench.is_broken = false;
        for round in 0..30 {
            for consumer in &mut consumers {
                consumer.topics = vec!["t", "u", "uu"];
                follow(consumer, &mut bench);
                consumer.revoke_unassigned();
            }
            (0..3).for_each(|_| classics.iter_mut().for_each(|classic| _ = classic.poll(&mut bench)));
            // Members that vanished without leaving time out.
            bench.pass(if round < 12 { SESSION_MS / 8 } else { 300 });
        }
        prop_assert_eq!((bench.state(), consumers_in(&bench).len()), (("consumer", "Stable"), 6));
        let owned = consumers.iter().map(|it| &it.owned).chain(classics.iter().map(|it| &it.owned));
        prop_assert_eq!(assert_apart(owned.flatten()), bench.view.topics.values().map(|topic| topic.partitions.len()).sum::<usize>());
    }

    #[test]
    fn threads_of_an_application(steps in steps(), delay in prop::sample::select(&["0", "1000"])) {
        let mut bench = Bench::new(&[
            ("group.streams.assignment.interval.ms", delay),
            ("group.streams.initial.rebalance.delay.ms", delay),
            ("group.streams.num.standby.replicas", "1"),
        ]);
        let mut partitions = 3;
        bench.word_count_topics(partitions);
        let mut threads = [("a", 1), ("b", 1), ("c", 2), ("d", 3)].map(|(id, process)| Thread::new(id, process));
        let follow = |thread: &mut Thread, bench: &mut Bench| {
            if thread.beat(bench).is_err_and(is_removed_from_group) {
                *thread = Thread::new(&thread.id, thread.process);
            }
        };
        for (number, (what, who, detail)) in steps.into_iter().enumerate() {
            let thread = &mut threads[who];
            match what {
                0..12 => follow(thread, &mut bench),
                12..19 => thread.revoke_unassigned(),
                19 | 20 => _ = bench.streams_beat(&thread.request()),
                21..24 => {
                    _ = thread.leave(&mut bench);
                    *thread = Thread::new(&format!("m{number}"), thread.process);
                }
                24 => bench.delete_topic("store"),
                25 | 26 => {
                    partitions += detail % 2;
                    bench.word_count_topics(partitions);
                }
                _ => inject_event(&mut bench, what, detail),
            }
            bench.assert_loads_alike();
            let members = || threads.iter().filter(|thread| bench.entry.kind.has_modern_member(&thread.id));
            assert_apart(members().flat_map(|thread| &thread.owned[0]));
            assert_apart(members().flat_map(|thread| thread.owned[0].union(&thread.owned[1]).map(|task| (thread.process, task))));
        }

        bench.is_broken = false;
        bench.word_count_topics(partitions);
        for round in 0..24 {
            for thread in &mut threads {
                follow(thread, &mut bench);
                thread.revoke_unassigned();
            }
            bench.pass(if round < 12 { SESSION_MS / 8 } else { 300 });
        }
        prop_assert_eq!(bench.state(), ("streams", "Stable"));
        let count = |role: usize| assert_apart(threads.iter().flat_map(|thread| &thread.owned[role]));
        prop_assert_eq!((count(0), count(1)), (2 * partitions, partitions));
    }
}
