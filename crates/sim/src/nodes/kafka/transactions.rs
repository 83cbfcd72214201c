//! The books of transactions, and their laws: what is committed is shown whole to a reader of committed data, and nothing else is.
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// What a producer knows of how its transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KnownOutcome {
    /// It has not asked for a commit: the transaction is open, aborted, or left to its timeout.
    Uncommitted,
    /// It has asked for one, and doesn't know what came of that.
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
    /// What the reader of committed data was shown.
    shown: BTreeSet<Bytes>,
    /// The transactions whose offset a group's coordinator has told.
    told: BTreeSet<usize>,
    /// The offset that each producer's group had in the end.
    last_offsets: BTreeMap<usize, i64>,
    /// Transactions below this number began before all replicas lost records, so committed ones may be incomplete.
    first_intact: usize,
    /// The records below the log start offsets.
    deleted: BTreeSet<Bytes>,
}

impl Transactions {
    /// Begins one; its number.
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

    pub(super) fn forget_unflushed(&mut self, is_topic_flushed: bool) {
        self.first_intact = self.all.len();
        if !is_topic_flushed {
            self.shown.clear();
        }
    }

    pub(super) fn forget_deleted(&mut self, records: BTreeSet<Bytes>) {
        self.deleted = records;
    }

    pub(super) fn was_shown(&self, record: &Bytes) -> bool {
        self.shown.contains(record)
    }

    /// The reader of committed data was shown a record.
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

    /// A producer's group has this offset, -1 for none. A deposed coordinator may tell an old one, so only the last has to be the newest.
    pub(super) fn tell(&mut self, producer: usize, offset: i64, is_last: bool) -> Result<(), String> {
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
            self.told.insert(number);
        }
        if is_last {
            self.last_offsets.insert(producer, offset);
        }
        Ok(())
    }

    /// Judges once everything was read. `written` are all records that the log holds.
    pub(super) fn judge<'a>(&self, mut written: impl Iterator<Item = &'a Bytes>) -> Result<(), String> {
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
            if one.fate != KnownOutcome::Committed && shown == 0 && !self.told.contains(&number) {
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
        for (producer, told) in &self.last_offsets {
            let committed = newest.get(producer).copied().unwrap_or(-1);
            if *told != committed && committed.max(*told) >= self.first_intact as i64 {
                return Err(format!(
                    "producer {producer} has committed the offset {committed} last, but is told {told}"
                ));
            }
        }
        Ok(())
    }
}
