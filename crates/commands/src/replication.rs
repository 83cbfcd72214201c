//! Changes the replicas of partitions with ordinary reassignments.
//!
//! Invariants: a change of the replication factor only adds or only removes replicas of a partition, and keeps its leader.
//! Lowering it needs confirmation.
use crate::failure::Failure;
use crate::output::{counted, listed, note};
use crate::progress::Progress;
use crate::quota::parse_byte_rate;
use crate::subcommand::until_terminated;
use crate::terminal::Confirmation;
use crate::throttle::Throttle;
use client::kafka::{BalancerQuery, Cluster, Kafka, Partition, Resource, Topic};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How often the metadata may still show the old replicas after a reassignment has ended.
const STALE_POLLS_MAX: u32 = 25;

/// The new replicas, by partition.
pub(crate) type Targets = BTreeMap<i32, Vec<i32>>;

/// How a reassignment runs.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(crate) struct ReassignOptions {
    /// Waits until the new replicas are in the ISR
    #[arg(long)]
    wait: bool,
    /// Limits the copying to this many bytes per second and node, such as 50MB. Implies --wait, and Ctrl-C cancels the reassignment
    #[arg(long, value_name = "RATE", value_parser = parse_byte_rate)]
    throttle: Option<u64>,
}

/// The partitions that must change for a topic to have this replication factor.
pub(crate) async fn plan(kafka: &Kafka, name: &str, factor: usize) -> Result<Targets, Failure> {
    kafka.cluster_with(&[name]).await?;
    let mut ongoing = kafka.on_controller(async |broker| broker.reassignments().await).await?;
    ongoing.retain(|(topic, _), _| topic == name);
    // The controller may already be raising an internal topic to this factor.
    if ongoing.values().any(|it| !it.removing_replicas.is_empty() || it.replicas.len() != factor) {
        return Err(Failure::Failed(format!(
            "{name} is being reassigned; wait, or run `zoolog partition cancel {name}`"
        )));
    }
    let mut cluster = kafka.cluster().await?;
    // Apache Kafka has no balancer, and therefore no draining nodes.
    let report = kafka.query_balancer(BalancerQuery::Status).await.unwrap_or_default();
    let report: serde_json::Value = serde_json::from_slice(&report).unwrap_or_default();
    for node in report["nodes"].as_array().into_iter().flatten() {
        cluster.brokers.retain(|it| {
            node["node"] != it.id || !matches!(node["state"].as_str(), Some("draining" | "drained"))
        });
    }
    let mut targets = resize(&cluster, cluster.topic(name)?, factor).ok_or_else(|| {
        Failure::Failed(format!(
            "the replication factor {factor} is more than the {}",
            counted(cluster.brokers.len(), "available broker")
        ))
    })?;
    targets.extend(ongoing.into_iter().map(|((_, index), it)| (index, it.replicas)));
    Ok(targets)
}

/// Spreads over racks first, then evens out the replicas of the topic, then those of the cluster.
fn resize(cluster: &Cluster, topic: &Topic, factor: usize) -> Option<Targets> {
    let mut load: BTreeMap<i32, (usize, usize)> = cluster.brokers.iter().map(|it| (it.id, (0, 0))).collect();
    for other in &cluster.topics {
        for id in other.partitions.iter().flat_map(|it| &it.replicas) {
            let counts = load.entry(*id).or_default();
            *counts = (counts.0 + usize::from(other.name == topic.name), counts.1 + 1);
        }
    }
    let rack = |id: i32| cluster.brokers.iter().find(|it| it.id == id).and_then(|it| it.rack.as_ref());
    let in_rack = |replicas: &[i32], id: i32| replicas.iter().filter(|it| rack(**it) == rack(id)).count();
    let mut targets = Targets::new();
    for Partition { index, leader, replicas, in_sync, .. } in
        topic.partitions.iter().filter(|it| it.replicas.len() != factor)
    {
        let mut new = replicas.clone();
        while new.len() < factor {
            let candidates = cluster.brokers.iter().map(|it| it.id).filter(|id| !new.contains(id));
            let id = candidates.min_by_key(|id| (in_rack(&new, *id), load[id], *id < *leader))?;
            load.entry(id).and_modify(|it| *it = (it.0 + 1, it.1 + 1));
            new.push(id);
        }
        while new.len() > factor {
            let value = |id: &i32| {
                (
                    id == leader,
                    in_sync.contains(id),
                    cluster.address_of(*id).is_some(),
                    *id == new[0],
                    Reverse((in_rack(&new, *id), load[id])),
                )
            };
            let id = new.iter().copied().rev().min_by_key(value)?;
            load.entry(id).and_modify(|it| *it = (it.0 - 1, it.1 - 1));
            new.retain(|other| *other != id);
        }
        targets.insert(*index, new);
    }
    Some(targets)
}

/// Prompts before a change that leaves a partition with fewer replicas.
pub(crate) async fn confirm(
    kafka: &Kafka,
    name: &str,
    targets: &Targets,
    confirmation: Confirmation,
) -> Result<(), Failure> {
    let cluster = kafka.cluster_with(&[name]).await?;
    let ongoing = kafka.on_controller(async |broker| broker.reassignments().await).await?;
    let mut lowered = Vec::new();
    for partition in &cluster.topic(name)?.partitions {
        let adding =
            ongoing.get(&(name.to_owned(), partition.index)).map_or(0, |it| it.adding_replicas.len());
        let Some(new) =
            targets.get(&partition.index).filter(|new| new.len() + adding < partition.replicas.len())
        else {
            continue;
        };
        if partition.leader < 0 {
            return Err(Failure::Failed(format!(
                "{name}-{} is offline, and removing a replica could lose its records",
                partition.index
            )));
        }
        lowered.push(new.len());
    }
    let Some(factor) = lowered.iter().min() else { return Ok(()) };
    let settings = kafka.settings(Resource::Topic(name)).await.unwrap_or_default();
    let minimum = settings
        .into_iter()
        .find(|it| it.key == "min.insync.replicas")
        .and_then(|it| it.value?.parse::<usize>().ok());
    let below = minimum.filter(|it| it > factor).map(|it| format!(", below min.insync.replicas={it}"));
    confirmation.to(&format!(
        "delete replicas of {} of {name} and lower the replication factor to {factor}{}",
        counted(lowered.len(), "partition"),
        below.unwrap_or_default()
    ))
}

/// Runs the reassignments. A throttled one is cancelled if this command fails, so that it never continues at full speed.
pub(crate) async fn apply(
    kafka: &Kafka,
    name: &str,
    targets: &Targets,
    options: ReassignOptions,
) -> Result<(), Failure> {
    let Some(rate) = options.throttle else { return reassign(kafka, name, targets, options.wait).await };
    let (throttle, mut is_started) = (Throttle::prepare(kafka, name, rate).await?, false);
    let result = until_terminated(async {
        throttle.set().await?;
        is_started = true;
        reassign(kafka, name, targets, true).await
    });
    let result = result.await.unwrap_or_else(|| Err(Failure::Failed("interrupted".to_owned())));
    if result.is_err() && is_started {
        let count = cancel(kafka, name, |index| targets.contains_key(&index)).await;
        let count = count
            .map_err(|error| Failure::Failed(format!("{error}; the reassignment and its throttle remain")))?;
        note(&format!("cancelled {}", counted(count, "reassignment")));
    }
    result.and(throttle.remove().await)
}

/// Cancels the reassignments of the selected partitions, and returns how many there were.
pub(crate) async fn cancel(
    kafka: &Kafka,
    name: &str,
    is_selected: impl Fn(i32) -> bool,
) -> Result<usize, client::Error> {
    let ongoing = kafka.on_controller(async |broker| broker.reassignments().await).await?.into_keys();
    let request: BTreeMap<_, _> = ongoing
        .filter(|(topic, index)| topic == name && is_selected(*index))
        .map(|key| (key.1, None))
        .collect();
    if !request.is_empty() {
        kafka.on_controller(async |broker| broker.reassign(name, &request).await).await?;
    }
    Ok(request.len())
}

/// Starts the reassignments, and optionally waits until they have succeeded.
async fn reassign(kafka: &Kafka, name: &str, targets: &Targets, waits: bool) -> Result<(), Failure> {
    let request = targets.iter().map(|(index, replicas)| (*index, Some(replicas.clone()))).collect();
    kafka.on_controller(async |broker| broker.reassign(name, &request).await).await?;
    if !waits {
        note("the reassignment runs in the background; see `zoolog partition list --reassigning`");
        return Ok(());
    }
    let (mut progress, mut stale_polls) = (Progress::new(true), 0);
    loop {
        let ongoing = kafka.on_controller(async |broker| broker.reassignments().await).await?;
        let left =
            ongoing.keys().filter(|(topic, index)| topic == name && targets.contains_key(index)).count();
        if left == 0 {
            let cluster = kafka.cluster_with(&[name]).await?;
            let partitions = cluster.topic(name)?.partitions.iter();
            let other: Vec<_> = partitions
                .filter(|it| targets.get(&it.index).is_some_and(|new| *new != it.replicas))
                .collect();
            if other.is_empty() {
                return Ok(());
            }
            stale_polls += 1;
            if stale_polls > STALE_POLLS_MAX {
                let names = listed(other.iter().map(|it| format!("{name}-{}", it.index)));
                return Err(Failure::Failed(format!(
                    "the reassignment of {names} was cancelled or replaced"
                )));
            }
        }
        progress.show(|| format!("waiting for {left} of {}", counted(targets.len(), "partition")));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::kafka::Broker;

    /// Brokers 0 and 1 share a rack, and so do 2 and 3. The first member of the ISR leads.
    fn resized(partitions: &[(&[i32], &[i32])], factor: usize) -> Option<Vec<Vec<i32>>> {
        let broker = |id: i32| Broker {
            id,
            address: net::Address { host: String::new(), port: 1 },
            rack: Some((id / 2).to_string()),
        };
        let partitions = partitions.iter().zip(0..).map(|((replicas, isr), index)| Partition {
            index,
            leader: isr[0],
            replicas: replicas.to_vec(),
            in_sync: isr.to_vec(),
            adding: Vec::new(),
        });
        let topic = Topic {
            name: "t".to_owned(),
            id: Default::default(),
            is_internal: false,
            partitions: partitions.collect(),
        };
        let cluster =
            Cluster { id: None, controller: 0, brokers: (0..4).map(broker).collect(), topics: vec![topic] };
        Some(resize(&cluster, &cluster.topics[0], factor)?.into_values().collect())
    }

    #[test]
    fn new_replicas_spread_over_racks_and_brokers() {
        assert_eq!(
            resized(&[(&[0], &[0]), (&[0], &[0]), (&[2], &[2])], 2),
            Some(vec![vec![0, 3], vec![0, 2], vec![2, 1]])
        );
        assert_eq!(resized(&[(&[0], &[0])], 5), None);
    }

    #[test]
    fn the_leader_the_isr_and_the_racks_are_kept() {
        assert_eq!(resized(&[(&[0, 1, 2], &[2, 0, 1])], 1), Some(vec![vec![2]]));
        assert_eq!(
            resized(&[(&[0, 1, 2], &[0, 1]), (&[0, 1, 2], &[0, 1, 2])], 2),
            Some(vec![vec![0, 1], vec![0, 2]])
        );
    }
}
