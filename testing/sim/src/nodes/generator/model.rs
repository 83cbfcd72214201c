//! What the applications have sent, what was acknowledged to them, and what they have allowed to be deleted.
//!
//! Invariant: the model changes only by requests and responses of clients, and by observations that the judge has checked.
use super::steps::{Group, TopicName};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use uuid::Uuid;

/// The number of a record or of a znode's value. It is unique in a run, and part of the written bytes.
pub(super) type WriteId = usize;
/// The index of a topic in [`History::topics`]. A recreated topic gets another one.
pub(super) type Incarnation = usize;

/// The committed offset of a group that has none.
pub(super) const NO_OFFSET: i64 = -1;

/// A kind of violation. README.md describes each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Check {
    RecordLost,
    TopicLost,
    ZnodeLost,
    OffsetLost,
    LossNotReported,
    OutputLost,
    RecordsDiffer,
    TopicsMixed,
    DeletedDataReturns,
    TransactionBroken,
    GroupSkips,
    OffsetNotReset,
    NumberReused,
    WrongTimestamp,
    CopyShrinks,
    StandbyAcceptsWrite,
    StatusUntrue,
    FalseAlarm,
    DiskNotFreed,
    NoProgress,
    NoRecovery,
    Crash,
}

impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(serde_json::to_string(self).map_err(|_| fmt::Error)?.trim_matches('"'))
    }
}

/// A violation, and what shows it.
pub(super) type Finding = (Check, String);

/// A record that was sent.
#[derive(Clone, Debug)]
pub(super) struct Write {
    pub(super) topic: Incarnation,
    pub(super) key: u64,
    pub(super) is_tombstone: bool,
    pub(super) transaction: Option<usize>,
    pub(super) sent_ms: u64,
    pub(super) acknowledged_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// No commit was requested.
    Aborted,
    Committed,
    /// The commit got no response.
    Unknown,
    /// A reported loss has left a part of it.
    Torn,
}

#[derive(Clone, Debug)]
pub(super) struct Transaction {
    pub(super) producer_id: i64,
    pub(super) outcome: Outcome,
    /// The input partition of the pipeline, and the offset that the transaction commits.
    pub(super) input: Option<(Incarnation, usize, i64)>,
}

/// A group's progress in a partition.
#[derive(Clone, Debug)]
pub(super) struct Position {
    /// The highest offset that it has tried to commit. A higher committed offset makes it skip records.
    pub(super) reached: i64,
    pub(super) committed: i64,
    /// The commits that may still take effect.
    pub(super) pending: BTreeSet<i64>,
    /// When its first commit was acknowledged.
    pub(super) since_ms: Option<u64>,
}

impl Default for Position {
    fn default() -> Position {
        Position { reached: 0, committed: NO_OFFSET, pending: BTreeSet::new(), since_ms: None }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Partition {
    /// The records that were acknowledged or read, by offset.
    pub(super) records: BTreeMap<i64, WriteId>,
    /// DeleteRecords was requested up to here.
    pub(super) deleted_below: i64,
    /// The offsets that were read from the standby.
    pub(super) copied: BTreeSet<i64>,
    pub(super) groups: BTreeMap<Group, Position>,
}

#[derive(Clone, Debug)]
pub(super) struct Topic {
    pub(super) name: TopicName,
    pub(super) partitions: Vec<Partition>,
    /// The shortest retention that was ever requested.
    pub(super) retention_ms: Option<u64>,
    /// The longest `local.retention.ms` that was acknowledged, and since when one has been set.
    pub(super) local_retention: Option<(u64, u64)>,
    /// When it was last created or configured.
    pub(super) changed_ms: u64,
    /// Whether a request that creates, grows or deletes it may still take effect. Applications then leave it alone until the next check.
    pub(super) is_uncertain: bool,
}

/// What the cluster that orders the writes must contain. A restore returns to an earlier value.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    /// All topics that have ever existed.
    pub(super) topics: BTreeMap<Incarnation, Topic>,
    pub(super) current: BTreeMap<TopicName, Incarnation>,
    pub(super) transactions: BTreeMap<usize, Transaction>,
    /// The last acknowledged value of each znode, with its zxid. Values only grow.
    pub(super) znodes: BTreeMap<String, (WriteId, i64)>,
}

/// A kind of number that must never have two meanings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Number {
    ProducerId,
    Zxid,
    ZnodeVersion,
    Sequence,
}

#[derive(Default)]
pub(super) struct Model {
    pub(super) history: History,
    pub(super) writes: BTreeMap<WriteId, Write>,
    pub(super) topic_ids: BTreeMap<Uuid, Incarnation>,
    /// The records whose every copy a fault has destroyed.
    pub(super) destroyed: BTreeSet<WriteId>,
    /// The groups that an application has used.
    pub(super) groups: BTreeSet<Group>,
    /// The highest number of each kind that was issued.
    pub(super) numbers: BTreeMap<Number, i64>,
    pub(super) producer_ids: BTreeSet<i64>,
    pub(super) findings: Vec<Finding>,
    last_id: usize,
}

impl Model {
    /// A number for a write, a transaction or an incarnation.
    pub(super) fn next_id(&mut self) -> usize {
        self.last_id += 1;
        self.last_id
    }

    pub(super) fn report(&mut self, check: Check, text: String) {
        self.findings.push((check, text));
    }

    /// The topic of this name and its number of partitions, if applications may use it.
    pub(super) fn usable(&self, name: TopicName) -> Option<(Incarnation, usize)> {
        let incarnation = *self.history.current.get(&name)?;
        let topic = &self.history.topics[&incarnation];
        (!topic.is_uncertain).then_some((incarnation, topic.partitions.len()))
    }

    pub(super) fn topic(&mut self, incarnation: Incarnation) -> &mut Topic {
        self.history.topics.get_mut(&incarnation).expect("topics are never removed")
    }

    pub(super) fn partition(&mut self, incarnation: Incarnation, index: usize) -> &mut Partition {
        let partitions = &mut self.topic(incarnation).partitions;
        partitions.resize_with(partitions.len().max(index + 1), Partition::default);
        &mut partitions[index]
    }

    /// A producer was told a record's offset.
    pub(super) fn acknowledge(&mut self, id: WriteId, index: usize, offset: i64, now_ms: u64) {
        let write = self.writes.get_mut(&id).expect("it was sent");
        write.acknowledged_ms = Some(now_ms);
        let incarnation = write.topic;
        if let Some(other) = self.partition(incarnation, index).records.insert(offset, id) {
            let name = self.topic(incarnation).name;
            self.report(
                Check::RecordsDiffer,
                format!("offset {offset} of {name}-{index} was acknowledged for records {other} and {id}"),
            );
        }
    }

    /// Checks that a number is new. All kinds except producer IDs must also rise.
    pub(super) fn issue(&mut self, kind: Number, number: i64) {
        let highest = self.numbers.get(&kind).copied().unwrap_or(i64::MIN);
        self.numbers.insert(kind, highest.max(number));
        let is_new =
            if kind == Number::ProducerId { self.producer_ids.insert(number) } else { number > highest };
        if !is_new {
            self.report(
                Check::NumberReused,
                format!("{kind:?} {number} was issued after {highest} had been"),
            );
        }
    }

    pub(super) fn outcome_of(&self, id: WriteId) -> Option<Outcome> {
        Some(self.history.transactions.get(&self.writes[&id].transaction?)?.outcome)
    }

    /// The later records with the key of the one at `offset`.
    pub(super) fn successors<'a>(
        &'a self,
        partition: &'a Partition,
        offset: i64,
        id: WriteId,
    ) -> impl Iterator<Item = (i64, WriteId)> + 'a {
        let later = partition.records.range(offset + 1..).map(|(offset, id)| (*offset, *id));
        later.filter(move |(_, other)| self.writes[other].key == self.writes[&id].key)
    }

    /// Whether a record was deleted on request, by retention or by a fault.
    pub(super) fn may_be_deleted(
        &self,
        topic: &Topic,
        partition: &Partition,
        offset: i64,
        now_ms: u64,
    ) -> bool {
        let id = partition.records[&offset];
        offset < partition.deleted_below
            || topic.retention_ms.is_some_and(|ms| self.writes[&id].sent_ms + ms <= now_ms)
            || self.destroyed.contains(&id)
    }

    /// Whether a record's key has a write that was never acknowledged, and so may be anywhere in the log.
    pub(super) fn has_unknown_successor(&self, id: WriteId) -> bool {
        let write = &self.writes[&id];
        let is_rival =
            |it: &Write| (it.topic, it.key) == (write.topic, write.key) && it.acknowledged_ms.is_none();
        self.writes.iter().any(|(other, it)| *other != id && is_rival(it))
    }

    /// Whether compaction may have removed a record.
    pub(super) fn may_be_compacted(&self, topic: &Topic, partition: &Partition, offset: i64) -> bool {
        let id = partition.records[&offset];
        let mut later = self.successors(partition, offset, id);
        topic.name == TopicName::Compacted
            && (self.writes[&id].is_tombstone
                || self.outcome_of(id).is_some_and(|outcome| outcome != Outcome::Committed)
                || later.any(|(_, other)| self.outcome_of(other) != Some(Outcome::Aborted))
                || self.has_unknown_successor(id))
    }

    pub(super) fn forget_copies(&mut self) {
        let partitions = self.history.topics.values_mut().flat_map(|topic| &mut topic.partitions);
        partitions.for_each(|partition| partition.copied.clear());
    }
}
