//! The transitions of a consumer group for members of both protocols: joining, leaving, epoch bumps, target
//! assignment and reconciliation.
use super::TopicId;
use super::assignors::{Assignor, Subscriber};
use super::group::{ConsumerGroup, assignable, classic, pattern_of};
use super::record::{ConsumerRecord, Epoch, Profile};
use crate::groups::modern::{
    Assignments, Change, CurrentAssignment, Draft, JOINING, Progress, Refusal, Target, Unit, Wait,
};
use crate::machine::Context;
use kafka_wire::Str;
use std::sync::Arc;

/// The interval at which an unchanged group checks its topics, in milliseconds. The cost is linear in their number.
const TOPICS_REFRESH_MS: i32 = 1000;

impl ConsumerGroup {
    /// The assignor that most members request, or else the first configured one.
    pub(super) fn assignor(&self, context: &Context<'_>) -> Assignor {
        let offered = || context.view.broker_config.groups.consumer_assignors.iter();
        let votes = |assignor: &Assignor| self.index.assignors.of(assignor.name());
        offered()
            .filter_map(|name| Assignor::named(name))
            .rev()
            .max_by_key(votes)
            .unwrap_or(Assignor::Uniform)
    }

    /// Rejects a new member if the group is full.
    pub(super) fn check_room(&self, id: &str, context: &Context<'_>) -> Result<(), Refusal> {
        let size_max = context.view.broker_config.groups.consumer_max_size.unsigned_abs() as usize;
        match self.members.len() < size_max || self.members.contains_key(id) {
            true => Ok(()),
            false => Err(Refusal::full("group.consumer.max.size", self.members.len())),
        }
    }

    /// The session deadline of a member that has just sent a heartbeat.
    pub(super) fn session_end(group_id: &str, profile: &Profile, context: &Context<'_>) -> u64 {
        let of_group = || context.view.group_config(group_id).consumer_session_timeout_ms;
        context.now.plus(classic(profile).map_or_else(of_group, |classic| classic.session_timeout_ms))
    }

    /// Whether no other member has a partition.
    pub(super) fn is_free(&self, partition: &Unit<TopicId>, id: &str) -> bool {
        self.assignments.other_holders(partition, id).next().is_none()
    }

    /// Whether a member subscribes to the topic of a partition.
    pub(super) fn is_allowed(&self, profile: &Profile, topic: TopicId, context: &Context<'_>) -> bool {
        let has =
            |name: &str, list: &[Str]| list.binary_search_by(|listed| listed.as_str().cmp(name)).is_ok();
        let name = context.view.topic_names.get(&topic);
        name.is_some_and(|name| self.subscription(profile).iter().any(|list| has(name, list)))
    }

    /// Whether the target is behind the group's epoch, and may be computed now.
    pub(super) fn awaits_target(&self, group_id: &str, context: &Context<'_>) -> bool {
        let interval_ms = context.view.group_config(group_id).consumer_assignment_interval_ms;
        self.epoch() > self.assignments.epoch()
            && self.assignments.has_interval_elapsed(context.now, interval_ms)
    }

    fn next_targets(&self, context: &Context<'_>) -> Vec<Change<TopicId>> {
        let subscriber = |(id, profile): (&Str, &Arc<Profile>)| {
            let names = self.subscription(profile).into_iter().flatten();
            let topics = names.filter_map(|name| assignable(context.view, name));
            Subscriber {
                instance_id: profile.instance_id.clone(),
                topics: topics.map(|topic| (topic.id, topic.partitions.len())).collect(),
                before: self.assignments.target(id),
            }
        };
        let subscribers: Vec<Subscriber> = self.members.iter().map(subscriber).collect();
        let targets = self.members.keys().cloned().zip(self.assignor(context).assign(&subscribers));
        self.assignments.retarget(self.epoch(), context.now, targets)
    }
}

impl Draft<'_, ConsumerGroup> {
    /// Writes a member's profile. Returns true if a new target is needed.
    pub(super) fn describe_member(&mut self, id: &Str, profile: Profile) -> bool {
        let before = self.members.get(id).cloned();
        if before.as_deref() == Some(&profile) {
            return false;
        }
        let matters = before.as_ref().is_none_or(|before| {
            before.subscribed_topic_names != profile.subscribed_topic_names
                || pattern_of(before) != pattern_of(&profile)
                || before.server_assignor != profile.server_assignor
        });
        self.write(ConsumerRecord::Member(id.clone(), Some(Arc::new(profile))));
        self.drop_unused_pattern(before.as_deref());
        matters
    }

    /// Transfers a static member's state to its successor.
    pub(super) fn succeed(&mut self, old: &Str, new: &Str) {
        let (profile, target) = (self.members.get(old).cloned(), self.assignments.target(old));
        let holding = CurrentAssignment { epoch: JOINING, ..self.assignments.holding(old).left_behind() };
        self.write_all(Assignments::removal(old));
        self.write(ConsumerRecord::Member(old.clone(), None));
        self.write(ConsumerRecord::Member(new.clone(), profile));
        self.write(Change::Target(new.clone(), Some(target)));
        self.write(Change::Holding(new.clone(), Some(Arc::new(holding))));
    }

    /// Removes a member. The caller bumps the epoch.
    pub(super) fn remove(&mut self, id: &Str) {
        let profile = self.members.get(id).cloned();
        self.write_all(Assignments::removal(id));
        self.write(ConsumerRecord::Member(id.clone(), None));
        self.drop_unused_pattern(profile.as_deref());
    }

    fn drop_unused_pattern(&mut self, former: Option<&Profile>) {
        let Some(pattern) = former.and_then(pattern_of) else { return };
        if self.index.patterns.of(pattern) == 0 {
            self.pattern_refreshes.remove(pattern);
            self.write(ConsumerRecord::Pattern(pattern.clone(), None));
        }
    }

    /// Bumps the group epoch.
    pub(super) fn raise_epoch(&mut self, context: &Context<'_>) {
        let epoch =
            Epoch { epoch: self.epoch().saturating_add(1), metadata_hash: self.topics_hash(context.view) };
        self.write(ConsumerRecord::Epoch(Some(epoch)));
        if self.has_obsolete_record {
            self.write(ConsumerRecord::Obsolete(false));
        }
    }

    /// Updates the epoch and the target, and moves a member one step towards the target. `has_changed` means that subscriptions
    /// changed.
    pub(super) fn advance(
        &mut self,
        (group_id, id): (&str, &Str),
        has_changed: bool,
        owned: Option<&Target<TopicId>>,
        context: &Context<'_>,
    ) {
        let will_assign = self.awaits_target(group_id, context);
        if has_changed || self.have_topics_changed(will_assign, context) {
            self.raise_epoch(context);
        }
        if self.awaits_target(group_id, context) {
            self.write_all(self.next_targets(context));
        }
        let (holding, target_epoch) = (self.assignments.holding(id), self.assignments.epoch());
        let Some(profile) = self.members.get(id) else { return };
        if holding.is_settled_in(target_epoch) && !has_changed {
            return;
        }
        let next = holding.next(
            (target_epoch, &self.assignments.target(id)),
            owned,
            |(topic, _)| self.is_allowed(profile, *topic, context),
            |partition| self.is_free(partition, id),
        );
        if next != *holding {
            self.write(Change::Holding(id.clone(), Some(Arc::new(next))));
            self.timers.set(id, Wait::Rebalance, None);
        }
    }

    fn have_topics_changed(&mut self, must_know: bool, context: &Context<'_>) -> bool {
        if !must_know && context.now.monotonic < self.topics_due {
            return false;
        }
        self.topics_due = context.now.plus(TOPICS_REFRESH_MS);
        self.epoch.as_ref().is_none_or(|epoch| epoch.metadata_hash != self.topics_hash(context.view))
    }

    /// Frees the partitions of members whose record is lost. No timer would.
    pub(crate) fn remove_lost_members(&mut self, context: &Context<'_>) {
        let lost = self.assignments.holders_without_member(&self.members);
        lost.iter().for_each(|id| self.remove(id));
        if !lost.is_empty() {
            self.raise_epoch(context);
        }
    }

    /// Starts the timers of members that have none, and removes the members whose timers have expired.
    pub(crate) fn tick(&mut self, group_id: &str, context: &Context<'_>) {
        for id in self.timers.take_changed() {
            let Some(profile) = self.members.get(&id).cloned() else {
                self.timers.forget(&id);
                continue;
            };
            self.timers.ensure(&id, Wait::Heartbeat, ConsumerGroup::session_end(group_id, &profile, context));
            if classic(&profile).is_none() && self.assignments.holding(&id).progress == Progress::Unrevoked {
                self.timers.ensure(&id, Wait::Rebalance, context.now.plus(profile.rebalance_timeout_ms));
            }
        }
        let before = self.members.len();
        while let Some((id, wait)) = self.timers.take_expired(context.now.monotonic) {
            tracing::info!(group = group_id, member = %id, "removed a group member: {}", wait.missed());
            self.remove(&id);
        }
        if self.members.len() < before {
            self.raise_epoch(context);
        }
    }
}
