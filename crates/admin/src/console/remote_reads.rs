//! A fetch of records in the bucket returns nothing until they are loaded. That must not be reported as a missing record.
use super::RequestContext;
use super::brokers::PartitionTarget;
use super::problem::Problem;

/// How many empty fetches one request makes. Each takes `remote.fetch.max.wait.ms`.
const EMPTY_FETCHES_MAX: usize = 10;

/// Counts the fetches of one request that have waited for the bucket without a result.
#[derive(Default)]
pub(super) struct RemoteReads {
    empty_fetches: usize,
}

impl RemoteReads {
    /// Records a fetch that returned nothing. Returns whether its offset is in the bucket.
    pub(super) fn note_empty(
        &mut self,
        context: &RequestContext<'_>,
        place: PartitionTarget<'_>,
        offset: i64,
    ) -> bool {
        let is_uploaded = context.view().is_some_and(|view| {
            let key = view.topic(place.topic).map(|topic| (topic.id, place.partition));
            view.remote.logs.values().any(|log| {
                key == Some((log.partition.topic_id, log.partition.index)) && offset < log.end_offset()
            })
        });
        self.empty_fetches += usize::from(is_uploaded);
        is_uploaded
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.empty_fetches > 0
    }

    /// Fails once the request has waited long enough.
    pub(super) fn check_limit(&self) -> Result<(), Problem> {
        if self.empty_fetches >= EMPTY_FETCHES_MAX {
            return Err(Problem::unavailable(
                "The record is in tiered storage, and the bucket is slow or unavailable. Try again.",
            ));
        }
        Ok(())
    }
}
