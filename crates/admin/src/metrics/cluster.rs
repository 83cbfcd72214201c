//! Cluster-wide metrics. Only the controller reports them; other nodes report 0, because dashboards sum over the nodes.
use super::exposition::{Exposition, Kind};
use controller::ClusterView;
use controller::view::PartitionView;

/// The values of `BrokerState`, from which dashboards populate their selectors.
const STARTING: u8 = 1;
const RUNNING: u8 = 3;

/// Whether the broker serves.
pub(super) fn put_state(out: &mut Exposition, serves: bool) {
    out.one(Kind::Gauge, "kafka_server_kafkaserver_brokerstate", if serves { RUNNING } else { STARTING });
}

pub(super) fn put(out: &mut Exposition, view: &ClusterView, own: i32) {
    let controls = view.controller == Some(own);
    let partitions = || view.topics.values().flat_map(|topic| &topic.partitions);
    let count = |holds: fn(&PartitionView) -> bool| partitions().filter(|partition| holds(partition)).count();
    let is_moved_away = |partition: &PartitionView| {
        partition.leader >= 0 && partition.replicas.first().is_some_and(|first| *first != partition.leader)
    };
    for (name, value) in [
        ("activecontrollercount", 1),
        ("offlinepartitionscount", count(|partition| partition.leader < 0)),
        ("preferredreplicaimbalancecount", count(is_moved_away)),
        ("globaltopiccount", view.topics.len()),
        ("globalpartitioncount", partitions().count()),
        ("activebrokercount", view.brokers.len()),
        ("fencedbrokercount", view.fenced_brokers().count()),
    ] {
        let name = format!("kafka_controller_kafkacontroller_{name}");
        out.one(Kind::Gauge, &name, if controls { value } else { 0 });
    }
    put_levels(out, view, own);
    if !controls {
        return;
    }
    let brokers: Vec<(String, String)> = view
        .brokers
        .values()
        .filter_map(|broker| {
            let endpoint = broker.endpoints.first()?;
            Some((broker.id.to_string(), format!("{}:{}", endpoint.host, endpoint.port)))
        })
        .collect();
    let samples =
        brokers.iter().map(|(id, address)| ([("id", id.as_str()), ("address", address.as_str())], 1));
    out.family(Kind::Gauge, "kafka_broker_info", samples);
    let topics = view.topics.iter().map(|(name, topic)| ([("topic", &**name)], topic.partitions.len()));
    out.family(Kind::Gauge, "kafka_topic_partitions", topics);
}

pub(super) fn put_unclean_elections(out: &mut Exposition, count: u64) {
    for suffix in ["persec", "_total"] {
        out.one(
            Kind::Counter,
            &format!("kafka_controller_controllerstats_uncleanleaderelections{suffix}"),
            count,
        );
    }
}

/// Every node reports these, not only the controller.
fn put_levels(out: &mut Exposition, view: &ClusterView, own: i32) {
    out.one(Kind::Gauge, "zoolog_cluster_level", view.level);
    if let Some(member) = view.member_levels().get(&own) {
        let labels = [("version", member.version.as_str())];
        out.family(Kind::Gauge, "zoolog_supported_cluster_level", [(labels, member.level)]);
    }
}
