//! `zoolog group delete`, `zoolog group delete-offsets`, and `zoolog group seek` for the share group.
//!
//! Invariant: a command allows the model to lose only the offsets that it names. Once it is acknowledged, they must not return.
use super::execute::{Outcome, done, skipped};
use super::judge::Occasion;
use super::link_status::NO_LAG;
use super::model::{Check, Finding, Model, NO_OFFSET, Partition, Position, ShareChange, Topic};
use super::observation::ObservedTopic;
use super::simulation::{Ended, Simulation};
use super::steps::{Group, ResetTarget, TopicName};
use client::Error;
use client::kafka::{Isolation, Kafka, OffsetSpec};
use controller::view::{OFFSETS_TOPIC, SHARE_STATE_TOPIC};
use kafka_wire::ErrorCode;
use std::collections::BTreeMap;

/// The errors for a group in which an earlier step has left a member.
const HAS_MEMBERS: [ErrorCode; 2] = [ErrorCode::NON_EMPTY_GROUP, ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC];

/// By topic and partition. A share group has no offset in a partition before its first fetch.
type Offsets = BTreeMap<(String, i32), Option<i64>>;

async fn list_offsets(kafka: &Kafka, group: Group) -> Result<Offsets, Error> {
    let id = group.as_str();
    kafka.group(id).await?;
    Ok(match group {
        Group::Share => kafka.share_offsets(id).await?.into_iter().map(|(key, it)| (key, it.start)).collect(),
        _ => kafka.committed(id).await?.into_iter().map(|(key, it)| (key, Some(it.offset))).collect(),
    })
}

/// Deletes the listed offsets in a topic, or the whole group.
async fn delete(
    kafka: &Kafka,
    group: Group,
    topic: Option<TopicName>,
    listed: &Offsets,
) -> Result<(), Error> {
    let (id, partitions) = (group.as_str(), Vec::from_iter(listed.keys().map(|(_, index)| *index)));
    match topic {
        None => kafka.delete_group(id).await,
        Some(name) if group == Group::Share => kafka.delete_share_offsets(id, name.as_str()).await,
        Some(name) => kafka.delete_offsets(id, name.as_str(), &partitions).await,
    }
}

/// The offsets to which `zoolog group seek` moves the share group. It sets them only if the group exists.
async fn find_offsets(
    kafka: &Kafka,
    name: TopicName,
    partitions: usize,
    to: ResetTarget,
) -> Result<BTreeMap<i32, i64>, Error> {
    kafka.group(Group::Share.as_str()).await?;
    let position = if to == ResetTarget::Start { OffsetSpec::Start } else { OffsetSpec::End };
    let indexes = Vec::from_iter(0..partitions as i32);
    kafka.offsets(name.as_str(), &indexes, position, Isolation::Uncommitted).await
}

fn has_members(error: &Error) -> bool {
    matches!(error, Error::Kafka { code, .. } if HAS_MEMBERS.contains(code))
}

impl Simulation {
    /// Deletes a group's offsets in a topic, or else the group. With `waits`, the operator waits for the link before and afterwards.
    pub(super) fn delete_offsets(
        &mut self,
        cluster: usize,
        group: Group,
        topic: Option<TopicName>,
        waits: bool,
    ) -> Outcome {
        let applies = match group {
            Group::Share => cluster == self.active && self.model.borrow().share_group.exists,
            Group::Manual | Group::Classic | Group::Kip848 => {
                self.is_active_or_forwards(cluster) && self.model.borrow().groups.contains(&group)
            }
            _ => false,
        };
        if !applies {
            return skipped();
        }
        let controller_before = self.await_standby(waits)?;
        let (kafka, began_ms) = (self.command_client(cluster), self.hosts.now_ms);
        let must_succeed = cluster == self.active && self.is_calm(cluster);
        let mut listed = match self.complete(list_offsets(&kafka, group))? {
            Ok(listed) => listed,
            Err(error) => {
                let may_fail = error.is_missing() && !self.model.borrow().has_offsets(group);
                return Ok(self.judge_refusal(&error, must_succeed && !may_fail));
            }
        };
        listed.retain(|(name, _), _| topic.is_none_or(|it| it.as_str() == name));
        if topic.is_some() && listed.is_empty() {
            return Ok("the group has no offsets in that topic".to_owned());
        }
        let result = self.complete(delete(&kafka, group, topic, &listed))?;
        if result.is_ok() || !must_succeed {
            self.model.borrow_mut().allow_offset_deletion(group, topic);
        }
        self.await_late_attempts(began_ms, result.is_ok())?;
        if let Err(error) = result {
            return Ok(self.judge_refusal(&error, must_succeed && !has_members(&error)));
        }
        // A link that polls offsets deletes none.
        let deleted_ms = (!self.setup.polls_offsets()).then_some(self.hosts.now_ms);
        let is_copied = self.is_share_change_copied(controller_before)? && !self.setup.polls_offsets();
        let mut model = self.model.borrow_mut();
        for ((name, index), offset) in listed {
            let Some(partition) = model.usable_partition(&name, index) else { continue };
            if group == Group::Share {
                let is_copied = is_copied && offset.is_some();
                partition.share_change = Some(ShareChange { start: None, is_copied });
            } else {
                let position = partition.groups.entry(group).or_default();
                position.pending.remove(&NO_OFFSET);
                (position.committed, position.deleted_ms) = (NO_OFFSET, deleted_ms);
            }
        }
        done(cluster)
    }

    /// Moves the share group to the start or the end of a topic. `waits` is as for a deletion.
    pub(super) fn seek_shared(
        &mut self,
        cluster: usize,
        name: TopicName,
        to: ResetTarget,
        waits: bool,
    ) -> Outcome {
        let usable = self.model.borrow().usable(name).filter(|_| self.model.borrow().share_group.exists);
        let Some((incarnation, partitions)) = usable.filter(|_| cluster == self.active) else {
            return skipped();
        };
        let controller_before = self.await_standby(waits)?;
        let (kafka, began_ms) = (self.command_client(cluster), self.hosts.now_ms);
        let must_succeed = self.is_calm(cluster);
        let targets = match self.complete(find_offsets(&kafka, name, partitions, to))? {
            Ok(targets) => targets,
            Err(error) => return Ok(self.judge_refusal(&error, must_succeed && !error.is_missing())),
        };
        let offsets = targets.iter().map(|(index, offset)| ((name.to_string(), *index), *offset)).collect();
        let result = self.complete(kafka.set_share_offsets(Group::Share.as_str(), &offsets))?;
        if result.is_ok() || !must_succeed {
            let model = &mut *self.model.borrow_mut();
            let unacknowledged =
                model.writes.iter().filter(|(_, it)| it.topic == incarnation && it.offset.is_none());
            // Such a record can be on either side of the new start offset.
            for (id, _) in unacknowledged {
                model.share_group.accepted.insert(*id);
                model.share_group.confirmed.remove(id);
            }
            for (index, offset) in &targets {
                let partition = model.partition(incarnation, *index as usize);
                partition.share_change = None;
                let mut skipped = partition.records.clone();
                let repeated = skipped.split_off(offset);
                model.share_group.accepted.extend(skipped.values());
                repeated.values().for_each(|id| _ = model.share_group.confirmed.remove(id));
            }
        }
        self.await_late_attempts(began_ms, result.is_ok())?;
        if let Err(error) = result {
            return Ok(self.judge_refusal(&error, must_succeed && !has_members(&error)));
        }
        let is_copied = self.is_share_change_copied(controller_before)?;
        for (index, offset) in targets {
            self.model.borrow_mut().partition(incarnation, index as usize).share_change =
                Some(ShareChange { start: Some(offset), is_copied });
        }
        done(cluster)
    }

    /// Waits until the link has no lag, and returns the standby's controller epoch if it then has none.
    fn await_standby(&mut self, waits: bool) -> Result<Option<i32>, Ended> {
        if !waits || self.standby().is_none() || self.await_link()? != NO_LAG || !self.is_all_calm() {
            return Ok(None);
        }
        Ok(self.controller_view(1 - self.active).map(|it| it.controller_epoch))
    }

    /// The manual promises that a deletion is copied only if the same controller polls before and after it.
    fn is_share_change_copied(&mut self, controller_before: Option<i32>) -> Result<bool, Ended> {
        self.changed_ms = self.hosts.now_ms;
        Ok(controller_before.is_some() && self.await_standby(true)? == controller_before)
    }
}

impl Model {
    fn usable_partition(&mut self, topic: &str, index: i32) -> Option<&mut Partition> {
        let (incarnation, _) = self.usable(TopicName::ALL.into_iter().find(|it| it.as_str() == topic)?)?;
        self.topic(incarnation).partitions.get_mut(index as usize)
    }

    /// Whether a consumer group certainly has an offset.
    fn has_offsets(&self, group: Group) -> bool {
        let topics = TopicName::ALL.into_iter().filter_map(|name| self.usable(name));
        let partitions = topics.flat_map(|(incarnation, _)| &self.history.topics[&incarnation].partitions);
        let mut positions = partitions.filter_map(|it| it.groups.get(&group));
        positions.any(|it| it.committed != NO_OFFSET && it.pending.is_empty())
    }

    /// As the manual says, a demotion does not write back the deletions of offsets since the promotion.
    pub(super) fn allow_offsets_from_before(&mut self, promoted_ms: u64) {
        for position in self.partitions().flat_map(|it| it.groups.values_mut()) {
            position.deleted_ms.take_if(|ms| *ms >= promoted_ms);
        }
    }

    /// A command names topics, so it also applies to the deleted ones that a standby still has.
    fn allow_offset_deletion(&mut self, group: Group, name: Option<TopicName>) {
        let is_named = |topic: &Topic| name.is_none_or(|name| topic.name == name);
        if group == Group::Share {
            let topic_of = |id| self.history.topics.get(&self.writes[&id].topic);
            self.share_group.confirmed.retain(|id| !topic_of(*id).is_some_and(is_named));
        }
        let topics = self.history.topics.values_mut().filter(|it| is_named(it));
        for partition in topics.flat_map(|it| &mut it.partitions) {
            if group == Group::Share {
                partition.share_since_ms = None;
                partition.share_change.take_if(|it| it.start.is_some());
            } else if let Some(position) = partition.groups.get_mut(&group) {
                position.since_ms = None;
                position.pending.insert(NO_OFFSET);
            }
        }
    }
}

impl Partition {
    /// The groups no longer have to be where the operator's commands have left them.
    pub(super) fn forget_group_commands(&mut self) {
        self.share_change = None;
        self.groups.values_mut().for_each(|position| position.deleted_ms = None);
    }
}

impl Position {
    /// Whether the group has an offset that the operator has deleted, although no commit and no reported loss explains that.
    pub(super) fn has_returned(&self, found: i64, occasion: &Occasion) -> bool {
        let must_be_absent = self.deleted_ms.is_some_and(|ms| match occasion {
            Occasion::Failover(failover) => ms < failover.offsets_copied_ms,
            _ => !occasion.reports(OFFSETS_TOPIC),
        });
        must_be_absent && found != NO_OFFSET && !self.pending.contains(&found)
    }
}

/// Until its next fetch, the share group stays where the last command has left it.
pub(super) fn judge_share_changes(
    topic: &Topic,
    observed: &ObservedTopic,
    occasion: &Occasion,
) -> Option<Finding> {
    topic.partitions.iter().zip(&observed.partitions).enumerate().find_map(
        |(index, (partition, observed))| {
            let change = partition.share_change?;
            let (applies, is_same_cluster) = match occasion {
                Occasion::Steady => (true, true),
                Occasion::Switch => (change.is_copied || change.start.is_some(), false),
                Occasion::Failover(failover) => (change.is_copied && failover.is_of_one_history, false),
                Occasion::Loss { .. } => {
                    let is_reported = occasion.reports(SHARE_STATE_TOPIC) || occasion.reports(OFFSETS_TOPIC);
                    (occasion.restores_only_znodes() && !is_reported, true)
                }
            };
            let check = match (change.start, observed.share_start) {
                (None, Some(_)) => Check::DeletedDataReturns,
                (Some(target), Some(found)) if found > target.max(observed.start) => Check::GroupSkips,
                (Some(target), found)
                    if is_same_cluster && partition.share_rewind.is_none() && found < Some(target) =>
                {
                    Check::OffsetLost
                }
                _ => return None,
            };
            let (name, found, expected) = (topic.name, observed.share_start, change.start);
            let text = format!(
                "the share group starts {name}-{index} at {found:?}, but a command has set {expected:?}"
            );
            applies.then_some((check, text))
        },
    )
}
