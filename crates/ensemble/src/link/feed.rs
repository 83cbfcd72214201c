//! Reads the snapshot and the log of `__znodes` for a standby.
//!
//! Invariants: a reader gets every record that it needs or an error, and never a record that a consumer with its identities would not get.
//! The source keeps no state for it.
//! Tested in `compat/links/test_tree.py`.
use super::{Chunk, Position, ReadStart, Rejection, StoredState};
use crate::log::{DecodeMemory, decode_txn};
use crate::{DatedZxid, Ensemble, Identities, ZnodeTopic};
use bytes::Bytes;
use log::{Batch, BatchBuilder, CheckedBatches, Scratch};
use std::time::Duration;
use tree::{AuthId, Txn};

const CHUNK_BYTES: usize = 512 << 10;
/// How long a read waits at the end of the log.
const WAIT: Duration = Duration::from_millis(500);

/// The transaction in a batch of the log; `None` for a control batch.
pub fn transaction_of(batch: &Batch) -> Result<Option<Txn>, String> {
    let entry = decode_txn(batch, &mut DecodeMemory::default()).map_err(|fault| fault.to_string())?;
    Ok(entry.map(|entry| entry.txn))
}

fn unavailable(cause: impl std::fmt::Display) -> Rejection {
    Rejection::Unavailable(format!("the source cannot read its znode log: {cause}"))
}

impl Ensemble {
    /// Serves [`super::TreeRequest::Read`]. `private` has the subtrees of Kafka's metadata that are restricted even in an
    /// unsecured cluster. They are never copied, so they are omitted.
    pub async fn read_for_link(
        &self,
        auth: &Identities,
        cursor: ReadStart,
        private: Vec<String>,
    ) -> Result<Chunk, Rejection> {
        if let ReadStart::Log(Position { offset, .. }) = cursor {
            let mut applied = self.core.state.subscribe();
            if !tokio::time::timeout(WAIT, applied.wait_for(|end| *end > offset))
                .await
                .is_ok_and(|it| it.is_ok())
            {
                // Only the quorum can confirm that there is nothing newer.
                StoredState::latest(self).await?;
            }
        }
        let (ensemble, auth) = (self.clone(), auth.clone());
        self.world()
            .workers
            .blocking(move || ensemble.read_chunk(&auth, cursor, &private))
            .await
            .map_err(unavailable)?
    }

    fn read_chunk(&self, auth: &[AuthId], cursor: ReadStart, private: &[String]) -> Result<Chunk, Rejection> {
        let (end, told_from, mut state) = {
            let shared = self.core.state.read();
            (shared.applied_end, shared.secrecy.told_from, StoredState::of(&shared.tree).state)
        };
        if state.following.is_some() {
            return Err(Rejection::Refused(
                "the source is itself a standby; promote it or fail over to it first".to_owned(),
            ));
        }
        let (batches, next) = self.batches_at(cursor, end)?;
        let (batches, omitted) = without_subtrees(batches, private)?;
        if !tree::is_super(auth) && !self.core.config.tree.skip_acl {
            let filtered = ZnodeTopic::new(self).filter(auth, std::slice::from_ref(&batches), told_from);
            match filtered.map_err(unavailable)? {
                None => {}
                Some(shown) if shown.is_empty() => return Err(unavailable("it is still indexing ACLs")),
                Some(_) => {
                    return Err(Rejection::Refused(
                        "the source has znodes or ACLs that the link's user cannot read; authenticate the link as a super user".to_owned(),
                    ));
                }
            }
        }
        state.record_jump(self.timeline().map(DatedZxid::from), self.world().clock.wall_ms());
        let fenced_by = state.fence.filter(|it| it.is_active).map(|it| it.promotion);
        Ok(Chunk {
            batches,
            omitted,
            next: Some(next),
            end,
            fenced_by,
            origin: state.origin,
            furthest_jump: state.furthest_jump,
            ..Chunk::default()
        })
    }

    fn batches_at(&self, cursor: ReadStart, applied_end: i64) -> Result<(Bytes, ReadStart), Rejection> {
        let log = &self.core.log;
        log.require_no_patches().map_err(unavailable)?;
        match cursor {
            ReadStart::Start => {
                let snapshot =
                    log.newest_snapshot().map(|it| ReadStart::Snapshot { end: it.offset, offset: 0 });
                self.batches_at(snapshot.unwrap_or(ReadStart::Log(Position::default())), applied_end)
            }
            ReadStart::Snapshot { end, offset } => {
                let snapshot = log.snapshot_file(end).ok_or(Rejection::OutOfRange)?;
                let batches = log.read_snapshot_batches(&snapshot, offset, CHUNK_BYTES, true);
                Ok(match batches.map_err(unavailable)? {
                    Some(bytes) => {
                        (bytes.clone(), ReadStart::Snapshot { end, offset: end_of(bytes, offset)? })
                    }
                    None => (Bytes::new(), ReadStart::Log(self.position_at(end))),
                })
            }
            ReadStart::Log(Position { offset, epoch }) => {
                if offset > applied_end
                    || epoch.zip(self.position_at(offset).epoch).is_some_and(|(a, b)| a != b)
                {
                    return Err(Rejection::Diverged);
                }
                let bytes =
                    log.read_unless_archived(offset, applied_end, CHUNK_BYTES).map_err(unavailable)?;
                let bytes = bytes.ok_or(Rejection::OutOfRange)?;
                Ok((bytes.clone(), ReadStart::Log(self.position_at(end_of(bytes, offset)?))))
            }
        }
    }

    fn position_at(&self, offset: i64) -> Position {
        let start = self.core.log.epoch_history().iter().take_while(|start| start.offset < offset).last();
        Position { offset, epoch: start.map(|start| (start.epoch, start.id)) }
    }
}

/// The offset after the batches that were read from `offset`.
fn end_of(bytes: Bytes, offset: i64) -> Result<i64, Rejection> {
    CheckedBatches::new(bytes)
        .try_fold(offset, |_, batch| Ok(batch.map_err(unavailable)?.header().next_offset()))
}

/// Removes the records of subtrees from verified batches, which keep their offsets. Also returns how many there were.
fn without_subtrees(bytes: Bytes, roots: &[String]) -> Result<(Bytes, u64), Rejection> {
    let is_within = |key: Option<&[u8]>| {
        roots.iter().any(|root| {
            matches!(key.and_then(|key| key.strip_prefix(root.as_bytes())), Some([] | [b'/', ..]))
        })
    };
    let (mut kept, mut omitted, mut scratch) = (Vec::with_capacity(bytes.len()), 0, Scratch::new());
    for batch in CheckedBatches::without_crc(bytes) {
        let mut batch = batch.map_err(unavailable)?;
        let records = batch.records(&mut scratch).map_err(unavailable)?;
        let count = records.map_while(Result::ok).filter(|record| is_within(record.key)).count();
        if count > 0 {
            let mut builder = BatchBuilder::in_place_of(batch.header());
            for record in batch.records(&mut scratch).map_err(unavailable)? {
                let record = record.map_err(unavailable)?;
                if !is_within(record.key) {
                    builder.append_view(&record).map_err(unavailable)?;
                }
            }
            batch = builder.build().map_err(unavailable)?;
            omitted += count as u64;
        }
        kept.extend_from_slice(batch.head());
        kept.extend_from_slice(batch.body());
    }
    Ok((kept.into(), omitted))
}
