//! Reassigns the partitions in a broker's directories from its former node ID to its current one.
//!
//! The tree identifies replicas by node ID. When a standalone node joins a cluster, or a copied directory
//! starts on another host, the partitions would otherwise stay assigned to a missing broker and their logs
//! would become strays.
//!
//! Invariants: only partitions of an unregistered ID move. Each moves by one compare-and-set, so only one of
//! several copies of a directory gets it. The broker counts as one that was offline: if other replicas stayed
//! in the ISR, it catches up before it rejoins. Tested in `crates/controller/tests/brokers/inheritance.rs`.
use super::AdminError;
use crate::controller::Controller;
use crate::election::{ElectionContext, NextState};
use crate::executor::set;
use crate::fenced_writes::{FencedSession, WRITES_MAX};
use crate::reassignment::Assignment;
use crate::view::{ClusterView, PartitionView};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

/// How long beyond the session timeout a registration must last to prove that its broker is alive, in milliseconds.
const REGISTRATION_SLACK_MS: u64 = 4_000;
/// How long one attempt waits for the view to show a conflicting write, in milliseconds.
const ATTEMPT_WAIT_MS: u64 = 200;
/// The maximum number of attempts after conflicts with other writes.
const ATTEMPTS_MAX: usize = 100;

/// The logs in a broker's directories: partitions by topic, with the topic id if the directory records it.
pub type HeldLogs = BTreeMap<String, BTreeMap<i32, Option<Uuid>>>;

/// A partition that is transferred to this broker.
type InheritedPartition = (Arc<str>, i32);

impl Controller {
    /// Replaces the broker `former` in the partitions whose logs this broker holds. Waits for its registration to expire; a live
    /// broker keeps its partitions. Returns the number of partitions once the local view shows them.
    pub async fn inherit(&self, former: i32, held: &HeldLogs) -> Result<usize, AdminError> {
        let timeout = self.shared.options.config.zookeeper.session_timeout_ms.max(0).unsigned_abs();
        let time_limit = u64::from(timeout) + REGISTRATION_SLACK_MS;
        let is_registered = |view: &Arc<ClusterView>| view.brokers.contains_key(&former);
        if is_registered(&self.view()) {
            tracing::info!(
                "broker {former}, the previous owner of this data, is still registered; waiting for its session to expire"
            );
        }
        if self.wait_until(time_limit, |view| !is_registered(view)).await.is_err() {
            tracing::warn!(
                "broker {former} is running and keeps its partitions; their directories on this broker are strays"
            );
            return Ok(0);
        }
        self.shared.inherit_incarnation(&*self.coordinator()?, former).await?;
        let mut inherited = BTreeSet::new();
        for _ in 0..ATTEMPTS_MAX {
            let view = self.view();
            let open = inherited_partitions(&view, former, held);
            if open.is_empty() {
                if let Err(error) = self.forget_broker(former, ATTEMPT_WAIT_MS).await {
                    tracing::debug!(%error, "cannot unregister broker {former}");
                }
                return Ok(inherited.len());
            }
            for of_topic in open.chunk_by(|one, other| one.0 == other.0) {
                for chunk in of_topic.chunks(WRITES_MAX) {
                    self.replace_broker(&view, former, chunk).await?;
                }
            }
            inherited.extend(open);
            let shows = |view: &Arc<ClusterView>| inherited_partitions(view, former, held).is_empty();
            match self.wait_until(ATTEMPT_WAIT_MS, shows).await {
                Ok(()) | Err(AdminError::RequestTimedOut(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Err(AdminError::Unavailable(format!(
            "cannot reassign the partitions of broker {former} to this broker: they are being modified concurrently"
        )))
    }

    /// Replaces `former` with this broker's ID in some partitions of a topic. Conflicting writes are retried with the next view.
    async fn replace_broker(
        &self,
        view: &Arc<ClusterView>,
        former: i32,
        partitions: &[InheritedPartition],
    ) -> Result<(), AdminError> {
        let Some(topic_view) = partitions.first().and_then(|(topic, _)| view.topic(topic)) else {
            return Ok(());
        };
        let topic = &topic_view.name;
        let none = || AdminError::Unavailable("the cluster has no controller yet".to_owned());
        let guarded =
            FencedSession::under_current_controller(self.coordinator()?).await?.ok_or_else(none)?.as_of(view);
        let (own, leaving) = (self.node_id(), BTreeSet::new());
        let electorate = ElectionContext { view, leaving: &leaving };
        let rewritten = guarded.rewrite_assignment(topic, |assignment| {
            let (mut states, mut is_changed) = (Vec::new(), false);
            for (_, index) in partitions {
                let Some(present) = view.partition(topic, *index) else { continue };
                let validated = assignment_of(present);
                if Assignment::of(assignment, *index) != validated {
                    continue;
                }
                let next = with_successor(present, former, own);
                assignment_of(&next).put_into(assignment, *index);
                is_changed = true;
                if present.partition_epoch >= 0 {
                    let state = electorate.state_among_members(topic_view, &next);
                    let state = state.unwrap_or_else(|| electorate.leaderless(&next));
                    let (topic, version) = (topic.clone(), present.partition_epoch);
                    states.push(set(&NextState { topic, partition: *index, version, state }));
                }
            }
            is_changed.then_some(states)
        });
        rewritten.await?;
        Ok(())
    }
}

/// The partitions that are held here and assigned to `former`.
fn inherited_partitions(view: &ClusterView, former: i32, held: &HeldLogs) -> Vec<InheritedPartition> {
    let mut found = Vec::new();
    for (name, partitions) in held {
        let Some(topic) = view.topic(name).filter(|topic| !view.deleting.contains(&topic.name)) else {
            continue;
        };
        let is_same = |id: &Option<Uuid>| id.is_none_or(|id| id == topic.id);
        let is_assigned = |index: &i32| {
            topic.partition(*index).is_some_and(|partition| partition.replicas.contains(&former))
        };
        let logs = partitions.iter().filter(|(index, id)| is_same(id) && is_assigned(index));
        found.extend(logs.map(|(index, _)| (topic.name.clone(), *index)));
    }
    found
}

fn assignment_of(partition: &PartitionView) -> Assignment {
    Assignment {
        replicas: partition.replicas.clone(),
        adding: partition.adding.clone(),
        removing: partition.removing.clone(),
    }
}

/// The partition with `former` replaced by another broker, also in its recorded state.
fn with_successor(partition: &PartitionView, former: i32, successor: i32) -> PartitionView {
    let renamed = |ids: &[i32]| {
        let mut renamed: Vec<i32> = Vec::with_capacity(ids.len());
        for id in ids.iter().map(|id| if *id == former { successor } else { *id }) {
            if !renamed.contains(&id) {
                renamed.push(id);
            }
        }
        renamed
    };
    let mut evidence = partition.evidence.clone();
    evidence.rename(former, successor);
    PartitionView {
        evidence,
        replicas: renamed(&partition.replicas),
        adding: renamed(&partition.adding),
        removing: renamed(&partition.removing),
        isr: renamed(&partition.isr),
        leader: if partition.leader == former { successor } else { partition.leader },
        ..partition.clone()
    }
}
