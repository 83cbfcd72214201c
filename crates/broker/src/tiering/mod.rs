//! Tiered storage (KIP-405): older segments of a partition are in a bucket, and znodes list them.
//!
//! A leader runs `upload` and `retention`. Every replica serves `reading` through `cache` and `loading`, and `bootstrap` restarts one
//! that lacks uploaded records. `local_removal` frees the disk. `backfill` closes gaps between the tiers, `lost_markers`
//! keeps the outcomes of their transactions, and `producers` replaces a lost producer snapshot. `uploaded_outcomes` reads the outcome
//! of a transaction whose marker a leader has lost.
//! The controller's node runs `deletion` and `sweep`. `partition/tiered.rs` joins the two tiers. The crate `backup` writes
//! to the same bucket and reports to `backup_monitor`. Every write needs the permission of `ownership`, which `take_over` regains.
//! A take-over also has `rebuild` write missing `.meta` objects again. `health` reports the failures of all of them.
//!
//! Invariants: a segment leaves the disk only after the view shows that its offsets are deleted, or that they are uploaded and the
//! bucket has returned their objects. No lock is held while waiting for the bucket. A failing bucket never causes OFFSET_OUT_OF_RANGE.
//! Tested in `crates/kafka/tests/it/tiering.rs` and `compat/tiered/test_slips.py`.
mod backfill;
mod backup_monitor;
mod bootstrap;
mod cache;
mod deletion;
mod health;
mod heartbeat;
mod loading;
mod local_removal;
mod location;
mod lost_markers;
mod metrics;
mod ownership;
mod producers;
mod reading;
mod rebuild;
mod replacements;
mod retention;
mod sweep;
mod take_over;
mod upload;
mod uploaded_outcomes;

pub use backup_monitor::{BackupMetrics, BackupMonitor};
pub use health::BucketStatus;
pub use metrics::{OperationMetrics, RemoteLogStatus, RemoteMetrics};
pub(crate) use retention::{delete_records, discard};
pub use take_over::{TakeOver, TakeOverReport};

use crate::cursor::RequiredRole;
use crate::partition::Partition;
use crate::partitions::{Partitions, millis};
use crate::runner::{Lag, TaskRunner};
use crate::throttle::Throttle;
use arc_swap::ArcSwap;
use base::{Mutex, World};
use cache::Cache;
use controller::admin::AdminError;
use controller::config::RemoteSettings;
use controller::tiering::znodes::PartitionZnode;
use controller::tiering::{LeaderFence, RemoteLog, TieringError};
use controller::{ClusterView, Controller};
use ensemble::Ensemble;
use health::{Failure, Health};
use metrics::Counters;
use ownership::OwnershipState;
use reading::LoadedChunk;
use remote::{SegmentId, SegmentIndex, Store};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};

/// How often each kind of failure is logged.
const WARNING_INTERVAL_MS: u64 = 30_000;
/// How long the partitions may take to apply this node's own write.
const APPLY_TIMEOUT_MS: u64 = 10_000;
/// Concurrent uploads of a node.
const UPLOADS_MAX: usize = 4;
/// Concurrent searches by timestamp, and concurrent bootstraps. Both bypass the cache.
const UNCACHED_READS_MAX: usize = 8;
/// Indexes get an eighth of `remote.log.reader.cache.bytes`, but at least this.
const INDEX_CACHE_BYTES_MIN: usize = 4 << 20;

/// Tiered storage on one broker. It also exists without a bucket, so that such a node reports tiered records as
/// unavailable and keeps those that are not uploaded.
pub struct Tiering {
    world: World,
    store: Store,
    controller: Controller,
    ensemble: Ensemble,
    indexes: Cache<SegmentIndex>,
    chunks: Cache<LoadedChunk>,
    searches: Semaphore,
    bootstraps: Semaphore,
    uploads: TaskRunner,
    /// Wakes `local_removal`.
    removals: Notify,
    fetch_throttle: Throttle,
    ownership: OwnershipState,
    next_warning_ms: Mutex<BTreeMap<&'static str, u64>>,
    deletions: Counters,
    backups: Counters,
    health: Mutex<Health>,
}

/// The state of a replica that is or was tiered.
pub(crate) struct Tier {
    pub(crate) service: Arc<Tiering>,
    partition: Weak<Partition>,
    pub(crate) log: ArcSwap<RemoteLog>,
    /// The first readable offset in the bucket, or `i64::MAX`.
    pub(crate) start_offset: AtomicI64,
    is_bootstrapping: AtomicBool,
    is_removal_due: AtomicBool,
    /// Describes the missing objects that this replica has found and cannot upload again.
    missing: Mutex<Option<String>>,
    copies: Counters,
    fetches: Counters,
    bootstraps: Counters,
    /// The closed segments that a leader has yet to upload.
    lag: Mutex<Lag>,
    /// The last leader epoch in which this replica tried to upload, and a zxid at which the tree had that epoch.
    upload_epoch: Mutex<Option<(i32, i64)>>,
    /// For the current gap, the offset below which each follower has declined to upload, without and with open transactions.
    declined: Mutex<BTreeMap<(i32, bool), i64>>,
    /// The last leader epoch and position at which this follower was behind the leader's local log, and so could not fetch.
    pub(crate) stalled_at: Mutex<Option<(i32, i64)>>,
    /// The last uploaded segment, with each producer for whose open transaction it has no outcome.
    unknown_outcomes: Mutex<BTreeSet<(SegmentId, i64)>>,
}

impl Tier {
    pub(crate) fn new(service: Arc<Tiering>, partition: &Arc<Partition>) -> Arc<Tier> {
        Arc::new(Tier {
            service,
            partition: Arc::downgrade(partition),
            log: ArcSwap::from_pointee(RemoteLog::empty(partition.id())),
            start_offset: AtomicI64::new(i64::MAX),
            is_bootstrapping: AtomicBool::new(false),
            is_removal_due: AtomicBool::new(false),
            missing: Mutex::default(),
            copies: Counters::default(),
            fetches: Counters::default(),
            bootstraps: Counters::default(),
            lag: Mutex::default(),
            upload_epoch: Mutex::default(),
            declined: Mutex::default(),
            stalled_at: Mutex::default(),
            unknown_outcomes: Mutex::default(),
        })
    }
}

impl Tiering {
    /// Does not contact the bucket.
    pub fn new(world: World, store: Store, controller: Controller, ensemble: Ensemble) -> Arc<Tiering> {
        let cache_bytes =
            usize::try_from(controller.view().broker_config.remote.cache_bytes).unwrap_or(usize::MAX);
        Arc::new(Tiering {
            world,
            store,
            controller,
            ensemble,
            indexes: Cache::new((cache_bytes / 8).max(INDEX_CACHE_BYTES_MIN)),
            chunks: Cache::new(cache_bytes - cache_bytes / 8),
            searches: Semaphore::new(UNCACHED_READS_MAX),
            bootstraps: Semaphore::new(UNCACHED_READS_MAX),
            uploads: TaskRunner::new(UPLOADS_MAX),
            removals: Notify::new(),
            fetch_throttle: Throttle::default(),
            ownership: OwnershipState::default(),
            next_warning_ms: Mutex::default(),
            deletions: Counters::default(),
            backups: Counters::default(),
            health: Mutex::default(),
        })
    }

    /// Runs the background work until the future is dropped. Retention does not wait for the loops that use the bucket.
    pub(crate) async fn run(self: Arc<Tiering>, partitions: Arc<Partitions>) {
        tokio::join!(
            self.run_ownership(),
            self.run_retention(&partitions),
            self.run_local_removal(&partitions),
            self.run_uploads(&partitions),
            self.run_deletion(),
            self.run_sweeps(),
            self.run_probes(),
            self.run_reports(&partitions)
        );
    }

    /// The node's clock, disk and threads.
    pub fn world(&self) -> &World {
        &self.world
    }

    /// The bucket. A write also needs [`Tiering::permit`].
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// This node's controller.
    pub fn controller(&self) -> &Controller {
        &self.controller
    }

    /// The current value of a setting.
    pub fn setting<T>(&self, field: impl FnOnce(&RemoteSettings) -> T) -> T {
        field(&self.controller.view().broker_config.remote)
    }

    /// The monotonic time.
    pub fn now_ms(&self) -> u64 {
        self.world.clock.monotonic_ms()
    }

    async fn pause(&self) {
        tokio::time::sleep(millis(self.setting(|it| it.task_interval_ms))).await;
    }

    /// Runs disk I/O of a partition on a blocking thread.
    async fn with_log<T: Send + Unpin + 'static>(
        &self,
        partition: &Partition,
        work: impl FnOnce(&log::Log) -> Result<T, log::LogError> + Send + 'static,
    ) -> Result<T, TieringError> {
        let log = partition.log().clone();
        match self.world.workers.blocking(move || work(&log)).await? {
            Err(log::LogError::Closed { .. } | log::LogError::OffsetOutOfRange { .. }) => {
                Err(TieringError::Outdated)
            }
            result => Ok(result.inspect_err(|error| partition.note_failure(error))?),
        }
    }

    /// Logs a failure, at a limited rate for each `action`.
    fn warn(&self, action: &'static str, subject: &dyn Display, error: &dyn Display) {
        let now = self.now_ms();
        let mut next_warning_ms = self.next_warning_ms.lock();
        let next = next_warning_ms.entry(action).or_default();
        if now >= *next {
            *next = now + WARNING_INTERVAL_MS;
            tracing::warn!(%error, "tiered storage cannot {action} {subject}; retrying");
        }
    }

    /// Counts an operation, and logs its failure.
    fn record<T>(
        &self,
        counters: &Counters,
        action: &'static str,
        subject: &dyn Display,
        result: Result<T, TieringError>,
    ) -> Option<T> {
        counters.requests.add(1);
        match &result {
            Ok(_) => counters.note_success(),
            Err(TieringError::Outdated) => {}
            Err(error) => {
                counters.errors.add(1);
                *counters.failure.lock() = Failure::of(error, self.now_ms());
                self.warn(action, subject, error);
            }
        }
        result.ok()
    }
}

/// The fence for a write of this partition's leader.
pub fn leader_fence(partition: &Partition) -> Result<LeaderFence, TieringError> {
    let leader_epoch = partition.check_leader(-1).map_err(|_| TieringError::Outdated)?;
    Ok(LeaderFence { partition: partition.id(), leader_epoch, is_follower: false })
}

/// Fails if the replica no longer has the role of `fence`.
fn check_fence(partition: &Partition, fence: LeaderFence) -> Result<(), TieringError> {
    RequiredRole::from(fence).check(partition).map_err(|_| TieringError::Outdated)
}

/// Waits until the partition has applied `written` or a later state.
async fn until_applied(
    partitions: &Partitions,
    fence: LeaderFence,
    written: PartitionZnode,
) -> Result<(), TieringError> {
    let rank =
        |state: PartitionZnode| (state.generation, state.offsets.map(|offsets| (offsets.end, offsets.start)));
    wait_for_remote_log(partitions, fence, |log| rank(log.state) >= rank(written)).await
}

/// Waits until the partition has applied a remote log for which `is_shown` holds.
async fn wait_for_remote_log(
    partitions: &Partitions,
    fence: LeaderFence,
    is_shown: impl Fn(&RemoteLog) -> bool,
) -> Result<(), TieringError> {
    let shows = |view: &Arc<ClusterView>| is_shown(&view.remote.log(fence.partition));
    let mut views = partitions.applied();
    let applied = tokio::time::timeout(Duration::from_millis(APPLY_TIMEOUT_MS), views.wait_for(shows)).await;
    applied.map(drop).map_err(|_| AdminError::RequestTimedOut(APPLY_TIMEOUT_MS).into())
}
