//! Writes the chain of one log: a full backup, then increments until they cost more to restore than a new full backup.
//!
//! Invariants: a chain's sequence number is chosen before the leadership is confirmed, so every successor's chain sorts
//! after it. A leader deletes only chains that sort before its own, and only while a listing shows its own to be complete.
//! A chain of the znodes or the schemas that has lost any object ends in the next interval. So does a chain of a group topic that
//! has lost its first or its last object.
//! Tested in `compat/tiered` and `testing/sim/regressions`.
use super::source::Source;
use broker::{BackupMonitor, Tiering};
use controller::tiering::TieringError;
use controller::view::is_coordinator_topic;
use remote::RemoteError;
use remote::backup::{BackupWriter, ChainId, expired_chains};

/// Backups are logged at the level of the logger `broker`.
const LOG_TARGET: &str = "broker::tiering::backup::chain";
/// What an increment counts in addition to its size, because a restore needs a request for it.
const REQUEST_BYTES: u64 = 64 << 10;
/// The increments that may follow even the smallest full backup.
const INCREMENT_BYTES_MIN: u64 = 16 << 20;

/// The chain that this broker appends to.
pub(super) struct OpenChain {
    id: ChainId,
    truncations: u64,
    /// Whether all its objects were checked for secrets. An increment alone does not show which znodes are restricted.
    rejects_secrets: bool,
    end_offset: i64,
    /// When that was last seen to be the high watermark.
    current_ms: u64,
    /// How many more bytes of increments may follow.
    remaining_bytes: u64,
    /// The key of the full backup, which a lifecycle rule deletes first.
    first_key: String,
    /// The key of the newest object, which a bucket lacks after a restore to an earlier state.
    last_key: String,
    /// Whether a listing must still show that the chain is complete.
    is_check_due: bool,
}

impl OpenChain {
    pub(super) fn end(&self) -> (ChainId, i64) {
        (self.id.clone(), self.end_offset)
    }
}

/// Uploads and prunes chains.
pub(super) struct ChainWriter<'a> {
    pub(super) tiering: &'a Tiering,
    pub(super) monitor: &'a BackupMonitor,
}

impl ChainWriter<'_> {
    /// Brings the backup of a log up to date.
    pub(super) async fn back_up(
        &self,
        source: &Source,
        open: &mut Option<OpenChain>,
        is_check_due: bool,
    ) -> Result<(), TieringError> {
        let (now_ms, history) = (self.tiering.now_ms(), self.tiering.permit().await?.znode.history());
        let usable = open.as_mut().filter(|chain| {
            (chain.id.history(), chain.id.epoch, &chain.id.topic_id)
                == (history, source.epoch, &source.topic_id)
                && chain.truncations == source.truncations
                && (chain.rejects_secrets || !source.rejects_secrets)
                && chain.remaining_bytes > 0
                && source.continues(chain.end_offset, now_ms - chain.current_ms)
        });
        if let Some(chain) = usable {
            chain.rejects_secrets = source.rejects_secrets;
            match self.upload(source, &chain.id, Some(chain.end_offset)).await {
                Ok((key, end_offset, cost)) => {
                    // This follows the upload, so that it detects a loss of the previous object just before the upload too.
                    let seems_complete = self.seems_complete(source, chain).await;
                    chain.is_check_due |= is_check_due || !seems_complete;
                    if end_offset != chain.end_offset {
                        chain.last_key = key;
                    }
                    (chain.end_offset, chain.current_ms) = (end_offset, now_ms);
                    chain.remaining_bytes = chain.remaining_bytes.saturating_sub(cost);
                    return if chain.is_check_due {
                        self.check_and_prune(source, chain).await
                    } else {
                        Ok(())
                    };
                }
                Err(TieringError::Runtime(error)) => {
                    tracing::info!(target: LOG_TARGET, log = %source.name, %error, "cannot read an increment; writing a full backup");
                }
                Err(error) => return Err(error),
            }
        }
        // An attempt that seems to fail may still create a newer chain, so the old one must not continue.
        *open = None;
        let newest = self.tiering.store().backup_chains(&source.name).await?.pop();
        source.confirm(self.tiering).await?;
        let sequence = newest.as_ref().map_or(0, |chain| chain.id.sequence.saturating_add(1));
        let sequence = sequence.max(ChainId::first_sequence(history));
        let id = ChainId { sequence, epoch: source.epoch, topic_id: source.topic_id.clone() };
        if id.history() != history {
            self.tiering.forget_permit().await;
            return Err(TieringError::Outdated);
        }
        let (key, end_offset, cost) = self.upload(source, &id, None).await?;
        let remaining_bytes = cost.max(INCREMENT_BYTES_MIN);
        let chain = open.insert(OpenChain {
            id,
            truncations: source.truncations,
            rejects_secrets: source.rejects_secrets,
            end_offset,
            current_ms: now_ms,
            remaining_bytes,
            first_key: key.clone(),
            last_key: key,
            is_check_due: newest.is_some(),
        });
        if chain.is_check_due { self.check_and_prune(source, chain).await } else { Ok(()) }
    }

    /// Writes an increment, unless it is empty, or a full backup. Returns the key, the end offset and the cost in bytes.
    async fn upload(
        &self,
        source: &Source,
        id: &ChainId,
        from: Option<i64>,
    ) -> Result<(String, i64, u64), TieringError> {
        let time_ms = self.tiering.world().clock.wall_ms();
        let (mut batches, end_offset) = source.batches(from, self.tiering.world().workers);
        let key = id.key(&source.name, from, end_offset, time_ms);
        if from == Some(end_offset) {
            return Ok((key, end_offset, 0));
        }
        let mut writer = BackupWriter::new(self.tiering.owned_store().await?, key.clone())?;
        while let Some(bytes) = batches.read(self.tiering).await? {
            writer.write(&bytes).await?;
        }
        if self.tiering.permit().await?.znode.history() != id.history() {
            return Err(TieringError::Outdated);
        }
        let bytes = writer.finish().await?;
        self.monitor.record_upload(bytes);
        Ok((key, end_offset, bytes + REQUEST_BYTES))
    }

    /// The check in each interval. The group topics have many partitions, so it reads only one byte of the first and the last object
    /// of their chains, which costs much less than a listing.
    async fn seems_complete(&self, source: &Source, chain: &OpenChain) -> bool {
        let store = self.tiering.store();
        if !is_coordinator_topic(&source.name.topic) {
            let listed = store.backup_chain(&source.name, &chain.id).await;
            return matches!(listed, Ok(Some(listed)) if listed.is_complete_to(chain.end_offset));
        }
        store.get(&chain.first_key, 0..1).await.is_ok()
            && (chain.last_key == chain.first_key || store.get(&chain.last_key, 0..1).await.is_ok())
    }

    /// Ends the chain if it has lost an object or is not the newest. Otherwise deletes the expired chains.
    async fn check_and_prune(&self, source: &Source, own: &mut OpenChain) -> Result<(), TieringError> {
        let chains = self.tiering.store().backup_chains(&source.name).await?;
        own.is_check_due = false;
        if chains.last().is_some_and(|newest| newest.id > own.id) {
            own.remaining_bytes = 0;
            return Err(TieringError::Outdated);
        }
        if !chains.last().is_some_and(|chain| chain.id == own.id && chain.is_complete_to(own.end_offset)) {
            own.remaining_bytes = 0;
            return Err(RemoteError::NotFound(format!("with a part of the backup of {}", source.name)).into());
        }
        let retention_ms = self.tiering.setting(|it| it.backup_retention_ms);
        let cutoff_ms = self.tiering.world().clock.expiry_ms().saturating_sub(retention_ms);
        // The last chain of an earlier history is set aside with it.
        let expired = expired_chains(&chains, &own.id, cutoff_ms).iter().zip(&chains[1..]);
        for (chain, _) in expired.filter(|(chain, next)| chain.id.history() == next.id.history()) {
            debug_assert!(chain.id < own.id, "a leader deletes its own chain or a later one");
            let keys: Vec<String> = chain.objects.iter().rev().map(|object| object.key.clone()).collect();
            // A bucket that denies deletions still has a complete backup.
            let deleted = self.tiering.delete_objects(&keys, own.id.history(), 0).await;
            if !self.monitor.record_deletion(&source.name, deleted) {
                break;
            }
        }
        Ok(())
    }
}
