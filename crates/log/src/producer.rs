//! The producer state of a partition: sequence numbers for idempotence (KIP-98) and open transactions.
//!
//! Invariant: apart from expiry, the state is a function of the log only. A follower or a restarted node that replays the same
//! batches therefore validates the next batch exactly as the old leader would have.
//! Tested in `crates/log/tests/suite/transactions_model.rs`.
use crate::aborted::Aborted;
use crate::batch::Batch;
use crate::error::LogError;
use crate::guard::{Candidate, Guard, Guards};
use crate::header::{BatchHeader, NO_PRODUCER_EPOCH, NO_SEQUENCE, NO_TIMESTAMP, increment_sequence};
use crate::marker::{Marker, MarkerOutcome};
use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};

/// The number of batches per producer that are kept to detect duplicates.
pub const BATCHES_KEPT: usize = 5;
/// The coordinator epoch of a producer without a transaction marker.
const NO_COORDINATOR_EPOCH: i32 = -1;

/// The origin of an append, which determines how much producer state is validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A producer: epoch and sequence are checked.
    Client,
    /// A coordinator of this node (offset commits): sequences are not checked.
    Coordinator,
}

/// What a leader's append is validated against, in addition to its header.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Claim {
    /// Records, with the guard that lets them begin a transaction.
    Data(AppendOrigin, Option<Guard>),
    Marker(Marker),
}

/// The metadata of a recent batch, kept to detect duplicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchMetadata {
    /// Sequence of the last record.
    pub last_sequence: i32,
    /// Offset of the last record.
    pub last_offset: i64,
    /// Last offset minus first offset.
    pub offset_delta: i32,
    /// The batch's largest timestamp.
    pub timestamp: i64,
}

impl BatchMetadata {
    fn of(header: &BatchHeader) -> BatchMetadata {
        BatchMetadata {
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta,
            timestamp: header.max_timestamp,
        }
    }

    /// Sequence of the first record.
    pub fn first_sequence(&self) -> i32 {
        // The delta of a corrupt batch can be `i32::MIN`.
        increment_sequence(self.last_sequence, self.offset_delta.wrapping_neg())
    }

    /// Offset of the first record.
    pub fn first_offset(&self) -> i64 {
        self.last_offset - i64::from(self.offset_delta)
    }
}

/// The state of one producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerEntry {
    /// Newest epoch seen.
    pub epoch: i16,
    /// Epoch of the transaction coordinator that wrote the last marker, or -1.
    pub coordinator_epoch: i32,
    /// Largest timestamp of the last batch; expiry counts from it.
    pub last_timestamp: i64,
    /// First offset of the open transaction.
    pub transaction_first_offset: Option<i64>,
    /// The last batches of the epoch, oldest first, at most [`BATCHES_KEPT`].
    pub batches: VecDeque<BatchMetadata>,
}

impl ProducerEntry {
    fn new(epoch: i16) -> ProducerEntry {
        ProducerEntry {
            epoch,
            coordinator_epoch: NO_COORDINATOR_EPOCH,
            last_timestamp: NO_TIMESTAMP,
            transaction_first_offset: None,
            batches: VecDeque::new(),
        }
    }

    /// Sequence of the last record, or -1.
    pub fn last_sequence(&self) -> i32 {
        self.batches.back().map_or(NO_SEQUENCE, |batch| batch.last_sequence)
    }

    pub(crate) fn has_had_marker(&self) -> bool {
        self.coordinator_epoch != NO_COORDINATOR_EPOCH
    }

    fn set_epoch(&mut self, epoch: i16) {
        if self.epoch != epoch {
            self.batches.clear();
            self.epoch = epoch;
        }
    }

    /// The retained batch of which `header` is a duplicate.
    fn duplicate(&self, header: &BatchHeader) -> Option<BatchMetadata> {
        if header.producer_epoch != self.epoch {
            return None;
        }
        let same = |batch: &&BatchMetadata| {
            batch.first_sequence() == header.base_sequence && batch.last_sequence == header.last_sequence()
        };
        self.batches.iter().find(same).copied()
    }

    fn is_in_transaction(&self, epoch: i16) -> bool {
        self.transaction_first_offset.is_some() && self.epoch == epoch
    }

    fn check_epoch(&self, producer_id: i64, got: i16) -> Result<(), LogError> {
        match got < self.epoch {
            true => Err(LogError::InvalidProducerEpoch { producer_id, got, current: self.epoch }),
            false => Ok(()),
        }
    }

    fn check_marker(&self, marker: &Marker) -> Result<(), LogError> {
        let Marker { producer_id, producer_epoch: got, coordinator_epoch, is_v2, .. } = *marker;
        self.check_epoch(producer_id, got)?;
        // In version 2 a marker has its transaction's epoch plus one. If it has the epoch of an open transaction, it is a late
        // duplicate of the previous marker (KIP-1228); if none is open, it is a harmless retry (KAFKA-19999). The maximum epoch
        // cannot be bumped.
        if is_v2 && self.is_in_transaction(got) && got < i16::MAX {
            return Err(LogError::InvalidProducerEpoch { producer_id, got, current: self.epoch });
        }
        match self.coordinator_epoch {
            current if coordinator_epoch < current => {
                Err(LogError::CoordinatorFenced { producer_id, got: coordinator_epoch, current })
            }
            _ => Ok(()),
        }
    }

    fn is_expired(&self, now_ms: i64, expiration_ms: i64) -> bool {
        self.transaction_first_offset.is_none() && now_ms.saturating_sub(self.last_timestamp) >= expiration_ms
    }
}

/// The producers of one log.
#[derive(Debug, Default)]
pub(crate) struct Producers {
    entries: HashMap<i64, ProducerEntry>,
    /// First offsets of the transactions without a marker.
    open: BTreeSet<i64>,
    /// First offsets of the open transactions, and of those whose marker isn't below the high watermark.
    unstable: BTreeSet<i64>,
    /// The latter, in marker order, as (marker offset, first offset).
    decided: VecDeque<(i64, i64)>,
    /// Guards are the only state that is not derived from the log: a new leader verifies the first batch again.
    guards: Guards,
    /// The producers from a snapshot for which the log may have further earlier batches.
    restored: HashSet<i64>,
    /// Whether a replay found offsets out of order and could not correct them. The offsets of transactions may then be in any order.
    has_corrupt_offsets: bool,
}

impl Producers {
    pub(crate) fn note_corrupt_offsets(&mut self) {
        self.has_corrupt_offsets = true;
    }

    pub(crate) fn has_corrupt_offsets(&self) -> bool {
        self.has_corrupt_offsets
    }

    /// Validates a batch before it is appended at `offset`. Returns the original if the batch is a duplicate.
    pub(crate) fn check(
        &self,
        header: &BatchHeader,
        offset: i64,
        claim: &Claim,
    ) -> Result<Option<BatchMetadata>, LogError> {
        let producer_id = header.producer_id;
        if !header.has_producer_id() {
            return match header.is_transactional() {
                true => Err(LogError::NotInTransaction { producer_id }),
                false => Ok(None),
            };
        }
        let entry = self.entries.get(&producer_id);
        let (origin, guard) = match claim {
            Claim::Data(origin, guard) => (*origin, *guard),
            Claim::Marker(marker) => {
                return entry.map_or(Ok(()), |entry| entry.check_marker(marker)).map(|()| None);
            }
        };
        if let Some(entry) = entry {
            if origin == AppendOrigin::Client
                && let Some(batch) = entry.duplicate(header)
            {
                return Ok(Some(batch));
            }
            entry.check_epoch(producer_id, header.producer_epoch)?;
            if let Some(first_offset) = entry.transaction_first_offset.filter(|_| !header.is_transactional())
            {
                return Err(LogError::InTransaction { producer_id, first_offset });
            }
        }
        if header.is_transactional()
            && !entry.is_some_and(|entry| entry.is_in_transaction(header.producer_epoch))
        {
            let given = self.guards.of(producer_id).filter(|given| Some(given.guard) == guard);
            let first = given.ok_or(LogError::NotInTransaction { producer_id })?.first;
            if origin == AppendOrigin::Client {
                check_first_sequence(entry, first, header, offset)?;
            }
        }
        // An unknown producer may start at any sequence number, because retention may have deleted its earlier batches.
        if let Some(entry) = entry.filter(|_| origin == AppendOrigin::Client) {
            check_sequence(entry, header, offset)?;
        }
        Ok(None)
    }

    /// Whether the producer has a transaction open in this epoch.
    pub(crate) fn is_in_transaction(&self, producer_id: i64, epoch: i16) -> bool {
        self.entries.get(&producer_id).is_some_and(|entry| entry.is_in_transaction(epoch))
    }

    /// The guard that a batch must present; `None` if its transaction is open.
    pub(crate) fn guard(&mut self, candidate: Candidate, now_ms: u64) -> Result<Option<Guard>, LogError> {
        if let Some(entry) = self.entries.get(&candidate.producer_id) {
            entry.check_epoch(candidate.producer_id, candidate.producer_epoch)?;
            if entry.is_in_transaction(candidate.producer_epoch) {
                return Ok(None);
            }
        }
        Ok(Some(self.guards.give(candidate, now_ms)))
    }

    /// Applies an appended batch, whose offsets are final. Returns the transaction that it aborts.
    pub(crate) fn apply(&mut self, batch: &Batch) -> Option<Aborted> {
        let header = batch.header();
        if !header.has_producer_id() {
            return None;
        }
        if header.is_control() {
            return self.end_transaction(header, MarkerOutcome::of(batch)?);
        }
        self.add_batch(header);
        None
    }

    /// Applies an appended data batch that has a producer ID.
    pub(crate) fn add_batch(&mut self, header: &BatchHeader) {
        let entry = self
            .entries
            .entry(header.producer_id)
            .or_insert_with(|| ProducerEntry::new(header.producer_epoch));
        entry.set_epoch(header.producer_epoch);
        if entry.batches.len() == BATCHES_KEPT {
            entry.batches.pop_front();
        }
        entry.batches.push_back(BatchMetadata::of(header));
        entry.last_timestamp = header.max_timestamp;
        if header.is_transactional() {
            self.guards.note(header);
            if entry.transaction_first_offset.is_none() {
                entry.transaction_first_offset = Some(header.base_offset);
                self.begin_transaction(header.base_offset);
            }
        }
    }

    /// Whether a batch may be a retry of one that a snapshot has omitted.
    pub(crate) fn needs_earlier_batches(&self, header: &BatchHeader) -> bool {
        let entry = self.entries.get(&header.producer_id).filter(|it| it.epoch == header.producer_epoch);
        let oldest = entry.and_then(|it| it.batches.front());
        oldest.is_some_and(|it| header.base_sequence < it.first_sequence())
            && self.restored.contains(&header.producer_id)
    }

    /// Notes that a search has found no further batch of a producer, so that it is not repeated.
    pub(crate) fn end_search(&mut self, producer_id: i64) {
        self.restored.remove(&producer_id);
    }

    /// The first offset of a producer's oldest kept batch, if there is room for an earlier one of its epoch.
    pub(crate) fn incomplete_before(&self, producer_id: i64) -> Option<i64> {
        let batches = &self.entries.get(&producer_id)?.batches;
        let oldest = batches.front().filter(|it| batches.len() < BATCHES_KEPT && it.first_sequence() > 0)?;
        Some(oldest.first_offset())
    }

    /// Whether a batch of the log directly precedes its producer's oldest kept batch, and there is room for it.
    pub(crate) fn precedes_oldest_batch(&self, header: &BatchHeader) -> bool {
        let next = increment_sequence(header.last_sequence(), 1);
        self.entries.get(&header.producer_id).is_some_and(|entry| {
            entry.epoch == header.producer_epoch
                && entry.batches.len() < BATCHES_KEPT
                && entry.batches.front().is_some_and(|oldest| oldest.first_sequence() == next)
        })
    }

    /// Keeps a batch for which [`Producers::precedes_oldest_batch`] is true.
    pub(crate) fn add_earlier_batch(&mut self, header: &BatchHeader) {
        if let Some(entry) = self.entries.get_mut(&header.producer_id) {
            entry.batches.push_front(BatchMetadata::of(header));
        }
    }

    fn begin_transaction(&mut self, first_offset: i64) {
        self.open.insert(first_offset);
        self.unstable.insert(first_offset);
    }

    fn end_transaction(&mut self, header: &BatchHeader, verdict: MarkerOutcome) -> Option<Aborted> {
        let (producer_id, last_offset) = (header.producer_id, header.base_offset);
        self.guards.note(header);
        let entry =
            self.entries.entry(producer_id).or_insert_with(|| ProducerEntry::new(header.producer_epoch));
        entry.set_epoch(header.producer_epoch);
        entry.coordinator_epoch = verdict.coordinator_epoch;
        entry.last_timestamp = header.max_timestamp;
        let first_offset = entry.transaction_first_offset.take()?;
        self.open.remove(&first_offset);
        debug_assert!(
            self.has_corrupt_offsets || self.decided.back().is_none_or(|(marker, _)| *marker < last_offset),
            "markers are out of order"
        );
        self.decided.push_back((last_offset, first_offset));
        let last_stable_offset = self.open.first().copied().unwrap_or(last_offset + 1);
        (!verdict.commits).then_some(Aborted { producer_id, first_offset, last_offset, last_stable_offset })
    }

    /// Drops the transactions whose marker is below the high watermark.
    pub(crate) fn settle(&mut self, high_watermark: i64) {
        while let Some((_, first)) = self.decided.pop_front_if(|(marker, _)| *marker < high_watermark) {
            self.unstable.remove(&first);
        }
    }

    /// The first offset that a reader of committed data must not pass while the high watermark is `high_watermark`.
    pub(crate) fn first_unstable_offset(&mut self, high_watermark: i64) -> Option<i64> {
        if self.unstable.is_empty() {
            return None;
        }
        self.settle(high_watermark);
        debug_assert!(
            self.has_corrupt_offsets || self.open.first().is_none_or(|first| self.unstable.contains(first)),
            "the last stable offset passes an open transaction"
        );
        self.unstable.first().copied()
    }

    /// Expires guards that were never used.
    pub(crate) fn expire_guards(&mut self, now_ms: u64) {
        self.guards.expire(now_ms);
    }

    /// Expires producers that have been idle for `expiration_ms`.
    pub(crate) fn expire(&mut self, now_ms: i64, expiration_ms: i64) {
        self.entries.retain(|_, entry| !entry.is_expired(now_ms, expiration_ms));
        self.restored.retain(|id| self.entries.contains_key(id));
    }

    /// Clears all state.
    pub(crate) fn clear(&mut self) {
        *self = Producers::default();
    }

    /// All producers.
    pub(crate) fn entries(&self) -> &HashMap<i64, ProducerEntry> {
        &self.entries
    }

    /// Restores a producer from a snapshot.
    pub(crate) fn restore(&mut self, producer_id: i64, entry: ProducerEntry) {
        if let Some(first) = entry.transaction_first_offset {
            self.begin_transaction(first);
        }
        self.entries.insert(producer_id, entry);
        self.restored.insert(producer_id);
    }
}

fn check_sequence(entry: &ProducerEntry, header: &BatchHeader, offset: i64) -> Result<(), LogError> {
    let is_same_epoch = header.producer_epoch == entry.epoch;
    // A marker has no sequence number, and the batches before it may have been deleted or their state may have expired. In transaction
    // version 1 the sequence continues after a marker, so only `check_first_sequence` applies, as for an unknown producer.
    if entry.epoch == NO_PRODUCER_EPOCH || (is_same_epoch && entry.batches.is_empty()) {
        return Ok(());
    }
    let last = if is_same_epoch { entry.last_sequence() } else { NO_SEQUENCE };
    let expected = if last == NO_SEQUENCE { 0 } else { increment_sequence(last, 1) };
    if header.base_sequence == expected {
        return Ok(());
    }
    let (producer_id, got) = (header.producer_id, header.base_sequence);
    Err(LogError::OutOfOrderSequence { producer_id, offset, got, expected })
}

/// Validates the sequence number of a batch that begins a transaction. `first` is the lowest one that requested the guard.
fn check_first_sequence(
    entry: Option<&ProducerEntry>,
    first: Candidate,
    header: &BatchHeader,
    offset: i64,
) -> Result<(), LogError> {
    // If the log determines the next sequence number, `first` is not needed. It may belong to a delayed duplicate.
    if entry.is_some_and(|entry| entry.epoch == header.producer_epoch && !entry.batches.is_empty()) {
        return Ok(());
    }
    // In version 2 every transaction has its own epoch, and so starts at sequence number 0.
    let is_new = first.is_v2 && entry.is_none_or(|entry| entry.batches.is_empty());
    let expected = if is_new { 0 } else { first.first_sequence };
    match header.base_sequence {
        got if got > expected => {
            Err(LogError::OutOfOrderSequence { producer_id: header.producer_id, offset, got, expected })
        }
        _ => Ok(()),
    }
}
