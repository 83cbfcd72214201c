//! `zoolog balance --cancel`, and the balancer's settings: continuous balancing, and a throttle that keeps moves unfinished.
//!
//! Invariant: these steps allow the model no loss. The operator removes the throttle before waiting for a move.
use super::balancing::partitions;
use super::execute::{Outcome, done, skipped};
use super::model::Check;
use super::simulation::{Ended, Simulation};
use client::kafka::{BalancerAction, Resource};
use controller::ClusterView;
use controller::placement::{MoveReason, NodeState};
use controller::view::PartitionView;
use std::collections::BTreeSet;

const THROTTLE_KEY: &str = "balancer.throttle.bytes.per.second";
/// At this rate, a partition with records does not finish its move.
const THROTTLE: i64 = 1;
/// With continuous balancing, the replicas of a node are replaced once it has been down for this long.
const NODE_TIMEOUT_MS: u64 = 2_000;

/// Whether a run is requested, or continuous balancing is on.
pub(super) fn is_balancing(view: &ClusterView) -> bool {
    view.placement.is_balance_requested() || view.broker_config.balancer.enable
}

impl Simulation {
    /// `zoolog config set`. Returns its error.
    fn set_balancer_settings(
        &mut self,
        cluster: usize,
        changes: &[(&str, Option<String>)],
    ) -> Result<Option<String>, Ended> {
        let changes = Vec::from_iter(changes.iter().map(|(key, value)| ((*key).to_owned(), value.clone())));
        let kafka = self.command_client(cluster);
        let error = self.complete(kafka.change_settings(Resource::Cluster, &changes))?.err();
        if let Some(error) = error.as_ref().filter(|_| self.is_calm(cluster)) {
            self.report(Check::NoProgress, format!("without any fault, {changes:?} gets: {error}"));
        }
        Ok(error.map(|error| error.to_string()))
    }

    pub(super) fn throttle_moves(&mut self, cluster: usize) -> Outcome {
        if !self.has_balancer() {
            return skipped();
        }
        let error = self.set_balancer_settings(cluster, &[(THROTTLE_KEY, Some(THROTTLE.to_string()))])?;
        error.map_or_else(|| done(cluster), Ok)
    }

    /// The model cannot know this, because a restore also restores the setting.
    pub(super) fn are_moves_throttled(&self, cluster: usize) -> bool {
        self.controllers(cluster)
            .any(|it| it.view().broker_config.balancer.throttle_bytes_per_second == THROTTLE)
    }

    /// If this fails, the throttle remains until the next call.
    pub(super) fn end_move_throttle(&mut self, cluster: usize) -> Result<(), Ended> {
        if self.are_moves_throttled(cluster) {
            self.expect_moves(cluster, |_| false);
            self.set_balancer_settings(cluster, &[(THROTTLE_KEY, None)])?;
        }
        Ok(())
    }

    /// Sets `balancer.enable`. If it is switched off, the unfinished moves must be reverted.
    pub(super) fn balance_continuously(&mut self, cluster: usize, is_enabled: bool, waits: bool) -> Outcome {
        if !self.has_balancer() {
            return skipped();
        }
        self.expect_moves(cluster, |_| is_enabled);
        let changes = [
            ("balancer.enable", Some(is_enabled.to_string())),
            ("balancer.node.timeout.ms", is_enabled.then(|| NODE_TIMEOUT_MS.to_string())),
        ];
        if let Some(error) = self.set_balancer_settings(cluster, &changes)? {
            return Ok(error);
        }
        if !waits {
            return done(cluster);
        }
        if !is_enabled {
            return self.await_reverts(cluster, |it| it.move_reason == Some(MoveReason::Count));
        }
        self.end_move_throttle(cluster)?;
        let report = self.await_report(cluster, |_, report| {
            report["continuous"] == true && report["running_moves"] == 0 && report["pending_moves"] == 0
        })?;
        let Some(report) = report else { return Ok("the moves continue".to_owned()) };
        // Unlike a request for a run, the setting does not end the hour for which a partition stays in place.
        let must_be_even = !self.has_reassigned && !self.clusters[cluster].balancing.has_had_fault;
        Ok(self.judge_replica_counts(cluster, &report, must_be_even))
    }

    /// Cancels the balancing run, if there is one.
    pub(super) fn cancel_balance(&mut self, cluster: usize) -> Outcome {
        if !self.has_balancer() {
            return skipped();
        }
        if let Some(error) = self.alter_balancer(cluster, BalancerAction::CancelBalance)? {
            return Ok(error);
        }
        if self.is_calm(cluster)
            && self.controller_view(cluster).is_some_and(|view| view.placement.is_balance_requested())
        {
            self.report(Check::SettingLost, "the balancing run was cancelled, but continues".to_owned());
        }
        self.await_reverts(cluster, |it| it.move_reason == Some(MoveReason::Count))
    }

    /// Waits for the end of the selected moves, with the throttle still in place. Each partition must then have its old or its new replicas.
    pub(super) fn await_reverts(
        &mut self,
        cluster: usize,
        is_selected: impl Fn(&PartitionView) -> bool,
    ) -> Outcome {
        // A run, continuous balancing or a drain can need the same moves.
        let has_other_goal = |view: &ClusterView| {
            is_balancing(view)
                || view.broker_ids().into_iter().any(|id| view.node_state(id) == NodeState::Draining)
        };
        let Some(before) = self.controller_view(cluster).filter(|it| !has_other_goal(it)) else {
            return done(cluster);
        };
        let moves = Vec::from_iter(partitions(&before).filter(|(.., it)| is_selected(it)));
        if moves.is_empty() {
            return done(cluster);
        }
        let obstacle = self.await_goal(cluster, |simulation| {
            let Some(view) = simulation.controller_view(cluster) else {
                return Ok(Some("the cluster has no controller".to_owned()));
            };
            let running = partitions(&view).find(|(.., it)| is_selected(it));
            Ok(running.map(|(topic, index, _)| format!("the move of {}-{index} is not reverted", topic.name)))
        })?;
        let Some(after) =
            self.controller_view(cluster).filter(|_| obstacle.is_none() && self.is_calm(cluster))
        else {
            return obstacle.map_or_else(|| done(cluster), Ok);
        };
        let mut reverted = 0;
        for (topic, index, old) in &moves {
            let Some(new) = after.partition(&topic.name, *index as i32) else { continue };
            let is_without = |ids: &[i32]| {
                let expected = old.replicas.iter().filter(|id| !ids.contains(id));
                BTreeSet::from_iter(expected) == BTreeSet::from_iter(&new.replicas)
            };
            if is_without(&old.adding) {
                reverted += 1;
            } else if !is_without(&old.removing) {
                let text = format!(
                    "after a cancelled move, {}-{index} has the replicas {:?}",
                    topic.name, new.replicas
                );
                self.report(Check::SettingLost, text);
            }
        }
        Ok(format!("{reverted} of {} unfinished moves were reverted", moves.len()))
    }
}
