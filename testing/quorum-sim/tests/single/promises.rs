//! Small clusters without random faults, each testing one guarantee.

use quorum::message::{
    AddVoterRequest, ErrorCode, FetchRequest, RemoveVoterRequest, Request, Response, UpdateVoterRequest,
    VoteRequest,
};
use quorum::{Config, Event, LogOffset, LogView, ReplicaId, RoleName, Voter, VoterSet};
use quorum_sim::clusters::Cluster;
use quorum_sim::{CoveragePoint, Payload, replica, voter};
use uuid::Uuid;

use crate::{epoch, last_response, membership_error, others, settled};

fn add(cluster: &mut Cluster, leader: i32, id: i32, timeout_ms: u64) {
    let request = AddVoterRequest { voter: replica(id), endpoints: Vec::new(), timeout_ms };
    cluster.send_request(leader, Request::AddVoter(request));
}

fn remove(cluster: &mut Cluster, leader: i32, id: i32) {
    cluster.send_request(leader, Request::RemoveVoter(RemoveVoterRequest { voter: replica(id) }));
}

#[test]
fn three_voters_elect_one_leader_and_replicate() {
    let (mut cluster, leader) = settled(3, 3);
    cluster.write(leader, 10);
    cluster.settle();
    let logs: Vec<_> = cluster.ids().into_iter().map(|id| &cluster.log(id).entries).collect();
    assert!(logs.windows(2).all(|pair| pair[0] == pair[1]));
    assert_eq!(cluster.leaders(), [leader]);
}

#[test]
fn a_killed_leader_is_replaced_long_before_the_fetch_timeout() {
    let (mut cluster, leader) = settled(3, 3);
    cluster.write(leader, 3);
    cluster.run_for(100);
    let killed_at = cluster.now();
    cluster.crash(leader);
    cluster.run_until_holds(1_000, "another leader", |cluster| cluster.leader().is_some());
    assert!(cluster.now() - killed_at < 300, "{} ms", cluster.now() - killed_at);
}

#[test]
fn a_stopping_leader_hands_over_to_the_most_caught_up_replica() {
    let (mut cluster, leader) = settled(3, 3);
    let lagging = others(&cluster, leader)[0];
    cluster.isolate(lagging);
    cluster.write(leader, 5);
    cluster.run_for(100);
    cluster.join();
    let stopped_at = cluster.now();
    cluster.step(leader, Event::Shutdown);
    cluster.run_until_holds(200, "the successor leads", |cluster| !cluster.leaders().is_empty());
    assert!(cluster.now() - stopped_at < 60, "{} ms", cluster.now() - stopped_at);
    assert_eq!(
        cluster.leaders(),
        [others(&cluster, leader)[1]],
        "the one with the longer log is asked first"
    );
    cluster.run_until_holds(2_000, "all are told", |cluster| cluster.has_left(leader));
}

#[test]
fn a_partitioned_leader_steps_down_and_its_entries_are_truncated() {
    let (mut cluster, old) = settled(3, 3);
    cluster.isolate(old);
    cluster.write(old, 7);
    cluster.run_until_holds(4_000, "check-quorum ends the lonely leadership", |cluster| {
        cluster.node(old).leads.is_none()
    });
    cluster.run_until_holds(10_000, "the majority has a leader", |cluster| cluster.leader().is_some());
    let new = cluster.leader().expect("it was just seen");
    assert_ne!(new, old);
    cluster.write(new, 2);
    cluster.join();
    cluster.settle();
    assert_eq!(cluster.log(old).entries, cluster.log(new).entries);
    assert!(cluster.saw(CoveragePoint::Truncation) > 0);
}

#[test]
fn a_partitioned_follower_causes_no_election_when_it_returns() {
    let (mut cluster, leader) = settled(3, 3);
    let (before, isolated) = (epoch(&cluster), others(&cluster, leader)[0]);
    cluster.isolate(isolated);
    cluster.run_for(30_000);
    assert_eq!(
        cluster.quorum(isolated).epoch(),
        before,
        "pre-vote: no epoch is raised without a chance to win"
    );
    cluster.join();
    cluster.run_for(5_000);
    cluster.settle();
    assert_eq!((cluster.leader(), epoch(&cluster)), (Some(leader), before));
}

#[test]
fn a_follower_that_can_send_but_not_receive_does_not_depose_the_leader() {
    let (mut cluster, leader) = settled(3, 3);
    let (before, deaf) = (epoch(&cluster), others(&cluster, leader)[0]);
    for other in others(&cluster, deaf) {
        cluster.cut(other, deaf);
    }
    cluster.run_for(30_000);
    assert_eq!((cluster.leader(), epoch(&cluster)), (Some(leader), before));
}

#[test]
fn entries_of_an_older_epoch_are_not_committed_by_counting_replicas() {
    let (mut cluster, leader) = settled(3, 3);
    let followers = others(&cluster, leader);
    // An entry of the old epoch reaches no follower, and then its leader returns to lead a new epoch.
    cluster.isolate(leader);
    cluster.write(leader, 1);
    cluster.run_for(50);
    let (end, committed) = (cluster.log(leader).end_offset(), cluster.committed().len() as i64);
    assert_eq!(end, committed + 1);
    for id in &followers {
        cluster.crash(*id);
    }
    cluster.crash(leader);
    cluster.join();
    cluster.start(leader);
    cluster.start(followers[0]);
    cluster.run_until_holds(10_000, "the longer log wins", |cluster| cluster.leader() == Some(leader));
    let start = cluster.log(leader).end_offset() - 1;
    cluster.run_until_holds(5_000, "the epoch is committed", |cluster| {
        cluster.committed().len() as i64 > committed
    });
    assert!(cluster.committed().len() as i64 > start, "the old entry only along with one of the new epoch");
}

#[test]
fn a_follower_learns_of_a_commit_at_once_and_not_with_its_next_fetch() {
    let (mut cluster, leader) = settled(5, 5);
    for _ in 0..20 {
        cluster.write(leader, 1);
        let written_at = cluster.now();
        let end = cluster.log(leader).end_offset();
        cluster.run_until_holds(400, "every replica knows the commit", |cluster| {
            cluster.quorums().all(|quorum| quorum.high_watermark() == end)
        });
        // Two rounds of hops of at most 10 ms, and the flushes; a fetch may wait 500 ms.
        assert!(cluster.now() - written_at < 100, "{} ms", cluster.now() - written_at);
        cluster.run_for(100);
    }
}

#[test]
fn a_follower_below_the_log_start_starts_over_from_the_snapshot() {
    let (mut cluster, leader) = settled(3, 3);
    let late = others(&cluster, leader)[0];
    cluster.crash(late);
    cluster.write(leader, 50);
    cluster.run_for(200);
    let hw = cluster.quorum(leader).high_watermark();
    cluster.log_mut(leader).compact(hw - 5);
    cluster.start(late);
    cluster.settle();
    assert_eq!(cluster.log(late).start, hw - 5);
    assert_eq!(cluster.saw(CoveragePoint::SnapshotInstalled), 1);
}

#[test]
fn an_empty_observer_takes_the_snapshot_rather_than_the_log() {
    let (mut cluster, leader) = settled(1, 1);
    cluster.write(leader, 20);
    cluster.run_for(100);
    cluster.log_mut(leader).compact(10);
    let mut config = Config::new(replica(9), VoterSet::default());
    config.bootstrap_servers = 1;
    cluster.add(config);
    cluster.settle();
    assert_eq!((cluster.log(9).start, cluster.quorum(9).role()), (10, RoleName::Observer));
}

#[test]
fn an_observer_becomes_a_voter_on_request_once_it_has_caught_up() {
    let (mut cluster, leader) = settled(1, 2);
    cluster.isolate(2);
    cluster.write(leader, 5);
    cluster.run_for(3_000);
    add(&mut cluster, leader, 2, 30_000);
    cluster.run_for(1_000);
    assert!(cluster.responses().is_empty(), "it waits for the observer");
    cluster.join();
    cluster.run_for(3_000);
    assert_eq!(membership_error(&cluster), ErrorCode::None);
    assert_eq!(cluster.quorum(2).role(), RoleName::Follower);
    assert_eq!(cluster.quorum(leader).voters().len(), 2);
}

#[test]
fn a_lagging_observer_is_promoted_only_after_it_has_everything_committed() {
    let (mut cluster, leader) = settled(1, 2);
    cluster.write(leader, 2_000);
    cluster.run_for(30);
    let committed = cluster.committed().len() as i64;
    assert!(committed >= 2_000 && cluster.log(2).end_offset() < committed);
    add(&mut cluster, leader, 2, 30_000);
    cluster.run_until_holds(30_000, "two voters", |cluster| cluster.quorum(leader).voters().len() == 2);
    assert!(cluster.log(2).flushed >= committed);
}

#[test]
fn an_observer_that_does_not_catch_up_in_time_is_not_added() {
    let (mut cluster, leader) = settled(1, 2);
    cluster.isolate(2);
    cluster.write(leader, 5);
    cluster.run_for(3_000);
    add(&mut cluster, leader, 2, 500);
    cluster.run_for(1_000);
    assert_eq!(membership_error(&cluster), ErrorCode::RequestTimedOut);
    assert_eq!(cluster.quorum(leader).voters().len(), 1);
}

#[test]
fn only_one_voter_change_is_in_progress() {
    let (mut cluster, leader) = settled(3, 5);
    add(&mut cluster, leader, 4, 5_000);
    add(&mut cluster, leader, 5, 5_000);
    assert_eq!(membership_error(&cluster), ErrorCode::RequestTimedOut);
    cluster.run_for(1_000);
    assert_eq!(membership_error(&cluster), ErrorCode::None);
    let voters: Vec<i32> = cluster.quorum(leader).voters().iter().map(|voter| voter.replica.id).collect();
    assert_eq!(voters, [1, 2, 3, 4]);
}

#[test]
fn a_timed_out_change_still_blocks_the_next_until_it_is_committed() {
    let (mut cluster, leader) = settled(3, 3);
    let followers = others(&cluster, leader);
    cluster.isolate(leader);
    remove(&mut cluster, leader, followers[0]);
    cluster.run_for(2_100);
    assert_eq!(membership_error(&cluster), ErrorCode::RequestTimedOut);
    remove(&mut cluster, leader, followers[1]);
    assert_eq!(membership_error(&cluster), ErrorCode::RequestTimedOut);
    assert_eq!(cluster.quorum(leader).voters().len(), 2);
}

#[test]
fn no_change_before_the_leader_has_committed_in_its_epoch() {
    let (mut cluster, old) = settled(3, 3);
    let successor = others(&cluster, old)[0];
    cluster.step(old, Event::Resign);
    cluster.run_until_holds(5_000, "somebody else leads", |cluster| cluster.leader().is_some());
    let leader = cluster.leader().expect("it was just seen");
    remove(&mut cluster, leader, if leader == successor { old } else { successor });
    assert_eq!(membership_error(&cluster), ErrorCode::RequestTimedOut);
}

#[test]
fn invalid_changes_are_rejected() {
    let (mut cluster, leader) = settled(1, 2);
    remove(&mut cluster, leader, 7);
    assert_eq!(membership_error(&cluster), ErrorCode::VoterNotFound);
    remove(&mut cluster, leader, leader);
    assert_eq!(membership_error(&cluster), ErrorCode::InvalidRequest);
    add(&mut cluster, leader, leader, 100);
    assert_eq!(membership_error(&cluster), ErrorCode::DuplicateVoter);
    let voter = ReplicaId::of_unknown_directory(2);
    let request = AddVoterRequest { voter, endpoints: Vec::new(), timeout_ms: 100 };
    cluster.send_request(leader, Request::AddVoter(request));
    assert_eq!(membership_error(&cluster), ErrorCode::InvalidRequest);
    let current_leader_epoch = epoch(&cluster) - 1;
    let request = UpdateVoterRequest {
        current_leader_epoch,
        voter: replica(1),
        endpoints: Vec::new(),
        named: Vec::new(),
        uptime_ms: 0,
    };
    cluster.send_request(leader, Request::UpdateVoter(request));
    assert_eq!(membership_error(&cluster), ErrorCode::FencedLeaderEpoch);
    add(&mut cluster, 2, 2, 100);
    assert_eq!(membership_error(&cluster), ErrorCode::NotLeaderOrFollower);
}

#[test]
fn a_leader_that_removes_itself_commits_that_and_hands_over() {
    let (mut cluster, leader) = settled(3, 3);
    remove(&mut cluster, leader, leader);
    cluster.run_for(100);
    assert_eq!(membership_error(&cluster), ErrorCode::None);
    cluster.settle();
    assert_ne!(cluster.leader(), Some(leader));
    assert_eq!(cluster.quorum(leader).role(), RoleName::Observer, "it follows on as an observer");
}

#[test]
fn a_voter_that_lost_its_disk_comes_back_as_another_replica_and_joins_again() {
    let (mut cluster, leader) = settled(3, 3);
    let lost = others(&cluster, leader)[0];
    cluster.wipe(lost, Uuid::from_u128(999));
    cluster.config_mut(lost).auto_join = true;
    cluster.start(lost);
    cluster.run_for(10_000);
    cluster.settle();
    let voters = cluster.quorum(leader).voters();
    assert_eq!(voters.len(), 3);
    assert_eq!(voters.get(lost).map(|voter| voter.replica.directory), Some(Uuid::from_u128(999)));
}

#[test]
fn a_voter_that_only_a_request_has_promoted_reclaims_the_vote_of_its_lost_disk() {
    let (mut cluster, leader) = settled(3, 3);
    let lost = others(&cluster, leader)[0];
    cluster.wipe(lost, Uuid::from_u128(999));
    cluster.config_mut(lost).reclaims_vote = true;
    cluster.start(lost);
    cluster.run_for(10_000);
    cluster.settle();
    let voter = cluster.quorum(leader).voters().get(lost).map(|voter| voter.replica.directory);
    assert_eq!(voter, Some(Uuid::from_u128(999)));
}

#[test]
fn a_node_reclaims_its_vote_across_a_crash_but_not_after_a_later_removal() {
    for by_request in [false, true] {
        let (mut cluster, leader) = settled(3, 3);
        let lost = others(&cluster, leader)[0];
        let new = ReplicaId::new(lost, Uuid::from_u128(999));
        cluster.wipe(lost, new.directory);
        cluster.config_mut(lost).by_request = by_request;
        cluster.config_mut(lost).reclaims_vote = !by_request;
        cluster.start(lost);
        cluster.run_until_holds(10_000, "the removal", |it| it.quorum(leader).voters().get(lost).is_none());
        cluster.crash(lost);
        cluster.run_for(1_000);
        cluster.start(lost);
        cluster.run_until_holds(10_000, "the addition", |it| it.quorum(leader).voters().contains(new));

        // The node learns of its vote and of the removal at once.
        cluster.crash(lost);
        cluster.run_for(1_000);
        cluster.send_request(leader, Request::RemoveVoter(RemoveVoterRequest { voter: new }));
        cluster.run_for(100);
        assert_eq!(membership_error(&cluster), ErrorCode::None);
        cluster.start(lost);
        cluster.run_for(10_000);
        assert_eq!(cluster.quorum(lost).role(), RoleName::Observer);
        assert!(!cluster.node(lost).disk.claims_vote);
    }
}

#[test]
fn directories_that_the_configuration_does_not_know_become_part_of_the_voter_set() {
    let unknown = |id| Voter { replica: ReplicaId::of_unknown_directory(id), endpoints: Vec::new() };
    let set = VoterSet::new((1..=3).map(unknown));
    let mut cluster = Cluster::new(1);
    for id in 1..=3 {
        cluster.add(Config { jitter: 3, ..Config::new(replica(id), set.clone()) });
    }
    cluster.settle();
    cluster.run_for(5_000);
    cluster.settle();
    let leader = cluster.leader().expect("it settled");
    assert_eq!(*cluster.quorum(leader).voters(), VoterSet::new((1..=3).map(voter)));
}

#[test]
fn a_newcomer_reports_that_it_is_not_the_addressed_replica() {
    let (mut cluster, leader) = settled(3, 3);
    let requested = others(&cluster, leader)[0];
    let request = VoteRequest {
        voter: ReplicaId::new(requested, Uuid::from_u128(5)),
        epoch: epoch(&cluster) + 1,
        candidate: replica(leader),
        last: LogOffset::new(1_000, 1),
        pre_vote: false,
    };
    cluster.send_request(requested, Request::Vote(request));
    let Response::Vote(response) = last_response(&cluster) else { panic!("not a response to a vote") };
    assert_eq!(
        (response.error, response.vote_granted),
        (ErrorCode::InvalidVoterKey, true),
        "it counts if all agree"
    );
}

#[test]
fn a_corrupt_voter_does_not_vote_until_it_has_everything_again() {
    let (mut cluster, leader) = settled(3, 3);
    let damaged = others(&cluster, leader)[0];
    cluster.write(leader, 10);
    cluster.settle();
    cluster.damage(damaged, 5);
    cluster.isolate(damaged);
    cluster.start(damaged);
    let request = VoteRequest {
        voter: replica(damaged),
        epoch: epoch(&cluster) + 1,
        candidate: replica(leader),
        last: LogOffset::new(1_000, epoch(&cluster)),
        pre_vote: false,
    };
    cluster.send_request(damaged, Request::Vote(request));
    let Response::Vote(response) = last_response(&cluster) else { panic!("not a response to a vote") };
    assert_eq!((response.error, response.vote_granted), (ErrorCode::None, false));
    cluster.run_for(20_000);
    assert_eq!(cluster.quorum(damaged).role(), RoleName::Unattached, "it calls no election");
    cluster.join();
    cluster.run_until_holds(10_000, "it is whole again", |cluster| !cluster.node(damaged).disk.damaged);
}

#[test]
fn a_leader_reports_the_progress_of_every_replica() {
    let (mut cluster, leader) = settled(3, 4);
    cluster.write(leader, 4);
    cluster.settle();
    cluster.run_for(600);
    cluster.send_request(leader, Request::DescribeQuorum);
    let Response::DescribeQuorum(response) = last_response(&cluster) else { panic!("not a description") };
    let end = cluster.log(leader).end_offset();
    assert_eq!(
        (response.error, response.leader.id, response.high_watermark),
        (ErrorCode::None, Some(leader), end)
    );
    assert_eq!((response.voters.len(), response.observers.len()), (3, 1));
    assert!(response.voters.iter().chain(&response.observers).all(|state| state.log_end_offset == end));
    assert!(response.voters.iter().all(|state| state.last_caught_up.is_some()));
    let follower = others(&cluster, leader)[0];
    cluster.send_request(follower, Request::DescribeQuorum);
    let Response::DescribeQuorum(response) = last_response(&cluster) else { panic!("not a description") };
    assert_eq!((response.error, response.leader.id), (ErrorCode::NotLeaderOrFollower, Some(leader)));
}

#[test]
fn a_fetch_with_another_epoch_gets_an_epoch_error() {
    let (mut cluster, leader) = settled(3, 3);
    let epoch = epoch(&cluster);
    let fetch = |current_leader_epoch| FetchRequest {
        replica: replica(8),
        current_leader_epoch,
        fetch_offset: 0,
        last_fetched_epoch: 0,
        high_watermark: 0,
        max_wait_ms: 0,
        max_bytes: 1,
        pipelined: None,
    };
    for (requested, error) in [
        (epoch - 1, ErrorCode::FencedLeaderEpoch),
        (epoch + 1, ErrorCode::UnknownLeaderEpoch),
        (epoch, ErrorCode::None),
    ] {
        cluster.send_request(leader, Request::Fetch(fetch(requested)));
        let Response::Fetch(response) = last_response(&cluster) else { panic!("not a response to a fetch") };
        assert_eq!(response.error, error);
    }
}

#[test]
fn a_fetch_parked_at_a_leader_completes_when_it_stops_leading() {
    let (mut cluster, leader) = settled(3, 3);
    let end = cluster.log(leader).end();
    let request = FetchRequest {
        replica: replica(8),
        current_leader_epoch: epoch(&cluster),
        fetch_offset: end.offset,
        last_fetched_epoch: end.epoch,
        high_watermark: end.offset,
        max_wait_ms: 500,
        max_bytes: 1,
        pipelined: None,
    };
    cluster.send_request(leader, Request::Fetch(request));
    assert!(cluster.responses().is_empty(), "there is no news");
    cluster.step(leader, Event::Resign);
    let Response::Fetch(response) = last_response(&cluster) else { panic!("not a response to a fetch") };
    assert_eq!(response.error, ErrorCode::NotLeaderOrFollower);
}

#[test]
fn a_leader_ahead_of_the_others_needs_no_flush_until_they_acknowledge() {
    let (mut cluster, leader) = settled(3, 3);
    cluster.run_for(20);
    let state = |cluster: &Cluster| {
        let (quorum, log) = (cluster.quorum(leader), cluster.log(leader));
        (quorum.has_parked_fetch(), quorum.awaits_flush(log))
    };
    assert_eq!(state(&cluster), (true, true), "all followers wait for entries");
    let followers = others(&cluster, leader);
    for follower in &followers {
        cluster.pause(*follower, cluster.now() + 300);
    }
    cluster.write(leader, 1);
    cluster.run_for(100);
    assert_eq!(cluster.log(leader).flushed(), cluster.log(leader).end_offset());
    assert_eq!(state(&cluster), (false, false), "both are busy, and one of them has to acknowledge first");
    cluster.run_for(400);
    assert_eq!(state(&cluster), (true, true));
    assert!(!cluster.quorum(followers[0]).has_parked_fetch());
    assert!(cluster.quorum(followers[0]).awaits_flush(cluster.log(followers[0])), "to fetch on");
}

#[test]
fn every_epoch_starts_with_a_leader_change_record() {
    let (mut cluster, leader) = settled(3, 3);
    cluster.step(leader, Event::Resign);
    cluster.settle();
    let entries = &cluster.log(leader).entries;
    let mut epoch = 0;
    for entry in entries {
        if entry.epoch > epoch {
            assert!(matches!(entry.payload, Payload::LeaderChange(_)));
            epoch = entry.epoch;
        }
    }
    assert!(epoch >= 2);
}

#[test]
fn every_replica_knows_its_last_contact_with_a_leader() {
    let (mut cluster, leader) = settled(3, 4);
    let contact = |cluster: &Cluster, id| {
        let now = cluster.clock(id);
        cluster.quorum(id).last_contact(now).map(|moment| now.0 - moment.0)
    };
    cluster.run_for(1_000);
    for id in 1..=4 {
        assert!(contact(&cluster, id).is_some_and(|age| age < 600), "{id}: {:?}", contact(&cluster, id));
    }
    cluster.isolate(leader);
    cluster.run_for(1_500);
    assert!(contact(&cluster, leader).is_some_and(|age| age >= 1_000), "{:?}", contact(&cluster, leader));
    let follower = others(&cluster, leader)[0];
    assert!(contact(&cluster, follower).is_some_and(|age| age >= 1_000), "{:?}", contact(&cluster, follower));
    cluster.run_for(3_000);
    assert!(
        contact(&cluster, leader).is_some_and(|age| age >= 4_000),
        "it stays as it was when the lead is lost"
    );
}

#[test]
fn a_single_voter_is_always_in_contact_with_itself() {
    let (mut cluster, leader) = settled(1, 1);
    cluster.run_for(10_000);
    let now = cluster.clock(leader);
    assert_eq!(cluster.quorum(leader).last_contact(now), Some(now));
}
