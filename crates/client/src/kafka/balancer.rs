//! Zoolog's balancer, which is controlled through tagged fields of the two reassignment APIs.
use super::{BrokerClient, Kafka, check};
use crate::Error;
use kafka_wire::messages::alter_partition_reassignments::balancer_action;
use kafka_wire::messages::list_partition_reassignments::balancer_query;
use kafka_wire::messages::{AlterPartitionReassignmentsRequest, ListPartitionReassignmentsRequest};
use kafka_wire::{Bytes, ErrorCode, Str};

/// A request to the balancer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BalancerAction {
    /// Moves all replicas and leaderships off a node.
    Drain(i32),
    /// Moves all leaderships off a node.
    Maintain(i32),
    /// Ends a node's drain or maintenance.
    Resume(i32),
    /// Starts a single balancing run.
    Balance,
    /// Cancels that run.
    CancelBalance,
}

/// A report of the balancer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BalancerQuery {
    /// The running and planned moves.
    Status,
    /// What a balancing run would do.
    DryRun,
    /// Whether a node can stop safely.
    SafeToStop(i32),
}

impl Kafka {
    /// Sends a request to the controller, with retries.
    pub async fn alter_balancer(&self, action: BalancerAction) -> Result<(), Error> {
        self.with_retries(|| async { self.at(self.controller().await?).alter_balancer(action).await }).await
    }

    /// The controller's report, as JSON.
    pub async fn query_balancer(&self, query: BalancerQuery) -> Result<Bytes, Error> {
        let mut result = self
            .with_retries(|| async { self.at(self.controller().await?).query_balancer(query).await })
            .await;
        if matches!(result, Err(Error::Incompatible { .. })) {
            // During a rolling upgrade, another broker may be newer than the controller.
            for broker in self.cluster_with(&[]).await?.brokers {
                if result.is_err() {
                    result = self.at(broker.address).query_balancer(query).await.or(result);
                }
            }
        }
        result
    }
}

impl BrokerClient<'_> {
    /// Sends a request to the balancer. Any broker accepts it.
    pub async fn alter_balancer(&self, action: BalancerAction) -> Result<(), Error> {
        let (balancer_action, node_id) = match action {
            BalancerAction::Drain(id) => (balancer_action::DRAIN, id),
            BalancerAction::Maintain(id) => (balancer_action::MAINTAIN, id),
            BalancerAction::Resume(id) => (balancer_action::RESUME, id),
            BalancerAction::Balance => (balancer_action::BALANCE, 0),
            BalancerAction::CancelBalance => (balancer_action::CANCEL_BALANCE, 0),
        };
        let timeout_ms = self.kafka.timeout_ms();
        let request =
            AlterPartitionReassignmentsRequest { balancer_action, node_id, timeout_ms, ..Default::default() };
        let response = self.call(&request).await?;
        check_node(response.error_code, response.error_message.as_ref(), node_id)?;
        response
            .is_action_applied
            .then_some(())
            .ok_or_else(|| Error::incompatible(&self.address, crate::REQUIRES_ZOOLOG))
    }

    /// A report as JSON. Only the controller responds, except to [`BalancerQuery::SafeToStop`].
    pub async fn query_balancer(&self, query: BalancerQuery) -> Result<Bytes, Error> {
        let (balancer_query, node_id) = match query {
            BalancerQuery::Status => (balancer_query::STATUS, 0),
            BalancerQuery::DryRun => (balancer_query::DRY_RUN, 0),
            BalancerQuery::SafeToStop(id) => (balancer_query::SAFE_TO_STOP, id),
        };
        let request = ListPartitionReassignmentsRequest { balancer_query, node_id, ..Default::default() };
        let response = self.call(&request).await?;
        check_node(response.error_code, response.error_message.as_ref(), node_id)?;
        Some(response.report_json)
            .filter(|json| !json.is_empty())
            .ok_or_else(|| Error::incompatible(&self.address, crate::REQUIRES_ZOOLOG))
    }
}

fn check_node(code: ErrorCode, message: Option<&Str>, id: i32) -> Result<(), Error> {
    match code {
        ErrorCode::BROKER_ID_NOT_REGISTERED => Err(Error::Missing(format!("node {id}"))),
        _ => check(code, message, "the cluster"),
    }
}
