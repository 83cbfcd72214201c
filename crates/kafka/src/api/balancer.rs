//! The balancer's extensions of AlterPartitionReassignments and ListPartitionReassignments.
//!
//! They are tagged fields, so they require the same rights as those APIs: Alter or Describe on the cluster.
use super::Call;
use super::create_topics::time_limit_ms;
use crate::errors::Failure;
use crate::stop_check::check_stop;
use bytes::Bytes;
use controller::layout;
use controller::placement::NodeState;
use kafka_wire::ErrorCode;
use kafka_wire::messages::alter_partition_reassignments::balancer_action;
use kafka_wire::messages::list_partition_reassignments::balancer_query;
use kafka_wire::messages::{AlterPartitionReassignmentsRequest, ListPartitionReassignmentsRequest};

pub(super) async fn apply(
    call: &Call<'_>,
    request: &AlterPartitionReassignmentsRequest,
) -> Result<(), Failure> {
    if !request.topics.is_empty() {
        return Err(invalid("A balancer action cannot be combined with reassignments.".to_owned()));
    }
    let (controller, timeout_ms) = (&call.frontend.node.controller, time_limit_ms(request.timeout_ms));
    let state = match request.balancer_action {
        balancer_action::DRAIN => NodeState::Draining,
        balancer_action::MAINTAIN => NodeState::Maintenance,
        balancer_action::RESUME => NodeState::Active,
        action @ (balancer_action::BALANCE | balancer_action::CANCEL_BALANCE) => {
            return Ok(controller.request_balance(action == balancer_action::BALANCE, timeout_ms).await?);
        }
        other => return Err(invalid(format!("Unknown balancer action {other}."))),
    };
    controller.set_node_state(request.node_id, state, timeout_ms).await?;
    let principal = call.peer.subject.principal();
    tracing::info!(node = request.node_id, state = state.name(), %principal, "changed the state of a node");
    Ok(())
}

pub(super) async fn query(
    call: &Call<'_>,
    request: &ListPartitionReassignmentsRequest,
) -> Result<Bytes, Failure> {
    let frontend = call.frontend;
    match request.balancer_query {
        query @ (balancer_query::STATUS | balancer_query::DRY_RUN) => Ok(layout::encode(
            &frontend.node.controller.balance_report(query == balancer_query::DRY_RUN).await?,
        )),
        balancer_query::SAFE_TO_STOP => {
            let check = check_stop(
                &frontend.ensemble,
                frontend.peers.as_ref(),
                Some(&frontend.node),
                request.node_id,
                tokio::time::Instant::now(),
            );
            Ok(layout::encode(&check.await.ok_or(ErrorCode::BROKER_ID_NOT_REGISTERED)?))
        }
        other => Err(invalid(format!("Unknown balancer query {other}."))),
    }
}

fn invalid(reason: String) -> Failure {
    Failure::new(ErrorCode::INVALID_REQUEST, reason)
}
