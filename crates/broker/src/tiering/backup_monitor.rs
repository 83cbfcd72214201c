//! Receives the outcomes of the backups that the crate `backup` writes, for this broker's metrics and health.
use super::Tiering;
use super::health::{BackupHealth, Failure};
use crate::broker::Broker;
use base::Mutex;
use controller::tiering::TieringError;
use std::fmt::Display;
use std::sync::Arc;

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

/// Records the progress of a broker's backups.
pub struct BackupMonitor {
    tiering: Arc<Tiering>,
    /// The first step that has failed in the current round.
    failure: Mutex<Option<(String, Failure)>>,
}

impl BackupMonitor {
    /// From now on, the broker reports the age of its backups.
    pub fn start(tiering: Arc<Tiering>, interval_ms: u64) -> BackupMonitor {
        tiering.health.lock().backup = Some(BackupHealth {
            interval_ms,
            started_ms: tiering.now_ms(),
            complete_ms: None,
            failure: None,
        });
        BackupMonitor { tiering, failure: Mutex::new(None) }
    }

    /// Counts a step of a round, and logs its failure. Returns whether it succeeded.
    pub fn record_step(&self, subject: &str, result: Result<(), TieringError>) -> bool {
        if let Some(failure) =
            result.as_ref().err().and_then(|error| Failure::of(error, self.tiering.now_ms()))
        {
            self.failure.lock().get_or_insert((subject.to_owned(), failure));
        }
        self.tiering.record(&self.tiering.backups, "back up", &subject, result).is_some()
    }

    /// Counts the size of an uploaded object.
    pub fn record_upload(&self, bytes: u64) {
        self.tiering.backups.bytes.add(bytes);
    }

    /// Counts a deletion of expired backups, and logs its failure. Returns whether it succeeded.
    pub fn record_deletion(&self, subject: &dyn Display, result: Result<(), TieringError>) -> bool {
        self.tiering.record(&self.tiering.deletions, "delete old backups of", subject, result).is_some()
    }

    /// Ends the round that began at `begun_ms` of the monotonic clock.
    pub fn end_round(&self, begun_ms: u64, is_complete: bool) {
        if let Some(health) = &mut self.tiering.health.lock().backup {
            health.complete_ms = is_complete.then_some(begun_ms).or(health.complete_ms);
            health.failure = self.failure.lock().take();
        }
    }
}

impl Broker {
    /// The state of this broker's backups.
    pub fn backup_metrics(&self) -> BackupMetrics {
        let Some(tiering) = self.tiering() else { return BackupMetrics::default() };
        tiering.health.lock().backup.as_ref().map_or_else(BackupMetrics::default, |health| BackupMetrics {
            interval_ms: health.interval_ms,
            age_ms: health.age_ms(tiering.now_ms()),
            errors: tiering.backups.errors.count(),
            bytes: tiering.backups.bytes.count(),
        })
    }
}
