//! InitProducerId: an id and an epoch for an idempotent or a transactional producer.
use super::Call;
use crate::access::Permissions;
use crate::errors::for_version;
use coordinators::InitProducerId;
use kafka_wire::ErrorCode;
use kafka_wire::messages::{InitProducerIdRequest, InitProducerIdResponse};
use security::authorizer::AclOperation;
use std::sync::Arc;

pub(super) async fn handle(call: &Call<'_>, request: InitProducerIdRequest) -> InitProducerIdResponse {
    let given = async {
        check(&call.permissions(), request.transactional_id.as_deref())?;
        call.destination().init_producer_id(&request, init(call, &request)).await
    };
    match given.await {
        Ok(response) => response,
        Err(error) => {
            let error_code = for_version(error, call.api, call.version);
            InitProducerIdResponse { error_code, producer_epoch: -1, ..Default::default() }
        }
    }
}

async fn init(call: &Call<'_>, request: &InitProducerIdRequest) -> Result<InitProducerIdResponse, ErrorCode> {
    let request = InitProducerId {
        transactional_id: request.transactional_id.as_deref().map(Arc::from),
        transaction_timeout_ms: request.transaction_timeout_ms,
        producer_id: request.producer_id,
        producer_epoch: request.producer_epoch,
    };
    let given = call.frontend.node.coordinators.init_producer_id(&request).await?;
    Ok(InitProducerIdResponse { producer_id: given.id, producer_epoch: given.epoch, ..Default::default() })
}

/// Authorizes the request. Write access to any topic is sufficient for an idempotent producer (KIP-679).
fn check(permissions: &Permissions<'_>, transactional_id: Option<&str>) -> Result<(), ErrorCode> {
    let (is_allowed, error) = match transactional_id {
        Some(id) => (
            permissions.on_transactional_id(AclOperation::Write, id),
            ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        ),
        None => (
            permissions.on_any_topic(AclOperation::Write)
                || permissions.on_cluster(AclOperation::IdempotentWrite),
            ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
        ),
    };
    if is_allowed { Ok(()) } else { Err(error) }
}
