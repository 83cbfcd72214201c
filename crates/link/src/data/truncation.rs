//! Sets the diverging records of a copy aside, and lowers the offsets of this cluster's groups to match.
//!
//! Invariants: the offsets are lowered before the log is truncated, so no group skips a record. A pause or a failover does not come
//! between the two, which would make the groups repeat records that remain.
//! Tested in `testing/sim/regressions/local-offset-in-a-fail-back-of-a-tiered-topic.steps` and
//! `testing/sim/regressions/local-retention-during-a-fail-back.steps`.
use super::DataLink;
use super::comparison::note_set_aside;
use super::replica::{Assigned, Problem};
use crate::LinkContext;
use broker::MirrorPosition;
use std::ops::Range;
use std::time::Duration;

const REASON: &str = "the source of the cluster link may not have these records";
/// How long a failover waits for the truncations that have begun.
const FINISH_TIMEOUT: Duration = Duration::from_secs(3);

impl DataLink {
    /// Sets aside the records from `from` on. Groups return to `replaced_from`.
    pub(super) async fn set_aside(
        &self,
        assigned: &Assigned,
        at: MirrorPosition,
        from: i64,
        replaced_from: i64,
    ) -> Result<(), Problem> {
        // The download can take long, so it precedes every change.
        download(&self.context, assigned, at, from).await?;
        let guard = assigned.truncation.clone().lock_owned().await;
        let (context, assigned) = (self.context.clone(), assigned.clone());
        // It has its own task, because a worker is cancelled whenever its assignment changes.
        let task = base::spawn(async move {
            let result = lower_and_truncate(&context, &assigned, at, from, replaced_from).await;
            drop(guard);
            result
        });
        task.await.map_err(|error| Problem::Transient(error.to_string()))?
    }

    /// Whether a truncation at `from` removes the whole log. See [`log::Log::truncation_invalidates_compaction`].
    pub(super) async fn invalidates_compaction(
        &self,
        assigned: &Assigned,
        from: i64,
    ) -> Result<bool, Problem> {
        let log = assigned.partition.log().clone();
        let check = self.broker.world().workers.blocking(move || log.truncation_invalidates_compaction(from));
        check.await.map_err(|error| Problem::Transient(error.to_string()))
    }

    /// Waits for the truncations that have begun, while the partitions are still mirrors.
    pub(crate) async fn finish_truncations(&self) {
        let (_, replicas) = self.led_replicas();
        let finished = async {
            for replica in replicas.iter() {
                drop(replica.truncation.lock().await);
            }
        };
        if tokio::time::timeout(FINISH_TIMEOUT, finished).await.is_err() {
            tracing::warn!("the failover interrupts a truncation, so groups can read records again");
        }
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

async fn lower_and_truncate(
    context: &LinkContext,
    assigned: &Assigned,
    at: MirrorPosition,
    from: i64,
    replaced_from: i64,
) -> Result<(), Problem> {
    let (partition, partitions) = (&assigned.partition, context.broker.partitions());
    let link = partitions.view().link.clone().filter(|link| link.state.copies());
    let link = link.ok_or_else(|| Problem::Transient("the link has stopped copying".to_owned()))?;
    let lowered =
        crate::local_groups::lower(context, &link, partition.topic(), partition.index(), replaced_from);
    lowered.await.map_err(Problem::Transient)?;
    // Local retention pauses in a released topic, but the bucket may have replaced a corrupt segment since the download began.
    download(context, assigned, at, from).await?;
    {
        let mut progress = assigned.progress.lock();
        (progress.is_truncated, progress.has_reached_end) = (true, false);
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
