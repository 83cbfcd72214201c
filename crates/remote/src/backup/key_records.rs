//! The cluster's backup keys: `backup/keys/SEQUENCE` has the ID of each key that brokers have begun to encrypt with.
//!
//! The last one is the current key. A broker proves that it has the cluster's key file by having that key.
//!
//! Invariants: a broker encrypts only with a recorded key. It records a new key only if it has the current one, or if its file
//! declares that key lost. A record is never replaced.
//! Tested in `crates/remote/src/tests/encryption.rs`.
use super::encryption::SETTING;
use crate::bucket::RemoteError;
use crate::document::{decode_document, encode_document};
use crate::store::Store;
use serde::Serialize;

const DIRECTORY: &str = "backup/keys";
const BYTES_MAX: u64 = 4 << 10;

/// How the retained backups use one key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct KeyUse {
    /// None for the backups that are not encrypted.
    pub id: Option<String>,
    /// Whether brokers need this key to start backing up.
    pub is_current: bool,
    /// Its position among the keys of this node's file, from 1.
    pub position_in_file: Option<usize>,
    /// The number of chains.
    pub backups: usize,
    /// The time of the newest object of those chains.
    pub newest_ms: Option<i64>,
}

fn key_of(sequence: usize) -> String {
    format!("{DIRECTORY}/{sequence:06}")
}

impl Store {
    /// The IDs of the recorded keys, oldest first.
    async fn recorded_keys(&self) -> Result<Vec<String>, RemoteError> {
        let mut ids = Vec::new();
        loop {
            let key = key_of(ids.len());
            match self.get(&key, 0..BYTES_MAX).await {
                Err(RemoteError::NotFound(_)) => return Ok(ids),
                content => ids.push(decode_document(&key, &content?)?.0),
            }
        }
    }

    /// Checks that this node may encrypt with the first key of its file, and records that key if it is new. Returns the ID of
    /// the current key if the file lacks it, as during a rotation.
    ///
    /// # Errors
    /// [`RemoteError::Encryption`] if the keys that the operator has kept might not restore this node's backups.
    pub async fn register_backup_key(&self) -> Result<Option<String>, RemoteError> {
        let Some(keys) = self.backup_keys.as_deref() else { return Ok(None) };
        let own = keys.ids();
        let lacks = |id: &String| !own.contains(&id.as_str()) && !keys.lost.contains(id);
        let mut recorded = self.recorded_keys().await?;
        if recorded.is_empty() {
            // Version 0.3.0 recorded no keys.
            let newest = self
                .backup_key_uses()
                .await?
                .into_iter()
                .filter(|it| it.id.is_some())
                .max_by_key(|it| it.newest_ms);
            if let Some(id) = newest.and_then(|it| it.id).filter(|id| !own.contains(&id.as_str())) {
                recorded = self.record_key(0, &id).await?;
            }
        }
        while !recorded.iter().any(|id| id == own[0]) {
            if let Some(current) = recorded.last().filter(|id| lacks(id)).map(|id| id.escape_debug()) {
                return Err(RemoteError::Encryption(format!(
                    "this node's {SETTING} has the new key {}, but not the cluster's current key {current}. Copy the file of \
                     another broker, and restart the node. If that key is lost, add the line `lost {current}` to the file",
                    own[0]
                )));
            }
            recorded = self.record_key(recorded.len(), own[0]).await?;
        }
        keys.registered.get_or_init(|| recorded.clone());
        Ok(recorded.pop().filter(lacks))
    }

    /// Writes the records again that the bucket has lost since [`Store::register_backup_key`], as in a restore of the bucket.
    /// They keep their order, so that an earlier key does not become the current one. Different records take precedence.
    pub async fn rewrite_lost_key_records(&self) -> Result<(), RemoteError> {
        let Some(registered) = self.backup_keys.as_deref().and_then(|keys| keys.registered.get()) else {
            return Ok(());
        };
        let mut recorded = self.recorded_keys().await?;
        while recorded.len() < registered.len() && registered.starts_with(&recorded) {
            recorded = self.record_key(recorded.len(), &registered[recorded.len()]).await?;
        }
        Ok(())
    }

    /// Records a key unless another node has taken the sequence number. Returns all records.
    async fn record_key(&self, sequence: usize, id: &str) -> Result<Vec<String>, RemoteError> {
        let key = key_of(sequence);
        self.put_if_absent(&key, encode_document(&key, &id, &[])?).await?;
        let recorded = self.recorded_keys().await?;
        if recorded.len() > sequence { Ok(recorded) } else { Err(RemoteError::NotFound(key)) }
    }

    /// The keys of this node's file, and all others that are current or that a retained backup needs.
    pub async fn backup_key_uses(&self) -> Result<Vec<KeyUse>, RemoteError> {
        let own = self.backup_keys.as_deref().map(|keys| keys.ids()).unwrap_or_default();
        let in_file = (1..).zip(own).map(|(position, id)| KeyUse {
            id: Some(id.to_owned()),
            position_in_file: Some(position),
            ..KeyUse::default()
        });
        let mut uses: Vec<KeyUse> = in_file.collect();
        if let Some(current) = self.recorded_keys().await?.pop() {
            entry(&mut uses, Some(current)).is_current = true;
        }
        for chain in self.all_backup_chains().await? {
            // One process writes a chain, so all its objects have the same key.
            let Some(last) = chain.objects.last() else { continue };
            let key = match self.key_id_of(&chain.objects[0]).await {
                // No key makes such a chain readable.
                Err(RemoteError::NotFound(_) | RemoteError::Corrupt { .. }) => continue,
                id => entry(&mut uses, id?),
            };
            key.backups += 1;
            key.newest_ms = key.newest_ms.max(Some(last.time_ms));
        }
        Ok(uses)
    }
}

fn entry(uses: &mut Vec<KeyUse>, id: Option<String>) -> &mut KeyUse {
    let index = uses.iter().position(|it| it.id == id).unwrap_or(uses.len());
    if index == uses.len() {
        uses.push(KeyUse { id, ..KeyUse::default() });
    }
    &mut uses[index]
}
