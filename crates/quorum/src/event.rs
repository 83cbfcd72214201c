//! The events that the shell passes to the core.
//!
//! An event carries no offset that the log view already has, so that the two cannot disagree.

use crate::message::{Peer, Request, Response};
use crate::voters::VoterSet;
use crate::{FetchWindow, LogOffset, VoteState};

/// The state on a replica's disk at startup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Start {
    /// The durable vote; `None` on the first start.
    pub vote: Option<VoteState>,
    /// Every voter set of the log or its snapshot, with the offset of its record, in order.
    pub voters: Vec<(i64, VoterSet)>,
    /// Flushed entries were unreadable (a bad checksum below the flushed offset) and have been truncated. This replica may have
    /// acknowledged them, so it neither votes nor can be elected until it has refetched everything committed and
    /// [`crate::Action::Repaired`] has been returned. The shell must persist this across restarts.
    pub damaged: bool,
    /// With `damaged`: the lost log is known to have shared only the entries up to here with the leader's. The replica then votes as if
    /// its log ended here, but it is still not elected.
    pub shared_end: Option<LogOffset>,
    /// The log was copied from another node, or belonged to this one under another ID, so its voter sets describe another
    /// cluster. Until a leader is found, the configured voters apply, and an election must be unanimous.
    pub transplanted: bool,
    /// This replica has requested the removal of its lost disk's vote, and has not seen its own vote committed since. The log cannot
    /// show this, because an operator's removal looks the same. See [`crate::Action::PersistVoteClaim`].
    pub claims_vote: bool,
    /// The high watermark and the epoch of a leader with which this disk caught up while its directory ID was not in the voter set.
    /// The entries up to there may not have been flushed. See [`crate::Action::PersistCaughtUp`].
    pub caught_up_at: Option<LogOffset>,
}

/// Why a request got no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Failure {
    /// The peer's host refused the connection: the process is gone.
    Refused,
    /// The connection broke, the response was invalid, or the request timed out.
    Lost,
}

/// An input to the core.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Event {
    /// The deadline of [`crate::Action::SetTimer`] has passed. Harmless at any other time. The timer is always set again.
    Tick,
    /// Entries were appended: client entries on a leader, or those of `AppendControl` or `AppendFetched`. Carries the voter sets
    /// among them, each with the offset of its record.
    Appended {
        /// The voter sets among the new entries.
        voters: Vec<(i64, VoterSet)>,
    },
    /// The log's flushed offset moved.
    Flushed,
    /// The log was truncated for [`crate::Action::TruncateTo`].
    Truncated,
    /// The log was replaced for [`crate::Action::InstallSnapshot`].
    SnapshotInstalled {
        /// The voter set that the snapshot holds, with the offset of its record.
        voters: Option<(i64, VoterSet)>,
    },
    /// The fetched snapshot was unusable (bad checksum or wrong end offset) and has been discarded.
    SnapshotRejected,
    /// Everything below this offset was known to be committed before the start, and the log contains it. A shell sends this to
    /// apply those entries while there is no leader. A leader would eventually report the same.
    Recalled {
        /// The offset.
        committed: i64,
    },
    /// An epoch that no election will announce, such as that of an observer. A later one ends this replica's epoch, as a vote request would.
    EpochSeen(i32),
    /// The ensemble that this replica was converted from has committed everything below this offset. A shorter log cannot be elected
    /// with this replica's vote.
    SourceCommitted(i64),
    /// The round-trip time to the leader has changed. The window must be a single fetch unless the leader supports pipelining.
    FetchWindow(FetchWindow),
    /// A request arrived. Every request gets an [`crate::Action::Reply`] with its correlation ID, immediately or later.
    Request {
        /// The shell's correlation ID for the request.
        correlation: u64,
        request: Request,
    },
    /// The response to a request from [`crate::Action::Send`].
    Response {
        /// The responder, which is the `Peer` of the `Send`.
        from: Peer,
        /// The correlation ID of the `Send`.
        correlation: u64,
        response: Response,
    },
    /// A request from [`crate::Action::Send`] will get no response.
    RequestFailed {
        /// The recipient, which is the `Peer` of the `Send`.
        to: Peer,
        /// The correlation ID of the `Send`.
        correlation: u64,
        /// Why.
        failure: Failure,
    },
    /// Give up leadership, if held, and continue as a voter.
    Resign,
    /// Like [`Event::Resign`], but the voters with these IDs campaign first.
    TransferLeadership(Vec<i32>),
    /// The process is about to stop: give up leadership and take part in no further election.
    Shutdown,
}

/// Which records a [`crate::Action::AppendControl`] batch holds.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ControlRecord {
    /// `LeaderChangeMessage` (control type 2).
    LeaderChange {
        /// The leader of the epoch that starts.
        leader_id: i32,
        /// The IDs of the voters.
        voters: Vec<i32>,
        /// The IDs of the voters that voted for the leader.
        granting_voters: Vec<i32>,
    },
    /// `VotersRecord` (control type 6).
    Voters(VoterSet),
}

/// The location of a snapshot chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SnapshotPiece {
    /// The snapshot it is part of.
    pub snapshot_id: LogOffset,
    /// The position of its first byte.
    pub position: u64,
    /// Its size in bytes.
    pub bytes: u32,
}
