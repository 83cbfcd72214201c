//! FindCoordinator: which broker coordinates a group, a transactional id, or the state of a share partition.
use super::nodes::{self, NodeAddress};
use super::{Call, keep_first};
use crate::errors::Failure;
use kafka_wire::messages::find_coordinator::Coordinator;
use kafka_wire::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_wire::{ErrorCode, Str};
use security::authorizer::AclOperation;

/// The first version that supports several keys per request.
const BATCHED_SINCE: i16 = 4;
/// The highest version that librdkafka sends.
const LIBRDKAFKA_VERSION: i16 = 2;

/// Coordinator types.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;

pub(super) async fn handle(call: &Call<'_>, mut request: FindCoordinatorRequest) -> FindCoordinatorResponse {
    if call.version < BATCHED_SINCE {
        let found = find(call, request.key_type, &request.key).await;
        let coordinator = to_wire(request.key, found);
        return FindCoordinatorResponse {
            error_code: coordinator.error_code,
            error_message: coordinator.error_message,
            node_id: coordinator.node_id,
            host: coordinator.host,
            port: coordinator.port,
            ..Default::default()
        };
    }
    keep_first(&mut request.coordinator_keys, Str::clone);
    let mut coordinators = Vec::with_capacity(request.coordinator_keys.len());
    for key in request.coordinator_keys {
        let found = find(call, request.key_type, &key).await;
        coordinators.push(to_wire(key, found));
    }
    FindCoordinatorResponse { coordinators, ..Default::default() }
}

async fn find(call: &Call<'_>, key_type: i8, key: &str) -> Result<NodeAddress, Failure> {
    let (permissions, coordinators) = (call.permissions(), &call.frontend.node.coordinators);
    let id = match key_type {
        GROUP if permissions.on_group(AclOperation::Describe, key) => {
            call.destination().find_group(key).await?
        }
        GROUP => return Err(Failure::from(ErrorCode::GROUP_AUTHORIZATION_FAILED)),
        TRANSACTION if permissions.on_transactional_id(AclOperation::Describe, key) => {
            call.destination().find_transaction(key).await.map_err(|failure| for_client(call, failure))?
        }
        TRANSACTION => return Err(Failure::from(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED)),
        SHARE if permissions.on_cluster(AclOperation::ClusterAction) => {
            coordinators.shares().find(key).await?
        }
        SHARE => return Err(Failure::from(ErrorCode::CLUSTER_AUTHORIZATION_FAILED)),
        other => {
            return Err(Failure::new(
                ErrorCode::INVALID_REQUEST,
                format!("Unknown coordinator type {other}."),
            ));
        }
    };
    let found = nodes::one(&call.view(), &call.peer.listener, id);
    found.ok_or_else(|| Failure::from(ErrorCode::COORDINATOR_NOT_AVAILABLE))
}

fn for_client(call: &Call<'_>, failure: Failure) -> Failure {
    match failure.code {
        // librdkafka retries every other code until its timeout, and never shows the message.
        ErrorCode::POLICY_VIOLATION if call.version <= LIBRDKAFKA_VERSION => {
            Failure { code: ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED, ..failure }
        }
        _ => failure,
    }
}

fn to_wire(key: Str, found: Result<NodeAddress, Failure>) -> Coordinator {
    match found {
        Ok(node) => {
            Coordinator { key, node_id: node.id, host: node.host, port: node.port, ..Default::default() }
        }
        Err(failure) => Coordinator {
            key,
            node_id: -1,
            port: -1,
            error_code: failure.code,
            error_message: failure.message,
            ..Default::default()
        },
    }
}
