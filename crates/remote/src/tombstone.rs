//! Tombstones of deleted topics: `deleted/HISTORY/TOPIC_ID`.
//!
//! An upload can complete at any time after its topic was deleted. The tombstone lets a later sweep delete it.
//!
//! Invariant: a tombstone applies only in its own history, because another history may still have the topic.
//! Tested in `crates/remote/src/tests/marks.rs`.
use crate::bucket::RemoteError;
use crate::document::encode_document;
use crate::store::Store;
use log::id::{format_id, parse_id};
use uuid::Uuid;

fn directory(history: u16) -> String {
    format!("deleted/{history:05}")
}

impl Store {
    /// Records that a topic is deleted.
    pub async fn put_tombstone(&self, history: u16, topic_id: Uuid) -> Result<(), RemoteError> {
        let id = format_id(topic_id);
        let key = format!("{}/{id}", directory(history));
        self.put(&key, encode_document(&key, &id, &[])?).await
    }

    /// The topics that were deleted in a history.
    pub async fn tombstones(&self, history: u16) -> Result<Vec<Uuid>, RemoteError> {
        let objects = self.list(&directory(history)).await?;
        Ok(objects.iter().filter_map(|object| parse_id(object.key.rsplit('/').next()?)).collect())
    }
}
