//! ShareGroupHeartbeat: joining, leaving and assignment.
//!
//! A heartbeat records the member's changes, bumps the group epoch and recomputes the target assignment if
//! necessary, all in one batch. The member gets its target at once: partitions are shared, so nothing is
//! revoked.
use super::assignor::{self, Assignment, Subscriber};
use super::group::ShareGroup;
use super::records::{Current, Profile, ShareRecord};
use super::topics::{self, StateTasks};
use crate::effects::Effects;
use crate::groups::entry::Entry;
use crate::machine::{Context, Event};
use crate::share::NO_START;
use controller::view::TopicView;
use kafka_wire::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

/// The epoch of a member that joins, and of one that leaves.
const JOINING: i32 = 0;
const LEAVING: i32 = -1;

/// The heartbeat interval while a member's assignment is about to change, in milliseconds.
const REBALANCE_HEARTBEAT_MS: i32 = 250;

/// The delay before retrying the removal of an expired member after a failed write, in milliseconds.
const REMOVAL_RETRY_MS: i32 = 1_000;

/// ShareGroupHeartbeat.
#[derive(Clone, Debug)]
pub struct ShareHeartbeat {
    pub group_id: Arc<str>,
    /// The member, by the id that it has chosen.
    pub member_id: Arc<str>,
    /// 0 to join, -1 to leave, otherwise the last epoch that it received.
    pub epoch: i32,
    /// Its rack, if that has changed.
    pub rack: Option<Arc<str>>,
    /// What it subscribes to, if that has changed.
    pub topics: Option<BTreeSet<Arc<str>>>,
    /// Its `client.id`.
    pub client_id: Arc<str>,
    /// Where its connection comes from.
    pub client_host: Arc<str>,
}

/// The response to a heartbeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareHeartbeatReply {
    pub epoch: i32,
    pub interval_ms: i32,
    /// Its assignment, unless it already has it.
    pub assignment: Option<Assignment>,
}

/// Handles a heartbeat.
///
/// # Errors
/// `GROUP_ID_NOT_FOUND` if there is no share group to be joined, `UNKNOWN_MEMBER_ID` for an unknown member,
/// `FENCED_MEMBER_EPOCH` for one with a wrong epoch, `GROUP_MAX_SIZE_REACHED` if the group is full.
pub(super) fn heartbeat(
    entry: &mut Entry,
    request: ShareHeartbeat,
    context: &Context<'_>,
    effects: &mut Effects<Entry>,
) -> Result<ShareHeartbeatReply, ErrorCode> {
    let group = ShareGroup::of(entry, request.epoch == JOINING)?;
    group.admit(&request, context)?;
    if request.epoch == LEAVING {
        group.remove(&[request.member_id], effects);
        return Ok(ShareHeartbeatReply { epoch: LEAVING, interval_ms: 0, assignment: None });
    }
    Ok(group.keep(request, context, effects))
}

impl ShareGroup {
    fn admit(&self, request: &ShareHeartbeat, context: &Context<'_>) -> Result<(), ErrorCode> {
        let (profiles, most) = (&self.persisted.profiles, context.view.broker_config.share.max_size);
        let current = self.persisted.currents.get(&request.member_id);
        match (profiles.contains_key(&request.member_id), request.epoch) {
            (false, JOINING) if profiles.len() >= most.unsigned_abs() as usize => {
                Err(ErrorCode::GROUP_MAX_SIZE_REACHED)
            }
            (_, JOINING) | (true, LEAVING) => Ok(()),
            (false, _) => Err(ErrorCode::UNKNOWN_MEMBER_ID),
            // The previous epoch means that the member missed a response.
            (true, epoch) if current.is_some_and(|it| [it.epoch, it.previous_epoch].contains(&epoch)) => {
                Ok(())
            }
            (true, _) => Err(ErrorCode::FENCED_MEMBER_EPOCH),
        }
    }

    /// The heartbeat of a member that joins or stays.
    fn keep(
        &mut self,
        request: ShareHeartbeat,
        context: &Context<'_>,
        effects: &mut Effects<Entry>,
    ) -> ShareHeartbeatReply {
        let ShareHeartbeat { member_id, epoch: its_epoch, rack, topics, client_id, client_host, .. } =
            request;
        let config = context.view.group_config(&self.id);
        self.sessions.insert(member_id.clone(), context.now.plus(config.share_session_timeout_ms));
        let (known, is_full) = (self.persisted.profiles.get(&member_id), topics.is_some());
        let profile = Profile {
            rack: rack.or_else(|| known?.rack.clone()),
            topics: topics.or_else(|| Some(known?.topics.clone())).unwrap_or_default(),
            client_id,
            client_host,
        };
        let subscription_changed = known.is_none_or(|known| known.topics != profile.topics);
        if known != Some(&profile) {
            self.record(ShareRecord::Profile(member_id.clone(), Some(profile.clone())), effects);
        }
        let mut members: BTreeMap<&Arc<str>, &Profile> = self.persisted.profiles.iter().collect();
        members.insert(&member_id, &profile);
        let names: BTreeSet<&Arc<str>> = members.values().flat_map(|member| &member.topics).collect();
        let wanted = names.into_iter().filter_map(|name| context.view.topic(name)).map(|topic| &**topic);
        let wanted: Vec<&TopicView> = wanted.filter(|topic| !topic.id.is_nil()).collect();

        let hash = self.hash(&wanted);
        let is_new_epoch = subscription_changed || hash != self.persisted.hash;
        let epoch = if is_new_epoch { self.record_epoch(hash, effects) } else { self.persisted.epoch };
        let mut target = (self.persisted.target_epoch, self.persisted.targets.get(&member_id).cloned());
        if target.0 < epoch && self.may_assign(config.share_assignment_interval_ms, context) {
            target = (epoch, self.assign(epoch, &members, &wanted, context, effects).remove(&member_id));
        }
        let awaits_states = self.update_states(epoch, &wanted, context, effects);

        let (target_epoch, partitions) = (target.0, target.1.unwrap_or_default());
        let before = self.persisted.currents.get(&member_id);
        let is_changed = before.is_none_or(|before| before.partitions != partitions);
        if before.is_none_or(|before| before.epoch != target_epoch) {
            let previous_epoch = before.map_or(JOINING, |before| before.epoch);
            let current = Current { epoch: target_epoch, previous_epoch, partitions: partitions.clone() };
            self.record(ShareRecord::Current(member_id, Some(current)), effects);
        }
        let has_missed = before.is_some_and(|before| before.epoch != its_epoch);
        let interval_ms = config.share_heartbeat_interval_ms;
        ShareHeartbeatReply {
            epoch: target_epoch,
            interval_ms: if awaits_states || target_epoch < epoch {
                interval_ms.min(REBALANCE_HEARTBEAT_MS)
            } else {
                interval_ms
            },
            assignment: (is_changed || is_full || has_missed).then_some(partitions),
        }
    }

    /// Changes with the number of partitions in each topic that are initialized and not being reset.
    fn hash(&self, wanted: &[&TopicView]) -> i64 {
        let mut hasher = DefaultHasher::new();
        for topic in wanted {
            (topic.id, self.persisted.topics.ready_count(topic.id)).hash(&mut hasher);
        }
        hasher.finish() as i64
    }

    /// Whether the assignment interval has passed, or the last assignment was empty.
    fn may_assign(&self, interval_ms: i32, context: &Context<'_>) -> bool {
        let elapsed_ms = context.now.wall.saturating_sub(self.persisted.target_ms);
        !(0..i64::from(interval_ms)).contains(&elapsed_ms)
            || self.persisted.targets.values().all(Assignment::is_empty)
    }

    /// Computes the targets for an epoch, and emits records for those that change.
    fn assign(
        &self,
        epoch: i32,
        members: &BTreeMap<&Arc<str>, &Profile>,
        wanted: &[&TopicView],
        context: &Context<'_>,
        effects: &mut Effects<Entry>,
    ) -> BTreeMap<Arc<str>, Assignment> {
        let nothing = Assignment::new();
        let subscriber = |(id, profile): (&&Arc<str>, &&Profile)| Subscriber {
            topics: profile
                .topics
                .iter()
                .filter_map(|name| context.view.topic(name))
                .map(|topic| topic.id)
                .collect(),
            had: self.persisted.targets.get(*id).unwrap_or(&nothing),
        };
        let subscribers: Vec<_> = members.iter().map(subscriber).collect();
        let assigned = assignor::assign(&subscribers, &self.persisted.topics.assignable(wanted));
        let targets: BTreeMap<_, _> = members.keys().map(|id| Arc::clone(id)).zip(assigned).collect();
        for (id, target) in
            targets.iter().filter(|(id, target)| self.persisted.targets.get(*id) != Some(target))
        {
            self.record(ShareRecord::Target(id.clone(), Some(target.clone())), effects);
        }
        self.record(ShareRecord::TargetEpoch(Some((epoch, context.now.wall))), effects);
        targets
    }

    /// Initializes state for the subscribed partitions that lack it, drops deleted topics and absent partitions, and retries
    /// overdue tasks. Returns whether any initialization is pending.
    fn update_states(
        &mut self,
        epoch: i32,
        wanted: &[&TopicView],
        context: &Context<'_>,
        effects: &mut Effects<Entry>,
    ) -> bool {
        let (view, known) = (context.view, &self.persisted.topics);
        let lacking: Vec<_> = wanted
            .iter()
            .flat_map(|topic| known.lacking(topic).into_iter().map(|index| (*topic, index)))
            .collect();
        // The id of a topic with an unparsable znode is unknown, so nothing counts as deleted while one exists.
        let gone: Vec<_> =
            known.ids().filter(|id| view.topic_by_id(*id).is_none() && view.unreadable.is_empty()).collect();
        let surplus: Vec<_> = wanted.iter().flat_map(|topic| known.surplus(topic)).collect();
        if lacking.is_empty()
            && gone.is_empty()
            && surplus.is_empty()
            && known.initializing.is_empty()
            && known.deleting.is_empty()
        {
            return false;
        }
        let (mut topics, mut state_tasks) =
            (known.clone(), StateTasks { state_epoch: epoch, ..StateTasks::default() });
        gone.into_iter().for_each(|topic| topics.forget(topic));
        surplus.into_iter().for_each(|partition| topics.forget_partition(partition));
        for (topic, index) in lacking {
            topics.begin(topic, index);
            state_tasks.initialize.insert((topic.id, index), NO_START);
        }
        if context.now.monotonic >= self.retry_ms {
            state_tasks
                .initialize
                .extend(topics::partitions(&topics.initializing).map(|partition| (partition, NO_START)));
            state_tasks.delete = topics.deleting_topics(view);
        }
        state_tasks.added =
            state_tasks.initialize.keys().copied().filter(|id| topics.is_added(view, *id)).collect();
        let awaits = !topics.initializing.is_empty();
        self.record_topics(topics, effects);
        if !state_tasks.is_empty() {
            self.begin_state_tasks(context);
            effects.tasks.push(state_tasks);
        }
        awaits
    }

    fn remove(&self, members: &[Arc<str>], effects: &mut Effects<Entry>) {
        for member in members {
            self.record(ShareRecord::Current(member.clone(), None), effects);
            self.record(ShareRecord::Target(member.clone(), None), effects);
            self.record(ShareRecord::Profile(member.clone(), None), effects);
        }
        self.record_epoch(self.persisted.hash, effects);
    }

    /// Starts the sessions after a load, and removes members whose sessions have expired.
    pub(crate) fn handle<OnCommit>(
        &mut self,
        event: &Event<OnCommit>,
        context: &Context<'_>,
        effects: &mut Effects<Entry>,
    ) {
        match event {
            Event::Loaded => {
                let until = context.now.plus(context.view.group_config(&self.id).share_session_timeout_ms);
                self.sessions =
                    self.persisted.profiles.keys().map(|member| (member.clone(), until)).collect();
            }
            Event::Due => {
                self.sessions.retain(|member, _| self.persisted.profiles.contains_key(member));
                let mut silent = Vec::new();
                for (member, until) in
                    self.sessions.iter_mut().filter(|(_, until)| **until <= context.now.monotonic)
                {
                    *until = context.now.plus(REMOVAL_RETRY_MS);
                    silent.push(member.clone());
                }
                if !silent.is_empty() {
                    tracing::info!(group = &*self.id, members = ?silent, "removed share group members after their session timeout");
                    self.remove(&silent, effects);
                }
            }
            Event::Written(..) | Event::Unloaded => {}
        }
    }

    /// The next session deadline.
    pub(crate) fn deadline(&self) -> Option<u64> {
        self.sessions.values().min().copied()
    }
}
