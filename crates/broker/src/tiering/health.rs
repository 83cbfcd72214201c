//! Reports the failures of the bucket as problems of the node, and informs the planner whether the node can use it.
//!
//! Invariants: each kind of problem has one entry, however many partitions fail, and it ends by itself when the cause does. A
//! node contacts the bucket for this only while the cluster has tiered topics.
//! Tested in `compat/tiered/test_problems.py`.
use super::metrics::Counters;
use super::{Tier, Tiering};
use crate::broker::Broker;
use crate::partition::Partition;
use crate::partitions::{Partitions, millis};
use controller::tiering::TieringError;
use remote::RemoteError;
use std::sync::Arc;

/// The bounds of the time between two checks, which is otherwise `remote.log.manager.task.interval.ms`.
const CHECK_MS_MIN: i64 = 500;
const CHECK_MS_MAX: i64 = 5_000;
/// For how long a failed read is reported. A consumer that still needs the records repeats it sooner.
const READ_FAILURE_MS: u64 = 30_000;
/// A backup is overdue after this time plus two intervals, as in the alert `ZoologBackupStale`.
const BACKUP_OVERDUE_MS: u64 = 600_000;
const NOT_CONFIGURED: &str = "remote.log.storage.url is not set on this node";

/// What the planner and `zoolog status` need to know of a node's bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BucketStatus {
    /// Why the node cannot use the bucket.
    pub error: Option<String>,
    /// Why a new replica cannot load its first state from the bucket.
    pub bootstrap_error: Option<String>,
    /// Whether the node writes backups.
    pub has_backups: bool,
    /// The age of the last complete backup since the node started.
    pub backup_age_ms: Option<u64>,
}

/// The latest failure of an operation.
#[derive(Clone)]
pub(super) struct Failure {
    message: String,
    at_ms: u64,
    /// The success of another read does not repair an object.
    is_damage: bool,
}

impl Failure {
    /// None for the errors of an election, which `status` reports by other means and which end with it.
    pub(super) fn of(error: &TieringError, at_ms: u64) -> Option<Failure> {
        let is_damage =
            matches!(error, TieringError::Bucket(RemoteError::NotFound(_) | RemoteError::Corrupt { .. }));
        let is_election =
            matches!(error, TieringError::Outdated | TieringError::Coordination(_) | TieringError::Admin(_));
        (!is_election).then(|| Failure { message: error.to_string(), at_ms, is_damage })
    }
}

impl Counters {
    pub(super) fn note_success(&self) {
        self.failure.lock().take_if(|failure| !failure.is_damage);
    }

    fn recent_failure(&self, now_ms: u64) -> Option<String> {
        self.failure
            .lock()
            .clone()
            .filter(|it| now_ms.saturating_sub(it.at_ms) < READ_FAILURE_MS)
            .map(|it| it.message)
    }
}

/// What the background tasks have found.
#[derive(Clone, Default)]
pub(super) struct Health {
    probe_error: Option<String>,
    bootstrap_error: Option<String>,
    pub(super) backup: Option<BackupHealth>,
}

#[derive(Clone)]
pub(super) struct BackupHealth {
    pub(super) interval_ms: u64,
    pub(super) started_ms: u64,
    /// When the last complete backup began.
    pub(super) complete_ms: Option<u64>,
    /// What failed in the latest round, and why.
    pub(super) failure: Option<(String, Failure)>,
}

impl BackupHealth {
    pub(super) fn age_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.complete_ms.unwrap_or(self.started_ms))
    }

    fn problem(&self, now_ms: u64) -> Option<String> {
        let age = duration(self.age_ms(now_ms));
        let last = match self.complete_ms {
            Some(_) => format!("the last backup is {age} old"),
            None => format!("there has been no backup since the node started {age} ago"),
        };
        match &self.failure {
            Some((subject, failure)) => {
                Some(format!("cannot back up {subject}, and {last}: {}", failure.message))
            }
            None => (self.age_ms(now_ms)
                > BACKUP_OVERDUE_MS.saturating_add(self.interval_ms.saturating_mul(2)))
            .then(|| format!("{last}; check the bandwidth to the bucket")),
        }
    }
}

fn duration(ms: u64) -> String {
    match ms / 1000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    }
}

impl Broker {
    /// The state of this node's bucket as of the last check.
    pub fn bucket_status(&self) -> BucketStatus {
        let Some(tiering) = self.tiering() else { return BucketStatus::default() };
        let Health { bootstrap_error, backup, .. } = tiering.health.lock().clone();
        BucketStatus {
            error: tiering.bucket_error(),
            bootstrap_error,
            has_backups: backup.is_some(),
            backup_age_ms: backup.filter(|it| it.complete_ms.is_some()).map(|it| it.age_ms(tiering.now_ms())),
        }
    }
}

impl Tiering {
    fn bucket_error(&self) -> Option<String> {
        match self.store.is_configured() {
            true => self.health.lock().probe_error.clone(),
            false => Some(NOT_CONFIGURED.to_owned()),
        }
    }

    fn has_tiered_topics(&self) -> bool {
        self.controller.view().has_tiered_topics()
    }

    async fn pause_checks(&self) {
        tokio::time::sleep(millis(self.setting(|it| it.task_interval_ms).clamp(CHECK_MS_MIN, CHECK_MS_MAX)))
            .await;
    }

    /// Checks the bucket also on a node that has nothing to upload yet, before it is given tiered replicas.
    pub(super) async fn run_probes(&self) {
        while self.store.is_configured() && !self.is_read_only() {
            let result = if self.has_tiered_topics() { self.owned_store().await.map(drop) } else { Ok(()) };
            match result.map_err(|error| Failure::of(&error, self.now_ms())) {
                Ok(()) => self.health.lock().probe_error = None,
                Err(Some(Failure { message, .. })) => {
                    self.warn("use", &"the bucket", &message);
                    self.health.lock().probe_error = Some(message);
                }
                Err(None) => {}
            }
            self.pause_checks().await;
        }
    }

    pub(super) async fn run_reports(&self, partitions: &Partitions) {
        loop {
            self.pause_checks().await;
            self.report(partitions);
        }
    }

    fn report(&self, partitions: &Partitions) {
        let (now_ms, is_needed) = (self.now_ms(), self.has_tiered_topics());
        let tiered = if is_needed { partitions.tiered() } else { Vec::new() };
        let unusable = self.bucket_error().filter(|_| is_needed);
        let upload = summary(&tiered, "upload", |tier| {
            let lag = *tier.lag.lock();
            tier.copies
                .failure
                .lock()
                .clone()
                .filter(|_| lag.has_failed && lag.segments > 0)
                .map(|it| it.message)
        });
        let read = summary(&tiered, "read the remote records of", |tier| tier.fetches.recent_failure(now_ms));
        let bootstrap =
            summary(&tiered, "start the replica of", |tier| tier.bootstraps.recent_failure(now_ms));
        let backup = {
            let mut health = self.health.lock();
            health.bootstrap_error.clone_from(&bootstrap);
            health.backup.clone()
        };
        for (kind, message) in [
            (
                "bucket_unusable",
                unusable.map(|error| format!("cannot use the bucket of the tiered topics: {error}")),
            ),
            ("bucket_upload_failed", upload),
            ("bucket_read_failed", read),
            ("bucket_bootstrap_failed", bootstrap),
            ("backup_failed", backup.and_then(|it| it.problem(now_ms))),
        ] {
            self.world.problems.replace(kind, message.map(|message| (String::new(), message)));
        }
    }
}

/// Names the first partition that has a failure, and counts the others.
fn summary(
    tiered: &[(Arc<Partition>, Arc<Tier>)],
    action: &str,
    failure: impl Fn(&Tier) -> Option<String>,
) -> Option<String> {
    let mut failed = tiered.iter().filter_map(|(partition, tier)| Some((partition, failure(tier)?)));
    let (partition, error) = failed.next()?;
    Some(match failed.count() {
        0 => format!("cannot {action} {partition}: {error}"),
        others => format!("cannot {action} {partition} and {others} more: {error}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_a_problem_when_it_fails_or_is_overdue() {
        let mut backup =
            BackupHealth { interval_ms: 60_000, started_ms: 0, complete_ms: Some(60_000), failure: None };
        assert_eq!(backup.problem(780_000), None);
        assert!(backup.problem(840_000).unwrap().starts_with("the last backup is 13 min old"));
        let error = TieringError::Bucket(RemoteError::Unavailable("503".to_owned()));
        backup.failure = Failure::of(&error, 0).map(|failure| ("the cluster".to_owned(), failure));
        assert_eq!(
            backup.problem(150_000).unwrap(),
            "cannot back up the cluster, and the last backup is 90 s old: the bucket is unavailable: 503"
        );
    }
}
