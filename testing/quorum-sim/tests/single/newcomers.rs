//! Servers whose disks differ from those in the log: empty ones, and copies of another server's.

use quorum::message::{AddVoterRequest, RemoveVoterRequest, Request, VoteRequest};
use quorum::{Config, Event, FetchWindow, LogView, ReplicaId, Voter, VoterSet};
use quorum_sim::clusters::{Cluster, FaultRates};
use quorum_sim::{config, replica};
use uuid::Uuid;

/// Starts servers with empty disks and these configured voters.
fn begin(cluster: &mut Cluster, ids: &[i32], named: &[i32]) {
    let voters =
        named.iter().map(|id| Voter { replica: ReplicaId::of_unknown_directory(*id), endpoints: Vec::new() });
    let voters = VoterSet::new(voters);
    for id in ids {
        let config = Config::new(replica(*id), voters.clone());
        cluster.add(Config { follows_files: true, ..config });
    }
}

fn voters(cluster: &Cluster, id: i32) -> Vec<i32> {
    cluster.quorum(id).voters().iter().map(|voter| voter.replica.id).collect()
}

#[test]
fn a_standalone_servers_data_bootstraps_an_ensemble() {
    let mut cluster = Cluster::new(1);
    begin(&mut cluster, &[9], &[9]);
    cluster.settle();
    cluster.write(9, 5);
    cluster.settle();
    let held = cluster.log(9).entries.len();
    cluster.crash(9);
    begin(&mut cluster, &[1], &[1, 2, 3]);
    // The same disk, now as server 1.
    cluster.transplant(9, 1, Uuid::from_u128(77));
    begin(&mut cluster, &[2, 3], &[1, 2, 3]);
    cluster.run_for(5_000);
    assert!(cluster.leader().is_none(), "the first one may have data");
    cluster.start(1);
    cluster.run_until_holds(20_000, "everybody has the data", |cluster| {
        [1, 2, 3].iter().all(|id| cluster.log(*id).end_offset() > held as i64) && cluster.leader() == Some(1)
    });
    assert_eq!(voters(&cluster, 1), [1, 2, 3]);
    assert_eq!(cluster.log(2).entries[..held], cluster.log(9).entries[..held]);
}

#[test]
fn copies_of_one_backup_bootstrap_an_ensemble() {
    let mut cluster = Cluster::new(2);
    begin(&mut cluster, &[1, 2, 3], &[1, 2, 3]);
    let leader = cluster.settle();
    cluster.write(leader, 5);
    cluster.settle();
    let held = cluster.log(1).entries.clone();
    for id in [2, 3] {
        cluster.transplant(1, id, Uuid::from_u128(100 + id as u128));
    }
    cluster.crash(1);
    cluster.start(2);
    cluster.start(3);
    cluster.run_for(5_000);
    assert!(cluster.leader().is_none(), "the first one may have more");
    cluster.start(1);
    cluster.run_until_holds(20_000, "everybody goes on", |cluster| {
        [1, 2, 3].iter().all(|id| cluster.log(*id).end_offset() > held.len() as i64)
    });
    for id in [1, 2, 3] {
        assert_eq!(cluster.log(id).entries[..held.len()], held);
    }
}

#[test]
fn a_copy_joins_the_live_servers() {
    let mut cluster = Cluster::new(3);
    begin(&mut cluster, &[1, 2, 3], &[1, 2, 3]);
    let leader = cluster.settle();
    cluster.write(leader, 5);
    cluster.settle();
    begin(&mut cluster, &[4], &[1, 2, 3, 4]);
    cluster.transplant(1, 4, Uuid::from_u128(104));
    cluster.write(leader, 5);
    cluster.start(4);
    cluster.run_until_holds(20_000, "the copy votes", |cluster| voters(cluster, leader) == [1, 2, 3, 4]);
    assert_eq!(cluster.leader(), Some(leader), "the leader did not change");
    cluster.settle();
}

#[test]
fn a_servers_own_file_can_remove_its_vote() {
    let mut cluster = Cluster::new(4);
    begin(&mut cluster, &[1, 2, 3, 4], &[1, 2, 3, 4]);
    cluster.settle();
    let all = cluster.config_mut(1).voters.clone();
    cluster.crash(4);
    cluster.config_mut(4).voters = all.without(4);
    cluster.start(4);
    cluster.run_until_holds(20_000, "it only observes", |cluster| {
        cluster.leader().is_some_and(|leader| voters(cluster, leader) == [1, 2, 3])
    });
    cluster.crash(4);
    cluster.config_mut(4).voters = all;
    cluster.start(4);
    cluster.run_until_holds(20_000, "it votes again", |cluster| {
        cluster.leader().is_some_and(|leader| voters(cluster, leader) == [1, 2, 3, 4])
    });
}

#[test]
fn a_leader_whose_file_leaves_it_out_stays_while_the_others_need_a_damaged_replica() {
    let mut cluster = Cluster::new(8);
    begin(&mut cluster, &[1, 2, 3], &[1, 2, 3]);
    cluster.run_for(5_000);
    let leader = cluster.settle();
    let (damaged, intact) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.write(leader, 5);
    cluster.settle();
    cluster.damage(damaged, 3);
    // The leader has the longest log, so it is elected again after its restart.
    cluster.crash(intact);
    cluster.write(leader, 1);
    cluster.run_for(100);
    cluster.crash(leader);
    cluster.config_mut(leader).voters = cluster.config_mut(leader).voters.without(leader);
    cluster.start(leader);
    cluster.start(intact);
    assert_eq!(cluster.settle(), leader);

    // The corrupt replica sends a fetch, and gets no response.
    cluster.start(damaged);
    let epoch = cluster.quorum(leader).epoch();
    cluster
        .run_until_holds(20_000, "it knows the leader", |cluster| cluster.quorum(damaged).epoch() == epoch);
    cluster.cut(leader, damaged);
    cluster.run_for(5_000);
    assert_eq!(voters(&cluster, leader), [1, 2, 3]);
    cluster.join();
    cluster.run_until_holds(20_000, "the other two are the voters", |cluster| {
        cluster.leader().is_some_and(|id| id != leader && voters(cluster, id).len() == 2)
    });
}

#[test]
fn three_servers_become_one() {
    let mut cluster = Cluster::new(5);
    begin(&mut cluster, &[1, 2, 3], &[1, 2, 3]);
    cluster.settle();
    let all = cluster.config_mut(1).voters.clone();
    cluster.crash(1);
    cluster.config_mut(1).voters = all.without(2).without(3);
    cluster.start(1);
    cluster.run_until_holds(20_000, "one votes", |cluster| {
        cluster.leader() == Some(1) && voters(cluster, 1) == [1]
    });
    cluster.crash(2);
    cluster.crash(3);
    let before = cluster.committed().len();
    cluster.write(1, 3);
    cluster.run_for(100);
    assert!(cluster.committed().len() > before, "the others aren't needed");
}

/// Nodes 1 and 2 bootstrap. The follower stops, and the leader commits entries with node 3, which then loses its disk. Returns the
/// leader, which is down, and the follower, whose log has no directory ID for node 3.
fn lose_unrecorded_disk(cluster: &mut Cluster) -> (i32, i32) {
    begin(cluster, &[1, 2, 3], &[1, 2, 3]);
    for id in [1, 2, 3] {
        cluster.crash(id);
    }
    for id in [1, 2] {
        cluster.config_mut(id).allows_majority_bootstrap = true;
        cluster.start(id);
    }
    let leader = cluster.settle();
    let lagging = 3 - leader;
    cluster.crash(lagging);
    cluster.start(3);
    cluster.write(leader, 5);
    assert_eq!(cluster.settle(), leader);
    cluster.crash(leader);
    cluster.wipe(3, Uuid::from_u128(103));
    (leader, lagging)
}

#[test]
fn a_new_disk_with_an_unknown_directory_id_is_not_part_of_a_majority() {
    for has_fetched_a_part in [false, true] {
        let mut cluster = Cluster::new(6);
        let (leader, lagging) = lose_unrecorded_disk(&mut cluster);
        let held = cluster.log(leader).entries.clone();
        if has_fetched_a_part {
            // Either node can then be the candidate.
            let part = cluster.log(lagging).clone();
            *cluster.log_mut(3) = part;
        }
        cluster.start(lagging);
        cluster.start(3);
        cluster.run_for(20_000);
        assert_eq!(cluster.leader(), None);
        cluster.start(leader);
        cluster.run_until_holds(20_000, "every node has the committed entries", |cluster| {
            [1, 2, 3].iter().all(|id| cluster.log(*id).entries.starts_with(&held))
        });
    }
}

#[test]
fn original_disks_elect_a_leader_before_their_directory_ids_are_recorded() {
    for restarts in [false, true] {
        let mut cluster = Cluster::new(7);
        begin(&mut cluster, &[1, 2, 3], &[1, 2, 3]);
        cluster.run_until_holds(20_000, "every node has flushed the first entries", |cluster| {
            [1, 2, 3].iter().all(|id| cluster.log(*id).flushed > 0)
        });
        let leader = cluster.leader().expect("it has appended them");
        assert!(cluster.quorum(leader).voters().iter().any(|voter| voter.replica.directory.is_nil()));
        cluster.crash(leader);
        for id in [1, 2, 3].into_iter().filter(|id| restarts && *id != leader) {
            cluster.crash(id);
            cluster.start(id);
        }
        cluster.run_until_holds(20_000, "another node leads", |cluster| cluster.leader().is_some());
    }
}

/// Bootstraps three nodes, and runs until the leader has recorded the directory ID of one follower. Returns the leader, that
/// follower, and the other one, which repeats its request only after a backoff.
fn record_one_follower(cluster: &mut Cluster) -> (i32, i32, i32) {
    begin(cluster, &[1, 2, 3], &[1, 2, 3]);
    let unrecorded = |cluster: &Cluster, id: i32| -> Vec<i32> {
        let replicas = cluster.quorum(id).voters().iter().map(|voter| voter.replica);
        replicas.filter(|replica| replica.directory.is_nil()).map(|replica| replica.id).collect()
    };
    cluster.run_until_holds(20_000, "one directory ID is missing", |cluster| {
        [1, 2, 3].iter().all(|id| unrecorded(cluster, *id).len() == 1)
    });
    let leader = cluster.settle();
    let last = unrecorded(cluster, leader)[0];
    (leader, 6 - leader - last, last)
}

#[test]
fn a_voter_that_has_caught_up_counts_after_a_restart_before_its_directory_id_is_recorded() {
    let mut cluster = Cluster::new(9);
    let (leader, recorded, unrecorded) = record_one_follower(&mut cluster);
    // The handover begins an epoch, but the nodes stop before it has an entry.
    let (voter, last) = (ReplicaId::of_unknown_directory(unrecorded), cluster.log(unrecorded).end());
    let vote =
        VoteRequest { voter, epoch: last.epoch + 1, candidate: replica(recorded), last, pre_vote: false };
    cluster.crash(leader);
    cluster.crash(recorded);
    cluster.send_request(unrecorded, Request::Vote(vote));
    cluster.crash(unrecorded);
    cluster.start(recorded);
    cluster.start(unrecorded);
    cluster.run_until_holds(20_000, "the majority elects a leader", |cluster| cluster.leader().is_some());
}

#[test]
fn a_new_disk_that_has_caught_up_counts_only_if_it_has_kept_the_entries() {
    for keeps_entries in [false, true] {
        let mut cluster = Cluster::new(9);
        let (leader, lagging, replaced) = record_one_follower(&mut cluster);
        cluster.crash(lagging);
        cluster.write(leader, 5);
        cluster.settle();
        let held = cluster.log(leader).entries.clone();
        cluster.wipe(replaced, Uuid::from_u128(103));
        cluster.start(replaced);
        cluster.run_until_holds(20_000, "it catches up", |cluster| {
            cluster.node(replaced).disk.caught_up_at.is_some()
        });
        // A power loss can take the entries that were not flushed when it caught up.
        let mut kept = cluster.log(if keeps_entries { replaced } else { lagging }).clone();
        kept.flushed = kept.end_offset();
        cluster.crash(leader);
        cluster.crash(replaced);
        *cluster.log_mut(replaced) = kept;
        cluster.start(replaced);
        cluster.start(lagging);
        cluster.run_for(20_000);
        assert_eq!(cluster.leader(), keeps_entries.then_some(replaced));
        cluster.start(leader);
        cluster.settle();
        assert!([1, 2, 3].iter().all(|id| cluster.log(*id).entries.starts_with(&held)));
    }
}

#[test]
fn a_new_disk_that_a_stopping_leader_names_as_its_successor_is_not_part_of_a_majority() {
    let mut cluster = Cluster::new(9);
    let (leader, lagging, replaced) = record_one_follower(&mut cluster);
    cluster.crash(lagging);
    cluster.write(leader, 5);
    cluster.settle();
    let held = cluster.log(leader).entries.clone();
    cluster.wipe(replaced, Uuid::from_u128(103));
    cluster.start(replaced);
    cluster.step(leader, Event::Shutdown);
    cluster.run_for(100);
    cluster.crash(leader);
    cluster.start(lagging);
    cluster.run_for(20_000);
    assert_eq!(cluster.leader(), None);
    cluster.start(leader);
    cluster.settle();
    assert!([1, 2, 3].iter().all(|id| cluster.log(*id).entries.starts_with(&held)));
}

#[test]
fn a_removed_voter_is_not_elected_by_a_new_disk_alone() {
    let mut cluster = Cluster::new(10);
    for id in [1, 2, 3] {
        cluster.add(config(id, 2));
    }
    let removed = cluster.settle();
    let remaining = 3 - removed;
    cluster.send_request(removed, Request::RemoveVoter(RemoveVoterRequest { voter: replica(removed) }));
    cluster.run_until_holds(20_000, "the other voter leads", |cluster| cluster.leader() == Some(remaining));
    // After its restart, it does not know that its removal is committed.
    cluster.crash(removed);
    cluster.settle();
    let request = AddVoterRequest { voter: replica(3), endpoints: Vec::new(), timeout_ms: 5_000 };
    cluster.send_request(remaining, Request::AddVoter(request));
    cluster.run_until_holds(20_000, "node 3 is a voter", |cluster| voters(cluster, 3) == [remaining, 3]);
    cluster.write(remaining, 5);
    cluster.settle();
    let held = cluster.log(3).entries.clone();
    cluster.crash(3);
    cluster.wipe(remaining, Uuid::from_u128(103));
    cluster.start(remaining);
    cluster.start(removed);
    cluster.run_for(20_000);
    assert_eq!(cluster.leader(), None);
    cluster.start(3);
    assert_eq!(cluster.settle(), 3);
    assert!([1, 2, 3].iter().all(|id| cluster.log(*id).entries.starts_with(&held)));
}

/// A follower gets a new disk and catches up. The leader then appends entries, and crashes before it has flushed them. With
/// `removes_old_disk`, the last of them is a voter set without the old disk.
fn lose_unflushed_entries_after_a_disk(cluster: &mut Cluster, removes_old_disk: bool) {
    cluster.run_for(5_000);
    let leader = cluster.settle();
    let replaced = 3 - leader;
    cluster.write(leader, 5);
    cluster.settle();
    let flushed = cluster.log(leader).clone();
    cluster.wipe(replaced, Uuid::from_u128(103));
    cluster.start(replaced);
    cluster.run_until_holds(20_000, "the new disk has the committed entries", |cluster| {
        cluster.log(replaced).flushed == flushed.end_offset()
    });
    cluster.run_for(50);
    assert!(cluster.leader() == Some(leader) && !cluster.quorum(replaced).is_voter());

    // Only the flush that the leader starts here is slow.
    cluster.set_fault_rates(FaultRates { flush_ms: (10_000, 10_000), ..FaultRates::default() });
    cluster.write(leader, 3);
    cluster.set_fault_rates(FaultRates::default());
    if removes_old_disk {
        cluster.send_request(leader, Request::RemoveVoter(RemoveVoterRequest { voter: replica(replaced) }));
    }
    cluster.run_for(200);
    assert_eq!(voters(cluster, leader).contains(&replaced), !removes_old_disk);
    assert_eq!(cluster.log(leader).flushed, flushed.end_offset());
    cluster.crash(leader);
    *cluster.log_mut(leader) = flushed;
    cluster.start(leader);
}

#[test]
fn two_voters_elect_a_leader_after_one_loses_its_disk_and_the_other_its_unflushed_entries() {
    for (size, removes_old_disk) in [(1, false), (1, true), (8, false), (8, true)] {
        let mut cluster = Cluster::new(11);
        for id in [1, 2] {
            cluster.add(Config { fetch_window: FetchWindow { size, interval_ms: 0 }, ..config(id, 2) });
        }
        lose_unflushed_entries_after_a_disk(&mut cluster, removes_old_disk);
        cluster.settle();
    }
}

#[test]
fn a_new_disk_does_not_prevent_an_election_that_needs_a_voter_without_a_directory_id() {
    let mut cluster = Cluster::new(12);
    begin(&mut cluster, &[1, 2, 3], &[1, 2, 3]);
    for id in [1, 2, 3] {
        cluster.crash(id);
    }
    for id in [1, 2] {
        cluster.config_mut(id).allows_majority_bootstrap = true;
        cluster.start(id);
    }
    lose_unflushed_entries_after_a_disk(&mut cluster, false);
    cluster.start(3);
    cluster.settle();
}

#[test]
fn a_new_disk_finds_the_leader_when_its_partial_log_lists_no_other_voter() {
    let mut cluster = Cluster::new(13);
    for id in [1, 2] {
        cluster.add(config(id, 2));
    }
    let replaced = cluster.settle();
    let other = 3 - replaced;
    let remove = |id: i32| Request::RemoveVoter(RemoveVoterRequest { voter: replica(id) });
    let add = AddVoterRequest { voter: replica(other), endpoints: Vec::new(), timeout_ms: 5_000 };
    cluster.run_for(2_000);
    cluster.send_request(replaced, remove(other));
    cluster.run_for(2_000);
    assert_eq!(voters(&cluster, replaced), [replaced]);
    let part = cluster.log(replaced).clone();
    for request in [Request::AddVoter(add), remove(replaced)] {
        cluster.send_request(replaced, request);
        cluster.run_for(2_000);
    }
    assert_eq!(cluster.settle(), other);

    // The leader does not contact a node that is not a voter.
    cluster.wipe(replaced, Uuid::from_u128(103));
    *cluster.log_mut(replaced) = part;
    cluster.start(replaced);
    assert_eq!(cluster.settle(), other);
}

/// Starts voters 1 and 2 and observer 3. The leader removes itself before it has recorded the other voter's directory ID. Returns the
/// former leader and the remaining voter, which has the record but does not lead yet.
fn leave_one_unrecorded_voter(cluster: &mut Cluster) -> (i32, i32) {
    begin(cluster, &[1, 2, 3], &[1, 2]);
    for id in [1, 2, 3] {
        cluster.crash(id);
        cluster.config_mut(id).follows_files = false;
        cluster.start(id);
    }
    cluster.run_until_holds(20_000, "a commit", |cluster| !cluster.committed().is_empty());
    let leader = cluster.leader().expect("it has committed an entry");
    let other = 3 - leader;
    cluster.send_request(leader, Request::RemoveVoter(RemoveVoterRequest { voter: replica(leader) }));
    cluster.run_until_holds(1_000, "the record is flushed", |cluster| {
        voters(cluster, other) == [other] && cluster.log(other).flushed == cluster.log(other).end_offset()
    });
    assert!(cluster.quorum(other).voters().iter().all(|voter| voter.replica.directory.is_nil()));
    (leader, other)
}

#[test]
fn a_new_disk_does_not_elect_itself_when_its_partial_log_lists_it_as_the_only_voter() {
    let mut cluster = Cluster::new(14);
    let (_, replaced) = leave_one_unrecorded_voter(&mut cluster);
    let part = cluster.log(replaced).clone();
    cluster.run_for(5_000);
    for id in [3 - replaced, 3] {
        let add = AddVoterRequest { voter: replica(id), endpoints: Vec::new(), timeout_ms: 5_000 };
        cluster.send_request(replaced, Request::AddVoter(add));
        cluster.run_for(2_000);
    }
    assert_eq!(voters(&cluster, replaced), [1, 2, 3]);

    // The new disk finds the leader, fetches a part of the log, and restarts without a connection.
    cluster.wipe(replaced, Uuid::from_u128(104));
    let leader = cluster.settle();
    cluster.start(replaced);
    cluster.run_until_holds(20_000, "it finds the leader", |cluster| {
        cluster.quorum(replaced).leader() == Some(leader)
    });
    cluster.isolate(replaced);
    cluster.crash(replaced);
    *cluster.log_mut(replaced) = part;
    cluster.start(replaced);
    cluster.run_for(10_000);
    assert_eq!(cluster.leaders(), [leader]);
    cluster.join();
    cluster.settle();
}

#[test]
fn the_only_voter_elects_itself_after_a_restart_although_its_directory_id_is_not_recorded() {
    let mut cluster = Cluster::new(14);
    let (former, only) = leave_one_unrecorded_voter(&mut cluster);
    cluster.crash(former);
    cluster.crash(only);
    cluster.start(only);
    assert_eq!(cluster.settle(), only);
}

#[test]
fn the_only_voter_elects_itself_after_a_restart_although_it_has_voted_for_the_removed_leader() {
    let mut cluster = Cluster::new(14);
    let (former, only) = leave_one_unrecorded_voter(&mut cluster);
    let with_removal = cluster.log(only).clone();
    cluster.crash(former);
    cluster.crash(only);
    // It votes before it has the record, and then fetches the record but no entry of the new epoch.
    cluster.log_mut(only).lose_from(with_removal.end_offset() - 1);
    cluster.start(only);
    assert_eq!(voters(&cluster, only), [1, 2]);
    let (voter, last) = (ReplicaId::of_unknown_directory(only), with_removal.end());
    let vote =
        VoteRequest { voter, epoch: last.epoch + 1, candidate: replica(former), last, pre_vote: false };
    cluster.send_request(only, Request::Vote(vote));
    cluster.crash(only);
    *cluster.log_mut(only) = with_removal;
    cluster.start(only);
    assert_eq!(cluster.settle(), only);
}

#[test]
fn the_simulation_keeps_a_disk_that_alone_would_elect_a_deposed_leader_by_its_unflushed_voter_set() {
    let (mut cluster, deposed) = crate::settled(3, 3);
    cluster.run_for(2_000);
    let others = crate::others(&cluster, deposed);
    cluster.isolate(deposed);
    cluster.pause(deposed, cluster.now() + 60_000);
    cluster.send_request(deposed, Request::RemoveVoter(RemoveVoterRequest { voter: replica(others[0]) }));
    cluster.run_for(10_000);
    assert_ne!(cluster.leader(), Some(deposed));
    assert!(cluster.log(deposed).flushed < cluster.log(deposed).end_offset());
    assert!(cluster.can_wipe(others[0]));
    assert!(!cluster.can_wipe(others[1]));
}

#[test]
fn the_simulation_keeps_a_disk_that_has_voted_in_an_epoch_that_an_uncommitted_set_of_two_would_elect_again() {
    let (mut cluster, deposed) = crate::settled(3, 3);
    cluster.run_for(2_000);
    let others = crate::others(&cluster, deposed);
    cluster.isolate(deposed);
    cluster.send_request(deposed, Request::RemoveVoter(RemoveVoterRequest { voter: replica(others[0]) }));
    cluster.run_for(100);
    cluster.crash(deposed);
    let committed = cluster.committed().len();
    cluster.run_until_holds(20_000, "a successor", |cluster| cluster.leader().is_some());
    assert_eq!(cluster.committed().len(), committed);
    assert!(!cluster.can_wipe(others[1]));
}
