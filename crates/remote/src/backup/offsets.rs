//! The offsets that each broker records after a backup. A restore uses them only to report losses.
use super::chain::ChainId;
use crate::bucket::RemoteError;
use crate::document::{decode_document, encode_document};
use crate::store::Store;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const DIRECTORY: &str = "backup/offsets";
/// Enough for a million replicas.
const BYTES_MAX: u64 = 256 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaOffsets {
    /// The topic name.
    pub topic: String,
    pub topic_id: String,
    /// The partition index.
    pub partition: i32,
    /// The log start offset of both tiers.
    pub start: i64,
    /// The high watermark.
    pub end: i64,
}

/// The content of one broker's object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerOffsets {
    /// The cluster's [`crate::Owner::owner_id`]. Offsets from before a restore do not apply after it.
    pub owner_id: Option<String>,
    /// The [`crate::Mark::history`] to which they apply.
    #[serde(default)]
    pub history: u16,
    /// When they were read, in milliseconds since 1970.
    pub time_ms: i64,
    pub replicas: Vec<ReplicaOffsets>,
    /// The chain and end offset of each backup that the broker writes, by `TOPIC-PARTITION`.
    pub backups: BTreeMap<String, (ChainId, i64)>,
}

impl Store {
    /// Replaces a broker's offsets.
    pub async fn put_broker_offsets(&self, node_id: i32, offsets: &BrokerOffsets) -> Result<(), RemoteError> {
        let key = format!("{DIRECTORY}/{node_id}");
        self.put(&key, encode_document(&key, offsets, &[])?).await
    }

    /// The offsets of each broker, or why its object cannot be read.
    pub async fn broker_offsets(&self) -> Result<Vec<Result<BrokerOffsets, RemoteError>>, RemoteError> {
        let mut all = Vec::new();
        for object in self.list(DIRECTORY).await? {
            let name = object.key.strip_prefix(DIRECTORY).and_then(|rest| rest.strip_prefix('/'));
            if name.is_some_and(|name| name.parse::<u32>().is_ok()) {
                let content = self.get(&object.key, 0..BYTES_MAX).await;
                all.push(
                    content.and_then(|it| decode_document(&object.key, &it)).map(|(offsets, _)| offsets),
                );
            }
        }
        Ok(all)
    }
}
