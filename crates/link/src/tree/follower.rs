//! Applies the source's znode log to the local tree.
//!
//! Invariants: a local transaction contains whole transactions of the source, in order, and the position after them. One request and
//! one write are in flight at a time, so the source cannot overload the quorum.
//! Tested in `compat/links/test_tree.py`.
use super::source::{Source, invalid};
use super::{changes, full_copy};
use ensemble::link::{Chunk, Following, Position, ReadStart, Rejection, StoredState, transaction_of};
use ensemble::{DatedZxid, Ensemble, Refusal};
use history::link::Scope;
use log::CheckedBatches;
use tree::{Op, Refused, Zxid};

/// A write takes no further changes from this size on.
const WRITE_BYTES: usize = 1 << 20;
/// A larger transaction could not be replicated, so a full copy replaces it.
const TRANSACTION_BYTES_MAX: usize = 32 << 20;
/// How often the position is stored while no copied znode changes.
const CHECKPOINT_MS: i64 = 10_000;

/// A writer of the copy. After an error it must be loaded again.
pub(super) struct Follower<'a> {
    pub(super) ensemble: &'a Ensemble,
    pub(super) stored: StoredState,
    /// It is ahead of the stored progress only by transactions that change no copied znode.
    pub(super) progress: Following,
}

impl<'a> Follower<'a> {
    /// `None` if the tree is not a copy.
    pub(super) async fn load(ensemble: &'a Ensemble) -> Result<Option<Follower<'a>>, Refusal> {
        let stored = StoredState::latest(ensemble).await?;
        Ok(stored.state.following.clone().map(|progress| Follower { ensemble, stored, progress }))
    }

    pub(super) fn scope(&self) -> Scope {
        self.ensemble.read(|view| Scope::of(view.tree()))
    }

    /// Copies the next part of the log, or the whole tree.
    pub(super) async fn step(&mut self, source: &mut Source<'_>) -> Result<(), Rejection> {
        if self.progress.is_diverged {
            self.store_jump(source.furthest_jump().await).await?;
            return Err(Rejection::Diverged);
        }
        let Some(position) = self.progress.position else { return full_copy::run(self, source).await };
        let response = source.read(ReadStart::Log(position)).await;
        let jump = match &response {
            Ok((chunk, _)) => chunk.furthest_jump,
            Err(Rejection::Diverged | Rejection::OutOfRange) => source.furthest_jump().await,
            Err(_) => None,
        };
        self.store_jump(jump).await?;
        match response {
            Ok((chunk, ReadStart::Log(next))) => match self.apply(position, chunk, next).await? {
                true => Ok(()),
                false => full_copy::run(self, source).await,
            },
            Ok(_) => Err(invalid("a snapshot follows the log")),
            Err(Rejection::OutOfRange) => full_copy::run(self, source).await,
            // The source may have lost only transactions that change no copied znode, so the stored position decides.
            Err(Rejection::Diverged) if self.stored_position() != Some(position) => {
                Err(Rejection::Unavailable(
                    "the source has lost znode transactions; comparing its log with the last stored position"
                        .to_owned(),
                ))
            }
            Err(Rejection::Diverged) => {
                self.progress.is_diverged = true;
                self.commit(Vec::new()).await?;
                Err(Rejection::Diverged)
            }
            Err(rejection) => Err(rejection),
        }
    }

    /// Stores a new jump of the source's zxids at once, because a failover must pass it even if the copy does not continue.
    async fn store_jump(&mut self, jump: Option<DatedZxid>) -> Result<(), Refusal> {
        let known = self.stored.state.furthest_jump;
        self.stored.state.record_jump(jump, self.ensemble.world().clock.wall_ms());
        if self.stored.state.furthest_jump == known {
            return Ok(());
        }
        self.stored.commit(self.ensemble, Vec::new(), Zxid::NONE).await.map(drop)
    }

    fn stored_position(&self) -> Option<Position> {
        self.stored.state.following.as_ref()?.position
    }

    /// Returns false if only a full copy can continue.
    async fn apply(&mut self, from: Position, chunk: Chunk, next: Position) -> Result<bool, Rejection> {
        let (scope, mut ops, mut bytes, mut offset) = (self.scope(), Vec::new(), 0, from.offset);
        self.progress.source_end = self.progress.source_end.max(chunk.end);
        self.progress.fenced_by = chunk.fenced_by;
        for batch in CheckedBatches::new(chunk.batches) {
            let batch = batch.map_err(invalid)?;
            if batch.start_offset() != offset || !(offset..chunk.end).contains(&batch.header().base_offset) {
                return Err(invalid(format!("offset {offset} is missing")));
            }
            if bytes >= WRITE_BYTES {
                let epoch = next.epoch.filter(|_| next.epoch == from.epoch);
                if !self.advance(std::mem::take(&mut ops), Position { offset, epoch }).await? {
                    return Ok(false);
                }
                bytes = 0;
            }
            offset = batch.header().next_offset();
            let Some(txn) = transaction_of(&batch).map_err(invalid)? else { continue };
            for op in changes::of_transaction(&scope, txn) {
                bytes += self.logged_bytes(&op);
                ops.push(op);
            }
            if bytes > TRANSACTION_BYTES_MAX {
                return Ok(false);
            }
        }
        if offset != next.offset {
            return Err(invalid(format!("offset {offset} is missing")));
        }
        self.advance(ops, next).await
    }

    /// Writes the changes up to a position. Returns false if the local tree rejects them.
    async fn advance(&mut self, ops: Vec<Op>, position: Position) -> Result<bool, Rejection> {
        let (before, count) = (self.stored.state.following.clone(), ops.len());
        self.reach(position);
        if count == 0
            && before.as_ref().is_some_and(|it| self.progress.synced_ms - it.synced_ms < CHECKPOINT_MS)
        {
            return Ok(true);
        }
        match self.commit(ops).await {
            Ok(()) => Ok(true),
            // If the state has changed, another task has already applied these changes.
            Err(Refusal::Tree(Refused { error, index }))
                if index < count
                    && self.ensemble.read(|view| StoredState::of(view.tree())).state.following == before =>
            {
                tracing::warn!(%error, position.offset, "cannot apply a znode transaction of the source; copying the tree again");
                Ok(false)
            }
            Err(refusal) => Err(refusal.into()),
        }
    }

    /// Sets the position for the next commit.
    pub(super) fn reach(&mut self, position: Position) {
        self.progress.position = Some(position);
        if position.offset >= self.progress.source_end {
            self.progress.synced_ms = self.ensemble.world().clock.wall_ms();
        }
    }

    fn logged_bytes(&self, op: &Op) -> usize {
        self.ensemble.read(|view| changes::logged_bytes(view.tree(), op))
    }

    /// Writes operations together with the progress.
    pub(super) async fn commit(&mut self, ops: Vec<Op>) -> Result<(), Refusal> {
        self.stored.state.following = Some(self.progress.clone());
        self.stored.commit(self.ensemble, ops, Zxid::NONE).await.map(drop)
    }

    /// Commits operations in transactions of limited size, and returns those that the caller must commit last.
    pub(super) async fn commit_all_but_last(&mut self, all: Vec<Op>) -> Result<Vec<Op>, Refusal> {
        let (mut ops, mut bytes) = (Vec::<Op>::new(), 0);
        for op in all {
            // New data must not be visible under the old ACL.
            if bytes >= WRITE_BYTES && ops.last().map(Op::path) != Some(op.path()) {
                self.commit(std::mem::take(&mut ops)).await?;
                bytes = 0;
            }
            bytes += self.logged_bytes(&op);
            ops.push(op);
        }
        Ok(ops)
    }
}
