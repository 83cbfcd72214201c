//! The operator follows the advice of `records_stray` for replicas that have moved since a backup of the znodes.
//!
//! Invariant: these commands allow the model no loss, although the election is unclean.
use super::model::Check;
use super::simulation::{Ended, Simulation};
use crate::nodes::network::address;
use client::kafka::{Kafka, Partition};
use health::Loss;
use log::Notice;
use std::collections::BTreeMap;

/// The pause before the operator repeats an election.
const RETRY_MS: u64 = 200;

/// A topic and the index of a partition.
type PartitionName = (String, i32);

/// The partition of a loss whose message advises a reassignment and an unclean election.
fn advised_partition(loss: &Loss) -> Option<PartitionName> {
    let ((topic, index), message) = loss.partition.rsplit_once('-').zip(loss.events.last())?;
    let is_advised = loss.kind == Notice::RecordsStray.kind()
        && message.contains(&format!("`zoolog partition move {topic} {index} --to NODES`"))
        && message.contains("plus current replicas if that is needed to keep the replication factor")
        && message.contains(&format!("`zoolog partition elect {topic} {index} --unclean`"));
    is_advised.then_some((topic.to_owned(), index.parse().ok()?))
}

/// `zoolog partition list`. Returns the partition if it exists and has no leader.
async fn find_offline(
    kafka: &Kafka,
    (topic, index): &PartitionName,
) -> Result<Option<Partition>, client::Error> {
    let topics = kafka.cluster().await?.topics.into_iter().filter(|it| it.name == *topic);
    Ok(topics.flat_map(|it| it.partitions).find(|it| it.index == *index && it.leader < 0))
}

/// `zoolog partition move` for an offline partition. That command refuses to lower the replication factor, so current replicas are added.
async fn move_offline(
    kafka: &Kafka,
    name: &PartitionName,
    partition: &Partition,
    nodes: &[i32],
) -> Result<(), client::Error> {
    let ongoing = kafka.on_controller(async |it| it.reassignments().await).await?;
    let adding = ongoing.get(name).map_or(0, |it| it.adding_replicas.len());
    let missing = partition.replicas.len().saturating_sub(adding + nodes.len());
    let kept = partition.replicas.iter().filter(|id| !nodes.contains(id)).take(missing);
    let targets = BTreeMap::from([(name.1, Some(nodes.iter().chain(kept).copied().collect()))]);
    kafka.on_controller(async |it| it.reassign(&name.0, &targets).await).await
}

/// `zoolog partition elect --unclean --yes`, which skips a partition that has a leader.
async fn elect_offline(kafka: &Kafka, name: &PartitionName) -> Result<(), client::Error> {
    if find_offline(kafka, name).await?.is_none() {
        return Ok(());
    }
    let mut errors = kafka.on_controller(async |it| it.elect_leaders(&name.0, &[name.1], true).await).await?;
    errors.pop().map_or(Ok(()), Err)
}

impl Simulation {
    /// Assigns each offline partition to the nodes that advise it, and elects a leader. Returns why the operator is not done yet,
    /// and so must not acknowledge the losses.
    pub(super) fn reassign_to_stray_replicas(&mut self, cluster: usize) -> Result<Option<String>, Ended> {
        // Without a reason for a loss, the report is a false alarm.
        if !self.clusters[cluster].may_report_losses || !self.advises_reassignment(cluster) {
            return Ok(None);
        }
        // The manual says to start all brokers first.
        if let Some(node) = self.hosts.nodes_of(cluster).find(|node| self.serving(*node).is_none()) {
            return Ok(Some(format!("node {node} does not serve")));
        }
        let (kafka, mut advised) = (self.command_client(cluster), BTreeMap::<PartitionName, Vec<i32>>::new());
        for node in self.hosts.nodes_of(cluster) {
            let losses = match self.complete(kafka.at(address(node)).losses())? {
                Ok(report) => report.losses,
                Err(error) => return Ok(Some(format!("`zoolog loss list` gets: {error}"))),
            };
            for name in losses.iter().filter_map(advised_partition) {
                advised.entry(name).or_default().push(node as i32);
            }
        }
        let mut obstacle = None;
        for (name, nodes) in &advised {
            let (topic, index) = name;
            match self.complete(find_offline(&kafka, name))? {
                Ok(None) => {}
                Ok(Some(partition)) => {
                    self.hosts.network.note(format_args!("the operator moves {topic}-{index} to {nodes:?}"));
                    match self.complete(move_offline(&kafka, name, &partition, nodes))? {
                        Ok(()) => self.elect_stray_replica(&kafka, name)?,
                        Err(error) => {
                            obstacle = Some(format!(
                                "the advised move of {topic}-{index} to {nodes:?} fails: {error}"
                            ));
                        }
                    }
                }
                Err(error) => obstacle = Some(format!("`zoolog partition list` gets: {error}")),
            }
        }
        Ok(obstacle)
    }

    /// Whether a problem of any node advises a reassignment. It sends no request.
    fn advises_reassignment(&self, cluster: usize) -> bool {
        let hosts = self.hosts.all[self.hosts.nodes_of(cluster)].iter();
        let ensembles = hosts.filter_map(|host| host.process.as_ref()?.ensemble());
        let mut problems = ensembles.flat_map(|it| it.world().problems.list());
        problems.any(|it| {
            it.kind == Notice::RecordsStray.kind() && it.message.contains("`zoolog partition move ")
        })
    }

    /// Repeats the election until it succeeds, because the reassignment has cleared the problems that advise it.
    fn elect_stray_replica(&mut self, kafka: &Kafka, name: &PartitionName) -> Result<(), Ended> {
        let began_ms = self.hosts.now_ms;
        while let Err(error) = self.complete(elect_offline(kafka, name))? {
            let text = format!("without any fault, the advised election gets: {error}");
            self.require_in_time(began_ms, Check::NoRecovery, text)?;
            self.wait(RETRY_MS)?;
        }
        Ok(())
    }
}
