//! Selects the planned moves that start now, and the running moves that are no longer useful.
//!
//! Invariants: a move starts only if it is an improvement without the skipped moves before it, so that repeated
//! planning terminates. A manual reassignment is never selected.
//! Tested in `crates/controller/src/placement/tests.rs` and `crates/controller/src/placement/tests/properties.rs`.
use super::{Goal, Move, MoveReason, NodeState, PartitionId, Pause, Plan, PlanInput};
use crate::view::{ClusterView, PartitionView, TopicView, is_coordinator_topic};
use std::collections::{BTreeMap, BTreeSet};

/// Partitions below this size are copied in a few fetches.
const SMALL_BYTES: u64 = 1 << 20;
/// How many small partitions count as one move.
const SMALL_PER_MOVE: u64 = 16;

/// A move that the balancer has started.
struct RunningMove<'a> {
    id: PartitionId,
    topic: &'a TopicView,
    partition: &'a PartitionView,
    from: i32,
    to: i32,
    reason: MoveReason,
}

fn running_moves(view: &ClusterView) -> impl Iterator<Item = RunningMove<'_>> {
    view.reassignable_topics().flat_map(|topic| {
        (0..).zip(&topic.partitions).filter_map(move |(index, partition)| {
            let (reason, from, to) =
                (partition.move_reason?, *partition.removing.first()?, *partition.adding.first()?);
            Some(RunningMove { id: (topic.name.clone(), index), topic, partition, from, to, reason })
        })
    })
}

/// The share of a node's concurrency limit that a move uses. A coordinator must reload a partition that moves.
fn weight(topic: &str, bytes: u64) -> u64 {
    let is_small = bytes == 0 || (bytes < SMALL_BYTES && !is_coordinator_topic(topic));
    if is_small { 1 } else { SMALL_PER_MOVE }
}

/// The moves of `plan` that fit within `balancer.max.moves.per.node`.
pub(crate) fn startable<'a>(input: &PlanInput, plan: &'a Plan) -> Vec<&'a Move> {
    let view = &input.view;
    let limit = u64::from(view.broker_config.balancer.max_moves_per_node.unsigned_abs()) * SMALL_PER_MOVE;
    let (mut outgoing, mut incoming) = (BTreeMap::<i32, u64>::new(), BTreeMap::<i32, u64>::new());
    // A move without a leader copies nothing and must not block the others.
    for running in running_moves(view).filter(|it| it.partition.leader >= 0) {
        let weight = weight(&running.id.0, input.usage.size(&running.id).unwrap_or(u64::MAX));
        *outgoing.entry(running.from).or_default() += weight;
        *incoming.entry(running.to).or_default() += weight;
    }
    let (mut skipped_sources, mut skipped_targets) = (BTreeSet::new(), BTreeSet::new());
    let (mut seen, mut selected) = (hashbrown::HashSet::new(), Vec::new());
    for next in &plan.moves {
        let (topic, index) = &next.partition;
        let (sent, received) = (outgoing.entry(next.from).or_default(), incoming.entry(next.to).or_default());
        let can_start = seen.insert(&next.partition)
            // A node that is down takes no part in copying.
            && (*sent < limit || !view.brokers.contains_key(&next.from))
            && *received < limit
            && !skipped_targets.contains(&next.from)
            && !skipped_sources.contains(&next.to)
            && view.partition(topic, *index).is_some_and(|partition| !partition.is_reassigning());
        if can_start {
            *sent += weight(topic, next.bytes);
            *received += weight(topic, next.bytes);
            selected.push(next);
        } else {
            skipped_sources.insert(next.from);
            skipped_targets.insert(next.to);
        }
    }
    selected
}

/// The running moves whose target has become unusable or whose reason no longer applies.
pub(crate) fn cancellations(input: &PlanInput, plan: &Plan) -> Vec<PartitionId> {
    if matches!(plan.pause, Some(Pause::Outage(_))) {
        return Vec::new();
    }
    let cancelled = running_moves(&input.view).filter(|running| {
        running.is_reversible()
            && (running.has_unusable_target(input)
                || running.has_better_target(input)
                || running.is_obsolete(input))
    });
    cancelled.map(|running| running.id).collect()
}

impl RunningMove<'_> {
    /// Whether no committed record depends on the new replica.
    fn is_reversible(&self) -> bool {
        let PartitionView { leader, isr, evidence, .. } = self.partition;
        *leader >= 0 && !isr.contains(&self.to) && !evidence.elr.contains(&self.to)
    }

    fn has_unusable_target(&self, PlanInput { view, usage, .. }: &PlanInput) -> bool {
        !view.brokers.contains_key(&self.to)
            || view.node_state(self.to) != NodeState::Active
            || usage.disks.get(&self.to).is_some_and(|disk| disk.exceeds(view.disk_limits().repair))
    }

    /// Whether the new replica waits for the bucket, and another node can use it. If none can, the move waits.
    fn has_better_target(&self, PlanInput { view, usage, .. }: &PlanInput) -> bool {
        let is_better = |id: &i32| {
            view.node_state(*id) == NodeState::Active
                && usage.disks.contains_key(id)
                && !usage.bucket_errors.contains_key(id)
                && !self.partition.replicas.contains(id)
        };
        usage.waits_for_bucket(view, &self.id, self.to) && view.brokers.keys().any(is_better)
    }

    fn is_obsolete(&self, PlanInput { view, usage, goal, .. }: &PlanInput) -> bool {
        match self.reason {
            _ if self.topic.config.balancer_pinned => true,
            _ if view.node_state(self.from) == NodeState::Draining => false,
            MoveReason::Drain => true,
            MoveReason::LostNode => {
                let half = usage.size(&self.id).map(|bytes| bytes / 2);
                self.partition.isr.contains(&self.from) && usage.bytes_left(&self.id, self.to) > half
            }
            MoveReason::Rack | MoveReason::Disk | MoveReason::Count => *goal != Goal::Balance,
        }
    }
}
