//! Writes the balancer's decisions to the topics' assignments.
//!
//! Invariant: a partition changes only if its assignment is still the one that was planned from, and only under
//! the controller epoch of that view. A concurrent manual reassignment therefore always wins.
use super::tracker::Tracker;
use crate::admin::{AdminError, ElectionKind};
use crate::controller::Controller;
use crate::election::ElectionContext;
use crate::fenced_writes::{Done, FencedSession, WRITES_MAX};
use crate::layout::{self, TopicAssignment};
use crate::placement::{Move, PartitionId, Plan, PlanInput, cancellations, startable};
use crate::reassignment::Assignment;
use crate::view::{ClusterView, PartitionView, TopicView};
use ensemble::Write;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::{Duration, Instant};

/// How long a write may take to appear in the view.
const VISIBLE_MS: u64 = 5_000;
/// How long a round may spend on preferred leaders. The next round continues.
const LEADER_CHANGES_TIME: Duration = Duration::from_secs(3);

#[derive(Clone, Copy)]
enum Change<'a> {
    Start(&'a Move),
    Cancel,
    PreferLeader(i32),
}

/// Performs the next steps of a plan, and removes the balance request when none is left.
pub(super) async fn execute(
    controller: &Controller,
    input: &PlanInput,
    plan: &Plan,
    tracker: &mut Tracker,
) -> Result<(), AdminError> {
    let (view, current) = (&input.view, controller.view());
    if (&current.placement.states, super::goal(&current)) != (&view.placement.states, input.goal) {
        // An operator changed the goal during the measurement.
        return Ok(());
    }
    let session = fenced_session(controller, view).await?;
    let mut by_topic: BTreeMap<Arc<str>, Vec<(i32, Change<'_>)>> = BTreeMap::new();
    for ((topic, index), change) in next_changes(input, plan) {
        by_topic.entry(topic).or_default().push((index, change));
    }
    let started = Instant::now();
    for (name, changes) in &by_topic {
        let Some(topic) = view.topic(name) else { continue };
        write_topic(controller, &session, (view, topic), changes, tracker).await?;
        if !plan.leaders.is_empty() && started.elapsed() > LEADER_CHANGES_TIME {
            break;
        }
    }
    let is_finished = by_topic.is_empty()
        && plan.moves.is_empty()
        && plan.pause.is_none()
        && tracker.running.values().all(|running| running.reason.is_none());
    if let Some(version) = view.placement.balance_request.filter(|_| is_finished) {
        let delete = Write::Delete { path: layout::BALANCE_REQUEST.to_owned(), version };
        if session.together(vec![delete]).await? == Done::Settled {
            tracing::info!(stuck_replicas = plan.stuck.len(), "the requested balancing run is finished");
        }
    }
    Ok(())
}

fn next_changes<'a>(input: &PlanInput, plan: &'a Plan) -> Vec<(PartitionId, Change<'a>)> {
    let cancelled = cancellations(input, plan);
    if !cancelled.is_empty() {
        // The plan assumes that these moves complete, so the rest of it is invalid.
        return cancelled.into_iter().take(WRITES_MAX).map(|id| (id, Change::Cancel)).collect();
    }
    let starts = startable(input, plan).into_iter().map(|next| (next.partition.clone(), Change::Start(next)));
    starts
        .chain(plan.leaders.iter().map(|(id, leader)| (id.clone(), Change::PreferLeader(*leader))))
        .collect()
}

async fn fenced_session(controller: &Controller, view: &ClusterView) -> Result<FencedSession, AdminError> {
    let coordinator = controller.coordinator()?;
    match coordinator.get(layout::CONTROLLER_EPOCH).await? {
        Some((Some(epoch), stat)) if epoch.trim_ascii() == view.controller_epoch.to_string().as_bytes() => {
            Ok(FencedSession::new(coordinator, stat.version).as_of(view))
        }
        _ => Err(AdminError::NotController),
    }
}

async fn write_topic(
    controller: &Controller,
    session: &FencedSession,
    (view, topic): (&ClusterView, &TopicView),
    changes: &[(i32, Change<'_>)],
    tracker: &mut Tracker,
) -> Result<(), AdminError> {
    // Even if the response is lost, the balancer's own cancellation must not be attributed to an operator.
    for (index, _) in changes.iter().filter(|(_, change)| matches!(change, Change::Cancel)) {
        tracker.running.remove(&(topic.name.clone(), *index));
    }
    let mut applied = Vec::new();
    let rewrite = session.rewrite_assignment(&topic.name, |assignment| {
        let mut states = Vec::new();
        for &(index, change) in changes {
            if let Some(writes) = apply(view, topic, index, change, assignment) {
                states.extend(writes);
                applied.push((index, change));
            }
        }
        (!applied.is_empty()).then_some(states)
    });
    if rewrite.await? != Done::Settled {
        return Ok(());
    }
    let mut elections = Vec::new();
    for &(partition, change) in &applied {
        match change {
            Change::Start(started @ Move { from, to, bytes, reason, .. }) => {
                tracing::info!(topic = %topic.name, partition, from, to, bytes, ?reason, "moving a replica");
                tracker.record_start(started, controller.shared.options.world.clock.monotonic_ms());
            }
            Change::Cancel => {
                tracing::info!(topic = %topic.name, partition, "cancelled a move that is no longer needed or whose target is unavailable");
            }
            Change::PreferLeader(_) => elections.push(partition),
        }
    }
    let is_visible = |newer: &Arc<ClusterView>| {
        applied.first().is_none_or(|(index, _)| {
            newer.partition(&topic.name, *index).map(|it| &it.replicas)
                != topic.partition(*index).map(|it| &it.replicas)
        })
    };
    controller.wait_until(VISIBLE_MS, is_visible).await?;
    if !elections.is_empty() {
        // A replica that is not in the ISR is elected later, by the periodic preferred leader election.
        let partitions = Some(vec![(topic.name.clone(), elections)]);
        controller.elect_leaders(ElectionKind::Preferred, partitions, VISIBLE_MS).await?;
    }
    Ok(())
}

/// Changes one partition in `assignment` and returns the accompanying writes, or `None` if the plan is outdated.
fn apply(
    view: &ClusterView,
    topic: &TopicView,
    index: i32,
    change: Change<'_>,
    assignment: &mut TopicAssignment,
) -> Option<Vec<Write>> {
    let (planned, stored) = (topic.partition(index)?, Assignment::of(assignment, index));
    let is_unchanged = assignment.id() == Some(topic.id)
        && (&stored.replicas, &stored.adding, &stored.removing)
            == (&planned.replicas, &planned.adding, &planned.removing)
        && assignment.move_reason(index) == planned.move_reason;
    if !is_unchanged || planned.partition_epoch < 0 {
        return None;
    }
    let mut writes = Vec::new();
    match change {
        Change::Start(next) => {
            debug_assert!(!planned.is_reassigning(), "a move replaces a running reassignment");
            stored.towards(&next.applied_to(&stored.replicas)).put_into(assignment, index);
            assignment.balancer_moves.insert(index, next.reason);
        }
        Change::PreferLeader(leader) => {
            let mut replicas = stored.replicas;
            replicas.sort_by_key(|id| *id != leader);
            Assignment { replicas, ..Assignment::default() }.put_into(assignment, index);
        }
        Change::Cancel => {
            debug_assert!(planned.move_reason.is_some(), "the balancer cancels a manual reassignment");
            // The old replica gets its position back, which restores the preferred leader.
            let (from, to) = (*planned.removing.first()?, *planned.adding.first()?);
            let replicas =
                planned.target_replicas().into_iter().map(|id| if id == to { from } else { id }).collect();
            let reverted = PartitionView { replicas, ..planned.clone() };
            // This write fails if the new replica has joined the ISR, and fences a pending request to add it.
            let state =
                ElectionContext { view, leaving: &BTreeSet::new() }.state_among_members(topic, &reverted)?;
            let (path, data) = (layout::state_path(&topic.name, index), Some(layout::encode(&state)));
            writes.push(Write::Set { path, data, version: planned.partition_epoch });
            Assignment { replicas: reverted.replicas, ..Assignment::default() }.put_into(assignment, index);
        }
    }
    Some(writes)
}
