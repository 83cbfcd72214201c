//! What the controller remembers between balancer rounds: downtimes, cooldowns and copy rates.
//!
//! Invariant: none of it is needed for safety. A new controller starts with an empty tracker.
use crate::placement::{Cooldown, Goal, Move, MoveReason, PartitionId, PlanInput, Usage};
use crate::view::ClusterView;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// How long a partition stays in place after a manual reassignment, a cancellation or a move for disk space.
const COOLDOWN_MS: u64 = 3_600_000;
/// A reassignment is stuck if its remaining bytes reach no new minimum for this long.
const STALL_MS: u64 = 60_000;
/// The period over which the rate is averaged.
const RATE_WINDOW_MS: u64 = 20_000;
/// The time that deleting a replica may take after `file.delete.delay.ms`.
const DELETION_MS: u64 = 5_000;

/// A reassignment in progress.
pub(super) struct Reassignment {
    /// `None` if it is manual.
    pub(super) reason: Option<MoveReason>,
    pub(super) adding: Vec<i32>,
    pub(super) removing: Vec<i32>,
    pub(super) bytes_left: Option<u64>,
    /// Whether it only replaces brokers that are down, as unregistering does. That is a repair, not a chosen placement.
    is_repair: bool,
    size: u64,
    lowest_bytes_left: u64,
    progressed_ms: u64,
}

impl Reassignment {
    pub(super) fn is_stalled(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.progressed_ms) >= STALL_MS
    }
}

#[derive(Default)]
pub(super) struct Tracker {
    controller_epoch: i32,
    request_zxid: i64,
    down_since_ms: BTreeMap<i32, u64>,
    pub(super) running: BTreeMap<PartitionId, Reassignment>,
    /// Each with its end time.
    cooldowns: BTreeMap<PartitionId, (Cooldown, u64)>,
    /// The broker, size and deletion time of removed replicas that still use disk space.
    deletions: Vec<(i32, u64, u64)>,
    /// By how many bytes the backlog shrank in the interval that ended at each time.
    samples: VecDeque<(u64, i128)>,
}

impl Tracker {
    pub(super) fn observe_brokers(&mut self, view: &ClusterView, now_ms: u64) {
        if self.controller_epoch != view.controller_epoch {
            *self = Tracker { controller_epoch: view.controller_epoch, ..Tracker::default() };
        }
        // The timeout of a node in maintenance starts when it is resumed.
        let is_down = |id: &i32| !view.brokers.contains_key(id) && !view.avoids_leadership(*id);
        let down = view.broker_ids().into_iter().filter(is_down);
        self.down_since_ms =
            down.map(|id| (id, self.down_since_ms.get(&id).copied().unwrap_or(now_ms))).collect();
    }

    /// Records a move that was just written, so that even an immediate cancellation is noticed.
    pub(super) fn record_start(&mut self, started: &Move, now_ms: u64) {
        let reassignment = Reassignment {
            reason: Some(started.reason),
            adding: vec![started.to],
            removing: vec![started.from],
            bytes_left: Some(started.bytes),
            is_repair: started.reason == MoveReason::LostNode,
            size: started.bytes,
            lowest_bytes_left: started.bytes,
            progressed_ms: now_ms,
        };
        self.running.insert(started.partition.clone(), reassignment);
    }

    pub(super) fn observe_reassignments(&mut self, view: &ClusterView, usage: &Usage, now_ms: u64) {
        let (mut previous, mut copied) = (std::mem::take(&mut self.running), 0);
        if previous.is_empty() {
            self.samples.clear();
        }
        for topic in view.reassignable_topics().filter(|_| view.placement.reassignments > 0) {
            for (index, partition) in (0..).zip(&topic.partitions).filter(|(_, it)| it.is_reassigning()) {
                let id = (topic.name.clone(), index);
                let add = |sum: u64, to: &i32| Some(sum.saturating_add(usage.bytes_left(&id, *to)?));
                let bytes_left = partition.adding.iter().try_fold(0, add);
                let mut current = Reassignment {
                    reason: partition.move_reason,
                    adding: partition.adding.clone(),
                    removing: partition.removing.clone(),
                    bytes_left,
                    is_repair: !partition.removing.is_empty()
                        && partition.removing.iter().all(|id| !view.brokers.contains_key(id)),
                    size: usage.size(&id).unwrap_or(0),
                    lowest_bytes_left: bytes_left.unwrap_or(u64::MAX),
                    progressed_ms: now_ms,
                };
                if let Some(before) = previous.remove(&id).filter(|before| before.adding == current.adding) {
                    current.is_repair |= before.is_repair;
                    copied += before
                        .bytes_left
                        .zip(bytes_left)
                        .map_or(0, |(old, new)| i128::from(old) - i128::from(new));
                    if before.lowest_bytes_left <= current.lowest_bytes_left {
                        current.lowest_bytes_left = before.lowest_bytes_left;
                        current.progressed_ms = before.progressed_ms;
                    }
                }
                self.running.insert(id, current);
            }
        }
        for (id, ended) in previous {
            copied += i128::from(self.record_end(view, id, &ended, now_ms));
        }
        if view.placement.request_zxid > self.request_zxid {
            self.request_zxid = view.placement.request_zxid;
            self.cooldowns.clear();
        }
        self.cooldowns.retain(|_, (_, until_ms)| now_ms < *until_ms);
        self.deletions.retain(|(.., until_ms)| now_ms < *until_ms);
        self.samples.retain(|(at_ms, _)| now_ms.saturating_sub(*at_ms) <= RATE_WINDOW_MS);
        self.samples.push_back((now_ms, copied));
    }

    /// Returns the bytes that were copied since the last observation.
    fn record_end(&mut self, view: &ClusterView, id: PartitionId, ended: &Reassignment, now_ms: u64) -> u64 {
        let Some((topic, partition)) = view.topic(&id.0).zip(view.partition(&id.0, id.1)) else { return 0 };
        let is_complete = ended.adding.iter().all(|to| partition.replicas.contains(to));
        let cooldown = match ended.reason {
            Some(_) if !is_complete => Some(Cooldown::Cancelled),
            None if ended.is_repair => None,
            None | Some(MoveReason::Disk) => Some(Cooldown::Moved),
            Some(_) => None,
        };
        self.cooldowns.extend(cooldown.map(|cooldown| (id, (cooldown, now_ms + COOLDOWN_MS))));
        if !is_complete {
            return 0;
        }
        let deleted_ms =
            now_ms + DELETION_MS + topic.config.file_delete_delay_ms.unsigned_abs().min(COOLDOWN_MS);
        self.deletions.extend(ended.removing.iter().map(|from| (*from, ended.size, deleted_ms)));
        ended.bytes_left.unwrap_or(0)
    }

    /// How fast the remaining bytes decrease: the copy rate minus the produce rate of the moving partitions.
    pub(super) fn bytes_per_second(&self) -> u64 {
        let elapsed_ms =
            self.samples.back().zip(self.samples.front()).map_or(0, |(last, first)| last.0 - first.0);
        let bytes: i128 = self.samples.iter().skip(1).map(|(_, bytes)| bytes).sum();
        (bytes * 1000).checked_div(elapsed_ms.into()).and_then(|rate| rate.try_into().ok()).unwrap_or(0)
    }

    pub(super) fn plan_input(
        &self,
        view: Arc<ClusterView>,
        mut usage: Usage,
        goal: Goal,
        now_ms: u64,
    ) -> PlanInput {
        for (broker, bytes, _) in &self.deletions {
            let pending = usage.pending_deletion.entry(*broker).or_default();
            *pending = pending.saturating_add(*bytes);
        }
        let timeout_ms = view.broker_config.balancer.node_timeout_ms.unsigned_abs();
        let lost =
            self.down_since_ms.iter().filter(|(_, since)| now_ms.saturating_sub(**since) >= timeout_ms);
        let cooldowns = self.cooldowns.iter().map(|(id, (cooldown, _))| (id.clone(), *cooldown)).collect();
        PlanInput { view, usage, goal, lost: lost.map(|(id, _)| *id).collect(), cooldowns }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::placement::BrokerUsage;
    use crate::placement::tests::Cluster;

    #[test]
    fn a_move_that_is_slower_than_its_producers_is_stalled() {
        let (mut cluster, id): (_, PartitionId) = (Cluster::new("--").with(&[[0]]), ("t".into(), 0));
        cluster.start(0, 1, Some(MoveReason::Drain));
        let mut tracker = Tracker::default();
        let mut observe = |now_ms, sizes: [u64; 2]| {
            let mut usage = Usage::default();
            for (broker, bytes) in (0..).zip(sizes) {
                usage.add(
                    &cluster.view,
                    broker,
                    BrokerUsage { replicas: vec![(id.clone(), bytes)], ..BrokerUsage::default() },
                );
            }
            tracker.observe_reassignments(&cluster.view, &usage, now_ms);
            (
                tracker.running[&id].bytes_left,
                tracker.bytes_per_second(),
                tracker.running[&id].is_stalled(now_ms),
            )
        };
        assert_eq!(observe(0, [1_000, 0]), (Some(1_000), 0, false));
        assert_eq!(observe(2_000, [1_100, 500]), (Some(600), 200, false));
        assert_eq!(observe(STALL_MS, [3_000, 2_000]), (Some(1_000), 0, false));
        assert_eq!(observe(STALL_MS + 2_000, [4_000, 2_500]), (Some(1_500), 0, true));
    }

    #[test]
    fn replacing_a_broker_that_is_down_starts_no_cooldown() {
        for (racks, cooldowns) in [("--", 0), ("---", 1)] {
            let (mut cluster, mut tracker) = (Cluster::new(racks).with(&[[0, 2]]), Tracker::default());
            cluster.start(2, 1, None);
            tracker.observe_reassignments(&cluster.view, &Usage::default(), 0);
            tracker.observe_reassignments(&Cluster::new("---").with(&[[0, 1]]).view, &Usage::default(), 1);
            assert_eq!(tracker.cooldowns.len(), cooldowns);
        }
    }

    #[test]
    fn a_new_controller_restarts_the_node_timeout() {
        let (mut view, mut tracker) = (Cluster::new("-").with(&[[0, 1]]).view, Tracker::default());
        let mut is_lost = |view: &ClusterView, minutes: u64| {
            tracker.observe_brokers(view, minutes * 60_000);
            tracker
                .plan_input(Arc::new(view.clone()), Usage::default(), Goal::Balance, minutes * 60_000)
                .lost
                .contains(&1)
        };
        assert_eq!([0, 14, 15].map(|minutes| is_lost(&view, minutes)), [false, false, true]);
        view.controller_epoch += 1;
        assert_eq!([16, 30, 31].map(|minutes| is_lost(&view, minutes)), [false, false, true]);
    }
}
