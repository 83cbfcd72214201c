//! Elections that need the vote of a replica that is an observer by its own log.

use quorum::message::{AddVoterRequest, Request};
use quorum::{LogView, RoleName};
use quorum_sim::clusters::Cluster;
use quorum_sim::replica;

use crate::settled;

const OBSERVER: i32 = 4;

/// Makes a leader add the observer as a fourth voter, without any other node receiving that record. Its successor then sends an
/// entry only to the observer, and crashes. Returns the cluster, the first leader and the successor.
fn add_voter_in_one_log() -> (Cluster, i32, i32) {
    let (mut cluster, first) = settled(3, 4);
    cluster.run_for(2_000);
    let voters: Vec<i32> = (1..=3).filter(|id| *id != first).collect();
    cluster.isolate(first);
    let add = AddVoterRequest { voter: replica(OBSERVER), endpoints: Vec::new(), timeout_ms: 5_000 };
    cluster.send_request(first, Request::AddVoter(add));
    assert_eq!(cluster.quorum(first).voters().len(), 4);
    cluster.run_for(100);
    cluster.crash(first);
    cluster.run_until_holds(20_000, "a successor", |cluster| cluster.leader().is_some());
    let second = cluster.leader().expect("it was just elected");
    let third = voters[usize::from(voters[0] == second)];
    cluster.cut(third, second);
    cluster.run_until_holds(2_500, "the observer has an entry of the successor", |cluster| {
        cluster.log(OBSERVER).flushed == cluster.log(second).end_offset()
    });
    assert!(cluster.log(third).end().epoch < cluster.log(OBSERVER).end().epoch);
    cluster.crash(second);
    cluster.join();
    (cluster, first, second)
}

#[test]
fn an_observer_whose_uncommitted_entries_block_an_election_leads_until_they_are_committed() {
    let (mut cluster, first, second) = add_voter_in_one_log();
    let held = cluster.log(OBSERVER).entries.clone();
    cluster.start(first);
    cluster.run_until_holds(20_000, "a voter leads", |cluster| {
        cluster.leader().is_some_and(|leader| leader != OBSERVER)
    });
    let leader = cluster.settle();
    assert_eq!(cluster.log(leader).entries[..held.len()], held);
    assert_eq!(cluster.quorum(OBSERVER).role(), RoleName::Observer);
    cluster.start(second);
    assert_eq!(cluster.settle(), leader);
}

#[test]
fn an_observer_is_not_elected_with_the_vote_of_a_new_disk() {
    let (mut cluster, first, second) = add_voter_in_one_log();
    let third = 6 - first - second;
    for id in [second, third] {
        cluster.wipe(id, uuid::Uuid::from_u128(100 + id as u128));
    }
    for id in [first, second, third] {
        cluster.start(id);
    }
    cluster.run_for(20_000);
    assert_eq!(cluster.leader(), None);
}
