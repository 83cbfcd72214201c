//! A job's status on one worker, including what it waits for. Its runner prints it, and the worker stores it in a znode.
//!
//! Invariant: a status always has a reason. A failure is reported until the job makes progress.
use super::lag::Deadline;
use base::Mutex;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Shorter steps are not reported.
const REPORT_THRESHOLD: Duration = Duration::from_secs(2);

/// With several workers, the state that is declared last here takes precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum State {
    /// It has no partitions.
    Standby,
    Running,
    /// It waits for the cluster.
    Waiting,
    /// It waits for user action or a retry.
    Failed,
}

/// The data of a znode below `/streams/status`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Status {
    pub(super) state: State,
    pub(super) waits_for: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) warnings: Vec<String>,
    /// Whether it is more than `max_lag` behind. Nodes report that as a problem.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_lagging: bool,
    /// The Unix time in seconds after which it lags. The worker turns this into `is_lagging`, so that it also notices a frozen runner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) lags_after: Option<i64>,
}

impl Status {
    pub(super) fn new(state: State, waits_for: impl Into<String>) -> Status {
        Status {
            state,
            waits_for: waits_for.into(),
            warnings: rows::warnings::all(),
            is_lagging: false,
            lags_after: None,
        }
    }
}

/// A job's last reported status, and its current step.
#[derive(Clone)]
pub(super) struct StatusCell(Arc<Mutex<(Status, Option<Step>)>>);

/// What is being done, and since when.
type Step = (String, Instant);

impl StatusCell {
    pub(super) fn new() -> StatusCell {
        StatusCell(Arc::new(Mutex::new((Status::new(State::Waiting, "startup"), None))))
    }

    pub(super) fn set_state(&self, state: State, waits_for: impl Into<String>) {
        let mut own = self.0.lock();
        let lags_after = own.0.lags_after.filter(|_| state != State::Standby);
        *own = (Status { lags_after, ..Status::new(state, waits_for) }, None);
    }

    /// Sets the wall-clock time after which the job lags unless it makes progress.
    pub(super) fn lag_after(&self, ms: i64) {
        self.0.lock().0.lags_after = Some(ms / 1000);
    }

    /// Runs a step. If it takes long, it is reported as what the job waits for.
    pub(super) async fn during<T>(&self, what: impl Into<String>, step: impl Future<Output = T>) -> T {
        self.0.lock().1 = Some((what.into(), Instant::now()));
        let done = step.await;
        self.0.lock().1 = None;
        done
    }

    pub(super) fn status(&self) -> Status {
        match &*self.0.lock() {
            (status, Some((what, since))) if since.elapsed() >= REPORT_THRESHOLD => {
                Status { lags_after: status.lags_after, ..Status::new(State::Waiting, what) }
            }
            (status, _) => status.clone(),
        }
    }
}

/// A partition's counts of invalid and late records.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Counts {
    pub(super) bad: u64,
    pub(super) late: u64,
}

/// What is committed with a partition's offset, and thus exactly once.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct OffsetMetadata {
    #[serde(flatten)]
    pub(super) counts: Counts,
    /// Each scan with the newest event time that it has read in the partition.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) times: Vec<(usize, i64)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) tombstones: Option<Deadline>,
}

impl OffsetMetadata {
    /// Offsets committed by other clients have none.
    pub(super) fn read(metadata: &str) -> OffsetMetadata {
        serde_json::from_str(metadata).unwrap_or_default()
    }
}
