//! `zoolog node drain`, `zoolog node resume` and `zoolog balance`. Without `--wait`, their moves continue beside the later steps.
//!
//! Invariant: these steps allow the model no loss. Only the placement of the replicas may change, and never their number.
use super::balancer_control::is_balancing;
use super::execute::{ATTEMPT_MS, Outcome, PROGRESS_MS, done, skipped};
use super::model::Check;
use super::simulation::{Ended, Simulation};
use super::steps::TopicName;
use client::kafka::{BalancerAction, BalancerQuery};
use controller::placement::{MoveReason, NodeState};
use controller::view::{PartitionView, TopicView};
use controller::{ClusterView, Controller};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

/// The replication factor with which the applications and the nodes create topics.
const REPLICATION_FACTOR: usize = 3;
/// How often the command line requests the balancer's report.
pub(super) const POLL_MS: u64 = 250;
/// How long a drained node may take to delete its replicas.
const DELETION_MS: u64 = 5_000;

/// What the simulator knows about the placement of a cluster's replicas.
#[derive(Default)]
pub(super) struct Balancing {
    /// Whether a step has ever given the cluster a reason to move replicas by itself.
    was_requested: bool,
    /// After a fault, the balancer can leave partitions in place for an hour.
    pub(super) has_had_fault: bool,
    /// The replication factors when the cluster last had no fault, by topic name, topic ID and partition.
    pub(super) replication_factors: BTreeMap<(Arc<str>, Uuid, usize), usize>,
    /// The replicas that the nodes in maintenance must keep: the node, the topic ID and the partition.
    pub(super) kept_replicas: BTreeSet<(i32, Uuid, usize)>,
    /// The nodes that the operator may have removed since the cluster was last healthy with all its nodes.
    pub(super) removed_nodes: BTreeSet<usize>,
}

/// All partitions that the balancer can move, each with its topic and index.
pub(super) fn partitions(view: &ClusterView) -> impl Iterator<Item = (&TopicView, usize, &PartitionView)> {
    let topics = view.topics.values().map(|topic| &**topic);
    topics
        .filter(|topic| &*topic.name != ensemble::ZNODES_TOPIC && !view.deleting.contains(&topic.name))
        .flat_map(|topic| topic.partitions.iter().enumerate().map(move |(index, it)| (topic, index, it)))
}

fn is_draining(view: &ClusterView, node: usize) -> bool {
    view.node_state(node as i32) == NodeState::Draining
}

impl Simulation {
    pub(super) fn controllers(&self, cluster: usize) -> impl Iterator<Item = Controller> {
        let hosts = self.hosts.all[self.hosts.nodes_of(cluster)].iter();
        hosts.filter_map(|host| host.process.as_ref()?.controller())
    }

    /// The view of the cluster's latest active controller. There is none for a moment when the controller's node is drained.
    ///
    /// Without faults, it is the newest view of any node. A former controller responds to a command once its own view has the
    /// change, which can be before its successor's has it.
    pub(super) fn controller_view(&self, cluster: usize) -> Option<Arc<ClusterView>> {
        let active = self.controllers(cluster).filter(Controller::is_active);
        let view = active.map(|it| it.view()).max_by_key(|it| it.controller_epoch)?;
        Some(self.newest_view(cluster).filter(|_| self.is_calm(cluster)).unwrap_or(view))
    }

    /// The view of the serving node that has applied the highest zxid.
    fn newest_view(&self, cluster: usize) -> Option<Arc<ClusterView>> {
        let serving = self.hosts.nodes_of(cluster).filter_map(|node| self.serving(node));
        let newest = serving.max_by_key(|it| it.ensemble().map(|it| it.read(|tree| tree.last_zxid())))?;
        Some(newest.controller()?.view())
    }

    /// The nodes that are draining or drained in any node's view. The model cannot know them, because a restore also restores their states.
    pub(super) fn draining_nodes(&self, cluster: usize) -> Vec<usize> {
        let is_draining = |node: &usize| self.controllers(cluster).any(|it| is_draining(&it.view(), *node));
        self.hosts.nodes_of(cluster).filter(is_draining).collect()
    }

    /// The nodes that are draining or in maintenance in any node's view.
    pub(super) fn inactive_nodes(&self, cluster: usize) -> Vec<usize> {
        let is_inactive =
            |node: &usize| self.controllers(cluster).any(|it| it.view().avoids_leadership(*node as i32));
        self.hosts.nodes_of(cluster).filter(is_inactive).collect()
    }

    /// Whether drains leave too few nodes for a new partition.
    pub(super) fn lacks_active_nodes(&self, cluster: usize) -> bool {
        self.setup.nodes - self.draining_nodes(cluster).len() < REPLICATION_FACTOR.min(self.setup.nodes)
    }

    /// Whether the balancer may move a partition that was just reassigned to these nodes. Without a controller, all views can
    /// lack the drain or the balancing that a step has requested.
    pub(super) fn may_move_again(&self, cluster: usize, replicas: &[i32]) -> bool {
        (self.clusters[cluster].balancing.was_requested && self.controller_view(cluster).is_none())
            || self.draining_nodes(cluster).iter().any(|node| replicas.contains(&(*node as i32)))
            || self.controllers(cluster).any(|it| is_balancing(&it.view()))
    }

    /// Whether a move is running or can start without another step.
    pub(super) fn may_move_replicas(&self, cluster: usize) -> bool {
        self.controller_view(cluster).is_none_or(|view| {
            let is_leaving = |id: &i32| is_draining(&view, *id as usize);
            is_balancing(&view)
                || partitions(&view).any(|(.., it)| it.is_reassigning() || it.replicas.iter().any(is_leaving))
        })
    }

    pub(super) fn has_balancer(&self) -> bool {
        self.setup.nodes >= REPLICATION_FACTOR
    }

    /// Records that the cluster may move replicas. `may_change` selects the assignments that the model then no longer knows.
    pub(super) fn expect_moves(&mut self, cluster: usize, may_change: impl Fn(&BTreeSet<i32>) -> bool) {
        self.clusters[cluster].balancing.was_requested = true;
        if cluster == self.active {
            let mut model = self.model.borrow_mut();
            for topic in model.history.topics.values_mut() {
                // A new replica copies old records.
                topic.local_retention.iter_mut().for_each(|(_, since_ms)| *since_ms = self.hosts.now_ms);
                for partition in &mut topic.partitions {
                    partition.replicas.take_if(|replicas| may_change(replicas));
                }
            }
        }
    }

    /// Sends a request to the balancer. Returns its error.
    pub(super) fn alter_balancer(
        &mut self,
        cluster: usize,
        action: BalancerAction,
    ) -> Result<Option<String>, Ended> {
        self.expect_moves(cluster, |replicas| match action {
            BalancerAction::Drain(node) => replicas.contains(&node),
            _ => action == BalancerAction::Balance,
        });
        if let BalancerAction::Drain(id) | BalancerAction::Resume(id) = action {
            self.clusters[cluster].balancing.kept_replicas.retain(|(other, ..)| *other != id);
        }
        let draining = self.draining_nodes(cluster);
        let must_fail = matches!(action, BalancerAction::Drain(id)
            if self.hosts.nodes_of(cluster).all(|it| it == id as usize || draining.contains(&it)));
        let kafka = self.command_client(cluster);
        let error = self.complete(kafka.alter_balancer(action))?.err().map(|error| error.to_string());
        if let Some(error) = error.as_ref().filter(|_| self.is_calm(cluster) && !must_fail) {
            self.report(Check::NoProgress, format!("without any fault, {action:?} gets: {error}"));
        }
        let has_no_other_node = self
            .controller_view(cluster)
            .is_some_and(|view| self.hosts.nodes_of(cluster).all(|it| is_draining(&view, it)));
        if must_fail && error.is_none() && has_no_other_node && self.is_calm(cluster) {
            self.report(
                Check::StatusUntrue,
                format!("{action:?} succeeds, although all other nodes are draining"),
            );
        }
        Ok(error)
    }

    /// Polls until `obstacle` finds none. Without faults, that must happen in time. Returns the obstacle that remains.
    pub(super) fn await_goal(
        &mut self,
        cluster: usize,
        obstacle: impl Fn(&mut Simulation) -> Result<Option<String>, Ended>,
    ) -> Result<Option<String>, Ended> {
        self.await_goal_if(self.is_calm(cluster), obstacle)
    }

    /// The same for a caller that knows whether the goal must be reached.
    pub(super) fn await_goal_if(
        &mut self,
        must_end: bool,
        obstacle: impl Fn(&mut Simulation) -> Result<Option<String>, Ended>,
    ) -> Result<Option<String>, Ended> {
        let end_ms = self.hosts.now_ms + if must_end { PROGRESS_MS } else { ATTEMPT_MS };
        while let Some(text) = obstacle(self)? {
            if self.hosts.now_ms >= end_ms {
                if must_end {
                    self.report(Check::NoProgress, format!("without any fault, {text}"));
                }
                return Ok(Some(text));
            }
            self.wait(POLL_MS)?;
        }
        Ok(None)
    }

    /// Polls the balancer's report until `is_final` accepts it. Without faults, that must happen in time.
    pub(super) fn await_report(
        &mut self,
        cluster: usize,
        is_final: impl Fn(&Simulation, &Value) -> bool,
    ) -> Result<Option<Value>, Ended> {
        // A new replica cannot start from a bucket that lacks objects.
        let must_end = self.is_calm(cluster) && !self.clusters[cluster].may_need_take_over;
        let end_ms = self.hosts.now_ms + if must_end { PROGRESS_MS } else { ATTEMPT_MS };
        let kafka = self.command_client(cluster);
        loop {
            let json = self.complete(kafka.query_balancer(BalancerQuery::Status))?;
            let report: Value = json.ok().and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default();
            self.check_replication_factors();
            if !report.is_null() && is_final(self, &report) {
                return Ok(Some(report));
            }
            if self.hosts.now_ms >= end_ms {
                if must_end {
                    self.report(
                        Check::NoProgress,
                        format!("without any fault, the balancer stays at {report}"),
                    );
                }
                return Ok(None);
            }
            self.wait(POLL_MS)?;
        }
    }

    /// Drains a node, whatever the states of the other nodes are.
    pub(super) fn drain(&mut self, node: usize, waits: bool) -> Outcome {
        let cluster = node / self.setup.nodes;
        if !self.has_balancer() {
            return skipped();
        }
        if let Some(error) = self.alter_balancer(cluster, BalancerAction::Drain(node as i32))? {
            return Ok(error);
        }
        if !waits {
            return done(cluster);
        }
        self.end_move_throttle(cluster)?;
        let is_drained = |report: &Value| {
            let mut nodes = report["nodes"].as_array().into_iter().flatten();
            nodes.any(|it| it["node"] == node && it["state"] == "drained")
        };
        let report = self.await_report(cluster, |simulation, report| {
            is_drained(report) || (report["stuck_replicas"] != 0 && simulation.is_drain_blocked(node))
        })?;
        match report {
            Some(report) if is_drained(&report) => {
                self.judge_drained_node(node)?;
                Ok(format!("node {node} is drained"))
            }
            Some(_) => Ok(format!("no other node can take the remaining replicas of node {node}")),
            None => Ok(format!("node {node} is still draining")),
        }
    }

    /// Whether a node has replicas, but only of partitions that every active node has too.
    fn is_drain_blocked(&self, node: usize) -> bool {
        let cluster = node / self.setup.nodes;
        let Some(view) = self.controller_view(cluster) else { return false };
        let inactive = self.inactive_nodes(cluster);
        let has_all_nodes = |partition: &PartitionView| {
            let mut nodes = self.hosts.nodes_of(cluster);
            nodes.all(|it| inactive.contains(&it) || partition.replicas.contains(&(it as i32)))
        };
        let mut own = partitions(&view).filter(|(.., it)| it.replicas.contains(&(node as i32))).peekable();
        own.peek().is_some() && own.all(|(.., it)| has_all_nodes(it))
    }

    /// A node that is reported as drained is in no assignment, has the last copy of no record, and deletes its replicas.
    fn judge_drained_node(&mut self, node: usize) -> Result<(), Ended> {
        let cluster = node / self.setup.nodes;
        let assigned = self.controller_view(cluster).and_then(|view| {
            let (topic, index, _) =
                partitions(&view).find(|(.., it)| it.replicas.contains(&(node as i32)))?;
            Some(format!("it is a replica of {}-{index}", topic.name))
        });
        if let Some(reason) = assigned.or_else(|| self.record_without_other_copy(node)) {
            self.report(Check::StatusUntrue, format!("node {node} is reported as drained, but {reason}"));
        }
        // The directories of topics that a restore has removed stay until the operator decides about them.
        if !self.is_calm(cluster) || self.clusters[cluster].may_report_losses {
            return Ok(());
        }
        let end_ms = self.hosts.now_ms + DELETION_MS;
        while let Some(name) =
            TopicName::ALL.into_iter().find(|it| !self.records_on_disk(node, *it).is_empty())
        {
            if self.hosts.now_ms >= end_ms {
                self.report(Check::DiskNotFreed, format!("the drained node {node} keeps records of {name}"));
                break;
            }
            self.wait(POLL_MS)?;
        }
        Ok(())
    }

    /// Describes a record that must exist, and that neither the bucket nor another node of the active cluster has.
    pub(super) fn record_without_other_copy(&self, node: usize) -> Option<String> {
        let (model, nodes) = (self.model.borrow(), self.hosts.nodes_of(self.active));
        let names = TopicName::ALL.into_iter().filter(|_| nodes.contains(&node));
        names.filter_map(|name| model.usable(name)).find_map(|(incarnation, _)| {
            let topic = &model.history.topics[&incarnation];
            let others = nodes.clone().filter(|other| *other != node);
            let mut stored: BTreeSet<_> =
                others.flat_map(|it| self.records_on_disk(it, topic.name)).collect();
            stored.extend(self.records_in_bucket(self.active));
            topic.partitions.iter().enumerate().find_map(|(index, partition)| {
                let (offset, _) = partition.records.iter().find(|(offset, id)| {
                    !(stored.contains(*id)
                        || model.may_be_deleted(topic, partition, **offset, self.hosts.now_ms)
                        || model.may_be_compacted(topic, partition, **offset)
                        || (topic.name == TopicName::Compacted && model.has_unknown_successor(**id)))
                })?;
                Some(format!("no other node has offset {offset} of {}-{index}", topic.name))
            })
        })
    }

    /// Ends the maintenance or the drain of a node, which reverts the unfinished moves of the drain.
    pub(super) fn end_drain(&mut self, node: usize) -> Outcome {
        let cluster = node / self.setup.nodes;
        if !self.has_balancer() {
            return skipped();
        }
        if let Some(error) = self.alter_balancer(cluster, BalancerAction::Resume(node as i32))? {
            return Ok(error);
        }
        if self.is_calm(cluster)
            && self.controller_view(cluster).is_some_and(|view| view.avoids_leadership(node as i32))
        {
            self.report(Check::SettingLost, format!("node {node} was resumed, but is not active"));
        }
        self.await_reverts(cluster, |it| {
            it.move_reason == Some(MoveReason::Drain) && it.removing.contains(&(node as i32))
        })
    }

    /// The operator ends the drains that leave too few nodes, if a link's status names them as the reason why it cannot create a topic.
    pub(super) fn end_drains_for_link(&mut self, errors: &[String]) -> Result<(), Ended> {
        let is_named = errors.iter().any(|it| it.contains("registered and not draining"));
        for cluster in 0..self.cluster_count() {
            if is_named && self.lacks_active_nodes(cluster) {
                self.draining_nodes(cluster)
                    .into_iter()
                    .try_for_each(|node| self.end_drain(node).map(drop))?;
            }
        }
        Ok(())
    }

    pub(super) fn balance(&mut self, cluster: usize, waits: bool) -> Outcome {
        if !self.has_balancer() {
            return skipped();
        }
        if let Some(error) = self.alter_balancer(cluster, BalancerAction::Balance)? {
            return Ok(error);
        }
        if !waits {
            return done(cluster);
        }
        self.end_move_throttle(cluster)?;
        let report = self.await_report(cluster, |simulation, report| {
            // A run waits while a node is in maintenance.
            let has_maintenance = simulation.inactive_nodes(cluster) != simulation.draining_nodes(cluster);
            report["requested"] == false || (has_maintenance && report["paused"].is_string())
        })?;
        Ok(match report {
            Some(report) if report["requested"] == false => self.judge_replica_counts(cluster, &report, true),
            _ => "the run continues".to_owned(),
        })
    }

    /// Describes the replica counts in a report without moves. With `must_be_even`, they differ by at most one if all nodes are active.
    pub(super) fn judge_replica_counts(&self, cluster: usize, report: &Value, must_be_even: bool) -> String {
        let nodes = report["nodes"].as_array().into_iter().flatten();
        let counts: Vec<u64> = nodes.filter_map(|it| it["replicas"].as_u64()).collect();
        let is_uneven = counts.iter().any(|high| counts.iter().any(|low| *high > low + 1));
        let has_all_nodes =
            self.inactive_nodes(cluster).is_empty() && !self.clusters[cluster].may_need_take_over;
        if must_be_even && is_uneven && has_all_nodes && self.is_calm(cluster) {
            self.report(Check::NoProgress, format!("without any fault, balancing ends at {report}"));
        }
        format!("the nodes have {counts:?} replicas")
    }

    /// Compares the replication factors of each cluster without faults with those at the previous call.
    pub(super) fn check_replication_factors(&mut self) {
        for cluster in 0..self.cluster_count() {
            let Some(view) = self.controller_view(cluster).filter(|_| self.is_calm(cluster)) else {
                continue;
            };
            for (topic, index, partition) in partitions(&view) {
                let (balancing, now) =
                    (&mut self.clusters[cluster].balancing, partition.target_replicas().len());
                let before = balancing.replication_factors.insert((topic.name.clone(), topic.id, index), now);
                let Some(before) = before.filter(|it| *it != now && balancing.was_requested) else {
                    continue;
                };
                // Internal topics, copies and topics with a target get the replicas for which there were too few nodes at first.
                let has_target = view.target_factors.get(&topic.name).is_some_and(|it| *it >= now);
                let can_grow = self.setup.two_clusters || topic.name.starts_with('_') || has_target;
                if !(can_grow && (before..=REPLICATION_FACTOR).contains(&now)) {
                    let text = format!("{}-{index} has {now} replicas instead of {before}", topic.name);
                    self.report(Check::SettingLost, text);
                }
            }
        }
    }
}
