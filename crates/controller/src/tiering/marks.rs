//! Compares the tree with the bucket's newest mark, advances the mark, and takes the bucket over.
//!
//! Invariants: a token is committed in the tree before it is written to the bucket, so the owner always has the token of
//! the newest mark. Two copies of a tree choose different tokens, so after the next mark only one of them has it. Only a
//! take-over writes its mark first; it is repeated if the tree does not get that mark.
//! Tested in `testing/sim/src/nodes/bucket_history.rs`.
use super::TieringError;
use super::znodes::{self, Location, OwnerZnode};
use crate::controller::Controller;
use ensemble::{CoordinatorError, ZNODES_TOPIC};
use log::TopicPartition;
use log::id::{format_id, random_id};
use remote::{Mark, Owner, RemoteError, Store};
use tree::TreeError;

/// The end of every message about a cluster that may be a copy.
pub const TAKE_OVER_ADVICE: &str = "it reads from the bucket, but uploads, backs up and deletes nothing. If it is a copy, set \
     remote.log.storage.read.only=true. If it replaces the previous owner, run `zoolog bucket take-over`";

/// The root znode at one moment.
#[derive(Clone, Debug)]
pub struct Ownership {
    /// Its content.
    pub znode: OwnerZnode,
    /// The zxid of its last change.
    pub zxid: i64,
    version: i32,
}

impl Ownership {
    /// Whether the transaction `zxid` precedes the newest mark.
    pub fn covers(&self, zxid: i64) -> bool {
        self.znode.mark.is_some() && zxid <= self.znode.mark_zxid
    }

    /// Whether the newest mark is that of a take-over, and the tree recorded it after the transaction `zxid`.
    pub fn was_taken_over_after(&self, zxid: i64) -> bool {
        self.znode.mark.is_some() && self.znode.mark_zxid == 0 && zxid < self.zxid
    }

    fn has(&self, newest: &Option<Mark>) -> bool {
        *newest == self.znode.mark || (newest.is_some() && *newest == self.znode.pending_mark)
    }
}

/// What the tree records about the process that writes a mark.
#[derive(Clone, Debug)]
pub struct MarkWriter {
    /// Where it runs.
    pub location: Location,
    /// The advertised addresses of the registered brokers, by node ID.
    pub broker_addresses: Vec<(i32, String)>,
    /// The ID of its timeline. One that differs from the last mark's begins a new history.
    pub timeline: i64,
    /// See [`OwnerZnode::heartbeat_interval_ms`].
    pub heartbeat_interval_ms: u64,
    /// The current time, if the process has found that the owner ran elsewhere.
    pub moved_ms: Option<i64>,
}

impl Controller {
    /// Checks that the prefix is this cluster's, and that the tree has the bucket's newest mark.
    pub async fn verify_ownership(&self, store: &Store) -> Result<Ownership, TieringError> {
        self.verify_bucket_owner(store).await?;
        let before = self.ownership().await?;
        let newest = store.newest_mark().await?;
        if before.has(&newest) {
            return Ok(before);
        }
        let after = self.ownership().await?;
        if after.has(&newest) {
            return Ok(after);
        }
        if after.znode.mark != before.znode.mark {
            return Err(TieringError::Outdated);
        }
        let is_newer = |own: &&Mark| Some(own.position()) > newest.as_ref().map(Mark::position);
        let Some(own) = after.znode.mark.as_ref().filter(is_newer) else {
            return Err(TieringError::NotOwner(format!(
                "this cluster is behind the bucket's owner, so it is a copy or was restored from an older state; \
                 {TAKE_OVER_ADVICE}"
            )));
        };
        // A client of a shared directory may cache listings.
        if store.mark(own.position()).await?.as_ref() == Some(own) {
            return Ok(after);
        }
        let message = "the bucket is older than this cluster, so it may have lost objects; the cluster keeps its local \
                       segments, and uploads, backs up and deletes nothing. Restore the newest objects, or run `zoolog \
                       bucket take-over`";
        Err(TieringError::NotOwner(message.to_owned()))
    }

    /// Writes the next mark, or completes a pending one.
    pub async fn advance_mark(
        &self,
        store: &Store,
        mut current: Ownership,
        writer: MarkWriter,
    ) -> Result<Ownership, TieringError> {
        let MarkWriter { location, broker_addresses, timeline, heartbeat_interval_ms, moved_ms } = writer;
        let mark = match current.znode.pending_mark.clone() {
            Some(mark) => mark,
            None => {
                let mut znode = current.znode.clone();
                let next = if znode.timeline.replace(timeline).is_some_and(|known| known != timeline) {
                    self.first_mark_after(store, znode.history()).await?
                } else {
                    let sequence = znode.mark.as_ref().map_or(0, |mark| mark.sequence.saturating_add(1));
                    Mark { history: znode.history(), sequence, token: self.new_token() }
                };
                znode.pending_mark = Some(next.clone());
                znode.locations.insert(self.node_id(), location);
                // The mark covers these brokers, and they may stop before they have recorded their locations.
                for (id, addresses) in broker_addresses {
                    znode.locations.entry(id).or_insert(Location {
                        addresses,
                        directory: None,
                        directory_id: None,
                    });
                }
                znode.heartbeat_interval_ms = Some(heartbeat_interval_ms);
                znode.moved_ms = moved_ms.or(znode.moved_ms);
                current = self.replace_ownership(&current, znode).await?;
                next
            }
        };
        debug_assert!(
            current.znode.pending_mark.as_ref() == Some(&mark),
            "the tree lacks the token of a mark"
        );
        if !store.put_mark(&mark).await? {
            return Err(self.verify_ownership(store).await.err().unwrap_or(TieringError::Outdated));
        }
        let znode = OwnerZnode {
            mark: Some(mark.clone()),
            mark_zxid: current.zxid,
            pending_mark: None,
            ..current.znode.clone()
        };
        let advanced = self.replace_ownership(&current, znode).await?;
        if let Err(error) = store.prune_marks(&mark).await {
            tracing::warn!(%error, "cannot delete old objects below marks/ in the bucket; retrying later");
        }
        Ok(advanced)
    }

    /// Records where this broker runs. The zxid of a pending mark is that of the znode, so nothing is written while one exists.
    pub async fn record_location(&self, current: &Ownership, location: Location) -> Result<(), TieringError> {
        let mut znode = current.znode.clone();
        znode.locations.insert(self.node_id(), location);
        if znode != current.znode && znode.pending_mark.is_none() {
            self.replace_ownership(current, znode).await?;
        }
        Ok(())
    }

    /// Lets an owner that has moved delete objects again.
    pub async fn confirm_move(&self, current: &Ownership) -> Result<Ownership, TieringError> {
        if current.znode.pending_mark.is_some() {
            return Err(TieringError::Outdated);
        }
        self.replace_ownership(current, OwnerZnode { moved_ms: None, ..current.znode.clone() }).await
    }

    /// The bucket's `owner` object, unless it is missing.
    ///
    /// # Errors
    /// [`TieringError::NotOwner`] if it is of a cluster that has no common origin with this one.
    pub async fn related_owner(&self, store: &Store) -> Result<Option<Owner>, TieringError> {
        let (owner, znode) = (store.owner().await?, self.ownership().await?.znode);
        match owner {
            Some(owner) if owner.cluster_id != *self.view().cluster_id || znode.prefix_id.is_none() => {
                Err(TieringError::NotOwner(format!(
                    "remote.log.storage.url belongs to another cluster with the ID {}; give each cluster its own prefix",
                    owner.cluster_id
                )))
            }
            owner => Ok(owner),
        }
    }

    /// Makes this cluster the owner, in a new history, whose number it returns. After a failure it can be repeated.
    pub async fn take_over_bucket(
        &self,
        store: &Store,
        location: Location,
        timeline: i64,
    ) -> Result<u16, TieringError> {
        let (previous, known) = (self.related_owner(store).await?, self.ownership().await?.znode);
        let has_marks = !matches!(store.newest_mark().await, Ok(None) | Err(RemoteError::Unavailable(_)));
        let owner = match previous {
            Some(owner) if has_marks && known.owner_id.as_ref() == Some(&owner.owner_id) => owner,
            // Without marks, only a new owner ID stops the previous owner.
            previous => {
                let owner = Owner {
                    cluster_id: self.view().cluster_id.to_string(),
                    owner_id: self.new_token(),
                    prefix_id: self.new_token(),
                    restore: previous.map(|owner| owner.restore).unwrap_or_default(),
                };
                store.replace_owner(&owner).await?;
                owner
            }
        };
        let mark = self.first_mark_after(store, known.history()).await?;
        if !store.put_mark(&mark).await? {
            return Err(TieringError::NotOwner(
                "another cluster has taken the bucket over meanwhile".to_owned(),
            ));
        }
        let history = mark.history;
        // `mark_zxid` is 0, so nothing is written before the next mark, which covers the running brokers.
        let znode = OwnerZnode {
            owner_id: Some(owner.owner_id),
            prefix_id: Some(owner.prefix_id),
            mark: Some(mark),
            timeline: Some(timeline),
            locations: [(self.node_id(), location)].into(),
            ..OwnerZnode::default()
        };
        self.replace_ownership(&self.ownership().await?, znode).await?;
        Ok(history)
    }

    /// The root znode, including every change that was committed before this call.
    pub async fn ownership(&self) -> Result<Ownership, TieringError> {
        let coordinator = self.coordinator()?;
        coordinator.sync().await?;
        let (data, stat) = coordinator.get(znodes::ROOT).await?.ok_or(TieringError::Outdated)?;
        let znode =
            crate::layout::decode("tiered storage metadata", znodes::ROOT, &data.unwrap_or_default())?;
        Ok(Ownership { znode, zxid: stat.mzxid.0, version: stat.version })
    }

    async fn replace_ownership(
        &self,
        seen: &Ownership,
        znode: OwnerZnode,
    ) -> Result<Ownership, TieringError> {
        let write = znodes::write(znodes::ROOT.to_owned(), &znode, Some(seen.version));
        match self.coordinator()?.multi(vec![write]).await {
            Ok((zxid, _)) => Ok(Ownership { znode, zxid: zxid.0, version: seen.version.wrapping_add(1) }),
            Err(CoordinatorError::Refused { error: TreeError::BadVersion, .. }) => {
                Err(TieringError::Outdated)
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn first_mark_after(&self, store: &Store, known: u16) -> Result<Mark, RemoteError> {
        store.first_mark_after(known, &TopicPartition::new(ZNODES_TOPIC, 0), self.new_token()).await
    }

    fn new_token(&self) -> String {
        format_id(random_id(&*self.shared.options.world.random))
    }
}
