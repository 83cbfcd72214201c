//! Consumer group counts and lag. Each group is reported by its coordinator.
use super::exposition::{Exposition, Kind};
use broker::{Broker, ErrorCode, PartitionMetrics};
use client::kafka::list_offsets as offsets;
use controller::ClusterView;
use coordinators::groups::api::{FetchedOffset, ListedGroup};
use futures_util::future::join_all;
use kafka_wire::Response;
use net::{Lane, Peers};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long a scrape waits for the leaders of partitions.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The states of groups, as the names of the metrics have them.
const STATES: [(&str, &str); 5] = [
    ("stable", "Stable"),
    ("empty", "Empty"),
    ("preparingrebalance", "PreparingRebalance"),
    ("completingrebalance", "CompletingRebalance"),
    ("dead", "Dead"),
];

/// An offset that a group has committed.
struct Committed {
    group: Arc<str>,
    partition: String,
    offset: FetchedOffset,
    /// The distance to the high watermark, if that is known.
    lag: Option<i64>,
}

impl Committed {
    fn labels(&self) -> [(&str, &str); 3] {
        [("consumergroup", &self.group), ("topic", &self.offset.topic), ("partition", &self.partition)]
    }
}

pub(super) async fn put(
    out: &mut Exposition,
    broker: &Broker,
    groups: Vec<(ListedGroup, Vec<FetchedOffset>)>,
    numbers: &[PartitionMetrics],
    view: &ClusterView,
    own: i32,
    peers: Option<&Peers>,
) {
    let prefix = "kafka_coordinator_group_groupmetadatamanager_numgroups";
    out.one(Kind::Gauge, prefix, groups.len());
    for (name, state) in STATES {
        let count = groups.iter().filter(|(group, _)| group.state == state).count();
        out.one(Kind::Gauge, &format!("{prefix}{name}"), count);
    }
    let end_of = |wanted: (&str, i32)| {
        let at = numbers.binary_search_by(|one| (&*one.topic, one.partition).cmp(&wanted)).ok()?;
        view.partition(wanted.0, wanted.1)?.isr.contains(&own).then_some(numbers[at].high_watermark)
    };
    let mut committed = Vec::new();
    for (group, offsets) in groups {
        committed.extend(offsets.into_iter().filter(|offset| offset.error == ErrorCode::NONE).map(
            |offset| {
                let end = end_of((&offset.topic, offset.partition));
                Committed {
                    group: group.group_id.clone(),
                    partition: offset.partition.to_string(),
                    lag: end.map(|end| (end - offset.offset).max(0)),
                    offset,
                }
            },
        ));
    }
    if let Some(peers) = peers.filter(|_| !out.hides_names()) {
        query_leaders(&mut committed, broker, view, own, peers).await;
    }
    let offsets = committed.iter().map(|one| (one.labels(), one.offset.offset));
    out.family(Kind::Gauge, "kafka_consumergroup_current_offset", offsets);
    let lags = committed.iter().filter_map(|one| Some((one.labels(), one.lag?)));
    out.family(Kind::Gauge, "kafka_consumergroup_lag", lags);
}

/// Requests the high watermarks from the leaders. A follower's own is at least one fetch behind, so it is only the fallback.
async fn query_leaders(
    committed: &mut [Committed],
    broker: &Broker,
    view: &ClusterView,
    own: i32,
    peers: &Peers,
) {
    let mut by_leader: BTreeMap<i32, BTreeSet<(&str, i32)>> = BTreeMap::new();
    for Committed { offset: FetchedOffset { topic, partition, .. }, lag, .. } in &*committed {
        if let Some(state) = view.partition(topic, *partition).filter(|it| it.leader != own || lag.is_none())
        {
            by_leader.entry(state.leader).or_default().insert((topic, *partition));
        }
    }
    let calls = by_leader.into_iter().filter_map(|(leader, partitions)| {
        let request = offsets::request(partitions, offsets::LATEST).into();
        Some(peers.call(
            broker.addresses_of(leader).first()?,
            Lane::Broker,
            offsets::VERSION,
            request,
            TIMEOUT,
        ))
    });
    let calls: Vec<_> = calls.collect();
    let mut ends = offsets::Offsets::default();
    // The connections run on the broker's threads, whose timers stop if a disk blocks them.
    let calls = calls.into_iter().map(|call| tokio::time::timeout(TIMEOUT, call));
    for response in join_all(calls).await.into_iter().flatten() {
        match response {
            Ok(Response::ListOffsets(response)) => ends.take(response),
            Ok(_) => {}
            Err(error) => tracing::debug!(%error, "consumer lag is unavailable for some groups"),
        }
    }
    for one in committed {
        if let Some(end) = ends.get(&one.offset.topic, one.offset.partition) {
            one.lag = Some((end - one.offset.offset).max(0));
        }
    }
}
