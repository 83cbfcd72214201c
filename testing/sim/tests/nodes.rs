//! Checks that the whole-node simulation is deterministic. The `nodes` step of `cargo xtask test` runs fixed seeds, and `cargo
//! xtask soak` random ones.
use serde_json::{Value, json};
use sim::nodes::RevertedRecord;
use std::process::{Command, Output};

fn nodes(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_nodes"))
        .args(arguments)
        .output()
        .expect("the binary was built with this test")
}

#[test]
fn a_seed_runs_the_same_twice() {
    let run = || {
        let output = nodes(&["--seed", "6", "--scenario", "slow-disks", "--loud"]);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
        output.stdout
    };
    let (first, second) = (run(), run());
    let same = first == second;
    assert!(same, "the seed went two ways: {}", difference(&first, &second));
}

#[test]
fn a_cluster_with_observers_gets_through_a_loss_a_rolling_restart_and_a_rebalance() {
    let output = nodes(&["--tour", "6"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(String::from_utf8_lossy(&output.stdout).contains("each partition moves one replica"));
}

#[test]
fn a_power_outage_leaves_no_gap_in_a_tiered_log() {
    let arguments = "--scenario power-outage --tiered true --count 1 --seed 1002 --seeds 2";
    let output = nodes(&arguments.split(' ').collect::<Vec<_>>());
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

/// The new leader restarts its log after an uploaded segment that has a committed record, but not its marker. The producer's next
/// transaction is then aborted.
#[test]
fn an_uploaded_record_keeps_its_outcome_after_an_unclean_election() {
    for arguments in ["--seed 2200446 --seeds 1", "--scenario unclean-election --seed 2400020 --seeds 1"] {
        let output = nodes(&arguments.split(' ').collect::<Vec<_>>());
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    }
}

/// A producer's last marker is only in the bucket. It has an earlier producer epoch than the next decision, but a later timestamp.
#[test]
fn a_commit_marker_is_written_after_a_marker_from_a_clock_that_was_ahead() {
    let output = nodes(&["--seed", "2200565", "--seeds", "1"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

/// Both members of a group time out before their first commit, so offset expiration deletes the group. If a change of timing
/// removes the event from the trace, select another seed that has it.
#[test]
fn the_epochs_of_an_expired_group_start_again() {
    let output = nodes(&["--scenario", "clock-jumps", "--seed", "2636010", "--seeds", "1", "--loud"]);
    let trace = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{trace}");
    assert!(trace.contains("GROUP_ID_NOT_FOUND"), "the seed no longer deletes the group");
}

/// One revert loses a record. A second one restores a disk from a time when that record was not committed yet.
#[test]
fn a_record_that_an_earlier_revert_lost_needs_a_copy_but_a_report_only_if_a_disk_shows_it_as_committed() {
    let returned = RevertedRecord { was_lost_earlier: true, is_on_disk: true, ..RevertedRecord::default() };
    assert_eq!(returned.violation(false), None);

    let committed = RevertedRecord { was_committed_on_disk: true, ..returned };
    let newly_lost = RevertedRecord { was_lost_earlier: false, ..returned };
    for record in [committed, newly_lost] {
        assert_eq!(record.violation(false), Some("was set aside, and no node reports it"), "{record:?}");
        assert_eq!(record.violation(true), None, "{record:?}");
        assert_eq!(RevertedRecord { is_in_log: true, ..record }.violation(false), None, "{record:?}");
    }
    for record in [returned, committed, newly_lost] {
        let discarded = RevertedRecord { is_on_disk: false, ..record };
        for is_reported in [false, true] {
            assert_eq!(discarded.violation(is_reported), Some("was discarded without being set aside"));
        }
    }
}

/// All nodes return to a time when only the leader had a record. The disks are the same as after a crash of all nodes at that time.
#[test]
fn a_record_that_was_acknowledged_after_all_backups_needs_a_copy_but_no_report() {
    let pending = RevertedRecord {
        was_acknowledged_after_backups: true,
        is_on_disk: true,
        ..RevertedRecord::default()
    };
    assert_eq!(pending.violation(false), None);

    let committed = RevertedRecord { was_committed_on_disk: true, ..pending };
    assert_eq!(committed.violation(false), Some("was set aside, and no node reports it"));
    let discarded = RevertedRecord { is_on_disk: false, ..pending };
    assert_eq!(discarded.violation(true), Some("was discarded without being set aside"));
}

/// All three disks are replaced during an outage of the bucket, so the cluster records a move and keeps a failed upload until
/// the take-over. If a change of timing removes the event from the trace, select another seed that has it.
#[test]
fn a_failed_upload_is_deleted_after_the_operator_confirms_a_move() {
    let output = nodes(&["--scenario", "replaced-disks", "--count", "3", "--seed", "1", "--loud"]);
    let trace = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{trace}");
    assert!(trace.contains("the operator confirms the move"), "the seed no longer records a move");
}

/// Runs `bit-flips` on three nodes with only these bits, and returns the trace.
fn trace_with_flips(seed: &str, bits: &[&str]) -> String {
    let mut arguments = vec!["--scenario", "bit-flips", "--count", "3", "--seed", seed, "--loud"];
    arguments.extend(bits.iter().flat_map(|bit| ["--flip", bit]));
    let output = nodes(&arguments);
    let trace = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{trace}");
    trace
}

/// A bit of a node's directory ID flips, so the leader removes it from the voters. Before it is added again, a corrupt
/// `quorum-state` prevents its start.
#[test]
fn a_removed_voter_that_cannot_start_gets_an_empty_disk() {
    let trace = trace_with_flips("74", &["meta.properties:64:4", "__znodes-0/quorum-state:0:7"]);
    let event = "node 2 gets an empty disk; voters: [0, 1]";
    assert!(trace.contains(event), "the seed no longer replaces the disk of a removed voter");
}

/// A flipped line break joins the cluster ID and the directory ID, so the node writes a new file with a new directory ID and the
/// wrong cluster ID.
#[test]
fn a_corrupt_cluster_id_is_corrected_after_the_node_has_rewritten_the_file() {
    let trace = trace_with_flips("2", &["meta.properties:35:0"]);
    assert!(trace.contains("has rewritten meta.properties"), "{trace}");
}

/// In this seed, bucket requests fail when the last stage ends, which must not affect the requested run.
#[test]
fn a_requested_run_balances_a_tiered_topic_after_bucket_faults() {
    let output = nodes(&["--scenario", "balancing", "--tiered", "true", "--count", "3", "--seed", "1"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

#[test]
fn copies_and_older_states_never_mix_histories_in_the_bucket() {
    let output = nodes(&["--scenario", "bucket-history", "--seed", "0", "--seeds", "3"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

#[test]
fn a_lost_object_is_uploaded_again_from_the_disk() {
    // In the first seed the disk has all the missing segments, and in the second only the last one.
    for seed in ["2824017", "2824101"] {
        let output = nodes(&["--scenario", "bucket-history", "--seed", seed, "--seeds", "1"]);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    }
}

#[test]
fn linked_clusters_get_through_every_change_of_state() {
    for scenario in ["standby", "migration"] {
        let output = nodes(&["--scenario", scenario, "--count", "1", "--seed", "2"]);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    }
}

/// The files of `regressions/` that must reach a coverage mark, or all others.
fn regressions(with_mark: bool) -> Vec<String> {
    let entries =
        std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/regressions")).expect("the directory exists");
    let mut files: Vec<String> =
        entries.map(|it| it.expect("a readable entry").path().display().to_string()).collect();
    let has_mark = |file: &str| std::fs::read_to_string(file).unwrap().contains("\nreaches ");
    files.retain(|file| file.ends_with(".steps") && has_mark(file) == with_mark);
    files.sort();
    files
}

fn replay<'a>(files: impl Iterator<Item = &'a String>) {
    let files: Vec<&str> = files.map(String::as_str).collect();
    assert!(!files.is_empty(), "there are no step lists");
    let output = nodes(&[vec!["--replay"], files].concat());
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

/// Replays every eighth list without a mark, so that no test comes close to the timeout. `part` is 1 to 8.
fn replay_regressions(part: usize) {
    replay(regressions(false).iter().skip(part - 1).step_by(8));
}

#[test]
fn the_step_lists_with_coverage_marks_pass_and_reach_them() {
    replay(regressions(true).iter());
}

#[test]
fn the_step_lists_of_fixed_faults_pass_part_1() {
    replay_regressions(1);
}

#[test]
fn the_step_lists_of_fixed_faults_pass_part_2() {
    replay_regressions(2);
}

#[test]
fn the_step_lists_of_fixed_faults_pass_part_3() {
    replay_regressions(3);
}

#[test]
fn the_step_lists_of_fixed_faults_pass_part_4() {
    replay_regressions(4);
}

#[test]
fn the_step_lists_of_fixed_faults_pass_part_5() {
    replay_regressions(5);
}

#[test]
fn the_step_lists_of_fixed_faults_pass_part_6() {
    replay_regressions(6);
}

#[test]
fn the_step_lists_of_fixed_faults_pass_part_7() {
    replay_regressions(7);
}

#[test]
fn the_step_lists_of_fixed_faults_pass_part_8() {
    replay_regressions(8);
}

#[test]
fn a_step_list_fails_if_it_does_not_reach_its_coverage_mark() {
    let file = concat!(env!("CARGO_TARGET_TMPDIR"), "/unreached.steps");
    std::fs::write(file, "setup seed=1 nodes=1\nreaches link.partition_diverged\n").unwrap();
    let output = nodes(&["--replay", file]);
    let listing = String::from_utf8_lossy(&output.stdout);
    let is_reported = listing.contains("the coverage mark link.partition_diverged was not reached");
    assert_eq!(is_reported, cfg!(debug_assertions), "{listing}");
    assert_eq!(output.status.success(), !is_reported, "{listing}");
}

/// Replays a file of `regressions/`, which must pass, and returns its trace.
fn trace_of(list: &str) -> String {
    let file = format!("{}/regressions/{list}.steps", env!("CARGO_MANIFEST_DIR"));
    let output = nodes(&["--replay", &file, "--loud"]);
    let trace = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{trace}");
    trace
}

/// The first response to the step `link-status`.
fn first_link_status(trace: &str) -> Value {
    let (_, later) = trace.split_once("step: link-status").expect("the list has the step");
    let response = later.lines().find_map(|line| line.split_once(r#"{"action":"status"} at west: "#));
    serde_json::from_str(response.expect("the standby responds").1).expect("the response is JSON")
}

/// The judge does not require this, because it counts the records that compaction has removed as read.
#[test]
fn a_local_group_returns_to_the_beginning_of_a_compacted_partition_that_is_copied_again() {
    let trace = trace_of("local-group-in-a-fail-back-of-a-compacted-topic");
    let lowered = trace.lines().find(|line| line.contains("lowering a committed offset"));
    let expected = r#"group="local-east" topic="compacted" partition=0 from=26 to=0"#;
    assert!(lowered.is_some_and(|line| line.ends_with(expected)), "{trace}");
}

/// The judge allows a standby to have either history after a restore.
#[test]
fn a_release_does_not_cover_the_records_that_a_later_restore_loses() {
    let trace = trace_of("restore-of-the-source-during-a-release");
    let outcomes = Vec::from_iter(trace.lines().filter(|line| line.starts_with("link-status ")));
    let [_, after_restore, after_release] = outcomes[..] else { panic!("{trace}") };
    assert!(after_restore.ends_with("the link waits for the operator"), "{trace}");
    assert!(after_release.ends_with("no lag"), "{trace}");
}

/// All times are simulated. If a change of timing moves the poll out of the range, adjust the list's first wait.
#[test]
fn the_stored_time_of_a_complete_copy_includes_the_age_of_a_slow_poll() {
    const START_MS: i64 = 1_800_000_000_000;
    let trace = trace_of("slow-poll-before-a-stored-complete-time");
    let (time, _) = trace.lines().find_map(|line| line.split_once("step: pause")).unwrap();
    let paused_ms = START_MS + time.trim().parse::<i64>().unwrap();
    // The poll begins about 600 ms into the pause of 3,800 ms. The minimum age of 2,000 ms alone would give 1,800 ms.
    let status = first_link_status(&trace);
    for stored in [&status["complete_ms"], &status["complete_copy"]["time_ms"]] {
        assert!((0..1_500).contains(&(stored.as_i64().unwrap() - paused_ms)), "{paused_ms}: {status}");
    }
}

/// The judge does not require this, because it applies the shortest retention that a topic has ever had.
#[test]
fn the_source_keeps_the_records_that_follow_a_longer_retention() {
    let trace = trace_of("write-back-after-a-longer-retention");
    let report = trace.lines().find(|line| line.contains(r#""is_done":true"#));
    assert!(report.is_some_and(|line| line.contains(r#""difference_count":0"#)), "{trace}");
}

#[test]
fn a_status_that_lacks_a_newly_linked_topic_has_no_exact_lag() {
    let status = first_link_status(&trace_of("topic-linked-while-the-status-is-collected"));
    let found =
        json!([status["partitions"], status["errors"], status["lag_records"], status["exact_lag_ms"]]);
    assert_eq!(found, json!([[], [], 0, null]), "{status}");
}

#[test]
fn an_unclean_election_warns_of_skipped_keys_only_in_a_compacted_topic() {
    for (list, is_compacted) in
        [("unclean-election-in-a-compacted-topic", true), ("unclean-election-of-an-outdated-replica", false)]
    {
        let trace = trace_of(list);
        assert!(trace.contains("unclean leader election"), "{trace}");
        assert_eq!(trace.contains("a group may have skipped a key"), is_compacted, "{trace}");
    }
}

/// The remaining lease is one report interval here. If a change of timing moves a report into the election, adjust the list's first wait.
#[test]
fn a_quorum_leader_that_resigns_keeps_its_clients() {
    let trace = trace_of("leader-resigns-with-a-short-session-timeout");
    assert!(trace.contains("resigning as quorum leader"), "{trace}");
    assert!(!trace.contains("disconnecting clients"), "{trace}");
}

#[test]
fn generated_seeds_pass() {
    let output = nodes(&["--generate", "--seed", "30000", "--seeds", "6", "--jobs", "1"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

/// The directory of all regressions would give the seed another variation with each new list.
#[test]
fn a_seed_runs_a_variation_of_the_given_lists() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/regressions/failover-with-held-schemas.steps");
    let output = nodes(&["--generate", "--vary", file, "--seed", "7"]);
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && stdout.contains("setup seed=7 nodes=1 two-clusters"), "{stdout}");
    assert!(stdout.contains("register-schema"), "{stdout}");
}

/// The last line of both outputs is the hash of all events.
#[test]
fn the_steps_of_a_generated_seed_replay_it_exactly() {
    let generated = nodes(&["--generate", "--seed", "30000"]).stdout;
    let file = concat!(env!("CARGO_TARGET_TMPDIR"), "/generated.steps");
    std::fs::write(file, &generated).unwrap();
    let replayed = nodes(&["--replay", file]).stdout;
    let is_same = !replayed.is_empty() && generated.ends_with(&replayed);
    assert!(is_same, "{}", String::from_utf8_lossy(&[generated, replayed].concat()));
}

/// The first line that differs.
fn difference(first: &[u8], second: &[u8]) -> String {
    let (first, second) = (String::from_utf8_lossy(first), String::from_utf8_lossy(second));
    let mut lines = first.lines().zip(second.lines());
    lines.find(|(one, other)| one != other).map_or(String::new(), |(one, other)| format!("{one}\n{other}"))
}
