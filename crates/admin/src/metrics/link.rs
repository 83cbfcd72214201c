//! The cluster link. A partition's leader reports its lag, and the controller reports the state.
use super::exposition::{Exposition, Kind, Named};
use controller::link::{LinkView, NodeStatus, PartitionStatus};

pub(super) fn put(out: &mut Exposition, link: &LinkView, status: &NodeStatus, is_controller: bool) {
    if is_controller {
        out.family(Kind::Gauge, "zoolog_link_state", [([("state", link.state.as_str())], 1)]);
        out.one(Kind::Gauge, "zoolog_link_paused", u8::from(link.is_paused));
        out.one(
            Kind::Gauge,
            "zoolog_link_held_topics",
            link.topics.values().filter(|it| it.hold.is_some()).count(),
        );
    }
    out.one(Kind::Counter, "zoolog_link_copied_records_total", status.copied_records);
    out.one(Kind::Counter, "zoolog_link_copied_bytes_total", status.copied_bytes);
    let is_followed =
        |it: &&PartitionStatus| link.topics.get(&*it.topic).is_none_or(|topic| topic.hold.is_none());
    let partitions: Vec<_> = status.partitions.iter().filter(is_followed).collect();
    let mut count = |name: &str, is_so: fn(&PartitionStatus) -> bool| {
        out.one(Kind::Gauge, name, partitions.iter().filter(|it| is_so(it)).count());
    };
    count("zoolog_link_stopped_partitions", |it| it.stopped.is_some());
    count("zoolog_link_stray_write_partitions", |it| it.has_stray_write);
    count("zoolog_link_write_back_lost_partitions", |it| it.write_back_lost.is_some());
    let seconds = |ms: i64| ms as f64 / 1_000.0;
    out.one(
        Kind::Gauge,
        "zoolog_link_lag_seconds",
        seconds(partitions.iter().map(|it| it.lag_ms).max().unwrap_or(0)),
    );
    // An unknown lag is left out, so that it is not mistaken for none.
    if let Some(records) = partitions.iter().try_fold(0, |sum, it| Some(it.lag_records?.saturating_add(sum)))
    {
        out.one(Kind::Gauge, "zoolog_link_lag_records", records);
    }
    if let Some(tree) = &status.tree {
        out.one(Kind::Gauge, "zoolog_link_tree_lag_seconds", seconds(tree.lag_ms));
    }
    let lags: Vec<_> = partitions
        .iter()
        .filter_map(|it| Some((Named::partition(&it.topic, it.partition), it.lag_records?)))
        .collect();
    out.of_each(
        Kind::Gauge,
        "zoolog_link_partition_lag_records",
        lags.iter().map(|(name, lag)| (name, *lag)),
    );
}
