//! A subset of `cargo xtask sim` with fixed seeds: randomized faults violate no invariant, and expose the planted bugs.

use quorum_sim::Mutant;
use quorum_sim::clusters::sweep;

/// The number of seeds, starting at 0.
const SEEDS: u64 = 120;

#[test]
fn randomized_faults_violate_no_invariant_and_end_in_progress() {
    let outcome = sweep(0, SEEDS, 2, None);
    if let Some(broken) = &outcome.broken {
        panic!("{}\nreplay: cargo xtask sim --loud --seed {}", broken.how, broken.seed);
    }
    assert_eq!(outcome.missed(), [""; 0], "the simulations never covered these");
}

#[test]
fn a_leader_whose_file_leaves_it_out_stays_while_the_others_need_a_damaged_replica() {
    let broken = sweep(159_714_143_549, 1, 1, None).broken;
    assert!(broken.is_none(), "{broken:?}");
}

#[test]
fn no_progress_is_demanded_of_two_voters_one_of_which_lost_its_disk_before_the_leader_could_know() {
    let broken = sweep(58_878_156_696, 1, 1, None).broken;
    assert!(broken.is_none(), "{broken:?}");
}

/// Covers the bugs that these seeds find. `cargo xtask sim --mutants` plants all of them.
#[test]
fn planted_bugs_are_found() {
    let planted = [
        Mutant::CommitOlderEpoch,
        Mutant::TruncateToHighWatermark,
        Mutant::ChangeBeforeOwnEpoch,
        Mutant::PreVoteIgnored,
        Mutant::TwoVotes,
        Mutant::VoteForShorterLog,
        Mutant::DamagedVotes,
        Mutant::NoDivergenceCheck,
        Mutant::CommitReportedLate,
        Mutant::SentCountsAsAcknowledged,
        Mutant::PipelineAcknowledgesUnflushed,
        Mutant::GapUnnoticed,
    ];
    for mutant in planted {
        assert!(sweep(0, SEEDS, 2, Some(mutant)).broken.is_some(), "{} gets through", mutant.name());
    }
}
