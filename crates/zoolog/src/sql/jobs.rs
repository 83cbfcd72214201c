//! Reports failed and lagging SQL jobs as problems of the node, from the status znodes that the workers write.
//!
//! Invariants: only the quorum leader reports, so each job appears once. A message names the job but not the reason, which may
//! quote a record.
use ensemble::Ensemble;
use health::cause::{SQL_JOB_FAILED, SQL_JOB_LAGGING};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::time::Duration;

const JOBS: &str = "/streams/jobs";
const STATUS: &str = "/streams/status";
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The most znodes that are examined under each of the two parents.
const ZNODES_MAX: usize = 10_000;

/// What is wrong with a job. Of several workers' reports, the variant that is declared last counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Condition {
    Unassigned,
    Healthy,
    Lagging,
    Failed,
}

/// The fields of a job's znode or of a status that matter here.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Stored {
    state: String,
    is_lagging: bool,
}

/// Updates the problems until it is dropped.
pub(super) async fn report(ensemble: Ensemble) {
    // Each job with its condition, and the number of consecutive polls that have found it.
    let mut known = BTreeMap::<String, (Condition, u32)>::new();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let is_leader = kafka::survey::leader(&ensemble) == Some(ensemble.config().node_id);
        let current = if is_leader { conditions(&ensemble) } else { BTreeMap::new() };
        if current.is_empty() && known.is_empty() {
            continue;
        }
        let counted = current.into_iter().map(|(name, condition)| {
            let polls = known.get(&name).filter(|it| it.0 == condition).map_or(0, |it| it.1);
            (name, (condition, polls.saturating_add(1)))
        });
        known = counted.collect();
        for kind in [SQL_JOB_FAILED, SQL_JOB_LAGGING] {
            let problems = known.iter().filter_map(|(name, (condition, polls))| {
                let (_, text) = problem(*condition, *polls).filter(|it| it.0 == kind)?;
                Some((name.clone(), format!("the SQL job {name:.250} {text}")))
            });
            ensemble.world().problems.replace(kind, problems);
        }
    }
}

/// A job fails briefly when a broker restarts, and has no worker for a moment when it is new.
fn problem(condition: Condition, polls: u32) -> Option<(&'static str, &'static str)> {
    match (condition, polls) {
        (Condition::Failed, 3..) => {
            Some((SQL_JOB_FAILED, "has failed; `zoolog sql \"SHOW JOBS\"` gives the reason"))
        }
        (Condition::Unassigned, 15..) => Some((SQL_JOB_FAILED, "has no worker; start one, or PAUSE the job")),
        (Condition::Lagging, _) => Some((
            SQL_JOB_LAGGING,
            "is more than its max_lag behind; `zoolog sql \"SHOW JOBS\"` shows what it waits for",
        )),
        _ => None,
    }
}

/// The condition of each job that is not paused.
fn conditions(ensemble: &Ensemble) -> BTreeMap<String, Condition> {
    let names = |parent| -> Vec<String> {
        ensemble.read(|view| {
            let children = view.tree().get(parent).into_iter().flat_map(|it| it.children());
            children.take(ZNODES_MAX).map(str::to_owned).collect()
        })
    };
    // The data is parsed outside the lock of the tree. A job's znode may be plain SQL.
    let stored = |parent: &str, name: &str| -> Stored {
        let path = format!("{parent}/{name}");
        let data = ensemble.read(|view| Some(view.tree().get(&path)?.data()?.to_vec()));
        data.and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default()
    };
    let mut jobs: BTreeMap<_, _> =
        names(JOBS).into_iter().map(|name| (name, Condition::Unassigned)).collect();
    for report in names(STATUS) {
        let Some(condition) = report.rsplit_once('@').and_then(|(job, _)| jobs.get_mut(job)) else {
            continue;
        };
        *condition = (*condition).max(match stored(STATUS, &report) {
            status if status.state == "failed" => Condition::Failed,
            status if status.is_lagging => Condition::Lagging,
            _ => Condition::Healthy,
        });
    }
    jobs.retain(|name, condition| *condition != Condition::Healthy && stored(JOBS, name).state != "paused");
    jobs
}
