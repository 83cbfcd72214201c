//! The follower side of a partition: appends the leader's batches, and truncates what the leader does not have.
//!
//! Every operation carries the leader epoch that it originated in, and is ignored in any other. It holds the role lock
//! throughout, so that the log does not change after the replica becomes the leader. Follows Kafka's `ReplicaFetcherThread`.
use super::{Partition, blocking};
use crate::throttle::ThrottleKind;
use base::reserve::Priority;
use controller::view::is_coordinator_topic;
use log::{Batch, LogError, WriterSpan, differ_in_one_bit};
use std::sync::atomic::Ordering;

/// The leader that a follower fetches from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Upstream {
    pub(crate) leader: i32,
    pub(crate) leader_epoch: i32,
}

/// The data fetched from the leader for one partition.
#[derive(Clone, Debug)]
pub(crate) struct FetchedData {
    /// The leader epoch of the fetch request.
    pub(crate) leader_epoch: i32,
    /// The fetch offset.
    pub(crate) offset: i64,
    /// Complete batches.
    pub(crate) batches: Vec<Batch>,
    /// Those of their writers that are new to this replica.
    pub(crate) writers: Vec<WriterSpan>,
    /// The leader's high watermark.
    pub(crate) high_watermark: i64,
    /// The leader's log start offset.
    pub(crate) log_start: i64,
}

/// A follower's log position, which it reports to its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) log_start: i64,
    pub(crate) log_end: i64,
    /// The epoch of its last record; -1 for none.
    pub(crate) last_epoch: i32,
}

impl Partition {
    /// The leader that this replica fetches from, if it is a follower.
    pub(crate) fn upstream(&self) -> Option<Upstream> {
        let role = &self.leadership.read().role;
        let follows = role.leader >= 0
            && role.leader != self.peer_brokers.node_id()
            && !self.gone.load(Ordering::Acquire)
            && self.log.offline_reason().is_none();
        follows.then_some(Upstream { leader: role.leader, leader_epoch: role.leader_epoch })
    }

    /// The limit on this replica's fetches. None applies while it is in the ISR.
    pub(crate) fn copy_throttle(&self) -> Option<ThrottleKind> {
        let leadership = self.leadership.read();
        let (terms, own) = (&leadership.terms, self.peer_brokers.node_id());
        ThrottleKind::of(terms.move_target == Some(own), terms.copies_throttled)
            .filter(|_| !leadership.role.isr.contains(&own))
    }

    /// Where this replica stands. A corrupt one claims only what it is going to keep.
    pub(crate) fn position(&self) -> Position {
        let log_start = self.confirmed_start(self.log.log_start_offset());
        if let Some(log_end) = self.log.refetch_offset() {
            let last_epoch = self.log.epoch_at(log_end - 1).unwrap_or(-1);
            return Position { log_start, log_end, last_epoch };
        }
        Position {
            log_start,
            log_end: self.log.log_end_offset(),
            last_epoch: self.log.latest_epoch().unwrap_or(-1),
        }
    }

    /// Truncates to the high watermark if the log has no leader epoch, because no leader could then detect divergence. The role
    /// lock must be held.
    pub(super) fn forget_unattributed(&self) -> Result<(), LogError> {
        let (committed, end) = (self.log.high_watermark(), self.log.log_end_offset());
        if self.log.latest_epoch().is_none() && end > committed {
            base::mark!("broker.truncates_records_without_epoch");
            tracing::info!(partition = %self, end, to = committed, "removing records without a leader epoch");
            self.cut(|| self.log.truncate_and_set_aside(committed))?;
        }
        Ok(())
    }

    /// Runs an operation on the log if this replica is a follower in `leader_epoch`. Returns `None` otherwise.
    pub(super) fn as_follower<T>(
        &self,
        leader_epoch: i32,
        work: impl FnOnce() -> Result<T, LogError>,
    ) -> Option<Result<T, LogError>> {
        let leadership = self.leadership.read();
        let follows = !leadership.is_leader()
            && leadership.role.leader_epoch == leader_epoch
            && !self.gone.load(Ordering::Acquire);
        let outcome = follows.then(work);
        drop(leadership);
        if let Some(Err(error)) = &outcome {
            self.note_failure(error);
        }
        outcome
    }

    /// Appends the leader's batches unchanged, and adopts its high watermark and log start offset. Returns false if the replica's
    /// position or leader epoch has changed since the fetch.
    pub(crate) fn copy(&self, copied: FetchedData) -> Result<bool, LogError> {
        let before = (self.log.high_watermark(), self.log.log_start_offset());
        let done = self.as_follower(copied.leader_epoch, || {
            if self.log.log_end_offset() != copied.offset {
                return Ok(false);
            }
            if let Some(last) = copied.batches.last().filter(|_| !copied.writers.is_empty()) {
                let is_copied = |span: &WriterSpan| span.start_offset < last.header().next_offset();
                self.log.add_writers(copied.writers.iter().copied().filter(is_copied));
            }
            // A follower without space still follows the log start, because that frees some.
            let appended = match self
                .append_copies(&copied.batches, self.copy_priority())
                .inspect_err(|it| self.note_failed_append(it))
            {
                Err(error) if !error.is_out_of_space() => return Err(error),
                appended => appended,
            };
            // The high watermark never moves back: committed records stay committed, even if a new leader does not know that yet.
            self.log.advance_high_watermark(copied.high_watermark);
            let start = copied.log_start.min(self.log.high_watermark());
            if start > self.log.log_start_offset() {
                self.log.delete_records_before(start)?;
            }
            debug_assert!(
                self.log.high_watermark() <= self.log.log_end_offset(),
                "{self} commits records that it lacks"
            );
            appended.map(|()| true)
        });
        if before != (self.log.high_watermark(), self.log.log_start_offset()) {
            self.waiters.changed();
        }
        done.unwrap_or(Ok(false))
    }

    /// Followers may use more of the reserve than leaders, so that with equal disks they stay in the ISR when producers are stopped.
    fn copy_priority(&self) -> Priority {
        if is_coordinator_topic(&self.topic) { Priority::High } else { Priority::Medium }
    }

    /// Whether replication pauses because the disk is full.
    pub(crate) fn lacks_space_to_copy(&self) -> bool {
        self.log.is_disk_full() && self.log.is_out_of_space_for(self.copy_priority())
    }

    pub(super) fn append_copies(&self, batches: &[Batch], priority: Priority) -> Result<(), LogError> {
        if batches.is_empty() {
            return Ok(());
        }
        let are_markers = batches.iter().all(|batch| batch.header().is_control());
        let priority = if are_markers { Priority::High } else { priority };
        let _admission = self.log.admit(priority, batches.iter().map(|batch| batch.size() as u64).sum())?;
        let append = || match self.log.append_with_offsets(batches) {
            Err(LogError::UnexpectedOffset { offset, end }) if self.starts_within(batches, end) => {
                // The leader's log starts in the middle of a batch, and so does this empty one.
                base::mark!("broker.follower_starts_within_batch");
                self.log.truncate_fully_and_start_at(offset)?;
                self.log.append_with_offsets(batches)
            }
            outcome => outcome,
        };
        // An append with a gap can read all headers of a segment for its offset checksum.
        let mut end = self.log.log_end_offset();
        let has_gap = batches.iter().any(|batch| {
            std::mem::replace(&mut end, batch.header().next_offset()) < batch.header().base_offset
        });
        let info = if has_gap { blocking(append) } else { append() }?;
        if info.rolled {
            self.flush_rolled();
        }
        Ok(())
    }

    /// Whether the log is empty and the first batch contains its start offset.
    fn starts_within(&self, batches: &[Batch], end: i64) -> bool {
        let holds = |batch: &Batch| batch.header().base_offset < end && batch.header().last_offset() >= end;
        self.log.log_start_offset() == end && batches.first().is_some_and(holds)
    }

    /// Handles a diverging epoch from the leader. `offset` is the fetch offset. `epoch` is the leader's latest epoch that is not
    /// above this log's last one, and it ends at `end`. Truncates what the leader cannot have, and returns the new log end
    /// offset. The remainder may diverge again further back.
    pub(crate) fn diverge(
        &self,
        leader_epoch: i32,
        offset: i64,
        epoch: i32,
        end: i64,
        is_leader_reverted: bool,
    ) -> Option<Result<i64, LogError>> {
        self.as_follower(leader_epoch, || {
            let own_end = self.log.log_end_offset();
            if own_end != offset {
                return Ok(own_end);
            }
            let (own_epoch, own_epoch_end) = self.log.end_offset_for_epoch(epoch);
            let to = match own_epoch {
                // This log has no epoch that old, so only the leader's end offset can be used.
                epoch if epoch < 0 => end.min(own_end),
                own if own == epoch => own_epoch_end.min(end).min(own_end),
                // This log lacks the leader's epoch, so it truncates to the end of its previous epoch and fetches again.
                _ => own_epoch_end.min(own_end),
            };
            let is_reverted = is_leader_reverted || self.peer_brokers.has_lost_znodes();
            if to < end.min(self.log.high_watermark()) && !is_reverted {
                // The leader has a record of a lower epoch at a committed offset. If a flipped bit explains that, nothing is lost.
                self.log.check_unconfirmed_epochs(|batch| {
                    batch.start_offset == to
                        && (differ_in_one_bit(batch.epoch, epoch)
                            || differ_in_one_bit(batch.epoch, own_epoch))
                })?;
            }
            base::mark!("broker.follower_diverges");
            self.truncate(leader_epoch, to, is_leader_reverted)
        })
    }

    /// Handles a fetch offset that is out of the leader's range, depending on where the leader's log starts and ends. Returns the
    /// new log end offset.
    pub(crate) fn restart_within(
        &self,
        leader_epoch: i32,
        offset: i64,
        leader_start: i64,
        leader_end: i64,
    ) -> Option<Result<i64, LogError>> {
        self.as_follower(leader_epoch, || {
            self.log.check_leader_epochs(leader_epoch);
            let end = self.log.log_end_offset();
            if end == offset && leader_end < end {
base::mark!("broker.follower_is_beyond_leader_end");
return self.truncate(leader_epoch, leader_end, false);
            }
            if end == offset && leader_start > end {
                base::mark!("broker.follower_is_below_leader_start");
                tracing::warn!(partition = %self, end, leader_start, "the replica is behind the leader's log start offset; truncating fully");
                self.cut(|| self.log.truncate_fully_and_start_at(leader_start))?;
            }
            Ok(self.log.log_end_offset())
        })
    }

    /// Runs a truncation and then increments the truncation counter. An earlier reader sees the new count at the latest when it
    /// takes the role lock.
    pub(super) fn cut<T>(&self, cut: impl FnOnce() -> T) -> T {
        let (flushed, start) = (self.log.flushed_offset(), self.log.log_start_offset());
        let done = cut();
        if self.log.flushed_offset() < flushed || self.log.log_start_offset() < start {
            self.peer_brokers.checkpoints_outdated.notify_one();
        }
        if self.log.log_start_offset() != start {
            self.begin_storing_start();
        }
        self.truncation_count.fetch_add(1, Ordering::AcqRel);
        done
    }
}
