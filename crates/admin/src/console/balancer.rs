//! The Balancing page: the controller's report, node states and balancing runs.
use super::RequestContext;
use super::problem::{CallResult, Problem, about};
use client::kafka::{BalancerAction, BalancerQuery};
use serde::Deserialize;
use serde_json::json;

const SUBJECT: &str = "Balancer";

#[derive(Deserialize)]
pub(super) struct ReportRequest {
    #[serde(default)]
    dry_run: bool,
}

pub(super) async fn report(context: &RequestContext<'_>, request: ReportRequest) -> CallResult {
    let brokers = context.brokers()?;
    let query = if request.dry_run { BalancerQuery::DryRun } else { BalancerQuery::Status };
    let controller = brokers.metadata(Some(&[])).await?.controller;
    let report = brokers.at(controller).query_balancer(query).await.map_err(about(SUBJECT))?;
    serde_json::from_slice(&report).map_err(|error| Problem::unavailable(format!("Invalid report: {error}.")))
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
