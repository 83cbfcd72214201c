//! Builds the data directories of a node from a cluster's bucket alone. `remote::backup` describes the objects.
//!
//! `plan` reads the bucket: `chains` replays backups, `state_topics` holds groups and schemas, `segments` finds the uploaded
//! records, and `metadata` edits the tree. `directories` writes the result.
//!
//! Invariants: `owner` and a mark are the only objects that are written, and only after a plan has succeeded. Everything
//! that is restored is of one history. Zxids, epochs and
//! producer IDs continue above those of the lost cluster and of every earlier restore.
mod chains;
mod directories;
mod metadata;
mod plan;
mod segments;
mod state_topics;

use crate::error::{Result, TakeoverError};
use crate::source::Directories;
use base::World;
use controller::config::BrokerConfig;
use directories::Target;
pub(crate) use metadata::topics_with_remote_records;
use plan::Plan;
use remote::{Owner, RemoteError, Store};
use std::fmt;
use std::time::Duration;

/// How many partitions are read from the bucket at a time.
const READS_MAX: usize = 16;

/// A restore of a cluster into one node.
pub struct BucketRestore<'a> {
    /// Clock, disk and randomness.
    pub world: &'a World,
    /// The bucket.
    pub store: &'a Store,
    /// The new node's settings.
    pub broker: &'a BrokerConfig,
    /// The time as of which the tree, groups and schemas are restored, in milliseconds since 1970; none for the newest backup.
    pub until_ms: Option<i64>,
}

/// The outcome of a restore, as lines for the operator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoreReport {
    /// What the new node has.
    pub restored: Vec<String>,
    /// What it lacks.
    pub lost: Vec<String>,
    /// Objects that should be readable and are not.
    pub damage: Vec<String>,
    /// The commands that restore the replication factors.
    pub commands: Vec<String>,
}

impl fmt::Display for RestoreReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (heading, lines) in [
            ("restored", &self.restored),
            ("lost", &self.lost),
            ("missing or corrupt objects", &self.damage),
            ("after the other nodes have joined, restore the replication factors", &self.commands),
        ] {
            if !lines.is_empty() {
                writeln!(f, "{heading}\n  {}", lines.join("\n  "))?;
            }
        }
        Ok(())
    }
}

impl BucketRestore<'_> {
    /// Reports what a restore would do. It writes nothing.
    ///
    /// # Errors
    /// The bucket is unavailable or has no usable backup.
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
            return Err(TakeoverError::Backup("another cluster has taken it over meanwhile".to_owned()));
        }
        // Nodes of the old cluster may upload and delete until their next check, so the bucket is read again after it.
        let valid_ms = Owner::VALID_MS.min(self.broker.remote.task_interval_ms.unsigned_abs());
        tokio::time::sleep(Duration::from_millis(valid_ms)).await;
        let plan = Plan::read(self, Some((owner, mark))).await?.accept(allows_damage)?;
        target.write(&plan, self.broker.node_id)?;
        Ok(plan.report)
    }
}

/// Adds a missing or corrupt object to `damage`. An unavailable bucket or a missing key remains an error.
fn unless_damaged<T>(
    result: std::result::Result<T, RemoteError>,
    damage: &mut Vec<String>,
) -> Result<Option<T>> {
    match result {
        Err(error @ (RemoteError::Unavailable(_) | RemoteError::Encryption(_))) => Err(error.into()),
        result => Ok(result.inspect_err(|error| damage.push(error.to_string())).ok()),
    }
}
