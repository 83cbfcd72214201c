//! The history of transactions, and its invariant: a `read_committed` consumer reads all records of committed transactions and
//! none of the others.
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// What a producer knows about the outcome of its transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KnownOutcome {
    /// No commit was requested: the transaction is open, aborted, or left to time out.
    Uncommitted,
    /// A commit was requested, and the outcome is unknown.
    Doubtful,
    Committed,
}

struct Transaction {
    producer: usize,
    records: Vec<Bytes>,
    /// Whether it commits its own number as an offset of its producer's group.
    has_offset: bool,
    fate: KnownOutcome,
}

/// All transactions, by number.
#[derive(Default)]
pub(super) struct Transactions {
    all: Vec<Transaction>,
    of_record: BTreeMap<Bytes, usize>,
    /// The records that the `read_committed` consumer has read.
    shown: BTreeSet<Bytes>,
    /// The transactions whose offset a group coordinator has returned.
    reported: BTreeSet<usize>,
    /// The offset that each producer's group had in the end.
    last_offsets: BTreeMap<usize, i64>,
    /// Transactions below this number began before all replicas lost records, so committed ones may be incomplete.
    first_intact: usize,
    /// The records below the log start offsets.
    deleted: BTreeSet<Bytes>,
}

impl Transactions {
    /// Begins a transaction and returns its number.
    pub(super) fn begin(&mut self, producer: usize, has_offset: bool) -> usize {
        self.all.push(Transaction {
            producer,
            records: Vec::new(),
            has_offset,
            fate: KnownOutcome::Uncommitted,
        });
        self.all.len() - 1
    }

    pub(super) fn add(&mut self, number: usize, record: Bytes) {
        self.all[number].records.push(record.clone());
        self.of_record.insert(record, number);
    }

    pub(super) fn decide(&mut self, number: usize, fate: KnownOutcome) {
        self.all[number].fate = fate;
    }

    pub(super) fn forget_unflushed(&mut self) {
        self.first_intact = self.all.len();
        self.shown.clear();
    }

    pub(super) fn forget_deleted(&mut self, records: BTreeSet<Bytes>) {
        self.deleted = records;
    }

    pub(super) fn was_shown(&self, record: &Bytes) -> bool {
        self.shown.contains(record)
    }

    /// Records that the `read_committed` consumer read a record.
    pub(super) fn show(&mut self, record: Bytes) -> Result<(), String> {
        if let Some(number) =
            self.of_record.get(&record).filter(|number| self.all[**number].fate == KnownOutcome::Uncommitted)
        {
            return Err(format!(
                "{record:?} is shown as committed, but nobody has committed transaction {number}"
            ));
        }
        self.shown.insert(record);
        Ok(())
    }

    /// Records the committed offset of a producer's group, -1 for none. A deposed coordinator may return a stale one, so only the
    /// last must be current.
    pub(super) fn record_offset(
        &mut self,
        producer: usize,
        offset: i64,
        is_last: bool,
    ) -> Result<(), String> {
        if let Ok(number) = usize::try_from(offset) {
            if self
                .all
                .get(number)
                .is_none_or(|one| one.producer != producer || one.fate == KnownOutcome::Uncommitted)
            {
                return Err(format!(
                    "producer {producer} is told the offset of transaction {number}, which it hasn't committed"
                ));
            }
            self.reported.insert(number);
        }
        if is_last {
            self.last_offsets.insert(producer, offset);
        }
        Ok(())
    }

    /// Checks the invariants once everything was read. `written` are all records in the log.
    pub(super) fn check<'a>(&self, mut written: impl Iterator<Item = &'a Bytes>) -> Result<(), String> {
        if let Some(record) =
            written.find(|record| !self.of_record.contains_key(*record) && !self.shown.contains(*record))
        {
            return Err(format!(
                "{record:?} belongs to no transaction, but a reader of committed data didn't get it"
            ));
        }
        let mut newest = BTreeMap::new();
        for (number, one) in self.all.iter().enumerate().skip(self.first_intact) {
            let shown = one.records.iter().filter(|record| self.shown.contains(*record)).count();
            if one.fate != KnownOutcome::Committed && shown == 0 && !self.reported.contains(&number) {
                continue;
            }
            if one.records.iter().any(|record| !self.shown.contains(record) && !self.deleted.contains(record))
            {
                return Err(format!(
                    "transaction {number} is {:?}, and {shown} of {:?} are shown",
                    one.fate, one.records
                ));
            }
            if one.has_offset {
                newest.insert(one.producer, number as i64);
            }
        }
        for (producer, reported) in &self.last_offsets {
            let committed = newest.get(producer).copied().unwrap_or(-1);
            if *reported != committed && committed.max(*reported) >= self.first_intact as i64 {
                return Err(format!(
                    "producer {producer} has committed the offset {committed} last, but is told {reported}"
                ));
            }
        }
        Ok(())
    }
}
