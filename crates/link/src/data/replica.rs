//! The progress and the status of the linked partitions that this node leads.
use super::DataLink;

use super::pipeline::Accepted;

use crate::follower::{Action, CopyEvent, CopyState, Target};
use base::Mutex;
use broker::{Cursor, CursorError, MirrorPosition, Partition, RequiredRole};
use controller::ClusterView;
use controller::link::{LinkState, LinkView, PartitionStatus};
use controller::view::is_coordinator_topic;
use kafka_wire::ErrorCode;
use log::{Batch, BatchHeader};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use uuid::Uuid;

/// A complete copy reports no lag if the source confirmed that within this time, which covers two idle fetches.
pub(crate) const CONFIRMED_MS: i64 = 2_000;
/// The backoff of a partition after a transient error.
const RETRY_BACKOFF_MS: i64 = 100;
/// How often a stopped partition is checked again, and how long a transient error lasts before it is reported.
const STOPPED_BACKOFF_MS: i64 = 3_000;
/// The number of steps in which a copy follows the source's log start offset within the delete delay.
const DELETION_STEPS: i64 = 32;

/// A partition, by its topic ID in this cluster and its index.
pub(super) type Key = (Uuid, i32);

/// The direction in which records are copied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Direction {
    pub(super) is_to_source: bool,
    /// Distinguishes two periods with the same direction.
    demotions: u32,
}

impl Direction {
    pub(super) fn of(view: &ClusterView) -> Direction {
        view.link.as_ref().map_or_else(Direction::default, |link| Direction {
            is_to_source: matches!(link.state, LinkState::Promoted | LinkState::Demoting),
            demotions: link.demotions,
        })
    }
}

/// The led replicas of one view.
#[derive(Default)]
pub(super) struct Replicas {
    view: Weak<ClusterView>,
    direction: Direction,
    all: Arc<[Arc<Replica>]>,
}

/// A linked partition that this node leads.
pub(super) struct Replica {
    pub(super) partition: Arc<Partition>,
    pub(super) progress: Mutex<Progress>,
    /// Held by the task that truncates the log.
    pub(super) truncation: Arc<tokio::sync::Mutex<()>>,
}

/// The state of both clusters in which a comparison of the logs is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Conditions {
    pub(super) leader_epoch: i32,
    /// -1 if the source has no leader epochs.
    pub(super) source_epoch: i32,
    /// Nil if the source has no topic IDs.
    pub(super) source_id: Uuid,
    pub(super) is_released: bool,
    /// See [`controller::link::LinkedTopic::is_recopied`].
    pub(super) is_recopied: bool,
}

/// A replica that is assigned to a worker.
#[derive(Clone)]
pub(super) struct Assigned {
    pub(super) replica: Arc<Replica>,
    pub(super) conditions: Conditions,
    /// See [`ClusterView::may_be_compacted`].
    pub(super) may_be_compacted: bool,
}

impl PartialEq for Assigned {
    fn eq(&self, other: &Assigned) -> bool {
        Arc::ptr_eq(&self.replica, &other.replica)
            && self.conditions == other.conditions
            && self.may_be_compacted == other.may_be_compacted
    }
}

impl std::ops::Deref for Assigned {
    type Target = Replica;

    fn deref(&self) -> &Replica {
        &self.replica
    }
}

impl Assigned {
    pub(super) fn position(&self) -> MirrorPosition {
        MirrorPosition {
            leader_epoch: self.conditions.leader_epoch,
            end_offset: self.partition.log().log_end_offset(),
        }
    }

    pub(super) fn target(&self) -> Target {
        Target {
            topic: self.partition.topic().clone(),
            index: self.partition.index(),
            leader_epoch: self.conditions.source_epoch,
            is_compacted: self.may_be_compacted,
        }
    }

    pub(super) fn is_compared(&self) -> bool {
        self.progress.lock().compared == Some(self.conditions)
    }
}

/// Why a partition makes no progress.
#[derive(Clone, Debug)]
pub(super) enum Problem {
    /// It normally ends by itself, as after a leader change.
    Transient(String),
    /// An operator may have to act.
    Stopped(String),
}

impl From<ErrorCode> for Problem {
    fn from(code: ErrorCode) -> Problem {
        let reason = format!("the source returned {code}");
        match code.is_retriable() || code == ErrorCode::OFFSET_OUT_OF_RANGE {
            true => Problem::Transient(reason),
            false => Problem::Stopped(reason),
        }
    }
}

impl From<broker::ImportError> for Problem {
    fn from(error: broker::ImportError) -> Problem {
        match error {
            broker::ImportError::Outdated | broker::ImportError::EpochAhead(_) => {
                Problem::Transient(error.to_string())
            }
            _ => Problem::Stopped(error.to_string()),
        }
    }
}

impl From<client::Error> for Problem {
    fn from(error: client::Error) -> Problem {
        Problem::Transient(error.to_string())
    }
}

impl From<CursorError> for Problem {
    fn from(error: CursorError) -> Problem {
        Problem::Transient(format!("cannot read the local log: {error}"))
    }
}

/// What a leader knows about one partition. Times are those of [`DataLink::now_ms`].
#[derive(Default)]
pub(super) struct Progress {
    /// Only [`Progress::apply`] changes it.
    state: CopyState,
    /// Set while the shorter log is known to be a prefix of the longer one.
    pub(super) compared: Option<Conditions>,
    /// The source's leader epoch when `compared` was last set.
    pub(super) matched_epoch: Option<i32>,
    /// The last value of `compared` while the topic is released. A failed fetch does not clear it.
    pub(super) released_match: Option<Conditions>,
    /// The source's high watermark.
    pub(super) source_end: Option<i64>,
    /// When this node began to lead.
    since_ms: i64,
    /// The copy has everything that the original had at this time.
    pub(super) complete_ms: Option<i64>,
    /// Whether the copy has reached an end offset of the original. Until then, `complete_ms` is at most an estimate.
    pub(super) has_reached_end: bool,
    /// An end offset that the copy has not reached, and when the original had it.
    next_end: Option<(i64, i64)>,
    /// The current problem, and since when there has been one.
    problem: Option<(Problem, i64)>,
    pub(super) retry_ms: i64,
    /// Rising log start offsets of the source, and since when they are known.
    deletions: VecDeque<(i64, i64)>,
    /// A fail-back has saved the records below this offset that the source lacks.
    pub(super) saved_end: i64,
    /// The uploaded offsets that are already in `.set-aside` files, while their truncation is retried.
    pub(super) downloaded: std::ops::Range<i64>,
    /// The leader epoch in which records were removed that followers may still have, and groups may have read.
    pub(super) truncated_in: Option<i32>,
    pub(super) set_aside: Option<String>,
    pub(super) set_aside_offsets: std::ops::Range<i64>,
    /// During a write-back, the offset below which both logs have the same records.
    pub(super) written_end: i64,
    /// The kinds of batches that the source has accepted since the last failure of the write-back.
    pub(super) accepted: Accepted,
    /// How the source's log differs after a promotion. This ends the write-back.
    pub(super) stray_write: Option<String>,
}

impl Progress {
    pub(super) fn state(&self) -> CopyState {
        self.state
    }

    /// Advances the state machine, and returns what must happen to the copy.
    pub(super) fn apply(&mut self, event: CopyEvent<'_>) -> Action {
        let action;
        (self.state, action) = self.state.next(event);
        action
    }

    /// Updates the lag: the original ended at `end` at the time `at_ms`, and the copy now ends at `copied_end`.
    pub(super) fn note_ends(&mut self, end: i64, at_ms: i64, copied_end: i64) {
        if let Some((_, reached_ms)) = self.next_end.take_if(|(next, _)| *next <= copied_end) {
            self.complete_ms = self.complete_ms.max(Some(reached_ms));
            self.apply(CopyEvent::Complete(reached_ms));
            self.has_reached_end = true;
        }
        if copied_end >= end {
            (self.complete_ms, self.next_end) = (Some(at_ms), None);
            self.apply(CopyEvent::Complete(at_ms));
            self.has_reached_end = true;
        } else {
            self.next_end.get_or_insert((end, at_ms));
        }
    }

    /// Schedules the deletion of the records below the source's log start offset.
    pub(super) fn note_source_start(&mut self, start: i64, now_ms: i64, delay_ms: i64) {
        if self.deletions.back().is_some_and(|(last, _)| *last >= start) {
            return;
        }
        let step = |ms: i64| ms / (delay_ms / DELETION_STEPS).max(1);
        self.deletions.pop_back_if(|(_, seen_ms)| step(*seen_ms) == step(now_ms));
        self.deletions.push_back((start, now_ms));
    }

    /// Cancels the deletion of the records from `start` on, which the source has again, as after a restore.
    pub(super) fn limit_deletions(&mut self, start: i64) {
        for (offset, _) in &mut self.deletions {
            *offset = start.min(*offset);
        }
    }

    /// The highest log start offset that the source has had for at least `delay_ms`.
    pub(super) fn due_start(&mut self, now_ms: i64, delay_ms: i64) -> i64 {
        let due = self.deletions.partition_point(|(_, seen_ms)| now_ms.saturating_sub(*seen_ms) >= delay_ms);
        self.deletions.drain(..due.saturating_sub(1));
        self.deletions.front().filter(|_| due > 0).map_or(0, |(start, _)| *start)
    }

    /// The source's last known log start offset.
    pub(super) fn source_start(&self) -> i64 {
        self.deletions.back().map_or(0, |(start, _)| *start)
    }

    /// Cancels the deletions, because the source's offsets no longer refer to the same records.
    pub(super) fn cancel_deletions(&mut self) {
        self.deletions.clear();
    }

    pub(super) fn clear_problem(&mut self) {
        self.problem = None;
    }
}

impl Replica {
    pub(super) fn key(&self) -> Key {
        (self.partition.topic_id(), self.partition.index())
    }

    /// Records a problem. The logs are compared again after a backoff.
    pub(super) fn back_off(&self, problem: Problem, now_ms: i64) {
        let mut progress = self.progress.lock();
        let since_ms = progress.problem.as_ref().map_or(now_ms, |(_, since_ms)| *since_ms);
        let backoff_ms = match (&problem, &progress.problem) {
            (Problem::Transient(_), _) => {
                ((now_ms - since_ms) / 4).clamp(RETRY_BACKOFF_MS, STOPPED_BACKOFF_MS)
            }
            (Problem::Stopped(_), Some((Problem::Stopped(_), _))) => STOPPED_BACKOFF_MS,
            (Problem::Stopped(reason), _) => {
                tracing::error!(partition = %self.partition, reason, "the cluster link has stopped copying a partition");
                STOPPED_BACKOFF_MS
            }
        };
        (progress.compared, progress.retry_ms) = (None, now_ms + backoff_ms);
        (progress.problem, progress.accepted) = (Some((problem, since_ms)), Accepted::default());
    }

    pub(super) fn status(&self, link: &LinkView, now_ms: i64) -> PartitionStatus {
        let (topic, log) = (self.partition.topic(), self.partition.log());
        // The offsets are read under the lock, so that those of a replaced log are not combined with the progress of the new one.
        let progress = self.progress.lock();
        let (high_watermark, end_offset) = (log.high_watermark(), log.log_end_offset());
        let problem = progress.problem.as_ref().and_then(|(problem, since_ms)| match problem {
            Problem::Transient(_) if now_ms - since_ms < STOPPED_BACKOFF_MS => None,
            Problem::Transient(reason) | Problem::Stopped(reason) => Some(reason.clone()),
        });
        let mut status = PartitionStatus {
            topic: topic.to_string(),
            partition: self.partition.index(),
            start_offset: Some(self.partition.log_start_offset()),
            end_offset,
            high_watermark,
            source_end_offset: progress.source_end,
            lag_records: Some(0),
            has_open_transaction: log.first_unstable_offset().is_some_and(|first| first < high_watermark),
            has_stray_write: progress.stray_write.is_some(),
            set_aside: progress.set_aside.clone(),
            is_release_done: progress
                .compared
                .zip(link.topics.get(topic))
                .is_some_and(|(it, topic)| it.is_released && it.is_recopied == topic.is_recopied),
            ..PartitionStatus::default()
        };
        match link.state {
            LinkState::Promoted | LinkState::Demoting if link.writes_back && !is_coordinator_topic(topic) => {
                status.lag_records = progress.source_end.map(|end| (end_offset - end).max(0));
                status.is_lag_estimated = !progress.has_reached_end;
                status.write_back_lost = progress.stray_write.clone().or(problem);
            }
            state if state.is_mirror() || state == LinkState::FailingOver => {
                status.lag_records = progress.source_end.map(|end| (end - end_offset).max(0));
                let source_start = progress.deletions.back().map(|(start, _)| *start);
                status.earlier_source_start_offset =
                    source_start.filter(|it| Some(*it) < status.start_offset);
                status.is_lag_estimated = !progress.has_reached_end;
                let hold = link.topics.get(topic).and_then(|it| it.hold.as_ref());
                if let (CopyState::Stopped(doubt), None, Some(_)) = (progress.state, hold, &problem) {
                    status.doubt = Some(doubt);
                }
                status.stopped = hold.map(ToString::to_string).or(problem);
            }
            _ => return status,
        }
        let lag_ms = now_ms.saturating_sub(progress.complete_ms.unwrap_or(progress.since_ms)).max(0);
        status.lag_ms = if status.lag_records == Some(0) && lag_ms < CONFIRMED_MS { 0 } else { lag_ms };
        status.exact_lag_ms = Some(lag_ms);
        status
    }
}

impl DataLink {
    /// The applied view, and the linked partitions that this node leads in it.
    pub(super) fn led_replicas(&self) -> (Arc<ClusterView>, Arc<[Arc<Replica>]>) {
        let mut replicas = self.replicas.lock();
        let view = self.view();
        if replicas.view.as_ptr() == Arc::as_ptr(&view) {
            return (view, replicas.all.clone());
        }
        let (partitions, direction) = (self.broker.partitions(), Direction::of(&view));
        let known = replicas.all.iter().filter(|_| replicas.direction == direction);
        let known: BTreeMap<Key, &Arc<Replica>> = known.map(|it| (it.key(), it)).collect();
        let (node_id, mut all) = (partitions.peer_brokers().node_id(), Vec::new());
        for topic in view.link.iter().flat_map(|link| link.topics.keys()).filter_map(|name| view.topic(name))
        {
            let led = (0..).zip(&topic.partitions).filter(|(_, state)| state.leader == node_id);
            for partition in led.filter_map(|(index, _)| partitions.get(&topic.name, index)) {
                all.push(match known.get(&(topic.id, partition.index())) {
                    Some(&replica) if Arc::ptr_eq(&replica.partition, &partition) => replica.clone(),
                    _ => {
                        let progress =
                            Mutex::new(Progress { since_ms: self.now_ms(), ..Progress::default() });
                        Arc::new(Replica { partition, progress, truncation: Arc::default() })
                    }
                });
            }
        }
        *replicas = Replicas { view: Arc::downgrade(&view), direction, all: all.into() };
        (view, replicas.all.clone())
    }

    /// Makes the next lookup find replicas that were replaced without a new view, as by a move to another log directory.
    pub(super) fn invalidate_replicas(&self) {
        self.replicas.lock().view = Weak::new();
    }

    /// Records a partition's problem, which may be caused by outdated metadata.
    pub(super) fn back_off(&self, replica: &Replica, problem: Problem) {
        if matches!(problem, Problem::Transient(_)) {
            self.stale_metadata.notify_one();
        }
        replica.back_off(problem, self.now_ms());
    }

    /// The header of [`DataLink::local_batch`].
    pub(super) async fn local_header(
        &self,
        assigned: &Assigned,
        offset: i64,
    ) -> Result<Option<BatchHeader>, Problem> {
        Ok(self.local_batch(assigned, offset).await?.map(|it| *it.header()))
    }

    /// The committed local batch that contains `offset`, unless it was deleted or compacted.
    pub(super) async fn local_batch(
        &self,
        assigned: &Assigned,
        offset: i64,
    ) -> Result<Option<Batch>, Problem> {
        let partition = &assigned.partition;
        if offset < partition.log_start_offset() {
            return Ok(None);
        }
        let offsets = offset..partition.high_watermark();
        if offsets.is_empty() {
            return Err(Problem::Transient("the ISR has not replicated the local log".to_owned()));
        }
        let fence = RequiredRole::Leader(assigned.conditions.leader_epoch);
        let read = Cursor::new(partition, offsets, fence, self.broker.world().workers).read(1).await?;
        Ok(read.and_then(|it| it.batches.into_iter().next()).filter(|it| it.header().base_offset <= offset))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deletions_are_never_early_and_need_bounded_memory() {
        let (mut progress, delay_ms) = (Progress::default(), 3_200);
        for now_ms in 0..20_000 {
            progress.note_source_start(now_ms, now_ms, delay_ms);
            let latest = (now_ms - delay_ms).max(0);
            assert!((latest - 100..=latest).contains(&progress.due_start(now_ms, delay_ms)));
            assert!(progress.deletions.len() <= 35);
        }
        assert_eq!(progress.due_start(20_000, 0), 19_999);
    }

    #[test]
    fn records_that_the_source_has_again_are_not_deleted() {
        let mut progress = Progress::default();
        progress.note_source_start(2, 0, 3_200);
        progress.note_source_start(8, 1_000, 3_200);
        progress.limit_deletions(4);
        progress.note_source_start(4, 2_000, 3_200);
        progress.note_source_start(6, 3_000, 3_200);
        assert_eq!([3_200, 6_199, 6_200].map(|now_ms| progress.due_start(now_ms, 3_200)), [2, 4, 6]);
    }

    #[test]
    fn a_copy_that_stays_behind_is_as_old_as_the_last_end_that_it_reached() {
        let mut progress = Progress::default();
        progress.note_ends(100, 1, 50);
        progress.note_ends(200, 2, 90);
        assert_eq!((progress.complete_ms, progress.has_reached_end), (None, false));
        progress.note_ends(300, 3, 150);
        assert_eq!((progress.complete_ms, progress.has_reached_end), (Some(1), true));
        progress.note_ends(300, 4, 300);
        assert_eq!(progress.complete_ms, Some(4));
    }
}
