//! `zoolog node maintain`, and the stop of a node after `zoolog node safe-to-stop`.
//!
//! Invariant: these steps allow the model no loss. Whether a stop is safe follows from the injected faults, not from the cluster's reports.
use super::balancing::{POLL_MS, partitions};
use super::execute::{Outcome, PROGRESS_MS, done, skipped};
use super::model::Check;
use super::simulation::{Ended, Simulation};
use super::steps::TopicName;
use super::znodes::ZnodeWrite;
use client::kafka::{BalancerAction, BalancerQuery};
use controller::placement::NodeState;
use serde_json::Value;
use std::collections::BTreeSet;

impl Simulation {
    /// Puts a node into maintenance, whatever the states of the other nodes are.
    pub(super) fn maintain(&mut self, node: usize, waits: bool) -> Outcome {
        let (cluster, id) = (node / self.setup.nodes, node as i32);
        if !self.has_balancer() {
            return skipped();
        }
        if let Some(error) = self.alter_balancer(cluster, BalancerAction::Maintain(id))? {
            return Ok(error);
        }
        if !waits {
            return done(cluster);
        }
        if let Some(obstacle) = self.await_goal(cluster, |it| it.unfinished_maintenance(node))? {
            return Ok(obstacle);
        }
        // A move that the balancer had planned before the request can still start.
        self.wait(POLL_MS)?;
        if let Some(view) = self.controller_view(cluster).filter(|_| self.is_calm(cluster)) {
            let own = partitions(&view).filter(|(.., it)| it.replicas.contains(&id) && !it.is_reassigning());
            let kept = &mut self.clusters[cluster].balancing.kept_replicas;
            kept.extend(own.map(|(topic, index, _)| (id, topic.id, index)));
        }
        Ok(format!("node {node} is in maintenance"))
    }

    /// A role that a node in maintenance still has, although an active node could take it.
    fn unfinished_maintenance(&mut self, node: usize) -> Result<Option<String>, Ended> {
        let (cluster, id) = (node / self.setup.nodes, node as i32);
        let kafka = self.command_client(cluster);
        let quorum = self.complete(kafka.quorum())?.ok().flatten();
        let Some((quorum, view)) = quorum.zip(self.controller_view(cluster)) else {
            return Ok(Some("the cluster has no controller or no quorum leader".to_owned()));
        };
        let is_active = |other: &i32| view.node_state(*other) == NodeState::Active;
        let led = partitions(&view).find(|(.., it)| it.leader == id && it.isr.iter().any(is_active));
        let has_active_voter = quorum.replicas.iter().any(|it| it.is_voter && is_active(&it.id));
        let role = match led {
            _ if view.node_state(id) != NodeState::Maintenance => view.node_state(id).name().to_owned(),
            Some((topic, index, _)) => format!("the leader of {}-{index}", topic.name),
            None if view.controller == Some(id) && view.brokers.keys().any(is_active) => {
                "the controller".to_owned()
            }
            None if quorum.leader == id && has_active_voter => "the quorum leader".to_owned(),
            None => return Ok(None),
        };
        Ok(Some(format!("node {node} is still {role} after `node maintain`")))
    }

    /// A node in maintenance keeps its replicas, however long it is down.
    pub(super) fn check_kept_replicas(&self, cluster: usize) {
        let Some(view) = self.controller_view(cluster).filter(|_| self.is_calm(cluster)) else { return };
        for (id, topic_id, index) in &self.clusters[cluster].balancing.kept_replicas {
            let Some(topic) = view.topic_by_id(*topic_id) else { continue };
            if topic.partition(*index as i32).is_some_and(|it| !it.target_replicas().contains(id)) {
                let text = format!("node {id} is in maintenance, but has lost {}-{index}", topic.name);
                self.report(Check::SettingLost, text);
            }
        }
    }

    /// Stops or kills a node if `zoolog node safe-to-stop` allows it. The node stays down until a later step starts it.
    pub(super) fn stop_if_safe(&mut self, node: usize, is_clean: bool) -> Outcome {
        let cluster = node / self.setup.nodes;
        if self.setup.nodes < 3 || self.hosts.all[node].stays_down {
            return skipped();
        }
        if let Some(refusal) = self.await_safe_stop(node)? {
            return Ok(refusal);
        }
        // The check is not a lock, so a move that completes later can make the stop unsafe.
        let must_serve = self.is_calm(cluster) && cluster == self.active && !self.may_move_replicas(cluster);
        self.disturb(cluster);
        self.stop_nodes(&[node], is_clean)?;
        if must_serve && let Some(failure) = self.failed_write_without(node)? {
            self.report(
                Check::StatusUntrue,
                format!("node {node} was reported as safe to stop, but {failure}"),
            );
        }
        Ok(format!("node {node} was safe to stop, and is down"))
    }

    /// Repeats the check while its result differs from the simulator's. Returns why the node must not stop.
    fn await_safe_stop(&mut self, node: usize) -> Result<Option<String>, Ended> {
        let (cluster, began_ms) = (node / self.setup.nodes, self.hosts.now_ms);
        let (kafka, mut was_wrong) = (self.command_client(cluster), false);
        loop {
            let quorum = self.complete(kafka.quorum())?.ok().flatten();
            let replicas = quorum.iter().flat_map(|it| &it.replicas);
            let voters: BTreeSet<i32> = replicas.filter(|it| it.is_voter).map(|it| it.id).collect();
            let asked_ms = self.hosts.now_ms;
            let check: Value =
                match self.complete(kafka.query_balancer(BalancerQuery::SafeToStop(node as i32)))? {
                    Ok(json) => serde_json::from_slice(&json).unwrap_or_default(),
                    Err(error) => Value::from(error.to_string()),
                };
            match (check["safe"] == true, self.risk_of_stop(node, &voters)) {
                (true, None) => return Ok(None),
                (true, Some(risk)) if was_wrong => {
                    let text = format!("node {node} is reported as safe to stop, but {risk}");
                    self.report(Check::StatusUntrue, text);
                    return Ok(Some(risk));
                }
                // A fetch that the other node had sent before it stopped can arrive during the first check.
                (true, Some(_)) => was_wrong = true,
                (false, None) if self.is_calm(cluster) && asked_ms < began_ms + PROGRESS_MS => {}
                (false, risk) => {
                    let text = format!(
                        "node {node} is not safe to stop: {}",
                        check.get("reasons").unwrap_or(&check)
                    );
                    if risk.is_none() && self.is_calm(cluster) {
                        self.report(Check::FalseAlarm, format!("without any fault, {text}"));
                    }
                    return Ok(Some(text));
                }
            }
            self.wait(POLL_MS)?;
        }
    }

    /// What would become unavailable without a node, given the nodes that are down or isolated until a step ends that.
    fn risk_of_stop(&self, node: usize, voters: &BTreeSet<i32>) -> Option<String> {
        let (cluster, id) = (node / self.setup.nodes, node as i32);
        let is_available = |node: usize| {
            let is_cut = |other: usize| other == node || self.hosts.cuts.contains(&(u64::MAX, node, other));
            !self.hosts.all[node].stays_down && !self.hosts.nodes_of(cluster).all(is_cut)
        };
        if !is_available(node) {
            return None;
        }
        let remains = |other: &&i32| **other != id && is_available(**other as usize);
        if voters.contains(&id) && voters.iter().filter(remains).count() * 2 <= voters.len() {
            return Some(format!("the voters {voters:?} would lose their majority"));
        }
        // If a random fault has stopped the node, its partitions already lack it.
        self.serving(node)?;
        let view = self.controller_view(cluster)?;
        partitions(&view).find_map(|(topic, index, partition)| {
            let count = partition.isr.iter().filter(remains).count();
            (partition.isr.contains(&id) && (count as i32) < topic.config.min_insync_replicas)
                .then(|| format!("{}-{index} would have {count} in-sync replica(s)", topic.name))
        })
    }

    /// Writes to every partition of the applications, and a znode through each other node. Describes the first failure.
    fn failed_write_without(&mut self, node: usize) -> Result<Option<String>, Ended> {
        let cluster = node / self.setup.nodes;
        for name in TopicName::ALL {
            let Some(topic) = self.model.borrow().usable(name) else { continue };
            let mut client = self.client(cluster, PROGRESS_MS);
            let result = self.complete(client.produce(topic, topic.1 as u64, false))?;
            self.changed_ms = self.hosts.now_ms;
            if let Err(failure) = result {
                return Ok(Some(format!("a producer of {name} then fails: {failure}")));
            }
        }
        let (end_ms, has_znodes) = (self.hosts.now_ms + PROGRESS_MS, self.has_znodes());
        for other in self.hosts.nodes_of(cluster).filter(|it| *it != node && has_znodes) {
            while !self.try_write_znode(ZnodeWrite::Lock, other)? {
                if self.hosts.now_ms >= end_ms {
                    return Ok(Some(format!("node {other} then accepts no znode write")));
                }
                self.wait(POLL_MS)?;
            }
        }
        Ok(None)
    }
}
