//! What a job does on one worker, and what it waits for. Its runner prints it, and the worker keeps it in a znode.
//!
//! Invariant: there is always a reason. A failure stays until the job has got further.
use base::Mutex;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A step that takes less is not worth telling.
const NOTICEABLE: Duration = Duration::from_secs(2);

/// Of several workers, the last of these counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum State {
    /// It has no partitions.
    Standby,
    Running,
    /// For the cluster.
    Waiting,
    /// For somebody to do something, or for another try.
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

/// What a job has said last, and the step that it is in.
#[derive(Clone)]
pub(super) struct Board(Arc<Mutex<(Status, Option<Step>)>>);

/// What is being done, and since when.
type Step = (String, Instant);

impl Board {
    pub(super) fn new() -> Board {
        Board(Arc::new(Mutex::new((Status::new(State::Waiting, "startup"), None))))
    }

    pub(super) fn say(&self, state: State, waits_for: impl Into<String>) {
        *self.0.lock() = (Status::new(state, waits_for), None);
    }

    /// Does a step, which is what the job waits for if it takes long.
    pub(super) async fn during<T>(&self, what: impl Into<String>, step: impl Future<Output = T>) -> T {
        self.0.lock().1 = Some((what.into(), Instant::now()));
        let done = step.await;
        self.0.lock().1 = None;
        done
    }

    pub(super) fn status(&self) -> Status {
        match &*self.0.lock() {
            (_, Some((what, since))) if since.elapsed() >= NOTICEABLE => Status::new(State::Waiting, what),
            (status, _) => status.clone(),
        }
    }
}

/// What stands beside a committed offset: how many records of the partition were bad or late, exactly once like the rest.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Counts {
    pub(super) bad: u64,
    pub(super) late: u64,
}

impl Counts {
    /// Offsets that somebody else has set have none.
    pub(super) fn read(metadata: &str) -> Counts {
        serde_json::from_str(metadata).unwrap_or_default()
    }
}
