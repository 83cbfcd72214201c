//! AddOffsetsToTxn: adds the group's partition of `__consumer_offsets` to a transaction.
use super::Call;
use crate::errors::for_version;
use coordinators::groups::OFFSETS_TOPIC;
use coordinators::transactions::api::{Joining, Producer};
use kafka_wire::ErrorCode;
use kafka_wire::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use security::authorizer::AclOperation;
use std::sync::Arc;

pub(super) async fn handle(call: &Call<'_>, request: AddOffsetsToTxnRequest) -> AddOffsetsToTxnResponse {
    let added = async {
        authorize(call, &request)?;
        let local = async {
            Ok(AddOffsetsToTxnResponse { error_code: add(call, &request).await, ..Default::default() })
        };
        call.destination().call_transaction(&request.transactional_id, &request, local).await
    };
    let error_code = added.await.map_or_else(|error| error, |response| response.error_code);
    AddOffsetsToTxnResponse {
        error_code: for_version(error_code, call.api, call.version),
        ..Default::default()
    }
}

fn authorize(call: &Call<'_>, request: &AddOffsetsToTxnRequest) -> Result<(), ErrorCode> {
    let permissions = call.permissions();
    if !permissions.on_transactional_id(AclOperation::Write, &request.transactional_id) {
        return Err(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
    }
    if !permissions.on_group(AclOperation::Read, &request.group_id) {
        return Err(ErrorCode::GROUP_AUTHORIZATION_FAILED);
    }
    Ok(())
}

async fn add(call: &Call<'_>, request: &AddOffsetsToTxnRequest) -> ErrorCode {
    let coordinators = &call.frontend.node.coordinators;
    // Clients look up the group coordinator only afterwards, so the topic may not exist yet.
    if call.view().topic(OFFSETS_TOPIC).is_none()
        && let Err(error) = coordinators.groups().find(&request.group_id).await
    {
        return error;
    }
    let partition = [(Arc::from(OFFSETS_TOPIC), coordinators.groups().partition_of(&request.group_id))];
    let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
    let id = Arc::from(&*request.transactional_id);
    let errors = coordinators.transactions().join(&id, producer, &partition, Joining::Announce).await;
    errors.into_iter().next().unwrap_or_default()
}
