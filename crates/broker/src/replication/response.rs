//! Applies one partition of a leader's fetch response to the local replica: appends, truncations and restarts.
use super::session::SessionPartition;
use crate::ErrorCode;
use crate::partition::{FetchedData, Partition};
use crate::requests::History;
use kafka_wire::messages::fetch::PartitionData;
use log::{Batch, CheckedBatches};

/// Processes the fetched data of one partition. An error means that it must be retried after a backoff.
pub(super) fn take_data(
    partition: &Partition,
    requested: SessionPartition,
    data: &PartitionData,
    history: Option<&History>,
) -> Result<(), String> {
    let epoch = requested.leader_epoch;
    let (diverging_epoch, diverging_end) = (data.diverging_epoch.epoch, data.diverging_epoch.end_offset);
    let done = match data.error_code {
        ErrorCode::NONE | ErrorCode::OFFSET_OUT_OF_RANGE if partition.is_corrupt() => {
            match partition.repair(epoch, requested.offset, data.log_start_offset) {
                Ok(false) => return Err("the corrupt replica has not left the ISR yet".to_owned()),
                repaired => repaired.map(|_| ()),
            }
        }
        ErrorCode::NONE if diverging_end >= 0 => match history.and_then(|history| history.conflict_offset) {
            Some(at) => {
                partition.resolve_conflict(epoch, requested.offset, at, diverging_end).unwrap_or(Ok(()))
            }
            None => partition
                .diverge(
                    epoch,
                    requested.offset,
                    diverging_epoch,
                    diverging_end,
                    history.is_some_and(|it| it.is_leader_reverted),
                )
                .transpose()
                .map(|_| ()),
        },
        ErrorCode::NONE => {
            let bytes = data.records.as_ref().map(|records| records.to_bytes()).unwrap_or_default();
            let copied = FetchedData {
                leader_epoch: epoch,
                offset: requested.offset,
                batches: whole_batches(bytes, epoch).inspect_err(|reason| {
                    tracing::warn!(%partition, offset = requested.offset, reason, "the leader sent an invalid batch");
                })?,
                writers: history.map(|history| history.writers.clone()).unwrap_or_default(),
                high_watermark: data.high_watermark,
                log_start: data.log_start_offset,
            };
            let expired_end = history.map_or(0, |history| history.expired_end);
            let is_accepted = match copied.batches.is_empty() {
                true => Ok(true),
                false => partition.accepts_expired_end(epoch, requested.offset, expired_end),
            };
            match is_accepted {
                Ok(true) => partition.copy(copied).map(|_| ()),
                Ok(false) => return Err("the replica may lack expired tombstones or markers".to_owned()),
                Err(error) => Err(error),
            }
        }
        ErrorCode::OFFSET_OUT_OF_RANGE if data.log_start_offset >= 0 && diverging_end >= 0 => {
            let restarted =
                partition.restart_within(epoch, requested.offset, data.log_start_offset, diverging_end);
            match restarted.transpose() {
                // The log did not change, so the same fetch would get the same response.
                Ok(Some(end)) if end == requested.offset => {
                    return Err(format!("offset {end} is out of the leader's range"));
                }
                Ok(_) => Ok(()),
                Err(error) => Err(error),
            }
        }
        ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE => {
            partition.skip_uploaded(epoch, requested.offset, data.log_start_offset);
            return Err(data.error_code.to_string());
        }
        error => return Err(error.to_string()),
    };
    done.map_err(|error| {
        // A full disk is logged once for the whole directory.
        if !error.is_out_of_space() {
            tracing::warn!(%partition, offset = requested.offset, %error, "cannot append the records fetched from the leader");
        }
        error.to_string()
    })
}

/// The complete batches of a response, whose last batch may be truncated.
fn whole_batches(bytes: bytes::Bytes, leader_epoch: i32) -> Result<Vec<Batch>, String> {
    let mut batches = Vec::new();
    let mut checked = CheckedBatches::without_crc(bytes);
    for batch in &mut checked {
        match batch {
            Ok(batch) if batch.header().partition_leader_epoch > leader_epoch => {
                // No CRC covers the epoch. The batches before it are appended, so that the next fetch shows the leader where it is.
                if batches.is_empty() {
                    return Err(format!(
                        "a batch has leader epoch {}, but the partition is in epoch {leader_epoch}",
                        batch.header().partition_leader_epoch
                    ));
                }
                break;
            }
            Ok(batch) => batches.push(batch),
            Err(fault) => return Err(fault.to_string()),
        }
    }
    if batches.is_empty() && checked.remaining_bytes() > 0 {
        return Err(format!("the first batch is cut off after {} bytes", checked.remaining_bytes()));
    }
    Ok(batches)
}
