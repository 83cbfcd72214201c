//! Compares each local log with the source's, after every leader change on either side and every failed request, and executes the
//! decision of [`crate::follower::CopyState::next`].
//!
//! Invariants: diverging records are removed only from a released topic, and are set aside. A release does not cover what the
//! source does later, however long it takes to apply.
use super::DataLink;
use super::gaps::{hold_expiry, stop_at_gap};
use super::replica::{Assigned, Problem};
use crate::follower::{Action, Connection, CopyEvent, CopyLog, Evidence, Release};
use broker::{Cursor, MirrorPosition, RequiredRole};
use client::Error;
use controller::link::{LinkState, LinkView};
use controller::view::is_coordinator_topic;
use ensemble::{Timeline, epoch_after_revert};
use kafka_wire::messages::MetadataRequest;
use kafka_wire::messages::metadata::MetadataRequestTopic;
use log::BatchHeader;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use uuid::Uuid;

const NOT_REPLICATED: &str = "the ISR has not replicated the local log";
/// The size of one read in the search for an unexpired batch.
const SEARCH_BYTES: usize = 1 << 20;
/// How far the source's clock may be behind this cluster's.
const CLOCK_MARGIN_MS: i64 = 300_000;

/// The result of one comparison of a partition.
type Examined = Result<Evidence, Problem>;

/// What became of a decision.
enum Executed {
    Done,
    /// The partition is compared again once it has a cut.
    NeedsCut,
}

impl DataLink {
    /// Compares the partitions with the source in two round trips, or more before records may be removed. Those that may be fetched
    /// become compared.
    pub(super) async fn compare(
        &self,
        connection: &Connection,
        link: &LinkView,
        all: &[Assigned],
    ) -> Result<(), Error> {
        for assigned in all {
            drop(assigned.truncation.lock().await);
        }
        let whole: Vec<_> = all.iter().map(|it| (it, it.position().end_offset)).collect();
        let results = self.examine(connection, link, &whole).await?;
        let prefixes = self.examine_prefixes(connection, link, all, results.clone()).await?;
        // The expired end precedes the first fetch of an empty copy.
        let begins =
            |evidence: &Evidence| evidence.copy.is_empty() && evidence.copy.end < evidence.high_watermark;
        let empty = all.iter().zip(&results).filter(|(_, it)| it.as_ref().is_ok_and(begins));
        let empty: Vec<&Assigned> = empty.map(|(assigned, _)| assigned).collect();
        let expired_ends = hold_expiry(connection, link, &empty).await?;
        let mut expired_ends: BTreeMap<_, _> = empty.iter().map(|it| it.key()).zip(expired_ends).collect();
        let mut names = BTreeSet::new();
        for (assigned, evidence) in all.iter().zip(&results) {
            if evidence.as_ref().is_ok_and(|it| needs_topic_id(assigned, it)) {
                names.insert(&**assigned.partition.topic());
            }
        }
        let topic_ids = read_topic_ids(connection, &names).await?;
        let mut without_cut = Vec::new();
        for ((assigned, evidence), prefix) in all.iter().zip(results).zip(prefixes) {
            if evidence.as_ref().is_ok_and(|it| needs_topic_id(assigned, it))
                && !topic_ids.contains(&assigned.conditions.source_id)
            {
                base::mark!("link.compared_with_another_topic");
                let reason = "the source has deleted or recreated the topic";
                self.back_off(assigned, Problem::Transient(reason.to_owned()));
                continue;
            }
            let expired_end = expired_ends.remove(&assigned.key()).unwrap_or(Ok(None));
            let outcome = async { self.execute(assigned, link, evidence?, &prefix?, expired_end?).await };
            match outcome.await {
                Ok(Executed::Done) => {}
                Ok(Executed::NeedsCut) => without_cut.push(assigned),
                Err(problem) => self.back_off(assigned, problem),
            }
        }
        // A cut begins a leader epoch, which restarts this worker.
        for assigned in without_cut {
            self.broker.partitions().request_cut(&assigned.partition, assigned.conditions.leader_epoch);
            assigned.back_off(Problem::Transient("its cut is not recorded yet".to_owned()), self.now_ms());
        }
        Ok(())
    }

    /// The evidence about each copy's records below an offset.
    async fn examine(
        &self,
        connection: &Connection,
        link: &LinkView,
        all: &[(&Assigned, i64)],
    ) -> Result<Vec<Examined>, Error> {
        let (mut problems, mut copies) = (Vec::new(), Vec::new());
        for &(assigned, end) in all {
            let described = self.describe(assigned, link, end).await;
            problems.push(described.map(|copy| copies.push(copy)).err());
        }
        let results = if copies.is_empty() { Vec::new() } else { connection.examine(&copies).await? };
        let mut results = results.into_iter().map(|result| result.map_err(Problem::from));
        Ok(problems.into_iter().filter_map(|problem| problem.map(Err).or_else(|| results.next())).collect())
    }

    /// Repeats each comparison that would set records aside for the records that it would keep, until these match the source's or
    /// none is left. Returns the last evidence about each copy. This cannot follow the truncation, which can remove the whole copy.
    async fn examine_prefixes(
        &self,
        connection: &Connection,
        link: &LinkView,
        all: &[Assigned],
        mut results: Vec<Examined>,
    ) -> Result<Vec<Examined>, Error> {
        loop {
            let (mut indexes, mut prefixes) = (Vec::new(), Vec::new());
            for (index, (assigned, result)) in all.iter().zip(&results).enumerate() {
                if let Ok(evidence) = result
                    && let Some(end) = evidence.unconfirmed_end(release(assigned, link, evidence.source.end))
                {
                    indexes.push(index);
                    prefixes.push((assigned, end));
                }
            }
            if prefixes.is_empty() {
                return Ok(results);
            }
            let examined = self.examine(connection, link, &prefixes).await?;
            for (index, result) in indexes.into_iter().zip(examined) {
                results[index] = result;
            }
        }
    }

    /// The batches of a copy that end at or before `end`.
    async fn describe<'a>(
        &self,
        assigned: &'a Assigned,
        link: &LinkView,
        mut end: i64,
    ) -> Result<CopyLog<'a>, Problem> {
        let partition = &assigned.partition;
        let mut last_batch = self.local_header(assigned, end - 1).await?;
        if let Some(split) = last_batch.filter(|it| it.next_offset() > end) {
            end = split.base_offset.max(partition.log_start_offset());
            last_batch = self.local_header(assigned, end - 1).await?;
        }
        self.estimate_age(assigned, link, last_batch);
        let last_epoch = partition.epoch_at(end - 1);
        Ok(CopyLog {
            target: assigned.target(),
            log: partition.log(),
            offsets: partition.log_start_offset()..end,
            epochs: partition.leader_epochs(),
            last_epoch,
            last_batch,
            is_written_back: is_written_back(assigned, link, last_epoch),
            matched_epoch: matched_epoch(assigned, link),
        })
    }

    /// A new leader does not know when the copy was last complete, and assumes the time of its last batch.
    fn estimate_age(&self, assigned: &Assigned, link: &LinkView, last: Option<BatchHeader>) {
        let Some(last) = last else { return };
        let earliest_ms = if link.is_failback { 0 } else { link.started_ms };
        let age_ms = self.broker.world().clock.wall_ms().saturating_sub(last.max_timestamp.max(earliest_ms));
        assigned.progress.lock().complete_ms.get_or_insert(self.now_ms() - age_ms.max(0));
    }

    /// `evidence` is about the whole copy, and `prefix` is the result of [`DataLink::examine_prefixes`].
    async fn execute(
        &self,
        assigned: &Assigned,
        link: &LinkView,
        mut evidence: Evidence,
        prefix: &Evidence,
        expired_end: Option<i64>,
    ) -> Result<Executed, Problem> {
        let release = release(assigned, link, evidence.source.end.min(prefix.source.end));
        let is_first_match = assigned.progress.lock().released_match != Some(assigned.conditions);
        evidence.is_suspect = is_first_match
            && !evidence.copy.is_empty()
            && (assigned.conditions.is_recopied
                || (release == Release::FailBack && Box::pin(self.has_holes(assigned)).await?));
        let (partition, evidence @ Evidence { copy, source, .. }) = (&assigned.partition, &evidence);
        let at = MirrorPosition { end_offset: copy.end, ..assigned.position() };
        let (now, stored_complete_ms) =
            (self.baseline(assigned, expired_end), self.stored_complete_ms(assigned, link));
        let event = CopyEvent::Compared { evidence, prefix, release, now, stored_complete_ms };
        let action = assigned.progress.lock().apply(event);
        self.note_source(assigned, link, evidence, &action)?;
        if !matches!(action, Action::SetAside { .. }) {
            assigned.progress.lock().downloaded = 0..0;
        }
        let done = match action {
            Action::Fetch { .. } if self.lacks_cut(assigned, link) => return Ok(Executed::NeedsCut),
            Action::Stop { from } => {
                base::mark!("link.partition_diverged");
                Err(Problem::Stopped(format!(
                    "the source has truncated or replaced records between offsets {from} and {}; the copy keeps them until \
                     `zoolog link release {}` sets them aside",
                    copy.end - 1,
                    partition.topic()
                )))
            }
            Action::StopAtGap => {
                self.follow_start(assigned, link).await?;
                Err(stop_at_gap(assigned))
            }
            Action::Delete => {
                base::mark!("link.first_copy_overtaken");
                Ok(self.broker.partitions().raise_mirror_start(partition, at.leader_epoch, copy.end).await?)
            }
            Action::SetAside { from } => {
                base::mark!("link.records_set_aside");
                debug_assert!(assigned.conditions.is_released);
                self.require_cuts(assigned, link)?;
                if let Action::Fetch { save } = prefix.decide(release) {
                    // The truncation can discard the remote log.
                    let only_uploaded = save.start..save.end.min(partition.log().log_start_offset());
                    self.save(assigned, at, only_uploaded).await?;
                }
                self.set_aside(assigned, at, from).await
            }
            Action::AwaitDeletion => {
                base::mark!("link.copy_overtaken");
                self.follow_start(assigned, link).await?;
                if partition.log_start_offset() >= copy.end {
                    return Ok(Executed::Done);
                }
                let cause = if source.start > copy.end {
                    format!(
                        "the source deleted offsets {} to {} before they were copied",
                        copy.end,
                        source.start - 1
                    )
                } else {
                    base::mark!("link.deleted_records_may_differ");
                    format!(
                        "the source has deleted offsets {} to {}, and may have replaced those records before that, as in a restore",
                        copy.start,
                        copy.end - 1
                    )
                };
                Err(Problem::Stopped(format!(
                    "{cause}; the copy keeps its older records until the delete delay has passed or \
                     `zoolog link release {}` deletes them",
                    partition.topic()
                )))
            }
            Action::Restart => {
                debug_assert!(copy.is_empty() || assigned.conditions.is_released);
                if source.start < copy.start {
                    self.require_cuts(assigned, link)?;
                    base::mark!("link.copied_again_from_start");
                }
                tracing::info!(%partition, ?copy, source.start, "the copy continues at the source's log start offset");
                let reason =
                    "the source of the cluster link has earlier records, so the partition is copied again";
                self.restart(assigned, at, source.start, reason).await?;
                assigned.progress.lock().saved_end = 0;
                Ok(())
            }
            Action::Fetch { save } => {
                self.save(assigned, at, save).await?;
                self.follow_start(assigned, link).await?;
                if let Some(expired_end) = expired_end.filter(|end| *end != partition.log().expired_end()) {
                    let partition = partition.clone();
                    let adopted = self
                        .broker
                        .world()
                        .workers
                        .blocking(move || partition.adopt_expired_end(at, expired_end));
                    adopted.await.map_err(|error| Problem::Transient(error.to_string()))??;
                }
                partition.set_matches_source();
                let mut progress = assigned.progress.lock();
                (progress.compared, progress.truncated_in) = (Some(assigned.conditions), None);
                progress.released_match = Some(assigned.conditions).filter(|it| it.is_released);
                progress.matched_epoch = Some(assigned.conditions.source_epoch);
                if evidence.high_watermark <= copy.end {
                    progress.clear_problem();
                }
                Ok(())
            }
        };
        done.map(|()| Executed::Done)
    }

    /// When the link has stored that the copy was complete, in monotonic milliseconds.
    fn stored_complete_ms(&self, assigned: &Assigned, link: &LinkView) -> Option<i64> {
        let topic = link.topics.get(assigned.partition.topic())?;
        let time_ms = link.complete_copy.filter(|it| it.covers(topic))?.time_ms;
        let age_ms = self.broker.world().clock.wall_ms().saturating_sub(time_ms);
        (age_ms >= 0).then(|| self.now_ms() - age_ms)
    }

    /// Records the source's offsets, unless they refer to other records. Fails while the log must not change yet.
    fn note_source(
        &self,
        assigned: &Assigned,
        link: &LinkView,
        evidence: &Evidence,
        action: &Action,
    ) -> Result<(), Problem> {
        let must_wait = {
            let mut progress = assigned.progress.lock();
            if matches!(action, Action::Stop { .. } | Action::SetAside { .. }) {
                progress.cancel_deletions();
                progress.source_end = None;
                return Ok(());
            }
            let (mut seen_ms, delay_ms) = (self.now_ms(), delete_delay_ms(assigned, link));
            if matches!(action, Action::Restart | Action::Delete) {
                // The first batch can start earlier, with records that the source deleted before the copy had them.
                progress.cancel_deletions();
                seen_ms = seen_ms.saturating_sub(delay_ms);
            }
            progress.source_end = Some(evidence.high_watermark);
            progress.limit_deletions(evidence.source.start);
            progress.note_source_start(evidence.source.start, seen_ms, delay_ms);
            progress.truncated_in.is_some() || assigned.conditions.is_released
        };
        // A follower that missed a truncation could keep other records with the same offsets and epoch.
        if must_wait && !assigned.partition.is_fully_replicated() {
            return Err(Problem::Transient(NOT_REPLICATED.to_owned()));
        }
        Ok(())
    }

    /// Copies records that only this cluster has to `.set-aside` files, unless all of them have expired.
    async fn save(
        &self,
        assigned: &Assigned,
        at: MirrorPosition,
        offsets: Range<i64>,
    ) -> Result<(), Problem> {
        let offsets = offsets.start.max(assigned.progress.lock().saved_end)..offsets.end;
        if offsets.is_empty() {
            return Ok(());
        }
        if self.has_unexpired_batch(assigned, offsets.clone()).await? {
            base::mark!("link.earlier_records_saved");
            self.broker.partitions().copy_aside(&assigned.partition, at, offsets.clone()).await?;
            note_set_aside(
                assigned,
                offsets.clone(),
                "the source of the cluster link does not have these records",
            );
        }
        assigned.progress.lock().saved_end = offsets.end;
        Ok(())
    }

    /// Whether `retention.ms` keeps a batch at these offsets. Timestamps need not rise with offsets, so it can be any of them.
    async fn has_unexpired_batch(&self, assigned: &Assigned, offsets: Range<i64>) -> Result<bool, Problem> {
        let (partition, world, view) = (&assigned.partition, self.broker.world(), self.view());
        let Some(topic) = view.topic(partition.topic()) else { return Ok(true) };
        let (role, now_ms) = (RequiredRole::Leader(assigned.conditions.leader_epoch), world.clock.wall_ms());
        let mut cursor = Cursor::new(partition, offsets, role, world.workers);
        while let Some(read) = cursor.read(SEARCH_BYTES).await? {
            if read.batches.iter().any(|it| !crate::verify::is_expired(&topic.config, it.header(), now_ms)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Sets aside the whole log and continues at `offset`.
    async fn restart(
        &self,
        assigned: &Assigned,
        at: MirrorPosition,
        offset: i64,
        reason: &str,
    ) -> Result<(), Problem> {
        let start = assigned.partition.log().log_start_offset();
        {
            let mut progress = assigned.progress.lock();
            (progress.compared, progress.has_reached_end) = (None, false);
            progress.truncated_in = Some(at.leader_epoch);
        }
        self.broker.partitions().restart_mirror(&assigned.partition, at, offset, reason).await?;
        if !is_coordinator_topic(assigned.partition.topic()) {
            note_set_aside(assigned, start..at.end_offset, reason);
        }
        Ok(())
    }

    /// Deletes the records that the source deleted at least the delete delay ago, or before an operator's release.
    pub(super) async fn follow_start(&self, assigned: &Assigned, link: &LinkView) -> Result<(), Problem> {
        let partition = &assigned.partition;
        let released =
            link.topics.get(partition.topic()).map_or(0, |it| it.released_start(partition.index()));
        let start = {
            let mut progress = assigned.progress.lock();
            let due = progress.due_start(self.now_ms(), delete_delay_ms(assigned, link));
            due.max(released.min(progress.source_start()))
        };
        if start.min(partition.high_watermark()) > partition.log_start_offset() {
            self.broker
                .partitions()
                .raise_mirror_start(partition, assigned.conditions.leader_epoch, start)
                .await?;
        }
        Ok(())
    }
}

/// Whether the evidence can remove records although no batch shows that it is about the copied topic. The requests of a comparison
/// identify a topic only by its name, and a recreated topic can have the same leader epoch.
fn needs_topic_id(assigned: &Assigned, Evidence { copy, source, .. }: &Evidence) -> bool {
    let deletes_all = source.start > copy.start && source.start >= copy.end;
    !assigned.conditions.source_id.is_nil() && (assigned.conditions.is_released || deletes_all)
}

/// The IDs that the topics have now, according to the broker that was compared.
async fn read_topic_ids(connection: &Connection, names: &BTreeSet<&str>) -> Result<BTreeSet<Uuid>, Error> {
    if names.is_empty() {
        return Ok(BTreeSet::new());
    }
    let mut topics = Vec::new();
    for &name in names {
        topics.push(MetadataRequestTopic { name: Some(name.into()), ..Default::default() });
    }
    let request =
        MetadataRequest { topics: Some(topics), allow_auto_topic_creation: false, ..Default::default() };
    Ok(connection.send(request).await?.topics.iter().map(|it| it.topic_id).collect())
}

/// The release that applies to a partition whose log ends at `source_end` at the source.
fn release(assigned: &Assigned, link: &LinkView, source_end: i64) -> Release {
    let (partition, conditions) = (&assigned.partition, assigned.conditions);
    match link.topics.get(partition.topic()).filter(|it| it.is_released && conditions.is_released) {
        None => Release::None,
        Some(topic) if topic.is_failback => {
            // The first match has saved what the source may never have had. Its later deletions are ordinary ones.
            let has_matched = assigned.progress.lock().released_match == Some(conditions);
            if has_matched { Release::Operator } else { Release::FailBack }
        }
        Some(topic) if topic.is_release_outdated(partition.index(), conditions.source_epoch, source_end) => {
            base::mark!("link.release_is_outdated");
            Release::None
        }
        Some(_) => Release::Operator,
    }
}

/// How long the copy keeps records that the source has deleted. Only a standby does, and not for the repartition topics that
/// Kafka Streams purges within seconds.
pub(super) fn delete_delay_ms(assigned: &Assigned, link: &LinkView) -> i64 {
    let is_standby = link.fallback_state.filter(|_| link.state == LinkState::Switching).unwrap_or(link.state)
        == LinkState::Following;
    let topic = assigned.partition.topic();
    let is_skipped =
        assigned.conditions.is_released && link.topics.get(topic).is_some_and(|it| it.skips_delete_delay());
    match is_standby && !is_skipped && !topic.ends_with("-repartition") {
        true => i64::try_from(link.delete_delay_ms).unwrap_or(i64::MAX),
        false => 0,
    }
}

/// The source's leader epoch when the logs last matched. A new leader does not know it, and estimates it from the time of the last
/// complete copy. A timeline's first epoch is derived from the clock, so every timeline that began after that time is at least
/// [`Timeline::EPOCH_JUMP_MIN`] above the estimate.
fn matched_epoch(assigned: &Assigned, link: &LinkView) -> Option<i32> {
    assigned.progress.lock().matched_epoch.or_else(|| {
        let topic = link.topics.get(assigned.partition.topic())?;
        let time_ms = link.complete_copy.filter(|it| it.covers(topic))?.time_ms;
        Some(epoch_after_revert(0, time_ms.saturating_sub(CLOCK_MARGIN_MS)) - Timeline::EPOCH_JUMP_MIN)
    })
}

/// Whether the log has records that were written back, and so has higher leader epochs than the source's.
fn is_written_back(assigned: &Assigned, link: &LinkView, last_epoch: Option<i32>) -> bool {
    link.demotions > 0
        && !is_coordinator_topic(assigned.partition.topic())
        && last_epoch > Some(assigned.conditions.source_epoch)
}

pub(super) fn note_set_aside(assigned: &Assigned, offsets: Range<i64>, reason: &str) {
    if offsets.is_empty() {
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
