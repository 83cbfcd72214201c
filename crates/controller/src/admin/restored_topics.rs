//! Adds partitions to the tree again whose directories the brokers kept after a revert of the znodes.
//!
//! Invariants: the assignment and the states are written in one transaction. A state has no leader and proves nothing about a
//! replica, so the controller elects the longest log. The topic's settings are lost, so by default no record expires or is compacted.
//! Tested in `compat/restores/test_losses.py`.
use super::topics::{PARTITIONS_MAX, check_new, grow};
use super::{AdminError, NewTopic};
use crate::controller::Controller;
use crate::evidence::Evidence;
use crate::fenced_writes::{set_if_unchanged, topic_exists};
use crate::layout::{self, ConfigEntity, PartitionState, TopicAssignment};
use crate::reconcile::{assignment_data, create};
use crate::timeline::advanced_state;
use crate::view::{ClusterView, TopicView};
use ensemble::{Coordinator, Write};
use log::id::random_id;
use std::collections::BTreeMap;
use uuid::Uuid;

/// The settings of a restored topic, unless the operator gives others.
const DEFAULT_CONFIGS: [(&str, &str); 3] =
    [("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")];

/// The directories that the brokers have kept of one topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoredTopic {
    pub name: String,
    /// The topic ID in the directories; `None` if none of them ever had a record.
    pub id: Option<Uuid>,
    /// The partition and the broker of each directory.
    pub replicas: Vec<(i32, i32)>,
    /// The settings of a topic that the tree does not have.
    pub configs: Vec<(String, String)>,
    /// Whether a partition without a directory is created empty.
    pub allows_missing: bool,
}

type Assignment = BTreeMap<i32, Vec<i32>>;

impl Controller {
    /// Creates the topic with its former ID, or adds the partitions if the tree has that ID. Waits until they have leaders.
    pub async fn restore_topic(&self, topic: &RestoredTopic, timeout_ms: u64) -> Result<(), AdminError> {
        let (view, coordinator, name) = (self.view(), self.coordinator()?, &topic.name);
        let existing = existing_topic(&view, topic)?;
        let first = existing.map_or(0, |it| it.partitions.len() as i32);
        let added = assignment(topic, first, |id| view.knows_broker(id))?;
        let world = &self.shared.options.world;
        let mut writes = match existing {
            Some(existing) => {
                let extension = extension(&*coordinator, name, added.clone()).await?;
                topic_exists(&view, name, existing.id).into_iter().chain(extension).collect()
            }
            None => {
                let id = topic.id.unwrap_or_else(|| random_id(&*world.random));
                let path = layout::topic_path(name);
                vec![
                    configuration(&*coordinator, &view, topic).await?,
                    create(path, Some(assignment_data(id, added.clone()))),
                    create(layout::partitions_path(name), None),
                ]
            }
        };
        let leader_epoch = ensemble::epoch_after_revert(0, world.clock.wall_ms());
        for (index, replicas) in &added {
            let state = PartitionState {
                controller_epoch: view.controller_epoch,
                leader: -1,
                version: 1,
                leader_epoch,
                isr: replicas.clone(),
                leader_recovery_state: 0,
                evidence: Evidence::default(),
            };
            // No broker has run since zxid 0, so no replica counts as complete.
            let state = advanced_state(name, replicas, state, 0, leader_epoch);
            writes.push(create(layout::partition_path(name, *index), None));
            writes.push(create(layout::state_path(name, *index), Some(layout::encode(&state))));
        }
        coordinator.multi(writes).await?;
        base::mark!("controller.topic_restored");
        tracing::info!(topic = name, partitions = added.len(), "restored partitions from stray directories");
        self.wait_until(timeout_ms, |view| {
            added.keys().all(|index| view.partition(name, *index).is_some_and(|it| it.leader >= 0))
        })
        .await
    }
}

/// The topic that gets the partitions, if the tree has it.
fn existing_topic<'a>(
    view: &'a ClusterView,
    topic: &RestoredTopic,
) -> Result<Option<&'a TopicView>, AdminError> {
    let name = &topic.name;
    let existing = match topic.id {
        Some(id) => view.topic_by_id(id),
        None => view.topic(name),
    };
    let reason = match existing {
        None if view.topic(name).is_some() => {
            format!("Another topic named {name} exists. Restore the records under a new name with --as.")
        }
        Some(existing) if *existing.name != **name => {
            format!("The topic already exists under the name {}.", existing.name)
        }
        Some(_) if !topic.configs.is_empty() => {
            format!("The topic {name} exists and keeps its settings. Change them with `zoolog topic set`.")
        }
        _ if view.deleting.contains(name.as_str()) => format!("The topic {name} is being deleted."),
        existing => return Ok(existing.map(|it| &**it)),
    };
    Err(AdminError::InvalidRequest(reason))
}

/// The replicas of the partitions from `first` on.
fn assignment(
    topic: &RestoredTopic,
    first: i32,
    is_broker: impl Fn(i32) -> bool,
) -> Result<Assignment, AdminError> {
    let refuse = |reason: String| Err(AdminError::InvalidRequest(reason));
    let (name, mut assigned) = (&topic.name, Assignment::new());
    for &(index, broker) in &topic.replicas {
        if !(0..PARTITIONS_MAX).contains(&index) || !is_broker(broker) {
            return refuse(format!("Partition {index} on broker {broker} is invalid."));
        }
        if index >= first && assigned.get(&index).is_none_or(|replicas| !replicas.contains(&broker)) {
            assigned.entry(index).or_default().push(broker);
        }
    }
    let Some((last, last_replicas)) = assigned.last_key_value().map(|(index, it)| (*index, it.clone()))
    else {
        return refuse(format!(
            "The topic {name} already has these partitions. To use their stray directories, see \"Replicas that moved \
             after the backup\" in docs/operating/lost-records.md."
        ));
    };
    for index in first..=last {
        if !topic.allows_missing && !assigned.contains_key(&index) {
            return refuse(format!(
                "No broker has a directory of partition {index} of {name}. Add --allow-missing to create it empty."
            ));
        }
        let replicas = assigned.entry(index).or_insert_with(|| last_replicas.clone());
        // This spreads the preferred leaders.
        let shift = index.unsigned_abs() as usize % replicas.len();
        replicas.rotate_left(shift);
    }
    Ok(assigned)
}

/// The write that gives a new topic its settings.
async fn configuration(
    coordinator: &dyn Coordinator,
    view: &ClusterView,
    topic: &RestoredTopic,
) -> Result<Write, AdminError> {
    let defaults = DEFAULT_CONFIGS.into_iter().filter(|(key, _)| topic.configs.iter().all(|it| it.0 != *key));
    let defaults = defaults.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let configs = defaults.chain(topic.configs.clone()).map(|(key, value)| (key, Some(value))).collect();
    let config = check_new(view, &NewTopic { name: topic.name.clone(), configs, ..NewTopic::default() })?;
    let data = Some(layout::encode(&ConfigEntity { version: 1, config }));
    let path = layout::config_path(&format!("topics/{}", topic.name));
    Ok(match coordinator.get(&path).await? {
        Some(_) => Write::Set { path, data, version: -1 },
        None => create(path, data),
    })
}

/// The writes that add partitions to a topic's assignment.
async fn extension(
    coordinator: &dyn Coordinator,
    name: &str,
    added: Assignment,
) -> Result<[Write; 2], AdminError> {
    let path = layout::topic_path(name);
    let (data, stat) =
        coordinator.get(&path).await?.ok_or_else(|| AdminError::UnknownTopic(name.to_owned()))?;
    let mut assignment: TopicAssignment =
        layout::decode("topic assignment", &path, &data.unwrap_or_default())
            .map_err(|error| AdminError::InvalidRequest(error.to_string()))?;
    match grow(&mut assignment, added) {
        true => Ok(set_if_unchanged(path, layout::encode(&assignment), &stat)),
        false => {
            Err(AdminError::InvalidRequest(format!("The topic {name} was modified concurrently; try again.")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assigned(replicas: &[(i32, i32)], first: i32, allows_missing: bool) -> Option<Vec<(i32, Vec<i32>)>> {
        let topic = RestoredTopic { replicas: replicas.to_vec(), allows_missing, ..RestoredTopic::default() };
        assignment(&topic, first, |id| id < 4).ok().map(|it| it.into_iter().collect())
    }

    #[test]
    fn each_partition_is_assigned_to_the_brokers_that_have_it() {
        let replicas = [(0, 1), (0, 1), (1, 1), (1, 2)];
        assert_eq!(assigned(&replicas, 0, false), Some(vec![(0, vec![1]), (1, vec![2, 1])]));
        assert_eq!(assigned(&replicas, 1, false), Some(vec![(1, vec![2, 1])]));
        assert_eq!(assigned(&replicas, 2, false), None);
    }

    #[test]
    fn a_missing_partition_needs_consent_and_invalid_input_is_rejected() {
        assert_eq!(assigned(&[(1, 3)], 0, false), None);
        assert_eq!(assigned(&[(1, 3)], 0, true), Some(vec![(0, vec![3]), (1, vec![3])]));
        for invalid in [(-1, 1), (i32::MAX, 1), (0, 4)] {
            assert_eq!(assigned(&[invalid], 0, true), None);
        }
    }
}
