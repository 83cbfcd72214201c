//! The process of one job on one worker. It prints a line whenever its status changes, and stops when its standard input ends.
//!
//! Invariant: a worker with its own credentials never runs a job whose znode is world-writable.
use super::job::{Job, Plan};
use super::membership::{Membership, Share};
use super::status::{Board, State};
use super::transaction::Producer;
use super::{Pauses, end_of_input, resources, work};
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
/// The shutdown timeout.
pub(super) const PARTING: Duration = Duration::from_secs(3);
/// The read permission, the only one that allows no changes.
const READ: i32 = 1;

/// Runs a job. Returns an error if it can't be planned.
pub(crate) async fn run(
    worker: &str,
    name: &str,
    entrances: ClusterConnections,
    registry: Registry,
) -> Result<ExitCode> {
    let (kafka, board) = (entrances.kafka.apart(CLIENT_ID), Board::new());
    tokio::spawn(report(board.clone()));
    let mut stop = std::pin::pin!(end_of_input());
    let plan = tokio::select! {
        plan = board.during("its znode and its topics to be read", load(name, &entrances, registry)) => plan?,
        () = &mut stop => return Ok(ExitCode::SUCCESS),
    };
    let mut membership = Membership::new(&kafka, name, worker);
    tokio::select! {
        () = take_part(&kafka, &plan, &mut membership, &board) => {}
        () = stop => {}
    }
    let parting = async {
        // A new producer aborts the open transaction, so that the next worker needn't wait for it.
        let _aborted_anyway = Producer::new(&kafka, &resources::group(name), worker).await;
        membership.leave().await;
    };
    let _expires_anyway = tokio::time::timeout(PARTING, parting).await;
    Ok(ExitCode::SUCCESS)
}

async fn report(board: Board) {
    let mut told = None;
    loop {
        let status = Some(board.status());
        if status != told {
            let _unread = writeln!(std::io::stdout(), "{}", serde_json::json!(status));
            told = status;
        }
        tokio::time::sleep(REPORT).await;
    }
}

/// Plans the job of a znode. Inferred settings are first written back to it, so that all workers use the same ones.
async fn load(name: &str, entrances: &ClusterConnections, registry: Registry) -> Result<Plan> {
    let (mut session, path) = (catalog::session(entrances).await?, child_of(tree::JOBS, &tree::name(name)?));
    let guarded = if entrances.kafka.is_secured() { check_closed(&mut session, &path).await } else { Ok(()) };
    let mut catalog =
        Catalog { kafka: entrances.kafka.apart(CLIENT_ID), tree: Tree::Session(session), registry };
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
async fn take_part(kafka: &Kafka, plan: &Plan, membership: &mut Membership, board: &Board) {
    let mut pauses = Pauses::default();
    loop {
        let share = match board.during("the other workers of its group", membership.join(plan)).await {
            Ok(share) => share,
            Err(error) => {
                board.say(State::Failed, sentence(&error));
                tokio::time::sleep(pauses.next()).await;
                continue;
            }
        };
        // A separate task, so that heartbeats continue while a round is computed.
        let mut heartbeats = JoinSet::new();
        heartbeats.spawn(membership.heartbeats());
        tokio::select! {
            _ = heartbeats.join_next() => {}
            () = keep_working(kafka, plan, &share, board) => membership.leave().await,
        }
    }
}

/// Processes an assignment, resuming from the last commit after each failure. Returns when a rebalance is needed.
async fn keep_working(kafka: &Kafka, plan: &Plan, share: &Share, board: &Board) {
    let mut pauses = Pauses::default();
    loop {
        let Err(error) = work::run(kafka, plan, share, board).await;
        if error.is::<Grown>() {
            return;
        }
        board.say(State::Failed, sentence(&error));
        tokio::time::sleep(pauses.next()).await;
    }
}
