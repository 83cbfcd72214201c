//! A job's status on one worker, including what it waits for. Its runner prints it, and the worker stores it in a znode.
//!
//! Invariant: a status always has a reason. A failure is reported until the job makes progress.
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
}

impl Status {
    pub(super) fn new(state: State, waits_for: impl Into<String>) -> Status {
        Status { state, waits_for: waits_for.into(), warnings: rows::warnings::all() }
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
        *self.0.lock() = (Status::new(state, waits_for), None);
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
            (_, Some((what, since))) if since.elapsed() >= REPORT_THRESHOLD => {
                Status::new(State::Waiting, what)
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
}

impl OffsetMetadata {
    /// Offsets committed by other clients have none.
    pub(super) fn read(metadata: &str) -> OffsetMetadata {
        serde_json::from_str(metadata).unwrap_or_default()
    }
}
