//! The share coordinator's state machine for one group and partition.
//!
//! Invariants: only the newest partition leader that has read the state may write it, with the state epoch
//! that it read. The last snapshot and the updates after it are the whole state, so the log may start at the
//! oldest of the last snapshots. Tested in `crates/coordinators/src/share/state_tests.rs`.
use super::PartitionId;
use super::progress::{NO_START, Progress};
use super::records::{ShareKey, Snapshot, StateChange, StateRecord};
use crate::effects::Effects;
use crate::internal_topics::NewTopic;
use crate::machine::{Context, Event, Machine, Now, RecordPosition, StateTopic};
use controller::config::BrokerConfig;
use controller::view::ClusterView;
use kafka_wire::ErrorCode;
use log::{Codec, Compression};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use controller::view::SHARE_STATE_TOPIC as STATE_TOPIC;

/// How many bytes a load reads at a time.
const LOAD_BYTES: usize = 4 << 20;

/// An epoch that neither fences nor is fenced.
pub(crate) const ANY_EPOCH: i32 = -1;

/// The leader epoch of a state that no leader has read yet.
pub(crate) const UNREAD: i32 = -1;

/// The offsets epoch of a state without a start offset, or of one that was stored without this epoch.
pub(crate) const NO_EPOCH: i32 = -1;

/// The lowest cut of a partition after the leader epoch in which a state's offsets were valid. [`NO_EPOCH`] precedes all cuts.
pub(super) fn cut_after(view: &ClusterView, (topic, index): PartitionId, offsets_epoch: i32) -> Option<i64> {
    view.topic_by_id(topic)?.partition(index)?.evidence.cuts.limit(offsets_epoch)
}

/// An operation on the state.
#[derive(Clone, Debug)]
pub(crate) enum StateOperation {
    /// Sets the start offset to `start`. Without a start offset, only ensures that the state exists.
    Initialize {
        state_epoch: i32,
        start: i64,
        offsets_epoch: i32,
    },
    /// Reads it for a leader, and fences earlier leaders.
    Read {
        leader_epoch: i32,
    },
    Write {
        state_epoch: i32,
        leader_epoch: i32,
        offsets_epoch: i32,
        change: Progress,
    },
    Delete,
    /// Reads it without the per-record states.
    Summarize,
}

/// The result of an operation; empty for operations that don't read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StateResult {
    pub(crate) state_epoch: i32,
    pub(crate) leader_epoch: i32,
    /// See [`Snapshot::offsets_epoch`]. A summary from another node lacks it.
    pub(crate) offsets_epoch: i32,
    pub(crate) progress: Progress,
    /// See [`Progress::done_count`].
    pub(crate) done_count: i32,
}

impl Default for StateResult {
    fn default() -> StateResult {
        StateResult {
            state_epoch: 0,
            leader_epoch: 0,
            offsets_epoch: NO_EPOCH,
            progress: Progress::at(NO_START),
            done_count: -1,
        }
    }
}

/// The state, once it is initialized.
#[derive(Debug, Default)]
pub(crate) struct ShareState(Option<Kept>);

#[derive(Debug)]
struct Kept {
    key: ShareKey,
    /// The snapshot with the updates applied.
    now: Snapshot,
    updates: i32,
    /// The log offset of the last snapshot, and when it was applied.
    snapshot_offset: i64,
    snapshot_ms: u64,
}

impl Machine for ShareState {
    const TOPIC: &'static str = STATE_TOPIC;

    type Record = StateRecord;
    type OnCommit = Infallible;
    type Task = Infallible;

    fn topic(config: &BrokerConfig) -> StateTopic {
        let settings = &config.share;
        let codec = i16::try_from(settings.topic_compression_codec).ok().and_then(Codec::from_number);
        StateTopic {
            new: NewTopic {
                name: STATE_TOPIC,
                partitions: settings.topic_partitions,
                replication_factor: settings.topic_replication_factor,
                // All updates of a share partition have one key, so compaction would lose them.
                configs: vec![
                    ("cleanup.policy", "delete".to_owned()),
                    ("compression.type", "producer".to_owned()),
                    ("min.insync.replicas", settings.topic_min_insync_replicas.to_string()),
                    ("retention.bytes", "-1".to_owned()),
                    ("retention.ms", "-1".to_owned()),
                    ("segment.bytes", settings.topic_segment_bytes.to_string()),
                ],
            },
            compression: codec.map_or(Compression::NONE, Compression::new),
            commit_timeout: Duration::from_millis(settings.write_timeout_ms.unsigned_abs().into()),
            load_bytes: LOAD_BYTES,
        }
    }

    fn new(_: Arc<str>, _: Now) -> ShareState {
        ShareState(None)
    }

    fn handle(&mut self, _: Event<Infallible>, _: &Context<'_>, _: &mut Effects<ShareState>) {}

    fn apply(&mut self, StateRecord { key, change }: StateRecord, origin: RecordPosition) {
        match change {
            StateChange::Snapshot(now, _) => {
                let (snapshot_offset, snapshot_ms) = (origin.offset, origin.now.monotonic);
                self.0 = Some(Kept { key, now, updates: 0, snapshot_offset, snapshot_ms });
            }
            StateChange::Update { leader_epoch, offsets_epoch, change, .. } => {
                // The log may begin between a snapshot and its updates; then a later snapshot follows, or the removal.
                let Some(kept) = &mut self.0 else { return };
                kept.now.leader_epoch = kept.now.leader_epoch.max(leader_epoch);
                kept.now.offsets_epoch = offsets_epoch;
                kept.now.progress.merge(&change);
                kept.updates = kept.updates.saturating_add(1);
            }
            StateChange::Removal => self.0 = None,
        }
    }

    fn deadline(&self) -> Option<u64> {
        None
    }

    fn is_vacant(&self) -> bool {
        self.0.is_none()
    }
}

impl ShareState {
    /// Executes an operation.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION` for a partition that there isn't, `INVALID_REQUEST` before the state is
    /// initialized, `FENCED_LEADER_EPOCH` and `FENCED_STATE_EPOCH` for old epochs.
    pub(crate) fn apply_operation(
        &self,
        key: &ShareKey,
        order: &StateOperation,
        context: &Context<'_>,
        effects: &mut Effects<ShareState>,
    ) -> Result<StateResult, ErrorCode> {
        let (topic, index) = key.partition;
        let exists = context.view.topic_by_id(topic).is_some_and(|topic| topic.partition(index).is_some());
        let mut record = |change| effects.records.push(StateRecord { key: key.clone(), change });
        match (order, &self.0) {
            (StateOperation::Delete, None) => {}
            (StateOperation::Delete, Some(_)) => record(StateChange::Removal),
            _ if !exists => return Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
            // The group may send this twice. The repetition must not undo the members' progress.
            (StateOperation::Initialize { start: NO_START, .. }, Some(_))
            | (StateOperation::Summarize, None) => {}
            (&StateOperation::Initialize { state_epoch, start, offsets_epoch }, kept) => {
                let before = kept.as_ref().map(|kept| &kept.now);
                if state_epoch != ANY_EPOCH && before.is_some_and(|before| before.state_epoch > state_epoch) {
                    return Err(ErrorCode::FENCED_STATE_EPOCH);
                }
                let snapshot = Snapshot {
                    snapshot_epoch: before.map_or(0, |before| before.snapshot_epoch.wrapping_add(1)),
                    state_epoch: before.map_or(0, |before| before.state_epoch).max(state_epoch),
                    leader_epoch: before.map_or(UNREAD, |before| before.leader_epoch),
                    offsets_epoch,
                    progress: Progress::of(start, []).ok_or(ErrorCode::INVALID_REQUEST)?,
                };
                record(StateChange::Snapshot(snapshot, context.now.wall));
            }
            (StateOperation::Read { .. } | StateOperation::Write { .. }, None) => {
                return Err(ErrorCode::INVALID_REQUEST);
            }
            (StateOperation::Summarize, Some(kept)) => {
                // The partition's leader stores the lowered state at the group's next fetch.
                let (progress, found) =
                    (&kept.now.progress, kept.found(Progress::at(kept.now.progress.start)));
                let cut = cut_after(context.view, key.partition, kept.now.offsets_epoch);
                return Ok(match cut.filter(|cut| progress.is_beyond(*cut)) {
                    Some(cut) => StateResult {
                        progress: Progress::at(progress.start.min(cut)),
                        done_count: 0,
                        ..found
                    },
                    None => found,
                });
            }
            (&StateOperation::Read { leader_epoch }, Some(kept)) => {
                kept.check_leader(leader_epoch)?;
                if leader_epoch > kept.now.leader_epoch {
                    let unchanged = Progress::at(kept.now.progress.start);
                    record(kept.change(leader_epoch, kept.now.offsets_epoch, &unchanged, context));
                }
                return Ok(kept.found(kept.now.progress.clone()));
            }
            (StateOperation::Write { state_epoch, leader_epoch, offsets_epoch, change }, Some(kept)) => {
                kept.check_leader(*leader_epoch)?;
                // Epochs restart when a group is recreated, so they cannot identify a leader that still has the deleted group's
                // state.
                let is_unread = kept.now.leader_epoch == UNREAD && *leader_epoch != ANY_EPOCH;
                if is_unread || ![ANY_EPOCH, kept.now.state_epoch].contains(state_epoch) {
                    return Err(ErrorCode::FENCED_STATE_EPOCH);
                }
                // A late write must not lower the epoch, and progress without an epoch may be beyond the end of it.
                let offsets_epoch = if *offsets_epoch != NO_EPOCH {
                    kept.now.offsets_epoch.max(*offsets_epoch)
                } else {
                    NO_EPOCH
                };
                record(kept.change(*leader_epoch, offsets_epoch, change, context));
            }
        }
        Ok(StateResult::default())
    }

    /// The key, once the state is initialized.
    pub(crate) fn key(&self) -> Option<&ShareKey> {
        self.0.as_ref().map(|kept| &kept.key)
    }

    /// The group's start offset or [`NO_START`], once the state is initialized.
    pub(crate) fn start_offset(&self) -> Option<i64> {
        self.0.as_ref().map(|kept| kept.now.progress.start)
    }

    /// The earliest log offset that this state needs.
    pub(crate) fn snapshot_offset(&self) -> Option<i64> {
        self.0.as_ref().map(|kept| kept.snapshot_offset)
    }

    /// Handles a state with an old snapshot: removes it if its topic was deleted, and otherwise writes a new snapshot if the log
    /// `is_long`.
    pub(crate) fn tidy(&self, is_long: bool, context: &Context<'_>, effects: &mut Effects<ShareState>) {
        let cold_ms = context.view.broker_config.share.cold_snapshot_interval_ms.unsigned_abs();
        let is_cold = |kept: &&Kept| context.now.monotonic >= kept.snapshot_ms + u64::from(cold_ms);
        let Some(kept) = self.0.as_ref().filter(is_cold) else { return };
        // The id of a topic with an unparsable znode is unknown, so nothing counts as deleted while one exists.
        let is_gone =
            context.view.topic_by_id(kept.key.partition.0).is_none() && context.view.unreadable.is_empty();
        let change = match (is_gone, is_long) {
            (true, _) => StateChange::Removal,
            (false, true) => snapshot(kept.now.clone(), context),
            (false, false) => return,
        };
        effects.records.push(StateRecord { key: kept.key.clone(), change });
    }
}

impl Kept {
    fn check_leader(&self, leader_epoch: i32) -> Result<(), ErrorCode> {
        let is_old = leader_epoch != ANY_EPOCH && leader_epoch < self.now.leader_epoch;
        if is_old { Err(ErrorCode::FENCED_LEADER_EPOCH) } else { Ok(()) }
    }

    fn found(&self, progress: Progress) -> StateResult {
        let Snapshot { state_epoch, leader_epoch, offsets_epoch, .. } = self.now;
        StateResult {
            state_epoch,
            leader_epoch,
            offsets_epoch,
            progress,
            done_count: self.now.progress.done_count(),
        }
    }

    /// The record of a change: an update, or a snapshot if there are enough of those.
    fn change(
        &self,
        leader_epoch: i32,
        offsets_epoch: i32,
        change: &Progress,
        context: &Context<'_>,
    ) -> StateChange {
        let mut next = Snapshot {
            leader_epoch: leader_epoch.max(self.now.leader_epoch),
            offsets_epoch,
            ..self.now.clone()
        };
        next.progress.merge(change);
        if self.updates >= context.view.broker_config.share.updates_per_snapshot {
            return snapshot(next, context);
        }
        // Kafka takes the start of an update as it is, also one that is older.
        let mut update = Progress::at(next.progress.start);
        update.merge(change);
        let Snapshot { snapshot_epoch, leader_epoch, progress, .. } = next;
        StateChange::Update {
            snapshot_epoch,
            leader_epoch,
            offsets_epoch,
            change: update,
            done_count: progress.done_count(),
        }
    }
}

fn snapshot(state: Snapshot, context: &Context<'_>) -> StateChange {
    let snapshot_epoch = state.snapshot_epoch.wrapping_add(1);
    StateChange::Snapshot(Snapshot { snapshot_epoch, ..state }, context.now.wall)
}
