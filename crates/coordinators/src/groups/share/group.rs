//! The state of one share group, and administrative operations on it.
//!
//! Invariants: the group epoch increases with every change of members, subscriptions or assignable
//! partitions. Share state is altered or deleted only while the group is empty. The group never expires,
//! because its state tracks unprocessed records. Tested in `crates/coordinators/src/groups/share/tests.rs`.
use super::assignor::Assignment;
use super::records::{Current, Profile, ShareRecord};
use super::topics::{self, StateTasks, Topics};
use crate::effects::Effects;
use crate::groups::api::ListedGroup;
use crate::groups::entry::Entry;
use crate::groups::kind::Kind;
use crate::groups::records::GroupRecord;
use crate::machine::{Context, Machine, Now};
use crate::share::PartitionId;
use controller::view::ClusterView;
use kafka_wire::ErrorCode;
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

/// The persistent state of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PersistedGroup {
    pub(super) epoch: i32,
    /// The hash of the assignable partitions in this epoch.
    pub(super) hash: i64,
    /// For which epoch the targets were computed, and when, in milliseconds since 1970.
    pub(super) target_epoch: i32,
    pub(super) target_ms: i64,
    /// By member.
    pub(super) profiles: BTreeMap<Arc<str>, Profile>,
    pub(super) targets: BTreeMap<Arc<str>, Assignment>,
    pub(super) currents: BTreeMap<Arc<str>, Current>,
    pub(super) topics: Topics,
}

#[derive(Debug)]
pub(crate) struct ShareGroup {
    pub(super) id: Arc<str>,
    pub(super) persisted: PersistedGroup,
    /// When each member's session expires.
    pub(super) sessions: BTreeMap<Arc<str>, u64>,
    /// When unfinished state tasks may be retried.
    pub(super) retry_ms: u64,
}

/// A group as ShareGroupDescribe shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedShareGroup {
    /// `Empty` or `Stable`.
    pub state: &'static str,
    pub epoch: i32,
    /// The epoch for which partitions were last assigned.
    pub assignment_epoch: i32,
    pub members: Vec<ShareMember>,
}

/// A member as ShareGroupDescribe shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareMember {
    pub id: Arc<str>,
    pub epoch: i32,
    /// Its metadata and subscription.
    pub profile: Profile,
    /// Its assigned partitions.
    pub assignment: Assignment,
}

/// Applies a share group record to its entry. A tombstone may be all that compaction has left of an earlier group with this id.
pub(crate) fn apply(entry: &mut Entry, record: ShareRecord, now: Now) {
    match (&mut entry.kind, record) {
        (Kind::Share(_), ShareRecord::Epoch(None)) => {
            (entry.kind, entry.is_created) = (Kind::new(entry.id.clone(), now), false);
        }
        (Kind::Share(group), record) => {
            entry.is_created |= !record.removes();
            if let ShareRecord::Profile(member, None) = &record {
                group.sessions.remove(member);
            }
            group.persisted.apply(record);
        }
        (_, record) if record.removes() => {}
        (_, record) => {
            entry.kind = Kind::Share(Box::new(ShareGroup::new(entry.id.clone())));
            apply(entry, record, now);
        }
    }
}

impl PersistedGroup {
    /// The group epoch, unless compaction has replaced its record with one that a failover or an unclean election has lost.
    fn highest_epoch(&self) -> i32 {
        self.currents.values().map(|current| current.epoch).fold(self.epoch.max(self.target_epoch), i32::max)
    }

    fn apply(&mut self, record: ShareRecord) {
        fn set<T>(by_member: &mut BTreeMap<Arc<str>, T>, member: Arc<str>, value: Option<T>) {
            match value {
                Some(value) => by_member.insert(member, value),
                None => by_member.remove(&member),
            };
        }
        match record {
            ShareRecord::Profile(member, profile) => set(&mut self.profiles, member, profile),
            ShareRecord::Target(member, target) => set(&mut self.targets, member, target),
            ShareRecord::Current(member, current) => set(&mut self.currents, member, current),
            ShareRecord::Epoch(epoch) => (self.epoch, self.hash) = epoch.unwrap_or_default(),
            ShareRecord::TargetEpoch(epoch) => {
                (self.target_epoch, self.target_ms) = epoch.unwrap_or_default()
            }
            ShareRecord::Topics(topics) => self.topics = topics.unwrap_or_default(),
        }
    }
}

impl ShareGroup {
    fn new(id: Arc<str>) -> ShareGroup {
        ShareGroup { id, persisted: PersistedGroup::default(), sessions: BTreeMap::new(), retry_ms: 0 }
    }

    /// The share group of an entry. Creates it if there is no group and `may_begin` is set.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND` if there is no group, or one of another kind.
    pub(super) fn of(entry: &mut Entry, may_begin: bool) -> Result<&mut ShareGroup, ErrorCode> {
        if may_begin && entry.is_vacant() {
            entry.kind = Kind::Share(Box::new(ShareGroup::new(entry.id.clone())));
        }
        match &mut entry.kind {
            Kind::Share(group) => Ok(group),
            _ => Err(ErrorCode::GROUP_ID_NOT_FOUND),
        }
    }

    pub(super) fn record(&self, record: ShareRecord, effects: &mut Effects<Entry>) {
        effects.records.push(GroupRecord::Share(self.id.clone(), record));
    }

    pub(super) fn record_topics(&self, topics: Topics, effects: &mut Effects<Entry>) {
        if topics != self.persisted.topics {
            self.record(ShareRecord::Topics(Some(topics)), effects);
        }
    }

    /// Emits the record of the next epoch and returns that epoch.
    pub(super) fn record_epoch(&self, hash: i64, effects: &mut Effects<Entry>) -> i32 {
        let epoch = self.persisted.highest_epoch().saturating_add(1);
        self.record(ShareRecord::Epoch(Some((epoch, hash))), effects);
        epoch
    }

    /// Marks the state tasks as started, which delays their retry.
    pub(super) fn begin_state_tasks(&mut self, context: &Context<'_>) {
        self.retry_ms = context.now.plus(context.view.broker_config.share.initialize_retry_ms);
    }

    /// Records the state tasks that have completed.
    pub(super) fn finish_state_tasks(&mut self, done: &StateTasks, effects: &mut Effects<Entry>) {
        let mut topics = self.persisted.topics.clone();
        done.initialize.keys().for_each(|partition| topics.finish(*partition));
        topics.deleting.retain(|topic, _| !done.delete.contains_key(topic));
        self.record_topics(topics, effects);
    }

    fn check_empty(&self) -> Result<(), ErrorCode> {
        if self.persisted.profiles.is_empty() { Ok(()) } else { Err(ErrorCode::NON_EMPTY_GROUP) }
    }

    /// AlterShareGroupOffsets, of those partitions that exist and whose former states are not being deleted. `stored_epoch` is the
    /// highest epoch of their states.
    ///
    /// # Errors
    /// `NON_EMPTY_GROUP` while it has members.
    pub(super) fn begin_altering(
        &mut self,
        starts: &BTreeMap<PartitionId, i64>,
        stored_epoch: i32,
        context: &Context<'_>,
        effects: &mut Effects<Entry>,
    ) -> Result<StateTasks, ErrorCode> {
        self.check_empty()?;
        let (mut topics, mut state_tasks) = (self.persisted.topics.clone(), StateTasks::default());
        for (&(topic, index), &start) in starts {
            let known = context.view.topic_by_id(topic).filter(|topic| topic.partition(index).is_some());
            if let Some(known) = known.filter(|_| !topics.deleting.contains_key(&topic)) {
                topics.begin(known, index);
                state_tasks.initialize.insert((topic, index), start);
            }
        }
        if !state_tasks.is_empty() {
            // A new state epoch fences earlier resets, and the leaders that still use the previous start offset. The group's epoch
            // can be below the stored one, because a cluster link or a loss can replace the group without its states.
            state_tasks.state_epoch = self.persisted.highest_epoch().max(stored_epoch).saturating_add(1);
            self.record(ShareRecord::Epoch(Some((state_tasks.state_epoch, self.persisted.hash))), effects);
            self.record_topics(topics, effects);
            self.begin_state_tasks(context);
        }
        Ok(state_tasks)
    }

    /// Starts deleting the state of the selected topics, and resumes unfinished deletions.
    ///
    /// # Errors
    /// `NON_EMPTY_GROUP` while it has members.
    pub(super) fn begin_deleting(
        &mut self,
        is_meant: impl Fn(Uuid) -> bool,
        context: &Context<'_>,
        effects: &mut Effects<Entry>,
    ) -> Result<StateTasks, ErrorCode> {
        self.check_empty()?;
        let mut topics = self.persisted.topics.clone();
        self.persisted
            .topics
            .ids()
            .filter(|topic| is_meant(*topic))
            .for_each(|topic| topics.mark_deleting(topic));
        let state_tasks =
            StateTasks { delete: topics.deleting_topics(context.view), ..StateTasks::default() };
        self.record_topics(topics, effects);
        if !state_tasks.is_empty() {
            self.begin_state_tasks(context);
        }
        Ok(state_tasks)
    }

    /// Validates a DeleteGroups. The share state is deleted first, and a member may have joined in the meantime.
    pub(crate) fn validate_delete(&self) -> Result<(), ErrorCode> {
        self.check_empty()?;
        if self.persisted.topics.ids().next().is_none() { Ok(()) } else { Err(ErrorCode::NON_EMPTY_GROUP) }
    }

    /// The tombstones of a group without members.
    pub(crate) fn tombstones(&self) -> Vec<GroupRecord> {
        let records = [ShareRecord::TargetEpoch(None), ShareRecord::Topics(None), ShareRecord::Epoch(None)];
        records.map(|record| GroupRecord::Share(self.id.clone(), record)).into()
    }

    /// The partitions in which it has a state.
    pub(crate) fn partitions(&self) -> Vec<PartitionId> {
        topics::partitions(&self.persisted.topics.initialized).collect()
    }

    /// Those that exist. A group that a cluster link has copied can list more partitions than this cluster's topic has.
    pub(super) fn existing_partitions(&self, view: &ClusterView) -> Vec<PartitionId> {
        let mut partitions = self.partitions();
        partitions
            .retain(|(id, index)| view.topic_by_id(*id).is_some_and(|it| it.partition(*index).is_some()));
        partitions
    }

    fn state(&self) -> &'static str {
        if self.persisted.profiles.is_empty() { "Empty" } else { "Stable" }
    }

    pub(super) fn describe(&self) -> DescribedShareGroup {
        let PersistedGroup { epoch, target_epoch, profiles, currents, .. } = &self.persisted;
        let members = profiles.iter().map(|(id, profile)| {
            let Current { epoch, partitions, .. } = currents.get(id).cloned().unwrap_or_default();
            ShareMember { id: id.clone(), epoch, profile: profile.clone(), assignment: partitions }
        });
        DescribedShareGroup {
            state: self.state(),
            epoch: *epoch,
            assignment_epoch: *target_epoch,
            members: members.collect(),
        }
    }

    /// The group as ListGroups shows it.
    pub(crate) fn list(&self) -> ListedGroup {
        ListedGroup {
            group_id: self.id.clone(),
            protocol_type: "share".into(),
            state: self.state(),
            group_type: "share",
        }
    }
}
