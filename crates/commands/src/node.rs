//! `node`: manages the cluster's members and voters.
use crate::diagnosis;
use crate::failure::Failure;
use crate::node_state::NodeStateCommand;
use crate::output::{Output, note};
use crate::target::Context;
use crate::terminal::Confirmation;
use crate::voters;
use client::kafka::{Cluster, Kafka, Quorum};
use health::{NodeState, Severity};
use net::Address;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::Instant;

/// How long `remove` waits for a running node, which may be shutting down.
const SHUTDOWN_WAIT: Duration = Duration::from_secs(10);
/// How long it waits for the session of a node that was killed.
const SESSION_WAIT: Duration = Duration::from_secs(60);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The arguments of `node`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Nodes {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Action {
    /// Lists the nodes, with their roles
    List,
    /// Promotes a node that joined with `zoolog serve --join` to a voter
    Add {
        /// The node ID
        id: i32,
        /// The address that peers connect to [default: the one advertised to this client]
        #[arg(value_name = "HOST:PORT", value_parser = |text: &str| net::parse_address(text).ok_or("expected host:port"))]
        address: Option<Address>,
    },
    /// Demotes a voter to an observer, or unregisters a stopped node
    Remove {
        /// The node ID
        id: i32,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    #[command(flatten)]
    State(NodeStateCommand),
}

impl Nodes {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let kafka = context.kafka()?;
        match self.action {
            Action::List => {
                let mut rows = list(context).await?;
                for row in rows.iter_mut().filter_map(Value::as_object_mut).filter(|_| !out.is_json) {
                    diagnosis::fold_states(row, out.is_terminal);
                }
                out.show(&rows.into())
            }
            Action::State(command) => {
                let kafka =
                    diagnosis::client(context, matches!(command, NodeStateCommand::SafeToStop(_))).await?;
                command.run(&kafka, out).await
            }
            Action::Add { id, address } => {
                add(&kafka, id, address).await?;
                out.done(&format!("Node {id} is a voter."), &json!({"node": id, "votes": true}))
            }
            Action::Remove { id, confirmation } => {
                let is_gone = remove(&kafka, id, confirmation).await?;
                let sentence = match is_gone {
                    true => format!("Removed node {id}."),
                    false => {
                        format!("Node {id} is an observer. To remove it, stop it and run this command again.")
                    }
                };
                out.done(&sentence, &json!({"node": id, "votes": false, "removed": is_gone}))
            }
        }
    }
}

/// Also prints the notices about nodes, because a piped table has no column for their states.
async fn list(context: &mut Context) -> Result<Vec<Value>, Failure> {
    let (kafka, mut facts) = diagnosis::announce(context).await?;
    let is_waiting = facts.survey.as_ref().is_some_and(|it| it.readiness.lacks_broker && !it.has_quorum());
    let cluster = if is_waiting { None } else { Some(kafka.cluster_with(&[]).await?) };
    let surveyor = facts.survey.as_ref().and_then(|survey| cluster.as_ref()?.address_of(survey.node));
    let quorum = match surveyor {
        _ if facts
            .survey
            .as_ref()
            .is_some_and(|survey| !survey.has_quorum() && !survey.members.is_empty()) =>
        {
            None
        }
        // The controller may be the node that has failed.
        Some(address) => {
            Some(kafka.with_retries(|| async { kafka.at(address.clone()).quorum().await }).await?)
        }
        None => kafka.quorum().await?,
    };
    facts.survey = facts.survey.or(quorum.as_ref().map(|quorum| quorum.survey(&[])));
    facts.metadata = cluster.as_ref().map(|cluster| cluster.health_facts(|_| 0));
    facts
        .diagnose()
        .iter()
        .filter(|it| it.severity == Severity::Notice && it.node.is_some())
        .for_each(diagnosis::print);
    let rows = facts.node_ids().into_iter().map(|id| {
        let (state, mut brokers) = (facts.state_of(id), cluster.iter().flat_map(|cluster| &cluster.brokers));
        let broker = brokers.find(|broker| broker.id == id && state != Some(NodeState::Down));
        let replica = quorum.iter().flat_map(|quorum| &quorum.replicas).find(|replica| replica.id == id);
        let role = match &facts.survey {
            Some(survey) => diagnosis::role(survey, id),
            None => cluster.as_ref().filter(|cluster| cluster.controller == id).map(|_| "controller"),
        };
        json!({
            "node": id,
            "role": role.unwrap_or("broker"),
            "kafka": broker.map(|broker| broker.address.to_string()),
            "rack": broker.and_then(|broker| broker.rack.as_ref()),
            "lag": replica.and_then(|replica| replica.lag),
            "state": state,
            "desired_state": facts.desired_state_of(id),
        })
    });
    Ok(rows.collect())
}

async fn quorum(kafka: &Kafka) -> Result<Quorum, Failure> {
    let none = || {
        Failure::Failed(
            "this cluster has no voters: it stores its metadata in an external ZooKeeper".to_owned(),
        )
    };
    kafka.quorum().await?.ok_or_else(none)
}

async fn add(kafka: &Kafka, id: i32, address: Option<Address>) -> Result<(), Failure> {
    let quorum = quorum(kafka).await?;
    let missing = || {
        Failure::Missing(format!("node {id} has not joined the cluster; start it with `zoolog serve --join`"))
    };
    // After a disk is replaced, the quorum lists the node's old directory and its new one.
    let replicas = || quorum.replicas.iter().filter(|replica| replica.id == id);
    let node = replicas().max_by_key(|it| (it.last_fetch_ms, it.is_voter)).ok_or_else(missing)?;
    let former = replicas().find(|replica| replica.is_voter);
    if node.is_voter || id == quorum.leader {
        return Ok(());
    }
    let address = address.or(kafka.cluster_with(&[]).await?.address_of(id).cloned());
    let address =
        address.ok_or_else(|| Failure::Usage(format!("node {id} is not a broker; specify its address")))?;
    voters::check_promotion(kafka, quorum.leader, id).await?;
    if let Some(former) = former {
        kafka.remove_voter(former).await?;
    }
    Ok(kafka.add_voter(node, quorum.listener.as_deref().unwrap_or("CONTROLLER"), &address).await?)
}

/// Waits until a node is unregistered or has shown that it is a running voter. A node stays registered for a while after
/// it has stopped, and a running observer cannot be removed.
async fn until_removable(kafka: &Kafka, id: i32) -> Result<(Quorum, Cluster), Failure> {
    let (started, mut has_reported) = (Instant::now(), false);
    loop {
        let (quorum, cluster) = (quorum(kafka).await?, kafka.cluster_with(&[]).await?);
        if cluster.address_of(id).is_none() {
            return Ok((quorum, cluster));
        }
        let replica = quorum.replicas.iter().find(|replica| replica.id == id);
        let is_running = match replica {
            Some(replica) => voters::is_fetching(kafka, replica).await?,
            None => {
                tokio::time::sleep(CHECK_INTERVAL).await;
                false
            }
        };
        if is_running && replica.is_some_and(|it| it.is_voter) {
            return Ok((quorum, cluster));
        }
        if started.elapsed() >= if is_running { SHUTDOWN_WAIT } else { SESSION_WAIT } {
            let state = if is_running { "running" } else { "registered" };
            return Err(Failure::Failed(format!(
                "node {id} is still {state}; stop it and run this command again"
            )));
        }
        if !std::mem::replace(&mut has_reported, true) {
            note(&format!("waiting for node {id} to stop and for its session to end"));
        }
    }
}

/// True if the node is gone for good, false if a running voter has become an observer.
async fn remove(kafka: &Kafka, id: i32, confirmation: Confirmation) -> Result<bool, Failure> {
    let (quorum, cluster) = until_removable(kafka, id).await?;
    let voter = quorum.replicas.iter().find(|replica| replica.id == id && replica.is_voter);
    let is_stopped = cluster.address_of(id).is_none();
    if let Some(voter) = voter {
        voters::check_removal(kafka, &cluster, voter).await?;
    }
    if is_stopped {
        crate::diagnosis::warn_of_unreachable_nodes(kafka, |node| node == id).await;
        confirmation.to(&voters::removal(kafka, id).await?)?;
    } else if voter.is_some() {
        confirmation.to(&format!("demote node {id} to an observer"))?;
    }
    if let Some(voter) = voter {
        kafka.remove_voter(voter).await?;
    }
    if is_stopped {
        match voters::unregister(kafka, id).await {
            // A voter that was not a broker.
            Err(error) if error.is_missing() && voter.is_some() => {}
            done => done?,
        }
    }
    Ok(is_stopped)
}
