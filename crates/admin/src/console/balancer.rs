//! The Balancing page: the controller's report, node states and balancing runs.
use super::RequestContext;
use super::problem::{CallResult, Problem, about};
use client::kafka::{BalancerAction, BalancerQuery, Partition};
use ensemble::ZNODES_TOPIC;
use serde::Deserialize;
use serde_json::{Value, json};

const SUBJECT: &str = "Balancer";

#[derive(Deserialize)]
pub(super) struct ReportRequest {
    #[serde(default)]
    dry_run: bool,
}

pub(super) async fn report(context: &RequestContext<'_>, request: ReportRequest) -> CallResult {
    let brokers = context.brokers()?;
    let query = if request.dry_run { BalancerQuery::DryRun } else { BalancerQuery::Status };
    let cluster = brokers.metadata(Some(&[ZNODES_TOPIC])).await?;
    let report = brokers.at(cluster.controller).query_balancer(query).await.map_err(about(SUBJECT))?;
    let mut report = serde_json::from_slice(&report)
        .map_err(|error| Problem::unavailable(format!("Invalid report: {error}.")))?;
    cluster.topics.iter().flat_map(|topic| &topic.partitions).for_each(|it| add_to_counts(&mut report, it));
    Ok(report)
}

/// The balancer does not count `__znodes`, which it never moves, but all other pages do.
fn add_to_counts(report: &mut Value, partition: &Partition) {
    for row in report.get_mut("nodes").and_then(Value::as_array_mut).into_iter().flatten() {
        let has_replica = partition.replicas.iter().any(|id| row["node"] == *id);
        for (field, is_counted) in [("replicas", has_replica), ("leaders", row["node"] == partition.leader)] {
            row[field] = row[field].as_u64().map(|count| count + u64::from(is_counted)).into();
        }
    }
}

#[derive(Deserialize)]
#[serde(tag = "balancer_action", rename_all = "lowercase")]
pub(super) enum AlterRequest {
    Drain { node: i32 },
    Maintain { node: i32 },
    Resume { node: i32 },
    Balance,
    Cancel,
}

pub(super) async fn alter(context: &RequestContext<'_>, request: AlterRequest) -> CallResult {
    let action = match request {
        AlterRequest::Drain { node } => BalancerAction::Drain(node),
        AlterRequest::Maintain { node } => BalancerAction::Maintain(node),
        AlterRequest::Resume { node } => BalancerAction::Resume(node),
        AlterRequest::Balance => BalancerAction::Balance,
        AlterRequest::Cancel => BalancerAction::CancelBalance,
    };
    context.brokers()?.local().alter_balancer(action).await.map_err(about(SUBJECT))?;
    Ok(json!({}))
}
