//! Replicas with empty logs: when they bootstrap a cluster, and how they get their vote in an existing one.

use quorum::message::{AddVoterRequest, Request};
use quorum::{Config, Event, ReplicaId, Voter, VoterSet};
use quorum_sim::clusters::Cluster;
use quorum_sim::replica;
use uuid::Uuid;

const NEW_DISK: Uuid = Uuid::from_u128(99);

/// A node whose configuration lists the voters 1 to `voters`.
fn listing(id: i32, voters: i32) -> Config {
    let voter = |id| Voter { replica: ReplicaId::of_unknown_directory(id), endpoints: Vec::new() };
    Config::new(replica(id), VoterSet::new((1..=voters).map(voter)))
}

fn three(seed: u64, configure: impl Fn(i32, &mut Config)) -> Cluster {
    let mut cluster = Cluster::new(seed);
    for id in 1..=3 {
        let mut config = listing(id, 3);
        configure(id, &mut config);
        cluster.add(config);
    }
    cluster
}

fn new_disk_votes(cluster: &Cluster, id: i32) -> bool {
    let voter = cluster.leader().and_then(|leader| cluster.quorum(leader).voters().get(id));
    voter.is_some_and(|voter| voter.replica.directory == NEW_DISK)
}

/// Node 1 bootstraps alone, and requests add the others.
fn grown(seed: u64, size: i32) -> Cluster {
    let mut cluster = Cluster::new(seed);
    for id in 1..=size {
        cluster.add(Config { by_request: true, ..listing(id, id) });
    }
    assert_eq!((cluster.settle(), cluster.quorum(1).voters().len()), (1, 1));
    for id in 2..=size {
        let request = AddVoterRequest { voter: replica(id), endpoints: Vec::new(), timeout_ms: 5_000 };
        cluster.send_request(1, Request::AddVoter(request));
        cluster.run_for(2_000);
        assert!(cluster.quorum(id).is_voter());
    }
    cluster
}

#[test]
fn a_majority_bootstraps_if_all_running_voters_allow_it() {
    for make_absent in [Cluster::crash, Cluster::isolate] {
        for allowing in 0..=2 {
            let mut cluster = three(1, |id, config| config.allows_majority_bootstrap = id <= allowing);
            make_absent(&mut cluster, 3);
            cluster.run_for(20_000);
            assert_eq!(cluster.leader().is_some(), allowing == 2, "{allowing} voters allow it");
        }
    }
}

#[test]
fn no_log_is_elected_that_lacks_what_the_converted_ensemble_has_committed() {
    for seed in 0..10 {
        let mut cluster = three(seed, |_, _| {});
        let leader = cluster.settle();
        let (informed, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        cluster.run_for(3_000);
        let end = cluster.log(leader).entries.len() as i64;
        cluster.crash(leader);
        cluster.step(informed, Event::SourceCommitted(end + 1));
        cluster.run_for(30_000);
        assert_eq!(cluster.leader(), None, "node {informed} neither runs nor votes for node {other}");
    }
}

#[test]
fn a_slow_voter_with_data_prevents_a_bootstrap_by_majority() {
    for seed in 0..10 {
        let mut cluster = three(seed, |_, config| config.allows_majority_bootstrap = true);
        cluster.settle();
        cluster.run_for(3_000);
        let held = cluster.log(3).entries.clone();
        cluster.pause(3, cluster.now() + 800);
        for id in [1, 2] {
            cluster.wipe(id, Uuid::from_u128(100 + id as u128));
        }
        cluster.start(1);
        cluster.start(2);
        cluster.run_for(20_000);
        cluster.settle();
        assert_eq!(cluster.log(1).entries[..held.len()], held);
    }
}

#[test]
fn the_first_server_of_a_grown_cluster_rejoins_it_with_a_new_disk() {
    for seed in 0..12 {
        let mut cluster = grown(seed, 2 + (seed % 2) as i32);
        let held = cluster.log(2).entries.clone();
        cluster.wipe(1, NEW_DISK);
        cluster.run_for(seed / 2 * 1_500);
        cluster.start(1);
        cluster.run_until_holds(30_000, "the new disk votes", |cluster| new_disk_votes(cluster, 1));
        cluster.settle();
        assert_eq!(cluster.log(1).entries[..held.len()], held);
    }
}

#[test]
fn a_server_that_has_seen_its_cluster_never_bootstraps_another_one() {
    let mut cluster = grown(1, 3);
    cluster.wipe(1, NEW_DISK);
    cluster.run_for(5_000);
    cluster.start(1);
    cluster.run_until_holds(3_000, "it sees an epoch", |cluster| cluster.quorum(1).epoch() > 0);
    cluster.isolate(1);
    cluster.crash(1);
    cluster.start(1);
    cluster.run_for(20_000);
    assert_eq!(cluster.log(1).end_offset(), 0);
}

#[test]
fn the_simulation_keeps_the_disk_of_the_only_configured_voter_before_any_log_has_a_voter_set() {
    let mut cluster = Cluster::new(1);
    cluster.add(quorum_sim::config(1, 1));
    cluster.crash(1);
    *cluster.log_mut(1) = quorum_sim::VirtualLog::default();
    assert!(!cluster.can_wipe(1));
}
