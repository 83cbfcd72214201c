//! Counts the situations that a run has covered, to show that a passing run was not trivial. The counts are
//! not part of any state.

use std::cell::Cell;
use std::sync::Once;
use std::sync::atomic::{AtomicU64, Ordering};

use quorum::message::{ErrorCode, MembershipResponse, Response};

/// An event that a simulation should cover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CoveragePoint {
    /// A leader was elected.
    Leader,
    /// A leader gave up or was deposed.
    LostLeader,
    /// A vote was granted to another replica.
    VoteGranted,
    /// A vote was refused.
    VoteRefused,
    /// The first entry of an epoch was committed.
    CommittedEpoch,
    /// A client's entry was committed.
    CommittedWrite,
    /// A voter set was committed.
    CommittedVoters,
    /// A leader found that a follower's log diverges.
    Divergence,
    /// A log was truncated.
    Truncation,
    /// A process died between the actions of one step.
    DeathMidStep,
    /// A change of the voters was confirmed.
    ChangeDone,
    /// A voter was added.
    VoterAdded,
    /// A voter was removed.
    VoterRemoved,
    /// A voter's entry in the set was updated.
    VoterUpdated,
    /// A voter learned that its leader ended the epoch.
    EpochEnded,
    /// A snapshot replaced a log.
    SnapshotInstalled,
    /// A replica that had lost flushed entries has everything again.
    Repair,
    FailedFlush,
    /// A follower acknowledged entries while later ones were unflushed.
    PartialAcknowledgement,
    /// A leader ended a pipeline of fetches.
    PipelineEnded,
    /// A disk was replaced with an empty one.
    DiskLost,
    /// That happened while another node's log had the voter without a directory ID.
    UnrecordedDiskLost,
    /// A run ended without the liveness checks, because an election may need a lost disk.
    ProgressNotRequired,
}

impl CoveragePoint {
    /// All coverage points.
    pub const ALL: [CoveragePoint; 23] = [
        CoveragePoint::Leader,
        CoveragePoint::LostLeader,
        CoveragePoint::VoteGranted,
        CoveragePoint::VoteRefused,
        CoveragePoint::CommittedEpoch,
        CoveragePoint::CommittedWrite,
        CoveragePoint::CommittedVoters,
        CoveragePoint::Divergence,
        CoveragePoint::Truncation,
        CoveragePoint::DeathMidStep,
        CoveragePoint::ChangeDone,
        CoveragePoint::VoterAdded,
        CoveragePoint::VoterRemoved,
        CoveragePoint::VoterUpdated,
        CoveragePoint::EpochEnded,
        CoveragePoint::SnapshotInstalled,
        CoveragePoint::Repair,
        CoveragePoint::FailedFlush,
        CoveragePoint::PartialAcknowledgement,
        CoveragePoint::PipelineEnded,
        CoveragePoint::DiskLost,
        CoveragePoint::UnrecordedDiskLost,
        CoveragePoint::ProgressNotRequired,
    ];

    /// Its name in reports.
    pub fn name(self) -> &'static str {
        match self {
            CoveragePoint::Leader => "leaders elected",
            CoveragePoint::LostLeader => "leaders deposed",
            CoveragePoint::VoteGranted => "votes granted",
            CoveragePoint::VoteRefused => "votes refused",
            CoveragePoint::CommittedEpoch => "epochs committed",
            CoveragePoint::CommittedWrite => "writes committed",
            CoveragePoint::CommittedVoters => "voter sets committed",
            CoveragePoint::Divergence => "divergences",
            CoveragePoint::Truncation => "truncations",
            CoveragePoint::DeathMidStep => "deaths within a step",
            CoveragePoint::ChangeDone => "changes confirmed",
            CoveragePoint::VoterAdded => "voters added",
            CoveragePoint::VoterRemoved => "voters removed",
            CoveragePoint::VoterUpdated => "voters updated",
            CoveragePoint::EpochEnded => "epochs ended",
            CoveragePoint::SnapshotInstalled => "snapshots installed",
            CoveragePoint::Repair => "repairs",
            CoveragePoint::FailedFlush => "failed flushes",
            CoveragePoint::PartialAcknowledgement => "partial acknowledgements",
            CoveragePoint::PipelineEnded => "pipelined fetches rejected",
            CoveragePoint::DiskLost => "disks lost",
            CoveragePoint::UnrecordedDiskLost => "disks lost with an unknown directory ID",
            CoveragePoint::ProgressNotRequired => "runs without liveness checks",
        }
    }

    /// The coverage points of a response. `is_vote` is set if it responds to a real vote rather than a pre-vote.
    pub(crate) fn of_response(response: &Response, is_vote: bool) -> &'static [CoveragePoint] {
        let is_done = |reply: &MembershipResponse| reply.error == ErrorCode::None;
        match response {
            Response::Vote(reply) if is_vote && reply.vote_granted => &[CoveragePoint::VoteGranted],
            Response::Vote(_) if is_vote => &[CoveragePoint::VoteRefused],
            Response::Fetch(reply) if reply.diverging_epoch.is_some() => &[CoveragePoint::Divergence],
            Response::Fetch(reply) if reply.error == ErrorCode::InvalidFetchSessionEpoch => {
                &[CoveragePoint::PipelineEnded]
            }
            Response::AddVoter(reply) if is_done(reply) => {
                &[CoveragePoint::ChangeDone, CoveragePoint::VoterAdded]
            }
            Response::RemoveVoter(reply) if is_done(reply) => {
                &[CoveragePoint::ChangeDone, CoveragePoint::VoterRemoved]
            }
            Response::UpdateVoter(reply) if is_done(reply) => {
                &[CoveragePoint::ChangeDone, CoveragePoint::VoterUpdated]
            }
            Response::EndQuorumEpoch(reply) if reply.error == ErrorCode::None => &[CoveragePoint::EpochEnded],
            _ => &[],
        }
    }
}

/// The hit count of each coverage point.
#[derive(Debug, Default)]
pub struct Coverage {
    counts: [AtomicU64; CoveragePoint::ALL.len()],
}

impl Coverage {
    pub(crate) fn note(&self, point: CoveragePoint) {
        self.counts[point as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// Adds the counts of another run.
    pub(crate) fn add(&self, other: &Coverage) {
        for (count, more) in self.counts.iter().zip(&other.counts) {
            count.fetch_add(more.load(Ordering::Relaxed), Ordering::Relaxed);
        }
    }

    /// The number of transitions that hit it.
    pub fn count(&self, point: CoveragePoint) -> u64 {
        self.counts[point as usize].load(Ordering::Relaxed)
    }
}

thread_local! {
    static QUIET: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work`, whose panics are caught and reported elsewhere, without the default message on standard error.
pub(crate) fn quietly<T>(work: impl FnOnce() -> T) -> T {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let loud = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            if !QUIET.get() {
                loud(panic);
            }
        }));
    });
    let before = QUIET.replace(true);
    let result = work();
    QUIET.set(before);
    result
}
