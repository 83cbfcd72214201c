//! `node drain`, `node maintain`, `node resume` and `node safe-to-stop`.
use crate::balance::{Pending, Waiting, items, query};
use crate::failure::Failure;
use crate::output::{Output, note};
use client::kafka::{BalancerAction, BalancerQuery, Kafka};
use serde_json::{Value, json};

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
        return Ok(Some(Pending::of(&report)));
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
    let progress = if node["leaders"] != 0 {
        format!("{} partition(s) wait for another in-sync replica to become leader", node["leaders"])
    } else if node["controller"] == true || leads_quorum {
        format!("node {id} is still the controller or the quorum leader")
    } else {
        return Ok(None);
    };
    Ok(Some(Pending { progress, obstacle: None }))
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
        let obstacle = refusal(&query(kafka, BalancerQuery::SafeToStop(id)).await?);
        Ok(obstacle.is_some().then(|| Pending { progress: "waiting".to_owned(), obstacle }))
    });
    safe.await?;
    let check = query(kafka, BalancerQuery::SafeToStop(id)).await?;
    let Some(reason) = refusal(&check) else {
        return out.done(&format!("It is safe to stop node {id}."), &check);
    };
    // A closed pipe must not turn the rejection into exit code 0.
    let _printed = out.show(if out.is_json { &check } else { &check["partitions"] });
    Err(Failure::Failed(reason))
}
