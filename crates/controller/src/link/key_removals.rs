//! The deleted keys that every replica of a linked partition must remove, because the copy has missed their tombstones.
//!
//! Each removal is a znode `/cluster/link/key-removals/TOPIC_ID.PARTITION.KEY_COUNT.RANDOM`. Its data has the hash and the last offset
//! of each key, as big-endian numbers. Its children are the IDs of the nodes that have completed it.
//!
//! Invariant: a node adds no keys beyond [`PENDING_KEYS_MAX`], so the removals cannot fill the tree.
//! Tested in `crates/controller/tests/brokers/single.rs`.
use super::LinkView;
use crate::admin::AdminError;
use crate::controller::Controller;
use crate::layout::LINK;
use crate::reconcile::create_protected;
use bytes::Bytes;
use ensemble::Write;
use log::DeletedKeys;
use log::id::{format_id, parse_id};
use uuid::Uuid;

const KEY_BYTES: usize = 24;
const KEYS_PER_ZNODE: usize = 20_000;
/// The most keys in all removals, which is 12 MB.
const PENDING_KEYS_MAX: usize = 500_000;

/// A removal that not every replica has completed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRemoval {
    /// The topic's ID in this cluster.
    pub topic_id: Uuid,
    pub partition: i32,
    /// The nodes that have completed it.
    pub completed_by: Vec<i32>,
    key_count: usize,
    path: String,
}

impl KeyRemoval {
    fn parse(name: &str) -> Option<KeyRemoval> {
        let mut fields = name.split('.');
        Some(KeyRemoval {
            topic_id: parse_id(fields.next()?)?,
            partition: fields.next()?.parse().ok()?,
            key_count: fields.next()?.parse().ok()?,
            completed_by: Vec::new(),
            path: format!("{}/{name}", parent()),
        })
    }
}

impl Controller {
    /// The pending removals, as this node's copy of the tree has them.
    pub async fn key_removals(&self) -> Result<Vec<KeyRemoval>, AdminError> {
        let (coordinator, mut removals) = (self.coordinator()?, Vec::new());
        for name in coordinator.children(&parent()).await?.unwrap_or_default() {
            let Some(removal) = KeyRemoval::parse(&name) else { continue };
            let Some(nodes) = coordinator.children(&removal.path).await? else { continue };
            let completed_by = nodes.iter().filter_map(|node| node.parse().ok()).collect();
            removals.push(KeyRemoval { completed_by, ..removal });
        }
        Ok(removals)
    }

    /// The pending removals, including those that any node has added before the call.
    pub async fn synced_key_removals(&self) -> Result<Vec<KeyRemoval>, AdminError> {
        self.coordinator()?.sync().await?;
        self.key_removals().await
    }

    /// Adds removals for as many of the keys as the limit allows, and returns that number. `random` makes their names unique.
    pub async fn add_key_removals(
        &self,
        link: &LinkView,
        (topic_id, partition): (Uuid, i32),
        keys: &DeletedKeys,
        random: u64,
    ) -> Result<usize, AdminError> {
        let removals = self.synced_key_removals().await?;
        let room = removals.iter().fold(PENDING_KEYS_MAX, |room, it| room.saturating_sub(it.key_count));
        let keys: Vec<(u128, i64)> = keys.iter().take(room).map(|(hash, offset)| (*hash, *offset)).collect();
        let coordinator = self.coordinator()?;
        for (index, chunk) in keys.chunks(KEYS_PER_ZNODE).enumerate() {
            let mut writes = vec![link.check()];
            if coordinator.children(&parent()).await?.is_none() {
                writes.push(create_protected(parent(), None));
            }
            let name = format!("{}.{partition}.{}.{random:x}-{index}", format_id(topic_id), chunk.len());
            writes.push(create_protected(format!("{}/{name}", parent()), Some(encode(chunk))));
            coordinator.multi(writes).await?;
        }
        Ok(keys.len())
    }

    /// The keys of a removal; `None` if it was deleted before the call.
    pub async fn keys_to_remove(&self, removal: &KeyRemoval) -> Result<Option<DeletedKeys>, AdminError> {
        let coordinator = self.coordinator()?;
        coordinator.sync().await?;
        Ok(coordinator.get(&removal.path).await?.map(|(data, _)| decode(&data.unwrap_or_default())))
    }

    /// Records that this node's replica no longer has the keys.
    pub async fn complete_key_removal(
        &self,
        link: &LinkView,
        removal: &KeyRemoval,
    ) -> Result<(), AdminError> {
        let create = create_protected(format!("{}/{}", removal.path, self.node_id()), None);
        self.coordinator()?.multi(vec![link.check(), create]).await?;
        Ok(())
    }

    /// Fails if another node has completed or deleted the removal since it was read.
    pub async fn delete_key_removal(&self, link: &LinkView, removal: &KeyRemoval) -> Result<(), AdminError> {
        let children = removal.completed_by.iter().map(|node| format!("{}/{node}", removal.path));
        let mut writes = vec![link.check()];
        writes.extend(children.chain([removal.path.clone()]).map(|path| Write::Delete { path, version: -1 }));
        self.coordinator()?.multi(writes).await?;
        Ok(())
    }
}

fn parent() -> String {
    format!("{LINK}/key-removals")
}

fn encode(keys: &[(u128, i64)]) -> Bytes {
    keys.iter()
        .flat_map(|(hash, offset)| hash.to_be_bytes().into_iter().chain(offset.to_be_bytes()))
        .collect()
}

fn decode(data: &[u8]) -> DeletedKeys {
    let key = |bytes: &[u8]| {
        let (hash, offset) = bytes.split_first_chunk()?;
        Some((u128::from_be_bytes(*hash), i64::from_be_bytes(offset.try_into().ok()?)))
    };
    data.chunks(KEY_BYTES).filter_map(key).collect()
}
