//! Computes from a view what the controller must write: partition leaders and ISRs, IDs for manually created
//! topics, topic deletions, reassignments, and requests that were written as znodes.
//!
//! Invariant: this is a pure function. A view in which all actions are complete yields none.
//! Tested in `crates/controller/src/reconcile/tests.rs`.
use crate::election::{ElectionContext, NextState};
use crate::layout::{self, TopicAssignment};
use crate::placement::raised;
use crate::reassignment::{Completion, RequestStep, completion, request_step};
use crate::view::{ClusterView, TopicView};
use bytes::Bytes;
use ensemble::Write;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tree::{AclList, CreateMode};
use uuid::Uuid;

/// A controller action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// The topic was written without an id.
    AssignTopicId { topic: Arc<str> },
    /// The partition's state needs to be written.
    Write(NextState),
    /// Deletes the topic, or the deletion request for a topic that does not exist.
    Delete { topic: Arc<str> },
    /// Deletion is disabled or the topic must stay, so only the request is deleted.
    RefuseDeletion { topic: Arc<str> },
    /// The replicas of the znode log change, because a broker has registered or is drained.
    AssignZnodes { replicas: Vec<i32> },
    /// Partitions are to get other replicas.
    StartReassignments {
        topic: Arc<str>,
        /// The replicas that each partition is to end with.
        targets: BTreeMap<i32, Vec<i32>>,
    },
    /// Partitions get more replicas, because the cluster has grown.
    RaiseReplicationFactor {
        topic: Arc<str>,
        /// The replicas that each partition is to end with.
        targets: BTreeMap<i32, Vec<i32>>,
    },
    /// Partitions have their new replicas in sync.
    CompleteReassignments {
        topic: Arc<str>,
        /// The partitions.
        completions: Vec<Completion>,
    },
    /// A request that was written as a znode is fulfilled.
    FinishRequest {
        /// The znode.
        path: &'static str,
    },
}

/// The topics that may have changed since duties were last computed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Any.
    All,
    /// These.
    Topics(BTreeSet<Arc<str>>),
}

impl Scope {
    /// None.
    pub(crate) fn nothing() -> Scope {
        Scope::Topics(BTreeSet::new())
    }

    /// Adds a topic.
    pub(crate) fn add(&mut self, topic: &str) {
        if let Scope::Topics(topics) = self
            && !topics.contains(topic)
        {
            topics.insert(topic.into());
        }
    }
}

/// All actions that this view requires for the topics in scope, and those that concern no single topic.
pub(crate) fn actions(view: &ClusterView, leaving: &BTreeSet<i32>, scope: &Scope) -> Vec<Action> {
    let electorate = ElectionContext { view, leaving };
    let mut actions = Vec::new();
    for topic in &view.deleting {
        let may_go = &**topic == crate::view::LOCAL_GROUPS_TOPIC
            || (&**topic != ensemble::ZNODES_TOPIC && view.broker_config.topics.delete_enable);
        let topic = topic.clone();
        actions.push(if may_go { Action::Delete { topic } } else { Action::RefuseDeletion { topic } });
    }
    assign_znodes(view, &mut actions);
    match scope {
        Scope::All => view.topics.values().for_each(|topic| of_topic(&electorate, topic, &mut actions)),
        Scope::Topics(names) => names
            .iter()
            .filter_map(|name| view.topic(name))
            .for_each(|topic| of_topic(&electorate, topic, &mut actions)),
    }
    of_requests(&electorate, &mut actions);
    actions
}

fn of_topic(electorate: &ElectionContext<'_>, topic: &TopicView, actions: &mut Vec<Action>) {
    if electorate.view.deleting.contains(&topic.name) {
        return;
    }
    let is_new = topic.id == Uuid::nil();
    if is_new || electorate.view.without_id.contains(&topic.name) {
        actions.push(Action::AssignTopicId { topic: topic.name.clone() });
    }
    if is_new {
        return;
    }
    if let Some(targets) = raised(electorate.view, electorate.leaving, topic) {
        actions.push(Action::RaiseReplicationFactor { topic: topic.name.clone(), targets });
    }
    let mut completions = Vec::new();
    let epoch_floor = electorate.view.leader_epoch_floor(&topic.name);
    for (index, partition) in (0..).zip(&topic.partitions) {
        if let Some(completion) = completion(electorate, topic, index, partition) {
            completions.push(completion);
        } else if let Some(state) = electorate.next_state_from_epoch(topic, partition, epoch_floor) {
            let state = electorate.with_cut(topic, index, state);
            let (topic, version) = (topic.name.clone(), partition.partition_epoch);
            actions.push(Action::Write(NextState { topic, partition: index, version, state }));
        }
    }
    if !completions.is_empty() {
        actions.push(Action::CompleteReassignments { topic: topic.name.clone(), completions });
    }
}

/// The znode log is assigned to every broker that ever registered, except drained ones, which tools must see as empty.
fn assign_znodes(view: &ClusterView, actions: &mut Vec<Action>) {
    let Some(partition) = view.partition(ensemble::ZNODES_TOPIC, 0) else { return };
    let new = view.brokers.keys().filter(|id| !partition.replicas.contains(id));
    let mut replicas: Vec<i32> = partition.replicas.iter().chain(new).copied().collect();
    // The topic needs a running broker as its leader.
    if view.brokers.keys().any(|id| !view.is_drained(*id)) {
        replicas.retain(|id| !view.is_drained(*id));
    }
    if replicas != partition.replicas {
        actions.push(Action::AssignZnodes { replicas });
    }
}

fn of_requests(electorate: &ElectionContext<'_>, actions: &mut Vec<Action>) {
    let view = electorate.view;
    if let Some(request) = &view.preferred_election {
        let elections: Vec<Action> = request
            .iter()
            .filter(|named| !view.deleting.contains(named.topic.as_str()))
            .filter_map(|named| {
                let topic = view.topic(&named.topic)?;
                let partition = topic.partition(named.partition)?;
                let state = electorate.preferred(topic, partition).ok()?;
                let (topic, version) = (topic.name.clone(), partition.partition_epoch);
                Some(Action::Write(NextState { topic, partition: named.partition, version, state }))
            })
            .collect();
        if elections.is_empty() {
            actions.push(Action::FinishRequest { path: layout::PREFERRED_ELECTION });
        }
        actions.extend(elections);
    }
    if let Some(request) = &view.reassignment_request {
        match request_step(view, request) {
            RequestStep::Start(starts) => actions.extend(
                starts.into_iter().map(|(topic, targets)| Action::StartReassignments { topic, targets }),
            ),
            RequestStep::Wait => {}
            RequestStep::Finish => actions.push(Action::FinishRequest { path: layout::REASSIGN_PARTITIONS }),
        }
    }
}

/// The payload of a topic's assignment znode.
pub(crate) fn assignment_data(id: Uuid, partitions: BTreeMap<i32, Vec<i32>>) -> Bytes {
    layout::encode(&TopicAssignment::new(id, partitions))
}

/// A persistent znode that anyone may use.
pub(crate) fn create(path: String, data: Option<Bytes>) -> Write {
    Write::Create { path, data, mode: CreateMode::Persistent, acl: None }
}

/// A persistent znode that only the server and super users can access.
pub(crate) fn create_protected(path: String, data: Option<Bytes>) -> Write {
    Write::Create { path, data, mode: CreateMode::Persistent, acl: Some(AclList::closed()) }
}

#[cfg(test)]
mod tests;
