//! Creating, deleting and growing topics.
use super::AdminError;
use super::assignment::check;
use super::configs::warn_of_ineffective;
use super::names::{collide, validate_topic_name};
use crate::config::{AlteredResource, ConfigMap, TopicConfig, validate_topic_config};
use crate::controller::Controller;
use crate::fenced_writes::{set_if_unchanged, topic_exists};
use crate::layout::{self, ConfigEntity, TopicAssignment};
use crate::link::{LinkView, LinkedTopic};
use crate::placement::replication_key;
use crate::reconcile::create;
use crate::tiering::reuse_topic_id;
use crate::topic_check::wait_for_name_reuse;
use crate::view::{ClusterView, is_internal_topic};
use ensemble::{Coordinator, CoordinatorError, Write};
use log::id::{format_id, random_id};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tree::TreeError;
use uuid::Uuid;

/// How often new partitions are written to an assignment that other writes keep changing.
const GROW_ATTEMPTS_MAX: usize = 20;

/// The coordinators' topics, each with the key that sets its replication factor.
pub(crate) const INTERNAL_REPLICATION_KEYS: [(&str, &str); 3] = [
    ("__consumer_offsets", "offsets.topic.replication.factor"),
    ("__transaction_state", "transaction.state.log.replication.factor"),
    ("__share_group_state", "share.coordinator.state.topic.replication.factor"),
];
/// The maximum number of partitions per topic. Each needs its own directory and znode.
pub(super) const PARTITIONS_MAX: i32 = 10_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewTopic {
    pub name: String,
    /// How many partitions; -1 is `num.partitions`, and what must be given together with assignments.
    pub partitions: i32,
    /// How many replicas; -1 is `default.replication.factor`, and what must be given together with assignments.
    pub replication_factor: i16,
    /// Replicas by partition, if the client chooses.
    pub assignments: Vec<(i32, Vec<i32>)>,
    /// Settings; a null value is rejected.
    pub configs: Vec<(String, Option<String>)>,
}

/// A topic that was created, or would be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatedTopic {
    pub name: String,
    /// Its id; a random one that means nothing if the request was only to be validated.
    pub id: Uuid,
    /// How many partitions.
    pub partitions: i32,
    /// How many replicas each.
    pub replication_factor: i16,
    /// The settings that were given for it.
    pub overrides: Arc<ConfigMap>,
}

impl Controller {
    /// Creates a topic. With `validate_only` nothing is written.
    pub async fn create_topic(
        &self,
        topic: &NewTopic,
        validate_only: bool,
        timeout_ms: u64,
    ) -> Result<CreatedTopic, AdminError> {
        self.create_topic_with(topic, None, None, validate_only, timeout_ms).await
    }

    /// Creates the copy of a topic of the link's source, with the source's topic ID if there is one. The same transaction links
    /// it, so that it never accepts a local write.
    pub async fn create_linked_topic(
        &self,
        link: &LinkView,
        topic: &NewTopic,
        id: Option<Uuid>,
        timeout_ms: u64,
    ) -> Result<(), AdminError> {
        if let Some(other) = id.and_then(|id| self.view().topic_by_id(id).cloned()) {
            return Err(AdminError::InvalidRequest(format!("The topic {} has the same ID.", other.name)));
        }
        self.create_topic_with(topic, id, Some(link), false, timeout_ms).await.map(drop)
    }

    /// Creates a topic, as a copy if there is a `link`.
    async fn create_topic_with(
        &self,
        topic: &NewTopic,
        id: Option<Uuid>,
        link: Option<&LinkView>,
        validate_only: bool,
        timeout_ms: u64,
    ) -> Result<CreatedTopic, AdminError> {
        let view = self.view();
        let overrides = check_new(&view, topic)?;
        let partitions = self.assignment_of(&view, topic, &overrides)?;
        let mut writes = Vec::new();
        if let Some(link) = link {
            let entry = LinkedTopic {
                source_id: id.map(format_id),
                linked_generation: link.generation,
                ..LinkedTopic::default()
            };
            writes.extend([link.check(), link.topic_write(&topic.name, Some(&entry))]);
        }
        let is_id_given = id.is_some();
        let id = id.unwrap_or_else(|| random_id(&*self.shared.options.world.random));
        let created = CreatedTopic {
            name: topic.name.clone(),
            id,
            partitions: partitions.len() as i32,
            replication_factor: partitions.values().next().map_or(0, Vec::len) as i16,
            overrides: Arc::new(overrides),
        };
        if validate_only {
            return Ok(created);
        }
        let _pending = self.count_pending(&partitions);
        wait_for_name_reuse(&view, &topic.name).await;
        let config = layout::encode(&ConfigEntity { version: 1, config: (*created.overrides).clone() });
        let config_path = layout::config_path(&format!("topics/{}", topic.name));
        let coordinator = self.coordinator()?;
        let config_write = match coordinator.get(&config_path).await? {
            Some(_) => Write::Set { path: config_path, data: Some(config), version: -1 },
            None => create(config_path, Some(config)),
        };
        let failback_ms = link.filter(|it| it.is_failback && it.copies_coordinators).map(|it| it.started_ms);
        let takes_default =
            link.is_some() || (topic.replication_factor == -1 && topic.assignments.is_empty());
        let default = view.broker_config.topics.replication_factor;
        let grows = takes_default
            && i32::from(created.replication_factor) < default
            && replication_key(&topic.name).is_none();
        let target_replication_factor = usize::try_from(default).ok().filter(|_| grows);
        let assignment = TopicAssignment {
            failback_ms,
            target_replication_factor,
            ..TopicAssignment::new(id, partitions)
        };
        let topic_write = create(layout::topic_path(&topic.name), Some(layout::encode(&assignment)));
        writes.extend([config_write, topic_write]);
        if is_id_given {
            writes.extend(reuse_topic_id(&*coordinator, id, &topic.name, created.partitions).await?);
        }
        match coordinator.multi(writes).await {
            Ok(_) => {}
            Err(error) if error.refused() == Some(TreeError::NodeExists) => {
                return Err(AdminError::TopicExists(topic.name.clone()));
            }
            Err(error) => return Err(error.into()),
        }
        let entity = format!("topics/{}", topic.name);
        warn_of_ineffective(AlteredResource::Topic, &entity, &ConfigMap::new(), &created.overrides);
        self.wait_until(timeout_ms, |view| {
            view.topic(&topic.name).is_some_and(|topic| {
                topic.id == id && topic.partitions.iter().all(|partition| partition.leader >= 0)
            })
        })
        .await?;
        Ok(created)
    }

    /// Deletes a topic; with an id only if it is that of the present topic of this name.
    pub async fn delete_topic(
        &self,
        name: &str,
        id: Option<Uuid>,
        timeout_ms: u64,
    ) -> Result<(), AdminError> {
        let view = self.view();
        let unknown =
            || id.map_or_else(|| AdminError::UnknownTopic(name.to_owned()), AdminError::UnknownTopicId);
        let topic = view.topic(name).filter(|topic| id.is_none_or(|id| id == topic.id));
        let topic = topic.ok_or_else(unknown)?;
        if !view.broker_config.topics.delete_enable && name != crate::view::LOCAL_GROUPS_TOPIC {
            return Err(AdminError::TopicDeletionDisabled);
        }
        if name == ensemble::ZNODES_TOPIC {
            return Err(AdminError::InvalidRequest(format!(
                "The topic {name} is the znode log and cannot be deleted."
            )));
        }
        let to_delete = topic.id;
        let coordinator = self.coordinator()?;
        let is_there = id
            .and_then(|id| topic_exists(&view, name, id))
            .unwrap_or_else(|| Write::Check { path: layout::topic_path(name), version: -1 });
        match coordinator.multi(vec![is_there, create(layout::delete_topic_path(name), None)]).await {
            Ok(_) => {}
            Err(error) if error.refused() == Some(TreeError::NodeExists) => {}
            // Another deletion has completed but is not in the view yet. A deletion mark would now delete the next topic of this
            // name.
            Err(error) if matches!(error.refused(), Some(TreeError::NoNode | TreeError::BadVersion)) => {
                return Err(unknown());
            }
            Err(error) => return Err(error.into()),
        }
        self.wait_until(timeout_ms, |view| view.topic(name).is_none_or(|topic| topic.id != to_delete)).await
    }

    /// Gives a topic more partitions, `count` in all. `assignments` has the replicas of each new one, or nothing.
    pub async fn create_partitions(
        &self,
        name: &str,
        count: i32,
        assignments: Option<&[Vec<i32>]>,
        validate_only: bool,
        timeout_ms: u64,
    ) -> Result<(), AdminError> {
        let view = self.view();
        let Some(topic) = view.topic(name) else { return Err(AdminError::UnknownTopic(name.to_owned())) };
        let present = topic.partitions.len() as i32;
        let refuse = |why: String| Err(AdminError::InvalidPartitions(why));
        if name == ensemble::ZNODES_TOPIC {
            return refuse(format!("The topic {name} is the znode log and has one partition."));
        }
        if count == present {
            return refuse(format!("Topic already has {count} partition(s)."));
        }
        if count < present {
            return refuse(format!(
                "The topic {name} currently has {present} partition(s); {count} would not be an increase."
            ));
        }
        if count > PARTITIONS_MAX {
            return refuse(format!(
                "A topic can have at most {PARTITIONS_MAX} partitions, but {count} were requested."
            ));
        }
        let factor = topic.partitions.first().map_or(1, |partition| partition.target_replicas().len());
        let added = match assignments {
            None => self.assign(&view, name, present..count, factor as i16, view.is_tiered(topic))?,
            Some(given) if given.len() as i32 != count - present => {
                return Err(AdminError::InvalidReplicaAssignment(format!(
                    "Attempted to add {} additional partition(s), but only {} assignment(s) were specified.",
                    count - present,
                    given.len()
                )));
            }
            Some(given) => {
                let numbered: Vec<_> = (present..).zip(given.iter().cloned()).collect();
                check(&view, present, &numbered, Some(factor))?
            }
        };
        if validate_only {
            return Ok(());
        }
        let _pending = self.count_pending(&added);
        self.add_partitions(name, added).await?;
        self.wait_until(timeout_ms, |view| {
            view.topic(name).is_none_or(|topic| {
                let mut added = topic.partitions.iter().skip(present as usize);
                topic.partitions.len() as i32 >= count && added.all(|partition| partition.leader >= 0)
            })
        })
        .await
    }

    async fn add_partitions(&self, name: &str, added: BTreeMap<i32, Vec<i32>>) -> Result<(), AdminError> {
        let coordinator = self.coordinator()?;
        let path = layout::topic_path(name);
        let unknown = || AdminError::UnknownTopic(name.to_owned());
        // The controller also writes the assignment, whenever the reassignment of a partition completes.
        for _ in 0..GROW_ATTEMPTS_MAX {
            let (data, stat) = coordinator.get(&path).await?.ok_or_else(unknown)?;
            let mut assignment: TopicAssignment =
                layout::decode("topic assignment", &path, &data.unwrap_or_default())
                    .map_err(|error| AdminError::InvalidRequest(error.to_string()))?;
            if !grow(&mut assignment, added.clone()) {
                break;
            }
            let writes = set_if_unchanged(path.clone(), layout::encode(&assignment), &stat);
            match coordinator.multi(writes.into()).await {
                Err(CoordinatorError::Refused { error: TreeError::BadVersion, .. }) => {}
                other => return other.map(|_| ()).map_err(AdminError::from),
            }
        }
        Err(AdminError::InvalidRequest(format!("The topic {name} was modified concurrently; try again.")))
    }

    fn assignment_of(
        &self,
        view: &ClusterView,
        topic: &NewTopic,
        overrides: &ConfigMap,
    ) -> Result<BTreeMap<i32, Vec<i32>>, AdminError> {
        if !topic.assignments.is_empty() {
            if topic.partitions != -1 || topic.replication_factor != -1 {
                return Err(AdminError::InvalidRequest(
                    "A manual partition assignment was specified, but numPartitions or replicationFactor was not set to -1."
                        .to_owned(),
                ));
            }
            return check(view, 0, &topic.assignments, None);
        }
        let defaults = &view.broker_config.topics;
        let count = if topic.partitions == -1 { defaults.partitions } else { topic.partitions };
        if count < 1 {
            return Err(AdminError::InvalidPartitions(
                "Number of partitions was set to an invalid non-positive value.".to_owned(),
            ));
        }
        if count > PARTITIONS_MAX {
            return Err(AdminError::InvalidPartitions(format!(
                "A topic can have at most {PARTITIONS_MAX} partitions, but {count} were requested."
            )));
        }
        let factor = match topic.replication_factor {
            -1 => view.default_replication_factor(),
            wanted => wanted,
        };
        let factor = match is_internal_topic(&topic.name) {
            true => self.factor_of_internal_topic(view, &topic.name, factor)?,
            false => factor,
        };
        let is_tiered = TopicConfig::effective(&view.broker_config, overrides).0.remote_storage_enable;
        self.assign(view, &topic.name, 0..count, factor, is_tiered)
    }

    /// The replication factor of an internal topic. It is lowered to the size of a smaller cluster. Brokers that are expected but not
    /// running count, so that the first broker to start does not get the only replica.
    pub fn factor_of_internal_topic(
        &self,
        view: &ClusterView,
        topic: &str,
        wanted: i16,
    ) -> Result<i16, AdminError> {
        let registered = view.partition(ensemble::ZNODES_TOPIC, 0).map_or(0, |znodes| znodes.replicas.len());
        let named = view.broker_config.quorum_voters.len();
        let expected = self.shared.brokers_expected.load(std::sync::atomic::Ordering::Relaxed);
        let known = registered.max(named).max(expected).max(1);
        let factor = wanted.clamp(1, i16::try_from(known).unwrap_or(i16::MAX));
        let key = INTERNAL_REPLICATION_KEYS.into_iter().find(|(name, _)| *name == topic).map(|(_, key)| key);
        let Some(key) = key.filter(|key| view.broker_config.file_value(key).is_some()) else {
            return Ok(factor);
        };
        let brokers = view.brokers.len();
        if usize::from(factor.unsigned_abs()) > brokers {
            return Err(AdminError::InvalidReplicationFactor(format!(
                "{topic} needs {factor} replicas, but only {brokers} broker(s) are registered. Start more brokers or lower {key}."
            )));
        }
        if factor < wanted {
            tracing::warn!(
                "{key} is {wanted}, but the cluster has {factor} broker(s), so {topic} gets {factor} replica(s). The controller \
                 adds the others as brokers join"
            );
        }
        Ok(factor)
    }

    pub(crate) fn coordinator(&self) -> Result<Arc<dyn Coordinator>, AdminError> {
        let none =
            || AdminError::Unavailable("the broker has no coordination session at the moment".to_owned());
        self.shared.coordinator.load_full().map(|coordinator| (*coordinator).clone()).ok_or_else(none)
    }

    /// Waits until the view shows a state of the partition that is at least as new as the quorum's at the time of the call.
    pub async fn sync_partition(&self, topic: &str, index: i32) -> Result<(), AdminError> {
        let coordinator = self.coordinator()?;
        coordinator.sync().await?;
        let Some((_, stat)) = coordinator.get(&layout::state_path(topic, index)).await? else {
            return Ok(());
        };
        self.wait_until(u64::MAX, |view| {
            view.partition(topic, index).is_some_and(|it| it.state_zxid >= stat.mzxid.0)
        })
        .await
    }

    /// Waits until the view satisfies `wanted`.
    pub(crate) async fn wait_until(
        &self,
        timeout_ms: u64,
        wanted: impl FnMut(&Arc<ClusterView>) -> bool,
    ) -> Result<(), AdminError> {
        let mut views = self.subscribe();
        let waited = tokio::time::timeout(Duration::from_millis(timeout_ms), views.wait_for(wanted)).await;
        waited.map(|_| ()).map_err(|_| AdminError::RequestTimedOut(timeout_ms))
    }
}

/// Appends partitions. Returns false if the existing ones have changed since the new ones were assigned, because replicas that
/// hold records would then be replaced.
pub(super) fn grow(assignment: &mut TopicAssignment, added: BTreeMap<i32, Vec<i32>>) -> bool {
    let present = assignment.partitions.len() as i32;
    let fits = added.keys().next() == Some(&present);
    if fits {
        assignment.partitions.extend(added);
    }
    fits
}

/// Checks a new topic's name and settings; gives the settings.
pub(super) fn check_new(view: &ClusterView, topic: &NewTopic) -> Result<ConfigMap, AdminError> {
    validate_topic_name(&topic.name)?;
    if view.topic(&topic.name).is_some() {
        return Err(AdminError::TopicExists(topic.name.clone()));
    }
    if topic.name.contains(['.', '_'])
        && let Some(other) = view.topics.keys().find(|other| collide(other, &topic.name))
    {
        return Err(AdminError::InvalidTopicName(format!(
            "Topic '{}' collides with existing topic: {other}",
            topic.name
        )));
    }
    let nulls: Vec<&str> =
        topic.configs.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| key.as_str()).collect();
    if !nulls.is_empty() {
        return Err(AdminError::NullConfig(nulls.join(",")));
    }
    let given = topic.configs.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?)));
    let overrides: ConfigMap = given.collect();
    validate_topic_config(&view.broker_config, &overrides)?;
    crate::tiering::check_topic(view, &topic.name, &overrides)?;
    Ok(overrides)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_that_were_added_meanwhile_keep_their_replicas() {
        let assigned =
            |range: std::ops::Range<i32>, broker| range.map(|index| (index, vec![broker])).collect();
        let mut assignment = TopicAssignment::new(Uuid::nil(), assigned(0..5, 1));
        let before = assignment.clone();
        assert!(!grow(&mut assignment, assigned(3..10, 2)));
        assert_eq!(assignment, before);
        assert!(grow(&mut assignment, assigned(5..6, 2)));
        assert_eq!((assignment.partitions.len(), &assignment.partitions[&4]), (6, &vec![1]));
    }
}
