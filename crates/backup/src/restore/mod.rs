//! Builds the data directories of a node from a cluster's bucket alone. `remote::backup` describes the objects.
//!
//! `plan` reads the bucket: `chains` replays backups, `state_topics` holds groups and schemas, `segments` finds the uploaded
//! records, and `metadata` edits the tree. `directories` writes the result.
//!
//! Invariants: `owner` and a mark are the only objects that are written, and only after a plan has succeeded. Everything
//! that is restored is of one history. Zxids, epochs and
//! producer IDs continue above those of the lost cluster and of every earlier restore. Tested in `compat/tiered`.
mod chains;
mod directories;
mod metadata;
mod plan;
mod report;
mod segments;
mod state_topics;

pub use plan::BucketRestore;
pub use report::RestoreReport;

use crate::error::{RestoreError, Result};
use directories::Target;
use plan::Plan;
use remote::Owner;
use std::time::Duration;
use takeover::Directories;

impl BucketRestore<'_> {
    /// Reports what a restore would do. It writes nothing.
    pub async fn dry_run(&self) -> Result<RestoreReport> {
        Ok(Plan::read(self, None).await?.report)
    }

    /// Makes the new node the bucket's owner and writes its directories. It can be repeated after an interruption.
    ///
    /// # Errors
    /// As [`BucketRestore::dry_run`]; the directories have data; or objects are corrupt and that is not allowed.
    pub async fn take_over(&self, directories: &Directories, allows_damage: bool) -> Result<RestoreReport> {
        let target = Target::open(self.world, directories)?;
        let Plan { owner, mark, .. } = Plan::read(self, None).await?.accept(allows_damage)?;
        self.store.replace_owner(&owner).await?;
        if !self.store.put_mark(&mark).await? {
            return Err(RestoreError::Backup("another cluster has taken it over meanwhile".to_owned()));
        }
        // Nodes of the old cluster may upload and delete until their next check, so the bucket is read again after it.
        let valid_ms = Owner::VALID_MS.min(self.broker.remote.task_interval_ms.unsigned_abs());
        tokio::time::sleep(Duration::from_millis(valid_ms)).await;
        let plan = Plan::read(self, Some((owner, mark))).await?.accept(allows_damage)?;
        target.write(&plan, self.broker.node_id)?;
        Ok(plan.report)
    }
}
