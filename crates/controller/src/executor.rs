//! Executes the controller's duties as znode transactions. Independent duties are combined into a few large transactions, so that
//! losing a broker with thousands of leaderships costs only a few fsyncs.
//!
//! Invariant: every write goes through [`FencedSession`], so a deposed controller changes nothing. A reassignment or deletion that
//! was requested as a znode, and the removal of any such request, are written only if that znode is still as the view shows it.
//! Tested in `crates/controller/tests/brokers`.
use crate::election::NextState;
use crate::fenced_writes::{Done, FencedSession, WRITES_MAX, unchanged};
use crate::layout;
use crate::reassignment::{Assignment, Completion};
use crate::reconcile::{Action, create};
use crate::view::ClusterView;
use base::Random;
use ensemble::{Coordinator, CoordinatorError, Write};
use log::id::{format_id, random_id};
use std::collections::BTreeMap;

/// What the controller needs to write.
pub(crate) struct Executor<'a> {
    pub(crate) guarded: FencedSession,
    pub(crate) random: &'a dyn Random,
}

impl Executor<'_> {
    /// Executes all duties, partition states first. Conflicting writes are retried with the next view.
    pub(crate) async fn execute(
        &self,
        view: &ClusterView,
        actions: &[Action],
    ) -> Result<Done, CoordinatorError> {
        let states = actions.iter().filter_map(|action| match action {
            Action::Write(state) => Some(state),
            _ => None,
        });
        if self.write_states(view, states).await? == Done::Deposed {
            return Ok(Done::Deposed);
        }
        for action in actions {
            let done = match action {
                Action::Write(_) => continue,
                Action::AssignTopicId { topic } => self.assign_topic_id(view, topic).await?,
                Action::Delete { topic } => self.delete(view, topic).await?,
                Action::RefuseDeletion { topic } => {
                    tracing::warn!(%topic, "the topic cannot be deleted: delete.topic.enable is false, or it is the znode log");
                    self.remove_request(view, &layout::delete_topic_path(topic)).await?
                }
                Action::AssignZnodes { replicas } => self.assign_znodes(replicas).await?,
                Action::StartReassignments { topic, targets } => {
                    self.start(view, topic, targets, request_check(view, layout::REASSIGN_PARTITIONS)).await?
                }
                Action::RaiseReplicationFactor { topic, targets } => {
                    tracing::info!(%topic, partitions = targets.len(), "adding replicas, because more brokers are available");
                    self.raise(view, topic, targets).await?
                }
                Action::CompleteReassignments { topic, completions } => {
                    self.complete(view, topic, completions).await?
                }
                Action::FinishRequest { path } => self.remove_request(view, path).await?,
            };
            if done == Done::Deposed {
                return Ok(Done::Deposed);
            }
        }
        Ok(Done::Settled)
    }

    /// Writes states of partitions: first those that change a leader, because clients wait for them.
    pub(crate) async fn write_states<'s>(
        &self,
        view: &ClusterView,
        states: impl Iterator<Item = &'s NextState>,
    ) -> Result<Done, CoordinatorError> {
        let (mut elections, mut others) = (Vec::new(), Vec::new());
        let mut new: BTreeMap<&str, Vec<&NextState>> = BTreeMap::new();
        for next in states {
            if next.version < 0 {
                new.entry(&next.topic).or_default().push(next);
                continue;
            }
            let present = view.partition(&next.topic, next.partition);
            let same_leader = present.is_some_and(|partition| partition.leader == next.state.leader);
            if same_leader { &mut others } else { &mut elections }.push(set(next));
        }
        elections.append(&mut others);
        if self.guarded.as_of(view).each(elections).await? == Done::Deposed {
            return Ok(Done::Deposed);
        }
        // A rewritten state also asserts that its replicas are in sync, so it needs the same fencing.
        let executor = Executor { guarded: self.guarded.as_of(view), random: self.random };
        for (topic, states) in new {
            if executor.create_states(topic, &states).await? == Done::Deposed {
                return Ok(Done::Deposed);
            }
        }
        Ok(Done::Settled)
    }

    /// Writes the initial states of partitions, and their parent znodes.
    async fn create_states(&self, topic: &str, states: &[&NextState]) -> Result<Done, CoordinatorError> {
        let coordinator = &self.guarded.coordinator;
        let parent = layout::partitions_path(topic);
        let present = coordinator.children(&parent).await?;
        let mut writes = Vec::new();
        if present.is_none() {
            writes.push(create(parent, None));
        }
        let present = present.unwrap_or_default();
        for next in states {
            let path = layout::state_path(topic, next.partition);
            if present.binary_search(&next.partition.to_string()).is_err() {
                writes.push(create(layout::partition_path(topic, next.partition), None));
                writes.push(create(path, Some(layout::encode(&next.state))));
            } else if coordinator.get(&path).await?.is_some() {
                // An existing but unparsable state is overwritten.
                writes.push(set(next));
            } else {
                writes.push(create(path, Some(layout::encode(&next.state))));
            }
            if writes.len() >= WRITES_MAX {
                let done = self.guarded.together(std::mem::take(&mut writes)).await?;
                if done != Done::Settled {
                    return Ok(done);
                }
            }
        }
        self.guarded.together(writes).await
    }

    /// Writes a topic's id into its assignment: the one that it is known by, else a new one.
    async fn assign_topic_id(&self, view: &ClusterView, topic: &str) -> Result<Done, CoordinatorError> {
        let known = view.topic(topic).map(|topic| topic.id).filter(|id| !id.is_nil());
        let id = format_id(known.unwrap_or_else(|| random_id(self.random)));
        self.guarded
            .as_of(view)
            .rewrite_assignment(topic, |assignment| {
                assignment.topic_id = Some(id);
                Some(Vec::new())
            })
            .await
    }

    async fn assign_znodes(&self, replicas: &[i32]) -> Result<Done, CoordinatorError> {
        self.guarded
            .rewrite_assignment(ensemble::ZNODES_TOPIC, |assignment| {
                assignment.partitions.insert(0, replicas.to_vec());
                Some(Vec::new())
            })
            .await
    }

    async fn remove_request(&self, view: &ClusterView, path: &str) -> Result<Done, CoordinatorError> {
        let writes = request_check(view, path).into_iter().chain([delete(path.to_owned())]);
        self.guarded.together(writes.collect()).await
    }

    async fn start(
        &self,
        view: &ClusterView,
        topic: &str,
        targets: &BTreeMap<i32, Vec<i32>>,
        check: Option<Write>,
    ) -> Result<Done, CoordinatorError> {
        self.guarded
            .as_of(view)
            .rewrite_assignment(topic, |assignment| {
                for (index, target) in targets {
                    Assignment::of(assignment, *index).towards(target).put_into(assignment, *index);
                }
                Some(Vec::from_iter(check))
            })
            .await
    }

    /// Adds replicas to the partitions whose assignment is still as the view shows it, so that no operator's change is undone.
    async fn raise(
        &self,
        view: &ClusterView,
        topic: &str,
        targets: &BTreeMap<i32, Vec<i32>>,
    ) -> Result<Done, CoordinatorError> {
        self.guarded
            .as_of(view)
            .rewrite_assignment(topic, |assignment| {
                if assignment.target_replication_factor != view.target_factors.get(topic).copied() {
                    return None;
                }
                for (index, target) in targets {
                    let stored = Assignment::of(assignment, *index);
                    if !stored.is_shown_by(view.partition(topic, *index)?) {
                        return None;
                    }
                    stored.towards(target).put_into(assignment, *index);
                }
                Some(Vec::new())
            })
            .await
    }

    async fn complete(
        &self,
        view: &ClusterView,
        topic: &str,
        completions: &[Completion],
    ) -> Result<Done, CoordinatorError> {
        for chunk in completions.chunks(WRITES_MAX) {
            let done = self
                .guarded
                .as_of(view)
                .rewrite_assignment(topic, |assignment| {
                    let mut writes = Vec::new();
                    for completion in chunk {
                        if Assignment::of(assignment, completion.partition) != completion.from {
                            continue;
                        }
                        let replicas = completion.replicas.clone();
                        let complete = Assignment { replicas, ..Assignment::default() };
                        complete.put_into(assignment, completion.partition);
                        writes.push(Write::Set {
                            path: layout::state_path(topic, completion.partition),
                            data: Some(layout::encode(&completion.state)),
                            version: completion.version,
                        });
                    }
                    (!writes.is_empty()).then_some(writes)
                })
                .await?;
            if done != Done::Settled {
                return Ok(done);
            }
        }
        tracing::info!(topic, partitions = completions.len(), "partition reassignment completed");
        Ok(Done::Settled)
    }

    /// Removes a topic's znodes, children first, then its settings and the request itself.
    async fn delete(&self, view: &ClusterView, topic: &str) -> Result<Done, CoordinatorError> {
        let coordinator = &self.guarded.coordinator;
        let mut paths = Vec::new();
        if view.topic(topic).is_some() || coordinator.get(&layout::topic_path(topic)).await?.is_some() {
            paths = collect_subtree(&**coordinator, layout::topic_path(topic)).await?;
        }
        let config = layout::config_path(&format!("topics/{topic}"));
        if coordinator.get(&config).await?.is_some() {
            paths.push(config);
        }
        let request = layout::delete_topic_path(topic);
        let check = request_check(view, &request);
        paths.push(request);
        let mut mark = match view.topic(topic) {
            Some(topic) => crate::tiering::mark_topic_deleted(&**coordinator, topic).await?,
            None => None,
        };
        for chunk in paths.chunks(WRITES_MAX) {
            let writes = check.iter().cloned().chain(chunk.iter().cloned().map(delete)).chain(mark.take());
            let done = self.guarded.together(writes.collect()).await?;
            if done != Done::Settled {
                return Ok(done);
            }
        }
        Ok(Done::Settled)
    }
}

/// The check that a request has not been withdrawn, changed or replaced since the view was built.
fn request_check(view: &ClusterView, path: &str) -> Option<Write> {
    let stat = view.request_stats.get(path);
    debug_assert!(stat.is_some(), "the view has no request at {path}");
    stat.map(|stat| unchanged(path, stat))
}

/// All znodes of a subtree, each after its children.
pub(crate) async fn collect_subtree(
    coordinator: &dyn Coordinator,
    root: String,
) -> Result<Vec<String>, CoordinatorError> {
    let mut open = vec![root];
    let mut found = Vec::new();
    while let Some(path) = open.pop() {
        for child in coordinator.children(&path).await?.unwrap_or_default() {
            open.push(format!("{path}/{child}"));
        }
        found.push(path);
    }
    found.reverse();
    Ok(found)
}

/// The write that updates an existing state.
pub(crate) fn set(next: &NextState) -> Write {
    Write::Set {
        path: layout::state_path(&next.topic, next.partition),
        data: Some(layout::encode(&next.state)),
        version: next.version,
    }
}

pub(crate) fn delete(path: String) -> Write {
    Write::Delete { path, version: -1 }
}
