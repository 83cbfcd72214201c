//! Readable scenarios of elections and repairs. Each file in `tests/stories` describes what must happen.
//! `quorum_sim::clusters::run_scenario` documents the commands.

use quorum_sim::clusters::run_scenario;

/// Runs a scenario. A failure prints what really happened, which can be reviewed and, if correct, copied into the file.
fn check_scenario(scenario: &str) {
    let transcript = run_scenario(scenario);
    assert!(transcript == scenario, "it goes otherwise:\n{transcript}");
}

#[test]
fn a_quiet_election() {
    check_scenario(include_str!("scenarios/a_quiet_election.txt"));
}

#[test]
fn a_leader_dies() {
    check_scenario(include_str!("scenarios/a_leader_dies.txt"));
}

#[test]
fn divergent_tails_are_repaired() {
    check_scenario(include_str!("scenarios/divergent_tails.txt"));
}

#[test]
fn a_voter_is_added() {
    check_scenario(include_str!("scenarios/a_voter_is_added.txt"));
}

#[test]
fn a_follower_starts_over_from_a_snapshot() {
    check_scenario(include_str!("scenarios/a_follower_starts_over.txt"));
}

#[test]
fn a_leader_falls_silent() {
    check_scenario(include_str!("scenarios/a_leader_falls_silent.txt"));
}

#[test]
fn a_leader_stops_while_others_write() {
    check_scenario(include_str!("scenarios/a_leader_stops.txt"));
}

#[test]
fn a_dead_server_is_replaced() {
    check_scenario(include_str!("scenarios/a_dead_server_is_replaced.txt"));
}

#[test]
fn five_servers_become_three() {
    check_scenario(include_str!("scenarios/five_servers_become_three.txt"));
}

#[test]
fn a_voter_is_added_by_id_before_its_server_starts() {
    check_scenario(include_str!("scenarios/a_number_gets_a_vote.txt"));
}

#[test]
fn servers_with_new_disks_join_the_one_that_has_data() {
    check_scenario(include_str!("scenarios/two_disks_are_new.txt"));
}
