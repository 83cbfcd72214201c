//! The object `owner`, which names the only cluster that may write below a prefix.
use crate::bucket::RemoteError;
use crate::document::{decode_document, encode_document};
use crate::store::Store;
use serde::{Deserialize, Serialize};

const KEY: &str = "owner";
const BYTES_MAX: u64 = 64 << 10;

/// The content of the object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    /// The cluster ID, for messages. It is not unique: it can be configured, and a restore keeps it.
    pub cluster_id: String,
    /// A random ID of the cluster.
    pub owner_id: String,
    /// A random ID of the prefix, by which a node notices that it has another URL than the others.
    pub prefix_id: String,
    /// Where the cluster began, if it was restored from the bucket.
    #[serde(default)]
    pub restore: RestorePosition,
}

impl Owner {
    /// How long a node relies on a check of the owner, unless `remote.log.manager.task.interval.ms` is shorter.
    pub const VALID_MS: u64 = 10_000;
}

/// The first zxid and epoch of a restored cluster. The next restore begins above them, even from the same backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestorePosition {
    pub zxid: i64,
    /// The epoch of the quorum, the controller and all partitions.
    pub epoch: i32,
}

impl Store {
    /// The owner, if the prefix has one.
    pub async fn owner(&self) -> Result<Option<Owner>, RemoteError> {
        match self.get(KEY, 0..BYTES_MAX).await {
            Err(RemoteError::NotFound(_)) => Ok(None),
            result => Ok(Some(decode_document(KEY, &result?)?.0)),
        }
    }

    /// Sets the owner unless there is one. Only reading it again shows which.
    pub async fn claim(&self, owner: &Owner) -> Result<(), RemoteError> {
        self.put_if_absent(KEY, encode_document(KEY, owner, &[])?).await
    }

    /// Replaces the owner. The previous cluster stops writing and deleting when it next reads the object.
    pub async fn replace_owner(&self, owner: &Owner) -> Result<(), RemoteError> {
        self.put(KEY, encode_document(KEY, owner, &[])?).await
    }
}
