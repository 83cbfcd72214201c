//! Readable scenarios of elections and repairs. Each file in `tests/stories` describes what must happen.
//! `quorum_sim::clusters::tell` documents the commands.

use quorum_sim::clusters::tell;

/// Runs a scenario. A failure prints what really happened, which can be reviewed and, if correct, copied into the file.
fn is_true(story: &str) {
    let told = tell(story);
    assert!(told == story, "it goes otherwise:\n{told}");
}

#[test]
fn a_quiet_election() {
    is_true(include_str!("stories/a_quiet_election.txt"));
}

#[test]
fn a_leader_dies() {
    is_true(include_str!("stories/a_leader_dies.txt"));
}

#[test]
fn divergent_tails_are_repaired() {
    is_true(include_str!("stories/divergent_tails.txt"));
}

#[test]
fn a_voter_is_added() {
    is_true(include_str!("stories/a_voter_is_added.txt"));
}

#[test]
fn a_follower_starts_over_from_a_snapshot() {
    is_true(include_str!("stories/a_follower_starts_over.txt"));
}

#[test]
fn a_leader_falls_silent() {
    is_true(include_str!("stories/a_leader_falls_silent.txt"));
}

#[test]
fn a_leader_stops_while_others_write() {
    is_true(include_str!("stories/a_leader_stops.txt"));
}

#[test]
fn a_dead_server_is_replaced() {
    is_true(include_str!("stories/a_dead_server_is_replaced.txt"));
}

#[test]
fn five_servers_become_three() {
    is_true(include_str!("stories/five_servers_become_three.txt"));
}

#[test]
fn a_voter_is_added_by_id_before_its_server_starts() {
    is_true(include_str!("stories/a_number_gets_a_vote.txt"));
}

#[test]
fn servers_with_new_disks_join_the_one_that_has_data() {
    is_true(include_str!("stories/two_disks_are_new.txt"));
}
