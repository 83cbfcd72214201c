//! Lets the commands that show a cluster's state name a lost quorum or a failed node first. Their results would otherwise be
//! stale or incomplete without an explanation.
use crate::failure::Failure;
use crate::output::{note, warn};
use crate::target::Context;
use client::kafka::{Cluster, Kafka};
use futures_util::future::join_all;
use health::{Facts, Finding, Severity, Survey, cause};
use serde_json::{Map, Value, json};
use std::time::Duration;

/// The default request timeout while voters are missing for a quorum, when retries are unlikely to help.
const NO_QUORUM_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) fn print(finding: &Finding) {
    match finding.severity {
        _ if finding.implied => {}
        Severity::Notice => warn(finding),
        Severity::Error | Severity::Warning => note(&finding.to_string()),
    }
}

/// Prints the cause if the cluster has lost its quorum or a node. Returns the client for the command, and the facts.
pub(crate) async fn announce(context: &mut Context) -> Result<(Kafka, Facts), Failure> {
    let mut kafka = context.kafka()?;
    let survey = match kafka.clone().with_timeout(crate::status::TIMEOUT).survey().await {
        // The command has its own retries and timeout.
        Err(error) if error.is_retriable() => None,
        survey => survey?,
    };
    let facts = Facts { survey, ..Facts::default() };
    let is_failure = |it: &&Finding| it.severity != Severity::Notice && it.cause != cause::VOTER_MISSING;
    facts.diagnose().iter().take(1).filter(is_failure).for_each(|it| context.contacted.print_once(it));
    // A cluster that is starting is worth waiting for.
    if let Some(survey) = facts.survey.as_ref().filter(|it| !it.is_current() && !it.readiness.lacks_broker) {
        warn(format!("the metadata of node {} may be out of date", survey.node));
        let missing = survey.voters().filter(|it| facts.is_unavailable(it.id)).count();
        if context.target.timeout.is_none() && missing * 2 >= survey.voters().count().max(1) {
            kafka = kafka.with_timeout(NO_QUORUM_TIMEOUT);
        }
    }
    Ok((kafka, facts))
}

/// The client for a command. If the command only shows state, a failure of the cluster is announced first.
pub(crate) async fn client(context: &mut Context, shows_state: bool) -> Result<Kafka, Failure> {
    if shows_state { Ok(announce(context).await?.0) } else { context.kafka() }
}

/// Warns, before a command gives up on nodes, of those that are not known to have stopped.
pub(crate) async fn warn_of_unreachable_nodes(kafka: &Kafka, is_affected: impl Fn(i32) -> bool) {
    let survey = kafka.clone().with_timeout(crate::status::TIMEOUT).survey().await.ok().flatten();
    for member in survey.iter().flat_map(|it| &it.members).filter(|it| is_affected(it.id)) {
        if matches!(member.state, Some(health::NodeState::Unresponsive | health::NodeState::Disconnected)) {
            warn(format!(
                "node {} is cut off, but may still run and acknowledge records; stop it first, or those records are lost",
                member.id
            ));
        }
    }
}

/// Prints why uploads to tiered storage are stalled.
pub(crate) async fn announce_stalled_uploads(kafka: &Kafka, cluster: &Cluster) {
    let reports =
        cluster.brokers.iter().map(async |it| (it.id, kafka.at(it.address.clone()).node_report().await));
    let mut facts = Facts::default();
    facts.reports.extend(join_all(reports).await);
    let is_relevant = |it: &&Finding| it.cause.starts_with("bucket_") || it.cause == cause::UPLOADS_STALLED;
    facts.diagnose().iter().filter(is_relevant).take(1).for_each(warn);
}

/// Warns that a list lacks the entries whose coordinator cannot load them from `topic`.
pub(crate) fn warn_of_offline_coordinators(cluster: &Cluster, topic: &str, entries: &str) {
    if cluster.topic(topic).is_ok_and(|topic| topic.partitions.iter().any(|it| it.leader < 0)) {
        warn(format!("{entries} may be missing, because {topic} has offline partitions"));
    }
}

/// Converts a node's row for a table. A terminal gets one column for both states, and piped tables keep their released columns.
pub(crate) fn fold_states(row: &mut Map<String, Value>, is_terminal: bool) {
    let desired = row.shift_remove("desired_state").filter(|it| it.is_string() && it != "active");
    if !is_terminal {
        row.shift_remove("state");
    } else if let Some((state, desired)) = row.get_mut("state").zip(desired) {
        *state = json!([state.take(), desired]);
    }
}

/// A member's role in JSON and in piped output.
pub(crate) fn role(survey: &Survey, id: i32) -> Option<&'static str> {
    Some(match survey.member(id)?.is_voter {
        true if survey.has_quorum() && survey.leader == Some(id) => "leader",
        true => "voter",
        false => "observer",
    })
}
