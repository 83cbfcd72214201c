//! Starts, cancels and lists partition reassignments (KIP-455), from any node. A reassignment is recorded in the topic's
//! assignment, and the controller completes it.
use super::AdminError;
use crate::controller::Controller;
use crate::fenced_writes::{Done, FencedSession, unchanged};
use crate::layout::{self, ReassignmentRequest, TopicAssignment};
use crate::reassignment::{Assignment, check_target};
use crate::view::{ClusterView, PartitionView, TopicView};
use ensemble::{Coordinator, CoordinatorError, Write};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The maximum number of attempts at an assignment change that conflicts with other writes.
const ATTEMPTS_MAX: usize = 5;

/// A requested reassignment of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WantedReassignment {
    pub topic: Arc<str>,
    pub partition: i32,
    /// The replicas that it is to have, the preferred leader first; `None` cancels the reassignment that is under way.
    pub replicas: Option<Vec<i32>>,
}

/// The outcome for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReassignmentResult {
    pub topic: Arc<str>,
    pub partition: i32,
    /// Whether the requested assignment was written.
    pub result: Result<(), AdminError>,
}

/// A partition whose replicas are being moved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OngoingReassignment {
    pub topic: Arc<str>,
    pub partition: i32,
    /// All its replicas, old and new.
    pub replicas: Vec<i32>,
    /// The new ones.
    pub adding: Vec<i32>,
    /// The replicas being removed.
    pub removing: Vec<i32>,
}

impl Controller {
    /// Starts or cancels reassignments. Without `may_change_factor`, a partition must keep its replication factor (KIP-860).
    /// Returns once the local view shows them; the data movement continues in the background.
    pub async fn alter_partition_reassignments(
        &self,
        wanted: Vec<WantedReassignment>,
        may_change_factor: bool,
        timeout_ms: u64,
    ) -> Result<Vec<ReassignmentResult>, AdminError> {
        let mut topics: BTreeMap<Arc<str>, Vec<&WantedReassignment>> = BTreeMap::new();
        for one in &wanted {
            topics.entry(one.topic.clone()).or_default().push(one);
        }
        let mut results: BTreeMap<(Arc<str>, i32), Result<(), AdminError>> = BTreeMap::new();
        let mut written: Vec<(Arc<str>, i32, Assignment)> = Vec::new();
        for (topic, wanted) in topics {
            for (partition, result) in self.reassign_topic(&topic, &wanted, may_change_factor).await? {
                let result = result.map(|next| written.push((topic.clone(), partition, next)));
                results.insert((topic.clone(), partition), result);
            }
        }
        let shows = |view: &Arc<ClusterView>| {
            written.iter().all(|(topic, index, next)| {
                view.partition(topic, *index).is_none_or(|partition| next.is_shown_by(partition))
            })
        };
        if let Err(late) = self.wait_until(timeout_ms, shows).await {
            let view = self.view();
            for (topic, index, next) in written {
                if view.partition(&topic, index).is_some_and(|partition| !next.is_shown_by(partition)) {
                    results.insert((topic, index), Err(late.clone()));
                }
            }
        }
        let result_of = |one: WantedReassignment| {
            let result = results.get(&(one.topic.clone(), one.partition)).cloned();
            let result =
                result.unwrap_or(Err(AdminError::UnknownPartition(one.topic.to_string(), one.partition)));
            ReassignmentResult { topic: one.topic, partition: one.partition, result }
        };
        Ok(wanted.into_iter().map(result_of).collect())
    }

    /// Starts to add replicas to a topic, up to `factor` or the number of brokers. It does nothing if the topic is pinned or has an
    /// offline partition, and leaves manual moves running.
    pub async fn raise_replication_factor(
        &self,
        name: &str,
        factor: usize,
        timeout_ms: u64,
    ) -> Result<(), AdminError> {
        let view = self.view();
        let topic = view.topic(name).filter(|_| !crate::placement::is_recently_reassigned(&view, name));
        let Some(topic) = topic else { return Ok(()) };
        let targets = crate::placement::raised_to(&view, &BTreeSet::new(), topic, factor);
        let Some(targets) = targets else { return Ok(()) };
        let wanted = targets.into_iter().map(|(partition, replicas)| WantedReassignment {
            topic: topic.name.clone(),
            partition,
            replicas: Some(replicas),
        });
        let results = self.alter_partition_reassignments(wanted.collect(), true, timeout_ms).await?;
        results.into_iter().try_for_each(|it| it.result)
    }

    /// The reassignments under way, of these partitions or of all.
    pub fn list_partition_reassignments(
        &self,
        partitions: Option<&[(Arc<str>, Vec<i32>)]>,
    ) -> Vec<OngoingReassignment> {
        let view = self.view();
        let ongoing = |topic: &TopicView, index: i32, partition: &PartitionView| OngoingReassignment {
            topic: topic.name.clone(),
            partition: index,
            replicas: partition.replicas.clone(),
            adding: partition.adding.clone(),
            removing: partition.removing.clone(),
        };
        let mut found = Vec::new();
        match partitions {
            None => {
                for topic in view.topics.values() {
                    let moving =
                        (0..).zip(&topic.partitions).filter(|(_, partition)| partition.is_reassigning());
                    found.extend(moving.map(|(index, partition)| ongoing(topic, index, partition)));
                }
            }
            Some(named) => {
                for (name, indexes) in named {
                    let Some(topic) = view.topic(name) else { continue };
                    let named = indexes.iter().filter_map(|index| Some((*index, topic.partition(*index)?)));
                    let moving = named.filter(|(_, partition)| partition.is_reassigning());
                    found.extend(moving.map(|(index, partition)| ongoing(topic, index, partition)));
                }
            }
        }
        found
    }

    /// Writes one topic's assignment. Returns the resulting assignment of each partition.
    async fn reassign_topic(
        &self,
        topic: &Arc<str>,
        wanted: &[&WantedReassignment],
        may_change_factor: bool,
    ) -> Result<Vec<(i32, Result<Assignment, AdminError>)>, AdminError> {
        let coordinator = self.coordinator()?;
        for _ in 0..ATTEMPTS_MAX {
            let view = self.view();
            let none = || AdminError::Unavailable("the cluster has no controller yet".to_owned());
            let guarded =
                FencedSession::under_current_controller(coordinator.clone()).await?.ok_or_else(none)?;
            let Some((mut assignment, stat)) = guarded.read_assignment(topic).await? else {
                let unknown = || Err(AdminError::UnknownTopic(topic.to_string()));
                return Ok(wanted.iter().map(|one| (one.partition, unknown())).collect());
            };
            // Read after the assignment, so that it includes the request that has started a reassignment in it.
            let request = request_without(&*coordinator, topic, wanted).await?;
            let mut results = Vec::new();
            for one in wanted {
                let validated = validate(&view, &assignment, one, may_change_factor);
                if let Ok(next) = &validated {
                    next.clone().put_into(&mut assignment, one.partition);
                }
                results.push((one.partition, validated));
            }
            if results.iter().all(|(_, validated)| validated.is_err())
                || guarded.write_assignment(topic, assignment, &stat, request).await? == Done::Settled
            {
                return Ok(results);
            }
            coordinator.sync().await?;
        }
        Err(AdminError::Unavailable(format!(
            "the assignment of {topic} is being modified concurrently; try again"
        )))
    }
}

/// The writes that remove these partitions from a request in `/admin/reassign_partitions`, which would otherwise restart its
/// reassignments. The request is read from the tree, because the view may lack it or show an earlier one.
async fn request_without(
    coordinator: &dyn Coordinator,
    topic: &str,
    wanted: &[&WantedReassignment],
) -> Result<Vec<Write>, CoordinatorError> {
    let path = layout::REASSIGN_PARTITIONS;
    let Some((Some(data), stat)) = coordinator.get(path).await? else { return Ok(Vec::new()) };
    let Ok(mut request) = layout::decode::<ReassignmentRequest>("reassignment request", path, &data) else {
        // The controller ignores an unparsable request.
        return Ok(Vec::new());
    };
    let is_meant = |partition: i32| wanted.iter().any(|one| one.partition == partition);
    let count = request.partitions.len();
    request.partitions.retain(|entry| entry.topic != topic || !is_meant(entry.partition));
    if request.partitions.len() == count {
        return Ok(Vec::new());
    }
    let write = match request.partitions.is_empty() {
        true => Write::Delete { path: path.to_owned(), version: -1 },
        false => Write::Set { path: path.to_owned(), data: Some(layout::encode(&request)), version: -1 },
    };
    Ok(vec![unchanged(path, &stat), write])
}

/// The assignment that a partition gets.
fn validate(
    view: &ClusterView,
    topic: &TopicAssignment,
    wanted: &WantedReassignment,
    may_change_factor: bool,
) -> Result<Assignment, AdminError> {
    let name = &wanted.topic;
    if !topic.partitions.contains_key(&wanted.partition) {
        return Err(AdminError::UnknownPartition(name.to_string(), wanted.partition));
    }
    if &**name == ensemble::ZNODES_TOPIC {
        return Err(AdminError::InvalidReplicaAssignment(format!(
            "The topic {name} is the znode log, which is replicated to every node and cannot be reassigned."
        )));
    }
    if view.deleting.contains(name) {
        return Err(AdminError::UnknownTopic(name.to_string()));
    }
    let present = Assignment::of(topic, wanted.partition);
    let origin = present.origin();
    let Some(target) = &wanted.replicas else {
        if present.adding.is_empty() && present.removing.is_empty() {
            return Err(AdminError::NoReassignmentInProgress);
        }
        let is_in_sync = |id: &i32| {
            view.partition(name, wanted.partition).is_some_and(|partition| partition.isr.contains(id))
        };
        let is_unclean = view.topic(name).is_some_and(|topic| topic.config.unclean_leader_election_enable);
        if !is_unclean && !origin.iter().any(is_in_sync) {
            return Err(AdminError::InvalidReplicaAssignment(format!(
                "Unable to revert partition assignment for {name}-{} because it would require an unclean leader election.",
                wanted.partition
            )));
        }
        return Ok(Assignment { replicas: origin, ..Assignment::default() });
    };
    check_target(view, &present.replicas, target)?;
    let factor = present.replicas.iter().filter(|id| !present.removing.contains(id)).count();
    if !may_change_factor && target.len() != factor {
        return Err(AdminError::InvalidReplicationFactor(format!(
            "The replication factor is changed from {factor} to {}.",
            target.len()
        )));
    }
    Ok(present.towards(target))
}
