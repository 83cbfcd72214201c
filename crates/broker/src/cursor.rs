//! Reads a range of a partition's committed batches, for background work such as uploads and backups.
//!
//! Invariant: batches are returned only if their CRCs are valid, they are below the high watermark, and the replica
//! still has the role of the fence after the read and was not truncated, so they are of one history.
//! Tested in `crates/broker/src/tests/cursor.rs`.
use crate::ErrorCode;
use crate::partition::Partition;
use base::Workers;
use bytes::Bytes;
use controller::tiering::{LeaderFence, TieringError};
use log::{Batch, CheckedBatches, CorruptBatch, Log, LogError};
use std::io;
use std::ops::Range;

/// The role that a replica must keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequiredRole {
    /// It is the leader in this epoch.
    Leader(i32),
    /// It has been the leader without interruption since this epoch; see [`Partition::leading_since`].
    LeaderSince(i32),
    /// It is a follower in this epoch.
    Follower(i32),
}

impl RequiredRole {
    /// Fails if the replica no longer has the role.
    pub(crate) fn check(self, partition: &Partition) -> Result<(), ErrorCode> {
        let holds = match self {
            RequiredRole::Leader(epoch) => return partition.check_leader(epoch).map(drop),
            RequiredRole::LeaderSince(epoch) => {
                partition.check_leader(-1).map(|_| partition.leading_since() == epoch)?
            }
            RequiredRole::Follower(epoch) => partition.upstream().is_some_and(|it| it.leader_epoch == epoch),
        };
        holds.then_some(()).ok_or(ErrorCode::FENCED_LEADER_EPOCH)
    }
}

impl From<LeaderFence> for RequiredRole {
    fn from(LeaderFence { leader_epoch, is_follower, .. }: LeaderFence) -> RequiredRole {
        if is_follower { RequiredRole::Follower(leader_epoch) } else { RequiredRole::Leader(leader_epoch) }
    }
}

/// Why a cursor cannot continue. Its position is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum CursorError {
    /// The replica no longer has the role of the fence, or the range is not committed.
    #[error("{0}")]
    Fenced(ErrorCode),
    /// The local log failed or lacks the offset.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The bucket failed or did not respond in time.
    #[error("cannot read from the bucket: {0}")]
    Remote(ErrorCode),
    /// The bucket returned an invalid batch.
    #[error("cannot read from the bucket: {0}")]
    RemoteCorrupt(#[from] CorruptBatch),
    /// The runtime is shutting down.
    #[error(transparent)]
    Runtime(#[from] io::Error),
}

impl From<CursorError> for TieringError {
    fn from(error: CursorError) -> TieringError {
        match error {
            CursorError::Fenced(_)
            | CursorError::Log(LogError::Closed { .. } | LogError::OffsetOutOfRange { .. }) => {
                TieringError::Outdated
            }
            CursorError::Log(error) => error.into(),
            CursorError::Runtime(error) => error.into(),
            CursorError::Remote(_) | CursorError::RemoteCorrupt(_) => io::Error::other(error).into(),
        }
    }
}

/// Consecutive whole batches. The first one may start before the cursor's position.
#[derive(Debug)]
pub struct CommittedBatches {
    /// The batches as they are stored.
    pub bytes: Bytes,
    /// The same, parsed.
    pub batches: Vec<Batch>,
}

/// A position in a range of committed offsets. It returns all batches, including markers and aborted transactions.
pub struct Cursor<'a> {
    partition: &'a Partition,
    offsets: Range<i64>,
    fence: RequiredRole,
    workers: Workers,
    truncations: u64,
    reads_remote: bool,
}

impl<'a> Cursor<'a> {
    /// A cursor over both tiers. `offsets` must end between two batches, at or below the high watermark.
    pub fn new(
        partition: &'a Partition,
        offsets: Range<i64>,
        fence: RequiredRole,
        workers: Workers,
    ) -> Cursor<'a> {
        Cursor {
            partition,
            offsets,
            fence,
            workers,
            truncations: partition.truncation_count(),
            reads_remote: true,
        }
    }

    /// Treats the offsets that are only in the bucket as out of range.
    pub(crate) fn local_only(self) -> Cursor<'a> {
        Cursor { reads_remote: false, ..self }
    }

    /// The next offset to read.
    pub fn position(&self) -> i64 {
        self.offsets.start
    }

    /// Whether the end of the range is reached.
    pub fn is_at_end(&self) -> bool {
        self.offsets.is_empty()
    }

    /// Reads about `max_bytes`, and at least one batch. None if the rest of the range has no batch.
    pub async fn read(&mut self, max_bytes: usize) -> Result<Option<CommittedBatches>, CursorError> {
        if self.is_at_end() {
            return Ok(None);
        }
        self.check()?;
        let (mut offset, end) = (self.offsets.start, self.offsets.end);
        let mut remote = None;
        if self.reads_remote && self.partition.is_remote(offset) {
            remote = Box::pin(self.partition.wait_for_remote(&mut offset, max_bytes))
                .await
                .map_err(CursorError::Remote)?;
        }
        let read = match remote {
            Some(bytes) => verified_before(bytes, end)?,
            None if offset < end => self.read_local(offset..end, max_bytes).await?,
            None => CommittedBatches { bytes: Bytes::new(), batches: Vec::new() },
        };
        self.check()?;
        // A log that was compacted can end with a gap.
        self.offsets.start = read.batches.last().map_or(end, |last| last.header().next_offset());
        Ok((!read.batches.is_empty()).then_some(read))
    }

    fn check(&self) -> Result<(), CursorError> {
        self.fence.check(self.partition).map_err(CursorError::Fenced)?;
        let is_committed = self.offsets.end <= self.partition.high_watermark()
            && self.truncations == self.partition.truncation_count();
        is_committed.then_some(()).ok_or(CursorError::Fenced(ErrorCode::OFFSET_NOT_AVAILABLE))
    }

    async fn read_local(
        &self,
        offsets: Range<i64>,
        max_bytes: usize,
    ) -> Result<CommittedBatches, CursorError> {
        let log = self.partition.log().clone();
        let read = self.workers.blocking(move || read_log(&log, offsets, max_bytes)).await?;
        Ok(read.inspect_err(|error| {
            if !matches!(error, LogError::Closed { .. } | LogError::OffsetOutOfRange { .. }) {
                self.partition.note_failure(error);
            }
        })?)
    }
}

fn read_log(log: &Log, offsets: Range<i64>, max_bytes: usize) -> Result<CommittedBatches, LogError> {
    let bytes = log.read_for_upload(offsets.start, offsets.end, max_bytes)?;
    Ok(CommittedBatches { batches: log.parse_read(offsets.start, bytes.clone())?, bytes })
}

/// The batches of `bytes` that end at or before `end`.
pub(crate) fn verified_before(bytes: Bytes, end: i64) -> Result<CommittedBatches, CorruptBatch> {
    let mut batches = CheckedBatches::new(bytes.clone()).collect::<Result<Vec<_>, _>>()?;
    batches.retain(|batch| batch.header().next_offset() <= end);
    Ok(CommittedBatches { bytes: bytes.slice(..batches.iter().map(Batch::size).sum::<usize>()), batches })
}
