//! The consequences of `node add` and `node remove`: changes that the nodes' configuration reverts, and replicas that are lost.
use crate::failure::Failure;
use crate::output::{counted, listed, warn};
use client::kafka::{Cluster, Kafka, Replica, Resource};
use std::time::Duration;

const KEYS: &str = "controller.quorum.voters or server.N";
const AUTO_JOIN: &str = "controller.quorum.auto.join.enable";
/// A running voter fetches at least once in this time.
const FETCH_INTERVAL: Duration = Duration::from_millis(1500);
/// The leader converts fetch times from its monotonic clock, so two responses differ slightly for the same fetch.
const CLOCK_JITTER_MS: i64 = 250;

/// The voters in the configuration of a node or, if it is not a running broker, of another one.
async fn configured(kafka: &Kafka, cluster: &Cluster, id: i32) -> Vec<i32> {
    let mut cluster = cluster.clone();
    cluster.brokers.sort_by_key(|broker| broker.id != id);
    kafka.levels(&cluster).await.map(|levels| levels.configured_voters).unwrap_or_default()
}

/// Fails if the node would become a voter again by itself.
pub(crate) async fn check_removal(kafka: &Kafka, cluster: &Cluster, voter: &Replica) -> Result<(), Failure> {
    let (id, is_broker) = (voter.id, cluster.address_of(voter.id).is_some());
    if configured(kafka, cluster, id).await.contains(&id) {
        if is_broker || is_fetching(kafka, voter).await? {
            return Err(Failure::Failed(format!(
                "node {id} would become a voter again, because {KEYS} lists it; remove it there on every node and restart them one at a time"
            )));
        }
        warn(format!("{KEYS} still lists node {id}, so it becomes a voter again if it is started"));
    } else if is_broker {
        let settings = kafka.settings(Resource::Broker(id)).await.unwrap_or_default();
        if settings.iter().any(|it| {
            it.key == AUTO_JOIN && it.value.as_ref().is_some_and(|it| it.eq_ignore_ascii_case("true"))
        }) {
            return Err(Failure::Failed(format!(
                "node {id} would become a voter again; stop it, or restart it with {AUTO_JOIN}=false"
            )));
        }
    }
    Ok(())
}

/// Whether a voter or an observer is running.
pub(crate) async fn is_fetching(kafka: &Kafka, voter: &Replica) -> Result<bool, Failure> {
    tokio::time::sleep(FETCH_INTERVAL).await;
    let has_fetched = |it: &Replica| {
        it.id == voter.id
            && it.is_voter == voter.is_voter
            && it.last_fetch_ms > voter.last_fetch_ms.map(|ms| ms + CLOCK_JITTER_MS)
    };
    Ok(kafka
        .quorum()
        .await?
        .is_some_and(|quorum| quorum.leader == voter.id || quorum.replicas.iter().any(has_fetched)))
}

/// Warns if the voters' configuration does not list a new voter.
pub(crate) async fn check_promotion(kafka: &Kafka, leader: i32, id: i32) -> Result<(), Failure> {
    let voters = configured(kafka, &kafka.cluster_with(&[]).await?, leader).await;
    if !voters.is_empty() && !voters.contains(&id) {
        warn(format!(
            "node {id} stays a voter only while it runs; to make this permanent, add it to {KEYS} on every node"
        ));
    }
    Ok(())
}

/// The confirmation text for the removal of a stopped node.
pub(crate) async fn removal(kafka: &Kafka, id: i32) -> Result<String, Failure> {
    let (mut replicas, mut offline) = (0, Vec::new());
    for topic in kafka.cluster().await?.topics {
        for partition in topic.partitions.iter().filter(|it| it.replicas.contains(&id)) {
            replicas += 1;
            offline.extend((partition.leader < 0).then(|| format!("{}-{}", topic.name, partition.index)));
        }
    }
    let loss = if offline.is_empty() {
        String::new()
    } else {
        format!(", although no running node has all records of {}", listed(offline))
    };
    Ok(format!("permanently remove node {id} with its {}{loss}", counted(replicas, "replica")))
}

/// Unregisters a stopped node, and first names each partition that can lose records. The confirmation text is not enough, because
/// `--yes` hides it, and a partition can lose its leader after it.
pub(crate) async fn unregister(kafka: &Kafka, id: i32) -> Result<(), client::Error> {
    let mut accepted = Vec::new();
    loop {
        let names = kafka.unregister(id, &accepted).await?;
        if names.is_empty() {
            return Ok(());
        }
        warn(format!(
            "node {id} may have the only copy of acknowledged records of {}. Another replica is elected without them. \
             Keep the node's disk if you may need them.",
            names.join(", ")
        ));
        accepted.extend(names);
    }
}
