//! Sets the diverging records of a copy aside, and records the cut that lowers the positions of this cluster's groups.
//!
//! Invariant: a released partition grows only after a cut at its end, so no group skips the records that replace others. That does not
//! depend on who has truncated the log, or on whether a crash has interrupted it.
//! Tested in `testing/sim/regressions/local-offset-in-a-fail-back-of-a-tiered-topic.steps` and
//! `testing/sim/regressions/local-retention-during-a-fail-back.steps`.
use super::DataLink;
use super::comparison::note_set_aside;
use super::replica::{Assigned, Problem};
use crate::LinkContext;
use broker::MirrorPosition;
use controller::link::LinkView;
use controller::view::{
    LOCAL_GROUPS_TOPIC, OFFSETS_TOPIC, SCHEMAS_TOPIC, SHARE_STATE_TOPIC, is_internal_topic,
};
use std::ops::Range;

const REASON: &str = "the source of the cluster link may not have these records";

impl DataLink {
    /// Sets aside the records from `from` on.
    pub(super) async fn set_aside(
        &self,
        assigned: &Assigned,
        at: MirrorPosition,
        from: i64,
    ) -> Result<(), Problem> {
        // The download can take long, so it precedes every change.
        download(&self.context, assigned, at, from).await?;
        let guard = assigned.truncation.clone().lock_owned().await;
        let (context, assigned) = (self.context.clone(), assigned.clone());
        // It has its own task, because a worker is cancelled whenever its assignment changes.
        let task = base::spawn(async move {
            let result = truncate(&context, &assigned, at, from).await;
            drop(guard);
            result
        });
        task.await.map_err(|error| Problem::Transient(error.to_string()))?
    }

    /// Whether this cluster may have stored positions in a released partition.
    fn may_have_positions(&self, assigned: &Assigned, link: &LinkView) -> bool {
        let (view, topic) = (self.view(), &**assigned.partition.topic());
        let offsets_topic = if link.copies_coordinators { LOCAL_GROUPS_TOPIC } else { OFFSETS_TOPIC };
        assigned.conditions.is_released
            && !is_internal_topic(topic)
            && topic != SCHEMAS_TOPIC
            && [offsets_topic, SHARE_STATE_TOPIC].iter().any(|name| view.topic(name).is_some())
    }

    /// Fails if the records of a partition cannot be replaced safely, because the cluster records no cuts yet.
    pub(super) fn require_cuts(&self, assigned: &Assigned, link: &LinkView) -> Result<(), Problem> {
        if self.may_have_positions(assigned, link) && !self.view().records_cuts(assigned.partition.topic()) {
            let reason = "replacing records that groups may have read needs every node at this release; finish the upgrade";
            return Err(Problem::Stopped(reason.to_owned()));
        }
        Ok(())
    }

    /// Whether the partition needs a cut before it is fetched.
    pub(super) fn lacks_cut(&self, assigned: &Assigned, link: &LinkView) -> bool {
        let (view, partition, epoch) = (self.view(), &assigned.partition, assigned.conditions.leader_epoch);
        let state = view.partition(partition.topic(), partition.index());
        let is_recorded = state.is_some_and(|it| it.evidence.cuts.has_epoch(epoch))
            && assigned.progress.lock().truncated_in != Some(epoch);
        !is_recorded && self.may_have_positions(assigned, link) && view.records_cuts(partition.topic())
    }
}

/// Copies the records from `from` on that are only in the bucket to `.set-aside` files, except those that an earlier call has copied.
async fn download(
    context: &LinkContext,
    assigned: &Assigned,
    at: MirrorPosition,
    from: i64,
) -> Result<(), Problem> {
    let partition = &assigned.partition;
    let only_uploaded = from.max(partition.log_start_offset())..partition.log().log_start_offset();
    let remaining = remaining(&only_uploaded, &assigned.progress.lock().downloaded);
    context.broker.partitions().copy_aside(partition, at, remaining).await?;
    assigned.progress.lock().downloaded = only_uploaded;
    Ok(())
}

/// The offsets of `wanted` that still have to be downloaded.
fn remaining(wanted: &Range<i64>, downloaded: &Range<i64>) -> Range<i64> {
    let start = if downloaded.contains(&wanted.start) { downloaded.end } else { wanted.start };
    start..wanted.end
}

async fn truncate(
    context: &LinkContext,
    assigned: &Assigned,
    at: MirrorPosition,
    from: i64,
) -> Result<(), Problem> {
    let (partition, partitions) = (&assigned.partition, context.broker.partitions());
    if partitions.view().link.as_ref().is_none_or(|link| !link.state.copies()) {
        return Err(Problem::Transient("the link has stopped copying".to_owned()));
    }
    // Local retention pauses in a released topic, but the bucket may have replaced a corrupt segment since the download began.
    download(context, assigned, at, from).await?;
    {
        let mut progress = assigned.progress.lock();
        (progress.truncated_in, progress.has_reached_end) = (Some(at.leader_epoch), false);
    }
    let removed = from.max(partition.log_start_offset())..at.end_offset;
    let (replica, first) = (partition.clone(), removed.start);
    let is_kept = context
        .world
        .workers
        .blocking(move || !replica.has_nothing_to_set_aside(first))
        .await
        .unwrap_or(true);
    partitions.truncate_mirror(partition, at, from, REASON).await?;
    assigned.progress.lock().downloaded = 0..0;
    if is_kept {
        note_set_aside(assigned, removed, REASON);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_download_has_only_the_segments_that_have_left_the_disk_since() {
        assert_eq!(remaining(&(2..10), &(0..0)), 2..10);
        assert!(remaining(&(2..10), &(2..10)).is_empty());
        assert_eq!(remaining(&(2..15), &(2..10)), 10..15);
        // The log start offset has risen too.
        assert_eq!(remaining(&(5..15), &(2..10)), 10..15);
        assert_eq!(remaining(&(12..15), &(2..10)), 12..15);
    }

    #[test]
    fn an_earlier_divergence_is_downloaded_from_its_start() {
        assert_eq!(remaining(&(0..10), &(2..10)), 0..10);
    }
}
