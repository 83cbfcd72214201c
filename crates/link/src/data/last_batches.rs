//! Compares the end of a written-back log with the source's by content, where the header of the last batch proves nothing.
//!
//! The source builds markers itself, and changes the CRC of a batch if it sets the timestamp or the compression. After a restore, a producer
//! can write other records with the same sequence numbers and offsets, or end the same transaction differently.
//! Tested in `testing/sim/regressions/restored-write-back-ends-with-an-equal-marker.steps`.
use super::DataLink;

use super::pipeline::REQUESTS_MAX;
use super::replica::{Assigned, Problem};
use crate::follower::{Connection, may_be_written_back};
use crate::verify::have_equal_records;
use kafka_wire::ErrorCode;
use log::Batch;

impl DataLink {
    /// An offset at which the logs differ, in the last batch with records before `end` or in the markers after it. A batch that either
    /// cluster has removed proves nothing. The batches below `cut` are copies, and are not read.
    pub(super) async fn find_difference_before(
        &self,
        connection: &Connection,
        assigned: &Assigned,
        cut: i64,
        end: i64,
    ) -> Result<Option<i64>, Problem> {
        let (target, mut remaining) = (assigned.target(), self.read_last_batches(assigned, cut, end).await?);
        while let Some(offset) = remaining.first().map(|it| it.header().last_offset()) {
            let fetched = connection.batches(&target, offset, remaining.iter().map(Batch::size).sum()).await;
            let theirs = match fetched.map_err(|error| Problem::Transient(error.to_string()))? {
                Err(ErrorCode::OFFSET_OUT_OF_RANGE) => Vec::new(),
                other => other?,
            };
            let read_to = theirs.last().map_or(offset, |it| it.header().last_offset().max(offset));
            let ours: Vec<_> = remaining.extract_if(.., |it| it.header().last_offset() <= read_to).collect();
            let compared =
                self.broker.world().workers.blocking(move || first_difference(&ours, &theirs)).await;
            if let Some(offset) = compared.map_err(|error| Problem::Transient(error.to_string()))? {
                return Ok(Some(offset));
            }
        }
        Ok(None)
    }

    /// The local batches before `end`, from the last one that is not a marker on.
    async fn read_last_batches(
        &self,
        assigned: &Assigned,
        cut: i64,
        mut end: i64,
    ) -> Result<Vec<Batch>, Problem> {
        let mut batches: Vec<Batch> = Vec::new();
        while end > cut
            && batches.len() < REQUESTS_MAX
            && batches.last().is_none_or(|it| it.header().is_control())
        {
            let Some(batch) = self.local_batch(assigned, end - 1).await? else { break };
            end = batch.header().base_offset;
            batches.push(batch);
        }
        batches.reverse();
        Ok(batches)
    }
}

/// The last offset of the first local batch for which the source has another one.
fn first_difference(ours: &[Batch], theirs: &[Batch]) -> Option<i64> {
    ours.iter().find_map(|local| {
        let offset = local.header().last_offset();
        let source = theirs
            .iter()
            .find(|it| (it.header().base_offset..it.header().next_offset()).contains(&offset))?;
        (is_equal(local, source) == Some(false)).then_some(offset)
    })
}

/// Whether two batches with overlapping offsets have the same records. `None` if compaction has left no offset that both have.
fn is_equal(local: &Batch, source: &Batch) -> Option<bool> {
    if !may_be_written_back(local.header(), source.header()) {
        Some(false)
    } else if local.header().crc == source.header().crc {
        Some(true)
    } else {
        have_equal_records(local, source).unwrap_or(Some(false))
    }
}
