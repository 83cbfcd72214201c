//! Connects the balancer to the brokers, and moves the quorum leadership off a node that is draining or in maintenance.
use base::Workers;
use broker::Broker;
use controller::Controller;
use controller::balancer::UsageProbe;
use controller::placement::{BrokerUsage, DiskUsage};
use ensemble::Ensemble;
use kafka::stop_check::quorum_health;
use kafka_wire::messages::DescribeLogDirsRequest;
use kafka_wire::{ErrorCode, Response};
use net::{Lane, Peers};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// The first version of DescribeLogDirs with total and usable bytes.
const DESCRIBE_LOG_DIRS_VERSION: i16 = 4;
/// How long a broker may take to report its disk use.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often an inactive node checks whether it leads the quorum.
const LEADER_CHECK: Duration = Duration::from_millis(250);
/// The pause after a transfer, which limits elections if this node wins again.
const TRANSFER_BACKOFF: Duration = Duration::from_secs(5);

/// Starts the tasks. They end when the result is dropped.
pub(crate) fn start(
    controller: &Controller,
    broker: &Arc<Broker>,
    ensemble: &Ensemble,
    peers: Option<Peers>,
) -> JoinSet<()> {
    let (own, broker, workers) = (controller.node_id(), broker.clone(), ensemble.world().workers);
    let probe: UsageProbe = Box::new(move |id, with_sizes| match id == own {
        true => Box::pin(local_usage(broker.clone(), workers, with_sizes)),
        false => Box::pin(remote_usage(broker.clone(), peers.clone(), id, with_sizes)),
    });
    let mut tasks = JoinSet::new();
    tasks.spawn(base::boxed(controller.run_balancer(probe)));
    tasks.spawn(base::boxed(avoid_quorum_leadership(controller.clone(), ensemble.clone())));
    tasks
}

async fn local_usage(broker: Arc<Broker>, workers: Workers, with_sizes: bool) -> Option<BrokerUsage> {
    let broker::BucketStatus { error: bucket_error, bootstrap_error, .. } = broker.bucket_status();
    let dirs = workers.blocking(move || broker.describe_log_dirs(&|_, _| with_sizes)).await.ok()?;
    let disk = disk_usage(dirs.iter().map(|dir| (dir.total_bytes, dir.usable_bytes)));
    let replicas = dirs.into_iter().flat_map(|dir| dir.replicas).filter(|replica| !replica.is_future);
    let replicas = replicas.filter_map(|it| Some(((it.topic, it.partition), it.size.try_into().ok()?)));
    Some(BrokerUsage { disk, replicas: replicas.collect(), bucket_error, bootstrap_error })
}

async fn remote_usage(
    broker: Arc<Broker>,
    peers: Option<Peers>,
    id: i32,
    with_sizes: bool,
) -> Option<BrokerUsage> {
    let peers = peers?;
    for address in broker.addresses_of(id) {
        let request = DescribeLogDirsRequest {
            topics: (!with_sizes).then(Vec::new),
            include_bucket: true,
            ..Default::default()
        };
        let response = match peers
            .call(&address, Lane::Broker, DESCRIBE_LOG_DIRS_VERSION, request.into(), PROBE_TIMEOUT)
            .await
        {
            Ok(Response::DescribeLogDirs(response)) if response.error_code == ErrorCode::NONE => response,
            result => {
                tracing::debug!(broker = id, ?result, "cannot measure the disk use of a broker");
                continue;
            }
        };
        let (dirs, mut replicas) = (&response.results, Vec::new());
        for topic in dirs.iter().flat_map(|dir| &dir.topics) {
            let name: Arc<str> = Arc::from(&*topic.name);
            let current = topic.partitions.iter().filter(|it| !it.is_future_key);
            replicas.extend(current.filter_map(|it| {
                Some(((name.clone(), it.partition_index), it.partition_size.try_into().ok()?))
            }));
        }
        let disk = disk_usage(dirs.iter().map(|dir| (dir.total_bytes, dir.usable_bytes)));
        let [bucket_error, bootstrap_error] = [&response.bucket_error, &response.bootstrap_error]
            .map(|it| (!it.is_empty()).then(|| it.to_string()));
        return Some(BrokerUsage { disk, replicas, bucket_error, bootstrap_error });
    }
    None
}

/// Sums the total and usable bytes of the online directories. Directories with equal numbers are assumed to share a file system.
fn disk_usage(dirs: impl Iterator<Item = (i64, i64)>) -> DiskUsage {
    let online: BTreeSet<(u64, u64)> =
        dirs.filter_map(|(total, usable)| total.try_into().ok().zip(usable.try_into().ok())).collect();
    online.into_iter().fold(DiskUsage::default(), |sum, (total, usable)| DiskUsage {
        total: sum.total.saturating_add(total),
        used: sum.used.saturating_add(total.saturating_sub(usable)),
    })
}

async fn avoid_quorum_leadership(controller: Controller, ensemble: Ensemble) {
    let (own, mut views) = (controller.node_id(), controller.subscribe());
    while views.wait_for(|view| view.avoids_leadership(own)).await.is_ok() {
        // The pause also lets the controller and the partition leaders move before the election.
        tokio::time::sleep(LEADER_CHECK).await;
        let Some(quorum) = quorum_health(&ensemble, None).await else { continue };
        let view = controller.view();
        let current = quorum.voters.intersection(&quorum.caught_up).copied();
        let successors: Vec<i32> = current.filter(|id| !view.avoids_leadership(*id)).collect();
        if view.avoids_leadership(own) && !successors.is_empty() {
            tracing::info!("resigning as quorum leader: this node is draining or in maintenance");
            ensemble.transfer_leadership(successors).await;
            tokio::time::sleep(TRANSFER_BACKOFF).await;
        }
    }
}
