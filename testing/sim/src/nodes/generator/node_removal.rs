//! `zoolog node remove` for a node that is stopped, drained or neither. The removed node returns when the faults end.
//!
//! Invariant: a removal changes no replication factor. It allows the model a loss only if another node may have lost records, and only
//! in a partition that the command's warning names.
use super::balancing::{POLL_MS, partitions};
use super::execute::{Outcome, skipped};
use super::model::Check;
use super::simulation::{Ended, Simulation};
use super::steps::TopicName;
use super::unclean_elections::OfflinePartition;
use client::kafka::Kafka;
use controller::ClusterLevel;
use controller::placement::NodeState;

/// How long the operator waits for the end of a stopped node's session.
const SESSION_MS: u64 = 10_000;

/// The first request of the command. Returns whether the node was a stopped voter.
async fn remove_vote(kafka: &Kafka, id: i32) -> Result<bool, client::Error> {
    let replicas = kafka.quorum().await?.map(|it| it.replicas).unwrap_or_default();
    let is_stopped = kafka.cluster_with(&[]).await?.address_of(id).is_none();
    let voter = replicas.iter().find(|it| it.id == id && it.is_voter && is_stopped);
    if let Some(voter) = voter {
        kafka.remove_voter(voter).await?;
    }
    Ok(voter.is_some())
}

impl Simulation {
    /// Removes a node, after a clean stop if `stops` is set. With `has_new_disk`, an empty node with its ID then joins.
    pub(super) fn remove_node(&mut self, node: usize, stops: bool, has_new_disk: bool) -> Outcome {
        let cluster = node / self.setup.nodes;
        // The cluster level can rise without a removed node, and an older version then exits when it returns.
        if !self.has_balancer() || self.hosts.all[node].level < ClusterLevel::CURRENT {
            return skipped();
        }
        if !(stops && has_new_disk) {
            return self.stop_and_remove(node, stops, self.is_calm(cluster));
        }
        let mut outcome = String::new();
        self.damage_disk(node, |simulation| {
            outcome = simulation.stop_and_remove(node, true, true)?;
            simulation.hosts.all[node].medium.lock().replace();
            Ok(())
        })?;
        Ok(format!("{outcome}; it has joined with an empty disk"))
    }

    fn stop_and_remove(&mut self, node: usize, stops: bool, was_calm: bool) -> Outcome {
        let (cluster, id) = (node / self.setup.nodes, node as i32);
        if stops || !was_calm {
            // A restore across changes of the voters can leave two quorums.
            (self.backup, self.has_reassigned) = (None, true);
            self.clusters[cluster].balancing.removed_nodes.insert(node);
            self.expect_moves(cluster, |replicas| replicas.contains(&id));
            self.clusters[cluster].balancing.kept_replicas.retain(|(other, ..)| *other != id);
        }
        if stops {
            self.disturb(cluster);
            self.stop_nodes(&[node], true)?;
        }
        let (is_down, end_ms) = (self.hosts.all[node].stays_down, self.hosts.now_ms + SESSION_MS);
        while is_down && self.hosts.now_ms < end_ms && !self.is_unregistered_everywhere(node) {
            self.wait(POLL_MS)?;
        }
        if let Err(error) = self.request_removal(node)? {
            if was_calm && is_down {
                self.report(
                    Check::NoProgress,
                    format!("the removal of the stopped node {node} gets: {error}"),
                );
            }
            return Ok(error);
        }
        if is_down {
            return self.judge_removal(node, was_calm);
        }
        if was_calm {
            self.report(
                Check::StatusUntrue,
                format!("node {node} is reported as removed, but it is running"),
            );
        }
        Ok(format!("node {node} is removed"))
    }

    /// The requests of the command. It refuses a registered node by itself, but `kafka-cluster.sh unregister` does not, so the request
    /// is sent anyway.
    fn request_removal(&mut self, node: usize) -> Result<Result<(), String>, Ended> {
        let kafka = self.command_client(node / self.setup.nodes).with_timeout(client::TIMEOUT_DEFAULT);
        let was_voter = match self.complete(remove_vote(&kafka, node as i32))? {
            Ok(was_voter) => was_voter,
            Err(error) => return Ok(Err(error.to_string())),
        };
        // If no other node may have lost records, the operator accepts every warning, and the model allows no loss.
        let may_lose = self.clusters[node / self.setup.nodes].degraded_node.is_some_and(|it| it != node);
        let (mut accepted, mut offline) = (Vec::new(), Vec::new());
        let result = 'requests: loop {
            let names = match self.complete(kafka.unregister(node as i32, &accepted))? {
                Ok(names) if !names.is_empty() => names,
                Err(error) if !(error.is_missing() && was_voter) => break Err(error.to_string()),
                _ => break Ok(()),
            };
            let mut named = Vec::new();
            for name in names.iter().filter(|_| may_lose) {
                let Some(partition) = self.inspect_named_partition(name) else {
                    break 'requests Err(format!("the operator declines, because {name} can lose records"));
                };
                named.push(partition);
            }
            offline.extend(named);
            accepted.extend(names);
        };
        // A request that fails may have taken effect in the partitions.
        for partition in offline {
            self.accept_next_leader(partition)?;
        }
        Ok(result)
    }

    /// The partition `TOPIC-INDEX`, if the model can follow a loss of its records as in an unclean election.
    fn inspect_named_partition(&mut self, partition: &str) -> Option<OfflinePartition> {
        let (topic, index) = partition.rsplit_once('-').filter(|_| self.can_elect_uncleanly())?;
        let name = TopicName::ALL.into_iter().find(|it| it.as_str() == topic)?;
        let (incarnation, count) = self.model.borrow().usable(name)?;
        let index = index.parse().ok().filter(|index| *index < count)?;
        Some(self.inspect_offline_partition(incarnation, name, index))
    }

    /// Whether the cluster has a controller, and no node still has the broker's registration in its view.
    fn is_unregistered_everywhere(&self, node: usize) -> bool {
        let cluster = node / self.setup.nodes;
        self.controller_view(cluster).is_some()
            && self.controllers(cluster).all(|it| !it.view().brokers.contains_key(&(node as i32)))
    }

    /// A removed node that is in no assignment has the last copy of no record. Without other faults, the removal must also complete.
    fn judge_removal(&mut self, node: usize, was_calm: bool) -> Outcome {
        let cluster = node / self.setup.nodes;
        // A new replica cannot start from a bucket that lacks objects.
        let must_end = was_calm && !self.clusters[cluster].may_need_take_over;
        let obstacle = self.await_goal_if(must_end, |it| it.unfinished_removal(node))?;
        let is_unassigned = self
            .controller_view(cluster)
            .is_some_and(|view| partitions(&view).all(|(.., it)| !it.replicas.contains(&(node as i32))));
        if is_unassigned && let Some(reason) = self.record_without_other_copy(node) {
            self.report(
                Check::RecordLost,
                format!("node {node} is removed from all partitions, but {reason}"),
            );
        }
        Ok(obstacle.unwrap_or_else(|| format!("node {node} is removed")))
    }

    /// What remains of a removed node. It may remain a replica only of partitions for which there is no spare node.
    fn unfinished_removal(&mut self, node: usize) -> Result<Option<String>, Ended> {
        let (cluster, id) = (node / self.setup.nodes, node as i32);
        let kafka = self.command_client(cluster);
        let quorum = self.complete(kafka.quorum())?.ok().flatten();
        let Some((quorum, view)) = quorum.zip(self.controller_view(cluster)) else {
            return Ok(Some("the cluster has no controller or no quorum leader".to_owned()));
        };
        let has_spare_node = |replicas: &[i32]| {
            view.brokers
                .keys()
                .any(|it| !replicas.contains(it) && view.node_state(*it) != NodeState::Draining)
        };
        let replica = partitions(&view).find(|(.., it)| {
            it.removing.contains(&id) || (it.replicas.contains(&id) && has_spare_node(&it.replicas))
        });
        let role = match replica {
            Some((topic, index, _)) => format!("a replica of {}-{index}", topic.name),
            None if quorum.replicas.iter().any(|it| it.id == id && it.is_voter) => "a voter".to_owned(),
            None if view.knows_broker(id) => "a member".to_owned(),
            None if view.node_state(id) != NodeState::Active => "in maintenance".to_owned(),
            None => return Ok(None),
        };
        Ok(Some(format!("the removed node {node} is still {role}")))
    }
}
