//! EndTxn: a producer commits or aborts its transaction.
use super::Call;
use crate::errors::for_version;
use coordinators::transactions::api::{InTransaction, Producer};
use kafka_wire::ErrorCode;
use kafka_wire::messages::{EndTxnRequest, EndTxnResponse};
use security::authorizer::AclOperation;
use std::sync::Arc;

/// The first version that bumps the producer epoch (KIP-890).
const TRANSACTIONS_V2_SINCE: i16 = 5;

pub(super) async fn handle(call: &Call<'_>, request: EndTxnRequest) -> EndTxnResponse {
    let within = InTransaction {
        id: Arc::from(&*request.transactional_id),
        is_v2: call.version >= TRANSACTIONS_V2_SINCE,
    };
    let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
    let local = async {
        let next =
            call.frontend.node.coordinators.transactions().end(&within, producer, request.committed).await?;
        Ok(EndTxnResponse { producer_id: next.id, producer_epoch: next.epoch, ..Default::default() })
    };
    let ended = match call.permissions().on_transactional_id(AclOperation::Write, &within.id) {
        true => call.destination().call_transaction(&request.transactional_id, &request, local).await,
        false => Err(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED),
    };
    ended.unwrap_or_else(|error| EndTxnResponse {
        error_code: for_version(error, call.api, call.version),
        ..Default::default()
    })
}
