//! `/metrics`, with the names and labels that dashboards and alerts for Apache ZooKeeper and Apache Kafka expect.
//!
//! Invariants: dashboards sum over the nodes, so each value is reported by one node: a partition by its leader, a group by its
//! coordinator, the cluster by its controller. Per-topic counters have no additional total.
mod backup;
mod balancer;
mod clients;
mod cluster;
mod collector;
mod consistency;
mod disks;
mod exposition;
mod findings;
mod groups;
mod help;
mod link;
mod node;
mod partitions;
mod process;
mod requests;
mod tiering;
mod top_clients;
mod zookeeper;

use crate::state::AdminState;
pub(crate) use collector::Collector;
use exposition::{Exposition, Kind};
use std::sync::Arc;

/// The parts of a scrape that a hanging disk can block.
#[derive(Default)]
pub(crate) struct Collectors {
    partitions: Collector,
    groups: Collector,
    space: Collector,
    storage: Collector,
    /// It visits every connection, which must not delay health checks.
    clients: Collector,
    top_clients: Arc<top_clients::TopClients>,
}

/// The whole page. Topic and group names are omitted for a caller that may not see them.
pub(crate) async fn text(state: &AdminState, collectors: &Collectors, with_names: bool) -> String {
    let (mut out, findings) = tokio::join!(
        measurements(state, collectors, with_names),
        findings::collect(state, &collectors.storage)
    );
    findings::put(&mut out, &findings);
    out.into_text()
}

async fn measurements(state: &AdminState, collectors: &Collectors, with_names: bool) -> Exposition {
    let empty = if with_names { Exposition::default } else { Exposition::without_names };
    let mut out = empty();
    if let Some(frontend) = &state.sources.zookeeper {
        zookeeper::put(&mut out, &frontend.monitor().await);
    }
    zookeeper::put_measures(&mut out, &state.sources.ensemble);
    node::put(&mut out, &state.sources.ensemble).await;
    let (workers, disk) = (state.sources.world.workers, state.sources.world.disk.clone());
    let space = collectors.space.clone().run(workers, move || {
        let mut out = empty();
        disks::put_space(&mut out, &*disk);
        node::put_certificates(&mut out);
        out
    });
    // In a task, so that its timeout does not add to the others.
    let (space, mut is_complete) = (base::spawn(space), true);
    let kafka = state.kafka.lock().clone();
    if state.sources.internal_connector.is_some() {
        cluster::put_state(&mut out, kafka.is_some());
    }
    if let Some(kafka::Node { controller, broker, coordinators, link, telemetry, .. }) = kafka {
        let own = state.sources.ensemble.config().node_id;
        let view = controller.view();
        cluster::put(&mut out, &view, own);
        cluster::put_unclean_elections(&mut out, controller.unclean_elections());
        let znodes = view.listed_znodes_partition(&state.sources.ensemble.voter_ids());
        let of_partitions = collectors.partitions.clone().run(workers, {
            let (broker, view) = (broker.clone(), view.clone());
            move || {
                let (mut out, numbers) = (empty(), broker.numbers());
                partitions::put(&mut out, &view, znodes.as_ref(), &numbers, &broker, own);
                disks::put_integrity(&mut out, &numbers);
                tiering::put(&mut out, &broker, &numbers);
                if let Some(record) = &view.link {
                    link::put(&mut out, record, &link.node_status(), view.controller == Some(own));
                }
                (out, numbers)
            }
        });
        let all = coordinators.clone();
        let of_groups = collectors.groups.clone().run(workers, move || all.groups_with_offsets());
        let (partitions, groups) = tokio::join!(of_partitions, of_groups);
        is_complete = partitions.is_some() && groups.is_some();
        let (partitions, numbers) = partitions.unwrap_or_default();
        out.append(partitions);
        balancer::put(&mut out, &controller);
        consistency::put(&mut out, &coordinators);
        backup::put(&mut out, broker.backup_metrics());
        if with_names {
            clients::put(&mut out, &telemetry.numbers());
        }
        // While groups are being loaded, their number is unknown.
        if let Some(Ok(groups)) = groups {
            groups::put(&mut out, &broker, groups, &numbers, &view, own, state.sources.peers.as_ref()).await;
        }
    }
    requests::put(&mut out, &state.sources.kafka);
    top_clients::put_throttling(&mut out, &state.sources.kafka);
    if with_names {
        let (frontend, top) = (state.sources.kafka.clone(), collectors.top_clients.clone());
        let collect = move || {
            let mut out = empty();
            top.put(&mut out, frontend.clients());
            out
        };
        out.append(collectors.clients.clone().run(workers, collect).await.unwrap_or_default());
    }
    let space = space.await.ok().flatten();
    out.one(Kind::Gauge, "zoolog_metrics_incomplete", u8::from(!is_complete || space.is_none()));
    out.append(space.unwrap_or_default());
    process::put(&mut out, &state.sources.world, state.begun_ms);
    out
}
