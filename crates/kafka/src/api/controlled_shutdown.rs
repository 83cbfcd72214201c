//! ControlledShutdown: moves partition leadership away from a stopping broker. Only brokers send it, and only the controller
//! handles it.
use super::Call;
use crate::errors::{Failure, code};
use kafka_wire::messages::controlled_shutdown::RemainingPartition;
use kafka_wire::messages::{ControlledShutdownRequest, ControlledShutdownResponse};
use kafka_wire::{ErrorCode, Str};

pub(super) async fn handle(
    call: &Call<'_>,
    request: ControlledShutdownRequest,
) -> ControlledShutdownResponse {
    let controller = &call.frontend.node.controller;
    match controller.controlled_shutdown(request.broker_id, request.broker_epoch).await {
        Ok(remaining) => {
            let remaining = remaining.into_iter().map(|(topic, partition_index)| RemainingPartition {
                topic_name: Str::from(&*topic),
                partition_index,
            });
            ControlledShutdownResponse { remaining_partitions: remaining.collect(), ..Default::default() }
        }
        Err(error) => failed(code(&error)),
    }
}

pub(super) fn refused(
    _: &Call<'_>,
    _: ControlledShutdownRequest,
    failure: Failure,
) -> ControlledShutdownResponse {
    failed(failure.code)
}

fn failed(error_code: ErrorCode) -> ControlledShutdownResponse {
    ControlledShutdownResponse { error_code, ..Default::default() }
}
