//! Sets the diverging records of a copy aside, and lowers the offsets of this cluster's groups to match.
//!
//! Invariants: the offsets are lowered before the log is truncated, so no group skips a record. A pause or a failover does not come
//! between the two, which would make the groups repeat records that remain.
//! Tested in `testing/sim/regressions/local-offset-in-a-fail-back-of-a-tiered-topic.steps`.
use super::DataLink;
use super::comparison::note_set_aside;
use super::replica::{Assigned, Problem};
use crate::LinkContext;
use broker::MirrorPosition;
use std::time::Duration;

const REASON: &str = "the source of the cluster link does not have these records";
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
    let downloaded = assigned.progress.lock().downloaded.clone();
    let start = if downloaded.contains(&only_uploaded.start) { downloaded.end } else { only_uploaded.start };
    context.broker.partitions().copy_aside(partition, at, start..only_uploaded.end).await?;
    assigned.progress.lock().downloaded = only_uploaded;
    Ok(())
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
    // Local retention may have deleted further segments since the download began.
    download(context, assigned, at, from).await?;
    {
        let mut progress = assigned.progress.lock();
        (progress.is_truncated, progress.has_reached_end) = (true, false);
    }
    let removed = from.max(partition.log_start_offset())..at.end_offset;
    partitions.truncate_mirror(partition, at, from, REASON).await?;
    assigned.progress.lock().downloaded = 0..0;
    note_set_aside(assigned, removed, REASON);
    Ok(())
}
