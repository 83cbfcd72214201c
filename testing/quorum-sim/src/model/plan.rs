//! The model's configurations. Invariant: each is searched exhaustively; bounds that are too large for that are not included.

use super::bounds::{Begin, Bounds, Change, PreVotes};
use crate::coverage::CoveragePoint;
use crate::mutant::Mutant;

const ELECTIONS: &[CoveragePoint] = &[
    CoveragePoint::Leader,
    CoveragePoint::VoteGranted,
    CoveragePoint::VoteRefused,
    CoveragePoint::CommittedEpoch,
];
const WRITES: &[CoveragePoint] =
    &[CoveragePoint::Leader, CoveragePoint::CommittedEpoch, CoveragePoint::CommittedWrite];
const TRUNCATIONS: &[CoveragePoint] = &[
    CoveragePoint::Leader,
    CoveragePoint::LostLeader,
    CoveragePoint::CommittedEpoch,
    CoveragePoint::Divergence,
    CoveragePoint::Truncation,
];
const TRUNCATED_TAIL: &[CoveragePoint] =
    &[CoveragePoint::Leader, CoveragePoint::CommittedEpoch, CoveragePoint::Truncation];
const PIPELINES: &[CoveragePoint] =
    &[CoveragePoint::CommittedWrite, CoveragePoint::PartialAcknowledgement, CoveragePoint::PipelineEnded];
const CHANGES: &[CoveragePoint] =
    &[CoveragePoint::Leader, CoveragePoint::CommittedVoters, CoveragePoint::ChangeDone];

/// Three voters, with the reductions that keep the state space small: see [`Bounds`].
const fn three(name: &'static str) -> Bounds {
    Bounds {
        begin: Begin::Settled,
        epochs: 2,
        pre_votes: PreVotes::Granted,
        instant_responses: true,
        quick_flush: true,
        ..Bounds::new(name, 3)
    }
}

/// Two voters, without reductions.
const fn two(name: &'static str) -> Bounds {
    Bounds { begin: Begin::Settled, epochs: 2, ..Bounds::new(name, 2) }
}

/// Two voters in one epoch, with two fetches in flight.
const fn pipelined(name: &'static str) -> Bounds {
    Bounds {
        begin: Begin::FullWindows,
        fetch_window: 2,
        epochs: 1,
        timeouts: Some(0),
        writes: 2,
        expects: PIPELINES,
        ..two(name)
    }
}

/// The configurations for the crate's own tests, which take less than a minute in a debug build. They are audited, so that the
/// model's reductions are checked too.
pub fn slice() -> Vec<Bounds> {
    let slice = [
        Bounds { epochs: 4, writes: 2, crashes: 2, expects: WRITES, ..Bounds::new("one voter", 1) },
        Bounds { crashes: 1, expects: ELECTIONS, ..Bounds::new("two voters from nothing", 2) },
        Bounds { writes: 1, resigns: 1, expects: WRITES, ..two("two voters") },
        pipelined("a pipeline"),
        Bounds { writes: 1, timeouts: Some(1), expects: TRUNCATIONS, ..three("three voters") },
        Bounds {
            pre_votes: PreVotes::Sent,
            timeouts: Some(2),
            expects: ELECTIONS,
            ..three("three voters with pre-votes")
        },
        Bounds {
            begin: Begin::TwoTails,
            epochs: 3,
            timeouts: Some(1),
            expects: TRUNCATIONS,
            ..three("two tails")
        },
        Bounds {
            begin: Begin::Converted,
            epochs: 3,
            timeouts: Some(2),
            expects: TRUNCATED_TAIL,
            ..three("a converted majority")
        },
        Bounds {
            begin: Begin::ConvertedAndEmpty,
            expects: ELECTIONS,
            ..three("a converted majority and an empty disk")
        },
        Bounds {
            observers: 1,
            changes: &[Change::Add(2)],
            crashes: 1,
            epochs: 1,
            expects: CHANGES,
            begin: Begin::Settled,
            ..Bounds::new("a second voter", 1)
        },
        Bounds {
            changes: &[Change::Remove(1)],
            timeouts: Some(1),
            expects: CHANGES,
            ..three("the leader leaves")
        },
    ];
    slice.into_iter().map(|bounds| Bounds { audit: true, ..bounds }).collect()
}

/// The configurations for `cargo xtask model`, which take about five minutes on two cores.
pub fn full() -> Vec<Bounds> {
    let mut plan = few_voters();
    plan.extend(three_voters());
    plan.extend(changes());
    plan.extend(pipelines());
    plan
}

/// The additional configurations for `cargo xtask model --large`, which take about as long again.
pub fn large() -> Vec<Bounds> {
    vec![
        Bounds {
            begin: Begin::Empty,
            writes: 1,
            quick_flush: false,
            expects: WRITES,
            ..three("three voters from nothing")
        },
        Bounds { writes: 1, crashes: 2, expects: TRUNCATIONS, ..three("three voters, two crashes") },
        Bounds { epochs: 3, writes: 2, expects: TRUNCATIONS, ..three("three voters, three epochs") },
        Bounds {
            writes: 1,
            losses: 1,
            resigns: 1,
            expects: TRUNCATIONS,
            ..three("three voters, a lost request")
        },
        Bounds {
            observers: 1,
            voters: 2,
            changes: &[Change::Add(3), Change::Remove(1)],
            timeouts: Some(2),
            expects: CHANGES,
            ..three("the leader is replaced")
        },
    ]
}

fn few_voters() -> Vec<Bounds> {
    vec![
        Bounds { epochs: 6, writes: 3, crashes: 3, expects: WRITES, ..Bounds::new("one voter", 1) },
        Bounds {
            begin: Begin::Empty,
            writes: 1,
            crashes: 1,
            resigns: 1,
            expects: WRITES,
            ..two("two voters from nothing")
        },
        Bounds {
            epochs: 3,
            writes: 1,
            crashes: 1,
            resigns: 1,
            expects: WRITES,
            ..two("two voters, three epochs")
        },
        Bounds { epochs: 3, writes: 1, crashes: 2, expects: WRITES, ..two("two voters, two crashes") },
        Bounds {
            writes: 1,
            crashes: 1,
            losses: 1,
            repeats: 1,
            expects: WRITES,
            ..two("two voters, a bad network")
        },
    ]
}

fn pipelines() -> Vec<Bounds> {
    vec![
        Bounds { begin: Begin::Settled, writes: 3, ..pipelined("a pipeline, three writes") },
        Bounds { begin: Begin::Settled, fetch_window: 3, ..pipelined("a pipeline of three fetches") },
        Bounds { losses: 1, ..pipelined("a pipeline, a lost message") },
        Bounds { repeats: 1, ..pipelined("a pipeline, a repeated message") },
        Bounds { crashes: 1, ..pipelined("a pipeline, a crash") },
        Bounds {
            begin: Begin::Settled,
            epochs: 2,
            writes: 1,
            timeouts: Some(2),
            resigns: 1,
            quick_flush: true,
            pre_votes: PreVotes::Granted,
            expects: WRITES,
            ..pipelined("a pipeline, two epochs")
        },
        Bounds {
            begin: Begin::Settled,
            voters: 3,
            writes: 1,
            quick_flush: true,
            expects: &[CoveragePoint::CommittedWrite],
            ..pipelined("pipelines of three voters")
        },
    ]
}

fn three_voters() -> Vec<Bounds> {
    vec![
        // Nothing is truncated here: an election among voters that come only from files needs all of them, including the one with
        // the longest log.
        Bounds {
            begin: Begin::Empty,
            pre_votes: PreVotes::Sent,
            timeouts: Some(3),
            expects: ELECTIONS,
            ..three("three voters from nothing with pre-votes")
        },
        Bounds {
            pre_votes: PreVotes::Sent,
            timeouts: Some(2),
            writes: 1,
            expects: TRUNCATIONS,
            ..three("three voters with pre-votes and a write")
        },
        Bounds {
            pre_votes: PreVotes::Sent,
            timeouts: Some(2),
            crashes: 1,
            expects: ELECTIONS,
            ..three("three voters with pre-votes and a crash")
        },
        Bounds {
            epochs: 3,
            crashes: 1,
            expects: TRUNCATIONS,
            ..three("three voters, three epochs, a crash")
        },
        Bounds { begin: Begin::TwoTails, epochs: 4, expects: TRUNCATIONS, ..three("two tails") },
        Bounds {
            begin: Begin::Converted,
            epochs: 4,
            timeouts: Some(3),
            expects: TRUNCATED_TAIL,
            ..three("a converted majority, two epochs")
        },
        Bounds {
            begin: Begin::ConvertedAndEmpty,
            crashes: 1,
            expects: ELECTIONS,
            ..three("a converted majority, an empty disk, a crash")
        },
    ]
}

fn changes() -> Vec<Bounds> {
    let with_observer = |name| Bounds { observers: 1, voters: 2, ..three(name) };
    vec![
        Bounds {
            observers: 1,
            voters: 1,
            changes: &[Change::Add(2)],
            writes: 1,
            crashes: 1,
            expects: CHANGES,
            ..two("a second voter")
        },
        Bounds {
            changes: &[Change::Add(3)],
            writes: 1,
            expects: CHANGES,
            ..with_observer("a third voter, a write")
        },
        Bounds {
            changes: &[Change::Add(3)],
            crashes: 1,
            expects: CHANGES,
            ..with_observer("a third voter, a crash")
        },
        Bounds {
            changes: &[Change::Remove(3)],
            crashes: 1,
            expects: CHANGES,
            ..three("a follower leaves, a crash")
        },
        Bounds {
            changes: &[Change::Remove(1)],
            crashes: 1,
            expects: CHANGES,
            ..three("the leader leaves, a crash")
        },
        Bounds {
            changes: &[Change::Remove(2), Change::Remove(3)],
            expects: CHANGES,
            ..three("both followers leave")
        },
    ]
}

/// A small configuration that exposes a planted bug; `None` if the bug needs something that the model lacks, such as the passing
/// of time.
pub fn caught_by(mutant: Mutant) -> Option<Bounds> {
    let bounds = match mutant {
        // Two candidates of one epoch are enough.
        Mutant::VoteNotDurable | Mutant::VoteAfterResponse => {
            Bounds { begin: Begin::Empty, epochs: 1, crashes: 1, ..three(mutant.name()) }
        }
        Mutant::TwoVotes => Bounds { begin: Begin::Empty, epochs: 1, ..three(mutant.name()) },
        // No election is needed to see that too few have flushed.
        Mutant::AcknowledgeBeforeFlush | Mutant::CommitAppended => {
            Bounds { epochs: 1, writes: 1, quick_flush: false, ..three(mutant.name()) }
        }
        Mutant::CommitOlderEpoch => Bounds { begin: Begin::TwoTails, epochs: 4, ..three(mutant.name()) },
        Mutant::TruncateToHighWatermark => Bounds { writes: 1, quick_flush: false, ..three(mutant.name()) },
        Mutant::VoteForShorterLog | Mutant::NoDivergenceCheck | Mutant::StaleLeaderAppends => {
            Bounds { writes: 1, ..three(mutant.name()) }
        }
        Mutant::TwoChanges => {
            Bounds { changes: &[Change::Remove(2), Change::Remove(3)], ..three(mutant.name()) }
        }
        Mutant::SentCountsAsAcknowledged | Mutant::PipelineAcknowledgesUnflushed => pipelined(mutant.name()),
        Mutant::GapUnnoticed => {
            Bounds { begin: Begin::Settled, writes: 5, quick_flush: true, ..pipelined(mutant.name()) }
        }
        Mutant::UnconvertedVoteCounts => Bounds { begin: Begin::ConvertedAndEmpty, ..three(mutant.name()) },
        Mutant::AcceptedEpochIgnored => Bounds { begin: Begin::Converted, ..three(mutant.name()) },
        Mutant::ChangeBeforeOwnEpoch
        | Mutant::PreVoteIgnored
        | Mutant::DamagedVotes
        | Mutant::NoCheckQuorum
        | Mutant::NewDiskVoteCounts
        | Mutant::CommitReportedLate => return None,
    };
    Some(Bounds { mutant: Some(mutant), ..bounds })
}
