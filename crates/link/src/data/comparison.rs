//! Checks that a local log is a prefix of the source's, after every leader change on either side and every failed request.
//!
//! Leader epochs show where the logs diverge. The last batch is compared too, because a source can lack real epochs or repeat one
//! after a restore. Invariant: diverging records are removed only from a released topic, and are set aside.
use super::DataLink;
use super::leader::{Connection, EARLIEST};
use super::replica::{Assigned, Problem};
use broker::MirrorPosition;
use client::Error;
use controller::link::{LinkState, LinkView};
use controller::view::is_coordinator_topic;
use futures_util::future::try_join3;
use log::{BatchHeader, may_be_same_batch};

/// The offsets of a partition at the source.
#[derive(Clone, Copy)]
struct SourceLog {
    start: i64,
    high_watermark: i64,
    end: i64,
    /// Its latest epoch up to that of the last local record, and the end of that epoch.
    epoch_end: Option<(i32, i64)>,
}

impl DataLink {
    /// Compares the partitions with the source in two round trips. Those that may be fetched become compared.
    pub(super) async fn compare(
        &self,
        connection: &Connection,
        link: &LinkView,
        all: &[Assigned],
    ) -> Result<(), Error> {
        let positions: Vec<_> = all.iter().map(Assigned::position).collect();
        let last_epoch =
            |it: &Assigned| it.partition.last_record_epoch().unwrap_or(-1).min(it.conditions.source_epoch);
        let (starts, ends, epoch_ends) = try_join3(
            connection.offsets(all, EARLIEST),
            connection.ends(all),
            connection.epoch_ends(all, last_epoch),
        )
        .await?;
        let (mut last_batches, mut logs) = (Vec::new(), Vec::new());
        for (index, (assigned, at)) in all.iter().zip(positions).enumerate() {
            let outcome = async {
                let (high_watermark, end) = ends[index]?;
                let source =
                    SourceLog { start: starts[index]?, high_watermark, end, epoch_end: epoch_ends[index]? };
                let common_end = common_end(assigned, link, at, source);
                if common_end < at.end_offset {
                    return self.handle_divergence(assigned, at, common_end).await;
                }
                let last = self.local_header(assigned, at.end_offset - 1).await?;
                self.estimate_age(assigned, link, last);
                let Some(last) = last.filter(|_| source.start < at.end_offset) else {
                    return self.handle_prefix(assigned, link, at, source).await;
                };
                last_batches.push((assigned.clone(), last));
                logs.push((at, source));
                Ok(())
            };
            outcome.await.unwrap_or_else(|problem| self.back_off(assigned, problem));
        }
        let headers = connection.headers(&last_batches).await?;
        for (((assigned, local), (at, source)), header) in last_batches.iter().zip(logs).zip(headers) {
            let is_same =
                if is_written_back(assigned, link) { may_be_written_back } else { may_be_same_batch };
            let outcome = match header {
                Ok(Some(header)) if !is_same(local, &header) => {
                    let epoch_start = assigned.partition.log().writer_start(local.base_offset);
                    self.handle_divergence(assigned, at, epoch_start).await
                }
                Ok(_) => self.handle_prefix(assigned, link, at, source).await,
                Err(code) => Err(code.into()),
            };
            outcome.unwrap_or_else(|problem| self.back_off(assigned, problem));
        }
        Ok(())
    }

    /// A new leader does not know when the copy was last complete, and assumes the time of its last batch.
    fn estimate_age(&self, assigned: &Assigned, link: &LinkView, last: Option<BatchHeader>) {
        let mut progress = assigned.progress.lock();
        let Some(last) = last else { return progress.is_first_copy = true };
        let earliest_ms = if link.is_failback { 0 } else { link.started_ms };
        let age_ms = self.broker.world().clock.wall_ms().saturating_sub(last.max_timestamp.max(earliest_ms));
        progress.complete_ms.get_or_insert(self.now_ms() - age_ms.max(0));
    }

    /// Stops the partition, or sets aside its records from `offset` on. The rest is then compared again.
    async fn handle_divergence(
        &self,
        assigned: &Assigned,
        at: MirrorPosition,
        offset: i64,
    ) -> Result<(), Problem> {
        {
            let mut progress = assigned.progress.lock();
            progress.cancel_deletions();
            progress.source_end = None;
        }
        let (partition, last) = (&assigned.partition, at.end_offset - 1);
        if !assigned.conditions.is_released {
            return Err(Problem::Stopped(format!(
                "the source has truncated or replaced records between offsets {offset} and {last}; the copy keeps them until \
                 `zoolog link release {}` sets them aside",
                partition.topic()
            )));
        }
        let reason = "the source of the cluster link does not have these records";
        let first = offset.max(partition.log_start_offset());
        assigned.progress.lock().is_truncated = true;
        self.broker.partitions().truncate_mirror(partition, at, offset, reason).await?;
        note_set_aside(assigned, first..at.end_offset, reason);
        Ok(())
    }

    /// Sets aside the whole log and continues at `offset`.
    pub(super) async fn restart(
        &self,
        assigned: &Assigned,
        at: MirrorPosition,
        offset: i64,
        reason: &str,
    ) -> Result<(), Problem> {
        let start = assigned.partition.log().log_start_offset();
        {
            let mut progress = assigned.progress.lock();
            (progress.compared, progress.is_truncated) = (None, true);
        }
        self.broker.partitions().restart_mirror(&assigned.partition, at, offset, reason).await?;
        note_set_aside(assigned, start..at.end_offset, reason);
        Ok(())
    }

    /// Lets a partition continue whose log does not contradict the source's.
    async fn handle_prefix(
        &self,
        assigned: &Assigned,
        link: &LinkView,
        at: MirrorPosition,
        source: SourceLog,
    ) -> Result<(), Problem> {
        let partition = &assigned.partition;
        let must_wait = {
            let mut progress = assigned.progress.lock();
            progress.source_end = Some(source.high_watermark);
            progress.note_source_start(source.start, self.now_ms(), delete_delay_ms(assigned, link));
            progress.is_truncated || assigned.conditions.is_released
        };
        // A follower that missed a truncation could keep other records with the same offsets and epoch.
        if must_wait && !partition.is_fully_replicated() {
            return Err(Problem::Transient("the ISR has not replicated the local log".to_owned()));
        }
        self.follow_start(assigned, link).await?;
        if source.start > at.end_offset {
            let (first, last) = (at.end_offset, source.start - 1);
            if partition.log_start_offset() < at.end_offset {
                return Err(Problem::Stopped(format!(
                    "the source deleted offsets {first} to {last} before they were copied; the copy keeps its older records \
                     until the delete delay has passed or `zoolog link release {}` deletes them",
                    partition.topic()
                )));
            }
            tracing::info!(%partition, first, last, "the source has deleted these offsets; the copy starts after them");
            return self.restart(assigned, at, source.start, "the source has deleted these records").await;
        }
        let mut progress = assigned.progress.lock();
        (progress.compared, progress.is_truncated) = (Some(assigned.conditions), false);
        if source.high_watermark <= at.end_offset {
            progress.clear_problem();
        }
        Ok(())
    }

    /// Deletes the records that the source deleted at least the delete delay ago.
    pub(super) async fn follow_start(&self, assigned: &Assigned, link: &LinkView) -> Result<(), Problem> {
        let partition = &assigned.partition;
        let start = assigned.progress.lock().due_start(self.now_ms(), delete_delay_ms(assigned, link));
        if start.min(partition.high_watermark()) > partition.log_start_offset() {
            self.broker
                .partitions()
                .raise_mirror_start(partition, assigned.conditions.leader_epoch, start)
                .await?;
        }
        Ok(())
    }
}

/// How long the copy keeps records that the source has deleted. Only a standby does, and not for the repartition topics that
/// Kafka Streams purges within seconds.
pub(super) fn delete_delay_ms(assigned: &Assigned, link: &LinkView) -> i64 {
    let is_standby = link.fallback_state.filter(|_| link.state == LinkState::Switching).unwrap_or(link.state)
        == LinkState::Following;
    match is_standby
        && !assigned.conditions.is_released
        && !assigned.partition.topic().ends_with("-repartition")
    {
        true => i64::try_from(link.delete_delay_ms).unwrap_or(i64::MAX),
        false => 0,
    }
}

/// The offset up to which the end offsets and leader epochs allow both logs to be equal.
fn common_end(assigned: &Assigned, link: &LinkView, at: MirrorPosition, source: SourceLog) -> i64 {
    let end = at.end_offset.min(source.end);
    let Some((epoch, source_end)) = source.epoch_end.filter(|_| !is_written_back(assigned, link)) else {
        return end;
    };
    match assigned.partition.log().end_offset_for_epoch(epoch) {
        (_, own_end @ 0..) => end.min(source_end).min(own_end),
        _ => end.min(source_end),
    }
}

/// Whether the log has records that were written back, and so has higher leader epochs than the source's.
fn is_written_back(assigned: &Assigned, link: &LinkView) -> bool {
    link.demotions > 0
        && !is_coordinator_topic(assigned.partition.topic())
        && assigned.partition.last_record_epoch() > Some(assigned.conditions.source_epoch)
}

/// Whether the source's batch can be the result of writing the local one back. The source builds markers itself, and may set
/// the timestamp or change the compression.
pub(super) fn may_be_written_back(local: &BatchHeader, source: &BatchHeader) -> bool {
    let is_rebuilt = source.is_control() || source.is_log_append_time() || source.codec() != local.codec();
    may_be_same_batch(local, &BatchHeader { crc: if is_rebuilt { local.crc } else { source.crc }, ..*source })
}

fn note_set_aside(assigned: &Assigned, offsets: std::ops::Range<i64>, reason: &str) {
    if offsets.is_empty() || assigned.partition.is_replaced_by_demotion() {
        return;
    }
    let mut progress = assigned.progress.lock();
    // A divergence can take several steps, each of which ends where the previous one began.
    let earlier = progress.set_aside_offsets.clone();
    progress.set_aside_offsets =
        offsets.start..if earlier.start == offsets.end { earlier.end } else { offsets.end };
    let (first, last) = (offsets.start, progress.set_aside_offsets.end - 1);
    let directory = assigned.partition.log().dir().display();
    progress.set_aside =
        Some(format!("offsets {first} to {last} are in .set-aside files in {directory}: {reason}"));
}
