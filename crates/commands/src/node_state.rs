//! `node drain`, `node maintain`, `node resume` and `node safe-to-stop`.
//!
//! Invariant: `--wait` fails once nothing is left that the cluster can do without the operator.
use crate::balance::{Pending, Waiting, items, query};
use crate::failure::Failure;
use crate::output::{Output, counted, listed, note, warn};
use client::kafka::{BalancerAction, BalancerQuery, Cluster, Kafka};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a blocked drain is given, in which a node that has just been started can register.
const DRAIN_GRACE: Duration = Duration::from_secs(10);
/// The beginnings of the balancer's reasons for a stuck replica that only an operator can remove.
const PERMANENT_REASONS: [&str; 2] = ["every available node already has a replica", "the topic is pinned"];

#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum NodeStateCommand {
    /// Moves all replicas and leaderships off a node, so that it can be removed
    Drain(NodeArguments),
    /// Moves the partition leaders, the controller and the quorum leader off a node
    Maintain(NodeArguments),
    /// Ends the drain or maintenance of a node
    Resume {
        /// The node ID
        id: i32,
    },
    /// Exits with 1 if stopping a node would make a partition or the quorum unavailable
    SafeToStop(NodeArguments),
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct NodeArguments {
    /// The node ID
    id: i32,
    #[command(flatten)]
    waiting: Waiting,
}

impl NodeStateCommand {
    pub(crate) async fn run(self, kafka: &Kafka, out: &mut Output) -> Result<(), Failure> {
        let (id, state, description) = match self {
            NodeStateCommand::Drain(NodeArguments { id, waiting }) => {
                kafka.alter_balancer(BalancerAction::Drain(id)).await?;
                waiting.until(async || pending(kafka, id, "drained").await).await?;
                if waiting.is_requested() {
                    (id, "drained", "drained. It holds no replicas")
                } else {
                    let obstacle = Pending::of(&query(kafka, BalancerQuery::Status).await?).obstacle;
                    obstacle.iter().for_each(|text| note(&format!("warning: {text}")));
                    (id, "draining", "draining. Follow it with `zoolog balance --status`")
                }
            }
            NodeStateCommand::Maintain(NodeArguments { id, waiting }) => {
                kafka.alter_balancer(BalancerAction::Maintain(id)).await?;
                waiting.until(async || pending(kafka, id, "maintenance").await).await?;
                if !waiting.is_requested()
                    && let (Ok(report), Ok(cluster)) =
                        (query(kafka, BalancerQuery::Status).await, kafka.cluster().await)
                {
                    immovable(&report, &cluster, id).1.iter().for_each(warn);
                }
                (id, "maintenance", "in maintenance")
            }
            NodeStateCommand::Resume { id } => {
                kafka.alter_balancer(BalancerAction::Resume(id)).await?;
                (id, "active", "active")
            }
            NodeStateCommand::SafeToStop(arguments) => return safe_to_stop(kafka, arguments, out).await,
        };
        out.done(&format!("Node {id} is {description}."), &json!({"node": id, "state": state}))
    }
}

/// What is left until a node has the state `wanted` and has given up its leaderships.
async fn pending(kafka: &Kafka, id: i32, wanted: &str) -> Result<Option<Pending>, Failure> {
    let report = query(kafka, BalancerQuery::Status).await?;
    let state_of = |id: i32| items(&report, "nodes").iter().find(|node| node["node"] == id);
    let node = state_of(id).ok_or_else(|| Failure::Missing(format!("there is no node {id}")))?;
    if wanted == "drained" && node["state"] == "draining" {
        return Ok(Some(Pending {
            gives_up_after: is_blocked(&report).then_some(DRAIN_GRACE),
            ..Pending::of(&report)
        }));
    }
    if node["state"] != wanted {
        return Err(Failure::Failed(format!(
            "another client changed the state of node {id} to {}",
            node["state"]
        )));
    }
    let leads_quorum = kafka.quorum().await?.is_some_and(|quorum| {
        let mut voters = quorum.replicas.iter().filter(|replica| replica.is_voter);
        quorum.leader == id
            && voters.any(|voter| state_of(voter.id).is_none_or(|node| node["state"] == "active"))
    });
    let leaders = node["leaders"].as_u64().map_or(0, |count| count as usize);
    let (stuck, mut obstacle) = match leaders {
        0 => (0, None),
        _ => immovable(&report, &kafka.cluster().await?, id),
    };
    let has_successor = items(&report, "nodes").iter().any(|other| other["state"] == "active");
    if node["controller"] == true && !has_successor {
        obstacle.get_or_insert_with(|| {
            format!("node {id} stays the controller, because no other broker is active")
        });
    }
    let progress = if leaders > stuck {
        format!("{} partition(s) wait for another in-sync replica to become leader", leaders - stuck)
    } else if (node["controller"] == true && has_successor) || leads_quorum {
        format!("node {id} is still the controller or the quorum leader")
    } else {
        return Ok(obstacle.map(|it| Pending {
            progress: it,
            obstacle: None,
            gives_up_after: Some(Duration::ZERO),
        }));
    };
    Ok(Some(Pending { progress, obstacle, gives_up_after: None }))
}

/// How many partitions the node leads that no other node can lead, and a message about them.
fn immovable(report: &Value, cluster: &Cluster, id: i32) -> (usize, Option<String>) {
    let is_active =
        |other: i32| items(report, "nodes").iter().any(|it| it["node"] == other && it["state"] == "active");
    let (mut count, mut single, mut others) = (0, BTreeSet::new(), BTreeSet::new());
    for topic in cluster.topics.iter().filter(|topic| topic.name != "__znodes") {
        for partition in topic.partitions.iter().filter(|it| it.leader == id) {
            if !partition.replicas.iter().any(|other| *other != id && is_active(*other)) {
                count += 1;
                let topics = if partition.replicas.len() == 1 { &mut single } else { &mut others };
                topics.insert(&topic.name);
            }
        }
    }
    let mut reasons = Vec::new();
    if !single.is_empty() {
        reasons.push(format!(
            "the replication factor of {} is 1; raise it with `zoolog topic set TOPIC --replication-factor COUNT`, or accept the outage while the node is stopped",
            listed(&single)
        ));
    }
    if !others.is_empty() {
        reasons.push(format!(
            "the other replicas of {} are on nodes that are in maintenance or draining; run `zoolog node resume` for one of them",
            listed(&others)
        ));
    }
    let leaders = counted(count, "partition");
    (
        count,
        (count > 0).then(|| {
            format!("node {id} is in maintenance, but stays the leader of {leaders}: {}", reasons.join("; "))
        }),
    )
}

/// Whether the balancer has only moves left that no returning node would make possible.
fn is_blocked(report: &Value) -> bool {
    let is_permanent = |stuck: &Value| {
        stuck["reason"]
            .as_str()
            .is_some_and(|reason| PERMANENT_REASONS.iter().any(|it| reason.starts_with(it)))
    };
    let may_return = |node: &Value| {
        node["state"] == "maintenance" || (node["state"] == "active" && node["running"] != true)
    };
    let stuck = items(report, "stuck");
    report["running_moves"] == 0
        && report["pending_moves"] == 0
        && !stuck.is_empty()
        && stuck.iter().all(is_permanent)
        && !items(report, "nodes").iter().any(may_return)
}

async fn safe_to_stop(
    kafka: &Kafka,
    NodeArguments { id, waiting }: NodeArguments,
    out: &mut Output,
) -> Result<(), Failure> {
    let refusal = |check: &Value| {
        let reasons: Vec<&str> = items(check, "reasons").iter().filter_map(Value::as_str).collect();
        (check["safe"] != true).then(|| format!("it is not safe to stop node {id}: {}", reasons.join("; ")))
    };
    let safe = waiting.until(async || {
        let check = query(kafka, BalancerQuery::SafeToStop(id)).await?;
        let obstacle = refusal(&check).filter(|_| check["permanent"] != true);
        Ok(obstacle.is_some().then(|| Pending {
            progress: "waiting".to_owned(),
            obstacle,
            gives_up_after: None,
        }))
    });
    safe.await?;
    let check = query(kafka, BalancerQuery::SafeToStop(id)).await?;
    let Some(reason) = refusal(&check) else {
        return out.done(&format!("It is safe to stop node {id}."), &check);
    };
    // A closed pipe must not turn the rejection into exit code 0.
    let _printed = out.show(if out.is_json { &check } else { &check["partitions"] });
    let advice = "; waiting does not help, so add replicas or voters, or accept the outage";
    Err(Failure::Failed(if check["permanent"] == true { reason + advice } else { reason }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drain_is_blocked_only_if_no_node_can_return() {
        let is_blocked_with = |reason: &str, other: Value, running_moves: u32| {
            let nodes = json!([{"state": "draining", "running": false}, other]);
            is_blocked(
                &json!({"running_moves": running_moves, "pending_moves": 0, "stuck": [{"reason": reason}], "nodes": nodes}),
            )
        };
        let node = |state: &str, running: bool| json!({"state": state, "running": running});
        assert!(is_blocked_with(PERMANENT_REASONS[0], node("active", true), 0));
        assert!(!is_blocked_with(PERMANENT_REASONS[0], node("active", true), 1));
        assert!(!is_blocked_with(PERMANENT_REASONS[0], node("active", false), 0));
        assert!(!is_blocked_with(PERMANENT_REASONS[0], node("maintenance", true), 0));
        assert!(!is_blocked_with(
            "the leader has not reported the partition's size",
            node("active", true),
            0
        ));
    }
}
