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
        Mutant::NewDiskVoteCounts,
    ];
    for mutant in planted {
        assert!(sweep(0, SEEDS, 2, Some(mutant)).broken.is_some(), "{} gets through", mutant.name());
    }
}
