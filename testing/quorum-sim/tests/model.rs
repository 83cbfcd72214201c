//! The CI slice of the model checker: small configurations exhausted, every planted bug caught. `cargo xtask model` runs
//! the large ones.

use quorum_sim::model::{Bounds, Outcome, Search, caught_by, full, large, search, slice};
use quorum_sim::{Invariant, Mutant};

/// Far more transitions than any configuration of the slice has.
const LIMIT: usize = 1_000_000;

fn exhaust(name: &str) {
    let bounds: Vec<Bounds> = slice().into_iter().filter(|bounds| bounds.name == name).collect();
    assert_eq!(bounds.len(), 1, "the slice has one configuration of each name");
    for bounds in bounds {
        let outcome = search(bounds, Search::Depth, 1, LIMIT);
        assert!(outcome.is_clean(), "{name}: {outcome:#?}");
    }
}

#[test]
fn one_voter() {
    exhaust("one voter");
}

#[test]
fn two_voters() {
    exhaust("two voters from nothing");
    exhaust("two voters");
}

#[test]
fn three_voters() {
    exhaust("three voters");
    exhaust("three voters with pre-votes");
    exhaust("two tails");
}

#[test]
fn pipelined_fetches() {
    exhaust("a pipeline");
}

#[test]
fn bugs_in_pipelined_fetches_are_caught() {
    is_caught(Mutant::SentCountsAsAcknowledged, Invariant::NoLostFlush);
    is_caught(Mutant::PipelineAcknowledgesUnflushed, Invariant::NoLostFlush);
    breaks(Mutant::GapUnnoticed, &[Invariant::LogMatching, Invariant::NoLostFlush]);
}

#[test]
fn converted_majorities() {
    exhaust("a converted majority");
    exhaust("a converted majority and an empty disk");
}

#[test]
fn a_converted_majority_that_counts_an_empty_disk_is_caught() {
    is_caught(Mutant::UnconvertedVoteCounts, Invariant::LeaderCompleteness);
}

#[test]
fn a_converted_majority_that_reuses_an_old_epoch_is_caught() {
    breaks(
        Mutant::AcceptedEpochIgnored,
        &[Invariant::LogMatching, Invariant::StateMachineSafety, Invariant::NoLostFlush],
    );
}

#[test]
fn changes_of_the_voters() {
    exhaust("a second voter");
    exhaust("the leader leaves");
}

#[test]
fn every_configuration_has_a_unique_name() {
    for plan in [slice(), full().into_iter().chain(large()).collect()] {
        let mut names: Vec<&str> = plan.iter().map(|bounds| bounds.name).collect();
        let count = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), count);
    }
}

fn shows(mutant: Mutant) -> Bounds {
    caught_by(mutant).expect("a configuration shows it")
}

fn plant(mutant: Mutant) -> Outcome {
    search(shows(mutant), Search::Breadth, 1, LIMIT)
}

/// Plants a bug and asserts that `invariant` catches it, and that the same configuration is clean without the bug, as far as that
/// search went.
fn is_caught(mutant: Mutant, invariant: Invariant) {
    breaks(mutant, &[invariant]);
}

/// The same for a bug that breaks exactly these invariants.
fn breaks(mutant: Mutant, expected: &[Invariant]) {
    let outcome = plant(mutant);
    let invariants: Vec<Invariant> = outcome.broken.keys().copied().collect();
    assert_eq!(invariants, expected, "{}: {:#?}", mutant.name(), outcome.broken);
    let sound = Bounds { mutant: None, ..shows(mutant) };
    let outcome = search(sound, Search::Breadth, 1, outcome.transitions);
    assert!(outcome.broken.is_empty(), "without {}: {:#?}", mutant.name(), outcome.broken);
}

#[test]
fn a_vote_that_is_not_durable_is_caught() {
    is_caught(Mutant::VoteNotDurable, Invariant::OneVote);
}

#[test]
fn a_vote_that_is_durable_too_late_is_caught() {
    is_caught(Mutant::VoteAfterResponse, Invariant::OneVote);
}

#[test]
fn an_acknowledgement_before_the_flush_is_caught() {
    is_caught(Mutant::AcknowledgeBeforeFlush, Invariant::NoLostFlush);
}

#[test]
fn a_high_watermark_from_appended_entries_is_caught() {
    is_caught(Mutant::CommitAppended, Invariant::NoLostFlush);
}

#[test]
fn a_commit_by_counting_entries_of_an_older_epoch_is_caught() {
    is_caught(Mutant::CommitOlderEpoch, Invariant::LeaderCompleteness);
}

#[test]
fn two_votes_in_an_epoch_are_caught() {
    is_caught(Mutant::TwoVotes, Invariant::OneVote);
}

#[test]
fn a_vote_for_a_shorter_log_is_caught() {
    is_caught(Mutant::VoteForShorterLog, Invariant::LeaderCompleteness);
}

#[test]
fn a_truncation_to_the_high_watermark_is_caught() {
    is_caught(Mutant::TruncateToHighWatermark, Invariant::NoLostFlush);
}

#[test]
fn a_leader_that_checks_no_divergence_is_caught() {
    is_caught(Mutant::NoDivergenceCheck, Invariant::NoLostFlush);
}

#[test]
fn a_stale_leader_that_appends_is_caught() {
    is_caught(Mutant::StaleLeaderAppends, Invariant::LogMatching);
}

#[test]
fn a_change_of_voters_on_top_of_an_unfinished_one_is_caught() {
    is_caught(Mutant::TwoChanges, Invariant::LeaderCompleteness);
}

/// Both search orders find the same states, so the depth-first runs are really exhaustive.
#[test]
fn the_order_of_the_search_does_not_matter() {
    let bounds = || Bounds { mutant: None, ..shows(Mutant::TwoVotes) };
    let breadth = search(bounds(), Search::Breadth, 1, LIMIT);
    let depth = search(bounds(), Search::Depth, 1, LIMIT);
    assert!(breadth.exhausted && depth.exhausted);
    assert_eq!((breadth.states, breadth.transitions), (depth.states, depth.transitions));
}
