//! Ties a cluster and a prefix to each other: the root znode and the object `owner` must hold the same random IDs.
//!
//! Invariant: a cluster claims one prefix only. A node with another URL or an unmounted directory therefore fails,
//! instead of committing segments that no other node can read.
//! Tested in `crates/kafka/tests/it/tiering.rs`.
use super::TieringError;
use super::znodes::{self, OwnerZnode};
use crate::controller::Controller;
use ensemble::{Coordinator, CoordinatorError};
use log::id::{format_id, random_id};
use remote::{Owner, Store};
use tree::TreeError;

impl Controller {
    /// Checks that the prefix belongs to this cluster. Claims it if neither of them has been tied to another.
    pub async fn verify_bucket_owner(&self, store: &Store) -> Result<(), TieringError> {
        let coordinator = self.coordinator()?;
        coordinator.sync().await?;
        let new_id = || format_id(random_id(&*self.shared.options.world.random));
        // The znode is read before the object, which exists by the time that the znode has its prefix ID.
        let (owner_id, prefix_id, version) = loop {
            match znodes::read(&*coordinator, znodes::ROOT).await?.unzip() {
                (Some(OwnerZnode { owner_id: Some(id), prefix_id, .. }), version) => {
                    break (id, prefix_id, version);
                }
                (_, version) => {
                    try_write(
                        &*coordinator,
                        OwnerZnode { owner_id: Some(new_id()), ..OwnerZnode::default() },
                        version,
                    )
                    .await?
                }
            };
        };
        if prefix_id.is_none() && store.owner().await?.is_none() {
            let cluster_id = self.view().cluster_id.to_string();
            store
                .claim(&Owner {
                    cluster_id,
                    owner_id: owner_id.clone(),
                    prefix_id: new_id(),
                    restore: Default::default(),
                })
                .await?;
        }
        match store.owner().await? {
            Some(owner) if owner.owner_id != owner_id => Err(TieringError::NotOwner(format!(
                "remote.log.storage.url belongs to another cluster with the ID {}, or was taken over by a restore; give \
                 each cluster its own prefix",
                owner.cluster_id
            ))),
            Some(owner) if prefix_id.as_ref() == Some(&owner.prefix_id) => Ok(()),
            Some(owner) if prefix_id.is_none() => {
                let claimed = OwnerZnode {
                    owner_id: Some(owner_id),
                    prefix_id: Some(owner.prefix_id),
                    ..OwnerZnode::default()
                };
                try_write(&*coordinator, claimed.clone(), version).await?;
                let stored = znodes::read::<OwnerZnode>(&*coordinator, znodes::ROOT).await?;
                if stored.is_some_and(|(stored, _)| stored.prefix_id == claimed.prefix_id) {
                    Ok(())
                } else {
                    Err(other_prefix())
                }
            }
            _ => Err(other_prefix()),
        }
    }
}

fn other_prefix() -> TieringError {
    let message = "remote.log.storage.url lacks this cluster's `owner` object; use the same URL on all nodes, and mount \
                   a shared directory on each of them. If the object is lost, run `zoolog bucket take-over`";
    TieringError::NotOwner(message.to_owned())
}

/// Writes the root unless another node was faster.
async fn try_write(
    coordinator: &dyn Coordinator,
    znode: OwnerZnode,
    version: Option<i32>,
) -> Result<(), CoordinatorError> {
    match coordinator.multi(vec![znodes::write(znodes::ROOT.to_owned(), &znode, version)]).await {
        Err(CoordinatorError::Refused { error: TreeError::BadVersion | TreeError::NodeExists, .. }) => {
            coordinator.sync().await
        }
        result => result.map(drop),
    }
}
