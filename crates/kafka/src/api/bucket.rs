//! The take-over of the bucket and the list of its backup keys, an extension of AlterPartitionReassignments.
//!
//! It is a tagged field, so it requires the same right as that API: Alter on the cluster.
use super::Call;
use crate::errors::Failure;
use broker::TakeOver;
use bytes::Bytes;
use controller::layout;
use kafka_wire::ErrorCode;
use kafka_wire::messages::AlterPartitionReassignmentsRequest;
use kafka_wire::messages::alter_partition_reassignments::bucket_take_over::{
    ALLOW_MISSING, DRY_RUN, LIST_KEYS, REQUESTED,
};

/// Returns the report as JSON.
pub(super) async fn take_over(
    call: &Call<'_>,
    request: &AlterPartitionReassignmentsRequest,
) -> Result<Bytes, Failure> {
    let (flags, invalid) =
        (request.bucket_take_over, |reason: String| Failure::new(ErrorCode::INVALID_REQUEST, reason));
    if (flags != LIST_KEYS && flags & !(DRY_RUN | ALLOW_MISSING) != REQUESTED)
        || request.balancer_action != 0
        || !request.topics.is_empty()
    {
        return Err(invalid("A take-over has unknown flags or is combined with another request.".to_owned()));
    }
    let tiering = call.frontend.node.broker.partitions().tiering.clone().ok_or(ErrorCode::INVALID_REQUEST)?;
    if flags == LIST_KEYS {
        let keys = Box::pin(tiering.store().backup_key_uses()).await;
        return Ok(layout::encode(
            &keys.map_err(|error| invalid(format!("cannot list the backup keys: {error}")))?,
        ));
    }
    let options = TakeOver { is_dry_run: flags & DRY_RUN != 0, allows_missing: flags & ALLOW_MISSING != 0 };
    tracing::info!(principal = %call.peer.subject.principal(), ?options, "a take-over of the bucket was requested");
    let report = Box::pin(tiering.take_over(call.frontend.node.broker.partitions(), options)).await;
    Ok(layout::encode(&report.map_err(|error| invalid(format!("cannot take the bucket over: {error}")))?))
}
