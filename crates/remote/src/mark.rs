//! Marks, which record how far the owner's tree has advanced, and the owner's heartbeat.
//!
//! The owner writes a random token into its tree and then into `marks/HISTORY.SEQUENCE`. A tree that lacks the token of
//! the newest mark is a copy or an older state of the owner's tree.
//!
//! Invariants: a mark is only created, never replaced, so a delayed write cannot hide a newer mark. Only marks that are
//! older than the writer's own are deleted.
//! Tested in `crates/remote/src/tests/marks.rs`.
use crate::bucket::RemoteError;
use crate::document::{decode_document, encode_document};
use crate::store::Store;
use log::TopicPartition;
use serde::{Deserialize, Serialize};

const DIRECTORY: &str = "marks";
const HEARTBEAT: &str = "heartbeat";
const BYTES_MAX: u64 = 64 << 10;
/// How many marks are kept, and after how many the older ones are deleted. A listing that is not atomic still finds one.
const MARKS_KEPT: u64 = 4;

/// The content of a mark.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// Increases with each take-over and each new timeline. It is part of the names of segments and backups.
    pub history: u16,
    /// The position within that history.
    pub sequence: u64,
    /// Random.
    pub token: String,
}

impl Mark {
    /// Orders marks.
    pub fn position(&self) -> (u16, u64) {
        (self.history, self.sequence)
    }
}

fn key_of((history, sequence): (u16, u64)) -> String {
    format!("{DIRECTORY}/{history:05}.{sequence:012}")
}

fn position_of(key: &str) -> Option<(u16, u64)> {
    let (history, sequence) = key.strip_prefix(DIRECTORY)?.strip_prefix('/')?.split_once('.')?;
    Some((history.parse().ok()?, sequence.parse().ok()?)).filter(|position| key_of(*position) == key)
}

impl Store {
    async fn mark_positions(&self) -> Result<Vec<(u16, u64)>, RemoteError> {
        Ok(self.list(DIRECTORY).await?.iter().filter_map(|object| position_of(&object.key)).collect())
    }

    /// The mark at a position, if it exists.
    pub async fn mark(&self, position: (u16, u64)) -> Result<Option<Mark>, RemoteError> {
        let key = key_of(position);
        match self.get(&key, 0..BYTES_MAX).await {
            Err(RemoteError::NotFound(_)) => Ok(None),
            result => Ok(Some(decode_document(&key, &result?)?.0)),
        }
    }

    /// The newest mark, if there is any.
    pub async fn newest_mark(&self) -> Result<Option<Mark>, RemoteError> {
        let Some(position) = self.mark_positions().await?.into_iter().max() else { return Ok(None) };
        let replaced =
            || RemoteError::Unavailable("the newest mark was deleted while it was read".to_owned());
        self.mark(position).await?.ok_or_else(replaced).map(Some)
    }

    /// Writes a mark unless its position is taken. Returns whether it is the newest one afterwards.
    pub async fn put_mark(&self, mark: &Mark) -> Result<bool, RemoteError> {
        let key = key_of(mark.position());
        self.put_if_absent(&key, encode_document(&key, mark, &[])?).await?;
        Ok(self.newest_mark().await?.as_ref() == Some(mark))
    }

    /// Deletes old marks if that is due after `own`.
    pub async fn prune_marks(&self, own: &Mark) -> Result<(), RemoteError> {
        let oldest_kept = own.sequence.checked_sub(MARKS_KEPT).filter(|it| it.is_multiple_of(MARKS_KEPT));
        let Some(oldest_kept) = oldest_kept else { return Ok(()) };
        let old = self.mark_positions().await?.into_iter().filter(|it| *it < (own.history, oldest_kept));
        self.delete(&old.map(key_of).collect::<Vec<_>>()).await
    }

    /// The first mark of a history that follows `known` and those of all marks and backups of the log `tree`.
    pub async fn first_mark_after(
        &self,
        known: u16,
        tree: &TopicPartition,
        token: String,
    ) -> Result<Mark, RemoteError> {
        let marked = self.mark_positions().await?.into_iter().map(|(history, _)| history);
        let backed_up = self.backup_chains(tree).await?.into_iter().map(|chain| chain.id.history());
        let history = marked.chain(backed_up).fold(known, u16::max).checked_add(1);
        let exhausted =
            || RemoteError::corrupt(DIRECTORY, "all history numbers are used; move to a new prefix");
        Ok(Mark { history: history.ok_or_else(exhausted)?, sequence: 0, token })
    }

    /// Shows that the owner is running although its tree does not change.
    pub async fn put_heartbeat(&self, random: u64) -> Result<(), RemoteError> {
        self.put(HEARTBEAT, encode_document(HEARTBEAT, &random, &[])?).await
    }

    /// The value of the last heartbeat, if there was any.
    pub async fn heartbeat(&self) -> Result<Option<u64>, RemoteError> {
        match self.get(HEARTBEAT, 0..BYTES_MAX).await {
            Err(RemoteError::NotFound(_)) => Ok(None),
            result => Ok(Some(decode_document(HEARTBEAT, &result?)?.0)),
        }
    }
}
