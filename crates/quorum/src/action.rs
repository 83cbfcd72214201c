//! The actions that the core returns to the shell.
//!
//! Invariant: the actions of a step are executed in order. Each is completed as documented before the next one starts, and all of
//! them before the next step. Tested in `testing/quorum-sim`.

use uuid::Uuid;

use crate::event::{ControlRecord, SnapshotPiece};
use crate::message::{Peer, RecordRange, Request, Response};
use crate::{LogOffset, Millis, VoteState};

/// An action for the shell to execute.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// Make the vote durable (write, fsync, rename, fsync of the directory) *before the next action*. If that fails:
    /// stop the node.
    PersistVote(VoteState),
    /// Make this value of [`crate::Start::claims_vote`] durable *before the next action*. If that fails: stop the node.
    PersistVoteClaim(bool),
    /// Make this value of [`crate::Start::caught_up_at`] durable. If that fails, the node may continue.
    PersistCaughtUp(LogOffset),
    /// Append one control batch of `epoch` at the end of the log; the records get consecutive offsets. It must be in
    /// the log view before the next step, which is `Event::Appended` with the voter sets among the records. Not
    /// flushed: that is reported by `Event::Flushed` later.
    AppendControl {
        /// The leader epoch of the batch.
        epoch: i32,
        records: Vec<ControlRecord>,
    },
    /// Append the entries of the fetch response that is being handled, then report `Event::Appended`, and
    /// `Event::Flushed` once they are flushed. The next fetch waits for the flush: it is the acknowledgement.
    AppendFetched {
        /// Which of the log's offsets they take; `base_offset` is the log's end.
        range: RecordRange,
    },
    /// Durably truncate the log to this offset, then report `Event::Truncated`.
    TruncateTo {
        /// The new log end offset.
        offset: i64,
    },
    /// Write a chunk of the FetchSnapshot response that is being handled. A chunk at position 0 starts a new snapshot, even if
    /// another is in progress.
    AppendSnapshot(SnapshotPiece),
    /// The snapshot is complete: verify it, make it durable, reset the log to its end offset, and report
    /// `Event::SnapshotInstalled` or `Event::SnapshotRejected`. This may take long, and other events may arrive meanwhile.
    InstallSnapshot(LogOffset),
    /// Everything below this offset is permanently committed. The offset only increases.
    HighWatermark(i64),
    /// Send a request.
    Send {
        /// The recipient.
        to: Peer,
        /// The core's correlation ID, which is returned in `Event::Response` or `Event::RequestFailed`.
        correlation: u64,
        request: Request,
    },
    /// Respond to a request.
    Reply {
        /// The correlation ID of the `Event::Request`.
        correlation: u64,
        response: Response,
    },
    /// This replica is now the leader. Client entries may be appended in this epoch, after the control batch that was just
    /// appended. State read from the log is complete once the high watermark is above `start_offset`.
    BecameLeader {
        /// The epoch to append with.
        epoch: i32,
        /// The offset of the epoch's first entry.
        start_offset: i64,
    },
    /// This replica was elected unanimously, including by these voters, whose directory IDs differ from those in the log.
    /// Anything that only their former disks held is lost.
    Renewed {
        /// Their IDs.
        voters: Vec<i32>,
    },
    /// This replica lost its leadership. Nothing more may be appended in this epoch.
    LostLeadership {
        /// The epoch that it led.
        epoch: i32,
    },
    /// The leader or the epoch changed.
    LeaderChanged {
        /// The leader, when known.
        leader: Option<i32>,
        /// The current epoch.
        epoch: i32,
    },
    /// A replica that started with `damaged` has all committed entries again. The marker on disk may be removed.
    Repaired,
    /// After `Event::Shutdown`: no replica depends on this one, or the others have been notified.
    ShutdownComplete,
    /// Call `step` with `Event::Tick` at this time. Replaces the previous timer.
    SetTimer(Millis),
    /// Consensus cannot continue without violating an invariant. Stop the node; the core does nothing more.
    Fatal(Fatal),
}

/// Why a replica must stop.
#[derive(Clone, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum Fatal {
    /// The leader requested the truncation of committed entries. The shell must restart without them.
    #[error(
        "leader {leader} of epoch {epoch} requested truncation to offset {offset}, below the high \
         watermark {high_watermark}"
    )]
    TruncationBelowHighWatermark {
        leader: i32,
        epoch: i32,
        /// Where to truncate to.
        offset: i64,
        /// The local high watermark.
        high_watermark: i64,
    },
    /// The only voter lost flushed entries, and there is no other replica.
    #[error(
        "the log lost flushed entries and this node is the only voter, so there is no replica to \
         recover from: restore the log directory from a backup, or, if other voters exist, empty it and \
         let the node rejoin"
    )]
    OnlyCopyDamaged,
    /// Another process is running with this node's ID. The leader accepts that one and rejects this one.
    #[error(
        "node id {id} is taken by a live replica with another log directory (this one has directory id \
         {directory}); set a unique node.id (myid), or stop the other process to replace it"
    )]
    NodeIdTaken {
        /// The node ID.
        id: i32,
        /// This replica's directory ID.
        directory: Uuid,
    },
    /// The epoch has reached its maximum.
    #[error("epoch {0} is the protocol's maximum; no further election is possible")]
    EpochsExhausted(i32),
}
