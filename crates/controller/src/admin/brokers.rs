//! Permanent removal of a broker.
use super::{AdminError, WantedReassignment};
use crate::controller::Controller;
use crate::election::{ElectionContext, NextState};
use crate::fenced_writes::{Done, FencedSession};
use crate::layout;
use crate::placement::{Goal, Move, PlanInput, Usage, plan};
use crate::view::ClusterView;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The maximum number of attempts at an assignment change that conflicts with other writes.
const ATTEMPTS_MAX: usize = 5;
/// How long an attempt waits for the view to show the change that it conflicted with, in milliseconds.
const ATTEMPT_WAIT_MS: u64 = 200;

impl Controller {
    /// Whether a broker is gone, so that it can be unregistered.
    ///
    /// # Errors
    /// `BROKER_ID_NOT_REGISTERED` for a broker that is not known, `INVALID_REQUEST` for one that is alive.
    pub fn check_gone(&self, id: i32) -> Result<(), AdminError> {
        let view = self.view();
        if !view.knows_broker(id) {
            return Err(AdminError::BrokerNotRegistered(id));
        }
        if view.brokers.contains_key(&id) {
            return Err(AdminError::InvalidRequest(format!(
                "Broker {id} is running and would register again; stop it first."
            )));
        }
        Ok(())
    }

    /// Unregisters a broker that will not return. Other brokers replace it in its partitions, it is removed from the assignment
    /// of the znode log, and the cluster stops waiting for it. If it does start again, it registers again.
    ///
    /// A partition that waits for its log then elects another replica, and can lose records. If `accepts_loss` rejects the name of
    /// such a partition (`TOPIC-INDEX`), the broker is not unregistered, and the rejected names are returned.
    ///
    /// # Errors
    /// Those of [`Controller::check_gone`].
    pub async fn unregister_broker(
        &self,
        id: i32,
        timeout_ms: u64,
        accepts_loss: impl Fn(&str) -> bool,
    ) -> Result<Vec<String>, AdminError> {
        self.check_gone(id)?;
        let rejected = self.stop_waiting_for(id, accepts_loss).await?;
        if rejected.is_empty() {
            self.forget_broker(id, timeout_ms).await?;
        }
        Ok(rejected)
    }

    /// Takes a broker off the record of the partitions that wait for its log, unless it was their only eligible replica.
    async fn stop_waiting_for(
        &self,
        id: i32,
        accepts_loss: impl Fn(&str) -> bool,
    ) -> Result<Vec<String>, AdminError> {
        let mut logged = BTreeSet::new();
        for _ in 0..ATTEMPTS_MAX {
            let view = self.view();
            let states = states_without(&view, id);
            let names = || states.iter().map(|it| format!("{}-{}", it.topic, it.partition));
            let rejected = Vec::from_iter(names().filter(|name| !accepts_loss(name)));
            if !rejected.is_empty() {
                return Ok(rejected);
            }
            // The warning precedes the write, whose outcome can be unknown.
            for partition in names().filter(|name| logged.insert(name.clone())) {
                base::mark!("controller.election_gives_up_unregistered_broker");
                tracing::warn!(
                    %partition, broker = id,
                    "electing a leader without the log of an unregistered broker; acknowledged records may be lost"
                );
            }
            if states.is_empty() || self.write_elections(&view, &states).await? == Done::Settled {
                return Ok(Vec::new());
            }
            // The next attempt needs the view with the conflicting change.
            let _unchanged = self.wait_until(ATTEMPT_WAIT_MS, |newer| !Arc::ptr_eq(newer, &view)).await;
        }
        Err(AdminError::Unavailable(format!("the partitions of broker {id} keep changing; try again")))
    }

    /// Replaces a broker where other replicas have its partitions, and takes it out of the assignment of the znode log.
    pub(super) async fn forget_broker(&self, id: i32, timeout_ms: u64) -> Result<(), AdminError> {
        self.check_gone(id)?;
        let mut usage = Usage::default();
        usage.disks = self.shared.balancer.disks.lock().clone();
        usage.bucket_errors = self.shared.balancer.bucket_errors.lock().clone();
        let view = self.view();
        let mut wanted = adopted_moves(&view, id);
        wanted.extend(replacements(view, usage, id));
        for moved in self.alter_partition_reassignments(wanted, false, timeout_ms).await? {
            moved.result?;
        }
        let coordinator = self.coordinator()?;
        for _ in 0..ATTEMPTS_MAX {
            self.check_gone(id)?;
            let view = self.view();
            let none = || AdminError::Unavailable("the cluster has no controller yet".to_owned());
            let guarded =
                FencedSession::under_current_controller(coordinator.clone()).await?.ok_or_else(none)?;
            let done = guarded
                .as_of(&view)
                .rewrite_assignment(ensemble::ZNODES_TOPIC, |assignment| {
                    assignment.partitions.get_mut(&0)?.retain(|replica| *replica != id);
                    Some(Vec::new())
                })
                .await?;
            if done == Done::Settled {
                // A new node with this ID must not inherit the state.
                self.write_request(layout::node_state_path(id), None).await?;
                return self.wait_until(timeout_ms, |view| !view.knows_broker(id)).await;
            }
            coordinator.sync().await?;
        }
        Err(AdminError::Unavailable(
            "the assignment of __znodes is being modified concurrently; try again".to_owned(),
        ))
    }
}

/// The states of the partitions that wait for the log of a broker, without that broker.
fn states_without(view: &ClusterView, gone: i32) -> Vec<NextState> {
    let leaving = BTreeSet::new();
    let electorate = ElectionContext { view, leaving: &leaving };
    let mut states = Vec::new();
    for topic in view.topics.values() {
        for (index, partition) in (0..).zip(&topic.partitions) {
            let evidence = &partition.evidence;
            let is_awaited = evidence.awaits_reports() && evidence.former_isr.contains_key(&gone);
            if is_awaited && partition.partition_epoch >= 0 && evidence.elr.iter().any(|id| *id != gone) {
                let mut state = electorate.leaderless(partition);
                state.evidence.retain(|id| id != gone);
                let (topic, version) = (topic.name.clone(), partition.partition_epoch);
                states.push(NextState { topic, partition: index, version, state });
            }
        }
    }
    states
}

/// The balancer's running moves away from a broker, as manual reassignments. The balancer would cancel them when their reason ends,
/// as a drain does with the broker's state, and the broker would remain a replica.
fn adopted_moves(view: &ClusterView, gone: i32) -> Vec<WantedReassignment> {
    let mut wanted = Vec::new();
    for topic in view.reassignable_topics() {
        for (partition, state) in (0..).zip(&topic.partitions) {
            if state.move_reason.is_some() && state.removing.contains(&gone) {
                let replicas = Some(state.target_replicas());
                wanted.push(WantedReassignment { topic: topic.name.clone(), partition, replicas });
            }
        }
    }
    wanted
}

/// The reassignments that replace a broker. A partition is left unchanged if it has no other in-sync replica or no spare broker.
fn replacements(view: Arc<ClusterView>, usage: Usage, gone: i32) -> Vec<WantedReassignment> {
    let input = PlanInput {
        view,
        usage,
        goal: Goal::Unregister(gone),
        lost: BTreeSet::new(),
        cooldowns: BTreeMap::new(),
    };
    let reassignment = |next: Move| {
        let (topic, partition) = next.partition.clone();
        let replicas = next.applied_to(&input.view.partition(&topic, partition)?.target_replicas());
        Some(WantedReassignment { topic, partition, replicas: Some(replicas) })
    };
    plan(&input).moves.into_iter().filter_map(reassignment).collect()
}
