//! Samples the cluster for the timeline, also while no browser is connected.
//!
//! Each node samples all brokers, so that its charts survive the failure of any other node. Invariants: every wait has a timeout, and
//! the interval grows with the cluster, so that the load on a node is bounded.
use super::Console;
use super::timeline::{INTERVAL_MS, Sample, Timeline};
use crate::metrics::Collector;
use crate::state::AdminState;
use client::kafka::list_offsets::{self, LATEST, Offsets};
use controller::ClusterView;
use controller::view::{OFFSETS_TOPIC, is_internal_topic};
use ensemble::{ZNODES_TOPIC, ZnodeTopic};
use futures_util::future::join_all;
use kafka_wire::messages::offset_fetch::OffsetFetchRequestGroup;
use kafka_wire::messages::{ListGroupsRequest, OffsetFetchRequest};
use kafka_wire::{ErrorCode, Request, Response, Uuid};
use net::Lane;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(3);
/// A lane that no coordinator uses, so that sampling delays no other request.
const LANE: Lane = Lane::Coordinator(u8::MAX);
/// The first version that takes several groups.
const OFFSET_FETCH_VERSION: i16 = 8;
const GROUPS_PER_REQUEST: usize = 200;
/// The end offsets and committed offsets that a node reads per millisecond, on average.
const OFFSETS_PER_MS: u64 = 2;

/// The last known end offset of each partition, by topic ID.
type EndOffsets = HashMap<Uuid, Vec<Option<i64>>>;

/// Samples until the task is aborted.
pub(crate) async fn sample(state: &AdminState, console: &Console) {
    let (sources, collector) = (&state.sources, Collector::default());
    let (mut last_ms, mut last_applied, mut last_ends) = (0, None, None::<EndOffsets>);
    // The first sample is only the baseline of the rates.
    let mut pause_ms = 1000;
    loop {
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        pause_ms = INTERVAL_MS;
        let (time_ms, applied) = (sources.world.clock.monotonic_ms(), sources.ensemble.status().applied);
        let rate = |count: u64| (count as f64 * 1e5 / (time_ms - last_ms).max(1) as f64).round() / 100.0;
        let transaction_rate = last_applied.map(|last| rate(applied.saturating_sub(last)));
        let mut sample = Sample { time_ms, transaction_rate, ..Sample::default() };
        let (node, previous) = (state.kafka.lock().clone(), last_ends.take());
        // Without a quorum, the view is stale.
        if let Some(node) = node.filter(|_| kafka::survey::leader(&sources.ensemble).is_some()) {
            let view = node.controller.view();
            let cluster = Cluster { state, node: &node, view: &view, collector: &collector };
            let ends = cluster.ends(previous.as_ref()).await;
            let lags = cluster.lags(&console.timeline, &ends).await;
            sample.under_replicated = Some(cluster.under_replicated());
            sample.record_rate = previous.and_then(|previous| appended(&view, &previous, &ends)).map(rate);
            sample.total_lag =
                lags.by_key.values().copied().sum::<Option<i64>>().filter(|_| lags.is_complete);
            sample.lags = lags.by_key.into_iter().filter_map(|(key, lag)| Some((key, lag?))).collect();
            let offsets = lags.offsets + ends.values().map(Vec::len).sum::<usize>();
            pause_ms = pause_ms.max(offsets as u64 / OFFSETS_PER_MS);
            last_ends = Some(ends);
        }
        console.timeline.push(sample);
        (last_ms, last_applied) = (time_ms, Some(applied));
    }
}

/// The records appended to non-internal topics between two samples; `None` if a leader has never responded.
fn appended(view: &ClusterView, before: &EndOffsets, now: &EndOffsets) -> Option<u64> {
    let mut count = 0;
    for topic in view.topics.values().filter(|topic| !is_internal_topic(&topic.name)) {
        for (index, (end, partition)) in now.get(&topic.id)?.iter().zip(&topic.partitions).enumerate() {
            let start = before.get(&topic.id).and_then(|ends| ends.get(index)).copied().unwrap_or(Some(0));
            if partition.leader >= 0 {
                count += ((*end)? - start?).max(0).unsigned_abs();
            }
        }
    }
    Some(count)
}

#[derive(Default)]
struct Lags {
    /// `None` if an end offset is unknown.
    by_key: HashMap<u64, Option<i64>>,
    offsets: usize,
    /// Whether every coordinator has responded.
    is_complete: bool,
}

/// Receives a group, a topic, a partition and the committed offset.
type OffsetVisitor<'a> = &'a mut (dyn FnMut(&str, &str, i32, i64) + Send);

struct Cluster<'a> {
    state: &'a AdminState,
    node: &'a kafka::Node,
    view: &'a ClusterView,
    collector: &'a Collector,
}

impl Cluster<'_> {
    fn own_id(&self) -> i32 {
        self.state.sources.ensemble.config().node_id
    }

    async fn call(&self, id: i32, version: i16, request: Request) -> Option<Response> {
        let peers = self.state.sources.peers.as_ref()?;
        let call = peers.call(self.node.broker.addresses_of(id).first()?, LANE, version, request, TIMEOUT);
        tokio::time::timeout(TIMEOUT, call).await.ok()?.ok()
    }

    fn under_replicated(&self) -> usize {
        let voters = self.state.sources.ensemble.voter_ids();
        kafka::survey::metadata(self.view, &voters).partitions.under_replicated.len()
    }

    /// A partition whose leader is missing or does not respond keeps its previous end offset.
    async fn ends(&self, previous: Option<&EndOffsets>) -> EndOffsets {
        let mut by_leader: BTreeMap<i32, Vec<(&str, i32)>> = BTreeMap::new();
        for topic in self.view.topics.values().filter(|topic| &*topic.name != ZNODES_TOPIC) {
            for (index, partition) in (0..).zip(&topic.partitions) {
                by_leader.entry(partition.leader).or_default().push((&topic.name, index));
            }
        }
        let mut local = Vec::new();
        if by_leader.remove(&self.own_id()).is_some() {
            let (broker, workers) = (self.node.broker.clone(), self.state.sources.world.workers);
            local = self.collector.clone().run(workers, move || broker.numbers()).await.unwrap_or_default();
        }
        let (mut calls, mut remote) = (Vec::new(), Offsets::default());
        for (leader, partitions) in by_leader {
            calls.push(self.call(
                leader,
                list_offsets::VERSION,
                list_offsets::request(partitions, LATEST).into(),
            ));
        }
        for response in join_all(calls).await {
            if let Some(Response::ListOffsets(response)) = response {
                remote.take(response);
            }
        }
        let current = |topic: &str, index: i32, leader: i32| match topic {
            ZNODES_TOPIC => Some(ZnodeTopic::new(&self.state.sources.ensemble).high_watermark()),
            _ if leader == self.own_id() => {
                let at = local.binary_search_by(|it| (&*it.topic, it.partition).cmp(&(topic, index))).ok()?;
                Some(local[at].high_watermark)
            }
            _ => remote.get(topic, index),
        };
        let topics = self.view.topics.values().map(|topic| {
            let ends = (0..).zip(&topic.partitions).map(|(index, partition)| {
                current(&topic.name, index, partition.leader)
                    .or_else(|| *previous?.get(&topic.id)?.get(index as usize)?)
            });
            (topic.id, ends.collect())
        });
        topics.collect()
    }

    async fn lags(&self, timeline: &Timeline, ends: &EndOffsets) -> Lags {
        let partitions = self.view.topic(OFFSETS_TOPIC).map_or(&[][..], |topic| &topic.partitions);
        let coordinators: BTreeSet<i32> = partitions.iter().map(|partition| partition.leader).collect();
        let mut lags = Lags { is_complete: true, ..Lags::default() };
        for id in coordinators {
            // A group that is moving between coordinators must not be counted twice.
            let mut by_key = HashMap::new();
            let mut visit = |group: &str, topic: &str, partition: i32, offset: i64| {
                lags.offsets += 1;
                let end = self.view.topic(topic).and_then(|it| ends.get(&it.id)?.get(partition as usize));
                if let Some(end) = end.filter(|_| offset >= 0) {
                    let lag = by_key.entry(timeline.key(group, topic)).or_insert(Some(0));
                    *lag = lag.zip(*end).map(|(lag, end)| lag + end.saturating_sub(offset).max(0));
                }
            };
            let result = match id == self.own_id() {
                true => self.local_offsets(&mut visit).await,
                false => self.remote_offsets(id, &mut visit).await,
            };
            lags.is_complete &= result.is_some();
            lags.by_key.extend(by_key);
        }
        lags
    }

    async fn local_offsets(&self, visit: OffsetVisitor<'_>) -> Option<()> {
        let (groups, workers) = (self.node.coordinators.groups().clone(), self.state.sources.world.workers);
        for (group, offsets) in
            self.collector.clone().run(workers, move || groups.list_with_offsets()).await?.ok()?
        {
            offsets.iter().for_each(|it| visit(&group.group_id, &it.topic, it.partition, it.offset));
        }
        Some(())
    }

    async fn remote_offsets(&self, id: i32, visit: OffsetVisitor<'_>) -> Option<()> {
        let Response::ListGroups(listed) = self.call(id, 0, ListGroupsRequest::default().into()).await?
        else {
            return None;
        };
        let mut is_complete = !listed.error_code.is_error();
        for chunk in listed.groups.chunks(GROUPS_PER_REQUEST) {
            let mut request = OffsetFetchRequest::default();
            request.groups.extend(chunk.iter().map(|it| OffsetFetchRequestGroup {
                group_id: it.group_id.clone(),
                topics: None,
                ..Default::default()
            }));
            let Response::OffsetFetch(response) = self.call(id, OFFSET_FETCH_VERSION, request.into()).await?
            else {
                return None;
            };
            for group in &response.groups {
                // A share group has no committed offsets.
                is_complete &= matches!(group.error_code, ErrorCode::NONE | ErrorCode::GROUP_ID_NOT_FOUND);
                for topic in &group.topics {
                    topic.partitions.iter().for_each(|it| {
                        visit(&group.group_id, &topic.name, it.partition_index, it.committed_offset)
                    });
                }
            }
        }
        is_complete.then_some(())
    }
}
