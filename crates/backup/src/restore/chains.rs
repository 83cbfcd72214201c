//! Replays the newest usable backup of a log.
//!
//! Invariant: the result is a prefix of the log. A corrupt increment ends the replay, and a corrupt full backup selects the
//! chain before it. Both are reported. Tested in `compat/tiered`.
use super::report::unless_damaged;
use crate::error::Result;
use ensemble::TreeReplay;
use log::{Batch, TopicPartition};
use remote::backup::{BackupObject, BackupReader, BrokerOffsets, Chain, ChainId};
use remote::{RemoteError, Store};
use std::io;
use std::ops::ControlFlow;

/// The state that the batches of a log build.
pub(super) trait Replay {
    /// Applies a batch, or ends the replay before it.
    fn apply(&mut self, batch: &Batch) -> io::Result<ControlFlow<()>>;

    /// Is called before the batches of each object.
    fn begin(&mut self, _object: &BackupObject) {}

    /// Whether the state can be restored.
    fn is_usable(&self) -> bool {
        true
    }
}

impl Replay for TreeReplay {
    fn apply(&mut self, batch: &Batch) -> io::Result<ControlFlow<()>> {
        TreeReplay::apply(self, batch)
    }

    fn is_usable(&self) -> bool {
        self.tree().is_some()
    }
}

/// The end of what was replayed.
pub(super) struct BackupEnd {
    chain: ChainId,
    pub(super) offset: i64,
    pub(super) time_ms: i64,
}

impl BackupEnd {
    pub(super) fn history(&self) -> u16 {
        self.chain.history()
    }

    /// Describes the loss if a broker has recorded a later backup. Nothing else shows that the newest objects are missing.
    pub(super) fn missing_objects(&self, log: &TopicPartition, brokers: &[BrokerOffsets]) -> Option<String> {
        let (chain, end) = brokers.iter().filter_map(|broker| broker.backups.get(&log.to_string())).max()?;
        let is_later = chain.history() > self.history() || (*chain >= self.chain && *end > self.offset);
        (chain.topic_id == self.chain.topic_id && is_later).then(|| {
            format!("{log} was backed up to offset {end}, but is readable only up to {}", self.offset)
        })
    }
}

/// None if no chain is usable.
pub(super) async fn replay<T: Replay>(
    store: &Store,
    chains: &[Chain],
    new: impl Fn() -> T,
    damage: &mut Vec<String>,
) -> Result<Option<(T, BackupEnd)>> {
    for chain in chains.iter().rev() {
        let mut objects = chain.contiguous();
        let end = objects.last().map(|object| object.end_offset);
        let after_gap = chain.objects.iter().find(|object| Some(object.end_offset) > end);
        let gap =
            after_gap.map(|object| format!("the object before {} is missing from the bucket", object.key));
        let (mut state, mut count, mut flow) = (new(), 0, ControlFlow::Continue(()));
        while flow.is_continue() && count < objects.len() {
            match unless_damaged(apply(store, objects[count], &mut state).await, damage)? {
                Some(next) => (count, flow) = (count + 1, next),
                None => {
                    base::mark!("backup.object_is_corrupt");
                    // A part of the object may have been applied.
                    objects.truncate(count);
                    (state, count) = (new(), 0);
                }
            }
        }
        damage.extend(gap.filter(|_| flow.is_continue()));
        if let Some(last) = objects[..count].last().filter(|_| state.is_usable()) {
            let end = BackupEnd { chain: chain.id.clone(), offset: last.end_offset, time_ms: last.time_ms };
            return Ok(Some((state, end)));
        }
    }
    Ok(None)
}

async fn apply(
    store: &Store,
    object: &BackupObject,
    state: &mut impl Replay,
) -> std::result::Result<ControlFlow<()>, RemoteError> {
    state.begin(object);
    let mut reader = BackupReader::new(store, object);
    while let Some(batches) = reader.read().await? {
        for batch in Batch::iter(batches) {
            let applied = batch.map_err(io::Error::other).and_then(|batch| state.apply(&batch));
            if applied.map_err(|error| RemoteError::corrupt(&object.key, error))?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
    }
    Ok(ControlFlow::Continue(()))
}
