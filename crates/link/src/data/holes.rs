//! Whether the log of a former source may lack records in its middle. Leader epochs and last batches do not show that, and records
//! cannot be inserted into a log, so a fail-back copies such a partition again.
//!
//! Only metadata is read. Tested in `crates/kafka/tests/it/link_gaps.rs`.

use super::DataLink;
use super::replica::{Assigned, Problem};
use crate::check::optional;
use crate::follower::{REQUEST_TIMEOUT, compaction_settings};

impl DataLink {
    pub(super) async fn has_holes(&self, assigned: &Assigned) -> Result<bool, Problem> {
        let (partition, log) = (&assigned.partition, assigned.partition.log());
        let fence = broker::leader_fence(partition).map_err(|error| Problem::Transient(error.to_string()))?;
        let (start, local_start) = (partition.log_start_offset(), log.log_start_offset());
        let remote = self.view().remote.log(fence.partition);
        if let Some(gap) = remote
            .gaps()
            .chain(std::iter::once(remote.end_offset()..local_start))
            .find(|it| it.start.max(start) < it.end.min(local_start))
        {
            // The leader closes it with the records of a follower, or else with an empty segment.
            return Err(Problem::Transient(format!(
                "offsets {} to {} are neither in the leader's log nor in the bucket; see `zoolog status`",
                gap.start,
                gap.end - 1
            )));
        }
        let is_incomplete =
            remote.segments.iter().any(|it| it.id.end_offset > start && (it.bytes == 0 || it.compacted > 0));
        // The bucket replaces a corrupt segment that is uploaded.
        if is_incomplete || log.corrupt_offset().is_some_and(|_| remote.end_offset() < log.log_end_offset()) {
            return Ok(true);
        }
        let checked = log.clone();
        let check = self
            .broker
            .world()
            .workers
            .blocking(move || checked.truncation_invalidates_compaction(local_start));
        if check.await.map_err(|error| Problem::Transient(error.to_string()))? {
            // Gaps are expected only if the cluster that orders the writes compacts the topic.
            let source = self.source.kafka().with_timeout(REQUEST_TIMEOUT);
            let settings = optional(compaction_settings(&source, partition.topic()).await)?;
            return Ok(!settings.map_or(assigned.may_be_compacted, |it| it.is_some_and(|it| it.is_enabled)));
        }
        if log.config().local_retention.is_some() {
            // A tiered log does not record its gaps, so the end of each segment that is not uploaded is checked.
            for next in log
                .segment_offsets()
                .into_iter()
                .skip(1)
                .filter(|next| remote.end_offset().max(start) < *next)
            {
                if self.local_header(assigned, next - 1).await?.is_none() {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}
