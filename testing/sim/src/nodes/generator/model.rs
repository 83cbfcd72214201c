//! What the applications have sent, what was acknowledged to them, and what they have allowed to be deleted.
//!
//! Invariant: the model changes only by requests and responses of clients, and by observations that the judge has checked.
use super::steps::{Compatibility, Group, TopicName};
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
    SchemaLost,
    SettingLost,
    NotSetAside,
    NotDeleted,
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
    ClientDisrupted,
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
    /// The offset that was acknowledged.
    pub(super) offset: Option<i64>,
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
    /// When its last commit began.
    pub(super) commit_ms: u64,
    /// Whether the partition has lost records in an election since then.
    pub(super) is_cut: bool,
    /// When its first commit was acknowledged.
    pub(super) since_ms: Option<u64>,
    /// When the deletion of its offset was acknowledged, until its next commit. It is not set if links poll offsets.
    pub(super) deleted_ms: Option<u64>,
    /// The records that its last fetch of their offsets did not return, since the last failover or restore.
    pub(super) skipped: BTreeSet<WriteId>,
}

impl Default for Position {
    fn default() -> Position {
        Position {
            reached: 0,
            committed: NO_OFFSET,
            pending: BTreeSet::new(),
            commit_ms: 0,
            is_cut: false,
            since_ms: None,
            deleted_ms: None,
            skipped: BTreeSet::new(),
        }
    }
}

/// An acknowledged reset or deletion of the share group's start offset.
#[derive(Clone, Copy, Debug)]
pub(super) struct ShareChange {
    /// It is absent after a deletion.
    pub(super) start: Option<i64>,
    /// Whether the standby must have the change.
    pub(super) is_copied: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Partition {
    /// The records that were acknowledged or read, by offset.
    pub(super) records: BTreeMap<i64, WriteId>,
    /// DeleteRecords was requested up to here.
    pub(super) deleted_below: i64,
    /// It was acknowledged up to here.
    pub(super) start_min: i64,
    /// How much of that the partition state records, so that a replica's checkpoint is not needed.
    pub(super) recorded_start: i64,
    /// The offsets that were read from the standby.
    pub(super) copied: BTreeSet<i64>,
    /// The deleted offsets that the standby must still have, and until when.
    pub(super) delayed: BTreeMap<i64, u64>,
    pub(super) groups: BTreeMap<Group, Position>,
    /// The share group's start offset at the last check.
    pub(super) share_start: i64,
    /// When the share group's first acknowledgement was confirmed.
    pub(super) share_since_ms: Option<u64>,
    /// The offset after the records that an unclean election has kept, until the share group's next fetch has rewound the group.
    pub(super) share_rewind: Option<i64>,
    /// The operator's last change, until the share group uses the topic again or the next switch or restore.
    pub(super) share_change: Option<ShareChange>,
    /// The target of the last reassignment, if that was acknowledged and the balancer has had no reason to change it.
    pub(super) replicas: Option<BTreeSet<i32>>,
}

#[derive(Clone, Debug)]
pub(super) struct Topic {
    pub(super) name: TopicName,
    pub(super) partitions: Vec<Partition>,
    /// Whether DeleteRecords was ever requested.
    pub(super) has_deleted_records: bool,
    /// The shortest retention that was ever requested.
    pub(super) retention_ms: Option<u64>,
    /// The longest `local.retention.ms` that was acknowledged, and since when one has been set.
    pub(super) local_retention: Option<(u64, u64)>,
    /// The values that were acknowledged, and that no request may have changed since.
    pub(super) settings: BTreeMap<String, String>,
    /// The later writes must not be compacted, because every cluster has had time to apply `cleanup.policy=delete`.
    pub(super) uncompacted_from: Option<WriteId>,
    /// When it was last created, configured or deleted.
    pub(super) changed_ms: u64,
    /// Whether a request that changes it may still take effect. Applications then leave it alone until the next check.
    pub(super) is_uncertain: bool,
    /// Whether that request creates or deletes it.
    pub(super) may_be_absent: bool,
    /// Whether that request deletes it, and had taken effect before a link command.
    pub(super) was_seen_deleted: bool,
    /// The groups that had read a partition which a failover has lost. They start at offset 0 if it is added again.
    pub(super) rewound_groups: BTreeSet<(usize, Group)>,
    /// How far the groups had read the partitions that a restore of only the znodes has removed. If such a partition is added
    /// again, it gets its stray directories back, and the groups still have their offsets.
    pub(super) reached_in_strays: BTreeMap<(usize, Group), i64>,
}

impl Topic {
    /// Whether compaction can apply to a record.
    pub(super) fn compacts(&self, id: WriteId) -> bool {
        self.name == TopicName::Compacted && self.uncompacted_from.is_none_or(|first| id < first)
    }
}

/// The last acknowledged value of a znode. Values only grow.
#[derive(Clone, Copy, Debug)]
pub(super) struct Znode {
    pub(super) value: WriteId,
    pub(super) zxid: i64,
    pub(super) sent_ms: u64,
}

/// The state of the subject of a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    /// With its own compatibility level, if it has one.
    Live(Option<Compatibility>),
    SoftDeleted,
    Deleted,
}

/// A registered schema, which is the only version of its subject.
#[derive(Clone, Debug)]
pub(super) struct Schema {
    /// The number in its name and in that of its subject.
    pub(super) number: WriteId,
    pub(super) sent_ms: u64,
    /// There are several after a request with an unknown outcome.
    pub(super) states: Vec<Subject>,
    /// The earlier states, each with the time of the request that changed it.
    pub(super) replaced: Vec<(Subject, u64)>,
}

/// What a group that stays with one cluster has done there.
#[derive(Default)]
pub(super) struct LocalGroup {
    /// The records that it has read, or that were deleted when it passed them.
    pub(super) passed: BTreeSet<WriteId>,
    /// The last record that it has committed in each partition, with its offset.
    pub(super) committed: BTreeMap<(TopicName, usize), (i64, WriteId)>,
    /// The records that were in `committed` at a fail-back, or at a release of their topic.
    pub(super) committed_at_release: BTreeSet<WriteId>,
    /// The records that were in `committed` when this cluster was asked to delete their topic, and were not committed again since.
    pub(super) committed_at_deletion: BTreeSet<WriteId>,
    /// Whether one of its commits may still arrive.
    pub(super) has_delayed_commit: bool,
}

/// What the share group has done.
#[derive(Default)]
pub(super) struct ShareGroup {
    pub(super) exists: bool,
    /// Whether the active cluster is known to start it at the first record.
    pub(super) is_configured: bool,
    /// The records for which an accept was sent, or that were deleted on request when the group passed them.
    pub(super) accepted: BTreeSet<WriteId>,
    /// Those whose accept the active cluster has confirmed.
    pub(super) confirmed: BTreeSet<WriteId>,
}

/// What the cluster that orders the writes must contain. A restore returns to an earlier value.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    /// All topics that have ever existed.
    pub(super) topics: BTreeMap<Incarnation, Topic>,
    pub(super) current: BTreeMap<TopicName, Incarnation>,
    pub(super) transactions: BTreeMap<usize, Transaction>,
    pub(super) znodes: BTreeMap<String, Znode>,
    /// By ID.
    pub(super) schemas: BTreeMap<i64, Schema>,
}

impl History {
    /// Keeps the transactions that a restore has discarded, because a standby or the bucket can still have some of their records.
    pub(super) fn keep_transactions_of(&mut self, discarded: History) {
        for (number, Transaction { producer_id, outcome, .. }) in discarded.transactions {
            let outcome = if outcome == Outcome::Aborted { outcome } else { Outcome::Torn };
            self.transactions.entry(number).or_insert(Transaction { producer_id, outcome, input: None });
        }
    }
}

/// A kind of number that must never have two meanings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Number {
    ProducerId,
    Zxid,
    ZnodeVersion,
    Sequence,
    SchemaId,
}

#[derive(Default)]
pub(super) struct Model {
    pub(super) history: History,
    pub(super) writes: BTreeMap<WriteId, Write>,
    pub(super) topic_ids: BTreeMap<Uuid, Incarnation>,
    /// The highest offset of a DeleteRecords in each partition, at either cluster. A failover or a restore does not lower it.
    pub(super) highest_deletions: BTreeMap<(Incarnation, usize), i64>,
    /// The records that an outdated copy has without their commit marker. The other records of their transactions are not affected.
    pub(super) unfinished_records: BTreeSet<WriteId>,
    /// The records whose every copy a fault has destroyed.
    pub(super) destroyed: BTreeSet<WriteId>,
    /// The records that a restore or a failover has discarded, and that no check has found since.
    pub(super) abandoned: BTreeSet<WriteId>,
    /// The records that have lost their object, and that only some disks have.
    pub(super) endangered: BTreeSet<WriteId>,
    /// Whether the promoted cluster was restored during its write-back. The source keeps the retention from before the restore.
    pub(super) is_write_back_restored: bool,
    /// The records whose last copy was in a `.log` when its `.meta` was lost, each with its partition and offset. The bucket must keep them.
    pub(super) kept_in_bucket: BTreeMap<WriteId, (usize, i64)>,
    /// Whether a fault has removed an object of a segment, which may have had only transaction markers.
    pub(super) has_lost_object: bool,
    /// When a fault last removed an object with each record.
    pub(super) object_lost_ms: BTreeMap<WriteId, u64>,
    /// The records that a failover has lost and that the old cluster must set aside, each with the time when it may expire.
    pub(super) lost_records: BTreeMap<WriteId, u64>,
    /// The same for znodes.
    pub(super) lost_znodes: BTreeSet<String>,
    /// The acknowledged locks whose paths were issued again since the last comparison. They are lost.
    pub(super) replaced_locks: Vec<(String, Znode)>,
    /// The topic that the link's `--topics` does not select.
    pub(super) unlinked: Option<TopicName>,
    /// Since when the clusters have had their own records in that topic, if a switch has shown that.
    pub(super) unlinked_since_ms: Option<u64>,
    /// The topic outside the link that each cluster had when it last ordered the writes.
    pub(super) left_behind: [Option<Topic>; 2],
    /// The warnings of fail-backs, updates of `--topics`, promotions and demotions since the last switch. It is `None` if a response was lost.
    pub(super) link_warnings: Option<Vec<String>>,
    /// The groups that an application has used at the active cluster.
    pub(super) groups: BTreeSet<Group>,
    pub(super) local_groups: [LocalGroup; 2],
    pub(super) share_group: ShareGroup,
    /// The last producer ID and epoch of each transactional ID, and whether it uses transaction version 2.
    pub(super) transactional_producers: BTreeMap<&'static str, (i64, i16, bool)>,
    /// The values that the compare-and-set has written since the last switch or restore.
    pub(super) config_values: Vec<Znode>,
    /// The zxid of the saved snapshot, until the next switch, restore of disks or import.
    pub(super) restore_point: Option<i64>,
    pub(super) numbers: BTreeMap<Number, BTreeSet<i64>>,
    /// The schema IDs of registries that a failover has lost completely. Later IDs can be lower, but must differ.
    pub(super) lost_schema_ids: BTreeSet<i64>,
    /// Whether a restore or an accepted loss has allowed the two clusters to have different schemas with one ID.
    pub(super) may_repeat_schema_ids: bool,
    /// Whether a command has changed a subject. Only then does the judge read the subjects.
    pub(super) has_changed_subjects: bool,
    /// How far a node's clock can be from the true time, unless a step has set it.
    pub(super) clock_error_ms: u64,
    pub(super) findings: Vec<Finding>,
    last_id: usize,
}

impl Model {
    pub(super) fn new(clock_error_ms: u64) -> Model {
        Model { clock_error_ms, link_warnings: Some(Vec::new()), ..Model::default() }
    }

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
        (write.acknowledged_ms, write.offset) = (Some(now_ms), Some(offset));
        let incarnation = write.topic;
        if let Some(other) = self.partition(incarnation, index).records.insert(offset, id) {
            let name = self.topic(incarnation).name;
            self.report(
                Check::RecordsDiffer,
                format!("offset {offset} of {name}-{index} was acknowledged for records {other} and {id}"),
            );
        }
    }

    /// The highest number of a kind that was issued.
    pub(super) fn highest(&self, kind: Number) -> Option<i64> {
        self.numbers.get(&kind)?.last().copied()
    }

    /// Checks that a number is new, and above one that had been issued before it was requested.
    pub(super) fn issue(&mut self, kind: Number, number: i64, above: Option<i64>) {
        if !self.numbers.entry(kind).or_default().insert(number) {
            self.report(Check::NumberReused, format!("{kind:?} {number} was issued twice"));
        } else if let Some(above) = above.filter(|it| number < *it) {
            self.report(Check::NumberReused, format!("{kind:?} {number} was issued after {above} had been"));
        }
    }

    pub(super) fn outcome_of(&self, id: WriteId) -> Option<Outcome> {
        let transaction = self.history.transactions.get(&self.writes[&id].transaction?)?;
        Some(if self.unfinished_records.contains(&id) { Outcome::Torn } else { transaction.outcome })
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

    /// Forgets the tombstones that a topic outside the link has received since `since_ms`. The former source has its own records at
    /// their offsets, or gaps where it has compacted those. A switch back makes earlier ones known again, so the first such time applies.
    pub(super) fn forget_unlinked_tombstones(&mut self, since_ms: u64) {
        let since_ms = *self.unlinked_since_ms.get_or_insert(since_ms);
        let topics = self.history.topics.values_mut().filter(|it| Some(it.name) == self.unlinked);
        for partition in topics.flat_map(|it| &mut it.partitions) {
            partition
                .records
                .retain(|_, id| !self.writes[id].is_tombstone || self.writes[id].sent_ms < since_ms);
        }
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
            || self.expiry_ms(topic, id) <= now_ms
            || self.destroyed.contains(&id)
    }

    /// From when on retention may delete a record.
    pub(super) fn expiry_ms(&self, topic: &Topic, id: WriteId) -> u64 {
        let expiry = |ms: u64| (self.writes[&id].sent_ms + ms).saturating_sub(self.clock_error_ms);
        topic.retention_ms.map_or(u64::MAX, expiry)
    }

    /// Whether a record's key has a write that was never acknowledged, and so may be anywhere in the log.
    pub(super) fn has_unknown_successor(&self, id: WriteId) -> bool {
        let write = &self.writes[&id];
        let is_rival =
            |it: &Write| (it.topic, it.key) == (write.topic, write.key) && it.acknowledged_ms.is_none();
        self.writes.iter().any(|(other, it)| *other != id && is_rival(it))
    }

    /// Whether compaction may have removed a record. An unacknowledged record can also replace it, but is then in the log itself.
    pub(super) fn may_be_compacted(&self, topic: &Topic, partition: &Partition, offset: i64) -> bool {
        let id = partition.records[&offset];
        let (write, mut later) = (&self.writes[&id], self.successors(partition, offset, id));
        let may_delete_key = |it: &Write| {
            it.is_tombstone && it.acknowledged_ms.is_none() && (it.topic, it.key) == (write.topic, write.key)
        };
        topic.compacts(id)
            && (write.is_tombstone
                || self.outcome_of(id).is_some_and(|outcome| outcome != Outcome::Committed)
                || later.any(|(_, other)| self.outcome_of(other) != Some(Outcome::Aborted))
                || self.writes.values().any(may_delete_key))
    }

    pub(super) fn partitions(&mut self) -> impl Iterator<Item = &mut Partition> {
        self.history.topics.values_mut().flat_map(|topic| &mut topic.partitions)
    }

    /// The standby may lose anything that it has.
    pub(super) fn forget_copies(&mut self) {
        self.partitions().for_each(|partition| partition.copied.clear());
        self.end_delete_delay();
    }

    /// The standby may apply the source's deletions at once.
    pub(super) fn end_delete_delay(&mut self) {
        self.partitions().for_each(|partition| partition.delayed.clear());
    }

    /// Precedes a request that may delete records of a topic at the source. The standby must keep its copies until this time.
    pub(super) fn begin_delete_delay(&mut self, incarnation: Incarnation, now_ms: u64, until_ms: u64) {
        for index in 0..self.history.topics[&incarnation].partitions.len() {
            let topic = &self.history.topics[&incarnation];
            let partition = &topic.partitions[index];
            let copied = partition.records.iter().filter(|(offset, _)| partition.copied.contains(offset));
            let kept = copied.filter(|(offset, _)| !self.may_be_deleted(topic, partition, **offset, now_ms));
            let kept: Vec<_> =
                kept.map(|(offset, id)| (*offset, until_ms.min(self.expiry_ms(topic, *id)))).collect();
            for (offset, until_ms) in kept {
                self.partition(incarnation, index).delayed.entry(offset).or_insert(until_ms);
            }
        }
    }

    /// The old cluster may no longer have what a failover has lost.
    pub(super) fn forget_losses(&mut self) {
        self.lost_records.clear();
        self.lost_znodes.clear();
    }
}
