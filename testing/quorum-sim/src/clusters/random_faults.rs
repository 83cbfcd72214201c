//! A randomized fault simulation: one seed determines the members and all faults. Afterwards the faults end,
//! the cluster must make progress, and one more node joins and leaves without disrupting it.

use std::collections::BTreeSet;

use quorum::message::{AddVoterRequest, NameVoterRequest, RemoveVoterRequest, Request};
use quorum::{Config, Event, FetchWindow, Quorum, ReplicaId, Voter, VoterSet};
use uuid::Uuid;

use super::clock::TRUE_RATE;
use super::cluster::Cluster;
use super::random::Random;
use super::traffic::FaultRates;
use crate::coverage::CoveragePoint;
use crate::mutant::Mutant;

const FAULT_PHASE_MS: u64 = 30_000;
const HEAL_MS: u64 = 60_000;
/// Long enough to join, receive the leader's announcement, and fetch.
const QUIET_MS: u64 = 5_000;
/// Long enough for check-quorum to depose an isolated leader, and for pre-votes.
const ABSENCE_MS: u64 = 4_000;
/// Two rounds of hops of at most 10 ms, and the flushes; a fetch may wait for much longer.
const PROMPT_MS: u64 = 200;

fn directory(id: i32, life: u128) -> Uuid {
    Uuid::from_u128((life << 32) + u128::from(id.unsigned_abs()) + 1)
}

fn build(seed: u64, mutant: Option<Mutant>, is_verbose: bool) -> Cluster {
    let mut random = Random(seed);
    let voters = [1, 2, 3, 3, 3, 4, 5][random.below(7) as usize];
    let observers = random.below(3) as i32;
    let known_directories = random.one_in(2);
    let follows_files = random.one_in(3);
    let set = VoterSet::new((1..=voters).map(|id| {
        let directory = if known_directories { directory(id, 1) } else { Uuid::nil() };
        Voter { replica: ReplicaId::new(id, directory), endpoints: Vec::new() }
    }));
    let mut cluster = Cluster::with_mutant(random.draw(), mutant, is_verbose);
    let is_pipelined = matches!(seed % 5, 0 | 2);
    // Constant reordering ends every pipeline early, so most of these seeds reorder only the slow and the repeated messages.
    cluster.traffic.keeps_order = is_pipelined && !random.one_in(4);
    for id in 1..=voters + observers {
        let mut config = Config::new(ReplicaId::new(id, directory(id, 1)), set.clone());
        config.jitter = seed;
        config.auto_join = true;
        config.follows_files = follows_files;
        config.local.directory = directory(id, 1);
        if id > voters {
            config.auto_join = random.one_in(2);
        }
        if is_pipelined {
            config.fetch_window =
                FetchWindow { size: [2, 3, 8, 20][random.below(4) as usize], interval_ms: random.below(3) };
            config.fetch_max_bytes = [4, 1 << 20][random.below(2) as usize];
        }
        cluster.add(config);
        if random.one_in(2) {
            let rate = TRUE_RATE - 50 + random.below(101);
            cluster.set_clock_rate(id, rate);
        }
    }
    cluster
}

fn random_fault_rates(random: &mut Random) -> FaultRates {
    let pick = |random: &mut Random, choices: [u64; 4]| choices[random.below(4) as usize];
    FaultRates {
        drop: pick(random, [0, 100, 20, 5]),
        repeat: pick(random, [0, 100, 20, 5]),
        slow: pick(random, [0, 100, 20, 10]),
        crash_mid_step: pick(random, [0, 0, 2_000, 500]),
        flush_fails: pick(random, [0, 0, 500, 100]),
        ..FaultRates::default()
    }
}

/// Injects one random fault or operator action.
fn disturb(cluster: &mut Cluster, random: &mut Random) {
    let ids = cluster.ids();
    let id = ids[random.below(ids.len() as u64) as usize];
    let now = cluster.now();
    match random.below(17) {
        0 | 1 => crash(cluster, random, id),
        2 => cluster.isolate(id),
        3 => {
            let other = ids[random.below(ids.len() as u64) as usize];
            cluster.cut(id, other);
        }
        4..=6 => cluster.join(),
        7 => cluster.pause(id, now + random.below(6_000)),
        8 => cluster.set_fault_rates(random_fault_rates(random)),
        9 => cluster.step(id, Event::Resign),
        10 => shut_down(cluster, random, id),
        11 => {
            let log = cluster.log(id);
            let committed = cluster.committed().len() as i64;
            let known = cluster.running(id).map_or(0, Quorum::high_watermark);
            let top = known.min(committed).min(log.flushed);
            if top > log.start {
                let offset = log.start + 1 + random.below((top - log.start) as u64) as i64;
                if log.is_edge(offset) {
                    cluster.log_mut(id).compact(offset);
                }
            }
        }
        12 | 15 => change_voters(cluster, random, id),
        13 if cluster.can_wipe(id) => lose_disk(cluster, random, id),
        // If an election needs the replica, the rest of the run may have no leader, so that case is rarer.
        14 if cluster.can_damage(id) && (cluster.can_elect_without(id) || random.one_in(8)) => {
            cluster.damage(id, 1 + random.below(20) as i64);
            cluster.restart_later(id, random.below(5_000));
        }
        16 => change_file(cluster, random, id),
        _ => {}
    }
}

fn crash(cluster: &mut Cluster, random: &mut Random, id: i32) {
    cluster.crash(id);
    cluster.restart_later(id, random.below(5_000));
}

fn shut_down(cluster: &mut Cluster, random: &mut Random, id: i32) {
    cluster.step(id, Event::Shutdown);
    cluster.run_for(random.below(100));
    cluster.crash(id);
    cluster.restart_later(id, random.below(3_000));
}

/// Replaces a node's disk with an empty one.
fn lose_disk(cluster: &mut Cluster, random: &mut Random, id: i32) {
    if cluster.is_unrecorded(id) {
        cluster.traffic.seen.note(CoveragePoint::UnrecordedDiskLost);
    }
    cluster.wipe(id, directory(id, u128::from(cluster.now()) + 2));
    let (servers, is_current) = (cluster.ids().len() as u32, cluster.is_configuration_current(id));
    let config = cluster.config_mut(id);
    // A single voter with an empty disk would form its own cluster, so it joins instead. So does a node whose configured voters
    // have all been removed.
    if config.voters.len() == 1 || !is_current || random.one_in(2) {
        config.voters = VoterSet::default();
        config.bootstrap_servers = servers;
    }
    let longest = [200, 5_000][random.below(2) as usize];
    cluster.restart_later(id, random.below(longest));
}

/// Injects a fault while a node's log lacks a directory ID: the node starts to lag, that disk is lost, or the leader fails. This
/// state usually lasts less than a second, so `disturb` alone rarely puts several faults into it.
fn disturb_unrecorded(cluster: &mut Cluster, random: &mut Random) {
    let ids = cluster.ids();
    let id = ids[random.below(ids.len() as u64) as usize];
    let unrecorded = cluster.unrecorded_voters(id);
    if unrecorded.is_empty() {
        return;
    }
    let voter = unrecorded[random.below(unrecorded.len() as u64) as usize];
    let Some(leader) = cluster.leader().filter(|leader| *leader != id) else { return };
    let is_lagging = cluster.log(id).end_offset() < cluster.committed().len() as i64;
    match random.below(8) {
        0..=2 => cluster.cut(leader, id),
        3 => cluster.pause(leader, cluster.now() + random.below(6_000)),
        _ if is_lagging && cluster.can_wipe(voter) => {
            lose_disk(cluster, random, voter);
            cluster.run_for(random.below(400));
            match random.below(4) {
                0 => cluster.isolate(leader),
                1 => shut_down(cluster, random, leader),
                2 => crash(cluster, random, leader),
                _ => {}
            }
        }
        _ => {}
    }
}

/// An operator changes one server's configured voters and restarts it.
fn change_file(cluster: &mut Cluster, random: &mut Random, id: i32) {
    let config = cluster.config_mut(id);
    if !config.follows_files || config.voters.is_empty() {
        return;
    }
    let named: Vec<i32> = cluster.ids().into_iter().filter(|_| !random.one_in(3)).collect();
    // A configuration that lists only servers without data forms another cluster, which no protocol can distinguish from a first
    // start.
    if named.len() < 2 || !named.iter().any(|id| cluster.has_committed(*id, 1)) {
        return;
    }
    cluster.config_mut(id).voters = VoterSet::new(
        named
            .into_iter()
            .map(|id| Voter { replica: ReplicaId::of_unknown_directory(id), endpoints: Vec::new() }),
    );
    cluster.crash(id);
    cluster.restart_later(id, random.below(2_000));
}

fn voters_of(cluster: &Cluster, id: i32) -> VoterSet {
    cluster.running(id).map(|quorum| quorum.voters().clone()).unwrap_or_default()
}

fn change_voters(cluster: &mut Cluster, random: &mut Random, id: i32) {
    let Some(leader) = cluster.leader() else { return };
    let replica = cluster.machine(id).config.local;
    let voters = voters_of(cluster, leader);
    // While a disk is lost, an operator neither removes a voter nor adds one that may be offline, because the intact voters
    // might not be a majority afterwards.
    if voters.contains(replica) && voters.len() > 1 && cluster.has_recovered() {
        cluster.send_request(leader, Request::RemoveVoter(RemoveVoterRequest { voter: replica }));
    } else if cluster.has_recovered() && random.one_in(2) {
        cluster.send_request(leader, Request::NameVoter(NameVoterRequest { id, endpoints: Vec::new() }));
    } else {
        let timeout_ms = random.below(5_000);
        let request = AddVoterRequest { voter: replica, endpoints: Vec::new(), timeout_ms };
        cluster.send_request(leader, Request::AddVoter(request));
    }
}

/// Runs one seed to completion, and panics on a violated invariant.
pub(super) fn run(seed: u64, mutant: Option<Mutant>, is_verbose: bool) -> Cluster {
    let mut cluster = build(seed, mutant, is_verbose);
    let mut random = Random(seed ^ 0x5EED);
    inject_faults(&mut cluster, &mut random);
    stop_faults(&mut cluster);
    cluster.check_replacement();
    if cluster.traffic.needs_lost_disk && !cluster.has_recovered() {
        cluster.traffic.seen.note(CoveragePoint::ProgressNotRequired);
    } else {
        heal(&mut cluster);
        isolate_and_reconnect(&mut cluster, &mut random);
    }
    cluster
}

fn inject_faults(cluster: &mut Cluster, random: &mut Random) {
    cluster.set_fault_rates(random_fault_rates(random));
    let targets_unrecorded = random.one_in(2);
    while cluster.now() < FAULT_PHASE_MS {
        cluster.run_for(random.below(200));
        for leader in cluster.leaders() {
            cluster.write(leader, random.below(5));
        }
        cluster.check_replacement();
        if random.one_in(4) {
            disturb(cluster, random);
        } else if targets_unrecorded {
            disturb_unrecorded(cluster, random);
        }
    }
}

/// Starts all nodes, heals the network, and runs until every leader can know what was lost.
fn stop_faults(cluster: &mut Cluster) {
    cluster.set_fault_rates(FaultRates::default());
    cluster.join();
    for id in cluster.ids() {
        let now = cluster.now();
        cluster.pause(id, now);
        if cluster.running(id).is_some() && cluster.has_left(id) {
            cluster.crash(id);
        }
        cluster.start(id);
    }
    cluster.run_until_holds(HEAL_MS, "a loss is known", |cluster| {
        cluster.traffic.loss.as_ref().is_none_or(|loss| loss.known_at() <= cluster.now())
    });
}

/// Checks that there is one leader, and that new writes reach every replica.
fn heal(cluster: &mut Cluster) {
    cluster.run_until_holds(HEAL_MS, "one leader that everybody follows", |cluster| {
        let leader = cluster.leader();
        leader.is_some()
            && cluster.leaders().len() == 1
            && cluster.ids().into_iter().all(|id| cluster.running(id).and_then(Quorum::leader) == leader)
    });
    let before = cluster.committed().len();
    let end = cluster.now() + HEAL_MS;
    while cluster.now() < end && cluster.committed().len() < before + 10 {
        for leader in cluster.leaders() {
            cluster.write(leader, 1);
        }
        cluster.run_for(50);
    }
    assert!(cluster.committed().len() >= before + 10, "no write is committed; {}", cluster.describe());
    cluster.run_until_holds(HEAL_MS, "every replica holds everything", |cluster| {
        let committed = cluster.committed().len() as i64;
        cluster.quorums().all(|quorum| quorum.high_watermark() == committed)
    });
}

/// Checks that a temporarily isolated voter does no harm: an isolated leader steps down, and any other voter does not depose the
/// leader when it returns. Also checks that commits propagate immediately.
fn isolate_and_reconnect(cluster: &mut Cluster, random: &mut Random) {
    cluster.run_for(QUIET_MS);
    let Some(leader) = cluster.leader() else { panic!("the leader is gone; {}", cluster.describe()) };
    let set = voters_of(cluster, leader);
    let voters = set.iter().map(|voter| voter.replica);
    let voters: Vec<i32> = voters
        .filter(|voter| voter.names(cluster.machine(voter.id).config.local))
        .map(|voter| voter.id)
        .collect();
    if voters.len() <= set.majority() {
        return;
    }
    deliver_at_once(cluster, leader);
    let epoch = cluster.node(leader).leads;
    let absent = voters[random.below(voters.len() as u64) as usize];
    let is_in_contact = random.one_in(2);
    for other in cluster.ids().into_iter().filter(|id| *id != absent) {
        cluster.cut(other, absent);
        if !is_in_contact {
            cluster.cut(absent, other);
        }
    }
    cluster.run_for(ABSENCE_MS + random.below(ABSENCE_MS));
    if absent == leader {
        assert_ne!(cluster.node(leader).leads, epoch, "{leader} is still the leader without followers");
    }
    cluster.join();
    cluster.run_for(QUIET_MS);
    // While the files differ, the voters legitimately change depending on which replicas are reachable.
    if absent != leader && !files_differ(cluster) {
        let newest = cluster.quorums().map(Quorum::epoch).max();
        let now = (cluster.node(leader).leads, newest);
        assert_eq!(now, (epoch, epoch), "{absent} unseats the leader {leader}; {}", cluster.describe());
    }
}

fn files_differ(cluster: &Cluster) -> bool {
    let configs = cluster.ids().into_iter().map(|id| &cluster.machine(id).config);
    let files = configs.filter(|config| config.follows_files && !config.voters.is_empty());
    let named = files.map(|config| config.voters.iter().map(|voter| voter.replica.id).collect::<Vec<_>>());
    named.collect::<BTreeSet<_>>().len() > 1
}

fn deliver_at_once(cluster: &mut Cluster, leader: i32) {
    cluster.write(leader, 1);
    let end = cluster.log(leader).end_offset();
    cluster.run_until_holds(PROMPT_MS, "everybody knows a commit at once", |cluster| {
        cluster.quorums().all(|quorum| quorum.high_watermark() >= end)
    });
}
