//! The state machine of a share partition: which member of a group has acquired which record (KIP-932). It
//! does no I/O.
//!
//! A record is available, acquired, being acknowledged or finished.
//!
//! Invariants: only an available record is delivered. An acknowledgement takes effect once it is persisted;
//! until then the lock does not expire, and a failed write returns the record to the member. Lock expiry and
//! skipped records take effect at once and are persisted later. If that write is lost, a record is only
//! delivered once more than its count indicates. Tested in `crates/coordinators/src/delivery/partition_tests.rs`.
use crate::share::progress::{Delivery, DeliveryState, Progress};
use crate::share::spans::{Span, Spans};
use controller::config::GroupConfig;
use kafka_wire::ErrorCode;
use std::sync::Arc;

/// A member's acknowledgement of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AcknowledgeType {
    /// There is no record at this offset.
    Gap,
    Accept,
    Release,
    Reject,
    /// The member is still processing the record.
    Renew,
}

/// A range of records that a member has acquired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcquiredRecords {
    /// The first offset.
    pub first: i64,
    /// The last offset.
    pub last: i64,
    /// How often they were delivered, this time included.
    pub delivery_count: i16,
}

/// The records that one fetch acquires.
#[derive(Debug)]
pub(crate) struct Acquisition {
    pub(crate) member: Arc<str>,
    /// How many more records it wants.
    pub(crate) room: i64,
    /// Whether `room` is a strict limit, even if that splits a batch.
    pub(crate) is_exact: bool,
    /// A stored batch begins a new range once the previous range has this many records.
    pub(crate) batch_size: i64,
    /// The ranges acquired from the partition.
    pub(crate) acquired: Vec<AcquiredRecords>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Lock {
    member: Arc<str>,
    until_ms: u64,
    count: i16,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Slot {
    /// Available again, or finished.
    Unlocked(Delivery),
    Locked(Lock),
    /// Acknowledged but not yet persisted. `is_sent` is set once it is part of the write in flight.
    Settling {
        lock: Lock,
        delivery_state: DeliveryState,
        is_sent: bool,
    },
}

/// How often a record was delivered, if it is available.
fn available(slot: Option<&Slot>) -> Option<i16> {
    match slot {
        None => Some(0),
        Some(Slot::Unlocked(delivery)) if !delivery.is_done() => Some(delivery.count),
        Some(_) => None,
    }
}

/// The state of a record that is released after `count` deliveries.
fn returned(count: i16, config: &GroupConfig) -> DeliveryState {
    if i32::from(count) >= config.share_delivery_count_limit {
        DeliveryState::Archived
    } else {
        DeliveryState::Available
    }
}

/// The records in flight.
#[derive(Debug)]
pub(crate) struct SharePartition {
    start: i64,
    /// Offsets from the start on that are not in here were never delivered.
    slots: Spans<Slot>,
    /// Changes that are in effect but not yet part of a write.
    unwritten: Progress,
    /// The start offset that is known to be persisted.
    written_start: i64,
}

impl SharePartition {
    /// Resumes from the persisted progress.
    pub(crate) fn new(progress: &Progress) -> SharePartition {
        let Progress { start, deliveries } = progress;
        let mut slots = Spans::default();
        deliveries.iter().for_each(|span| slots.set(span.with(Slot::Unlocked(span.value))));
        let mut partition =
            SharePartition { start: *start, slots, unwritten: Progress::at(*start), written_start: *start };
        partition.advance();
        partition
    }

    /// The start offset that is known to be persisted.
    pub(crate) fn written_start(&self) -> i64 {
        self.written_start
    }

    /// The first offset that can be delivered, or `None` while the in-flight limit is reached.
    pub(crate) fn next_offset(&self, config: &GroupConfig) -> Option<i64> {
        let mut next = self.start;
        for span in self.slots.iter() {
            if span.first > next || available(Some(&span.value)).is_some() {
                return Some(next);
            }
            next = span.last + 1;
        }
        (next < self.window_end(config)).then_some(next)
    }

    /// The end of the in-flight window.
    fn window_end(&self, config: &GroupConfig) -> i64 {
        let end = self.slots.iter().next_back().map_or(self.start, |span| span.last + 1);
        end.max(self.start.saturating_add(i64::from(config.share_partition_max_record_locks)))
    }

    /// Locks the available records of the batch from `first` to `last` for a member, within its limits. Returns false if
    /// `acquisition` must not get more records of this partition.
    pub(crate) fn acquire(
        &mut self,
        (first, last): (i64, i64),
        acquisition: &mut Acquisition,
        config: &GroupConfig,
        now_ms: u64,
    ) -> bool {
        let window_end = self.window_end(config);
        let can_acquire = acquisition.room > 0 && first.max(self.start) < window_end;
        if !can_acquire {
            return false;
        }
        for span in self.slots.cover(first.max(self.start), last) {
            let Some(count) = available(span.value.as_ref()) else { continue };
            if returned(count, config) == DeliveryState::Archived {
                // The limit was lowered since.
                self.set_unlocked(span.with(Delivery { delivery_state: DeliveryState::Archived, count }));
                self.advance();
                continue;
            }
            let batch_limit = redelivery_limit(span.offsets(), count, config);
            let mut most = batch_limit.unwrap_or(span.offsets());
            if acquisition.is_exact {
                most = most.min(acquisition.room).min(window_end - span.first);
            }
            if most <= 0 || (batch_limit.is_some() && !acquisition.acquired.is_empty()) {
                return false;
            }
            self.lock(
                Span { first: span.first, last: span.first + most - 1, value: count + 1 },
                span.first == first,
                acquisition,
                until(now_ms, config),
            );
            if batch_limit.is_some() || most < span.offsets() {
                return false;
            }
        }
        true
    }

    fn lock(&mut self, span: Span<i16>, begins_batch: bool, acquisition: &mut Acquisition, until_ms: u64) {
        let Span { first, last, value: count } = span;
        debug_assert!(
            self.slots.cover(first, last).iter().all(|span| available(span.value.as_ref()).is_some()),
            "offsets {first} to {last} are delivered, but are not all available"
        );
        self.slots.set(span.with(Slot::Locked(Lock { member: acquisition.member.clone(), until_ms, count })));
        acquisition.room -= span.offsets();
        let is_full =
            |range: &AcquiredRecords| begins_batch && range.last - range.first + 1 >= acquisition.batch_size;
        match acquisition.acquired.last_mut().filter(|before| !is_full(before)) {
            Some(before) if before.last + 1 == first && before.delivery_count == count => before.last = last,
            _ => acquisition.acquired.push(AcquiredRecords { first, last, delivery_count: count }),
        }
    }

    /// Marks the available offsets from `first` to `last` as finished: they are compacted away, aborted, or markers.
    pub(crate) fn skip_range(&mut self, first: i64, last: i64) {
        for span in self.slots.cover(first.max(self.start), last) {
            if let Some(count) = available(span.value.as_ref()) {
                self.set_unlocked(span.with(Delivery { delivery_state: DeliveryState::Archived, count }));
            }
        }
        self.advance();
    }

    /// Follows the log start offset: records before `offset` are finished, even if they are acquired.
    pub(crate) fn follow_log_start(&mut self, offset: i64) {
        self.start = self.start.max(offset);
        self.slots.cut_before(self.start);
        self.advance();
    }

    /// Applies a member's acknowledgements atomically. Returns whether they take effect only after a write.
    ///
    /// # Errors
    /// INVALID_REQUEST for offsets beyond the records in flight; INVALID_RECORD_STATE if a record is not locked for the member.
    pub(crate) fn acknowledge(
        &mut self,
        member: &str,
        verdicts: &[Span<AcknowledgeType>],
        config: &GroupConfig,
        now_ms: u64,
    ) -> Result<bool, ErrorCode> {
        let mut changes = Vec::new();
        let last_in_flight = self.slots.iter().next_back().map(|span| span.last);
        for verdict in verdicts {
            if last_in_flight.is_some_and(|last| verdict.last > last) {
                return Err(ErrorCode::INVALID_REQUEST);
            }
            // Records before the start offset may have been deleted from the log while the member held them.
            for span in self.slots.cover(verdict.first.max(self.start), verdict.last) {
                let lock = match &span.value {
                    Some(Slot::Locked(lock)) if *lock.member == *member => lock.clone(),
                    _ => return Err(ErrorCode::INVALID_RECORD_STATE),
                };
                let delivery_state = match verdict.value {
                    AcknowledgeType::Accept => DeliveryState::Acknowledged,
                    AcknowledgeType::Gap | AcknowledgeType::Reject => DeliveryState::Archived,
                    AcknowledgeType::Release => returned(lock.count, config),
                    AcknowledgeType::Renew => {
                        changes
                            .push(span.with(Slot::Locked(Lock { until_ms: until(now_ms, config), ..lock })));
                        continue;
                    }
                };
                changes.push(span.with(Slot::Settling { lock, delivery_state, is_sent: false }));
            }
        }
        // Acknowledging a record before the start offset succeeds, so the start offset must be durable first.
        let relies_on_start =
            verdicts.iter().any(|verdict| verdict.first < self.start) && self.written_start < self.start;
        let settles = changes.iter().any(|change| matches!(change.value, Slot::Settling { .. }));
        changes.into_iter().for_each(|change| self.slots.set(change));
        Ok(settles || relies_on_start)
    }

    /// Releases the records whose locks have expired. Returns whether there were any.
    pub(crate) fn expire(&mut self, now_ms: u64, config: &GroupConfig) -> bool {
        self.release_locks(|lock| lock.until_ms <= now_ms, config)
    }

    /// Releases the records of a member that has left. Returns whether there were any.
    pub(crate) fn release(&mut self, member: &str, config: &GroupConfig) -> bool {
        self.release_locks(|lock| *lock.member == *member, config)
    }

    fn release_locks(&mut self, is_meant: impl Fn(&Lock) -> bool, config: &GroupConfig) -> bool {
        let matching = self.slots.iter().filter_map(|span| match &span.value {
            Slot::Locked(lock) if is_meant(lock) => {
                Some(span.with(Delivery { delivery_state: returned(lock.count, config), count: lock.count }))
            }
            _ => None,
        });
        let matching: Vec<_> = matching.collect();
        matching.iter().for_each(|span| self.set_unlocked(*span));
        self.advance();
        !matching.is_empty()
    }

    /// When the next lock expires.
    pub(crate) fn deadline(&self) -> Option<u64> {
        let ends = self.slots.iter().filter_map(|span| match &span.value {
            Slot::Locked(lock) => Some(lock.until_ms),
            _ => None,
        });
        ends.min()
    }

    /// Whether there are changes in effect that are not yet part of a write.
    pub(crate) fn has_unwritten(&self) -> bool {
        self.start > self.written_start || self.unwritten.deliveries.iter().next().is_some()
    }

    /// The next write, if any. Its outcome must be passed to [`SharePartition::written`] before the next call.
    pub(crate) fn next_write(&mut self) -> Option<Progress> {
        let mut start = self.start;
        for span in self.slots.iter() {
            let is_done = match &span.value {
                Slot::Unlocked(delivery) => delivery.is_done(),
                Slot::Locked(_) => false,
                Slot::Settling { delivery_state, .. } => *delivery_state != DeliveryState::Available,
            };
            if span.first > start || !is_done {
                break;
            }
            start = span.last + 1;
        }
        let mut write = Progress::at(start);
        write.merge(&std::mem::replace(&mut self.unwritten, Progress::at(self.start)));
        let settles = self.slots.change(|span| {
            let Slot::Settling { lock, delivery_state, .. } = &span.value else { return None };
            write.note(span.with(Delivery { delivery_state: *delivery_state, count: lock.count }));
            Some(Slot::Settling { lock: lock.clone(), delivery_state: *delivery_state, is_sent: true })
        });
        let is_news = settles || start > self.written_start || write.deliveries.iter().next().is_some();
        is_news.then_some(write)
    }

    /// Applies the outcome of a write.
    pub(crate) fn written(&mut self, write: &Progress, is_written: bool) {
        self.slots.change(|span| match &span.value {
            Slot::Settling { lock, delivery_state, is_sent: true } if is_written => {
                Some(Slot::Unlocked(Delivery { delivery_state: *delivery_state, count: lock.count }))
            }
            Slot::Settling { lock, is_sent: true, .. } => Some(Slot::Locked(lock.clone())),
            _ => None,
        });
        if is_written {
            self.written_start = self.written_start.max(write.start);
            return self.advance();
        }
        for span in self.slots.iter() {
            if let Slot::Unlocked(delivery) = span.value {
                self.unwritten.note(span.with(delivery));
            }
        }
    }

    fn set_unlocked(&mut self, span: Span<Delivery>) {
        self.slots.set(span.with(Slot::Unlocked(span.value)));
        self.unwritten.note(span);
    }

    /// Advances the start offset past the finished records.
    fn advance(&mut self) {
        for span in self.slots.iter() {
            if span.first > self.start || !matches!(span.value, Slot::Unlocked(done) if done.is_done()) {
                break;
            }
            self.start = span.last + 1;
        }
        self.slots.cut_before(self.start);
        self.unwritten.merge(&Progress::at(self.start));
    }
}

fn until(now_ms: u64, config: &GroupConfig) -> u64 {
    now_ms + u64::from(config.share_record_lock_duration_ms.unsigned_abs())
}

/// Limits how many of `offsets` records are acquired together if their delivery count suggests that one of them crashes
/// consumers. The limit shrinks with each delivery, and is one for the last attempt, so that good records are not archived with
/// the bad one. `None` if no limit applies.
fn redelivery_limit(offsets: i64, count: i16, config: &GroupConfig) -> Option<i64> {
    let (count, limit) = (i32::from(count), config.share_delivery_count_limit);
    let suspect_from = ((limit + 1) / 2).max(2);
    (count >= suspect_from).then(|| match count + 1 >= limit {
        true => 1,
        false => (offsets >> (count - suspect_from + 1)).max(1),
    })
}
