//! Continuous backup to the bucket, in the layout of `remote::backup`.
//!
//! In each interval, the controller's node copies what is new in the tree, and leaders copy their partitions of
//! [`BACKED_UP_TOPICS`]. Then each broker records its offsets. `source` reads a log, and `chain` writes and prunes its backups.
//!
//! Invariants: only committed records are copied. Secrets are uploaded in clear text only if the operator has allowed that. Nothing else waits for this task.
//! Tested in `compat/tiered/test_restore.py`.
mod chain;
mod secrets;
mod source;

use base::Mutex;
use broker::{BackupMonitor, Broker, PartitionTask, Partitions, Step, TaskRunner, Tiering};
use chain::{ChainWriter, OpenChain};
use controller::tiering::{BACKED_UP_TOPICS, TieringError};
use ensemble::Ensemble;
use futures_util::future::BoxFuture;
use log::TopicPartition;
use log::id::format_id;
use remote::backup::{BrokerOffsets, ReplicaOffsets};
use source::Source;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The latest time of the first backup after a start.
const FIRST_BACKUP_MS: u64 = 10_000;
/// How many logs are copied at a time.
const UPLOADS_MAX: usize = 3;
/// After how many intervals chains are checked and pruned, and unchanged offsets are recorded again.
const CHECK_INTERVALS: u64 = 60;

/// The kind of problem of a broker that was started without the cluster's current key.
const KEY_PROBLEM: &str = "backup_key_missing";

/// The backups of one broker.
struct Backup {
    tiering: Arc<Tiering>,
    partitions: Arc<Partitions>,
    ensemble: Ensemble,
    interval_ms: u64,
    monitor: BackupMonitor,
    runner: TaskRunner,
    /// Whether this process has been allowed to use its key. A later rotation does not change that.
    is_key_registered: AtomicBool,
}

/// Brings the backup of one log up to date, in one step.
struct BackupTask<'a> {
    backup: &'a Backup,
    source: Source,
    chain: Option<OpenChain>,
    is_check_due: bool,
}

impl PartitionTask for BackupTask<'_> {
    fn step(&mut self) -> BoxFuture<'_, Step> {
        Box::pin(async move {
            let writer = ChainWriter { tiering: &self.backup.tiering, monitor: &self.backup.monitor };
            let result = writer.back_up(&self.source, &mut self.chain, self.is_check_due).await;
            if writer.monitor.record_step(&self.source.name.to_string(), result) {
                Step::Idle
            } else {
                Step::Failed
            }
        })
    }
}

/// What this process has written.
#[derive(Default)]
struct Written {
    chains: BTreeMap<TopicPartition, OpenChain>,
    offsets: BrokerOffsets,
}

/// Starts a broker's backups, if they are configured. They end when the broker shuts down.
pub fn start(broker: &Broker, tiering: Arc<Tiering>, ensemble: &Ensemble) {
    let interval_ms = u64::try_from(tiering.setting(|it| it.backup_interval_ms)).unwrap_or(0);
    if interval_ms > 0 && tiering.store().is_configured() && !tiering.is_read_only() {
        let backup = Backup {
            monitor: BackupMonitor::start(tiering.clone(), interval_ms),
            tiering,
            partitions: broker.partitions().clone(),
            ensemble: ensemble.clone(),
            interval_ms,
            runner: TaskRunner::new(UPLOADS_MAX),
            is_key_registered: AtomicBool::new(false),
        };
        broker.spawn(backup.run());
    }
}

impl Backup {
    async fn run(self) {
        let mut written = Written::default();
        tokio::time::sleep(Duration::from_millis(self.interval_ms.min(FIRST_BACKUP_MS))).await;
        for round in 1u64.. {
            let (begun_ms, interval) =
                (self.tiering.now_ms(), tokio::time::sleep(Duration::from_millis(self.interval_ms)));
            let is_complete = self.back_up_all(&mut written, round % CHECK_INTERVALS == 0).await;
            self.monitor.end_round(begun_ms, is_complete);
            interval.await;
        }
    }

    /// Whether every step succeeded.
    async fn back_up_all(&self, written: &mut Written, is_check_due: bool) -> bool {
        // Otherwise each log would wait for its own timeout while the bucket is down.
        if !self.monitor.record_step("the cluster", self.check_bucket().await) {
            return false;
        }
        let (mut previous, mut tasks) = (std::mem::take(&mut written.chains), Vec::new());
        for source in self.sources() {
            tasks.push(BackupTask {
                backup: self,
                chain: previous.remove(&source.name),
                source,
                is_check_due,
            });
        }
        let (tasks, is_complete) = self.runner.run_round(tasks).await;
        written.chains.extend(tasks.into_iter().filter_map(|task| Some((task.source.name, task.chain?))));
        self.monitor.record_step("the partition offsets", self.put_offsets(written, is_check_due).await)
            && is_complete
    }

    /// Whether this node may write backups now.
    async fn check_bucket(&self) -> Result<(), TieringError> {
        let store = self.tiering.owned_store().await?;
        store.check_backup_encryption(self.tiering.setting(|it| it.allows_unencrypted_backups)).await?;
        if !self.is_key_registered.load(Ordering::Acquire) {
            if let Some(current) = store.register_backup_key().await? {
                let message = format!(
                    "remote.backup.encryption.key.file lacks the cluster's current key {}, so this node encrypts with an \
                     earlier one. Copy the file of another broker, and restart the node",
                    current.escape_debug()
                );
                tracing::error!("{message}");
                self.tiering.world().problems.raise(KEY_PROBLEM, "", message);
            }
            self.is_key_registered.store(true, Ordering::Release);
        }
        store.rewrite_lost_key_records().await?;
        Ok(())
    }

    /// The logs that this broker is responsible for.
    fn sources(&self) -> Vec<Source> {
        let (view, mut sources) = (self.tiering.controller().view(), Vec::new());
        if self.tiering.controller().is_active() {
            let may_have_secrets = self.tiering.store().encrypts_backups()
                || self.tiering.setting(|it| it.allows_unencrypted_backups);
            sources.push(Source::tree(&self.ensemble, view.controller_epoch, !may_have_secrets));
        }
        for topic in BACKED_UP_TOPICS.iter().filter_map(|name| view.topic(name)) {
            let replicas = (0..)
                .take(topic.partitions.len())
                .filter_map(|index| self.partitions.get(&topic.name, index));
            sources.extend(replicas.filter(|it| it.check_leader(-1).is_ok()).map(Source::partition));
        }
        sources
    }

    async fn put_offsets(&self, written: &mut Written, even_if_unchanged: bool) -> Result<(), TieringError> {
        let (controller, world) = (self.tiering.controller(), self.tiering.world());
        let (time_ms, replicas) = (world.clock.wall_ms(), Mutex::new(Vec::new()));
        self.partitions.each_partition(|partition| {
            let (topic, topic_id) = (partition.topic().to_string(), format_id(partition.topic_id()));
            let (start, end) = (partition.log_start_offset(), partition.high_watermark());
            replicas.lock().push(ReplicaOffsets {
                topic,
                topic_id,
                partition: partition.index(),
                start,
                end,
            });
        });
        let replicas = std::mem::take(&mut *replicas.lock());
        let backups = written.chains.iter().map(|(log, chain)| (log.to_string(), chain.end())).collect();
        if even_if_unchanged || replicas != written.offsets.replicas || backups != written.offsets.backups {
            let ownership = self.tiering.permit().await?;
            let (owner_id, history) = (ownership.znode.owner_id.clone(), ownership.znode.history());
            let offsets = BrokerOffsets { owner_id, history, time_ms, replicas, backups };
            self.tiering.store().put_broker_offsets(controller.node_id(), &offsets).await?;
            written.offsets = offsets;
        }
        Ok(())
    }
}
