//! The operator's changes of replicas, leaders and voters. They continue beside the later steps.
use super::execute::{Outcome, done, skipped};
use super::model::Check;
use super::reassignments::Assignment;
use super::simulation::Simulation;
use super::steps::TopicName;
use crate::nodes::network::address;

impl Simulation {
    /// Moves all partitions of a topic to consecutive nodes.
    pub(super) fn reassign(
        &mut self,
        cluster: usize,
        name: TopicName,
        first: usize,
        count: usize,
    ) -> Outcome {
        let (nodes, usable) = (self.hosts.nodes_of(cluster), self.model.borrow().usable(name));
        let Some((_, partitions)) = usable.filter(|_| nodes.len() >= 3) else { return skipped() };
        // `min.insync.replicas` is at least 2.
        let target: Vec<i32> =
            nodes.cycle().skip(first).take(count.clamp(2, 3)).map(|it| it as i32).collect();
        self.move_partitions(cluster, name, &(0..partitions as i32).map(|it| (it, target.clone())).collect())
    }

    /// Precedes a request that changes the replicas of a topic.
    pub(super) fn expect_reassignment(&mut self, cluster: usize) {
        self.has_reassigned = true;
        self.clusters[cluster].balancing.kept_replicas.clear();
        self.give_up_single_copies();
    }

    pub(super) fn forget_replication_factors(&mut self, cluster: usize, name: TopicName) {
        self.clusters[cluster]
            .balancing
            .replication_factors
            .retain(|(topic, ..), _| **topic != *name.as_str());
    }

    /// Starts to move the partitions of a topic.
    pub(super) fn move_partitions(
        &mut self,
        cluster: usize,
        name: TopicName,
        targets: &Assignment,
    ) -> Outcome {
        let Some((incarnation, _)) = self.model.borrow().usable(name) else { return skipped() };
        // Two replicas have a default minimum ISR of 1, with which a single fault could lose acknowledged records.
        if self.setup.default_replication && targets.values().any(|it| it.len() < 3) {
            let (key, mut is_set) = ("min.insync.replicas", false);
            let outcome = self.attempt(cluster, true, async |it| {
                it.configure(incarnation, key, 2).await.inspect(|()| is_set = true)
            })?;
            // A link limits the value to the replication factor of its copy.
            if self.setup.two_clusters {
                self.model.borrow_mut().topic(incarnation).settings.remove(key);
            }
            if !is_set {
                return Ok(outcome);
            }
        }
        self.expect_reassignment(cluster);
        let kafka = self.command_client(cluster);
        let request = targets.iter().map(|(index, replicas)| (*index, Some(replicas.clone()))).collect();
        let result =
            self.complete(kafka.on_controller(async |it| it.reassign(name.as_str(), &request).await))?;
        self.forget_replication_factors(cluster, name);
        if cluster == self.active {
            let is_certain = |target: &[i32]| {
                result.is_ok() && self.is_calm(cluster) && !self.may_move_again(cluster, target)
            };
            let mut model = self.model.borrow_mut();
            let topic = model.topic(incarnation);
            topic.local_retention.iter_mut().for_each(|(_, since_ms)| *since_ms = self.hosts.now_ms);
            for (index, partition) in (0..).zip(&mut topic.partitions) {
                let target = targets.get(&index).filter(|it| is_certain(it));
                partition.replicas = target.map(|it| it.iter().copied().collect());
            }
        }
        let Err(error) = result else { return done(cluster) };
        if cluster == self.active && self.is_calm(cluster) {
            self.report(Check::NoProgress, format!("without any fault, a reassignment gets: {error}"));
        }
        Ok(error.to_string())
    }

    /// Elects the preferred leaders of a topic.
    pub(super) fn elect_leaders(&mut self, cluster: usize, name: TopicName) -> Outcome {
        let usable = self.model.borrow().usable(name);
        let Some((_, count)) = usable.filter(|_| self.setup.nodes > 1) else { return skipped() };
        let (kafka, partitions) = (self.command_client(cluster), Vec::from_iter(0..count as i32));
        let election =
            kafka.on_controller(async |it| it.elect_leaders(name.as_str(), &partitions, false).await);
        self.complete(election)?.map_or_else(|error| Ok(error.to_string()), |_| done(cluster))
    }

    /// Promotes an observer, or takes the vote from one of more than three voters. A configured voter then joins again by itself.
    pub(super) fn change_voter(&mut self, node: usize) -> Outcome {
        let cluster = node / self.setup.nodes;
        if self.setup.nodes <= 3 {
            return skipped();
        }
        // A restore across changes of the voters can leave two quorums.
        self.backup = None;
        self.disturb(cluster);
        let (kafka, mut is_removed) = (self.command_client(cluster), false);
        let result = self.complete(async {
            let Some(quorum) = kafka.quorum().await? else { return Ok("unchanged") };
            let voters = quorum.replicas.iter().filter(|it| it.is_voter).count();
            match quorum.replicas.iter().filter(|it| it.id == node as i32).max_by_key(|it| it.last_fetch_ms) {
                Some(it) if !it.is_voter => {
                    kafka.add_voter(it, "PEERS", &address(node)).await.map(|()| "a voter")
                }
                Some(it) if voters > 3 => {
                    is_removed = true;
                    kafka.remove_voter(it).await.map(|()| "an observer")
                }
                _ => Ok("unchanged"),
            }
        })?;
        let removed_voters = &mut self.clusters[cluster].removed_voters;
        if is_removed {
            removed_voters.insert(node);
        } else if matches!(result, Ok("a voter")) {
            removed_voters.remove(&node);
        }
        Ok(result.map_or_else(|error| error.to_string(), |role| format!("node {node} is {role}")))
    }
}
