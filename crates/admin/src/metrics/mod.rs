//! `/metrics`: the names and labels that boards and alerts for Apache ZooKeeper and Apache Kafka ask for.
//!
//! Invariants: boards add up what the nodes say, so that each thing is said by one node: a partition by its leader, a group by its coordinator, the
//! cluster by its controller; counters of topics have no total beside them.
mod clients;
mod cluster;
mod consistency;
mod disks;
mod exposition;
mod groups;
mod partitions;
mod process;
mod requests;
mod zookeeper;

use crate::state::Shown;
use exposition::Exposition;

/// The whole page; without names of topics and groups for somebody who may not know them.
pub(crate) async fn text(shown: &Shown, with_names: bool) -> String {
    let mut out = if with_names { Exposition::default() } else { Exposition::without_names() };
    if let Some(door) = &shown.sources.zookeeper {
        zookeeper::put(&mut out, &door.monitor().await);
    }
    zookeeper::put_measures(&mut out, &shown.sources.ensemble);
    let kafka = shown.kafka.lock().clone();
    if shown.sources.reception.is_some() {
        cluster::put_state(&mut out, kafka.is_some());
    }
    if let Some(kafka::Node { controller, broker, coordinators, telemetry, .. }) = kafka {
        let own = shown.sources.ensemble.config().node_id;
        let view = controller.view();
        let numbers = broker.numbers();
        cluster::put(&mut out, &view, own);
        partitions::put(&mut out, &view, &numbers, &broker, own);
        disks::put_integrity(&mut out, &numbers);
        consistency::put(&mut out, &coordinators);
        if with_names {
            clients::put(&mut out, &telemetry.numbers());
        }
        groups::put(&mut out, &broker, &coordinators, &numbers, &view, shown.sources.peers.as_ref()).await;
    }
    requests::put(&mut out, &shown.sources.kafka);
    disks::put_space(&mut out, &*shown.sources.world.disk);
    process::put(&mut out, &shown.sources.world, shown.begun_ms);
    out.into_text()
}
