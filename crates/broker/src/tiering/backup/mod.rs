//! Continuous backup to the bucket, in the layout of `remote::backup`.
//!
//! In each interval, the controller's node copies what is new in the tree, and leaders copy their partitions of
//! [`BACKED_UP_TOPICS`]. Then each broker records its offsets. `source` reads a log, and `chain` writes and prunes its backups.
//!
//! Invariants: only committed records are copied. Nothing else waits for this task.
mod chain;
mod source;

use super::Tiering;
use super::health::{BackupHealth, Failure};
use super::metrics::Counters;
use crate::broker::Broker;
use crate::partitions::{Partitions, millis};
use base::Mutex;
use chain::OpenChain;
use controller::ClusterLevel;
use controller::tiering::{BACKED_UP_TOPICS, TieringError};
use ensemble::Ensemble;
use futures_util::future::join_all;
use log::TopicPartition;
use log::id::format_id;
use remote::RemoteError;
use remote::backup::{BrokerOffsets, ReplicaOffsets};
use source::Source;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The latest time of the first backup after a start.
const FIRST_BACKUP_MS: i64 = 10_000;
/// How many logs are copied at a time.
const UPLOADS_MAX: usize = 3;
/// After how many intervals chains are checked and pruned, and unchanged offsets are recorded again.
const CHECK_INTERVALS: u64 = 60;

/// The state of a broker's backups, for monitoring. All values are 0 if backups are off.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackupMetrics {
    /// The configured interval.
    pub interval_ms: u64,
    /// The time since the last complete backup began, or since the broker started.
    pub age_ms: u64,
    /// Failed steps.
    pub errors: u64,
    /// The size of the uploaded backups.
    pub bytes: u64,
}

/// The backups of one broker.
pub(crate) struct Backup {
    tiering: Arc<Tiering>,
    partitions: Arc<Partitions>,
    ensemble: Ensemble,
    interval_ms: i64,
    counters: Counters,
    /// The first step that has failed in the current round.
    failure: Mutex<Option<(String, Failure)>>,
}

/// What this process has written.
#[derive(Default)]
struct Written {
    chains: BTreeMap<TopicPartition, OpenChain>,
    offsets: BrokerOffsets,
}

impl Broker {
    /// Starts the backups, if they are configured. They end when the broker shuts down.
    pub fn start_backups(&self, tiering: Arc<Tiering>, ensemble: &Ensemble) {
        let interval_ms = tiering.setting(|it| it.backup_interval_ms);
        if interval_ms > 0 && tiering.store.is_configured() && !tiering.is_read_only() {
            tiering.health.lock().backup = Some(BackupHealth {
                interval_ms: interval_ms.unsigned_abs(),
                started_ms: tiering.now_ms(),
                complete_ms: None,
                failure: None,
            });
            let backup = Backup {
                failure: Mutex::new(None),
                tiering,
                partitions: self.partitions().clone(),
                ensemble: ensemble.clone(),
                interval_ms,
                counters: Counters::default(),
            };
            self.spawn(self.backup.get_or_init(|| Arc::new(backup)).clone().run());
        }
    }

    /// The state of this broker's backups.
    pub fn backup_metrics(&self) -> BackupMetrics {
        self.backup.get().map_or_else(BackupMetrics::default, |backup| BackupMetrics {
            interval_ms: backup.interval_ms.unsigned_abs(),
            age_ms: backup
                .tiering
                .health
                .lock()
                .backup
                .as_ref()
                .map_or(0, |it| it.age_ms(backup.tiering.now_ms())),
            errors: backup.counters.errors.count(),
            bytes: backup.counters.bytes.count(),
        })
    }
}

impl Backup {
    async fn run(self: Arc<Backup>) {
        let mut written = Written::default();
        tokio::time::sleep(millis(self.interval_ms.min(FIRST_BACKUP_MS))).await;
        for round in 1u64.. {
            let (begun_ms, interval) = (self.tiering.now_ms(), tokio::time::sleep(millis(self.interval_ms)));
            let is_complete = self.partitions.view().level >= ClusterLevel::TIERED_STORAGE
                && self.back_up_all(&mut written, round % CHECK_INTERVALS == 0).await;
            if let Some(health) = &mut self.tiering.health.lock().backup {
                health.complete_ms = is_complete.then_some(begun_ms).or(health.complete_ms);
                health.failure = self.failure.lock().take();
            }
            interval.await;
        }
    }

    /// Whether every step succeeded.
    async fn back_up_all(&self, written: &mut Written, is_check_due: bool) -> bool {
        // Otherwise each log would wait for its own timeout while the bucket is down.
        if !self.record("the cluster", self.check_bucket().await) {
            return false;
        }
        let (mut previous, mut is_complete) = (std::mem::take(&mut written.chains), true);
        for sources in self.sources().chunks(UPLOADS_MAX) {
            let mut uploads = Vec::new();
            for source in sources {
                let mut chain = previous.remove(&source.name);
                uploads.push(async move { (self.back_up(source, &mut chain, is_check_due).await, chain) });
            }
            for (source, (result, chain)) in sources.iter().zip(join_all(uploads).await) {
                is_complete &= self.record(&source.name.to_string(), result);
                written.chains.extend(chain.map(|chain| (source.name.clone(), chain)));
            }
        }
        self.record("the partition offsets", self.put_offsets(written, is_check_due).await) && is_complete
    }

    /// Whether this node may write backups now.
    async fn check_bucket(&self) -> Result<(), TieringError> {
        let store = self.tiering.owned_store().await?;
        if store.encrypts_backups() {
            // Older nodes would continue to write unencrypted backups, and could not restore the others.
            self.partitions
                .view()
                .level
                .require(ClusterLevel::ENCRYPTED_BACKUPS, "Encrypted backups")
                .map_err(RemoteError::Encryption)?;
        }
        Ok(store.check_backup_encryption(self.tiering.setting(|it| it.allows_unencrypted_backups)).await?)
    }

    fn record(&self, subject: &str, result: Result<(), TieringError>) -> bool {
        if let Some(failure) =
            result.as_ref().err().and_then(|error| Failure::of(error, self.tiering.now_ms()))
        {
            self.failure.lock().get_or_insert((subject.to_owned(), failure));
        }
        self.tiering.record(&self.counters, "back up", &subject, result).is_some()
    }

    /// The logs that this broker is responsible for.
    fn sources(&self) -> Vec<Source> {
        let (view, mut sources) = (self.tiering.controller.view(), Vec::new());
        if self.tiering.controller.is_active() {
            sources.push(Source::tree(&self.ensemble, view.controller_epoch));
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
        let Tiering { controller, world, .. } = &*self.tiering;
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
            self.tiering.store.put_broker_offsets(controller.node_id(), &offsets).await?;
            written.offsets = offsets;
        }
        Ok(())
    }
}
