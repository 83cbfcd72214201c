//! The process of one job on one worker. It prints a line whenever its status changes, and stops when its standard input ends.
//!
//! Invariant: a worker with its own credentials never runs a job whose znode is world-writable.
use super::job::{Job, Plan};
use super::membership::{Membership, Share};
use super::status::{State, StatusCell};
use super::transaction::Producer;
use super::{RestartBackoff, end_of_input, resources, work};
use crate::catalog::{self, Catalog};
use crate::flow::feed::Grown;
use crate::registry::Registry;
use crate::tree::{self, Tree};
use crate::{CLIENT_ID, sentence};
use anyhow::{Context as _, Result, ensure};
use client::kafka::Kafka;
use client::zookeeper::{ZooKeeper, child_of};
use commands::ClusterConnections;
use std::io::Write as _;
use std::process::ExitCode;
use std::time::Duration;
use tokio::task::JoinSet;

/// How often the status is checked for changes.
const REPORT: Duration = Duration::from_millis(200);
pub(super) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);
/// The read permission, the only one that allows no changes.
const READ: i32 = 1;

/// Runs a job. Returns an error if it can't be planned.
pub(crate) async fn run(
    worker: &str,
    name: &str,
    connections: ClusterConnections,
    registry: Registry,
) -> Result<ExitCode> {
    let (kafka, status_cell) = (connections.kafka.with_own_connections(CLIENT_ID), StatusCell::new());
    tokio::spawn(report(status_cell.clone()));
    let mut stop = std::pin::pin!(end_of_input());
    let plan = tokio::select! {
        plan = status_cell.during("its znode and its topics to be read", load(name, &connections, registry)) => plan?,
        () = &mut stop => return Ok(ExitCode::SUCCESS),
    };
    status_cell.lag_after(crate::flow::now_ms() + plan.options.max_lag_ms);
    let mut membership = Membership::new(&kafka, name, worker);
    tokio::select! {
        () = run_generations(&kafka, &plan, &mut membership, &status_cell) => {}
        () = stop => {}
    }
    let shutdown = async {
        // A new producer aborts the open transaction, so that the next worker needn't wait for it.
        let _aborted_anyway = Producer::new(&kafka, &resources::group(name), worker).await;
        membership.leave().await;
    };
    let _expires_anyway = tokio::time::timeout(SHUTDOWN_TIMEOUT, shutdown).await;
    Ok(ExitCode::SUCCESS)
}

async fn report(status_cell: StatusCell) {
    let mut reported = None;
    loop {
        let status = Some(status_cell.status());
        if status != reported {
            let _unread = writeln!(std::io::stdout(), "{}", serde_json::json!(status));
            reported = status;
        }
        tokio::time::sleep(REPORT).await;
    }
}

/// Plans the job of a znode. Inferred settings are first written back to it, so that all workers use the same ones.
async fn load(name: &str, connections: &ClusterConnections, registry: Registry) -> Result<Plan> {
    let (mut session, path) =
        (catalog::session(connections).await?, child_of(tree::JOBS, &tree::name(name)?));
    let guarded =
        if connections.kafka.is_secured() { check_closed(&mut session, &path).await } else { Ok(()) };
    let mut catalog =
        Catalog::new(connections.kafka.with_own_connections(CLIENT_ID), Tree::Session(session), registry);
    let planning = async {
        guarded?;
        let znode = catalog.tree.get(&path).await?.context("its znode was deleted")?;
        let written = Job::read(&znode.text)?;
        let mut job = written.clone();
        let plan = Plan::new(name, &mut job, &mut catalog).await?;
        if written.output().is_none() && !resources::has_offsets(&catalog.kafka, name).await? {
            resources::check_output(&catalog.kafka, &plan).await?;
        }
        if job != written {
            catalog.tree.set(&path, &serde_json::to_string(&job)?, znode.version).await?;
        }
        Ok(plan)
    };
    let plan = planning.await;
    catalog.tree.close().await;
    plan
}

async fn check_closed(session: &mut ZooKeeper, job: &str) -> Result<()> {
    for path in [tree::ROOT, tree::JOBS, job] {
        let is_open = session
            .acl(path)
            .await?
            .iter()
            .any(|it| it.id.scheme.as_deref() == Some("world") && it.perms & !READ != 0);
        ensure!(
            !is_open,
            "{path} is world-writable, so any client could use this worker's credentials; restrict it with an ACL"
        );
    }
    Ok(())
}

/// Participates in the group, one generation after another.
async fn run_generations(kafka: &Kafka, plan: &Plan, membership: &mut Membership, status_cell: &StatusCell) {
    let mut backoff = RestartBackoff::default();
    loop {
        let share = match status_cell.during("the other workers of its group", membership.join(plan)).await {
            Ok(share) => share,
            Err(error) => {
                status_cell.set_state(State::Failed, sentence(&error));
                tokio::time::sleep(backoff.next()).await;
                continue;
            }
        };
        // A separate task, so that heartbeats continue while a round is computed.
        let mut heartbeats = JoinSet::new();
        heartbeats.spawn(membership.heartbeats());
        tokio::select! {
            _ = heartbeats.join_next() => {}
            () = run_with_retries(kafka, plan, &share, status_cell) => membership.leave().await,
        }
    }
}

/// Processes an assignment, resuming from the last commit after each failure. Returns when a rebalance is needed.
async fn run_with_retries(kafka: &Kafka, plan: &Plan, share: &Share, status_cell: &StatusCell) {
    let mut backoff = RestartBackoff::default();
    loop {
        let Err(error) = work::run(kafka, plan, share, status_cell).await;
        if error.is::<Grown>() {
            return;
        }
        status_cell.set_state(State::Failed, sentence(&error));
        tokio::time::sleep(backoff.next()).await;
    }
}
