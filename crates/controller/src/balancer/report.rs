//! The balancer's report for the CLI, the console and metrics. The field names are the JSON that clients receive.
use super::tracker::Tracker;
use crate::placement::{Goal, MoveReason, NodeState, PartitionId, Plan, PlanInput, StuckReason};
use serde::Serialize;
use std::collections::BTreeMap;

/// The most moves, and the most stuck replicas, that a report lists. The totals count all of them.
const LISTED_MAX: usize = 1_000;

/// The totals of all running and planned moves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Progress {
    /// Reassignments in progress, including manual ones.
    pub running_moves: usize,
    /// Moves that have not started.
    pub pending_moves: usize,
    /// Partitions that get another preferred leader.
    pub leader_changes: usize,
    /// Replicas that should move and cannot.
    pub stuck_replicas: usize,
    /// Their number for each reason.
    #[serde(skip)]
    pub stuck_by_reason: BTreeMap<&'static str, usize>,
    /// The bytes still to copy.
    pub bytes_left: u64,
    /// How fast `bytes_left` decreases.
    pub bytes_per_second: u64,
    /// The estimated time to completion, if there is progress.
    pub seconds_left: Option<u64>,
    /// Why planning is suspended, if it is.
    pub paused: Option<String>,
}

/// One broker.
#[derive(Clone, Debug, Serialize)]
struct NodeReport {
    node: i32,
    state: &'static str,
    running: bool,
    controller: bool,
    replicas: u32,
    leaders: usize,
    disk_percent: Option<u64>,
}

/// A running or planned move.
#[derive(Clone, Debug, Serialize)]
struct MoveReport {
    topic: String,
    partition: i32,
    from: Vec<i32>,
    to: Vec<i32>,
    /// `None` for a manual reassignment.
    reason: Option<MoveReason>,
    running: bool,
    bytes_left: Option<u64>,
}

/// A replica that should move and cannot.
#[derive(Clone, Debug, Serialize)]
struct StuckReport {
    topic: String,
    partition: i32,
    node: Option<i32>,
    reason: String,
}

/// The state of the balancer.
#[derive(Clone, Debug, Serialize)]
pub struct BalanceReport {
    /// `balancer.enable`.
    continuous: bool,
    /// Whether a single run is in progress.
    requested: bool,
    /// The totals.
    #[serde(flatten)]
    pub progress: Progress,
    warnings: Vec<String>,
    nodes: Vec<NodeReport>,
    moves: Vec<MoveReport>,
    stuck: Vec<StuckReport>,
}

impl BalanceReport {
    pub(super) fn new(input: &PlanInput, plan: &Plan, tracker: &Tracker, now_ms: u64) -> BalanceReport {
        let view = &input.view;
        let stalled = tracker.running.iter().filter_map(|(id, running)| {
            let waits_for_bucket = |to: &i32| {
                input.usage.waits_for_bucket(view, id, *to)
                    || (running.is_stalled(now_ms)
                        && input.usage.bootstrap_errors.contains_key(to)
                        && view.topic(&id.0).is_some_and(|topic| view.is_tiered(topic)))
            };
            let reason = match view.partition(&id.0, id.1)?.leader {
                ..0 => StuckReason::NoLeader,
                _ if running.adding.iter().any(waits_for_bucket) => StuckReason::NoBucket,
                _ => running.is_stalled(now_ms).then_some(StuckReason::NotCatchingUp)?,
            };
            Some((id, running.removing.first().copied(), reason))
        });
        let stuck = stalled.chain(plan.stuck.iter().map(|it| (&it.partition, Some(it.node), it.reason)));
        let mut stuck_by_reason = BTreeMap::new();
        stuck.clone().for_each(|(.., reason)| *stuck_by_reason.entry(reason.label()).or_default() += 1);
        let running_bytes = tracker.running.values().filter_map(|running| running.bytes_left);
        let bytes_left =
            running_bytes.chain(plan.moves.iter().map(|it| it.bytes)).fold(0, u64::saturating_add);
        let bytes_per_second = if bytes_left > 0 { tracker.bytes_per_second() } else { 0 };
        let stuck_report = |(id, node, reason): (&PartitionId, Option<i32>, StuckReason)| StuckReport {
            topic: id.0.to_string(),
            partition: id.1,
            node,
            reason: match bucket_error(input, id).filter(|_| reason == StuckReason::NoBucket) {
                Some((node, error)) => format!("{reason}; node {node}: {error}"),
                None => reason.to_string(),
            },
        };
        BalanceReport {
            continuous: view.broker_config.balancer.enable,
            requested: view.placement.is_balance_requested(),
            progress: Progress {
                running_moves: tracker.running.len(),
                pending_moves: plan.moves.len(),
                leader_changes: plan.leaders.len(),
                stuck_replicas: stuck_by_reason.values().sum(),
                stuck_by_reason,
                bytes_left,
                bytes_per_second,
                seconds_left: (bytes_per_second > 0).then(|| bytes_left.div_ceil(bytes_per_second)),
                paused: plan.pause.as_ref().map(ToString::to_string),
            },
            warnings: [disk_warnings(input), bucket_warnings(input)].concat(),
            nodes: nodes(input),
            moves: moves(plan, tracker),
            stuck: stuck.take(LISTED_MAX).map(stuck_report).collect(),
        }
    }

    /// Logs a pause or stuck replicas once, when the condition begins.
    pub(super) fn log_changes(&self, previous: &Progress) {
        if let Some(reason) =
            self.progress.paused.as_ref().filter(|_| self.progress.paused != previous.paused)
        {
            tracing::info!("the balancer is paused: {reason}");
        }
        if let Some(StuckReport { topic, partition, reason, .. }) = self.stuck.first()
            && previous.stuck_replicas == 0
        {
            tracing::warn!(
                replicas = self.progress.stuck_replicas,
                "some replicas cannot move, see `zoolog balance --status`; {topic}-{partition}: {reason}"
            );
        }
    }
}

fn moves(plan: &Plan, tracker: &Tracker) -> Vec<MoveReport> {
    let running = tracker.running.iter().map(|((topic, partition), running)| MoveReport {
        topic: topic.to_string(),
        partition: *partition,
        from: running.removing.clone(),
        to: running.adding.clone(),
        reason: running.reason,
        running: true,
        bytes_left: running.bytes_left,
    });
    let pending = plan.moves.iter().map(|next| MoveReport {
        topic: next.partition.0.to_string(),
        partition: next.partition.1,
        from: vec![next.from],
        to: vec![next.to],
        reason: Some(next.reason),
        running: false,
        bytes_left: Some(next.bytes),
    });
    running.chain(pending).take(LISTED_MAX).collect()
}

fn nodes(PlanInput { view, usage, .. }: &PlanInput) -> Vec<NodeReport> {
    let mut leaders: BTreeMap<i32, usize> = BTreeMap::new();
    for partition in view.reassignable_topics().flat_map(|topic| &topic.partitions) {
        *leaders.entry(partition.leader).or_default() += 1;
    }
    let has_znodes =
        |id| view.partition(ensemble::ZNODES_TOPIC, 0).is_some_and(|it| it.replicas.contains(&id));
    let node = |id| NodeReport {
        node: id,
        state: if view.is_drained(id) && !has_znodes(id) { "drained" } else { view.node_state(id).name() },
        running: view.brokers.contains_key(&id),
        controller: view.controller == Some(id),
        replicas: view.placement.load(id).replicas,
        leaders: leaders.get(&id).copied().unwrap_or(0),
        disk_percent: usage.disks.get(&id).and_then(|disk| disk.used.checked_div(disk.share(1))),
    };
    view.broker_ids().into_iter().map(node).collect()
}

/// The error of the node that is adding a replica of the partition, or else of an active one that could.
fn bucket_error<'a>(
    PlanInput { view, usage, .. }: &'a PlanInput,
    id: &PartitionId,
) -> Option<(i32, &'a String)> {
    let partition = view.partition(&id.0, id.1)?;
    let mut errors =
        usage.bucket_errors.iter().chain(&usage.bootstrap_errors).map(|(node, error)| (*node, error));
    let adding = errors.clone().find(|(node, _)| partition.adding.contains(node));
    adding.or_else(|| {
        errors.find(|(node, _)| {
            !partition.replicas.contains(node) && view.node_state(*node) != NodeState::Draining
        })
    })
}

fn bucket_warnings(PlanInput { view, usage, .. }: &PlanInput) -> Vec<String> {
    let is_needed = !usage.bucket_errors.is_empty() && view.has_tiered_topics();
    let errors = usage.bucket_errors.iter().filter(|_| is_needed);
    errors.map(|(id, error)| format!("replicas of tiered topics avoid node {id}: {error}")).collect()
}

/// Explains why counts can stay uneven although no move is planned.
fn disk_warnings(PlanInput { view, usage, goal, .. }: &PlanInput) -> Vec<String> {
    let limit = view.disk_limits().fill;
    let full = usage.disks.iter().filter(|(_, disk)| *goal == Goal::Balance && disk.exceeds(limit));
    full.map(|(id, _)| {
        format!("balancing adds no replicas to node {id}: its disk is more than {limit} % full")
    })
    .collect()
}
